"""Invariants of every decision, for any observation and any memory."""

import copy
from dataclasses import replace
from datetime import timedelta
from random import Random

import pytest
from hypothesis import HealthCheck, Phase, event, find, given, settings
from hypothesis import strategies as st

from agent.decide import RULES
from agent.decide.polling.pauses import pause_after
from agent.decide.shared.hold import HOLD
from agent.decide.shared.unmanaged import with_unmanaged_members
from agent.decide.table import LOCAL_STATE_UNKNOWN
from agent.loop.facts import facts_to_read
from agent.model.bucket.handover import Phase as HandoverPhase
from agent.model.decision import actions
from agent.model.etcd.cluster import Member
from agent.model.known import NOT_ASKED
from agent.model.memory import remember, remember_result
from tests.kit.examples.cluster import NOW, Example
from tests.kit.examples.handover import handover
from tests.properties.oracle import handover_is_respected, is_sound
from tests.properties.wild import FIELDS, POLICY, member, situations

MANY = settings(
    max_examples=400, deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large]
)
FOUND = settings(MANY, max_examples=3000, phases=(Phase.generate,), database=None)
SOME = settings(MANY, max_examples=100)
pytestmark = pytest.mark.timeout(300)  # generating examples is slow on a busy machine
NAMES = {rule.name for rule in RULES} | {LOCAL_STATE_UNKNOWN, HOLD}


@MANY
@given(situations())
def test_every_decision_is_sound_with_and_without_the_safety_checks(example: Example) -> None:
    checked = example.checked
    event(type(checked.action).__name__)
    assert checked.rule in NAMES
    assert checked.because.strip()
    is_sound(checked.action, example)
    is_sound(example.decided.action, example)  # no rule may rely on a safety check to reject its action


@pytest.mark.tier("night")
@MANY
@given(situations(), st.sampled_from(HandoverPhase), st.lists(member(), max_size=2))
def test_every_decision_respects_a_handover(example: Example, phase: HandoverPhase, unmanaged: list[Member]) -> None:
    choices = [unmanaged]
    if isinstance(
        change := example.decided.action, actions.RemoveMember | actions.PromoteMember
    ):  # chance seldom names this member
        choices.append([example.observed.membership.find(change.member)])
    for named in choices:
        entry = handover(phase, *([] if phase is HandoverPhase.TAKEN_OVER else named), generation=3)
        during = replace(
            example, observed=with_unmanaged_members(replace(example.observed, handover=entry), example.memory)
        )
        for action in (during.decided.action, during.checked.action):
            handover_is_respected(action, entry, during.observed)


@SOME
@given(situations())
def test_the_same_values_give_the_same_decision(example: Example) -> None:
    assert copy.deepcopy(example).checked == example.checked == example.checked


@SOME
@given(situations())
def test_an_agent_without_facts_waits(example: Example) -> None:
    blank = {name: NOT_ASKED for name in FIELDS if name not in ("me", "answers", "work", "shipping")}
    assert isinstance(example.seeing(**blank).action, actions.Wait)


@SOME
@given(situations())
def test_a_round_can_always_be_remembered_paced_and_followed_by_another(example: Example) -> None:
    observed = example.observed
    memory = remember(example.memory, observed, POLICY)
    decision = example.checked
    for outcome in actions.Outcome:
        after = remember_result(memory, decision, actions.Result(outcome), observed.now)
        assert (
            timedelta(0)
            <= pause_after(decision, actions.Result(outcome), observed, after, POLICY)
            <= timedelta(minutes=1)
        )
        facts_to_read(replace(observed, now=NOW + timedelta(seconds=7)), after, POLICY)


@pytest.mark.filterwarnings("ignore:Generating overly large repr")  # of the found example, which is never printed
@pytest.mark.parametrize(
    "action",
    [
        actions.AddLearner,
        actions.BeginTask,
        actions.AlertOperator,
        actions.CreateGeneration,
        actions.FileReport,
        actions.PromoteMember,
        actions.PutInPlace,
        actions.Quarantine,
        actions.RemoveMember,
        actions.NoAction,
        actions.StampIdentity,
        actions.StartEtcd,
        actions.StopEtcd,
        actions.UpdatePeerUrl,
        actions.Wait,
        actions.WriteClaim,
    ],
    ids=lambda action: action.__name__,
)
def test_the_random_examples_reach_this_action(action: type) -> None:
    """Otherwise the oracle's conditions for it would go untested. test_crossbred.py reaches rarer actions."""
    # The search is the same with every `--hypothesis-seed`, so that bad luck cannot fail it.
    find(situations(), lambda example: isinstance(example.action, action), settings=FOUND, random=Random(0))
