"""What etcdctl, kubectl and the AWS CLI call our commands and options, and which option a value looks like.

These tables serve the suggestion for a command line that does not parse. A suggestion is only printed, and never run.
`commands.py` uses the first section to find the command, and `arguments.py` the others to correct its arguments.

A short option can be in several tables. For example, `-f` means `--watch` if the command has that. Otherwise it is a
label if a value follows, and else a consent. `_take_option` in `arguments.py` decides that order.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

# ---- commands --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Translation:
    """Our command for another tool's."""

    command: str  # with its verb, if it has one
    note: str = ""  # printed below the error
    operand: str = ""  # our option that takes the other tool's first operand
    needs: tuple[str, ...] = ()  # a suggestion must have one of these options; the first is added as a placeholder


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
"""The translations, by the other tool's command.

Of two typed words, the first is replaced through `NOUNS` before the lookup. So the key for `member remove` is
"members remove".
"""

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
"""Our command for each other noun that an operator may type for its subject."""

READING = ("list", "status", "show", "ls", "get", "describe", "info", "view", "health")
"""Verbs that only ask to see something."""

SAME_VERBS = (
    READING,
    ("take", "create", "new"),
    ("check", "verify", "validate"),
    ("delete", "rm", "remove", "del"),
    ("save", "download"),
    ("on", "enable"),
    ("off", "disable"),
)
"""Groups of verbs that mean the same. A typed verb stands for the first of its group that the command has."""

SHORTEST_BEGINNING = 3
"""How many letters an abbreviation must have, such as `iam` for `iam-policy`."""

# ---- options ---------------------------------------------------------------------------------------------------------

CONSENTS = ("--yes", "--replace-living-cluster", "--overwrite", "--mark", "--no-wait", "--one-zone")
"""Our options that waive a question or a safeguard. No suggestion has one. Add each new option of that kind here."""

OTHER_CONSENTS = ("-y", "-f", "--force", "--assume-yes", "--auto-approve", "--confirm", "--no-prompt")
"""Other tools' options of that kind. They are left out of a suggestion too."""

# Other tools' options for the format of the output, and their values that mean plain text.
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
"""Our options for another tool's option. Of several, the first is meant that the command has and that fits."""

LABELS = frozenset(
    {"-c", "-f", "--name", "--id", "--file", "--path", "--instance", "--instance-id", "--instance-ids", "--node"}
    | {"--member", "--candidate", "--snapshot", "--backup", "--time", "--timestamp", "--rev", "--revision", "--version"}
)
"""Other tools' options that only say what their value is.

The label is dropped, and `SHAPES` finds the option for its value. So `--instance-id i-0abc` may become `--to i-0abc`.
"""

NAME_LABELS = ("--name", "-c")
"""The labels whose value is a name, such as a cluster's."""

NO_NAMES = frozenset(
    {"true", "false", "yes", "no", "none", "all", "now", "help", "force", "please", "verbose", "yaml", "to", "from"}
    | {"leader", "etcd", "old", "last", "start", "stop", "cancel", "members", "snapshot", "ago"}
    | {*TEXT_FORMATS, *NOUNS, *(verb for verbs in SAME_VERBS for verb in verbs)}
)
"""Words that are never taken for the name of a cluster or a file. They say how or what to do: `switchover status`."""

# ---- the shapes of values --------------------------------------------------------------------------------------------

NAME = r"[a-z0-9][a-z0-9-]*"
VERSION = r"v?\d\.\d+(\.\d+)?"
SHAPES: tuple[tuple[str, list[tuple[str, ...]]], ...] = (
    (r"\w+\.\w+=.*", [("--set",)]),  # log.level=debug
    (r"[a-z]{2}(-[a-z]+)+-\d", [("--region",)]),  # eu-west-1
    (r"i-[0-9a-f]+", [("--to",), ("--exclude",)]),  # an instance ID
    (VERSION, [("--to",)]),
    (r"\d+", [("--lines",), ("--number",), ("--instances",), ("--at",), ("--from",)]),  # a count or a revision
    (r"(\d+[smhdw])+|\d{4}-\d\d-\d\d.*|\d\d?:\d\d.*", [("--since",), ("--at",), ("--from",)]),  # an age, date or time
    (r"latest(@\d+)?|survivor|empty|snapshots/.*", [("--from",), ("--snapshot",)]),
    (r"s3://.*\.(db|gz|zst)", [("--from",)]),  # a snapshot's file
    (r"s3://.*", [("--from-copy", "--cluster")]),  # a cluster's folder in a bucket
    (r"https?://.*", [("--endpoint",), ("--from",)]),
    (r".*\.(toml|conf|cfg|ya?ml)", [("--config",)]),
    (r".* .*", [("--why",)]),  # several words
    (r"/.*", [("--prefix",), ("--from",), ("--out",)]),  # an etcd key, or an absolute path
    (r".*[./].*", [("--from",), ("--prefix",), ("--out",)]),  # more likely a file
    (NAME, [("--client",), ("--namespace", "--cluster", "--why")]),
)
"""For each shape of a value, the options that such a value may belong to.

The first pattern that matches the whole value counts, so a narrow pattern must stand before a wider one.

Each tuple in a pattern's list is a group of options. The first group of which the command has an option is meant.
Within a group, all options are equally likely, and each gives a suggestion. So a name is `--client` for `tls issue`.
`hold on` has no `--client`, and gets one suggestion with `--cluster` and one with `--why`.
"""


def shape_of(value: str) -> str:
    """Return the first pattern of SHAPES that the value matches, or "". The pattern serves as the shape's name."""
    return next((pattern for pattern, _ in SHAPES if re.fullmatch(pattern, value)), "")


def options_for(value: str, present: Collection[str]) -> list[str]:
    """Return the options that this value may belong to: the first group for its shape with any that are `present`."""
    groups = dict(SHAPES).get(shape_of(value), [])
    present_groups = ([option for option in group if option in present] for group in groups)
    return next(filter(None, present_groups), [])


def word_meant(typed: str, known: Collection[str]) -> str | None:
    """Return the known word that was meant, or None if that is not clear.

    In this order, it is the word itself, a verb that means the same, the only word with this beginning, or the only
    word of which it is a typo.
    """
    word = typed.lower()
    synonyms = next((group for group in SAME_VERBS if word in group), ())
    completions = [other for other in known if len(word) >= SHORTEST_BEGINNING and other.startswith(word)]
    meanings = (word, *synonyms, *(completions if len(completions) == 1 else ()))
    return next((meaning for meaning in meanings if meaning in known), None) or slip_of(word, known)


def slip_of(word: str, known: Collection[str]) -> str | None:
    """Return the known word of which this is a typo: one wrong, extra or missing letter, or a swap of two.

    Return None if there is no such word, or if there are several.
    """
    close = [other for other in known if len(word) > 1 and _differs_once(word, other)]  # one letter is too few to guess
    return close[0] if len(close) == 1 else None


def _differs_once(one: str, other: str) -> bool:
    """Return whether at most one typo lies between the words. That includes equal words."""
    # Cut off the common beginning, so that any typo is at the start of the two tails.
    differences = (index for index, (a, b) in enumerate(zip(one, other, strict=False)) if a != b)
    at = next(differences, min(len(one), len(other)))
    tail = one[at:]
    other_tail = other[at:]

    is_swapped = tail[:2] == other_tail[:2][::-1] and tail[2:] == other_tail[2:]
    is_replaced = tail[1:] == other_tail[1:]
    is_added_or_dropped = tail[1:] == other_tail or tail == other_tail[1:]
    return is_swapped or is_replaced or is_added_or_dropped
