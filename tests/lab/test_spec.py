"""The description of a lab."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from agent.lab.spec import LabSpec, Pace, shares


def test_a_spec_survives_json() -> None:
    spec = LabSpec(instances=5, settings={"timing": {"loop_interval": "1s"}}, pace=Pace(boot_s=2.5))
    assert LabSpec.from_json(spec.to_json()) == spec


@given(st.integers(0, 100), st.integers(1, 5))
def test_shares_are_even(total: int, parts: int) -> None:
    split = shares(total, parts)
    assert (sum(split), len(split)) == (total, parts)
    assert max(split) - min(split) <= 1
