"""The root volume is replaced and the instance reboots: its member stays, leads nobody, and no two are away at once."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.lifecycle.terminating import COMPLETE_EVERY, FLEET_READ_TIME, HEARTBEAT_EVERY, REPLACEMENT_TIMEOUT
from agent.model.actions import (
    BeginTask,
    HeartbeatHook,
    LetRootBeReplaced,
    MoveLeader,
    PutInPlace,
    RemoveMember,
    StartEtcd,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.disk import Data, Disk, EtcdStopped
from agent.model.fleet import FleetDescription, Transition
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from agent.model.members import DataInspection
from agent.model.memory import remember
from agent.model.reasons import Blocker
from agent.model.snapshot import Origin, Rescued
from agent.model.work import RescueLog, TakeSnapshot
from tests.decide.examples import (
    CLUSTER,
    LONG_AGO,
    MEMBERS,
    NOW,
    OLD_NONCE,
    POSITION,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_newcomer,
    a_snapshot,
    a_stopped_member,
    answers,
    entry,
    fleet,
    identity,
    instance,
    manifest,
    membership,
    snapshot_name,
    status,
    taken,
    voter,
    with_restored_data,
)

WAITS, PROCEEDS = "ReplacingRootVolume:Wait", "ReplacingRootVolume:Proceed"
LET_GO = LetRootBeReplaced()
WAIT = Wait(Blocker.TERMINATING)


def replaced(example: Example, seconds_ago: float = FLEET_READ_TIME.total_seconds(), **others: str) -> Example:
    """Its own root volume is replaced, for so long; and `others` are in these lifecycle states."""
    me, since = example.o.me.instance, NOW - timedelta(seconds=seconds_ago)
    states = {**dict.fromkeys((A, B, C), "InService"), me: WAITS, **{InstanceId(k): v for k, v in others.items()}}
    listed = fleet(*(instance(name, lifecycle=state) for name, state in states.items()))
    told = example.seeing(lifecycle_target="Terminated", fleet=listed, answers=answers(A, B, C))
    return told.remembering(fleet=listed, fleet_read_at=NOW, leaving_since=since, heartbeat_at=NOW)


def of(name: InstanceId, **more: Any) -> Example:
    return replaced(a_healthy_three(name), **more)


class TestWithItsDataOnAnotherVolume:
    def test_it_stays_where_ec2_has_listed_nothing_since_its_agent_started(self) -> None:
        """A zone is impaired: EC2 describes this instance by ID, and not in every round."""
        told = FleetDescription((instance(B, lifecycle=WAITS),), ())
        restarted = of(B).seeing(fleet=NOT_ASKED).remembering(fleet=None, fleet_read_at=None)
        restarted = restarted.remembering(described=told, described_at=NOW)
        assert restarted.action == WAIT
        assert restarted.objections_to(RemoveMember(MEMBERS[B]))

    def test_a_follower_stays_a_member_and_lets_its_root_volume_go(self) -> None:
        assert of(B).action == LET_GO

    def test_the_leader_hands_its_lead_over_first(self) -> None:
        assert of(A).action == MoveLeader(MEMBERS[B])

    def test_to_one_that_stays_up(self) -> None:
        assert of(A, **{B: WAITS}).action == MoveLeader(MEMBERS[C])
        assert of(A, **{B: WAITS, C: "Terminating:Wait"}).action == WAIT

    @pytest.mark.parametrize("state", [WAITS, PROCEEDS, "ReplacingRootVolume"])
    @pytest.mark.parametrize("on_root", [False, None])
    def test_ec2_that_takes_the_instance_back_comes_first(self, state: str, on_root: bool | None) -> None:
        """All of its disks end with it, whatever Auto Scaling was about to do."""
        for name, step in ((A, MoveLeader(MEMBERS[B])), (B, RemoveMember(MEMBERS[B]))):
            listed = fleet(*(instance(each, lifecycle=state if each == name else "InService") for each in (A, B, C)))
            example = taken(of(name).seeing(fleet=listed).remembering(fleet=listed), ago=1)
            assert isinstance(example.o.disk, Disk)
            assert example.seeing(disk=replace(example.o.disk, on_root=on_root)).action == step

    def test_the_hook_is_kept_meanwhile(self) -> None:
        assert of(B).remembering(heartbeat_at=None).action == HeartbeatHook(Transition.TERMINATING)

    def test_so_is_the_next_one_where_the_replacement_failed(self) -> None:
        """The instance is terminated instead, and Auto Scaling begins to wait once more."""
        let_go = of(B).remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY})
        ends = fleet(instance(A), instance(B, lifecycle="Terminating:Wait"), instance(C))
        failed = let_go.seeing(fleet=ends)
        told = replace(failed, memory=remember(failed.memory, failed.o, failed.policy))
        later = told.seeing(now=NOW + HEARTBEAT_EVERY)
        assert later.action == HeartbeatHook(Transition.TERMINATING)

    def test_clients_go_first(self) -> None:
        example = of(B, seconds_ago=20)
        slow = replace(example, policy=replace(example.policy, drain=timedelta(seconds=30)))
        assert slow.rule == "drain"
        assert of(B, seconds_ago=0).rule == "drain"

    def test_who_else_is_about_to_be_away_is_looked_up_first(self) -> None:
        assert of(B, seconds_ago=FLEET_READ_TIME.total_seconds() - 1).action == WAIT
        assert of(B).seeing(fleet=TIMEOUT).action == WAIT
        assert of(B).remembering(leaving_since=None).action == WAIT

    def test_never_two_are_away_at_once(self) -> None:
        assert of(B).seeing(answers=answers(A, B, silent=(C,))).action == WAIT
        behind = answers(A, B, C)
        behind = replace(behind, of={**behind.of, MEMBERS[C]: replace(status(C), applied_index=10)})
        assert of(B).seeing(answers=behind).action == WAIT

    def test_those_that_wait_together_go_in_the_order_of_their_ids_the_leader_last(self) -> None:
        assert of(B, **{C: WAITS}).action == LET_GO
        assert of(C, **{B: WAITS}).action == WAIT
        assert of(B, **{A: WAITS}).action == LET_GO, "A leads"

    def test_one_that_was_let_go_before_comes_first_whatever_its_id_is(self) -> None:
        assert of(B, **{C: PROCEEDS}).action == WAIT
        assert of(B, **{A: PROCEEDS}).action == WAIT
        assert of(B, **{C: "RootVolumeReplaced"}).action == LET_GO, "it is back, and answers"

    def test_a_voter_that_is_missing_is_waited_for_but_not_for_ever(self) -> None:
        two = membership(voter(A), voter(B), via=B)
        example = of(B).seeing(membership=two, answers=answers(A, B))
        assert example.action == WAIT
        patience = REPLACEMENT_TIMEOUT.total_seconds()
        late = of(B, seconds_ago=patience).seeing(membership=two, answers=answers(A, B))
        assert late.action == LET_GO

    def test_what_is_written_while_it_waits_is_backed_up(self) -> None:
        old = a_snapshot(snapshot_name(minutes_ago=6))
        due = {"snapshots": (old,), "manifest": manifest(old.name)}
        waits = of(B, **{C: PROCEEDS}).seeing(**due).remembering(behind_since=LONG_AGO)
        assert waits.action == BeginTask(TakeSnapshot(identity(B).generation, Origin.SCHEDULE))
        assert of(B).seeing(**due).remembering(behind_since=LONG_AGO).action == LET_GO

    def test_an_unlisted_voter_keeps_nobody(self) -> None:
        example = of(B)
        listed = fleet(instance(A), instance(B, lifecycle=WAITS))
        assert example.seeing(fleet=listed).remembering(fleet=listed).action == LET_GO

    def test_the_only_voter_keeps_its_data_and_goes(self) -> None:
        listed = fleet(instance(A, lifecycle=WAITS), desired=1)
        alone = of(A).seeing(membership=membership(voter(A)), answers=answers(A), fleet=listed)
        assert alone.remembering(fleet=listed).action == LET_GO

    def test_an_instance_without_a_member_goes_at_once(self) -> None:
        here = replaced(a_newcomer())
        assert here.action == LET_GO

    def test_by_the_groups_word_of_this_very_round(self) -> None:
        """The same hook waits before an instance is terminated, and the group may have thought better of it."""
        for example in (replaced(a_newcomer()), of(B)):
            assert example.action == LET_GO
            assert example.objections_to(LET_GO) == ()
            before = example.seeing(fleet=NOT_ASKED)
            assert isinstance(before.action, Wait)
            assert before.objections_to(LET_GO)

    def test_it_is_completed_once_and_again_where_it_waits_still(self) -> None:
        just = of(B).remembering(completed={Transition.TERMINATING: NOW})
        assert just.action == WAIT
        assert of(B).remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == LET_GO

    @pytest.mark.parametrize("state", ["ReplacingRootVolume", PROCEEDS])
    def test_a_hook_that_does_not_wait_is_not_completed(self, state: str) -> None:
        listed = fleet(instance(A), instance(B, lifecycle=state), instance(C))
        assert of(B).seeing(fleet=listed).remembering(fleet=listed).action == WAIT

    def test_an_initial_member_starts_first(self) -> None:
        """The others have formed without it, and wait for it in their turn."""
        founder = replaced(with_restored_data(D)).seeing(membership=membership(voter(A), voter(E)))
        assert founder.action == PutInPlace(OLD_NONCE)

    def test_so_does_a_member_join_anew_whose_disk_was_lost(self) -> None:
        """Two of them would wait for each other."""
        wiped = replaced(a_newcomer(C)).seeing(
            membership=membership(voter(A), voter(B), voter(C)), answers=answers(A, B, silent=(C,))
        )
        assert wiped.action == RemoveMember(MEMBERS[C])

    def test_without_a_quorum_recovery_goes_on(self) -> None:
        assert of(B).seeing(membership=TIMEOUT).rule != "replace-root"

    def test_etcd_is_started_again_meanwhile(self) -> None:
        assert isinstance(replaced(a_stopped_member(B)).action, StartEtcd)

    def test_a_member_whose_etcd_keeps_ending_is_not_given_up_for_a_reboot(self) -> None:
        """What is in the new image may be what it lacks."""
        ailing = replaced(a_stopped_member(B)).seeing(answers=answers(A, C, silent=(B,)))
        ailing = ailing.remembering(quick_exits=2, etcd_exited_at=NOW)
        assert ailing.decided.action == Wait(Blocker.BACKOFF)

    def test_an_operators_hold_keeps_it(self) -> None:
        held = of(B).remembering(hold=Hold("an operator", "a look"))
        assert held.action == Wait(Blocker.HOLD)


class TestWithItsDataOnTheRootVolume:
    @staticmethod
    def on_root(example: Example) -> Example:
        assert isinstance(example.o.disk, Disk)
        return example.seeing(disk=replace(example.o.disk, on_root=True))

    def test_the_member_leaves_first(self) -> None:
        assert self.on_root(of(B)).action == RemoveMember(MEMBERS[B])
        assert self.on_root(of(A)).action == MoveLeader(MEMBERS[B])

    def test_one_after_the_other_by_their_ids(self) -> None:
        assert self.on_root(of(B, **{C: WAITS})).action == RemoveMember(MEMBERS[B])
        assert self.on_root(of(C, **{B: WAITS})).action == WAIT
        assert self.on_root(of(B, **{C: PROCEEDS})).action == WAIT, "it is back soon"
        assert self.on_root(of(B, **{A: WAITS})).action == RemoveMember(MEMBERS[B]), "A leads, and goes last"

    def test_before_one_that_ends_for_good(self) -> None:
        ends = "Terminating:Wait"
        assert self.on_root(of(C, **{B: ends})).action == RemoveMember(MEMBERS[C])
        both = fleet(instance(A), instance(B, lifecycle=ends), instance(C, lifecycle=WAITS))
        assert of(B).seeing(fleet=both).remembering(fleet=both).action == WAIT

    def test_where_that_cannot_be_told_nothing_is_done_and_the_hook_is_kept(self) -> None:
        example = of(B).seeing(disk=Disk(identity(B), Data.PRESENT, on_root=None))
        assert example.action == Wait(Blocker.UNKNOWN_FACT)

    def test_the_only_voter_that_is_wanted_saves_its_log(self) -> None:
        listed = fleet(instance(A, lifecycle=WAITS), desired=1)
        alone = self.on_root(of(A)).seeing(membership=membership(voter(A)), answers=answers(A), fleet=listed)
        assert alone.action == StopEtcd(StopReason.LEAVE)
        more = fleet(instance(A, lifecycle=WAITS), desired=3)
        assert alone.seeing(fleet=more).decided.action == WAIT
        survey = DataInspection(CLUSTER, MEMBERS[A], (entry(A),), POSITION, 900)
        stopped = alone.seeing(process=EtcdStopped(), local=TIMEOUT, membership=TIMEOUT, survey=survey)
        task = RescueLog(identity(A).generation, Rescued(A, MEMBERS[A], POSITION))
        assert stopped.decided.action == BeginTask(task)
