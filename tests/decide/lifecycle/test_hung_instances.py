"""A launching instance lets its group terminate hung instances: when, when not, and what it says meanwhile."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.lifecycle.hung_instances.launching_hook import NoDecision
from agent.decide.lifecycle.hung_instances.rule import let_group_replace
from agent.decide.lifecycle.hung_instances.with_quorum import terminating_members
from agent.decide.lifecycle.hung_instances.without_quorum import end_deadlock_without_quorum
from agent.decide.situation import Situation
from agent.model.aws.fleet import InstanceState
from agent.model.aws.hazards import Refresh, StatusCheck
from agent.model.bucket.generation import InitialSlot, LeaderView
from agent.model.bucket.revival import Boot
from agent.model.decision.actions import (
    AbandonLaunch,
    AddLearner,
    AlertOperator,
    AskToBeReplaced,
    BeginTask,
    LetGroupReplace,
    Outcome,
    StampIdentity,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchSource
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, SourceSize, StartFailure, StartFailureKind
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory.hung import HungMemory
from agent.model.memory.roll_call import roll_call
from agent.model.settings.shared_settings import ServingMember, SharedSettings
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.decisions import orders
from tests.kit.examples.hung_instances import (
    GRACE,
    SINCE,
    all_hang,
    listing,
    one_hangs,
    reporting,
    settings,
    two_hang,
    two_woke_in_their_hooks,
)
from tests.kit.examples.kept_volumes import ENDED, VOLUMES, after, first_use, ledger, parked_report, with_two_parked
from tests.kit.examples.log_archive import SERIES, ending_with, header, replay_of
from tests.kit.examples.recovery import excluded
from tests.kit.examples.revivals import revival
from tests.kit.examples.successors import FIT

RULE = "let-group-replace"
INTERVAL = timedelta(minutes=5)  # between snapshots; most examples have no chunk
BOTH = LetGroupReplace((B, C), GRACE, INTERVAL)
BY_ARCHIVE = LetGroupReplace((B, C), GRACE, archive_interval=timedelta(seconds=1))
HOUR = timedelta(hours=1)
DENIED = Unknown(UnknownReason.DENIED, "add SeeHazards")
HOLD = Hold("alice", "a look", NOW)
READYZ = StatusCheck("asc-1", "http", 9379, "/readyz", instances=(A,))

TWO = two_hang()
ARCHIVED = TWO.seeing(log_archive=ending_with(header(instance=A)))
KEPT = TWO.seeing(
    volumes=ledger(), reports=cluster.fresh(cluster.data_report(A, B, C, volume=VOLUMES[A]), cluster.empty_report(D))
)
KEPT = KEPT.with_policy(hung_grace=None)
VERIFIED = all_hang().seeing(disk=Disk(None, Data.ABSENT, seeds=frozenset({cluster.manifest().sha256})))
WOKEN = reporting(listing(TWO, A, healthy=False).seeing(disk=VERIFIED.observed.disk))
NO_HOOK = settings(has_terminating_hook=False)


def of_nine_mib(used_bytes: int | None, *, was_full: bool = False) -> Example:
    """All hang, and the verified snapshot's file is larger than the quota of 2 MiB."""
    source = cluster.manifest(size_bytes=9 << 20)
    sizes = () if used_bytes is None else (SourceSize(source.sha256, used_bytes, was_full),)
    example = VERIFIED.seeing(manifest=source, disk=replace(VERIFIED.observed.disk, source_sizes=sizes))
    return example.seeing(installation=replace(FIT, quota_bytes=2 << 20)).with_policy(quota_bytes=2 << 20)


def with_reports(*others: object, age_seconds: float = 1.0) -> Example:
    return TWO.seeing(reports=(*TWO.observed.reports, *cluster.fresh(*others, age_seconds=age_seconds)))


def is_prevented(example: Example, action: LetGroupReplace = BOTH) -> bool:
    """Return whether the rule does not choose the action, and the safety checks would reject it."""
    action = replace(action, grace=example.policy.hung_grace)
    return not isinstance(reporting(example).decided.action, LetGroupReplace) and bool(example.checks_against(action))


