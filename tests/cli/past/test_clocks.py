"""A time is compared with S3's times. In the cases, a backup is its own time and S3's, in seconds after that time."""

from contextlib import suppress
from datetime import timedelta
from types import SimpleNamespace

import pytest

from agent.cli.past.clocks import of_backups
from agent.cli.past.states import choose, stored
from agent.model.bucket.log_archive import AtTime, Chunk
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.faults import Refused
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import NOW
from tests.kit.examples.log_archive import header
from tests.simulation.simulator.fakes.fake_archive import StoredChunk

AGO = 3600
POINT = AtTime(NOW - timedelta(seconds=AGO))
SLOW, FAST = ("240 s after", "was slow"), ("200 s before", "was fast")

CASES = {
    "right": ([(-400, -400), (-1, 0), (9, 8)], ()),
    "slow": ([(-400, -400), (-250, -10), (-236, 4), (-1, 239), (9, 249)], (*SLOW, "revision 20 by")),
    "slow, and then corrected": ([(-400, -400), (-236, 4), (60, 60)], (*SLOW, "revision 10 by")),
    "slow from the start": ([(-240, 0), (-100, 140)], SLOW),
    "fast": ([(-400, -400), (150, -50), (190, -10), (204, 4)], (*FAST, "revision 30 by")),
    "fast from the start": ([(150, -50), (204, 4)], (*FAST, "revision 10 by")),
    "late uploads that change nothing": ([(-400, -100), (9, 300)], ()),
    "a restored version": ([(-400, -400), (-9, 240), (9, 9)], ()),
    "a copy": ([(-400, 240), (-9, 241), (9, 241)], ()),
}
EACH_CASE = pytest.mark.parametrize(("times", "words"), CASES.values(), ids=CASES)


def after(seconds):
    return POINT.time + timedelta(seconds=seconds)


def clients_with(snapshots=(), chunks=(), ahead=0):
    """The backups of each kind have the revisions 10, 20 and so on."""
    aws = SimulatedAws()
    for number, (at, stored_at) in enumerate(snapshots, 1):
        aws.put(ListedSnapshot(SnapshotName(1, 10 * number, after(at)), AGO - stored_at, 1, committed=True))
    for number, (at, stored_at) in enumerate(chunks, 1):
        chunk = Chunk(header(number=number, revision=10 * number, at=after(at)), ())
        aws.sim.archive.of(1)[number] = StoredChunk(chunk, after(stored_at))
    clock = SimpleNamespace(wall=lambda: NOW + timedelta(seconds=ahead))
    return SimpleNamespace(bucket=aws.bucket, chunks=aws.chunks, clock=clock)


def check(said, words):
    assert [each for each in words if each not in said] == []
    assert ("clock" in said) == bool(words)


@EACH_CASE
def test_a_snapshots_time(times, words, capsys):
    with suppress(Refused):
        stored(clients_with(snapshots=times), POINT)
    check(capsys.readouterr().err, words)


@EACH_CASE
def test_a_chunks_time(times, words):
    check("".join(clock.text for clock in of_backups(POINT, clients_with(chunks=times).chunks, (), 1)), words)


def test_a_snapshot_does_not_stand_in_silently_for_the_chunks_of_a_fast_clock(capsys):
    assert choose(clients_with(snapshots=[(-400, -400)], chunks=[(150, -50)]), POINT).lacks
    check(capsys.readouterr().err, FAST)


def test_this_machines_clock(capsys):
    stored(clients_with(snapshots=[(-400, -400)], ahead=200), POINT)
    assert "this machine's clock is 200 s ahead of S3's" in capsys.readouterr().err
    with pytest.raises(Refused, match=r"in the future.*this machine's clock is 240 s behind S3's"):
        stored(clients_with(ahead=-240), AtTime(NOW))
