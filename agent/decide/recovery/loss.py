"""Proof that a generation is lost: no etcd can ever again elect a leader from its remaining data.

Recovery replaces a cluster, so a lack of answers is not enough: members behind a broken switch are not lost. The proof
argues about disks instead. `judge_loss` checks six conditions, and each has its section below:

1.  All reports cover one moment without a leader. Either of these shows that:
    - every reporting agent has seen no leader for all of `leaderless_grace`;
    - all have answered the same roll call, and no known member has lost its data on a live instance.
    A learner's view does not count: it never campaigns, and it names its last leader for as long as it runs.
2.  Every live instance has a fresh report, and none sees a leader. This includes an instance that is missing from this
    listing if its group or an earlier listing showed it (`agent.model.memory.expected_instances`).
3.  Every member named by a report or by the newest manifest is accounted for. If no data has a member list, so is every
    initial member and every voter of `formed.json`. A member is accounted for if one of these is true:
    - a reporting instance has its data;
    - its instance reports that it has no data and cannot start;
    - its instance is proven terminated;
    - an operator has excluded it;
    - a later member list shows that it had left (`former_members`, which has that part of the argument).
4.  For *each* surviving member, the voters of *its own* applied member list that still have data are not a quorum.
    Parked data does not count: it starts only after a quorum has answered, so it cannot help to form one.
5.  Every kept volume that the ledger has in use is named by a fresh report, or an operator has excluded it by its ID.
    The data on it may be the only copy of an acknowledged write.
6.  No handover is open, or an operator has excluded `unmanaged`. Members without an agent file no reports, and may have
    a quorum of their own. One that a quorum has removed is accounted for, but still counts as a vote in (4).

Why this is safe. A candidate is elected under the member list that it has applied: in etcd's raft a membership change
counts once it is applied, and a member does not campaign while a committed change is unapplied. (So a report with
pending changes blocks the proof.) Only a process that runs on a member's data can vote. To win, a surviving member
therefore needs a quorum of its own list among the surviving members. By (2) and (3), every member that has data or
could get any has reported. By (4), none of them reaches a quorum. No change is committed without a leader, so the
member lists cannot change any more and the result is permanent.

Details:

- Reports must be newer than every known termination. A member that was just terminated may have led the others and
  changed their lists after they last reported.
- Reports must overlap. Otherwise two members could elect a leader after the first has reported, and the second could
  lose its data before it reports. The grace period is longer than a report stays fresh, so all reports cover one moment
  without a leader. A roll call shows such a moment directly (`agent.model.memory.roll_call`).
- A roll call relies on a listing, which may lag. Say D joins, and then A loses its data. If A was terminated, any
  complete listing that shows this also shows D, so the proof waits for D's report. But if A lost its data on a live
  instance, A's report can say so while the listing still lacks D. The proof then waits for the grace period instead.
- A member can use two lists: the applied one and, after a restart, the one at raft's stored commit index, which reaches
  the disk late. A report has both if they differ, and (3) and (4) check both.
- Learners are accounted for too. One may have been promoted since, and its own list may be the one with a quorum.
- An initial member blocks if it may still start, or has only just created its raft log: it can restore the quorum.
- An instance that EC2 has not known for five minutes is terminated if it is over an hour old, because EC2 lags only for
  a new one. It is as old as this agent's knowledge of it, its generation's record, or any document that names it.
- Damaged data counts as data, because an operator may repair it.
- An instance in a warm pool cannot report. It blocks only if the pool reuses instances on scale-in, because then it may
  have been a member.

Limits:

- A terminated instance is assumed to have lost its data, unless its volume is kept. If another volume survives and is
  attached to an instance after the proof, the next generation's record fences it and its data is not used.
- The proof misses data on an instance that no listing (by tag or by group) has shown and that no member list names.
  Such a member can vote and lead. That needs outdated or lost member lists: EC2 is asked for all that they name.
- The proof errs on the side of waiting: a long outdated list can block it needlessly. The blockers then name the
  instance, and the operator can run `recover --exclude`.

In a report, `sight` says whether its agent sees a leader, and `seat` whether the instance may still start as an initial
member. A `FiledReport` is a report with its age. It is *fresh* until it is `report_max_age` old, and then *stale*.

An instance can be absent from EC2's listing in several senses:

    unheard_of   EC2, asked for its ID, does not know it: either no longer, or not yet
    forgotten    it is unheard of, and its group remembers no termination either
    expected     EC2, its group or a report has shown it during this outage, or the last listing in the hour before did
    unlisted     it is expected, and this listing omits it
    missing      it is unlisted, and may still exist

`tests/properties/test_proof_of_loss.py` tests this argument on random histories in a model of raft.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from enum import Enum, auto
from functools import cached_property
from math import inf
from typing import Any

from agent.decide.recovery.former_members import Former, Mentions, former_by, later_list, mentions_in
from agent.decide.situation import current_handover
from agent.model.aws.fleet import TERMINATED_LISTED_FOR, UNKNOWN_FOR, Fleet, Instance, InstanceState
from agent.model.aws.location import Location
from agent.model.bucket import rollback
from agent.model.bucket.generation import (
    Exclusion,
    FiledReport,
    Formed,
    GenerationRecord,
    InitialSlot,
    LeaderView,
    Report,
    ReportedData,
    fresh_reports,
)
from agent.model.bucket.handover import UNMANAGED, Handover, is_unmanaged, may_have_unmanaged_members
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.provenance import Provenance, UsedReport
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd, MemberEntry
from agent.model.ids import GenerationNumber, InstanceId, MemberId, is_instance_id
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.memory.expected_instances import ids_to_look_up, missing, unlisted
from agent.model.memory.roll_call import called_instances, roll_call
from agent.model.observation import OPERATOR, Observation
from agent.model.policy import Policy
from agent.model.units import counted, duration

OLD_ENOUGH_BY_OTHER_CLOCKS = timedelta(hours=2)
"""The age at which an instance is old enough, if that age rests on a date by another machine's clock.

