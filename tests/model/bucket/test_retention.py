"""Which snapshots expire, for any listing and any retention settings."""

from dataclasses import replace
from datetime import timedelta
from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from agent.model.aws.archived_objects import Archived
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.retention import (
    KEEP_UNUSABLE_FOR,
    certain_bases,
    certainly_kept,
    expired,
    kept_bases,
    kept_for,
)
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.policy import Policy
from tests.kit.examples.cluster import NOW, A, a_snapshot, manifest, record, seed, snapshot_name

POLICY = Policy(cluster="prod")
HEAD = record(A, generation=3)
MINUTES = [0, 1, 4, 59, 61, 119, 600, 1439, 1441, 3000, 10_000, 100_000]
names = st.builds(
    lambda generation, revision, minutes: SnapshotName(
        GenerationNumber(generation), revision, NOW - timedelta(minutes=minutes)
    ),
    st.integers(1, 3),
    st.integers(1, 6),
    st.sampled_from(MINUTES),
)
snapshots = st.builds(
    ListedSnapshot,
    names,
    st.sampled_from([60.0 * each for each in MINUTES]),
    st.sampled_from([100, 100, 100, 100, None]),
    st.sampled_from([True, True, True, False]),
    st.sampled_from([False, False, False, True]),
)
listings = st.lists(snapshots, max_size=30, unique_by=lambda each: each.name)
policies = st.builds(
    lambda newest, hourly, daily: replace(POLICY, keep_newest=newest, keep_hourly=hourly, keep_daily=daily),
    st.integers(0, 4),
    st.integers(0, 3),
    st.integers(0, 3),
)
heads = st.one_of(st.just(HEAD), st.builds(lambda name: replace(HEAD, seed=seed(manifest(name))), names))
MANY = settings(max_examples=300, deadline=None)


@MANY
@given(listings, heads, policies)
def test_what_always_stays(listed: list[ListedSnapshot], head: GenerationRecord, policy: Policy) -> None:
    gone, kept = expired(listed, head, policy), kept_for(listed, head, policy)
    sound = [each for each in listed if each.sound]
    stays = [each.name for each in sound if each.name not in gone]
    # The next snapshot is due by the age of the last one stored, whatever time its name gives.
    youngest = min((each.age_seconds for each in sound), default=None)
    assert min((each.age_seconds for each in sound if each.name in stays), default=None) == youngest
    for generation in {each.name.generation for each in sound}:
        assert max(each.name for each in sound if each.name.generation == generation) in stays
    assert all(any(name < other for other in stays) for name in gone), "only behind a newer sound snapshot"
    assert {each.name for each in listed} >= set(gone)
    assert all(kept.values())
    assert all(each.name in gone or each.name in kept for each in listed), "each one that stays has a reason"


@MANY
@given(listings, names, policies)
def test_the_source_snapshot_stays(listed: list[ListedSnapshot], name: SnapshotName, policy: Policy) -> None:
    assert name not in expired(listed, replace(HEAD, seed=seed(manifest(name))), policy)


@MANY
@given(listings, heads, policies, st.integers(1, 500))
def test_expiry_is_complete_and_independent_of_time(
    listed: list[ListedSnapshot], head: GenerationRecord, policy: Policy, days: int
) -> None:
    """While uploads fail or the cluster is idle, the remaining snapshots stay."""
    gone = expired(listed, head, policy)
    assert list(gone) == sorted(gone), "oldest first, in case the deletion is interrupted"
    kept = [each for each in listed if each.name not in gone]
    assert expired(kept, head, policy) == ()
    assert expired([replace(each, age_seconds=each.age_seconds + days * 86_400) for each in kept], head, policy) == ()


def one_every_ten_minutes(count: int) -> list[ListedSnapshot]:
    return [a_snapshot(snapshot_name(10_000 - n, generation=3, minutes_ago=10 * n)) for n in range(count)]


