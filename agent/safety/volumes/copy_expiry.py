"""The safety check for the only deletion of a member's data: a quarantined copy on a kept volume.

Each recovery leaves the old data in every volume's quarantine. A *copy* here is one such folder, and not a cloned disk.
A recovery may have left some of a copy's writes out. So a copy may go only if the serving generation descends from a
snapshot that has the copy's whole raft log.

`observed.ancestry` has the generations from the newest back to those of the copies, each with its source snapshot.
"""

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
    """Check the deletion of the quarantine folders with these names, by the reads of this round alone.

    Their data must live on in a working cluster and in its snapshots. The volume's newest copy always stays.
    """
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

    # `copies` has only the folders whose files are intact and unchanged. So each name must be among them.
    doomed = [copy for copy in copies if copy.name in names]
    staying = [copy for copy in copies if copy.name not in names]

    def has_a_later_copy(copy: QuarantinedCopy) -> bool:
        """Return whether a later copy stays."""
        # A name begins with a time. The clock that gave it may be wrong, so the generation must agree.
        return any(other.generation >= copy.generation and other.name > copy.name for other in staying)

    # The local member and the newest snapshot must both be of the newest generation, and of the cluster that answers.
    newest = (head.generation, observed.membership.cluster_id)
    is_of_newest = disk.identity is not None and (disk.identity.generation, disk.identity.cluster_id) == newest
    backup_is_of_newest = exists(
        observed.manifest, lambda backup: (backup.name.generation, backup.cluster_id) == newest
    )
    backup_is_sound = exists(
        observed.manifest, lambda backup: any(snapshot.sound and snapshot.name == backup.name for snapshot in listed)
    )

    all_live_on = all(_lives_on(copy, head.generation, ancestry, listed) for copy in doomed)
    # A hold may be in the bucket or in a tag. The first condition requires that this round has read both, and found
    # none in the bucket. `check_hold` tests the tags.
    return failing(
        the_hold_and_the_tags_were_just_read=~exists(observed.hold) & exists(observed.fleet),
        each_copy_is_intact_and_unchanged=len(doomed) == len(names),
        each_copy_was_written_on_this_kept_volume=all(copy.volume == disk.volume for copy in doomed),
        a_later_copy_stays=all(map(has_a_later_copy, doomed)),
        this_disk_has_a_member_of_the_newest_generation=is_of_newest and disk.data is Data.PRESENT,
        the_newest_generation_has_a_sound_snapshot=backup_is_of_newest & backup_is_sound,
        the_newest_generation_descends_from_the_whole_log_of_each_copy=all_live_on,
    )


def _lives_on(
    copy: QuarantinedCopy, generation: int, ancestry: tuple[Ancestor, ...], listed: tuple[ListedSnapshot, ...]
) -> bool:
    """Return whether `generation` descends from a snapshot that has the copy's whole raft log.

    For example, the copy is of generation 3. Generation 5 began from a snapshot of 4, and 4 from a snapshot of 3. That
    snapshot of 3 must have the copy's whole log.
    """
    # Only the agents' own recoveries count, whose cause is "quorum-lost". After an operator's `recover`, the copy may
    # be what the operator needs next.
    ancestor = next((ancestor for ancestor in ancestry if ancestor.generation == generation), None)
    if ancestor is None or ancestor.source is None or ancestor.cause != "quorum-lost":
        return False

    # Follow the sources back, until one is no newer than the copy. `parent` is the generation of the source snapshot,
    # whose manifest has the key `snapshots/GENERATION/…`.
    source = ancestor.source
    parent = int(source.manifest.split("/")[1])
    if copy.generation < parent < generation:
        return _lives_on(copy, parent, ancestry, listed)

    # The manifest that was read must be the one that the record names.
    manifest = ancestor.manifest
    if manifest is None or (manifest.name.manifest_key, manifest.sha256) != (source.manifest, source.sha256):
        return False

    source_is_valid = any(snapshot.sound and snapshot.name == manifest.name for snapshot in listed)
    successor_has_backup = any(snapshot.sound and snapshot.name.generation == generation for snapshot in listed)
    # After a rollback there are two histories, in which a term and an index identify no entry.
    was_rolled_back = any(snapshot.undone for snapshot in listed if snapshot.name.generation == parent)
    return (
        parent == copy.generation
        and source_is_valid
        and successor_has_backup
        and not was_rolled_back
        and _has_whole_log(manifest, copy)
    )


def _has_whole_log(source: Manifest, copy: QuarantinedCopy) -> bool:
    """Return whether this snapshot has every entry of the copy's raft log, committed or not."""
    log = copy.position
    if source.cluster_id != copy.cluster_id or source.name.revision < copy.revision:
        return False

    # A snapshot that is no rescue must have exactly the copy's term, index and revision. Being ahead is not enough:
    # the volumes may have been rolled back, and the copy may then have writes of another history.
    if source.rescued is None:
        saved = (source.raft_term, source.raft_index, source.name.revision)
        return saved == (log.last_term, log.last_index, copy.revision)
    return _begins_with(source.rescued.position, log)


def _begins_with(whole: LogPosition, part: LogPosition) -> bool:
    """Return whether the log `part` is the beginning of the log `whole`."""
    # Raft's log matching: the same term at the same index means the same entries up to there. For example, a log that
    # ends at index 900 in term 7 is the beginning of any log whose term 7 reaches index 900 or further.
    last_index_of_term = {end.term: end.index for end in whole.ends} | {whole.last_term: whole.last_index}
    if part.last_term in last_index_of_term:
        return part.last_index <= last_index_of_term[part.last_term]

    # `whole` lists only the terms since its last raft snapshot. An older entry cannot be matched by its term. But all
    # members have the same committed entries, so it is enough if both logs are committed up to that index.
    is_before_known_terms = part.last_term < min(last_index_of_term)
    is_committed_in_both = part.last_index <= min(whole.committed_index, part.committed_index)
    return is_before_known_terms and is_committed_in_both
