"""The phases of a recovery, from values."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.cli.history import phases
from agent.model.bucket.generation import REWRITTEN, Cause, GenerationRecord, StoredAt
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, manifest, next_record, record


def second(number: float) -> datetime:
    return NOW + timedelta(seconds=number)


def recovered(kind: str = "quorum-lost", **changes: Any) -> GenerationRecord:
    """The agent of A has seen no leader at second 0, proven the loss at 30, and written the record at 42.5."""
    reports = {A: {"leaderless_since": second(0).isoformat()}, B: {"leaderless_since": second(-500).isoformat()}}
    evidence = {"reports": reports, "proven_at": second(30).isoformat(), **changes}
    cause = Cause(kind, {key: value for key, value in evidence.items() if value is not None})
    return replace(next_record(manifest()), created_by=A, created_at=second(42.5), cause=cause)


STORED = StoredAt(second(200), second(207))
"""S3's clock is ahead."""


def lengths(of: GenerationRecord, stored: StoredAt | None = STORED) -> dict[str, float | None]:
    return {each.name: each.seconds for each in phases.recovery_into(of, stored).phases}


def test_each_phase_is_measured_on_one_clock() -> None:
    assert [
        (each.name, each.began, each.seconds, each.clock) for each in phases.recovery_into(recovered(), STORED).phases
    ] == [
        ("detection", None, None, None),
        ("proof", second(0), 30, A),
        ("source", second(30), 12.5, A),
        ("restore", second(200), 7, "s3"),
    ]


def test_a_released_agent_does_not_say_when_it_proved_the_loss() -> None:
    assert lengths(recovered(proven_at=None)) == {"detection": None, "proof-and-source": 42.5, "restore": 7}


def test_the_time_before_an_operators_record_is_unknown() -> None:
    assert lengths(recovered("operator")) == {"operator": None, "restore": 7}


@pytest.mark.parametrize(
    "reports",
    [
        None,
        "another format",
        {B: {"leaderless_since": NOW.isoformat()}},
        {A: {"leaderless_since": None}},
        {A: {"leaderless_since": "2026-01-01T12:00:00"}},
        {A: {"leaderless_since": second(31).isoformat()}},
    ],
)
def test_only_the_writers_own_report_begins_the_proof(reports: object) -> None:
    assert lengths(recovered(reports=reports)) == {"detection": None, "proof": None, "source": 12.5, "restore": 7}


@pytest.mark.parametrize(
    ("stored", "began", "ending"),
    [
        (None, "?", "a quorum answered"),
        (StoredAt(None, second(207)), "?", "a quorum answered"),
        (StoredAt(second(86400), second(86401)), "?", "a quorum answered"),
        (StoredAt(second(200), second(199)), "2026-01-01 12:03:20 UTC", "a quorum answered"),
        (StoredAt(second(200), None), "2026-01-01 12:03:20 UTC", "no quorum is recorded"),
    ],
)
def test_the_restore_needs_both_original_time_stamps(stored: StoredAt | None, began: str, ending: str) -> None:
    row = phases.row(phases.recovery_into(recovered(), stored).phases[-1])
    assert (row[0], row[1], row[2].endswith(ending)) == (began, "?", True)


def test_a_proof_after_the_record_is_no_time() -> None:
    assert lengths(recovered(proven_at=second(99).isoformat())) == lengths(recovered(proven_at=None))


@pytest.mark.parametrize(("seconds", "shown"), [(0.9, "0.9 s"), (179.0, "179 s"), (3600.0, "60 min")])
def test_short_phases_are_shown_in_seconds(seconds: float, shown: str) -> None:
    assert phases.row(phases.Phase("proof", "", NOW, seconds))[1] == shown


def test_only_the_last_recoverys_own_record_counts() -> None:
    lost, by_hand, moved = recovered(), recovered("operator"), recovered("moved")
    assert phases.last_recovered([record(A), moved]) is None
    assert phases.last_recovered([TIMEOUT, lost, moved]) == lost
    assert phases.last_recovered([record(A), lost, by_hand]) == by_hand
    for later in (recovered(REWRITTEN), recovered(rewritten={}), TIMEOUT):
        assert phases.last_recovered([record(A), lost, later]) is None
