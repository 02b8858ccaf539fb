"""The pause between two rounds. The tests of a rule have the pauses that only its decisions get."""

from datetime import timedelta

from agent.decide.polling.pauses import pause_after
from agent.model.decision.actions import Action, Decision, HeartbeatHook, NoAction, Outcome, Result, Wait
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import TakeSnapshot, TaskRunning
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, B, C, Example, a_healthy_three

LEADER = a_healthy_three()
FOLLOWER = a_healthy_three(seen_by=B)


def seconds_after(example: Example, action: Action, outcome: Outcome = Outcome.DONE) -> float:
    return pause_after(Decision(action, "it is so", "rule"), Result(outcome), *example.values).total_seconds()


def test_only_the_leaders_agent_shortens_its_idle_pause_while_a_member_is_silent() -> None:
    silent = {MEMBERS[C]: NOW - timedelta(seconds=50)}
    assert seconds_after(LEADER, NoAction()) == 3
    assert seconds_after(LEADER.remembering(silent_since=silent), NoAction()) == 1
    assert seconds_after(FOLLOWER.remembering(silent_since=silent), NoAction()) == 3


def test_an_agent_that_s3_does_not_answer_pauses_for_a_second() -> None:
    assert seconds_after(FOLLOWER.remembering(head_unread=TIMEOUT), NoAction()) == 1


def test_the_wait_for_a_task_grows_with_its_duration() -> None:
    running = TaskRunning(TakeSnapshot(GenerationNumber(1)), NOW - timedelta(seconds=100), 0)
    assert seconds_after(LEADER.seeing(work=running), Wait(Blocker.RESCUE)) == 2


def test_a_lost_heartbeat_leaves_rounds_for_other_actions() -> None:
    leaving = LEADER.remembering(unsettled_since=NOW - timedelta(hours=1))
    assert seconds_after(leaving, Wait(Blocker.TERMINATING)) == 5
    assert seconds_after(leaving, HeartbeatHook(), Outcome.MAYBE) == 0.25
