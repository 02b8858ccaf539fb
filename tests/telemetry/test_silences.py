"""The log says once that a member is silent, and once that this has ended."""

import logging
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import pytest

from agent.model.decision.actions import Decision, NoAction, Outcome, Result
from agent.model.round import Round
from agent.telemetry.decisions import Decisions
from agent.telemetry.log import JsonLines
from agent.telemetry.outages import Outages
from tests.kit.examples import cluster
from tests.kit.examples.cluster import SILENT, A, B, C, D, Example

BEGINS, ENDS = "a member is silent", "a member answers again"
C_SILENT = cluster.answers(A, B, silent=(C,))


@dataclass
class Rounds:
    """Idle rounds of A's agent, 10 s apart."""

    caplog: pytest.LogCaptureFixture
    last: Example = field(default_factory=cluster.a_healthy_three)
    decisions: Decisions = field(default_factory=lambda: Decisions(Outages()))

    def __call__(self, times: int = 1, **seen: Any) -> list[str]:
        self.caplog.clear()
        for _ in range(times):
            observed = (
                cluster.a_healthy_three().seeing(now=self.last.observed.now + timedelta(seconds=10), **seen).observed
            )
            self.last, idle = Example(observed, self.last.memory).after_round(), Decision(NoAction(), "because", "rest")
            no_time = timedelta(0)
            self.decisions.log_round(
                Round(observed, idle, (), idle, Result(Outcome.DONE), self.last.memory, no_time, no_time)
            )
        return self.caplog.messages


@pytest.fixture
def rounds(caplog: pytest.LogCaptureFixture) -> Rounds:
    caplog.set_level(logging.INFO, "agent")
    return Rounds(caplog)


def test_a_silence_is_two_lines_however_long_it_lasts(rounds: Rounds) -> None:
    assert rounds() == ["all is well"]
    for _ in range(2):
        assert rounds(200, answers=C_SILENT) == [BEGINS]
        line = JsonLines(journal=False).format(rounds.caplog.records[0])
        assert all(each in line for each in ("warning", C, "docs/operate.md#etcdmembermissing"))
        assert rounds(3, membership=SILENT, answers=cluster.answers()) == [], (
            "without a quorum the members are not asked"
        )
        assert rounds(answers=C_SILENT) == []
        assert rounds(10) == [ENDS]


def test_all_is_not_well_while_a_member_is_silent(rounds: Rounds) -> None:
    assert rounds(5, answers=C_SILENT) == [BEGINS]
    assert rounds() == [ENDS, "all is well"]


def test_a_removed_member_does_not_answer_again(rounds: Rounds) -> None:
    rounds(answers=C_SILENT)
    two = {"membership": cluster.membership(cluster.voter(A), cluster.voter(B)), "answers": cluster.answers(A, B)}
    assert rounds(5, **two) == ["a silent member is no longer in the member list", "all is well"]


def test_a_flapping_member_is_four_lines(rounds: Rounds) -> None:
    rounds()
    assert [line for _ in range(20) for line in rounds(answers=C_SILENT) + rounds(2)] == [BEGINS, ENDS, BEGINS]
    assert rounds(10) == [ENDS]


def test_a_joining_member_has_time_to_start(rounds: Rounds) -> None:
    rounds()
    joining = {
        "membership": cluster.membership(*map(cluster.voter, (A, B, C)), cluster.unstarted(D)),
        "answers": cluster.answers(A, B, C, silent=(D,)),
    }
    assert rounds(3, **joining) == []
    assert rounds(9, **joining) == [BEGINS]


def test_a_short_silence_is_not_logged_while_the_agents_own_reads_fail(caplog: pytest.LogCaptureFixture) -> None:
    outages = Outages()
    outages.log_changes(cluster.a_healthy_three().seeing(local=SILENT).observed, None)
    rounds = Rounds(caplog, decisions=Decisions(outages))
    assert rounds(30, answers=C_SILENT) == []
    assert rounds(30, answers=C_SILENT) == [BEGINS]


def test_the_local_member_is_left_to_the_log_of_outages(rounds: Rounds) -> None:
    rounds()
    assert rounds(answers=cluster.answers(B, C, silent=(A,))) == []
