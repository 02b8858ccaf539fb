"""The names and contents of the objects that keep the history."""

import json
from datetime import timedelta

import pytest

from agent.bucket.client import NUMBERED_FOLDER
from agent.model.bucket.recorded_changes import COMMAND, FOLDER, Batch, BatchName, for_viewers
from agent.model.change import MOST_KEPT, Change, Event
from agent.model.limits import DOCUMENT
from tests.kit.examples.cluster import NOW, A

MOVED = Change(NOW, "leader", "i-a is the leader", Event.LEADS, A)
NAME = BatchName(NOW, A, "n1")


def test_the_newest_object_is_listed_first_and_no_agent_takes_it_for_a_generations() -> None:
    later = BatchName(NOW + timedelta(microseconds=1), "i-z", "z")
    assert later.key < NAME.key
    assert BatchName.in_key(later.key) == later
    assert not NUMBERED_FOLDER.fullmatch(NAME.key)


@pytest.mark.parametrize("rest", ["", "notes.txt", f"{'0' * 18}.i-a.n.json", f"{'9' * 18}.a/b.n.json", "1.i-a.n.json"])
def test_an_odd_key_has_no_name(rest: str) -> None:
    assert BatchName.in_key(FOLDER + rest) is None


def test_an_object_from_the_future_is_not_believed() -> None:
    assert NAME.is_plausible(NOW - timedelta(minutes=15))
    assert NAME.is_plausible(None)
    assert not NAME.is_plausible(NOW - timedelta(minutes=16))


def test_only_a_commands_object_names_an_operator() -> None:
    batch = Batch((MOVED,), "anna")
    assert Batch.from_json(batch.named(COMMAND, "n"), batch.to_json()) == batch
    assert Batch.from_json(NAME, batch.to_json()) == Batch((MOVED,))


def test_fields_of_a_later_release_are_ignored() -> None:
    text = json.dumps({"more": 1, "changes": [{**MOVED.to_document(), "more": 1}]})
    assert Batch.from_json(NAME, text) == Batch((MOVED,))


@pytest.mark.parametrize("text", ["{", "[]", "{}", Batch((Change(NOW + timedelta(days=1), "a", "b"),)).to_json()])
def test_an_invalid_object_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"(?i)expect"):
        Batch.from_json(NAME, text)


@pytest.mark.parametrize("fields", [2, 5], ids=["without an event", "with one"])
def test_the_largest_batch_fits_a_document(fields: int) -> None:
    wide = "\U0001f600" * 5000
    text = Batch((Change(NOW, *[wide] * fields),) * (2 * MOST_KEPT), wide).to_json()
    assert len(text) <= DOCUMENT.most
    assert len(Batch.from_json(NAME, text).changes) == MOST_KEPT


@pytest.mark.parametrize(
    ("said", "stored"),
    [
        ("failed to open WAL: walpb: crc mismatch", "failed to open WAL: walpb: crc mismatch"),
        ("tocommit(9) is out of range [lastIndex(7)]", "tocommit(9) is out of range [lastIndex(7)]"),
        ("member 8e9e05c52164694d is removed", "member 8e9e05c52164694d is removed"),
        (r'put:<key:"/db/\"pass" value:"hunter2">', "put:<key:… value:…>"),
        ('panic: bad key "/db/pa', "panic: bad key …"),
        ("revision of [47 100 98] not found", "revision of … not found"),
        ("key[0]=(hex)2f6462 on leaf page", "key[0]=(hex)… on leaf page"),
        (f"token {'ab' * 20}", "token …"),
        ("dial https://root:hunter2@host:2379", "dial https://…@host:2379"),
        ("bad --initial-cluster-token=hunter2 given", "bad --initial-cluster-token=… given"),
    ],
)
@pytest.mark.parametrize("aspect", ["exit", "error", "removal", "replacement"])
def test_etcds_words_are_stored_without_what_may_be_data(said: str, stored: str, aspect: str) -> None:
    found = for_viewers(Change(NOW, f"{A} {aspect}", said))
    assert found.text == stored
    assert for_viewers(found) == found
    assert "hunter2" not in Batch((Change(NOW, f"{A} {aspect}", said),)).to_json()


def test_an_operators_reason_stays_as_it_is() -> None:
    held = Change(NOW, "hold", 'on hold by anna: see "ticket=7"')
    assert for_viewers(held) == held