class TestAfterTheGrace:
    @cluster.for_each(
        a_member_survives=TWO,
        a_check_asks_only_for_the_agent=TWO.seeing(aws_settings=settings(checks=(replace(READYZ, path="/livez"),))),
        the_survivor_is_in_no_group=listing(TWO, A, group=None, lifecycle=None, healthy=None),
        an_empty_instance_is_unhealthy_too=listing(with_reports(cluster.empty_report(E)), E, healthy=False),
        another_silent_instance_is_terminating=listing(TWO, E, lifecycle="Terminating:Wait"),
        another_is_shutting_down=listing(TWO, E, state=InstanceState.SHUTTING_DOWN),
        another_is_excluded=listing(TWO, E).seeing(exclusions=(excluded(E),)),
        they_reported_before_the_grace=with_reports(cluster.data_report(B, A, C), age_seconds=400),
    )
    def test_the_hook_is_completed(self, example: Example) -> None:
        assert reporting(example).action == BOTH

    def test_kept_volumes_need_no_setting_and_no_other_source(self) -> None:
        assert KEPT.action == LetGroupReplace((B, C), None, INTERVAL)
        alone = all_hang().seeing(volumes=ledger(), snapshots=(), manifest=None).with_policy(hung_grace=None)
        assert alone.action == LetGroupReplace((A, B, C), None, INTERVAL)

    def test_a_snapshot_that_is_the_only_source_is_verified_first(self) -> None:
        assert all_hang().action == BeginTask(FetchSource(cluster.manifest()))
        assert all_hang().checks_against(LetGroupReplace((A, B, C), GRACE, INTERVAL))
        assert VERIFIED.action == LetGroupReplace((A, B, C), GRACE, INTERVAL)

    @cluster.for_each(
        before_the_alert=all_hang().with_policy(hung_grace=None),
        before_the_alert_on_a_danger=all_hang().seeing(aws_settings=settings(checks=(READYZ,))),
        before_the_countdown=all_hang().remembering(unhealthy_since={}),
    )
    def test_no_termination_is_advised_or_announced_on_an_unverified_snapshot(self, example: Example) -> None:
        assert example.action == BeginTask(FetchSource(cluster.manifest()))
        assert "writes that the bucket lacks are lost" in str(example.seeing(disk=VERIFIED.observed.disk).checked)

    def test_a_refresh_is_harmless_without_a_survivor(self) -> None:
        assert VERIFIED.seeing(aws_settings=settings(refreshes=(Refresh("r"),))).action_as(LetGroupReplace)

    def test_the_survivors_last_chunks_are_no_sign_of_life(self) -> None:
        assert reporting(ARCHIVED).action == BY_ARCHIVE

    def test_a_replayed_snapshot_is_no_sign_of_life(self) -> None:
        replayed = replay_of(header())
        example = ARCHIVED.seeing(manifest=replayed, snapshots=(cluster.a_snapshot(replayed.name),))
        assert example.action == BY_ARCHIVE

    def test_it_is_not_repeated_at_once(self) -> None:
        assert after(TWO, BOTH).action == Wait(Blocker.QUORUM)


class TestCountdown:
    def test_it_says_when_and_what_may_be_lost(self) -> None:
        early = {"unhealthy_since": {B: SINCE, C: NOW - timedelta(seconds=100)}}
        waiting = TWO.remembering(**early)
        assert waiting.action == Wait(Blocker.HUNG_INSTANCES)
        assert waiting.checked.because.startswith(f"in 200 s {D} lets its group terminate {B} and {C}")
        assert f"writes that neither {A} nor the bucket has are lost" in waiting.checked.because
        assert is_prevented(waiting)
        assert "writes that the bucket lacks are lost" in VERIFIED.remembering(**early).checked.because
        assert "kept volumes" in KEPT.remembering(**early).checked.because
        assert is_prevented(KEPT.remembering(**early))

    @cluster.for_each(
        a_report=with_reports(cluster.data_report(B, A, C), age_seconds=120),
        a_chunk=TWO.seeing(log_archive=ending_with(header())),
        a_damaged_chunk=TWO.seeing(log_archive=replace(ending_with(header()), header=None)),
        a_snapshot=ARCHIVED.seeing(snapshots=(cluster.a_snapshot(age_seconds=120),)),
    )
    def test_a_sign_of_life_restarts_it(self, example: Example) -> None:
        assert reporting(example).checked.because.startswith("in 180 s")

    def test_it_goes_on_between_two_listings_but_ends_only_with_one(self) -> None:
        between = TWO.seeing(fleet=NOT_ASKED, aws_settings=NOT_ASKED).remembering(aws_settings=settings())
        assert between.checked.because.startswith("in 0 s")
        assert is_prevented(between)

    def test_the_memory_counts_from_the_first_listing_until_a_leader_is_seen(self) -> None:
        first = HungMemory().after(TWO.observed)
        assert first == HungMemory({B: NOW, C: NOW}, settings())
        later = replace(TWO.observed, now=NOW + GRACE, aws_settings=NOT_ASKED)
        assert first.after(later) == first.after(replace(later, fleet=TIMEOUT)) == first
        assert first.after(listing(TWO, B, healthy=True).observed).unhealthy_since == {C: NOW}
        assert (
            first.after(replace(later, leader_seen=True))
            == first.after(one_hangs().observed)
            == HungMemory({}, settings())
        )

    @cluster.for_each(in_the_bucket=TWO.seeing(hold=HOLD), as_a_tag=listing(TWO, B, hold=HOLD))
    def test_it_begins_anew_after_a_hold(self, example: Example) -> None:
        released = TWO.remembering(unhealthy_since=example.after_round().memory.hung.unhealthy_since).after_round()
        assert reporting(released).checked.because.startswith("in 300 s")


