"""The hold, as a document, as a tag and in memory."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.model.hold import Hold, from_tag, released
from agent.model.known import NOT_ASKED
from agent.model.memory import remember_hold
from tests.kit.examples.cluster import NOW, TIMEOUT, a_healthy_three
from tests.kit.examples.memories import memory_with

HOLD = Hold("anna@bastion", "we move the volumes", datetime(2026, 11, 22, 7, tzinfo=UTC))


def test_round_trip_and_release() -> None:
    assert Hold.from_json(HOLD.to_json()) == HOLD
    assert Hold.from_json(released("bert", "done", NOW)) is None
    assert str(HOLD) == "held by anna@bastion since 2026-11-22 07:00:00 UTC: we move the volumes"


@pytest.mark.parametrize("text", ["", "hold", "{}", '{"held": "no", "who": "a", "why": "", "when": "2026-01-01T00Z"}'])
def test_a_malformed_document_counts_as_a_hold(text: str) -> None:
    found = Hold.from_json(text)
    assert found is not None
    assert "is malformed" in found.why


@pytest.mark.parametrize("value", [None, "off", "False", " no "])
def test_a_missing_or_negative_tag_is_no_hold(value: str | None) -> None:
    assert from_tag(value, "i-a") is None


@pytest.mark.parametrize("value", ["", "we move the volumes", "true"])
def test_any_other_tag_holds(value: str) -> None:
    found = from_tag(value, "i-a")
    assert found == Hold("the tag etcd-asg-agent:hold of i-a", value)
    assert str(found).endswith(value or "no reason given")


def test_the_last_answer_is_remembered() -> None:
    example = a_healthy_three()
    nothing = memory_with(example.memory, hold=NOT_ASKED)
    assert remember_hold(nothing, example.observed) == nothing
    failed = remember_hold(nothing, replace(example.observed, hold=TIMEOUT))
    assert (failed.bucket.hold, failed.polling.asked_at["hold"]) == (TIMEOUT, NOW)
    told = remember_hold(failed, replace(example.observed, hold=HOLD, now=NOW + timedelta(seconds=5)))
    assert told.bucket.hold == HOLD
    again = remember_hold(told, replace(example.observed, hold=TIMEOUT, now=NOW + timedelta(seconds=9)))
    assert (again.bucket.hold, again.polling.asked_at["hold"]) == (HOLD, NOW + timedelta(seconds=9))
    assert remember_hold(again, replace(example.observed, hold=None)).bucket.hold is None
