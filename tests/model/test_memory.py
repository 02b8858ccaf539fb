"""What an agent remembers: how long something has been so. It is a value, and losing it costs only time."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.model.actions import (
    AlertOperator,
    AskToBeReplaced,
    BeginTask,
    CompleteHook,
    Decision,
    ExpireSnapshots,
    FileReport,
    HeartbeatHook,
    Launch,
    MoveLeader,
    NoAction,
    Outcome,
    Quarantine,
    Result,
    StartEtcd,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage, StartFailure, StartFailureKind
from agent.model.fleet import InstanceState, Transition
from agent.model.generation import FIRST_GENERATION, Report, ReportedData
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.members import MemberEntry
from agent.model.memory import Memory, groups_are_due, remember, remember_result
from agent.model.memory.cluster import LONGEST_ROUND, Progress
from agent.model.memory.recovery import AWAIT_COPY_RULE, RECOVER_RULE
from agent.model.observation import BucketSound, is_settled
from agent.model.policy import Policy
from agent.model.reasons import Blocker, Reason
from agent.model.snapshot import Rescued, RestoreTestRecord, RestoreTestResult
from agent.model.spot import SpotAction, SpotNotice
from agent.model.work import FetchSource, RescueLog, RestoreTest, TakeSnapshot, Task, TaskEnded, TaskRunning
from tests.decide.examples import (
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
    fleet,
    formed,
    fresh,
    holding,
    identity,
    instance,
    learner,
    manifest,
    membership,
    nothing,
    peer,
    record,
    status,
    the_next,
    unstarted,
    voter,
)
from tests.memories import memory_with

POLICY = Policy(cluster="prod")
LATER = NOW + timedelta(seconds=10)


def after(example: Example, memory: Memory | None = None, **changes: Any) -> Memory:
    """The memory after this round, with these things seen."""
    return remember(example.memory if memory is None else memory, example.seeing(**changes).o, POLICY)


class TestTheHead:
    def test_it_is_kept_while_the_bucket_does_not_answer(self) -> None:
        assert after(a_healthy_three(), head=THROTTLED, formed=THROTTLED).bucket.head == record(A, B, C)
        assert after(a_healthy_three(), head=THROTTLED, formed=THROTTLED).bucket.formed == formed(A, B, C)

    def test_a_newer_one_forgets_what_formed_before_it(self) -> None:
        memory = after(a_healthy_three(), head=record(D, E, generation=2), formed=THROTTLED)
        assert memory.bucket.head == record(D, E, generation=2)
        assert memory.bucket.formed is None

    def test_an_empty_bucket_is_remembered_as_empty(self) -> None:
        assert after(a_healthy_three(), head=None, formed=NOT_ASKED).bucket.head is None

    def test_the_verdict_of_the_bucket_is_kept(self) -> None:
        assert after(a_healthy_three(), bucket=THROTTLED).bucket.verdict == BucketSound()


class TestTheAssembly:
    def test_its_grace_runs_from_the_first_look_at_an_empty_bucket(self) -> None:
        example = before_the_first_generation()
        first = after(example, Memory())
        assert first.bucket.no_generation_since == NOW
        assert after(example, first, now=LATER).bucket.no_generation_since == NOW

    def test_an_unreadable_bucket_neither_begins_nor_ends_it(self) -> None:
        example = before_the_first_generation()
        assert after(example, Memory(), head=THROTTLED).bucket.no_generation_since is None
        assert (
            after(example, memory_with(no_generation_since=NOW), now=LATER, head=THROTTLED).bucket.no_generation_since
            == NOW
        )

    def test_an_etcd_that_was_heard_is_kept_with_the_time(self) -> None:
        example = before_the_first_generation()
        heard = after(example, Memory(), listening=frozenset({D}))
        assert heard.cluster.listening_at == {D: NOW}
        for silence in (frozenset[InstanceId](), NOT_ASKED):
            assert after(example, heard, now=LATER, listening=silence).cluster.listening_at == {D: NOW}
        assert after(example, heard, now=LATER, listening=frozenset({D})).cluster.listening_at == {D: LATER}

    def test_a_record_ends_it(self) -> None:
        assert after(before_the_first_generation(), head=record(A, B, C)).bucket.no_generation_since is None


class TestTheFleet:
    def test_an_unread_fleet_changes_nothing(self) -> None:
        memory = after(a_healthy_three(), now=LATER, fleet=THROTTLED)
        assert (memory.ec2.fleet_read_at, memory.ec2.groups_read_at) == (NOW, NOW)

    def test_groups_are_read_seldom_while_all_is_well(self) -> None:
        settled = a_healthy_three().memory
        assert not groups_are_due(settled, NOW + timedelta(minutes=4), POLICY)
        assert groups_are_due(settled, NOW + timedelta(minutes=5), POLICY)
        assert groups_are_due(memory_with(settled, unsettled_since=NOW), NOW, POLICY), "and at once when it is not"
        assert groups_are_due(memory_with(settled, groups_read_at=None), NOW, POLICY)
        assert groups_are_due(memory_with(settled, leaving_since=NOW), NOW, POLICY), "who else is leaving"
        assert groups_are_due(memory_with(settled, launching_since=NOW), NOW, POLICY), "whether the hook waits by now"

    @pytest.mark.parametrize(
        ("lifecycle", "arriving"), [("Pending", True), ("Pending:Wait", True), ("InService", False)]
    )
    def test_who_is_being_launched_is_known_until_it_is_in_service(self, lifecycle: str, arriving: bool) -> None:
        listed = fleet(instance(A, lifecycle=lifecycle), instance(B))
        assert after(a_healthy_three(), Memory(), fleet=listed).lifecycle.launching_since == (NOW if arriving else None)
        assert not after(a_healthy_three(), Memory(), fleet=fleet(instance(B))).lifecycle.launching_since

    def test_a_look_without_the_groups_is_not_one_at_them(self) -> None:
        soon, late = NOW + timedelta(minutes=1), NOW + timedelta(minutes=6)
        assert after(a_healthy_three(), now=soon).ec2.groups_read_at == NOW
        assert after(a_healthy_three(), now=late).ec2.groups_read_at == late


class TestTheCluster:
    def test_a_members_age_counts_from_the_first_list_that_held_it(self) -> None:
        memory = after(a_healthy_three(), membership=membership(voter(A), voter(B), voter(D)))
        assert memory.cluster.seen_since == {MEMBERS[A]: LONG_AGO, MEMBERS[B]: LONG_AGO, MEMBERS[D]: NOW}

    def test_whoever_joins_leaves_or_is_promoted_changes_the_members(self) -> None:
        three = (voter(A), voter(B), voter(C))
        assert (
            after(a_healthy_three(), now=LATER, membership=membership(*three, via=B)).cluster.members_since == LONG_AGO
        )
        for changed in (three[:2], (*three, learner(D)), (*three[:2], learner(C))):
            assert after(a_healthy_three(), now=LATER, membership=membership(*changed)).cluster.members_since == LATER

    def test_without_a_quorum_time_runs_and_nothing_else_changes(self) -> None:
        memory = after(a_healthy_three(), membership=TIMEOUT)
        assert memory.cluster.no_quorum_since == NOW
        assert memory.cluster.membership == membership(voter(A), voter(B), voter(C))
        assert after(a_healthy_three(), memory, now=LATER, membership=TIMEOUT).cluster.no_quorum_since == NOW
        assert after(a_healthy_three(), memory, now=LATER).cluster.no_quorum_since is None

    def test_silence_counts_from_the_first_question_without_an_answer(self) -> None:
        quiet = answers(A, B, silent=(C,))
        first = after(a_healthy_three(), answers=quiet)
        assert first.cluster.silent_since == {MEMBERS[C]: NOW}
        assert after(a_healthy_three(), first, now=LATER, answers=quiet).cluster.silent_since == {MEMBERS[C]: NOW}
        assert after(a_healthy_three(), first, now=LATER).cluster.silent_since == {}

    def test_who_was_not_asked_is_not_silent(self) -> None:
        assert after(a_healthy_three(), answers=answers(A)).cluster.silent_since == {}


class TestLearners:
    @staticmethod
    def seen(memory: Memory, said: Any, *, started: bool = True) -> Progress:
        entry = learner(D) if started else unstarted(D)
        members = membership(voter(A), voter(B), voter(C), entry)
        everyone = answers(A, B, C)
        if said is not None:
            everyone = replace(everyone, of={**everyone.of, MEMBERS[D]: said})
        return after(a_healthy_three(), memory, now=LATER, membership=members, answers=everyone).cluster.learners[
            MEMBERS[D]
        ]

    known = memory_with(learners={MEMBERS[D]: Progress(500, NOW)})
    behind = replace(status(D), applied_index=500)

    def test_its_time_begins_when_it_is_first_seen(self) -> None:
        assert self.seen(Memory(), TIMEOUT, started=False) == Progress(0, LATER)

    def test_it_runs_while_it_is_silent(self) -> None:
        assert self.seen(self.known, TIMEOUT) == Progress(500, NOW)

    def test_it_does_not_run_for_an_agent_that_never_asks(self) -> None:
        """Else a spare would be taken for stalled by whoever becomes the leader's agent."""
        assert self.seen(self.known, None) == Progress(500, LATER)
        assert self.seen(Memory(), None) == Progress(0, LATER)

    def test_it_does_not_run_while_this_agent_stands_still(self) -> None:
        """Its machine was paused for minutes, and the first answer after it was lost: that is no silence of minutes."""
        paused = timedelta(minutes=5)
        looked = memory_with(learners={MEMBERS[D]: Progress(500, LATER - paused, LATER - paused)})
        assert self.seen(looked, TIMEOUT) == Progress(500, LATER - LONGEST_ROUND)
        lately = memory_with(learners={MEMBERS[D]: Progress(500, LATER - paused, LATER - LONGEST_ROUND)})
        assert self.seen(lately, TIMEOUT) == Progress(500, LATER - paused)

    def test_applying_entries_is_progress(self) -> None:
        assert self.seen(self.known, replace(self.behind, applied_index=501)) == Progress(501, LATER)

    def test_having_none_left_to_apply_is_progress_too(self) -> None:
        assert self.seen(self.known, replace(self.behind, committed_index=500)) == Progress(500, LATER)

    def test_standing_still_behind_the_leader_is_none(self) -> None:
        assert self.seen(self.known, self.behind) == Progress(500, NOW)

    def test_nor_is_being_level_with_itself_without_a_leader(self) -> None:
        alone = replace(self.behind, committed_index=500, leader=None)
        assert self.seen(self.known, alone) == Progress(500, NOW)

    def test_the_first_status_of_a_learner_begins_its_time(self) -> None:
        assert self.seen(Memory(), self.behind) == Progress(500, LATER)

    def test_who_votes_now_is_no_learner_any_more(self) -> None:
        assert after(a_healthy_three(), self.known).cluster.learners == {}


