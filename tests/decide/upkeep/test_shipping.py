"""Which member's raft log an agent may ship, and the snapshot that a new series of the log archive needs."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.polling.bucket import IDLE_CHECK_EVERY, snapshots_every
from agent.decide.upkeep.shipping import assignment, with_begun_snapshot
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.location import Location
from agent.model.bucket.log_archive import Assignment, Continuation, OpeningEntry, Series, Shipping, ShippingState
from agent.model.decision.actions import NoAction
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import NOT_ASKED
from agent.model.observation import BucketUnsound
from tests.kit.examples.cluster import (
    CLUSTER,
    NOW,
    OTHER_CLUSTER,
    SILENT,
    TIMEOUT,
    A,
    B,
    C,
    Example,
    a_fenced_member,
    a_healthy_three,
    a_learner,
    a_snapshot,
    a_stopped_member,
    client,
    for_each,
    identity,
    manifest,
    me,
    record,
    snapshot_name,
    status,
)
from tests.kit.examples.log_archive import SERIES, header, replay_of
from tests.kit.examples.snapshots import TAKE, with_newest_snapshot, with_snapshots

HEALTHY = a_healthy_three(C)
OF_C = Assignment(
    record(A).generation,
    CLUSTER,
    client(C),
    "3.5.30",
    1000,
    turn=1,
    voters=3,
    snapshot=manifest(),
    snapshot_stored_at=manifest().name.taken_at,
    current_at=NOW,
)


def test_a_working_voter_is_assigned() -> None:
    assert assignment(*HEALTHY.values, None) == OF_C
    older = HEALTHY.remembering(manifest=manifest(snapshot_name(generation=0)))
    assert assignment(*older.values, None) == replace(OF_C, snapshot=None, snapshot_stored_at=None)
    unlisted = HEALTHY.remembering(listed=())
    assert assignment(*unlisted.values, None) == replace(OF_C, snapshot_stored_at=None)


def test_without_a_snapshot_the_archive_begins_at_the_first_entry() -> None:
    job = assignment(*HEALTHY.remembering(manifest=None, listed=()).values, None)
    assert job.opening.index == 1
    assert (job.has_stored_snapshot, OF_C.has_stored_snapshot) == (False, True)


def test_the_archive_may_begin_with_a_snapshot_that_is_not_stored_yet() -> None:
    job = replace(OF_C, snapshot=None, snapshot_stored_at=None)
    assert [
        with_begun_snapshot(job, NoAction(), HEALTHY.observed),
        with_begun_snapshot(None, TAKE, HEALTHY.observed),
    ] == [job, None]
    begun = with_begun_snapshot(job, TAKE, HEALTHY.observed)
    assert begun is not None
    assert (job.opening, begun.opening) == (None, OpeningEntry(1000, NOW, "3.5.30"))
    assert assignment(*HEALTHY.remembering(manifest=None).values, begun) == begun
    assert assignment(*HEALTHY.values, replace(begun, generation=GenerationNumber(0))) == OF_C
    assert OF_C.opening == OpeningEntry(850, manifest().name.taken_at, "3.5.30")


def test_a_voter_goes_on_without_a_quorum_and_does_not_begin_without_one() -> None:
    alone = HEALTHY.seeing(local=replace(status(C, leader=None), applied_index=1005), membership=SILENT)
    assert assignment(*alone.values, OF_C) == replace(OF_C, applied_index=1005, is_current=False)
    assert assignment(*alone.values, None) is None
    assert assignment(*a_learner().values, None) is None


@for_each(disk=HEALTHY.seeing(disk=TIMEOUT), etcd=HEALTHY.seeing(local=TIMEOUT))
def test_after_a_failed_read_the_member_ships_on_and_may_lack_writes(example: Example) -> None:
    assert [assignment(*example.values, before) for before in (OF_C, None)] == [replace(OF_C, is_current=False), None]


@for_each(working=HEALTHY, with_an_unread_disk=HEALTHY.seeing(disk=TIMEOUT))
def test_nothing_is_shipped_to_a_bucket_that_ignores_conditional_writes(example: Example) -> None:
    assert assignment(*example.remembering(verdict=BucketUnsound("why", "hint")).values, OF_C) is None


def test_an_untested_bucket_does_not_stop_the_shipping() -> None:
    assert assignment(*HEALTHY.seeing(bucket=TIMEOUT).remembering(verdict=None).values, None) == OF_C


def test_a_read_through_another_member_does_not_show_that_this_one_has_caught_up() -> None:
    example = HEALTHY.seeing(membership=replace(HEALTHY.observed.membership, via=client(A)))
    assert assignment(*example.values, OF_C) == replace(OF_C, is_current=False)
    assert assignment(*example.values, None) is None


@for_each(
    fenced=a_fenced_member(C, running=True),
    about_to_be_fenced=HEALTHY.remembering(head=record(A, B, generation=2)),
    stopped=a_stopped_member(C),
    restored_by_hand=HEALTHY.seeing(disk=Disk(replace(identity(C), cluster_id=OTHER_CLUSTER), Data.PRESENT)),
    joining=HEALTHY.seeing(disk=Disk(identity(C, Stage.JOINING), Data.PRESENT)),
    in_another_region=HEALTHY.seeing(
        me=replace(me(C), location=Location("1", "eu-west-1")), location=Location("1", "us-east-1")
    ),
)
def test_no_other_data_is_shipped(example: Example) -> None:
    assert assignment(*example.values, OF_C) is None


def shipping(series: Series, state: ShippingState = ShippingState.SHIPPING) -> Example:
    """A's turn for a snapshot is minutes away. The newest is one minute old, and ends at index 850."""
    example = with_newest_snapshot(1, seen_by=A).seeing(shipping=Shipping(state, header(series=series)))
    return example.remembering(manifest=example.observed.manifest)


