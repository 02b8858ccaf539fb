"""Reading the recorded changes is bounded, and an odd object hides no other. Against moto."""

from datetime import UTC, datetime, timedelta
from itertools import count
from types import SimpleNamespace

import pytest

from agent.bucket.recorded_changes import WITHIN, RecordedChanges
from agent.model.bucket.recorded_changes import FOLDER, Batch, BatchName
from agent.model.change import Change
from agent.model.limits import DOCUMENT
from tests.cli import operators_machine
from tests.kit.aws.moto_server import s3_error
from tests.kit.examples.cluster import NOW, A

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk


def day(number: int) -> Batch:
    return Batch((Change(NOW + timedelta(days=number), "leader", str(number)),))


@pytest.fixture
def store(desk) -> RecordedChanges:
    store = desk.side.recorded
    for number in range(-5, 0):
        store.add(day(number), A)
    return store


def test_only_the_newest_objects_are_read(store, gateway) -> None:
    gateway.clear()
    found = store.newest(2)
    assert found.batches == (day(-1), day(-2))
    assert found.cut_off_at == NOW - timedelta(days=3)
    assert len(gateway.heard) == 3


def test_nothing_before_the_wanted_time_is_read_or_missed(store) -> None:
    found = store.newest(2, since=NOW - timedelta(days=2))
    assert (found.batches, found.cut_off_at) == ((day(-1), day(-2)), None)


def test_odd_and_forged_objects_hide_nothing_and_take_one_line(desk, store) -> None:
    future = Batch((Change(datetime.now(UTC) + timedelta(days=9), "leader", "forged"),))
    store.add(future, A)
    bodies = {
        f"{FOLDER}!notes.txt": b"",
        BatchName(NOW, A, "garbled").key: b"\xff{",
        BatchName(NOW, A, "contradicts").key: future.to_json().encode(),
        BatchName(NOW, A, "huge").key: b" " * (DOCUMENT.most + 1),
    }
    for key, body in bodies.items():
        desk.side.objects.put_bytes(key, body, "text/plain", once=False)
    found = store.newest(100)
    assert len(found.batches) == 5
    (unread,) = found.unread
    assert unread.detail.endswith("!notes.txt is not from an agent or a command (and 4 more)")


def test_an_object_that_has_just_expired_is_no_failure_but_a_denied_one_is(store, gateway) -> None:
    gateway.spoil(r"GET \S*/recorded/9", 404, s3_error("NoSuchKey"))
    gateway.spoil(r"GET \S*/recorded/9", 403, s3_error("AccessDenied"))
    found = store.newest(100)
    assert len(found.batches) == 3
    assert [each.why for each in found.unread] == ["denied"]


def test_a_slow_bucket_is_given_up(desk, store) -> None:
    ticks = count()
    slow = RecordedChanges(desk.side.objects, SimpleNamespace(now=lambda: NOW + next(ticks) * WITHIN / 3))
    found = slow.newest(100)
    assert len(found.batches) == 2
    assert [each.why for each in found.unread] == ["timeout"]
