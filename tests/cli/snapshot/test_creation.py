"""What `snapshot take` prints."""

import pytest

from agent.cli.snapshot.creation import take
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.ids import GenerationNumber
from tests.cli.snapshot.examples import NEW, FakeSnapshotTask
from tests.kit.examples.cluster import manifest


def test_take_prints_the_manifest(capsys: pytest.CaptureFixture[str]) -> None:
    task = FakeSnapshotTask(manifest(NEW))
    assert take(task, GenerationNumber(1), 1, as_json=False) == 0
    assert task.asked == [(1, Origin.DEMAND)]
    out = capsys.readouterr().out
    for word in (str(NEW), "revision  800 of generation 1", "976 KiB", "9 KiB in the bucket", manifest(NEW).sha256):
        assert word in out
    assert take(task, GenerationNumber(1), 1, as_json=True) == 0
    assert Manifest.from_json(capsys.readouterr().out) == manifest(NEW)
