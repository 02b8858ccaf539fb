"""Extracts from an agent's rounds what the summary needs."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.decide.lifecycle.hung_instances import backups_have_ceased
from agent.decide.lifecycle.requested_restart import what_it_would_apply, why_it_would_stay_down, why_not_now
from agent.decide.recovery.loss import Lost, NotProven, excluded_ids, missing_volumes
from agent.decide.recovery.operator_steps import way_out
from agent.decide.recovery.source import best_survivor
from agent.decide.recovery.volume_whereabouts import awaited_volumes
from agent.decide.shared.voters import voters_wanted
from agent.decide.table import build_situation
from agent.decide.upkeep.certificates import other_minor_installed, why_restart_would_fail
from agent.model.aws.dns import endpoint_of
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.partial_listing import described
from agent.model.bucket.catalogue import is_continued, newest_snapshot, unrecorded
from agent.model.bucket.generation import FIRST_GENERATION, Formed, GenerationRecord, ReportedData, fresh_reports
from agent.model.bucket.handover import UNMANAGED, Handover, applying_to, is_unmanaged
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.restore_results import why_not_passed
from agent.model.bucket.snapshot import ListedSnapshot, RestoreTestRecord
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.names import external_name, runbook_entry
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of, voter_target
from agent.model.etcd.members import MemberEntry
from agent.model.etcd.risky_flags import ISSUED_KEYS, risky_flags
from agent.model.etcd.versions import minor_of
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.host.tls import Port
from agent.model.ids import ClientUrl, ClusterId, MemberId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.memory.cluster import LONGEST_ROUND
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from agent.model.observation import Observation, is_settled
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary import views
from agent.summary.intake.causes import has_stayed_up
from agent.summary.intake.last_known_members import last_known_members
from agent.summary.intake.lost_writes import backup_at, began_empty, had_every_volume, outage_at, wholly_lost
from agent.summary.intake.outages import outages_in
from agent.summary.intake.restore_source import lacks_start, restorable_in
from agent.summary.replays import passed_over_in, replay_in
from agent.summary.values import ActiveHold, Activity, LastRestoreTest, Snapshot, Snapshots

MAX_INSTANCES = 24
"""The most instances that a view lists, members first. A fleet may have hundreds."""


@dataclass(frozen=True, slots=True)
class KnownMember:
    id: MemberId
    instance: str  # "": it never started; the name of an unmanaged member
    address: str
    client_url: ClientUrl
    is_learner: bool
    started: bool
    is_unmanaged: bool


@dataclass(frozen=True, slots=True)
class Roster:
    """The last member list that this agent read. It is never taken from a view, because etcd's login is sent there."""

    members: tuple[KnownMember, ...] = ()
    cluster_id: ClusterId | None = None
    confirmed_at: datetime | None = None  # by a quorum
    generation: int | None = None  # whose members they are; 0: those in an imported snapshot; None: unknown
    is_unrecorded: bool = False  # the bucket names another cluster, as after a restore by hand

    @property
    def instances(self) -> frozenset[str]:
        return frozenset(member.instance for member in self.members if member.instance and not member.is_unmanaged)

    @property
    def quorum(self) -> int:
        return quorum_of(sum(not member.is_learner for member in self.members))

    def after(self, round_: Round, policy: Policy) -> Roster:
        """Return the list that a quorum confirmed last, or else the best unconfirmed one."""
        observed = round_.observation
        if isinstance(observed.membership, Membership):
            return self.confirmed(observed.membership, observed.wall, round_, policy)
        if self.confirmed_at is not None or (last := last_known_members(observed)) is None:
            return self
        members = tuple(_known(member, round_.memory, policy) for member in last.members)
        return Roster(members, last.cluster_id, None, self._generation_of(last.cluster_id, round_) or last.generation)

    def confirmed(self, membership: Membership, now: datetime, last: Round, policy: Policy) -> Roster:
        members = tuple(_known(member, last.memory, policy) for member in membership.members)
        cluster_id = membership.cluster_id
        formed = last.memory.bucket.formed
        is_unrecorded = formed is not None and formed.cluster_id != cluster_id
        return Roster(members, cluster_id, now, self._generation_of(cluster_id, last), is_unrecorded)

    def _generation_of(self, cluster_id: ClusterId | None, last: Round) -> int | None:
        """Return the generation that the bucket or the disk names for this cluster, or named earlier."""
        bucket = last.memory.bucket
        disk = last.observation.disk
        local = last.observation.local
        if cluster_id is None:
            return None
        if bucket.head is not None and bucket.formed is not None and bucket.formed.cluster_id == cluster_id:
            return bucket.head.generation

        runs_here = isinstance(local, MemberStatus) and local.cluster_id == cluster_id  # the disk may not name it yet
        if isinstance(disk, Disk) and disk.identity and (runs_here or disk.identity.cluster_id == cluster_id):
            return disk.identity.generation

        return self.generation if cluster_id == self.cluster_id else None


