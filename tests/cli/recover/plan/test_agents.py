"""`recover` replaces a living cluster only if the agents would follow, and they do under a CORRUPT alarm."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.agents import advice_on_excluded, reachable_agents
from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.report import AgentCondition, Obstacle, RecoveryReport
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import EMPTY, Source
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from tests.kit.examples import cluster
from tests.kit.examples.cluster import SILENT, A, B, C, D, Example
from tests.kit.examples.points import POINT, living, seeing_too

ALARM = ("memberID:12 alarm:CORRUPT ",)
FOLLOWS = AgentCondition()
DOWN = AgentCondition(Obstacle("the agent does not run", "start it"))
CANNOT_START = replace(FOLLOWS, obstacle=Obstacle("TLS fails", "replace those files", fences=True))
AT = Source.of_point(POINT)


def with_agents(*agents: AgentCondition | Unknown, **changes: object) -> RecoveryReport:
    answers = {each: replace(cluster.status(each), **changes) for each in (A, B, C)}
    return replace(living(), answers=answers, agents=dict(zip((A, B, C), agents, strict=True)))


def refusal(report: RecoveryReport, source: Source = AT) -> str:
    found = plan_recovery(report, source, (), None)
    assert isinstance(found, Refusal), found
    return found.why


def warnings(report: RecoveryReport) -> str:
    found = plan_recovery(report, AT, (), None)
    assert not isinstance(found, Refusal), found
    return "\n".join(found.warnings)


@pytest.mark.parametrize("source", [AT, Source.of_snapshot(cluster.manifest()), EMPTY])
def test_a_corrupt_cluster_is_refused_if_most_agents_do_not_run(source: Source) -> None:
    why = refusal(with_agents(FOLLOWS, DOWN, DOWN, errors=ALARM), source)
    assert why.startswith(f"nothing was changed, because the agents might not stop the old cluster: on {B}, {C}, ")


@pytest.mark.parametrize("others", [FOLLOWS, SILENT], ids=["they follow", "they cannot be asked"])
def test_a_corrupt_alarm_is_no_obstacle(others: AgentCondition | Unknown) -> None:
    said = warnings(with_agents(FOLLOWS, others, others, errors=ALARM))
    assert "follow the record" not in said
    assert "from before the members' data diverged" in said


def test_agents_that_do_not_run_are_named() -> None:
    assert f"on {A}, {B}, the agent does not run (start it)" in refusal(with_agents(DOWN, DOWN, FOLLOWS))
    assert f"on {A}, the agent does not run (start it)" in warnings(with_agents(DOWN, FOLLOWS, FOLLOWS))
    assert "does not run" in refusal(seeing_too(with_agents(DOWN, DOWN, FOLLOWS), membership=SILENT), EMPTY)


@pytest.mark.parametrize("formed", [None, Unknown(UnknownReason.MALFORMED)])
def test_the_agents_count_also_if_the_cluster_id_is_not_recorded(formed: Unknown | None) -> None:
    assert "does not run" in refusal(seeing_too(with_agents(DOWN, DOWN, FOLLOWS), formed=formed), EMPTY)


def test_another_cluster_id_counts_only_if_a_later_generation_has_lost_its_record() -> None:
    report = with_agents(DOWN, DOWN, FOLLOWS, cluster_id=cluster.OTHER_CLUSTER)
    assert not isinstance(plan_recovery(report, EMPTY, (), None), Refusal)
    later = replace(report, listed=(cluster.a_snapshot(cluster.snapshot_name(generation=2)),))
    assert "does not run" in refusal(later, EMPTY)


def test_a_generation_that_could_not_start_is_refused() -> None:
    assert "might not start the next generation" in refusal(with_agents(DOWN, CANNOT_START, FOLLOWS))
    assert "might not start the next" in refusal(with_agents(FOLLOWS, FOLLOWS, FOLLOWS, version="3.5.2"))
    assert "might not start the next" in refusal(with_agents(SILENT, SILENT, SILENT, version="3.5.2"))


def test_a_cluster_without_a_leader_is_never_refused_for_its_agents() -> None:
    assert "does not run" in warnings(seeing_too(with_agents(DOWN, DOWN, DOWN, leader=None), membership=SILENT))


def test_agents_that_cannot_be_asked_only_give_a_warning() -> None:
    assert f"the agents of {B}, {C} cannot be asked" in warnings(with_agents(FOLLOWS, SILENT, SILENT))
    assert "cannot be asked" not in warnings(with_agents(FOLLOWS, FOLLOWS, FOLLOWS))


@pytest.mark.parametrize(("value", "holds"), [("true", True), ("adopt", False)])
def test_a_tag_that_holds_the_next_generation_is_named(value: str, holds: bool) -> None:
    fleet = living().fleet
    tagged = replace(fleet, groups=tuple(replace(each, hold=Hold("a tag", value)) for each in fleet.groups))
    assert ("once this tag is removed" in warnings(replace(living(), fleet=tagged))) is holds


NEXT = cluster.record(A, B, C, generation=2)
CORRUPT = cluster.a_healthy_three().seeing(local=replace(cluster.status(A), errors=ALARM))


@cluster.for_each(alarm=CORRUPT, version=cluster.a_healthy_three().seeing(etcd_version="3.5.2"))
def test_an_alert_on_corruption_does_not_keep_a_replaced_member_serving(example: Example) -> None:
    assert example.rule.startswith("corrupt")
    assert example.remembering(head=NEXT).seeing(head=NOT_ASKED).rule.startswith("corrupt")
    example = example.seeing(head=NEXT).remembering(head=NEXT, formed=None)
    assert example.rule == "fence-older-generation"
    example = example.seeing(disk=Disk(cluster.identity(A, Stage.FENCED), Data.PRESENT), head=NOT_ASKED)
    assert example.rule == "stop-fenced"
    assert example.seeing(process=EtcdStopped()).rule == "quarantine-fenced"


def test_a_removed_member_is_left_alone_under_the_alarm() -> None:
    assert CORRUPT.seeing(disk=Disk(cluster.identity(A, Stage.FENCED), Data.PRESENT)).rule == "corruption"


def with_a_standby(desired: int = 4) -> RecoveryReport:
    """The learner's zone comes first."""
    standby = replace(cluster.instance(D), zone="zone-0")
    fleet = cluster.fleet(*map(cluster.instance, (A, B, C)), standby, desired=desired)
    members = cluster.membership(*map(cluster.voter, (A, B, C)), cluster.learner(D))
    report = seeing_too(living(), fleet=fleet, membership=members)
    return replace(report, fleet=fleet, peer_urls={each: cluster.peer(each) for each in (A, B, C, D)})


