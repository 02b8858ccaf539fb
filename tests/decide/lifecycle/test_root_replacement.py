"""A root volume replacement: the member stays in the cluster, gives up leadership, and reboots one at a time."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.lifecycle.heartbeat import HEARTBEAT_EVERY
from agent.decide.lifecycle.termination.deadlines import FLEET_READ_TIME, REPLACEMENT_TIMEOUT
from agent.decide.polling.services import authorities_every
from agent.decide.shared.hooks import COMPLETE_EVERY
from agent.decide.shared.root_keys import RECENT, UNREADABLE_FOR, must_issue_before_replacement
from agent.model.aws.fleet import FleetDescription, Transition
from agent.model.bucket.snapshot import Origin, Rescued
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import RescueLog, TakeSnapshot
from agent.model.etcd.members import DataInspection
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdStopped
from agent.model.host.tls import Port
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.certificates import OLD, certified, issued
from tests.kit.examples.cluster import CLUSTER, MEMBERS, NOW, TIMEOUT, A, B, C, D, Example

WAITS, PROCEEDS = "ReplacingRootVolume:Wait", "ReplacingRootVolume:Proceed"
ALLOW = actions.LetRootBeReplaced()
WAIT = actions.Wait(Blocker.TERMINATING)


def replaced(example: Example, seconds_ago: float = FLEET_READ_TIME.total_seconds(), **others: str) -> Example:
    """This instance's root volume replacement began `seconds_ago`. `others` are the other lifecycle states."""
    me, since = example.observed.me.instance, NOW - timedelta(seconds=seconds_ago)
    states = {**dict.fromkeys((A, B, C), "InService"), me: WAITS, **{InstanceId(k): v for k, v in others.items()}}
    listed = cluster.fleet(*(cluster.instance(name, lifecycle=state) for name, state in states.items()))
    example = example.seeing(lifecycle_target="Terminated", fleet=listed, answers=cluster.answers(A, B, C))
    return example.remembering(fleet=listed, fleet_read_at=NOW, group_terminates_since=since, heartbeat_at=NOW)


def of(name: InstanceId, **more: Any) -> Example:
    return replaced(cluster.a_healthy_three(name), **more)