def _known(member: Member | MemberEntry, memory: Memory, policy: Policy) -> KnownMember:
    address = next((found[0] for url in member.peer_urls if (found := endpoint_of(ClientUrl(url)))), "")
    announced = member.client_urls if isinstance(member, Member) else ()
    instance = instance_of(member, memory.bucket.head, memory.bucket.formed)
    client_url = policy.preferred(announced) if announced else policy.client_url(address)
    handover = applying_to(memory.bucket.head, memory.bucket.handover)
    unmanaged = is_unmanaged(member, handover)
    known = KnownMember(member.id, instance, address, client_url, member.is_learner, bool(instance), unmanaged)
    if handover is None or (named := handover.find(member)) is None:
        return known
    # Several unmanaged members may advertise one URL, that of their load balancer.
    return replace(known, instance=member.name or named.name, client_url=named.client_url or client_url)


def view_of(round_: Round, proof: Lost | NotProven | None, policy: Policy) -> views.AgentView:
    """Return the view of a round, without facts and changes."""
    observed = round_.observation
    memory = round_.memory
    manifest = memory.snapshots.manifest
    report = memory.attempts.filed_report
    has_quorum = isinstance(observed.membership, Membership)  # the last report is then of an outage that has ended
    is_damaged = not has_quorum and report is not None and report.data is ReportedData.DAMAGED
    return views.AgentView(
        cluster=policy.cluster,
        instance=observed.me.instance,
        version=policy.agent_version,
        at=observed.wall,
        activity=_activity(round_.decision),
        quorum=has_quorum,
        quota_bytes=observed.quota_in_force(policy),
        no_quorum_since=observed.dated(memory.cluster.no_quorum_since),
        reads_fail=memory.cluster.reads_keep_failing(observed),
        unsaved_since=None if memory.cluster.local_differs(observed) else observed.dated(memory.snapshots.behind_since),
        recovery=None if proof is None else _recovery(proof, round_, policy),
        silent_since=tuple((str(each), at + observed.clock_step) for each, at in memory.cluster.silent_since.items()),
        stalled_since=tuple(
            (str(each), at + observed.clock_step) for each, at in memory.health.stalled_since(observed.now).items()
        ),
        shipper=_shipper(observed, memory),
        snapshot=None if manifest is None else views.KnownManifest(str(manifest.name), manifest.raft_index),
        volume=observed.disk.volume if isinstance(observed.disk, Disk) else None,
        risky_flags=_risky_flags(observed, memory, policy),
        outages=outages_in(observed, memory),
        tls=_tls(observed, memory),
        always_fences=True,
        cannot_run=is_damaged or memory.etcd.unexplained_exits >= CRASH_LOOP_EXITS,
        etcd_is_up=observed.now - (memory.etcd.running_since or observed.now) > policy.leaderless_grace,
        damage=memory.etcd.damage,
        etcd_answers=isinstance(observed.local, MemberStatus) and has_stayed_up(observed, memory),
        restart=_restart(observed, memory, policy),
        may_serve=_may_serve(observed),
        installation=known_or(observed.installation, None),
        differing=_differing(observed, memory),
    )


def _differing(observed: Observation, memory: Memory) -> tuple[views.DifferingMember, ...]:
    """Only the agent of a working voter compares the members. The findings of another may be outdated.

    They outlast an election, because a joining agent needs them most right after one.
    """
    since = memory.etcd.unsettled_since
    may_be_electing = (
        isinstance(observed.local, MemberStatus) and since is not None and observed.now - since < LONGEST_ROUND
    )
    found = memory.cluster.differing.items() if is_settled(observed) or may_be_electing else ()
    return tuple(
        views.DifferingMember(str(member), each.since + observed.clock_step, each.offset) for member, each in found
    )


