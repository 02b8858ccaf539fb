"""The history says why an instance ended, and has each silence once."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.arrivals import changes_in
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.change import ABSENCE, Absence, Change, Event, Turn
from agent.model.decision import actions
from agent.model.decision.actions import Action, Decision, Outcome, Result
from agent.model.host.disk import EtcdStopped
from agent.summary.changes import between, merged, reasons_in
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, NOW, A, B, C, D
from tests.kit.examples.rounds import round_of
from tests.summary.events import changes_of_each_event
from tests.summary.scene import Scene

CRASHED = EtcdStopped(1, "walpb: crc mismatch")
LAST_ERROR = "the last error on i-b: etcd exited with status 1 (walpb: crc mismatch)"


def told(
    action: Action, because: str = "why", ended: EtcdStopped = CRASHED, outcome: Outcome = Outcome.DONE
) -> list[str]:
    played = round_of(ex.a_broken_member(B).seeing(process=ended).observed)
    played = replace(played, decision=Decision(action, because), result=Result(outcome))
    return [each.text for each in reasons_in(played)]


@pytest.mark.parametrize(
    ("action", "did"),
    [
        (actions.AskToBeReplaced(), "asked Auto Scaling to replace it"),
        (actions.AbandonLaunch(), "abandoned its launch, so that Auto Scaling replaces it"),
        (actions.RemoveMember(MEMBERS[B]), "removed its own member b"),
    ],
)
def test_the_reason_comes_with_etcds_last_error(action: Action, did: str) -> None:
    assert told(action) == [f"i-b {did}: why", LAST_ERROR]
    assert told(action, outcome=Outcome.MAYBE) == told(action), "the instance may be terminated all the same"
    assert told(action, outcome=Outcome.REFUSED) == []


def test_the_last_error_is_told_once_and_survives_a_long_reason() -> None:
    asks = actions.AskToBeReplaced()
    assert len(told(asks, "etcd: walpb: crc mismatch")) == 1
    assert told(asks, f"{'x' * 400} walpb: crc mismatch")[1] == LAST_ERROR
    assert len(told(asks, ended=EtcdStopped(0))) == 1
    assert told(asks, ended=EtcdStopped(None, "boom"))[1] == "the last error on i-b: etcd said: boom"


def test_of_another_member_only_the_request_for_its_replacement_is_told() -> None:
    assert told(actions.MarkUnhealthy(MEMBERS[C], C)) == ["i-b asked Auto Scaling to replace i-c: why"]
    assert told(actions.RemoveMember(MEMBERS[C])) == []


def test_the_reason_can_be_uploaded_before_the_next_summary(scene: Scene) -> None:
    scene.plays(ex.a_broken_member(B), Decision(actions.AskToBeReplaced(), "its disk fails"))
    assert "i-b asked Auto Scaling to replace it: its disk fails" in [c.text for c in scene.agents[B].changes_so_far()]


@pytest.mark.parametrize(("had_started", "texts"), [(True, ["i-d took over the member of i-c"]), (False, [])])
def test_a_member_that_runs_on_another_instance_has_moved(scene: Scene, had_started: bool, texts: list[str]) -> None:
    summary = scene.summary()
    *others, row = summary.members
    before = replace(summary, members=(*others, replace(row, started=had_started)))
    after = replace(summary, members=(*others, replace(row, instance=D)))
    assert [change.text for change in between(before, after)] == texts


@pytest.mark.parametrize(
    ("role", "next_role"),
    [
        (Event.IS_LEARNER, Event.IS_VOTER),
        (Event.IS_LEARNER, Event.TOOK_OVER),
        (Event.IS_LEARNER, Event.LEFT),
        (Event.IS_VOTER, Event.LEFT),
    ],
)
def test_an_agent_that_notices_a_role_late_does_not_bring_it_back(role: Event, next_role: Event) -> None:
    noticed = [role, next_role, role, next_role]
    changes = [Change(NOW + timedelta(seconds=n), "b role", event, event, B) for n, event in enumerate(noticed)]
    assert list(merged(changes)) == changes[:2]


def test_a_silence_that_agents_notice_on_both_sides_of_a_restart_is_one() -> None:
    silent, started, answers = ("silent", Event.SILENT), ("started",), ("answers", Event.ANSWERS)
    told = [silent, started, silent, answers, silent, started]
    changes = [Change(NOW + timedelta(seconds=n), "i-b etcd", *fields) for n, fields in enumerate(told)]
    assert list(merged(changes)) == changes[:2] + changes[3:]


def test_a_request_that_is_repeated_has_the_last_error_once() -> None:
    played = round_of(ex.a_broken_member(B).seeing(process=CRASHED).observed)
    played = replace(played, decision=Decision(actions.AbandonLaunch(), "why"), result=Result(Outcome.MAYBE))
    first = list(reasons_in(played))
    again = [replace(each, at=each.at + timedelta(seconds=20)) for each in first]
    assert set(merged([*first, *first, *again])) == set(first)

    for_another_reason = [replace(again[0], text="another reason"), again[1]]
    assert set(merged([*first, *for_another_reason])) == {*first, *for_another_reason}

    after_another_error = [again[0], replace(again[1], text="another error")]
    assert after_another_error[1] in merged([*first, *after_another_error])


def test_each_event_has_the_wording_by_which_it_outlasts_an_agent_of_the_last_release() -> None:
    recorded = changes_of_each_event()
    assert {change.event for change in recorded} == {*Event, *Turn} - {Event.BOOTED, Event.BACK}, "0.7.0 lacks these"
    passed_on = [Change(change.at, change.subject, change.text).to_document() for change in recorded]
    assert list(changes_in({"changes": passed_on})) == recorded


def test_a_spot_notice_is_recorded_once(scene: Scene) -> None:
    for _ in range(2):
        scene.quiet_round(B, spot=SpotNotice(SpotAction.TERMINATE, NOW))
    told = [change.text for change in scene.agents[B].changes_so_far()]
    assert told == ["i-b got a spot interruption notice: AWS will terminate it"]


def test_a_lost_quorum_is_recorded_with_its_last_answer_which_no_copy_erases(scene: Scene) -> None:
    served_at = scene.summary(A).members_confirmed_at
    scene.passes(10)
    scene.loses(B)
    scene.loses(C)
    scene.reports(A, leader=None)
    scene.quiet_round(A, local=scene.answers[A], membership=ex.TIMEOUT)
    (lost,) = (change for change in scene.summary(A).changes if change.event == Event.NO_QUORUM)
    assert served_at is not None
    assert changes_in({"changes": [lost.clipped().to_document()]})[0].served_at == served_at
    assert merged([replace(lost, served_at=None), lost]) == (lost,)


def test_a_stored_copy_without_the_absence_hides_none() -> None:
    back = Change(NOW, f"{A} {ABSENCE}", "i-a is back", Event.BACK, absence=Absence(NOW, NOW, 5, 6, 3))
    assert merged([replace(back, absence=None), back]) == (back,)
