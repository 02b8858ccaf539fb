"""Explains text that was pasted into the settings from etcd's own configuration.

Such text often has flags that the agent sets itself, or that conflict with those. `OWN_FLAGS` lists them. That list is
not only advice: it is what makes `etcd.extra` refuse a flag.
"""

import re

from agent.settings import spellings

_SET = r"the agent sets \g<0> itself"
_UNKNOWN = r"\g<0> resembles the flags that the agent sets, and is no flag of a supported etcd"
_OWN_FILE = 'with tls.mode = "files"'
OWN_FLAGS = (
    # The flags that the agent sets.
    ("heartbeat-interval", _SET, "use etcd.heartbeat_ms"),
    ("election-timeout", _SET, "use etcd.election_ms"),
    ("quota-backend-bytes", _SET, "use etcd.quota_backend_bytes"),
    (
        "auto-compaction-(mode|retention)",
        _SET,
        'use etcd.auto_compaction_retention, which is a time such as "1h", and never revisions',
    ),
    ("data-dir", _SET, "use etcd.data_root"),
    ("listen-(client|peer|metrics)-urls", _SET, r"remove it, or set etcd.\1_port"),
    ("advertise-client-urls", _SET, "remove it, or set etcd.client_port"),
    ("initial-advertise-peer-urls", _SET, "remove it, or set etcd.peer_port"),
    ("(?:trusted-(ca)|(cert|key))-file", _SET, rf"use tls.\1\2, {_OWN_FILE}"),
    ("peer-(?:trusted-(ca)|(cert|key))-file", _SET, rf"use tls.peer_\1\2, {_OWN_FILE}"),
    ("(peer-)?client-cert-auth", _SET, "use tls.mode"),
    ("name", _SET, "remove it: a member is named after its instance, and the cluster by cluster.name"),
    ("initial-cluster(-state|-token)?", _SET, "remove it: the agents find the members in EC2"),
    # The flags that it does not set, and that would contradict those, or what it relies on.
    ("wal-dir", r"\g<0> would move the raft log from where the agent reads it", "use etcd.data_root"),
    (
        "listen-client-http-urls",
        r"\g<0> would take etcd's HTTP API off the client port, and open a port that the agent does not manage",
        "remove it: the client port serves both gRPC and HTTP",
    ),
    (
        "(peer-)?client-(cert|key)-file",
        r"\g<0> would give etcd a second certificate, which the agent does not check",
        f"remove it: etcd also connects with the certificate that it serves, which you choose {_OWN_FILE}",
    ),
    ("(peer-)?auto-tls", r"\g<0> makes self-signed certificates, which the agents cannot verify", "use tls.mode"),
    (
        "force-new-cluster",
        r"\g<0> would make the member a cluster of its own at every start",
        "remove it: `etcd-asg-agent recover` restarts a cluster that has lost its quorum",
    ),
    (
        "config-file",
        r"with \g<0>, etcd ignores all flags that the agent sets",
        "write that file's flags into [etcd.extra]",
    ),
    ("discovery.*", r"\g<0> is for another way to form a cluster", "remove it: the agents find the members in EC2"),
    ("proxy.*", r"\g<0> is for an etcd that runs as a proxy, and is no member", "remove it"),
    # No supported etcd has any other flag of these families. It is misspelt, or new and not known to be harmless.
    (
        "(auto-compaction|listen|advertise|initial(?!-corrupt-check|-election-tick-advance))-.*",
        _UNKNOWN,
        "remove it",
    ),
    ("(peer-)?client-trusted-ca-file", _UNKNOWN, f"use tls.ca or tls.peer_ca, {_OWN_FILE}"),
)
"""Patterns of the flags that `etcd.extra` refuses, each with the reason, and with what to do instead.

With another identity, address or directory, a member could start in the wrong cluster or on the wrong disk.

The first pattern that matches counts, so the general ones come last. The texts may refer to the pattern's groups, of
which group 0 is the flag. Of the two groups in a pattern for TLS files only one can match, and the other is empty. For
example, `peer-key-file` gets "use tls.peer_key".
"""


def own_flag(flag: str) -> str:
    """Return why `etcd.extra` refuses this flag and what to do instead, or "" if it does not."""
    for pattern, reason, remedy in OWN_FLAGS:
        if match := re.fullmatch(pattern, flag):
            return match.expand(f"{reason}; {remedy}")
    return ""


def misplaced_flag(key: str) -> str:
    """Return where an unknown setting belongs if it may be a flag or a variable of etcd, or else ""."""
    flag = spellings.flag(key.removeprefix("etcd."))
    # A name that begins like the agent's own variables is a mistake in one of those, and no variable of etcd.
    if key.startswith("ETCD_ASG_") or not re.fullmatch(r"[a-z0-9-]{1,80}", flag):
        return ""
    # Unless that flag is refused, only a name of several words is taken for a possible flag of etcd.
    return own_flag(flag) or (f"if it is a flag of etcd, write {flag} below [etcd.extra]" if "-" in flag else "")
