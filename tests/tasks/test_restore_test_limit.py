"""How much of the log archive a restore test replays on a snapshot that is not the newest."""

from dataclasses import replace

import pytest

from agent.model.etcd.members import LogEnd
from agent.tasks.restore_test import MOST_CHUNKS, MOST_ENTRIES, limit_for_old_snapshot
from tests.archive.versioned_store import DAMAGED, VersionedStore, snapshot_in

LAST = 100 + MOST_CHUNKS


@pytest.mark.parametrize(
    ("store", "last_chunk"),
    [
        (VersionedStore(1, 432_000), LAST),
        (VersionedStore(1, 4_320_000), LAST),
        (VersionedStore(1, 500), 500),
        (VersionedStore(1, 432_000, harmed={LAST: DAMAGED}), LAST - 1),
    ],
)
def test_the_replay_on_an_old_snapshot_ends_after_two_hours_of_chunks(store: VersionedStore, last_chunk: int) -> None:
    limit = limit_for_old_snapshot(store, snapshot_in(100), store.intact(store.newest))
    assert limit == store.intact(last_chunk).end.index


def test_large_chunks_end_it_earlier() -> None:
    store, base = VersionedStore(1, 500), snapshot_in(100)
    end = replace(store.intact(500), end=LogEnd(7, 5 * MOST_ENTRIES))
    assert limit_for_old_snapshot(store, base, end) == base.raft_index + MOST_ENTRIES
