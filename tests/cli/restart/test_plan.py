"""The members that `restart` chooses, their order, and its refusals. tests/simulation/test_restart.py runs it."""

from dataclasses import replace

import pytest

from agent.cli.restart import plan
from agent.model.releases import upgrade_first
from agent.summary.values import ActiveHold, AgentState, EtcdState, Role, Row
from agent.summary.views import AgentAnswer, RestartView, SettingsFile, TlsView
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.summary.scene import Scene

SCENE = Scene()
HEALTHY = SCENE.summary()
AGENTS = {name: AgentAnswer(AgentState.RUNNING, each.view()) for name, each in SCENE.agents.items()}


def with_row(name, summary=HEALTHY, **changes):
    return replace(
        summary, members=tuple(replace(it, **changes) if it.instance == name else it for it in summary.members)
    )


def with_view(**changes):
    return {**AGENTS, C: replace(AGENTS[C], view=replace(AGENTS[C].view, **changes))}


def order(summary=HEALTHY, agents=AGENTS, wanted=()):
    return [each.instance for each in plan.choose(summary, agents, wanted)]


def test_learners_go_first_and_the_leader_last():
    assert order() == [B, C, A]
    learner = Row(D, Role.LEARNER, "d", etcd=EtcdState.ANSWERS)
    larger = replace(HEALTHY, members=(*HEALTHY.members, learner, Row("i-without-a-member", Role.NONE)))
    assert order(larger, {**AGENTS, D: AGENTS[C]}) == [D, B, C, A]


def test_only_the_named_members_and_their_agents_count():
    held = replace(HEALTHY, holds=(ActiveHold("a tag", "", instance=C),))
    assert order(held, with_view(restart=RestartView("")), [A, B, A]) == [B, A]
    assert order(with_row(C, unmanaged=True)) == [B, A]


def test_no_member_restarts_beside_an_older_agent():
    refusal = plan.NoRestart(upgrade_first([C]))
    assert plan.choose(HEALTHY, {**AGENTS, C: AgentAnswer(AgentState.OLDER)}, [B]) == refusal
    without_member = with_row(C, agent=AgentState.OLDER, role=Role.NONE, member=None)
    assert plan.choose(without_member, {A: AGENTS[A], B: AGENTS[B]}, [B]) == refusal


def test_a_learner_may_restart_beside_too_few_voters():
    small = with_row(C, role=Role.LEARNER)
    assert order(small, wanted=[C]) == [C]
    assert "with 2 voters" in plan.choose(small, AGENTS, [B, C]).why


def test_another_members_spot_notice_is_a_reason_to_refuse():
    assert plan.choose(HEALTHY, AGENTS, [B], [C]).why == "i-c has a spot interruption notice"


def test_a_full_database_is_no_reason_to_refuse():
    assert order(with_row(C, alarms=("NOSPACE",))) == [B, C, A]


def test_a_member_that_has_become_the_leader_goes_last():
    targets = plan.choose(HEALTHY, AGENTS, ())
    moved = with_row(B, with_row(A, role=Role.VOTER), role=Role.LEADER)
    assert [plan.next_of(left, moved).instance for left in (targets, targets[:1])] == [C, B]


def test_a_member_serves_once_it_has_caught_up():
    row = HEALTHY.members[0]
    assert [plan.serves(replace(row, behind=each), HEALTHY) for each in (999, 1000)] == [True, False]
    assert not plan.serves(row, replace(HEALTHY, no_quorum_since=NOW))


@pytest.mark.parametrize(
    ("summary", "why"),
    [
        (replace(HEALTHY, no_quorum_since=NOW), "the cluster does not serve"),
        (replace(HEALTHY, replaced=True), "the cluster does not serve"),
        (replace(HEALTHY, members=HEALTHY.members[:1]), "with 1 voter, clients are not served"),
        (with_row(C, role=Role.LEARNER), "with 2 voters, clients are not served"),
        (replace(HEALTHY, holds=None), "on hold is unknown"),
        (replace(HEALTHY, holds=(ActiveHold("ada", "ticket 1"),)), "the cluster is held by ada: ticket 1"),
        (replace(HEALTHY, holds=(ActiveHold("a tag", "", instance=C),)), "i-c is held by a tag"),
        (with_row(C, terminating=True, lifecycle="Terminating:Wait"), "i-c is leaving"),
        (with_row(C, etcd=EtcdState.SILENT), "i-c does not serve"),
        (with_row(C, etcd=EtcdState.SILENT, unmanaged=True), "i-c does not serve"),
        (with_row(C, stalled_since=NOW), "i-c is stalled"),
        (with_row(C, behind=1000), "i-c is catching up"),
        (with_row(C, alarms=("CORRUPT",)), "CORRUPT"),
        (replace(HEALTHY, members=tuple(replace(it, unmanaged=True) for it in HEALTHY.members)), "no member has an"),
    ],
)
def test_a_cluster_that_cannot_spare_a_member_is_refused(summary, why):
    assert why in plan.choose(summary, AGENTS, ()).why


@pytest.mark.parametrize(
    ("agents", "why"),
    [
        ({**AGENTS, C: AgentAnswer(AgentState.UNKNOWN)}, "i-c does not answer"),
        ({**AGENTS, C: AgentAnswer(AgentState.DOWN)}, "i-c is not running"),
        ({**AGENTS, C: AgentAnswer(AgentState.STARTING)}, "i-c is starting"),
        ({**AGENTS, C: replace(AGENTS[C], state=AgentState.STUCK)}, "i-c makes no progress"),
        (with_view(restart=RestartView("")), "i-c has not seen its etcd run"),
        (with_view(restart=RestartView("x", "it has expired")), "i-c might not start again: it has expired"),
        (with_view(tls=TlsView(reload_due=True)), "i-c is about to restart its etcd"),
    ],
)
def test_an_agent_that_would_not_restart_its_etcd_is_named_beforehand(agents, why):
    assert why in plan.choose(HEALTHY, agents, ()).why


def test_an_unknown_instance_is_refused_with_the_choices():
    assert "give one of i-a, i-b, i-c" in plan.choose(HEALTHY, AGENTS, [B, "i-x"]).why


def test_a_member_has_left_only_if_a_quorum_lists_the_others():
    (target,) = plan.choose(HEALTHY, AGENTS, [C])
    without = replace(HEALTHY, members=tuple(each for each in HEALTHY.members if each.instance != C))
    assert plan.has_left(target, without)
    assert not plan.has_left(target, HEALTHY)
    assert not plan.has_left(target, replace(without, no_quorum_since=NOW))
    assert not plan.has_left(target, replace(without, members=()))


@pytest.mark.parametrize(
    ("view", "given", "words"),
    [
        ({"restart": RestartView("p", applies=("election-timeout",))}, [], "It applies the changed election-timeout."),
        ({"restart": RestartView("p", applies=())}, ["log.level"], "no changed setting"),
        ({}, ["etcd.election_ms"], "etcd.election_ms counts only for this command"),
        ({"settings_file": SettingsFile(changed=("etcd.election_ms",))}, [], f"the agent on {C} has not loaded"),
        ({"settings_file": SettingsFile(fault="a typo")}, [], f"the agent on {C} has not loaded"),
    ],
)
def test_it_says_what_the_restart_changes_if_that_is_known(view, given, words):
    agents = with_view(**view)
    (said,) = plan.effects(plan.choose(HEALTHY, agents, [C]), agents, given)
    assert words in said
