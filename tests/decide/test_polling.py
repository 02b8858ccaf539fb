"""The polling schedule: almost no reads in a steady state, and prompt reads of the facts that a decision needs."""

from dataclasses import fields, replace
from datetime import timedelta
from types import SimpleNamespace
from typing import cast

import pytest

from agent.decide.polling.conditions import may_be_last_voter
from agent.decide.polling.pauses import waiting_interval
from agent.decide.upkeep.restore_tests import RESTORE_TEST_RETRY
from agent.interfaces import Clients
from agent.loop.facts import POLLED, Reads, facts_to_read, with_polled_facts
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.log_archive import Shipping, ShippingState
from agent.model.decision.tasks import RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.faults import Unavailable
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember
from agent.model.observation import BucketUnsound
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, Example
from tests.kit.examples.memories import memory_with, proven_loss


def asked(example: Example, seconds_ago: float | None = 0.0) -> frozenset[Reads]:
    """Return the due reads, but for IMDS and metrics, if every fact was last read that long ago (None: never)."""
    at = {} if seconds_ago is None else dict.fromkeys(Reads, NOW - timedelta(seconds=seconds_ago))
    return facts_to_read(example.observed, memory_with(example.memory, asked_at=at), example.policy) - {
        Reads.LIFECYCLE,
        Reads.REBALANCE,
        Reads.METRICS,
    }


def test_the_lifecycle_state_is_read_every_few_seconds_and_without_data_in_every_round() -> None:
    for example, every in ((cluster.a_healthy_three(seen_by=B), 3), (cluster.a_new_instance(), 0.25)):
        for seconds, due in ((every - 0.1, False), (every, True)):
            memory = memory_with(example.memory, asked_at={Reads.LIFECYCLE: NOW - timedelta(seconds=seconds)})
            assert (Reads.LIFECYCLE in facts_to_read(example.observed, memory, example.policy)) is due


FOLLOWER = cluster.a_healthy_three(seen_by=B)
ONE_SILENT = cluster.a_healthy_three().seeing(answers=cluster.answers(A, B, silent=(C,)))
FULL = replace(cluster.status(A), errors=("etcdserver: no space", "memberID:255 alarm:NOSPACE"))
INTERVALS = {
    "follower": (FOLLOWER, 300, Reads.HEAD),
    "follower that has never read the fleet": (FOLLOWER.remembering(fleet=None), 15, Reads.FLEET),
    "follower whose launching hook may wait": (FOLLOWER.remembering(launching_since=NOW), 15, Reads.FLEET),
    "leader": (cluster.a_healthy_three(), 60, Reads.FLEET),
    "a member just went silent": (ONE_SILENT, 2, Reads.FLEET),
    "a member is silent for an hour": (
        ONE_SILENT.remembering(silent_since={cluster.voter(C).id: NOW - timedelta(hours=1)}),
        15,
        Reads.FLEET,
    ),
    "full database": (cluster.a_healthy_three().seeing(local=FULL), 5, Reads.ALARMS),
}


@pytest.mark.parametrize(("example", "seconds", "read"), INTERVALS.values(), ids=INTERVALS)
def test_the_interval_of_a_read(example: Example, seconds: int, read: Reads) -> None:
    assert asked(example, seconds - 1) == frozenset()
    assert asked(example, seconds) == ({read, Reads.HEAD} if example.memory.cluster.silent_since else {read})


def test_a_follower_reads_no_alarms() -> None:
    assert Reads.ALARMS not in asked(FOLLOWER.seeing(local=replace(FULL, member_id=cluster.status(B).member_id)), 5)


def test_a_terminating_instance_reads_the_fleet_and_the_other_members() -> None:
    assert asked(FOLLOWER.remembering(group_terminates_since=NOW), 2) == {Reads.FLEET, Reads.OTHERS}


def test_the_first_round_reads_all_that_is_not_in_memory() -> None:
    first = cluster.a_healthy_three().remembering(bucket_verdict=None, head=None, snapshots=None, hold=NOT_ASKED)
    remote = {Reads.HEAD, Reads.BUCKET, Reads.FLEET, Reads.SNAPSHOTS, Reads.HOLD, Reads.FOREIGN, Reads.VOLUMES}
    assert asked(first, None) == remote


