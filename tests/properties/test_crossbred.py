"""The named examples with each other's facts: every exchange of one fact, and thousands of exchanges of several.

These cases stay close to real situations, so they reach each condition of the oracle often. test_decisions.py tries
less likely ones. The seed is fixed, so a failure repeats.
"""

import os
import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import fields, replace
from datetime import timedelta
from itertools import islice, product
from typing import Any

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import (
    FIRST_GENERATION,
    REWRITTEN,
    Cause,
    Exclusion,
    InitialSlot,
    LeaderView,
    ReportedData,
)
from agent.model.bucket.log_archive import Shipping, ShippingState
from agent.model.bucket.snapshot import Rescued
from agent.model.decision import actions
from agent.model.decision.tasks import FetchSource, NoTask, RescueLog, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.etcd.members import Damaged, LogEnd
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import MemberId, Nonce
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember
from agent.model.observation import BucketUnsound, Observation
from tests.kit.examples import cluster as told
from tests.kit.examples import revivals
from tests.kit.examples.cluster import LONG_AGO, NONCE, NOW, SILENT, A, B, C, D, E, Example
from tests.kit.examples.differences import about_to_leave, differing
from tests.kit.examples.hung_instances import (
    one_hangs,
    one_hangs_in_its_hook,
    reporting,
    two_hang,
    two_woke_in_their_hooks,
)
from tests.kit.examples.log_archive import SERIES, ending_with, header, within_the_grace
from tests.kit.examples.memories import FIELDS, proven_loss
from tests.kit.examples.publication import an_unpublished_learner
from tests.kit.examples.quarantine import after_two_nights
from tests.kit.examples.restart import asked_to_restart
from tests.kit.selection import only
from tests.properties.oracle import is_sound

MANY = int(os.environ.get("CROSSBRED", "3000"))
"""The number of examples of each kind. 20,000 take some minutes."""

pytestmark = pytest.mark.timeout(300)  # thousands of decisions take their time on a busy machine

TAIL = replace(told.POSITION, last_index=1004)
HOLDING_MORE = told.data_report(A, B, C, position=TAIL)
WITH_A_TAIL = told.seen_by_a_survivor(told.a_lost_three(), HOLDING_MORE).seeing(
    reports=told.fresh(HOLDING_MORE, told.empty_report(D), told.empty_report(E))
)
OF_A = Rescued(A, told.MEMBERS[A], told.POSITION)
MADE = told.rescue_of(told.data_report(A, B, C))
BROKEN = Unknown(UnknownReason.MALFORMED, "its digest differs")

FIRST_RECORD = told.record(A, B, C)
FROM_THE_START = replace(SERIES, first_index=1, cluster_id=FIRST_RECORD.initial_cluster_id)

PARENTS: tuple[Example, ...] = (
    *map(told.a_healthy_three, (A, B, C)),
    *(asked_to_restart(told.a_healthy_three(each)) for each in (A, B)),
    *map(told.a_stopped_member, (A, B, C)),
    *map(told.a_moved_member, (A, B)),
    *(told.a_broken_member(who, lives, damaged) for who in (A, B) for lives, damaged in ((2, True), (8, False))),
    *map(told.a_new_instance, (C, D)),
    *map(told.about_to_join, (C, D)),
    *map(told.an_added_learner, (C, D)),
    *map(told.a_learner, (C, D)),
    an_unpublished_learner(),
    about_to_leave(told.a_healthy_three(C)),
    *map(told.before_the_first_generation, (A, B)),
    *map(told.an_initial_member, (A, B)),
    *map(told.ready_to_claim, (A, B)),
    *map(told.with_its_claim, (A, B)),
    *(told.a_fenced_member(name, running=running) for name, running in product((A, B), (False, True))),
    *(told.with_a_forgotten_member(C, looks) for looks in (1, 2)),
    *(told.with_a_stalled_learner(minutes) for minutes in (1.9, 2.1)),
    *map(told.a_lost_three, (A, D)),
    *map(told.all_terminated, (D, E)),
    told.a_lost_three(A).seeing(log_archive=ending_with(header())),
    told.all_terminated(D).seeing(log_archive=ending_with(header())),
    # Generations without a snapshot. Only the first has a start that the log archive can be replayed on.
    *(
        told.all_terminated(D)
        .remembering(head=head)
        .seeing(head=head, snapshots=(), manifest=None, log_archive=ending_with(header(series=FROM_THE_START)))
        for head in (FIRST_RECORD, replace(FIRST_RECORD, cause=Cause(REWRITTEN, {})))
    ),
    within_the_grace(),
    told.never_formed(),
    *map(told.ready_to_restore, (A, D)),
    WITH_A_TAIL,
    WITH_A_TAIL.seeing(process=EtcdStopped(), local=NOT_ASKED, own_list=NOT_ASKED),
    told.a_healthy_three(B).seeing(snapshots=(), last_drill=None),
    told.with_superfluous_snapshots(),
    told.with_restored_data(),
    *(told.with_member_down(told.a_healthy_three(), C, state) for state in (None, *InstanceState)),
)

