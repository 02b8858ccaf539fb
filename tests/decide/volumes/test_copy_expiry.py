"""An older copy in a kept volume's quarantine expires only on proof. The rule and its safety check each demand it."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling.bucket import copies_every
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import Group
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import ExpireCopies, Quarantine
from agent.model.etcd.members import LogPosition
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import VolumeId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster, quarantine
from tests.kit.examples.cluster import NOW, TIMEOUT, A, B, Example
from tests.kit.examples.fencing import fenced
from tests.kit.examples.quarantine import DISK, NEW, OLD, OWN, SECOND, THIRD, VOLUME

EXPIRY = ExpireCopies((OLD.name,))


READY = quarantine.after_two_nights()


def with_copy(**changes: Any) -> Example:
    return READY.seeing(copies=(replace(OLD, **changes), NEW))


def with_log(term: int, index: int, committed: int) -> Example:
    return with_copy(position=LogPosition(term, index, committed))


def with_source(source: Manifest) -> Example:
    return READY.seeing(ancestry=(THIRD, replace(SECOND, manifest=source)))


def scheduled(term: int = 7, index: int = 1000) -> Example:
    return with_source(replace(quarantine.OF_FIRST, rescued=None, raft_term=term, raft_index=index))


@cluster.for_each(
    the_rescued_log=READY,
    a_follower_that_lagged=with_log(7, 990, 985),
    a_member_that_stopped_in_an_earlier_term=with_log(4, 700, 690),
    a_log_within_the_rescued_raft_snapshot=with_log(3, 400, 390),
    a_committed_log_before_all_known_terms=with_log(2, 100, 100),
    a_snapshot_of_the_idle_cluster=scheduled(),
    a_standby_learner=READY.seeing(local=replace(cluster.status(A, leader=B), is_learner=True)),
)
def test_an_older_copy_expires_once_the_newest_generation_has_its_whole_log(example: Example) -> None:
    assert example.action == EXPIRY
    assert f"{quarantine.OF_FIRST.name} has the whole raft log of {OLD.name}" in example.checked.because


HOLD = Hold("an operator", "", NOW)
UNDONE = cluster.a_snapshot(cluster.snapshot_name(820, 1), bad=True, undone=True)
FROM_BEFORE = replace(THIRD, source=cluster.seed(cluster.manifest(cluster.snapshot_name(700, 1))), manifest=None)


@cluster.for_each(
    a_longer_log=with_log(7, 1001, 998),
    a_tail_that_another_leader_replaced=with_log(4, 701, 700),
    a_term_that_the_rescued_log_lacks=with_log(5, 710, 700),
    a_committed_entry_that_the_rescued_log_lacks=with_log(5, 710, 710),
    a_later_term=with_log(8, 900, 890),
    an_uncommitted_tail_before_all_known_terms=with_log(2, 100, 99),
    a_higher_revision=with_copy(revision=801),
    another_cluster=with_copy(cluster_id=cluster.OTHER_CLUSTER),
    another_volume=with_copy(volume=quarantine.OTHER_VOLUME),
    a_generation_outside_the_history=with_copy(generation=0),
    a_snapshot_behind_the_copy=scheduled(index=999),
    a_snapshot_ahead_of_the_copy=scheduled(index=1001),
    a_snapshot_of_a_later_term=scheduled(term=8),
    a_snapshot_of_another_revision=scheduled().seeing(copies=(replace(OLD, revision=799), NEW)),
    another_snapshot_under_that_name=with_source(replace(quarantine.OF_FIRST, sha256="f" * 64)),
    the_manifest_is_gone=READY.seeing(ancestry=(THIRD, replace(SECOND, manifest=None))),
    the_source_is_bad=READY.seeing(snapshots=quarantine.listing(first={"bad": True})),
    the_source_has_no_data=READY.seeing(snapshots=quarantine.listing(first={"stored_bytes": None})),
    the_next_generation_has_no_snapshot=READY.seeing(snapshots=quarantine.listing(second={"bad": True})),
    the_newest_generation_has_no_snapshot=READY.seeing(
        snapshots=quarantine.listing()[:2], manifest=quarantine.OF_SECOND
    ),
    its_snapshot_is_of_another_cluster=READY.seeing(manifest=replace(OWN, cluster_id=cluster.OTHER_CLUSTER)),
    a_rollback=READY.seeing(snapshots=(*quarantine.listing(), UNDONE)),
    an_operator_replaced_its_generation=READY.seeing(ancestry=(THIRD, replace(SECOND, cause="operator"))),
    an_operator_replaced_a_later_one=READY.seeing(ancestry=(replace(THIRD, cause="operator"), SECOND)),
    a_later_recovery_went_further_back=READY.seeing(ancestry=(FROM_BEFORE, SECOND)),
    a_later_generation_began_empty=READY.seeing(ancestry=(replace(THIRD, source=None), SECOND)),
    a_record_is_missing=READY.seeing(ancestry=(SECOND,)),
    the_only_copy=READY.seeing(copies=(OLD,)),
    the_newest_by_name=READY.seeing(copies=(OLD, replace(NEW, name="2025", cluster_id=cluster.OTHER_CLUSTER))),
    the_newest_by_generation=READY.seeing(copies=(OLD, replace(NEW, generation=0))),
    it_has_changed=READY.seeing(copies=(NEW,)),
    a_disk_that_is_not_kept=READY.seeing(disk=replace(DISK, volume=None)),
    a_disk_of_an_older_generation=READY.seeing(disk=replace(DISK, identity=replace(DISK.identity, generation=2))),
    a_hold=READY.seeing(hold=HOLD),
    a_hold_tag=READY.seeing(fleet=replace(READY.observed.fleet, groups=(Group("group", 3, hold=HOLD),))),
    **{
        f"unknown_{fact}": READY.seeing(**{fact: TIMEOUT})
        for fact in ("copies", "ancestry", "snapshots", "manifest", "head", "membership", "hold", "fleet")
    },
)
def test_in_doubt_a_copy_stays(example: Example) -> None:
    assert not isinstance(example.action, ExpireCopies)
    assert example.decided.rule != "expire-copies"
    assert example.checks_against(EXPIRY)


def test_the_setting_keeps_every_copy() -> None:
    off = READY.with_policy(expire_quarantine=False)
    assert not isinstance(off.decided.action, ExpireCopies)
    assert copies_every(*off.values) is None


def test_the_newest_copy_stays_although_it_is_in_a_snapshot() -> None:
    assert READY.checks_against(ExpireCopies((OLD.name, NEW.name))) == ("cannot confirm that a later copy stays",)


def test_the_facts_are_read_together_and_ever_more_rarely() -> None:
    needed = {Reads.COPIES, Reads.HEAD, Reads.SNAPSHOTS, Reads.HOLD, Reads.FLEET}
    just_read = READY.seeing(copies=NOT_ASKED).after_round()
    assert facts_to_read(*just_read.values) >= needed
    stable_for = (timedelta(0), timedelta(minutes=10), timedelta(days=1))
    pauses = [copies_every(*READY.remembering(members_since=NOW - each).values) for each in stable_for]
    assert pauses == [timedelta(seconds=5), timedelta(minutes=5), timedelta(hours=1)]


@cluster.for_each(
    one_copy=READY.seeing(disk=replace(DISK, noted_copies=1)),
    no_leader=READY.seeing(local=cluster.status(A, leader=None)),
    an_emptied_bucket=READY.seeing(head=None).after_round().seeing(head=NOT_ASKED),
)
def test_nothing_is_read_while_nothing_can_expire(example: Example) -> None:
    assert copies_every(*example.values) is None


@pytest.mark.parametrize(
    ("written_on", "mounted", "exits", "may_expire"),
    [
        (VOLUME, VOLUME, 0, True),
        (VOLUME, VOLUME, 8, False),
        (quarantine.OTHER_VOLUME, VOLUME, 0, False),
        (VOLUME, None, 0, False),
        (None, None, 0, False),
    ],
)
def test_only_sound_data_on_its_own_kept_volume_may_ever_expire(
    written_on: VolumeId | None, mounted: VolumeId | None, exits: int, may_expire: bool
) -> None:
    disk = Disk(replace(cluster.identity(A, Stage.FENCED), volume=written_on), Data.PRESENT, volume=mounted)
    example = fenced(running=False).seeing(disk=disk).remembering(quick_exits=exits)
    assert example.action_as(Quarantine).may_expire is may_expire
