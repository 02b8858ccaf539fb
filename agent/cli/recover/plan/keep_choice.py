"""What the operator's flags say of one part that a restore can keep: the locks, or the accounts."""

from enum import Enum, auto


class KeepChoice(Enum):
    KEEP = auto()  # `--keep-locks` or `--keep-accounts`: the part stays as it is now, or the command refuses
    GO_BACK = auto()  # `--no-keep-locks` or `--no-keep-accounts`: the part comes from the source
    DEFAULT = auto()  # neither flag is given, so the plan decides
