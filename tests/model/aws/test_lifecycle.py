"""The phase of each lifecycle state in Auto Scaling's API."""

from dataclasses import replace

import pytest
from botocore.loaders import Loader

from agent.model.aws import lifecycle
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import A, instance


def test_the_table_has_every_state_of_the_api_and_no_other() -> None:
    shapes = Loader().load_service_model("autoscaling", "service-2")["shapes"]
    assert set(shapes["LifecycleState"]["enum"]) == set(lifecycle.PHASES)


@pytest.mark.parametrize(
    ("state", "leaves", "in_warm_pool"),
    [
        ("Pending:Wait", False, False),
        ("InService", False, False),
        ("Quarantined", False, False),
        ("Detaching", False, False),
        ("Detached", False, False),
        ("EnteringStandby", False, False),
        ("Standby", False, False),
        ("ReplacingRootVolume:Wait", False, False),
        ("RootVolumeReplaced", False, False),
        ("Terminating", True, False),
        ("Terminating:Wait", True, False),
        ("Terminating:Retained", True, False),
        ("Terminated", True, False),
        ("Warmed:Pending:Retained", True, True),
        ("Warmed:Stopped", True, True),
        ("Warmed:Terminating:Wait", True, True),
        ("Warmed:Terminating:Retained", True, True),
        ("Warmed:Terminated", True, True),
        ("Terminating:Soon", False, False),
    ],
)
def test_which_states_are_terminating_or_in_the_warm_pool(state: str, leaves: bool, in_warm_pool: bool) -> None:
    """The last state is invented: nothing follows from a state that AWS adds later."""
    assert (
        (lifecycle.phase_of(state) in lifecycle.TERMINATING_OR_IN_WARM_POOL),
        (lifecycle.phase_of(state) in lifecycle.IN_WARM_POOL),
    ) == (
        leaves,
        in_warm_pool,
    )
    found = instance(A, lifecycle=state)
    assert (found.terminating_or_in_warm_pool, found.in_warm_pool) == (leaves, in_warm_pool)


def test_a_missing_state_has_no_phase() -> None:
    assert lifecycle.phase_of(None) is None
    assert lifecycle.phase_of(NOT_ASKED) is None
    assert not replace(instance(A), lifecycle=None).terminating_or_in_warm_pool
    assert not replace(instance(A), lifecycle=None).in_warm_pool


def test_five_states_await_a_hook() -> None:
    waiting = {state: lifecycle.PHASES[state] for state in lifecycle.PHASES if lifecycle.awaits_a_hook(state)}
    assert waiting == {
        "Pending:Wait": lifecycle.LifecyclePhase.LAUNCHING,
        "Terminating:Wait": lifecycle.LifecyclePhase.TERMINATING,
        "ReplacingRootVolume:Wait": lifecycle.LifecyclePhase.REPLACING,
        "Warmed:Pending:Wait": lifecycle.LifecyclePhase.WARMED,
        "Warmed:Terminating:Wait": lifecycle.LifecyclePhase.WARMED_TERMINATING,
    }
    assert not lifecycle.awaits_a_hook(None)
    assert not lifecycle.awaits_a_hook("Unheard:Wait")
