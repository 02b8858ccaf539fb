"""A long log archive as of a time: what is found, and how many pages that takes. Times are seconds since chunk 0."""

import io
import sys
from bisect import bisect_left, bisect_right
from contextlib import redirect_stderr
from datetime import timedelta
from itertools import count

import pytest

from agent.aws.objects import Objects
from agent.bucket.chunk_store import S3ChunkStore, chunk_folder, chunk_key
from agent.bucket.past_objects import PastObjects
from agent.cli.shared.progress import counting, progress
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from tests.kit.aws.bucket_contents import CLUSTER, NOW, ONE
from tests.kit.aws.moto_server import REAL

HOUR, DAY = 3600, 86_400
PUT, DELETED = "Versions", "DeleteMarkers"


def at(second):
    return NOW + timedelta(seconds=second)


def key_of(number):
    return f"etcd/{CLUSTER}/{chunk_key(ONE, number)}"


class Archive:
    """Answers listings of versions. `history` gives a chunk's events, oldest first. moto cannot hold so many."""

    by_a_person = True

    def __init__(self, newest, history):
        self.numbers, self.history = range(newest, 0, -1), history
        self.pages = 0
        self.most_memory = 0  # in the interpreter's blocks

    def as_of(self, second, *watch):
        return PastObjects(Objects(self, REAL, "etcd", CLUSTER), at(second), *watch)

    def call(self, _request, **asked):
        self.pages += 1
        self.most_memory = max(self.most_memory, sys.getallocatedblocks())
        prefix, numbers = asked["Prefix"], self.numbers
        first = max(
            bisect_left(numbers, prefix, key=key_of), bisect_right(numbers, asked.get("KeyMarker", ""), key=key_of)
        )
        page = {"Prefix": prefix, "IsTruncated": False, PUT: [], DELETED: []}
        page["ResponseMetadata"] = {"HTTPHeaders": {"date": "Sun, 22 Nov 2026 08:00:00 GMT"}}
        for number in numbers[first : bisect_left(numbers, f"{prefix}~", key=key_of)]:
            if len(page[PUT]) + len(page[DELETED]) >= asked["MaxKeys"]:
                return page | {"IsTruncated": True, "NextKeyMarker": key_of(number + 1)}
            for kind, second in self.history(number):
                entry = {"Key": key_of(number), "VersionId": str(second), "LastModified": at(second)}
                page[kind].append(entry | {"Size": 1} if kind == PUT else entry)
        return page


