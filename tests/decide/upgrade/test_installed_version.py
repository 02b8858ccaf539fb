"""Changing etcd's minor version: up one at a time after a fresh snapshot, and down only during a downgrade."""

from dataclasses import replace
from typing import Any

import pytest

from agent.decide.upgrade.installed_version import changes_version, meets_v2_data, needs_snapshot_listing
from agent.loop.facts import Reads, facts_to_read
from agent.model.decision.actions import (
    AddLearner,
    AlertOperator,
    EndDowngrade,
    Launch,
    Outcome,
    RemoveMember,
    Result,
    StampIdentity,
    StartEtcd,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Answers, MemberStatus
from agent.model.etcd.v2_data import V2Data
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from agent.model.memory import remember_result
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, SILENT, TIMEOUT, A, B, C, D, E, Example, for_each
from tests.kit.examples.memories import memory_with

OLD, NEW, NEWER, NEXT = "3.4.23", "3.5.37", "3.6.18", "3.7.5"
UNTESTED = "3.8.0"
FRESH = cluster.a_snapshot()


def running(*versions: str, of: tuple[InstanceId, ...] = (A, B)) -> Answers:
    pairs = zip(of, versions, strict=True)
    return Answers({MEMBERS[name]: replace(cluster.status(name), version=version) for name, version in pairs})


def joining(installed: str, *versions: str) -> Example:
    """D is about to join two voters that run `versions`. Their snapshot is four minutes old."""
    made = cluster.manifest(etcd_version=versions[0])
    seen = {"snapshots": (FRESH,), "manifest": made, "data_version": None}
    return cluster.about_to_join().seeing(etcd_version=installed, answers=running(*versions), **seen)


def stopped(installed: str, data: str, *versions: str) -> Example:
    """B's etcd is stopped, with data of cluster version `data`. A and C run `versions`."""
    made = cluster.manifest(etcd_version=(versions or (data,))[0])
    seen = {"snapshots": (FRESH,), "manifest": made, "data_version": data}
    answers = running(*versions, of=(A, C)) if versions else Answers()
    return cluster.a_stopped_member(B).seeing(etcd_version=installed, answers=answers, **seen)


class TestJoining:
    @pytest.mark.parametrize("versions", [(NEW, NEW), (NEW, "3.5.16"), (OLD, NEW)])
    def test_a_version_that_a_voter_already_runs_joins(self, versions: tuple[str, str]) -> None:
        assert isinstance(joining(NEW, *versions).action, AddLearner)

    @for_each(
        first_of_a_newer_version=joining(NEW, OLD, OLD),
        older_version_during_an_upgrade=joining(OLD, OLD, NEW),
    )
    def test_it_joins(self, example: Example) -> None:
        assert isinstance(example.action, AddLearner)

    def test_it_is_checked_before_its_disk_is_prepared(self) -> None:
        example = joining(OLD, NEW, NEW).seeing(disk=cluster.a_new_instance().observed.disk)
        assert isinstance(example.action, AlertOperator)
        assert isinstance(example.seeing(etcd_version=NEW).action, StampIdentity)

    def test_an_older_version_is_refused(self) -> None:
        refused = joining(OLD, NEW, NEW)
        assert refused.rule == "check-version"
        assert "install etcd 3.5" in refused.action_as(AlertOperator).hint
        assert "cannot be downgraded" in refused.checked.because
        assert "cannot confirm that not all voters run a newer etcd" in refused.checks_against(
            AddLearner(cluster.peer(D))
        )

    def test_an_older_version_waits_while_a_voter_is_silent(self) -> None:
        silent = Answers({**running(NEW, of=(A,)).of, MEMBERS[B]: SILENT})
        example = joining(OLD, NEW, NEW).seeing(answers=silent)
        assert example.action == Wait(Blocker.UPGRADE)
        assert example.checks_against(AddLearner(cluster.peer(D))) == ()
        assert joining(NEW, OLD, OLD).seeing(answers=silent).rule != "check-version"

    def test_no_upgrade_while_a_member_is_unhealthy(self) -> None:
        leaderless = {MEMBERS[B]: replace(cluster.status(B), version=OLD, leader=None)}
        for unwell in ({MEMBERS[B]: SILENT}, leaderless):
            example = joining(NEW, OLD, OLD).seeing(answers=Answers({**running(OLD, of=(A,)).of, **unwell}))
            assert example.action == Wait(Blocker.UPGRADE)
            assert "i-b" in example.checked.because

    def test_no_minor_version_is_skipped(self) -> None:
        skips = joining(NEWER, OLD, OLD)
        assert "install etcd 3.5 first" in skips.action_as(AlertOperator).hint
        assert isinstance(joining("4.0.0", NEW, NEW).action, AlertOperator)

    def test_3_6_needs_a_recent_patch_of_3_5_on_every_voter(self) -> None:
        assert isinstance(joining(NEWER, NEW, "3.5.16").action, AlertOperator)
        assert isinstance(joining(NEWER, NEW, NEW).action, AddLearner)
        assert isinstance(joining(NEXT, NEWER, NEWER).action, AddLearner)
        assert isinstance(joining(NEW, OLD, "3.5.16").action, AddLearner)

    def test_an_unknown_version_does_not_block(self) -> None:
        assert isinstance(joining("what", NEW, NEW).action, AddLearner)
        assert isinstance(joining(NEW, "what", "is").action, AddLearner)
        assert isinstance(joining(NEW, NEW, NEW).seeing(etcd_version=TIMEOUT).action, AddLearner)
        assert isinstance(joining(OLD, NEW, NEW).seeing(data_version=TIMEOUT).decided.action, AddLearner)


class TestAFreshSnapshot:
    def test_the_upgrade_waits_without_a_readable_snapshot(self) -> None:
        for unread in ({"snapshots": ()}, {"snapshots": TIMEOUT}, {"manifest": TIMEOUT}, {"manifest": None}):
            assert joining(NEW, OLD, OLD).seeing(**unread).action == Wait(Blocker.UPGRADE)
        assert joining(NEW, OLD, OLD).seeing(manifest=cluster.manifest(cluster.snapshot_name(1))).action == Wait(
            Blocker.UPGRADE
        )

    def test_an_old_one_is_enough_if_nothing_was_written_since(self) -> None:
        name = cluster.snapshot_name(900, minutes_ago=60)
        made = cluster.manifest(name, etcd_version=OLD, raft_index=850)
        old = joining(NEW, OLD, OLD).seeing(snapshots=(cluster.a_snapshot(name),), manifest=made)
        assert old.action == Wait(Blocker.UPGRADE)
        assert "60 min old" in old.checked.because
        assert isinstance(old.seeing(manifest=replace(made, raft_index=1000)).action, AddLearner)

    def test_one_from_the_new_version_does_not_count(self) -> None:
        assert joining(NEW, OLD, OLD).seeing(manifest=cluster.manifest(etcd_version=NEW)).action == Wait(
            Blocker.UPGRADE
        )

    def test_only_the_first_upgraded_member_waits_for_it(self) -> None:
        assert isinstance(joining(NEW, OLD, NEW).seeing(snapshots=()).action, AddLearner)

    def test_the_upgrade_waits_without_a_record(self) -> None:
        example = stopped(NEW, OLD, OLD, OLD).seeing(head=TIMEOUT).remembering(head=None)
        assert example.action == Wait(Blocker.UPGRADE)

    def test_only_a_newer_etcd_lists_the_snapshots(self) -> None:
        assert needs_snapshot_listing(joining(NEW, OLD, OLD).observed)
        assert not needs_snapshot_listing(joining(NEW, NEW, NEW).observed)
        assert not needs_snapshot_listing(joining(NEW, OLD, OLD).seeing(membership=TIMEOUT).observed)
        assert not needs_snapshot_listing(joining(NEW, OLD, OLD).seeing(etcd_version=NOT_ASKED).observed)


class TestARestart:
    @pytest.mark.parametrize("example", [stopped(NEW, "3.5.0", NEW, NEW), stopped(OLD, "3.4.0", NEW, NEW)])
    def test_it_starts_on_data_of_its_own_version_whatever_the_others_run(self, example: Example) -> None:
        """The cluster version cannot rise while the last older member is down."""
        assert isinstance(example.action, StartEtcd)

    def test_on_newer_data_is_refused_and_leaves_it_as_it_is(self) -> None:
        for others in ((NEW, NEW), ()):
            refused = stopped(OLD, "3.5.0", *others)
            assert refused.rule == "check-upgrade"
            assert isinstance(refused.action, AlertOperator)
            assert "this data stays as it is" in refused.checked.because

    def test_the_safety_check_rejects_newer_data_too(self) -> None:
        start = StartEtcd(Launch(B, cluster.peer(B), "existing", "", ((B, cluster.peer(B)),)))
        words = "cannot confirm that the data is not from a newer etcd"
        assert words in stopped(OLD, "3.5.0", NEW, NEW).checks_against(start)
        assert words not in stopped(NEW, "3.5.0", NEW, NEW).checks_against(start)
        assert words not in stopped(OLD, "3.5.0").seeing(lifecycle_target="Terminated").checks_against(start)

    def test_a_terminating_member_starts_anyway(self) -> None:
        assert isinstance(stopped(OLD, "3.5.0").seeing(lifecycle_target="Terminated").action, StartEtcd)

    def test_one_step_forward_needs_a_snapshot(self) -> None:
        assert isinstance(stopped(NEW, "3.4.0", OLD, OLD).action, StartEtcd)
        assert stopped(NEW, "3.4.0", OLD, OLD).seeing(snapshots=()).action == Wait(Blocker.UPGRADE)

    def test_it_does_not_wait_for_another_stopped_member(self) -> None:
        """That member may be upgraded too, and wait for this one."""
        silent = Answers({**running(OLD, of=(A,)).of, MEMBERS[C]: SILENT})
        both = stopped(NEW, "3.4.0", OLD, OLD).seeing(answers=silent)
        assert isinstance(both.action, StartEtcd)
        assert both.seeing(snapshots=()).action == Wait(Blocker.UPGRADE)

    def test_without_a_quorum_it_starts_without_a_snapshot(self) -> None:
        no_quorum = stopped(NEW, "3.4.0").seeing(membership=TIMEOUT)
        assert isinstance(no_quorum.action, StartEtcd)
        assert isinstance(no_quorum.seeing(etcd_version=NEWER).action, AlertOperator)

    def test_a_cluster_of_one_is_upgraded_by_its_restart(self) -> None:
        alone = stopped(NEW, "3.4.0").seeing(membership=cluster.membership(cluster.voter(B), via=B), snapshots=())
        assert isinstance(alone.action, StartEtcd)

    def test_it_starts_if_the_data_has_no_readable_version(self) -> None:
        for unread in (TIMEOUT, NOT_ASKED):
            assert isinstance(stopped(OLD, "3.5.0", NEW, NEW).seeing(data_version=unread).action, StartEtcd)
        assert isinstance(stopped(OLD, "3.4.0", OLD, OLD).seeing(data_version=None).action, StartEtcd)
        assert isinstance(stopped(OLD, "what").action, StartEtcd)

    def test_data_of_the_first_seconds_has_no_version_yet(self) -> None:
        """etcd's leader first writes 3.0, which must not count as skipped versions."""
        assert isinstance(stopped(OLD, "3.0.0", OLD, OLD).action, StartEtcd)
        assert isinstance(stopped(OLD, "3.0.0", NEW, NEW).action, StartEtcd)
        assert isinstance(stopped(NEW, "3.0.0", OLD, OLD).action, StartEtcd)
        assert stopped(NEW, "3.0.0", OLD, OLD).seeing(snapshots=()).action == Wait(Blocker.UPGRADE)


def with_status(example: Example, **status: Any) -> Example:
    """Change these fields in every member's status."""
    said = {
        key: replace(each, **status)
        for key, each in example.observed.answers.of.items()
        if isinstance(each, MemberStatus)
    }
    return example.seeing(answers=Answers(said))


def with_flags(example: Example, extra: dict[str, str]) -> Example:
    return example.with_policy(etcd_extra=tuple(extra.items()))


def alert(example: Example) -> Reason | None:
    return example.action.reason if isinstance(example.action, AlertOperator) else None


class TestPatchLevels:
    @pytest.mark.parametrize("theirs", [NEW, NEWER, "3.6.2"])
    def test_an_unsafe_version_joins_no_cluster(self, theirs: str) -> None:
        refused = joining("3.6.2", theirs, theirs)
        assert alert(refused) is Reason.UNSAFE_VERSION
        assert "etcd 3.6.2" in refused.decided.because

    def test_an_unsafe_version_forms_no_cluster(self) -> None:
        assert alert(cluster.before_the_first_generation().seeing(etcd_version="3.6.2")) is Reason.UNSAFE_VERSION

    @pytest.mark.parametrize(
        ("ours", "theirs", "refused"),
        [
            ("3.6.11", "3.5.32", False),
            ("3.6.10", "3.5.32", True),
            ("3.6.11", "3.5.31", True),
            (NEXT, "3.6.11", False),
            (NEXT, "3.6.10", True),
            ("3.5.27", "3.5.27", False),
            ("3.6.10", "3.6.10", False),
        ],
    )
    def test_only_a_step_needs_the_minimum_patches(self, ours: str, theirs: str, refused: bool) -> None:
        expected = Reason.UPGRADE_PATH if refused else None
        assert alert(joining(ours, theirs, theirs)) is expected
        assert alert(stopped(ours, theirs, theirs, theirs)) is expected

    @pytest.mark.parametrize(("data", "last"), [("3.6.0", "3.6.2"), ("3.6.0", None), ("3.5.0", "3.6.2")])
    def test_the_version_that_wrote_the_data_restarts(self, data: str, last: str | None) -> None:
        example = stopped("3.6.2", data, "3.5.27", "3.5.27").seeing(last_run=last, snapshots=())
        assert isinstance(example.action, StartEtcd)
        assert not changes_version(example.observed)

    def test_a_change_to_a_bad_patch_is_refused_unless_the_quorum_may_need_the_member(self) -> None:
        example = stopped("3.6.2", "3.6.0", NEWER, NEWER).seeing(last_run=NEWER)
        assert alert(example) is Reason.UNSAFE_VERSION
        assert isinstance(example.seeing(membership=TIMEOUT).action, StartEtcd)

    def test_a_newer_patch_in_the_middle_of_an_upgrade_is_no_second_step(self) -> None:
        example = stopped(NEWER, "3.5.0", NEW, NEW).seeing(last_run="3.6.17", snapshots=())
        assert isinstance(example.action, StartEtcd)

    def test_an_initial_member_starts_on_the_snapshot_that_it_restored(self) -> None:
        example = stopped("3.6.8", "3.5.0", "3.6.8", "3.6.8")
        assert alert(example) is Reason.UPGRADE_PATH
        assert isinstance(
            example.seeing(disk=Disk(cluster.identity(B, Stage.STARTING), Data.PRESENT)).action, StartEtcd
        )


class TestAnUntestedLine:
    def test_it_forms_no_first_cluster(self) -> None:
        refused = cluster.before_the_first_generation().seeing(etcd_version=UNTESTED)
        assert alert(refused) is Reason.UPGRADE_PATH
        assert refused.action_as(AlertOperator).hint.startswith("upgrade the agent first")

    @for_each(
        a_join=joining(UNTESTED, NEXT, NEXT),
        a_join_that_skips_a_line=joining(UNTESTED, NEWER, NEWER),
        a_join_of_a_prerelease=joining("3.8.0-rc.1", NEXT, NEXT),
        the_line_after_it=joining("3.9.0", UNTESTED, UNTESTED),
        a_restart=stopped(UNTESTED, "3.7.0", NEXT, NEXT),
        a_restart_without_a_quorum=stopped(UNTESTED, "3.7.0").seeing(membership=TIMEOUT),
        a_restart_on_unread_data=stopped(UNTESTED, "3.7.0").seeing(data_version=TIMEOUT, last_run=NEXT),
    )
    def test_it_is_no_upgrade_target(self, example: Example) -> None:
        assert alert(example) is Reason.UPGRADE_PATH
        assert example.action_as(AlertOperator).hint.startswith("upgrade the agent first")

    @pytest.mark.parametrize("other", [UNTESTED, NEXT])
    def test_it_replaces_a_member_of_a_cluster_that_runs_it(self, other: str) -> None:
        assert isinstance(joining("3.8.1", UNTESTED, other).action, AddLearner)

    @for_each(
        the_data_has_it=stopped("3.8.1", "3.8.0").seeing(last_run=UNTESTED),
        it_ran_here=stopped(UNTESTED, "3.7.0", NEXT, NEXT).seeing(last_run=UNTESTED),
        another_member_runs_it=stopped(UNTESTED, "3.7.0", UNTESTED, NEXT).seeing(last_run=NEXT),
        no_version_is_known=stopped(UNTESTED, "3.8.0").seeing(data_version=TIMEOUT),
        it_has_restored_a_snapshot=stopped(UNTESTED, "3.7.0").seeing(
            disk=Disk(cluster.identity(B, Stage.STARTING), Data.PRESENT)
        ),
    )
    def test_a_member_restarts_with_it(self, example: Example) -> None:
        assert isinstance(example.action, StartEtcd)


class TestAStepForward:
    def test_a_refused_flag_stops_any_new_member(self) -> None:
        for theirs in (NEW, NEWER):
            example = with_flags(joining(NEWER, theirs, theirs), {"v2-deprecation": "not-yet"})
            assert alert(example) is Reason.UNFIT_FLAG

    def test_an_ignored_flag_stops_only_the_step_that_loses_it(self) -> None:
        extra = {"experimental-memory-mlock": "true"}
        assert alert(with_flags(joining(NEXT, NEWER, NEWER), extra)) is Reason.UNFIT_FLAG
        assert alert(with_flags(stopped(NEXT, "3.6.0", NEWER, NEWER), extra)) is Reason.UNFIT_FLAG
        assert isinstance(with_flags(joining(NEXT, NEXT, NEXT), extra).action, AddLearner)
        assert isinstance(with_flags(joining(NEXT, NEWER, NEWER), {"enable-v2": "true"}).action, AddLearner)

    def test_an_early_3_7_does_not_start_on_requests_of_3_5(self) -> None:
        example = stopped("3.7.3", "3.6.0", NEWER, NEWER).seeing(v2_requests=4)
        assert alert(example) is alert(example.seeing(membership=TIMEOUT)) is Reason.UPGRADE_PATH
        assert isinstance(example.seeing(v2_requests=0).action, StartEtcd)
        assert isinstance(example.seeing(etcd_version="3.7.4").action, StartEtcd)

    def test_an_early_3_7_starts_on_an_unread_log_only_if_the_quorum_may_need_it(self) -> None:
        example = stopped("3.7.3", "3.6.0", NEWER, NEWER).seeing(v2_requests=TIMEOUT)
        assert alert(example) is Reason.UPGRADE_PATH
        assert "raft log is unknown" in example.decided.because
        assert isinstance(example.seeing(membership=TIMEOUT).action, StartEtcd)
        assert isinstance(example.seeing(v2_requests=NOT_ASKED).action, StartEtcd)

    def test_an_early_3_7_joins_only_where_it_is_sent_a_snapshot(self) -> None:
        assert alert(with_status(joining("3.7.3", NEWER, NEWER), applied_index=40)) is Reason.UPGRADE_PATH
        assert isinstance(with_status(joining("3.7.4", NEWER, NEWER), applied_index=40).action, AddLearner)
        assert isinstance(joining("3.7.3", NEWER, NEWER).action, AddLearner)

    def test_it_does_not_begin_under_an_alarm(self) -> None:
        errors = ("memberID:1 alarm:NOSPACE ",)
        assert with_status(joining(NEWER, NEW, NEW), errors=errors).action == Wait(Blocker.UPGRADE)
        assert isinstance(with_status(joining(NEWER, NEW, NEWER), errors=errors).action, AddLearner)
        assert isinstance(with_status(stopped(NEWER, "3.5.0", NEW, NEW), errors=errors).action, StartEtcd)

    def test_an_instance_that_lost_its_disk_does_not_wait_for_its_own_entry(self) -> None:
        members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(D), via=A)
        assert joining(NEWER, NEW, NEWER).seeing(membership=members).rule == "join"

    @pytest.mark.parametrize("installed", [OLD, NEWER])
    @pytest.mark.parametrize("stage", [None, Stage.MEMBER, Stage.ADDING, Stage.JOINING])
    def test_an_entry_without_data_goes_although_another_voter_is_silent(
        self, installed: str, stage: Stage | None
    ) -> None:
        """The silent voter may have lost its data too. The identity file outlives data that a script has deleted."""
        members = cluster.membership(*map(cluster.voter, (A, B, C, D, E)))
        answers = Answers({**running(NEW, NEW, NEW, of=(A, B, C)).of, MEMBERS[D]: SILENT, MEMBERS[E]: SILENT})
        disk = Disk(None if stage is None else cluster.identity(D, stage), Data.EMPTY)

        example = joining(installed, NEW, NEW).seeing(membership=members, answers=answers, disk=disk)

        assert example.action == RemoveMember(MEMBERS[D], is_dead=True)


