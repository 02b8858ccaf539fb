"""The safety check for the only deletion of a member's data: a quarantined copy on a kept volume."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import ListedSnapshot, Manifest
from agent.model.etcd.cluster import Membership
from agent.model.etcd.members import LogPosition
from agent.model.host.disk import Data, Disk
from agent.model.host.quarantine import Ancestor, QuarantinedCopy
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.safety.truth import exists, failing


def check_expire_copies(names: tuple[str, ...], observed: Observation) -> tuple[str, ...]:
    """Allow it only for data that lives on in a working cluster and in its snapshots, by the reads of this round."""
    disk = observed.disk
    head = observed.head
    copies = observed.copies
    ancestry = observed.ancestry
    listed = observed.snapshots
    if (
        not isinstance(disk, Disk)
        or not isinstance(head, GenerationRecord)
        or not isinstance(observed.membership, Membership)
    ):
        return ("the disk, the newest generation or a quorum's member list is unknown",)
    if isinstance(copies, Unknown) or isinstance(ancestry, Unknown) or isinstance(listed, Unknown):
        return ("the quarantine, the earlier generations or the snapshots are unknown",)

    doomed = [copy for copy in copies if copy.name in names]
    staying = [copy for copy in copies if copy.name not in names]
    here = disk.identity and (disk.identity.generation, disk.identity.cluster_id, disk.data)
    newest = (head.generation, observed.membership.cluster_id)
    is_newest = exists(observed.manifest, lambda backup: (backup.name.generation, backup.cluster_id) == newest)
    is_sound = exists(
        observed.manifest, lambda backup: any(snapshot.sound and snapshot.name == backup.name for snapshot in listed)
    )
    return failing(
        the_hold_and_the_tags_were_just_read=~exists(observed.hold) & exists(observed.fleet),
        each_copy_is_intact_and_unchanged=len(doomed) == len(names),
        each_copy_was_written_on_this_kept_volume=all(copy.volume == disk.volume for copy in doomed),
        a_later_copy_stays=all(
            any(other.generation >= copy.generation and other.name > copy.name for other in staying) for copy in doomed
        ),
        this_disk_has_a_member_of_the_newest_generation=here == (*newest, Data.PRESENT),
        the_newest_generation_has_a_sound_snapshot=is_newest & is_sound,
        the_newest_generation_descends_from_the_whole_log_of_each_copy=all(
            _lives_on(copy, head.generation, ancestry, listed) for copy in doomed
        ),
    )


def _lives_on(
    copy: QuarantinedCopy, generation: int, ancestry: tuple[Ancestor, ...], listed: tuple[ListedSnapshot, ...]
) -> bool:
    """Follow the source snapshots back from `generation`. The first that is not newer than the copy must have it."""
    began = next((ancestor for ancestor in ancestry if ancestor.generation == generation), None)
    if began is None or began.source is None or began.cause != "quorum-lost":
        return False
    parent = int(began.source.manifest.split("/")[1])
    if copy.generation < parent < generation:
        return _lives_on(copy, parent, ancestry, listed)
    source = began.manifest
    if source is None or (source.name.manifest_key, source.sha256) != (began.source.manifest, began.source.sha256):
        return False
    return (
        parent == copy.generation
        and any(snapshot.sound and snapshot.name == source.name for snapshot in listed)
        and any(snapshot.sound and snapshot.name.generation == generation for snapshot in listed)
        and not any(snapshot.undone for snapshot in listed if snapshot.name.generation == parent)
        and _has_whole_log(source, copy)
    )


def _has_whole_log(source: Manifest, copy: QuarantinedCopy) -> bool:
    log = copy.position
    if source.cluster_id != copy.cluster_id or source.name.revision < copy.revision:
        return False
    if source.rescued is None:
        saved = (source.raft_term, source.raft_index, source.name.revision)
        return saved == (log.last_term, log.last_index, copy.revision)
    return _begins_with(source.rescued.position, log)


def _begins_with(whole: LogPosition, part: LogPosition) -> bool:
    """Raft's log matching: the same term at the same index means the same entries up to there."""
    reached = {end.term: end.index for end in whole.ends} | {whole.last_term: whole.last_index}
    if part.last_term in reached:
        return part.last_index <= reached[part.last_term]
    is_before_known_terms = part.last_term < min(reached) and part.last_index <= whole.committed_index
    return is_before_known_terms and part.committed_index >= part.last_index
