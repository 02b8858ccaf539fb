"""When an agent publishes its settings, with the real client against moto."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.daemon.publisher import Publisher
from agent.model.aws.location import Location
from agent.model.bucket.publication import Publication
from agent.model.faults import Refused, Unavailable
from agent.system.clock import SystemClock
from tests.cli import operators_machine
from tests.kit.aws.moto_server import REAL, client, s3_error
from tests.kit.examples.cluster import A, B, a_healthy_three, a_stopped_member

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk

LEADING, FOLLOWING, STOPPED = (each.values[0] for each in (a_healthy_three(A), a_healthy_three(B), a_stopped_member()))
FIRST = Publication({"snapshots.keep_daily": 7}, "", "i-0a", "0.3.0", datetime(2026, 1, 1, tzinfo=UTC))
OTHER = replace(FIRST, values={"snapshots.keep_daily": 9}, instance="i-0b")


def publisher_of(desk, current) -> Publisher:
    return Publisher(lambda _needs_authorities: current(), desk.side.publications, SystemClock())


def after(publisher: Publisher, *observations) -> bool:
    for each in observations:
        publisher.note(each)
    return publisher.once()


def entries(desk) -> int:
    return client("s3").list_objects_v2(Bucket=REAL, Prefix=f"etcd/{desk.cluster}/generations/settings/")["KeyCount"]


def test_the_leaders_agent_publishes_what_has_changed(desk) -> None:
    after(publisher_of(desk, lambda: OTHER), FOLLOWING)
    assert desk.side.publications.newest() is None
    after(publisher_of(desk, lambda: FIRST), LEADING)
    after(publisher_of(desk, lambda: replace(FIRST, instance="i-0c", agent_version="0.3.1")), LEADING)
    assert (desk.side.publications.newest(), entries(desk)) == (FIRST, 1)
    after(publisher_of(desk, lambda: OTHER), LEADING)
    assert (desk.side.publications.newest(), entries(desk)) == (OTHER, 2)
    assert desk.side.bucket.head() is None, "an entry is no generation"


def test_a_leader_looks_again_at_once_only_in_a_new_term_or_with_other_authorities(desk) -> None:
    current = [FIRST]
    publisher = publisher_of(desk, lambda: current[0])
    after(publisher, LEADING)
    desk.side.publications.publish(OTHER)
    after(publisher, LEADING)
    assert desk.side.publications.newest() == OTHER
    again = replace(LEADING, local=replace(LEADING.local, raft_term=LEADING.local.raft_term + 2))
    after(publisher, FOLLOWING, again)
    assert desk.side.publications.newest() == FIRST
    current[0] = replace(FIRST, authorities="rotated")
    after(publisher, again)
    assert desk.side.publications.newest().authorities == "rotated"


def test_a_leader_publishes_again_within_a_quarter_of_an_hour_if_the_entries_were_deleted(desk) -> None:
    publisher = publisher_of(desk, lambda: FIRST)
    after(publisher, LEADING)
    client("s3").delete_object(Bucket=REAL, Key=f"etcd/{desk.cluster}/generations/settings/000001.json")
    after(publisher, replace(LEADING, now=LEADING.now + timedelta(minutes=14)))
    assert entries(desk) == 0
    after(publisher, replace(LEADING, now=LEADING.now + timedelta(minutes=15)))
    assert desk.side.publications.newest() == FIRST


def test_an_entry_that_may_not_be_read_is_superseded_once_and_not_at_every_check(desk, gateway) -> None:
    desk.side.publications.publish(OTHER)
    gateway.spoil(f"GET .*/{desk.cluster}/generations/settings/0", 403, s3_error("AccessDenied"), times=99)
    publisher = publisher_of(desk, lambda: FIRST)
    for minutes in (0, 15, 30):
        after(publisher, replace(LEADING, now=LEADING.now + timedelta(minutes=minutes)))
    assert entries(desk) == 2


def test_without_a_leader_an_agent_publishes_only_the_first_entry_and_only_after_a_minute(desk) -> None:
    later = replace(STOPPED, now=STOPPED.now + timedelta(minutes=1))
    after(publisher_of(desk, lambda: FIRST), STOPPED, FOLLOWING, later)
    ours, theirs = Location("111111111111", "eu-west-1"), Location("222222222222", "eu-west-1")
    foreign = [replace(each, me=replace(each.me, location=ours), location=theirs) for each in (STOPPED, later)]
    after(publisher_of(desk, lambda: FIRST), *foreign)
    assert entries(desk) == 0
    after(publisher_of(desk, lambda: FIRST), STOPPED, later)
    after(publisher_of(desk, lambda: OTHER), STOPPED, later)
    assert desk.side.publications.newest() == FIRST


def test_an_agent_with_a_notice_publishes_the_first_entry_at_once_and_adds_the_authorities_later(desk) -> None:
    current = [FIRST]
    publisher = publisher_of(desk, lambda: current[0])
    publisher.note(STOPPED, has_notice=True)
    publisher.once()
    assert desk.side.publications.newest() == FIRST
    assert not desk.side.publications.publish(replace(OTHER, authorities="issued"), only_first=True)
    current[0] = replace(FIRST, authorities="issued")
    after(publisher, STOPPED)
    assert not desk.side.publications.publish(replace(FIRST, authorities="other"), only_first=True)
    assert (desk.side.publications.newest(), entries(desk)) == (current[0], 2)


def test_a_taken_number_counts_as_written_only_for_the_same_entry_and_fails_only_a_leader(desk, gateway) -> None:
    """The listing lacks the entry, as if that was written just after it."""
    publications = desk.side.publications
    publications.publish(FIRST)
    fields = f"<Name>{REAL}</Name><Prefix>etcd/{desk.cluster}/generations/settings/</Prefix>"
    empty = f"<ListBucketResult>{fields}<IsTruncated>false</IsTruncated></ListBucketResult>"
    gateway.spoil("GET .*list-type=2.*settings", 200, empty.encode(), times=4)
    assert publications.publish(FIRST)
    assert not publications.publish(replace(FIRST, instance="i-0c"))
    assert not publications.publish(OTHER, only_first=True)
    with pytest.raises(Unavailable, match="other settings at the same time"):
        publications.publish(OTHER)
    assert (publications.newest(), entries(desk)) == (FIRST, 1)


def test_a_failure_is_logged_once_and_tried_again(desk, caplog) -> None:
    failures = [Refused("no certificate yet")] * 2

    def current() -> Publication:
        if failures:
            raise failures.pop()
        return FIRST

    publisher = publisher_of(desk, current)
    assert [after(publisher, LEADING) for _ in range(3)] == [False, False, True]
    assert caplog.messages.count("the settings cannot be published") == 1
    assert desk.side.publications.newest() == FIRST
