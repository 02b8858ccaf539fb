"""Examples of a healthy cluster in which one member has other data than the majority."""

from __future__ import annotations

from dataclasses import replace

from agent.model.etcd.comparison import compare
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import Example, status


def at_revision(example: Example, name: InstanceId, revision: int) -> Example:
    """Return the example with another revision in one member's answer. The others have 900."""
    answer = replace(status(name), revision=revision)
    return example.answering(name, answer).seeing(
        local=answer if example.observed.me.instance == name else example.observed.local
    )


def compared(example: Example) -> Example:
    """Return the example after a round in which each member has repeated its answer."""
    answers = example.observed.answers.of.values()
    return example.seeing(comparison=compare(example.observed.membership.members, answers, answers)).after_round()


def differing(example: Example, name: InstanceId, revision: int = 895) -> Example:
    return compared(at_revision(example, name, revision))
