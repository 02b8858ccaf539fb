"""The cluster's DNS records list the serving voters. The leader's agent maintains them, and never empties them."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.clients.dns import SILENT_FOR
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.dns import DnsNames, RecordSet, RecordType, endpoint_of
from agent.model.decision.actions import Decision, NoAction, Outcome, PublishRecords, Result
from agent.model.etcd.cluster import Answers
from agent.model.ids import ClientUrl, InstanceId
from agent.model.memory import remember, remember_result
from tests.kit.examples import cluster
from tests.kit.examples.cluster import IPS, MEMBERS, NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.memories import memory_with

TRY_AGAIN = timedelta(minutes=1)
NAMES = DnsNames("etcd.example.internal.", timedelta(seconds=30))


def records(*names: InstanceId) -> frozenset[RecordSet]:
    return NAMES.of(frozenset((IPS[each], 2379) for each in names))


def known(*names: InstanceId) -> frozenset[RecordSet]:
    """Return those of the records that the agent reads back."""
    return frozenset(each for each in records(*names) if (each.name, each.type) in NAMES.watched)


def publishing(example: Example, *published: InstanceId) -> Example:
    """DNS is configured, and the records list `published`."""
    example = example.with_policy(dns=NAMES)
    return example.remembering(published=known(*published) if published else frozenset())


def test_address_and_srv_records() -> None:
    found = {(each.name, each.type.value): each for each in records(A, B)}
    assert found["etcd.example.internal.", "A"].values == {"10.0.0.1", "10.0.0.2"}
    service = found["_etcd-client._tcp.etcd.example.internal.", "SRV"]
    assert service.values == {
        "0 0 2379 ip-10-0-0-1.etcd.example.internal.",
        "0 0 2379 ip-10-0-0-2.etcd.example.internal.",
    }
    assert found["ip-10-0-0-1.etcd.example.internal.", "A"].values == {"10.0.0.1"}
    assert len(found) == 4
    assert {each.ttl_seconds for each in found.values()} == {30}


@pytest.mark.parametrize(
    ("url", "found"),
    [
        ("http://10.0.0.1:2379", ("10.0.0.1", 2379)),
        ("https://10.0.0.1:2379/", ("10.0.0.1", 2379)),
        ("http://[fd00::0001]:2379", ("fd00::1", 2379)),
        ("http://fd00::1:2379", None),
        ("http://[10.0.0.1]:2379", None),
        ("http://etcd.internal:2379", None),
        ("http://10.0.0.999:2379", None),
        ("http://10.0.0.1:etcd", None),
        ("unix://x", None),
    ],
)
def test_only_an_address_goes_into_an_address_record(url: str, found: Any) -> None:
    assert endpoint_of(ClientUrl(url)) == found


def test_the_leaders_agent_publishes_missing_records() -> None:
    assert publishing(cluster.a_healthy_three(A)).action == PublishRecords(records(A, B, C))
    assert publishing(cluster.a_healthy_three(A), A, B).action == PublishRecords(records(A, B, C))
    assert "10.0.0.1, 10.0.0.2" in publishing(cluster.a_healthy_three(A), A, B).checked.because


def test_nothing_is_published_if_up_to_date_unread_or_not_configured() -> None:
    assert publishing(cluster.a_healthy_three(A), A, B, C).action == NoAction()
    assert publishing(cluster.a_healthy_three(A)).remembering(published=None).action == NoAction()
    assert cluster.a_healthy_three(A).action == NoAction(), "not configured"


def test_followers_and_learners_leave_it_to_the_leaders_agent() -> None:
    assert publishing(cluster.a_healthy_three(B)).seeing(answers=cluster.answers(A, B, C)).action == NoAction()
    assert not isinstance(publishing(cluster.a_learner()).decided.action, PublishRecords)


def following(name: InstanceId, seconds: int, *published: InstanceId) -> Example:
    """A follower's agent reads the records `seconds` after a membership change."""
    example = publishing(cluster.a_healthy_three(name)).seeing(dns=known(*published))
    return example.remembering(members_since=NOW - timedelta(seconds=seconds), membership=example.observed.membership)