It is the hour of `TERMINATED_LISTED_FOR`, plus an hour by which that clock may be wrong.
"""

MAY_RUN_ELSEWHERE = "so the cluster may run in another account or region"


class BlockKind(Enum):
    """What a blocker of the proof is."""

    FACT = auto()  # about the whole cluster: it is unread, or rules a recovery out
    VOLUME = auto()  # a kept volume that no instance reports
    NO_REPORT = auto()  # an instance whose report is missing or outdated
    IN_GRACE = auto()  # an instance that has seen no leader for less than `leaderless_grace`
    MAY_SERVE = auto()  # an instance or member that may have a leader, or may still start
    SILENT_MEMBER = auto()  # a member or initial member whose instance has no fresh report
    NO_INSTANCE = auto()  # a member whose instance is unknown
    ELECTABLE = auto()  # an instance whose member may still be elected


@dataclass(frozen=True, slots=True)
class Blocked:
    """One blocker of the proof. `who` and `why` are only for display."""

    subject: MemberEntry | str  # a member, or the name of an instance, a volume or a fact
    why: str
    kind: BlockKind = BlockKind.FACT

    @property
    def who(self) -> str:
        return str(self.subject)

    @property
    def name(self) -> str:
        """The name of its subject. A member has that of its instance, or its own ID until it first starts."""
        return self.subject if isinstance(self.subject, str) else self.subject.name or str(self.subject.id)

    def __str__(self) -> str:
        return f"{self.who}: {self.why}"


@dataclass(frozen=True, slots=True)
class NotProven:
    """The verdict that the generation may come back, with at least one blocker."""

    blockers: tuple[Blocked, ...]
    former: frozenset[InstanceId] = frozenset()  # the instances that the proof drops, because they had left
    timers: Mapping[InstanceId, datetime] = field(default_factory=dict)
    """When each blocking instance that EC2 does not know counts as terminated, by the monotonic clock."""
    ended: frozenset[InstanceId] = frozenset()  # the instances that EC2 does not know, and that count as terminated

    @property
    def instances(self) -> set[str]:
        """The instances that block the proof, themselves or through their members."""
        return {blocked.name for blocked in self.blockers if is_instance_id(blocked.name)}.union(self.timers)

    def __str__(self) -> str:
        return "; ".join(map(str, self.blockers))


@dataclass(frozen=True, slots=True)
class Lost:
    """The verdict that the generation cannot come back, with the surviving members' reports and every fact used."""

    with_data: tuple[Report, ...]  # the surviving members' reports
    evidence: Mapping[str, Any]  # only to be stored in the next record
    excluded: Collection[InstanceId] = ()  # what an operator's exclusions name, and any `supposed_gone`
    forgotten: frozenset[InstanceId] = frozenset()
    """The instances that neither EC2 nor a group remembers. `status` tells no operator to bring them back."""


def judge_loss(
    observed: Observation, memory: Memory, policy: Policy, supposed_gone: Collection[str] = ()
) -> Lost | NotProven:
    """Return the proof that the newest generation can never have a leader again, or everything that blocks it.

    The instances and volumes in `supposed_gone` count as excluded. The verdict then is a forecast, and no proof.
    """
    # A cluster that has moved, or that runs in another account or region, would look terminated from here.
    if isinstance(observed.head, GenerationRecord) and (move := observed.head.move) is not None:
        return NotProven((Blocked("the cluster", f"has moved to {move.to}"),))
    if observed.is_foreign:
        why = (
            f"belongs to {observed.location}, which cannot be observed from here "
            "(`recover --from MANIFEST` replaces it)"
        )
        return NotProven((Blocked("the newest generation", why),))

    facts = _facts(observed, memory, policy)
    if isinstance(facts, NotProven):
        return facts

    # Every condition is checked, so that the operator sees all blockers at once.
    facts = replace(facts, excluded_ids=facts.excluded_ids.union(map(InstanceId, supposed_gone)))
    conditions = (_handover_blockers, _report_blockers, _member_blockers, _quorum_blockers, _volume_blockers)
    blockers = tuple(blocked for condition in conditions for blocked in condition(facts))
    if not blockers:
        return Lost(facts.with_data, _evidence(facts), facts.excluded_ids, facts.fleet.forgotten)

    # `termination` returns a reason or None, so the filter keeps the instances that count as terminated.
    ended = frozenset(filter(facts.termination, facts.fleet.unheard_of))
    return NotProven(blockers, facts.former.instances, _timers(facts, blockers), ended)