def retained(now, kept=DAY, emptied_at=None):
    """A chunk is shipped each second. Retention deletes an hour of them at a time."""

    def history(number):
        deleted_at = min((number // HOUR + 1) * HOUR + kept, emptied_at or sys.maxsize)
        return [(PUT, number), (DELETED, deleted_at)] if deleted_at <= now else [(PUT, number)]

    return history


def listed(view, up_to=None):
    return [each.number for each in S3ChunkStore(view).listed(ONE, up_to)]


def first_deletion(view, stored_since):
    return view.first_deletion(chunk_folder(ONE), at(stored_since))


def test_the_newest_chunks_of_an_hour_ago_need_few_pages():
    s3, then = Archive(4 * DAY, retained(4 * DAY)), 4 * DAY - HOUR
    view = s3.as_of(then)
    assert first_deletion(view, then - 300) is None
    assert next(S3ChunkStore(view).listed(ONE)).number == then - 1
    for number in (*range(then - 300, then), then - 20 * HOUR):
        assert view.address(chunk_key(ONE, number))["VersionId"] == str(number)
    assert s3.pages < 10


def test_a_listing_ends_at_the_chunks_that_retention_had_deleted():
    s3 = Archive(4 * DAY, retained(4 * DAY))
    assert listed(s3.as_of(4 * DAY + 1), 3 * DAY + 1) == [3 * DAY + 1, 3 * DAY]
    assert s3.pages < 15


def test_a_deleted_archive_is_noticed_without_its_expired_chunks():
    end = 4 * DAY
    s3 = Archive(end, retained(end + 9, kept=HOUR, emptied_at=end + 9))
    view = s3.as_of(end + 10)
    assert first_deletion(view, end - 300) == at(end + 9)
    assert listed(view) == []
    assert s3.pages < 25


GAPS = {
    "deleted at once": lambda number: [(PUT, number), (DELETED, DAY)],
    "deleted slowly, newest first": lambda number: [(PUT, number), (DELETED, DAY - number)],
    "without versions": lambda _: [],
    "replicated later": lambda _: [(PUT, 3 * DAY)],
}


@pytest.mark.parametrize("gap", GAPS)
@pytest.mark.parametrize("newest", [4500, 4502], ids=["at the end", "in the middle"])
def test_chunks_behind_a_long_gap_are_listed(gap, newest):
    s3 = Archive(newest, lambda number: GAPS[gap](number) if 2 < number <= 4500 else [(PUT, number)])
    assert listed(s3.as_of(2 * DAY)) == [*range(newest, 4500, -1), 2, 1]

    history = s3.history
    s3.history = lambda number: [(PUT, 1), (DELETED, 9)] if number == 1 else history(number)
    assert listed(s3.as_of(2 * DAY)) == [*range(newest, 4500, -1), 2], "also once the first chunk has expired"


def test_an_archive_that_began_again_is_found_behind_the_expired_one():
    again = {1: [(PUT, DAY)], 2: [(PUT, DAY + 1), (DELETED, DAY + 5)]}
    old = retained(DAY, kept=HOUR)
    view = Archive(2 * HOUR, lambda number: old(number) + again.get(number, [])).as_of(DAY + 9)
    assert listed(view) == [1]
    assert first_deletion(view, DAY) == at(DAY + 5)

    again = {1: [(PUT, DAY), (DELETED, DAY + 5)], 2: [(PUT, DAY + 1)]}
    view = Archive(2 * HOUR, lambda number: old(number) + again.get(number, [])).as_of(DAY + 9)
    assert listed(view, 2 * HOUR) == [2], "also without its first chunk"


def test_a_second_deletion_is_found_behind_the_chunks_of_the_first():
    """The newest 4,000 chunks are deleted, and the shipper goes on at 5001. Then all are deleted."""

    def history(number):
        events = [(PUT, number), (DELETED, 9010 if number > 5000 else 9500)]
        return [*events, (PUT, number + 4099), (DELETED, 9500)] if 5000 < number <= 5400 else events

    assert first_deletion(Archive(9000, history).as_of(9600), 9200) == at(9500)


@pytest.mark.parametrize("newest_at_first", [8999, 9500], ids=["between blocks", "within a block"])
def test_two_deletions_of_the_newest_chunks_do_not_pass_for_retention(newest_at_first):
    """The shipper notices only the second deletion, and goes on at 5001. Retention has deleted 1 to 99."""

    def history(number):
        if number > 5000:
            events = [(PUT, number), (DELETED, newest_at_first + 1 if number <= newest_at_first else 10_000)]
            return events + {5001: [(PUT, 10_100)], 5002: [(PUT, 10_200), (DELETED, 10_300)]}.get(number, [])
        return [(PUT, number), (DELETED, 4000)] if number < 100 else [(PUT, number)]

    view = Archive(9999, history).as_of(DAY)
    assert listed(view) == listed(view, 9999) == [*range(5001, 99, -1)]
    assert first_deletion(view, 10_050) == at(10_300)


@pytest.mark.parametrize("oldest", [1, 100], ids=["before any expiry", "after an expiry"])
def test_a_deletion_in_the_middle_and_then_one_at_the_end_do_not_pass_for_retention(oldest):
    """5000 to 6999 are deleted, and later all newer ones. The shipper goes on at 5000. Its last is deleted too."""

    def history(number):
        if number < 5000:
            return [(PUT, number), *[(DELETED, 4000)] * (number < oldest)]
        events = [(PUT, number), (DELETED, 9000 if number < 7000 else 10_000)]
        return events + [(PUT, number + 5050)] * (number <= 5200) + [(DELETED, 10_300)] * (number == 5200)

    assert listed(Archive(9999, history).as_of(DAY)) == [*range(5199, oldest - 1, -1)]
    assert first_deletion(Archive(9999, history).as_of(DAY), 10_050) == at(10_300)


def test_two_deletions_in_the_middle_hide_no_older_chunks_while_the_first_exists():
    def history(number):
        return [(PUT, number), *[(DELETED, 9000 if number < 7000 else 10_000)] * (5000 <= number < 9000)]

    assert listed(Archive(9999, history).as_of(DAY)) == [*range(9999, 8999, -1), *range(4999, 0, -1)]


def test_neither_a_stray_old_chunk_nor_many_later_ones_hide_a_deletion():
    odd = {9000: [(PUT, 5)], 1500: [(PUT, 1500), (DELETED, 5000)]}
    s3 = Archive(9000, lambda number: odd.get(number, [(PUT, number)] if number < 4000 else []))
    assert first_deletion(s3.as_of(DAY), 1500) == at(5000)


def test_a_failed_listing_is_no_gap_and_is_made_again():
    def fail(_):
        raise Unavailable(UnknownReason.TIMEOUT, "slow")

    s3 = Archive(3, fail)
    view = s3.as_of(DAY)
    with pytest.raises(Unavailable, match="slow"):
        list(S3ChunkStore(view).chunks(ONE, range(1, 4)))
    s3.history = retained(DAY)
    assert listed(view) == [3, 2, 1]


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.tier("night")
@pytest.mark.timeout(600)
def test_a_day_of_chunks_among_ten_times_as_many_old_ones_takes_little_memory_and_shows_progress():
    s3 = Archive(11 * DAY, lambda number: [(PUT, -9), (DELETED, 5 if number > 10 * DAY else -5)])
    screen, ticks, before = Terminal(), count(), sys.getallocatedblocks()
    view = s3.as_of(0, lambda prefix: progress(prefix, 0, lambda: next(ticks) / 100, counting("versions")))
    with redirect_stderr(screen):
        assert sum(1 for _ in S3ChunkStore(view).listed(ONE)) == DAY
    assert s3.most_memory - before < 7 * DAY, "six small values for each chunk, and none for an old version"
    assert screen.getvalue().count(" versions ") > 50
