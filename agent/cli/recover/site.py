"""The steps of `recover` that depend on where its backups are.

`Site` has them for the cluster's own bucket. `as_of.AsOf` overrides them for that bucket as it was, and
`sites.restore.CopySite` for a copy of another site's bucket. Parameters that are unused here are for those two.

`procedure` calls `read_report`, `open` and `lasting_hold` for its first plan. After the operator has confirmed, it
calls `read_report` again for a second plan. If that plan begins a generation, it calls `final_state` and `write`.
"""

from collections.abc import Callable
from dataclasses import dataclass

from agent.cli.recover.machine import ThisMachine
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.cli.recover.reading import read_recovery_report
from agent.cli.recover.request import Request
from agent.cli.recover.source_option import open_source
from agent.cli.shared import console
from agent.model.bucket.generation import GenerationRecord
from agent.model.hold import Hold
from agent.wiring.clients import Wiring

REPEAT_UNLESS_IT_STARTS = (
    "Run this command again, unless `status` shows that this generation starts or serves: a repeat would replace it"
)

Create = Callable[[GenerationRecord], tuple[str, ...]]
"""Writes a record, and returns notes for the command's last line, such as how to undo it."""


@dataclass(frozen=True, slots=True)
class Written:
    """What the last step has written, for the command's result."""

    notes: tuple[str, ...]  # for the command's last line
    keys: tuple[str, ...] = ()  # the objects that were written besides the record
    is_complete: bool = True  # False: the record is written, but a later step has failed, as the notes say


@dataclass(frozen=True)
class Site:
    """The steps for backups in the cluster's own bucket, as it is now. Each method may raise CallError."""

    here: ThisMachine  # the machine that runs the command, with its settings, files and routes
    request: Request  # the operator's options

    @property
    def live(self) -> Wiring:
        """The clients of the bucket that gets the new record."""
        return self.here.clients

    @property
    def trusted(self) -> Wiring:
        """The clients that read the facts of the cluster to replace.

        They differ from `live` only for `--as-of`, which reads the bucket as it was: its present objects may be forged.
        """
        return self.live

    def read_report(self) -> RecoveryReport:
        return read_recovery_report(self.trusted)

    def open(self, report: RecoveryReport) -> OpenedSource | None:
        """Return the source, or None if the agents are to choose it."""
        return open_source(self.here, self.request, report)

    def lasting_hold(self) -> Hold | None:
        """Return the hold that will still be in force after this command, and will delay the new generation."""
        return self.live.bucket.hold()

    # ---- after the second plan ---------------------------------------------------------------------------------------

    def final_state(self, source: Source) -> Source:
        """Return the stored source that the record is to name.

        That is `source`, except in a planned move. There this step stops and fences the old site, which cannot be
        undone, and returns that site's last state.
        """
        return source

    def write(self, report: RecoveryReport, record: GenerationRecord, source: Source, create: Create) -> Written:  # noqa: ARG002
        """Write the record by calling `create` once. An override makes its own writes before and after that call."""
        return Written(create(record))

    def say_may_be_written(self, plan: RecoveryPlan) -> None:
        """Say how to go on after `write` was interrupted, or got no reply.

        If the plan stops the cluster's writes (`plan.stops`), `write_stop` has said that already.
        """
        if plan.stops is None:
            console.note(f"GENERATION {plan.generation} MAY BE WRITTEN. {REPEAT_UNLESS_IT_STARTS}")