@pytest.mark.parametrize(("name", "seconds"), [(B, 20), (C, 30)])
def test_followers_in_turn_add_their_own_address_and_drop_former_voters(name: InstanceId, seconds: int) -> None:
    assert following(name, seconds - 1, A, D).action == NoAction()
    assert following(name, seconds, A, D).action == PublishRecords(records(A, name))


def test_a_follower_does_not_undo_what_the_leaders_agent_decided() -> None:
    assert following(B, 60, A, B).seeing(answers=cluster.answers(A, B, C)).action == NoAction()
    assert following(B, 60, A, B, C).seeing(answers=cluster.answers(A, B, silent=(C,))).action == NoAction()
    dropped = following(B, 60, A, C)
    assert dropped.remembering(dns_checked_at=NOW).action == NoAction()
    assert not isinstance(dropped.remembering(group_terminates_since=NOW).action, PublishRecords)
    longer = frozenset(replace(each, ttl_seconds=300) for each in known(A, B, C))
    assert dropped.seeing(dns=longer).action == NoAction()


def test_a_new_ttl_is_published() -> None:
    example = publishing(cluster.a_healthy_three(A), A, B, C)
    longer = example.with_policy(dns=replace(NAMES, ttl=timedelta(minutes=5)))
    assert isinstance(longer.action, PublishRecords)


def test_a_silent_voter_is_dropped_after_a_while() -> None:
    silent = publishing(cluster.a_healthy_three(A), A, B, C).seeing(answers=cluster.answers(A, B, silent=(C,)))
    recently = silent.remembering(silent_since={MEMBERS[C]: NOW - SILENT_FOR + timedelta(seconds=1)})
    assert recently.action == NoAction()
    gone = silent.remembering(silent_since={MEMBERS[C]: NOW - SILENT_FOR})
    assert gone.action == PublishRecords(records(A, B))


def test_a_silent_voter_is_not_added_again() -> None:
    """An agent that just started, or whose member just became leader, does not know how long it was silent."""
    silent = publishing(cluster.a_healthy_three(A), A, B).seeing(answers=cluster.answers(A, B, silent=(C,)))
    assert silent.remembering(silent_since={MEMBERS[C]: NOW}).action == NoAction()


def test_a_leaderless_or_terminating_voter_is_dropped_at_once() -> None:
    example = publishing(cluster.a_healthy_three(A), A, B, C)
    assert example.answering(C, cluster.status(C, leader=None)).action == PublishRecords(records(A, B))
    terminating = cluster.fleet(
        cluster.instance(A), cluster.instance(B), cluster.instance(C, lifecycle="Terminating:Wait")
    )
    assert example.remembering(fleet=terminating).action == PublishRecords(records(A, B))
    assert example.remembering(fleet=None).action == NoAction()


def test_a_learner_is_not_published() -> None:
    four = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
    example = publishing(cluster.a_healthy_three(A), A, B, C).seeing(
        membership=four, answers=cluster.answers(A, B, C, D)
    )
    assert not isinstance(example.decided.action, PublishRecords)


@pytest.mark.parametrize(
    "change",
    [{"membership": TIMEOUT}, {"answers": Answers()}, {"local": TIMEOUT}],
    ids=["no-quorum", "members-not-polled", "local-status-unknown"],
)
def test_the_records_are_never_emptied(change: dict[str, Any]) -> None:
    assert not isinstance(publishing(cluster.a_healthy_three(A), A).seeing(**change).decided.action, PublishRecords)


def at(url: str) -> Any:
    """Return three voters with this client URL."""
    return cluster.membership(*(replace(cluster.voter(each), client_urls=(ClientUrl(url),)) for each in (A, B, C)))


def test_host_names_are_not_published() -> None:
    assert (
        publishing(cluster.a_healthy_three(A), A).seeing(membership=at("http://etcd.internal:2379")).action
        == NoAction()
    )


