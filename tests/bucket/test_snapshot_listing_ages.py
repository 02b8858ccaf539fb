"""The age of a listed snapshot. A sound one that becomes younger counts as overwritten."""

from types import SimpleNamespace

import pytest

from agent.aws.objects import StoredObject
from agent.bucket.snapshot_listing import snapshots
from tests.kit.examples.cluster import snapshot_name

AGES = {".db.zst": 40, ".json": 30, ".undone": 20, ".bad": 10}


@pytest.mark.parametrize(
    ("suffixes", "age_seconds"), [((".db.zst", ".json", ".undone"), 30), (tuple(AGES), 10), ((".undone",), 20)]
)
def test_a_rollbacks_mark_changes_it_only_once_it_is_complete(suffixes: tuple[str, ...], age_seconds: int) -> None:
    stored = [StoredObject(f"{snapshot_name()}{each}", 1, AGES[each]) for each in suffixes]
    (found,) = snapshots(SimpleNamespace(listed=lambda _: stored))
    assert found.age_seconds == age_seconds
