"""The ledger of attempts stays small, and says when an action may be tried again."""

from datetime import timedelta
from functools import reduce

import pytest

from agent.model.decision.actions import Action, Compact, HeartbeatHook, Outcome, PublishRecords, RegisterTarget
from agent.model.memory.attempts import Attempt, Attempts
from tests.kit.examples.cluster import NOW

DONE, REFUSED, MAYBE = Outcome.DONE, Outcome.REFUSED, Outcome.MAYBE
PUBLISH = PublishRecords(frozenset())


def ledger(*tried: tuple[Action, Outcome]) -> Attempts:
    return reduce(Attempts.after, (Attempt(action, outcome, NOW) for action, outcome in tried), Attempts())


def test_it_keeps_one_attempt_for_each_kind_and_outcome() -> None:
    attempts = ledger(*((Compact(revision), DONE) for revision in range(100)), (Compact(100), MAYBE))
    assert [each.action for each in attempts.entries] == [Compact(99), Compact(100)]
    assert attempts.compacted_revision == 99


@pytest.mark.parametrize(
    ("action", "outcomes", "seconds", "paused"),
    [
        (PUBLISH, [REFUSED], 59, True),
        (PUBLISH, [REFUSED], 60, False),
        (PUBLISH, [REFUSED, MAYBE], 0, True),
        (PUBLISH, [REFUSED, DONE], 0, False),
        (PUBLISH, [MAYBE], 0, False),
        (HeartbeatHook(), [MAYBE], 4, True),
        (HeartbeatHook(), [MAYBE], 5, False),
        (RegisterTarget("a"), [DONE], 59, True),
        (Compact(1), [REFUSED], 0, False),
    ],
)
def test_a_pause_follows_only_its_outcomes(action: Action, outcomes: list[Outcome], seconds: int, paused: bool) -> None:
    attempts = ledger(*((action, outcome) for outcome in outcomes))
    assert attempts.is_paused(action, NOW + timedelta(seconds=seconds)) is paused


def test_each_target_group_has_its_own_pause() -> None:
    attempts = ledger((RegisterTarget("a"), DONE), (RegisterTarget("b"), DONE))
    assert [attempts.is_paused(RegisterTarget(group), NOW) for group in "abc"] == [True, True, False]