class TestRareBackups:
    """The grace is over, but B and C may serve where D cannot reach them. The last snapshot is 15 minutes old."""

    interval = timedelta(minutes=30)
    no_archive = TWO.with_policy(archive_interval=timedelta(0), snapshot_interval=interval)
    action = LetGroupReplace((B, C), GRACE, interval)

    def test_without_the_archive_the_next_snapshot_must_be_overdue(self) -> None:
        assert self.no_archive.checked.because.startswith("in 1350 s")
        assert is_prevented(self.no_archive, self.action)
        assert is_prevented(self.no_archive.seeing(snapshots=TIMEOUT), self.action)
        assert self.no_archive.seeing(snapshots=(cluster.a_snapshot(age_seconds=2250),)).action == self.action

    def test_an_archive_that_is_on_but_has_no_chunk_counts_as_off(self) -> None:
        denied = self.no_archive.with_policy(archive_interval=timedelta(seconds=1)).seeing(log_archive=None)
        assert denied.checked.because.startswith("in 1350 s")

    def test_a_large_database_gets_more_time(self) -> None:
        large = cluster.manifest(size_bytes=8 * 10**9)
        assert self.no_archive.seeing(manifest=large).checked.because.startswith("in 2340 s")

    def test_with_the_archive_another_voter_must_have_had_time_to_ship(self) -> None:
        example = ARCHIVED.with_policy(archive_interval=GRACE)
        assert example.checked.because.startswith("in 790 s")

    def test_a_wait_of_hours_is_an_alert_with_the_command(self) -> None:
        alert = self.no_archive.with_policy(snapshot_interval=timedelta(days=1)).action_as(AlertOperator)
        assert f"`aws ec2 terminate-instances --instance-ids {B} {C} --skip-os-shutdown`" in alert.hint


class TestStoppedArchive:
    """The grace is over. The last chunk is 20 minutes old, and a snapshot was stored 14 minutes after it."""

    name = cluster.snapshot_name(minutes_ago=6)
    last = header(800, at=NOW - timedelta(minutes=20))
    stopped = TWO.seeing(
        log_archive=ending_with(last), snapshots=(cluster.a_snapshot(name),), manifest=cluster.manifest(name)
    )
    rescue = cluster.rescue_of(cluster.data_report(A, B, C))

    def test_a_snapshot_beyond_the_last_chunk_must_be_overdue(self) -> None:
        assert reporting(self.stopped).checked.because.startswith("in 390 s")
        assert is_prevented(self.stopped, BY_ARCHIVE)
        assert is_prevented(self.stopped.with_policy(snapshot_interval=HOUR), replace(BOTH, snapshot_interval=HOUR))
        assert reporting(self.stopped.with_policy(snapshot_interval=timedelta(minutes=2))).action_as(LetGroupReplace)

    @cluster.for_each(
        its_manifest_is_unknown=stopped.seeing(manifest=TIMEOUT),
        the_chunk_is_damaged=stopped.seeing(log_archive=replace(ending_with(last), header=None)),
        a_rollback_undid_the_chunk=stopped.seeing(log_archive=ending_with(header(at=last.at))),
        a_rescue_came_after_it=stopped.seeing(
            manifest=rescue, snapshots=(cluster.a_snapshot(name), cluster.a_snapshot(rescue.name, age_seconds=360))
        ),
    )
    def test_so_must_one_that_the_archive_is_not_known_to_have(self, example: Example) -> None:
        assert reporting(example).action == Wait(Blocker.HUNG_INSTANCES)

    @cluster.for_each(
        the_cluster_was_idle=stopped.seeing(log_archive=ending_with(header(850, at=last.at))),
        the_next_was_not_due=stopped.seeing(log_archive=ending_with(header(800, at=NOW - timedelta(seconds=370)))),
        only_a_rescue_came_after_it=stopped.seeing(manifest=rescue, snapshots=(cluster.a_snapshot(rescue.name),)),
    )
    def test_other_snapshots_after_the_last_chunk_show_no_stop(self, example: Example) -> None:
        assert reporting(example).action == BY_ARCHIVE


