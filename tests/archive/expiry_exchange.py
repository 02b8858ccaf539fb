"""Runs the expiry on a bucket that plain values describe. As a program, it runs the code of any release.

It then prints the folder of that code, and answers each line of JSON with one. So it imports nothing from the tests.
"""

import json
import sys
from datetime import UTC, datetime, timedelta

import agent
from agent.archive.expiry import expired_chunks
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ChunkHeader, ListedChunk, Series
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, Origin, Replayed, SnapshotName
from agent.model.etcd.members import Damaged, LogEnd
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.policy import Policy

CLUSTER, VERSION = 7, "3.6.9"


def time_of(minute):
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=minute)


def name_of(snapshot):
    return SnapshotName(snapshot["generation"], snapshot["revision"], time_of(snapshot["taken"]))


class Bucket:
    """All times are minutes. `buckets` in `test_expiry.py` makes the description."""

    def __init__(self, described):
        self._now = described["now"]
        self._snapshots = {name_of(each): each for each in described["snapshots"]}
        stored = (each for each in described["chunks"] if each["state"] != "lost")
        self._chunks = {(each["generation"], each["number"]): each for each in stored}

    def generations(self):
        return sorted({generation for generation, _ in self._chunks})

    def listed(self, generation, up_to=None, page_size=1000):
        for (its_generation, number), chunk in reversed(self._chunks.items()):
            if its_generation == generation and (up_to is None or number <= up_to):
                yield ListedChunk(number, 60 * (self._now - chunk["stored"]))

    def expect(self, generation, numbers):
        pass

    def header(self, generation, number):
        match self._chunks.get((generation, number)):
            case None:
                return None
            case {"state": "damaged"}:
                return Damaged("it is damaged")
            case {"state": "archived"}:
                return Archived("acme", "chunk", "GLACIER")
            case {"series": [first_chunk, first_index, rollback], "entries": [first, last], "stored": minute}:
                series = Series(first_chunk, first_index, CLUSTER, VERSION, rollback and time_of(rollback))
                return ChunkHeader(generation, number, series, first, LogEnd(2, last), 1, last, time_of(minute), "i-1")

    def snapshots(self):
        return [
            ListedSnapshot(name, 60 * (self._now - each["stored"]), 1, committed=True, bad=each["kind"] == "bad")
            for name, each in self._snapshots.items()
        ]

    def manifest(self, name):
        kind = self._snapshots[name]["kind"]
        if kind == "deleted":
            return None
        if kind == "malformed":
            raise Unavailable(UnknownReason.MALFORMED, "it is no manifest")
        return Manifest(
            *(name, "prod", Origin.SCHEDULE, "i-1", "0", VERSION, 1, "0" * 64, 1),
            cluster_id=CLUSTER + (kind == "foreign"),
            raft_index=self._snapshots[name]["index"],
            replayed=Replayed(name, 1, name.taken_at) if kind == "replay" else None,
        )


def expired(described):
    """Return the generation and the number of each chunk that may be deleted."""
    bucket, policy = Bucket(described), Policy("prod", **described["policy"])
    found = expired_chunks(bucket, bucket.snapshots(), bucket.manifest, described["generation"], policy)
    return [[each.generation, number] for each in found for number in each.numbers]


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    sys.stdout.write(f"{agent.__path__[0]}\n")
    for line in sys.stdin:
        sys.stdout.write(f"{json.dumps(expired(json.loads(line)))}\n")
