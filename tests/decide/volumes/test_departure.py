"""A terminating instance hands its kept volume over with its member."""

from dataclasses import replace

import pytest

from agent.model.aws.fleet import Transition
from agent.model.decision.actions import (
    CompleteHook,
    HandOverVolume,
    Launch,
    MoveLeader,
    Outcome,
    PromoteMember,
    RemoveMember,
    RetireVolume,
    StartEtcd,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.known import NOT_ASKED
from agent.model.memory.health import Standstill
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, SILENT, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.kept_volumes import (
    VOLUMES,
    a_kept_three,
    after,
    disk_of,
    files_of,
    first_use,
    ledger,
    retirement,
    terminating,
)

START = StartEtcd(Launch(D, cluster.peer(D), "existing", "", ()))
MOVE = StopEtcd(StopReason.MOVE)


def silent_for_a_minute() -> Example:
    return terminating().remembering(
        silent_since={MEMBERS[B]: cluster.A_MINUTE_AGO}, running_since=cluster.A_MINUTE_AGO
    )


class TestHandingOver:
    @cluster.for_each(
        loads_a_large_database=silent_for_a_minute().answering(A, replace(cluster.status(A), db_size_bytes=4 << 30)),
        has_just_been_started=silent_for_a_minute().remembering(running_since=NOW),
    )
    def test_a_silence_that_a_start_explains_does_not_cost_the_volume(self, example: Example) -> None:
        assert example.action == MOVE

    def test_a_voter_without_a_name_does_not_move(self) -> None:
        members = cluster.membership(cluster.voter(A), replace(cluster.voter(B), name=""), cluster.voter(C))
        assert terminating().seeing(membership=members).rule == "leave"

    stopped = after(terminating().seeing(process=EtcdStopped(), local=NOT_ASKED), MOVE)
    leaderless = terminating().seeing(membership=SILENT).remembering(leaderless_since=cluster.A_MINUTE_AGO)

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
        assert after(cluster.reclaimed(stopped, left=40, ago=80), StopEtcd(StopReason.LEAVE)).rule == "save-last-log"

    def test_after_a_crash_etcd_restarts(self) -> None:
        assert after(self.stopped, START).rule == "restart-in-place"

    @cluster.for_each(
        another_voter_is_down=terminating().seeing(answers=cluster.answers(A, B, silent=(C,))),
        another_voter_goes_first=terminating(C, B),
        the_termination_is_new=terminating(seconds=4),
        the_fleet_was_not_read=terminating().seeing(fleet=NOT_ASKED),
        one_of_five_is_down=terminating(desired=5).seeing(
            membership=cluster.membership(*map(cluster.voter, (A, B, C, D, E))),
            answers=cluster.answers(A, B, C, D, silent=(E,)),
        ),
    )
    def test_it_waits(self, example: Example) -> None:
        assert (example.rule, example.action) == ("stop-for-move", Wait(Blocker.TERMINATING))

    def test_a_long_wait_ends_only_if_the_quorum_survives(self) -> None:
        assert terminating(C, B, seconds=901).action == MOVE
        needed = terminating(seconds=901).seeing(answers=cluster.answers(A, B, silent=(C,)))
        assert needed.decided.action == Wait(Blocker.TERMINATING)
        assert needed.checks_against(MOVE)

    @cluster.for_each(
        at_capacity_zero=terminating(A, B, C, desired=0).seeing(answers=cluster.answers(A, silent=(B, C))),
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

    @cluster.for_each(
        a_surplus_voter=terminating(desired=1),
        a_stalled_voter=terminating().remembering(
            standstills={MEMBERS[B]: Standstill(999, cluster.A_MINUTE_AGO, (cluster.peer(B),))}
        ),
        a_voter_that_never_answered=silent_for_a_minute(),
        one_of_two_voters=terminating(desired=2).seeing(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B))
        ),
        a_learner=terminating().seeing(
            membership=cluster.membership(cluster.voter(A), cluster.learner(B), cluster.voter(C))
        ),
        on_a_spot_notice=cluster.reclaimed(a_kept_three(B), left=110, ago=10),
        into_the_warm_pool=terminating().seeing(lifecycle_target="Warmed:Stopped"),
    )
    def test_it_is_removed(self, example: Example) -> None:
        assert example.action == RemoveMember(MEMBERS[B])

    def test_a_standby_learner_takes_its_place(self) -> None:
        members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
        assert terminating().seeing(membership=members, answers=cluster.answers(A, B, C, D)).action == PromoteMember(
            MEMBERS[D]
        )

    def test_imds_alone_is_not_enough(self) -> None:
        for example in (self.leaderless, self.stopped):
            unconfirmed = example.seeing(fleet=NOT_ASKED).remembering(fleet_read_at=cluster.A_MINUTE_AGO)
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
        ordinary = Disk(cluster.identity(B), Data.PRESENT)
        assert terminating().seeing(disk=ordinary).checks_against(MOVE)
        assert a_kept_three(B).checks_against(MOVE)
        for action in (HandOverVolume(), CompleteHook(Transition.TERMINATING)):
            assert self.stopped.seeing(disk=ordinary).checks_against(action)
            assert self.stopped.seeing(process=EtcdRunning(1)).checks_against(action)
