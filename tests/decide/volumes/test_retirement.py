"""A kept volume whose instance is terminated is retired when it is not worth waiting for."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import Outcome, RemoveMember, RetireVolume
from tests.kit.examples.cluster import (
    EVERY_MINUTE,
    LONG_AGO,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    SILENT,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    answers,
    fleet,
    for_each,
    instance,
    learner,
    membership,
    status,
    voter,
    with_member_down,
)
from tests.kit.examples.kept_volumes import (
    ENDED,
    VOLUMES,
    a_kept_three,
    after,
    first_use,
    in_zone_of,
    ledger,
    retirement,
    taken_over,
    with_a_moving_member,
)


class TestRetiring:
    def test_a_moving_member_stays(self) -> None:
        example = with_a_moving_member()
        assert example.rule == "rest"
        assert f"({VOLUMES[C]} in zone-c, last used by {C})" in example.checked.because
        assert example.checks_against(RemoveMember(MEMBERS[C]))

    @for_each(
        unread=with_a_moving_member().seeing(head=TIMEOUT, formed=TIMEOUT).remembering(head=None, formed=None),
        outdated=with_a_moving_member().seeing(volumes=(*ledger()[:2], replace(ledger()[2], generation=2))),
    )
    def test_it_also_stays_without_the_record_of_its_generation(self, example: Example) -> None:
        assert "stays until the record of generation" in example.checked.because
        assert example.checks_against(RemoveMember(MEMBERS[C]))

    def test_the_volume_of_a_voter_that_was_stalled_is_retired_at_once(self) -> None:
        assert "its member was stalled" in with_a_moving_member().remembering(unrecovered={MEMBERS[C]}).checked.because
        assert with_a_moving_member().remembering(unrecovered={MEMBERS[B]}).rule == "rest"

    @pytest.mark.parametrize(
        ("started", "silent_s", "taken_s", "rule"),
        [
            pytest.param(True, 300, 60, "retire-volume", id="silent since before the move"),
            pytest.param(False, 60, 300, "retire-volume", id="an initial member"),
            pytest.param(True, 60, 300, "rest", id="it has answered there"),
            pytest.param(True, 300, 59, "rest", id="its instance ended too soon"),
            pytest.param(False, 59, 300, "rest", id="its cluster formed too late"),
        ],
    )
    def test_the_volume_of_a_voter_that_never_answered_there_is_retired(self, started, silent_s, taken_s, rule) -> None:
        member = voter(C) if started else replace(voter(C), name="", client_urls=())
        entry = first_use(C, member_id=MEMBERS[C], age_seconds=taken_s)
        example = with_a_moving_member(30).seeing(
            membership=membership(voter(A), voter(B), member), volumes=ledger(entry)
        )
        assert example.remembering(silent_since={MEMBERS[C]: NOW - timedelta(seconds=silent_s)}).rule == rule

    def test_a_large_database_gets_more_time_for_its_first_answer(self) -> None:
        example = with_a_moving_member(30).seeing(volumes=ledger(first_use(C, member_id=MEMBERS[C], age_seconds=60)))
        example = example.remembering(silent_since={MEMBERS[C]: NOW - timedelta(seconds=300)})
        assert example.rule == "retire-volume"
        assert example.remembering(db_size_bytes=4 << 30).rule == "rest"

    def test_a_silent_member_on_a_running_instance_awaits_no_move(self) -> None:
        assert "may move" in with_a_moving_member().checked.because
        assert (
            "stays until its instance is terminated"
            in with_a_moving_member().remembering(ended_since={}).checked.because
        )

    def test_it_stays_while_the_ledger_is_unknown(self) -> None:
        assert with_a_moving_member().seeing(volumes=TIMEOUT).rule == "rest"
        not_kept = with_member_down(a_healthy_three(), C, ENDED).seeing(volumes=TIMEOUT)
        assert not_kept.remembering(volumes=ledger()).rule == "rest"
        assert not_kept.action == RemoveMember(MEMBERS[C])

    def test_it_stays_under_its_old_name_once_another_instance_has_its_volume(self) -> None:
        listed = fleet(instance(A), instance(B), instance(C, ENDED), in_zone_of(C, D))
        assert with_a_moving_member(3600).seeing(fleet=listed, volumes=ledger(taken_over(C, D))).rule == "rest"

    def test_after_the_wait_the_volume_is_retired_and_then_the_member_is_removed(self) -> None:
        assert with_a_moving_member(599).remembering(silent_since={MEMBERS[C]: LONG_AGO}).rule == "rest"
        retired = with_a_moving_member(600).action_as(RetireVolume).entry
        assert (retired.volume, retired.number) == (VOLUMES[C], 2)
        assert with_a_moving_member(600).seeing(volumes=ledger(retired)).action == RemoveMember(MEMBERS[C])

    def test_it_waits_only_for_an_instance_that_can_take_the_volume(self) -> None:
        example, before = with_a_moving_member(), (instance(A), instance(B), instance(C, ENDED))
        assert example.seeing(fleet=fleet(*before, instance(D))).rule == "retire-volume"
        same_zone = example.seeing(fleet=fleet(*before, in_zone_of(C, D)))
        assert same_zone.rule == "rest"
        assert same_zone.seeing(volumes=ledger(first_use(D))).rule == "retire-volume"
        with_agent = same_zone.seeing(agent_ports=frozenset({D})).after_round()
        assert with_agent.rule == "rest"
        assert with_agent.seeing(now=NOW + timedelta(seconds=20)).after_round().rule == "retire-volume"

    def test_a_learner_takes_the_place_at_once(self) -> None:
        members = membership(voter(A), voter(B), voter(C), learner(D))
        example = with_a_moving_member().seeing(membership=members, answers=answers(A, B, D, silent=(C,)))
        assert example.rule == "retire-volume"

    def test_a_follower_stands_in_for_the_leader(self) -> None:
        assert with_a_moving_member(600, seen_by=B).rule == "retire-volume"
        assert with_a_moving_member(10, seen_by=B).with_policy(volume_wait=timedelta(0)).rule == "rest"

    @pytest.mark.parametrize("changes", [{}, {"generation": 0}], ids=["no member", "an older generation"])
    def test_the_leader_retires_a_volume_without_a_voter_at_once(self, changes: dict[str, object]) -> None:
        listed = fleet(instance(A), instance(B), instance(C), instance(D, ENDED))
        facts = {"fleet": listed, "volumes": ledger(first_use(D, **changes))}
        assert a_kept_three(A).seeing(**facts).action_as(RetireVolume).entry.volume == VOLUMES[D]
        assert a_kept_three(B).seeing(**facts).rule == "rest"

    def test_a_follower_stands_in_for_the_volume_of_a_learner_that_blocks_all_joins(self) -> None:
        example = a_kept_three(B).seeing(
            fleet=fleet(instance(A), instance(B), instance(C), instance(D, ENDED)),
            volumes=ledger(first_use(D)),
            membership=membership(voter(A), voter(B), voter(C), learner(D)),
            answers=answers(A, B, C, silent=(D,)),
        )
        assert example.rule == "rest"
        assert example.remembering(silent_since={MEMBERS[D]: LONG_AGO}).action_as(RetireVolume).entry.instance == D

    def test_an_instance_that_ec2_does_not_know_must_be_old(self) -> None:
        listed = fleet(instance(A), instance(B), instance(C), unheard_of=frozenset({D}))
        example = a_kept_three().seeing(fleet=listed).remembering(ended_since={D: LONG_AGO}, listed_at=EVERY_MINUTE)
        assert example.seeing(volumes=ledger(first_use(D, age_seconds=3599))).rule == "rest"
        assert example.seeing(volumes=ledger(first_use(D, age_seconds=3600))).rule == "retire-volume"

    @for_each(
        its_instance_runs=with_member_down(with_a_moving_member(600), C),
        its_member_answers=with_a_moving_member(600).seeing(answers=answers(A, B, C)),
        the_quorum_needs_it=with_a_moving_member(600).seeing(answers=answers(A, silent=(B, C))),
        another_voter_lags=with_a_moving_member(600).answering(B, replace(status(B), committed_index=999)),
        another_voter_is_stalled=with_a_moving_member(600).answering(B, replace(status(B), due_index=1001)),
        the_local_etcd_does_not_answer=with_a_moving_member(600, seen_by=B).seeing(local=TIMEOUT),
        no_quorum_answers=with_a_moving_member(600).seeing(membership=SILENT),
        a_newer_generation_uses_it=with_a_moving_member(600).seeing(
            volumes=ledger(first_use(C, generation=2)), membership=membership(voter(A), voter(B))
        ),
        the_ledger_is_unknown=with_a_moving_member(600).seeing(volumes=TIMEOUT),
    )
    def test_it_is_not_retired(self, example: Example) -> None:
        assert not isinstance(example.decided.action, RetireVolume)
        assert example.checks_against(RetireVolume(retirement(first_use(C))))

    def test_the_member_list_of_another_cluster_retires_nothing(self) -> None:
        other_cluster = replace(membership(voter(A), voter(B)), cluster_id=OTHER_CLUSTER)
        assert with_a_moving_member().seeing(membership=other_cluster).decided.rule != "retire-volume"

    def test_a_failed_retirement_lets_other_rules_act(self) -> None:
        example = with_a_moving_member(600)
        assert after(example, example.action, outcome=Outcome.REFUSED).rule == "rest"
