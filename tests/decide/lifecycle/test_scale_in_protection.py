"""Voters are protected from scale-in only while the cluster cannot lose another one."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.lifecycle.scale_in_protection import SILENT_FOR, update_protection
from agent.decide.situation import Situation
from agent.decide.table import build_situation
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import Fleet
from agent.model.decision.actions import Decision, NoAction, Outcome, ProtectFromScaleIn, Result
from agent.model.etcd.cluster import Answers
from agent.model.ids import InstanceId
from agent.model.memory import groups_are_due, remember, remember_result
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_learner,
    answers,
    fleet,
    instance,
    membership,
    voter,
)
from tests.kit.examples.memories import memory_with

TRY_AGAIN = timedelta(minutes=1)
PROTECT, RELEASE = ProtectFromScaleIn(True), ProtectFromScaleIn(False)


def configured(example: Example, *, held: bool | None = False) -> Example:
    """Protection is configured, and `held` is this instance's current flag."""
    example = example.with_policy(protect_voters=True)
    return example.remembering(protected=held)


def degraded(seen_by: Any = B, desired: int = 3, silent_s: float = 60, **held: Any) -> Example:
    """C of the three voters is silent."""
    listed = fleet(instance(A), instance(B), instance(C), desired=desired)
    return (
        configured(a_healthy_three(seen_by), **held)
        .seeing(answers=answers(A, B, silent=(C,)))
        .remembering(silent_since={MEMBERS[C]: NOW - timedelta(seconds=silent_s)}, fleet=listed)
    )


def test_voters_are_protected_if_one_more_loss_would_cost_the_quorum() -> None:
    assert degraded(A).action == degraded(B).action == PROTECT, "each agent protects its own instance"
    assert degraded(held=True).action == NoAction()


def test_a_healthy_cluster_is_not_protected() -> None:
    assert configured(a_healthy_three(B)).action == NoAction()
    assert configured(a_healthy_three(B), held=True).action == RELEASE


def test_protection_must_be_configured() -> None:
    assert replace(degraded(), policy=a_healthy_three().policy).action == NoAction()


def test_a_short_silence_does_not_count() -> None:
    assert degraded(silent_s=SILENT_FOR.total_seconds() - 1).action == NoAction()
    assert degraded(silent_s=SILENT_FOR.total_seconds()).action == PROTECT


def test_a_missing_or_terminating_voter_counts() -> None:
    two = membership(voter(A), voter(B), via=B)
    missing = configured(a_healthy_three(B)).seeing(membership=two, answers=answers(A, B))
    assert missing.action == PROTECT
    listed = fleet(instance(A), instance(B), instance(C, lifecycle="Terminating:Wait"))
    assert configured(a_healthy_three(B)).remembering(fleet=listed).action == PROTECT


def test_a_scale_in_by_the_operator_is_not_blocked() -> None:
    """Two voters can never lose one, so protecting them would block every scale-in."""
    assert degraded(desired=1, held=True).action == RELEASE
    two = membership(voter(A), voter(B), via=B)
    for desired in (0, 1, 2):
        pair = fleet(instance(A), instance(B), desired=desired)
        whole = configured(a_healthy_three(B)).seeing(membership=two, answers=answers(A, B)).remembering(fleet=pair)
        assert whole.action == NoAction(), desired


def test_of_five_voters_one_may_be_silent() -> None:
    five = membership(*map(voter, (A, B, C, D, E)), via=B)
    listed = fleet(*map(instance, (A, B, C, D, E)), desired=5)
    example = degraded().seeing(membership=five, answers=answers(A, B, D, E, silent=(C,))).remembering(fleet=listed)
    assert example.action == NoAction()
    silent = dict.fromkeys((MEMBERS[C], MEMBERS[D]), NOW - timedelta(minutes=1))
    both = example.seeing(answers=answers(A, B, E, silent=(C, D))).remembering(silent_since=silent)
    assert both.action == PROTECT


@pytest.mark.parametrize(
    "change",
    [{"membership": TIMEOUT}, {"answers": Answers()}, {"answers": answers(A, B)}],
    ids=["no-quorum", "members-not-polled", "one-not-polled"],
)
def test_unknown_health_changes_nothing(change: dict[str, Any]) -> None:
    for held in (False, True):
        action = degraded(held=held).seeing(**change).decided.action
        assert not isinstance(action, ProtectFromScaleIn)


