"""The agents record none of the troubles that a restore's stop causes, and every other one."""

from dataclasses import replace

import pytest

from agent.model.bucket.generation import Cause
from agent.model.bucket.provenance import Provenance
from agent.model.change import Event
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk
from agent.summary.values import Health
from agent.summary.write_stop import LONGEST, SETTLES_WITHIN
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, OTHER_CLUSTER, A, B, C
from tests.summary.scene import Scene

STOP = Hold("ada", "a restore", NOW, stops_generation=1)
BY_RECOVER = Cause("operator", {}).noting(Provenance(stopped_at=NOW))
RESTORED = replace(ex.record(A, B, C, generation=2), created_at=NOW, cause=BY_RECOVER)
FORMED = replace(ex.formed(A, B, C), cluster_id=OTHER_CLUSTER)
NEW_MEMBERS = replace(ex.a_healthy_three().observed.membership, cluster_id=OTHER_CLUSTER)
NO_QUORUM = "i-b sees no quorum"


def troubles(scene: Scene) -> list[str]:
    kinds = (Event.SILENT, Event.NO_QUORUM, Event.QUORUM, Event.QUORUM_ELSEWHERE)
    return [change.text for change in scene.summary().changes if change.turn or change.event in kinds]


def sees(scene: Scene, *stored: object, **seen: object) -> None:
    """Some seconds later, the bucket has these objects, B plays a round, and makes a summary."""
    scene.passes(6)
    scene.aws.put(*stored)
    scene.quiet_round(B, **seen)
    scene.summary()


def stops(scene: Scene, *, sees_the_hold: bool = True) -> None:
    """The members stop one by one, and stay down for longer than a brief problem lasts."""
    scene.summary()
    if sees_the_hold:
        scene.answers[C] = ex.SILENT
        sees(scene, STOP, hold=STOP)
    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)
    for _ in range(3):
        if sees_the_hold:
            sees(scene, membership=ex.TIMEOUT)
        else:
            sees(scene, RESTORED, head=RESTORED, formed=None, membership=ex.TIMEOUT)


def ends_the_hold(scene: Scene, **seen: object) -> None:
    scene.aws.sim.empty_bucket("hold.json")
    sees(scene, hold=None, **seen)


def has_formed(scene: Scene, name: str = B, **seen: object) -> None:
    disk = Disk(replace(ex.identity(name, generation=2), cluster_id=OTHER_CLUSTER), Data.PRESENT)
    scene.quiet_round(name, head=RESTORED, formed=FORMED, disk=disk, **{"membership": NEW_MEMBERS, **seen})


def starts(scene: Scene, *names: str) -> None:
    scene.aws.put(RESTORED)
    ends_the_hold(scene, head=RESTORED, formed=None, membership=ex.TIMEOUT)
    scene.answers |= {name: replace(ex.status(name), cluster_id=OTHER_CLUSTER) for name in names}
    scene.passes(6)
    has_formed(scene)
    scene.summary()


@pytest.mark.parametrize("sees_the_hold", [True, False])
def test_a_restore_that_works_leaves_no_trouble(scene: Scene, sees_the_hold: bool) -> None:
    stops(scene, sees_the_hold=sees_the_hold)
    assert scene.summary().health is Health.NO_QUORUM
    starts(scene, A, B)
    scene.reports(C, cluster_id=OTHER_CLUSTER)
    assert troubles(scene) == []

    scene.answers[C] = ex.SILENT
    assert troubles(scene) == ["i-c fell silent"], "the restore is over"


def test_a_silence_that_was_recorded_before_the_hold_was_read_gets_its_end(scene: Scene) -> None:
    scene.summary()
    scene.answers[C] = ex.SILENT
    stops(scene)
    starts(scene, A, B)
    scene.reports(C, cluster_id=OTHER_CLUSTER)
    of_c = [change.event for change in scene.summary().changes if change.subject == "i-c etcd"]
    assert of_c == [Event.SILENT, Event.ANSWERS]


def test_a_member_that_does_not_come_back_is_recorded(scene: Scene) -> None:
    stops(scene)
    starts(scene, A, B)
    scene.passes(SETTLES_WITHIN.total_seconds())
    has_formed(scene)
    assert troubles(scene) == ["i-c fell silent"]


