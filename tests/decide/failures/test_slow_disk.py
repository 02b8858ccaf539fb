"""What a working voter is, and what the agents do about slow and hung disks."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.polling.services import metrics_wanted
from agent.loop.facts import Reads, facts_to_read
from agent.model.aws.fleet import InstanceState
from agent.model.decision import actions
from agent.model.decision.tasks import Defragment
from agent.model.etcd.cluster import Answers, MemberMetrics
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED
from agent.model.memory import remember_probe
from agent.model.memory.attempts import Attempt
from agent.model.memory.health import HealthMemory, Standstill, Syncs
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    SILENT,
    TIMEOUT,
    A,
    B,
    C,
    D,
    a_healthy_three,
    client,
    fleet,
    for_each,
    instance,
    membership,
    peer,
    stalled,
    status,
    voter,
)
from tests.kit.examples.kept_volumes import first_use
from tests.kit.examples.memories import FILE_REPORT

METRICS = MemberMetrics(1000, has_leader=True, defragments=False, sync_count=100, sync_time=timedelta(seconds=1))


def ago(seconds):
    return NOW - timedelta(seconds=seconds)


def with_syncs(example=None, **milliseconds):
    means = {f"i-{name}": tuple(timedelta(milliseconds=each) for each in found) for name, found in milliseconds.items()}
    syncs = {MEMBERS[name]: Syncs(METRICS, each) for name, each in means.items()}
    return (example or a_healthy_three()).remembering(syncs=syncs)


def stalled_for(seconds, name=C, seen_by=A):
    example = a_healthy_three(seen_by).answering(name, stalled(name)).with_policy(replace_unhealthy=True)
    return example.remembering(standstills={MEMBERS[name]: Standstill(999, ago(seconds), (peer(name),))})


def after(example, action, outcome, seconds_ago):
    attempts = example.memory.attempts.after(Attempt(action, outcome, ago(seconds_ago)))
    return replace(example, memory=replace(example.memory, attempts=attempts))


SLOW = with_syncs(a=(300, 300, 300), b=(300, 300), c=(2, 60))


# ---- counting


@pytest.mark.parametrize("other", [stalled(C), status(C, leader=None)], ids=["stalled", "without a leader"])
def test_no_voter_leaves_beside_one_that_only_answers(other):
    leaving = a_healthy_three(B).seeing(lifecycle_target="Terminated").answering(C, other)
    assert "no quorum of the other 2 voters works" in leaving.checked.because
    assert "a quorum of the remaining voters works" in "".join(leaving.checks_against(actions.RemoveMember(MEMBERS[B])))


@pytest.mark.parametrize(
    "action",
    [
        actions.RemoveMember(MEMBERS[B]),
        actions.StopEtcd(actions.StopReason.MOVE),
        actions.ReloadEtcd(),
        actions.LetRootBeReplaced(),
        actions.MoveLeader(MEMBERS[C]),
        actions.BeginTask(Defragment(MEMBERS[B], client(B))),
    ],
    ids=lambda each: type(each).__name__,
)
def test_each_voluntary_change_is_probed_and_its_safety_check_sees_a_stalled_voter(action):
    example = a_healthy_three(B).seeing(lifecycle_target="Terminated")
    assert action.relies_on_voters()
    assert {*example.checks_against(action)} < {*example.answering(C, stalled(C)).checks_against(action)}


def test_whatever_ends_a_disk_or_adds_a_voter_is_probed_and_nothing_else():
    probed = (
        actions.AskToBeReplaced(),
        actions.AbandonLaunch(),
        actions.LetGroupReplace((), None),
        actions.PromoteMember(MEMBERS[D]),
        actions.RetireVolume(first_use(C)),
    )
    assert all(each.relies_on_voters() for each in probed)
    assert not any(
        each.relies_on_voters()
        for each in (actions.NoAction(), actions.StopEtcd(actions.StopReason.FENCED), FILE_REPORT)
    )


def test_a_due_index_reaches_each_answer():
    answers = a_healthy_three().answering(C, SILENT).observed.answers
    assert [answers.with_due(each).works(MEMBERS[B]) for each in (1000, 1001)] == [True, False]
    assert answers.with_due(1000).of[MEMBERS[C]] is SILENT


def test_a_voter_that_lags_does_not_keep_a_dead_member_in_the_list():
    listed = fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED))
    action = a_healthy_three().seeing(fleet=listed).answering(C, SILENT).answering(B, stalled(B)).action
    assert action == actions.RemoveMember(MEMBERS[C])
    assert not action.relies_on_voters()


def test_a_leader_that_hangs_is_none_once_a_member_names_its_successor():
    assert not a_healthy_three().answering(B, replace(status(B, leader=C), raft_term=8)).observed.local_is_leader
    assert a_healthy_three().answering(B, replace(status(B, leader=None), raft_term=8)).observed.local_is_leader


# ---- remembering


def health_after(*rounds, every=3):
    """Return the memory after these rounds of the leader's agent, each given by what it changes."""
    health = HealthMemory()
    for number, changes in enumerate(rounds):
        health = health.after(a_healthy_three().seeing(now=NOW + timedelta(seconds=every * number), **changes).observed)
    return health


