"""Kept volumes: the ledger's entries, moves, copies, retirement, and the proof of loss."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.recovery.loss import Lost, NotProven, judge_loss, missing_volumes
from agent.decide.recovery.volume_rescue import alert_on_unrescued_volume
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import Transition
from agent.model.bucket.generation import Exclusion
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.decision.actions import (
    AlertOperator,
    AskToBeReplaced,
    CompleteHook,
    HandOverVolume,
    Launch,
    MoveLeader,
    Outcome,
    PromoteMember,
    RecordVolume,
    RemoveMember,
    RetireVolume,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    StopReason,
    UpdatePeerUrl,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.members import Damaged, MemberEntry
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.ids import InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory.health import Standstill
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    EVERY_MINUTE,
    LONG_AGO,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    POSITION,
    SILENT,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_lost_three,
    a_stopped_member,
    about_to_join,
    answers,
    data_report,
    empty_report,
    entry,
    fleet,
    for_each,
    identity,
    instance,
    learner,
    me,
    membership,
    peer,
    reclaimed,
    status,
    voter,
    with_its_claim,
    with_member_down,
)
from tests.kit.examples.decisions import orders
from tests.kit.examples.kept_volumes import (
    ENDED,
    VOLUMES,
    a_kept_three,
    after,
    an_arrived_volume,
    disk_of,
    files_of,
    first_use,
    having_reported,
    in_zone_of,
    ledger,
    own_report,
    parked_report,
    taken_over,
    terminating,
    with_a_moving_member,
    with_two_parked,
)

START = StartEtcd(Launch(D, peer(D), "existing", "", ()))
MOVE = StopEtcd(StopReason.MOVE)
TOLD_OF_MOVE = membership(voter(A), replace(voter(B), peer_urls=(peer(D),)), voter(C))


def retirement(last: VolumeEntry) -> VolumeEntry:
    return last.retirement("a test", NOW)


def is_fenced(example: Example) -> bool:
    return isinstance(example.action, StampIdentity) and example.action.identity.stage is Stage.FENCED


def blockers(example: Example) -> set[str]:
    verdict = judge_loss(*example.values)
    return {each.who for each in verdict.blockers} if isinstance(verdict, NotProven) else set()


class TestRecording:
    joining = about_to_join().seeing(disk=Disk(identity(D, Stage.ADDING), Data.EMPTY, volume=VOLUMES[D]), volumes=())

    def test_the_entry_comes_first_then_the_identity_file_then_the_join(self) -> None:
        assert self.joining.action == RecordVolume(first_use(D, at=NOW))
        recorded = self.joining.seeing(volumes=(first_use(D),))
        named = recorded.action_as(StampIdentity).identity
        assert named == replace(identity(D, Stage.ADDING), volume=VOLUMES[D])
        assert recorded.seeing(disk=Disk(named, Data.EMPTY, volume=VOLUMES[D])).rule == "join"

    @pytest.mark.parametrize(
        "last",
        [first_use(D, instance=E), first_use(D, member_id=MEMBERS[E]), first_use(D, retired="a test")],
        ids=["another instance's", "about a member that is gone", "retired"],
    )
    def test_an_outdated_entry_is_followed_by_a_new_one(self, last: VolumeEntry) -> None:
        assert self.joining.seeing(volumes=(last,)).action == RecordVolume(first_use(D, number=2, at=NOW))

    def test_no_data_is_created_while_the_ledger_is_unknown(self) -> None:
        assert self.joining.seeing(volumes=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
        invalid = self.joining.seeing(volumes=Unknown(UnknownReason.MALFORMED, "no JSON"))
        assert invalid.action_as(AlertOperator).reason is Reason.MALFORMED_RECORD

    def test_a_restart_in_place_needs_no_ledger(self) -> None:
        assert a_stopped_member(B).seeing(disk=disk_of(B), volumes=TIMEOUT).rule == "restart-in-place"
        assert a_kept_three().seeing(volumes=TIMEOUT).rule == "rest"

    def test_a_running_member_names_its_volume_when_the_setting_is_turned_on(self) -> None:
        example = a_kept_three(B).seeing(disk=disk_of(B, volume=None))
        assert example.action_as(StampIdentity).identity.volume == VOLUMES[B]
        assert example.seeing(volumes=()).checks_against(example.action)
        assert Reads.VOLUMES in facts_to_read(*example.values)

    def test_a_member_restarts_when_the_setting_is_turned_off(self) -> None:
        example = a_stopped_member(B).seeing(disk=replace(disk_of(B), volume=None))
        assert isinstance(example.action, StartEtcd)

    def test_the_safety_check_rejects_a_first_start_without_an_entry(self) -> None:
        disk = Disk(replace(identity(A, Stage.STARTING), volume=VOLUMES[A]), Data.EMPTY, volume=VOLUMES[A])
        example = with_its_claim(A).seeing(disk=disk, volumes=ledger())
        assert example.seeing(volumes=()).checks_against(example.action_as(StartEtcd))

    @pytest.mark.parametrize("wrong", [{"number": 2}, {"instance": E}, {"generation": 2}, {"retired": "why"}])
    def test_the_safety_check_rejects_a_wrong_entry(self, wrong: dict[str, object]) -> None:
        assert self.joining.checks_against(RecordVolume(first_use(D, **wrong)))
        assert self.joining.seeing(volumes=TIMEOUT).checks_against(RecordVolume(first_use(D)))

    def test_the_ledger_is_read_before_a_start_and_not_by_a_serving_follower(self) -> None:
        assert Reads.VOLUMES in facts_to_read(*an_arrived_volume().values)
        assert Reads.VOLUMES not in facts_to_read(*a_kept_three(B).values)
        assert Reads.VOLUMES not in facts_to_read(*a_stopped_member(B).values)


class TestTakingOver:
    def test_the_entry_comes_first_then_the_peer_url_then_the_identity_file_then_the_start(self) -> None:
        example = an_arrived_volume()
        assert example.seeing(volumes=ledger()).action == RecordVolume(replace(taken_over(B, D), at=NOW))
        assert example.action == UpdatePeerUrl(MEMBERS[B], peer(D))
        told = example.seeing(membership=TOLD_OF_MOVE)
        owned = told.action_as(StampIdentity).identity
        assert owned == replace(identity(B), instance=D, peer_url=peer(D), volume=VOLUMES[B])
        assert told.seeing(disk=replace(disk_of(B), identity=owned)).action_as(StartEtcd).launch.name == D

    def test_it_need_not_wait_for_the_old_instance_to_end(self) -> None:
        listed = fleet(instance(A), instance(B, lifecycle="Terminating:Wait"), instance(C), instance(D))
        assert isinstance(an_arrived_volume().seeing(fleet=listed).action, UpdatePeerUrl)

    def test_it_waits_while_the_ledger_is_unknown(self) -> None:
        assert an_arrived_volume().seeing(volumes=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)

    @for_each(
        without_a_quorum=an_arrived_volume().seeing(membership=SILENT).remembering(no_quorum_since=NOW),
        when_another_cluster_answers=an_arrived_volume().seeing(
            membership=replace(TOLD_OF_MOVE, cluster_id=OTHER_CLUSTER)
        ),
        at_the_old_address=an_arrived_volume().seeing(membership=SILENT, me=replace(me(B), instance=D)),
    )
    def test_it_stays_parked(self, example: Example) -> None:
        assert example.action == Wait(Blocker.VOLUME)
        assert example.checks_against(START)

    def test_a_member_that_cannot_start_here_is_given_up_after_the_wait(self) -> None:
        late = an_arrived_volume().remembering(silent_since={MEMBERS[B]: NOW - timedelta(minutes=10)})
        assert isinstance(late.action, UpdatePeerUrl)
        refused = after(late, late.action, outcome=Outcome.REFUSED)
        assert refused.action == RemoveMember(MEMBERS[B])
        assert late.seeing(etcd_version="3.4.30", data_version="3.5.0").action == RemoveMember(MEMBERS[B])
        assert isinstance(refused.remembering(silent_since={MEMBERS[B]: A_MINUTE_AGO}).action, UpdatePeerUrl)
        assert isinstance(refused.answering(C, SILENT).action, UpdatePeerUrl)

    def test_a_hold_does_not_start_it(self) -> None:
        assert an_arrived_volume().seeing(hold=Hold("ops", "a test", NOW)).action == Wait(Blocker.HOLD)

    def test_the_safety_check_keeps_it_parked(self) -> None:
        take_over = StampIdentity(replace(identity(B), instance=D, volume=VOLUMES[B]))
        assert not an_arrived_volume().checks_against(take_over)
        assert with_two_parked().checks_against(take_over)
        assert an_arrived_volume().seeing(volumes=ledger()).checks_against(take_over)

    def test_an_only_voter_needs_no_quorum_but_the_newest_generation(self) -> None:
        alone = an_arrived_volume().seeing(membership=SILENT, survey=files_of(B))
        assert alone.action_as(StampIdentity).identity.instance == D
        assert alone.seeing(head=TIMEOUT).action == Wait(Blocker.VOLUME)
        assert alone.seeing(head=TIMEOUT).checks_against(alone.action)
        assert alone.seeing(survey=TIMEOUT).checks_against(alone.action)

    def test_a_member_that_never_got_a_name_joins_anew(self) -> None:
        unnamed = membership(voter(A), replace(voter(B), name=""), voter(C))
        disk = disk_of(B, stage=Stage.STARTING, member_id=None, cluster_id=None)
        example = an_arrived_volume().seeing(disk=disk, membership=unnamed)
        assert is_fenced(example.seeing(volumes=ledger(first_use(B, number=2, instance=D))))

    def test_a_volume_without_data_starts_over(self) -> None:
        example = an_arrived_volume().seeing(disk=disk_of(B, Data.EMPTY, stage=Stage.ADDING), volumes=ledger())
        assert example.action_as(StampIdentity).identity.instance == D

    def test_a_retired_volume_is_fenced_even_without_a_quorum(self) -> None:
        retired = retirement(first_use(B))
        example = an_arrived_volume().seeing(volumes=ledger(retired), membership=SILENT)
        assert is_fenced(example)
        assert example.checks_against(RecordVolume(replace(taken_over(B, D), number=3)))


class TestCopies:
    copy = replace(disk_of(B), volume=VOLUMES[E])

    @for_each(
        on_a_new_instance=an_arrived_volume().seeing(disk=copy),
        on_the_same_instance=a_stopped_member(B).seeing(disk=copy, volumes=ledger()),
        of_a_volume_that_was_not_kept=an_arrived_volume().seeing(disk=disk_of(B, volume=None)),
        on_an_instance_that_does_not_know_its_volume=an_arrived_volume().seeing(disk=replace(copy, volume=None)),
    )
    def test_it_is_fenced_if_a_quorum_answers_and_else_stays_parked(self, example: Example) -> None:
        assert is_fenced(example)
        assert example.checks_against(START)
        alone = example.seeing(membership=SILENT, survey=files_of(B))
        assert alone.action == Wait(Blocker.VOLUME)
        assert alone.checks_against(example.action)

    def test_a_copy_from_before_the_first_start_cannot_use_the_claim(self) -> None:
        disk = Disk(replace(identity(A, Stage.STARTING), volume=VOLUMES[A]), Data.EMPTY, volume=VOLUMES[E])
        assert is_fenced(with_its_claim(A).seeing(disk=disk, volumes=ledger()))

    def test_it_does_not_stand_for_the_original(self) -> None:
        reports = (
            data_report(A, B, C, volume=VOLUMES[A]),
            parked_report(B, D, volume=VOLUMES[E], moved_from=None),
            parked_report(C, E),
        )
        assert own_report(with_two_parked().seeing(disk=self.copy)) == reports[1]
        assert blockers(with_two_parked(*reports)) == {VOLUMES[B]}


class TestRetiring:
    def test_a_moving_member_stays(self) -> None:
        example = with_a_moving_member()
        assert example.rule == "rest"
        assert f"({VOLUMES[C]} in zone-c, last used by {C})" in example.checked.because
        assert example.checks_against(RemoveMember(MEMBERS[C]))

    def test_the_volume_of_a_voter_that_was_stalled_is_retired_at_once(self) -> None:
        assert "its member was stalled" in with_a_moving_member().remembering(unrecovered={MEMBERS[C]}).checked.because
        assert with_a_moving_member().remembering(unrecovered={MEMBERS[B]}).rule == "rest"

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


class TestHandingOver:
    stopped = after(terminating().seeing(process=EtcdStopped(), local=NOT_ASKED), MOVE)
    leaderless = terminating().seeing(membership=SILENT).remembering(leaderless_since=A_MINUTE_AGO)

    def test_the_leadership_goes_first_then_etcd_stops_then_the_volume_is_handed_over(self) -> None:
        assert isinstance(terminating(A).action, MoveLeader)
        assert terminating().action == MOVE
        assert self.stopped.action == HandOverVolume()
        assert after(self.stopped, HandOverVolume(), 59).action == Wait(Blocker.TERMINATING)

    @pytest.mark.parametrize(("seconds", "outcome"), [(60, Outcome.DONE), (1, Outcome.REFUSED)])
    def test_without_a_handover_the_agent_completes_the_hook(self, seconds: int, outcome: Outcome) -> None:
        assert after(self.stopped, HandOverVolume(), seconds, outcome).action == CompleteHook(Transition.TERMINATING)

    def test_an_only_voter_on_spot_saves_its_log(self) -> None:
        stopped = a_kept_three(B).seeing(process=EtcdStopped(), local=NOT_ASKED, membership=SILENT, survey=files_of(B))
        assert after(reclaimed(stopped, left=40, ago=80), StopEtcd(StopReason.LEAVE)).rule == "save-last-log"

    def test_after_a_crash_etcd_restarts(self) -> None:
        assert after(self.stopped, START).rule == "restart-in-place"

    @for_each(
        another_voter_is_down=terminating().seeing(answers=answers(A, B, silent=(C,))),
        another_voter_goes_first=terminating(C, B),
        the_termination_is_new=terminating(seconds=4),
        the_fleet_was_not_read=terminating().seeing(fleet=NOT_ASKED),
        one_of_five_is_down=terminating(desired=5).seeing(
            membership=membership(*map(voter, (A, B, C, D, E))), answers=answers(A, B, C, D, silent=(E,))
        ),
    )
    def test_it_waits(self, example: Example) -> None:
        assert (example.rule, example.action) == ("stop-for-move", Wait(Blocker.TERMINATING))

    def test_a_long_wait_ends_only_if_the_quorum_survives(self) -> None:
        assert terminating(C, B, seconds=901).action == MOVE
        needed = terminating(seconds=901).seeing(answers=answers(A, B, silent=(C,)))
        assert needed.decided.action == Wait(Blocker.TERMINATING)
        assert needed.checks_against(MOVE)

    @for_each(
        at_capacity_zero=terminating(A, B, C, desired=0).seeing(answers=answers(A, silent=(B, C))),
        without_a_leader=leaderless,
    )
    def test_it_stops(self, example: Example) -> None:
        assert example.action == MOVE

    def test_at_capacity_zero_it_leaves_in_turn_if_another_voter_keeps_no_volume(self) -> None:
        example = terminating(B, A, C, desired=0)
        assert example.seeing(volumes=(first_use(A), first_use(B))).action == RemoveMember(MEMBERS[B])
        assert example.seeing(volumes=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)

    def test_a_short_outage_does_not_stop_it(self) -> None:
        assert self.leaderless.remembering(leaderless_since=NOW).rule == "wait-for-quorum"

    @for_each(
        a_surplus_voter=terminating(desired=1),
        a_stalled_voter=terminating().remembering(standstills={MEMBERS[B]: Standstill(999, A_MINUTE_AGO, (peer(B),))}),
        one_of_two_voters=terminating(desired=2).seeing(membership=membership(voter(A), voter(B))),
        a_learner=terminating().seeing(membership=membership(voter(A), learner(B), voter(C))),
        on_a_spot_notice=reclaimed(a_kept_three(B), left=110, ago=10),
        into_the_warm_pool=terminating().seeing(lifecycle_target="Warmed:Stopped"),
    )
    def test_it_is_removed(self, example: Example) -> None:
        assert example.action == RemoveMember(MEMBERS[B])

    def test_a_standby_learner_takes_its_place(self) -> None:
        members = membership(voter(A), voter(B), voter(C), learner(D))
        assert terminating().seeing(membership=members, answers=answers(A, B, C, D)).action == PromoteMember(MEMBERS[D])

    def test_imds_alone_is_not_enough(self) -> None:
        for example in (self.leaderless, self.stopped):
            unconfirmed = example.seeing(fleet=NOT_ASKED).remembering(fleet_read_at=A_MINUTE_AGO)
            assert unconfirmed.action == Wait(Blocker.UNKNOWN_FACT)

    def test_an_empty_volume_is_retired_before_the_hook_is_completed(self) -> None:
        example = self.stopped.seeing(disk=Disk(None, Data.ABSENT, volume=VOLUMES[B]))
        retired = example.action_as(RetireVolume)
        assert self.stopped.checks_against(retired)
        assert after(example, retired, outcome=Outcome.MAYBE).rule == "leave"
        assert example.seeing(volumes=ledger(retired.entry)).rule == "leave"

    def test_a_terminating_instance_does_not_use_a_retired_volume_again(self) -> None:
        disk = disk_of(B, Data.EMPTY, stage=Stage.ADDING)
        assert self.stopped.seeing(disk=disk, volumes=ledger(retirement(first_use(B)))).rule == "leave"

    def test_the_safety_checks_need_a_kept_volume_a_termination_and_a_stopped_etcd(self) -> None:
        ordinary = Disk(identity(B), Data.PRESENT)
        assert terminating().seeing(disk=ordinary).checks_against(MOVE)
        assert a_kept_three(B).checks_against(MOVE)
        for action in (HandOverVolume(), CompleteHook(Transition.TERMINATING)):
            assert self.stopped.seeing(disk=ordinary).checks_against(action)
            assert self.stopped.seeing(process=EtcdRunning(1)).checks_against(action)


class TestLostQuorum:
    without_c = with_two_parked(
        data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), empty_report(E, volume=VOLUMES[E])
    ).seeing(volumes=ledger(taken_over(B, D)))

    def test_parked_members_are_sources_and_not_votes(self) -> None:
        assert own_report(with_two_parked()) == parked_report(B, D)
        verdict = judge_loss(*with_two_parked().values)
        assert isinstance(verdict, Lost)
        assert [each.instance for each in verdict.with_data] == [A, D, E]
        assert verdict.evidence["reports"][D]["volume"] == VOLUMES[B]

    def test_a_member_that_has_been_taken_over_votes(self) -> None:
        example = with_two_parked(
            data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), parked_report(C, E, parked=False)
        )
        assert blockers(example) == {A, D, E}
        assert example.checks_against(StopEtcd(StopReason.RESCUE))

    @pytest.mark.parametrize("files", [files_of(B), TIMEOUT], ids=["alone", "unread"])
    def test_data_that_may_yet_start_alone_is_not_reported_as_parked(self, files: object) -> None:
        assert not own_report(with_two_parked().seeing(survey=files)).parked

    def test_damaged_data_that_has_moved_is_no_vote(self) -> None:
        assert own_report(with_two_parked().seeing(survey=Damaged("a checksum differs"))).parked

    def test_the_empty_volume_of_a_learner_that_never_started_accounts_for_it(self) -> None:
        unnamed = MemberEntry(MemberId(0xF), "", (peer(C),), is_learner=True)
        first, second = data_report(A, B, volume=VOLUMES[A], members=(entry(A), entry(B), unnamed)), parked_report(B, D)
        empty = empty_report(E, volume=VOLUMES[C])
        assert blockers(with_two_parked(first, second, empty)) == {str(unnamed)}
        assert blockers(with_two_parked(first, second, replace(empty, moved_from=peer(C)))) == set()

    def test_an_older_agent_with_the_longest_log_is_named(self) -> None:
        old = data_report(A, B, C, tls_mode="", position=replace(POSITION, last_index=2000))
        example = with_two_parked(old, parked_report(B, D), parked_report(C, E))
        example = example.seeing(volumes=(taken_over(B, D), taken_over(C, E)))
        assert orders(having_reported(example)) == [f"repair {A}"]

    @pytest.mark.parametrize(("failing", "alerts"), [((E,), False), ((D, E), True), ((A, D, E), True)])
    def test_a_failed_rescue_gives_up_no_acknowledged_write(self, failing: tuple[str, ...], alerts: bool) -> None:
        longer = replace(POSITION, last_index=2000)
        reports = data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), parked_report(C, E, position=longer)
        example = with_two_parked(*(replace(r, trouble="etcd exits") if r.instance in failing else r for r in reports))
        assert isinstance(having_reported(example).action, AlertOperator) is alerts

    def test_a_copy_is_no_part_of_a_quorum_of_usable_logs(self) -> None:
        own = data_report(A, B, C, volume=VOLUMES[A])
        failing = parked_report(C, E, position=replace(POSITION, last_index=2000), trouble="etcd exits")
        assert alert_on_unrescued_volume([own, parked_report(B, D), failing], own, None) is None
        assert alert_on_unrescued_volume([own, parked_report(B, D, moved_from=None), failing], own, None) is not None

    def test_the_volumes_of_running_instances_are_not_alerted(self) -> None:
        listed = fleet(instance(A), instance(C), instance(D), instance(E))
        example = self.without_c.seeing(fleet=listed).remembering(fleet=listed, no_quorum_since=LONG_AGO)
        assert having_reported(example).action == Wait(Blocker.VOLUME)

    def test_the_proof_waits_for_a_volume_until_it_is_excluded_or_retired(self) -> None:
        assert blockers(self.without_c) == {VOLUMES[C]}
        assert self.without_c.checks_against(StopEtcd(StopReason.RESCUE))
        exclusion = Exclusion(InstanceId(VOLUMES[C]), "its zone is gone", "ops", NOW, POSITION.end)
        assert blockers(self.without_c.seeing(exclusions=(replace(exclusion, instance=C),))) == {VOLUMES[C]}
        for example in (
            self.without_c.seeing(exclusions=(exclusion,)),
            self.without_c.seeing(volumes=ledger(retirement(first_use(C)))),
            self.without_c.seeing(volumes=ledger(first_use(C, generation=0))),
        ):
            assert blockers(example) == set()
            assert not example.checks_against(StopEtcd(StopReason.RESCUE))

    def test_an_unknown_ledger_blocks_any_agent(self) -> None:
        example = a_lost_three().seeing(volumes=TIMEOUT)
        assert blockers(example) == {"the ledger of kept volumes"}
        assert example.checks_against(StopEtcd(StopReason.RESCUE))

    def test_a_missing_volume_is_named_and_then_alerted(self) -> None:
        waiting = having_reported(self.without_c)
        assert waiting.action == Wait(Blocker.VOLUME)
        assert f"{VOLUMES[C]}: no instance in zone-c reports this volume" in waiting.checked.because
        late = waiting.remembering(no_quorum_since=NOW - timedelta(minutes=10))
        assert late.action_as(AlertOperator).reason is Reason.VOLUME_MISSING
        assert missing_volumes(late.seeing(reports=TIMEOUT).o, late.memory.bucket.head, late.policy) == ()


class TestMakingWay:
    before = (instance(A), instance(B, ENDED), instance(C, ENDED), instance(D))
    in_the_way = TestLostQuorum.without_c.seeing(
        me=replace(me(E), zone="zone-c"),
        disk=Disk(None, Data.ABSENT, volume=VOLUMES[E]),
        fleet=fleet(*before, in_zone_of(C, E)),
    ).remembering(seen_live=frozenset({C}))

    crowded = in_the_way.seeing(me=replace(me(E), zone=instance(A).zone), fleet=fleet(*before, in_zone_of(A, E)))
    last_there = replace(in_zone_of(C, B), state=ENDED)

    @for_each(
        in_the_volumes_zone=in_the_way,
        in_a_crowded_zone=crowded,
        it_replaced_one_that_made_way=crowded.seeing(
            fleet=fleet(instance(A), last_there, *before[2:], in_zone_of(A, E))
        ).remembering(seen_live=frozenset({B})),
    )
    def test_an_instance_with_an_empty_volume_asks_for_its_replacement(self, example: Example) -> None:
        assert example.action == AskToBeReplaced()

    @for_each(
        it_came_after_the_termination=in_the_way.remembering(seen_live=frozenset()),
        it_replaced_one_that_could_not_attach=in_the_way.seeing(
            fleet=fleet(instance(A), last_there, *before[2:], in_zone_of(C, E))
        ).remembering(seen_live=frozenset({B})),
        the_group_has_avoided_the_empty_zone=crowded.remembering(seen_live=frozenset({A, B, D, E})),
        it_has_just_asked=after(in_the_way, AskToBeReplaced()),
        it_is_in_another_zone=in_the_way.seeing(me=me(E), fleet=fleet(*before, instance(E))),
        the_group_launches_more=in_the_way.seeing(fleet=fleet(*before, in_zone_of(C, E), desired=4)),
        the_volume_is_still_attached=in_the_way.seeing(
            fleet=fleet(instance(A), instance(C), instance(D), in_zone_of(C, E))
        ),
        another_instance_is_booting_there=in_the_way.seeing(
            fleet=fleet(instance(A), in_zone_of(C, B), instance(C, ENDED), instance(D), in_zone_of(C, E))
        ),
    )
    def test_it_stays(self, example: Example) -> None:
        assert example.action == Wait(Blocker.QUORUM)
