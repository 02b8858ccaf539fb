"""The summary before, during and after `adopt` and `release`."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.history import timeline
from agent.cli.status.screen import screen
from agent.decide.recovery.operator_steps import check_of_disks
from agent.model.bucket.handover import Direction, Phase
from agent.model.decision.actions import AlertOperator, Decision, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.members import MemberEntry
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.memory import remember
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.display.agent_facts import agent_facts
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.problems import quorum, waits
from agent.summary.steps import wait
from agent.summary.values import AgentState, Health, Summary
from agent.summary.views import AgentAnswer, Recovery
from agent.telemetry.gauges import SUMMARY_GAUGES, Value
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.kit.examples.kept_volumes import VOLUMES, parked_report, with_two_parked
from tests.summary.problems.handover_scenes import OLD, RECORD, TAG, entry, old, scene_with, url
from tests.summary.scene import DONE, IDLE, Scene

SINCE = "since 12:00:00 UTC (0 s)"


def lines(summary: Summary) -> list[str]:
    return [" ".join(each.text.split()) for each in screen({"summary": plain(summary)})]


def gauges(summary: Summary, *names: str) -> list[Value]:
    rows = {row.name: row for row in SUMMARY_GAUGES}
    return [rows[each].value(summary) for each in names]


def test_unmanaged_members_are_shown_and_are_no_fault() -> None:
    s = scene_with(entry(Phase.SHARED)).summary()
    assert s.verdict == f"Healthy, but the adoption has been open {SINCE}."
    assert s.todo.endswith(", run `etcd-asg-agent adopt --finish`.")
    assert [each.instance for each in s.members if each.unmanaged] == ["i-0old", "old-1", "old-2"]
    assert {
        "old-1 ? - voter 0 976 KiB 3.5.30 unmanaged",
        "handover adopt: shared, by anna",
        "voters 3 wanted, 3 present and 3 unmanaged, 6 answering, 4 needed (generation 1)",
        "hold none",
    } <= set(lines(s))
    assert gauges(s, "handover_phase", "unmanaged_members", "agents_down") == [{"shared": 1}, 3, 0]


def test_no_agent_replaces_a_silent_unmanaged_member() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged[url(OLD[0])] = ex.SILENT
    s = scene.summary()
    assert s.verdict == f"Degraded: old-1 is unmanaged, and silent {SINCE}."
    assert s.todo.startswith(
        "Bring back etcd on old-1, or the network to it: no agent restarts or replaces it. If it is beyond repair"
    )
    assert s.todo.endswith("`etcd-asg-agent etcdctl member remove 101`.")


@pytest.mark.parametrize("has_ids", [True, False])  # `release` names a member first, and records its ID after adding it
def test_a_handover_that_is_first_read_without_a_quorum_marks_its_members(has_ids: bool) -> None:
    scene = scene_with(None, head=ex.record(A, B, C))
    last = entry(Phase.SHARED, Direction.RELEASE)
    if not has_ids:
        last = replace(last, members=tuple(replace(each, id=None) for each in last.members))
    scene.quiet_round(B, membership=ex.SILENT, handover=last)
    assert [each.instance for each in scene.summary().members if each.unmanaged] == ["i-0old", "old-1", "old-2"]


def test_an_unmanaged_member_has_no_doctor() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged[url(OLD[0])] = replace(ex.status(A, leader=None), member_id=OLD[0].id)
    assert scene.summary().todo == "Read etcd's log on old-1, and check its peer port."


def test_a_learner_that_release_has_added_has_its_name_before_it_starts() -> None:
    new = old(1, "new")
    unstarted = replace(new, name=InstanceId(""), client_urls=(), is_learner=True)
    scene = scene_with(entry(Phase.SHARED, Direction.RELEASE, (new,)), (unstarted,))
    scene.unmanaged.clear()
    s = scene.summary()
    assert s.verdict.startswith("Degraded: new is unmanaged, and has not started")
    assert s.todo.startswith("Start etcd on new, with the flags that `release` prints.")


def test_only_the_fleets_voters_count_towards_the_wanted_ones() -> None:
    s = scene_with(entry(Phase.SHARED), joined=(A, B)).summary()
    assert s.verdict == "Degraded: the group has 2 of 3 wanted voters, and i-c is joining."


def test_no_voter_joins_until_release_has_promoted_its_learner() -> None:
    new = (replace(old(1, "new"), is_learner=True),)
    s = scene_with(entry(Phase.SHARED, Direction.RELEASE, new), new, joined=(A, B)).summary()
    assert s.todo.startswith("If `release` no longer runs, run `etcd-asg-agent release`: it promotes new")


def test_a_hold_must_end_before_release_can_promote_its_learner() -> None:
    new, hold = (replace(old(1, "new"), is_learner=True),), Hold("anna", "a look", NOW)
    s = scene_with(entry(Phase.SHARED, Direction.RELEASE, new), new, joined=(A, B), hold=hold).summary()
    assert [each.command[1:] for each in s.advice] == [("hold", "off"), ("release",)]


def test_no_voter_is_missed_while_there_are_seven_or_the_fleet_leaves() -> None:
    five = tuple(map(old, range(1, 6)))
    assert scene_with(entry(Phase.SHARED, members=five), five, joined=(A, B)).summary().health is Health.HEALTHY
    assert scene_with(entry(Phase.HANDING_OVER), joined=(A, B)).summary().health is Health.HEALTHY


@pytest.mark.parametrize(
    ("direction", "phase", "command"),
    [
        (Direction.ADOPT, Phase.TAKING_OVER, "adopt --finish"),
        (Direction.ADOPT, Phase.HANDING_OVER, "adopt --back"),
        (Direction.ADOPT, Phase.HANDED_OVER, "adopt URL"),
        (Direction.RELEASE, Phase.SHARED, "release --finish"),
        (Direction.RELEASE, Phase.TAKING_OVER, "release --back"),
        (Direction.RELEASE, Phase.HANDING_OVER, "release --finish"),
    ],
)
def test_each_phase_names_the_next_command(direction: Direction, phase: Phase, command: str) -> None:
    assert scene_with(entry(phase, direction)).summary().todo.endswith(f"`etcd-asg-agent {command}`.")


@pytest.mark.parametrize(
    ("direction", "hold", "commands"),
    [
        (Direction.RELEASE, None, ["release --finish"]),
        (Direction.ADOPT, None, ["adopt --back"]),
        (Direction.RELEASE, Hold("anna", "a look", NOW), ["hold off", "release --finish"]),
    ],
)
def test_a_member_that_may_not_rejoin_is_not_awaited(direction: Direction, hold: Hold, commands: list[str]) -> None:
    last = entry(Phase.HANDING_OVER, direction)
    scene = scene_with(last, hold=hold)
    del scene.answers[C]
    wiped = ex.before_the_first_generation(C).seeing(handover=last, head=RECORD, fleet=scene.listing, hold=hold)
    scene.plays(wiped, Decision(Wait(Blocker.HANDOVER), "not joining"))
    s = scene.summary()
    assert "i-c has lost its data, and no agent joins during this handover" in s.verdict
    assert [" ".join(each.command[1:]) for each in s.advice] == commands


def test_without_a_quorum_no_termination_helps() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged.clear()
    s = scene.summary()
    assert s.health is Health.NO_QUORUM
    assert s.todo.startswith(
        "Bring back etcd on i-0old, old-1 and old-2, or the network to it: no agent restarts or replaces it."
    )
    assert s.todo.endswith("`etcd-asg-agent recover --exclude unmanaged`. Writes may be lost.")


def test_a_removed_member_in_an_old_list_is_not_taken_for_one_with_an_agent() -> None:
    last = replace(entry(Phase.TAKEN_OVER, members=()), removed=(OLD[2].id,))
    listed = MemberEntry(OLD[2].id, OLD[2].name, OLD[2].peer_urls)
    example = ex.all_terminated().seeing(handover=last, manifest=ex.manifest(members=(ex.entry(A), listed)))
    observed, memory = example.observed, remember(example.memory, example.observed, example.policy)
    played = Round(observed, IDLE, (), IDLE, DONE, memory, timedelta(0), timedelta(0))
    assert Roster().after(played, example.policy).instances == {A}


def test_a_parked_member_is_not_taken_for_one_that_is_starting() -> None:
    """The way out about an etcd that is starting is withheld, and a parked member's never starts."""
    unsettled = parked_report(B, ex.D, position=replace(ex.POSITION, pending_changes=True))
    reports = ex.data_report(A, B, C, volume=VOLUMES[A]), unsettled, parked_report(C, ex.E)
    example = with_two_parked(*reports).remembering(reported=unsettled, reported_at=NOW)
    scene = Scene(first_rounds=False)
    scene.answers, scene.listing = {}, example.observed.fleet
    scene.plays(example)
    view = scene.agents[ex.D].view()
    evidence = Evidence(view.at, Policy("prod"), ex.D, Roster(), view.facts, {}, {ex.D: AgentAnswer("running", view)})
    assert [step.do for step in quorum._way_out(evidence)] == ["repair", "run"]