class TestADowngrade:
    def test_the_older_version_joins_once_every_voter_has_converted_its_data(self) -> None:
        example = joining(NEW, NEWER, NEWER)
        assert alert(with_status(example, storage_version="3.6.0")) is Reason.DOWNGRADE
        assert with_status(example, storage_version="3.6.0", downgrade_to="3.5.0").action == Wait(Blocker.UPGRADE)
        assert isinstance(with_status(example, storage_version="3.5.0", downgrade_to="3.5.0").action, AddLearner)

    def test_the_storage_version_of_a_new_3_7_cluster_is_no_downgrade(self) -> None:
        """etcd reports 3.5.0 until it has determined the cluster's version."""
        assert alert(with_status(joining(NEW, NEXT, NEXT), storage_version="3.5.0")) is Reason.DOWNGRADE
        assert isinstance(with_status(joining(NEXT, NEXT, NEXT), storage_version="3.5.0").action, AddLearner)

    def test_it_is_cancelled_between_adding_the_member_and_starting_it(self) -> None:
        added = cluster.an_added_learner().seeing(etcd_version=NEW, data_version=None, answers=running(NEWER, NEWER))
        assert with_status(added, downgrade_to="3.5.0", storage_version="3.5.0").action == EndDowngrade()
        assert isinstance(with_status(added, storage_version="3.5.0").action, StartEtcd)
        assert joining(NEW, NEW, NEW).checks_against(EndDowngrade()) == (
            "cannot confirm that this member is unstarted",
        )

    def test_the_leaders_agent_takes_a_snapshot_once_no_member_could_restore_the_newest(self) -> None:
        newer = cluster.manifest(etcd_version=NEWER)
        done = cluster.a_healthy_three().seeing(snapshots=(FRESH,), manifest=newer)
        assert done.rule == "take-snapshot"
        assert done.seeing(answers=running(NEW, NEW, NEWER, of=(A, B, C))).rule != "take-snapshot"
        assert done.seeing(manifest=cluster.manifest()).rule != "take-snapshot"

    def test_snapshots_are_listed_until_the_newest_can_be_restored(self) -> None:
        for version, listed in ((NEWER, True), (NEW, False)):
            known = {"snapshots": (FRESH,), "snapshots_read_at": cluster.NOW, "asked_at": {}}
            example = cluster.a_healthy_three().remembering(manifest=cluster.manifest(etcd_version=version), **known)
            assert (Reads.SNAPSHOTS in facts_to_read(example.observed, example.memory, example.policy)) is listed

    def test_a_failed_join_cancels_a_downgrade_that_3_5_does_not_report(self) -> None:
        failed = cluster.an_added_learner().remembering(quick_exits=1)
        assert failed.action == EndDowngrade()
        tried = replace(
            failed, memory=remember_result(failed.memory, failed.decided, Result(Outcome.REFUSED), cluster.NOW)
        )
        assert isinstance(tried.action, StartEtcd)
        started = remember_result(tried.memory, tried.decided, Result(Outcome.DONE), cluster.NOW)
        assert replace(tried, memory=memory_with(started, running_since=None)).action == EndDowngrade()

    @pytest.mark.parametrize("status", [{"downgrade_to": "3.5.0"}, {"storage_version": "3.5.0"}])
    def test_it_makes_the_next_minor_version_two_steps_away(self, status: dict[str, str]) -> None:
        assert alert(with_status(joining(NEXT, NEWER, NEWER), **status)) is Reason.UPGRADE_PATH

    def test_it_does_not_go_to_a_patch_that_could_not_be_upgraded_again(self) -> None:
        assert alert(with_status(joining("3.5.27", NEWER, NEWER), storage_version="3.5.0")) is Reason.UPGRADE_PATH

    def test_the_first_older_member_rejoins(self) -> None:
        assert (
            with_status(cluster.a_broken_member(), version=NEWER, storage_version="3.5.0").rule == "remove-own-broken"
        )


