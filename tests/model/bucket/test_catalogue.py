"""After a rollback, "the newest snapshot" is the same for every user of the catalogue."""

from datetime import timedelta

import pytest

from agent.archive.replay import Replayer
from agent.archive.search import newest_manifests
from agent.cli.recover.evidence import evidence_lines
from agent.cli.recover.plan import points, present_state
from agent.model.bucket.catalogue import is_continued
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.snapshot import Manifest
from agent.model.faults import Unusable
from tests.kit.examples.cluster import NOW, a_snapshot, all_terminated, manifest, snapshot_name
from tests.kit.examples.log_archive import ending_with, header
from tests.kit.examples.recovery import recovery_report_of

CURRENT, UNDONE = snapshot_name(500, minutes_ago=4), snapshot_name(900, minutes_ago=120)
LISTED = (a_snapshot(CURRENT), a_snapshot(UNDONE, bad=True, undone=True))
MANIFESTS = {CURRENT: manifest(CURRENT, raft_index=550), UNDONE: manifest(UNDONE, raft_index=950)}
ROLLED_BACK = all_terminated().seeing(snapshots=LISTED, manifest=MANIFESTS[CURRENT])


@pytest.mark.parametrize(
    ("archive", "revision"),
    [(None, 500), (ending_with(header(700)), 600), (ending_with(header(at=NOW - timedelta(hours=1))), 500)],
    ids=["no archive", "it goes on", "it is undone too"],
)
def test_undone_revisions_do_not_count_as_lost(archive, revision: int) -> None:
    report = recovery_report_of(ROLLED_BACK.seeing(log_archive=archive))
    assert points.last_known_revision(report, FIRST_GENERATION) == revision


def test_the_present_locks_are_those_of_the_current_snapshot() -> None:
    (doubt,) = present_state.doubts(recovery_report_of(ROLLED_BACK), 500)
    assert "the newest snapshot is 4 min old" in doubt


def test_the_archive_continues_no_undone_snapshot() -> None:
    assert is_continued(MANIFESTS[UNDONE], header(), [a_snapshot(UNDONE)])
    assert not is_continued(MANIFESTS[UNDONE], header(), LISTED)


def test_a_replay_begins_at_the_current_snapshot() -> None:
    def load(base: Manifest):
        raise Unusable(f"{base.name} was loaded")

    with pytest.raises(Unusable, match=f"{CURRENT} was loaded"):
        Replayer(None, LISTED, MANIFESTS.get, load).to_end(header(700))
    assert list(newest_manifests(MANIFESTS.get, LISTED, FIRST_GENERATION)) == [MANIFESTS[CURRENT]]


def test_undone_snapshots_do_not_crowd_the_current_one_out_of_the_report() -> None:
    undone = [a_snapshot(snapshot_name(900 + each, minutes_ago=120), bad=True, undone=True) for each in range(5)]
    lines = list(evidence_lines(recovery_report_of(ROLLED_BACK.seeing(snapshots=(LISTED[0], *undone)))))
    assert lines[lines.index("valid snapshots:") + 1] == f"  {CURRENT}, 4 min old (latest)"
