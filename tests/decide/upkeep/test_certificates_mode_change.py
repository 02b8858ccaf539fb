"""A change of the TLS mode through `tls.also`: which steps work together, and how the first authority comes about."""

from dataclasses import replace
from itertools import combinations, pairwise
from typing import Any

import pytest

from agent.decide.formation.initial_members import left_out
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState, Transition
from agent.model.bucket.generation import Report
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Member
from agent.model.host.certificates import UNKNOWN_AUTHORITY
from agent.model.ids import ClientUrl, InstanceId, PeerUrl
from agent.model.known import NOT_ASKED
from agent.model.policy import Policy
from agent.model.settings.shared_settings import SharedSettings
from tests.kit.examples.certificates import cut_off, issued, over_tls
from tests.kit.examples.cluster import (
    IPS,
    LONG_AGO,
    MEMBERS,
    NOW,
    SILENT,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_lost_three,
    a_moved_member,
    a_new_instance,
    a_stopped_member,
    about_to_join,
    client,
    empty_report,
    entry,
    fleet,
    for_each,
    fresh,
    instance,
    membership,
    peer,
    record,
    unstarted,
    voter,
)
from tests.kit.examples.decisions import alert_reason
from tests.kit.examples.kept_volumes import an_arrived_volume

Step = tuple[str, str]
"""`tls.mode` and `tls.also`."""

OFF, FILES, CA = ("off", ""), ("files", ""), ("ca", "")
FILES_OFF, CA_OFF, FILES_CA, CA_FILES = ("files", "off"), ("ca", "off"), ("files", "ca"), ("ca", "files")
WAYS = ((OFF, CA_OFF, CA), (OFF, FILES_OFF, FILES), (FILES, FILES_CA, CA_FILES, CA))


def secure(url: str) -> str:
    return url.replace("http:", "https:")


def policy_at(step: Step) -> Policy:
    scheme = "http" if step == OFF else "https"
    return Policy("prod", client_scheme=scheme, issues_certificates="ca" in step, tls_also=step[1])


def member_at(step: Step, name: InstanceId) -> Member:
    plain = (client(name),) if "off" in step else ()
    tls = () if step == OFF else (ClientUrl(secure(client(name))),)
    return replace(
        voter(name), peer_urls=(peer(name) if plain else PeerUrl(secure(peer(name))),), client_urls=plain + tls
    )


def at(step: Step, example: Example, *members: Member) -> Example:
    """Return the example with this instance at that step, and with certificates if it issues them."""
    me = (
        example.observed.me
        if "off" in step
        else replace(example.observed.me, peer_url=PeerUrl(secure(example.observed.me.peer_url)))
    )
    changed = replace(example, policy=policy_at(step)).seeing(me=me, issued=issued(me.instance))
    return changed.seeing(membership=membership(*members)) if members else changed


@pytest.mark.parametrize("way", WAYS)
def test_only_neighbouring_steps_work_together(way: tuple[Step, ...]) -> None:
    for one, other in combinations(way, 2):
        here, there = SharedSettings.of(policy_at(one)), SharedSettings.of(policy_at(other))
        apart = (one, other) not in pairwise(way)
        assert (bool(here.differences(there)), bool(there.differences(here))) == (apart, apart), (one, other)


def test_an_agent_asks_over_tls_where_both_sides_can() -> None:
    both, plain, tls = member_at(CA_OFF, A), client(A), secure(client(A))
    assert [policy_at(each).client_url_of(both) for each in (OFF, CA_OFF, CA)] == [plain, tls, tls]
    assert policy_at(CA_OFF).client_url_of(voter(A)) == plain
    assert policy_at(CA_OFF).client_url_of(unstarted(A)) is None
    assert [policy_at(each).client_urls(IPS[A]) for each in (OFF, CA_OFF, CA)] == [(plain,), (tls, plain), (tls,)]