# ---- facts -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class _Facts:
    """The inputs of the proof, and what several conditions derive from them.

    The fields from `record` on are known. They were read in this round, except `formed`, which never changes once it
    exists. `observed.volumes` is known too, so its `known_or` defaults never apply to a proof. `memory` adds the
    timers, the expected instances and the last handover.
    """

    observed: Observation
    memory: Memory
    policy: Policy
    record: GenerationRecord
    formed: Formed | None
    fleet: Fleet
    filed: tuple[FiledReport, ...]  # all reports about this generation, also stale ones
    excluded_ids: frozenset[InstanceId]  # also has volume IDs, member IDs in hex, and `UNMANAGED`

    @cached_property
    def fresh(self) -> dict[InstanceId, Report]:
        """The fresh reports of instances that are neither terminated nor excluded."""
        recent = fresh_reports(self.filed, self.policy.report_max_age)
        return {
            report.instance: report
            for report in recent
            if self.termination(report.instance) is None and not self.is_excluded(report)
        }

    @cached_property
    def with_data(self) -> tuple[Report, ...]:
        """The fresh reports of the surviving members. Damaged data counts, because an operator may repair it."""
        return tuple(report for report in self.fresh.values() if report.data is not ReportedData.NONE)

    @cached_property
    def has_member_list(self) -> bool:
        """Whether any surviving data has a member list. If none has, the record and `formed.json` name the members."""
        return any(report.members for report in self.with_data)

    @cached_property
    def handover(self) -> Handover | None:
        return current_handover(self.observed, self.memory)

    @property
    def removed_unmanaged(self) -> tuple[MemberId, ...]:
        """The unmanaged members that a quorum has removed during the handover."""
        return () if self.handover is None else self.handover.removed

    @property
    def manifest(self) -> Manifest | None:
        return _manifest_of(self.observed, self.record.generation)

    def is_excluded(self, report: Report) -> bool:
        """Return whether an exclusion applies. A report that sees a leader counts in spite of one."""
        return report.instance in self.excluded_ids and report.sight is not LeaderView.LEADER

    def termination(self, name: InstanceId) -> str | None:
        """Return why the instance can never come back, or None. A `shutting-down` instance may still serve."""
        instance = self.fleet.find(name)
        if instance is not None:
            return "EC2 says terminated" if instance.state is InstanceState.TERMINATED else None
        if not self.has_asked_the_right_ec2:
            return None  # this may be the wrong account or region, in which every member looks terminated
        if name in self.fleet.ended_by_group:
            return "its Auto Scaling group terminated it"

        at = self.counts_as_terminated_at(name)
        if at is not None and at <= self.observed.now:
            return "EC2 has not known it for minutes, and it is older than an hour"

        return None

    def counts_as_terminated_at(self, name: InstanceId) -> datetime | None:
        """Return when an instance that EC2 does not know counts as terminated. None if waiting proves nothing."""
        if name not in self.fleet.unheard_of or not self.has_asked_the_right_ec2 or self.activity_elsewhere:
            return None
        # Both waits must be over: EC2 has not known the instance for five minutes, and the instance is an hour old.
        # `ended_since` has the time of the first of the unbroken series of listings that did not know it.
        unknown_since = self.memory.ec2.ended_since.get(name, self.observed.now)
        return max(unknown_since + UNKNOWN_FOR, self._old_enough_at(name))

    @cached_property
    def activity_elsewhere(self) -> str:
        """Why instances that EC2 does not know may be running: a sign of life, or a failed read. "" if neither."""
        return sign_of_life(self.observed, self.fleet, self.record.generation)

    def is_old_enough(self, name: InstanceId) -> bool:
        return self._old_enough_at(name) <= self.observed.now

    def _old_enough_at(self, name: InstanceId) -> datetime:
        """Return when the instance is proven to be an hour old. EC2 lags only for a younger one."""
        # The instance has existed at least since this agent first saw its name in a document (`named_since`).
        now = self.observed.now
        known_since = self.memory.recovery.named_since.get(name, now)
        if name in self.expected:
            # AWS has listed it lately, so EC2 should still know it: even a terminated instance stays for an hour.
            # EC2's answer is therefore in doubt, and old documents must not shorten the wait. If no document names the
            # instance, its age counts from when it became expected.
            known_since = self.memory.recovery.named_since.get(name, self.memory.recovery.expected[name].since)
        elif self.is_at_home:
            # It is also as old as the oldest document that names it, by S3's clock.
            ages = (document.age_seconds for document in self.documents if name in document.instances)
            known_since = min(known_since, now - timedelta(seconds=max(ages, default=0)))

        old_enough_at = known_since + TERMINATED_LISTED_FOR
        if name not in self.record.founders:
            return old_enough_at

        # An initial member is also as old as its record. The record's date is by another machine's clock, so that age
        # needs a margin. There are two local times: `wall` follows a clock that is set, and the monotonic `now` began
        # at the wall time and does not. Using the earlier one keeps a clock that is set forward from ageing the record.
        record_age = min(now, self.observed.wall) - self.record.created_at
        wait_by_record = OLD_ENOUGH_BY_OTHER_CLOCKS - record_age
        return now + min(old_enough_at - now, wait_by_record)

    @property
    def is_at_home(self) -> bool:
        """Whether the bucket says that the cluster runs in this account and region.

        If the bucket names no location, the cluster may run elsewhere. While it is idle it writes nothing, and its
        instances look just like forgotten ones. The shortcuts for forgotten instances must not apply then.
        """
        return isinstance(self.observed.location, Location) and not self.observed.is_foreign

    @cached_property
    def has_asked_the_right_ec2(self) -> bool:
        """Whether the listing is of the cluster's account and region, because it has this agent's own instance."""
        # A command on an operator's machine has no instance. Any instance that the bucket names serves instead.
        if self.observed.me == OPERATOR and self.is_at_home:
            return any(self.fleet.find(name) for document in self.documents for name in document.instances)
        return self.fleet.find(self.observed.me.instance) is not None

    @cached_property
    def expected(self) -> set[InstanceId]:
        """The instances that were seen during this outage or just before it, and are not ruled out."""
        return ids_to_look_up(self.memory.recovery.expected)

    @cached_property
    def documents(self) -> tuple[Mentions, ...]:
        return tuple(mentions_in(self.observed, self.record, self.policy.report_max_age))

    @cached_property
    def later_manifest(self) -> Manifest | None:
        return later_list(self.observed, self.record)

    @cached_property
    def former(self) -> Former:
        return _former(self)


