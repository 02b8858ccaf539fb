"""`snapshot prune`: what it deletes, and what it keeps."""

from dataclasses import replace

import pytest

from agent.cli.snapshot.expiry import prune
from agent.cli.snapshot.listing import show_list
from agent.model.bucket.snapshot import SUFFIXES
from agent.model.faults import Refused
from agent.model.policy import Policy
from tests.cli.snapshot.examples import BAD, LISTED, NEW, OLD, OTHER, TORN, a_bucket, filled, printed
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import a_snapshot, manifest, next_record
from tests.kit.examples.points import LAST

POLICY = Policy(cluster="prod", keep_newest=1, keep_hourly=0, keep_daily=0)


def test_a_dry_run_shows_what_expires_and_why_the_rest_stays(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert prune(aws.bucket, POLICY, dry_run=True, as_json=False) == 0
    assert aws.changes == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split("  ")[0].strip() for line in lines[:-1]] == ["keep", "keep", "keep", "delete"]
    assert lines[0] == f"keep    {TORN}  there is no newer valid snapshot"
    assert lines[1] == f"keep    {NEW}  the newest valid snapshot of generation 1"
    assert lines[2] == f"keep    {BAD}  not valid, and kept for a day for inspection"
    assert lines[-1] == "1 would be deleted, 3 kept."


def test_prune_deletes_the_expired(capsys: pytest.CaptureFixture[str]) -> None:
    aws = filled()
    assert prune(aws.bucket, POLICY, dry_run=False, as_json=True) == 0
    assert aws.sim.snapshot_names() == [BAD, NEW, TORN]
    assert aws.changes == len(SUFFIXES)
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
    chunks.generations.side_effect = chunks.listed.side_effect = Refused("AccessDenied")
    assert show_list(a_bucket(), chunks=chunks, as_json=False) == 0
    assert "points in time for --at: unknown" in capsys.readouterr().out
    assert prune(a_bucket(), POLICY, chunks=chunks, dry_run=False, as_json=False) == 0
    assert "the log archive was not pruned: AccessDenied" in capsys.readouterr().err
