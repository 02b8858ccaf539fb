"""`snapshot list`, and the names and ages that it shows."""

from dataclasses import replace

import pytest

from agent.cli.shared.snapshot_names import latest, resolve_name
from agent.cli.snapshot.listing import show_list
from agent.model.aws.archived_objects import Archived
from agent.model.faults import Refused
from tests.archive.versioned_store import VersionedStore
from tests.cli.snapshot.examples import BAD, LISTED, NEW, OLD, OTHER, TORN, a_bucket, printed, with_garbage_at
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import A, B, a_snapshot, manifest, next_record, record, seed, snapshot_name


def test_the_list_is_newest_first_with_each_state(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(a_bucket(), as_json=False) == 0
    _, head, *rows = capsys.readouterr().out.splitlines()
    assert head.split() == ["name", "age", "size", "state", "note"]
    assert [row.split()[0] for row in rows] == [str(each) for each in (TORN, NEW, BAD, OLD)]
    assert "unfinished: it has no manifest" in rows[0]
    assert "recovery would use this" in rows[1]
    assert "bad: its sha256 is another" in rows[2]
    assert rows[3].split()[1:] == ["9", "min", "1", "byte", "valid"]


def test_a_copied_snapshot_is_as_old_as_its_data(capsys: pytest.CaptureFixture[str]) -> None:
    copied = replace(a_snapshot(snapshot_name(minutes_ago=300)), age_seconds=5)
    show_list(SimulatedAws(record(A, B), copied).bucket, as_json=False)
    assert capsys.readouterr().out.splitlines()[2].split()[1:3] == ["5", "h"]


def test_a_snapshot_of_a_newer_etcd_is_shown_with_its_version(capsys: pytest.CaptureFixture[str]) -> None:
    """No older one is marked for recovery, because the agents would not fall back to it."""
    future = a_bucket(manifest(NEW, etcd_version="3.7.0"))
    assert show_list(future, "3.5.30", as_json=False) == 0
    out = capsys.readouterr().out
    assert "valid: from etcd 3.7.0, which the installed 3.5.30 cannot read" in out
    assert "recovery would use this" not in out
    for installed in ("3.7.1", ""):
        assert show_list(future, installed, as_json=False) == 0
        assert "recovery would use this" in capsys.readouterr().out
    garbled = with_garbage_at(NEW.manifest_key).bucket
    assert show_list(garbled, "3.5.30", as_json=False) == 0


def test_an_archived_newest_is_named_with_the_command_that_restores_it(capsys: pytest.CaptureFixture[str]) -> None:
    moved = Archived("acme", f"etcd/prod/{NEW.data_key}", "GLACIER")
    found = a_bucket(a_snapshot(NEW, archived=(moved,)))
    assert show_list(found, as_json=False) == 0
    out = capsys.readouterr().out
    assert "valid: S3 has archived it (GLACIER)" in out
    assert "recovery would use this" not in out
    assert moved.restore_command in out.splitlines()[-1]
    assert show_list(found, as_json=True) == 0
    rows = {row["revision"]: row for row in printed(capsys)["snapshots"]}
    assert rows[800]["archived"][0]["restore_command"] == moved.restore_command
    assert rows[800]["state"] == "sound"
    assert rows[700]["archived"] == []


def test_the_list_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(a_bucket(a_snapshot(OTHER, stored_bytes=None)), as_json=True) == 0
    found = printed(capsys)
    assert found["head"] == 1
    rows = {row["revision"]: row for row in found["snapshots"]}
    assert [row["state"] for row in found["snapshots"]] == ["unfinished", "unfinished", "sound", "bad", "sound"]
    assert [revision for revision, row in rows.items() if row["recovery_would_use"]] == [800]
    assert rows[750]["why"] == "its sha256 is another"
    assert (rows[9999]["stored_bytes"], rows[9999]["why"]) == (None, "it has no data")
    assert rows[800]["age_seconds"] == 240


def test_an_undone_snapshot_is_not_offered(capsys: pytest.CaptureFixture[str]) -> None:
    undone, chunks = snapshot_name(900, minutes_ago=120), VersionedStore(90, 99)
    before = (record(A, B), a_snapshot(undone), manifest(undone, raft_index=950))
    show_list(SimulatedAws(*before).bucket, chunks=chunks, as_json=True)
    assert printed(capsys)["points_in_time"]

    rolled_back = SimulatedAws(*before, a_snapshot(NEW), manifest(NEW, raft_index=850))
    rolled_back.put(a_snapshot(undone, bad=True, undone=True))
    show_list(rolled_back.bucket, chunks=chunks, as_json=True)
    found = printed(capsys)
    rows = [(row["revision"], row["state"], row["undone"]) for row in found["snapshots"]]
    assert (rows, found["points_in_time"]) == ([(800, "sound", False), (900, "bad", True)], [])


def test_the_source_snapshot_is_marked(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(a_bucket(next_record(manifest(OLD))), as_json=True) == 0
    assert [each["revision"] for each in printed(capsys)["snapshots"] if each["seed_of_head"]] == [700]


def test_an_empty_list(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(SimulatedAws().bucket, as_json=False) == 0
    assert capsys.readouterr().out == "There are no snapshots in the bucket.\n"
    assert show_list(SimulatedAws().bucket, as_json=True) == 0
    assert printed(capsys) == {"head": None, "snapshots": [], "points_in_time": None}


def test_a_bad_mark_without_a_reason(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(SimulatedAws(record(A, B), *LISTED).bucket, as_json=False) == 0
    assert "bad: no reason given" in capsys.readouterr().out


def test_what_latest_means() -> None:
    listed = a_bucket(a_snapshot(OTHER)).snapshots()
    assert latest(replace(record(A, generation=3), seed=seed(manifest(NEW))), listed) == NEW, "generation 2 was undone"
    assert latest(record(A), listed) is None, "generation 2 has lost its record, or is another cluster's"
    with pytest.raises(Refused, match=f"{OTHER}. Name that snapshot, or {NEW}"):
        resolve_name("latest", record(A), listed)
    assert latest(None, listed) == OTHER
    assert latest(record(A), ()) is None


@pytest.mark.parametrize("text", [str(NEW), NEW.data_key, NEW.manifest_key, str(NEW).removeprefix("snapshots/")])
def test_a_snapshot_is_named_by_any_of_its_keys(text: str) -> None:
    assert resolve_name(text, record(A), LISTED) == NEW


@pytest.mark.parametrize(
    ("text", "said"),
    [("nonsense", "is not a snapshot name"), (str(OTHER), "there is no snapshots/000002"), ("latest", "no valid")],
)
def test_an_unknown_name_is_refused(text: str, said: str) -> None:
    with pytest.raises(Refused, match=said):
        resolve_name(text, record(A), ())