class TestGuards:
    def test_the_lapsed_tag_of_an_adoption_is_no_hold(self) -> None:
        assert listing(TWO, B, hold=Hold("a tag", "adopt")).action == BOTH

    @cluster.for_each(
        by_default=TWO.with_policy(hung_grace=None),
        switched_off_with_kept_volumes=KEPT.with_policy(hung_grace=timedelta(0)),
        one_volume_is_not_kept=KEPT.seeing(volumes=(first_use(A), first_use(B))),
        one_volume_is_retired=KEPT.seeing(volumes=ledger(first_use(C, retired="by a test"))),
        a_load_balancer_checks_health=TWO.seeing(aws_settings=settings(health_checks=frozenset({"EC2", "ELB"}))),
        an_application_check_needs_a_quorum=TWO.seeing(aws_settings=settings(checks=(READYZ,))),
        no_hook_protects_an_unhealthy_survivor=WOKEN.seeing(aws_settings=NO_HOOK),
        it_waits_in_the_hook_of_other_software=listing(WOKEN, A, lifecycle="Terminating:Wait").seeing(
            aws_settings=NO_HOOK
        ),
        its_hook_is_unknown=WOKEN.seeing(aws_settings=settings(has_terminating_hook=DENIED)),
        its_hook_is_over=listing(WOKEN, A, lifecycle="Terminating:Proceed"),
        it_has_the_only_other_data=WOKEN.seeing(snapshots=(), manifest=None),
        the_default_grace_spares_its_plain_disk=listing(KEPT, A, healthy=False).seeing(
            reports=TWO.observed.reports, volumes=ledger()[1:]
        ),
        the_survivors_health_is_unknown=listing(TWO, A, healthy=None),
        a_refresh_runs=TWO.seeing(aws_settings=settings(refreshes=(Refresh("r"),))),
        the_role_may_not_see_refreshes=TWO.seeing(aws_settings=settings(refreshes=DENIED)),
        a_hung_instance_has_a_hold_tag=listing(TWO, B, hold=HOLD),
        the_group_would_scale_in=TWO.seeing(
            fleet=replace(TWO.observed.fleet, groups=(replace(TWO.observed.fleet.groups[0], desired_capacity=1),))
        ),
    )
    def test_the_alert_names_the_deadlock_and_the_command(self, example: Example) -> None:
        alert = example.action_as(AlertOperator)
        assert alert.reason is Reason.HUNG_INSTANCES
        assert f"`aws ec2 terminate-instances --instance-ids {B} {C} --skip-os-shutdown`" in alert.hint
        loss = "" if {first_use(B), first_use(C)} <= set(example.observed.volumes) else ", with loss"
        assert orders(example) == [f"repair {B} {C}", f"or terminate {B} {C}{loss}"]
        assert example.checked.because.startswith("deadlock: ")
        assert is_prevented(example)

    def test_a_log_archive_without_a_snapshot_leaves_the_decision_to_the_operator(self) -> None:
        series = replace(SERIES, first_index=1, cluster_id=all_hang().observed.head.initial_cluster_id)
        example = all_hang().seeing(snapshots=(), manifest=None, log_archive=ending_with(header(series=series)))
        assert "terminate-instances" in example.action_as(AlertOperator).hint
        assert "the log archive alone is not verified" in example.checked.because

    @cluster.for_each(
        there_is_no_snapshot=all_hang().seeing(snapshots=(), manifest=None),
        it_is_from_a_newer_etcd=VERIFIED.seeing(manifest=cluster.manifest(etcd_version="3.6.1")),
    )
    def test_without_a_source_no_termination_is_advised(self, example: Example) -> None:
        assert "terminate-instances" not in example.action_as(AlertOperator).hint
        assert is_prevented(example, LetGroupReplace((A, B, C), GRACE, INTERVAL))

    @pytest.mark.parametrize(
        ("example", "remedy"),
        [
            (VERIFIED.seeing(installation=replace(FIT, problem="install etcdutl")), "install etcdutl"),
            (VERIFIED.seeing(installation=replace(FIT, free_bytes=1 << 20)), "enlarge the volume"),
            (of_nine_mib(used_bytes=2 << 20), "raise etcd.quota_backend_bytes"),
            (of_nine_mib(used_bytes=None), "raise etcd.quota_backend_bytes"),
            (VERIFIED.seeing(manifest=cluster.manifest(etcd_version="3.3.27")), "install etcd 3.4 first"),
        ],
        ids=["tool", "space", "quota", "not measured", "version"],
    )
    def test_no_disk_is_given_up_for_a_snapshot_that_cannot_start_here(self, example: Example, remedy: str) -> None:
        hint = example.action_as(AlertOperator).hint
        assert remedy in hint
        assert "terminate-instances" not in hint
        assert is_prevented(example, LetGroupReplace((A, B, C), GRACE, INTERVAL))

    def test_free_pages_do_not_count_against_the_quota(self) -> None:
        assert isinstance(reporting(of_nine_mib(used_bytes=1 << 20)).action, LetGroupReplace)

    def test_a_cluster_that_was_full_already_is_recovered_too(self) -> None:
        example = reporting(of_nine_mib(used_bytes=2 << 20, was_full=True))
        assert not is_prevented(example, LetGroupReplace((A, B, C), GRACE, INTERVAL))
        assert isinstance(example.action, LetGroupReplace)

    @cluster.for_each(
        the_settings=TWO.seeing(aws_settings=TIMEOUT),
        the_refreshes=TWO.seeing(aws_settings=settings(refreshes=TIMEOUT)),
        the_checks=TWO.seeing(aws_settings=settings(checks=TIMEOUT)),
        the_log_archive=TWO.seeing(log_archive=TIMEOUT),
        the_snapshots=TWO.seeing(snapshots=TIMEOUT),
        the_manifest=VERIFIED.seeing(manifest=TIMEOUT),
        the_etcd_version=VERIFIED.seeing(etcd_version=TIMEOUT),
    )
    def test_it_waits_for_an_unknown_fact(self, example: Example) -> None:
        assert (reporting(example).rule, reporting(example).action) == (RULE, Wait(Blocker.UNKNOWN_FACT))

    @pytest.mark.parametrize("fact", ["fleet", "head", "reports", "volumes", "hold", "aws_settings"])
    def test_a_failed_read_permits_nothing(self, fact: str) -> None:
        assert is_prevented(TWO.seeing(**{fact: TIMEOUT}))

    @cluster.for_each(
        on_hold=TWO.seeing(hold=HOLD),
        the_groups_were_read_earlier=TWO.remembering(groups_read_at=SINCE),
        the_hook_does_not_wait=listing(TWO, D, lifecycle="InService"),
        a_silent_instance_is_healthy=listing(TWO, C, healthy=True),
        its_health_is_unknown=listing(TWO, C, healthy=None),
        a_third_is_silent=listing(TWO, E),
        one_of_them_reports=with_reports(cluster.data_report(B, A, C)),
        another_sees_a_leader=listing(with_reports(cluster.empty_report(E, sight=LeaderView.LEADER)), E),
        another_may_still_start=TWO.seeing(
            reports=cluster.fresh(cluster.data_report(A, B, C), cluster.empty_report(D, seat=InitialSlot.OPEN))
        ),
    )
    def test_something_else_blocks_the_recovery(self, example: Example) -> None:
        assert is_prevented(example)

    def test_survivors_that_could_elect_a_leader_are_no_deadlock(self) -> None:
        assert is_prevented(
            listing(with_reports(cluster.data_report(B, A, C)), B, healthy=True), LetGroupReplace((C,), GRACE, INTERVAL)
        )

    @cluster.for_each(
        in_standby=listing(TWO, C, lifecycle="Standby"),
        this_instance_is_in_service=listing(TWO, D, lifecycle="InService"),
        retained=listing(TWO, C, lifecycle="Terminating:Retained"),
        in_other_groups=listing(listing(TWO, B, group="other"), C, group="other"),
        an_agent_has_a_quorum=TWO.seeing(serving=(ServingMember(B, SharedSettings(("off",), 2379, "prod", "")),)),
    )
    def test_this_launch_would_not_help(self, example: Example) -> None:
        assert reporting(example).rule != RULE


