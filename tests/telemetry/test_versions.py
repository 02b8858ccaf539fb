"""What `status` says about etcd's version."""

from dataclasses import replace
from typing import Any

from agent.telemetry.versions import version_notes
from tests.kit.examples import cluster as told
from tests.kit.examples.memories import memory_with
from tests.kit.examples.rounds import HEALTHY, POLICY, round_of
from tests.kit.screens import agent_lines


def notes(version: str, snapshot_by: str, extra: tuple[tuple[str, str], ...] = (), **status: Any) -> str:
    local = replace(told.status(told.A), version=version, **status)
    played = round_of(replace(HEALTHY, etcd_version=version, local=local))
    played = replace(played, memory=memory_with(manifest=told.manifest(etcd_version=snapshot_by)))
    found = version_notes(played, replace(POLICY, etcd_extra=extra))
    return "\n".join(agent_lines({"version_notes": found})).partition("etcd version")[2]


def test_a_good_version_has_no_notes() -> None:
    assert not notes("3.7.5", "3.6.18", storage_version="3.7.0")


def test_advice_and_flags_fit_the_installed_line() -> None:
    assert "install the newest etcd 3.6, at least 3.6.18" in notes("3.6.2", "3.6.2")
    assert "etcd 3.7 ignores experimental-memory-mlock" in notes(
        "3.7.5", "3.7.5", (("experimental-memory-mlock", "1"),)
    )


def test_a_lost_quorum_needs_the_newer_version_until_there_is_a_snapshot_for_the_older() -> None:
    needs = "a lost quorum needs etcd 3.7.5"
    assert needs not in notes("3.7.5", "3.6.11", storage_version="3.6.0", downgrade_to="3.6.0")
    assert needs in notes("3.6.18", "3.7.5", storage_version="3.6.0")
    assert not notes("3.6.18", "3.6.18", storage_version="3.6.0")


def test_the_note_on_a_newer_snapshot_is_shown_while_etcd_is_down() -> None:
    played = round_of(replace(HEALTHY, etcd_version="3.6.18", local=told.SILENT))
    played = replace(played, memory=memory_with(manifest=told.manifest(etcd_version="3.7.5")))
    assert "a lost quorum needs etcd 3.7.5" in version_notes(played, POLICY)[0]
