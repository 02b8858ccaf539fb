"""The source snapshot of a generation: how it is chosen, and whose manifest an agent reads."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.recovery.source import best_survivor, manifest_wanted
from agent.model.bucket.catalogue import best_snapshot, newest_snapshot, source_snapshot_of
from agent.model.bucket.generation import ReportedData
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import (
    NONCE,
    POSITION,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    a_snapshot,
    claim,
    data_report,
    identity,
    manifest,
    next_record,
    ready_to_restore,
    record,
    seed,
    snapshot_name,
)

PREPARED = identity(D, Stage.STARTING, generation=2)
NEWER = snapshot_name(900, generation=2, minutes_ago=1)


class TestWhichManifest:
    """The agent reads one manifest per round."""

    def wanted(self, **changes: Any) -> Any:
        example = ready_to_restore().seeing(snapshots=(a_snapshot(), a_snapshot(NEWER)), **changes)
        return manifest_wanted(next_record(), example.o)

    def test_the_sources_for_an_initial_member_that_will_restore(self) -> None:
        assert self.wanted() == snapshot_name()

    @pytest.mark.parametrize(
        "changes",
        [
            {"disk": Disk(PREPARED, Data.PRESENT)},
            {"disk": TIMEOUT},
            {"claim": None},
            {"claim": claim(D, NONCE)},
            {"disk": Disk(None, Data.ABSENT)},
        ],
        ids=["has data", "unread", "unclaimed", "spent", "lost"],
    )
    def test_otherwise_the_newest(self, changes: Any) -> None:
        assert self.wanted(**changes) == NEWER

    def test_none_without_a_listing(self) -> None:
        example = ready_to_restore().seeing(claim=None, snapshots=THROTTLED)
        assert manifest_wanted(next_record(), example.o) is None

    def test_a_source_outside_the_bucket_has_no_snapshot_name(self) -> None:
        foreign = replace(next_record(), seed=replace(seed(manifest()), manifest="elsewhere/backup.json"))
        assert source_snapshot_of(foreign) is None
        assert source_snapshot_of(record(A)) is None
        assert best_snapshot(foreign, (a_snapshot(),)) is None


def test_a_higher_revision_of_an_older_generation_does_not_win() -> None:
    source = snapshot_name(revision=820, generation=2)
    third = replace(next_record(manifest(source)), generation=GenerationNumber(3))
    higher = snapshot_name(revision=5000, generation=1)
    assert best_snapshot(third, (a_snapshot(higher), a_snapshot(source))) == source


def test_at_equal_revisions_the_last_upload_is_the_newest() -> None:
    """The name of the earlier one came from a clock that was ahead."""
    ahead, last = a_snapshot(snapshot_name(minutes_ago=-60), age_seconds=300), a_snapshot(age_seconds=2)
    assert ahead.name > last.name
    assert best_snapshot(record(A), (ahead, last)) == last.name
    assert newest_snapshot(record(A), (ahead, last)) == last


def test_without_usable_data_there_is_no_best_survivor() -> None:
    assert best_survivor(()) is None
    assert best_survivor([data_report(A, position=None), data_report(B, data=ReportedData.DAMAGED)]) is None


def test_a_log_that_lacks_committed_entries_is_not_chosen() -> None:
    """Raft rules this out, but the choice must not depend on that."""
    long = data_report(A, B, C)
    short = data_report(C, A, B, position=replace(POSITION, last_term=9, last_index=990))
    assert best_survivor([long, short]) == long


def test_the_history_that_an_operator_has_rejected_is_not_restored() -> None:
    undone = a_snapshot(snapshot_name(1000, minutes_ago=60), bad=True, undone=True)
    assert best_snapshot(next_record(manifest(undone.name)), (a_snapshot(snapshot_name(600)), undone)) is None
