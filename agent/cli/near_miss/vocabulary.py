"""What etcdctl, kubectl and the AWS CLI call our commands and options, and which option a value looks like."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

# ---- commands --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Translation:
    """Our command for another tool's."""

    command: str
    note: str = ""
    operand: str = ""  # the option that takes the first operand
    needs: tuple[str, ...] = ()  # one of these options; the first is the placeholder


RESTORE = (
    "`recover --from` replaces the running cluster with a backup, and `give-back` writes deleted keys back. "
    "To write only a data directory, use etcd's own `etcdutl snapshot restore`."
)
RETIRE = "`replace INSTANCE` retires a member; lower the group's capacity to have fewer."

TRANSLATIONS = {
    **dict.fromkeys(
        ("snapshot restore", "restore snapshot", "restore"), Translation("recover", RESTORE, needs=("--from", "--at"))
    ),
    **dict.fromkeys(("members remove", "members delete", "drain"), Translation("replace", RETIRE)),
    "move-leader": Translation("switchover", operand="--to", needs=("--to",)),
    "rollout restart": Translation("restart"),
    "snapshot status": Translation("snapshot verify"),
    "cluster-health": Translation("status"),
    "demo": Translation("lab demo"),
}

ETCDCTL = frozenset(
    {"get", "put", "del", "txn", "watch", "lease", "lock", "elect", "alarm", "defrag", "compaction"}
    | {"endpoint", "user", "role"}
)
"""etcdctl's commands that have no counterpart here. Our `etcdctl` runs them."""

NOUNS = {
    **dict.fromkeys(("member", "node", "nodes", "instance", "instances"), "members"),
    **dict.fromkeys(("snapshots", "backup", "backups"), "snapshot"),
    **dict.fromkeys(("cert", "certs", "certificate", "certificates"), "tls"),
    "cluster": "status",
    "events": "history",
    "settings": "config",
    "volume": "volumes",
}

READING = ("list", "status", "show", "ls", "get", "describe", "info", "view", "health")
SAME_VERBS = (
    READING,
    ("take", "create", "new"),
    ("check", "verify", "validate"),
    ("delete", "rm", "remove", "del"),
    ("save", "download"),
    ("on", "enable"),
    ("off", "disable"),
)

SHORTEST_BEGINNING = 3

# ---- options ---------------------------------------------------------------------------------------------------------

CONSENTS = ("--yes", "--replace-living-cluster", "--overwrite", "--mark", "--no-wait", "--one-zone")
"""Each waives a question or a safeguard, so only the operator may type it."""

OTHER_CONSENTS = ("-y", "-f", "--force", "--assume-yes", "--auto-approve", "--confirm", "--no-prompt")

FORMAT_OPTIONS = ("-o", "-w", "--output", "--format", "--write-out")
TEXT_FORMATS = ("table", "text", "simple", "wide")

SAME_OPTIONS = {
    **dict.fromkeys(("-w", "-f", "--follow"), ("--watch",)),
    **dict.fromkeys(("--context", "--cluster-name"), ("--cluster",)),
    **dict.fromkeys(("--kubeconfig", "--config-file"), ("--config",)),
    **dict.fromkeys(("--tail", "--limit", "--max-items"), ("--lines", "--top")),
    **dict.fromkeys(("-m", "--message", "--reason", "--comment"), ("--why",)),
    **dict.fromkeys(("--noop", "--preview", "--check", "--plan"), ("--dry-run",)),
    "-n": ("--namespace", "--dry-run"),
    "-j": ("--json",),
}
"""The first of ours that the command has is meant."""

LABELS = frozenset(
    {"-c", "-f", "--name", "--id", "--file", "--path", "--instance", "--instance-id", "--instance-ids", "--node"}
    | {"--member", "--candidate", "--snapshot", "--backup", "--time", "--timestamp", "--rev", "--revision", "--version"}
)
"""Options that only say what their value is. The value then goes where it would without them."""

NAME_LABELS = ("--name", "-c")

NO_NAMES = frozenset(
    {"true", "false", "yes", "no", "none", "all", "now", "help", "force", "please", "verbose", "yaml", "to", "from"}
    | {"leader", "etcd", "old", "last", "start", "stop", "cancel", "members", "snapshot", "ago"}
    | {*TEXT_FORMATS, *NOUNS, *(verb for verbs in SAME_VERBS for verb in verbs)}
)
"""Words that say how or what to do, as in `switchover status`. They name no cluster or file."""

NAME = r"[a-z0-9][a-z0-9-]*"
VERSION = r"v?\d\.\d+(\.\d+)?"
_POINT = ("--since", "--at", "--from")
SHAPES: tuple[tuple[str, list[tuple[str, ...]]], ...] = (
    (r"\w+\.\w+=.*", [("--set",)]),
    (r"[a-z]{2}(-[a-z]+)+-\d", [("--region",)]),
    (r"i-[0-9a-f]+", [("--to",), ("--exclude",)]),
    (VERSION, [("--to",)]),
    (r"\d+", [("--lines",), ("--number",), ("--instances",), ("--at",), ("--from",)]),
    (r"(\d+[smhdw])+|\d{4}-\d\d-\d\d.*|\d\d?:\d\d.*", [(each,) for each in _POINT]),
    (r"latest(@\d+)?|survivor|empty|snapshots/.*", [("--from",), ("--snapshot",)]),
    (r"s3://.*\.(db|gz|zst)", [("--from",)]),
    (r"s3://.*", [("--from-copy", "--cluster")]),
    (r"https?://.*", [("--endpoint",), ("--from",)]),
    (r".*\.(toml|conf|cfg|ya?ml)", [("--config",)]),
    (r".* .*", [("--why",)]),
    (r"/.*", [("--prefix",), ("--from",), ("--out",)]),
    (r".*[./].*", [("--from",), ("--prefix",), ("--out",)]),
    (NAME, [("--client",), ("--namespace", "--cluster", "--why")]),
)
"""The first pattern that matches counts, and of its groups the first that the command has. A group has alternatives."""


def shape_of(value: str) -> str:
    """Return the first pattern of SHAPES that the value matches, or ""."""
    return next((pattern for pattern, _ in SHAPES if re.fullmatch(pattern, value)), "")


def options_for(value: str, present: Collection[str]) -> list[str]:
    """Return those of the options that this value may belong to."""
    groups = dict(SHAPES).get(shape_of(value), [])
    found = ([each for each in group if each in present] for group in groups)
    return next(filter(None, found), [])


def word_meant(typed: str, known: Collection[str]) -> str | None:
    """Return the known word that this one is, stands for, begins, or is a slip of. None if that is not clear."""
    word = typed.lower()
    same = next((verb for verb in SAME_VERBS if word in verb), ())
    begun = [each for each in known if len(word) >= SHORTEST_BEGINNING and each.startswith(word)]
    meanings = (word, *same, *(begun if len(begun) == 1 else ()))
    return next((meaning for meaning in meanings if meaning in known), None) or slip_of(word, known)


def slip_of(word: str, known: Collection[str]) -> str | None:
    """Return the only known word that differs by one letter or one swap of two."""
    close = [each for each in known if len(word) > 1 and _differs_once(word, each)]
    return close[0] if len(close) == 1 else None


def _differs_once(one: str, other: str) -> bool:
    at = next(
        (index for index, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other))
    )
    a = one[at:]
    b = other[at:]
    is_swap = a[:2] == b[1::-1] and a[2:] == b[2:]
    return is_swap or a[1:] == b[1:] or a[1:] == b or a == b[1:]
