"""What the commands add to `hold.json`."""

import json
from dataclasses import replace

import pytest

from agent.model.arrivals import STOP_REASON
from agent.model.bucket.stored_hold import StoredHold
from agent.model.hold import Hold
from tests.kit.examples.cluster import NOW, A, record

HOLD = Hold("anna", "a look", NOW)
DECIDED = StoredHold(replace(HOLD, stops_generation=1), "run", record(A, generation=2))
RELEASED = StoredHold(completed=DECIDED.decided.nonce, released_by=HOLD)


@pytest.mark.parametrize("stored", [StoredHold(HOLD), DECIDED, RELEASED])
def test_a_command_reads_all_and_an_agent_the_hold(stored):
    assert StoredHold.from_json(stored.to_json(), "etag") == stored
    assert Hold.from_json(stored.to_json()) == stored.hold


@pytest.mark.parametrize("change", [{"decided": "{}"}, {"writer": 7}, {"when": "never"}, {"held": False}])
def test_an_invalid_or_released_hold_decides_nothing(change):
    assert StoredHold.from_json(json.dumps(json.loads(DECIDED.to_json()) | change), "etag").decided is None


def test_a_stop_has_a_writer_or_only_its_reason():
    holds = (DECIDED, StoredHold(replace(HOLD, why=STOP_REASON)), StoredHold(HOLD), RELEASED)
    assert [each.is_stop for each in holds] == [True, True, False, False]


def test_only_the_records_own_hold_or_its_release_shows_that_the_stop_has_lasted():
    holds = (DECIDED, RELEASED, StoredHold())
    assert [each.has_held_for(DECIDED.decided) for each in holds] == [True, True, False]
    assert not any(each.has_held_for(replace(DECIDED.decided, nonce="another")) for each in holds)
