"""The agents record one beginning and one end of each problem that degrades the cluster or raises an alarm."""

import re
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.recorded_changes import for_viewers
from agent.model.change import MOST_KEPT, Change, Turn
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import repair, wait
from agent.model.decision.reasons import Reason
from agent.model.known import Unknown, UnknownReason
from agent.summary import changes
from agent.summary.problem_history import TOLD_OTHERWISE, ProblemHistory, line
from agent.summary.problem_kinds import Alarm, Kind
from agent.summary.values import AgentState, Problem
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import Scene

START = NOW + timedelta(minutes=1)  # of the fixture `scene`
BEGAN = "problem began: etcd has found corrupt data"
RECURS = "problem keeps returning: etcd has found corrupt data"
ENDED = "problem ended: etcd has found corrupt data"


def all_look(scene: Scene, after: float = 10) -> None:
    """Let the time pass. Then each running agent plays a round, and refreshes twice, so that all hear of all."""
    scene.passes(after)
    running = [name for name in scene.agents if name not in scene.states]
    for name in running:
        scene.quiet_round(name)
    for name in running * 2:
        scene.summary(name)


def story(scene: Scene, at: str = A) -> list[tuple[int, str]]:
    """Return the lines about problems, each with its second."""
    lines = (change for change in scene.agents[at].history if change.turn)
    return [(int((change.at - START).total_seconds()), change.text) for change in lines]


def is_corrupt(scene: Scene, is_so: bool, after: float = 10) -> None:
    scene.reports(C, errors=("alarm:CORRUPT",) if is_so else ())
    all_look(scene, after)


@pytest.mark.parametrize("kind", [kind for kind in Kind if kind.label])
def test_every_kind_has_a_fixed_sentence_that_no_agent_changes_or_mistakes(kind: Kind) -> None:
    assert re.fullmatch(r"[^{}]{15,100}[^.]", kind.phrase)
    for turn in Turn:
        change = line(kind, turn, NOW)
        assert (change.turn, change.aspect) == (turn, kind.label)
        assert for_viewers(change) == change == change.clipped()
        assert not change.may_quote_etcd
        assert not changes.shows_a_quorum(change)


def turns_of(scene: Scene, problem: Problem) -> list[Turn | None]:
    """Return what the history gets for a problem that an agent shows for the 12 minutes that raise the alarm."""
    state, history = ProblemHistory(), []
    healthy = scene.summary()
    for step, problems in enumerate([(problem,)] * 3 + [()] * 3):
        state = state.after(replace(healthy, at=START + timedelta(minutes=6 * step), problems=problems), [], history)
        history += state.found
    return [change.turn for change in history]


@pytest.mark.parametrize("kind", [kind for kind in Kind if kind.label and kind not in TOLD_OTHERWISE])
def test_a_warning_has_a_beginning_and_an_end_if_it_raises_the_alarm(scene: Scene, kind: Kind) -> None:
    warning = kind.problem("it is so", degrades=False).advising(repair("repair it"))
    raises_one = kind.value.alarm is not Alarm.NEVER or kind is Kind.ALARM_UNSENT  # that one by silence
    assert turns_of(scene, warning) == ([Turn.BEGAN, Turn.ENDED] if raises_one else [])


def test_a_first_cluster_is_a_problem_only_once_it_needs_an_operator(scene: Scene) -> None:
    assembling = Kind.ASSEMBLING.problem("the cluster has not formed yet")
    assert turns_of(scene, assembling.advising(wait("the agents", "form it", timedelta(minutes=10)))) == []
    assert turns_of(scene, assembling.advising(repair("see the logs"))) == [Turn.BEGAN, Turn.ENDED]


def test_three_agents_tell_one_story(scene: Scene) -> None:
    is_corrupt(scene, True)
    all_look(scene, 3600)
    is_corrupt(scene, False)
    assert [text for _, text in story(scene) if "corrupt" in text] == [BEGAN, ENDED]
    assert story(scene, A) == story(scene, B) == story(scene, C)