def test_ipv6_addresses_are_published_as_such_and_an_old_ipv4_record_is_left() -> None:
    example = publishing(cluster.a_healthy_three(A), A).seeing(membership=at("http://[2001:db8::1]:2379"))
    records = NAMES.of(frozenset({("2001:db8::1", 2379)}))
    assert example.action == PublishRecords(records)
    assert {(each.name, each.type, *each.values) for each in records if each.type is RecordType.AAAA} == {
        (NAMES.name, RecordType.AAAA, "2001:db8::1"),
        (f"ip-2001-0db8-0000-0000-0000-0000-0000-0001.{NAMES.name}", RecordType.AAAA, "2001:db8::1"),
    }
    old = {each for each in known(A) if each.type is RecordType.A}
    assert example.remembering(published=frozenset(records | old)).action == NoAction()


def test_safety_checks() -> None:
    example = publishing(cluster.a_healthy_three(A))
    assert example.checks_against(PublishRecords(records(A, B, C))) == ()
    assert example.checks_against(PublishRecords(records(D))), "it is no voter"
    assert example.checks_against(PublishRecords(frozenset()))
    emptied = RecordSet(NAMES.name, RecordType.A, 30, frozenset())
    assert example.checks_against(PublishRecords(frozenset({emptied})))
    assert example.seeing(membership=TIMEOUT).checks_against(PublishRecords(records(A)))


class TestPolling:
    @staticmethod
    def asks(example: Example, seconds_ago: float) -> bool:
        asked_at = {"dns": NOW - timedelta(seconds=seconds_ago)}
        return Reads.DNS in facts_to_read(
            example.observed, memory_with(example.memory, asked_at=asked_at), example.policy
        )

    def test_seldom_once_it_is_known(self) -> None:
        example = publishing(cluster.a_healthy_three(A), A, B, C)
        assert not self.asks(example, 299)
        assert self.asks(example, 300)
        assert self.asks(example.remembering(published=None), 15)

    def test_by_a_follower_until_one_read_finds_them_right(self) -> None:
        for published, again in (((A, B), False), ((A, C), True)):
            example = following(B, 60, *published)
            after = example.after_round()
            assert (self.asks(after, 29), self.asks(after, 30)) == (False, again)
            assert after.memory.routing.published is None

    def test_a_follower_pauses_after_a_write_without_a_reply(self) -> None:
        example = following(B, 60, A).remembering(published=None, asked_at={"dns": NOW})
        after = remember_result(example.memory, example.decided, Result(Outcome.MAYBE), NOW)
        assert after.polling.asked_at == {"dns": NOW}

    def test_not_without_dns_settings_or_a_quorum(self) -> None:
        assert not self.asks(cluster.a_healthy_three(A), 9999)
        assert not self.asks(publishing(cluster.a_healthy_three(A)).seeing(membership=TIMEOUT), 9999)

    def test_what_was_read_is_kept(self) -> None:
        example = publishing(cluster.a_healthy_three(A))
        assert remember(
            example.memory, example.seeing(dns=known(A)).observed, example.policy
        ).routing.published == known(A)
        assert (
            remember(example.memory, example.seeing(dns=TIMEOUT).observed, example.policy).routing.published
            == frozenset()
        )

    def test_after_a_change_it_is_read_at_once_and_after_a_refusal_tried_again_later(self) -> None:
        example = publishing(cluster.a_healthy_three(A), A)
        wrote = Decision(PublishRecords(records(A, B)), "because")
        memory = memory_with(example.memory, asked_at={"dns": NOW, "fleet": NOW})
        for outcome in (Outcome.DONE, Outcome.MAYBE):
            after = remember_result(memory, wrote, Result(outcome), NOW)
            assert (after.routing.published, after.polling.asked_at) == (None, {"fleet": NOW})
        refused = replace(example, memory=remember_result(memory, wrote, Result(Outcome.REFUSED), NOW))
        assert refused.action == NoAction()
        assert isinstance(refused.remembering(publishing_refused_at=NOW - TRY_AGAIN).action, PublishRecords)
