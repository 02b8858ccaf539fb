"""Certificates that the agent issues, the first certificate authority, and the rolling reload of etcd."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.upkeep.certificates import HEALTHY_FOR
from agent.loop.facts import Reads, facts_to_read
from agent.model.decision.actions import (
    Action,
    AlertOperator,
    CreateAuthority,
    Decision,
    IssueCertificates,
    NoAction,
    Outcome,
    ReloadEtcd,
    Result,
    StartEtcd,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import RestoreTest, TaskRunning
from agent.model.hold import Hold
from agent.model.host.certificates import ISSUE_RETRY_INTERVAL, Authorities, IssuedCertificates
from agent.model.host.disk import Data, Disk, Stage
from agent.model.host.tls import LocalTls, PeerTls, Refusal, TlsFileContents
from agent.model.ids import InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory, remember, remember_result
from tests.kit.examples import cluster
from tests.kit.examples.certificates import BOTH, DAY, NEW, OLD, certified, issued, trusts
from tests.kit.examples.cluster import IPS, MEMBERS, NOW, SILENT, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.memories import memory_with

# ---- issuing


def test_fresh_certificates_of_the_right_authority_are_left_alone() -> None:
    assert certified(cluster.a_healthy_three()).action == NoAction()


def test_a_lost_file_is_issued_again_but_not_in_every_round() -> None:
    example = certified(cluster.a_healthy_three()).seeing(tls=LocalTls(TlsFileContents(unusable="peer.key is gone")))
    assert isinstance(example.action, IssueCertificates)
    memory = remember_result(example.memory, example.checked, Result(Outcome.DONE), NOW)
    assert replace(example, memory=memory).action == NoAction()


def test_other_tls_modes_issue_and_read_nothing() -> None:
    example = cluster.a_healthy_three().seeing(issued=None, authorities=NEW)
    assert example.action == NoAction()
    assert not {Reads.AUTHORITIES, Reads.TRUSTING} & facts_to_read(*example.values)


@pytest.mark.parametrize(
    "held",
    [
        None,
        issued(A, age=4 * DAY, left=2 * DAY),
        issued(A, age=7 * DAY, left=-DAY),
        replace(issued(A), address="10.9.9.9"),
        replace(issued(A), instance="i-another"),
        issued(A, Authorities((0, 1), 0)),
    ],
    ids=["none", "two thirds used", "expired", "moved", "another's disk", "another authority"],
)
def test_certificates_are_issued_when_needed(held: IssuedCertificates | None) -> None:
    for example in (cluster.a_healthy_three(), cluster.a_stopped_member(A)):
        assert certified(example, issued=held).action == IssueCertificates(OLD)


@pytest.mark.parametrize("carried", [(), ("old.example.internal",), None], ids=["none", "others", "not recorded"])
def test_new_names_in_the_settings_cause_an_issue_at_once(carried: tuple[str, ...] | None) -> None:
    wanted = ("etcd.example.internal",)
    named = certified(cluster.a_healthy_three(), issued=replace(issued(A), names=carried))
    named = named.with_policy(certificate_names=wanted)
    assert named.action == IssueCertificates(OLD)
    lately = named.remembering(asked_at={Reads.AUTHORITIES: NOW - timedelta(seconds=20)})
    assert Reads.AUTHORITIES in facts_to_read(*lately.values), "one that failed is tried again"
    assert named.seeing(issued=replace(issued(A, NEW), names=carried)).action == NoAction(), "outdated authorities"
    done = named.seeing(issued=replace(issued(A), names=wanted))
    assert done.action == NoAction()


def test_an_outdated_list_of_authorities_is_ignored() -> None:
    issuing = Authorities((1, 2), 2)
    for late, held in ((BOTH, issuing), (issuing, NEW), (OLD, NEW)):
        assert certified(cluster.a_healthy_three(), issued=issued(A, held), authorities=late).action == NoAction()
    worn = issued(A, NEW, age=5 * DAY, left=DAY)
    assert certified(cluster.a_healthy_three(), issued=worn, authorities=NEW).action == IssueCertificates(NEW)


def test_renewal_begins_with_a_third_of_its_life_left() -> None:
    assert certified(cluster.a_healthy_three(), issued=issued(A, age=4 * DAY, left=2.1 * DAY)).action == NoAction()


@pytest.mark.parametrize("unknown", [{"authorities": cluster.THROTTLED}, {"issued": TIMEOUT}])
def test_nothing_is_issued_or_created_on_unknown_facts(unknown: dict[str, Any]) -> None:
    for example in (cluster.a_healthy_three(), cluster.before_the_first_generation()):
        seen: dict[str, Any] = {"issued": None, **unknown}
        decided = certified(example, **seen).decided.action
        assert not isinstance(decided, IssueCertificates | CreateAuthority)


def test_a_failed_issue_is_retried_after_a_pause() -> None:
    worn = certified(cluster.a_healthy_three(), issued=issued(A, age=5 * DAY, left=DAY))
    assert worn.remembering(issuing_failed_at=NOW).action == NoAction()
    assert worn.remembering(issuing_failed_at=NOW - ISSUE_RETRY_INTERVAL).action == IssueCertificates(OLD)
    none = certified(cluster.a_new_instance(), issued=None).remembering(issuing_failed_at=NOW)
    assert none.action == Wait(Blocker.CERTIFICATES)
    assert none.remembering(issuing_failed_at=NOW - timedelta(seconds=5)).action == IssueCertificates(OLD)


def test_renewal_continues_on_hold() -> None:
    held = Hold("anna", "maintenance")
    worn = certified(cluster.a_healthy_three(), issued=issued(A, age=5 * DAY, left=DAY), hold=held)
    assert worn.action == IssueCertificates(OLD)
    assert worn.seeing(authorities=None, head=None, issued=None).checks_against(CreateAuthority())


# ---- the authority


def test_the_first_authority_is_created_before_the_first_generation() -> None:
    first = certified(cluster.before_the_first_generation(), issued=None, authorities=None)
    assert first.action == CreateAuthority()
    assert not isinstance(first.remembering(issuing_failed_at=NOW).action, CreateAuthority)


def test_safety_checks_for_creating_an_authority() -> None:
    first = certified(cluster.before_the_first_generation(), issued=None, authorities=None)
    assert first.checks_against(CreateAuthority()) == ()
    assert first.seeing(authorities=cluster.THROTTLED).checks_against(CreateAuthority())
    assert first.seeing(authorities=OLD).checks_against(CreateAuthority())
    assert first.seeing(head=TIMEOUT).checks_against(CreateAuthority())
    assert certified(cluster.a_stopped_member(), authorities=None, head=None).checks_against(CreateAuthority())


@pytest.mark.parametrize("changes", [{"head": cluster.THROTTLED}, {"head": TIMEOUT}])
def test_no_authority_is_created_while_the_record_is_unknown(changes: dict[str, Any]) -> None:
    first = certified(cluster.before_the_first_generation(), issued=None, authorities=None, **changes)
    assert not isinstance(first.decided.action, CreateAuthority | AlertOperator)


def test_a_missing_authority_raises_an_alert_once_certificates_are_needed() -> None:
    assert isinstance(certified(cluster.a_new_instance(), issued=None, authorities=None).action, AlertOperator)
    assert certified(cluster.a_healthy_three(), authorities=None).action == NoAction()
    nearly = issued(A, age=6.5 * DAY, left=0.5 * DAY)
    assert isinstance(certified(cluster.a_healthy_three(), authorities=None, issued=nearly).action, AlertOperator)


@pytest.mark.parametrize("name", [A, B])
def test_the_alert_continues_after_the_certificates_expire(name: InstanceId) -> None:
    """The local etcd then refuses the agent, so no rule after `wait-for-quorum` is reached."""
    refused = Unknown(UnknownReason.OURS, "CERTIFICATE_VERIFY_FAILED: certificate has expired")
    over = issued(name, age=7 * DAY, left=-timedelta(hours=2))
    locked_out = certified(
        cluster.a_healthy_three(name), authorities=None, issued=over, local=refused, membership=refused
    )
    action = locked_out.remembering(no_quorum_since=cluster.LONG_AGO, unsettled_since=cluster.LONG_AGO).action_as(
        AlertOperator
    )
    assert action.reason is Reason.NO_AUTHORITY


def test_certificates_from_a_clock_that_was_ahead_are_issued_anew() -> None:
    def issued_in(minutes: int) -> Example:
        ahead = timedelta(minutes=minutes)
        return certified(cluster.a_healthy_three(B), issued=issued(B, age=-ahead, left=7 * DAY + ahead))

    assert issued_in(6).rule == "issue-certificates"
    assert issued_in(4).rule != "issue-certificates"


def test_a_missing_authority_does_not_prevent_a_restart() -> None:
    """All certificates of a fleet expire at about the same time."""
    nearly = issued(B, age=6.5 * DAY, left=0.5 * DAY)
    assert isinstance(certified(cluster.a_stopped_member(B), authorities=None, issued=nearly).action, StartEtcd)


def test_no_authority_is_created_beside_data_without_a_record() -> None:
    odd = certified(cluster.a_stopped_member(), issued=None, authorities=None, head=None)
    assert isinstance(odd.action, AlertOperator)


# ---- starting


def test_etcd_starts_with_expired_certificates_but_not_without_any() -> None:
    assert certified(cluster.a_stopped_member(B), issued=None, authorities=cluster.THROTTLED).action == Wait(
        Blocker.CERTIFICATES
    )
    assert certified(cluster.a_stopped_member(B), issued=TIMEOUT).action == Wait(Blocker.CERTIFICATES)
    expired = issued(B, age=9 * DAY, left=-DAY)
    assert isinstance(
        certified(cluster.a_stopped_member(B), issued=expired, authorities=cluster.THROTTLED).action, StartEtcd
    )


def test_a_member_that_moved_gets_its_certificates_first() -> None:
    moved = certified(cluster.a_moved_member())
    moved = moved.seeing(me=replace(moved.observed.me, private_ip=IPS[D]))
    assert moved.action == IssueCertificates(OLD)


# ---- reloading


def rotating(name: InstanceId, **trusting: int | tuple[int, ...]) -> Example:
    """Every agent's certificates trust authorities 1 and 2. `trusting` is what each running etcd trusts."""
    example = certified(
        cluster.a_healthy_three(name), issued=issued(name, BOTH), authorities=BOTH, trusting=trusts(**trusting)
    )
    example = example.seeing(tls=cluster.local_tls(), peers_tls=accepting(*{A, B, C} - {name}))
    return example.remembering(all_answer_since=NOW - HEALTHY_FOR, must_reload=True)