def _may_serve(observed: Observation) -> int:
    """Return the generation that the local data may serve, or 0. Unidentified data counts as the oldest."""
    if isinstance(observed.disk, Unknown):
        return FIRST_GENERATION
    identity = observed.disk.identity
    cannot_start = observed.disk.data is not Data.PRESENT if identity is None else identity.stage is Stage.FENCED
    if cannot_start and isinstance(observed.process, EtcdStopped):
        return 0
    return FIRST_GENERATION if identity is None else identity.generation


def _restart(observed: Observation, memory: Memory, policy: Policy) -> views.RestartView:
    requested = observed.requested_restart and build_situation(observed, memory, policy)
    delay = why_not_now(requested) if requested else ""
    return views.RestartView(
        observed.process_name, why_it_would_stay_down(observed), delay, what_it_would_apply(observed)
    )


def _risky_flags(observed: Observation, memory: Memory, policy: Policy) -> tuple[str, ...]:
    """Return those of the running etcd, and those of its next start."""
    line = minor_of(memory.etcd.version)
    keys = ISSUED_KEYS if policy.issues_certificates else ()
    running = () if observed.running_settings is None else observed.running_settings.risky
    return tuple(risky_flags(dict(running), line, keys) | risky_flags(dict(policy.etcd_extra), line, keys))


def _tls(observed: Observation, memory: Memory) -> views.TlsView | None:
    if isinstance(observed.tls, Unknown):
        return None
    due = (observed.tls.expiring_soon(observed.wall, is_authority=each) for each in (False, True))
    certificate, authority = (None if each is None else views.Expiry(each.name, each.expires_at) for each in due)
    rejects = any(
        each is not None and each.by_etcd for each in (observed.tls.client_refusal, observed.tls.peer_refusal)
    )
    may_be_outdated = observed.tls.bundles_changed is not False
    refusal = observed.tls.unexplained_client_refusal(observed.wall)
    return views.TlsView(
        client_fault=observed.tls_fault(Port.CLIENT),
        peer_fault=observed.tls_fault(Port.PEER),
        has_leader=observed.has_leader_behind_tls_fault,
        rejects_valid=rejects
        and may_be_outdated
        and not observed.tls.files.why_invalid(observed.wall, *Port, authorities_too=True),
        unusable=observed.tls.files.unusable,
        certificate=certificate,
        authority=authority,
        reload_due=memory.etcd.must_reload,
        reload_obstacle=why_restart_would_fail(observed) if memory.etcd.must_reload else "",
        reload_changes_to=other_minor_installed(observed) if memory.etcd.must_reload else "",
        is_agents_fault=refusal is not None and refusal.is_of_agent,
        is_unanswered=refusal is not None and refusal.unanswered,
    )


def _shipper(observed: Observation, memory: Memory) -> views.Shipper:
    """Return the state of this agent's log shipping, with the newest chunk if it knows one."""
    shipping = observed.shipping
    header = observed.shipping.newest
    manifest = memory.snapshots.manifest
    trouble = "" if shipping.trouble is None else shipping.trouble.detail or shipping.trouble.cause
    denial = None if shipping.trouble is None else shipping.trouble.denial
    lacking = denial is not None and denial.sid == "WriteLogArchive"
    found = views.Shipper(
        shipping.state.value, trouble, observed.dated(shipping.unsaved_since), lacks_statements=lacking
    )
    if header is None:
        return found

    lacks_chunks = shipping.lacks_chunks_after(manifest)
    return replace(
        found,
        generation=header.generation,
        chunk=header.number,
        series=header.series.first_chunk,
        last_index=header.end.index,
        continues_snapshot=is_continued(manifest, header, memory.snapshots.listed or ()) and not lacks_chunks,
        lacks_chunks=lacks_chunks,
        saved_at=observed.dated(shipping.saved_at),
    )


def _activity(decision: Decision) -> Activity:
    action = decision.action
    found = Activity(external_name(action), decision.because, runbook_entry(action))
    return replace(found, hint=action.hint, advice=action.advice) if isinstance(action, AlertOperator) else found