@pytest.mark.parametrize("has_route", [True, False])
def test_the_living_voters_are_the_initial_members_and_not_the_standby(has_route: bool) -> None:
    report = with_a_standby()
    if not has_route:
        report = replace(seeing_too(report, membership=SILENT), answers={}, unreachable="no route")
    plan = plan_recovery(report, EMPTY, (), None)
    assert set(plan.initial_members) == {A, B, C}
    assert not any("both generations" in each for each in plan.warnings)


def test_a_new_quorum_that_leaves_the_old_one_is_a_warning() -> None:
    plan = plan_recovery(with_a_standby(desired=1), EMPTY, (), None)
    assert any(f"both generations may serve until the agents of {B}, {C} " in each for each in plan.warnings)


def test_only_an_excluded_instance_whose_agent_may_not_follow_must_be_stopped() -> None:
    report = with_agents(FOLLOWS, DOWN, SILENT)
    assert advice_on_excluded(report, (A,)) == ()
    assert advice_on_excluded(report, (A, B, C))[0].startswith(f"stop or terminate {B} and {C}: ")


def test_without_a_route_no_address_is_told_of_a_record() -> None:
    assert reachable_agents(living()) == [cluster.IPS[each] for each in (A, B, C)]
    assert reachable_agents(replace(living(), unreachable="no route")) == []