class TestTheProcess:
    def test_a_short_life_is_counted_and_a_long_one_forgives(self) -> None:
        started = memory_with(etcd_running_since=NOW, quick_exits=2)
        ended = after(a_healthy_three(), started, now=LATER, process=EtcdStopped())
        assert (ended.etcd.quick_exits, ended.etcd.exited_at, ended.etcd.running_since) == (3, LATER, None)
        still = after(a_healthy_three(), started, now=NOW + timedelta(seconds=29))
        assert still.etcd.quick_exits == 2
        assert after(a_healthy_three(), started, now=NOW + timedelta(seconds=30)).etcd.quick_exits == 0

    def test_one_that_never_ran_did_not_end(self) -> None:
        memory = after(a_healthy_three(), Memory(), process=EtcdStopped())
        assert (memory.etcd.quick_exits, memory.etcd.exited_at) == (0, None)

    def test_an_unknown_process_neither_runs_nor_ended(self) -> None:
        started = memory_with(etcd_running_since=NOW)
        assert after(a_healthy_three(), started, process=TIMEOUT).etcd.running_since == NOW

    def test_a_start_counts_from_the_act(self) -> None:
        """It may have ended before we look again."""
        launch = Launch(A, peer(A), "existing", "", ())
        memory = remember_result(Memory(), Decision(StartEtcd(launch), "x"), Result(Outcome.DONE), NOW)
        assert memory.etcd.running_since == NOW
        assert after(a_healthy_three(), memory, now=LATER, process=EtcdStopped()).etcd.quick_exits == 1

    def test_an_end_by_our_own_hand_is_no_short_life(self) -> None:
        running = memory_with(etcd_running_since=NOW)
        memory = remember_result(running, Decision(StopEtcd(StopReason.FENCED), "x"), Result(Outcome.DONE), NOW)
        assert after(a_healthy_three(), memory, process=EtcdStopped()).etcd.quick_exits == 0


