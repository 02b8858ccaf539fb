"""What `status` says about etcd's version."""

from dataclasses import replace
from typing import Any

from agent.telemetry.versions import version_notes
from tests.kit.examples import cluster as told
from tests.kit.examples.rounds import HEALTHY, POLICY, round_of
from tests.kit.screens import agent_lines


def notes(version: str, extra: tuple[tuple[str, str], ...] = (), **status: Any) -> str:
    local = replace(told.status(told.A), version=version, **status)
    played = round_of(replace(HEALTHY, etcd_version=version, local=local))
    found = version_notes(played, replace(POLICY, etcd_extra=extra))
    return "\n".join(agent_lines({"version_notes": found})).partition("etcd version")[2]


def test_a_good_version_has_no_notes() -> None:
    assert not notes("3.7.5", storage_version="3.7.0")


def test_advice_and_flags_fit_the_installed_line() -> None:
    assert "install the newest etcd 3.6, at least 3.6.18" in notes("3.6.2")
    assert "etcd 3.7 ignores experimental-memory-mlock" in notes("3.7.5", (("experimental-memory-mlock", "1"),))