def sees(answer, **more):
    return {"answers": a_healthy_three().answering(C, answer).observed.answers, **more}


HUNG = replace(stalled(C), due_index=0)
BLOCKED = replace(METRICS, applied_index=999)


def metrics_of_c(metrics):
    return sees(SILENT, metrics={MEMBERS[C]: metrics})


def test_a_member_stands_still_once_it_lacks_what_was_committed_five_seconds_ago():
    assert health_after(*[sees(HUNG)] * 2).standstills == {}
    health = health_after(*[sees(HUNG)] * 7)
    since = NOW + timedelta(seconds=6)
    assert health.stalled_since(since + timedelta(seconds=9)) == {}
    assert health.stalled_since(since + timedelta(seconds=10)) == {MEMBERS[C]: since}


@pytest.mark.parametrize(
    ("last", "goes_on"),
    [
        (sees(HUNG), True),
        (sees(SILENT), True),
        (metrics_of_c(BLOCKED), True),
        ({"membership": TIMEOUT}, True),
        (sees(status(C)), False),
        (sees(replace(HUNG, applied_index=998)), False),
        (sees(replace(HUNG, leader=None)), False),
        (metrics_of_c(TIMEOUT), False),
        (metrics_of_c(replace(BLOCKED, defragments=True)), False),
        (metrics_of_c(replace(BLOCKED, has_leader=False)), False),
        ({"answers": Answers(), "local": TIMEOUT}, False),
        (sees(SILENT, membership=membership(voter(A), voter(B), replace(voter(C), peer_urls=(peer(D),)))), False),
        (sees(HUNG, membership=replace(a_healthy_three().observed.membership, cluster_id=OTHER_CLUSTER)), False),
    ],
)
def test_a_standstill_goes_on_only_while_nothing_speaks_against_it(last, goes_on):
    before = health_after(*[sees(HUNG)] * 3).standstills
    assert (health_after(*[sees(HUNG)] * 3, last).standstills == before) is goes_on


def test_a_stall_is_remembered_until_the_member_works_or_is_removed():
    stall, gone = [sees(HUNG)] * 7, metrics_of_c(TIMEOUT)
    assert health_after(*stall[:3], gone).unrecovered == set()
    assert health_after(*stall, gone, gone).unrecovered == {MEMBERS[C]}
    assert health_after(*stall, gone, sees(status(C))).unrecovered == set()
    assert health_after(*stall, sees(SILENT, membership=membership(voter(A), voter(B)))).unrecovered == set()


def test_a_time_without_a_quorum_is_not_held_against_a_member():
    assert health_after(*[sees(HUNG)] * 3, *[{"membership": TIMEOUT}] * 11, sees(HUNG)).standstills == {}


def test_a_probe_stays_due_but_never_more_than_is_committed():
    example = a_healthy_three()
    probed = remember_probe(example.memory, example.answering(C, replace(HUNG, due_index=1001)).observed)
    assert probed.health.due_in(example.observed) == 1000
    assert HealthMemory().due_in(example.observed) == 0


def test_the_mean_sync_is_that_between_two_reads():
    def read(count, seconds):
        return {"metrics": {MEMBERS[A]: replace(METRICS, sync_count=count, sync_time=timedelta(seconds=seconds))}}

    reads = (read(100, 1), read(110, 4), {"metrics": NOT_ASKED}, read(110, 4), read(120, 5))
    assert health_after(*reads).syncs[MEMBERS[A]].means == (timedelta(seconds=0.3), timedelta(seconds=0.1))
    assert health_after(*reads, read(3, 1)).syncs[MEMBERS[A]].means == (), "etcd has restarted"
    assert health_after(*reads, {"local": status(A, leader=B)}).syncs == {}


@pytest.mark.parametrize(
    ("example", "wanted"),
    [
        (a_healthy_three(B), []),
        (a_healthy_three(B).answering(C, SILENT), [C]),
        (a_healthy_three(), [A]),
        (a_healthy_three().seeing(membership=membership(voter(A))), []),
        (with_syncs(a=(2,)), []),
        (with_syncs(a=(2,)).seeing(local=replace(status(A), applied_index=1001)), [A]),
        (with_syncs(a=(300,)).seeing(local=replace(status(A), applied_index=1001)), [A, B, C]),
    ],
    ids=["a follower", "one is silent", "first", "only voter", "idle", "busy", "slow"],
)
def test_metrics_are_read_only_where_they_can_show_something(example, wanted):
    assert [each.name for each in metrics_wanted(example.observed, example.memory)] == wanted
    assert (Reads.METRICS in facts_to_read(*example.values)) is bool(wanted)


