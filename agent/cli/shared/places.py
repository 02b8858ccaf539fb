"""Where each command runs, and what it must reach from there.

This is only text for docs/reference/commands.md, which `tools/render_docs` writes. No command enforces it.
Each text continues the word "Runs": the page says of `doctor`, for example, "Runs on an instance".
"""

_ANYWHERE = "on any machine, without AWS"
_AWS = "on any machine with AWS credentials"
_AGENTS = f"{_AWS} and a route to the agents' port"
_CLIENT = f"{_AWS} and a route to etcd's client port"
_CLIENT_AND_AGENTS = f"{_CLIENT} and the agents' port"
_PEER = f"{_AWS} and a route to etcd's client and peer ports. Terraform's `client_cidr_blocks` opens only the first"
_AGENTS_OR_AWS = f"{_AGENTS}. Without that route it shows only what AWS knows"
_INSTANCE = "on an instance"
_UNIT = f"{_INSTANCE}, started by systemd"

PLACES = {
    # Looking at a cluster
    "clusters": _AGENTS_OR_AWS,
    "status": _AGENTS_OR_AWS,
    "members": _AGENTS_OR_AWS,
    "history": _AGENTS_OR_AWS,
    "plan": _AGENTS,
    "space": _AWS,
    "runbook": _ANYWHERE,
    # Maintenance
    "hold": _AWS,
    "switchover": _CLIENT,
    "replace": f"{_CLIENT}. For a silent member it needs the agents' port too",
    "restart": _AGENTS,
    "upgrade plan": f"{_CLIENT_AND_AGENTS}. Without the agents' port it warns of what it has not checked",
    "upgrade back": f"{_CLIENT_AND_AGENTS}. Without the agents' port it warns of what it has not checked",
    "etcdctl": f"{_INSTANCE} as root, or {_CLIENT}. It needs etcdctl there",
    # Disks
    "quarantine list": _INSTANCE,
    "quarantine delete": _INSTANCE,
    "volumes attach": _UNIT,
    "volumes detach": _UNIT,
    "volumes list": _AWS,
    "volumes delete": _AWS,
    # Backups and recovery
    "snapshot take": f"{_CLIENT}. With --at it needs no route",
    "snapshot list": _AWS,
    "snapshot verify": _AWS,
    "snapshot prune": _AWS,
    "snapshot drill": f"{_AWS}, etcd and etcdutl",
    "snapshot save": _AWS,
    "snapshot get": _AWS,
    "snapshot export": _AWS,
    "snapshot diff": _AWS,
    "give-back": _CLIENT,
    "recover": f"{_AWS}. It needs a route to etcd's client port with --records or a member's URL, and with --at, "
    "--keep or --keep-locks while the cluster may be alive. It needs an instance for a path there, and usually for "
    "`--exclude unmanaged` (docs/get-started/move-in.md)",
    # Handovers
    "adopt": f"{_INSTANCE} to begin. The later steps run {_CLIENT}",
    "release": f"{_INSTANCE}. Its status, --finish and --back also run {_CLIENT}",
    # TLS and authentication
    "tls status": f"{_PEER}. Without a route it shows the CAs, and checks no member",
    "tls bundle": _AWS,
    "tls issue": f"{_AWS}. While tls.also is files, --no-common-name needs a route to etcd's client and peer ports",
    "tls forget": _AWS,
    "tls rotate": _PEER,
    # A CA "of the mode files" is one that the agents have published with `tls.mode = "files"`.
    "tls init": f"{_AWS}, but only {_INSTANCE} once a CA is published, also one of the mode files",
    "auth status": _CLIENT_AND_AGENTS,
    "auth enable": _CLIENT_AND_AGENTS,
    "auth disable": _CLIENT,
    # Setting up
    "iam-policy": "on any machine. With --cluster it needs AWS credentials",
    "config check": "on any machine. With --cluster it needs AWS credentials",
    "config show": "on any machine. With --cluster it needs AWS credentials",
    "config example": _ANYWHERE,
    "doctor": _INSTANCE,
    "completion": _ANYWHERE,
    "lab": "on your own Linux machine, without AWS, as do all its verbs",
    # The commands of systemd's units
    "run": _UNIT,
    "new-volume": _UNIT,
}
