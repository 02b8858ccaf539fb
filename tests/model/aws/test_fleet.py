"""Which instances of a fleet count, and its desired capacity."""

from dataclasses import replace

import pytest

from agent.model.aws.fleet import Fleet, Group, InstanceState, why_uncounted
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import A, B, C, D, fleet, instance


def test_stopped_instances_are_live_but_not_up() -> None:
    listed = fleet(
        instance(A),
        instance(B, InstanceState.STOPPED),
        instance(C, InstanceState.TERMINATED),
        instance(D, lifecycle="Warmed:Running"),
    )
    assert [each.id for each in listed.up] == [A]
    assert [each.id for each in listed.live] == [A, B]
    assert listed.find(C) == instance(C, InstanceState.TERMINATED)
    assert listed.find("i-unlisted") is None


def test_the_capacity_of_all_groups_counts() -> None:
    assert replace(fleet(), groups=(Group("a", 1), Group("b", 2))).desired_capacity == 3


def test_a_capacity_in_other_units_is_not_counted() -> None:
    assert why_uncounted("", ["", "1"]) is why_uncounted("units", []) is None
    assert "counts vcpu, not instances" in str(why_uncounted("vcpu", []))
    assert "counts weights, not instances (WeightedCapacity 2, 4)" in str(why_uncounted("units", ["4", "1", "2"]))


@pytest.mark.parametrize("names", [("i-b", "i-a"), ("i-a", "i-a")])
def test_instances_are_unique_and_in_order(names: tuple[str, str]) -> None:
    with pytest.raises(AssertionError):
        Fleet(tuple(replace(instance(A), id=InstanceId(name)) for name in names), ())
