"""Extracts from an agent's rounds what the summary needs. A round gives three things:

- the `Roster`: the members that are asked for the next summary;
- the agent's view (`view_of`), which it shares with the other agents;
- the facts that the round has read from AWS (`facts_of`). They travel in the view too.

Most functions here only copy from the round into a record of `summary/views.py`, where each field is explained.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.decide.lifecycle.requested_restart import what_it_would_apply, why_it_would_stay_down, why_not_now
from agent.decide.lifecycle.revival.hindrances import Delay
from agent.decide.lifecycle.signs_of_life import backups_have_ceased
from agent.decide.recovery.exclusions import excluded_ids
from agent.decide.recovery.loss import Lost, NotProven
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.decide.recovery.operator_steps import way_out
from agent.decide.recovery.outlook import obstacle_after_terminations
from agent.decide.recovery.source import best_survivor
from agent.decide.recovery.volume_whereabouts import awaited_volumes
from agent.decide.shared.voters import voters_wanted
from agent.decide.table import build_situation
from agent.decide.upkeep.certificates import other_minor_installed, why_restart_would_fail
from agent.decide.upkeep.maintenance_window import postponed
from agent.model.aws.dns import endpoint_of
from agent.model.aws.fleet import FleetDescription, Instance
from agent.model.aws.partial_listing import described
from agent.model.bucket.catalogue import is_continued, newest_snapshot, replay_base, unrecorded
from agent.model.bucket.generation import FIRST_GENERATION, Formed, GenerationRecord, ReportedData, fresh_reports
from agent.model.bucket.handover import UNMANAGED, Handover, applying_to, is_or_was_unmanaged
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.log_archive import ShippingState
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.snapshot import ListedSnapshot, RestoreTestRecord, RestoreTestResult
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.names import external_name, runbook_entry
from agent.model.decision.tasks import NoTask, TaskEnded, TaskState, blocking_task, can_be_spared
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of, voter_target
from agent.model.etcd.flags import unfit_flags
from agent.model.etcd.members import MemberEntry
from agent.model.etcd.risky_flags import ISSUED_KEYS, risky_flags
from agent.model.etcd.versions import minor_of
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.host.tls import CertificateInUse, Port
from agent.model.ids import ClientUrl, ClusterId, MemberId, is_foreign_name
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.memory.cluster import LONGEST_ROUND
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from agent.model.observation import BucketUnsound, Observation, is_settled
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary import views
from agent.summary.intake.causes import has_stayed_up
from agent.summary.intake.failing_services import failing_services_in, retried_in
from agent.summary.intake.last_known_members import last_known_members
from agent.summary.intake.lost_writes import (
    archived_at,
    backup_at,
    had_every_volume,
    outage_at,
    wholly_lost,
)
from agent.summary.intake.restore_source import lacks_start, restorable_in
from agent.summary.intake.revivals import kept_hooks, revivals_fact
from agent.summary.replays import passed_over_in, replay_in
from agent.summary.values import ActiveHold, Activity, LastRestoreTest, Snapshot, Snapshots, WaitingDefragmentation

MAX_INSTANCES = 24
"""The most instances that a view lists, members first. A fleet may have hundreds."""

# ---- The member list


@dataclass(frozen=True, slots=True)
class KnownMember:
    """A member as the summary asks and shows it."""

    listed: Member | MemberEntry  # as the member list has it
    instance: str  # its instance's ID, or an unmanaged member's name; "" if it never started and no record names it
    address: str
    client_url: ClientUrl
    started: bool  # it has a name, from its own start or from the record that names it as an initial member
    is_unmanaged: bool

    @property
    def id(self) -> MemberId:
        return self.listed.id

    @property
    def is_learner(self) -> bool:
        return self.listed.is_learner


@dataclass(frozen=True, slots=True)
class Roster:
    """The last member list that this agent read.

    It is never taken from a view. The agent sends its etcd login to the members' addresses, and a view may be forged.
    """

    members: tuple[KnownMember, ...] = ()
    cluster_id: ClusterId | None = None
    confirmed_at: datetime | None = None  # when a quorum answered with it; None: it is from a disk or the bucket
    generation: int | None = None  # that these members belong to; 0: they are from an imported snapshot; None: unknown
    is_unrecorded: bool = False  # the bucket names another cluster, as after a restore by hand

    @property
    def instances(self) -> frozenset[str]:
        """The IDs of the members' instances, as far as they are known. Unmanaged members are left out."""
        return frozenset(member.instance for member in self.members if member.instance and not member.is_unmanaged)

    @property
    def voters(self) -> int:
        return sum(not member.is_learner for member in self.members)

    @property
    def quorum(self) -> int:
        return quorum_of(self.voters)

    def after(self, round_: Round, policy: Policy) -> Roster:
        """Return the list that a quorum confirmed last, or else the best unconfirmed one."""
        observed = round_.observation
        if isinstance(observed.membership, Membership):
            return self.confirmed(observed.membership, observed.wall, round_, policy)
        # No quorum has answered. A list that a quorum has confirmed earlier is never replaced by an unconfirmed one.
        # The handover may have been read only since then.
        if self.confirmed_at is not None:
            return replace(self, members=tuple(_with_handover(member, round_.memory) for member in self.members))
        # Most rounds do not read the handover, and its members must not come and go with them.
        if (last := last_known_members(replace(observed, handover=round_.memory.bucket.handover))) is None:
            return self

        members = tuple(_known(member, round_.memory, policy) for member in last.members)
        return Roster(members, last.cluster_id, None, self._generation_of(last.cluster_id, round_) or last.generation)

    def confirmed(self, membership: Membership, now: datetime, last: Round, policy: Policy) -> Roster:
        """Return the roster for a list that a quorum has answered with. `last` is this agent's last round."""
        members = tuple(_known(member, last.memory, policy) for member in membership.members)
        cluster_id = membership.cluster_id
        formed = last.memory.bucket.formed
        is_unrecorded = formed is not None and formed.cluster_id != cluster_id
        return Roster(members, cluster_id, now, self._generation_of(cluster_id, last), is_unrecorded)

    def _generation_of(self, cluster_id: ClusterId | None, last: Round) -> int | None:
        """Return the number of the generation that has this cluster ID, or None if it is unknown.

        The bucket names it if it is the newest generation, and the identity file if it is that of the local data.
        Otherwise this roster's own number stands, provided that the cluster is the same.
        """
        bucket = last.memory.bucket
        disk = last.observation.disk
        local = last.observation.local

        if cluster_id is None:
            return None
        if bucket.head is not None and bucket.formed is not None and bucket.formed.cluster_id == cluster_id:
            return bucket.head.generation

        # The identity file may not have the cluster ID yet. The etcd that runs on its data then shows the ID.
        runs_here = isinstance(local, MemberStatus) and local.cluster_id == cluster_id
        if isinstance(disk, Disk) and disk.identity and (runs_here or disk.identity.cluster_id == cluster_id):
            return disk.identity.generation

        return self.generation if cluster_id == self.cluster_id else None