def test_client_ports_are_probed_only_before_the_first_generation() -> None:
    assembling = cluster.before_the_first_generation()
    assert Reads.LISTENING in asked(assembling, 0)
    assert Reads.LISTENING not in asked(assembling.remembering(no_generation_since=None), None)
    assert Reads.LISTENING not in asked(assembling.seeing(disk=Disk(cluster.identity(A), Data.PRESENT)), 0)


def test_the_bucket_is_checked_until_it_is_sound() -> None:
    unsound = cluster.a_new_instance().remembering(bucket_verdict=BucketUnsound("it overwrites", "use S3"))
    assert [Reads.BUCKET in asked(unsound, seconds) for seconds in (5, 60)] == [False, True]
    assert Reads.BUCKET not in asked(cluster.a_new_instance(), None)
    assert Reads.BUCKET in asked(cluster.a_new_instance().remembering(bucket_verdict=None), 5)


def test_lifecycle_rules_are_read_until_they_allow_the_first_generation() -> None:
    assembling = cluster.before_the_first_generation()
    stopped = assembling.remembering(bucket_rules=cluster.RECORDS_EXPIRE)
    assert Reads.BUCKET_RULES in asked(assembling, 5)
    assert [Reads.BUCKET_RULES in asked(stopped, seconds) for seconds in (5, 60)] == [False, True]
    assert Reads.BUCKET_RULES not in asked(assembling.remembering(bucket_rules=BucketRules()), None)
    assert Reads.BUCKET_RULES not in asked(cluster.a_new_instance(), None)


def test_an_instance_without_data_reads_all_that_it_needs_to_join() -> None:
    assert asked(cluster.a_new_instance().seeing(membership=NOT_ASKED), 3) == {Reads.HEAD, Reads.FLEET, Reads.OTHERS}
    assert Reads.FLEET in asked(cluster.before_the_first_generation(), 3)


def test_a_member_that_restarts_in_place_needs_nothing_of_ec2() -> None:
    assert Reads.FLEET not in asked(cluster.a_stopped_member(), None)


@pytest.mark.parametrize("why", ["moved", "ends early", "learns", "unread", "unsigned"])
def test_any_other_start_reads_the_fleet(why: str) -> None:
    """If a member was removed and all the others have moved, only EC2 knows their addresses."""
    example = {
        "moved": cluster.a_moved_member(),
        "ends early": cluster.a_stopped_member().remembering(quick_exits=1),
        "learns": cluster.a_learner().seeing(membership=NOT_ASKED),
        "unread": cluster.a_stopped_member().seeing(disk=TIMEOUT),
        "unsigned": cluster.a_stopped_member().seeing(disk=Disk(None, Data.EMPTY)),
    }[why]
    assert Reads.FLEET in asked(example, 3)


class TestTheNewestGeneration:
    def test_an_agent_without_a_quorum_reads_it_every_five_seconds(self) -> None:
        lost = cluster.a_healthy_three(seen_by=B).seeing(membership=TIMEOUT)
        assert Reads.HEAD not in asked(lost, 4)
        assert Reads.HEAD in asked(lost, 5)

    def test_an_agent_without_an_etcd_reads_it_in_every_round(self) -> None:
        """It starts nothing without this read. Its rounds slow down as the wait grows."""
        waiting = cluster.before_the_first_generation().remembering(unsettled_since=NOW - timedelta(minutes=9))
        assert Reads.HEAD in asked(waiting, 0)
        assert waiting_interval(*waiting.values) == timedelta(seconds=5)
        assert waiting_interval(*cluster.before_the_first_generation().values) == timedelta(milliseconds=250)

    def test_an_etcd_that_is_not_yet_a_member_has_it_read_in_every_round(self) -> None:
        starting = cluster.a_healthy_three().seeing(
            disk=Disk(cluster.identity(A, Stage.STARTING), Data.PRESENT), membership=NOT_ASKED
        )
        assert Reads.HEAD in asked(starting, 0.25)
        assert Reads.HEAD in asked(starting.seeing(disk=TIMEOUT), 0.25)

    def test_a_settled_voter_without_a_record_keeps_reading(self) -> None:
        """The bucket was emptied, or has not answered since this agent started."""
        assert Reads.HEAD in asked(cluster.a_healthy_three(seen_by=B).remembering(head=None, formed=None), 5)

    def test_a_settled_voter_without_formed_json_keeps_reading(self) -> None:
        assert Reads.HEAD in asked(cluster.a_healthy_three(seen_by=B).remembering(formed=None), 5)