def test_a_line_has_the_time_that_status_gives_and_nothing_of_the_problems_text(scene: Scene) -> None:
    def lines(**said) -> tuple[Change, ...]:
        summary = replace(scene.summary(), problems=(Kind.DATABASE_FULL.problem("/secret/ is largest", **said),))
        return ProblemHistory().after(summary, [], []).found

    since = START - timedelta(seconds=70)
    text = "problem began: a database has reached its quota"
    assert lines(since=since) == (Change(since, "problem database-full", text, Turn.BEGAN),)
    assert lines(since=NOW - timedelta(days=2))[0].at == START, "that is the time of a cause"


def test_a_beginning_says_which_agent_has_not_reached_the_quorum(scene: Scene) -> None:
    scene.answers = {A: ex.TIMEOUT, B: ex.status(B, leader=None), C: ex.TIMEOUT}
    for _ in range(3):
        scene.summary(B)
        scene.passes(10)
        scene.quiet_round(A)
    which = "the members have a quorum, but i-b has not reached it"
    assert f"problem began: an agent cannot reach AWS or the quorum ({which})" in scene.history(B)


def test_a_beginning_says_how_a_member_is_missing(scene: Scene) -> None:
    scene.reports(C, leader=None)
    for _ in range(3):
        all_look(scene)
    assert [text for _, text in story(scene)] == [f"problem began: {Kind.MEMBER_MISSING.phrase} (i-c sees no leader)"]


def test_a_beginning_names_the_instances_and_quotes_no_error(scene: Scene) -> None:
    problem = Kind.NEW_CLIENTS_FAIL.problem("new clients cannot connect", "/secret/ fails", instances=[A, C])
    (began,) = ProblemHistory().after(replace(scene.summary(), problems=(problem,)), [], []).found
    assert began.text == "problem began: requests on new connections keep failing (i-a and i-c)"


@pytest.mark.parametrize("with_its_file", [True, False], ids=["restarted", "replaced"])
def test_new_runs_of_all_agents_repeat_no_beginning_and_record_the_end(scene: Scene, with_its_file: bool) -> None:
    is_corrupt(scene, True)
    later = [Change(scene.now + timedelta(milliseconds=n + 1), "leader", str(n)) for n in range(2 * MOST_KEPT)]
    for name in (A, B, C):
        scene.agents[name].history += tuple(later)
    all_look(scene, 700)

    for name in (A, B, C):
        scene.restarts(name, with_its_file=with_its_file)
        all_look(scene)
    is_corrupt(scene, False)
    assert story(scene) == [(10, BEGAN), (750, ENDED)]


def test_a_problem_that_one_agent_alone_sees_lasts_through_that_agents_restart(scene: Scene) -> None:
    def only_b_cannot_ask_c() -> None:
        scene.passes(10)
        for name in (B, A, C):
            scene.answers[C] = Unknown(UnknownReason.OURS, "TLS") if name == B else ex.status(C)
            scene.summary(name)

    only_b_cannot_ask_c()
    only_b_cannot_ask_c()
    (began,) = story(scene)

    scene.states[B] = AgentState.STARTING
    all_look(scene)
    scene.restarts(B)
    all_look(scene)  # B has not found the problem again yet
    only_b_cannot_ask_c()
    assert story(scene) == [began]

    all_look(scene)
    assert story(scene) == [began, (60, f"problem ended: {Kind.READ_OURS.phrase}")]
    assert began[1].endswith(" (i-b cannot ask the etcd on i-c)")


def test_beside_an_agent_that_does_not_tell_the_end_comes_later_but_has_its_time(scene: Scene) -> None:
    scene.states[C] = AgentState.UNKNOWN
    is_corrupt(scene, True)
    is_corrupt(scene, False)
    assert story(scene) == [(10, BEGAN)]
    all_look(scene, 90)
    assert story(scene) == [(10, BEGAN), (20, ENDED)]


