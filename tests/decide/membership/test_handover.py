"""What agents do, and leave alone, while the cluster has members without an agent."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.report import Liveness, liveness_of
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.source import EMPTY
from agent.decide.recovery.loss import Lost
from agent.decide.shared.voters import is_standby
from agent.decide.upkeep.backup_turns import snapshot_turn
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import Group, InstanceState, Transition
from agent.model.bucket.handover import UNMANAGED, Handover, Phase
from agent.model.decision.actions import (
    Action,
    AddLearner,
    AlertOperator,
    BeginTask,
    CompleteHook,
    CreateGeneration,
    Decision,
    HeartbeatHook,
    NoAction,
    PromoteMember,
    RemoveMember,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Alarm, AlarmKind, Answers, Member
from agent.model.etcd.members import MemberEntry
from agent.model.hold import Hold, from_tag
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import NOT_ASKED
from agent.model.memory import remember
from agent.model.memory.cluster import Progress
from tests.kit.examples.cluster import (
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
    a_broken_member,
    a_healthy_three,
    a_learner,
    a_lost_three,
    a_new_instance,
    about_to_join,
    an_added_learner,
    answers,
    before_the_first_generation,
    data_report,
    empty_report,
    fleet,
    for_each,
    fresh,
    instance,
    learner,
    membership,
    never_formed,
    peer,
    record,
    status,
    unstarted,
    voter,
    with_a_forgotten_member,
    with_a_stalled_learner,
    with_member_down,
)
from tests.kit.examples.decisions import loss_blockers
from tests.kit.examples.handover import EXCLUDED, OLD, OWN, RELEASE, adopted, during, handover, pending, static
from tests.kit.examples.kept_volumes import an_arrived_volume
from tests.kit.examples.memories import memory_with
from tests.kit.examples.recovery import recovery_report_of

STAYS_OUT = Wait(Blocker.HANDOVER)
BARRING = pytest.mark.parametrize("phase", [Phase.HANDING_OVER, Phase.HANDED_OVER])


def of_adopted(example: Example) -> Example:
    return example.seeing(head=adopted(*OLD)).remembering(head=adopted(*OLD))


def terminating(name: InstanceId) -> Example:
    since = NOW - timedelta(seconds=1)
    example = a_healthy_three(name).seeing(lifecycle_target="Terminated")
    return example.remembering(group_terminates_since=since, heartbeat_at=since)


def tagged(example: Example, value: str) -> Example:
    assert example.memory.ec2.fleet is not None
    listed = replace(example.memory.ec2.fleet, groups=(Group("group", 3, hold=from_tag(value, "group")),))
    return example.seeing(fleet=listed).remembering(fleet=listed)


class TestTheTag:
    def test_it_keeps_the_group_from_forming_a_cluster(self) -> None:
        example = before_the_first_generation(A, A, B, C)
        create = example.action_as(CreateGeneration)
        assert tagged(example, "adopt").action == Wait(Blocker.HOLD)
        assert tagged(example, "adopt").checks_against(create)

    def test_it_lapses_with_the_record_and_no_other_hold_does(self) -> None:
        assert tagged(about_to_join(), " Adopt").action == AddLearner(peer(D))
        assert tagged(about_to_join(), "adopt later").action == Wait(Blocker.HOLD)
        assert about_to_join().seeing(hold=Hold("ops", "adopt", NOW)).action == Wait(Blocker.HOLD)


class TestJoining:
    def test_no_agent_joins_before_the_snapshot_is_stored(self) -> None:
        example = during(None, of_adopted(about_to_join()), *OLD)
        assert example.action == STAYS_OUT
        assert example.checks_against(AddLearner(peer(D)))
        assert during(handover(Phase.SHARED, *OLD), example, *OLD).action == AddLearner(peer(D))

    def test_the_launching_hook_is_kept_alive_meanwhile(self) -> None:
        example = during(None, of_adopted(about_to_join()), *OLD).remembering(launching_since=LONG_AGO)
        assert example.action == HeartbeatHook(Transition.LAUNCHING)

    @BARRING
    def test_no_agent_joins_a_cluster_that_is_handed_over(self, phase: Phase) -> None:
        example = during(handover(phase, *OLD), about_to_join(), *OLD)
        assert example.action == example.seeing(membership=SILENT).action == STAYS_OUT
        assert example.checks_against(AddLearner(peer(D)))

    @BARRING
    def test_a_learner_that_came_too_late_removes_itself(self, phase: Phase) -> None:
        for example, entry in ((an_added_learner(), unstarted(D)), (a_learner(), learner(D))):
            late = during(handover(phase, *OLD), example, *OLD, entry)
            assert late.action == RemoveMember(MEMBERS[D])
            assert late.checks_against(PromoteMember(MEMBERS[D]))

    @BARRING
    def test_a_learner_that_is_listed_at_another_address_stays_one(self, phase: Phase) -> None:
        moved = replace(learner(D), peer_urls=(peer(E),))
        assert during(handover(phase, *OLD), a_learner(), *OLD, moved).decided.action == NoAction()

    def test_an_entry_of_an_earlier_generation_does_not_apply(self) -> None:
        second = record(A, B, generation=2)
        example = about_to_join().seeing(head=second).remembering(head=second)
        example = during(handover(Phase.HANDED_OVER, *OLD), example)
        assert example.rule != "stay-out"
        assert not example.checks_against(AddLearner(peer(D)))
        assert during(handover(Phase.HANDED_OVER, generation=GenerationNumber(2)), example).checks_against(
            AddLearner(peer(D))
        )

    def test_a_release_keeps_out_only_a_standby_learner(self) -> None:
        entry = handover(Phase.SHARED, direction=RELEASE)
        assert during(entry, about_to_join()).action == AddLearner(peer(D))
        assert during(entry, about_to_join(), *OWN).action == STAYS_OUT
        assert during(entry, about_to_join().seeing(membership=SILENT)).action == Wait(Blocker.QUORUM)

    def test_unmanaged_voters_do_not_count_as_the_fleets(self) -> None:
        example = during(handover(Phase.SHARED, *OLD), a_learner(), *OLD, voter(A), learner(D))
        assert example.action == PromoteMember(MEMBERS[D])
        assert not is_standby(example.observed, example.memory)

    def test_there_is_no_eighth_voter(self) -> None:
        old = tuple(map(static, range(1, 6)))
        example = during(handover(Phase.SHARED, *old), a_learner(), *old, voter(A), voter(B), learner(D))
        assert example.action == NoAction()
        assert is_standby(example.observed, example.memory)
        assert example.checks_against(PromoteMember(MEMBERS[D]))

    def test_a_terminating_voter_promotes_no_unmanaged_learner(self) -> None:
        new = static(4, is_learner=True)
        example = during(handover(Phase.SHARED, new, direction=RELEASE), terminating(B), *OWN, new)
        assert example.action == RemoveMember(MEMBERS[B])
        assert example.checks_against(PromoteMember(new.id))

    def test_unmanaged_voters_replace_no_terminating_voter_unless_the_cluster_is_handed_to_them(self) -> None:
        def step(phase: Phase, *old: Member) -> Action:
            return during(handover(phase, *old), terminating(B), *old, voter(A), voter(B)).action

        assert step(Phase.SHARED, *OLD) == Wait(Blocker.TERMINATING)
        assert (
            step(Phase.HANDING_OVER, *OLD) == step(Phase.SHARED, *map(static, range(1, 6))) == RemoveMember(MEMBERS[B])
        )


class TestRemoving:
    def test_an_adopted_record_protects_its_members_before_the_first_entry(self) -> None:
        record = adopted(voter(C))
        example = during(None, with_a_forgotten_member().seeing(head=record).remembering(head=record))
        assert example.action == NoAction()
        assert example.checks_against(RemoveMember(MEMBERS[C]))

    def test_a_terminated_instance_proves_nothing_about_an_unmanaged_member(self) -> None:
        dead = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED)
        assert during(handover(Phase.SHARED), dead).action == RemoveMember(MEMBERS[C])
        example = during(handover(Phase.SHARED, voter(C)), dead)
        assert example.action == NoAction()
        assert "it has no agent" in example.decided.because
        assert example.checks_against(RemoveMember(MEMBERS[C]))

    def test_an_instance_that_ec2_does_not_know_may_be_another_tools(self) -> None:
        assert during(handover(Phase.SHARED), with_a_forgotten_member()).action == NoAction()
        assert during(handover(Phase.TAKEN_OVER), with_a_forgotten_member()).action == RemoveMember(MEMBERS[C])

    @pytest.mark.parametrize("entry", [unstarted(A), learner(A)], ids=["unstarted", "started"])
    @pytest.mark.parametrize(("stalled", "removes"), [(19, False), (20, True)])
    def test_an_agent_without_etcd_removes_a_stalled_learner(self, entry: Member, stalled: int, removes: bool) -> None:
        example = during(handover(Phase.SHARED, *OLD), about_to_join(), *OLD, entry)
        big = {each.id: replace(status(A), member_id=each.id, db_size_bytes=1_000_000_000) for each in OLD}
        since = NOW - example.policy.join_timeout - timedelta(seconds=100 + stalled)
        example = example.seeing(answers=Answers(big)).remembering(learners={entry.id: Progress(0, since)})
        assert example.action == (RemoveMember(entry.id) if removes else Wait(Blocker.LEARNER_SLOT))

    def test_a_silent_learner_is_left_to_the_fleets_voter_once_there_is_one(self) -> None:
        example = during(handover(Phase.SHARED, *OLD), about_to_join(), *OLD, voter(B), learner(A))
        answers = Answers({each: said for each, said in example.observed.answers.of.items() if each != MEMBERS[A]})
        example = example.seeing(answers=answers).remembering(learners={MEMBERS[A]: Progress(0, LONG_AGO)})
        assert example.action == Wait(Blocker.LEARNER_SLOT)

    def test_an_agent_leaves_its_own_stalled_learner_to_the_others(self) -> None:
        example = during(handover(Phase.SHARED, *OLD), a_learner(), *OLD, learner(D))
        assert example.remembering(learners={MEMBERS[D]: Progress(0, LONG_AGO)}).action == PromoteMember(MEMBERS[D])

    def test_a_learner_of_a_release_may_take_its_time(self) -> None:
        entry = handover(Phase.SHARED, direction=RELEASE, members=(pending(voter(D)),))
        example = during(entry, with_a_stalled_learner())
        assert example.action == NoAction()
        assert example.checks_against(RemoveMember(MEMBERS[D]))

    def test_a_member_that_is_named_like_no_instance_stays_without_any_entry(self) -> None:
        new = static(4, is_learner=True)
        example = during(None, a_healthy_three(), *OWN, new).remembering(learners={new.id: Progress(0, LONG_AGO)})
        assert example.action == NoAction()
        assert example.checks_against(RemoveMember(new.id))


def named(example: Example, phase: Phase = Phase.SHARED) -> Decision:
    """Return what the rules decide once a handover names the member that they would remove or promote."""
    return during(handover(phase, example.observed.membership.find(example.action.member)), example).decided


class TestAnUnmanagedMemberThatLooksLikeTheOwn:
    def test_a_broken_one_is_restarted(self) -> None:
        assert named(a_broken_member()).rule == "back-off"
        assert named(a_broken_member().remembering(exited_at=LONG_AGO)).rule == "restart-in-place"

    def test_a_moved_one_is_not_given_up(self) -> None:
        late = an_arrived_volume().remembering(silent_since={MEMBERS[B]: LONG_AGO})
        assert named(late.seeing(etcd_version="3.4.30", data_version="3.5.0")).rule == "check-upgrade"

    @pytest.mark.parametrize("phase", [Phase.SHARED, Phase.HANDING_OVER])
    def test_a_learner_stays_one(self, phase: Phase) -> None:
        assert named(a_learner(), phase).action == NoAction()

    def test_a_voter_cannot_leave(self) -> None:
        assert named(terminating(B)).action == Wait(Blocker.TERMINATING)

    def test_an_unstarted_one_delays_no_termination(self) -> None:
        example = an_added_learner().seeing(lifecycle_target="Terminated")
        assert named(example).action == CompleteHook(Transition.TERMINATING)

    @for_each(
        with_its_name=a_new_instance(C).seeing(membership=membership(*OWN)),
        at_its_address=about_to_join().seeing(
            membership=membership(*OWN, replace(unstarted(D), is_learner=False)), answers=answers(A, B, C)
        ),
    )
    def test_a_new_instance_waits(self, example: Example) -> None:
        assert (named(example).rule, named(example).action) == ("join", STAYS_OUT)

        ending = example.seeing(lifecycle_target="Terminated")
        advised = during(handover(Phase.SHARED, example.observed.membership.find(example.action.member)), ending)
        assert advised.decided.action == CompleteHook(Transition.TERMINATING)


class TestUpkeep:
    def test_only_the_fleets_voters_take_turns(self) -> None:
        example = during(handover(Phase.SHARED, *OLD), a_healthy_three(B), *OLD, *OWN)
        assert snapshot_turn(example.observed.membership, example.observed.local) == 0

    def test_no_member_is_defragmented(self) -> None:
        bloated = replace(status(B), db_size_bytes=1 << 30, db_size_in_use_bytes=1)
        assert a_healthy_three().answering(B, bloated).rule == "defragment"
        example = during(handover(Phase.SHARED, voter(C)), a_healthy_three().answering(B, bloated))
        assert example.action == NoAction()

    def test_a_full_database_is_left_to_the_operator(self) -> None:
        full = a_healthy_three().with_policy(nospace=True).seeing(alarms=(Alarm(MEMBERS[B], AlarmKind.NOSPACE),))
        assert isinstance(full.action, BeginTask)
        assert isinstance(during(handover(Phase.SHARED, voter(C)), full).action, AlertOperator)

    @pytest.mark.parametrize(
        ("entry", "seconds"), [(None, 2), (handover(Phase.SHARED), 15), (handover(Phase.TAKEN_OVER), 900)]
    )
    def test_an_open_handover_is_read_often(self, entry: Handover | None, seconds: int) -> None:
        def is_due(after: float) -> bool:
            example = during(entry, of_adopted(a_healthy_three()))
            asked = example.remembering(asked_at={"hold": NOW - timedelta(seconds=after)})
            return Reads.HOLD in facts_to_read(*asked.values)

        assert (is_due(seconds - 1), is_due(seconds)) == (False, True)

    @pytest.mark.parametrize("has_a_voter", [True, False])
    @pytest.mark.parametrize(
        ("last_round", "is_due"),
        [
            pytest.param({"handover": NOT_ASKED}, True, id="unread"),
            pytest.param({"handover": TIMEOUT}, True, id="its read failed"),
            pytest.param({"handover": None}, False, id="read"),
            pytest.param({"handover": TIMEOUT, "head": TIMEOUT}, False, id="S3 is silent"),
        ],
    )
    def test_a_new_member_has_the_handover_read(self, last_round: dict, is_due: bool, has_a_voter: bool) -> None:
        grown = a_healthy_three().seeing(membership=membership(*OWN, voter(D)), **last_round)
        memory = remember(grown.memory, grown.observed, grown.policy)
        memory = memory_with(memory, asked_at={"hold": NOW - timedelta(seconds=5)})
        observed = grown.observed if has_a_voter else replace(grown.observed, membership=NOT_ASKED)
        assert (Reads.HOLD in facts_to_read(observed, memory, grown.policy)) is is_due


def is_rejected(example: Example) -> bool:
    return bool(example.checks_against(StopEtcd(StopReason.RESCUE)))


def listing(example: Example, *old: Member) -> Example:
    """A's data lists these members too."""
    report = data_report(A, B, C)
    entries = (*report.members, *(MemberEntry(each.id, each.name, each.peer_urls) for each in old))
    return example.seeing(reports=fresh(replace(report, members=entries), empty_report(D), empty_report(E)))


