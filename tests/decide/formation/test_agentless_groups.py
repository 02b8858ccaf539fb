"""A group with the cluster's tags and no agent: when its capacity does not count, and what it still blocks."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.formation.agentless_groups import agentless_groups_in, with_agentless_groups
from agent.decide.formation.first_generation import record_of
from agent.decide.recovery.loss import NotProven, judge_loss
from agent.model.aws.fleet import Fleet, Group, InstanceState
from agent.model.bucket.generation import Cause
from agent.model.decision.actions import CreateGeneration, Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import GenerationNumber
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, D, Example

WEB = Group("web", 14)


def beside(example: Example, group: Group = WEB, **changes: Any) -> Example:
    """Add one instance of `group` to the listing."""
    own = example.observed.fleet
    assert isinstance(own, Fleet)
    server = replace(cluster.instance(D), **{"id": "i-web", "group": group.name, **changes})
    seen = example.seeing(fleet=replace(own, instances=(*own.instances, server), groups=(*own.groups, group)))
    return replace(seen, observed=with_agentless_groups(*seen.values))


def wanted(example: Example) -> int:
    assert isinstance(example.observed.fleet, Fleet)
    return example.observed.fleet.desired_capacity


def after_the_grace(*reported: Any) -> Example:
    return cluster.before_the_first_generation(A, *reported).remembering(no_generation_since=cluster.LONG_AGO)


def noting(example: Example, *groups: str) -> Example:
    return example.seeing(
        head=replace(cluster.record(A, B, C), cause=Cause("first", {"groups_without_agent": list(groups)}))
    )


@pytest.mark.parametrize("group", [WEB, Group("web", 1, uncounted="it counts vCPUs")])
def test_the_first_cluster_forms_without_the_group_and_records_that(group: Group) -> None:
    action = beside(after_the_grace(), group).action_as(CreateGeneration)
    assert (list(action.record.founders), agentless_groups_in(action.record)) == ([A, B, C], ["web"])


def test_silent_instances_of_a_group_with_an_agent_are_waited_for() -> None:
    assert beside(after_the_grace(A)).action == Wait(Blocker.REPORTS)


@cluster.for_each(
    within_the_grace=beside(after_the_grace().remembering(no_generation_since=NOW)),
    new_instances=beside(after_the_grace(), launched_at=NOW),
    stopped_instances=beside(after_the_grace(), state=InstanceState.STOPPED),
    reported_long_ago=beside(after_the_grace().seeing(reports=(cluster.filed(D, age_seconds=9999),)), id=D),
    agent_with_another_bucket=beside(after_the_grace().seeing(agent_ports=frozenset({"i-web"}))),
    ports_unknown=beside(after_the_grace().seeing(agent_ports=cluster.THROTTLED)),
    may_form_its_own_cluster=beside(after_the_grace(), launched_at=NOW - timedelta(minutes=3)),
    reports_unknown=beside(after_the_grace().seeing(reports=cluster.THROTTLED)),
    majority_anyway=beside(after_the_grace(), Group("web", 2)),
    not_in_the_record=beside(cluster.a_healthy_three()),
)
def test_the_group_counts_unless_it_is_known_to_have_no_agent(example: Example) -> None:
    assert wanted(example) > 3


def test_all_count_again_once_a_noted_group_has_a_member() -> None:
    assert wanted(beside(noting(cluster.a_healthy_three(), "web"))) == 3
    assert wanted(beside(noting(cluster.a_healthy_three(), "web", "group"))) == 17


def test_the_proof_of_a_loss_still_waits_for_its_instances() -> None:
    lost = beside(noting(cluster.a_lost_three(), "web"))
    verdict = judge_loss(*lost.values)
    assert wanted(lost) == 3
    assert isinstance(verdict, NotProven)
    assert [each.who for each in verdict.blockers] == ["i-web"]


def test_the_next_generation_keeps_the_note() -> None:
    lost = noting(cluster.a_lost_three(), "web")
    assert agentless_groups_in(
        record_of(lost.observed, lost.policy, GenerationNumber(2), {}, Cause("operator", {}), None)
    ) == ["web"]


def test_a_fleet_of_one_group_is_left_as_it_is() -> None:
    example = after_the_grace(A)
    assert with_agentless_groups(*example.values) == example.observed


def test_of_two_groups_that_were_launched_together_the_first_by_name_forms_first() -> None:
    launched_at = NOW - timedelta(minutes=4)
    assert wanted(beside(after_the_grace(), Group("web", 3), launched_at=launched_at)) == 3
    assert wanted(beside(after_the_grace(), Group("app", 3), launched_at=launched_at)) == 6
