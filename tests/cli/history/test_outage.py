"""When the outage began, and how far the lost cluster was backed up. From values."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from agent.cli.history import phases, timeline
from agent.cli.history.outage import Begin, begin_of
from agent.model.bucket.generation import Cause, GenerationRecord
from agent.model.change import Change, Event
from tests.kit.examples.cluster import NOW, A, B, C, D, manifest, next_record


def second(number: float) -> datetime:
    return NOW + timedelta(seconds=number)


def report(since: float, **more: str) -> dict[str, str]:
    return {"leaderless_since": second(since).isoformat(), **more}


def recovered(kind: str = "quorum-lost", **changes: Any) -> GenerationRecord:
    """The last chunk is of second -10. The new instance D has seen no leader since second 60."""
    evidence = {
        "reports": {D: report(60)},
        "generation": 1,
        "proven_at": second(90).isoformat(),
        "log_archive": {"replayed_until": second(-10).isoformat()},
        **changes,
    }
    return replace(next_record(manifest()), created_by=D, created_at=second(100), cause=Cause(kind, evidence))


def sees_no_quorum(instance: str, at: float) -> Change:
    return Change(second(at), f"{instance} quorum", "", Event.NO_QUORUM)


LEADS = Change(second(-5), "leader", "", Event.LEADS, A)


def test_after_a_total_loss_the_outage_began_after_the_last_sign_of_life() -> None:
    assert begin_of(recovered(), [], []) == Begin(second(-10), was_seen=False)
    begin = begin_of(recovered(), [], [LEADS, replace(LEADS, at=second(120))])
    assert begin == Begin(second(-5), was_seen=False)
    first = phases.recovery_into(recovered(), None, begin).phases[0]
    assert phases.row(first)[:2] == ("2026-01-01 11:59:55 UTC", "at most 65 s")


def test_a_member_that_saw_the_loss_dates_it_although_it_is_gone() -> None:
    changes = [sees_no_quorum(C, -300), LEADS, sees_no_quorum(A, 3), sees_no_quorum(B, 4)]
    begin = begin_of(recovered(), [], changes)
    assert begin == Begin(second(3), was_seen=True)
    assert phases.row(phases.recovery_into(recovered(), None, begin).phases[0])[1] == "57 s"


def test_of_the_survivors_the_last_to_lose_its_leader_dates_it() -> None:
    reports = {A: report(2, member_id="a"), B: report(-500, member_id="b"), D: report(60)}
    assert begin_of(recovered(reports=reports), [], []) == Begin(second(2), was_seen=True)


def test_a_member_that_a_kept_volume_brought_back_has_not_seen_the_loss() -> None:
    moved = recovered(reports={D: report(60, member_id="a", volume="vol-a")})
    assert begin_of(moved, [], [LEADS, sees_no_quorum(D, 62)]) == Begin(second(-5), was_seen=False)
    stayed = recovered(reports={A: report(2, member_id="a", volume="vol-a")})
    assert begin_of(stayed, [], [LEADS]) == Begin(second(2), was_seen=True)


def test_an_operators_restore_follows_an_outage_only_if_a_member_saw_one() -> None:
    by_hand = recovered("operator", reports=None, proven_at=None)
    assert begin_of(by_hand, [], [LEADS]) is None
    begin = begin_of(by_hand, [], [LEADS, sees_no_quorum(A, 3)])
    assert phases.recovery_into(by_hand, None, begin).phases[0].seconds == 97
    assert [*timeline.of_last_backup(by_hand), *timeline.of_loss(by_hand, [], [])] == []


def test_the_last_backed_up_write_and_the_loss_have_lines_at_their_own_times() -> None:
    entries = [*timeline.of_last_backup(recovered()), *timeline.of_loss(recovered(), [], [])]
    assert [(each.at, each.text) for each in entries] == [
        (second(-10), "last backed-up write of generation 1, at revision 800; generation 2 has nothing later"),
        (second(90), "the agents proved that generation 1 had lost its quorum; none of its members reported"),
    ]


def test_without_a_whole_replay_no_write_is_called_the_last_that_was_backed_up() -> None:
    ended = {"replayed_until": second(-10).isoformat(), "stopped": "damage"}
    (replayed,) = timeline.of_last_backup(recovered(log_archive=ended))
    assert replayed.text.startswith("last write that could be replayed")
    (snapshot,) = timeline.of_last_backup(recovered(log_archive=None))
    assert snapshot.text.startswith("last usable snapshot of generation 1")
    assert snapshot.at == manifest().name.taken_at
