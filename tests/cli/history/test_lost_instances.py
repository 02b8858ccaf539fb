"""The line of a proven loss names the instances that were lost, and how. From values."""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.cli.history import timeline
from agent.cli.history.lost_instances import all_lost_by
from agent.model.bucket.generation import Cause
from agent.model.change import Change, Event
from tests.kit.examples.cluster import NOW, A, B, C, D, manifest, next_record, record

LOST = replace(record(A, B, C), created_at=NOW)
TERMINATED = "EC2 says terminated"
NO_DATA = {"data": "none", "member_id": None}


def proof(**evidence: Any) -> dict[str, Any]:
    members = [{"id": name[-1], "name": name, "peer_urls": [], "is_learner": False} for name in (A, B, C)]
    return {"generation": 1, "members": members, "reports": {"i-new": NO_DATA}, **evidence}


def line(cause: Cause, *changes: Change) -> str:
    recovered = replace(next_record(manifest()), created_at=NOW + timedelta(hours=1), cause=cause)
    (entry,) = timeline.of_loss(recovered, [LOST, recovered], changes)
    return entry.text


def fates(*changes: Change, **evidence: Any) -> str:
    return line(Cause("quorum-lost", proof(**evidence)), *changes).partition("; ")[2]


def role(minute: int, name: str, event: Event, former: str = "", member: str = "") -> Change:
    """Return a change of a role. Unless `member` is given, each instance has a member of its own."""
    return Change(NOW + timedelta(minutes=minute), f"{member or name} role", "", event, name, former)


@pytest.mark.parametrize(
    ("evidence", "said"),
    [
        ({"ended": dict.fromkeys((A, B, C), TERMINATED)}, "i-a, i-b, i-c were terminated"),
        (
            {"ended": {A: TERMINATED}, "excluded": [B], "reports": {C: {"data": "intact", "member_id": "c"}}},
            "i-a was terminated; i-b was excluded by an operator; members' data was left on i-c",
        ),
        (
            {"reports": {A: NO_DATA, B: NO_DATA, C: {"data": "damaged", "member_id": "c"}}},
            "i-a, i-b had lost their data; i-c had damaged data",
        ),
        (
            {"ended": dict.fromkeys((A, B, C, D), TERMINATED), "former": {"members": [A]}},
            "i-b, i-c were terminated",
        ),
    ],
    ids=["all terminated", "one survives", "the disks failed", "former members and other instances"],
)
def test_each_members_instance_is_named_with_what_the_record_says_of_it(evidence: dict[str, Any], said: str) -> None:
    assert fates(**evidence) == said


def test_the_agents_changes_correct_the_member_list_of_an_old_snapshot() -> None:
    changes = [
        role(-5, "i-older", Event.IS_VOTER),
        role(10, A, Event.LEFT),
        role(11, D, Event.IS_LEARNER),
        role(61, B, Event.LEFT),
        role(61, "i-new", Event.IS_VOTER),
    ]
    assert fates(*changes, ended=dict.fromkeys((A, B, C, D), TERMINATED)) == "i-b, i-c, i-d were terminated"
    assert fates(*changes, ended=dict.fromkeys((A, B, C), TERMINATED)) == "i-b, i-c were terminated; i-d did not report"


@pytest.mark.parametrize(
    ("events", "said"),
    [
        ([("10.0.0.4", Event.IS_LEARNER), (D, Event.IS_VOTER)], "i-a, i-b, i-c, i-d were terminated"),
        ([(D, Event.IS_LEARNER), ("10.0.0.4", Event.LEFT)], "i-a, i-b, i-c were terminated"),
        ([(D, Event.TOOK_OVER, C)], "i-a, i-b, i-d were terminated"),
    ],
    ids=["EC2 did not list it at first", "it ended before its first start", "a kept volume has moved"],
)
def test_a_member_counts_only_under_its_last_name(events: list[Any], said: str) -> None:
    changes = [role(10 + minute, *event, member="1f") for minute, event in enumerate(events)]
    assert fates(*changes, ended=dict.fromkeys((A, B, C, D), TERMINATED)) == said


def test_an_operators_recovery_names_them_if_it_had_a_proof() -> None:
    cause = Cause("operator", {"by": "anna", "proof": proof(ended=dict.fromkeys((A, B, C), TERMINATED))})
    assert line(cause) == "`recover` proved that generation 1 had lost its quorum; i-a, i-b, i-c were terminated"


@pytest.mark.parametrize(("member_id", "lost_by"), [(None, NOW), ("c", None)])
def test_all_are_lost_only_if_no_report_is_of_a_member(member_id: str | None, lost_by: datetime | None) -> None:
    reports = {D: NO_DATA, C: {"member_id": member_id, "leaderless_since": NOW.isoformat()}}
    cause = Cause("quorum-lost", proof(reports=reports))
    assert all_lost_by(replace(next_record(manifest()), created_at=NOW + timedelta(hours=1), cause=cause)) == lost_by
    assert all_lost_by(LOST) is None
