"""Snapshot names, manifests and restore test records. test_documents_strictness.py covers invalid fields."""

import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest

from agent.model.bucket import snapshot
from agent.model.etcd.members import Damaged, LogPosition
from agent.model.ids import GenerationNumber, InstanceId
from tests.kit.examples.cluster import A, data_report, manifest, rescue_of, snapshot_name
from tests.kit.examples.kept_volumes import files_of
from tests.kit.releases import Release

NAME = snapshot.SnapshotName(GenerationNumber(1), 123_456, datetime(2026, 11, 22, 7, tzinfo=UTC))
TEXT = "snapshots/000001/00000000000000123456-20261122T070000Z"
MANIFEST = replace(manifest(NAME), fingerprint=snapshot.Fingerprint(12, 0xFFFF_FFFF, 3))
RESCUE = rescue_of(data_report(A, position=LogPosition(7, 12, 10, pending_changes=True)))
IMPORTED = replace(manifest(NAME), cluster_id=None, member_id=None, members=())
RESTORE_TEST = snapshot.RestoreTestRecord(NAME, A, snapshot.RestoreTestResult.FAILED, "revision 3 instead of 4", 1.5)


class TestNames:
    def test_a_name_gives_the_keys_in_the_bucket(self) -> None:
        assert str(NAME) == TEXT
        assert (NAME.data_key, NAME.manifest_key, NAME.bad_key) == (f"{TEXT}.db.zst", f"{TEXT}.json", f"{TEXT}.bad")
        assert NAME.undone_key == f"{TEXT}.undone"
        assert snapshot.SnapshotName.parse(TEXT) == NAME

    def test_times_are_written_in_utc(self) -> None:
        local = replace(NAME, taken_at=NAME.taken_at.astimezone(timezone(timedelta(hours=5))))
        assert str(local) == TEXT

    @pytest.mark.parametrize(
        "text",
        [
            "",
            f"{TEXT}.json",
            f"other/{TEXT}",
            TEXT.replace("000001", "1"),
            TEXT.replace("20261122", "20261322"),
            TEXT.replace("Z", ""),
            "snapshots/000001/readme",
        ],
    )
    def test_other_keys_are_not_names(self, text: str) -> None:
        assert snapshot.SnapshotName.parse(text) is None

    def test_they_order_by_generation_first_and_then_by_revision(self) -> None:
        """An older generation may have a higher revision and a later time."""
        fenced = snapshot.SnapshotName(GenerationNumber(1), 999_999, NAME.taken_at + timedelta(days=1))
        restored = snapshot.SnapshotName(GenerationNumber(2), 5, NAME.taken_at)
        assert sorted([restored, fenced, NAME]) == [NAME, fenced, restored]
        assert sorted([str(each) for each in (restored, fenced, NAME)]) == [str(NAME), str(fenced), str(restored)]


class TestDocuments:
    @pytest.mark.parametrize(
        "document", [MANIFEST, RESCUE, IMPORTED, RESTORE_TEST], ids=["plain", "rescue", "import", "restore test"]
    )
    def test_round_trip(self, document: Any) -> None:
        assert type(document).from_json(document.to_json()) == document

    def test_each_instance_has_its_own_restore_test_key(self) -> None:
        assert RESTORE_TEST.key == "drills/000001/00000000000000123456-20261122T070000Z-i-a.json"
        assert replace(RESTORE_TEST, instance=InstanceId("i-b")).key != RESTORE_TEST.key


@pytest.mark.parametrize(
    ("changes", "usable"),
    [({}, True), ({"bad": True}, False), ({"committed": False}, False), ({"stored_bytes": None}, False)],
)
def test_usable_needs_data_a_manifest_and_no_bad_mark(changes: dict[str, Any], usable: bool) -> None:
    assert replace(snapshot.ListedSnapshot(NAME, 1.0, 100, committed=True), **changes).sound is usable


SCHEDULED = replace(MANIFEST, fingerprint=None, compact_revision=3)


@pytest.mark.parametrize(
    ("found", "has"),
    [(MANIFEST, [3, 123_456]), (SCHEDULED, [3, 123_456]), (replace(MANIFEST, fingerprint=None), [123_456])],
)
def test_a_history_reaches_back_to_the_compaction_if_that_is_known(found: snapshot.Manifest, has: list[int]) -> None:
    read = snapshot.Manifest.from_json(found.to_json())
    assert [each for each in (2, 3, 123_456) if read.has_revision(each)] == has


READ_BOTH = """
import sys
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord
Manifest.from_json(sys.argv[1])
RestoreTestRecord.from_json(sys.argv[2])
"""


def test_a_release_reads_a_scheduled_snapshot_and_its_restore_test(release: Release, tmp_path: Path) -> None:
    release.check_out(tmp_path, "agent")
    checked = replace(SCHEDULED, checked_sha256=SCHEDULED.sha256)
    documents = checked.to_json(), replace(RESTORE_TEST, compared_keys=False).to_json()
    subprocess.run([sys.executable, "-c", READ_BOTH, *documents], cwd=tmp_path, check=True)


def test_only_the_data_that_was_checked_counts_as_checked() -> None:
    checked = snapshot.Manifest.from_json(replace(manifest(), checked_sha256=manifest().sha256).to_json())
    assert checked.is_checked
    assert not replace(checked, sha256="0" * 64).is_checked
    assert not snapshot.Manifest.from_json(manifest().to_json()).is_checked


def test_a_rescue_is_only_of_the_same_members_files_with_the_same_last_entry() -> None:
    files = files_of(A)
    rescued = snapshot.Rescued(A, files.member_id, files.position)
    longer = replace(files, position=replace(files.position, last_index=files.position.last_index + 1))
    others = (longer, replace(files, member_id=files.member_id + 1), Damaged("a torn page"))
    assert rescued.is_in(files)
    assert not any(map(rescued.is_in, others))


@pytest.mark.parametrize(
    ("minutes_to_upload", "minutes"), [(0, 1), (300, 301), (-60, 1)], ids=["own", "copied", "ahead"]
)
def test_a_snapshot_is_as_old_as_its_data(minutes_to_upload: int, minutes: int) -> None:
    name = snapshot_name()
    stored_at = name.taken_at + timedelta(minutes=minutes_to_upload)
    assert snapshot.ListedSnapshot(name, 60, 1, committed=True, stored_at=stored_at).since_taken == timedelta(
        minutes=minutes
    )
