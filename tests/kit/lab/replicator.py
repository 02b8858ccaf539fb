"""Carries the versions and delete markers of one lab's bucket to another's, late and in any order, as S3 may."""

import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from lab.client import Lab
from lab.spec import ACCOUNT
from tests.kit.lab.harness import wait_until
from tests.kit.lab.recovery import root

Chooses = Callable[[str], bool]
"""Takes a key without the cluster's prefix, such as `log/000001/…`."""


class Replicator:
    """Call `begin` once, and `step` again and again. A test may change the attributes at any time.

    The seed decides the delay of the first, second, … version of the bucket.
    """

    def __init__(self, source: Lab, destination: Lab, copy: str, seed: int, longest_delay_s: float) -> None:
        self.longest_delay_s = longest_delay_s
        self.holds_back: Chooses = lambda _: False
        """These stay PENDING."""
        self.fails: Chooses = lambda _: False
        """These become FAILED, which is final."""
        self.delivered: list[str] = []
        """The keys in the order of their arrival."""
        self._source, self._destination, self._copy = source, destination, copy
        self._bucket, self._prefix = root(source)
        self._chance, self._due = random.Random(seed), dict[str, float]()
        self._lock, self._is_paused = threading.Lock(), False

    def begin(self) -> None:
        """Give the source its rule. What it holds by then is never copied."""
        rule = {
            "ID": "copy",
            "Priority": 1,
            "Status": "Enabled",
            "Filter": {"Prefix": self._prefix},
            "DeleteMarkerReplication": {"Status": "Enabled"},
            "Destination": {"Bucket": f"arn:aws:s3:::{self._copy}"},
        }
        configuration = {"Role": f"arn:aws:iam::{ACCOUNT}:role/replication", "Rules": [rule]}
        self._source.aws("s3").put_bucket_replication(Bucket=self._bucket, ReplicationConfiguration=configuration)
        self._source.replication(self._bucket, "begin", prefix=self._prefix)

    def pause(self) -> None:
        """Deliver nothing more once this returns."""
        self._is_paused = True
        with self._lock:
            pass

    def resume(self) -> None:
        self._is_paused = False

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.pause()
        try:
            yield
        finally:
            self.resume()

    def pending(self) -> dict[str, str]:
        """Return the key of each version that is PENDING, by version ID, oldest first."""
        found = self._source.replication(self._bucket, "pending")["versions"]
        return {each["id"]: each["key"].removeprefix(self._prefix) for each in found}

    def catch_up(self) -> None:
        """Wait until all that the source holds now has been delivered, unless it is held back."""
        waiting = {version for version, key in self.pending().items() if not self.holds_back(key)}
        wait_until(lambda: not waiting & self.pending().keys(), 60, "the copy to catch up", 0.25)

    def step(self) -> None:
        """Deliver what is due."""
        if self._is_paused:
            return
        pending, now = self.pending(), time.monotonic()
        for version in pending:
            if version not in self._due:
                self._due[version] = now + self._chance.uniform(0, self.longest_delay_s)
        for version in sorted(pending, key=self._due.__getitem__):
            with self._lock:
                if not self._is_paused and self._due[version] <= now and not self.holds_back(pending[version]):
                    self._deliver(pending[version], version)

    def _deliver(self, key: str, version: str) -> None:
        status = "FAILED" if self.fails(key) else "COMPLETED"
        sent = self._source.replication(self._bucket, "read", key=self._prefix + key, id=version)
        if sent and status == "COMPLETED":
            self._destination.replication(self._copy, "receive", **sent)
            self.delivered.append(key)
        self._source.replication(self._bucket, "settle", id=version, status=status)