class TestLeaving:
    def test_since_when_outlasts_a_silent_imds_and_ends_with_its_word(self) -> None:
        told = after(a_healthy_three(), Memory(), lifecycle_target="Terminated")
        assert told.lifecycle.leaving_since == NOW
        assert (
            after(a_healthy_three(), told, now=LATER, lifecycle_target=TIMEOUT, fleet=TIMEOUT).lifecycle.leaving_since
            == NOW
        )
        assert after(a_healthy_three(), told, now=LATER, lifecycle_target="Terminated").lifecycle.leaving_since == NOW
        assert after(a_healthy_three(), told, now=LATER, lifecycle_target="InService").lifecycle.leaving_since is None

    @pytest.mark.parametrize("said", ["Terminated", TIMEOUT])
    def test_it_begins_anew_where_a_root_volume_could_not_be_replaced(self, said: object) -> None:
        waits, ends = (
            fleet(instance(A, lifecycle=f"{state}:Wait")) for state in ("ReplacingRootVolume", "Terminating")
        )
        told = after(a_healthy_three(), Memory(), fleet=waits, lifecycle_target="Terminated")
        assert (
            after(a_healthy_three(), told, now=LATER, fleet=waits, lifecycle_target=said).lifecycle.leaving_since == NOW
        )
        failed = after(a_healthy_three(), told, now=LATER, fleet=ends, lifecycle_target=said)
        assert failed.lifecycle.leaving_since == LATER
        later = LATER + timedelta(seconds=10)
        assert (
            after(a_healthy_three(), failed, now=later, fleet=ends, lifecycle_target=said).lifecycle.leaving_since
            == LATER
        )

    def test_a_spot_notice_outlasts_a_silent_imds_and_ends_with_its_word(self) -> None:
        notice = SpotNotice(SpotAction.TERMINATE, LATER)
        heard = after(a_healthy_three(), Memory(), spot=notice)
        assert (heard.lifecycle.spot, heard.lifecycle.spot_since, heard.lifecycle.terminating_since) == (
            notice,
            NOW,
            NOW,
        )
        silent = after(a_healthy_three(), heard, now=LATER, spot=TIMEOUT)
        assert (silent.lifecycle.spot, silent.lifecycle.spot_since) == (notice, NOW)
        assert after(a_healthy_three(), heard, now=LATER, spot=notice).lifecycle.spot_since == NOW
        assert after(a_healthy_three(), heard, now=LATER, spot=None).lifecycle.terminating_since is None
        assert memory_with(heard, leaving_since=LONG_AGO).lifecycle.terminating_since == LONG_AGO, (
            "whoever said it first"
        )
        assert (
            after(a_healthy_three(), Memory(), spot=replace(notice, action=SpotAction.STOP)).lifecycle.terminating_since
            is None
        )

    def test_when_the_lead_was_given_away(self) -> None:
        decision = Decision(MoveLeader(MEMBERS[B]), "x")
        assert (
            remember_result(Memory(), decision, Result(Outcome.MAYBE), NOW).attempts.last_at(MoveLeader, Outcome.MAYBE)
            == NOW
        )
        assert (
            remember_result(Memory(), decision, Result(Outcome.REFUSED), NOW).attempts.last_at(
                MoveLeader, Outcome.MAYBE
            )
            is None
        )

    @pytest.mark.parametrize("outcome", Outcome)
    def test_hooks_change_nothing_but_what_is_known_of_them(self, outcome: Outcome) -> None:
        asked = memory_with(asked_at={"head": LONG_AGO})
        beaten = remember_result(asked, Decision(HeartbeatHook(), "x"), Result(outcome), NOW)
        over = remember_result(beaten, Decision(CompleteHook(Transition.TERMINATING), "x"), Result(outcome), NOW)
        assert replace(over, attempts=asked.attempts) == asked


