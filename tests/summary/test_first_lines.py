"""The first line of `status` is short for any problem, and the second agrees with the rows."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.status.screen import screen
from agent.model.faults import Refused
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.problem_kinds import Kind
from agent.summary.problems.verdict import with_verdict_from_aws
from agent.summary.values import AgentState, Copy, Summary
from agent.summary.views import Facts
from agent.summary.wording import listed, without_problems
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

LONG = "a text that an operator has chosen, " * 10
SEVEN = [f"i-{number:017x}" for number in range(7)]


def lines_of(summary: Summary) -> list[str]:
    return [line.text for line in screen({"summary": plain(summary)})]


def test_the_first_line_is_short_for_each_kind_and_no_word_is_lost(scene: Scene) -> None:
    summary = scene.summary()
    evidence = Evidence(scene.now, ex.a_healthy_three(B).policy, B, Roster(), Facts(), {}, {})
    for kind in Kind:
        problem = kind.problem(f"{LONG}fails", "an error", since=scene.now - timedelta(days=400))
        verdict, *others = lines_of(with_verdict_from_aws(summary, evidence, problem))
        assert len(verdict) <= 160, kind
        assert f"    {LONG}fails: an error" in others, kind


def test_many_instances_are_counted_in_the_headline_and_named_in_the_detail() -> None:
    problem = Kind.DISK_LOW.problem(f"{listed(SEVEN)} are full", "an error", instances=SEVEN)
    assert problem.headline == "7 instances are full"
    assert problem.detail == f"on {', '.join(SEVEN)}: an error"


def test_a_long_consequence_leaves_its_fact_as_the_headline() -> None:
    problem = Kind.CANNOT_HEAL.problem("a hook is gone", LONG, joined_by=", so ")
    assert (problem.headline, problem.what) == ("a hook is gone", f"a hook is gone, so {LONG}")


@pytest.mark.parametrize(
    ("reason", "headline"),
    [
        (f"s3:PutObject was denied: {LONG}", "i-a: s3:PutObject was denied"),
        (f"etcd exits; {LONG}", "i-a: etcd exits"),
        ("etcd exits; it is old", "i-a: etcd exits; it is old"),
        (f"it fails (a: {LONG})", "i-a: it fails"),
        (f"it (a: {LONG}) fails", "i-a"),
        (LONG, "i-a"),
    ],
)
def test_only_a_short_and_whole_first_clause_of_a_reason_stays_in_the_headline(reason, headline) -> None:
    problem = Kind.AGENT_ALERTS.with_reason("i-a", reason)
    assert problem.headline == headline
    assert problem.what == f"i-a: {reason}"


def test_a_row_that_warns_gives_the_second_line(scene: Scene) -> None:
    healthy = scene.summary()
    *others, last = healthy.members
    empty_copy = replace(healthy.backups, copy=Copy(scene.now, None, is_empty=True))
    one_zone = replace(healthy.voters, zones_that_may_fail=(), zones_that_must_not_fail=("a",))

    assert without_problems(healthy) == "Nothing to do."
    assert "three zones" in without_problems(replace(healthy, voters=one_zone))
    assert without_problems(replace(healthy, voters=one_zone, backups=empty_copy)).endswith("see the line `copy`.")
    down = replace(healthy, members=(*others, replace(last, agent=AgentState.DOWN)))
    assert without_problems(down).endswith(f"see the row of {C}.")


def test_a_leader_that_has_just_stepped_down_is_not_healthy(scene: Scene) -> None:
    scene.reports(A, leader=None)
    assert scene.summary().verdict == f"Degraded: {A} sees no leader."


def test_a_failed_read_of_the_summary_shows_at_once_and_prompts_the_loop(scene: Scene) -> None:
    scene.aws.bucket.hold.side_effect = Refused("it was denied")
    assert scene.summary().todo == "Wait: a read of the bucket has failed, and the agent retries."
    assert "head" in scene.agents[B].outdated()

    scene.aws.bucket.hold.side_effect = None
    scene.passes(1)
    assert scene.summary().todo == "Nothing to do."
