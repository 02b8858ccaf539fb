"""What stored history or an agent's reason says only in a sentence arrives as values."""

from dataclasses import replace

import pytest

from agent.model.arrivals import awaited_at_start, changes_in, denial_in, without_blockers
from agent.model.change import Change, Event, Turn
from agent.summary.views import NO_VIEW_YET, WAITS_FOR
from tests.kit.examples.cluster import NOW, A, B

STORED = [
    Change(NOW, "leader", "i-a is the leader", Event.LEADS, A),
    Change(NOW, "1f role", "10.0.0.4 is now a learner", Event.IS_LEARNER, "10.0.0.4"),
    Change(NOW, "1f role", "i-a is now a voter", Event.IS_VOTER, A),
    Change(NOW, "1f role", "i-b took over the member of i-a", Event.TOOK_OVER, B, A),
    Change(NOW, "1f role", "i-b is no longer a member", Event.LEFT, B),
    Change(NOW, "i-a etcd", "i-a fell silent", Event.SILENT),
    Change(NOW, "i-a etcd", "i-a answers again", Event.ANSWERS),
    Change(NOW, "i-a quorum", "i-a sees no quorum", Event.NO_QUORUM),
    Change(NOW, "i-a quorum", "i-a sees a quorum again", Event.QUORUM),
    Change(
        NOW, "i-a alert", "i-a needs an operator: see `etcd-asg-agent runbook disk-full`", Event.ALERTS, "disk-full"
    ),
    Change(NOW, "i-a version", "i-a now runs etcd 3.6.2", Event.RUNS, "3.6.2"),
    Change(NOW, "i-a alert", "i-a no longer needs an operator", Event.ALERT_ENDED),
    Change(NOW, "problem disk-low", "problem began: a disk is low", Turn.BEGAN),
    Change(NOW, "problem disk-low", "problem keeps returning: a disk is low", Turn.RECURS),
    Change(NOW, "problem disk-low", "problem ended: a disk is low", Turn.ENDED),
    Change(NOW, "i-a etcd", "i-a started etcd"),
    Change(NOW, "hold", "on hold by anna: i-a fell silent"),
]


@pytest.mark.parametrize("change", STORED, ids=lambda change: change.text)
def test_a_sentence_gives_its_fields(change: Change) -> None:
    sent = {"changes": [Change(change.at, change.subject, change.text).to_document()]}
    assert changes_in(sent) == (change,)


def test_fields_count_whatever_the_sentence_says() -> None:
    changes = tuple(replace(change, text="i-c fell silent") for change in STORED if change.event)
    assert changes_in({"changes": [change.to_document() for change in changes]}) == changes


def test_an_event_of_a_later_release_is_kept() -> None:
    later = Change(NOW, "problem disk-low", "it has worsened", "worsened")
    assert changes_in({"changes": [later.to_document()]}) == (later,)
    assert later.turn is None


@pytest.mark.parametrize("sent", [None, 7, {}, {"changes": "none"}, {"changes": [1, {"subject": 1, "text": None}]}])
def test_another_shape_is_invalid(sent) -> None:
    with pytest.raises(ValueError, match=r"changes|object"):
        changes_in(sent)


def test_the_ends_of_an_agents_reasons():
    assert without_blockers("no quorum answers; recovery waits for i-a: it is silent") == "no quorum answers"
    assert awaited_at_start(f"{NO_VIEW_YET}{WAITS_FOR}IMDS\n") == "IMDS"
    assert awaited_at_start(NO_VIEW_YET) == ""


def test_a_move_is_about_both_instances() -> None:
    assert {A, B} <= Change(NOW, "1f role", "", Event.TOOK_OVER, B, A).names


def test_a_denials_advice_is_told_from_its_call_and_from_its_error() -> None:
    whole = "allow the call (AccessDenied: i-a may not (yet) do this)"
    assert denial_in(f"DescribeTags was denied: {whole}; an agent needs EC2") == ("allow the call", whole)
    assert denial_in("DescribeTags failed: try again (Throttling: slow down)") is None
