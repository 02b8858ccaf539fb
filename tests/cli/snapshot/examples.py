"""A bucket with snapshots in each state, for the verbs of `snapshot`."""

import json
from dataclasses import dataclass, field
from typing import Any

import pytest

from agent.cli.shared.progress import OnBytes
from agent.model.bucket.snapshot import Manifest, Origin, SnapshotName
from agent.model.documents import dump
from agent.model.ids import GenerationNumber
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import A, B, a_snapshot, record, snapshot_name

OLD, NEW = snapshot_name(700, minutes_ago=9), snapshot_name(800, minutes_ago=4)
TORN, BAD, OTHER = snapshot_name(900, minutes_ago=1), snapshot_name(750), snapshot_name(9999, generation=2)
LISTED = (a_snapshot(OLD), a_snapshot(BAD, bad=True), a_snapshot(NEW), a_snapshot(TORN, committed=False))


def filled(*more: object) -> SimulatedAws:
    """Return a bucket with two sound snapshots, a bad one, and an unfinished upload."""
    aws = SimulatedAws(record(A, B), *LISTED, *more)
    aws.place(BAD.bad_key, dump(why="its sha256 is another"), LISTED[1].age_seconds)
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

    def restore_test(self, name: SnapshotName, on_bytes: OnBytes, watch: object) -> Manifest | None:
        self.asked.append(name)
        return self.manifest


def printed(capsys: pytest.CaptureFixture[str]) -> Any:
    return json.loads(capsys.readouterr().out)
