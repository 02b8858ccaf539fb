"""What a generation that is lost can be restored from: which survivor, or which snapshot.

Survivors come first, because a log holds what no snapshot has yet. Among them, raft's own rule: the log with the
higher last term, then the longer one, is the more complete. It must have whatever anybody knows to be committed: a
branch that never counted may be of a later term.
(The current term says nothing: a member that was cut off for an hour has the highest, and the shortest log.)

Of snapshots, only those of the generation itself, and of its own past: what its seed was, and what is older than
that. What a fenced lineage went on to write after its successor began is nobody's past, whatever its revision.
"""

from __future__ import annotations

from collections.abc import Iterable

from agent.model.disk import Data, Disk
from agent.model.generation import Claim, GenerationRecord, Holding, Report
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.members import LogEnd
from agent.model.observation import Observation
from agent.model.rollback import standing
from agent.model.snapshot import ELSEWHERE, MANIFEST, Listed, Manifest, SnapshotName


def best_survivor(reports: Iterable[Report]) -> Report | None:
    """Whose log to use. None: nobody's can be.

    Not that of a learner whose first data never came: etcd would serve an empty database on it. And nothing in the
    choice changes by what is done about it, or two that are equal would take turns.
    """
    able = [each for each in reports if each.data is Holding.INTACT and not each.trouble]
    logs = {each.instance: each.position for each in able if each.position and each.position.last_index}
    reaching = [each for each in able if each.instance in logs and all(map(logs[each.instance].covers, logs.values()))]
    return max(reaching, key=_completeness, default=None)


def _completeness(report: Report) -> tuple[LogEnd, str]:
    assert report.position is not None
    return report.position.end, report.instance


def holds_all_of(manifest: Manifest, survivor: Report) -> bool:
    """Whether a snapshot has everything that this survivor's log can have committed.

    So it is with whoever was stopped for days, and comes back as the only one: what the others wrote meanwhile is in
    the snapshot, and not in its log. That log may well be longer, by what its member appended as a leader without
    followers. But a snapshot is of committed entries: where the last is of a later term than all of this log, that
    term's leader began with whatever had been committed before, and what the log has beyond that never counted.
    """
    assert survivor.position is not None
    same = manifest.cluster_id is not None and manifest.cluster_id == survivor.cluster_id
    committed = manifest.rescued is None or manifest.rescued.position.covers(survivor.position)
    return same and committed and manifest.end >= survivor.position.end


def bumps_between(source: int, generation: int) -> int:
    """How many revision bumps a generation needs that starts from a snapshot of the `source` generation.

    Each generation in between served revisions one bump higher. A watcher is only told if its revision is passed.
    """
    return max(1, generation - source)


def seed_of(record: GenerationRecord) -> SnapshotName | None:
    """The snapshot that a generation started from; None for none, or one made elsewhere under another name."""
    return None if record.seed is None else SnapshotName.parse(record.seed.manifest.removesuffix(MANIFEST))


def best_snapshot(record: GenerationRecord, listed: Iterable[Listed]) -> SnapshotName | None:
    """The newest that this generation can be restored from.

    If an operator began it with an undone snapshot, the older generation's others are of the history that was rejected.
    """
    listed, seed = tuple(listed), seed_of(record)
    if any(each.name == seed and (each.undone or (each.usable and each not in standing(listed))) for each in listed):
        listed = tuple(each for each in listed if each.name.generation == record.generation or each.name == seed)
    usable = (each for each in standing(listed) if is_of_its_past(each.name, record))
    newest = max(usable, key=in_history, default=None)
    return None if newest is None else newest.name


def in_history(listed: Listed) -> tuple[GenerationNumber, int, float, SnapshotName]:
    """Orders by generation, then by revision. Of one revision the last one in the bucket is the newest.

    It may hold more: leases, users, who is a member. And its name is by the clock of whoever took it, which may have
    been behind that of the one before.
    """
    return listed.name.generation, listed.name.revision, -listed.age_seconds, listed.name


def is_of_its_past(name: SnapshotName, record: GenerationRecord) -> bool:
    """A file made elsewhere is so only as the seed itself: whoever took it in may have thought better of it."""
    seed = seed_of(record)
    older = seed is not None and name <= seed and name.generation != ELSEWHERE
    return name.generation == record.generation or name == seed or older


def manifest_wanted(record: GenerationRecord, o: Observation) -> SnapshotName | None:
    """Whose manifest this round needs: the seed's for a founder that is to restore it, else the newest snapshot's."""
    without_data = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    if without_data and o.me.instance in record.founders and isinstance(o.claim, Claim) and not _is_spent(o, o.claim):
        return seed_of(record)
    return None if isinstance(o.snapshots, Unknown) else best_snapshot(record, o.snapshots)


def _is_spent(o: Observation, claim: Claim) -> bool:
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    return identity is None or identity.nonce != claim.nonce