def _facts(observed: Observation, memory: Memory, policy: Policy) -> _Facts | NotProven:
    """Return the facts that the proof needs, or NotProven if one is unknown or there is no generation."""
    head = observed.head
    fleet = observed.fleet
    reports = observed.reports
    exclusions = observed.exclusions
    formed = observed.formed
    if (
        isinstance(head, GenerationRecord)
        and not isinstance(fleet, Unknown)
        and not isinstance(reports, Unknown)
        and not isinstance(exclusions, Unknown)
        and not isinstance(formed, Unknown)
        and not isinstance(observed.volumes, Unknown)
    ):
        return _Facts(observed, memory, policy, head, formed, fleet, reports, excluded_ids(exclusions, observed))

    # Name the unknown facts. The ledger is read only after the reports and exclusions, so it is not named before them.
    asked: dict[str, object] = {"the newest generation": head, "EC2's instance listing": fleet, "the reports": reports}
    asked |= {"the operator's exclusions": exclusions, "formed.json": formed}
    if head is not None and not isinstance(reports, Unknown) and not isinstance(exclusions, Unknown):
        asked["the ledger of kept volumes"] = observed.volumes

    unread = [Blocked(what, str(value)) for what, value in asked.items() if isinstance(value, Unknown)]
    return NotProven(tuple(unread) or (Blocked("the newest generation", "there is none"),))


def sign_of_life(observed: Observation, fleet: Fleet, generation: GenerationNumber) -> str:
    """Return evidence that instances unknown to EC2 may still be running, or "" if there is none.

    EC2 lists a terminated instance for about an hour. So an unknown one that wrote to the bucket in that time probably
    runs in another account or region. If the bucket names a location, only a write of the last five minutes counts:
    the caller must have checked that this location is not foreign. A failed read counts as evidence too.
    """
    if (
        isinstance(observed.location, Unknown)
        or isinstance(observed.snapshots, Unknown)
        or isinstance(observed.reports, Unknown)
    ):
        return "the cluster's location or its snapshots could not be read"

    # Has a forgotten instance reported data lately?
    unknown = fleet.forgotten
    window = (UNKNOWN_FOR if observed.location is not None else TERMINATED_LISTED_FOR).total_seconds()
    with_data = (filed for filed in observed.reports if filed.report.data is not ReportedData.NONE)
    for filed in with_data:
        if filed.report.instance in unknown and filed.age_seconds < window:
            return f"{filed.report.instance} reported {_age(filed.age_seconds)} ago, {MAY_RUN_ELSEWHERE}"

    # Has one stored a snapshot lately? Without the manifest, any instance may have stored it.
    ages = [
        snapshot.age_seconds
        for snapshot in observed.snapshots
        if snapshot.sound and snapshot.name.generation == generation
    ]
    manifest = _manifest_of(observed, generation)
    if min(ages, default=window) < window and (manifest is None or manifest.instance in unknown):
        return f"a snapshot was stored {_age(min(ages))} ago, {MAY_RUN_ELSEWHERE}"

    return ""


def _manifest_of(observed: Observation, generation: GenerationNumber) -> Manifest | None:
    """Return the newest manifest of this generation, or None if there is none or it was not read.

    The proof does not wait for an unread manifest, but the choice of the source does (`source_choice`).
    """
    manifest = observed.manifest
    return manifest if isinstance(manifest, Manifest) and manifest.name.generation == generation else None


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