class TestRecovering:
    @pytest.mark.parametrize("phase", [None, *(each for each in Phase if each is not Phase.TAKEN_OVER)])
    def test_an_open_handover_blocks_the_proof_until_an_operator_excludes_it(self, phase: Phase | None) -> None:
        example = during(None if phase is None else handover(phase), of_adopted(a_lost_three()))
        assert (loss_blockers(example), is_rejected(example)) == ({UNMANAGED}, True)
        excluded = listing(example, *OLD).seeing(exclusions=(EXCLUDED,))
        assert (loss_blockers(excluded), is_rejected(excluded)) == (set(), False)

    def test_a_failed_read_blocks_it(self) -> None:
        example = a_lost_three().seeing(handover=TIMEOUT)
        assert (loss_blockers(example), is_rejected(example)) == ({"the state of a handover"}, True)

    def test_members_that_a_quorum_removed_are_not_awaited(self) -> None:
        example = listing(of_adopted(a_lost_three()), OLD[0])
        unknown = during(handover(Phase.TAKEN_OVER), example)
        assert (loss_blockers(unknown), is_rejected(unknown)) == ({"old1 (1)"}, True)
        removed = during(handover(Phase.TAKEN_OVER, removed=(OLD[0].id,)), example)
        assert (loss_blockers(removed), is_rejected(removed)) == (set(), False)

    def test_they_may_still_vote_for_a_member_that_lists_them(self) -> None:
        entry = handover(Phase.TAKEN_OVER, removed=tuple(each.id for each in OLD))
        example = during(entry, listing(of_adopted(a_lost_three()), *OLD))
        assert loss_blockers(example) == {A}
        assert loss_blockers(example.seeing(exclusions=(EXCLUDED,))) == set()

    def test_an_adopted_cluster_is_never_replaced_by_an_empty_one(self) -> None:
        reported = never_formed().remembering(reported_at=NOW)
        create = reported.action_as(CreateGeneration)
        example = of_adopted(reported).seeing(exclusions=(EXCLUDED,), reports=fresh(empty_report(A)))
        assert isinstance(example.action, AlertOperator)
        assert example.checks_against(create)

    def test_recover_warns_that_the_unmanaged_members_may_serve(self) -> None:
        report = recovery_report_of(during(handover(Phase.SHARED, *OLD), a_lost_three()))
        assert liveness_of(report).state is Liveness.UNKNOWN
        plan = plan_recovery(report, None, (EXCLUDED,), None)
        assert isinstance(plan, RecoveryPlan)
        assert (plan.exclusions, UNMANAGED in plan.risk) == ((EXCLUDED,), True)

    @pytest.mark.parametrize("is_outsider", [True, False])
    def test_recover_expects_no_report_from_a_removed_members_instance(self, is_outsider: bool) -> None:
        old = static(1, name="i-old")
        example = during(handover(Phase.TAKEN_OVER, removed=(old.id,)), listing(a_lost_three(), old))
        report = recovery_report_of(example)
        listed = fleet(*report.fleet.instances, replace(instance(A), id=old.name, outsider=is_outsider))
        report = replace(report, fleet=listed, observed=replace(report.observed, fleet=listed))
        assert isinstance(report.verdict, Lost) is is_outsider

    def test_recover_starts_no_generation_beside_them(self) -> None:
        report = recovery_report_of(during(handover(Phase.HANDED_OVER, *OLD), a_lost_three()))
        assert isinstance(plan_recovery(report, EMPTY, (), None), Refusal)
        assert isinstance(plan_recovery(report, EMPTY, (EXCLUDED,), None), RecoveryPlan)
        alive = replace(report, answers={InstanceId(OLD[0].client_urls[0]): status(A, None)})
        for source in (EMPTY, None):
            refusal = plan_recovery(alive, source, (EXCLUDED,), None)
            assert isinstance(refusal, Refusal)
            assert OLD[0].client_urls[0] in refusal.why
