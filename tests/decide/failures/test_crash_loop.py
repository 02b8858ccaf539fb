"""An etcd that keeps crashing: its member rejoins while the others have a quorum, or the operator is alerted."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.failures.crash_loop import EXITS_BEFORE_ALERT, RECENT_QUARANTINE
from agent.decide.polling.conditions import keeps_failing
from agent.decide.shared.hooks import COMPLETE_EVERY
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import (
    Action,
    AlertOperator,
    AskToBeReplaced,
    CompleteHook,
    Decision,
    Outcome,
    Quarantine,
    ReloadEtcd,
    RemoveMember,
    Result,
    StampIdentity,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Answers
from agent.model.etcd.members import Damaged
from agent.model.host.disk import (
    BROKEN_SUFFIX,
    SIGTERM,
    Data,
    Disk,
    EtcdRunning,
    EtcdStopped,
    Stage,
    StartFailure,
    StartFailureKind,
)
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import remember_result
from agent.model.memory.local_etcd import LEARNER_EXITS, LocalEtcdMemory
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_broken_member,
    a_fenced_member,
    a_healthy_three,
    a_learner,
    a_new_instance,
    a_stopped_member,
    answers,
    identity,
    learner,
    membership,
    reclaimed,
    record,
    status,
    voter,
)

ASK_AGAIN = timedelta(minutes=10)
REMOVE_B = RemoveMember(MEMBERS[B])
MET_V2 = EtcdStopped(2, "illegal v2store content: detected disallowed custom content in v2store for stage")
FAILS = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")


def quarantined_before(example: Example, minutes_ago: float = 59) -> Example:
    """The member on this instance was last replaced `minutes_ago`."""
    disk = example.observed.disk
    assert isinstance(disk, Disk)
    return example.seeing(disk=replace(disk, broken_at=(NOW - timedelta(minutes=minutes_ago),)))


def replaceable(example: Example) -> Example:
    return example.with_policy(replace_unhealthy=True)


class TestRejoining:
    def test_a_member_with_damaged_data_removes_itself_after_two_crashes(self) -> None:
        assert a_broken_member(lives=1).action != REMOVE_B
        assert a_broken_member(lives=2).action == REMOVE_B
        assert a_broken_member(lives=2).rule == "remove-own-broken"

    def test_etcds_own_report_of_damage_is_evidence(self) -> None:
        said = EtcdStopped(2, "panic: freepages: failed to get all reachable pages (page 7: multiple references)")
        assert a_broken_member(damaged=False).seeing(process=said).action == REMOVE_B

    def test_a_rolled_back_disk_is_recognized_by_etcds_panic(self) -> None:
        panic = EtcdStopped(2, "tocommit(52) is out of range [lastIndex(9)]. Was the raft log corrupted?")
        example = a_broken_member(damaged=False).seeing(process=panic)
        assert example.action == REMOVE_B
        for unproven in (
            example.seeing(process=EtcdStopped(2, "panic: runtime error: index out of range")),
            example.seeing(answers=answers(A, silent=(B, C))),
            example.seeing(answers=answers(A, B, C)),
            example.seeing(obstacle=TIMEOUT),
        ):
            assert unproven.decided.action != REMOVE_B
            assert unproven.checks_against(REMOVE_B)

    def test_refused_flags_alert_instead(self) -> None:
        example = a_broken_member(lives=EXITS_BEFORE_ALERT, damaged=False).seeing(
            obstacle=StartFailure(StartFailureKind.FLAGS, "10MB")
        )
        assert isinstance(example.action, AlertOperator)
        assert example.decided.because == "10MB"

    def test_the_removed_member_is_fenced_and_quarantined_as_broken(self) -> None:
        removed = a_broken_member().seeing(membership=membership(voter(A), voter(C)), answers=answers(A, C))
        stamp = removed.action_as(StampIdentity)
        assert stamp.identity.stage is Stage.FENCED
        quarantine = removed.seeing(disk=Disk(stamp.identity, Data.PRESENT)).action_as(Quarantine)
        assert quarantine.why.endswith(f"-{BROKEN_SUFFIX}")
        assert a_fenced_member().action == Quarantine("generation-1-fenced"), "not broken"

    @pytest.mark.parametrize(
        "change",
        [
            {"membership": TIMEOUT},
            {"answers": answers(A, silent=(B, C))},
            {"answers": answers(A, B, C)},
            {"membership": replace(membership(voter(A), voter(B), voter(C)), cluster_id=OTHER_CLUSTER)},
            {"membership": membership(voter(B))},
            {"membership": membership(voter(A), voter(B)), "answers": answers(silent=(A, B))},
            {"obstacle": TIMEOUT},
            {"obstacle": FAILS},
            {"disk": Disk(replace(identity(B), member_id=None), Data.PRESENT)},
        ],
        ids=[
            "no-quorum-answers",
            "too-few-of-the-others",
            "its-member-answers",
            "another-cluster",
            "only-member",
            "one-of-two",
            "start-failure-unknown",
            "start-failure",
            "member-id-unknown",
        ],
    )
    def test_the_member_is_not_removed(self, change: dict[str, Any]) -> None:
        assert a_broken_member().seeing(**change).decided.action != REMOVE_B
        assert a_broken_member(lives=EXITS_BEFORE_ALERT).seeing(**change).decided.action != REMOVE_B

    def test_data_without_a_member_id_raises_an_alert(self) -> None:
        unnamed = Disk(replace(identity(B, Stage.STARTING), member_id=None, cluster_id=None), Data.PRESENT)
        alerting = a_broken_member().seeing(disk=unnamed)
        assert "identity.json" in alerting.action_as(AlertOperator).hint
        assert "checksum" in alerting.checked.because
        assert not isinstance(a_broken_member(lives=1).seeing(disk=unnamed).action, AlertOperator)
        due = alerting.remembering(etcd_exited_at=LONG_AGO)
        assert not isinstance(due.action, AlertOperator), "etcd is still restarted"
        assert not isinstance(alerting.seeing(membership=TIMEOUT).action, AlertOperator), "the data may be needed"

    def test_of_five_voters_three_others_must_answer(self) -> None:
        five = membership(*map(voter, (A, B, C, D)), replace(voter(D), id=MEMBERS[C] + 9))  # type: ignore[arg-type]
        assert a_broken_member().seeing(membership=five).action != REMOVE_B, "two of four"
        assert a_broken_member().seeing(membership=five, answers=answers(A, C, D)).action == REMOVE_B

    def test_a_broken_learner_removes_itself(self) -> None:
        example = a_broken_member().seeing(membership=membership(voter(A), voter(C), learner(B)))
        assert example.action == REMOVE_B

    def test_an_etcd_that_runs_is_left_alone(self) -> None:
        running = a_broken_member().seeing(process=EtcdRunning(1), local=status(B))
        assert running.decided.rule == "rest"

    def test_data_of_an_older_generation_is_fenced(self) -> None:
        newer = record(A, C, D, generation=2)
        assert a_broken_member().seeing(head=newer).remembering(head=newer).rule == "fence-older-generation"
        unread = a_broken_member().seeing(head=TIMEOUT).remembering(head=newer)
        assert unread.decided.action != REMOVE_B

    def test_only_unexplained_crashes_count(self) -> None:
        fixed = a_broken_member(lives=EXITS_BEFORE_ALERT).remembering(unexplained_exits=1)
        assert fixed.rule in ("restart-in-place", "back-off")


class TestWithoutEvidence:
    @pytest.mark.parametrize(
        ("ended", "shown"),
        [
            (EtcdStopped(2, "panic: unknown entry"), "etcd said: panic: unknown entry"),
            (EtcdStopped(-9), "signal 9"),
            (EtcdStopped(2), "status 2"),
            (EtcdStopped(), "no message"),
        ],
    )
    def test_a_voter_keeps_its_data_and_the_last_words_are_shown(self, ended: EtcdStopped, shown: str) -> None:
        early, late = (
            a_broken_member(lives=n, damaged=False).seeing(process=ended) for n in (EXITS_BEFORE_ALERT - 1, 99)
        )
        assert early.action == Wait(Blocker.BACKOFF)
        assert replaceable(quarantined_before(late)).action_as(AlertOperator).reason is Reason.ETCD_CRASHES
        assert shown in early.checked.because
        assert shown in late.checked.because
        assert late.checks_against(REMOVE_B)
        assert late.remembering(etcd_exited_at=LONG_AGO).rule == "restart-in-place"

    def test_v2_data_is_named_at_once(self) -> None:
        example = a_broken_member(damaged=False).seeing(process=MET_V2)
        assert "#v2-data" in example.action_as(AlertOperator).hint
        assert "data of the v2 API" in example.checked.because


def a_crashing_learner(lives: int = LEARNER_EXITS) -> Example:
    listed = membership(voter(A), voter(C), learner(B))
    return a_broken_member(lives=lives, damaged=False).seeing(membership=listed, process=MET_V2)


def after_its_removal(seconds: float, folders: int = 1) -> Example:
    failed = a_crashing_learner().after_round().memory.etcd.failed_join
    assert failed is not None
    empty = Disk(None, Data.ABSENT, broken_at=(LONG_AGO,) * folders)
    return a_new_instance().seeing(disk=empty).remembering(failed_join=replace(failed, at=NOW - timedelta(0, seconds)))


class TestACrashingLearner:
    def test_it_is_removed_whatever_its_files_show(self) -> None:
        assert a_crashing_learner().action == REMOVE_B
        assert quarantined_before(a_crashing_learner()).action == REMOVE_B
        assert "disallowed" in a_crashing_learner().checked.because

    def test_it_stays_after_two_exits_or_for_a_cause_on_the_host(self) -> None:
        assert a_crashing_learner(LEARNER_EXITS - 1).action != REMOVE_B
        assert a_crashing_learner().seeing(obstacle=FAILS).action != REMOVE_B
        assert a_crashing_learner().seeing(obstacle=TIMEOUT).action != REMOVE_B

    def test_the_cause_is_named_until_the_next_try(self) -> None:
        assert after_its_removal(119).action_as(AlertOperator).reason is Reason.JOIN_FAILS
        assert "data of the v2 API" in after_its_removal(119).checked.because
        assert after_its_removal(120).rule == "join"
        assert after_its_removal(479, folders=3).rule == "name-failed-join"
        assert after_its_removal(480, folders=3).rule == "join"

    def test_the_failure_is_forgotten_with_another_etcd_or_generation(self) -> None:
        failed = a_crashing_learner().after_round()
        failed = failed.seeing(disk=Disk(None, Data.ABSENT))
        assert failed.after_round().memory.etcd.failed_join is not None
        assert failed.seeing(etcd_version="3.5.37").after_round().memory.etcd.failed_join is None
        assert failed.seeing(head=record(A, generation=2)).after_round().memory.etcd.failed_join is None

    def test_the_failure_outlasts_the_quarantine_until_etcd_runs(self) -> None:
        crash = after_its_removal(10).memory.etcd.failed_join
        failed = after_its_removal(10).after_round().remembering(failed_join=crash)
        assert failed.after_round().action_as(AlertOperator).reason is Reason.JOIN_FAILS
        assert failed.seeing(process=a_learner().observed.process).after_round().memory.etcd.failed_join is None

    def test_exits_after_a_removal_are_no_failed_join(self) -> None:
        assert a_crashing_learner().seeing(process=EtcdStopped(0)).after_round().memory.etcd.failed_join is None

    def test_a_voters_crashes_are_no_failed_join(self) -> None:
        assert a_broken_member(lives=EXITS_BEFORE_ALERT).after_round().memory.etcd.failed_join is None


def stopped_by(action: Action) -> Example:
    """The learner has crashed three times, has then run, and was stopped by its agent. systemd shows no status."""
    example = a_crashing_learner().remembering(running_since=NOW).seeing(process=EtcdStopped())
    return replace(example, memory=remember_result(example.memory, Decision(action, ""), Result(Outcome.DONE), NOW))


class TestARepairEndsTheCount:
    @pytest.mark.parametrize(
        "stop", [StopEtcd(StopReason.PUBLISH), StopEtcd(StopReason.RESTART), ReloadEtcd()], ids=str
    )
    def test_a_stop_by_the_agent_is_followed_by_a_start(self, stop: Action) -> None:
        example = stopped_by(stop).after_round()
        assert example.rule == "restart-in-place"
        assert example.memory.etcd.failed_join is None

    def test_fenced_data_is_still_known_to_be_broken(self) -> None:
        assert stopped_by(StopEtcd(StopReason.FENCED)).memory.etcd.quick_exits == LEARNER_EXITS

    def test_a_stop_by_an_operator_is_no_crash(self) -> None:
        example = a_crashing_learner().seeing(process=EtcdStopped(-SIGTERM)).after_round()
        assert example.action != REMOVE_B
        assert example.memory.etcd.failed_join is None

    def test_exits_without_data_do_not_count_against_the_data(self) -> None:
        crashed = a_crashing_learner().observed
        empty = replace(crashed, disk=replace(crashed.disk, data=Data.EMPTY))
        known = LocalEtcdMemory(version=crashed.etcd_version)
        for _ in range(5):
            known = replace(known, running_since=NOW).after(empty)
        assert known.unexplained_exits == 5
        started = replace(known, running_since=NOW)
        assert started.after(replace(crashed, process=EtcdRunning(1))).quick_exits == 0
        assert started.after(crashed).unexplained_exits == 1

    def test_folders_from_before_etcd_last_served_do_not_lengthen_the_pause(self) -> None:
        served = LocalEtcdMemory(running_since=LONG_AGO).after(a_learner().observed)
        failed = after_its_removal(120, folders=3)
        assert failed.rule == "name-failed-join"
        known = replace(failed.memory.etcd, stable_at=served.stable_at)
        assert replace(failed, memory=replace(failed.memory, etcd=known)).rule == "join"


class TestOnceAnHour:
    def test_a_second_broken_member_within_an_hour_raises_an_alert(self) -> None:
        example = quarantined_before(a_broken_member())
        assert isinstance(example.action, AlertOperator)
        assert "last hour" in example.checked.because
        later = quarantined_before(a_broken_member(), minutes_ago=RECENT_QUARANTINE / timedelta(minutes=1) + 1)
        assert later.action == REMOVE_B

    def test_a_clock_that_was_set_back_delays_a_repair_by_two_hours_at_most(self) -> None:
        assert isinstance(quarantined_before(a_broken_member(), minutes_ago=-59).action, AlertOperator)
        assert quarantined_before(a_broken_member(), minutes_ago=-61).action == REMOVE_B

    def test_etcd_is_still_started_when_it_is_due(self) -> None:
        due = quarantined_before(a_broken_member()).remembering(etcd_exited_at=LONG_AGO)
        assert due.rule == "restart-in-place"


class TestReplacement:
    def test_a_new_instance_is_requested_only_if_configured(self) -> None:
        example = quarantined_before(a_broken_member())
        assert isinstance(example.action, AlertOperator)
        assert replaceable(example).action == AskToBeReplaced()

    def test_a_failing_disk_needs_a_new_instance(self) -> None:
        example = a_broken_member().seeing(obstacle=FAILS)
        assert isinstance(example.action, AlertOperator)
        assert replaceable(example).action == AskToBeReplaced()
        assert replaceable(example).remembering(quick_exits=0, etcd_refused=True).action == AskToBeReplaced()

    def test_the_request_is_repeated_after_a_while(self) -> None:
        example = replaceable(a_broken_member().seeing(obstacle=FAILS))
        asked = example.remembering(replacement_asked_at=NOW - ASK_AGAIN + timedelta(seconds=1))
        assert isinstance(asked.action, AlertOperator), "it alerts meanwhile"
        assert example.remembering(replacement_asked_at=NOW - ASK_AGAIN).action == AskToBeReplaced()

    @pytest.mark.parametrize("change", [{"membership": TIMEOUT}, {"answers": answers(A, silent=(B, C))}])
    def test_no_request_while_the_other_members_may_need_this_data(self, change: dict[str, Any]) -> None:
        for example in (quarantined_before(a_broken_member()), a_broken_member().seeing(obstacle=FAILS)):
            assert replaceable(example).seeing(**change).decided.action != AskToBeReplaced()

    def test_safety_checks(self) -> None:
        example = a_broken_member()
        assert example.checks_against(AskToBeReplaced()) == ()
        assert a_healthy_three(B).checks_against(AskToBeReplaced()), "it runs"
        assert example.seeing(answers=answers(A, silent=(B, C))).checks_against(AskToBeReplaced())
        assert example.seeing(membership=TIMEOUT).checks_against(AskToBeReplaced())
        assert example.seeing(disk=TIMEOUT).checks_against(AskToBeReplaced())


class TestStartFailures:
    @pytest.mark.parametrize("kind", StartFailureKind)
    def test_each_kind_raises_an_alert(self, kind: StartFailureKind) -> None:
        example = a_broken_member(lives=EXITS_BEFORE_ALERT).seeing(obstacle=StartFailure(kind, "what was found"))
        assert isinstance(example.action, AlertOperator)
        assert "what was found" in example.checked.because

    def test_an_etcd_older_than_all_other_members_raises_an_alert(self) -> None:
        newer = Answers({MEMBERS[each]: replace(status(each), version="3.6.1") for each in (A, C)})
        example = a_broken_member(lives=EXITS_BEFORE_ALERT).seeing(answers=newer)
        assert isinstance(example.action, AlertOperator)
        assert "3.6.1" in example.checked.because
        assert example.seeing(etcd_version="3.6.0").action == REMOVE_B
        assert example.seeing(etcd_version=TIMEOUT).action == REMOVE_B

    def test_a_cluster_with_mixed_versions_accepts_the_older_etcd(self) -> None:
        mixed = Answers({**answers(A, C).of, MEMBERS[A]: replace(status(A), version="3.6.1")})
        assert a_broken_member(lives=EXITS_BEFORE_ALERT).seeing(answers=mixed).action == REMOVE_B

    def test_etcd_is_still_restarted(self) -> None:
        example = a_broken_member(lives=EXITS_BEFORE_ALERT).seeing(obstacle=FAILS)
        assert example.remembering(etcd_exited_at=LONG_AGO).rule == "restart-in-place"

    def test_one_crash_raises_no_alert(self) -> None:
        full = StartFailure(StartFailureKind.FULL, "the disk is full")
        assert a_broken_member(lives=1).seeing(obstacle=full).remembering(etcd_exited_at=NOW).rule == "back-off"


class TestTerminating:
    @staticmethod
    def terminating(example: Example) -> Example:
        return example.seeing(lifecycle_target="Terminated").remembering(group_terminates_since=NOW)

    def test_a_broken_member_removes_itself_whatever_the_cause(self) -> None:
        assert self.terminating(a_broken_member(damaged=False)).action == REMOVE_B
        assert self.terminating(quarantined_before(a_broken_member())).action == REMOVE_B
        assert self.terminating(a_broken_member().seeing(obstacle=FAILS)).action == REMOVE_B
        assert self.terminating(a_broken_member().seeing(obstacle=TIMEOUT)).action == REMOVE_B

    def test_the_termination_must_be_read_in_this_round(self) -> None:
        for example in (a_broken_member(damaged=False), quarantined_before(a_broken_member())):
            unconfirmed = self.terminating(example).seeing(lifecycle_target=TIMEOUT)
            assert unconfirmed.decided.action != REMOVE_B

    def test_a_spot_notice_counts_as_termination(self) -> None:
        assert reclaimed(a_broken_member().seeing(obstacle=FAILS), left=100).action == REMOVE_B

    def test_the_member_stays_if_the_quorum_needs_it(self) -> None:
        needed = self.terminating(a_broken_member()).seeing(answers=answers(A, silent=(B, C)))
        assert needed.decided.action != REMOVE_B

    def test_a_disk_that_cannot_be_fenced_does_not_block_the_hook(self) -> None:
        gone = membership(voter(A), voter(C))
        example = self.terminating(a_broken_member().seeing(obstacle=FAILS)).seeing(
            membership=gone, answers=answers(A, C)
        )
        assert example.action == CompleteHook(Transition.TERMINATING)
        done = example.remembering(completed={Transition.TERMINATING: NOW})
        assert done.decided.action != CompleteHook(Transition.TERMINATING)
        again = example.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY})
        assert again.action == CompleteHook(Transition.TERMINATING), "the hook may not have been pending yet"
        elsewhere = example.seeing(membership=replace(gone, cluster_id=OTHER_CLUSTER))
        assert elsewhere.decided.action != CompleteHook(Transition.TERMINATING)
        assert elsewhere.checks_against(CompleteHook(Transition.TERMINATING))
        unknown = example.seeing(membership=TIMEOUT)
        assert unknown.checks_against(CompleteHook(Transition.TERMINATING))
        assert a_broken_member().seeing(obstacle=FAILS).decided.action != CompleteHook(Transition.TERMINATING)


class TestKeepsFailing:
    def test_after_a_second_crash(self) -> None:
        example = a_broken_member(lives=2)
        assert keeps_failing(example.observed, example.memory)
        assert not keeps_failing(a_broken_member(lives=1).observed, a_broken_member(lives=1).memory)
        assert not keeps_failing(example.seeing(process=EtcdRunning(1)).observed, example.memory)
        assert not keeps_failing(example.seeing(disk=Disk(None, Data.ABSENT)).observed, example.memory)
        assert not keeps_failing(example.seeing(process=Unknown(TIMEOUT.why)).observed, example.memory)

    def test_after_a_refused_start(self) -> None:
        example = a_stopped_member().remembering(etcd_refused=True)
        assert keeps_failing(example.observed, example.memory)


def test_damage_is_remembered_through_a_start_until_the_data_is_found_sound() -> None:
    down = replace(a_healthy_three().observed, process=EtcdStopped(2), local=NOT_ASKED)
    crashing = LocalEtcdMemory(quick_exits=2)
    assert "crc" in crashing.after(replace(down, process=EtcdStopped(1, "walpb: crc mismatch"))).damage
    torn = crashing.after(replace(down, pages=Damaged("page 7")))
    up = replace(down, process=EtcdRunning(1))
    assert torn.after(up).damage == "page 7"
    assert not torn.after(up).after(replace(up, now=up.now + timedelta(minutes=1))).damage
    assert not torn.after(replace(down, pages=None)).damage