class TestWithItsDataOnAnotherVolume:
    def test_the_member_stays_without_any_full_listing(self) -> None:
        """While a zone is impaired, EC2 describes this instance only by ID, and not in every round."""
        by_id = FleetDescription((cluster.instance(B, lifecycle=WAITS),), ())
        restarted = of(B).seeing(fleet=NOT_ASKED).remembering(fleet=None, fleet_read_at=None)
        restarted = restarted.remembering(described=by_id, described_at=NOW)
        assert restarted.action == WAIT
        assert restarted.checks_against(actions.RemoveMember(MEMBERS[B]))

    def test_the_leader_first_transfers_leadership_to_a_voter_that_stays_up(self) -> None:
        assert of(A).action == actions.MoveLeader(MEMBERS[B])
        assert of(A, **{B: WAITS}).action == actions.MoveLeader(MEMBERS[C])
        assert of(A, **{B: WAITS, C: "Terminating:Wait"}).action == WAIT

    @pytest.mark.parametrize("state", [WAITS, PROCEEDS, "ReplacingRootVolume"])
    @pytest.mark.parametrize("on_root", [False, None])
    def test_a_spot_notice_takes_precedence(self, state: str, on_root: bool | None) -> None:
        """All disks of a reclaimed instance are lost."""
        for name, step in ((A, actions.MoveLeader(MEMBERS[B])), (B, actions.RemoveMember(MEMBERS[B]))):
            listed = cluster.fleet(
                *(cluster.instance(each, lifecycle=state if each == name else "InService") for each in (A, B, C))
            )
            example = cluster.reclaimed(of(name).seeing(fleet=listed).remembering(fleet=listed), ago=1)
            assert isinstance(example.observed.disk, Disk)
            assert example.seeing(disk=replace(example.observed.disk, on_root=on_root)).action == step

    def test_the_hook_gets_heartbeats(self) -> None:
        assert of(B).remembering(heartbeat_at=None).action == actions.HeartbeatHook(Transition.TERMINATING)

    def test_the_termination_hook_after_a_failed_replacement_gets_heartbeats(self) -> None:
        allowed = of(B).remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY})
        ends = cluster.fleet(
            cluster.instance(A), cluster.instance(B, lifecycle="Terminating:Wait"), cluster.instance(C)
        )
        failed = allowed.seeing(fleet=ends)
        example = failed.after_round()
        later = example.seeing(now=NOW + HEARTBEAT_EVERY)
        assert later.action == actions.HeartbeatHook(Transition.TERMINATING)

    def test_clients_are_drained_first(self) -> None:
        example = of(B, seconds_ago=20)
        slow = example.with_policy(drain=timedelta(seconds=30))
        assert slow.rule == "drain"
        assert of(B, seconds_ago=0).rule == "drain"

    def test_the_other_instances_states_are_read_first(self) -> None:
        assert of(B, seconds_ago=FLEET_READ_TIME.total_seconds() - 1).action == WAIT
        assert of(B).seeing(fleet=TIMEOUT).action == WAIT
        assert of(B).remembering(group_terminates_since=None).action == WAIT

    def test_it_waits_while_another_voter_is_silent_or_lags(self) -> None:
        assert of(B).seeing(answers=cluster.answers(A, B, silent=(C,))).action == WAIT
        assert of(B).answering(C, cluster.stalled(C)).action == WAIT

    def test_it_waits_while_it_could_not_reconnect(self) -> None:
        expired = of(B).seeing(tls=cluster.local_tls(cluster.a_certificate(Port.PEER, timedelta(days=-1))))
        assert expired.action == WAIT
        locked_out = expired.answering(B, cluster.status(B, leader=None))
        assert isinstance(locked_out.action, actions.LetRootBeReplaced)

    def test_it_gives_up_its_keys_only_after_it_has_issued_new_ones(self) -> None:
        due = certified(
            of(B).remembering(lifecycle_state=WAITS), issued=issued(B, age=FLEET_READ_TIME), authorities=OLD
        )
        assert authorities_every(*due.values) == due.policy.patient_interval
        assert due.action == actions.IssueCertificates(OLD)
        assert due.remembering(issuing_failed_at=NOW).action == WAIT
        for unusable in (None, TIMEOUT, NOT_ASKED):
            assert due.seeing(authorities=unusable).action == WAIT
        assert due.seeing(issued=issued(B, age=timedelta(seconds=1))).action == ALLOW
        waited = due.remembering(group_terminates_since=NOW - 2 * RECENT).seeing(issued=issued(B, age=RECENT))
        assert waited.action == actions.IssueCertificates(OLD)

    def test_unreadable_keys_are_given_up_only_after_an_unbroken_series_of_failures(self) -> None:
        due = certified(of(B).remembering(lifecycle_state=WAITS), issued=issued(B, age=RECENT), authorities=OLD)
        minutes = UNREADABLE_FOR // timedelta(minutes=1)

        def after(*reads: object) -> actions.Action:
            """Read the certificates once a minute, the last time in this round."""
            failed_reads = due.memory.failed_reads
            for ago, read in enumerate(reads, 1 - len(reads)):
                failed_reads = failed_reads.after(replace(due.observed, issued=read, now=NOW + timedelta(minutes=ago)))
            return replace(due.seeing(issued=TIMEOUT), memory=replace(due.memory, failed_reads=failed_reads)).action

        failures = [TIMEOUT] * minutes
        assert after() == after(TIMEOUT) == after(*failures) == after(*failures, due.observed.issued, TIMEOUT) == WAIT
        assert after(TIMEOUT, *[NOT_ASKED] * minutes, TIMEOUT) == WAIT, "the loop was stuck in between"
        assert after(*failures, TIMEOUT) == ALLOW

    def test_a_running_etcd_has_keys_to_lose_even_if_none_count_as_issued(self) -> None:
        outdated = certified(of(B).remembering(lifecycle_state=WAITS), issued=None, authorities=TIMEOUT)
        assert outdated.action == WAIT
        assert not must_issue_before_replacement(*outdated.seeing(process=EtcdStopped()).values)

    def test_voters_reboot_in_the_order_of_their_ids_and_the_leader_last(self) -> None:
        assert of(B, **{C: WAITS}).action == ALLOW
        assert of(C, **{B: WAITS}).action == WAIT
        assert of(B, **{A: WAITS}).action == ALLOW, "A leads"

    def test_a_voter_that_already_proceeds_goes_first(self) -> None:
        assert of(B, **{C: PROCEEDS}).action == WAIT
        assert of(B, **{A: PROCEEDS}).action == WAIT
        assert of(B, **{C: "RootVolumeReplaced"}).action == ALLOW, "it is back, and answers"

    def test_a_terminating_voter_stays_while_the_quorum_needs_it_during_a_reboot(self) -> None:
        """The group shrinks, so no new voter is awaited. The other agent may complete its hook at any moment."""

        def shrinking(name: InstanceId, states: dict[InstanceId, str], **more: Any) -> actions.Action:
            listed = cluster.fleet(
                *(cluster.instance(each, lifecycle=states.get(each, "InService")) for each in (A, B, C)), desired=2
            )
            return of(name, **more).seeing(fleet=listed).remembering(fleet=listed).action

        leaves, both = actions.RemoveMember(MEMBERS[B]), {B: "Terminating:Wait", C: WAITS}
        assert shrinking(B, both) == WAIT
        assert shrinking(C, both) == ALLOW
        assert shrinking(B, both, seconds_ago=REPLACEMENT_TIMEOUT.total_seconds()) == leaves
        assert shrinking(B, {B: "Terminating:Wait", A: WAITS}) == leaves, "A leads, and goes last"

    def test_a_missing_voter_is_awaited_until_a_timeout(self) -> None:
        two = cluster.membership(cluster.voter(A), cluster.voter(B), via=B)
        example = of(B).seeing(membership=two, answers=cluster.answers(A, B))
        assert example.action == WAIT
        timeout = REPLACEMENT_TIMEOUT.total_seconds()
        late = of(B, seconds_ago=timeout).seeing(membership=two, answers=cluster.answers(A, B))
        assert late.action == ALLOW

    def test_snapshots_continue_while_it_waits(self) -> None:
        old = cluster.a_snapshot(cluster.snapshot_name(minutes_ago=6))
        due = {"snapshots": (old,), "manifest": cluster.manifest(old.name)}
        waits = of(B, **{C: PROCEEDS}).seeing(**due).remembering(behind_since=cluster.LONG_AGO)
        assert waits.action == actions.BeginTask(TakeSnapshot(cluster.identity(B).generation, Origin.SCHEDULE))
        assert of(B).seeing(**due).remembering(behind_since=cluster.LONG_AGO).action == ALLOW

    def test_an_unlisted_voter_does_not_block(self) -> None:
        example = of(B)
        listed = cluster.fleet(cluster.instance(A), cluster.instance(B, lifecycle=WAITS))
        assert example.seeing(fleet=listed).remembering(fleet=listed).action == ALLOW

    def test_the_only_voter_reboots_with_its_data(self) -> None:
        listed = cluster.fleet(cluster.instance(A, lifecycle=WAITS), desired=1)
        alone = of(A).seeing(membership=cluster.membership(cluster.voter(A)), answers=cluster.answers(A), fleet=listed)
        assert alone.remembering(fleet=listed).action == ALLOW

    def test_the_groups_state_must_be_read_in_this_round(self) -> None:
        """The same hook precedes a termination, and the group may have switched to that."""
        for example in (replaced(cluster.a_new_instance()), of(B)):
            assert example.action == ALLOW
            assert example.checks_against(ALLOW) == ()
            before = example.seeing(fleet=NOT_ASKED)
            assert isinstance(before.action, actions.Wait)
            assert before.checks_against(ALLOW)

    def test_the_hook_is_completed_again_if_it_is_still_pending(self) -> None:
        just = of(B).remembering(completed={Transition.TERMINATING: NOW})
        assert just.action == WAIT
        assert of(B).remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == ALLOW

    @pytest.mark.parametrize("state", ["ReplacingRootVolume", PROCEEDS])
    def test_a_hook_that_does_not_wait_is_not_completed(self, state: str) -> None:
        listed = cluster.fleet(cluster.instance(A), cluster.instance(B, lifecycle=state), cluster.instance(C))
        assert of(B).seeing(fleet=listed).remembering(fleet=listed).action == WAIT

    def test_an_initial_member_starts_first(self) -> None:
        """The other members have formed the cluster, and would wait for it before their own reboot."""
        initial_member = cluster.beside_its_partners(replaced(cluster.with_restored_data(D)))
        assert initial_member.action == actions.PutInPlace(cluster.OLD_NONCE)

    def test_a_member_with_a_lost_disk_rejoins_first(self) -> None:
        """Two such members would wait for each other."""
        wiped = replaced(cluster.a_new_instance(C)).seeing(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C)),
            answers=cluster.answers(A, B, silent=(C,)),
        )
        assert wiped.action == actions.RemoveMember(MEMBERS[C])

    def test_without_a_quorum_recovery_goes_on(self) -> None:
        assert of(B).seeing(membership=TIMEOUT).rule != "replace-root"

    def test_etcd_is_started_again_meanwhile(self) -> None:
        assert isinstance(replaced(cluster.a_stopped_member(B)).action, actions.StartEtcd)

    def test_a_crashing_member_is_not_removed(self) -> None:
        """The new image may fix it."""
        crashing = replaced(cluster.a_stopped_member(B)).seeing(answers=cluster.answers(A, C, silent=(B,)))
        crashing = crashing.remembering(quick_exits=2, etcd_exited_at=NOW)
        assert crashing.decided.action == actions.Wait(Blocker.BACKOFF)

    def test_a_hold_delays_it(self) -> None:
        held = of(B).remembering(hold=Hold("an operator", "a look"))
        assert held.action == actions.Wait(Blocker.HOLD)