class TestEmptyInstancesInTheWay:
    """B and C are terminated. D has B's volume. E has asked for its replacement, which would take C's."""

    reports = cluster.data_report(A, B, C, volume=VOLUMES[A]), parked_report(B, D), cluster.empty_report(E)
    parked = with_two_parked(*reports).seeing(fleet=TWO.observed.fleet, aws_settings=settings(), hold=None)
    parked = parked.seeing(volumes=(*parked.observed.volumes[:2], first_use(C))).remembering(groups_read_at=NOW)
    parked = reporting(listing(listing(listing(parked, B, state=ENDED), C, state=ENDED), E, healthy=False))

    @pytest.mark.parametrize("grace", [None, timedelta(0)])
    def test_the_hook_is_completed_without_a_grace(self, grace: timedelta | None) -> None:
        assert self.parked.with_policy(hung_grace=grace).action == LetGroupReplace((), grace, INTERVAL)

    def test_the_list_of_a_parked_member_elects_no_leader(self) -> None:
        of_a, of_d, of_e = self.parked.observed.reports
        outdated = replace(of_d, report=replace(of_d.report, members=(cluster.entry(A),)))
        example = self.parked.seeing(reports=(of_a, outdated, of_e))
        assert not example.checks_against(LetGroupReplace((), None, INTERVAL))

    def test_a_roll_call_does_not_shorten_the_wait(self) -> None:
        observed = self.parked.observed
        said = {"sight": LeaderView.LEADERLESS, "roll_call": roll_call(observed.fleet, observed.reports)}
        filed = tuple(replace(each, report=replace(each.report, **said)) for each in observed.reports)
        assert said["roll_call"]
        assert self.parked.seeing(reports=filed).remembering(report_failed=True).decided.rule != RULE

    def test_the_guards_apply(self) -> None:
        unhealthy, action = listing(self.parked, A, healthy=False), LetGroupReplace((), None, INTERVAL)
        assert is_prevented(unhealthy.seeing(aws_settings=NO_HOOK), action)
        assert is_prevented(unhealthy.with_policy(hung_grace=timedelta(0)), action)
        assert is_prevented(self.parked.seeing(aws_settings=TIMEOUT), action)

    def test_a_replacement_with_an_empty_volume_is_replaced_itself(self) -> None:
        # B hangs. C has ended since D's boot, and has left its volume in D's zone.
        left_behind = first_use(C, zone=cluster.me(D).zone)
        example = listing(listing(two_hang(), C, state=ENDED), B, zone="another").seeing(volumes=(left_behind,))
        example = example.seeing(disk=replace(example.observed.disk, volume=VOLUMES[D]))
        example = reporting(example.with_policy(replace_unhealthy=True))
        assert example.decided.rule == RULE
        assert example.remembering(seen_live=frozenset({C})).decided.rule == "make-way-for-volume"