AFTER_A_GAP = replace(SERIES, first_chunk=40, first_index=851)


@for_each(
    a_gap=shipping(AFTER_A_GAP),
    a_rollback=shipping(replace(SERIES, rolled_back_at=NOW)),
    only_a_replay=shipping(SERIES).seeing(manifest=replay_of(header(900))).remembering(manifest=replay_of(header(900))),
)
def test_a_new_series_gets_a_snapshot_at_once(example: Example) -> None:
    assert (example.action, "log archive" in example.checked.because) == (TAKE, True)
    assert Reads.SNAPSHOTS in facts_to_read(
        replace(example.observed, snapshots=NOT_ASKED), example.memory, example.policy
    )


@for_each(
    continued=shipping(replace(AFTER_A_GAP, first_index=850)),
    a_standby=shipping(AFTER_A_GAP, ShippingState.STANDBY),
    its_clock_is_before_the_rollback=shipping(replace(SERIES, rolled_back_at=NOW + timedelta(minutes=1))),
)
def test_no_snapshot_out_of_turn(example: Example) -> None:
    assert example.action == NoAction()


# ---- chunks that have left the bucket

SHIPS = shipping(SERIES).seeing(shipping=Shipping(ShippingState.SHIPPING, header(at=NOW)))
NEWEST = snapshot_name(minutes_ago=1)


@pytest.mark.parametrize(
    ("found", "action"),
    [
        (Continuation(NEWEST, 3, is_whole=False), TAKE),
        (Continuation(NEWEST, 3, is_whole=True), NoAction()),
        (Continuation(snapshot_name(minutes_ago=9), 3, is_whole=False), NoAction()),
    ],
    ids=["missing", "whole", "missing before the newest snapshot"],
)
def test_missing_chunks_bring_a_snapshot_at_once(found: Continuation, action: object) -> None:
    example = SHIPS.seeing(shipping=replace(SHIPS.observed.shipping, continuation=found))
    assert (example.action, "missing from the bucket" in example.checked.because) == (action, action == TAKE)


def test_the_agent_that_ships_checks_its_chunks_and_their_snapshot() -> None:
    assert snapshots_every(*SHIPS.values) == timedelta(seconds=20)
    assert snapshots_every(*SHIPS.with_policy(archive_interval=timedelta(seconds=10)).values) == timedelta(seconds=200)
    idle = SHIPS.seeing(shipping=Shipping(ShippingState.SHIPPING, header(at=NOW - timedelta(minutes=4))))
    assert snapshots_every(*idle.values) == timedelta(minutes=1)


@for_each(
    a_standby=shipping(SERIES, ShippingState.STANDBY),
    the_snapshot_has_all=SHIPS.seeing(shipping=Shipping(ShippingState.SHIPPING, header(850))),
)
def test_no_other_check_costs_a_request(example: Example) -> None:
    assert snapshots_every(*example.values) in (None, IDLE_CHECK_EVERY)


def test_a_late_initial_member_reads_its_generations_snapshot_soon() -> None:
    late = SHIPS.remembering(manifest=manifest(snapshot_name(generation=0)))
    assert snapshots_every(*late.values) <= late.policy.patient_interval < snapshots_every(*SHIPS.values)


# ---- a long interval beside an archive that fails


