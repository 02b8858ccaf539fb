"""The memory between rounds, in the order of the fields of `Memory`. The attempts are in test_attempts.py."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.model.aws.fleet import InstanceState, Transition
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.bucket.generation import FIRST_GENERATION, Report, ReportedData
from agent.model.bucket.handover import Handover, Phase
from agent.model.bucket.snapshot import Rescued, RestoreTestRecord, RestoreTestResult
from agent.model.decision import actions
from agent.model.decision.actions import Action, Decision, Outcome, Quarantine, Result, StampIdentity
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchSource, RescueLog, RestoreTest, TakeSnapshot, Task, TaskEnded, TaskRunning
from agent.model.etcd.cluster import Answers
from agent.model.etcd.members import MemberEntry
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage, StartFailure, StartFailureKind
from agent.model.host.tls import LocalTls, Refusal, TlsFileContents
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory, groups_are_due, remember, remember_result
from agent.model.memory.cluster import LONGEST_ROUND, Progress
from agent.model.memory.polling import PollingMemory
from agent.model.memory.recovery import AWAIT_COPY_RULE, RECOVER_RULE
from agent.model.observation import BucketSound, is_settled
from agent.model.policy import Policy
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    LONG_AGO,
    MEMBERS,
    NOW,
    POSITION,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_broken_member,
    a_healthy_three,
    a_learner,
    a_lost_three,
    answers,
    before_the_first_generation,
    data_report,
    empty_report,
    fleet,
    formed,
    fresh,
    identity,
    instance,
    learner,
    manifest,
    membership,
    next_record,
    peer,
    record,
    snapshot_name,
    status,
    unstarted,
    voter,
)
from tests.kit.examples.handover import handover
from tests.kit.examples.memories import EMPTY, memory_with, proven_loss

POLICY = Policy(cluster="prod")
LATER = NOW + timedelta(seconds=10)
HEALTHY, LOST, UNFORMED = a_healthy_three(), a_lost_three(A), before_the_first_generation()

START = actions.StartEtcd(actions.Launch(A, peer(A), "existing", "", ()))
STOP = actions.StopEtcd(actions.StopReason.FENCED)
REPORT = actions.FileReport(FIRST_GENERATION, Report(A, peer(A), "boot-1", ReportedData.NONE))
RESCUED = Rescued(A, MEMBERS[A], POSITION)
PANIC = Unknown(UnknownReason.FAILED, "etcd panics")


def after(memory: Memory | None = None, example: Example = HEALTHY, **seen: Any) -> Memory:
    """Return the memory after a round that observes the example with these changes."""
    return remember(memory or example.memory, example.seeing(**seen).observed, POLICY)


def acted(memory: Memory, action: Action, outcome: Outcome = Outcome.DONE, rule: str = "") -> Memory:
    return remember_result(memory, Decision(action, "x", rule), Result(outcome), NOW)


def ended(task: Task, *, final: bool = True, trouble: Unknown | None = PANIC) -> TaskEnded:
    return TaskEnded(task, LONG_AGO, NOW, trouble, final)


class TestAttempts:
    def test_an_attempt_is_recorded_with_its_outcome(self) -> None:
        move = actions.MoveLeader(MEMBERS[B])
        assert acted(EMPTY, move, Outcome.MAYBE).attempts.last_at(move, Outcome.MAYBE) == NOW
        assert acted(EMPTY, move, Outcome.REFUSED).attempts.last_at(move, Outcome.MAYBE) is None

    def test_a_report_counts_as_filed_only_on_success(self) -> None:
        assert acted(EMPTY, REPORT).attempts.filed_report == REPORT.report
        assert acted(EMPTY, REPORT, Outcome.MAYBE).attempts.filed_report is None

    def test_a_failure_is_kept_until_the_next_success(self) -> None:
        refused = acted(EMPTY, START, Outcome.REFUSED)
        assert refused.attempts.failed_at(START) == NOW
        assert acted(refused, START).attempts.failed_at(START) is None

    @pytest.mark.parametrize("outcome", Outcome)
    def test_any_request_for_a_replacement_starts_a_pause(self, outcome: Outcome) -> None:
        assert acted(EMPTY, actions.AskToBeReplaced(), outcome).attempts.is_paused(actions.AskToBeReplaced(), NOW)

    @pytest.mark.parametrize(
        ("action", "outcomes"),
        [
            (actions.NoAction(), [Outcome.DONE]),
            (actions.Wait(Blocker.SYNC), [Outcome.DONE]),
            (actions.AlertOperator("look", Reason.DISK_FULL), [Outcome.DONE]),
            (STOP, [Outcome.REFUSED]),
            (actions.HeartbeatHook(), [*Outcome]),
            (actions.CompleteHook(Transition.TERMINATING), [*Outcome]),
            (actions.BeginTask(TakeSnapshot(FIRST_GENERATION)), [*Outcome]),
            (actions.ExpireSnapshots((manifest().name,)), [*Outcome]),
        ],
        ids=lambda each: type(each).__name__,
    )
    def test_some_actions_change_only_the_ledger(self, action: Action, outcomes: list[Outcome]) -> None:
        before = memory_with(asked_at={"head": LONG_AGO, "snapshots": LONG_AGO}, unsettled_since=LONG_AGO)
        for outcome in outcomes:
            assert replace(acted(before, action, outcome), attempts=before.attempts) == before


class TestPolling:
    def test_a_failed_read_counts_as_a_read(self) -> None:
        asked_at = after(EMPTY, fleet=THROTTLED, head=NOT_ASKED).polling.asked_at
        assert asked_at["fleet"] == NOW
        assert "head" not in asked_at

    def test_an_action_makes_all_but_the_fleet_and_the_bucket_due(self) -> None:
        asked = memory_with(asked_at={"fleet": NOW, "bucket": NOW, "head": NOW, "others": NOW})
        assert acted(asked, STOP).polling.asked_at == {"fleet": NOW, "bucket": NOW}

    @pytest.mark.parametrize("action", [REPORT, actions.HeartbeatHook()], ids=["report", "heartbeat"])
    def test_a_listing_that_the_round_could_not_use_is_due_again(self, action: Action) -> None:
        """A round with either action proves no loss. If both always fell due with the listing, no round would."""
        for head, fleet_at, kept in ((record(A), NOW, False), (record(A), LONG_AGO, True), (None, NOW, True)):
            asked = memory_with(head=head, asked_at={"fleet": fleet_at, "process": NOW})
            assert ("fleet" in acted(asked, action).polling.asked_at) is kept
        assert "fleet" not in acted(memory_with(head=record(A), asked_at={"process": NOW}), action).polling.asked_at


class TestBucket:
    def test_failed_reads_keep_the_last_answers(self) -> None:
        bucket = after(head=THROTTLED, formed=THROTTLED, bucket=THROTTLED).bucket
        assert (bucket.head, bucket.formed, bucket.verdict) == (record(A, B, C), formed(A, B, C), BucketSound())

    def test_a_newer_generation_clears_formed(self) -> None:
        bucket = after(head=record(D, E, generation=2), formed=THROTTLED).bucket
        assert (bucket.head, bucket.formed) == (record(D, E, generation=2), None)

    def test_an_empty_bucket_clears_the_newest_generation(self) -> None:
        assert after(head=None, formed=NOT_ASKED).bucket.head is None

    def test_the_time_without_a_generation_ignores_failed_reads_and_ends_with_a_record(self) -> None:
        assert after(EMPTY, UNFORMED, head=THROTTLED).bucket.no_generation_since is None
        first = after(EMPTY, UNFORMED)
        for head, since in ((None, NOW), (THROTTLED, NOW), (record(A, B, C), None)):
            assert after(first, UNFORMED, now=LATER, head=head).bucket.no_generation_since == since


class TestEc2:
    def test_a_failed_read_changes_nothing(self) -> None:
        assert after(now=LATER, fleet=THROTTLED).ec2 == HEALTHY.memory.ec2

    def test_groups_are_read_every_five_minutes(self) -> None:
        early, due = NOW + timedelta(minutes=4), NOW + timedelta(minutes=5)
        assert after(now=early).ec2.groups_read_at == NOW
        assert after(now=due).ec2.groups_read_at == due

    @pytest.mark.parametrize(
        "change",
        [{"unsettled_since": NOW}, {"groups_read_at": None}, {"group_terminates_since": NOW}, {"launching_since": NOW}],
    )
    def test_groups_are_due_at_once_during_a_change(self, change: dict[str, Any]) -> None:
        assert groups_are_due(memory_with(HEALTHY.memory, **change), NOW, POLICY)

    def test_groups_are_due_until_a_rebooting_instance_is_listed_as_back(self) -> None:
        listed = fleet(instance(B, lifecycle="ReplacingRootVolume:Proceed"))
        assert groups_are_due(memory_with(HEALTHY.memory, fleet=listed), NOW, POLICY)

    def test_a_termination_is_dated_by_its_first_listing(self) -> None:
        gone = fleet(instance(A), instance(B, InstanceState.TERMINATED), unheard_of=frozenset({C, D}))
        first = after(EMPTY, LOST, fleet=gone)
        assert first.ec2.ended_since == {B: NOW, C: NOW, D: NOW}
        later = after(first, LOST, now=LATER, fleet=replace(gone, ended_by_group=frozenset({E})))
        assert later.ec2.ended_since == {B: NOW, C: NOW, D: NOW, E: LATER}
        assert after(later, LOST, fleet=THROTTLED).ec2.ended_since == later.ec2.ended_since
        assert after(later, LOST, fleet=fleet(instance(A))).ec2.ended_since == {}


class TestLifecycle:
    @pytest.mark.parametrize(("state", "since"), [("Pending", NOW), ("Pending:Wait", NOW), ("InService", None)])
    def test_launching_lasts_until_in_service(self, state: str, since: object) -> None:
        assert after(EMPTY, fleet=fleet(instance(A, lifecycle=state), instance(B))).lifecycle.launching_since == since
        assert after(EMPTY, fleet=fleet(instance(B))).lifecycle.launching_since is None

    @pytest.mark.parametrize(
        ("target", "listing", "since"),
        [
            (TIMEOUT, TIMEOUT, NOW),
            ("Terminated", HEALTHY.observed.fleet, NOW),
            ("InService", HEALTHY.observed.fleet, None),
        ],
    )
    def test_termination_lasts_until_imds_says_otherwise(self, target: object, listing: object, since: object) -> None:
        terminating = after(EMPTY, lifecycle_target="Terminated")
        assert (
            after(terminating, now=LATER, lifecycle_target=target, fleet=listing).lifecycle.group_terminates_since
            == since
        )

    @pytest.mark.parametrize("target", ["Terminated", TIMEOUT])
    def test_termination_restarts_once_after_a_failed_root_volume_replacement(self, target: object) -> None:
        replacing = fleet(instance(A, lifecycle="ReplacingRootVolume:Wait"))
        terminating = fleet(instance(A, lifecycle="Terminating:Wait"))
        first = after(EMPTY, fleet=replacing, lifecycle_target="Terminated")
        assert after(first, now=LATER, fleet=replacing, lifecycle_target=target).lifecycle.group_terminates_since == NOW
        failed = after(first, now=LATER, fleet=terminating, lifecycle_target=target)
        again = after(failed, now=LATER + timedelta(seconds=10), fleet=terminating, lifecycle_target=target)
        assert failed.lifecycle.group_terminates_since == again.lifecycle.group_terminates_since == LATER

    def test_a_spot_notice_lasts_until_imds_withdraws_it(self) -> None:
        notice = SpotNotice(SpotAction.TERMINATE, LATER)
        first = after(EMPTY, spot=notice)
        for seen in (TIMEOUT, notice):
            lifecycle = after(first, now=LATER, spot=seen).lifecycle
            assert (lifecycle.spot, lifecycle.spot_since, lifecycle.terminating_since) == (notice, NOW, NOW)
        assert after(first, now=LATER, spot=None).lifecycle.terminating_since is None
        assert memory_with(first, group_terminates_since=LONG_AGO).lifecycle.terminating_since == LONG_AGO
        assert after(EMPTY, spot=replace(notice, action=SpotAction.STOP)).lifecycle.terminating_since is None


class TestCluster:
    behind = replace(status(D), applied_index=500)

    def test_a_members_age_counts_from_its_first_member_list(self) -> None:
        memory = after(membership=membership(voter(A), voter(B), voter(D)))
        assert memory.cluster.seen_since == {MEMBERS[A]: LONG_AGO, MEMBERS[B]: LONG_AGO, MEMBERS[D]: NOW}

    def test_any_change_of_members_restarts_the_age_of_the_list(self) -> None:
        three = (voter(A), voter(B), voter(C))
        assert after(now=LATER, membership=membership(*three, via=B)).cluster.members_since == LONG_AGO
        for changed in (three[:2], (*three, learner(D)), (*three[:2], learner(C))):
            assert after(now=LATER, membership=membership(*changed)).cluster.members_since == LATER

    def test_without_a_quorum_the_last_list_is_kept(self) -> None:
        first = after(membership=TIMEOUT)
        assert first.cluster.membership == membership(voter(A), voter(B), voter(C))
        assert after(first, now=LATER, membership=TIMEOUT).cluster.no_quorum_since == NOW
        assert after(first, now=LATER).cluster.no_quorum_since is None

    def test_silence_counts_from_the_first_unanswered_request(self) -> None:
        quiet = answers(A, B, silent=(C,))
        first = after(answers=quiet)
        assert after(first, now=LATER, answers=quiet).cluster.silent_since == {MEMBERS[C]: NOW}
        assert after(first, now=LATER).cluster.silent_since == {}
        assert after(answers=answers(A)).cluster.silent_since == {}, "the others were not asked"

    def test_an_open_client_port_is_kept_with_its_last_time(self) -> None:
        first = after(EMPTY, UNFORMED, listening=frozenset({D}))
        for listening, at in ((frozenset[InstanceId](), NOW), (NOT_ASKED, NOW), (frozenset({D}), LATER)):
            assert after(first, UNFORMED, now=LATER, listening=listening).cluster.listening_at == {D: at}

    known, paused = Progress(500, NOW), LATER - timedelta(minutes=5)

    @pytest.mark.parametrize(
        ("before", "answer", "expected"),
        [
            pytest.param(None, TIMEOUT, Progress(0, LATER), id="new and silent"),
            pytest.param(None, None, Progress(0, LATER), id="new and not asked"),
            pytest.param(None, behind, Progress(500, LATER), id="first status"),
            pytest.param(known, TIMEOUT, known, id="silent"),
            pytest.param(known, None, Progress(500, LATER), id="not asked, as by a follower's agent"),
            pytest.param(known, replace(behind, applied_index=501), Progress(501, LATER), id="applies entries"),
            pytest.param(known, replace(behind, committed_index=500), Progress(500, LATER), id="in sync"),
            pytest.param(known, behind, known, id="stalled"),
            pytest.param(known, replace(behind, committed_index=500, leader=None), known, id="no leader"),
            pytest.param(
                Progress(500, paused, paused), TIMEOUT, Progress(500, LATER - LONGEST_ROUND), id="agent froze"
            ),
            pytest.param(Progress(500, paused, LATER - LONGEST_ROUND), TIMEOUT, Progress(500, paused), id="slow round"),
        ],
    )
    def test_a_learners_progress(self, before: Progress | None, answer: Any, expected: Progress) -> None:
        new = before is None and answer is TIMEOUT
        members = membership(voter(A), voter(B), voter(C), unstarted(D) if new else learner(D))
        seen = answers(A, B, C)
        if answer is not None:
            seen = replace(seen, of={**seen.of, MEMBERS[D]: answer})
        memory = memory_with(learners={MEMBERS[D]: before} if before else {})
        assert after(memory, now=LATER, membership=members, answers=seen).cluster.learners == {MEMBERS[D]: expected}

    @pytest.mark.parametrize(
        ("why", "own_refusal", "counts"),
        [
            (UnknownReason.OURS, Refusal("expired"), False),
            (UnknownReason.OURS, None, True),
            (UnknownReason.UNREACHABLE, Refusal("expired"), True),
        ],
    )
    def test_a_learners_time_stands_still_while_this_agent_cannot_ask(self, why, own_refusal, counts) -> None:
        seen = Answers({**answers(A, B, C).of, MEMBERS[D]: Unknown(why, "no status")})
        members, second = membership(voter(A), voter(B), voter(C), learner(D)), timedelta(seconds=1)
        memory = memory_with(learners={MEMBERS[D]: Progress(500, NOW, LATER - second)})
        tls = LocalTls(TlsFileContents(), own_refusal)
        progress = after(memory, now=LATER, membership=members, answers=seen, tls=tls).cluster.learners[MEMBERS[D]]
        assert progress.since == (NOW if counts else NOW + second)

    def test_progress_is_kept_only_for_current_learners(self) -> None:
        assert after(memory_with(learners={MEMBERS[D]: self.known})).cluster.learners == {}


class TestLocalEtcd:
    running = memory_with(etcd_running_since=NOW, quick_exits=2)
    crashing = a_broken_member(lives=3)

    def test_a_quick_exit_is_counted_and_thirty_seconds_of_running_reset_the_count(self) -> None:
        etcd = after(self.running, now=LATER, process=EtcdStopped()).etcd
        assert (etcd.quick_exits, etcd.exited_at, etcd.running_since) == (3, LATER, None)
        assert after(self.running, now=NOW + timedelta(seconds=29)).etcd.quick_exits == 2
        assert after(self.running, now=NOW + timedelta(seconds=30)).etcd.quick_exits == 0

    @pytest.mark.parametrize("action", [Quarantine("broken"), StampIdentity(identity(D), prepare=True)])
    def test_the_exits_of_one_member_do_not_count_against_the_next(self, action: Action) -> None:
        etcd = acted(self.crashing.memory, action).etcd
        assert (etcd.quick_exits, etcd.unexplained_exits) == (0, 0)
        assert acted(self.crashing.memory, StampIdentity(identity(D))).etcd.quick_exits == 3

    def test_an_etcd_that_never_ran_has_not_exited(self) -> None:
        etcd = after(EMPTY, process=EtcdStopped()).etcd
        assert (etcd.quick_exits, etcd.exited_at) == (0, None)

    def test_an_unknown_process_has_not_exited(self) -> None:
        assert after(self.running, process=TIMEOUT).etcd.running_since == NOW

    def test_an_exit_before_the_next_round_is_counted(self) -> None:
        started = acted(EMPTY, START)
        assert started.etcd.running_since == NOW
        assert after(started, now=LATER, process=EtcdStopped()).etcd.quick_exits == 1

    def test_a_deliberate_stop_is_not_counted(self) -> None:
        assert after(acted(self.running, STOP), process=EtcdStopped()).etcd.quick_exits == 2

    @pytest.mark.parametrize(
        ("running_since", "seen", "quick", "unexplained"),
        [
            pytest.param(NOW, {}, 4, 4, id="another exit"),
            pytest.param(None, {"obstacle": StartFailure(StartFailureKind.FULL, "full")}, 3, 0, id="start failure"),
            pytest.param(None, {"etcd_version": "3.5.31"}, 3, 0, id="another version"),
            pytest.param(None, {"etcd_version": TIMEOUT}, 3, 3, id="unknown version"),
            pytest.param(LONG_AGO, {"process": EtcdRunning(1)}, 0, 0, id="stable"),
        ],
    )
    def test_unexplained_exits(self, running_since: object, seen: dict[str, Any], quick: int, unexplained: int) -> None:
        etcd = after(memory_with(self.crashing.memory, etcd_running_since=running_since), self.crashing, **seen).etcd
        assert (etcd.quick_exits, etcd.unexplained_exits) == (quick, unexplained)

    def test_a_voter_with_a_leader_and_a_quorum_is_settled(self) -> None:
        assert (after().etcd.unsettled_since, after().etcd.serving_since) == (None, LONG_AGO)
        assert after(EMPTY).etcd.serving_since == NOW
        assert not is_settled(a_learner().observed)

    @pytest.mark.parametrize(
        "seen",
        [
            {"disk": TIMEOUT},
            {"local": TIMEOUT},
            {"membership": TIMEOUT},
            {"local": status(A, leader=None)},
            {"disk": Disk(identity(A, Stage.STARTING), Data.PRESENT)},
            {"disk": Disk(None, Data.EMPTY)},
        ],
        ids=["disk", "local", "membership", "leaderless", "starting", "no identity"],
    )
    def test_any_other_member_is_unsettled(self, seen: dict[str, Any]) -> None:
        etcd = after(after(**seen), now=LATER, **seen).etcd
        assert (etcd.unsettled_since, etcd.serving_since) == (NOW, None)

    def test_a_new_generation_or_a_change_to_the_member_restarts_the_unsettled_time(self) -> None:
        waiting = memory_with(unsettled_since=LONG_AGO)
        assert after(waiting, local=TIMEOUT).etcd.unsettled_since == NOW, "the first record was read"
        for action, since in ((STOP, NOW), (actions.Quarantine("x"), NOW), (REPORT, LONG_AGO)):
            assert acted(waiting, action).etcd.unsettled_since == since


class TestRecovery:
    restarted = memory_with(head=record(A, B, C), formed=formed(A, B, C))

    def test_the_time_without_a_leader_counts_from_the_first_round(self) -> None:
        assert after(after(self.restarted, LOST), LOST, now=LATER).recovery.leaderless_since == NOW

    @pytest.mark.parametrize("seen", [{"leader_seen": TIMEOUT}, {"process": TIMEOUT, "leader_seen": False}])
    def test_an_unknown_leader_neither_starts_nor_ends_that_time(self, seen: dict[str, Any]) -> None:
        assert after(self.restarted, LOST, **seen).recovery.leaderless_since is None
        assert after(example=LOST, now=LATER, **seen).recovery.leaderless_since == A_MINUTE_AGO

    @pytest.mark.parametrize("seen", [{"leader_seen": True}, {"membership": membership(voter(A), voter(B))}])
    def test_a_leader_or_a_quorum_clears_the_evidence_and_the_proof(self, seen: dict[str, Any]) -> None:
        proven = memory_with(LOST.memory, proven_loss=proven_loss(NOW))
        recovery = after(proven, LOST, **seen).recovery
        assert (recovery.leaderless_since, recovery.proven_loss) == (None, None)

    def test_instances_stay_named_until_a_quorum_answers(self) -> None:
        assert set(after(self.restarted, LOST, leader_seen=True).recovery.named_since) >= {A, B, C}
        assert after(example=LOST, membership=membership(voter(A), voter(B))).recovery.named_since == {}

    def test_instances_are_named_by_the_record_formed_the_reports_and_the_manifest(self) -> None:
        named, unnamed = MemberEntry(MEMBERS[E], "i-in-a-list", ()), MemberEntry(MEMBERS[D], "", ())
        first = after(
            memory_with(self.restarted, formed=replace(formed(A, B), voters={MEMBERS[E]: InstanceId("i-formed")})),
            LOST,
            formed=THROTTLED,
            manifest=manifest(members=(replace(named, name="i-in-a-manifest"), unnamed)),
            reports=fresh(data_report(A, members=(named, unnamed)), empty_report(D)),
        )
        again = after(first, LOST, reports=THROTTLED, manifest=NOT_ASKED)
        assert set(first.recovery.named_since) == {A, B, C, D, "i-formed", "i-in-a-list"}
        assert set(again.recovery.named_since) == {*first.recovery.named_since, "i-in-a-manifest"}
        assert after(EMPTY, LOST, head=THROTTLED, reports=THROTTLED, manifest=NOT_ASKED).recovery.named_since == {}

    @pytest.mark.parametrize(
        "entry", [handover(Phase.SHARED, voter(E)), handover(Phase.TAKEN_OVER, removed=(MEMBERS[E],))]
    )
    def test_the_instance_of_a_member_without_an_agent_is_not_named(self, entry: Handover) -> None:
        listed = MemberEntry(MEMBERS[E], "i-old", ())
        example = LOST.seeing(served_manifest=manifest(members=(listed,)))
        before_the_read = after(self.restarted, example, handover=NOT_ASKED)
        assert "i-old" in before_the_read.recovery.named_since

        def is_named(**seen: Any) -> bool:
            return "i-old" in after(before_the_read, example, handover=entry, **seen).recovery.named_since

        assert not is_named()
        assert is_named(reports=THROTTLED)  # a report may name it for another member
        assert is_named(reports=fresh(replace(empty_report(D), instance="i-old")))

    @pytest.mark.parametrize(("member", "is_named"), [(MEMBERS[E], False), (MEMBERS[D], True)])
    def test_in_a_later_generation_only_the_id_shows_an_unmanaged_member(self, member: Any, is_named: bool) -> None:
        entry = handover(Phase.SHARED, replace(voter(E), name="i-old"))
        listed = manifest(members=(MemberEntry(member, "i-old", ()),))
        memory = after(self.restarted, LOST, head=next_record(), handover=entry, served_manifest=listed)
        assert ("i-old" in memory.recovery.named_since) is is_named

    def test_an_instance_that_has_joined_with_an_agent_after_its_removal_is_named(self) -> None:
        removed, joined = MemberEntry(MEMBERS[E], "i-old", ()), MemberEntry(MEMBERS[D], "i-old", ())
        example = LOST.seeing(
            handover=handover(Phase.TAKEN_OVER, removed=(removed.id,)),
            served_manifest=manifest(members=(removed,)),
            reports=fresh(data_report(A, members=(joined,))),
        )
        assert "i-old" in after(self.restarted, example).recovery.named_since

    def test_an_instance_keeps_the_time_when_it_was_first_named(self) -> None:
        named_since = after(example=LOST, now=LATER).recovery.named_since
        assert (named_since[B], named_since[D]) == (A_MINUTE_AGO, LATER)

    @pytest.mark.parametrize(
        ("head", "since", "trouble"), [(next_record(), NOW, ""), (LOST.observed.head, LONG_AGO, "panic")]
    )
    def test_only_a_new_generation_restarts_the_times(self, head: object, since: object, trouble: str) -> None:
        old = memory_with(LOST.memory, no_quorum_since=LONG_AGO, leaderless_since=LONG_AGO, rescue_trouble="panic")
        memory = after(old, LOST, head=head)
        assert memory.cluster.no_quorum_since == memory.recovery.leaderless_since == since
        assert memory.recovery.rescue_trouble == trouble

    def test_only_a_new_generation_forgets_a_lost_learner_slot(self) -> None:
        old = memory_with(LOST.memory, lost_learner_slot=True)
        assert after(old, LOST).cluster.lost_learner_slot
        assert not after(old, LOST, head=record(D, E, generation=2)).cluster.lost_learner_slot

    def test_a_proof_is_kept_with_its_generation(self) -> None:
        wait = actions.Wait(Blocker.RESCUE)
        recovery = acted(self.restarted, wait, rule=RECOVER_RULE).recovery
        assert (recovery.proven_loss.generation, recovery.proven_loss.last_at) == (1, NOW)
        assert acted(EMPTY, wait, rule=RECOVER_RULE).recovery.proven_loss is None

    def test_a_running_rescue_proves_no_loss_but_renews_a_proof(self) -> None:
        """The last voter also rescues its log when it leaves, and must be free to try again."""
        wait = actions.Wait(Blocker.RESCUE)
        assert acted(self.restarted, wait, rule=AWAIT_COPY_RULE).recovery.proven_loss is None
        proven = memory_with(self.restarted, proven_loss=proven_loss(LONG_AGO))
        assert acted(proven, wait, rule=AWAIT_COPY_RULE).recovery.proven_loss == replace(
            proven_loss(LONG_AGO), last_at=NOW
        )

    @pytest.mark.parametrize(
        ("work", "trouble"),
        [
            (ended(RescueLog(FIRST_GENERATION, RESCUED)), "etcd panics"),
            (ended(TakeSnapshot(FIRST_GENERATION, rescued=RESCUED)), ""),
            (ended(RescueLog(FIRST_GENERATION, RESCUED), final=False), ""),
            (ended(RescueLog(FIRST_GENERATION, RESCUED), trouble=None), ""),
            (ended(TakeSnapshot(FIRST_GENERATION)), ""),
            (ended(FetchSource(manifest())), ""),
        ],
    )
    def test_only_a_permanent_rescue_failure_outlasts_the_next_task(self, work: TaskEnded, trouble: str) -> None:
        """Otherwise this member would be chosen and rescued again while it fetches a snapshot instead."""
        first = after(example=LOST, work=work)
        again = after(first, LOST, work=TaskRunning(FetchSource(manifest()), NOW))
        assert first.recovery.rescue_trouble == again.recovery.rescue_trouble == trouble


class TestSnapshots:
    def test_failed_reads_keep_the_listing_and_the_manifest(self) -> None:
        first = after(now=LATER, snapshots=(), manifest=manifest(raft_index=7))
        kept = after(first, snapshots=THROTTLED, manifest=THROTTLED).snapshots
        assert (kept.listed, kept.read_at, kept.manifest) == ((), LATER, manifest(raft_index=7))

    def test_the_snapshot_is_behind_from_the_first_entry_that_it_lacks(self) -> None:
        current = after(manifest=manifest(snapshot_name(900), raft_index=1000))
        ahead = replace(status(B), applied_index=1001)
        assert current.snapshots.behind_since is None
        assert after(current, local=ahead).snapshots.behind_since == NOW
        behind = memory_with(current, behind_since=LONG_AGO)
        assert after(behind).snapshots.behind_since is None
        for local in (ahead, TIMEOUT):
            assert after(behind, local=local).snapshots.behind_since == LONG_AGO

    def test_it_is_behind_without_a_manifest_of_this_generation(self) -> None:
        assert after().snapshots.behind_since == NOW
        assert after(after(manifest=manifest(raft_index=10**6)), head=next_record()).snapshots.behind_since == NOW

    def test_a_permanently_failed_restore_test_counts_as_one(self) -> None:
        for final, at in ((True, NOW), (False, LONG_AGO)):
            assert after(work=ended(RestoreTest(manifest().name), final=final)).snapshots.restore_test_at == at

    def test_a_restore_test_is_dated_by_its_records_age_unless_a_later_one_is_known(self) -> None:
        passed = RestoreTestRecord(manifest().name, A, RestoreTestResult.PASSED, "", 3.0, age_seconds=60)
        for known, at in ((LONG_AGO, A_MINUTE_AGO), (None, A_MINUTE_AGO), (NOW, NOW)):
            assert after(memory_with(restore_test_at=known), last_drill=passed).snapshots.restore_test_at == at
        assert after(last_drill=None).snapshots.restore_test_at == LONG_AGO

    def test_the_restore_test_is_in_doubt_until_one_passes(self) -> None:
        memory = HEALTHY.memory
        for result, doubt in (("failed", True), ("skipped", True), ("passed", False)):
            memory = after(memory, last_drill=RestoreTestRecord(manifest().name, A, RestoreTestResult(result), "", 3.0))
            assert memory.snapshots.restore_test_in_doubt is after(memory).snapshots.restore_test_in_doubt is doubt


class TestTasks:
    def test_each_consecutive_failure_is_counted_once(self) -> None:
        failed = ended(FetchSource(manifest()), final=False)
        once = after(work=failed)
        assert once.tasks.failures == after(once, work=failed).tasks.failures == 1
        twice = after(once, work=replace(failed, at=LATER))
        assert twice.tasks.failures == 2
        assert after(twice, work=replace(failed, trouble=None)).tasks.failures == 0


def test_a_prompted_fact_is_due_and_no_other() -> None:
    now = a_healthy_three().values[0].now
    polling = PollingMemory(asked_at={"restart": now, "hold": now}).with_prompt("restart")
    assert (polling.asked_at, polling.prompted) == ({"hold": now}, {"restart"})