MORE: dict[str, tuple[Any, ...]] = {
    "disk": tuple(
        Disk(identity, data)
        for identity in (None, *(told.identity(who, stage) for who in (A, D) for stage in Stage))
        for data in Data
    )
    + tuple(
        Disk(identity, data, frozenset({told.manifest().sha256}), restored)
        for identity in (None, told.identity(D, Stage.STARTING, generation=2))
        for data in Data
        for restored in (frozenset[Nonce](), frozenset({told.OLD_NONCE}))
    ),
    "claim": (None, told.claim(A, NONCE), told.claim(B)),
    "head": (None, told.record(A, B, C, generation=2), told.record(B, C, D), told.record(A)),
    "formed": (None,),
    "me": (replace(told.me(D), peer_url=told.peer(C)), replace(told.me(A), peer_url=told.peer(E)), told.me(E)),
    "membership": (
        told.membership(told.voter(A)),
        told.membership(told.voter(B), told.voter(C)),
        told.membership(told.voter(A), told.voter(B), told.learner(C)),
        replace(told.membership(told.voter(A), told.voter(B)), cluster_id=told.OTHER_CLUSTER),
        told.membership(*map(told.voter, (A, B, C)), replace(told.unstarted(D), is_learner=False)),
    ),
    "answers": (told.answers(), told.answers(A, silent=(B, C)), told.answers(A, B, C, D)),
    "fleet": (
        told.fleet(),
        replace(told.fleet(told.instance(A)), groups=()),
        told.fleet(told.instance(A), unheard_of=frozenset({B, C, D})),
        told.fleet(told.instance(A), ended_by_group=frozenset({C, D})),
        told.fleet(told.instance(D, InstanceState.SHUTTING_DOWN), told.instance(E)),
    ),
    "bucket": (BucketUnsound("ignores them", "use S3"),),
    "reports": (
        (told.filed(A, "intact"), told.filed(B), told.filed(C)),
        (told.filed(A), told.filed(B, age_seconds=30), told.filed(C, age_seconds=30)),
        (told.filed(A), told.filed(B), told.filed(C), told.filed(D, "intact", age_seconds=30)),
        (told.filed(A),),
        told.fresh(told.data_report(A, B, C), told.data_report(C, A, B), told.empty_report(D), told.empty_report(E)),
        told.fresh(told.data_report(A, B, C, trouble="etcd panics"), told.empty_report(D), told.empty_report(E)),
        told.fresh(told.data_report(A, B, C), told.empty_report(D, seat=InitialSlot.OPEN), told.empty_report(E)),
        told.fresh(told.data_report(A, B, C), told.empty_report(D, sight=LeaderView.LEADER), told.empty_report(E)),
        told.fresh(told.empty_report(D), told.empty_report(E)),
        told.fresh(
            told.data_report(A, data=ReportedData.DAMAGED, position=None, members=()),
            told.empty_report(D),
            told.empty_report(E),
        ),
    ),
    "exclusions": (
        (Exclusion(C, "burned", "admin", NOW, told.POSITION.end),),
        (Exclusion(A, "burned", "admin", NOW, told.POSITION.end),),
        (Exclusion(B, "burned", "admin", NOW, LogEnd(6, 5000)),),
    ),
    "snapshots": (
        (told.a_snapshot(bad=True),),
        (told.a_snapshot(told.snapshot_name(700, minutes_ago=9)), told.a_snapshot(bad=True)),
        (told.a_snapshot(), told.a_snapshot(MADE.name)),
    ),
    "manifest": (None, BROKEN, MADE, told.manifest(raft_index=1004), told.manifest(etcd_version="3.6.1")),
    "work": (
        NoTask(),
        TaskRunning(RescueLog(FIRST_GENERATION, OF_A), NOW),
        TaskEnded(TakeSnapshot(FIRST_GENERATION, rescued=OF_A), LONG_AGO, LONG_AGO, manifest=MADE),
        TaskEnded(RescueLog(FIRST_GENERATION, OF_A), LONG_AGO, LONG_AGO, BROKEN, final=True),
        TaskEnded(FetchSource(told.manifest()), LONG_AGO, LONG_AGO),
        TaskEnded(FetchSource(told.manifest()), LONG_AGO, LONG_AGO, BROKEN, final=True),
        TaskEnded(FetchSource(told.manifest()), LONG_AGO, NOW, SILENT),
    ),
    "log_archive": (ending_with(header()), ending_with(header(900)), replace(ending_with(header()), header=None)),
    "shipping": (Shipping(ShippingState.SHIPPING, header(series=replace(SERIES, first_index=900))),),
    "survey": (Damaged("a checksum differs"),),
    "alarms": (
        (Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE),),
        (Alarm(MemberId(0xDEAD), AlarmKind.CORRUPT), Alarm(told.MEMBERS[B], AlarmKind.NOSPACE)),
    ),
    "said_to_differ": tuple(frozenset({told.MEMBERS[each]}) for each in (A, D)),
    "leader_seen": (True,),
    "can_bump_revisions": (False,),
    "last_drill": (None,),
    "local": (replace(told.status(A), cluster_id=told.OTHER_CLUSTER), told.status(A, leader=None)),
}
RECALLED: dict[str, tuple[Any, ...]] = {
    "seen_since": ({}, dict.fromkeys(told.MEMBERS.values(), NOW - timedelta(minutes=59))),
    "learners": ({},),
    "differing": tuple(differing(told.a_healthy_three(), each).memory.cluster.differing for each in (A, B)),
    "no_generation_since": (LONG_AGO,),
    "no_quorum_since": (LONG_AGO,),
    "ended_since": ({}, {B: NOW}, dict.fromkeys((A, B, C, D), LONG_AGO)),
    "proven_loss": (proven_loss(NOW),),
    "rescue_trouble": ("etcd panics",),
    "failures": (9,),
    "listed": (None, ()),
    "manifest": (None,),
    "head": (None,),
    "formed": (None,),
}


