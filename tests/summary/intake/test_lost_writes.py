"""After a recovery, status says from when writes may be missing."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.generation import Cause, SourceSnapshot
from agent.model.bucket.provenance import Provenance, UsedReport
from agent.model.bucket.snapshot import MANIFEST
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C

EARLIER = NOW - timedelta(minutes=2)
REPORTS = {A: UsedReport(member_id="a", leaderless_since=EARLIER)}


@pytest.mark.parametrize(
    ("source", "noted", "said"),
    [
        ("snapshot", Provenance(), "the restored backup is of 11:55:00 UTC."),
        ("snapshot", Provenance(replayed_until=EARLIER), "the restored backup is of 11:58:00 UTC."),
        ("survivor i-a", Provenance(reports=REPORTS), "the last writes before 11:58:00 UTC were lost."),
        ("operator", Provenance(), "the last writes before 12:00:00 UTC were lost."),
        ("operator", Provenance(point={"revision": 7}), "As requested, `recover --at` went back to revision 7"),
    ],
)
def test_the_advice_follows_the_source(scene, source, noted, said):
    seed = SourceSnapshot(f"{ex.snapshot_name(minutes_ago=5)}{MANIFEST}", 7, "0" * 64, source)
    cause = Cause("operator" if source == "operator" else "quorum-lost", {}).noting(noted)
    head = replace(ex.record(A, B, C, generation=2), created_at=NOW, seed=seed, cause=cause)
    scene.quiet_round(B, head=head, formed=ex.formed(A, B, C))
    assert said in scene.summary(watched=False).todo