def _known(member: Member | MemberEntry, memory: Memory, policy: Policy) -> KnownMember:
    """Return the member with its instance, its address, and the URL at which to ask it."""
    # The address is the host in a peer URL. A `MemberEntry` has no client URLs, and neither has a member that has never
    # started. The URL is then made from that address and this agent's settings.
    address = next((endpoint[0] for url in member.peer_urls if (endpoint := endpoint_of(ClientUrl(url)))), "")
    announced = member.client_urls if isinstance(member, Member) else ()
    instance = instance_of(member, memory.bucket.head, memory.bucket.formed)
    known = KnownMember(
        listed=member,
        instance=instance,
        address=address,
        client_url=policy.preferred(announced) if announced else policy.client_url(address),
        started=bool(instance),
        is_unmanaged=is_foreign_name(member.name),
    )
    return _with_handover(known, memory)


def _with_handover(known: KnownMember, memory: Memory) -> KnownMember:
    """Return the member as unmanaged if the handover names it, and otherwise unchanged."""
    handover = applying_to(memory.bucket.head, memory.bucket.handover)
    if handover is None or (named := handover.find(known.listed)) is None:
        # An old list may have an unmanaged member that has been removed, or whose generation has been replaced.
        was_unmanaged = is_or_was_unmanaged(known.listed, memory.bucket.head, memory.bucket.handover)
        return replace(known, is_unmanaged=known.is_unmanaged or was_unmanaged)

    # Prefer the handover's URL, because several unmanaged members may advertise the URL of one load balancer.
    client_url = named.client_url or known.client_url
    return replace(known, instance=known.listed.name or named.name, client_url=client_url, is_unmanaged=True)


