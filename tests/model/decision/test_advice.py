"""The sentences that are made from advice."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from agent.model.decision import advice

JOINS = advice.wait("the agents", "add a voter", timedelta(minutes=10))


@pytest.mark.parametrize(
    ("step", "sentence"),
    [
        (JOINS, "Wait: the agents will add a voter."),
        (
            replace(JOINS, until=datetime.fromisoformat("2026-12-18T15:03:00+01:00")),
            "Wait: the agents will add a voter. If that is not done by 2026-12-18 14:03:00 UTC, this advice changes.",
        ),
        (advice.start("i-1", "i-2"), "Start i-1 and i-2."),
        (
            advice.terminate("i-1", effect="the agents then recover", only_if="it is broken", may_lose_writes=True),
            "If it is broken, terminate i-1: the agents then recover. Writes may be lost.",
        ),
        (
            advice.launch("eu-west-1a", "it takes vol-1"),
            "Launch an instance in eu-west-1a, as an AWS administrator: it takes vol-1.",
        ),
        (advice.run("etcd-asg-agent hold off"), "Run `etcd-asg-agent hold off`."),
        (advice.run("systemctl start etcd-asg-agent", "i-1"), "Run `systemctl start etcd-asg-agent` on i-1."),
        (advice.repair("replace the disk of i-1.", "i-1"), "Replace the disk of i-1."),
    ],
)
def test_the_sentence_is_made_from_the_value(step, sentence):
    assert advice.in_words((step,)) == sentence


def test_a_command_is_a_list_of_words_and_a_wait_has_its_length():
    assert advice.run("etcd-asg-agent hold off").command == ("etcd-asg-agent", "hold", "off")
    assert JOINS.seconds == 600