class TestJoining:
    @pytest.mark.parametrize(
        ("ours", "theirs"),
        [(CA_OFF, (OFF, CA_OFF)), (CA, (CA_OFF, CA)), (CA_OFF, (CA, CA_OFF)), (OFF, (CA_OFF, OFF))],
    )
    def test_the_next_step_joins(self, ours: Step, theirs: tuple[Step, Step]) -> None:
        assert isinstance(
            at(ours, about_to_join(), *map(member_at, theirs, (A, B), strict=True)).action, actions.AddLearner
        )

    @pytest.mark.parametrize(
        ("ours", "theirs", "said"),
        [(CA, OFF, "uses plain text between members"), (OFF, CA, "requires TLS")],
    )
    def test_one_member_two_steps_away_bars_it(self, ours: Step, theirs: Step, said: str) -> None:
        for example in (a_new_instance(), about_to_join()):
            barred = at(ours, example, member_at(CA_OFF, A), member_at(theirs, B))
            assert alert_reason(barred) is Reason.SETTINGS_DIFFER
            assert barred.decided.because.endswith(f'is "{ours[0]}", and {voter(B)} {said}')

    def test_a_member_that_rejects_the_certificate_bars_it(self) -> None:
        example = at(CA_FILES, about_to_join(), member_at(FILES_CA, A), member_at(FILES, B))
        barred = example.seeing(distrust={MEMBERS[B]: "does not accept it"})
        assert barred.decided.because.endswith(f'"ca" with tls.also = "files", and {voter(B)} does not accept it')
        assert isinstance(example.seeing(distrust={}).action, actions.AddLearner)

    def test_an_unmanaged_member_with_plain_peers_needs_a_plain_peer_url(self) -> None:
        old = replace(member_at(FILES, B), peer_urls=(peer(B),), in_handover=True)
        for step, refused in ((OFF, True), (FILES_OFF, False), (FILES, True)):
            example = at(step, about_to_join(), member_at(FILES_OFF, A), old)
            assert (example.rule == "check-tls-step") == refused, step

    def test_a_member_that_moves_is_checked_and_its_own_old_entry_is_not(self) -> None:
        moved = at(CA, a_moved_member(B), member_at(CA_OFF, A), voter(B), member_at(CA_OFF, C))
        assert isinstance(moved.action, actions.UpdatePeerUrl)
        assert alert_reason(moved.seeing(membership=membership(member_at(CA_OFF, A), voter(B), voter(C))))

    def test_a_restart_in_place_is_never_barred(self) -> None:
        assert isinstance(
            at(OFF, a_stopped_member(B), member_at(CA, A), voter(B), member_at(CA, C)).action, actions.StartEtcd
        )

    @pytest.mark.parametrize("target", ["Terminated", "Warmed:Stopped"])
    def test_an_instance_that_does_not_stay_completes_its_hook(self, target: str) -> None:
        assert alert_reason(at(CA, a_new_instance(), voter(A), voter(B)).seeing(lifecycle_target=target)) is None


def with_a_silent_member(step: Step) -> Example:
    return at(step, about_to_join(), member_at(step, A), member_at(step, B)).answering(B, SILENT)


class TestASilentMember:
    @for_each(
        this_agent_changes=with_a_silent_member(CA_FILES),
        another_member_changes=with_a_silent_member(CA).seeing(trusts_both=True),
        that_is_unknown=with_a_silent_member(CA).seeing(trusts_both=TIMEOUT),
        no_handshake=with_a_silent_member(CA_OFF).seeing(distrust=TIMEOUT),
    )
    def test_is_waited_for_while_authorities_may_change(self, example: Example) -> None:
        assert (example.rule, example.action) == ("check-tls-step", actions.Wait(Blocker.UNKNOWN_FACT))

    def test_is_not_waited_for_by_a_member_that_has_lost_its_data(self) -> None:
        members = (member_at(CA_FILES, each) for each in (A, B, D))
        example = at(CA_FILES, about_to_join(), *members).answering(B, SILENT).answering(D, SILENT)
        assert example.rule == "join"

    def test_is_not_waited_for_by_a_member_that_has_moved_here(self) -> None:
        """EC2 has forgotten C, and its member may be waiting on another instance in the same way."""
        members = (member_at(CA_FILES, each) for each in (A, B, C))
        example = at(CA_FILES, an_arrived_volume(), *members).answering(C, SILENT)
        assert example.remembering(fleet=fleet(instance(A), instance(D))).rule == "take-over-volume"

    def test_bars_nothing_outside_a_change_even_with_a_bad_certificate(self) -> None:
        example = with_a_silent_member(FILES).seeing(distrust={MEMBERS[B]: "does not accept it"})
        assert isinstance(example.seeing(trusts_both=False).action, actions.AddLearner)
        assert alert_reason(example.seeing(trusts_both=True)) is Reason.SETTINGS_DIFFER

    @pytest.mark.parametrize("end", [{"lifecycle": "Terminating:Wait"}, {"state": InstanceState.TERMINATED}])
    def test_does_not_bar_its_own_replacement(self, end: dict[str, Any]) -> None:
        example = with_a_silent_member(CA_FILES).seeing(distrust={MEMBERS[B]: "does not accept it"})
        listed = fleet(instance(A), replace(instance(B), **end), instance(D))
        assert example.remembering(fleet=listed).rule != "check-tls-step"