# ---- The view


def view_of(round_: Round, proof: Lost | NotProven | None, policy: Policy) -> views.AgentView:
    """Return the view of a round. `proof` is the agent's latest proof of loss, or None if it attempts none.

    The caller adds what outlasts a round, such as the facts and the changes.
    """
    observed = round_.observation
    memory = round_.memory
    manifest = memory.snapshots.manifest
    known = None
    if manifest is not None:
        known = views.KnownManifest(str(manifest.name), manifest.raft_index, manifest.etcd_version)
    report = memory.attempts.filed_report
    has_quorum = isinstance(observed.membership, Membership)
    # With a quorum, the last report is of an outage that has ended, and says nothing about the present data.
    cannot_start = not has_quorum and report is not None and (report.data is ReportedData.DAMAGED or report.parked)

    situation = None if has_quorum else build_situation(observed, memory, policy)
    kept = {} if situation is None else kept_hooks(situation)

    line = minor_of(known_or(observed.etcd_version, ""))
    unfit = () if line is None else unfit_flags(dict(policy.etcd_extra), line)

    # The memory has monotonic times. `dated`, or adding `clock_step`, turns them into wall times.
    return views.AgentView(
        cluster=policy.cluster,
        instance=observed.me.instance,
        version=policy.agent_version,
        at=observed.wall,
        activity=_activity(round_.decision),
        task=_running_task(observed.work),
        progress_at=None if has_quorum else observed.dated(_last_progress(observed.work, memory)),
        quorum=has_quorum,
        quota_bytes=observed.quota_in_force(policy),
        no_quorum_since=observed.dated(memory.cluster.no_quorum_since),
        reads_fail=memory.cluster.reads_keep_failing(observed),
        # A member that differs has a wrong revision, so it cannot tell whether the snapshot lacks writes.
        unsaved_since=None if memory.cluster.local_differs(observed) else observed.dated(memory.snapshots.behind_since),
        recovery=None if proof is None else _recovery(proof, round_, policy),
        silent_since=tuple(
            (str(member), at + observed.clock_step) for member, at in memory.cluster.silent_since.items()
        ),
        stalled_since=tuple(
            (str(member), at + observed.clock_step) for member, at in memory.health.stalled_since(observed.now).items()
        ),
        shipper=_shipper(observed, memory),
        snapshot=known,
        volume=observed.disk.volume if isinstance(observed.disk, Disk) else None,
        risky_flags=_risky_flags(observed, memory, policy),
        refused_flags=tuple(flag for flag in unfit if flag.refused),
        outages=failing_services_in(observed, memory),
        retried=retried_in(observed, memory),
        tls=_tls(observed, memory),
        cannot_run=cannot_start or memory.etcd.unexplained_exits >= CRASH_LOOP_EXITS,
        etcd_is_up=observed.now - (memory.etcd.running_since or observed.now) > policy.leaderless_grace,
        damage=memory.etcd.damage,
        etcd_answers=isinstance(observed.local, MemberStatus) and has_stayed_up(observed, memory),
        restart=_restart(observed, memory, policy),
        may_serve=_generation_it_may_serve(observed),
        installation=known_or(observed.installation, None),
        differing=_differing(observed, memory),
        differing_copies=observed.disk.differing_copies if isinstance(observed.disk, Disk) else (),
        defragmentation=_waiting_defragmentation(observed, memory, policy),
        keeps_hooks_of=tuple(kept),
        keeps_hooks_for=next(iter(kept.values()), Delay.FAILING_CALLS).value,
        recovery_obstacle="" if situation is None else obstacle_after_terminations(situation),
    )