class TestWithItsDataOnTheRootVolume:
    @staticmethod
    def on_root(example: Example) -> Example:
        assert isinstance(example.observed.disk, Disk)
        return example.seeing(disk=replace(example.observed.disk, on_root=True))

    def test_the_member_leaves_first(self) -> None:
        assert self.on_root(of(B)).action == actions.RemoveMember(MEMBERS[B])
        assert self.on_root(of(A)).action == actions.MoveLeader(MEMBERS[B])

    def test_one_after_the_other_by_their_ids(self) -> None:
        assert self.on_root(of(B, **{C: WAITS})).action == actions.RemoveMember(MEMBERS[B])
        assert self.on_root(of(C, **{B: WAITS})).action == WAIT
        assert self.on_root(of(B, **{C: PROCEEDS})).action == WAIT, "it is back soon"
        assert self.on_root(of(B, **{A: WAITS})).action == actions.RemoveMember(MEMBERS[B]), "A leads, and goes last"

    def test_it_leaves_before_a_terminating_member(self) -> None:
        ends = "Terminating:Wait"
        assert self.on_root(of(C, **{B: ends})).action == actions.RemoveMember(MEMBERS[C])
        both = cluster.fleet(
            cluster.instance(A), cluster.instance(B, lifecycle=ends), cluster.instance(C, lifecycle=WAITS)
        )
        assert of(B).seeing(fleet=both).remembering(fleet=both).action == WAIT

    def test_it_waits_if_the_datas_volume_is_unknown(self) -> None:
        example = of(B).seeing(disk=Disk(cluster.identity(B), Data.PRESENT, on_root=None))
        assert example.action == actions.Wait(Blocker.UNKNOWN_FACT)

    def test_the_only_voter_of_a_group_of_one_saves_its_log(self) -> None:
        listed = cluster.fleet(cluster.instance(A, lifecycle=WAITS), desired=1)
        alone = self.on_root(of(A)).seeing(
            membership=cluster.membership(cluster.voter(A)), answers=cluster.answers(A), fleet=listed
        )
        assert alone.action == actions.StopEtcd(actions.StopReason.LEAVE)
        more = cluster.fleet(cluster.instance(A, lifecycle=WAITS), desired=3)
        assert alone.seeing(fleet=more).decided.action == WAIT
        inspection = DataInspection(CLUSTER, MEMBERS[A], (cluster.entry(A),), cluster.POSITION, 900)
        stopped = alone.seeing(process=EtcdStopped(), local=TIMEOUT, membership=TIMEOUT, survey=inspection)
        task = RescueLog(cluster.identity(A).generation, Rescued(A, MEMBERS[A], cluster.POSITION))
        assert stopped.decided.action == actions.BeginTask(task)