class TestSettled:
    def test_a_voter_that_knows_its_leader_and_has_a_quorum_is_settled(self) -> None:
        assert is_settled(a_healthy_three().o)
        assert after(a_healthy_three()).etcd.unsettled_since is None

    @pytest.mark.parametrize(
        "changes",
        [
            {"disk": TIMEOUT},
            {"local": TIMEOUT},
            {"membership": TIMEOUT},
            {"local": status(A, leader=None)},
            {"disk": Disk(identity(A, Stage.STARTING), Data.PRESENT)},
            {"disk": Disk(None, Data.EMPTY)},
        ],
        ids=["disk", "local", "membership", "leaderless", "unstamped", "no identity"],
    )
    def test_everybody_else_is_not(self, changes: dict[str, Any]) -> None:
        assert not is_settled(a_healthy_three().seeing(**changes).o)
        first = after(a_healthy_three(), **changes)
        assert first.etcd.unsettled_since == NOW
        assert after(a_healthy_three(), first, now=LATER, **changes).etcd.unsettled_since == NOW

    def test_nor_is_a_learner(self) -> None:
        assert not is_settled(a_learner().o)

    def test_a_step_begins_the_wait_anew(self) -> None:
        waiting = memory_with(unsettled_since=LONG_AGO)
        told = after(a_healthy_three(), waiting, local=TIMEOUT)
        assert told.etcd.unsettled_since == NOW, "there is a head, and there was none"
        stepped = remember_result(waiting, Decision(StopEtcd(StopReason.FENCED), "x"), Result(Outcome.DONE), NOW)
        assert stepped.etcd.unsettled_since == NOW

    def test_any_other_effect_is_one_too(self) -> None:
        stepped = remember_result(
            memory_with(unsettled_since=LONG_AGO), Decision(Quarantine("x"), "x"), Result(Outcome.DONE), NOW
        )
        assert stepped.etcd.unsettled_since == NOW

    def test_a_report_is_no_step(self) -> None:
        report = Report(A, peer(A), "boot-1", ReportedData.NONE)
        filed = Decision(FileReport(FIRST_GENERATION, report), "x")
        memory = remember_result(memory_with(unsettled_since=LONG_AGO), filed, Result(Outcome.DONE), NOW)
        assert memory.etcd.unsettled_since == LONG_AGO