class TestTheRecordOfAnotherMode:
    """The mode changes within a generation, so the peer URLs in its record may be outdated."""

    def test_is_no_evidence_once_its_members_are_replaced(self) -> None:
        example = cut_off(at(CA, a_new_instance()))
        assert alert_reason(example) is Reason.SETTINGS_DIFFER
        assert alert_reason(example.remembering(fleet=fleet(instance(D), instance(E)))) is None

    def test_is_no_evidence_against_a_member_that_has_lost_the_quorum_too(self) -> None:
        example = cut_off(at(CA, a_new_instance())).seeing(reports=fresh(over_tls(A, "ca"), over_tls(B, "ca")))
        assert alert_reason(example) is not Reason.SETTINGS_DIFFER

    def test_yields_to_a_survivors_member_list_in_a_recovery(self) -> None:
        survivor = replace(over_tls(D), members=(replace(entry(D), peer_urls=(over_tls(D).peer_url,)),))
        assert set(left_out([survivor, empty_report(C), empty_report(E)], record(A, B))) == {C, E}


def test_a_recovery_takes_neighbouring_steps_as_initial_members() -> None:
    report = at(CA_OFF, a_lost_three(D)).action_as(actions.FileReport).report
    both = Report.from_json(report.to_json())
    assert left_out([empty_report(C), both], record(A, B)) == {}
    assert left_out([both, over_tls(E, "ca")], record(A, B)) == {}
    assert set(left_out([empty_report(C), both, over_tls(E, "ca")], record(A, B))) == {E}


NONE: dict[Any, Any] = {MEMBERS[A]: frozenset(), MEMBERS[B]: frozenset()}


def without_an_authority(step: Step = CA_OFF, example: Example | None = None) -> Example:
    return at(step, example or a_new_instance()).seeing(issued=None, authorities=None, trusting=NONE)


class TestTheFirstAuthority:
    @pytest.mark.parametrize("step", [CA_OFF, FILES_CA])
    def test_is_created_if_no_member_trusts_one(self, step: Step) -> None:
        example = without_an_authority(step)
        assert example.action == actions.CreateAuthority()
        assert Reads.TRUSTING in facts_to_read(*example.values)
        assert example.remembering(issuing_failed_at=NOW).action == actions.Wait(Blocker.CERTIFICATES)

    def test_is_created_by_a_member_that_waits_to_restart(self) -> None:
        assert without_an_authority(example=a_stopped_member(C)).action == actions.CreateAuthority()

    def test_is_not_created_if_a_member_trusts_a_lost_one(self) -> None:
        example = without_an_authority().seeing(trusting=NONE | {MEMBERS[B]: frozenset({UNKNOWN_AUTHORITY})})
        assert alert_reason(example) is Reason.NO_AUTHORITY
        assert example.checks_against(actions.CreateAuthority())

    @pytest.mark.parametrize(
        "seen",
        [
            {"trusting": NONE | {MEMBERS[B]: TIMEOUT}},
            {"trusting": {MEMBERS[A]: frozenset()}},
            {"trusting": NOT_ASKED},
            {"membership": SILENT},
        ],
    )
    def test_waits_for_every_members_answer(self, seen: dict[str, Any]) -> None:
        example = without_an_authority().seeing(**seen)
        assert example.decided.action == actions.Wait(Blocker.CERTIFICATES)
        assert example.checks_against(actions.CreateAuthority())

    def test_is_missed_if_no_quorum_answers_for_long(self) -> None:
        alert = cut_off(without_an_authority()).action_as(actions.AlertOperator)
        assert alert.reason is Reason.NO_AUTHORITY
        assert "tls init --number 1" in alert.hint

    def test_is_missed_by_a_volume_with_another_instances_certificates(self) -> None:
        example = without_an_authority(example=a_stopped_member(C)).seeing(issued=issued(E))
        assert alert_reason(example) is Reason.NO_AUTHORITY
        assert example.seeing(authorities=NOT_ASKED).action == actions.Wait(Blocker.CERTIFICATES)

    def test_is_not_created_beside_certificates_of_an_earlier_one(self) -> None:
        example = without_an_authority().seeing(issued=issued(D))
        assert example.decided.action != actions.CreateAuthority()
        assert example.checks_against(actions.CreateAuthority())


@for_each(
    skipped_step=at(CA, a_new_instance(), member_at(CA_OFF, A), member_at(OFF, B)),
    silent_member=with_a_silent_member(CA_FILES),
    no_authority_yet=without_an_authority().seeing(trusting=NOT_ASKED),
)
def test_an_instance_that_cannot_join_yet_keeps_its_launching_hook(example: Example) -> None:
    """A hook that times out with CONTINUE would let the refresh terminate a healthy voter."""
    assert example.remembering(launching_since=LONG_AGO).action == actions.HeartbeatHook(Transition.LAUNCHING)
