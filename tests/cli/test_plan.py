"""The output of `plan` and `status`, above all after a loss of quorum."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.plan import plan_lines
from agent.cli.shared.planned_round import with_reported_leader_loss
from agent.model.bucket.generation import LeaderView, Report
from agent.model.decision.actions import Outcome, Result, Wait
from agent.model.decision.tasks import RestoreTest, TaskEnded, TaskRunning
from agent.model.faults import Refused
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.memory.roll_call import roll_call
from agent.model.round import Round
from agent.telemetry import descriptions
from agent.telemetry.recovery import judge
from agent.wiring.status_client import refuse_if_busy
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, A, B, C, D, E, Example
from tests.kit.examples.log_archive import lost_with_archive
from tests.kit.examples.memories import memory_with
from tests.kit.screens import agent_lines

HOURS_AGO = NOW - timedelta(hours=2)


def seen(example: Example) -> Round:
    """Return the example as a finished round."""
    decided = example.decided
    return Round(
        example.observed, decided, (), decided, Result(Outcome.DONE), example.memory, timedelta(0), timedelta(0)
    )


def planned(*reports: Report, example: Example | None = None) -> Round:
    example = example or cluster.a_lost_three(A)
    second = seen(example.seeing(reports=cluster.fresh(*reports)))
    seeded = memory_with(example.memory, no_quorum_since=NOW - timedelta(days=1), leaderless_since=None)
    return with_reported_leader_loss(second, seeded, example.policy)


OURS = cluster.data_report(A, B, C, leaderless_since=HOURS_AGO)


def lines(played: Round, *, verbose: bool = True) -> list[str]:
    return list(plan_lines(played, cluster.a_lost_three(A).policy, verbose=verbose))


def test_the_decision_comes_first_and_the_evidence_only_on_request() -> None:
    played = seen(cluster.a_healthy_three().seeing(fleet=Unknown(UnknownReason.TIMEOUT, "EC2 is slow")))
    brief = lines(played, verbose=False)
    assert brief == [
        "          decision  no action is needed",
        "           because  a quorum answers (2 of 3 voters needed)",
        "           unknown  EC2's instance listing: timed out: EC2 is slow",
        "          evidence  add -v to see every fact that was read",
    ]
    assert lines(played)[:3] == brief[:3]
    assert any(each.startswith("              disk  ") for each in lines(played))


def test_the_loss_is_dated_by_the_local_report() -> None:
    played = planned(OURS, cluster.empty_report(D, leaderless_since=NOW - timedelta(hours=9)))
    assert (played.memory.cluster.no_quorum_since, played.memory.recovery.leaderless_since) == (HOURS_AGO, HOURS_AGO)
    assert "this began at 2026-01-01 10:00:00 UTC" in played.decided.because


def test_without_a_local_report_the_earliest_counts() -> None:
    played = planned(cluster.empty_report(D, leaderless_since=HOURS_AGO), cluster.empty_report(E))
    assert played.memory.cluster.no_quorum_since == HOURS_AGO
    assert planned().memory.cluster.no_quorum_since == NOW, "without reports it starts now"


def test_a_round_with_a_quorum_is_unchanged() -> None:
    healthy = seen(cluster.a_healthy_three())
    assert with_reported_leader_loss(healthy, Memory(), cluster.a_healthy_three().policy) is healthy


def test_during_another_agents_replay_the_wait_is_shown() -> None:
    example = lost_with_archive(E)
    reports = (replace(filed.report, leaderless_since=HOURS_AGO) for filed in example.observed.reports)
    decided = planned(*reports, example=example).decided
    assert "it is the turn of i-d to replay" in decided.because
    assert isinstance(decided.action, Wait)


def test_the_blockers_are_one_a_line() -> None:
    found = lines(planned(OURS))
    assert isinstance(planned(OURS).decided.action, Wait)
    because = next(each for each in found if "because" in each)
    assert "recovery waits" not in because
    assert "this began at" in because
    at = found.index(f"    recovery waits  {D}: EC2 says running, and it has not reported")
    assert found[at + 1] == f"                    {E}: EC2 says running, and it has not reported"
    assert any(each.startswith(f"           reports  {A}, 1 s ago; intact data") for each in found)
    assert any("snapshots  1 of 1 are valid; the newest is" in each for each in found)


def test_a_proven_loss_is_shown_with_its_rule() -> None:
    found = lines(planned(OURS, cluster.empty_report(D), cluster.empty_report(E)))
    assert "              loss  proven: the cluster can never have a leader again" in found
    assert not any("recovery waits" in each for each in found)
    assert any("decision  begin a task" in each for each in found)


def test_a_loss_that_a_roll_call_has_proven_is_shown_too() -> None:
    reports = (OURS, cluster.empty_report(D), cluster.empty_report(E))
    recent = [
        replace(each, sight=LeaderView.LEADERLESS, leaderless_since=NOW - timedelta(seconds=6)) for each in reports
    ]
    called = roll_call(cluster.a_lost_three(A).observed.fleet, cluster.fresh(*recent))
    assert planned(*recent).decision.rule == "wait-for-quorum"
    assert planned(*(replace(each, roll_call=called) for each in recent)).decision.rule == "recover"


def test_with_a_quorum_recovery_is_not_mentioned() -> None:
    found = lines(seen(cluster.a_healthy_three()))
    assert not any("loss" in each or "recovery" in each for each in found)


def test_unfinished_snapshots_are_not_counted_as_sound() -> None:
    example = cluster.a_lost_three(A).seeing(snapshots=(cluster.a_snapshot(committed=False),))
    assert "         snapshots  0 of 1 are valid" in lines(seen(example))
    assert "         snapshots  []" in lines(seen(example.seeing(snapshots=(), reports=())))


def test_a_safety_checks_rejection_is_shown() -> None:
    played = replace(seen(cluster.a_healthy_three()), objections=("no quorum is left",))
    assert "          rejected  no quorum is left" in lines(played)


# ---- status ---------------------------------------------------------------------------------------------------------


def test_status_shows_the_blockers_and_the_time_of_the_loss() -> None:
    played = planned(OURS)
    found = agent_lines(descriptions.round_status(played, judge(played, cluster.a_lost_three(A).policy)))
    assert f"    recovery waits  {D}: EC2 says running, and it has not reported" in found
    assert "   no quorum since  2026-01-01 10:00:00 UTC" in found


def test_status_shows_the_entries_of_a_replay() -> None:
    running = TaskRunning(RestoreTest(cluster.snapshot_name()), NOW, 20480, 1200, 1_728_000)
    status = descriptions.round_status(seen(cluster.a_healthy_three().seeing(work=running)), None)
    assert "              work  testing a restore, 20 KiB and 1,200 of 1,728,000 entries so far" in agent_lines(status)


def test_status_shows_the_hint_the_work_and_what_is_unknown() -> None:
    running = TaskRunning(RestoreTest(cluster.snapshot_name()), NOW, 5_000_000)
    example = cluster.a_healthy_three().seeing(work=running, fleet=Unknown(UnknownReason.TIMEOUT))
    status = descriptions.round_status(seen(example), None)
    status["decision"]["details"] = {"hint": "look"}
    found = agent_lines(status)
    assert "        what to do  look" in found
    assert "              work  testing a restore, 4.8 MiB so far" in found
    assert "           unknown  EC2's instance listing: timed out" in found


def test_status_before_the_first_round() -> None:
    assert list(agent_lines({"cluster": "prod", "decision": None, "waiting": "for the first round to end"})) == [
        "          instance  unknown",
        "          decision  none yet",
        "           because  waiting for the first round to end",
    ]


def test_an_ended_task_is_shown_with_its_outcome() -> None:
    ended = TaskEnded(RestoreTest(cluster.snapshot_name()), NOW, NOW)
    assert descriptions.work(ended)["outcome"] == "done"
    assert descriptions.work(ended)["task"] == "Drill"


def test_a_command_that_would_disturb_the_agent_is_refused() -> None:
    refuse_if_busy({"observation": {"work": {"state": "idle"}}})
    refuse_if_busy({"decision": None})
    with pytest.raises(Refused, match="busy with Drill"):
        refuse_if_busy({"observation": {"work": {"state": "working", "task": "Drill"}}})


def test_a_hold_is_shown_above_the_decision() -> None:
    held = seen(cluster.a_healthy_three().remembering(hold=Hold("anna", "we move the volumes", NOW)))
    assert "              HELD  held by anna since 2026-01-01 12:00:00 UTC: we move the volumes" in lines(held)
    told = descriptions.round_status(held, None)
    assert "              HELD  by anna: we move the volumes" in agent_lines(told)
    assert not any(
        "HELD" in each for each in agent_lines(descriptions.round_status(seen(cluster.a_healthy_three()), None))
    )
    unread = seen(cluster.a_healthy_three().remembering(hold=Unknown(UnknownReason.TIMEOUT, "no answer")))
    assert descriptions.round_status(unread, None)["hold"]["unknown"]["why"] == "timeout"
