"""The description of a lab."""

from hypothesis import given
from hypothesis import strategies as st

from lab.spec import LabSpec, Pace, shares


def test_a_spec_survives_json() -> None:
    spec = LabSpec(instances=5, settings={"timing": {"loop_interval": "1s"}}, pace=Pace(boot_s=2.5))
    assert LabSpec.from_json(spec.to_json()) == spec


def test_the_settings_can_rename_the_cluster() -> None:
    assert LabSpec().name_in_settings == "lab"
    assert LabSpec(settings={"cluster": {"name": "staging"}}).name_in_settings == "staging"


@given(st.integers(0, 100), st.integers(1, 5))
def test_shares_are_even(total: int, parts: int) -> None:
    split = shares(total, parts)
    assert (sum(split), len(split)) == (total, parts)
    assert max(split) - min(split) <= 1