def situation_of(example: Example) -> Situation:
    return Situation(*example.values, example.observed.disk, example.observed.process)


def step_of(example: Example) -> NoDecision | tuple[type, str]:
    """Return why the deadlock gets no decision, or else the type of its action and the reason."""
    outcome = end_deadlock_without_quorum(situation_of(example))
    return outcome if isinstance(outcome, NoDecision) else (type(outcome.action), outcome.because)


class TestEachCaseWithoutAQuorum:
    """The cases in their order. Where it can, an example meets a later case too, which must not decide."""

    refresh = settings(refreshes=(Refresh("r"),))
    no_grace = all_hang().with_policy(hung_grace=None)
    daily = TWO.with_policy(archive_interval=timedelta(0), snapshot_interval=timedelta(days=1))
    rebooted = TWO.seeing(
        revivals=(revival(B, Boot.REBOOT, age_seconds=300),), snapshots=(cluster.a_snapshot(age_seconds=3000),)
    )
    empty_in_the_way = TestEmptyInstancesInTheWay.parked
    serving = (ServingMember(B, SharedSettings(("off",), 2379, "prod", "")),)

    def test_a_hold_stops_the_rule(self) -> None:
        assert let_group_replace(situation_of(self.no_grace.seeing(hold=HOLD))) is None

    @pytest.mark.parametrize(
        ("example", "why"),
        [
            (no_grace.seeing(serving=serving), NoDecision.CUT_OFF),
            (empty_in_the_way.seeing(serving=serving), NoDecision.CUT_OFF),
            (empty_in_the_way.seeing(aws_settings=refresh), NoDecision.DATA_AT_RISK),
            (empty_in_the_way.seeing(aws_settings=TIMEOUT), NoDecision.FACTS_UNREAD),
            (empty_in_the_way.remembering(groups_read_at=SINCE), NoDecision.FACTS_UNREAD),
            (rebooted.with_policy(hung_grace=None), NoDecision.BOOTING),
            (after(TWO, BOTH), NoDecision.JUST_TRIED),
        ],
    )
    def test_the_later_rules_decide(self, example: Example, why: NoDecision) -> None:
        assert step_of(example) is why

    cases = {  # noqa: RUF012
        "no instance hangs": (empty_in_the_way.with_policy(hung_grace=timedelta(0)), LetGroupReplace, "in its way"),
        "no source": (no_grace.seeing(snapshots=(), manifest=None), AlertOperator, "nothing else to recover from"),
        "the source is unknown": (no_grace.seeing(manifest=TIMEOUT), Wait, ""),
        "only a snapshot": (no_grace, BeginTask, ""),
        "a snapshot that cannot start": (
            of_nine_mib(2 << 20).with_policy(hung_grace=None),
            AlertOperator,
            "the snapshot cannot be restored",
        ),
        "no grace": (daily.with_policy(hung_grace=None).seeing(aws_settings=refresh), AlertOperator, "grace is off"),
        "the group may take more": (daily.seeing(aws_settings=refresh, log_archive=TIMEOUT), AlertOperator, "refresh"),
        "the group is unknown": (daily.seeing(aws_settings=TIMEOUT), Wait, "hooks and refreshes are"),
        "the backups are unknown": (daily.seeing(log_archive=TIMEOUT), Wait, "still write to the bucket is"),
        "the backups are too rare": (daily.remembering(unhealthy_since={}), AlertOperator, "they may still serve"),
        "the grace runs": (TWO.remembering(unhealthy_since={}), Wait, "in 300 s"),
        "no backup is overdue": (TestRareBackups.no_archive, Wait, "in 1350 s"),
        "an instance boots": (rebooted, Wait, "in 60 s"),
        "an instance may boot": (rebooted.seeing(revivals=TIMEOUT), Wait, "in 220 s"),
        "the facts are old": (TWO.remembering(groups_read_at=SINCE), Wait, "in 0 s"),
        "a boot has had its time": (
            rebooted.remembering(unhealthy_since=dict.fromkeys((B, C), NOW - GRACE - timedelta(seconds=280))),
            LetGroupReplace,
            "the grace is over",
        ),
        "nothing is left to wait for": (TWO, LetGroupReplace, "the grace is over"),
    }

    @pytest.mark.parametrize(("example", "action", "words"), cases.values(), ids=cases)
    def test_the_first_case_decides(self, example: Example, action: type, words: str) -> None:
        chosen, because = step_of(example)
        assert chosen is action
        assert words in because