class TestAsking:
    def test_what_was_asked_in_vain_was_asked(self) -> None:
        memory = after(a_healthy_three(), Memory(), fleet=THROTTLED, head=NOT_ASKED)
        assert memory.polling.asked_at["fleet"] == NOW
        assert "head" not in memory.polling.asked_at

    def test_after_an_effect_everything_but_fleet_and_bucket_is_asked_anew(self) -> None:
        asked = memory_with(asked_at={"fleet": NOW, "bucket": NOW, "head": NOW, "others": NOW})
        assert asked.polling.with_all_due().asked_at == {"fleet": NOW, "bucket": NOW}

    @pytest.mark.parametrize("idle", [NoAction(), Wait(Blocker.SYNC), AlertOperator("look", Reason.DISK_FULL)])
    def test_after_none_nothing_is(self, idle: Any) -> None:
        asked = memory_with(asked_at={"head": NOW})
        assert (
            replace(remember_result(asked, Decision(idle, "x"), Result(Outcome.DONE), NOW), attempts=asked.attempts)
            == asked
        )

    def test_nor_after_a_definite_no(self) -> None:
        asked = memory_with(asked_at={"head": NOW})
        assert (
            replace(
                remember_result(asked, Decision(StopEtcd(StopReason.FENCED), "x"), Result(Outcome.REFUSED), NOW),
                attempts=asked.attempts,
            )
            == asked
        )

    @pytest.mark.parametrize(
        "action",
        [FileReport(FIRST_GENERATION, Report(A, peer(A), "boot-1", ReportedData.NONE)), HeartbeatHook()],
        ids=["report", "heartbeat"],
    )
    def test_a_fleet_that_was_read_while_a_report_or_a_heartbeat_was_due_is_asked_for_once_more(
        self, action: FileReport | HeartbeatHook
    ) -> None:
        """Who does either proves nothing in that round; were both due together for ever, none would have all facts."""
        filing = Decision(action, "x")
        for head, fleet_at, kept in ((record(A), NOW, False), (record(A), LONG_AGO, True), (None, NOW, True)):
            asked = memory_with(head=head, asked_at={"fleet": fleet_at, "process": NOW})
            assert ("fleet" in remember_result(asked, filing, Result(Outcome.DONE), NOW).polling.asked_at) is kept
        never = memory_with(head=record(A), asked_at={"process": NOW})
        assert "fleet" not in remember_result(never, filing, Result(Outcome.DONE), NOW).polling.asked_at

    def test_a_report_that_is_filed_is_known_to_be(self) -> None:
        report = Report(A, peer(A), "boot-1", ReportedData.NONE)
        filing = Decision(FileReport(FIRST_GENERATION, report), "x")
        done = remember_result(Memory(), filing, Result(Outcome.DONE), NOW)
        assert (done.attempts.filed_report, done.attempts.last_at(FileReport)) == (report, NOW)
        assert remember_result(Memory(), filing, Result(Outcome.MAYBE), NOW).attempts.filed_report is None