def _waiting_defragmentation(observed: Observation, memory: Memory, policy: Policy) -> WaitingDefragmentation | None:
    waiting = postponed(observed, memory, policy)
    if waiting is None:
        return None
    return WaitingDefragmentation(
        instances=tuple(sorted(member.name for member in waiting.members)),
        window=str(waiting.window),
        due_at=waiting.opens_at,
        has_missed_a_window=waiting.has_missed_a_window,
        others_are_due=waiting.others_are_due,
    )


def _differing(observed: Observation, memory: Memory) -> tuple[views.DifferingMember, ...]:
    """Return the members that this agent has found to differ, unless its findings may be outdated."""
    # Only the agent of a working voter (`is_settled`) compares the members, so only its findings are current.
    # During an election, no voter counts as working. The findings are still shared for that short time, because the
    # agent of a joining member needs them most right after an election.
    since = memory.etcd.unsettled_since
    may_be_electing = (
        isinstance(observed.local, MemberStatus) and since is not None and observed.now - since < LONGEST_ROUND
    )
    findings = memory.cluster.differing.items() if is_settled(observed) or may_be_electing else ()
    return tuple(
        views.DifferingMember(
            str(member), finding.since + observed.clock_step, finding.offset, str(finding.doubt or "")
        )
        for member, finding in findings
    )


def _generation_it_may_serve(observed: Observation) -> int:
    """Return the generation of the local data, or 0 if etcd is stopped and there is no data that it could start on.

    The other agents use this to tell whether this instance has fenced the data of a replaced generation. Data that
    cannot be identified counts as the first generation, so it never passes for fenced.
    """
    if isinstance(observed.disk, Unknown):
        return FIRST_GENERATION

    identity = observed.disk.identity
    is_empty = identity is None and observed.disk.data is not Data.PRESENT
    is_fenced = identity is not None and identity.stage is Stage.FENCED
    if (is_empty or is_fenced) and isinstance(observed.process, EtcdStopped):
        return 0
    return FIRST_GENERATION if identity is None else identity.generation


def _restart(observed: Observation, memory: Memory, policy: Policy) -> views.RestartView:
    """Return what the command `restart` needs to know of the local etcd."""
    # `delay` says what a requested restart still waits for, so the rules are asked only if there is a request.
    situation = build_situation(observed, memory, policy) if observed.requested_restart else None
    delay = why_not_now(situation) if situation else ""
    return views.RestartView(
        process=observed.process_name,
        obstacle=why_it_would_stay_down(observed),
        delay=delay,
        applies=what_it_would_apply(observed),
    )


def _risky_flags(observed: Observation, memory: Memory, policy: Policy) -> tuple[str, ...]:
    """Return the flags that void a guarantee: those of the running etcd, and those of its next start."""
    line = minor_of(memory.etcd.version)
    keys = ISSUED_KEYS if policy.issues_certificates else ()
    running = () if observed.running_settings is None else observed.running_settings.risky
    return tuple(risky_flags(dict(running), line, keys) | risky_flags(dict(policy.etcd_extra), line, keys))