class TestAStandbyLearner:
    standby = (
        cluster.a_learner()
        .seeing(fleet=NOT_ASKED, membership=NOT_ASKED)
        .remembering(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C)),
            fleet=cluster.fleet(*map(cluster.instance, (A, B, C, D)), desired=4),
        )
    )

    def test_it_reads_the_members_in_every_round_and_the_fleet_once_a_minute(self) -> None:
        assert asked(self.standby, 59) == {Reads.OTHERS}
        assert asked(self.standby, 60) == {Reads.OTHERS, Reads.FLEET}

    def test_it_reads_the_fleet_often_if_it_is_to_replace_a_terminating_voter(self) -> None:
        terminating = replace(cluster.instance(A), lifecycle="Terminating:Wait")
        fleet = cluster.fleet(terminating, *map(cluster.instance, (B, C, D)), desired=3)
        assert Reads.FLEET in asked(self.standby.remembering(fleet=fleet), 3)

    def test_it_reads_the_fleet_often_if_its_last_listing_no_longer_counts(self) -> None:
        assert Reads.FLEET in asked(self.standby.remembering(fleet_read_at=NOW - timedelta(seconds=121)), 3)

    @pytest.mark.parametrize("forgotten", ["membership", "fleet"])
    def test_a_learner_without_a_member_list_or_fleet_is_no_standby(self, forgotten: str) -> None:
        assert Reads.FLEET in asked(self.standby.remembering(**{forgotten: None}), 3)

    def test_a_learner_without_a_quorum_is_no_standby(self) -> None:
        """It names its last leader for as long as it runs."""
        assert Reads.FLEET in asked(self.standby.remembering(no_quorum_since=NOW), 3)

    def test_a_learner_that_does_not_answer_is_no_standby(self) -> None:
        assert Reads.HEAD in asked(self.standby.seeing(local=TIMEOUT), 5)


def test_the_agent_of_a_learner_that_does_not_answer_still_reads_the_fleet() -> None:
    assert Reads.FLEET in asked(cluster.a_learner().seeing(local=TIMEOUT, membership=NOT_ASKED), 3)


def test_other_members_are_read_only_without_a_local_member_list() -> None:
    assert Reads.OTHERS not in asked(cluster.a_healthy_three(seen_by=B), None)
    leaderless = cluster.a_healthy_three(seen_by=B).seeing(local=cluster.status(B, leader=None), membership=NOT_ASKED)
    assert Reads.OTHERS in asked(leaderless, None)