class TestALostQuorum:
    """Since when nobody sees a leader, whom EC2 is asked about, and what was proven; gone with the first quorum."""

    lost = a_lost_three(A)
    fresh_start = memory_with(head=record(A, B, C), formed=formed(A, B, C))

    def test_its_time_runs_from_the_first_look_without_a_leader(self) -> None:
        first = after(self.lost, self.fresh_start)
        assert first.recovery.leaderless_since == NOW
        assert after(self.lost, first, now=LATER).recovery.leaderless_since == NOW

    @pytest.mark.parametrize("blind", [{"leader_seen": TIMEOUT}, {"process": TIMEOUT, "leader_seen": False}])
    def test_what_cannot_be_told_neither_begins_nor_ends_it(self, blind: dict[str, Any]) -> None:
        """An etcd that nobody knows to run or not may have a leader."""
        assert after(self.lost, self.fresh_start, **blind).recovery.leaderless_since is None
        assert after(self.lost, now=LATER, **blind).recovery.leaderless_since == A_MINUTE_AGO

    @pytest.mark.parametrize("seen", [{"leader_seen": True}, {"membership": membership(voter(A), voter(B))}])
    def test_a_leader_or_a_quorum_ends_it_and_all_that_was_proven(self, seen: dict[str, Any]) -> None:
        proven = memory_with(self.lost.memory, proven_lost=record(A).generation, proven_lost_at=NOW)
        memory = after(self.lost, proven, **seen)
        assert (memory.recovery.leaderless_since, memory.recovery.named_since, memory.recovery.proven_lost_at) == (
            None,
            {},
            None,
        )

    def test_ec2_is_asked_about_everybody_who_is_named_anywhere(self) -> None:
        ghost = MemberEntry(MEMBERS[E], "i-in-a-list", ())
        memory = after(
            self.lost,
            memory_with(self.fresh_start, formed=replace(formed(A, B), voters={MEMBERS[E]: InstanceId("i-formed")})),
            formed=THROTTLED,
            manifest=manifest(
                members=(MemberEntry(MEMBERS[E], "i-in-a-manifest", ()), MemberEntry(MEMBERS[D], "", ()))
            ),
            reports=fresh(holding(A, members=(ghost, replace(ghost, name=""))), nothing(D)),
        )
        again = after(self.lost, memory, reports=THROTTLED, manifest=NOT_ASKED)
        assert {"i-a", "i-b", "i-c", "i-d", "i-formed", "i-in-a-list"} <= set(again.recovery.named_since)
        assert set(again.recovery.named_since) == set(memory.recovery.named_since) | {"i-in-a-manifest"}

    def test_since_when_each_is_known(self) -> None:
        memory = after(self.lost, now=LATER)
        assert (memory.recovery.named_since[B], memory.recovery.named_since[D]) == (A_MINUTE_AGO, LATER)

    def test_nobody_is_named_where_nothing_is_known(self) -> None:
        assert (
            after(self.lost, Memory(), head=THROTTLED, reports=THROTTLED, manifest=NOT_ASKED).recovery.named_since == {}
        )

    def test_since_when_an_end_is_known(self) -> None:
        """Reports from before it are not held against it; see decide/test_loss.py."""
        gone = fleet(instance(A), instance(B, InstanceState.TERMINATED), unheard_of=frozenset({C, D}))
        first = after(self.lost, self.fresh_start, fleet=gone)
        assert first.ec2.ended_since == {B: NOW, C: NOW, D: NOW}
        later = after(self.lost, first, now=LATER, fleet=replace(gone, ended_by_group=frozenset({E})))
        assert later.ec2.ended_since == {B: NOW, C: NOW, D: NOW, E: LATER}
        assert after(self.lost, later, fleet=THROTTLED).ec2.ended_since == later.ec2.ended_since
        assert after(self.lost, later, fleet=fleet(instance(A))).ec2.ended_since == {}

    def test_a_new_generation_begins_with_new_clocks(self) -> None:
        """That the one before was without a leader for an hour says nothing of it."""
        old = memory_with(
            self.lost.memory, no_quorum_since=LONG_AGO, leaderless_since=LONG_AGO, rescue_trouble="etcd panics"
        )
        memory = after(self.lost, old, head=the_next())
        assert (memory.cluster.no_quorum_since, memory.recovery.leaderless_since, memory.recovery.rescue_trouble) == (
            NOW,
            NOW,
            "",
        )
        same = after(self.lost, old)
        assert (same.cluster.no_quorum_since, same.recovery.leaderless_since, same.recovery.rescue_trouble) == (
            LONG_AGO,
            LONG_AGO,
            "etcd panics",
        )

    def test_what_was_proven_is_remembered_with_its_generation(self) -> None:
        proven = remember_result(
            self.fresh_start, Decision(Wait(Blocker.RESCUE), "x", RECOVER_RULE), Result(Outcome.DONE), NOW
        )
        assert (proven.recovery.proven_lost, proven.recovery.proven_lost_at) == (1, NOW)
        nothing_known = remember_result(
            Memory(), Decision(Wait(Blocker.RESCUE), "x", RECOVER_RULE), Result(Outcome.DONE), NOW
        )
        assert nothing_known.recovery.proven_lost_at is None

    def test_a_log_that_is_copied_proves_no_loss_and_keeps_the_proof_that_there_was(self) -> None:
        """The last voter copies its log, too, when it leaves: nothing may keep it from trying again."""
        copying = Decision(Wait(Blocker.RESCUE), "x", AWAIT_COPY_RULE)
        assert remember_result(self.fresh_start, copying, Result(Outcome.DONE), NOW).recovery.proven_lost_at is None
        proven = memory_with(self.fresh_start, proven_lost=record(A).generation, proven_lost_at=LONG_AGO)
        assert remember_result(proven, copying, Result(Outcome.DONE), NOW).recovery.proven_lost_at == NOW


