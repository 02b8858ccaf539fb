"""How often agents call AWS after throttling, and in a large fleet."""

from dataclasses import replace
from datetime import timedelta
from itertools import pairwise
from typing import Any

import pytest

from agent.decide.polling.pauses import waiting_interval
from agent.decide.shared.large_fleet import REPORTS_SKIPPED, min_fleet_interval, queue_position
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import FileReport
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, D, Example


def pauses(*answers: object) -> list[int]:
    """Return the seconds between the reads of the fleet that get these answers, at one round per second."""
    example, left, asked = cluster.a_new_instance().remembering(asked_at={}), list(answers), []
    for second in range(300):
        example = example.seeing(now=NOW + timedelta(seconds=second), fleet=NOT_ASKED).remembering(unsettled_since=None)
        if left and Reads.FLEET in facts_to_read(*example.values):
            example = example.seeing(fleet=left.pop(0))
            asked.append(second)
        example = example.after_round()
    return [later - earlier for earlier, later in pairwise(asked)]


def test_each_throttle_doubles_the_pause_and_an_answer_ends_it() -> None:
    answer = cluster.a_new_instance().observed.fleet
    assert pauses(*[cluster.THROTTLED] * 5, answer, cluster.THROTTLED, answer) == [4, 8, 16, 30, 30, 2, 4]
    assert pauses(TIMEOUT, TIMEOUT, TIMEOUT) == [2, 2]


def behind(example: Example, count: int, **changes: Any) -> Example:
    """The fleet has 300 instances, of which `count` have a lower ID than this one."""
    names = (InstanceId(f"i-{'!' if n < count else 'z'}{n}") for n in range(299))
    others = (replace(cluster.instance(D), id=name, **changes) for name in names)
    return example.remembering(
        fleet=cluster.fleet(cluster.instance(example.observed.me.instance), *others, desired=300)
    )


def test_300_instances_that_wait_read_the_fleet_less_than_three_times_a_second() -> None:
    example = behind(cluster.a_new_instance(), 0)
    assert example.memory.ec2.fleet is not None
    agents = (
        example.seeing(me=replace(example.observed.me, instance=each.id)) for each in example.memory.ec2.fleet.instances
    )
    seconds = [min_fleet_interval(*each.values).total_seconds() for each in agents]
    assert (min(seconds), max(seconds)) == (2, 300)
    assert sum(1 / each for each in seconds) < 3


def test_an_instance_that_has_or_starts_a_member_does_not_queue() -> None:
    examples = (
        behind(each, 100) for each in (cluster.a_learner(), cluster.an_added_learner(), cluster.about_to_join())
    )
    assert [queue_position(each.observed, each.memory) for each in examples] == [0, 0, 100]


@pytest.mark.parametrize("changes", [{"group": "web"}, {"lifecycle": "Pending:Wait"}])
def test_each_group_and_lifecycle_state_has_its_own_queue(changes: dict[str, str]) -> None:
    example = behind(cluster.a_new_instance(), 100, **changes)
    assert queue_position(example.observed, example.memory) == 0


def test_stopped_instances_do_not_make_a_fleet_large() -> None:
    example = behind(cluster.a_new_instance(), 100, state=InstanceState.STOPPED)
    assert queue_position(example.observed, example.memory) is None


def test_an_agent_at_the_end_of_the_queue_only_reports() -> None:
    forming = cluster.before_the_first_generation(A).remembering(
        no_generation_since=NOW, asked_at={"fleet": NOW - timedelta(seconds=20)}
    )
    first, last = behind(forming, 0), behind(forming, 299)
    assert facts_to_read(*first.values) - facts_to_read(*last.values) == {Reads.FLEET, Reads.LISTENING}
    assert waiting_interval(*last.values) == last.policy.patient_interval
    assert isinstance(last.seeing(reports=REPORTS_SKIPPED).action, FileReport)