def _seconds_since_rollback(observed: Observation) -> float:
    """Return the time since the newest generation's last rollback, or infinity if none is known."""
    if isinstance(observed.snapshots, Unknown) or not isinstance(observed.head, GenerationRecord):
        return inf
    return rollback.seconds_since_rollback(observed.snapshots, observed.head.generation)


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


# ---- (1) and (2): every instance has reported, and none sees a leader ------------------------------------------------

BLOCKING_LEADER_VIEWS = {
    LeaderView.LEADER: "sees a leader",
    LeaderView.UNKNOWN: "cannot tell whether its etcd sees a leader",
    LeaderView.LEADERLESS: "has been without a leader for less than the grace period",
}


def _report_blockers(facts: _Facts) -> Iterator[Blocked]:
    """Yield the blockers of (1) and (2)."""
    # Every listed instance that may have data must report. One that is shutting down counts: it may still serve.
    possible_holders = [instance for instance in facts.fleet.instances if facts.fleet.may_hold_data(instance)]
    for instance in possible_holders:
        if instance.id not in facts.fresh and instance.id not in facts.excluded_ids:
            yield Blocked(instance.id, _describe_missing_report(facts, instance), BlockKind.NO_REPORT)

    # So must any other instance that has once reported data, unless it is proven gone.
    checked = {instance.id for instance in possible_holders}
    for filed in facts.filed:
        if filed.report.instance not in checked and _may_return_with_data(facts, filed.report):
            why = f"has data, is not listed as live, and last reported {_age(filed.age_seconds)} ago"
            yield Blocked(filed.report.instance, why, BlockKind.NO_REPORT)

    # So must an instance that this listing omits, if it was seen earlier: it may be a member that no list names.
    for name in missing(facts.memory.recovery.expected, facts.fleet, facts.memory.ec2.ended_since, facts.observed.now):
        if name not in facts.fresh and name not in facts.excluded_ids and facts.termination(name) is None:
            why = "belonged to the fleet, has not reported, and EC2 does not give its state"
            yield Blocked(name, why, BlockKind.NO_REPORT)

    # No report may see a leader, or be unable to tell. One within the grace period passes only after a roll call.
    needs_grace = not _all_answered_the_roll_call(facts) or _has_lost_data_on_a_live_instance(facts)
    for name, report in facts.fresh.items():
        is_in_grace = report.sight is LeaderView.LEADERLESS
        if report.sight in BLOCKING_LEADER_VIEWS and (needs_grace or not is_in_grace):
            kind = BlockKind.IN_GRACE if is_in_grace else BlockKind.MAY_SERVE
            yield Blocked(name, BLOCKING_LEADER_VIEWS[report.sight], kind)

    yield from _outdated_reports(facts)


def _all_answered_the_roll_call(facts: _Facts) -> bool:
    """Return whether every report has the digest of the present listing and reports.

    An excluded instance need not report otherwise, but it must answer the roll call. If its report lacks the digest,
    that report may be left from an earlier outage, and the instance may have a leader by now.
    """
    called = roll_call(facts.fleet, facts.filed)
    answered = {filed.report.instance for filed in facts.filed if filed.report.roll_call == called}
    return bool(called) and answered >= {*called_instances(facts.fleet), *facts.fresh}


def _has_lost_data_on_a_live_instance(facts: _Facts) -> bool:
    """Return whether an instance that is known to have had a member reports that it has no data.

    A roll call is not enough then: that member may have admitted another one, which a lagging listing still lacks.
    """
    named = {*facts.record.founders, *(member.name for member in _known_members(facts))}
    empty = (report for report in facts.fresh.values() if report.data is ReportedData.NONE)
    # A report without data has a member ID if the identity file still names one, as after its data was lost or fenced.
    return any(report.instance in named or report.member_id is not None for report in empty)


def _outdated_reports(facts: _Facts) -> Iterator[Blocked]:
    """Yield the reports that predate the last known termination. Agents renew them within seconds.

    The terminated member may have led until its end, and changed the others' member lists after they reported.
    """
    ended = facts.memory.ec2.ended_since  # when this agent first saw each instance terminated, or unknown to EC2
    last = max(ended, key=lambda name: ended[name], default=None)
    if last is None:
        return

    ago = (facts.observed.now - ended[last]).total_seconds()
    for filed in facts.filed:
        if filed.report.instance in facts.fresh and filed.age_seconds >= ago:
            why = f"last reported {_age(filed.age_seconds)} ago, before {last} was known to be terminated"
            yield Blocked(filed.report.instance, why, BlockKind.NO_REPORT)


def _describe_missing_report(facts: _Facts, instance: Instance) -> str:
    ages = [filed.age_seconds for filed in facts.filed if filed.report.instance == instance.id]
    last_report = f"its last report is {_age(min(ages))} old" if ages else "it has not reported"
    return f"EC2 says {instance.state}, and {last_report}"


