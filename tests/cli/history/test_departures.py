"""The line of a terminated instance has AWS's cause, and none of AWS's words. From values."""

import pytest

from agent.cli.history import departures
from agent.model.aws.departure import Departure, DepartureCause
from agent.model.change import Change, Event
from tests.kit.examples.cluster import NOW, A, B, C, D, record


@pytest.mark.parametrize(("is_to_standby", "did"), [(False, "began to terminate i-a"), (True, "put i-a in Standby")])
def test_a_line_has_what_the_group_did_and_why(is_to_standby: bool, did: str) -> None:
    (entry,) = departures.entries([Departure(A, NOW, DepartureCause.REQUEST, is_to_standby)], [record(A)], [])
    assert entry.text == f"Auto Scaling {did}: a user asked for that"


def test_no_two_causes_look_alike() -> None:
    assert len({departures.BECAUSE[cause] for cause in DepartureCause}) == len(DepartureCause)


def test_an_instance_that_the_history_never_names_gets_no_line() -> None:
    departed = [Departure(name, NOW, DepartureCause.REFRESH) for name in (A, B, C, D)]
    changes = [Change(NOW, "1f role", "", Event.IS_VOTER, B), Change(NOW, f"{C} etcd", "")]
    shown = departures.entries(departed, [record(A)], changes)
    assert [entry.subject for entry in shown] == [f"{name} departure" for name in (A, B, C)]
