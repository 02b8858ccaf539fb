"""Safety checks for upkeep: deleting snapshots, compaction, defragmentation, alarms and certificates."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import SnapshotName
from agent.model.decision.tasks import Defragment
from agent.model.etcd.cluster import Alarm, AlarmKind, Member, MemberStatus
from agent.model.host.disk import Stage
from agent.model.host.tls import TlsFileContents
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.members import applies_commits, stays_up
from agent.safety.truth import Condition, Truth, exists, failing, given, some


def check_expire_snapshots(names: tuple[SnapshotName, ...], observed: Observation) -> tuple[str, ...]:
    if isinstance(observed.snapshots, Unknown) or not isinstance(observed.head, GenerationRecord):
        return ("the snapshots or the newest generation are unknown",)
    sound = [snapshot.name for snapshot in observed.snapshots if snapshot.sound and snapshot.name not in names]
    source = "" if observed.head.seed is None else observed.head.seed.manifest
    return failing(
        a_newer_sound_snapshot_remains=bool(sound) and all(name < max(sound) for name in names),
        the_current_source_snapshot_remains=all(name.manifest_key != source for name in names),
    )


def check_compact(revision: int, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Compact only a full database, and only to a revision that a snapshot and every member have."""
    all_have_it = seen.every_member(
        observed, lambda each: seen.status(each.id, observed, lambda it: it.revision >= revision)
    )
    sound = [snapshot.name.revision for snapshot in memory.snapshots.listed or () if snapshot.sound]
    return failing(
        every_member_has_this_revision=seen.members(observed, bool) & all_have_it,
        a_sound_snapshot_has_this_revision=any(each >= revision for each in sound),
        a_database_is_full=given(
            observed.alarms,
            lambda alarms: some(seen.member(it.member, observed) for it in alarms if it.kind is AlarmKind.NOSPACE),
        ),
    )


def check_defragment(task: Defragment, observed: Observation) -> tuple[str, ...]:
    """Require that every member is healthy and in sync, because this one serves nothing while it defragments."""

    def shows(condition: Condition[MemberStatus]) -> bool:
        """Return whether a member's answer shows this. `every_member_works` rejects a silent member."""
        return seen.some_member(observed, lambda each: seen.status(each.id, observed, condition)).proven

    unlisted = not seen.has_quorum(observed).proven  # the first condition rejects this
    return failing(
        the_member_is_a_voter=seen.member(task.member, observed, lambda entry: not entry.is_learner),
        the_endpoint_belongs_to_the_member=seen.member(
            task.member, observed, lambda it: task.endpoint in it.client_urls
        ),
        every_member_works=unlisted | seen.every_member(observed, lambda each: applies_commits(each.id, observed)),
        no_member_is_about_to_stop=unlisted | seen.every_member(observed, lambda each: stays_up(each, observed)),
        no_member_is_catching_up=not shows(lambda status: status.committed_index - status.applied_index >= 5000),
        no_corruption_alarm_is_involved=not shows(lambda status: any("CORRUPT" in error for error in status.errors)),
    )


def check_disarm(alarm: Alarm, observed: Observation, memory: Memory) -> tuple[str, ...]:
    gone = ~seen.member(alarm.member, observed)
    return failing(
        the_alarmed_member_is_gone_or_space_was_freed=gone | (memory.attempts.compacted_revision is not None),
        no_corruption_alarm_is_involved=alarm.kind is not AlarmKind.CORRUPT,
    )


def check_reload(observed: Observation) -> tuple[str, ...]:
    """Require that every member is up and that the local etcd can restart, because a reload stops it briefly."""

    def works(member: Member) -> Truth:
        rejects_its_agent = given(observed.tls, lambda tls: exists(tls.client_refusal, lambda refusal: refusal.by_etcd))
        return applies_commits(member.id, observed) | (seen.is_on_this_disk(member.id, observed) & rejects_its_agent)

    def accepts(member: Member) -> Truth:
        probed = given(observed.peers_tls, lambda peers: member.id in peers and peers[member.id].refusal is None)
        return probed | seen.is_on_this_disk(member.id, observed)

    unlisted = not seen.has_quorum(observed).proven  # the first condition rejects this
    return failing(
        a_quorum_returned_the_member_list=seen.members(observed, bool),
        every_member_works=unlisted | seen.every_member(observed, works),
        no_other_member_is_about_to_stop=unlisted
        | seen.every_member(observed, lambda it: seen.is_on_this_disk(it.id, observed) | stays_up(it, observed)),
        the_certificates_are_valid=given(
            observed.tls, lambda tls: exists(tls.files, lambda files: _are_valid(files, observed))
        ),
        etcd_can_load_its_tls_files=given(
            observed.tls, lambda tls: exists(tls.files, lambda files: not files.unusable)
        ),
        every_other_member_accepts_a_new_connection=unlisted | seen.every_member(observed, accepts),
        etcd_can_restart_on_its_own_data=seen.identity(observed, lambda own: own.stage is not Stage.FENCED),
    )


def _are_valid(files: TlsFileContents, observed: Observation) -> bool:
    needed = [certificate for certificate in files.certificates if not certificate.is_authority]
    return bool(needed) and all(
        certificate.valid_from <= observed.wall < certificate.expires_at for certificate in needed
    )


def check_create_authority(observed: Observation) -> tuple[str, ...]:
    """Require that the new CA replaces none that a member relies on."""

    def trusts_none(member: Member) -> Truth:
        return given(observed.trusting, lambda trusting: trusting.get(member.id) == frozenset())

    is_first_start = ~exists(observed.head) & ~seen.has_data(observed)
    unused = ~exists(observed.issued) & seen.every_member(
        observed, lambda each: seen.is_on_this_disk(each.id, observed) | trusts_none(each)
    )
    return failing(
        no_certificate_authority_exists=~exists(observed.authorities),
        no_member_can_be_using_one=is_first_start | unused,
    )