def accepting(*names: InstanceId) -> dict[Any, PeerTls]:
    return {MEMBERS[each]: PeerTls(None) for each in names}


def reloads(example: Example) -> bool:
    return isinstance(example.action, ReloadEtcd)


def test_followers_reload_in_the_order_of_their_ids_and_the_leader_last() -> None:
    both = (1, 2)
    turns: list[dict[str, Any]] = [
        {"a": 1, "b": 1, "c": 1},
        {"a": 1, "b": both, "c": 1},
        {"a": 1, "b": both, "c": both},
        {"a": both, "b": both, "c": both},
    ]
    whose = [[name for name in (A, B, C) if reloads(rotating(name, **turn))] for turn in turns]
    assert whose == [[B], [C], [A], []]


@pytest.mark.parametrize(
    "changes",
    [
        {"answers": cluster.answers(A, B, silent=(C,))},
        {"answers": cluster.answers(A, B)},
        {"trusting": TIMEOUT},
        {"trusting": {}},
        {"trusting": {MEMBERS[B]: TIMEOUT}},
        {"membership": TIMEOUT},
        {"local": TIMEOUT},
        {"authorities": cluster.THROTTLED},
        {"authorities": NEW},
        {"issued": None},
        {"lifecycle_target": "Terminated"},
        {"work": TaskRunning(RestoreTest(cluster.snapshot_name()), NOW)},
    ],
)
def test_no_reload_while_a_member_is_absent_or_a_fact_is_unknown(changes: dict[str, Any]) -> None:
    assert reloads(rotating(B, a=1, b=1, c=1))
    assert not isinstance(rotating(B, a=1, b=1, c=1).seeing(**changes).decided.action, ReloadEtcd)


