"""The agents agree on the summary and its history, and call AWS for it only when they must."""

from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest

from agent.loop.facts import Reads
from agent.model.bucket.handover import Phase
from agent.model.change import Change
from agent.model.decision.actions import Decision, Quarantine
from agent.model.etcd.cluster import Member
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.summary.changes import merged
from agent.summary.evidence import MAX_ROWS
from agent.summary.values import AgentState, Health, Summary
from agent.summary.views import AgentAnswer, AgentView, BucketHold, Facts, Generation
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.handover import RELEASE, handover
from tests.summary.scene import Scene


def common(summary: Summary) -> Summary:
    """Return the summary without what names the instance that made it."""
    return replace(summary, instance="", members=tuple(replace(each, page=None) for each in summary.members))


def test_a_follower_tells_what_the_leader_does_without_calling_aws(scene: Scene) -> None:
    scene.loses(C)
    scene.plays(ex.with_member_down(ex.a_healthy_three(A), C).seeing(fleet=scene.listing))
    scene.passes(9)
    followers = scene.summary(B, watched=False)
    assert followers.verdict == "Degraded: i-c is stopped, silent since 12:01:00 UTC (9 s)."
    assert common(followers) == common(scene.summary(A, watched=False))
    assert not scene.aws_calls


def test_a_member_that_was_back_is_silent_from_the_second_time(scene: Scene) -> None:
    for answer in (ex.SILENT, ex.status(C), ex.SILENT):
        scene.answers[C] = answer
        scene.passes(10)
        scene.summary(A)
        scene.summary(B)
    assert [scene.summary(each).members[2].silent_since for each in (A, B)] == [scene.now, scene.now]


@pytest.mark.parametrize("by_a_round", [False, True])
def test_an_answer_that_only_one_agent_saw_ends_a_silence(scene: Scene, by_a_round: bool) -> None:
    scene.answers[C] = ex.SILENT
    scene.summary(A)
    scene.summary(B)
    scene.passes(4)
    scene.reports(C)
    if by_a_round:
        scene.plays(ex.a_healthy_three(A))
    else:
        scene.summary(A)
    scene.passes(4)
    scene.answers[C] = ex.SILENT
    assert [scene.summary(each).members[2].silent_since for each in (A, B)] == [scene.now, scene.now]


def test_a_member_that_only_another_agent_reaches_stays_silent(scene: Scene) -> None:
    began = scene.now
    for _ in range(2):
        scene.reports(C)
        scene.summary(A)
        scene.answers[C] = ex.SILENT
        assert scene.summary(B).members[2].silent_since == began
        scene.passes(4)


def test_an_outage_does_not_date_from_the_time_when_one_member_was_cut_off(scene: Scene) -> None:
    scene.quiet_round(C, membership=ex.TIMEOUT)
    scene.passes(20)
    scene.quiet_round(B)
    scene.passes(5)
    scene.loses(A)
    scene.answers[C] = ex.SILENT
    assert scene.summary().problems[0].since == scene.now


def test_a_key_prefix_from_an_agent_of_the_last_release_is_neither_shown_nor_passed_on(scene: Scene) -> None:
    """`/status` and `/view` need no login."""
    for name in (A, B, C):
        scene.reports(name, db_size_bytes=2 * 10**9, db_size_in_use_bytes=2 * 10**9)
    shared = {"largest_prefix": {"read_at": scene.now, "prefix": "/customers/acme/", "percent": 71}}

    def with_the_prefix(address: str) -> AgentAnswer:
        answer = scene.witnesses.agent(address)
        view = msgspec.to_builtins(answer.view)
        return replace(answer, view=msgspec.convert(view | {"facts": view["facts"] | shared}, AgentView))

    summary = scene.agents[A].refresh(replace(scene.witnesses, agent=with_the_prefix), watched=True)
    assert "acme" not in repr(summary)
    assert "acme" not in repr(scene.witnesses.agent(ex.IPS[A]))
    assert summary.verdict == "Degraded: the database on i-a is over 90% of its quota."
    assert "etcd-asg-agent space" in summary.todo


