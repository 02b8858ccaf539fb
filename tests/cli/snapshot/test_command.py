"""`snapshot list`, `verify`, `prune`, `take` and `drill`: their text, their JSON and their exit codes."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from agent.cli import main as cli
from agent.cli.shared.output import age
from agent.cli.shared.progress import OnBytes
from agent.cli.shared.snapshot_names import latest, resolve_name
from agent.cli.snapshot.creation import take
from agent.cli.snapshot.expiry import prune
from agent.cli.snapshot.listing import show_list
from agent.cli.snapshot.verification import restore_test, verify
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.snapshot import (
    Manifest,
    Origin,
    RestoreTestRecord,
    RestoreTestResult,
    SnapshotName,
)
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.policy import Policy
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import A, B, a_snapshot, manifest, next_record, record, seed, snapshot_name
from tests.kit.examples.points import LAST

OLD, NEW = snapshot_name(700, minutes_ago=9), snapshot_name(800, minutes_ago=4)
TORN, BAD, OTHER = snapshot_name(900, minutes_ago=1), snapshot_name(750), snapshot_name(9999, generation=2)
POLICY = Policy(cluster="prod", keep_newest=1, keep_hourly=0, keep_daily=0)
LISTED = (a_snapshot(OLD), a_snapshot(BAD, bad=True), a_snapshot(NEW), a_snapshot(TORN, committed=False))


def filled(*more: object) -> SimulatedAws:
    """Return a bucket with two sound snapshots, a bad one, and an unfinished upload."""
    aws = SimulatedAws(record(A, B), *LISTED, *more)
    aws.place(BAD.bad_key, "its sha256 is another", LISTED[1].age_seconds)
    return aws


def a_bucket(*more: object) -> Any:
    return filled(*more).bucket


def with_garbage_at(key: str) -> SimulatedAws:
    aws = filled()
    aws.place(key, "garbage")
    return aws


@dataclass
class FakeSnapshotTask:
    """A snapshot task that returns the given manifest."""

    manifest: Manifest
    asked: list[object] = field(default_factory=list)

    def take(self, generation: GenerationNumber, origin: Origin, rescued: None, on_bytes: OnBytes) -> Manifest:
        self.asked.append((generation, origin))
        on_bytes(1)
        return self.manifest

    def restore_test(self, name: SnapshotName, on_bytes: OnBytes) -> Manifest | None:
        self.asked.append(name)
        return self.manifest


def printed(capsys: pytest.CaptureFixture[str]) -> Any:
    return json.loads(capsys.readouterr().out)


# ---- list -----------------------------------------------------------------------------------------------------------


def test_the_list_is_newest_first_with_each_state(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_list(a_bucket(), as_json=False) == 0
    _, head, *rows = capsys.readouterr().out.splitlines()
    assert head.split() == ["name", "age", "size", "state", "note"]
    assert [row.split()[0] for row in rows] == [str(each) for each in (TORN, NEW, BAD, OLD)]
    assert "unfinished: it has no manifest" in rows[0]
    assert "recovery would use this" in rows[1]
    assert "bad: its sha256 is another" in rows[2]
    assert rows[3].split()[1:] == ["9", "min", "0.0", "MB", "sound"]


def test_a_snapshot_of_a_newer_etcd_is_shown_with_its_version(capsys: pytest.CaptureFixture[str]) -> None:
    """No older one is marked for recovery, because the agents would not fall back to it."""
    future = a_bucket(manifest(NEW, etcd_version="3.7.0"))
    assert show_list(future, "3.5.30", as_json=False) == 0
    out = capsys.readouterr().out
    assert "sound: from etcd 3.7.0, which the installed 3.5.30 cannot read" in out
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
    assert "sound: S3 has archived it (GLACIER)" in out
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
    [("nonsense", "is not a snapshot name"), (str(OTHER), "there is no snapshots/000002"), ("latest", "no sound")],
)
def test_an_unknown_name_is_refused(text: str, said: str) -> None:
    with pytest.raises(Refused, match=said):
        resolve_name(text, record(A), ())


@pytest.mark.parametrize(("seconds", "said"), [(0, "0 s"), (119, "119 s"), (120, "2 min"), (7200, "2 h"), (2e5, "2 d")])
def test_ages(seconds: float, said: str) -> None:
    assert age(seconds) == said


# ---- verify ---------------------------------------------------------------------------------------------------------

DAMAGED = "does not match its manifest"
DENIED = Refused("denied")
SILENT = Unavailable(UnknownReason.TIMEOUT, "S3 does not answer")
PAGE = Unavailable(UnknownReason.MALFORMED, "the answer has no ETag: is this S3?")


def test_verify_a_sound_snapshot(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert verify(aws.bucket, aws.store, "latest", mark=False, as_json=False) == 0
    assert aws.verified == [NEW]
    out, err = capsys.readouterr()
    assert out.startswith(f"sound   {NEW}  1.0 MB  sha256 {manifest(NEW).sha256}")
    assert err == "", "no progress bar without a terminal"


def test_verify_all_goes_newest_first(capsys: pytest.CaptureFixture[str]) -> None:
    aws = with_garbage_at(OLD.data_key)
    assert verify(aws.bucket, aws.store, None, mark=False, as_json=True) == 1
    assert aws.verified == [NEW, BAD, OLD]
    found = printed(capsys)["snapshots"]
    assert [each["state"] for each in found] == ["sound", "sound", "bad"]
    assert found[2]["why"] == f"{OLD} {DAMAGED}"
    assert aws.changes == 0, "only --mark writes a mark"


def test_verify_marks_a_bad_snapshot_on_request(capsys: pytest.CaptureFixture[str]) -> None:
    aws = with_garbage_at(NEW.data_key)
    assert verify(aws.bucket, aws.store, str(NEW), mark=True, as_json=False) == 1
    assert aws.written() == {NEW.bad_key: f"{NEW} {DAMAGED}"}
    assert "(marked)" in capsys.readouterr().out


@pytest.mark.parametrize("trouble", [DENIED, SILENT, PAGE], ids=["denied", "silent", "a proxy's page"])
def test_an_unreadable_snapshot_is_not_marked_bad(trouble: Any, capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    aws.store.verify.side_effect = trouble
    assert verify(aws.bucket, aws.store, "latest", mark=True, as_json=True) == 1
    assert printed(capsys)["snapshots"][0]["state"] == "unread"
    assert aws.changes == 0


def test_a_malformed_manifest_is_bad(capsys: pytest.CaptureFixture[str]) -> None:
    aws = with_garbage_at(NEW.manifest_key)
    with pytest.raises(Unavailable) as malformed:
        aws.bucket.manifest(NEW)
    assert verify(aws.bucket, aws.store, "latest", mark=False, as_json=False) == 1
    assert capsys.readouterr().out == f"bad     {NEW}  {malformed.value}\n"


def test_one_without_a_manifest_cannot_be_verified(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert verify(aws.bucket, aws.store, str(TORN), mark=True, as_json=False) == 1
    assert capsys.readouterr().out == f"unread  {TORN}  it has no manifest\n"


def test_nothing_to_verify(capsys: pytest.CaptureFixture[str]) -> None:
    aws = SimulatedAws(record(A))
    assert verify(aws.bucket, aws.store, None, mark=False, as_json=False) == 0
    assert "no snapshots" in capsys.readouterr().out


# ---- prune ----------------------------------------------------------------------------------------------------------


def test_a_dry_run_shows_what_expires_and_why_the_rest_stays(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert prune(aws.bucket, POLICY, dry_run=True, as_json=False) == 0
    assert aws.changes == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split("  ")[0].strip() for line in lines[:-1]] == ["keep", "keep", "keep", "delete"]
    assert lines[0] == f"keep    {TORN}  there is no newer sound snapshot"
    assert lines[1] == f"keep    {NEW}  the newest sound snapshot of generation 1"
    assert lines[2] == f"keep    {BAD}  not sound, and kept for a day for inspection"
    assert lines[-1] == "1 would be deleted, 3 kept."


def test_prune_deletes_the_expired(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert prune(aws.bucket, POLICY, dry_run=False, as_json=True) == 0
    assert (aws.sim.snapshot_names(), aws.changes) == ([BAD, NEW, TORN], 1)
    found = printed(capsys)
    assert found["expired"] == [str(OLD)]
    assert set(found["kept"]) == {str(TORN), str(NEW), str(BAD)}
    assert found["dry_run"] is False


def test_prune_writes_nothing_if_none_has_expired(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert prune(aws.bucket, replace(POLICY, keep_newest=9), dry_run=False, as_json=False) == 0
    assert aws.changes == 0
    assert capsys.readouterr().out.endswith("0 deleted, 4 kept.\n")


def test_prune_refuses_without_a_generation() -> None:
    with pytest.raises(Refused, match="no generation"):
        prune(SimulatedAws(*LISTED).bucket, POLICY, dry_run=False, as_json=False)


def test_prune_also_deletes_the_chunks_that_no_kept_snapshot_needs(capsys: pytest.CaptureFixture[str]) -> None:
    """Generation 1 has no snapshot left, and generation 2 no chunk."""
    aws = SimulatedAws(next_record(manifest(OLD)), a_snapshot(OTHER), *(replace(LAST, number=each) for each in (1, 2)))
    aws.sim.skip(3600)
    chunks = aws.chunks
    assert prune(aws.bucket, POLICY, chunks=chunks, dry_run=True, as_json=False) == 0
    assert (capsys.readouterr().out.splitlines()[-1], aws.changes) == (
        "2 chunks of the log archive would be deleted.",
        0,
    )
    assert prune(aws.bucket, POLICY, chunks=chunks, dry_run=False, as_json=True) == 0
    assert (printed(capsys)["expired_chunks"], chunks.generations()) == (2, [])
    chunks.delete.assert_called_once_with(1, [1, 2])


def test_credentials_that_cover_only_snapshots_still_list_and_prune(capsys: pytest.CaptureFixture[str]) -> None:
    chunks = SimulatedAws().chunks
    chunks.generations.side_effect = Refused("AccessDenied")
    assert show_list(a_bucket(), chunks=chunks, as_json=False) == 0
    assert "points in time for --at: unknown" in capsys.readouterr().out
    assert prune(a_bucket(), POLICY, chunks=chunks, dry_run=False, as_json=False) == 0
    assert "the log archive was not pruned: AccessDenied" in capsys.readouterr().err


# ---- take and drill -------------------------------------------------------------------------------------------------


def test_take_prints_the_manifest(capsys: pytest.CaptureFixture[str]) -> None:
    task = FakeSnapshotTask(manifest(NEW))
    assert take(task, GenerationNumber(1), 1, as_json=False) == 0
    assert task.asked == [(1, Origin.DEMAND)]
    out = capsys.readouterr().out
    for word in (str(NEW), "revision  800 of generation 1", "1.0 MB", "0.0 MB in the bucket", manifest(NEW).sha256):
        assert word in out
    assert take(task, GenerationNumber(1), 1, as_json=True) == 0
    assert Manifest.from_json(capsys.readouterr().out) == manifest(NEW)


@pytest.mark.parametrize(("result", "code"), [("passed", 0), ("failed", 1), ("skipped", 1)])
def test_drill_prints_the_result(result: str, code: int, capsys: pytest.CaptureFixture[str]) -> None:
    task, word = FakeSnapshotTask(manifest(NEW)), RestoreTestRecord(NEW, A, RestoreTestResult(result), "compared", 2.5)
    assert restore_test(a_bucket(word), task, "latest", A, as_json=False) == code
    assert task.asked == [NEW]
    assert capsys.readouterr().out == f"{result}  {NEW}  in 2.5 s: compared\n"
    assert restore_test(a_bucket(word), task, str(NEW), A, as_json=True) == code
    assert printed(capsys)["result"] == result


@pytest.mark.parametrize("found", [(), (RestoreTestRecord(NEW, B, RestoreTestResult.PASSED, "another's", 1.0),)])
def test_drill_fails_without_its_own_record(found: tuple[RestoreTestRecord, ...]) -> None:
    with pytest.raises(Unavailable, match="not in the bucket"):
        restore_test(a_bucket(*found), FakeSnapshotTask(manifest(NEW)), "latest", A, as_json=False)


# ---- the command line -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("verb", ["take", "list", "verify", "prune", "drill"])
def test_every_verb_has_help(verb: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as done:
        cli.main(["snapshot", verb, "--help"])
    assert done.value.code == 0
    out = capsys.readouterr().out
    assert "--json" in out
    assert "--config" in out


@pytest.mark.parametrize(
    "words", [["snapshot"], ["snapshot", "verify"], ["snapshot", "verify", "latest", "--all"], ["snapshot", "burn"]]
)
def test_a_wrong_command_line_is_2(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as done:
        cli.main(words)
    assert done.value.code == 2
    assert capsys.readouterr().out == ""
