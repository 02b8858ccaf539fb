"""Heartbeats keep a lifecycle hook waiting while this instance is still terminating or launching."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.lifecycle.heartbeat import HEARTBEAT_EVERY
from agent.decide.lifecycle.launch import LAUNCH_TIMEOUT
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import CompleteHook, HeartbeatHook, Wait
from agent.model.decision.reasons import Blocker
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, B, Example
from tests.kit.examples.lifecycle import at_the_hook, one_terminating, terminating

SECOND = timedelta(seconds=1)
WAIT = Wait(Blocker.TERMINATING)
COMPLETE_LAUNCH = CompleteHook(Transition.LAUNCHING)
JUST_COMPLETED = {Transition.TERMINATING: NOW}


@pytest.mark.parametrize(("ago", "beat"), [(0.9, False), (1, True)])
def test_the_first_heartbeat_comes_after_a_second(ago: float, beat: bool) -> None:
    """A previous agent process may have died just before a heartbeat was due."""
    just_started = terminating(one_terminating(B), ago).remembering(heartbeat_at=None)
    assert (just_started.action == HeartbeatHook()) is beat
    of_another_time = terminating(one_terminating(B), ago).remembering(heartbeat_at=cluster.LONG_AGO)
    assert (of_another_time.action == HeartbeatHook()) is beat


@pytest.mark.parametrize(("ago", "beat"), [(14, False), (15, True)])
def test_heartbeats_repeat_every_15_seconds(ago: float, beat: bool) -> None:
    again = terminating(one_terminating(B), 100).remembering(heartbeat_at=NOW - timedelta(seconds=ago))
    assert (again.action == HeartbeatHook()) is beat


@pytest.mark.parametrize(("ago", "beat"), [(4, False), (5, True)])
def test_a_failed_heartbeat_is_retried_after_5_seconds(ago: float, beat: bool) -> None:
    late = terminating(one_terminating(B), 100).remembering(heartbeat_at=cluster.A_MINUTE_AGO)
    again = late.remembering(heartbeat_tried_at=NOW - timedelta(seconds=ago))
    assert (again.action == HeartbeatHook()) is beat


def test_no_heartbeat_follows_the_completion() -> None:
    assert terminating(cluster.a_new_instance(), 100).remembering(completed=JUST_COMPLETED).action == WAIT
    assert timedelta(seconds=30) > HEARTBEAT_EVERY, "Auto Scaling's shortest timeout"


class TestLaunchHeartbeats:
    """The hook is kept pending while a replacement instance would get no further."""

    KEPT = HeartbeatHook(Transition.LAUNCHING)

    @staticmethod
    def launching(example: Example) -> Example:
        return at_the_hook(example).remembering(launching_since=NOW)

    def test_while_its_member_catches_up(self) -> None:
        learning = self.launching(cluster.a_learner())
        assert learning.action == self.KEPT
        assert learning.remembering(heartbeat_at=NOW).action != self.KEPT
        assert learning.remembering(heartbeat_at=NOW - HEARTBEAT_EVERY).action == self.KEPT

    def test_while_no_quorum_answers(self) -> None:
        unanswered = self.launching(cluster.a_new_instance()).seeing(membership=TIMEOUT)
        assert unanswered.remembering(unsettled_since=None).action == self.KEPT
        assert unanswered.remembering(unsettled_since=NOW - LAUNCH_TIMEOUT + SECOND).action == self.KEPT
        assert unanswered.remembering(unsettled_since=NOW - LAUNCH_TIMEOUT).action != self.KEPT, (
            "it may be cut off alone"
        )

    def test_while_the_hold_is_unknown(self) -> None:
        assert self.launching(cluster.a_new_instance()).remembering(hold=TIMEOUT).action == self.KEPT

    def test_none_if_the_hook_can_be_completed(self) -> None:
        assert self.launching(cluster.a_healthy_three(seen_by=B)).action == COMPLETE_LAUNCH

    @pytest.mark.parametrize(("unexplained", "up_s", "is_kept"), [(0, 30, True), (0, 29, False), (1, 30, False)])
    def test_again_once_etcd_outlives_a_cause_that_was_found(self, unexplained: int, up_s: int, is_kept: bool) -> None:
        loading = self.launching(cluster.a_learner()).seeing(local=TIMEOUT)
        since = NOW - timedelta(seconds=up_s)
        etcd = replace(loading.memory.etcd, quick_exits=4, unexplained_exits=unexplained, running_since=since)
        assert (replace(loading, memory=replace(loading.memory, etcd=etcd)).action == self.KEPT) is is_kept

    def test_none_if_another_instance_may_do_better(self) -> None:
        assert self.launching(cluster.a_new_instance()).action != self.KEPT
        assert self.launching(cluster.a_learner()).remembering(quick_exits=1).action != self.KEPT
        hangs = self.launching(cluster.a_learner()).remembering(launching_since=NOW - LAUNCH_TIMEOUT)
        assert hangs.action != self.KEPT, "it never catches up"