def _tls(observed: Observation, memory: Memory) -> views.TlsView | None:
    """Return what is wrong with this instance's TLS, or soon will be. None: it uses no TLS, or that is unknown."""
    tls = observed.tls
    if isinstance(tls, Unknown):
        return None

    certificate = _expiry(tls.expiring_soon(observed.wall, is_authority=False))
    authority = _expiry(tls.expiring_soon(observed.wall, is_authority=True))

    # etcd loads its CAs only at its start. If it rejects a certificate that the files accept on every port, it still
    # trusts those old CAs, unless the CA files (`bundles`) are known not to have changed.
    etcd_rejects = any(refusal is not None and refusal.by_etcd for refusal in (tls.client_refusal, tls.peer_refusal))
    may_be_outdated = tls.bundles_changed is not False  # True or unknown
    rejects_valid = (
        etcd_rejects and may_be_outdated and not tls.files.why_invalid(observed.wall, *Port, authorities_too=True)
    )

    refusal = tls.unexplained_client_refusal(observed.wall)
    issued = known_or(observed.issued, None)
    return views.TlsView(
        client_fault=observed.tls_fault(Port.CLIENT),
        peer_fault=observed.tls_fault(Port.PEER),
        has_leader=observed.has_leader_behind_tls_fault,
        rejects_valid=rejects_valid,
        unusable=tls.files.unusable,
        misread=tls.files.misread,
        certificate=certificate,
        authority=authority,
        reload_due=memory.etcd.must_reload,
        reload_obstacle=why_restart_would_fail(observed) if memory.etcd.must_reload else "",
        reload_changes_to=other_minor_installed(observed) if memory.etcd.must_reload else "",
        is_agents_fault=refusal is not None and refusal.is_of_agent,
        is_unanswered=refusal is not None and refusal.unanswered,
        trusted=() if issued is None else issued.authorities.trusted,
        issuer=0 if issued is None else issued.authorities.issuer,
    )


def _expiry(certificate: CertificateInUse | None) -> views.Expiry | None:
    return None if certificate is None else views.Expiry(certificate.name, certificate.expires_at)


def _shipper(observed: Observation, memory: Memory) -> views.Shipper:
    """Return the state of this agent's log shipping, with the newest chunk if it knows one."""
    shipping = observed.shipping
    header = observed.shipping.newest  # of the newest chunk that this agent has written or read
    head = memory.bucket.head
    base = None if head is None else replay_base(head, memory.snapshots.manifest, memory.snapshots.listed)

    # In an unsafe bucket the shipper gets no assignment. Its own state, `waiting`, would not tell that cause.
    verdict = memory.bucket.verdict
    if isinstance(verdict, BucketUnsound) and shipping.state is not ShippingState.OFF:
        return views.Shipper(ShippingState.FAILING.value, verdict.why)

    trouble = "" if shipping.trouble is None else shipping.trouble.detail or shipping.trouble.cause
    denial = None if shipping.trouble is None else shipping.trouble.denial
    # A denial names the IAM statement that would allow the call, if the instance role lacks one.
    role_lacks_statements = denial is not None and denial.sid == "WriteLogArchive"
    shipper = views.Shipper(
        shipping.state.value,
        trouble,
        observed.dated(shipping.unsaved_since),
        lacks_statements=role_lacks_statements,
        has_lost_access=shipping.has_lost_access,
    )
    if header is None:
        return shipper

    lacks_chunks = shipping.lacks_chunks_after(base)
    return replace(
        shipper,
        generation=header.generation,
        chunk=header.number,
        series=header.series.first_chunk,
        last_index=header.end.index,
        continues_snapshot=is_continued(base, header, memory.snapshots.listed or ()) and not lacks_chunks,
        lacks_chunks=lacks_chunks,
        saved_at=observed.dated(shipping.saved_at),
    )


def _running_task(work: TaskState) -> views.RunningTask | None:
    running = blocking_task(work)
    if running is None:
        return None
    name = external_name(running.task)
    return views.RunningTask(name, running.bytes_done, running.entries_done, running.entries_known)


def _last_progress(work: TaskState, memory: Memory) -> datetime | None:
    """Return when a task that a recovery may wait for last moved or succeeded. None: there is none, or it fails."""
    keeps_failing = memory.tasks.failures and not memory.tasks.awaits_retry
    if isinstance(work, NoTask) or can_be_spared(work.task) or keeps_failing:
        return None
    if isinstance(work, TaskEnded):
        return work.at if work.trouble is None else None
    return work.since + timedelta(seconds=work.moving_seconds)


