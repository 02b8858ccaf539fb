"""The proof of loss stays sound when a later member list drops members, and when S3's dates prove an age."""

import os
import random
from collections import Counter
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.loss.facts import proof_facts
from agent.decide.recovery.loss.members import find_former
from agent.model.aws.fleet import InstanceState
from agent.model.aws.location import Location
from agent.model.bucket.generation import RecordAges
from agent.safety.recovery.loss import check_loss
from tests.properties.histories import FORGOTTEN_AFTER
from tests.properties.old_histories import OldHistory
from tests.properties.raft import Kind
from tests.properties.scripted import change, fleet_of

LIVES = int(os.environ.get("PROOF_LIVES", "900"))

pytestmark = pytest.mark.timeout(max(300, LIVES))


def as_it_is(example, _history):
    return example


def after_five_minutes(example, _history):
    now = example.observed.now
    unknown_since = dict.fromkeys(example.observed.fleet.unheard_of, now - timedelta(minutes=5))
    answered_at = tuple(now - timedelta(minutes=ago) for ago in range(6))
    return example.remembering(ended_since={**example.memory.ec2.ended_since, **unknown_since}, listed_at=answered_at)


def with_a_lagging_ec2(example, history):
    """EC2 knows none of the new instances that a report names."""
    new = {each.name for each in history.machines if history.clock - each.launched < FORGOTTEN_AFTER}
    return after_five_minutes(_unknown_to_ec2(example, new & history.named() - {example.observed.me.instance}), history)


def in_another_account(example, history):
    others = {each.name for each in history.machines} - {example.observed.me.instance}
    elsewhere = replace(example.observed.me, location=Location("210987654321", "eu-west-1"))
    return after_five_minutes(_unknown_to_ec2(example, others), history).seeing(me=elsewhere)


def in_a_copied_bucket(example, history):
    """Every object but the fresh reports has a later date, in any order."""

    def later(age_seconds):
        return history.chance.uniform(min(age_seconds, 61), age_seconds)

    def copies(objects):
        return tuple(replace(each, age_seconds=later(each.age_seconds)) for each in objects)

    ages = RecordAges(later(history.clock), later(history.clock))
    return example.seeing(
        reports=copies(example.observed.reports), snapshots=copies(example.observed.snapshots), record_ages=ages
    )


def with_records_written_again(example, _history):
    """The bucket had lost all but the snapshots."""
    recent = tuple(each for each in example.observed.reports if each.age_seconds < 60)
    return example.seeing(reports=recent, record_ages=RecordAges(60, 60))


def _unknown_to_ec2(example, names):
    fleet = example.observed.fleet
    known = tuple(each for each in fleet.instances if each.id not in names)
    return example.seeing(fleet=replace(fleet, instances=known, unheard_of=fleet.unheard_of | names))


VIEWS = (
    as_it_is,
    after_five_minutes,
    with_a_lagging_ec2,
    in_another_account,
    in_a_copied_bucket,
    with_records_written_again,
)


def test_only_what_has_left_is_dropped_and_what_is_lost_never_has_a_leader_again():
    seen = Counter()
    for seed in range(LIVES):
        history = OldHistory.begin(random.Random(seed)).whole()
        terminated = {each.name for each in history.machines if each.state is InstanceState.TERMINATED}
        removed = {entry.member for entry in history.committed if entry.kind is Kind.REMOVE}
        for view in VIEWS:
            example = view(history.example(clear=view is with_records_written_again), history)
            story = "\n".join([f"seed {seed}, {view.__name__}", *history.story])
            former = find_former(proof_facts(*example.values))
            assert former.instances <= terminated, story
            assert former.members <= removed or history.was_rolled_back, story

            is_lost = isinstance(judge_loss(*example.values), Lost)
            was_lost_without = isinstance(judge_loss(*example.seeing(served_manifest=None).values), Lost)
            assert is_lost or not was_lost_without, story
            if is_lost:
                assert not history.can_come_back, story
                assert "former members" not in str(check_loss(example.observed, example.memory)), story
            seen["lost only by the later list"] += is_lost and not was_lost_without
            seen["alive, with former members"] += bool(former.instances and history.can_come_back)
        seen["rolled back"] += history.was_rolled_back
    assert min(seen.values()) > LIVES // 50, f"too few: {seen}"


def test_a_new_instance_that_the_later_list_lacks_may_have_joined_again():
    """B is removed before the last snapshot. It joins again, ends as the only voter, and EC2 does not know it yet."""
    history, (a, b) = fleet_of(2, OldHistory)
    history.pass_time(5)
    change(history, a, Kind.REMOVE, b)
    history.wipe(b)
    history.take_snapshot()
    assert history.add(a) is b
    history.sync(a)
    history.start_joined(a, b)
    history.sync(a)
    change(history, a, Kind.PROMOTE, b)
    history.elect(b)
    history.sync(b)
    change(history, b, Kind.REMOVE, a)
    history.end(a)
    history.launch().side = 5
    history.pass_time(800)
    assert history.can_come_back
    example = _unknown_to_ec2(history.example(clear=True), {b.name})
    assert not isinstance(judge_loss(*example.values), Lost)
    if_it_were_old = example.seeing(record_ages=RecordAges(FORGOTTEN_AFTER, FORGOTTEN_AFTER))
    assert isinstance(judge_loss(*if_it_were_old.values), Lost), "only its age blocks the proof"