class TestWithAQuorum:
    def test_a_silent_voter_that_keeps_its_replacement_out_needs_no_grace(self) -> None:
        assert one_hangs().action == LetGroupReplace((C,), None, INTERVAL)

    @cluster.for_each(
        it_answers=one_hangs().seeing(answers=cluster.answers(A, B, C)),
        a_second_voter_is_silent=one_hangs().seeing(answers=cluster.answers(A, silent=(B, C))),
        a_working_voter_is_unhealthy_too=listing(one_hangs(), B, healthy=False),
        a_refresh_runs=one_hangs().seeing(aws_settings=settings(refreshes=(Refresh("r"),))),
        the_settings_are_unknown=one_hangs().seeing(aws_settings=TIMEOUT),
        on_hold=one_hangs().seeing(hold=HOLD),
    )
    def test_the_hook_waits(self, example: Example) -> None:
        assert is_prevented(example, LetGroupReplace((C,), None, INTERVAL))

    def test_an_unhealthy_instance_without_a_voter_keeps_no_instance_out(self) -> None:
        assert listing(listing(one_hangs(), C, healthy=True), E, healthy=False).rule == "join"

    def test_the_quorum_must_be_this_clusters(self) -> None:
        assert (
            one_hangs().remembering(formed=replace(cluster.formed(A, B, C), cluster_id=cluster.OTHER_CLUSTER)).rule
            != RULE
        )


class TestWokenMembers:
    """The group still lists them as unhealthy."""

    quorum = two_woke_in_their_hooks()
    third = LetGroupReplace((C,), None, INTERVAL)

    @cluster.for_each(
        in_their_hooks=quorum,
        before_its_hook=listing(quorum, B, lifecycle="Terminating"),
        during_a_refresh=quorum.seeing(aws_settings=settings(refreshes=(Refresh("r"),))),
    )
    def test_a_terminating_quorum_does_not_keep_the_third(self, example: Example) -> None:
        assert example.action == self.third

    @cluster.for_each(
        an_agent_is_silent=quorum.seeing(terminating_agents=frozenset({A})),
        the_agents_were_not_asked=quorum.seeing(terminating_agents=NOT_ASKED),
        no_hook_follows=listing(quorum, B, lifecycle="Terminating").seeing(aws_settings=NO_HOOK),
        they_wait_in_the_hook_of_other_software=quorum.seeing(aws_settings=NO_HOOK),
        the_role_may_not_list_hooks=quorum.seeing(aws_settings=settings(has_terminating_hook=DENIED)),
        a_hook_is_over=listing(quorum, B, lifecycle="Terminating:Proceed"),
        one_still_has_clients=listing(quorum, B, lifecycle="InService").with_policy(hung_grace=GRACE),
    )
    def test_unless_the_quorum_or_its_last_target_could_end(self, example: Example) -> None:
        assert is_prevented(example, self.third)

    def test_a_failed_read_of_the_hooks_is_awaited(self) -> None:
        unread = listing(WOKEN, A, lifecycle="Terminating:Wait").seeing(
            aws_settings=settings(has_terminating_hook=TIMEOUT)
        )
        assert reporting(unread).action == Wait(Blocker.UNKNOWN_FACT)
        assert is_prevented(unread)

    def test_only_an_awaited_launch_asks_their_agents(self) -> None:
        assert [each.id for each in terminating_members(self.quorum.observed)] == [A, B]
        assert terminating_members(listing(self.quorum, D, lifecycle="InService").observed) == []

    @pytest.mark.parametrize("unread", ["membership", "fleet"])
    def test_no_agent_is_asked_without_a_quorum_or_a_listing(self, unread: str) -> None:
        assert terminating_members(self.quorum.seeing(**{unread: TIMEOUT}).observed) == []

    @pytest.mark.parametrize("lifecycle", ["InService", "Terminating", "Terminating:Wait"])
    def test_a_lone_survivor_is_left_to_its_hook_once_a_snapshot_is_verified(self, lifecycle: str) -> None:
        verified = listing(WOKEN, A, lifecycle=lifecycle)
        unverified = verified.seeing(disk=TWO.observed.disk)
        assert reporting(unverified).action == BeginTask(FetchSource(cluster.manifest()))
        assert unverified.checks_against(BOTH)
        assert reporting(verified).action == BOTH

    def test_its_kept_volume_needs_no_setting(self) -> None:
        assert listing(KEPT, A, healthy=False).action == LetGroupReplace((B, C), None, INTERVAL)