@pytest.mark.parametrize("seconds", [6, LONGEST.total_seconds()])
def test_an_outage_of_the_new_generation_is_recorded_without_that_of_the_stop(scene: Scene, seconds: float) -> None:
    stops(scene)
    starts(scene, A, B)
    served_at, serving = scene.now, dict(scene.answers)

    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)
    for _ in range(3):
        has_formed(scene, membership=ex.TIMEOUT)
        scene.passes(6)
        scene.summary()
    scene.passes(seconds)
    assert troubles(scene) == [NO_QUORUM]
    assert all(change.at > served_at for change in scene.summary().changes if change.text == NO_QUORUM)

    scene.answers = serving
    scene.passes(SETTLES_WITHIN.total_seconds())
    has_formed(scene)
    of_the_alarm = ["problem began: the cluster was restored within the last hour"] if seconds > 6 else []
    assert sorted(troubles(scene)) == ["i-b sees a quorum again", NO_QUORUM, "i-c fell silent", *of_the_alarm]


def serves_with_a_lagging_member(scene: Scene) -> None:
    """All new members answer, but C sees no leader yet."""
    stops(scene)
    scene.reports(C, cluster_id=OTHER_CLUSTER, leader=None)
    starts(scene, A, B)


def test_a_new_member_that_falls_silent_for_a_moment_is_recorded(scene: Scene) -> None:
    serves_with_a_lagging_member(scene)
    for answer in (ex.SILENT, replace(ex.status(C), cluster_id=OTHER_CLUSTER)):
        scene.passes(6)
        scene.answers[C] = answer
        has_formed(scene)
        scene.summary()
    assert troubles(scene) == ["i-c fell silent"]
    assert [change.text for change in scene.summary().changes if change.event == Event.ANSWERS] == ["i-c answers again"]


def test_a_second_stop_that_is_abandoned_was_an_outage(scene: Scene) -> None:
    stops(scene)
    starts(scene, A, B)
    serving, again = dict(scene.answers), replace(STOP, stops_generation=2)

    scene.aws.put(again)
    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)
    for _ in range(3):
        has_formed(scene, membership=ex.TIMEOUT, hold=again)
        scene.passes(6)
        assert troubles(scene) == []

    scene.aws.sim.empty_bucket("hold.json")
    scene.answers = serving
    scene.passes(6)
    has_formed(scene, hold=None)
    assert troubles(scene) == [NO_QUORUM, "i-b sees a quorum again"]


def test_another_trouble_is_recorded_at_once(scene: Scene) -> None:
    stops(scene)
    scene.reports(A, errors=("alarm:CORRUPT",))
    assert troubles(scene) == ["problem began: etcd has found corrupt data"]


def test_an_abandoned_stop_was_an_outage(scene: Scene) -> None:
    stops(scene)
    scene.answers = {name: ex.status(name) for name in (A, B, C)}
    ends_the_hold(scene)
    assert troubles(scene) == ["i-c fell silent", NO_QUORUM, "i-b sees a quorum again"]


def test_a_stop_that_does_not_end_is_recorded_with_its_beginning(scene: Scene) -> None:
    stops(scene)
    stopped_by = scene.now
    scene.passes(LONGEST.total_seconds())
    (lost,) = (change for change in scene.summary().changes if change.text == NO_QUORUM)
    assert lost.at < stopped_by


def test_an_instance_that_restores_more_slowly_than_the_others_needs_no_repair(scene: Scene) -> None:
    stops(scene, sees_the_hold=False)
    scene.passes(6)
    has_formed(scene, A)
    summary = scene.summary()
    assert summary.verdict.startswith("Degraded: generation 2 has a quorum, and i-b has not joined it yet")
    assert summary.todo.startswith("Wait")
    assert troubles(scene) == []


def test_members_that_have_just_started_are_asked_again_before_they_count_as_silent(scene: Scene) -> None:
    """A connection that has failed answers nothing until its next attempt."""
    stops(scene, sees_the_hold=False)
    scene.passes(6)
    scene.reports(B, cluster_id=OTHER_CLUSTER)
    has_formed(scene)

    def reconnect(_: object) -> None:
        for name in (A, C):
            scene.reports(name, cluster_id=OTHER_CLUSTER)

    summary = scene.agents[B].refresh(replace(scene.witnesses, sleep=reconnect), watched=True)
    assert "1 of 3 voters answers" not in summary.verdict
    assert summary.voters.answering == 3