class TestSnapshots:
    """A voter of a healthy cluster lists snapshots when its last listing suggests that it is its turn."""

    @staticmethod
    def listed(minutes_ago: float, seen_by: InstanceId = B, *, read: float = 0, index: int = 850) -> Example:
        """The newest was so old when this agent last listed them, so many minutes ago; raft's index is at 1000."""
        name = cluster.snapshot_name(900 if index == 1000 else 800, minutes_ago=minutes_ago)
        return cluster.a_healthy_three(seen_by).remembering(
            snapshots=(cluster.a_snapshot(name),),
            snapshots_read_at=NOW - timedelta(minutes=read),
            manifest=cluster.manifest(name, raft_index=index),
            behind_since=cluster.LONG_AGO,
            restore_test_at=NOW,
        )

    @pytest.mark.parametrize(("seen_by", "minutes"), [(B, 5), (C, 7.5), (A, 10)])
    def test_they_are_listed_when_it_is_this_voters_turn(self, seen_by: InstanceId, minutes: float) -> None:
        """The first voter also expires snapshots, so it needs the newest generation's source snapshot."""
        wanted = {Reads.SNAPSHOTS, Reads.HEAD} if seen_by == B else {Reads.SNAPSHOTS}
        assert asked(self.listed(minutes, seen_by), 5) == wanted
        assert asked(self.listed(minutes, seen_by), 4) == frozenset()
        assert asked(self.listed(minutes - 0.1, seen_by), 59) == frozenset()
        assert asked(self.listed(minutes - 3, seen_by, read=3), 5) == wanted, "it has aged since it was read"

    @pytest.mark.parametrize(("seen_by", "minutes"), [(C, 2.5), (A, 5)])
    def test_after_an_idle_period_earlier_voters_get_their_turn_first(
        self, seen_by: InstanceId, minutes: float
    ) -> None:
        rested = self.listed(600, seen_by)
        assert asked(rested.remembering(behind_since=NOW - timedelta(minutes=minutes)), 5) == {Reads.SNAPSHOTS}
        assert asked(rested.remembering(behind_since=NOW - timedelta(minutes=minutes - 0.1)), 5) == frozenset()

    @pytest.mark.parametrize("seen_by", [A, B, C])
    def test_in_an_idle_cluster_one_voter_lists_them_once_an_hour(self, seen_by: InstanceId) -> None:
        """Nothing was written since: the index stands still."""
        idle = self.listed(60 * 23, seen_by, read=60 * 20, index=1000)
        assert Reads.SNAPSHOTS not in asked(idle, 3599)
        assert (Reads.SNAPSHOTS in asked(idle, 3600)) == (seen_by == B)

    @pytest.mark.parametrize("seen_by", [A, B, C])
    def test_all_voters_list_them_until_one_exists(self, seen_by: InstanceId) -> None:
        none = cluster.a_healthy_three(seen_by).remembering(snapshots=(), restore_test_at=NOW)
        for example in (
            none,
            none.remembering(snapshots=None, snapshots_read_at=None),
            none.remembering(head=None),
        ):
            assert Reads.SNAPSHOTS in asked(example, 5)
            assert Reads.SNAPSHOTS not in asked(example, 4)

    def test_the_time_of_storage_counts_and_not_the_time_in_the_name(self) -> None:
        ahead = cluster.a_snapshot(cluster.snapshot_name(minutes_ago=-4), age_seconds=600.0)
        just_taken = cluster.a_snapshot(cluster.snapshot_name(minutes_ago=0))
        listed = self.listed(600).remembering(manifest=cluster.manifest(ahead.name))
        assert Reads.SNAPSHOTS in asked(listed.remembering(snapshots=(ahead,)), 5)
        assert Reads.SNAPSHOTS not in asked(listed.remembering(snapshots=(just_taken, ahead)), 5)

    def test_they_are_listed_once_after_a_task(self) -> None:
        done = TaskEnded(TakeSnapshot(cluster.record(A).generation), cluster.LONG_AGO, NOW)
        made = self.listed(4, read=1).seeing(work=done)
        assert Reads.SNAPSHOTS in asked(made, 0)
        assert Reads.SNAPSHOTS not in asked(made.remembering(snapshots_read_at=NOW), 0)

    def test_nothing_is_listed_while_one_is_taken(self) -> None:
        busy = self.listed(60).seeing(work=TaskRunning(TakeSnapshot(cluster.record(A).generation), NOW))
        assert asked(busy, 299) == frozenset()

    def test_an_instance_without_a_turn_lists_none(self) -> None:
        without_us = cluster.a_healthy_three(B).seeing(
            membership=cluster.membership(cluster.voter(A), cluster.voter(C))
        )
        assert Reads.SNAPSHOTS not in asked(without_us, 9999)
        assert Reads.SNAPSHOTS not in asked(cluster.a_learner(), 9999)