def test_many_looks_cost_few_calls_even_if_aws_fails(scene: Scene) -> None:
    scene.aws.faults.down = {"s3", "ec2"}
    for _ in range(30):
        scene.summary()
        scene.passes(0.5)
    s = scene.summary(watched=False)
    assert scene.aws_calls == {
        "hold": 15,
        "head": 15,
        "fleet": 1,
        "snapshots": 1,
        "last_restore_test": 1,
        "handover": 1,
    }
    assert (s.health, s.ec2_read_at) == (Health.HEALTHY, NOW), "the older facts stand, with their time"


def test_the_leader_checks_a_capacity_that_may_have_fallen(scene: Scene) -> None:
    scene.passes(300)
    scene.plays(ex.a_healthy_three(A).seeing(fleet=ex.fleet(*scene.listing.instances, desired=5)))
    scene.passes(60)
    healths = [scene.summary(each, watched=False).health for each in (B, B, A, A, B)]
    assert healths == [Health.DEGRADED] * 3 + [Health.HEALTHY] * 2
    assert scene.aws_calls == {"fleet": 1}


def test_a_hold_reaches_the_other_agents_and_their_loops_once(scene: Scene) -> None:
    scene.summary(B)
    assert not scene.agents[B].outdated()
    scene.aws.put(Hold("anna", "moving", NOW))
    scene.passes(1)
    scene.summary(B)
    assert scene.summary(C, watched=False).holds
    assert [scene.agents[C].outdated() for _ in range(2)] == [{Reads.HOLD}, set()]


def test_a_release_reaches_the_loop_of_an_agent_whose_status_is_asked(scene: Scene) -> None:
    scene.summary(B)
    scene.aws.put(handover(Phase.SHARED, direction=RELEASE))
    scene.passes(15)
    scene.summary(B)
    assert [scene.agents[B].outdated() for _ in range(2)] == [{Reads.HOLD}, set()]


def test_a_deleted_snapshot_reaches_the_other_agents_and_their_loops_once(scene: Scene) -> None:
    scene.passes(15)
    scene.summary(B)
    assert not scene.agents[B].outdated()
    scene.has_snapshots()
    scene.passes(15)
    scene.summary(B)
    assert scene.summary(C, watched=False).backups.protected is False
    assert [scene.agents[C].outdated() for _ in range(2)] == [{Reads.SNAPSHOTS}, set()]


def test_only_news_asks_for_a_refresh(scene: Scene) -> None:
    scene.passes(3)
    assert not scene.quiet_round(B)
    assert scene.quiet_round(B, local=ex.status(B, leader=C))


def test_an_agent_of_another_instance_or_cluster_is_not_believed(scene: Scene) -> None:
    scene.agents[C] = scene.agents[A]
    assert scene.summary().members[2].agent is AgentState.UNKNOWN
    del scene.agents[C]
    scene.plays(ex.a_healthy_three(C).with_policy(cluster="other"))
    assert scene.summary().members[2].agent is AgentState.UNKNOWN


def test_a_fact_from_the_future_is_ignored() -> None:
    known = Facts(hold=BucketHold(NOW, None))
    assert known.updated(Facts(hold=BucketHold(NOW + timedelta(hours=1), None)), NOW) == known


@pytest.mark.parametrize(("number", "seconds", "shown"), [(1, 3, 2), (1, 6, 1), (0, 3, 0)])
def test_a_clock_that_is_ahead_brings_no_replaced_generation_back(number: int, seconds: int, shown: int) -> None:
    """A read that is certainly later, or that finds no record, shows that records were deleted."""
    later = NOW + timedelta(seconds=seconds)
    new, other = Facts(generation=Generation(NOW, 2)), Facts(generation=Generation(later, number))
    assert new.updated(other, later).generation.number == other.updated(new, later).generation.number == shown


def test_a_large_fleet_gets_few_rows_and_members_first(scene: Scene) -> None:
    many = (replace(ex.instance(D), id=InstanceId(f"i-{number:03}")) for number in range(300))
    scene.listing = ex.fleet(*scene.listing.instances, *many, desired=303)
    rows = scene.summary().members
    assert len(rows) == MAX_ROWS
    assert [(each.instance, each.zone) for each in rows[:3]] == [(A, "zone-a"), (B, "zone-b"), (C, "zone-c")]