class TestV2Data:
    first_start = stopped("3.6.18", "3.5.0", "3.5.37", "3.5.37")

    def test_the_files_are_read_only_before_the_first_start_of_3_6(self) -> None:
        assert meets_v2_data(self.first_start.observed)
        assert not meets_v2_data(self.first_start.seeing(last_run="3.6.18").observed)
        new_learner = Disk(cluster.identity(B, Stage.JOINING), Data.PRESENT)
        assert not meets_v2_data(self.first_start.seeing(disk=new_learner).observed)
        assert not meets_v2_data(stopped("3.6.18", "3.6.0").seeing(last_run="3.6.11").observed)

    @pytest.mark.parametrize("found", [V2Data(keys=True), V2Data(requests=1)])
    def test_3_6_is_not_started_on_it_even_without_a_quorum(self, found: V2Data) -> None:
        for example in (self.first_start, self.first_start.seeing(membership=TIMEOUT)):
            assert "#v2-data" in example.seeing(v2_data=found).action_as(AlertOperator).hint

    def test_it_starts_if_there_is_none_or_etcd_is_told_to_ignore_the_keys(self) -> None:
        assert isinstance(self.first_start.seeing(v2_data=V2Data()).action, StartEtcd)
        ignoring = self.first_start.with_policy(etcd_extra=(("v2-deprecation", "write-only-skip-check"),))
        assert isinstance(ignoring.seeing(v2_data=V2Data(keys=True)).action, StartEtcd)
        assert isinstance(ignoring.seeing(v2_data=V2Data(requests=1)).action, AlertOperator)


def test_a_new_learner_that_crashed_does_not_wait_for_another_snapshot() -> None:
    """It passed the checks when it joined. A wait would hide its crashes, and block the learner slot."""
    stale = stopped("3.6.18", "3.5.0", "3.5.37", "3.5.37").seeing(snapshots=())
    assert stale.action == Wait(Blocker.UPGRADE)
    assert isinstance(stale.seeing(disk=Disk(cluster.identity(B, Stage.JOINING), Data.PRESENT)).action, StartEtcd)