def test_an_overdue_wait_runs_no_doctor_on_an_unmanaged_member() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged.clear()
    assert waits._suspects(wait("the agents", "recover", Policy("prod")), scene.summary()) == [A, B, C]


def test_no_exclusion_is_advised_while_a_hung_member_names_a_leader() -> None:
    """`recover` would refuse it."""
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged.clear()
    summary, view = scene.summary(), scene.agents[B].view()
    hung = replace(view, recovery=Recovery(False, way_out=(check_of_disks([C]),)))
    evidence = Evidence(view.at, Policy("prod"), C, Roster(), view.facts, {}, {B: AgentAnswer("running", hung)})

    advice = quorum._steps_in_handover((), summary, evidence)
    assert check_of_disks([C]) in advice
    assert [each.command[2] for each in advice if each.command] == ["--from"]


def test_an_alert_does_not_hide_the_recovery() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged.clear()
    scene.quiet_round(C, Decision(AlertOperator("fix the cause", Reason.ETCD_CRASHES), "etcd exits"))
    todo = scene.summary().todo
    assert "Fix the cause. If no quorum can return" in todo
    assert todo.endswith("`etcd-asg-agent recover --exclude unmanaged`. Writes may be lost.")


def test_members_that_all_answer_without_a_leader_may_not_reach_each_other() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged = {each: replace(status, leader=None) for each, status in scene.unmanaged.items()}
    for each in (A, B, C):
        scene.reports(each, leader=None)
    assert scene.summary().todo.startswith("Check that the members' etcds run, and reach each other.")


