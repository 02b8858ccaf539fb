"""The proof of loss with kept volumes: parked members are no votes, and every volume must be reported."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Exclusion
from agent.model.decision.actions import AlertOperator, StopEtcd, StopReason, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.members import Damaged, MemberEntry
from agent.model.ids import InstanceId, MemberId
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E
from tests.kit.examples.decisions import loss_blockers
from tests.kit.examples.kept_volumes import (
    VOLUMES,
    files_of,
    first_use,
    having_reported,
    ledger,
    own_report,
    parked_report,
    retirement,
    with_a_missing_volume,
    with_two_parked,
)


class TestLostQuorum:
    without_c = with_a_missing_volume()

    def test_parked_members_are_sources_and_not_votes(self) -> None:
        assert own_report(with_two_parked()) == parked_report(B, D)
        verdict = judge_loss(*with_two_parked().values)
        assert isinstance(verdict, Lost)
        assert [each.instance for each in verdict.with_data] == [A, D, E]
        assert verdict.evidence["reports"][D]["volume"] == VOLUMES[B]

    def test_a_member_that_has_been_taken_over_votes(self) -> None:
        example = with_two_parked(
            cluster.data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), parked_report(C, E, parked=False)
        )
        assert loss_blockers(example) == {A, E}
        assert example.checks_against(StopEtcd(StopReason.RESCUE))

    @pytest.mark.parametrize("is_parked", [True, False])
    def test_a_parked_member_is_no_candidate(self, is_parked: bool) -> None:
        """B has missed that the cluster has grown. A and C are a quorum of its list, but not of their own."""
        added = [MemberEntry(MemberId(number), "i-ended", ()) for number in (0xF1, 0xF2, 0xF3)]
        grown = (*map(cluster.entry, (A, B, C)), *added)
        example = with_two_parked(
            cluster.data_report(A, volume=VOLUMES[A], members=grown),
            parked_report(B, D, parked=is_parked),
            parked_report(C, E, parked=False, members=grown),
        )
        ended = replace(cluster.instance(A, InstanceState.TERMINATED), id="i-ended")
        example = example.seeing(fleet=cluster.fleet(*example.observed.fleet.instances, ended))

        assert loss_blockers(example) == (set() if is_parked else {D})
        assert bool(example.checks_against(StopEtcd(StopReason.RESCUE))) is not is_parked

    @pytest.mark.parametrize("files", [files_of(B), TIMEOUT], ids=["alone", "unread"])
    def test_data_that_may_yet_start_alone_is_not_reported_as_parked(self, files: object) -> None:
        assert not own_report(with_two_parked().seeing(survey=files)).parked

    def test_damaged_data_that_has_moved_is_no_vote(self) -> None:
        assert own_report(with_two_parked().seeing(survey=Damaged("a checksum differs"))).parked

    def test_the_empty_volume_of_a_learner_that_never_started_accounts_for_it(self) -> None:
        unnamed = MemberEntry(MemberId(0xF), "", (cluster.peer(C),), is_learner=True)
        first, second = (
            cluster.data_report(A, B, volume=VOLUMES[A], members=(cluster.entry(A), cluster.entry(B), unnamed)),
            parked_report(B, D),
        )
        empty = cluster.empty_report(E, volume=VOLUMES[C])
        assert loss_blockers(with_two_parked(first, second, empty)) == {str(unnamed)}
        assert loss_blockers(with_two_parked(first, second, replace(empty, moved_from=cluster.peer(C)))) == set()

    def test_the_volumes_of_running_instances_are_not_alerted(self) -> None:
        listed = cluster.fleet(cluster.instance(A), cluster.instance(C), cluster.instance(D), cluster.instance(E))
        example = self.without_c.seeing(fleet=listed).remembering(fleet=listed, no_quorum_since=cluster.LONG_AGO)
        assert having_reported(example).action == Wait(Blocker.VOLUME)

    def test_the_proof_waits_for_a_volume_until_it_is_excluded_or_retired(self) -> None:
        assert loss_blockers(self.without_c) == {VOLUMES[C]}
        assert self.without_c.checks_against(StopEtcd(StopReason.RESCUE))
        exclusion = Exclusion(InstanceId(VOLUMES[C]), "its zone is gone", "ops", NOW, cluster.POSITION.end)
        assert loss_blockers(self.without_c.seeing(exclusions=(replace(exclusion, instance=C),))) == {VOLUMES[C]}
        for example in (
            self.without_c.seeing(exclusions=(exclusion,)),
            self.without_c.seeing(volumes=ledger(retirement(first_use(C)))),
            self.without_c.seeing(volumes=ledger(first_use(C, generation=0))),
        ):
            assert loss_blockers(example) == set()
            assert not example.checks_against(StopEtcd(StopReason.RESCUE))

    def test_an_unknown_ledger_blocks_any_agent(self) -> None:
        example = cluster.a_lost_three().seeing(volumes=TIMEOUT)
        assert loss_blockers(example) == {"the ledger of kept volumes"}
        assert example.checks_against(StopEtcd(StopReason.RESCUE))

    def test_a_missing_volume_is_named_and_then_alerted(self) -> None:
        waiting = having_reported(self.without_c)
        assert waiting.action == Wait(Blocker.VOLUME)
        assert f"{VOLUMES[C]}: no instance in zone-c reports this volume" in waiting.checked.because
        late = waiting.remembering(no_quorum_since=NOW - timedelta(minutes=10))
        assert late.action_as(AlertOperator).reason is Reason.VOLUME_MISSING
        assert missing_volumes(late.seeing(reports=TIMEOUT).observed, late.memory.bucket.head, late.policy) == ()
