"""A severe hazard is a problem, and raises the alarm. A mild one is only a line of `status`."""

import pytest

from agent.cli.doctor import hazards as doctor
from agent.cli.status.screen import screen
from agent.model.aws.hazards import Hazard, found
from agent.model.aws.prerequisites import Prerequisites
from agent.model.bucket.handover import Phase
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.summary.alarm import alarming
from agent.summary.problem_kinds import LONGEST_VERDICT, Kind
from agent.summary.values import Health
from agent.telemetry.descriptions import hazards
from agent.telemetry.json_values import plain
from tests.kit.examples.cluster import NOW, A, C
from tests.kit.examples.hazards import HARMFUL, seen
from tests.summary.problems.handover_scenes import entry, scene_with

SEVERE = [settings for _, settings, _ in HARMFUL if found(settings)[0].severe]
MILD = [settings for _, settings, _ in HARMFUL if not found(settings)[0].severe]
JUDGED_BY_ELB = seen(health_checks=frozenset({"ELB"}))


def shown(scene, settings):
    status = {"summary": plain(scene.summary_with(settings)), "hazards": hazards(Prerequisites(settings=settings))}
    return "\n".join(line.text for line in screen(status))


def check_of(settings):
    return found(settings)[0].check


@pytest.mark.parametrize("settings", SEVERE, ids=check_of)
def test_a_severe_hazard_is_the_verdict_raises_the_alarm_and_has_doctors_fix(scene, settings):
    scene.aws.put(Hold("anna", "a milder warning", NOW))
    scene.summary()
    summary = scene.summary_with(settings)
    assert alarming(summary) == [summary.problems[0]]
    assert Kind.QUORUM_ENDANGERED.matches(summary.problems[0])
    assert summary.health is Health.HEALTHY
    assert len(summary.verdict) <= LONGEST_VERDICT

    (finding,) = doctor.check(settings)
    assert f"`{finding.fix}`" in summary.todo
    assert shown(scene, settings).count(found(settings)[0].fact) == 1


@pytest.mark.parametrize("settings", MILD, ids=check_of)
def test_a_mild_hazard_is_shown_and_raises_no_alarm(scene, settings):
    assert scene.summary_with(settings).problems == ()
    assert found(settings)[0].fact in shown(scene, settings)


def test_the_fix_says_whose_credentials_it_needs(scene):
    assert scene.summary_with(JUDGED_BY_ELB).todo.startswith("As an AWS administrator, ")
    refresh = next(settings for settings in SEVERE if check_of(settings) is Hazard.REFRESH)
    assert scene.summary_with(refresh).todo.startswith("As an operator, ")


def test_a_fix_that_terminates_an_instance_is_only_for_a_whole_cluster(scene):
    scene.loses(A)
    text = " ".join(shown(scene, seen(uncounted="it counts weights", weighted=(C,))).split())
    assert "If all wanted voters answer, and no instance is ending, as an operator, fix that" in text


def test_without_a_quorum_the_fix_is_shown_below_the_outage(scene):
    scene.loses(A)
    scene.loses(C)
    text = shown(scene, JUDGED_BY_ELB)
    assert text.startswith("No quorum")
    assert "Also: group etcd uses ELB health checks" in text
    assert "--health-check-type EC2" in text


def test_a_capacity_that_an_agent_alerts_is_one_problem(scene):
    scene.quiet_round(C, Decision(AlertOperator("count instances", Reason.UNCOUNTED_CAPACITY), "it counts vcpu"))
    summary = scene.summary_with(seen(uncounted="it counts vcpu"))
    assert [each.label for each in alarming(summary)] == [Kind.AGENT_ALERTS.label]


@pytest.mark.parametrize(("last", "counts"), [(None, True), (entry(Phase.HANDED_OVER), False)])
def test_a_hazard_counts_in_a_group_that_waits_but_not_once_it_has_handed_over(last, counts):
    scene = scene_with(last, (), (), **({} if last else {"head": None}))
    scene.summary()
    summary = scene.summary_with(JUDGED_BY_ELB)
    assert summary.stands_aside
    assert bool(alarming(summary)) is counts


def test_history_names_the_hazard(scene):
    began = scene.summary_with(JUDGED_BY_ELB).changes[-1]
    assert began.text == "problem began: a setting in AWS endangers the quorum (load-balancer-health-check)"