def _recovery(proof: Lost | NotProven, round_: Round, policy: Policy) -> views.Recovery:
    generation = 0 if round_.memory.bucket.head is None else round_.memory.bucket.head.generation
    if isinstance(proof, Lost):
        return views.Recovery(True, generation, forgotten=tuple(sorted(proof.forgotten)[:MAX_INSTANCES]))
    volumes = [entry.volume for entry in missing_volumes(round_.observation, round_.memory.bucket.head, policy)]
    awaited = awaited_volumes(round_.observation, round_.memory, policy)
    excluded = excluded_ids(known_or(round_.observation.exclusions, ()), round_.observation)
    situation = build_situation(round_.observation, round_.memory, policy)
    return views.Recovery(
        False,
        generation,
        way_out=way_out(proof, round_.observation, policy),
        awaits_unmanaged=UNMANAGED not in excluded,
        waits_for=tuple(sorted(proof.instances)[:MAX_INSTANCES]),
        volumes=(*volumes, *awaited.leaving)[:MAX_INSTANCES],
        places=awaited.places[:MAX_INSTANCES],
        advice=awaited.advice,
        excluded=tuple(sorted(excluded)[:MAX_INSTANCES]),
        has_source=_has_source(round_.observation, policy),
        backups_have_ceased=situation is not None and backups_have_ceased(situation),
        forgotten=_forgotten(proof, round_)[:MAX_INSTANCES],
        forgotten_until=round_.observation.dated(max(proof.timers.values(), default=None)),
    )


def _forgotten(proof: NotProven, round_: Round) -> tuple[str, ...]:
    """A new agent lists the fleet before it knows which instances to ask for. Until then those may be forgotten too."""
    fleet = round_.memory.ec2.fleet  # the proof may be from an earlier round
    unasked = [] if fleet is None else [name for name in proof.instances - fleet.unheard_of if not fleet.mentions(name)]
    return *proof.timers, *sorted(unasked), *sorted(proof.ended - proof.former), *sorted(proof.former)


def _has_source(observed: Observation, policy: Policy) -> bool:
    reports = fresh_reports(known_or(observed.reports, ()), policy.report_max_age)
    manifest = known_or(observed.manifest, None)
    is_verified = manifest is not None and isinstance(observed.disk, Disk) and manifest.sha256 in observed.disk.seeds
    return is_verified or best_survivor(reports) is not None


def facts_of(round_: Round, roster: Roster) -> views.Facts:
    """Return the facts that this round read."""
    observed = round_.observation
    memory = round_.memory
    now = round_.observation.wall
    fleet = None if described(observed.fleet) is None else memory.ec2.known_fleet
    groups = fleet if memory.ec2.groups_read_at == observed.now else None
    return views.Facts(
        machines=None if fleet is None else machines_fact(fleet, roster.instances, now),
        groups=None if groups is None else groups_fact(groups, memory.cluster.membership, now),
        alarm_tag=None if groups is None else views.AlarmTag(now, any(group.has_alarm for group in groups.groups)),
        hold=None if isinstance(observed.hold, Unknown) else hold_fact(observed.hold, now),
        generation=_generation_fact(observed, memory),
        snapshots=None
        if isinstance(observed.snapshots, Unknown)
        else snapshots_fact(observed.snapshots, memory.bucket.head, now),
        restore_test=None if isinstance(observed.last_drill, Unknown) else restore_test_fact(observed.last_drill, now),
        volumes=None if isinstance(observed.volumes, Unknown) else volumes_fact(observed.volumes, now),
        handover=None if isinstance(observed.handover, Unknown) else handover_fact(observed.handover, now),
        restorable=restorable_in(observed, memory.bucket.head),
    )


def machines_fact(fleet: FleetDescription, members: Collection[str], now: datetime) -> views.Machines:
    """Return at most MAX_INSTANCES of the fleet's instances: members first, then those expected to run an agent."""
    expected = {instance.id for instance in fleet.up_with_agent}
    ranked = sorted(fleet.instances, key=lambda each: (each.id not in members, each.id not in expected))
    listed = (
        views.Machine(
            i.id,
            i.zone,
            i.state.value,
            i.private_ip,
            i.id in expected,
            i.terminating_or_in_warm_pool,
            _hold(i.hold, i.id),
            i.launched_at,
            None if i.group in fleet.agentless or i.is_on_standby else i.group,
            i.lifecycle,
            fleet.is_to_end(i),
            None if i.hook is None else views.Hook(i.hook.name, i.hook.timeout_seconds, i.hook.times_out_at),
            fleet.may_retain(i),
        )
        for i in ranked[:MAX_INSTANCES]
    )
    return views.Machines(now, tuple(listed))