def test_an_agent_that_was_stopped_learns_of_the_end(scene: Scene) -> None:
    is_corrupt(scene, True)
    scene.states[B] = AgentState.UNKNOWN
    is_corrupt(scene, False)
    all_look(scene, 90)
    for name in (A, C):
        scene.agents[name].history += tuple(Change(scene.now, "leader", str(n)) for n in range(2 * changes.SHOWN))

    scene.passes(700)
    scene.restarts(B)
    all_look(scene)
    all_look(scene, 90)
    assert story(scene, B) == [(10, BEGAN), (20, ENDED)]


def test_no_problem_ends_while_there_is_no_quorum_to_show_it(scene: Scene) -> None:
    is_corrupt(scene, True)
    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)
    all_look(scene)
    all_look(scene, 100)
    assert (10, BEGAN) in story(scene)
    assert ENDED not in dict(story(scene)).values()


@pytest.mark.parametrize(
    ("kind", "in_its_place"),
    [
        (Kind.BACKUPS_DENIED, Kind.READ_DENIED.problem("i-a cannot read the bucket")),
        (Kind.ARCHIVE_BEHIND, Kind.READ_DENIED.problem("i-a cannot read the bucket")),
        (Kind.READ_DENIED, Kind.BACKUPS_DENIED.problem("S3 denies the backups")),
        (Kind.NEEDS_OPERATOR, Kind.AGENT_ALERTS.problem("i-a needs an operator")),
        (Kind.CERTIFICATE_DUE, Kind.CLIENT_TLS_FAILS.problem("new clients cannot connect")),
        (Kind.AUTHORITY_DUE, Kind.PEER_TLS_FAILS.problem("members cannot reconnect")),
        (Kind.DISK_LOW, Kind.AGENT_ALERTS.problem("i-a needs an operator", cause_entry=Reason.DISK_FULL)),
        (Kind.LOCKED_OUT, Kind.AGENT_ALERTS.problem("i-a needs an operator", cause_entry=Reason.LOCKED_OUT)),
    ],
)
def test_a_problem_does_not_end_by_giving_way_to_another(scene: Scene, kind: Kind, in_its_place: Problem) -> None:
    history = [line(kind, Turn.BEGAN, NOW)]
    state = ProblemHistory()
    for problems in [(in_its_place,)] * 3 + [()] * 2:
        scene.passes(100)
        state = state.after(replace(scene.summary(), problems=problems), [], history)
        history += state.found

    ends = [change for change in history if change.turn is Turn.ENDED and change.aspect == kind.label]
    assert [(change.at - START).total_seconds() for change in ends] == [400]


def test_a_denied_read_just_before_the_denied_backups_is_no_second_story(scene: Scene) -> None:
    state, history = ProblemHistory(), []
    for kind in (Kind.READ_DENIED, Kind.BACKUPS_DENIED):
        scene.passes(1)
        state = state.after(replace(scene.summary(), problems=(kind.problem("denied"),)), [], history)
        history += state.found
    assert [change.text for change in history] == ["problem began: S3 denies the backups"]


def test_what_other_lines_tell_gets_none(scene: Scene) -> None:
    all_look(scene)
    scene.states[B] = AgentState.DOWN
    scene.loses(C)
    all_look(scene)
    all_look(scene, 20)
    assert {"i-c fell silent", "the agent on i-b is down"} <= set(scene.history(A))
    assert story(scene) == []


def test_an_alert_is_told_although_it_begins_and_ends_with_a_start_of_its_agent(scene: Scene) -> None:
    for _ in range(2):
        scene.restarts(B)
        scene.quiet_round(B, Decision(AlertOperator("mend it", Reason.LOCKED_OUT), "why", "alert"))
        scene.summary(B)
        scene.passes(700)

    scene.restarts(B)
    all_look(scene)
    all_look(scene, 90)
    told = [change for change in scene.agents[A].history if change.aspect == "alert"]
    assert [((change.at - START).total_seconds(), change.text) for change in told] == [
        (0, "i-b needs an operator: see `etcd-asg-agent runbook locked-out`"),
        (1410, "i-b no longer needs an operator"),
    ]