class TestBehind:
    """Since when there is more in our etcd, at raft's index 1000, than in the newest snapshot."""

    healthy = a_healthy_three()

    def test_from_the_first_entry_on_that_is_not_in_it(self) -> None:
        up_to_date = after(self.healthy, manifest=manifest(raft_index=1000))
        assert up_to_date.snapshots.behind_since is None
        behind = after(self.healthy, up_to_date, local=replace(status(B), applied_index=1001))
        assert behind.snapshots.behind_since == NOW
        assert after(self.healthy, memory_with(behind, behind_since=LONG_AGO)).snapshots.behind_since is None
        known = memory_with(behind, behind_since=LONG_AGO)
        assert (
            after(self.healthy, known, local=replace(status(B), applied_index=1002)).snapshots.behind_since == LONG_AGO
        )

    def test_another_generation_counts_its_log_anew(self) -> None:
        up_to_date = after(self.healthy, manifest=manifest(raft_index=10**6))
        assert after(self.healthy, up_to_date, head=the_next()).snapshots.behind_since == NOW

    def test_before_any_manifest_was_read(self) -> None:
        assert after(self.healthy).snapshots.behind_since == NOW

    def test_an_etcd_that_does_not_answer_tells_nothing(self) -> None:
        assert (
            after(
                self.healthy, memory_with(self.healthy.memory, behind_since=LONG_AGO), local=TIMEOUT
            ).snapshots.behind_since
            == LONG_AGO
        )


class TestTasks:
    trouble = Unknown(UnknownReason.FAILED, "etcd panics")
    rescued = Rescued(A, MEMBERS[A], POSITION)

    def ended(
        self, task: Task, *, final: bool = True, at: datetime = NOW, trouble: Unknown | None = trouble
    ) -> TaskEnded:
        return TaskEnded(task, LONG_AGO, at, trouble, final)

    def test_failures_in_a_row_are_counted_once_each(self) -> None:
        work = self.ended(FetchSource(manifest()), final=False)
        once = after(a_healthy_three(), work=work)
        assert (once.tasks.failures, after(a_healthy_three(), once, work=work).tasks.failures) == (1, 1)
        again = after(a_healthy_three(), once, work=replace(work, at=LATER))
        assert again.tasks.failures == 2
        assert (
            after(a_healthy_three(), again, work=self.ended(FetchSource(manifest()), trouble=None)).tasks.failures == 0
        )

    @pytest.mark.parametrize(
        "task", [RescueLog(FIRST_GENERATION, rescued), TakeSnapshot(FIRST_GENERATION, rescued=rescued)]
    )
    def test_a_rescue_that_can_never_be_is_not_forgotten_when_the_next_task_begins(self, task: Task) -> None:
        """The survivor was the best one again, while it fetched the snapshot instead, and was rescued again."""
        told = after(a_lost_three(A), work=self.ended(task))
        assert told.recovery.rescue_trouble == "etcd panics"
        assert (
            after(a_lost_three(A), told, work=TaskRunning(FetchSource(manifest()), NOW)).recovery.rescue_trouble
            == "etcd panics"
        )

    def test_what_may_pass_or_is_none_of_it_is_no_trouble_of_the_rescue(self) -> None:
        for work in (
            self.ended(RescueLog(FIRST_GENERATION, self.rescued), final=False),
            self.ended(RescueLog(FIRST_GENERATION, self.rescued), trouble=None),
            self.ended(TakeSnapshot(FIRST_GENERATION)),
            self.ended(FetchSource(manifest())),
        ):
            assert after(a_lost_three(A), work=work).recovery.rescue_trouble == ""

    def test_a_drill_that_can_never_be_filed_counts_as_one(self) -> None:
        assert after(a_healthy_three(), work=self.ended(RestoreTest(manifest().name))).snapshots.restore_test_at == NOW
        assert (
            after(
                a_healthy_three(), work=self.ended(RestoreTest(manifest().name), final=False)
            ).snapshots.restore_test_at
            == LONG_AGO
        )

    def test_the_last_drill_is_dated_by_its_age(self) -> None:
        drilled = RestoreTestRecord(manifest().name, A, RestoreTestResult.PASSED, "", 3.0, age_seconds=60)
        assert after(a_healthy_three(), last_drill=drilled).snapshots.restore_test_at == A_MINUTE_AGO
        assert after(a_healthy_three(), last_drill=None).snapshots.restore_test_at == LONG_AGO

    def test_an_older_record_takes_back_no_later_try(self) -> None:
        tried = memory_with(a_healthy_three().memory, restore_test_at=NOW)
        drilled = RestoreTestRecord(manifest().name, A, RestoreTestResult.PASSED, "", 3.0, age_seconds=60)
        assert after(a_healthy_three(), tried, last_drill=drilled).snapshots.restore_test_at == NOW
        unheard = memory_with(tried, restore_test_at=None)
        assert after(a_healthy_three(), unheard, last_drill=drilled).snapshots.restore_test_at == A_MINUTE_AGO

    def test_a_drill_is_in_doubt_until_one_passes(self) -> None:
        seen = a_healthy_three().memory
        for result, doubt in (
            (RestoreTestResult.FAILED, True),
            (RestoreTestResult.SKIPPED, True),
            (RestoreTestResult.PASSED, False),
        ):
            seen = after(a_healthy_three(), seen, last_drill=RestoreTestRecord(manifest().name, A, result, "", 3.0))
            assert seen.snapshots.restore_test_in_doubt is doubt
            assert after(a_healthy_three(), seen).snapshots.restore_test_in_doubt is doubt, "unread is no better one"

    def test_a_listing_and_a_manifest_are_kept(self) -> None:
        seen = after(a_healthy_three(), now=LATER, snapshots=(), manifest=manifest(raft_index=7))
        assert (seen.snapshots.listed, seen.snapshots.read_at) == ((), LATER)
        assert seen.snapshots.manifest == manifest(raft_index=7)
        kept = after(a_healthy_three(), seen, snapshots=THROTTLED, manifest=THROTTLED)
        assert (kept.snapshots.listed, kept.snapshots.manifest) == ((), manifest(raft_index=7))

    def test_beginning_one_and_letting_snapshots_go_changes_nothing_that_is_worth_asking_for(self) -> None:
        asked = memory_with(asked_at={"head": NOW, "snapshots": NOW}, unsettled_since=LONG_AGO)
        for action in (BeginTask(TakeSnapshot(FIRST_GENERATION)), ExpireSnapshots((manifest().name,))):
            for outcome in Outcome:
                assert (
                    replace(
                        remember_result(asked, Decision(action, "x"), Result(outcome), LATER), attempts=asked.attempts
                    )
                    == asked
                )

    def test_serving_counts_from_when_it_settled(self) -> None:
        assert after(a_healthy_three(), Memory()).etcd.serving_since == NOW
        assert after(a_healthy_three()).etcd.serving_since == LONG_AGO
        assert after(a_healthy_three(), membership=TIMEOUT).etcd.serving_since is None


