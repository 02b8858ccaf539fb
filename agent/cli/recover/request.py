"""What the operator asks of `recover`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from agent.cli.recover.locks.steps import Locks
from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.choice import Source
from agent.cli.recover.plan.report import Elsewhere, RecoveryReport
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.write_stop import WriteStopper
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.model.aws.credentials import Expiring
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import ClientUrl, InstanceId

if TYPE_CHECKING:
    from pathlib import Path

    from agent.cli.recover.sources import OpenedSource, Sources
    from agent.cli.snapshot.point_replay import ReplayedPoint


@dataclass(frozen=True, slots=True)
class Operator:
    """The operator and how they confirm. `prompt` is None if standard input is not a terminal."""

    name: str
    prompt: Callable[[str], str] | None
    yes: bool = False
    replace_living: bool = False
    name_subject: Callable[[], None] = lambda: None  # shows the cluster, its account and its region


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command. If `source` is None, the recovery report decides it."""

    source: str | None = None
    exclude: tuple[InstanceId, ...] = ()
    why: str = ""
    dry_run: bool = False
    as_json: bool = False
    access: Access = field(default_factory=Access)  # from the settings
    at: Rewind | None = None
    stopper: WriteStopper | None = None  # for a plan that stops writes
    read_locks: Callable[[RecoveryReport, Source, Path | None], Locks] = lambda *_: Locks()
    read_replaced: Callable[[RecoveryReport], Replaced | None] = lambda _: None
    elsewhere: Callable[[RecoveryReport, Source], Elsewhere | None] = lambda *_: None
    expiring: Callable[[], Sequence[Expiring]] = tuple  # the operator's credentials, of both sites in a planned move
    sources: Sources | None = None
    write_records: Callable[[Mapping[str, object] | None], int] | None = None  # as `--records` does
    other: OtherSource | None = None  # with `--as-of` or `--from-copy`; `source` names those backups
    announce: Callable[[Sequence[str]], None] = lambda _: None  # a new record, to the agents at these addresses


@dataclass(frozen=True, slots=True)
class Written:
    """What the operator should know of the last step."""

    notes: tuple[str, ...]
    keys: tuple[str, ...] = ()  # of the objects beside the record
    is_complete: bool = True

    @property
    def exit_code(self) -> int:
        return 0 if self.is_complete else EXIT_FAILED


class OtherSource(Protocol):
    """The steps that differ for a source in backups outside the live bucket. They raise CallError."""

    def read_report(self) -> RecoveryReport: ...

    def open(self, report: RecoveryReport) -> OpenedSource:
        """Return the wanted state as a database on this machine."""

    def write(
        self,
        report: RecoveryReport,
        record: GenerationRecord,
        source: Manifest,
        who: str,
        create: Callable[[GenerationRecord], tuple[str, ...]],
    ) -> Written:
        """Write the record with `create`, and all that goes with it."""


@dataclass(frozen=True, slots=True)
class Rewind:
    """What `--at` needs beyond the other sources."""

    replay: Callable[[], ReplayedPoint]
    count_keys: Callable[[ClientUrl, int], int]