@pytest.mark.parametrize("saw_a_quorum", [True, False])
def test_a_lost_quorum_is_told_once_also_if_no_agent_saw_it_go(scene: Scene, saw_a_quorum: bool) -> None:
    if saw_a_quorum:
        scene.summary(A)
    scene.loses(B)
    scene.loses(C)
    scene.reports(A, leader=None)
    for _ in range(3):
        scene.passes(10)
        scene.quiet_round(A, local=scene.answers[A], membership=ex.TIMEOUT)
        told = [text for text in scene.history(A) if "quorum" in text or "problem" in text]
    assert told == ["i-a sees no quorum" if saw_a_quorum else "problem began: no member has a leader"]


def test_a_member_without_a_leader_gets_a_line_unless_that_passes_at_once(scene: Scene) -> None:
    for seconds_without in (0, 10):
        scene.reports(C, leader=None)
        all_look(scene)
        all_look(scene, seconds_without)
        scene.reports(C)
        all_look(scene)
    assert [second for second, _ in story(scene)] == [30, 50]


@pytest.mark.parametrize("why", [UnknownReason.OURS, UnknownReason.DENIED, UnknownReason.NOT_ASKED])
def test_a_member_that_cannot_be_asked_for_a_moment_is_no_problem(scene: Scene, why: UnknownReason) -> None:
    scene.answers[C] = Unknown(why, "its etcd is starting")
    all_look(scene)
    scene.reports(C)
    all_look(scene)
    assert story(scene) == []


def test_a_problem_that_flaps_gets_one_line_for_its_further_returns(scene: Scene) -> None:
    for _ in range(20):
        is_corrupt(scene, True)
        is_corrupt(scene, False)
    assert [text for _, text in story(scene)] == [BEGAN, ENDED] * 3 + [RECURS]

    all_look(scene, 3600)
    assert [each for each in story(scene) if "corrupt" in each[1]][-1] == (400, ENDED)


def test_a_problem_that_returns_for_weeks_pushes_out_only_its_own_lines() -> None:
    important = Change(NOW, "i-b replacement", "i-b asked Auto Scaling to replace it")
    turns = (Turn.BEGAN, Turn.ENDED) * MOST_KEPT
    flapping = [line(Kind.DISK_LOW, turn, NOW + timedelta(hours=n + 1)) for n, turn in enumerate(turns)]
    assert changes.bounded([important, *flapping]) == (important, *flapping[-changes.MOST_OF_A_PROBLEM :])


def test_the_bounds_hold_for_any_number_of_forged_problems() -> None:
    forged = [Change(NOW + timedelta(seconds=n), f"problem {n}", "x", Turn.BEGAN) for n in range(1000)]
    assert len(changes.bounded(forged)) == MOST_KEPT
    assert len(changes.shared(forged)) == 2 * changes.MOST_PROBLEMS


def test_another_releases_sentence_for_a_problem_is_no_second_beginning() -> None:
    first = line(Kind.DISK_LOW, Turn.BEGAN, NOW)
    reworded = replace(first, at=NOW + timedelta(seconds=1), text="problem began: a disk is nearly full")
    assert changes.merged([first, reworded]) == (first,)


def test_an_end_follows_its_beginning_although_the_clocks_differ(scene: Scene) -> None:
    began = line(Kind.CORRUPTION, Turn.BEGAN, START + timedelta(seconds=500))
    scene.agents[A].history += (began,)
    for _ in range(3):
        scene.summary(A)
        scene.passes(90)
    assert story(scene) == [(500, BEGAN), (500, ENDED)]
