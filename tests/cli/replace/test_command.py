"""The order of the steps of `replace`, on a series of states. The lab has the reads, and the agents' part."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.main import parser_for
from agent.cli.replace.command import replace_with
from agent.cli.replace.plan import ABANDONED_AFTER, Setup
from agent.cli.shared import console
from agent.model.faults import NothingChangedYet, Refused, Unavailable
from agent.model.hold import Hold
from agent.model.known import UnknownReason
from agent.summary.values import AgentState
from tests.cli.replace.examples import (
    ABANDONED,
    BROKEN,
    FAILED_LAUNCH,
    GONE,
    HEALTHY,
    LAUNCH,
    LEADS_WITHOUT_AGENT,
    LEAVING,
    REPLACED,
    SEEN_SILENT,
    SHORT,
    TERMINATION,
    WAITING,
    WITHOUT_A_ROUTE,
    state,
)
from tests.kit.examples.cluster import MEMBERS, NOW, SILENT, A, B, C, D, status, voter

NO_ANSWER = Unavailable(UnknownReason.TIMEOUT, "no answer")


class Scene:
    """The reader, its client and the clock. Each pause brings the next state, and the last one stays."""

    def __init__(self, *states, while_asking=None, reply=None, history=(LAUNCH, TERMINATION)):
        self.states, self.while_asking, self.reply, self.history = list(states), while_asking, reply, history
        self.termination, self.time, self.done = self, NOW, []
        self.own_hook_waits = True
        self.setup = self.setup_after = Setup(has_hook=True)  # before and after the question
        self.stalls = []  # minutes, of the command during each check

    def run(self, *words):
        args = parser_for(["replace"]).parse_args(["replace", B, *words])
        with console.running(args):
            return replace_with(args, self, self, "cluster prod in account 1, region r", self.ask)

    def ask(self):
        self.done.append("ask")
        if isinstance(self.while_asking, Exception):
            raise self.while_asking
        self.states[0] = self.while_asking or self.states[0]

    def state(self):
        if isinstance(self.states[0], BaseException):
            raise self.states[0]
        return self.states[0]

    def before_a_change(self):
        self.time += timedelta(minutes=self.stalls.pop(0) if self.stalls else 0)
        return self.state(), self.setup_after if self.done else self.setup

    def begin(self):
        self.done.append("terminate")
        if self.reply:
            raise self.reply

    def complete_hook(self):
        self.done.append(self.time - NOW)
        self.states = [REPLACED] if self.own_hook_waits else self.states
        return self.own_hook_waits

    def activities(self):
        return self.history

    def now(self):
        return self.time

    def sleep(self, pause):
        self.time += pause
        self.states = self.states[1:] or self.states


def test_it_asks_terminates_once_and_shows_each_stage_once(capsys):
    scene = Scene(HEALTHY, LEAVING, LEAVING, NO_ANSWER, SHORT, REPLACED)
    assert scene.run() == 0
    out, err = capsys.readouterr()
    assert scene.done == ["ask", "terminate"]
    assert out.startswith(f"Replacing {B} of cluster prod in account 1, region r.\n")
    assert out.endswith(f"Done: {D} has replaced {B}, with the member {MEMBERS[D]}. The cluster is whole.\n")
    assert [err.count(each) for each in ("Terminating:Wait", "cannot tell: no answer", "2 of 3 members")] == [1, 1, 1]


def test_a_disk_that_was_shown_as_kept_does_not_end_unasked():
    scene = Scene(HEALTHY, REPLACED)
    scene.setup = Setup(has_hook=True, volume="vol-1")
    with pytest.raises(Refused, match=r"things changed meanwhile .*no kept volume"):
        scene.run()
    assert scene.done == ["ask"]


def test_a_moved_member_is_called_the_same(capsys):
    moved = replace(voter(D), id=MEMBERS[B])
    assert Scene(HEALTHY, state([A, C, moved], [A, GONE, C, D], answers={B: status(B)})).run() == 0
    assert f"with the same member {MEMBERS[B]}" in capsys.readouterr().out


def test_a_dry_run_neither_asks_nor_changes_and_json_is_alone_on_standard_output(capsys):
    scene = Scene(HEALTHY)
    assert (scene.run("--dry-run", "--json"), scene.done) == (0, [])
    found = json.loads(capsys.readouterr().out)
    assert (found["instance"], found["member"], found["dry_run"]) == (B, str(MEMBERS[B]), True)


@pytest.mark.parametrize(
    ("scene", "done"),
    [
        (Scene(state(silent=[C])), []),
        (Scene(replace(HEALTHY, members=SILENT)), []),
        (Scene(HEALTHY, while_asking=Refused("nothing was changed")), ["ask"]),
        (Scene(HEALTHY, while_asking=state(silent=[C])), ["ask"]),
    ],
)
def test_nothing_is_terminated_after_a_refusal_before_or_after_the_question(scene, done):
    with pytest.raises((Refused, Unavailable), match=r"^nothing was changed"):
        scene.run()
    assert scene.done == done


@pytest.mark.parametrize(
    "scene",
    [Scene(LEAVING, REPLACED), Scene(SHORT, REPLACED), Scene(REPLACED), Scene(HEALTHY, REPLACED, while_asking=LEAVING)],
)
def test_a_repeated_run_only_follows(scene, capsys):
    assert scene.run("--json") == 0
    found = json.loads(capsys.readouterr().out)
    assert (found["had_begun"], found["successor"]) == (True, {"instance": D, "member": str(MEMBERS[D])})
    assert "terminate" not in scene.done


@pytest.mark.parametrize(("found", "stalls"), [(HEALTHY, (0, 10)), (ABANDONED, (0, 0, 10))])
def test_a_command_that_stalls_during_its_checks_neither_terminates_nor_completes_the_hook(found, stalls):
    scene = Scene(found)
    scene.stalls = list(stalls)
    with pytest.raises((Refused, Unavailable), match="the checks took 10 min"):
        scene.run("--timeout", "5m")
    assert scene.done == ["ask"]


def test_a_request_without_a_reply_is_not_repeated():
    scene = Scene(HEALTHY, reply=NO_ANSWER)
    with pytest.raises(Unavailable, match="may have begun"):
        scene.run()
    assert scene.done == ["ask", "terminate"]


def test_an_interrupt_says_that_the_replacement_goes_on(capsys):
    with pytest.raises(KeyboardInterrupt):
        Scene(HEALTHY, KeyboardInterrupt()).run()
    assert "run this command again" in capsys.readouterr().err


def test_the_timeout_says_why_no_successor_came():
    scene = Scene(HEALTHY, SHORT, history=(FAILED_LAUNCH, TERMINATION))
    with pytest.raises(Unavailable, match="a launch of a successor has failed: no capacity"):
        scene.run("--timeout", "5m")
    assert scene.time == NOW + timedelta(minutes=5)


@pytest.mark.parametrize("interruption", [replace(ABANDONED, agent=AgentState.RUNNING), NO_ANSWER, WITHOUT_A_ROUTE])
def test_the_hook_is_completed_after_an_unbroken_silence_of_the_agent(interruption):
    scene = Scene(BROKEN, ABANDONED, interruption, ABANDONED)
    assert scene.run() == 0
    assert scene.done == ["ask", "terminate", timedelta(seconds=6) + ABANDONED_AFTER]


@pytest.mark.parametrize(
    "risky",
    [
        state(instances=[A, WAITING, C], silent=[B, C], agent=AgentState.UNKNOWN, seen_by_another=SEEN_SILENT),
        LEADS_WITHOUT_AGENT,
        replace(ABANDONED, members=SILENT),
        replace(ABANDONED, hold=Hold("ann", "ticket 7")),
    ],
)
def test_the_hook_keeps_an_instance_that_has_become_needed(risky):
    scene = Scene(BROKEN, risky)
    with pytest.raises(Unavailable, match="the hook was not completed"):
        scene.run("--timeout", "5m")
    assert scene.done == ["ask", "terminate"]


def test_after_the_termination_no_failed_check_says_that_nothing_was_changed():
    class WithoutQuorum(Scene):
        def before_a_change(self):
            if "terminate" in self.done:
                raise NothingChangedYet(UnknownReason.UNREACHABLE, "no quorum answers")
            return super().before_a_change()

    with pytest.raises(Unavailable, match="the hook was not completed: no quorum answers"):
        WithoutQuorum(BROKEN, ABANDONED).run("--timeout", "5m")


def test_an_instance_that_is_silent_only_to_this_machine_is_left_to_its_agent():
    scene = Scene(BROKEN, WITHOUT_A_ROUTE)
    with pytest.raises(Unavailable, match="no other agent confirms"):
        scene.run("--timeout", "5m")
    assert scene.done == ["ask", "terminate"]


def test_a_foreign_hook_is_not_called_completed_and_is_looked_at_once_a_minute(capsys):
    scene = Scene(ABANDONED)
    scene.own_hook_waits = False
    with pytest.raises(Unavailable, match="Another hook keeps the instance"):
        scene.run("--timeout", "150s")
    assert scene.done == ["ask", ABANDONED_AFTER, 2 * ABANDONED_AFTER]
    assert "has completed" not in capsys.readouterr().err


@pytest.mark.parametrize("text", ["leader", "8e9e05c52164694d", ""])
def test_only_an_instance_id_names_what_is_to_go(text, capsys):
    with pytest.raises(SystemExit):
        parser_for(["replace"]).parse_args(["replace", text])
    assert "expected an instance ID" in capsys.readouterr().err