def test_without_a_quorum_the_most_complete_old_member_is_saved_first() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.unmanaged = {url(OLD[1]): replace(scene.unmanaged[url(OLD[1])], leader=None)}
    assert f"run `etcd-asg-agent recover --from {url(OLD[1])}`: it saves that member's writes" in scene.summary().todo
    assert [each.may_lose_writes for each in scene.summary().advice if each.command] == [True, True]
    scene.reports(A, leader=None, revision=10**6)
    scene.answers = {A: scene.answers[A]}
    assert "`etcd-asg-agent recover --from SOURCE`" in scene.summary().todo, "a member of the group has more"
    scene.unmanaged.clear()
    assert "`etcd-asg-agent recover --from SOURCE`: SOURCE is the client URL" in scene.summary().todo


def test_a_group_that_waits_for_adopt_is_not_told_to_end_its_hold() -> None:
    s = scene_with(None, (), (), head=None, snapshots=()).summary()
    assert (s.health, s.verdict) == (Health.UNKNOWN, "Waiting: the group waits for a cluster to adopt or to restore.")
    assert "adopt URL --dry-run" in s.todo
    assert "second site" in s.todo
    assert len(s.problems) == 1
    assert "hold by the tag etcd-asg-agent:hold of the group: adopt" in lines(s)


def test_a_new_site_is_not_told_to_adopt_during_a_move() -> None:
    s = scene_with(None, (), (), head=None).summary()
    assert "waits for `recover`" in s.verdict
    assert "adopt" not in s.todo