def pool(name: str) -> list[Any]:
    """Return the distinct values of this fact: those of the examples, unknowns, and those in `MORE`."""
    found: list[Any] = [SILENT, NOT_ASKED] if name not in ("me", "answers", "work", "shipping") else []
    for value in (*(getattr(parent.observed, name) for parent in PARENTS), *MORE.get(name, ())):
        if value not in found:
            found.append(value)
    return found


def remembered_values(name: str) -> list[Any]:
    found: list[Any] = []
    part, field = FIELDS[name]
    for value in (*(getattr(getattr(parent.memory, part), field) for parent in PARENTS), *RECALLED.get(field, ())):
        if value not in found:
            found.append(value)
    return found


SEEN = {each.name: pool(each.name) for each in fields(Observation) if each.name not in ("now", "nonce", "clock_step")}
KNOWN = {name: remembered_values(name) for name in sorted({f"{part}_{field}" for part, field in FIELDS.values()})}


def with_one_thing_changed() -> Iterator[Example]:
    for parent in PARENTS:
        yield parent
        yield from (parent.seeing(**{name: value}) for name, values in SEEN.items() for value in values)
        yield from (parent.remembering(**{name: value}) for name, values in KNOWN.items() for value in values)


def with_several_things_changed(seed: int) -> Iterator[Example]:
    chance = random.Random(seed)
    for _ in range(MANY):
        seen = {name: chance.choice(SEEN[name]) for name in chance.sample(sorted(SEEN), chance.randint(1, 5))}
        known = {name: chance.choice(KNOWN[name]) for name in chance.sample(sorted(KNOWN), chance.randint(0, 2))}
        yield chance.choice(PARENTS).seeing(**seen).remembering(**known)