def test_a_standby_learner_reloads_too() -> None:
    """Otherwise the members after it would wait, and the rotation would never end."""
    names = (A, B, C, D)
    members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
    standby = certified(cluster.a_learner(D), issued=issued(D, BOTH), authorities=BOTH)
    standby = standby.seeing(
        membership=members,
        fleet=cluster.fleet(*(cluster.instance(each) for each in names)),
        answers=cluster.answers(*names),
        trusting={MEMBERS[each]: frozenset((1,) if each == D else (1, 2)) for each in names},
        tls=cluster.local_tls(),
        peers_tls=accepting(A, B, C),
    )
    assert reloads(standby.remembering(all_answer_since=NOW - HEALTHY_FOR, must_reload=True))


def test_no_reload_while_a_member_lags_or_has_no_leader() -> None:
    for odd in (cluster.stalled(C), cluster.status(C, leader=None)):
        assert not reloads(rotating(B, a=1, b=1, c=1).answering(C, odd))


def test_no_reload_until_all_members_have_been_healthy_for_a_while() -> None:
    for since in (None, NOW, NOW - HEALTHY_FOR + timedelta(seconds=1)):
        assert not reloads(rotating(B, a=1, b=1, c=1).remembering(all_answer_since=since))


def test_a_hold_keeps_every_etcd_running() -> None:
    held = rotating(B, a=1, b=1, c=1).seeing(hold=Hold("anna", "maintenance"))
    assert held.action == Wait(Blocker.HOLD)