def _activity(decision: Decision) -> Activity:
    action = decision.action
    activity = Activity(external_name(action), decision.because, runbook_entry(action))
    return replace(activity, hint=action.hint, advice=action.advice) if isinstance(action, AlertOperator) else activity


def _recovery(proof: Lost | NotProven, round_: Round, policy: Policy) -> views.Recovery:
    """Return the state of this agent's proof of loss, and what an operator can do if that proof is blocked."""
    observed = round_.observation
    memory = round_.memory
    generation = 0 if memory.bucket.head is None else memory.bucket.head.generation

    # A complete proof needs no operator. Each list is cut to `MAX_INSTANCES`, which keeps the view small.
    if isinstance(proof, Lost):
        forgotten = tuple(sorted(proof.forgotten)[:MAX_INSTANCES])
        return views.Recovery(proven_lost=True, generation=generation, forgotten=forgotten)

    # The proof is blocked. Say by which instances and kept volumes, and what an operator has excluded already.
    volumes = [entry.volume for entry in missing_volumes(observed, memory.bucket.head, policy)]
    awaited = awaited_volumes(observed, memory, policy)
    excluded = excluded_ids(known_or(observed.exclusions, ()), observed)
    situation = build_situation(observed, memory, policy)
    return views.Recovery(
        proven_lost=False,
        generation=generation,
        way_out=way_out(proof, observed, policy),
        awaits_unmanaged=UNMANAGED not in excluded,
        waits_for=tuple(sorted(proof.instances)[:MAX_INSTANCES]),
        volumes=(*volumes, *awaited.leaving)[:MAX_INSTANCES],
        places=awaited.places[:MAX_INSTANCES],
        advice=awaited.advice,
        excluded=tuple(sorted(excluded)[:MAX_INSTANCES]),
        has_source=_has_source(observed, policy),
        backups_have_ceased=situation is not None and backups_have_ceased(situation),
        forgotten=_forgotten(proof, round_)[:MAX_INSTANCES],
        forgotten_until=observed.dated(max(proof.timers.values(), default=None)),
    )


def _forgotten(proof: NotProven, round_: Round) -> tuple[str, ...]:
    """Return the instances that EC2 does not know, so that no operator is told to bring them back.

    The caller cuts the list, so the instances that still block the proof come first:

    1. those that count as terminated only after a wait (`timers`);
    2. those that this agent has not asked EC2 for yet;
    3. those that are proven terminated (`ended`);
    4. those that had left the cluster earlier (`former`).
    """
    # A new agent lists the fleet before it knows which instances to ask for by ID. `unheard_of` has those that it has
    # asked for in vain. Any other instance that the listing lacks has not been asked for, and EC2 may not know it.
    fleet = round_.memory.ec2.fleet  # the proof may be from an earlier round
    unasked = [] if fleet is None else [name for name in proof.instances - fleet.unheard_of if not fleet.mentions(name)]
    return *proof.timers, *sorted(unasked), *sorted(proof.ended - proof.former), *sorted(proof.former)


def _has_source(observed: Observation, policy: Policy) -> bool:
    """Return whether a recovery would have a source: a reported raft log, or a verified snapshot on this disk."""
    reports = fresh_reports(known_or(observed.reports, ()), policy.report_max_age)
    manifest = known_or(observed.manifest, None)
    is_verified = manifest is not None and isinstance(observed.disk, Disk) and manifest.sha256 in observed.disk.seeds
    return is_verified or best_survivor(reports) is not None


# ---- The facts. Each carries the time of its read, `now`.