LOSSES = (
    told.a_lost_three(A),
    told.a_lost_three(A).seeing(
        work=TaskEnded(TakeSnapshot(FIRST_GENERATION, rescued=OF_A), LONG_AGO, LONG_AGO, manifest=MADE)
    ),
    WITH_A_TAIL,
    told.a_lost_three(D),
    told.all_terminated(),
    HERE := told.all_terminated().seeing(disk=Disk(None, Data.ABSENT, frozenset({told.manifest().sha256}))),
    HERE.seeing(fleet=told.a_lost_three().observed.fleet, reports=told.a_lost_three().observed.reports),
)


def fleets_of_a_loss() -> list[Any]:
    """Return fleets in which one instance has another state, is unknown to EC2, or was terminated by its group."""
    found: list[Any] = [SILENT, NOT_ASKED]
    for who, state in product((A, B, C, D, E), InstanceState):
        for survivors in ((A, D, E), (D, E)):
            states = {
                each: InstanceState.RUNNING if each in survivors else InstanceState.TERMINATED for each in told.IPS
            }
            states[who] = state
            found.append(told.fleet(*(told.instance(each, now) for each, now in states.items())))
            left_out = [told.instance(each, now) for each, now in states.items() if each != who]
            found.append(told.fleet(*left_out, unheard_of=frozenset({who})))
            found.append(told.fleet(*left_out, ended_by_group=frozenset({who})))
    return found


def reports_of_a_loss() -> list[Any]:
    """Return sets of reports in which one report differs, is stale, or is missing."""
    found: list[Any] = [SILENT, NOT_ASKED]
    a, b, d, e = told.data_report(A, B, C), told.data_report(B, A, C), told.empty_report(D), told.empty_report(E)
    others = [
        *(replace(each, sight=sight) for each in (a, d) for sight in LeaderView),
        *(replace(each, seat=InitialSlot.OPEN) for each in (d, e)),
        replace(a, position=TAIL),
        replace(a, position=replace(told.POSITION, pending_changes=True)),
        replace(a, position=None),
        replace(a, trouble="etcd panics"),
        replace(a, data=ReportedData.DAMAGED, position=None, members=()),
        replace(a, members=(told.entry(A), told.entry(D)), member_id=told.MEMBERS[A]),
        replace(a, restart_members=(told.entry(A),)),
        told.data_report(D, A, B),
        told.data_report(D, E, member_id=told.MEMBERS[D]),
        b,
        replace(b, position=replace(told.POSITION, last_index=1010)),
    ]
    for other in others:
        said = {each.instance: each for each in (a, d, e)} | {other.instance: other}
        found += [told.fresh(*said.values()), told.fresh(*(each for each in said.values() if each.instance != A))]
        found.append(told.fresh(*(each for each in said.values() if each != other)) + told.fresh(other, age_seconds=30))
    return [*found, told.fresh(a, d), told.fresh(a), told.fresh(d), told.fresh(d, e)]


OF_A_LOSS: dict[str, list[Any]] = {
    "fleet": fleets_of_a_loss(),
    "reports": reports_of_a_loss(),
    **{name: SEEN[name] for name in ("exclusions", "snapshots", "manifest", "work", "formed", "head", "bucket")},
    "can_bump_revisions": [True, False, SILENT],
}