def _may_return_with_data(facts: _Facts, report: Report) -> bool:
    """Return whether a stale report has data, and its instance (unlisted, or in a warm pool) may still exist."""
    name = report.instance
    silent = name not in facts.fresh and name not in facts.excluded_ids and name not in facts.former.instances
    return silent and report.data is not ReportedData.NONE and facts.termination(name) is None


# ---- (3): every member is accounted for ------------------------------------------------------------------------------


def _member_blockers(facts: _Facts) -> Iterator[Blocked]:
    """Yield the blockers of (3)."""
    for entry in _known_members(facts):
        if (blocked := _why_unaccounted(facts, entry)) and not _is_former(facts, entry):
            yield blocked
    if not facts.has_member_list:
        yield from _initial_member_blockers(facts)


def _known_members(facts: _Facts) -> Sequence[MemberEntry]:
    """Return every member named by a report, fresh or stale, or by the newest manifest.

    A member appears once for each name that it has: a list may predate its first start, or a move of its volume.
    """
    entries = [entry for filed in facts.filed for members in member_lists_of(filed.report) for entry in members]
    entries += facts.manifest.members if facts.manifest is not None else ()
    if not facts.has_member_list:
        formed = facts.formed.voters if facts.formed is not None else {}
        # `_initial_member_blockers` covers the voters without a name.
        entries += [MemberEntry(member, name, ()) for member, name in formed.items() if name]

    # Keep an entry without a name only if no list has a name for that member.
    named = {(entry.id, entry.name): entry for entry in entries if entry.name}
    started = {member for member, _ in named}
    unstarted = {(entry.id, entry.name): entry for entry in entries if entry.id not in started}
    by_id_and_name = {**named, **unstarted}
    return [by_id_and_name[key] for key in sorted(by_id_and_name)]


def _why_unaccounted(facts: _Facts, entry: MemberEntry) -> Blocked | None:
    """Return the blocker for a member whose data is not accounted for, or None if it is."""
    # 1. A reporting instance has its data, or an operator or a quorum has ruled the member out.
    if any(report.member_id == entry.id for report in facts.with_data) or str(entry.id) in facts.excluded_ids:
        return None
    if entry.id in facts.removed_unmanaged or (UNMANAGED in facts.excluded_ids and _is_unmanaged(facts, entry)):
        return None

    # 2. Its instance is known, by the member's name or by the record. That instance's state and report decide.
    name = instance_of(entry, facts.record, facts.formed)
    if name:
        return _why_instance_unaccounted(facts, name, entry)

    # 3. It has no name, so only its peer URL says where it would run. It is accounted for if the instance at that
    #    address, or the one that took over its kept volume, reports no data or the data of another member.
    at_its_url = [
        report for report in facts.fresh.values() if {report.peer_url, report.moved_from} & {*entry.peer_urls}
    ]
    if any(report.data is ReportedData.NONE or report.member_id != entry.id for report in at_its_url):
        return None

    why = f"is not known to have started, and its instance is unknown (`--exclude {entry.id}` excludes it)"
    return Blocked(entry, why, BlockKind.MAY_SERVE if _is_unmanaged(facts, entry) else BlockKind.NO_INSTANCE)


def _is_unmanaged(facts: _Facts, entry: MemberEntry) -> bool:
    """Return whether the member has no agent, according to the handover or to the record of an adoption."""
    return is_unmanaged(entry, facts.handover) or any(member.matches(entry) for member in facts.record.adopted_members)


def _why_instance_unaccounted(facts: _Facts, name: InstanceId, subject: MemberEntry | InstanceId) -> Blocked | None:
    """Return the blocker for the member `subject` on the instance `name`, or None if that instance accounts for it.

    It does so if it is excluded or terminated, or if it has a fresh report and cannot start as an initial member.
    """
    if name in facts.excluded_ids or facts.termination(name) is not None:
        return None

    report = facts.fresh.get(name)
    if report is None:
        instance = facts.fleet.find(name)
        if name in facts.fleet.unheard_of and facts.activity_elsewhere:
            return Blocked(subject, f"is unknown to EC2, but {facts.activity_elsewhere}", BlockKind.MAY_SERVE)
        state = f"says {instance.state}" if instance else "does not prove termination"
        return Blocked(subject, f"has no fresh report, and EC2 {state}", BlockKind.SILENT_MEMBER)
    if report.seat is InitialSlot.OPEN:
        return Blocked(subject, "has no data, and may still start as an initial member", BlockKind.MAY_SERVE)

    return None


def _initial_member_blockers(facts: _Facts) -> Iterator[Blocked]:
    """Yield the initial members that may still serve. This is for when no surviving data has a member list."""
    for name in sorted(facts.record.founders.keys() - facts.former.instances):
        if blocked := _why_instance_unaccounted(facts, name, name):
            yield blocked
        elif why := _why_still_starting(facts, name):
            yield Blocked(name, why, BlockKind.MAY_SERVE)