def facts_of(round_: Round, roster: Roster, policy: Policy) -> views.Facts:
    """Return the facts that this round read. Every other fact is None, so that it does not replace a newer one."""
    observed = round_.observation
    memory = round_.memory
    now = observed.wall

    # The fleet counts only if EC2 has answered in this round. That answer may be partial, so the memory gives the
    # instances: it has the last complete listing, with later updates.
    fleet = None if described(observed.fleet) is None else memory.ec2.known_fleet
    # The groups are not read with every listing. Those of an earlier read must not get this round's time.
    groups = fleet if memory.ec2.groups_read_at == observed.now else None
    listed = observed.snapshots
    return views.Facts(
        machines=None if fleet is None else machines_fact(fleet, roster.instances, now),
        groups=None if groups is None else groups_fact(groups, memory.cluster.membership, now),
        alarm_tag=None if groups is None else views.AlarmTag(now, any(group.has_alarm for group in groups.groups)),
        hold=None if isinstance(observed.hold, Unknown) else hold_fact(observed.hold, now),
        generation=_generation_fact(observed, memory),
        snapshots=None if isinstance(listed, Unknown) else snapshots_fact(listed, memory.bucket.head, now),
        restore_test=None if isinstance(observed.last_drill, Unknown) else restore_test_fact(observed.last_drill, now),
        volumes=None if isinstance(observed.volumes, Unknown) else volumes_fact(observed.volumes, now),
        handover=None if isinstance(observed.handover, Unknown) else handover_fact(observed.handover, now),
        restorable=restorable_in(observed, memory.bucket.head, memory.recovery.replay),
        revivals=revivals_fact(observed, memory, policy),
    )


def machines_fact(fleet: FleetDescription, members: Collection[str], now: datetime) -> views.Machines:
    """Return at most MAX_INSTANCES of the fleet's instances: members first, then those expected to run an agent."""
    expected = {instance.id for instance in fleet.up_with_agent}
    ranked = sorted(fleet.instances, key=lambda instance: (instance.id not in members, instance.id not in expected))
    listed = (
        views.Machine(
            instance=instance.id,
            zone=instance.zone,
            state=instance.state.value,
            address=instance.private_ip,
            expected=instance.id in expected,
            terminating=instance.terminating_or_in_warm_pool,
            hold=_hold(instance.hold, instance.id),
            launched_at=instance.launched_at,
            # None if the instance counts towards no group that runs agents.
            group=None if instance.group in fleet.agentless or instance.is_on_standby else instance.group,
            lifecycle=instance.lifecycle,
            is_to_end=fleet.is_to_end(instance),
            hook=_hook(instance),
            retained_at_timeout=fleet.may_retain(instance),
            outsider=instance.outsider,
            standby_in=instance.group if instance.is_on_standby else None,
        )
        for instance in ranked[:MAX_INSTANCES]
    )
    return views.Machines(now, tuple(listed))


def _hook(instance: Instance) -> views.Hook | None:
    hook = instance.hook
    return None if hook is None else views.Hook(hook.name, hook.timeout_seconds, hook.times_out_at)


def groups_fact(fleet: FleetDescription, membership: Membership | None, now: datetime) -> views.Groups:
    """Return what the Auto Scaling groups say: the wanted voters, the hold tags, and the suspended launches."""
    # Without a member list, only the desired capacity gives the wanted voters. They are unknown if a group's capacity
    # is not a number of instances (`uncounted`).
    by_capacity = None if fleet.uncounted else voter_target(fleet.desired_capacity)
    # A tag that `awaits_adoption` holds only while there is no generation, so it is kept apart from the other holds.
    tags = [group.hold for group in fleet.groups if group.hold is not None]
    suspended = (group for group in fleet.groups if not group.launches and not group.agentless)
    return views.Groups(
        read_at=now,
        voters_wanted=by_capacity if membership is None else voters_wanted(membership, fleet),
        holds=tuple(filter(None, (_hold(hold) for hold in tags if not hold.awaits_adoption))),
        suspended=tuple((group.name, group.desired_capacity) for group in suspended),
        for_adoption=tuple(filter(None, (_hold(hold) for hold in tags if hold.awaits_adoption))),
    )


def hold_fact(hold: Hold | None, now: datetime) -> views.BucketHold:
    return views.BucketHold(now, _hold(hold))