def test_an_unknown_or_launching_instance_changes_nothing() -> None:
    assert degraded(held=None).action == NoAction()
    assert degraded().remembering(fleet=None).action == NoAction()
    assert degraded().remembering(fleet=fleet(instance(A))).action == NoAction()
    launching = fleet(instance(A), instance(B, lifecycle="Pending:Wait"), instance(C))
    assert not isinstance(degraded().remembering(fleet=launching).decided.action, ProtectFromScaleIn)


def test_a_terminating_instance_is_not_protected() -> None:
    terminating = (
        degraded().seeing(lifecycle_target="Terminated").remembering(group_terminates_since=NOW - timedelta(seconds=1))
    )
    assert not isinstance(terminating.decided.action, ProtectFromScaleIn)


def test_learners_and_non_members_are_not_protected() -> None:
    listed = fleet(instance(A), instance(B), instance(D), desired=2)
    assert configured(a_learner()).seeing(fleet=listed).remembering(fleet=listed).action == NoAction()
    assert update_protection(situation(degraded().seeing(membership=membership(voter(A), voter(C))))) is None
    assert update_protection(situation(configured(a_learner()).remembering(fleet=listed_with(D)))) is None


def listed_with(name: InstanceId) -> Fleet:
    return fleet(instance(A), instance(B), instance(name))


def situation(example: Example) -> Situation:
    found = build_situation(example.observed, example.memory, example.policy)
    assert found is not None
    return found


def test_a_refused_call_is_retried_after_a_while() -> None:
    asked = Decision(PROTECT, "because")
    refused = remember_result(degraded().memory, asked, Result(Outcome.REFUSED), NOW)
    assert replace(degraded(), memory=refused).action == NoAction()
    assert replace(degraded(), memory=memory_with(refused, protection_tried_at=NOW - TRY_AGAIN)).action == PROTECT
    done = remember_result(degraded().memory, asked, Result(Outcome.DONE), NOW)
    assert replace(degraded(), memory=done).action == NoAction()
    assert done.lifecycle.protected


def test_the_listed_flag_is_remembered() -> None:
    protected = replace(instance(B), protected=True)
    read = degraded().seeing(fleet=fleet(instance(A), protected, instance(C)))
    assert remember(read.memory, read.observed, read.policy).lifecycle.protected is True


def test_the_desired_capacity_is_read_while_it_matters() -> None:
    def fleet_is_asked(example: Example) -> bool:
        before = NOW - timedelta(minutes=1)
        memory = memory_with(example.memory, asked_at={"fleet": before}, groups_read_at=before)
        return Reads.FLEET in facts_to_read(example.observed, memory, example.policy)

    assert fleet_is_asked(degraded())
    assert fleet_is_asked(configured(a_healthy_three(B), held=True))
    assert not fleet_is_asked(configured(a_healthy_three(B)))
    assert not fleet_is_asked(a_healthy_three(B))
    assert groups_are_due(degraded(held=True).memory, NOW, degraded().policy)
    assert not groups_are_due(degraded().memory, NOW, degraded().policy)


def test_the_flag_is_read_after_a_call_without_a_reply() -> None:
    """The cluster may be healthy by then, and no other rule would read it."""
    tried = remember_result(degraded().memory, Decision(PROTECT, "because"), Result(Outcome.MAYBE), NOW)
    whole = configured(a_healthy_three(B))
    later = replace(whole.observed, now=NOW + timedelta(minutes=1))
    memory = memory_with(tried, asked_at={"fleet": NOW}, fleet_read_at=NOW, silent_since={})
    assert Reads.FLEET in facts_to_read(later, memory, whole.policy)
    read = memory_with(memory, fleet_read_at=NOW + timedelta(seconds=1))
    assert Reads.FLEET not in facts_to_read(later, read, whole.policy), "the flag was read"


def test_the_rule_does_not_apply_without_a_quorum() -> None:
    assert update_protection(situation(degraded().seeing(membership=TIMEOUT))) is None