class TestRestoreTests:
    due = TestSnapshots.listed(4).remembering(restore_test_at=None)

    def test_the_first_voter_reads_the_record_when_a_test_is_due(self) -> None:
        for example in (self.due, self.due.remembering(restore_test_at=NOW - timedelta(days=1))):
            assert asked(example, 5) == {Reads.RESTORE_TEST}
            assert asked(example, 4) == frozenset()

    def test_it_is_not_read_for_a_day_after_a_test(self) -> None:
        done = TaskEnded(RestoreTest(cluster.snapshot_name()), cluster.LONG_AGO, NOW - timedelta(minutes=1))
        lately = self.due.remembering(restore_test_at=NOW - timedelta(hours=23)).seeing(work=done)
        assert Reads.RESTORE_TEST not in asked(lately.remembering(snapshots_read_at=NOW), 9999)

    def test_it_is_not_read_before_the_retry_is_due(self) -> None:
        failed = self.due.remembering(restore_test_failed_at=NOW - RESTORE_TEST_RETRY + timedelta(seconds=1))
        assert Reads.RESTORE_TEST not in asked(failed, 9999)
        assert Reads.RESTORE_TEST in asked(failed.remembering(restore_test_failed_at=NOW - RESTORE_TEST_RETRY), 5)

    @pytest.mark.parametrize("seen_by", [B, C])
    def test_an_agent_that_read_a_failed_test_keeps_reading(self, seen_by: InstanceId) -> None:
        """A passed test by the operator or another agent then ends the alert within minutes."""
        in_doubt = TestSnapshots.listed(4, seen_by).remembering(restore_test_in_doubt=True)
        assert Reads.RESTORE_TEST not in asked(in_doubt, 299)
        assert Reads.RESTORE_TEST in asked(in_doubt, 300)

    def test_it_is_not_read_by_other_voters_or_without_need(self) -> None:
        unwanted = replace(self.due, policy=replace(self.due.policy, drill_interval=timedelta(0)))
        for example in (
            TestSnapshots.listed(4, C).remembering(restore_test_at=None),
            self.due.remembering(snapshots=()),
            self.due.seeing(work=TaskRunning(RestoreTest(cluster.snapshot_name()), NOW)),
            self.due.seeing(local=TIMEOUT),
            unwanted,
        ):
            assert Reads.RESTORE_TEST not in asked(example, 9999)


class TestALostQuorum:
    lost = cluster.a_lost_three(A).seeing(membership=NOT_ASKED)

    def test_reports_are_not_read_during_an_election(self) -> None:
        early = self.lost.remembering(no_quorum_since=NOW - timedelta(seconds=4), leaderless_since=NOW)
        assert asked(early.remembering(ended_since={}), 5) == {Reads.HEAD, Reads.OTHERS, Reads.FLEET}
        assert asked(early.remembering(ended_since={}, membership=None), 5) == {Reads.HEAD, Reads.OTHERS}, "a reboot"

    def test_reports_and_snapshots_are_then_read_in_every_round(self) -> None:
        young = self.lost.remembering(leaderless_since=NOW - timedelta(seconds=29))
        assert asked(young, 0) == {Reads.REPORTS, Reads.OTHERS, Reads.SNAPSHOTS}

    def test_the_newest_generation_is_read_in_every_round_after_the_grace(self) -> None:
        assert asked(self.lost, 0) == {Reads.REPORTS, Reads.OTHERS, Reads.SNAPSHOTS, Reads.HEAD}

    def test_the_fleet_is_read_at_the_trouble_interval(self) -> None:
        assert Reads.FLEET in asked(self.lost, 2)

    @pytest.mark.parametrize(("state", "every"), [(InstanceState.STOPPED, 15), (InstanceState.SHUTTING_DOWN, 5)])
    def test_in_a_long_outage_the_fleet_is_read_more_often_while_an_instance_shuts_down(self, state, every) -> None:
        fleet = cluster.fleet(cluster.instance(A), cluster.instance(B, state), cluster.instance(C, state))
        waiting = self.lost.remembering(unsettled_since=NOW - timedelta(hours=1), fleet=fleet)
        assert Reads.FLEET not in asked(waiting, every - 0.1)
        assert Reads.FLEET in asked(waiting, every)

    def test_a_terminating_last_voter_inspects_its_log_and_lists_snapshots_at_once(self) -> None:
        """A spot instance has only 45 s left by then."""
        stopped = self.lost.seeing(process=EtcdStopped(), local=NOT_ASKED).remembering(no_quorum_since=NOW)
        assert not may_be_last_voter(stopped.observed, stopped.memory)
        assert Reads.SNAPSHOTS not in asked(stopped, 0)
        leaving = stopped.remembering(group_terminates_since=NOW)
        assert may_be_last_voter(leaving.observed, leaving.memory)
        assert Reads.SNAPSHOTS in asked(leaving, 0)

    def test_after_a_proof_all_its_facts_are_read_in_every_round(self) -> None:
        """However long a round takes: between two steps of a rescue the proof is wanted again."""
        proven = self.lost.remembering(
            proven_loss=replace(proven_loss(NOW - timedelta(minutes=2)), first_at=NOW - timedelta(hours=1))
        )
        assert Reads.FLEET in asked(proven, 0)
        assert Reads.FLEET not in asked(proven.remembering(proven_loss=proven_loss(NOW - timedelta(minutes=3))), 0)
        assert Reads.FLEET not in asked(proven.remembering(proven_loss=proven_loss(NOW, generation=2)), 0)
        assert Reads.FLEET not in asked(proven.remembering(head=None), 0)

    def test_a_quorum_restores_the_normal_schedule(self) -> None:
        healed = cluster.a_healthy_three().remembering(
            no_quorum_since=cluster.LONG_AGO, leaderless_since=cluster.LONG_AGO
        )
        assert asked(healed, 59) == frozenset()


