"""Safety checks for upkeep: deleting snapshots, compaction, defragmentation, alarms and certificates."""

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

CATCHING_UP_ENTRIES = 5000
"""A member with this many committed entries left to apply is catching up. Beyond that, etcd refuses its proposals."""


# ---- snapshots and the database --------------------------------------------------------------------------------------


def check_expire_snapshots(names: tuple[SnapshotName, ...], observed: Observation) -> tuple[str, ...]:
    """Keep the newest valid snapshot, and the newest generation's source, which a late initial member still needs."""
    if isinstance(observed.snapshots, Unknown) or not isinstance(observed.head, GenerationRecord):
        return ("the snapshots or the newest generation are unknown",)

    remaining = [snapshot.name for snapshot in observed.snapshots if snapshot.sound and snapshot.name not in names]
    source = "" if observed.head.seed is None else observed.head.seed.manifest
    return failing(
        a_newer_sound_snapshot_remains=bool(remaining) and all(name < max(remaining) for name in names),
        the_current_source_snapshot_remains=all(name.manifest_key != source for name in names),
    )


def check_compact(revision: int, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Compact only a full database, and only to a revision that a snapshot and every member have.

    A compaction discards the history before that revision for good. The agent uses it only to end a NOSPACE alarm.
    """

    def has_the_revision(member: Member) -> Truth:
        return seen.status(member.id, observed, lambda status: status.revision >= revision)

    def name_a_full_member(alarms: tuple[Alarm, ...]) -> Truth:
        """Return whether a NOSPACE alarm is of a present member. A restored cluster may inherit a former member's."""
        return some(seen.member(alarm.member, observed) for alarm in alarms if alarm.kind is AlarmKind.NOSPACE)

    saved_revisions = [snapshot.name.revision for snapshot in memory.snapshots.listed or () if snapshot.sound]
    return failing(
        every_member_has_this_revision=_has_members(observed) & seen.every_member(observed, has_the_revision),
        a_sound_snapshot_has_this_revision=any(saved >= revision for saved in saved_revisions),
        a_database_is_full=given(observed.alarms, name_a_full_member),
    )


def _has_members(observed: Observation) -> Truth:
    """Return whether a quorum returned a member list that is not empty. `every_member` is true of an empty list."""
    return seen.members(observed, bool)


def _every_listed_member(observed: Observation, condition: Condition[Member]) -> Truth:
    """Return whether every member meets the condition, and true if the member list is unknown.

    The caller must reject an unknown list with a condition of its own. The operator then reads that only once.
    """
    list_is_unknown = not seen.has_quorum(observed).proven
    return list_is_unknown | seen.every_member(observed, condition)


def check_defragment(task: Defragment, observed: Observation) -> tuple[str, ...]:
    """Require that every member is healthy and in sync, because this one serves nothing while it defragments."""

    def any_status(condition: Condition[MemberStatus]) -> bool:
        """Return whether a member's answer meets the condition. `every_member_works` rejects a silent member."""
        return seen.some_member(observed, lambda member: seen.status(member.id, observed, condition)).proven

    has_the_endpoint = seen.member(task.member, observed, lambda entry: task.endpoint in entry.client_urls)
    one_is_behind = any_status(lambda status: status.committed_index - status.applied_index >= CATCHING_UP_ENTRIES)
    one_is_corrupt = any_status(lambda status: any("CORRUPT" in error for error in status.errors))
    return failing(
        the_member_is_a_voter=seen.member(task.member, observed, lambda entry: not entry.is_learner),
        the_endpoint_belongs_to_the_member=has_the_endpoint,
        every_member_works=_every_listed_member(observed, lambda member: applies_commits(member.id, observed)),
        no_member_is_about_to_stop=_every_listed_member(observed, lambda member: stays_up(member, observed)),
        no_member_is_catching_up=not one_is_behind,
        no_corruption_alarm_is_involved=not one_is_corrupt,
    )


def check_disarm(alarm: Alarm, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Clear a NOSPACE alarm only if no present member raised it, or after this agent has compacted.

    If the database is still full, etcd raises the alarm again at the next put. Clearing it again and again could let
    the database grow until its disk is full too. Only the rule checks how much space the compaction has freed.
    """
    gone = ~seen.member(alarm.member, observed)
    has_compacted = memory.attempts.compacted_revision is not None
    return failing(
        the_alarmed_member_is_gone_or_space_was_freed=gone | has_compacted,
        no_corruption_alarm_is_involved=alarm.kind is not AlarmKind.CORRUPT,
    )


# ---- certificates ----------------------------------------------------------------------------------------------------


def check_reload(observed: Observation) -> tuple[str, ...]:
    """Check a restart of the local etcd that loads its TLS files again.

    The member is briefly down, so every member must work, and the local etcd must be able to start and to reconnect.
    """

    def is_local(member: Member) -> Truth:
        return seen.is_on_this_disk(member.id, observed)

    def works(member: Member) -> Truth:
        # With outdated CAs, the local etcd may reject its own agent's certificate, and so give no status. Or it may
        # reject its peers, and so get no commits. Only the reload can end that, so neither must block the reload.
        rejects_its_agent = given(observed.tls, lambda tls: exists(tls.client_refusal, lambda refusal: refusal.by_etcd))
        rejects_its_peers = given(observed.tls, lambda tls: exists(tls.peer_refusal, lambda refusal: refusal.by_etcd))
        return applies_commits(member.id, observed) | (is_local(member) & (rejects_its_agent | rejects_its_peers))

    def stays(member: Member) -> Truth:
        return is_local(member) | stays_up(member, observed)

    def accepts_a_connection(member: Member) -> Truth:
        # A restarted etcd must open new connections to its peers. An existing connection does not show that it can.
        probed = given(observed.peers_tls, lambda peers: member.id in peers and peers[member.id].refusal is None)
        return probed | is_local(member)

    return failing(
        a_quorum_returned_the_member_list=_has_members(observed),
        every_member_works=_every_listed_member(observed, works),
        no_other_member_is_about_to_stop=_every_listed_member(observed, stays),
        the_certificates_are_valid=_tls_files(observed, lambda files: _are_valid(files, observed)),
        etcd_can_load_its_tls_files=_tls_files(observed, lambda files: not (files.unusable or files.misread)),
        every_other_member_accepts_a_new_connection=_every_listed_member(observed, accepts_a_connection),
        etcd_can_restart_on_its_own_data=seen.identity(observed, lambda own: own.stage is not Stage.FENCED),
    )


def _tls_files(observed: Observation, condition: Condition[TlsFileContents]) -> Truth:
    """Return whether this instance's TLS files meet the condition."""
    return given(observed.tls, lambda tls: exists(tls.files, condition))


def _are_valid(files: TlsFileContents, observed: Observation) -> bool:
    """Return whether this instance's own certificates are valid now.

    A CA's dates prove nothing, because a handshake may find another chain.
    """
    own = [certificate for certificate in files.certificates if not certificate.is_authority]
    return bool(own) and all(certificate.valid_from <= observed.wall < certificate.expires_at for certificate in own)


def check_create_authority(observed: Observation) -> tuple[str, ...]:
    """Require that the new CA replaces none that a member relies on.

    That no CA is stored (`observed.authorities`) is not enough, because it may have been deleted while it was in use.
    """

    def trusts_none(member: Member) -> Truth:
        # `trusting` has, for each member, the numbers of the agents' CAs that its running etcd trusts.
        return given(observed.trusting, lambda trusting: trusting.get(member.id) == frozenset())

    # The first CA is created with a new cluster, or when a running one changes to the agents' CA. In the second case,
    # this instance must have no `issued` certificates, and no other member may trust a CA of the agents.
    is_first_start = ~exists(observed.head) & ~seen.has_data(observed)
    no_other_trusts_one = seen.every_member(
        observed, lambda member: seen.is_on_this_disk(member.id, observed) | trusts_none(member)
    )
    is_unused = ~exists(observed.issued) & no_other_trusts_one
    return failing(
        no_certificate_authority_exists=~exists(observed.authorities),
        no_member_can_be_using_one=is_first_start | is_unused,
    )
