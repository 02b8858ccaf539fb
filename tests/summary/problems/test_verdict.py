"""The verdict in each situation, and the advice that goes with it."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.etcd.files.empty_database import empty_snapshot
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import FIRST_GENERATION, SourceSnapshot
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.model.decision.actions import AlertOperator, Decision, FileReport, HeartbeatHook
from agent.model.decision.advice import Do
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.summary import wording
from agent.summary.values import AgentState, EtcdState, Health, Role
from agent.summary.wording import cells
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, D
from tests.kit.examples.hung_instances import two_hang
from tests.summary.scene import Scene

ALERT = Decision(AlertOperator("free some space", Reason.DISK_FULL), "the disk is full", "heal")
START_C = "Start i-c, or AWS deletes its disk in about 10 min."
JUST_NOW = "since 12:01:00 UTC (0 s)"


def test_healthy(scene: Scene) -> None:
    s = scene.summary()
    assert (s.health, s.verdict, s.todo) == (Health.HEALTHY, "Healthy: 3 of 3 voters answer.", "Nothing to do.")
    assert [each.role for each in s.members] == [Role.LEADER, Role.VOTER, Role.VOTER]
    assert s.voters is not None
    assert (s.voters.wanted, s.voters.may_fail, s.voters.zones_that_must_not_fail) == (3, 1, ())
    assert s.backups.unsaved_revisions == 100


@pytest.mark.parametrize(
    ("state", "what", "todo"),
    [
        (InstanceState.STOPPED, "is stopped, silent", f"{START_C} If it is beyond repair, terminate i-c"),
        (InstanceState.TERMINATED, "is terminated, silent", "Wait: the agents will remove the member of i-c"),
        (InstanceState.RUNNING, "is silent", "Bring back i-c: check for a hang"),
    ],
)
def test_a_silent_member_is_named_with_its_time(scene: Scene, state: InstanceState, what: str, todo: str) -> None:
    scene.loses(C, state)
    scene.summary()
    scene.passes(240)
    s = scene.summary()
    assert s.verdict == f"Degraded: i-c {what} since 12:01:00 UTC (4 min)."
    assert s.todo.startswith(todo)
    assert s.voters is not None
    assert (s.voters.answering, s.voters.may_fail, s.voters.zones_that_may_fail) == (2, 0, ())


@pytest.mark.parametrize(
    ("answer", "verdict"),
    [
        ({"leader": None}, "i-c sees no leader"),
        ({"db_size_bytes": 2 * 10**9}, "the database on i-c is over 90% of its quota"),
        ({"errors": ("memberID:12 alarm:CORRUPT ",)}, "etcd found corrupt data, and refuses requests"),
        ({"cluster_id": ex.OTHER_CLUSTER}, f"i-c runs, but its etcd is silent {JUST_NOW}"),
        ({"member_id": ex.MEMBERS[D]}, f"i-c runs, but its etcd is silent {JUST_NOW}"),
    ],
)
def test_a_member_that_answers_can_be_in_trouble(scene: Scene, answer: dict[str, Any], verdict: str) -> None:
    scene.reports(C, **answer)
    assert scene.summary().verdict == f"Degraded: {verdict}."


def test_a_database_is_a_warning_once_its_alert_fires(scene: Scene) -> None:
    four_fifths = ex.a_healthy_three(C).policy.quota_bytes * 4 // 5
    scene.reports(C, db_size_bytes=four_fifths)
    assert scene.summary().problems == ()
    scene.reports(C, db_size_bytes=four_fifths + 1)
    assert scene.summary().verdict == "Healthy, but the database on i-c is over 80% of its quota."
    assert scene.exported() == {"database-nearly-full"}


def test_the_advice_for_a_nearly_full_database_shrinks_its_file(scene: Scene) -> None:
    """The quota counts free pages too, so deleting and compacting do not end the problem."""
    scene.reports(C, db_size_bytes=2 * 10**9)
    assert scene.summary().todo.startswith("Run `etcd-asg-agent etcdctl defrag --member c`")


def test_voters_far_behind(scene: Scene) -> None:
    scene.reports(A, applied_index=5999)
    assert scene.summary().health is Health.HEALTHY
    scene.reports(A, applied_index=6000)
    s = scene.summary()
    assert s.verdict == "Degraded: i-b is far behind the leader."
    assert [each.behind for each in s.members] == [0, 5000, 5000]
    assert "5,000" in [each.text for each in cells(s.members[1], s)]
    scene.reports(A, applied_index=1_798_000_000_000_000)
    s = scene.summary()
    assert "all" in [each.text for each in cells(s.members[1], s)]


@pytest.mark.parametrize(
    ("state", "verdict"),
    [
        (AgentState.DOWN, "Degraded: the agent on i-c is down."),
        (AgentState.STUCK, "Degraded: the agent on i-c is stuck."),
        (AgentState.UNKNOWN, "Healthy: 3 of 3 voters answer."),
    ],
)
def test_only_an_agent_known_to_fail_degrades(scene: Scene, state: AgentState, verdict: str) -> None:
    scene.states[C] = state
    assert scene.summary().verdict == verdict


def test_another_agents_alert_comes_first_and_outlasts_its_reports(scene: Scene) -> None:
    scene.answers[C] = ex.SILENT
    scene.quiet_round(C, ALERT)
    scene.quiet_round(C, Decision(FileReport(FIRST_GENERATION, ex.empty_report(C)), "it is due", "report"))
    s = scene.summary()
    assert (s.verdict, s.todo) == ("Degraded: i-c needs an operator: the disk is full.", "Free some space.")
    assert [each.entry for each in s.problems] == ["disk-full", "EtcdMemberMissing"]


def test_a_hold_is_stated_and_changes_the_advice_but_does_not_degrade(scene: Scene) -> None:
    scene.aws.put(Hold("anna", "moving", NOW))
    s = scene.summary()
    assert (s.health, s.verdict) == (Health.HEALTHY, "Healthy, but on hold by anna since 12:00:00 UTC (60 s).")
    scene.loses(C, InstanceState.TERMINATED)
    scene.passes(20)
    assert scene.summary().verdict.startswith("Degraded: i-c is terminated")
    assert "hold off" in scene.summary().todo


def test_on_hold_the_advice_is_not_to_terminate(scene: Scene) -> None:
    scene.aws.put(Hold("anna", "moving", NOW))
    scene.loses(C)
    assert [(each.do, each.command[1:]) for each in scene.summary().advice] == [("start", ()), ("run", ("hold", "off"))]
    scene.loses(A)
    s = scene.summary()
    assert s.todo.startswith(f"{START_C} Bring back i-a: check for a hang, the disk and the network, and that")
    assert all(step.do is not Do.TERMINATE for step in s.advice)


def test_a_hold_of_one_instance_does_not_hold_the_others(scene: Scene) -> None:
    scene.listing = ex.fleet(ex.instance(A), replace(ex.instance(B), hold=Hold("a tag", "")), ex.instance(C))
    assert scene.summary().verdict == "Healthy, but the agent on i-b is on hold."
    scene.loses(C, InstanceState.TERMINATED)
    scene.passes(20)
    assert scene.summary().todo.startswith("Wait: the agents will remove the member of i-c")


def test_a_silent_leader_that_the_others_follow_is_no_lost_quorum(scene: Scene) -> None:
    scene.answers[A] = ex.TIMEOUT
    s = scene.summary()
    assert (s.verdict, s.members[0].role) == (f"Degraded: i-a runs, but its etcd is silent {JUST_NOW}.", Role.LEADER)


def test_an_unread_formed_json_does_not_undo_the_forming(scene: Scene) -> None:
    scene.loses(A)
    scene.loses(C)
    scene.plays(ex.a_healthy_three(B).seeing(formed=ex.TIMEOUT).remembering(formed=None))
    assert scene.summary().verdict.startswith("No quorum: 1 of 3 voters answers")


def test_aws_that_stays_unread_degrades(scene: Scene) -> None:
    scene.aws.faults.down = {"s3", "ec2"}
    scene.passes(900)
    assert [each.what for each in scene.summary().problems] == ["EC2 has not been read", "the bucket has not been read"]


def test_an_instance_that_the_others_do_not_list_shows_its_own_alert(scene: Scene) -> None:
    scene.plays(ex.a_healthy_three(B).seeing(me=ex.me(D)), ALERT)
    assert scene.summary(D).verdict == "Degraded: i-d needs an operator: the disk is full."
    assert (scene.agents[D].is_listed(), scene.agents[B].is_listed()) == (False, True)


def test_a_hold_that_was_never_read_is_unknown() -> None:
    scene = Scene(first_rounds=False)
    scene.aws.faults.down = {"s3", "ec2"}
    scene.plays(ex.a_healthy_three(B))
    assert scene.summary().holds is None


def test_missing_voters(scene: Scene) -> None:
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)), desired=5)
    s = scene.summary()
    assert (s.verdict, s.todo[:28]) == (
        "Degraded: the cluster has 3 of 5 wanted voters.",
        "Wait: the Auto Scaling group",
    )
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)), replace(ex.instance(D), launched_at=scene.now), desired=5)
    scene.passes(20)
    scene.summary()  # it finds the instance, and the next one asks its agent
    s = scene.summary()
    assert (s.advice[0].what, s.members[-1].role) == ("start the agent on i-d", Role.NONE)
    scene.states[D] = AgentState.STARTING
    assert scene.summary().todo.startswith("Wait: the agents will add the missing voters. If that is not done by ")
    assert scene.summary().advice[0].until == scene.now + timedelta(minutes=10)
    scene.quiet_round(B, membership=ex.membership(*map(ex.voter, (A, B, C)), ex.unstarted(D)))
    assert scene.summary().verdict.startswith("Degraded: i-d is joining since")


def test_two_voters_in_one_zone(scene: Scene) -> None:
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), replace(ex.instance(C), zone="zone-b"))
    voters = scene.summary().voters
    assert voters is not None
    assert (voters.zones_that_may_fail, voters.zones_that_must_not_fail) == (("zone-a",), ("zone-b",))


def test_no_quorum_names_what_can_come_back(scene: Scene) -> None:
    scene.loses(A, InstanceState.TERMINATED)
    scene.loses(C)
    scene.reports(B, leader=None)
    s = scene.summary()
    assert s.verdict == f"No quorum: 1 of 3 voters answers; no leader {JUST_NOW}."
    assert s.todo.startswith(f"{START_C} ")


def test_no_quorum_names_each_instance_that_blocks_the_recovery_once() -> None:
    scene, ended = Scene(first_rounds=False), ex.instance(B, InstanceState.TERMINATED)
    scene.answers = {A: ex.status(A, leader=None)}
    listing = ex.fleet(ended, ex.instance(C, InstanceState.STOPPED), *map(ex.instance, (A, D, ex.E)))
    reports = ex.fresh(ex.data_report(A, B, C), ex.empty_report(D))
    scene.plays(ex.a_lost_three(A).seeing(fleet=listing, reports=reports))
    assert scene.summary(A, watched=False).todo.startswith(f"{START_C} Run `systemctl start etcd-asg-agent` on i-e")


def test_a_quorum_that_needs_a_silent_voter_names_that_voter(scene: Scene) -> None:
    scene.passes(20)
    scene.loses(A, InstanceState.TERMINATED)
    scene.answers[C] = ex.SILENT
    scene.summary()
    scene.passes(20)
    scene.quiet_round(B)
    s = scene.summary()
    assert s.verdict.startswith("Degraded: the members have a quorum, but 1 of 3 voters answers")
    assert s.todo.startswith("Bring back i-c: check for a hang, the disk")


def test_no_quorum_counts_down_to_the_end_of_hung_instances() -> None:
    scene, waiting = Scene(first_rounds=False), two_hang().remembering(unhealthy_since={})
    scene.answers = {A: ex.status(A, leader=None)}
    scene.plays(waiting, waiting.checked)
    scene.plays(waiting, Decision(HeartbeatHook(), "it interrupts the wait"))
    s = scene.summary(D, watched=False)
    assert "in 300 s i-d lets its group terminate i-b and i-c" in s.problems[0].detail
    stop = "etcd-asg-agent hold on --why hung-instances"
    assert "and recover. Writes may be lost." in s.todo
    assert f"If you can bring them back, run `{stop}`." in s.todo


def test_the_wait_for_hung_instances_allows_for_rare_snapshots() -> None:
    scene = Scene(first_rounds=False)
    waiting = two_hang().with_policy(archive_interval=timedelta(0), snapshot_interval=timedelta(minutes=30))
    scene.answers = {A: ex.status(A, leader=None)}
    scene.plays(waiting, waiting.checked)
    assert scene.summary(D, watched=False).problems[0].advice[0].seconds > 30 * 60


def test_members_removed_since_the_last_round_do_not_cost_the_quorum(scene: Scene) -> None:
    scene.listing = ex.fleet(ex.instance(A), desired=1)
    scene.answers, scene.confirmed = {A: ex.status(A)}, ex.membership(ex.voter(A))
    assert scene.summary(A).verdict == "Healthy: 1 of 1 voter answers."


def test_an_instance_that_reaches_nothing_does_not_advise_terminating_the_others(scene: Scene) -> None:
    for each in (A, C):
        scene.loses(each, InstanceState.RUNNING)
    scene.aws.faults.down = {"s3", "ec2"}
    assert scene.summary().todo.startswith("Ask another instance first")
    scene.aws.faults.down.clear()
    scene.passes(20)
    assert scene.summary().todo.startswith("Bring back i-a and i-c:")


@pytest.mark.parametrize(
    ("here", "there", "todo"),
    [
        (AgentState.RUNNING, AgentState.DOWN, "Run `systemctl start etcd-asg-agent` on i-a and i-c:"),
        (AgentState.DOWN, AgentState.DOWN, "Run `systemctl start etcd-asg-agent` on i-a, i-b and i-c:"),
        (AgentState.DOWN, AgentState.UNKNOWN, "Run `systemctl start etcd-asg-agent` on i-b:"),
    ],
)
def test_an_instance_that_reaches_a_closed_port_or_has_just_read_ec2_is_not_cut_off(
    scene: Scene, here: AgentState, there: AgentState, todo: str
) -> None:
    for each in (A, C):
        scene.loses(each, InstanceState.RUNNING)
    scene.states = {A: there, B: here, C: there}
    scene.passes(1)
    assert scene.summary(watched=False).todo.startswith(todo)


def test_a_silent_member_whose_agent_is_down_needs_the_agent(scene: Scene) -> None:
    scene.answers[C], scene.states[C] = ex.SILENT, AgentState.DOWN
    assert "systemctl start etcd-asg-agent" in scene.summary().todo


@pytest.mark.parametrize(
    "seed", [None, ex.seed(ex.manifest(sha256=empty_snapshot()[1].hex()))], ids=["plain", "bumped"]
)
def test_an_empty_generation_is_not_called_restored(scene: Scene, seed: SourceSnapshot | None) -> None:
    scene.quiet_round(B, head=replace(ex.record(A, B, C, generation=2), created_at=NOW, seed=seed))
    assert scene.summary().verdict.startswith("Healthy, but generation 2 began empty")


@pytest.mark.parametrize(
    ("source", "kind", "said"), [(1, "quorum-lost", True), (2, "quorum-lost", False), (1, "operator", False)]
)
def test_a_recovery_that_lacks_a_whole_generation_says_so(scene: Scene, source: int, kind: str, said: bool) -> None:
    head = replace(ex.record(A, B, C, generation=3), created_at=NOW)
    seed = ex.seed(ex.manifest(ex.snapshot_name(generation=source)))
    scene.quiet_round(B, head=replace(head, seed=seed, cause=replace(head.cause, kind=kind)))
    summary = scene.summary()
    assert summary.todo.startswith("If generation 2 took writes, all are lost") is said
    assert any("ANY WRITE TO IT IS LOST" in each.text for each in summary.changes) is said


@pytest.mark.parametrize(("lost", "said"), [(1, False), (2, True)])
def test_a_skipped_number_is_no_lost_generation(scene: Scene, lost: int, said: bool) -> None:
    head = replace(ex.record(A, B, C, generation=5), created_at=NOW, seed=ex.seed(ex.manifest()))
    scene.quiet_round(
        B, head=replace(head, cause=replace(head.cause, kind="quorum-lost", evidence={"generation": lost}))
    )
    assert scene.summary().todo.startswith("If generation 2 took writes" if said else "Check whether")


@pytest.mark.parametrize(("minutes", "verdict"), [(58, "Healthy, but running on restored data"), (60, "Healthy: ")])
def test_a_recovery_is_stated_for_an_hour(scene: Scene, minutes: int, verdict: str) -> None:
    head = replace(ex.record(A, B, C, generation=2), created_at=NOW - timedelta(minutes=minutes))
    head = replace(head, seed=ex.seed(ex.manifest()))
    scene.has_snapshots(ex.a_snapshot(ex.snapshot_name(generation=2)))
    scene.quiet_round(B, head=head)
    assert scene.summary().verdict.startswith(verdict)


def test_a_round_from_before_the_loss_does_not_hide_it(scene: Scene) -> None:
    scene.loses(A)
    scene.loses(C)
    scene.summary()
    scene.passes(30)
    assert scene.summary().health is Health.NO_QUORUM


def test_an_instance_that_is_cut_off_learns_of_the_quorum(scene: Scene) -> None:
    scene.answers = {A: ex.TIMEOUT, B: ex.status(B, leader=None), C: ex.TIMEOUT}
    assert scene.summary().health is Health.NO_QUORUM
    scene.passes(3)
    scene.quiet_round(A)
    assert scene.summary().verdict.startswith("Degraded: the members have a quorum, but i-b has not reached it since")


@pytest.mark.parametrize(
    ("why", "health", "state"),
    [
        (UnknownReason.OURS, Health.UNKNOWN, EtcdState.UNKNOWN),
        (UnknownReason.FAILED, Health.NO_QUORUM, EtcdState.LEADERLESS),
    ],
)
def test_a_failed_login_is_not_silence(scene: Scene, why: UnknownReason, health: Health, state: EtcdState) -> None:
    scene.answers = dict.fromkeys((A, B, C), Unknown(why))
    s = scene.summary()
    assert (s.health, {each.etcd for each in s.members}) == (health, {state})


def test_a_new_instance_shows_the_recovery_with_the_reported_members() -> None:
    scene, example = Scene(first_rounds=False), ex.a_lost_three(D)
    scene.answers = {A: ex.status(A, leader=None)}
    scene.plays(example)
    s = scene.summary(D, watched=False)
    assert s.verdict.endswith("recovering from the loss of the majority; no leader at least since 11:59:00 UTC (60 s).")
    assert ([each.instance for each in s.members if each.member], s.members_confirmed_at) == ([A, B, C], None)
    scene.passes(5)
    scene.plays(example.seeing(head=ex.next_record(), formed=None, snapshots=ex.TIMEOUT))
    assert scene.summary(D, watched=False).backups.snapshots is None, "the listing predates the new generation"


def test_a_new_generation_that_has_not_formed() -> None:
    scene = Scene(first_rounds=False)
    scene.answers = {}
    scene.plays(ex.ready_to_restore(D))
    assert scene.summary(D, watched=False).verdict.startswith("No quorum: recovering into generation 2; no leader")


def test_a_replaced_member_that_ec2_has_forgotten_does_not_hide_the_hold() -> None:
    scene = Scene(first_rounds=False)
    scene.answers, scene.listing = {}, ex.fleet(*map(ex.instance, (A, D, ex.E)))
    scene.plays(ex.a_lost_three(D))
    scene.passes(5)
    for each in (A, D, ex.E):
        scene.plays(ex.ready_to_restore(each).seeing(fleet=scene.listing, hold=Hold("ops", "a look", NOW)))
    assert "`etcd-asg-agent hold off`" in scene.summary(D, watched=False).todo


def test_before_the_first_generation() -> None:
    scene = Scene(first_rounds=False)
    scene.plays(ex.before_the_first_generation(A).seeing(head=ex.TIMEOUT))
    assert scene.summary(A).health is Health.UNKNOWN
    scene.plays(ex.before_the_first_generation(A))
    assert scene.summary(A).verdict == "No quorum: the cluster has not formed yet."


def test_snapshots_are_unknown_while_the_generation_is_unread() -> None:
    scene = Scene(first_rounds=False)
    scene.plays(ex.a_healthy_three(B).seeing(head=ex.TIMEOUT).remembering(head=None))
    assert scene.summary().backups.snapshots is None


def test_members_that_were_never_asked_are_not_called_silent() -> None:
    scene = Scene(first_rounds=False)
    scene.plays(ex.a_healthy_three(B).seeing(membership=ex.TIMEOUT, formed=ex.TIMEOUT))
    assert scene.summary().verdict.startswith("No quorum: no member list is known")


def test_a_restore_test_that_compared_no_keys_says_so(scene: Scene) -> None:
    scene.aws.put(RestoreTestRecord(ex.snapshot_name(), B, RestoreTestResult.PASSED, "", 1.0, compared_keys=False))
    assert dict(wording.facts(scene.summary()))["restore test"].text.endswith("ago; it compared no keys")


def test_a_generation_without_a_snapshot(scene: Scene) -> None:
    scene.has_snapshots()
    assert scene.summary().verdict == "Degraded: generation 1 has had no snapshot since 09:00:00 UTC (3 h)."


def test_a_stray_snapshot_is_named_before_it_stops_a_recovery(scene: Scene) -> None:
    stray = ex.a_snapshot(ex.snapshot_name(generation=7), committed=False)
    scene.has_snapshots(ex.a_snapshot(), stray)
    assert scene.summary().verdict.startswith(f"Degraded: {stray.name} is of a later generation")


@pytest.mark.parametrize(("minutes", "health"), [(1, Health.HEALTHY), (90, Health.DEGRADED)])
def test_an_old_snapshot_matters_only_with_old_unsaved_writes(scene: Scene, minutes: int, health: Health) -> None:
    scene.has_snapshots(ex.a_snapshot(ex.snapshot_name(minutes_ago=120)))
    scene.plays(ex.a_healthy_three(B).remembering(behind_since=NOW - timedelta(minutes=minutes)))
    assert scene.summary().health is health


def test_each_problem_is_a_metric_while_it_lasts(scene: Scene) -> None:
    scene.reports(A, errors=("alarm:NOSPACE",))
    scene.quiet_round(C, ALERT)
    assert scene.exported() == {"database-full", "EtcdAgentNeedsHuman"}
    scene.reports(A, db_size_bytes=ex.a_healthy_three(A).policy.quota_bytes - 1)
    assert scene.exported() == {"database-nearly-full", "EtcdAgentNeedsHuman"}
    scene.reports(A)
    scene.quiet_round(C)
    assert scene.exported() == set()


def test_a_flag_that_voids_a_guarantee_is_stated_on_every_instance(scene: Scene) -> None:
    del scene.agents[C]
    scene.plays(ex.a_healthy_three(C).with_policy(etcd_extra=(("enable-v2", "true"),)))
    s = scene.summary(B)
    assert s.health is Health.HEALTHY
    assert s.verdict.startswith(f"Healthy, but enable-v2 is set on {C}: no backup has the v2 keys")


def test_a_proof_about_the_generation_before_is_not_stated() -> None:
    scene, example = Scene(first_rounds=False), ex.a_lost_three(D)
    scene.answers = {A: ex.status(A, leader=None)}
    scene.plays(ex.a_lost_three(A))
    scene.passes(5)
    scene.plays(example.seeing(head=ex.next_record(), formed=None, reports=()))
    assert scene.summary(D, watched=False).verdict.startswith("No quorum: recovering into generation 2")
