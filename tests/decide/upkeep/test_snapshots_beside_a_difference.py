"""A member whose data differs makes no backup and proves no rollback. A leads, and B is first in turn."""

from datetime import timedelta

import pytest

from agent.decide.polling.bucket import restore_test_every, snapshots_every
from agent.decide.polling.services import needs_every_status
from agent.decide.upkeep.backup_turns import LATER_SNAPSHOT_TURN, backup_turn
from agent.decide.upkeep.shipping import assignment
from agent.model.bucket.catalogue import best_snapshot
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    SILENT,
    A,
    B,
    C,
    a_healthy_three,
    a_snapshot,
    manifest,
    membership,
    record,
    snapshot_name,
    voter,
)
from tests.kit.examples.differences import at_revision, compared, differing
from tests.kit.examples.snapshots import TAKE, with_newest_snapshot, with_snapshots


def after_a_snapshot(seen_by, of=A, revision=900, minutes_ago=1, index=1000):
    taken = manifest(snapshot_name(revision, minutes_ago=minutes_ago), raft_index=index, member_id=MEMBERS[of])
    return with_snapshots(a_snapshot(taken.name), seen_by=seen_by).seeing(manifest=taken).remembering(manifest=taken)


# ---- the finding


def test_a_finding_outlasts_silence_and_ends_with_agreement_or_removal() -> None:
    found = differing(a_healthy_three(), C)
    assert found.memory.cluster.differing.keys() == {MEMBERS[C]}
    assert found.seeing(comparison=NOT_ASKED).after_round().memory.cluster.differing
    assert compared(found.answering(B, SILENT)).memory.cluster.differing
    assert not compared(at_revision(found, C, 900)).memory.cluster.differing
    removed = found.seeing(membership=membership(voter(A), voter(B)), comparison=NOT_ASKED)
    assert not removed.after_round().memory.cluster.differing


def test_a_finding_keeps_its_time_and_its_largest_proven_offset() -> None:
    later = differing(a_healthy_three(), C, 895).seeing(now=NOW + timedelta(seconds=9))
    (found,) = differing(later, C, 897).memory.cluster.differing.values()
    assert (found.since, found.offset) == (NOW, -5)


def test_a_follower_asks_the_others_while_one_differs_or_it_is_behind_a_snapshot() -> None:
    assert not needs_every_status(*after_a_snapshot(B).values)
    assert not needs_every_status(*after_a_snapshot(B).remembering(snapshots=None).values)
    assert needs_every_status(*differing(after_a_snapshot(B), C).values)
    assert needs_every_status(*at_revision(after_a_snapshot(B), B, 895).values)


# ---- a rollback


@pytest.mark.parametrize("name", [A, B])
def test_one_member_behind_a_snapshot_is_no_rollback(name) -> None:
    behind = at_revision(after_a_snapshot(name, of=C), name, 895)
    assert behind.action != TAKE
    assert behind.answering(C, SILENT).action != TAKE
    assert at_revision(behind, C, 895).action == TAKE


def test_a_rollback_that_no_majority_confirms_causes_no_snapshot_out_of_turn() -> None:
    rolled_back = after_a_snapshot(A, revision=2800, index=2850)
    assert rolled_back.action == TAKE
    assert rolled_back.answering(B, SILENT).answering(C, SILENT).action != TAKE


def test_a_later_snapshot_with_a_lower_revision_undoes_nothing() -> None:
    sound, lower = snapshot_name(900, minutes_ago=60), snapshot_name(895, minutes_ago=1)
    assert best_snapshot(record(A, B, C), (a_snapshot(sound), a_snapshot(lower))) == sound


# ---- who makes the backups


@pytest.mark.parametrize(("odd", "turns"), [(B, [1, None, 0]), (A, [None, 0, 1])])
def test_the_others_move_up_in_the_order(odd, turns) -> None:
    seen = [differing(a_healthy_three(each), odd) for each in (A, B, C)]
    assert [backup_turn(each.observed, each.memory) for each in seen] == turns


@pytest.mark.parametrize("odd", [A, B])
@pytest.mark.parametrize("revision", [895, 905])
def test_it_takes_no_snapshot_ships_no_log_and_tests_no_restore(odd, revision) -> None:
    sound = with_newest_snapshot(60, seen_by=odd).remembering(restore_test_at=None)
    job = assignment(*sound.values, None)
    assert sound.action == TAKE
    assert job is not None
    example = differing(sound, odd, revision)
    assert example.action != TAKE
    assert assignment(*example.values, job) is None
    assert restore_test_every(*example.values) is None


def test_the_next_voter_takes_the_snapshot_without_waiting_for_it() -> None:
    example = with_newest_snapshot(5, seen_by=C)
    assert example.action != TAKE
    assert differing(example, B).action == TAKE


def test_the_next_voter_tests_the_restore_without_it() -> None:
    example = differing(after_a_snapshot(C), B).seeing(last_drill=None).remembering(restore_test_at=None)
    assert example.action.task.differing == (MEMBERS[B],)


def test_its_snapshot_is_replaced_at_once_and_in_turn() -> None:
    first, second = (differing(after_a_snapshot(each, of=B, revision=895, minutes_ago=4), B) for each in (C, A))
    assert first.action == TAKE
    assert "differs from the majority" in first.decided.because
    assert second.action != TAKE
    assert second.seeing(now=NOW + LATER_SNAPSHOT_TURN).action == TAKE


def test_its_snapshot_is_replaced_only_once_if_it_cannot_be_marked() -> None:
    example = differing(after_a_snapshot(C, of=B, revision=905), B, 905).answering(A, SILENT)
    assert example.action == TAKE
    own = a_snapshot(snapshot_name(900, minutes_ago=0))
    assert example.seeing(snapshots=(own, *example.observed.snapshots)).action != TAKE


def test_the_others_keep_listing_the_snapshots() -> None:
    example = after_a_snapshot(A)
    assert snapshots_every(*example.values) is None
    assert snapshots_every(*differing(example, B).values) == example.policy.patient_trouble_interval


def test_an_idle_cluster_replaces_a_snapshot_that_lacks_revisions_at_its_index() -> None:
    """The member that took it may be gone before an agent has compared it."""
    assert after_a_snapshot(B, revision=900, minutes_ago=6).remembering(behind_since=LONG_AGO).action != TAKE
    assert after_a_snapshot(B, revision=895, minutes_ago=6).action == TAKE