def with_a_loss_changed(seed: int) -> Iterator[Example]:
    """Yield variations of a loss. The agent's own report counts as filed, or filing it would be the only action."""
    chance = random.Random(seed)
    for _ in range(MANY):
        seen = {name: chance.choice(OF_A_LOSS[name]) for name in chance.sample(sorted(OF_A_LOSS), chance.randint(1, 3))}
        example = chance.choice(LOSSES).seeing(**seen)
        while isinstance(action := example.decided.action, actions.FileReport):
            example = example.remembering(reported=action.report, reported_at=NOW)
        yield example


def must_be_sound(example: Example) -> type:
    """Check the rules' action and the one that is carried out. Return the type of the latter."""
    checked = example.checked
    is_sound(example.decided.action, example)
    is_sound(checked.action, example)
    assert checked.because
    return type(checked.action)


@pytest.mark.tier("night")
def test_every_single_exchange_is_decided_soundly() -> None:
    met = {must_be_sound(example) for example in with_one_thing_changed()}
    assert met >= {actions.Disarm, actions.ExpireSnapshots, actions.MarkBad, actions.WriteFormed}, (
        "actions that random examples seldom reach"
    )


def test_several_exchanges_at_once_are_decided_soundly() -> None:
    for example in with_several_things_changed(seed=1):
        must_be_sound(example)


def test_variations_of_a_loss_are_decided_soundly() -> None:
    done = Counter(must_be_sound(example) for example in with_a_loss_changed(seed=1))
    assert (
        min(done[each] for each in (actions.CreateGeneration, actions.BeginTask, actions.StopEtcd, actions.MarkBad))
        > 50
    ), f"too few: {done}"


@pytest.mark.parametrize("fifth", only(range(5), 0))
def test_no_safety_check_rejects_a_sound_decision(fifth: int) -> None:
    """Such a rejection would keep an agent waiting for ever."""
    for example in islice(with_one_thing_changed(), fifth, None, 5):
        must_be_sound(example)
        remembered = replace(example, memory=remember(example.memory, example.observed, example.policy))
        assert remembered.checked.action == remembered.decided.action, remembered.checked.because


def test_variations_of_an_expiring_copy_are_decided_soundly_and_pass_the_safety_checks() -> None:
    examples = (after_two_nights().seeing(**{name: value}) for name, values in SEEN.items() for value in values)
    deleting = [each for each in examples if isinstance(each.decided.action, actions.ExpireCopies)]
    assert {must_be_sound(each) for each in deleting} == {actions.ExpireCopies}


def test_variations_of_hung_instances_are_decided_soundly_and_pass_the_safety_checks() -> None:
    met = set()
    for parent, name in product((two_hang(), one_hangs(), two_woke_in_their_hooks()), sorted(SEEN)):
        for value in SEEN[name]:
            example = reporting(parent.seeing(**{name: value}).after_round())
            if isinstance(example.decided.action, actions.LetGroupReplace):
                met.add(example.decided.action.hung)
                assert must_be_sound(example) is actions.LetGroupReplace, example.checked.because
    assert met >= {(B, C), (C,)}


def test_variations_of_a_stopped_or_hung_majority_are_decided_soundly_and_pass_the_safety_checks() -> None:
    parents = (revivals.two_stopped(), revivals.two_hung(), revivals.claimed(revivals.two_stopped()))
    varied = (parent.seeing(**{name: value}) for parent in parents for name in sorted(SEEN) for value in SEEN[name])
    examples = (reporting(each.after_round()) for each in varied)
    # The loop reads the hold and the handover before such an action, and decides again.
    with_both = (each for each in examples if NOT_ASKED not in (each.observed.hold, each.observed.handover))
    booting = [each for each in with_both if each.decided.rule == "revive"]
    assert {must_be_sound(each) for each in booting} == {actions.ClaimRevival, actions.BootInstance}


def test_variations_of_a_silent_member_in_its_hook_are_decided_soundly_and_pass_the_safety_checks() -> None:
    parent = one_hangs_in_its_hook()
    examples = (parent.seeing(**{name: value}).after_round() for name, values in SEEN.items() for value in values)
    completing = [each for each in examples if isinstance(each.decided.action, actions.CompleteHookOf)]
    assert {must_be_sound(each) for each in completing} == {actions.CompleteHookOf}
