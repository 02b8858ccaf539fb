"""Round trips of the bucket's documents, and their older forms. test_documents_strictness.py covers invalid fields."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from agent.model.bucket.generation import (
    FIRST_GENERATION,
    Cause,
    Claim,
    Exclusion,
    Formed,
    GenerationRecord,
    InitialSlot,
    LeaderView,
    Report,
    ReportedData,
    SourceSnapshot,
)
from agent.model.etcd.members import LogEnd, LogPosition, MemberEntry
from agent.model.ids import ClusterId, GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl

A, B = InstanceId("i-a"), InstanceId("i-b")
RECORD = GenerationRecord(
    generation=GenerationNumber(4),
    cluster="prod",
    token="prod-000004-9f3c2a71",
    created_by=A,
    created_at=datetime(2026, 1, 1, 12, 30, tzinfo=UTC),
    agent="0.3.0",
    nonce=Nonce("9f3c"),
    founders={B: PeerUrl("https://10.0.1.6:2380"), A: PeerUrl("https://10.0.1.5:2380")},
    cause=Cause("first", {"desired_capacity": 3, "reported": ["i-a", "i-b"]}),
)
SEEDED = replace(
    RECORD,
    seed=SourceSnapshot("snapshots/000003/00000000000000000812-20260101T120000Z.json", 812, "ab" * 32, "survivor i-a"),
)
FORMED = Formed(ClusterId(0xC1), {MemberId(0xB): B, MemberId(0xA): A})
REPORT = Report(
    A, PeerUrl("https://10.0.1.5:2380"), "boot-1", ReportedData.INTACT, FIRST_GENERATION, ClusterId(0xC1), MemberId(0xA)
)
FULL_REPORT = replace(
    REPORT,
    sight=LeaderView.LEADER,
    seat=InitialSlot.SPENT,
    leaderless_since=datetime(2026, 1, 1, 12, 30, 0, 123_456, tzinfo=UTC),
    running=True,
    position=LogPosition(7, 1004, 1000, pending_changes=True, ends=(LogEnd(5, 900), LogEnd(7, 1004))),
    revision=900,
    members=(MemberEntry(MemberId(0xA), "i-a", (PeerUrl("https://10.0.1.5:2380"),), is_learner=True),),
    restart_members=(MemberEntry(MemberId(0xB), "", (PeerUrl("https://10.0.1.6:2380"),)),),
    trouble="a checksum differs",
)
EXCLUSION = Exclusion(A, "its volume burned", "admin", datetime(2026, 1, 1, 13, tzinfo=UTC), LogEnd(7, 1000))
EMPTY_REPORT = Report(A, PeerUrl("https://10.0.1.5:2380"), "boot-1", ReportedData.NONE)


@pytest.mark.parametrize(
    "document",
    [RECORD, SEEDED, Claim(A, Nonce("9f3c")), FORMED, REPORT, EMPTY_REPORT, FULL_REPORT, EXCLUSION],
    ids=lambda each: type(each).__name__,
)
def test_round_trip(document: Any) -> None:
    assert type(document).from_json(document.to_json()) == document


def test_an_exclusion_without_a_log_end_gets_the_lowest() -> None:
    """Early agents wrote no term and index, and named the object by the instance alone."""
    doc = json.loads(EXCLUSION.to_json())
    del doc["term"], doc["index"]
    old = Exclusion.from_json(json.dumps(doc))
    assert (old.known_to, old.key) == (LogEnd(0, 0), f"{A}.json")


def test_equal_records_have_equal_bytes() -> None:
    """After a lost reply, the agent recognises its own write by its text."""
    turned = GenerationRecord.from_json(RECORD.to_json())
    assert turned.to_json() == RECORD.to_json()
    assert list(json.loads(RECORD.to_json())["founders"]) == [A, B]


def test_ids_are_written_as_etcdctl_prints_them() -> None:
    assert json.loads(FORMED.to_json()) == {"cluster_id": "c1", "voters": {"a": "i-a", "b": "i-b"}}
    assert (str(MemberId(0xAB)), repr(ClusterId(0xAB))) == ("ab", "ClusterId(0xab)")


@pytest.mark.parametrize("text", ["", "{", "[]", "null", '"generation"', "<html>proxy</html>"])
@pytest.mark.parametrize("kind", [GenerationRecord, Claim, Formed, Report])
def test_text_that_is_not_a_json_object_is_refused(kind: Any, text: str) -> None:
    with pytest.raises(ValueError, match=r"\w"):
        kind.from_json(text)


def test_evidence_is_optional() -> None:
    text = json.dumps({**json.loads(RECORD.to_json()), "cause": {"kind": "operator"}})
    assert GenerationRecord.from_json(text).cause == Cause("operator", {})


def test_a_source_snapshot_without_a_bump_is_not_bumped() -> None:
    document = json.loads(SEEDED.to_json())
    del document["seed"]["bump_revision"]
    assert GenerationRecord.from_json(json.dumps(document)) == SEEDED


def test_each_loss_has_its_own_exclusion_key() -> None:
    """An exclusion is written once, so excluding an instance again after a later loss needs another key."""
    assert EXCLUSION.key == "i-a-7-1000.json"
    assert replace(EXCLUSION, known_to=LogEnd(8, 1000)).key != EXCLUSION.key
