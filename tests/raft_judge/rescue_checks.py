"""A rescue gives a log that some leader had, with every entry that the member had stored and that may be committed."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from agent.model.etcd.members import LogEnd
from tests.raft_judge.findings import Fault, Found
from tests.raft_judge.simulator import Disk
from tests.raft_judge.truth import Truth


def check_rescue(truth: Truth, disk: Disk, rescued: Sequence[LogEnd]) -> Iterator[Found]:
    """`rescued` is the position of the database, and then that of each entry that is applied to it."""
    database, end = rescued[0], rescued[-1]
    is_one_log = all(truth.follows(entry, before) for before, entry in pairwise(rescued))
    if not is_one_log or not truth.is_committed(database):
        yield Fault.RESCUE_INVENTS, f"the database is at {database}, and then come {rescued[1:4]}"
    elif truth.reach(end) < stored_reach(truth, disk):
        yield Fault.RESCUE_LOSES, f"it ends at {end}, and entry {stored_reach(truth, disk)} is committed"
    elif len(disk.ends) == 1 and truth.has(disk.ends[0], database) and end != disk.ends[0]:
        yield Fault.RESCUE_LOSES, f"it ends at {end}, and the leader may have acknowledged {disk.ends[0]}"


def stored_reach(truth: Truth, disk: Disk) -> int:
    """Return the last committed index that is certainly on the disk."""
    in_log = min(map(truth.reach, disk.ends))
    return max(in_log, disk.database.index)
