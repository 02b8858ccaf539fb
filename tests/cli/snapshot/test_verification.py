"""`snapshot verify` and `snapshot drill`: their text, their JSON and their exit codes."""

from typing import Any

import pytest

from agent.bucket.snapshot_download import InvalidSnapshot
from agent.cli.shared.progress import OnBytes
from agent.cli.snapshot.verification import restore_test, verify
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.commands import Options, advised, using
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.units import size
from tests.cli.snapshot.examples import (
    BAD,
    NEW,
    OLD,
    TORN,
    FakeSnapshotTask,
    a_bucket,
    filled,
    printed,
    with_garbage_at,
)
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import A, B, manifest, record

DAMAGED = "does not match its manifest"
DENIED = Refused("denied")
SILENT = Unavailable(UnknownReason.TIMEOUT, "S3 does not answer")
PAGE = Unavailable(UnknownReason.MALFORMED, "the answer has no ETag: is this S3?")


def test_verify_a_sound_snapshot(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert verify(aws.bucket, aws.store, "latest", mark=False, as_json=False) == 0
    assert aws.verified == [NEW]
    out, err = capsys.readouterr()
    assert out.startswith(f"valid   {NEW}  {size(manifest(NEW).size_bytes)}  sha256 {manifest(NEW).sha256}")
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
    assert list(aws.written()) == [NEW.bad_key]
    assert aws.bucket.why_bad(NEW) == f"{NEW} {DAMAGED}"
    assert "(marked)" in capsys.readouterr().out


def test_a_mark_has_none_of_the_operators_options(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    with using(Options(("--profile", "ann"))):
        aws.store.verify.side_effect = InvalidSnapshot("s3://acme/it", "its digest differs")
        assert verify(aws.bucket, aws.store, str(NEW), mark=True, as_json=False) == 1
    assert aws.bucket.why_bad(NEW) == "its digest differs"
    assert "snapshot list --profile ann" in capsys.readouterr().out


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


@pytest.mark.parametrize(("result", "code"), [("passed", 0), ("failed", 1), ("skipped", 1)])
def test_drill_prints_the_result(result: str, code: int, capsys: pytest.CaptureFixture[str]) -> None:
    task, word = FakeSnapshotTask(manifest(NEW)), RestoreTestRecord(NEW, A, RestoreTestResult(result), "compared", 2.5)
    assert restore_test(a_bucket(word), task, "latest", A, as_json=False) == code
    assert task.asked == [NEW]
    assert capsys.readouterr().out == f"{result}  {NEW}  in 2.5 s: compared\n"
    assert restore_test(a_bucket(word), task, str(NEW), A, as_json=True) == code
    assert printed(capsys)["result"] == result


def test_a_drills_record_has_none_of_the_operators_options() -> None:
    class Advising(FakeSnapshotTask):
        def restore_test(self, name: SnapshotName, on_bytes: OnBytes, watch: object) -> None:
            self.asked.append(advised("iam-policy"))

    task = Advising(manifest(NEW))
    bucket = a_bucket(RestoreTestRecord(NEW, A, RestoreTestResult.PASSED, "compared", 2.5))
    with using(Options(("--profile", "ann"))):
        restore_test(bucket, task, "latest", A, as_json=False)
    assert task.asked == ["`etcd-asg-agent iam-policy`"]


@pytest.mark.parametrize("found", [(), (RestoreTestRecord(NEW, B, RestoreTestResult.PASSED, "another's", 1.0),)])
def test_drill_fails_without_its_own_record(found: tuple[RestoreTestRecord, ...]) -> None:
    with pytest.raises(Unavailable, match="not in the bucket"):
        restore_test(a_bucket(*found), FakeSnapshotTask(manifest(NEW)), "latest", A, as_json=False)