class Unreachable:
    """A client whose calls all fail."""

    def __getattr__(self, call: str) -> object:
        def fail(*_arguments: object) -> None:
            raise Unavailable(UnknownReason.TIMEOUT, call)

        return fail


@pytest.mark.parametrize("fact", [fact for fact, row in POLLED.items() if row.read])
def test_a_failed_read_makes_its_own_fact_unknown(fact: Reads) -> None:
    example = cluster.a_healthy_three(A).with_policy(dns=SimpleNamespace(watched=()))
    clients = SimpleNamespace(**{each.name: Unreachable() for each in fields(Clients)})
    found = with_polled_facts(cast("Clients", clients), example.observed, frozenset({fact}), example.policy)
    assert isinstance(getattr(found, fact), Unknown)
    assert getattr(found, fact).why is UnknownReason.TIMEOUT
    assert replace(found, **{fact: getattr(example.observed, fact)}) == example.observed


def test_a_fact_without_a_client_or_a_quorum_is_not_read() -> None:
    example = cluster.a_stopped_member(A).seeing(membership=TIMEOUT)
    clients = SimpleNamespace(etcd=Unreachable(), dns=None, targets=None)
    reads = frozenset({Reads.ALARMS, Reads.DNS, Reads.TARGETS})
    assert with_polled_facts(cast("Clients", clients), example.observed, reads, example.policy) == example.observed


@pytest.mark.parametrize(
    ("seen", "seconds"),
    [
        ({}, 300),
        ({"head": TIMEOUT}, 1),
        ({"head": Unknown(UnknownReason.THROTTLED)}, 5),
        ({"head": Unknown(UnknownReason.MALFORMED)}, 45),
        ({"answers": ONE_SILENT.observed.answers}, 15),
        ({"fleet": TIMEOUT}, 15),
        ({"shipping": Shipping(ShippingState.FAILING, trouble=TIMEOUT)}, 15),
    ],
)
def test_a_serving_member_that_may_be_cut_off_looks_for_a_newer_record_sooner(seen: dict, seconds: int) -> None:
    example = cluster.a_healthy_three().seeing(**seen)
    memory = remember(example.memory, example.observed, example.policy)
    assert POLLED[Reads.HEAD].interval(example.observed, memory, example.policy) == timedelta(seconds=seconds)