def daily(state: Shipping, minutes_old: float = 5, seen_by: InstanceId = B, lasted: int = 61) -> Example:
    """Snapshots are a day apart. The shipper has had this state for `lasted` seconds."""
    example = with_newest_snapshot(minutes_old, seen_by=seen_by).seeing(shipping=state)
    return having_lasted(example, lasted).with_policy(snapshot_interval=timedelta(days=1))


def having_lasted(example: Example, lasted: int) -> Example:
    memory = example.memory.snapshots
    for now in (NOW - timedelta(seconds=lasted), NOW):
        memory = memory.after(replace(example.observed, now=now), record(A), None)
    return example.remembering(
        manifest=memory.manifest, archive_protected_at=memory.archive_protected_at, behind_since=memory.behind_since
    )


def saved(state: ShippingState, seconds_ago: int, series: Series = SERIES) -> Shipping:
    return Shipping(state, header(series=series), saved_at=NOW - timedelta(seconds=seconds_ago))


DENIED = Shipping(ShippingState.DENIED)


@for_each(
    denied=daily(DENIED),
    etcd_3_4=daily(Shipping(ShippingState.UNSUPPORTED)),
    failing=daily(saved(ShippingState.FAILING, 61)),
    the_shipper_lags_or_hangs=daily(saved(ShippingState.SHIPPING, 61)),
    another_agents_series_lacks_its_snapshot=daily(saved(ShippingState.STANDBY, 1, AFTER_A_GAP)),
    the_next_voter=daily(DENIED, 7.5, seen_by=C, lasted=211),
)
def test_the_default_interval_applies_while_the_archive_does_not_protect(example: Example) -> None:
    assert example.action == TAKE
    assert example.checked.because.endswith("and the log archive does not protect the writes")
    assert snapshots_every(*example.values) == example.policy.patient_interval


@for_each(
    switched_off=daily(Shipping()),
    a_standby=daily(saved(ShippingState.STANDBY, 5)),
    a_short_failure=daily(saved(ShippingState.FAILING, 60)),
    rare_chunks=daily(saved(ShippingState.STANDBY, 130)).with_policy(archive_interval=timedelta(minutes=1)),
    just_started=daily(Shipping(ShippingState.WAITING), lasted=3),
    a_recent_snapshot=daily(DENIED, 4.9),
    turns_count_from_the_failure=daily(DENIED, 600, seen_by=C, lasted=210),
)
def test_a_long_interval_costs_no_further_snapshot_or_listing(example: Example) -> None:
    assert example.action == NoAction()
    assert snapshots_every(*example.values) in (None, IDLE_CHECK_EVERY)


def test_a_short_interval_stays_while_the_archive_fails() -> None:
    assert daily(DENIED, 1).with_policy(snapshot_interval=timedelta(minutes=1)).action == TAKE


def test_a_long_join_is_no_failure_of_the_archive() -> None:
    joining = a_learner().seeing(shipping=Shipping(ShippingState.WAITING))
    assert joining.memory.snapshots.after(joining.observed, record(A), None).archive_protected_at is None


# ---- a new cluster's first snapshot may lack its authentication


def new_cluster(
    state: Shipping, seconds_old: int = 10, revision: int = 1, lasted: int = 11, seen_by: InstanceId = B
) -> Example:
    """The cluster has its own CA. Its shipper has had this state for `lasted` seconds."""
    name = snapshot_name(revision, minutes_ago=seconds_old / 60)
    example = with_snapshots(a_snapshot(name), seen_by=seen_by).seeing(manifest=manifest(name), shipping=state)
    return having_lasted(example, lasted).with_policy(issues_certificates=True)


@for_each(
    switched_off=new_cluster(Shipping()),
    denied=new_cluster(DENIED),
    failing=new_cluster(saved(ShippingState.FAILING, 11)),
    the_next_voter=new_cluster(DENIED, seconds_old=160, lasted=161, seen_by=C),
)
def test_a_snapshot_without_keys_is_soon_followed_while_the_archive_does_not_protect(example: Example) -> None:
    assert example.action == TAKE
    assert snapshots_every(*example.values) == example.policy.patient_interval


@for_each(
    the_archive_works=new_cluster(saved(ShippingState.STANDBY, 5)),
    it_has_a_key=new_cluster(DENIED, revision=2),
    it_is_recent=new_cluster(DENIED, seconds_old=9),
    no_client_can_be_declared=new_cluster(DENIED).with_policy(issues_certificates=False),
    the_next_voter_waits=new_cluster(DENIED, seconds_old=159, lasted=161, seen_by=C),
)
def test_a_new_cluster_takes_no_other_early_snapshot(example: Example) -> None:
    assert example.action == NoAction()