class TestLivesThatNothingExplains:
    @staticmethod
    def after(example: Example, **seen: Any) -> Memory:
        return remember(example.memory, replace(example.o, **seen), example.policy)

    def test_another_short_life_is_one_more_of_both(self) -> None:
        ended = a_broken_member(lives=3).remembering(etcd_running_since=NOW)
        assert (self.after(ended).etcd.quick_exits, self.after(ended).etcd.unexplained_exits) == (4, 4)

    def test_what_is_found_beside_the_data_explains_them_all(self) -> None:
        full = StartFailure(StartFailureKind.FULL, "the disk is full")
        memory = self.after(a_broken_member(lives=3), obstacle=full)
        assert (memory.etcd.quick_exits, memory.etcd.unexplained_exits) == (3, 0)

    def test_so_does_another_etcd(self) -> None:
        assert self.after(a_broken_member(lives=3), etcd_version="3.5.31").etcd.unexplained_exits == 0
        assert self.after(a_broken_member(lives=3), etcd_version=TIMEOUT).etcd.unexplained_exits == 3

    def test_an_etcd_that_lived_long_ended_the_row(self) -> None:
        lives = a_broken_member(lives=3).remembering(etcd_running_since=LONG_AGO)
        assert self.after(lives, process=EtcdRunning(1)).etcd.unexplained_exits == 0

    def test_a_start_that_was_refused_is_remembered_until_the_next(self) -> None:
        start = Decision(StartEtcd(Launch(A, peer(A), "existing", "", ())), "because")
        refused = remember_result(Memory(), start, Result(Outcome.REFUSED), NOW)
        assert refused.attempts.failed_at(StartEtcd) == NOW
        assert remember_result(refused, start, Result(Outcome.DONE), NOW).attempts.failed_at(StartEtcd) is None

    def test_when_a_replacement_was_asked_for(self) -> None:
        for outcome in Outcome:
            asked = remember_result(Memory(), Decision(AskToBeReplaced(), "because"), Result(outcome), NOW)
            assert asked.attempts.is_paused(AskToBeReplaced(), NOW)
