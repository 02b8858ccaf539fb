"""Whether clients should use this member, as `/readyz` reports it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.clients.readiness import why_not_ready
from tests.decide.examples import LONG_AGO, TIMEOUT, A, B, C, a_healthy_three, a_learner, membership, status, voter

MEMBERS_OF_A = membership(voter(A), voter(B), voter(C))


def reason(**changes: Any) -> str | None:
    example = a_healthy_three().seeing(membership=MEMBERS_OF_A)
    remembered = {key: changes.pop(key) for key in ("group_terminates_since",) if key in changes}
    example = example.seeing(**changes).remembering(**remembered)
    return why_not_ready(example.o, example.memory, example.policy)


def test_a_voter_that_served_in_this_round_is_ready() -> None:
    assert reason() is None


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"local": TIMEOUT}, "status is"),
        ({"membership": TIMEOUT}, "no quorum answered"),
        ({"membership": membership(voter(A), voter(B), via=B)}, "not through the local etcd"),
        ({"membership": membership(voter(B), voter(C))}, "not a voter in the current member list"),
        ({"local": replace(status(A), errors=("memberID:12 alarm:CORRUPT",))}, "may be wrong"),
        ({"group_terminates_since": LONG_AGO}, "is terminating"),
    ],
)
def test_otherwise_the_reason_is_given(changes: dict[str, Any], why: str) -> None:
    assert why in str(reason(**changes))


def test_a_learner_is_not_ready() -> None:
    example = a_learner()
    assert "a learner" in str(why_not_ready(example.o, example.memory, example.policy))