def _why_still_starting(facts: _Facts, name: InstanceId) -> str | None:
    """Return why this initial member's etcd may be in its first start, or None.

    The caller has checked that no report has a member list. So intact data may be an empty raft log: etcd creates the
    log before the entries that make it a voter.
    """
    report = facts.fresh.get(name)
    if report is None or report.data is not ReportedData.INTACT:
        return None

    # If the generation formed without this member ID, the instance has joined again, as a learner without a vote.
    has_rejoined = facts.formed is not None and report.member_id not in (None, *facts.formed.voters)
    return None if has_rejoined else "is an initial member with an empty raft log, so it may still be starting"


# ---- instances that AWS has forgotten --------------------------------------------------------------------------------


def _former(facts: _Facts) -> Former:
    """Return the instances and members that the later member list lets the proof drop (`former_members`)."""
    # Drop nothing if the cluster may run where this EC2 cannot see it, or if a member of that list might be overlooked.
    later = facts.later_manifest
    if later is None or not facts.is_at_home or facts.activity_elsewhere:
        return Former()
    if not facts.has_asked_the_right_ec2 or not _is_covered(facts, later):
        return Former()
    former = former_by(later, facts.documents, facts.observed)

    # A former member's instance may have joined again. So keep it if anything shows that it may still exist.
    ledger = known_or(facts.observed.volumes, ())
    in_ledger = {entry.instance for entry in ledger if entry.is_in_use(facts.record.generation)}
    unknown = facts.fleet.unheard_of - facts.expected - in_ledger
    return replace(former, instances=frozenset(filter(facts.is_old_enough, former.instances & unknown)))


def _is_covered(facts: _Facts, later: Manifest) -> bool:
    """Return whether every member of the later list is checked by (3), or is accounted for anyway.

    (3) checks the newest manifest's list. If that is of a rescue, it may be stale, and lack members of the later list.
    """
    # A member has "" as its name until its first start, and the later list may be from that time. (3) covers such an
    # entry if it checks the same member ID under any name, so each checked ID is also added with "".
    checked = {(entry.id, name) for entry in _known_members(facts) for name in (entry.name, "")}
    unchecked = (entry for entry in later.members if (entry.id, entry.name) not in checked)
    return all(_why_unaccounted(facts, entry) is None for entry in unchecked)


def _is_former(facts: _Facts, entry: MemberEntry) -> bool:
    """Return whether the proof drops this member: by its instance if that is known, and else by its member ID."""
    name = instance_of(entry, facts.record, facts.formed)
    return name in facts.former.instances if name else entry.id in facts.former.members


def _timers(facts: _Facts, blockers: Iterable[Blocked]) -> dict[InstanceId, datetime]:
    """Return when each blocking instance counts as terminated, if that is only a matter of time."""
    subjects = (blocker.subject for blocker in blockers)
    names = {
        subject if isinstance(subject, str) else instance_of(subject, facts.record, facts.formed)
        for subject in subjects
    }
    silent = facts.fleet.forgotten.intersection(names).difference(facts.fresh)
    return {name: at for name in sorted(silent) if (at := facts.counts_as_terminated_at(name)) is not None}


# ---- (4): no surviving member can reach a quorum ---------------------------------------------------------------------


def _quorum_blockers(facts: _Facts) -> Iterator[Blocked]:
    """Yield the blockers of (4)."""
    # Parked data starts only after a quorum has answered. A removed unmanaged member may still run, and vote for a
    # survivor whose old list has it.
    possible_voters = {report.member_id for report in facts.with_data if not report.parked}
    possible_voters.update(() if UNMANAGED in facts.excluded_ids else facts.removed_unmanaged)

    for report in facts.with_data:
        why = _why_electable(report, possible_voters)
        if why is not None:
            yield Blocked(report.instance, why, BlockKind.ELECTABLE)


def _why_electable(report: Report, possible_voters: set[MemberId | None]) -> str | None:
    """Return why this member may still be elected under one of its member lists, or None."""
    if report.data is ReportedData.DAMAGED and not report.members:
        return None  # a member cannot campaign without a readable member list
    if report.position is not None and report.position.last_index == 0 and not report.members:
        return None  # a learner that has received nothing yet cannot campaign either

    # Any other member counts as electable unless its lists are known and final.
    if report.position is None or not report.members:
        return f"has data, but its log end or members are unknown{f' ({report.trouble})' if report.trouble else ''}"
    if report.position.pending_changes:
        return "has membership changes that are committed and not applied yet"

    quorums = (_describe_quorum(members, possible_voters) for members in member_lists_of(report))
    return next(filter(None, quorums), None)


def member_lists_of(report: Report) -> Iterator[tuple[MemberEntry, ...]]:
    """Yield the applied member list and, if it differs, the one that the member would use after a restart."""
    yield report.members
    if report.restart_members:
        yield report.restart_members


def _describe_quorum(members: tuple[MemberEntry, ...], possible_voters: set[MemberId | None]) -> str | None:
    """Describe the quorum that this member list still has among the possible voters, or return None if it has none."""
    voters = [member for member in members if not member.is_learner]
    present = [voter for voter in voters if voter.id in possible_voters]
    if len(present) < quorum_of(len(voters)):
        return None
    names = ", ".join(sorted(member.name or str(member.id) for member in present))
    count = counted(len(voters), "voter still has its", "voters still have their")
    return f"may still be elected: {len(present)} of its {count} data ({names})"


