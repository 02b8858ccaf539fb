"""Says which of an operator's exclusions are still in force."""

from math import inf

from agent.model.bucket import rollback
from agent.model.bucket.generation import Exclusion, GenerationRecord
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.etcd.members import LogEnd
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation


def excluded_ids(exclusions: tuple[Exclusion, ...], observed: Observation) -> frozenset[InstanceId]:
    """Return the IDs whose exclusion is still in force: of instances, volumes or members, or `UNMANAGED`.

    An exclusion applies to one outage only. The instance may come back afterwards, and the next recovery must then wait
    for it. In doubt an exclusion is not in force, which only makes the proof wait.
    """
    # The test below relies on logs that only grow. A rollback shortens them, so it ends every earlier exclusion. Only
    # the snapshots show a rollback, so without their listing no exclusion is in force.
    if isinstance(observed.snapshots, Unknown):
        return frozenset()
    max_age = _seconds_since_rollback(observed)
    recent = [exclusion for exclusion in exclusions if (observed.wall - exclusion.at).total_seconds() <= max_age]

    # `known_to` is the end of the longest log when the exclusion was given. Only a leader extends a log, so a longer
    # one ends the exclusion. That needs no new term: if the quorum was never lost, the same leader has gone on writing.
    log_end = known_log_end(observed)
    return frozenset(exclusion.instance for exclusion in recent if exclusion.known_to >= log_end)


def known_log_end(observed: Observation) -> LogEnd:
    """Return the furthest known end of the newest generation's raft log since its last rollback.

    `recover --exclude` stores this as an exclusion's `known_to`, and `excluded_ids` later compares the two.
    """
    max_age = _seconds_since_rollback(observed)
    reports = [filed.report for filed in known_or(observed.reports, ()) if filed.age_seconds <= max_age]
    ends = [report.position.end for report in reports if report.position is not None]

    # Only a scheduled snapshot counts, because it is of a serving cluster. An isolated member can have any term.
    manifest = observed.manifest
    if isinstance(manifest, Manifest) and isinstance(observed.head, GenerationRecord):
        served = manifest.origin is Origin.SCHEDULE and manifest.name.generation == observed.head.generation
        ends += [manifest.end] if served else []
    return max(ends, default=LogEnd(0, 0))


def _seconds_since_rollback(observed: Observation) -> float:
    """Return the time since the newest generation's last rollback, or infinity if none is known."""
    if isinstance(observed.snapshots, Unknown) or not isinstance(observed.head, GenerationRecord):
        return inf
    return rollback.seconds_since_rollback(observed.snapshots, observed.head.generation)