def handover_fact(last: Handover | None, now: datetime) -> views.LastHandover:
    entry = None if last is None else views.HandoverEntry(last.generation, last.direction, last.phase, last.by, last.at)
    return views.LastHandover(now, entry)


def _hold(hold: Hold | None, instance: str | None = None) -> ActiveHold | None:
    """Return the hold as the summary shows it. `instance` is given if the hold is that instance's own tag."""
    if hold is None:
        return None
    return ActiveHold(hold.who, hold.why, hold.since, instance, stops_writes=hold.stops_generation is not None)


def _generation_fact(observed: Observation, memory: Memory) -> views.Generation | None:
    """Return the newest generation, or None if this round has not read it."""
    head = observed.head
    formed = memory.bucket.formed
    if head is None:
        return views.Generation(observed.wall, 0)  # the bucket has no record
    # An unread `formed.json` must not make a generation look as if it had not formed.
    if isinstance(head, Unknown) or (isinstance(observed.formed, Unknown) and formed is None):
        return None
    return generation_fact(head, formed, observed.wall)


def generation_fact(head: GenerationRecord, formed: Formed | None, now: datetime) -> views.Generation:
    """Return what the summary shows of a generation's record. `formed` is None if the generation has not formed."""
    return views.Generation(
        read_at=now,
        number=head.generation,
        created_at=head.created_at,
        cause=head.cause.kind,
        formed=formed is not None,
        replay=replay_in(head),
        cluster_id=None if formed is None else str(formed.cluster_id),
        had_every_volume=had_every_volume(head),
        passed_over=passed_over_in(head),
        began_empty=head.began_empty,
        wholly_lost=wholly_lost(head),
        moved_to=None if head.move is None else head.move.to,
        excluded=head.excluded,
        chosen_revision=head.provenance.point_revision,
        follows_a_stop=head.provenance.stopped_at is not None,
        is_other_data=bool(head.provenance.is_other_data),
        backup_at=backup_at(head),
        outage_at=outage_at(head),
        archived_at=archived_at(head),
        archive_was_behind=head.provenance.archive_was_behind,
    )


def volumes_fact(ledger: Ledger, now: datetime) -> views.VolumeLedger:
    """Return up to MAX_INSTANCES volumes in use, the newest generation first, and the number of retired ones."""
    used = [entry for entry in ledger if not entry.retired]
    used.sort(key=lambda entry: (-entry.generation, entry.zone, entry.volume))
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
    """Return the number of valid snapshots, and the newest of the generation `head`."""
    listed_newest = None if head is None else newest_snapshot(head, listed)
    newest = None
    if listed_newest is not None:
        newest = Snapshot(
            name=str(listed_newest.name),
            stored_at=now - timedelta(seconds=listed_newest.age_seconds),
            stored_bytes=listed_newest.stored_bytes or 0,
            revision=listed_newest.name.revision,
            taken_at=listed_newest.name.taken_at,
        )

    # A snapshot of a later generation than `head` has lost its record, or is another cluster's. `later` names one of
    # the latest such generation: the numbers in a name are padded with zeros, so that is the greatest text.
    later = None if head is None else max((str(snapshot.name) for snapshot in unrecorded(head, listed)), default=None)
    return Snapshots(
        read_at=now,
        generation=0 if head is None else head.generation,
        kept=sum(snapshot.sound for snapshot in listed),
        newest=newest,
        later=later,
        lacks_start=head is not None and lacks_start(head, listed),
    )


def restore_test_fact(record: RestoreTestRecord | None, now: datetime) -> LastRestoreTest:
    """Return the result of the newest restore test. `record` is None if there has been none."""
    if record is None:
        return LastRestoreTest(now)
    at = now - timedelta(seconds=record.age_seconds)
    return LastRestoreTest(
        read_at=now,
        result=record.result.value,
        at=at,
        compared_keys=record.compared_keys,
        snapshot=str(record.name),
        reason="" if record.result is RestoreTestResult.PASSED else record.detail,
        faulty_instance=record.instance if record.instance_at_fault else None,
    )
