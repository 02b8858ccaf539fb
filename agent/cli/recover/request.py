"""What the operator asks of `recover`."""

from collections.abc import Callable
from dataclasses import dataclass

from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.locks import KeptKeys
from agent.model.bucket.log_archive import Point
from agent.model.ids import InstanceId


@dataclass(frozen=True, slots=True)
class Operator:
    """The operator and how they confirm. `prompt` is None if standard input is not a terminal."""

    name: str
    prompt: Callable[[str], str] | None
    yes: bool = False
    replace_living: bool = False


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command."""

    operator: Operator
    source: str | None = None  # `--from`
    at: Point | None = None
    has_other_backups: bool = False  # `--as-of` or `--from-copy` names the backups, in which `--from` and `--at` choose
    exclude: tuple[InstanceId, ...] = ()
    locks: KeepChoice = KeepChoice.DEFAULT
    accounts: KeepChoice = KeepChoice.DEFAULT
    prefixes: tuple[bytes, ...] = ()  # `--keep`
    as_of: bool = False  # `--as-of`, of the bucket or of its copy
    why: str = ""
    dry_run: bool = False
    as_json: bool = False

    @property
    def keep(self) -> KeptKeys:
        """The keys that the flags name. The plan may propose to keep the locks too."""
        return KeptKeys(self.locks is KeepChoice.KEEP, self.prefixes)

    @property
    def asks_to_keep(self) -> bool:
        """Whether a flag asks to keep any key, or the accounts."""
        return bool(self.keep) or self.accounts is KeepChoice.KEEP

    @property
    def leaves_it_to_the_agents(self) -> bool:
        """Whether it names no data to restore, so that the agents are to choose among the surviving members."""
        return self.at is None and self.source in (None, "survivor") and not self.has_other_backups
