"""Defragmentation of a serving cluster, and the handling of a full database."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling.pauses import pause_after
from agent.decide.upkeep.maintenance import is_safe_to_defragment
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.snapshot import Origin
from agent.model.decision.actions import AlertOperator, BeginTask, Compact, Disarm, NoAction, Outcome, Result, Wait
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import Defragment, NoTask, RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.host.disk import EtcdRunning, RunningSettings
from agent.model.memory import Memory, remember, remember_result
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, SILENT, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.databases import IN_AN_HOUR, databases, defragments, sized
from tests.kit.examples.decisions import orders
from tests.kit.examples.memories import memory_with

NOSPACE = Alarm(MEMBERS[B], AlarmKind.NOSPACE)


def with_standby(example: Example, size: int, used: int) -> Example:
    """Add D as a standby learner in sync."""
    members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
    listed = cluster.fleet(*(cluster.instance(each) for each in (A, B, C, D)), desired=4)
    standby = example.answering(D, sized(D, size, used, is_learner=True))
    return standby.seeing(membership=members, fleet=listed).remembering(membership=members, fleet=listed)


class TestDefragmenting:
    def test_followers_go_first_and_the_leader_last(self) -> None:
        example = databases(500, 100)
        for name in (B, C, A):
            assert example.action == defragments(name)
            example = example.answering(name, sized(name, 101, 100))
        assert example.action == NoAction()

    @pytest.mark.parametrize(("size", "used"), [(500, 300), (104, 1), (1, 0)])
    def test_a_small_or_mostly_used_database_is_skipped(self, size: int, used: int) -> None:
        assert databases(size, used).action == NoAction()
        assert databases(105, 52).action == defragments(B)

    def test_it_can_be_turned_off(self) -> None:
        off = databases(500, 100).with_policy(defragment=False)
        assert off.action == NoAction()

    @pytest.mark.parametrize(
        "status", [SILENT, sized(C, 500, 100, leader=None), sized(C, 500, 100, applied_index=0, committed_index=6000)]
    )
    def test_not_while_a_member_is_unhealthy(self, status: Any) -> None:
        unwell = databases(500, 100).answering(C, status)
        assert not isinstance(unwell.action, BeginTask)
        assert unwell.checks_against(defragments(B)) != ()

    def test_not_before_every_member_has_published_its_address(self) -> None:
        members = cluster.membership(cluster.voter(A), replace(cluster.voter(B), client_urls=()), cluster.voter(C))
        assert databases(500, 100).seeing(membership=members).decided.action == NoAction()

    def test_not_while_an_alarm_is_raised(self) -> None:
        alarmed = databases(500, 100).answering(C, sized(C, 500, 100, errors=("memberID:12 alarm:CORRUPT",)))
        assert isinstance(alarmed.action, AlertOperator)
        assert alarmed.checks_against(defragments(B)) != ()

    def test_not_with_a_version_that_it_can_corrupt(self) -> None:
        assert databases(500, 100).answering(C, sized(C, 500, 100, version="3.5.5")).action == NoAction()

    @pytest.mark.parametrize("since", [None, NOW - timedelta(minutes=4)])
    def test_not_soon_after_a_change(self, since: Any) -> None:
        assert databases(500, 100).remembering(serving_since=since).action == NoAction()
        assert databases(500, 100).remembering(members_since=since).action == NoAction()

    def test_not_beside_a_task_or_right_after_one_that_failed(self) -> None:
        example = databases(500, 100)
        restore_test = RestoreTest(cluster.snapshot_name())
        assert not isinstance(example.seeing(work=TaskRunning(restore_test, NOW)).action, BeginTask)
        failed = TaskEnded(restore_test, NOW, NOW, TIMEOUT)
        assert example.seeing(work=failed).action == NoAction()

    def test_not_while_an_instance_joins_or_terminates(self) -> None:
        example = databases(500, 100)
        terminating = cluster.fleet(
            cluster.instance(A), cluster.instance(B), cluster.instance(C, lifecycle="Terminating:Wait")
        )
        coming = cluster.fleet(*(cluster.instance(each) for each in (A, B, C, D)))
        for fleet in (terminating, coming, None):
            assert not isinstance(example.remembering(fleet=fleet).action, BeginTask)
        ended = cluster.instance(D, InstanceState.TERMINATED)
        gone = cluster.fleet(cluster.instance(A), cluster.instance(B), cluster.instance(C), ended)
        assert example.remembering(fleet=gone).action == defragments(B)

    def test_an_instance_without_a_learner_slot_does_not_block(self) -> None:
        """etcd accepts one learner, so a surplus instance may wait forever."""
        full = with_standby(databases(500, 100), 101, 100)
        beyond = cluster.fleet(*(cluster.instance(each) for each in (A, B, C, D, E)), desired=4)
        assert full.seeing(fleet=beyond).remembering(fleet=beyond).action == defragments(B)

    def test_only_by_the_leaders_agent(self) -> None:
        assert databases(500, 100).seeing(local=cluster.status(A, leader=B)).action == NoAction()
        assert not isinstance(databases(500, 100).seeing(membership=TIMEOUT).action, BeginTask)

    def test_a_member_is_skipped_for_an_hour_after_an_attempt(self) -> None:
        begun = TaskEnded(Defragment(MEMBERS[B], cluster.client(B)), NOW, NOW, TIMEOUT)
        example = databases(500, 100)
        observed = replace(example.observed, now=NOW + timedelta(minutes=10), work=begun)
        memory = remember(example.memory, observed, example.policy)
        assert memory.tasks.defragmented == {MEMBERS[B]: NOW}
        assert replace(example, observed=observed, memory=memory).action == defragments(C)
        later = replace(example, observed=replace(observed, now=NOW + timedelta(hours=1)), memory=memory)
        assert later.action == defragments(B)

    def test_a_learner_is_skipped(self) -> None:
        example = with_standby(databases(500, 100), 500, 100)
        for name in (B, C, A):
            assert example.action == defragments(name)
            example = example.answering(name, sized(name, 101, 100))
        assert example.action == NoAction()
        assert example.checks_against(defragments(D)) != ()

    def test_the_safety_check_needs_the_members_own_client_url(self) -> None:
        example = databases(500, 100)
        assert example.checks_against(defragments(B)) == ()
        assert example.checks_against(BeginTask(Defragment(MEMBERS[B], cluster.client(C)))) != ()
        assert example.seeing(membership=TIMEOUT).checks_against(defragments(B)) != ()


@pytest.mark.parametrize(
    ("version", "safe"),
    [("3.5.30", True), ("3.5.6", True), ("3.5.5", False), ("3.4.22", True), ("3.4.21", False), ("3.6.0", True)],
)
def test_versions_that_survive_a_crash_during_defragmentation(version: str, safe: bool) -> None:
    assert is_safe_to_defragment(version) is safe
    assert is_safe_to_defragment(f"{version}-rc.0") is safe
    assert is_safe_to_defragment(f"{version}+fips") is safe


@pytest.mark.parametrize("version", ["", "3", "three.five.six"])
def test_an_invalid_version_is_not_safe(version: str) -> None:
    assert not is_safe_to_defragment(version)


def full(used: int = 100, size: int = 2100, nospace: bool = True, **changes: Any) -> Example:
    """B raised NOSPACE at revision 800, that of the newest snapshot. Deletions have taken every member to 900."""
    example = databases(size, used, errors=("memberID:11 alarm:NOSPACE",)).seeing(alarms=(NOSPACE,))
    example = example.remembering(snapshots=(cluster.a_snapshot(),), **{"full_at_revision": 800, **changes})
    return example.with_policy(nospace=nospace)


SNAPSHOT = TakeSnapshot(1, Origin.SCHEDULE)
ALL_TRIED = dict.fromkeys(MEMBERS.values(), NOW)


class TestAFullDatabase:
    def test_it_does_not_wait_for_the_maintenance_window(self) -> None:
        example = full(size=500, compacted=800).with_policy(maintenance_window=IN_AN_HOUR)
        assert example.action == defragments(B)

    def test_one_snapshot_saves_the_history_that_has_filled_it(self) -> None:
        stale = full(full_at_revision=850)
        assert stale.action == BeginTask(SNAPSHOT)
        manifest = replace(cluster.manifest(), name=cluster.snapshot_name(860))
        taken = stale.seeing(work=TaskEnded(SNAPSHOT, NOW, NOW, manifest=manifest))
        assert taken.action == Wait(Blocker.MAINTENANCE)
        assert taken.remembering(snapshots=(cluster.a_snapshot(manifest.name),)).action == Compact(860)

    def test_the_older_snapshot_serves_while_no_new_one_can_be_stored(self) -> None:
        failed = TaskEnded(SNAPSHOT, cluster.LONG_AGO, cluster.LONG_AGO, TIMEOUT)
        stale = full(used=2050, full_at_revision=850).seeing(work=failed)
        assert stale.action == Compact(800)
        assert stale.remembering(compacted=800, defragmented=ALL_TRIED).action == BeginTask(SNAPSHOT)
        lasting = stale.seeing(work=replace(failed, at=NOW)).remembering(tasks_failures=3)
        assert isinstance(lasting.action, AlertOperator)
        assert TIMEOUT.detail in lasting.checked.because

    def test_a_newer_snapshot_does_not_interrupt_the_steps(self) -> None:
        example = full(used=2050, full_at_revision=700, compacted=700)
        assert example.action == defragments(B)
        assert example.remembering(defragmented=ALL_TRIED).action == Compact(800)

    def test_it_begins_again_once_keys_were_deleted(self) -> None:
        example = full(used=2050, compacted=800, defragmented=dict.fromkeys(MEMBERS.values(), cluster.LONG_AGO))
        assert example.action == BeginTask(SNAPSHOT)
        unchanged = example.remembering(snapshots=(cluster.a_snapshot(cluster.snapshot_name(900)),), compacted=900)
        assert isinstance(unchanged.action, AlertOperator)

    def test_a_defragmentation_without_effect_is_repeated(self) -> None:
        assert full(compacted=800, defragmented=ALL_TRIED).action == defragments(B)

    def test_a_compaction_before_a_restore_does_not_count(self) -> None:
        assert full(compacted=5000).action == Compact(800)

    def test_a_version_that_must_not_be_defragmented_raises_an_alert(self) -> None:
        assert isinstance(full().answering(C, sized(C, 2100, 100, version="3.5.5")).action, AlertOperator)

    def test_the_operator_is_alerted_by_default(self) -> None:
        alerting = full(nospace=False)
        assert "maintenance.nospace" in alerting.action_as(AlertOperator).hint
        assert f"{B} " in alerting.checked.because
        assert "NOSPACE" in alerting.checked.because

    def test_compact_defragment_each_and_disarm(self) -> None:
        example = full()
        assert example.action == Compact(800), "what came before is in a snapshot"
        memory = remember_result(example.memory, example.checked, Result(Outcome.DONE), NOW)
        assert (memory.attempts.compacted_revision, memory.tasks.defragmented) == (800, {})
        example = replace(example, memory=memory)
        for name in (B, C, A):
            assert example.action == defragments(name)
            example = example.remembering(defragmented={**example.memory.tasks.defragmented, MEMBERS[name]: NOW})
            example = example.answering(name, sized(name, 101, 100, errors=("memberID:11 alarm:NOSPACE",)))
        assert example.action == Disarm(NOSPACE)

    def test_an_unconfirmed_compaction_is_repeated(self) -> None:
        for outcome in (Outcome.MAYBE, Outcome.REFUSED):
            memory = remember_result(full().memory, full().checked, Result(outcome), NOW)
            assert memory.attempts.compacted_revision is None

    def test_compaction_stops_at_the_lowest_members_revision(self) -> None:
        behind = full().answering(C, sized(C, 2100, 100, revision=700))
        assert behind.action == Compact(700)
        assert behind.checks_against(Compact(800)) != ()

    @pytest.mark.parametrize("listed", [None, (), (cluster.a_snapshot(cluster.snapshot_name(generation=2)),)])
    def test_nothing_is_compacted_before_there_is_a_snapshot(self, listed: Any) -> None:
        waiting = full().remembering(snapshots=listed)
        assert waiting.action == Wait(Blocker.MAINTENANCE)
        assert full().remembering(snapshots=None).checks_against(Compact(800)) != ()
        assert full().remembering(head=None).seeing(head=TIMEOUT).action == Wait(Blocker.MAINTENANCE)

    def test_nothing_is_compacted_for_a_snapshot_of_an_undone_history(self) -> None:
        assert full().remembering(snapshots=(cluster.a_snapshot(cluster.snapshot_name(2800)),)).action == Wait(
            Blocker.MAINTENANCE
        )

    def test_it_waits_while_a_member_is_unhealthy(self) -> None:
        unwell = full().answering(C, SILENT)
        assert unwell.action == Wait(Blocker.MAINTENANCE)
        pause = pause_after(unwell.checked, Result(Outcome.DONE), unwell.observed, unwell.memory, unwell.policy)
        assert pause == unwell.policy.loop_interval

    def test_a_database_that_stays_full_raises_an_alert(self) -> None:
        done = dict.fromkeys(MEMBERS.values(), NOW)
        assert isinstance(full(used=2050, compacted=800, defragmented=done).action, AlertOperator)

    def test_a_raised_quota_is_no_room_until_etcd_runs_with_it(self) -> None:
        done = dict.fromkeys(MEMBERS.values(), NOW)
        raised = full(used=2050, compacted=800, defragmented=done).with_policy(quota_bytes=4 << 30)
        assert isinstance(
            raised.seeing(process=EtcdRunning(42, settings=RunningSettings(2 << 30))).action, AlertOperator
        )
        assert raised.seeing(process=EtcdRunning(43, settings=RunningSettings(4 << 30))).action == Disarm(NOSPACE)

    def test_a_learner_that_stays_full_raises_an_alert(self) -> None:
        done = {MEMBERS[each]: NOW for each in (A, B, C)}
        roomy = full(size=101, compacted=800, defragmented=done)
        assert with_standby(roomy, 101, 100).action == Disarm(NOSPACE)
        still_full = with_standby(roomy, 2100, 100)
        assert orders(still_full) == [f"terminate {D}"]
        assert D in still_full.checked.because

    def test_safety_checks_for_compacting_and_disarming(self) -> None:
        healthy = databases(500, 100).remembering(snapshots=(cluster.a_snapshot(),))
        assert healthy.checks_against(Compact(800)) != ()
        assert full().checks_against(Disarm(NOSPACE)) != ()
        assert full(compacted=800).checks_against(Disarm(NOSPACE)) == ()
        assert full(compacted=800).checks_against(Disarm(Alarm(MEMBERS[B], AlarmKind.CORRUPT))) != ()

    @pytest.mark.parametrize("changes", [{"alarms": TIMEOUT}, {"alarms": ()}, {"membership": TIMEOUT}])
    def test_no_alert_without_a_readable_alarm(self, changes: Any) -> None:
        assert not isinstance(full(nospace=False).seeing(**changes).action, AlertOperator)

    @pytest.mark.parametrize("nospace", [True, False])
    def test_snapshots_are_listed_only_if_the_agent_may_compact(self, nospace: bool) -> None:
        example = full(nospace=nospace).remembering(snapshots_read_at=NOW)
        local = sized(A, 2100, 100, errors=("memberID:11 alarm:NOSPACE",))
        observed, asked_at = replace(example.observed, local=local), {"snapshots": NOW - timedelta(seconds=5)}
        asked = facts_to_read(observed, memory_with(example.memory, asked_at=asked_at), example.policy)
        assert (Reads.SNAPSHOTS in asked) is nospace


def test_no_task_records_no_defragmentation() -> None:
    example = databases(500, 100).seeing(work=NoTask())
    assert remember(Memory(), example.observed, example.policy).tasks.defragmented == {}
