"""What a later member list lets the proof of loss drop. The rule and its safety check get the same cases."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.model.aws.fleet import InstanceState
from agent.model.aws.location import Location
from agent.model.bucket.catalogue import newest_served
from agent.model.bucket.generation import RecordAges
from agent.model.bucket.snapshot import Origin, Replayed
from agent.model.etcd.members import LogPosition
from agent.model.memory.expected_instances import Sighting, Standing
from agent.model.observation import OPERATOR
from agent.safety.recovery.loss import check_loss
from tests.kit.examples import cluster as ex
from tests.kit.examples.aged_cluster import DAY, FIRST, UNNAMED, an_old_loss, back_from_zero, with_a_stale_report
from tests.kit.examples.cluster import A_MINUTE_AGO, NOW, TIMEOUT, A, B, C, D, E, for_each
from tests.kit.examples.kept_volumes import first_use

OLD = an_old_loss()
LAST_MEMBERS = ex.manifest().members
RESCUE = ex.rescue_of(ex.data_report(A, B, C))
REPLAY = ex.manifest(RESCUE.name, origin=Origin.RESCUE, raft_index=990, replayed=Replayed(ex.snapshot_name(), 9, NOW))
YOUNG_RECORD = replace(OLD.observed.head, created_at=NOW - timedelta(minutes=50))
JUST_DESCRIBED = Sighting(Standing.DESCRIBED, A_MINUTE_AGO)


def served(example=OLD, **changes):
    """Return the example with these changes to its only snapshot."""
    manifest = ex.manifest(**changes)
    return example.seeing(manifest=manifest, served_manifest=manifest, snapshots=(ex.a_snapshot(manifest.name),))


def followed_by(manifest, example=OLD):
    return example.seeing(manifest=manifest, snapshots=(*example.observed.snapshots, ex.a_snapshot(manifest.name)))


def rolled_back(example, days_ago):
    mark = ex.a_snapshot(ex.snapshot_name(700), bad=True, undone=True, age_seconds=days_ago * DAY)
    return example.seeing(snapshots=(mark, *example.observed.snapshots))


def without_the_first(example):
    """Leave only the report to be superseded."""
    return example.seeing(head=ex.record(A, B, C), formed=ex.formed(A, B, C))


def listing(*more):
    return OLD.seeing(fleet=ex.fleet(*OLD.observed.fleet.instances, *more))


@for_each(
    an_initial_member=OLD,
    a_member_of_a_stale_report=with_a_stale_report(FIRST),
    the_writer_of_a_stale_report=with_a_stale_report(instance=FIRST.name, member_id=FIRST.id),
    the_writer_of_a_report_without_data=OLD.seeing(
        reports=(*OLD.observed.reports, *ex.fresh(ex.empty_report(A, instance=FIRST.name), age_seconds=104 * DAY))
    ),
    a_learner_without_a_name=with_a_stale_report(UNNAMED),
    a_member_of_a_list_after_a_restart=with_a_stale_report(restart_members=(FIRST, UNNAMED)),
    an_instance_whose_member_has_moved_on=served(members=(replace(FIRST, name=A), *LAST_MEMBERS[1:])),
    by_an_operators_snapshot=served(origin=Origin.DEMAND),
    by_the_base_of_a_replay=followed_by(REPLAY),
    by_the_snapshot_before_a_rescue=followed_by(replace(RESCUE, members=LAST_MEMBERS[:1])),
    after_an_earlier_rollback=rolled_back(without_the_first(with_a_stale_report(FIRST, UNNAMED)), days_ago=61),
    old_by_s3s_date_alone=OLD.seeing(head=YOUNG_RECORD),
    seen_from_an_operators_machine=OLD.seeing(me=OPERATOR),
    seen_from_there_a_day_later=OLD.seeing(
        me=OPERATOR, fleet=replace(back_from_zero().observed.fleet, ended_by_group=frozenset({A, B, C}))
    ),
)
def test_a_former_member_is_not_awaited(example):
    assert isinstance(judge_loss(*example.values), Lost)
    assert check_loss(example.observed, example.memory) == ()


def test_the_record_names_the_former_members_and_the_later_list():
    evidence = judge_loss(*with_a_stale_report(UNNAMED).values).evidence
    assert evidence["former"] == {"members": ["f2", "i-f1"], "by": str(ex.snapshot_name())}


@for_each(
    no_snapshot_of_a_serving_member=OLD.seeing(served_manifest=None),
    an_unread_manifest=OLD.seeing(served_manifest=TIMEOUT),
    unread_snapshots=OLD.seeing(snapshots=TIMEOUT),
    unread_dates=OLD.seeing(record_ages=TIMEOUT),
    a_rescue=followed_by(RESCUE).seeing(served_manifest=RESCUE),
    a_replay_by_itself=followed_by(REPLAY).seeing(served_manifest=REPLAY),
    a_bad_snapshot=OLD.seeing(snapshots=(ex.a_snapshot(bad=True),)),
    a_snapshot_of_another_cluster=served(cluster_id=ex.OTHER_CLUSTER),
    a_snapshot_without_members=served(members=()),
    a_list_that_has_the_instance=followed_by(RESCUE, served(members=(*LAST_MEMBERS, FIRST))),
    a_list_that_has_the_learner=served(with_a_stale_report(UNNAMED), members=(*LAST_MEMBERS, UNNAMED)),
    a_report_with_a_longer_log=with_a_stale_report(UNNAMED, position=LogPosition(7, 850, 850)),
    a_report_from_disks_that_were_put_back=with_a_stale_report(UNNAMED, age_seconds=200),
    a_report_without_a_position=with_a_stale_report(UNNAMED, position=None),
    a_record_that_was_written_again_since=OLD.seeing(record_ages=RecordAges(200, 104 * DAY)),
    a_rollback_since_the_record=rolled_back(OLD, days_ago=3),
    a_rollback_since_the_report=rolled_back(without_the_first(with_a_stale_report(UNNAMED)), days_ago=59),
    an_instance_that_ec2_was_not_asked_for=listing(),
    an_instance_that_ec2_knows=listing(replace(ex.instance(A, InstanceState.STOPPED, "Warmed:Stopped"), id=FIRST.name)),
    a_bucket_that_names_no_account=OLD.seeing(location=None),
)
def test_both_checks_still_wait(example):
    assert isinstance(judge_loss(*example.values), NotProven)
    assert "cannot confirm that only former members are dropped" in check_loss(example.observed, example.memory)


@for_each(
    an_instance_that_may_be_new=OLD.seeing(head=YOUNG_RECORD, record_ages=RecordAges(3000, 3000)),
    an_instance_that_was_just_listed=OLD.remembering(expected={FIRST.name: JUST_DESCRIBED}),
    a_fresh_report=with_a_stale_report(FIRST, age_seconds=9).seeing(snapshots=(ex.a_snapshot(age_seconds=1),)),
    a_report_of_a_later_term=with_a_stale_report(FIRST, position=LogPosition(8, 300, 300)),
    a_report_of_another_cluster=with_a_stale_report(FIRST, cluster_id=ex.OTHER_CLUSTER),
    a_snapshot_of_another_generation=served(name=ex.snapshot_name(generation=0)),
    a_list_that_has_its_member_without_a_name=served(members=(*LAST_MEMBERS, replace(UNNAMED, id=FIRST.id))),
    a_list_with_an_unaccounted_member=followed_by(RESCUE, served(members=(*LAST_MEMBERS, UNNAMED))),
    a_sign_of_life_elsewhere=back_from_zero(age_seconds=200),
    another_account=OLD.seeing(location=Location("210987654321", "eu-west-1")),
    an_ec2_that_knows_no_instance_of_the_cluster=back_from_zero().seeing(me=OPERATOR, reports=()),
)
def test_the_first_instance_is_not_dropped(example):
    verdict = judge_loss(*example.values)
    assert isinstance(verdict, NotProven)
    assert verdict.former == frozenset()


def test_the_last_user_of_a_kept_volume_is_not_dropped():
    ledger = (first_use(A, instance=FIRST.name),)
    assert judge_loss(*OLD.seeing(volumes=ledger).values).former == frozenset()


def test_the_later_list_adds_no_wait_to_a_proof_that_needs_none():
    example = followed_by(RESCUE, served(without_the_first(OLD), members=(*LAST_MEMBERS, UNNAMED)))
    assert isinstance(judge_loss(*example.values), Lost)


@pytest.mark.parametrize(
    ("example", "minutes"),
    [
        pytest.param(back_from_zero(), 4, id="an old snapshot"),
        pytest.param(back_from_zero().seeing(formed=None), 4, id="without formed.json"),
        pytest.param(back_from_zero(age_seconds=20 * 60), 40, id="a copied bucket"),
        pytest.param(back_from_zero().seeing(location=None), 59, id="a bucket that names no account"),
        pytest.param(back_from_zero().remembering(expected={A: JUST_DESCRIBED}), 59, id="just listed"),
    ],
)
def test_a_forgotten_member_of_the_last_list_has_a_timer(example, minutes):
    assert judge_loss(*example.values).timers[A] == NOW + timedelta(minutes=minutes)


def test_the_loss_is_proven_when_the_timers_end():
    assert isinstance(judge_loss(*back_from_zero().seeing(now=NOW + timedelta(seconds=239)).values), NotProven)
    assert isinstance(judge_loss(*back_from_zero().seeing(now=NOW + timedelta(seconds=240)).values), Lost)


def test_no_timer_runs_while_the_cluster_may_run_elsewhere():
    assert judge_loss(*back_from_zero(age_seconds=200).values).timers == {}


def test_ec2_is_asked_for_the_members_of_every_list():
    example = with_a_stale_report(restart_members=(replace(FIRST, name="i-f3"),))
    example = example.seeing(served_manifest=ex.manifest(members=(replace(FIRST, name="i-f4"),)))
    assert {*example.after_round().memory.recovery.named_since} == {A, B, C, D, E, "i-f1", "i-f3", "i-f4"}


@pytest.mark.parametrize(
    ("newest", "older", "found"),
    [(RESCUE, ex.manifest(), ex.manifest()), (REPLAY, RESCUE, None), (TIMEOUT, ex.manifest(), TIMEOUT)],
)
def test_the_later_list_is_searched_behind_rescues_and_replays(newest, older, found):
    stored = {RESCUE.name: newest, ex.snapshot_name(): older}
    assert newest_served(OLD.observed.head, map(ex.a_snapshot, stored), stored.get) == found