class TestRefusedJoin:
    """C hangs beside a quorum, a refresh forbids the completion, and etcd has refused D's learner for minutes."""

    add = AddLearner(one_hangs().observed.me.peer_url)
    stamp = listing(one_hangs(), C, healthy=True).action_as(StampIdentity)
    ready = one_hangs().seeing(disk=Disk(stamp.identity, Data.EMPTY), aws_settings=settings(refreshes=(Refresh("r"),)))
    trying = after(ready, stamp, seconds=600)
    refused = after(trying, add, outcome=Outcome.REFUSED)
    with_a_standby = replace(
        ready.observed.membership, members=(*ready.observed.membership.members, cluster.learner(E))
    )

    @cluster.for_each(
        a_refresh_runs=refused,
        a_load_balancer_checks=refused.seeing(aws_settings=settings(health_checks=frozenset({"EC2", "ELB"}))),
        the_role_may_not_read=refused.seeing(aws_settings=DENIED),
        a_working_voter_is_not_listed_as_healthy=listing(refused.seeing(aws_settings=settings()), B, healthy=None),
        between_two_listings=refused.after_round().seeing(fleet=NOT_ASKED, aws_settings=NOT_ASKED),
        after_a_restart=after(ready, add, outcome=Outcome.REFUSED).remembering(launching_since=SINCE),
        a_standby_has_the_slot=trying.seeing(membership=with_a_standby),
    )
    def test_the_alert_names_the_deadlock_and_the_command(self, example: Example) -> None:
        alert = example.action_as(AlertOperator)
        assert alert.reason is Reason.HUNG_INSTANCES
        assert f"`aws ec2 terminate-instances --instance-ids {C} --skip-os-shutdown`" in alert.hint
        assert "; the agents do not break it, because " in example.checked.because

    @cluster.for_each(
        it_has_not_tried=trying,
        the_reply_was_lost=after(trying, add, outcome=Outcome.MAYBE),
        the_refusals_have_just_begun=after(after(ready, stamp, seconds=10), add, outcome=Outcome.REFUSED),
        the_next_try_is_due=after(trying, add, seconds=300, outcome=Outcome.REFUSED),
        the_voter_answers=refused.seeing(answers=cluster.answers(A, B, C)),
        the_settings_timed_out=refused.seeing(aws_settings=TIMEOUT),
    )
    def test_it_tries_to_join(self, example: Example) -> None:
        assert example.action == self.add

    def test_letting_another_instance_go_first_is_no_refusal(self) -> None:
        listed = replace(
            self.ready.observed.fleet, instances=(*self.ready.observed.fleet.instances, cluster.instance(E))
        )
        example = self.trying.seeing(fleet=listed).after_round()
        assert example.remembering(lost_learner_slot=True, members_since=NOW).action == Wait(Blocker.LEARNER_SLOT)

    def test_another_learner_gets_a_minute(self) -> None:
        example = after(self.ready, self.stamp, seconds=59).seeing(membership=self.with_a_standby)
        assert example.action == Wait(Blocker.LEARNER_SLOT)

    def test_the_hook_is_completed_when_the_danger_is_over(self) -> None:
        assert self.refused.seeing(aws_settings=settings()).action == LetGroupReplace((C,), None, INTERVAL)


class TestOwnReplacement:
    unfit = cluster.a_broken_member().seeing(obstacle=StartFailure(StartFailureKind.DISK, "read-only"))
    unfit = unfit.with_policy(replace_unhealthy=True)

    def test_the_call_depends_on_the_lifecycle_state(self) -> None:
        assert self.unfit.remembering(lifecycle_state="InService").action == AskToBeReplaced()
        waiting = self.unfit.remembering(lifecycle_state="Pending:Wait")
        assert waiting.action == AbandonLaunch()
        assert after(waiting, AbandonLaunch()).rule != "ask-replacement"
        assert self.unfit.remembering(lifecycle_state="Pending:Proceed").rule != "ask-replacement"

    @cluster.for_each(
        in_service=unfit.remembering(lifecycle_state="InService"),
        without_a_quorum=unfit.remembering(lifecycle_state="Pending:Wait").seeing(membership=TIMEOUT),
    )
    def test_no_other_launch_is_abandoned(self, example: Example) -> None:
        assert example.checks_against(AbandonLaunch())


@cluster.for_each(
    the_restore_tool_is_missing=TWO.seeing(can_bump_revisions=Unknown(UnknownReason.OURS, "no etcdutl")),
    the_agent_may_write_no_record=TWO.seeing(bucket=TIMEOUT).after_round(),
)
def test_no_disk_is_given_up_if_no_recovery_could_follow(example: Example) -> None:
    assert (reporting(example).rule, reporting(example).action) == (RULE, Wait(Blocker.QUORUM))
    alert = reporting(example.with_policy(hung_grace=None)).action_as(AlertOperator)
    assert "terminate" not in alert.hint