# ---- (5): every kept volume has found an instance --------------------------------------------------------------------


def _volume_blockers(facts: _Facts) -> Iterator[Blocked]:
    for entry in _unreported_volumes(facts.observed, facts.record, facts.fresh.values(), facts.excluded_ids):
        why = f"no instance in {entry.zone} reports this volume; {entry.instance} used it last"
        yield Blocked(entry.volume, why, BlockKind.VOLUME)


def missing_volumes(observed: Observation, record: GenerationRecord | None, policy: Policy) -> tuple[VolumeEntry, ...]:
    """Return the kept volumes that a recovery is known to wait for. Return none if the facts for that are unread.

    This is condition (5) for callers outside the proof. It needs no listing from EC2, so unlike the proof it also
    believes the fresh report of an instance that is terminated or excluded.
    """
    if record is None or isinstance(observed.reports, Unknown) or isinstance(observed.exclusions, Unknown):
        return ()
    fresh = fresh_reports(observed.reports, policy.report_max_age)
    return _unreported_volumes(observed, record, fresh, excluded_ids(observed.exclusions, observed))


def _unreported_volumes(
    observed: Observation, record: GenerationRecord, reports: Iterable[Report], excluded: Collection[str]
) -> tuple[VolumeEntry, ...]:
    """Return the ledger's volumes that are in use, and neither named by one of these reports nor excluded."""
    accounted = {*(report.volume for report in reports), *excluded}
    ledger = known_or(observed.volumes, ())
    return tuple(entry for entry in ledger if entry.is_in_use(record.generation) and entry.volume not in accounted)


# ---- (6): no member without an agent may be serving ------------------------------------------------------------------


def _handover_blockers(facts: _Facts) -> Iterator[Blocked]:
    """Yield the blocker of (6).

    If this round has not read the handover, the remembered one counts. That is safe, because the loop reads it and
    decides again before any step of a recovery.
    """
    if "handover" in facts.observed.failed_reads():
        yield Blocked("the state of a handover", str(facts.observed.handover))
    elif may_have_unmanaged_members(facts.record, facts.handover) and UNMANAGED not in facts.excluded_ids:
        yield Blocked(UNMANAGED, f"members without an agent may still serve (`--exclude {UNMANAGED}` excludes them)")


# ---- evidence for the generation record ------------------------------------------------------------------------------


def _evidence(facts: _Facts) -> dict[str, Any]:
    """Return what the proof of loss rests on, as JSON values for the next generation's record."""
    members = _known_members(facts)
    # The listing adds the members that joined after the last snapshot, which no stored member list names.
    names = {member.name for member in members if member.name} | set(facts.record.founders)
    names |= {instance.id for instance in facts.fleet.instances}
    ended = {name: facts.termination(InstanceId(name)) for name in sorted(names)}
    volumes = [
        entry.volume for entry in known_or(facts.observed.volumes, ()) if entry.is_in_use(facts.record.generation)
    ]
    details: dict[str, Any] = {
        "judged_by": facts.observed.me.instance,
        "judged_at": facts.observed.wall.isoformat(),
        "unlisted": unlisted(facts.memory.recovery.expected, facts.fleet),
    }

    former = {
        *facts.former.instances,
        *(member.name or str(member.id) for member in members if _is_former(facts, member)),
    }
    if former and facts.later_manifest is not None:
        details["former"] = {"members": sorted(former), "by": str(facts.later_manifest.name)}

    return Provenance(
        lost_generation=facts.record.generation,
        reports={name: _summarize_report(report) for name, report in sorted(facts.fresh.items())},
        members=members,
        ended={name: why for name, why in ended.items() if why is not None},
        excluded=sorted(facts.excluded_ids),
        volumes=volumes or None,
    ).added_to(details)


def _summarize_report(report: Report) -> UsedReport:
    """Return what the next record keeps of a report. A field that is None is usually left out of the document."""
    return UsedReport(
        data=report.data.value,
        seat=report.seat.value,
        member_id=None if report.member_id is None else str(report.member_id),
        voters=[str(member.id) for member in report.members if not member.is_learner],
        position=report.position,
        leaderless_since=report.leaderless_since,
        roll_call=report.roll_call or None,
        volume=report.volume,
        parked=report.parked if report.volume or report.parked else None,
        # `status` later says that no write was lost if every voter's kept volume was intact and without `trouble`.
        trouble=report.trouble if report.volume and report.trouble else None,
    )


# ---- messages --------------------------------------------------------------------------------------------------------


def one_for_each(verdict: NotProven) -> list[Blocked]:
    """Return the blockers for display, with each silent instance named only once.

    A silent instance can block three times: as an instance without a report, as a member, and as an initial member.
    """
    shown: list[Blocked] = []
    for blocked in verdict.blockers:
        is_named = any(blocked.name == other.name for other in shown)
        if not (is_named and blocked.kind is BlockKind.SILENT_MEMBER):
            shown.append(blocked)
    return shown


def _age(seconds: float) -> str:
    return duration(timedelta(seconds=seconds))
