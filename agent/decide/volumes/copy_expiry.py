"""Deletes old copies from a kept volume's quarantine, to which each recovery adds one. In doubt a copy stays.

A *copy* here is one folder in the quarantine: the fenced data of a member of an earlier generation.

A copy of generation N expires if all of this holds:

- It was written on this volume, and a later copy remains.
- The local member belongs to the newest generation, which has a quorum and a valid snapshot of its own.
- That generation descends from a snapshot of generation N, through recoveries that agents made. After an operator's
  `recover`, older copies may be what the operator needs next.
- That snapshot is valid, and contains every entry of the copy's raft log. The generation that began with it has a valid
  snapshot too.
- Generation N was never rolled back. With two histories, a term and an index identify no entry.
"""

from collections.abc import Sequence

from agent.decide.situation import Situation, do
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import MANIFEST, ListedSnapshot, Manifest, SnapshotName
from agent.model.decision.actions import Decision, ExpireCopies
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Disk, Stage
from agent.model.host.quarantine import Ancestor, QuarantinedCopy
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.model.policy import Policy


def expire_copies(s: Situation) -> Decision | None:
    """Delete the quarantined copies whose whole raft log is in the history of the newest generation."""
    head = s.observed.head
    copies = s.observed.copies
    ancestry = s.observed.ancestry
    listed = s.observed.snapshots
    if isinstance(copies, Unknown) or isinstance(ancestry, Unknown) or isinstance(listed, Unknown):
        return None
    if not may_expire_copies(s.observed, s.policy) or s.terminating:
        return None
    # An operator may set a hold to inspect these copies, and a deletion is final. So this round must have read
    # `hold.json` (an Unknown is not None either), and also the fleet, whose tags can set a hold.
    if s.observed.hold is not None or isinstance(s.observed.fleet, Unknown):
        return None
    if not isinstance(head, GenerationRecord) or not _serves_with_a_backup(s, head):
        return None

    # `saved` maps each copy that may expire to the source snapshot that has its whole raft log.
    steps = _recoveries_up_to(head, ancestry)
    older = [copy for copy in with_a_later_copy(copies) if copy.volume == s.disk.volume]
    saved = {copy.name: source for copy in older if (source := _saved_in(copy, steps, listed)) is not None}
    if not saved:
        return None

    where = "; ".join(f"{source} has the whole raft log of {name}" for name, source in saved.items())
    return do(ExpireCopies(tuple(saved)), f"{where}; generation {head.generation} has a snapshot of its own")


def may_expire_copies(observed: Observation, policy: Policy) -> bool:
    """Return whether the local facts allow an expiry: a working cluster's member, on a kept volume with several copies.

    The copies are polled only while this is true.
    """
    if not policy.expire_quarantine or not isinstance(observed.disk, Disk) or observed.disk.volume is None:
        return False

    # A copy can expire only if it is *noted*: the agent inspected the data when it quarantined it, and left the result
    # in the folder. The newest copy always stays, so two are needed.
    is_member = observed.disk.identity is not None and observed.disk.identity.stage is Stage.MEMBER
    has_leader = not isinstance(observed.local, Unknown) and observed.local.leader is not None
    return is_member and observed.disk.noted_copies > 1 and has_leader


def with_a_later_copy(copies: Sequence[QuarantinedCopy]) -> list[QuarantinedCopy]:
    """Return the copies for which a later one exists.

    A name begins with the time of an instance's clock, which may be wrong. So the later copy must also be of the same
    generation or a later one.
    """
    return [
        copy
        for copy in copies
        if any(later.name > copy.name and later.generation >= copy.generation for later in copies)
    ]


def source_name(ancestor: Ancestor) -> SnapshotName | None:
    """Return the name of the snapshot that this generation began from, or None if it began empty."""
    return None if ancestor.source is None else SnapshotName.parse(ancestor.source.manifest.removesuffix(MANIFEST))


def _serves_with_a_backup(s: Situation, head: GenerationRecord) -> bool:
    """Return whether the local member, the quorum and the newest snapshot all belong to the newest generation."""
    members = s.observed.membership
    newest = s.observed.manifest
    if s.identity is None or not isinstance(members, Membership) or not isinstance(newest, Manifest):
        return False
    is_newest = s.identity.generation == newest.name.generation == head.generation
    return is_newest and s.identity.cluster_id == newest.cluster_id == members.cluster_id


def _recoveries_up_to(head: GenerationRecord, ancestry: Sequence[Ancestor]) -> list[Ancestor]:
    """Return the generations that lead to the newest one through the agents' own recoveries, newest first.

    `ancestry` begins with the newest generation, and each further element is the generation of the previous one's
    source. The result ends before the first that is out of that order, or that did not begin with a lost quorum.
    """
    line = []
    wanted = head.generation
    for ancestor in ancestry:
        source = source_name(ancestor)
        if ancestor.generation != wanted or ancestor.cause != "quorum-lost" or source is None:
            break
        line.append(ancestor)
        wanted = source.generation
    return line


def _saved_in(
    copy: QuarantinedCopy, steps: Sequence[Ancestor], listed: Sequence[ListedSnapshot]
) -> SnapshotName | None:
    """Return the source snapshot that carried the copy's whole raft log into the newest generation, if there is one.

    Each of `steps` is one recovery: the generation that it began, and the source snapshot that it began from.
    """
    # After a rollback, the same term and index may stand for another entry.
    if any(snapshot.undone and snapshot.name.generation == copy.generation for snapshot in listed):
        return None

    sound = {snapshot.name for snapshot in listed if snapshot.sound}
    backed_up = {name.generation for name in sound}
    for step in steps:
        # The manifest is the evidence, so it must describe the very bytes that the generation's record names.
        manifest = step.manifest
        if manifest is None or step.source is None or manifest.sha256 != step.source.sha256:
            continue
        # The source must still be valid, and the generation that began from it must have a valid snapshot too.
        if manifest.name in sound and step.generation in backed_up and _contains(manifest, copy):
            return manifest.name

    return None


def _contains(manifest: Manifest, copy: QuarantinedCopy) -> bool:
    """Return whether the copy's raft log is the beginning of the snapshot's.

    That the snapshot was chosen as a recovery's source does not prove this: the copy may have entries that it lacks.
    """
    if (manifest.name.generation, manifest.cluster_id) != (copy.generation, copy.cluster_id):
        return False

    # A snapshot that is no rescue must end exactly where the copy ends. A recovery chooses such a snapshot if it is
    # ahead of every volume. But the volumes may then have been rolled back, and have other writes, so being ahead
    # proves nothing.
    own = copy.position
    if manifest.rescued is None:
        return (manifest.end, manifest.name.revision) == (own.end, copy.revision)

    # Only one leader writes the entries of a term. If the copy ends at term 7, index 900, then a log whose term 7 goes
    # up to index 900 or further has all of the copy. `ends` has the last entry of each term in the rescued log.
    log = manifest.rescued.position
    ends = (*log.ends, log.end)
    same_leader = any(end.term == own.last_term and end.index >= own.last_index for end in ends)

    # The rescued log may begin after the copy's last term, so that `ends` lacks that term. Then both logs must be
    # committed up to the copy's last index, because committed entries are the same on all members.
    both_committed = own.last_term < ends[0].term and own.last_index <= min(own.committed_index, log.committed_index)
    return (same_leader or both_committed) and manifest.name.revision >= copy.revision
