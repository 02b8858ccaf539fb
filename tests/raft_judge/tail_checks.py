"""The tail gives only committed entries, and at rest all of them after the member's last snapshot."""

from collections.abc import Iterator

from agent.etcd.files.tail import LogTail
from agent.model.bucket.log_archive import CommittedEntries
from tests.raft_judge.findings import Fault, Found
from tests.raft_judge.simulator import Disk
from tests.raft_judge.truth import Truth, position_of

MOST_BYTES = 1 << 20
BACKLOGS = (1, 5)


class Shipper:
    """Reads one member's log, as the log archive does."""

    def __init__(self, truth: Truth, disk: Disk) -> None:
        self._truth = truth
        self._tail = LogTail(disk.path)
        self._shipped = 1

    def check(self, disk: Disk) -> Iterator[Found]:
        """Go on from the last shipped entry, and also begin with a new tail a few entries back."""
        applied = disk.status.index
        if not disk.runs or applied < self._shipped:
            return
        yield from self._check_read(disk, self._tail, self._shipped)
        self._shipped = applied
        for backlog in BACKLOGS:
            yield from self._check_read(disk, LogTail(disk.path), max(1, applied - backlog))

    def _check_read(self, disk: Disk, tail: LogTail, first: int) -> Iterator[Found]:
        read = tail.read(first, disk.status, MOST_BYTES)
        entries = read.entries if isinstance(read, CommittedEntries) else ()
        for index, entry in enumerate(entries, first):
            position = position_of(entry)
            if position.index != index or not self._truth.is_committed(position) or not self._truth.is_unchanged(entry):
                yield Fault.TAIL_INVENTS, f"it gives {position} as entry {index}"
                return
        is_in_log = first > disk.last_snapshot and len(disk.ends) == 1
        if is_in_log and first + len(entries) <= disk.status.index:
            yield Fault.TAIL_WITHHOLDS, f"it gives {len(entries)} entries from {first} to {disk.status}"
