"""The policy's defaults."""

from datetime import timedelta

from agent.model.policy import Policy


def test_the_default_wait_for_all_initial_members() -> None:
    assert Policy(cluster="prod").founding_grace == timedelta(minutes=2)