def test_the_newest_stay_and_then_one_an_hour_and_then_one_a_day() -> None:
    listed = one_every_ten_minutes(6 * 24 * 14)
    stays = sorted({each.name for each in listed} - set(expired(listed, HEAD, POLICY)), reverse=True)
    ages = [(NOW - name.taken_at) / timedelta(hours=1) for name in stays]
    gaps = [later - earlier for earlier, later in pairwise(ages)]
    assert all(gap < 0.2 for gap in gaps[:23]), "the two dozen newest"
    assert all(gap < 1.2 for age, gap in zip(ages, gaps, strict=False) if age < 22), "then every hour's last"
    assert all(gap < 25 for gap in gaps), "then every day's"
    assert 24 * 5 <= max(ages) < 24 * 7
    assert len(stays) <= POLICY.keep_newest + POLICY.keep_hourly + POLICY.keep_daily


def test_the_newest_stays_even_if_the_settings_keep_none() -> None:
    listed = one_every_ten_minutes(50)
    nothing = replace(POLICY, keep_newest=0, keep_hourly=0, keep_daily=0)
    assert len(expired(listed, HEAD, nothing)) == 49
    assert listed[0].name not in expired(listed, HEAD, nothing)


def test_snapshots_of_one_second_expire_like_any_others() -> None:
    new, old = (replace(each, age_seconds=5.0) for each in one_every_ten_minutes(2))
    assert expired([old, new], HEAD, replace(POLICY, keep_newest=1, keep_hourly=0, keep_daily=0)) == (old.name,)


def test_without_a_sound_one_nothing_goes() -> None:
    bad = [replace(each, bad=True) for each in one_every_ten_minutes(50)]
    assert expired(bad, HEAD, POLICY) == ()
    assert expired([], HEAD, POLICY) == ()


def test_an_unusable_snapshot_stays_for_a_day_by_the_buckets_clock() -> None:
    """By the times in the names, one instance with a fast clock would expire every upload in progress."""
    day = KEEP_UNUSABLE_FOR.total_seconds()
    year_ahead = a_snapshot(snapshot_name(900, generation=3, minutes_ago=-525_600), age_seconds=10.0)
    under_way = a_snapshot(snapshot_name(890, generation=3, minutes_ago=0), age_seconds=10.0 + day, committed=False)
    assert expired([year_ahead, under_way], HEAD, POLICY) == ()
    old = replace(under_way, age_seconds=11.0 + day)
    assert expired([year_ahead, old], HEAD, POLICY) == (old.name,)


def test_a_source_snapshot_with_a_foreign_name_is_ignored() -> None:
    foreign = replace(HEAD, seed=replace(seed(manifest()), manifest="elsewhere/backup.json"))
    assert expired(one_every_ten_minutes(3), foreign, POLICY) == ()


def test_the_newest_archived_and_the_newest_readable_both_stay() -> None:
    moved = (Archived("acme", "key", "GLACIER"),)
    readable, *others = [a_snapshot(snapshot_name(700 + n, generation=3, minutes_ago=90 - 10 * n)) for n in range(5)]
    listed = [readable, *(replace(each, archived=moved) for each in others)]
    tight = replace(POLICY, keep_newest=1, keep_hourly=0, keep_daily=0)
    gone = expired(listed, HEAD, tight)
    assert gone == tuple(each.name for each in others[:-1])
    assert "S3 has not archived" in kept_for(listed, HEAD, tight)[readable.name]


@settings(max_examples=100)
@given(listings, listings, policies)
def test_no_snapshot_expires_that_a_later_listing_shows_as_certainly_kept(
    listed: list[ListedSnapshot], later: list[ListedSnapshot], policy: Policy
) -> None:
    stored = {each.name for each in (*listed, *later)}
    sound = {each.name for each in listed if each.sound}
    assert not certainly_kept(stored, policy) & sound & set(expired(listed, HEAD, policy))
    assert certain_bases(stored, policy) & sound <= set(kept_bases(listed, policy))
