"""Which changes an agent copies to the bucket, and what that costs."""

from datetime import timedelta

import pytest

from agent.model.change import GENERATION, Change
from agent.summary.keeping import Pace, unsaved
from tests.kit.examples.cluster import NOW

UPLOADS_FOR_A_CENT = 2000
STEP = timedelta(seconds=10)


def ago(**time: float) -> Change:
    return Change(NOW - timedelta(**time), "leader", "moved")


def test_only_what_the_bucket_should_have_and_lacks_is_uploaded() -> None:
    saved, new, older = ago(seconds=9), ago(seconds=1), ago(days=29)
    unwanted = [ago(days=30), ago(hours=-1), Change(NOW, GENERATION, "its record has it")]
    assert unsaved([new, saved, new, older, *unwanted], {saved}, NOW) == (older, new)


def attempts_in_a_day(*, in_a_hurry: bool, fails: bool) -> int:
    pace, count = Pace(), 0
    for step in range(timedelta(days=1) // STEP):
        now = NOW + step * STEP
        if pace.allows(now, in_a_hurry=in_a_hurry):
            pace = pace.after_failure(now) if fails else pace.after_upload(now)
            count += 1
    return count


@pytest.mark.parametrize("fails", [False, True])
def test_a_day_of_endless_changes_costs_five_agents_less_than_a_cent(fails: bool) -> None:
    assert 144 < attempts_in_a_day(in_a_hurry=False, fails=fails) < 300 < UPLOADS_FOR_A_CENT / 5


def test_an_agent_that_keeps_stopping_is_bounded_too() -> None:
    assert attempts_in_a_day(in_a_hurry=True, fails=False) <= 550


def test_an_incident_is_uploaded_within_seconds_and_a_request_for_a_replacement_at_once() -> None:
    soon = NOW + timedelta(seconds=2)
    assert Pace((NOW,) * 29).allows(soon, in_a_hurry=False)
    assert not Pace((NOW,)).allows(NOW + timedelta(seconds=1), in_a_hurry=False)
    busy = Pace((NOW,) * 60)
    assert not busy.allows(soon, in_a_hurry=False)
    assert busy.allows(soon, in_a_hurry=True)
    assert Pace((NOW - timedelta(hours=6),) * 100).after_upload(NOW).allows(soon, in_a_hurry=False)
