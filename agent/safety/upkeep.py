"""Safety checks for upkeep: deleting snapshots, compaction, defragmentation, alarms and certificates."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import SnapshotName
from agent.model.decision.tasks import Defragment
from agent.model.etcd.cluster import Alarm, AlarmKind, Membership, MemberStatus
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.shared.members import applies_commits, listed_member


def check_expire_snapshots(names: tuple[SnapshotName, ...], o: Observation) -> tuple[str, ...]:
    if isinstance(o.snapshots, Unknown) or not isinstance(o.head, GenerationRecord):
        return ("the snapshots or the newest generation are unknown",)
    sound = [each.name for each in o.snapshots if each.sound and each.name not in names]
    source = "" if o.head.seed is None else o.head.seed.manifest
    return failing(
        a_newer_sound_snapshot_remains=bool(sound) and all(name < max(sound) for name in names),
        the_current_source_snapshot_remains=all(name.manifest_key != source for name in names),
    )


def check_compact(revision: int, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Compact only a full database, and only to a revision that a snapshot and every member have."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    statuses = [found for each in members if isinstance(found := o.answers.of.get(each.id), MemberStatus)]
    sound = [each.name.revision for each in memory.snapshots.listed or () if each.sound]
    return failing(
        every_member_has_this_revision=len(statuses) == len(members) > 0
        and all(each.revision >= revision for each in statuses),
        a_sound_snapshot_has_this_revision=any(each >= revision for each in sound),
        a_database_is_full=not isinstance(o.alarms, Unknown)
        and any(each.kind is AlarmKind.NOSPACE and listed_member(each.member, o) for each in o.alarms),
    )


def check_defragment(task: Defragment, o: Observation) -> tuple[str, ...]:
    """Require that every member is healthy and in sync, because this one serves nothing while it defragments."""
    entry = listed_member(task.member, o)
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    statuses = [found for each in members if isinstance(found := o.answers.of.get(each.id), MemberStatus)]
    return failing(
        the_member_is_a_voter=entry is not None and not entry.is_learner,
        the_endpoint_belongs_to_the_member=entry is not None and task.endpoint in entry.client_urls,
        every_member_works=all(applies_commits(each.id, o) for each in members),
        no_member_is_catching_up=all(each.committed_index - each.applied_index < 5000 for each in statuses),
        no_corruption_alarm_is_involved=not any("CORRUPT" in error for each in statuses for error in each.errors),
    )


def check_disarm(alarm: Alarm, o: Observation, memory: Memory) -> tuple[str, ...]:
    gone = isinstance(o.membership, Membership) and listed_member(alarm.member, o) is None
    return failing(
        the_alarmed_member_is_gone_or_space_was_freed=gone or memory.attempts.compacted_revision is not None,
        no_corruption_alarm_is_involved=alarm.kind is not AlarmKind.CORRUPT,
    )


def check_reload(o: Observation) -> tuple[str, ...]:
    """Require that every member is up and that the local etcd can restart, because a reload stops it briefly."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    own = None if identity is None else identity.member_id
    refusal = None if isinstance(o.tls, Unknown) else o.tls.client_refusal
    rejects_its_agent = refusal is not None and refusal.by_etcd
    files = None if isinstance(o.tls, Unknown) else o.tls.files
    needed = [] if files is None else [each for each in files.certificates if not each.is_authority]
    peers = {} if isinstance(o.peers_tls, Unknown) else o.peers_tls
    accepting = {member for member, each in peers.items() if each.refusal is None}
    return failing(
        a_quorum_returned_the_member_list=bool(members),
        every_member_works=all(
            applies_commits(each.id, o) or (each.id == own and rejects_its_agent) for each in members
        ),
        the_certificates_are_valid=bool(needed) and all(each.valid_from <= o.wall < each.expires_at for each in needed),
        etcd_can_load_its_tls_files=files is not None and not files.unusable,
        every_other_member_accepts_a_new_connection=all(each.id in accepting or each.id == own for each in members),
        etcd_can_restart_on_its_own_data=identity is not None and identity.stage is not Stage.FENCED,
    )


def check_create_authority(o: Observation) -> tuple[str, ...]:
    """Require that the new authority replaces none that a member relies on."""
    is_first_start = o.head is None and isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    own = o.disk.identity.member_id if isinstance(o.disk, Disk) and o.disk.identity is not None else None
    trusting = {} if isinstance(o.trusting, Unknown) else o.trusting
    unused = (
        o.issued is None
        and isinstance(o.membership, Membership)
        and all(each.id == own or trusting.get(each.id) == frozenset() for each in o.membership.members)
    )
    return failing(
        no_certificate_authority_exists=o.authorities is None,
        no_member_can_be_using_one=is_first_start or unused,
    )
