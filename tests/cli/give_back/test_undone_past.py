"""Which part of the past an operator has undone. The records are those that `recover` writes."""

from dataclasses import replace

import pytest

from agent.cli.give_back.undone_past import last_revisions
from agent.cli.recover.plan.locks import KeptKeys
from agent.model.bucket.generation import Cause
from agent.model.bucket.snapshot import Imported, ImportKind, Manifest, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.faults import Refused
from tests.cli.give_back.recoveries import Recovery, desk, recovered_at, replayed
from tests.kit.examples.cluster import manifest, next_record, snapshot_name
from tests.kit.examples.points import living
from tests.kit.recover.desk import CERTAIN
from tests.kit.recover.lock_databases import MERGED, FakeLockDatabases


def imported(generation: int | None, revision: int) -> Manifest:
    source = Imported("/mnt/old", ImportKind.DATA_DIRECTORY, LogEnd(1, 1), generation)
    return manifest(snapshot_name(revision, generation=0), imported=source)


def from_(number: int, source: Manifest | str) -> Recovery:
    stored = () if isinstance(source, str) else (source,)
    here = desk(number, *stored)
    assert here.recover(CERTAIN, source=source if isinstance(source, str) else str(source.name)) == 0
    return Recovery(here.record, (*stored, *here.committed))


def with_kept_locks(source: Manifest | None = None) -> Recovery:
    """Return generation 2, from this snapshot, or else from revision 820 of generation 1."""
    files, keep = FakeLockDatabases(), KeptKeys(locks=True)
    if source is None:
        assert files.at(keep=keep) == 0
        return Recovery(files.record)
    files.world.aws.put(source)
    assert files.from_snapshot(living(), CERTAIN, keep, source.name) == 0
    return Recovery(files.record, (source,))


def by_the_agents(number: int, kind: str = "quorum-lost", **evidence: object) -> Recovery:
    return Recovery(replace(next_record(), generation=number, cause=Cause(kind, evidence)))


KEPT = replace(MERGED, kept_from=1)
CASES = {
    "automatic": (lambda: [by_the_agents(2)], {}, []),
    "a survivor": (lambda: [by_the_agents(2, "operator", **{"from": "survivor"})], {}, []),
    "dropped evidence": (lambda: [by_the_agents(2, "operator", left_out="too large")], {}, [2]),
    "a snapshot": (lambda: [from_(2, manifest(snapshot_name(50)))], {1: 50}, []),
    "a point": (lambda: [recovered_at(2, 1, 50)], {1: 50}, []),
    "a point, then automatic": (lambda: [recovered_at(2, 1, 50), by_the_agents(3)], {1: 50}, []),
    "a point in each generation": (lambda: [recovered_at(2, 1, 50), recovered_at(3, 2, 70)], {1: 50, 2: 70}, []),
    "two points in one generation": (lambda: [recovered_at(2, 1, 50), recovered_at(3, 1, 70)], {1: 70, 2: 0}, []),
    "a stored point": (lambda: [recovered_at(2, 1, 50), from_(3, replayed(1, 70))], {1: 70, 2: 0}, []),
    "an own directory": (lambda: [recovered_at(2, 1, 50), from_(3, imported(1, 70))], {1: 70, 2: 0}, []),
    "a foreign directory": (lambda: [from_(2, imported(None, 5_000_000))], {1: 0}, []),
    "nothing": (lambda: [from_(2, "empty")], {1: 0}, []),
    "a point with kept keys": (lambda: [with_kept_locks()], {1: 820}, []),
    "a stored point with kept keys": (lambda: [with_kept_locks(replayed(1, 70))], {1: 70}, []),
    "the kept keys again": (lambda: [with_kept_locks(), from_(3, KEPT)], {1: 820, 2: 0}, []),
    "kept keys without their record": (lambda: [from_(2, KEPT)], {}, [2]),
    "an expired manifest": (lambda: [Recovery(from_(2, replayed(1, 70)).record)], {}, [2]),
    "an unread record": (lambda: [recovered_at(2, 1, 50), by_the_agents(4)], {1: 50}, [3]),
    "an unread record of an undone generation": (lambda: [recovered_at(3, 1, 50)], {1: 50, 2: 0}, []),
}


@pytest.mark.parametrize("case", CASES)
def test_where_each_generation_ends(case: str) -> None:
    make, ends, unknown = CASES[case]
    recoveries = make()
    records = [each.record for each in recoveries]
    manifests = {found.name: found for each in recoveries for found in each.manifests}
    assert last_revisions(records, records[-1].generation, manifests.get) == (ends, unknown)
    assert last_revisions(records, 1, manifests.get) == ({}, [])


def test_a_denied_manifest_makes_the_source_unknown() -> None:
    def denied(name: SnapshotName) -> Manifest:
        raise Refused(f"{name}: AccessDenied")

    assert last_revisions([from_(2, replayed(1, 70)).record], 2, denied) == ({}, [2])