# ---- the leader's disk


def test_the_lead_goes_from_a_slow_disk_to_a_fast_one():
    assert SLOW.action == actions.MoveLeader(MEMBERS[C])
    assert "300 ms on i-a, and 60 ms on i-c" in SLOW.checked.because
    assert after(SLOW, actions.MoveLeader(MEMBERS[B]), actions.Outcome.DONE, 300).action == actions.MoveLeader(
        MEMBERS[C]
    )


@for_each(
    all_are_slow=with_syncs(a=(300, 300, 300), b=(300, 300), c=(2, 61)),
    one_fast_read=with_syncs(a=(300, 49, 300), b=(2, 2), c=(2, 2)),
    two_reads=with_syncs(a=(300, 300), b=(2, 2), c=(2, 2)),
    one_read_of_the_others=with_syncs(a=(300, 300, 300), b=(2,)),
    the_fast_one_is_stalled=SLOW.answering(C, stalled(C)),
    just_moved=after(SLOW, actions.MoveLeader(MEMBERS[B]), actions.Outcome.DONE, 299),
    just_failed=after(SLOW, actions.MoveLeader(MEMBERS[B]), actions.Outcome.MAYBE, 29),
    a_handover=SLOW.seeing(membership=membership(voter(A), replace(voter(B), in_handover=True), voter(C))),
    a_short_stall=stalled_for(19, A, seen_by=B),
)
def test_the_lead_stays(example):
    assert example.decided.action == actions.NoAction()


def test_a_follower_takes_the_lead_from_a_stalled_leader():
    assert stalled_for(20, A, seen_by=C).action == actions.MoveLeader(MEMBERS[B], client(A))


def test_the_safety_check_wants_a_reason_for_a_transfer():
    assert with_syncs(a=(49,)).checks_against(actions.MoveLeader(MEMBERS[B]))


# ---- a voter that stays stalled


@for_each(
    beside_a_voter_that_waits=stalled_for(121).seeing(
        fleet=fleet(instance(A), instance(B, lifecycle="Terminating:Wait"), instance(C))
    ),
    by_the_leader=stalled_for(121),
    by_a_follower=stalled_for(141, seen_by=B),
)
def test_it_is_marked_unhealthy(example):
    assert example.action == actions.MarkUnhealthy(MEMBERS[C], C)
    assert example.action.relies_on_voters()


def test_a_hold_tag_keeps_its_instance():
    tagged = replace(instance(C), hold=Hold("a tag", "its disk is being examined"))
    example = stalled_for(600).seeing(fleet=fleet(instance(A), instance(B), tagged))
    assert example.decided.action == actions.NoAction()
    assert example.checks_against(actions.MarkUnhealthy(MEMBERS[C], C))


@for_each(
    too_early=stalled_for(119),
    too_early_for_a_follower=stalled_for(139, seen_by=B),
    its_own_agent=stalled_for(600, seen_by=C),
    not_allowed=stalled_for(600).with_policy(replace_unhealthy=False),
    just_asked=after(stalled_for(600), actions.MarkUnhealthy(MEMBERS[C], C), actions.Outcome.DONE, 599),
    the_quorum_needs_it=stalled_for(600).answering(B, stalled(B)),
    an_instance_launches=stalled_for(600).seeing(
        fleet=fleet(*map(instance, (A, B, C)), instance(D, lifecycle="Pending:Wait"))
    ),
    in_standby=stalled_for(600).seeing(fleet=fleet(instance(A), instance(B), instance(C, lifecycle="Standby"))),
)
def test_it_is_only_named(example):
    assert example.decided.action == actions.NoAction()
    assert "i-c (c) is stalled" in example.decided.because


@for_each(
    it_works=stalled_for(600).answering(C, status(C)),
    it_is_only_silent=a_healthy_three().answering(C, SILENT),
    the_quorum_needs_it=stalled_for(600).answering(B, stalled(B)),
    no_quorum=stalled_for(600).seeing(membership=TIMEOUT),
    an_unmanaged_member=stalled_for(600).seeing(membership=membership(voter(A), replace(voter(B), name="x"), voter(C))),
)
def test_the_safety_check_rejects_marking_it(example):
    assert example.checks_against(actions.MarkUnhealthy(MEMBERS[C], C))