def test_an_adopted_record_without_an_entry_needs_adopt_again() -> None:
    scene = scene_with(None, (), (), formed=None)
    s = scene.summary()
    assert (s.health, s.todo) == (Health.UNKNOWN, "If `adopt` no longer runs, run `etcd-asg-agent adopt`.")
    assert s.holds == ()
    scene.aws.put(Hold("anna", "wait", NOW))
    scene.passes(2)
    assert [each.what for each in scene.summary().problems[1:]] == ["on hold by anna"]


def test_a_cluster_that_is_handed_over_is_no_outage() -> None:
    scene = scene_with(entry(Phase.HANDING_OVER, Direction.RELEASE))
    scene.summary()
    scene.aws.put(replace(entry(Phase.HANDED_OVER, Direction.RELEASE), at=NOW + timedelta(hours=2)))
    scene.answers.clear()
    scene.unmanaged.clear()
    scene.passes(2 * 3600)
    s = scene.summary()
    assert (s.health, s.no_quorum_since, len(s.problems)) == (Health.HEALTHY, None, 1)
    assert lines(s)[:3] == [
        "Handed over: the new members have had the cluster to themselves since 14:00:00 UTC (0 s).",
        "Delete the group when you like: its agents take no more backups.",
        "This group has no member, and serves no clients.",
    ]
    assert [each.member for each in s.members] == [None] * 3
    assert gauges(s, "handover_phase", "unmanaged_members") == [{"handed-over": 1}, None]
    assert scene.history() == [
        f"`release` by anna reached the phase {each}" for each in ("handing over", "handed over")
    ]


@pytest.mark.parametrize(("phase", "shown"), [(Phase.SHARED, True), (Phase.HANDED_OVER, False)])
def test_a_group_that_can_be_deleted_has_no_recovery_and_no_hazard(phase: Phase, shown: bool) -> None:
    status = {
        "summary": plain(scene_with(entry(phase)).summary()),
        "recovery": {"proven_lost": False, "blockers": [{"who": "old-1", "why": "has no fresh report"}]},
        "hazards": {"found": [{"fact": "no deletion protection", "consequence": "it can go", "command": "aws"}]},
    }
    labels = dict(agent_facts(status))
    assert ("recovery waits" in labels, "hazard" in labels) == (shown, shown)


def test_an_agents_alert_is_stated_after_the_handover_too() -> None:
    alert = Decision(AlertOperator("free some space", Reason.DISK_FULL), "the disk is full", "heal")
    s = scene_with(entry(Phase.HANDED_OVER), decision=alert).summary()
    assert s.problems[1].what == "i-a, i-b and i-c need an operator: the disk is full"


@pytest.mark.parametrize(
    ("phase", "generation"), [(Phase.TAKEN_OVER, RECORD), (Phase.SHARED, ex.record(A, B, C, generation=2))]
)
def test_a_finished_handover_and_one_of_an_earlier_generation_are_not_stated(phase: Phase, generation: object) -> None:
    s = scene_with(entry(phase), (), head=generation).summary()
    assert s.handover is None
    assert gauges(s, "handover_phase", "unmanaged_members") == [{}, 0]


def test_an_adopted_generation_is_neither_empty_nor_has_it_initial_members() -> None:
    assert timeline.of_generation(RECORD).text == "generation 1 was created by `adopt`, for a running cluster"


def test_the_lapsed_tag_of_an_adoption_holds_no_instance() -> None:
    scene = Scene(first_rounds=False)
    scene.listing = replace(scene.listing, instances=tuple(replace(each, hold=TAG) for each in scene.listing.instances))
    scene.plays(ex.a_healthy_three(B).seeing(fleet=scene.listing, hold=None))
    assert scene.summary().holds == ()


def test_an_older_agent_that_starts_during_a_handover_is_named() -> None:
    scene = scene_with(entry(Phase.SHARED))
    scene.states[C] = AgentState.OLDER
    s = scene.summary()
    assert s.verdict == f"Degraded: the agent on {C} is older than 0.9.0."
    assert "waiting-handover" in [problem.label for problem in s.problems]