def test_the_history_of_a_replacement_is_the_same_everywhere(scene: Scene) -> None:
    def all_look() -> None:
        for each in (A, B):
            scene.passes(20)
            scene.summary(each)

    def members(*found: Member) -> None:
        for each in (A, B):
            scene.quiet_round(each, membership=ex.membership(ex.voter(A), ex.voter(B), *found))
        all_look()

    all_look()
    scene.loses(C)
    all_look()
    members()
    scene.answers[D] = replace(ex.status(D), is_learner=True)
    members(ex.learner(D))
    scene.answers = {each: ex.status(each, leader=B) for each in (A, B, D)}
    members(ex.voter(D))
    scene.quiet_round(A, Decision(Quarantine("fenced"), "why", "fence"), membership=ex.TIMEOUT)
    assert scene.history(A) == scene.history(B)
    assert scene.history(B) == [
        "EC2 reports i-c as stopped",
        "i-c fell silent",
        "i-c is no longer a member",
        "problem began: the cluster has fewer voters than it wants (i-c cannot join while stopped)",
        "i-d is now a learner",
        "i-d is now a voter",
        "i-b is the leader",
        "i-a moved its data to quarantine",
    ]


def test_an_instance_with_a_new_member_id_has_not_left(scene: Scene) -> None:
    scene.summary()
    scene.reports(C, member_id=ex.MEMBERS[D])
    scene.quiet_round(B, membership=ex.membership(ex.voter(A), ex.voter(B), replace(ex.voter(C), id=ex.MEMBERS[D])))
    assert scene.history() == ["i-c is now a voter"]


def test_an_agent_that_was_cut_off_does_not_blame_the_others(scene: Scene) -> None:
    reachable = scene.answers
    scene.summary()
    scene.answers = {A: ex.TIMEOUT, B: ex.status(B, leader=None), C: ex.TIMEOUT}
    scene.summary()
    scene.answers = reachable
    scene.passes(1)
    scene.summary()
    assert scene.history(A) == ["i-b sees no quorum", "i-b sees a quorum again", "i-a is the leader"]


def test_merging_keeps_a_relapse() -> None:
    def change(seconds: int, text: str) -> Change:
        return Change(NOW + timedelta(seconds=seconds), "i-c etcd", text)

    seen = [change(0, "silent"), change(5, "back"), change(9, "silent"), change(900, "silent")]
    assert merged([change(2, "silent"), *seen, *seen]) == tuple(seen)


def test_a_clock_that_is_set_back_erases_no_history(scene: Scene) -> None:
    scene.summary()
    scene.answers[C] = ex.SILENT
    scene.summary()
    scene.passes(-3600)
    assert scene.history() == ["i-c fell silent"]


def test_an_agent_whose_clock_is_ahead_hides_no_hold(scene: Scene) -> None:
    scene.passes(50)
    scene.quiet_round(A, hold=None)
    scene.passes(-50)
    scene.aws.put(Hold("anna", "moving", NOW))
    assert scene.summary().holds


def test_a_bug_in_one_read_does_not_freeze_the_summary(scene: Scene) -> None:
    bug, bucket = KeyError("a bug"), scene.aws.bucket
    for read in (scene.aws.cloud.fleet, bucket.hold, bucket.head, bucket.snapshots, bucket.handover):
        read.side_effect = bug
    bucket.last_restore_test.side_effect = bug
    scene.summary()
    scene.loses(C)
    assert scene.summary(watched=False).health is Health.DEGRADED
    assert scene.exceptions == [bug] * 6


def test_an_agent_whose_clock_is_behind_makes_no_silence_look_longer(scene: Scene) -> None:
    scene.clocks[A] = timedelta(seconds=-20)
    scene.loses(C)
    scene.quiet_round(A, answers=ex.answers(A, B, silent=(C,)))
    assert [row.silent_since for row in scene.summary(B).members] == [None, None, scene.now]