@pytest.mark.parametrize(
    "changes",
    [
        {"answers": cluster.answers(A, B, silent=(C,))},
        {"membership": TIMEOUT},
        {"tls": TIMEOUT},
        {"tls": cluster.local_tls(cluster.a_certificate(left=-DAY))},
        {"tls": cluster.local_tls(cluster.a_certificate(valid_from=NOW + DAY))},
        {"tls": cluster.local_tls(unusable="it is empty")},
        {"tls": cluster.local_tls(misread="etcd would skip a CA")},
        {"peers_tls": TIMEOUT},
        {"peers_tls": accepting(A)},
        {"peers_tls": accepting(A) | {MEMBERS[C]: PeerTls(Refusal("expired"))}},
        {"peers_tls": accepting(A) | {MEMBERS[C]: PeerTls(TIMEOUT)}},
        {"answers": cluster.answers(A, C, silent=(B,))},
    ],
)
def test_safety_checks_for_a_reload(changes: dict[str, Any]) -> None:
    example = rotating(B, a=1, b=1, c=1)
    assert example.checks_against(ReloadEtcd()) == ()
    assert example.seeing(**changes).checks_against(ReloadEtcd())
    fenced = Disk(cluster.identity(B, Stage.FENCED), Data.PRESENT)
    assert example.seeing(disk=fenced).checks_against(ReloadEtcd())


@pytest.mark.parametrize(
    ("by_etcd", "silent", "is_safe"), [(True, (B,), True), (True, (C,), False), (False, (B,), False)]
)
def test_rejecting_its_peers_excuses_only_the_local_member(by_etcd: bool, silent: Any, is_safe: bool) -> None:
    answers = cluster.answers(*(name for name in (A, B, C) if name not in silent), silent=silent)
    tls = cluster.local_tls(peer_refusal=Refusal("unknown ca", by_etcd=by_etcd))
    example = rotating(B, a=1, b=1, c=1).seeing(tls=tls, answers=answers)
    assert (example.checks_against(ReloadEtcd()) == ()) is is_safe


# ---- polling and memory


def asks(example: Example) -> set[Reads]:
    return {Reads.AUTHORITIES, Reads.TRUSTING} & facts_to_read(*example.values)


def test_authorities_are_read_often_only_while_work_is_pending() -> None:
    example = certified(cluster.a_healthy_three(), authorities=cluster.THROTTLED)
    assert asks(example) == {Reads.AUTHORITIES, Reads.TRUSTING}
    lately = example.remembering(asked_at=dict.fromkeys(Reads, NOW - timedelta(seconds=20)))
    assert asks(lately) == set()
    assert asks(lately.seeing(issued=None)) == {Reads.AUTHORITIES}
    assert asks(lately.seeing(issued=issued(A, age=5 * DAY, left=DAY))) == {Reads.AUTHORITIES}
    assert asks(lately.seeing(me=replace(example.observed.me, private_ip=IPS[D]))) == {Reads.AUTHORITIES}
    assert asks(lately.remembering(must_reload=True)) == {Reads.AUTHORITIES, Reads.TRUSTING}
    assert asks(lately.seeing(local=SILENT).remembering(must_reload=True)) == {Reads.AUTHORITIES}


def test_a_pending_reload_is_remembered_and_restarts_the_health_timer() -> None:
    observed, memory, policy = rotating(B, a=1, b=1, c=1).values
    begins = remember(memory_with(memory, must_reload=False), observed, policy)
    assert (begins.etcd.must_reload, begins.cluster.all_answer_since) == (True, None)
    then = remember(begins, observed, policy)
    assert then.cluster.all_answer_since == NOW
    silent = remember(then, replace(observed, answers=cluster.answers(A, B, silent=(C,))), policy)
    assert silent.cluster.all_answer_since is None
    unknown: tuple[dict[str, Any], ...] = (
        {"trusting": TIMEOUT},
        {"trusting": {}},
        {"trusting": {MEMBERS[B]: TIMEOUT}},
        {"issued": TIMEOUT},
        {"local": TIMEOUT},
    )
    for changes in unknown:
        assert remember(then, replace(observed, **changes), policy).etcd.must_reload, "as last seen"
    assert not remember(then, replace(observed, trusting=trusts(b=(1, 2))), policy).etcd.must_reload


@pytest.mark.parametrize("action", [CreateAuthority(), IssueCertificates(OLD)])
def test_a_failed_issue_is_remembered_until_one_succeeds(action: Action) -> None:
    decision = Decision(action, "because")
    failed = Memory()
    for outcome in (Outcome.REFUSED, Outcome.MAYBE, Outcome.STALE):
        failed = remember_result(Memory(), decision, Result(outcome), NOW)
        assert failed.attempts.failed_at(action) == NOW
    assert remember_result(failed, decision, Result(Outcome.DONE), NOW).attempts.failed_at(action) is None


def test_a_reload_does_not_count_as_a_crash() -> None:
    before = memory_with(etcd_running_since=NOW)
    after = remember_result(before, Decision(ReloadEtcd(), "because"), Result(Outcome.DONE), NOW)
    assert after.etcd.running_since is None
