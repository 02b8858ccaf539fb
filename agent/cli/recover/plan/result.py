"""What the planner of a manual recovery returns: a `RecoveryPlan`, or a `Refusal`."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.cli.recover.plan.source import Source, Terms
from agent.cli.recover.plan.undo import Undo
from agent.model.bucket.generation import Exclusion
from agent.model.etcd.cluster import Membership
from agent.model.ids import GenerationNumber, InstanceId, PeerUrl

WRITES_STOP = (
    "WRITES STOP once you confirm, and soon reads too, until the new cluster serves",
    "the cluster is on hold meanwhile: if this command is killed, `hold off` lets it serve again",
)


@dataclass(frozen=True, slots=True)
class Refusal:
    """One line on why a request is impossible or pointless, and what to do instead."""

    why: str


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """What a manual recovery would write, with its consequences and warnings for the operator.

    There are four kinds of plan:

        kind          has                 writes
        replacement   `initial_members`   the next generation's record
        exclusion     `exclusions`        the exclusions; the agents then recover by themselves
        saving        `stop_first`        only a snapshot of a member without an agent
        idle          none of these       nothing
    """

    # What is written.
    generation: GenerationNumber  # the generation to create, or the one that the exclusions apply to
    initial_members: Mapping[InstanceId, PeerUrl] = frozendict()
    exclusions: tuple[Exclusion, ...] = ()
    bump_revision: int = 0  # what the restore adds to the source's revision

    # What the operator is told. `consequences` joins `outcome`, `outage`, `undo` and `details`.
    outcome: tuple[str, ...] = ()  # what comes back, and what is lost
    outage: tuple[str, ...] = ()  # when the old members stop serving; not shown if `stops` is set
    undo: Undo | None = None  # None: nothing is replaced
    details: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    risk: str = ""  # why the plan may replace a live cluster; "" if it cannot

    # For a replacement.
    serves: bool = False  # the cluster is known to be alive: a quorum answers, or a member sees a leader
    source: Source | None = None  # None: the agents choose the data
    stops: Membership | None = None  # the cluster whose writes are stopped before the record is written
    archives: bool = False  # the stop of `stops` also waits until the log archive has the last write

    # For an exclusion.
    left_out: frozenset[InstanceId] = frozenset()  # the instances from `--exclude` that report data; idle plans too
    awaits_more: bool = False  # after the exclusions, the loss is still not proven

    # For a saving: what the operator must do before a record can be written.
    stop_first: str = ""

    # What depends on the source.
    locks: Mapping[str, object] | None = None  # the locks that differ, for `--json`; None: they were not compared
    is_lossless: bool = False  # it is a planned move to a site without a live cluster, so no write is lost
    terms: Terms = field(default_factory=Terms)  # only a replacement sets them

    @property
    def consequences(self) -> tuple[str, ...]:
        """What the plan does, in the order in which an operator weighs it."""
        outage = self.outage if self.stops is None else WRITES_STOP
        way_back = () if self.undo is None else (self.undo.line(archives_all=self.archives),)
        return *self.outcome, *outage, *way_back, *self.details

    @property
    def idle(self) -> bool:
        """Whether there is nothing to write, because the agents recover automatically."""
        return not self.initial_members and not self.exclusions and not self.stop_first

    @property
    def needs_snapshot(self) -> bool:
        """Whether the source must be stored in the bucket. An empty source needs a snapshot only to raise revisions."""
        return self.source is not None and (not self.source.is_empty or self.bump_revision > 0)