def groups_fact(fleet: FleetDescription, membership: Membership | None, now: datetime) -> views.Groups:
    wanted = None if fleet.uncounted else voter_target(fleet.desired_capacity)
    tags = [group.hold for group in fleet.groups if group.hold is not None]
    return views.Groups(
        now,
        wanted if membership is None else voters_wanted(membership, fleet),
        holds=tuple(filter(None, (_hold(hold) for hold in tags if not hold.awaits_adoption))),
        suspended=tuple((g.name, g.desired_capacity) for g in fleet.groups if not g.launches and not g.agentless),
        for_adoption=tuple(filter(None, (_hold(hold) for hold in tags if hold.awaits_adoption))),
    )


def hold_fact(hold: Hold | None, now: datetime) -> views.BucketHold:
    return views.BucketHold(now, _hold(hold))


def handover_fact(last: Handover | None, now: datetime) -> views.LastHandover:
    entry = None if last is None else views.HandoverEntry(last.generation, last.direction, last.phase, last.by, last.at)
    return views.LastHandover(now, entry)


def _hold(hold: Hold | None, instance: str | None = None) -> ActiveHold | None:
    return (
        None
        if hold is None
        else ActiveHold(hold.who, hold.why, hold.since, instance, hold.stops_generation is not None)
    )


def _generation_fact(observed: Observation, memory: Memory) -> views.Generation | None:
    head = observed.head
    formed = memory.bucket.formed
    if head is None:
        return views.Generation(observed.wall, 0)
    if isinstance(head, Unknown) or (isinstance(observed.formed, Unknown) and formed is None):
        return None
    return generation_fact(head, formed, observed.wall)


def generation_fact(head: GenerationRecord, formed: Formed | None, now: datetime) -> views.Generation:
    return replace(
        views.Generation(now, head.generation, head.created_at, head.cause.kind, formed is not None, replay_in(head)),
        cluster_id=None if formed is None else str(formed.cluster_id),
        had_every_volume=had_every_volume(head),
        passed_over=passed_over_in(head),
        began_empty=began_empty(head),
        wholly_lost=wholly_lost(head),
        moved_to=None if head.move is None else head.move.to,
        excluded=head.excluded,
        chosen_revision=head.provenance.point_revision,
        backup_at=backup_at(head),
        outage_at=outage_at(head),
    )


def volumes_fact(ledger: Ledger, now: datetime) -> views.VolumeLedger:
    """Return up to MAX_INSTANCES volumes in use, the newest generation first, and the number of retired ones."""
    used = [entry for entry in ledger if not entry.retired]
    used.sort(key=lambda each: (-each.generation, each.zone, each.volume))
    listed = (
        views.UsedVolume(
            volume=entry.volume,
            zone=entry.zone,
            generation=entry.generation,
            instance=entry.instance,
            member=None if entry.member_id is None else str(entry.member_id),
            at=now - timedelta(seconds=entry.age_seconds),
        )
        for entry in used[:MAX_INSTANCES]
    )
    return views.VolumeLedger(now, tuple(listed), retired=len(ledger) - len(used))


def snapshots_fact(listed: tuple[ListedSnapshot, ...], head: GenerationRecord | None, now: datetime) -> Snapshots:
    found = None if head is None else newest_snapshot(head, listed)
    newest = None
    if found is not None:
        stored_at = now - timedelta(seconds=found.age_seconds)
        newest = Snapshot(str(found.name), stored_at, found.stored_bytes or 0, found.name.revision, found.name.taken_at)
    later = None if head is None else max((str(snapshot.name) for snapshot in unrecorded(head, listed)), default=None)
    generation = 0 if head is None else head.generation
    kept = sum(snapshot.sound for snapshot in listed)
    return Snapshots(now, generation, kept, newest, later, lacks_start=head is not None and lacks_start(head, listed))


def restore_test_fact(record: RestoreTestRecord | None, now: datetime) -> LastRestoreTest:
    if record is None:
        return LastRestoreTest(now)
    at = now - timedelta(seconds=record.age_seconds)
    return LastRestoreTest(now, record.result.value, at, record.compared_keys, str(record.name), why_not_passed(record))
