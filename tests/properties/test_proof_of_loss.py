"""Recovery's promise: where the proof says *lost*, no schedule can ever elect a leader again.

Random lives of a fleet (histories.py) in a model of etcd's raft (raft.py) end in a disaster or not; honest agents
report; then the proof is asked. What could still happen is worked out from the model's truth, which no agent sees:
every disk that exists anywhere, whoever lists or names it. The stories at the end are the counter-examples that the
model found, each reduced to its shortest form, against rules that were, are or might be the proof's.
"""

from __future__ import annotations

import os
import random
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from agent.decide.recovery import loss
from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.decide.recovery.source import best_survivor
from agent.model.fleet import InstanceState
from agent.model.generation import InitialSlot, Report, ReportedData
from agent.model.ids import InstanceId, MemberId, PeerUrl
from agent.model.known import Unknown
from agent.model.members import LogPosition
from tests.decide.examples import Example
from tests.properties.histories import EPOCH, FAIR, Clients, Machine, Weather
from tests.properties.raft import (
    Kind,
    Log,
    Member,
    campaign,
    can_ever_lead,
    ends_of,
    explore,
    propose,
    replicate,
    rescuable_end,
)

LIVES = int(os.environ.get("PROOF_LIVES", "900"))
"""How many lives are tried; all seeds are fixed, and more of them are others: `PROOF_LIVES=20000` takes minutes."""

BUDGET = 4000  # lives within which each mutation of the proof must be refuted

pytestmark = pytest.mark.timeout(max(300, LIVES))  # chance takes its time on a busy machine


def lived(seed: int, weather: Weather = FAIR) -> Clients:
    return Clients.begin(random.Random(seed), weather).whole()


def verdict(example: Example) -> Lost | NotProven:
    return judge_loss(*example.values)


def told(seed: int, world: Clients, example: Example) -> str:
    reports = () if isinstance(example.o.reports, Unknown) else example.o.reports
    filed = [f"{each.age_seconds:.0f} s old: {each.report}" for each in reports]
    return "\n".join([f"seed {seed}", *world.story, *filed, f"can come back: {world.can_come_back}"])


# ---- a) soundness


def test_what_is_lost_never_has_a_leader_again() -> None:
    said: Counter[str] = Counter()
    for seed in range(LIVES):
        world = lived(seed)
        example = world.example()
        lost = isinstance(verdict(example), Lost)
        assert not (lost and world.can_come_back), told(seed, world, example)
        said["lost" if lost else "alive" if world.can_come_back else "not proven"] += 1
    assert min(said[each] for each in ("lost", "alive", "not proven")) > LIVES // 50, f"about nothing: {said}"


def test_nor_in_the_middle_of_a_life() -> None:
    for seed in range(10_000, 10_000 + LIVES // 10):
        world = Clients.begin(random.Random(seed))
        for _ in range(12):
            world.live(2)
            world.pass_time(world.chance.choice((5, 12, 31)))
            example = world.example()
            lost = isinstance(verdict(example), Lost)
            assert not (lost and world.can_come_back), told(seed, world, example)


@settings(
    max_examples=max(50, LIVES // 20),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
@given(st.randoms(use_true_random=False))
def test_nor_in_any_life_that_hypothesis_thinks_of(chance: random.Random) -> None:
    world = Clients.begin(chance).whole()
    example = world.example()
    assert not (isinstance(verdict(example), Lost) and world.can_come_back), told(-1, world, example)


def test_what_was_lost_stays_lost_while_the_fleet_lives_on() -> None:
    """The verdict is carried out later than it was found: whatever happens meanwhile, nobody leads."""
    for seed in range(LIVES // 3):
        world = lived(seed)
        if isinstance(verdict(world.example()), Lost):
            world.wake()
            world.heal()
            for _ in range(25):
                world.step()
                assert not [each.name for each in world.leaders], told(seed, world, world.example())


# ---- the oracle itself


def few(seed: int) -> Iterator[tuple[list[Member], list[Member]]]:
    """States of three members or fewer, from the middle of lives: those that run, and those that only vote."""
    world = Clients.begin(random.Random(seed))
    for _ in range(6):
        world.live(3)
        if 1 <= len(world.holders) <= 3:
            yield world.holders, world.repaired


def test_the_closed_form_says_what_every_schedule_says() -> None:
    said: Counter[bool] = Counter()
    for seed in range(150):
        for members, _ in few(seed):
            for forgetful in (False, True):
                still = [replace(each, leading=False, match={}) for each in members]
                possible = can_ever_lead(still, forgetful=forgetful) is not None
                assert explore(still, forgetful=forgetful) == possible, f"seed {seed}: {still}"
                said[possible] += 1
    assert min(said[True], said[False]) > 50, said


def test_the_model_elects_and_commits_as_raft_does() -> None:
    a, b, c = (Member.founder(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b])
    assert replicate(a, b)
    assert a.commit == len(a.log) == 4
    assert not campaign(c, [a, b]), "both have voted in its term"
    assert not campaign(c, [a, b]), "its log is behind"
    assert a.term == c.term == 3
    assert not a.leading, "it has heard of a higher term"
    assert campaign(b, [c]), "b has what was committed"
    assert replicate(b, c)
    assert c.log == b.log


def test_the_model_waits_for_a_change_to_be_applied() -> None:
    a, b, c = (Member.founder(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b, c])
    assert propose(a, Kind.REMOVE, 3)
    assert not propose(a, Kind.REMOVE, 2), "one at a time"
    replicate(a, b)
    assert a.commit == 5
    assert a.lists.voters == {1, 2, 3}, "committed, and not applied"
    replicate(a, b)
    a.stand_down()
    assert not a.may_campaign
    a.apply()
    assert a.lists.voters == {1, 2}
    assert a.may_campaign


# ---- b) liveness: it waits for nothing that will not come


def when_everybody_reports(seed: int) -> Clients:
    """Whoever was dying is dead, whoever was stopped or broken has come back, and all have said what they have."""
    world = lived(seed)
    for machine in [each for each in world.machines if each.exists]:
        if machine.state is InstanceState.SHUTTING_DOWN:
            world.end(machine)
            continue
        machine.state, machine.asleep, machine.damaged = InstanceState.RUNNING, False, False
        machine.process = machine.member is not None
    for founder in [each for each in world.founders if each.exists]:
        world.found(founder)
    world.heal()
    world.pass_time(31)
    for machine in [each for each in world.machines if each.up and not each.sees]:
        machine.report, machine.filed = world.report(machine), world.clock
    return world


def has_lost_its_quorum(report: Report, world: Clients) -> bool:
    voters = {each.id for each in report.members if not each.is_learner}
    there = {member.id for member in world.holders} & voters
    return 2 * len(there) <= len(voters)


def test_it_says_so_once_everybody_has_reported_and_no_list_has_a_quorum_left() -> None:
    said: Counter[str] = Counter()
    for seed in range(LIVES // 2):
        world = when_everybody_reports(seed)
        found = verdict(world.example(clear=True))
        holders = [machine.report for machine in world.machines if machine.raft is not None and machine.report]
        if world.leaders or not all(has_lost_its_quorum(each, world) for each in holders):
            said["alive, by somebody's list"] += 1
            assert isinstance(found, NotProven), told(seed, world, world.example(clear=True))
        elif is_plain(world) and any(each.up for each in world.machines):
            said["lost"] += 1
            assert isinstance(found, Lost), f"{found}\n{told(seed, world, world.example(clear=True))}"
        else:
            said["lost" if isinstance(found, Lost) else "lost, and the proof waits"] += 1
    assert said["lost"] > 4 * said["lost, and the proof waits"], said
    assert said["alive, by somebody's list"] > 100, said


def is_plain(world: Clients) -> bool:
    """Nothing of what the proof waits for although nothing will come of it; see the stories below."""
    told = [each.report for each in world.filed()]
    unnamed = any(not entry.name for report in told for entry in report.members)
    holders = [each for each in told if each.data is not ReportedData.NONE]
    vague = any(each.restart_members or (each.position and each.position.pending_changes) for each in holders)
    return not unnamed and not vague


# ---- c) the survivor's choice


def rescued(member: Member) -> Log:
    return member.log[: max(member.commit, rescuable_end(member))]


def test_the_best_survivor_has_all_that_was_ever_committed_and_is_left() -> None:
    """In what a rescue keeps of its log; and all that any survivor knows to be committed is there, too."""
    choices = 0
    for seed in range(LIVES // 2):
        world = lived(seed)
        found = verdict(world.example())
        if not isinstance(found, Lost):
            continue
        best = best_survivor(found.holders)
        if best is None:
            continue
        homes = {machine.name: machine for machine in world.machines}
        survivors = {each.instance: homes[each.instance].member for each in found.holders if sound(each)}
        logs = {name: rescued(member) for name, member in survivors.items() if member is not None}
        log = logs[best.instance]
        for member in survivors.values():
            assert member is not None
            known = member.log[: member.commit]
            assert log[: len(known)] == known, told(seed, world, world.example())
        assert common(log, world.committed) == max(common(each, world.committed) for each in logs.values())
        choices += len(logs) > 1
    assert choices > LIVES // 100


def sound(report: Report) -> bool:
    return report.data is ReportedData.INTACT


def common(one: Log, other: Log) -> int:
    return next((i for i, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))


# ---- d) teeth: each part of the proof is there for a life in this model
#
# Learners, lists after a restart, pending changes, and reports that are old or from before an end are too seldom all
# that stands in the way (once in 6,000 lives): theirs are stories. The grace without a leader has none: with reports
# younger than every end, the model finds no life in which it matters.

Judge = Callable[[Example], bool]
"""Whether a mutated proof says `lost`."""


def proves(change: Callable[[Example], Example]) -> Judge:
    return lambda example: isinstance(verdict(change(example)), Lost)


def reports_with(change: Callable[[Report], Report]) -> Judge:
    def changed(example: Example) -> Example:
        assert not isinstance(example.o.reports, Unknown)
        return example.seeing(reports=tuple(replace(each, report=change(each.report)) for each in example.o.reports))

    return proves(changed)


def without_clauses(*kept: Callable[[loss._Facts], Iterator[loss.Blocked]]) -> Judge:
    def judge(example: Example) -> bool:
        facts = loss._facts(*example.values)
        return not isinstance(facts, NotProven) and not any(list(clause(facts)) for clause in kept)

    return judge


def nobody_is_stale(example: Example) -> Example:
    assert not isinstance(example.o.reports, Unknown)
    return example.seeing(reports=tuple(replace(each, age_seconds=0.0) for each in example.o.reports))


def the_dying_are_dead(example: Example) -> Example:
    assert not isinstance(example.o.fleet, Unknown)
    dead = {InstanceState.SHUTTING_DOWN: InstanceState.TERMINATED}
    listed = tuple(replace(each, state=dead.get(each.state, each.state)) for each in example.o.fleet.instances)
    return example.seeing(fleet=replace(example.o.fleet, instances=listed))


def the_stopped_are_dead(example: Example) -> Example:
    assert not isinstance(example.o.fleet, Unknown)
    dead = {InstanceState.STOPPED: InstanceState.TERMINATED}
    listed = tuple(replace(each, state=dead.get(each.state, each.state)) for each in example.o.fleet.instances)
    return example.seeing(fleet=replace(example.o.fleet, instances=listed))


def whoever_is_not_listed_is_gone(example: Example) -> Example:
    assert not isinstance(example.o.fleet, Unknown)
    listed = {each.id for each in example.o.fleet.instances}
    everybody = {machine for machine in example.memory.recovery.named_since if machine not in listed}
    return example.seeing(fleet=replace(example.o.fleet, ended_by_group=frozenset(everybody)))


def whoever_is_unheard_of_is_gone(example: Example) -> Example:
    """However young: EC2 may not know a new instance yet."""
    return example.remembering(named_since=dict.fromkeys(example.memory.recovery.named_since, EPOCH))


def without_learners(report: Report) -> Report:
    return replace(report, members=tuple(each for each in report.members if not each.is_learner))


def without_pending(report: Report) -> Report:
    return replace(report, position=report.position and replace(report.position, pending_changes=False))


def without_restarts(report: Report) -> Report:
    return replace(report, restart_members=())


def only_the_longest_list_counts(facts: loss._Facts) -> Iterator[loss.Blocked]:
    """One holder's list, the newest, for all of them."""
    held: set[MemberId | None] = {each.member_id for each in facts.holders}
    for newest in sorted(facts.holders, key=lambda each: -(each.position.committed_index if each.position else 0))[:1]:
        if loss._why_electable(newest, held):
            yield loss.Blocked(newest.instance, "may be elected")


def only_members_count(facts: loss._Facts) -> Iterator[loss.Blocked]:
    """Holders of data who are still in the newest list; whoever was removed is not asked."""
    held: set[MemberId | None] = {each.member_id for each in facts.holders}
    newest = max(facts.holders, key=lambda each: each.position.committed_index if each.position else 0, default=None)
    listed = {each.id for each in newest.members} if newest else set()
    for holder in facts.holders:
        if holder.member_id in listed and loss._why_electable(holder, held & listed):
            yield loss.Blocked(holder.instance, "may be elected")


def most_of_the_fleet_will_do(facts: loss._Facts) -> Iterator[loss.Blocked]:
    """A majority of the live instances has reported."""
    absent = [each for each in facts.fleet.live if each.id not in facts.fresh]
    if 2 * len(absent) >= len(facts.fleet.live):
        yield loss.Blocked("the fleet", "most are missing")


MUTATIONS: dict[str, Judge] = {
    "nobody is asked whether the fleet is here": without_clauses(loss._member_blockers, loss._quorum_blockers),
    "most of the fleet will do": without_clauses(
        most_of_the_fleet_will_do, loss._member_blockers, loss._quorum_blockers
    ),
    "nobody is accounted for": without_clauses(loss._report_blockers, loss._quorum_blockers),
    "nobody counts quorums": without_clauses(loss._report_blockers, loss._member_blockers),
    "quorums are counted in the newest list alone": without_clauses(
        loss._report_blockers, loss._member_blockers, only_the_longest_list_counts
    ),
    "whoever was removed counts for nothing": without_clauses(
        loss._report_blockers, loss._member_blockers, only_members_count
    ),
    "an open seat is as good as a spent one": reports_with(
        lambda each: replace(each, seat=InitialSlot.SPENT if each.seat is InitialSlot.OPEN else each.seat)
    ),
    "shutting down is as good as terminated": proves(the_dying_are_dead),
    "stopped is as good as terminated": proves(the_stopped_are_dead),
    "not listed is as good as terminated": proves(whoever_is_not_listed_is_gone),
    "unheard of is as good as terminated": proves(whoever_is_unheard_of_is_gone),
}


@pytest.mark.parametrize("mutation", MUTATIONS)
def test_without_any_part_of_it_the_proof_is_refuted(mutation: str) -> None:
    judge = MUTATIONS[mutation]
    for seed in range(BUDGET):
        world = lived(seed)
        example = world.example()
        if judge(example) and world.can_come_back:
            print(f"{mutation}: refuted by seed {seed}")  # noqa: T201
            return
    pytest.fail(f"not refuted in {BUDGET} lives")


# ---- stories: what the model found, told in its shortest form


class Even(random.Random):
    """No chance at all: everybody hears, nothing is lost, the middle one is chosen."""

    def random(self) -> float:
        return 0.5


def fleet_of(count: int) -> tuple[Clients, list[Machine]]:
    """So many founders, all started; the first leads."""
    world = Clients(Even())
    world.founders = tuple(world.launch() for _ in range(count))
    for number, machine in enumerate(world.founders, 1):
        world.homes[number], machine.seat = machine, InitialSlot.OPEN
    for machine in world.founders:
        world.found(machine)
    world.elect(world.founders[0])
    world.sync(world.founders[0])
    return world, list(world.founders)


def join(world: Clients, leader: Machine) -> Machine:
    """A newcomer, started as a learner, in sync, and known by name."""
    spare = world.launch()
    world.add(leader)
    world.sync(leader)
    world.start_joined(leader, spare)
    world.sync(leader)
    assert spare.member is not None
    world.say(leader, Kind.PUBLISH, spare.member.id)
    world.sync(leader)
    return spare


def change(world: Clients, leader: Machine, kind: Kind, machine: Machine) -> None:
    assert machine.member is not None
    assert world.say(leader, kind, machine.member.id)
    world.sync(leader)


def cut_off(machine: Machine) -> None:
    machine.asleep, machine.side = True, 9


def after_a_silence(world: Clients) -> Clients:
    world.pass_time(31)
    world.pass_time(1)
    return world


def unlisted(machine: Machine, example: Example) -> Example:
    assert not isinstance(example.o.fleet, Unknown)
    rest = tuple(each for each in example.o.fleet.instances if each.id != machine.name)
    return example.seeing(fleet=replace(example.o.fleet, instances=rest))


def whom_nobody_names() -> tuple[Clients, Machine]:
    """Of three, A is cut off while D replaces B and C, which are terminated, and leads alone in the end.

    A's list is long out of date, as A's own report shows; D's is not heard.
    """
    world, (a, b, c) = fleet_of(3)
    world.elect(b)
    world.sync(b)
    cut_off(a)
    d = join(world, b)
    change(world, b, Kind.PROMOTE, d)
    change(world, b, Kind.REMOVE, c)
    world.end(c)
    change(world, b, Kind.REMOVE, a)
    world.elect(d)
    world.sync(d)
    change(world, d, Kind.REMOVE, b)
    world.end(b)
    assert d.member is not None
    assert d.member.lists.voters == {d.member.id}
    return world, d


def test_a_leader_that_is_shutting_down_and_whom_no_report_names_still_leads() -> None:
    """Found by seed 6997 of the first driver. A fleet that is refreshed comes near to this every time."""
    world, d = whom_nobody_names()
    d.state = InstanceState.SHUTTING_DOWN
    after_a_silence(world)
    assert world.can_come_back
    assert isinstance(verdict(world.example(clear=True)), NotProven)


def test_a_member_in_the_warm_pool_whom_no_report_names_may_be_brought_back() -> None:
    """Of a warm pool that takes instances back on scale-in."""
    world, d = whom_nobody_names()
    assert d.member is not None
    d.member.settle()
    world.kill(d)
    d.state, d.lifecycle = InstanceState.STOPPED, "Warmed:Stopped"
    after_a_silence(world)
    assert world.can_come_back
    assert isinstance(verdict(world.example(clear=True)), NotProven)


def test_the_limit_a_member_whom_nobody_names_and_nobody_lists_defeats_the_proof() -> None:
    """The proof is as good as EC2's listing by tag and by group: this is what it cannot see."""
    world, d = whom_nobody_names()
    d.bucket = False
    example = after_a_silence(world).example(clear=True)
    assert isinstance(verdict(example), NotProven)
    assert isinstance(verdict(unlisted(d, example)), Lost)
    assert world.can_come_back


def test_a_founder_whose_data_is_unreadable_does_not_excuse_the_others() -> None:
    """Found when damage came to hide lists: two of three founders have not started, and may."""
    world = Clients(Even())
    world.founders = tuple(world.launch() for _ in range(3))
    for number, machine in enumerate(world.founders, 1):
        world.homes[number], machine.seat = machine, InitialSlot.OPEN
    broken = world.founders[2]
    world.found(broken)
    world.kill(broken)
    broken.damaged = True
    after_a_silence(world)
    assert world.can_come_back
    found = verdict(world.example(clear=True))
    assert isinstance(found, NotProven)
    assert {each.who for each in found.blockers} == {each.name for each in world.founders[:2]}


def test_reports_from_before_a_change_of_leader_say_nothing_about_what_came_after() -> None:
    """Found by `Clients.rush`. Every report is fresh, and was true when it was filed.

    A partition of half a minute; all four say so. It heals; the spare D is promoted, B and C, which are being
    terminated, leave, and end. A and D serve on, and have no reason to report; E, which cannot reach them, judges.
    """
    world, (a, b, c) = fleet_of(3)
    d = join(world, a)
    world.launch().side = 5
    for side, machine in enumerate((a, b, c, d)):
        machine.side = side
    world.pass_time(31)
    for machine in (a, b, c, d):
        machine.side = 0
    world.elect(a)
    world.sync(a)
    for kind, machine in ((Kind.PROMOTE, d), (Kind.REMOVE, b), (Kind.REMOVE, c)):
        change(world, a, kind, machine)
    world.end(b)
    world.end(c)
    world.pass_time(15)
    assert world.can_come_back
    assert a.sees
    assert d.sees
    example = world.example(clear=True)
    assert isinstance(verdict(example), NotProven)
    assert isinstance(verdict(example.remembering(ended_since={})), Lost), "that is what it is remembered for"
    world.pass_time(15)
    later = world.example(clear=True).remembering(ended_since={})
    assert isinstance(verdict(later), NotProven), "and after a while they are too old"
    assert proves(nobody_is_stale)(later)


def test_a_reporter_that_is_killed_after_its_report_may_go_back_to_its_old_list() -> None:
    """Found when etcds came to be killed after the verdict: one voter grows to two, and the second dies.

    The first has applied that there are two; its hard state has not been written since. Killed and started again,
    it is the only voter of the list it starts with, and elects itself (etcd-io/etcd#20055 shows the same gap).
    """
    world, a = one_that_grew_to_two()
    after_a_silence(world)
    assert can_ever_lead(world.holders) is None
    example = world.example(clear=True)
    world.kill(a)
    assert a.member is not None
    assert campaign(a.member, [])
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_restarts)(example)


def one_that_grew_to_two() -> tuple[Clients, Machine]:
    world, (a,) = fleet_of(1)
    d = join(world, a)
    change(world, a, Kind.PROMOTE, d)
    assert a.member is not None
    assert a.member.saved_commit < a.member.applied
    world.end(d)
    return world, a


def test_a_list_that_its_disk_has_not_heard_the_commit_of_is_not_its_last_word() -> None:
    """The same, killed before its report."""
    world, a = one_that_grew_to_two()
    assert a.member is not None
    a.member.saved_applied = a.member.applied
    world.kill(a)
    example = after_a_silence(world).example(clear=True)
    assert world.can_come_back
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_restarts)(example)


def test_a_change_that_is_committed_and_not_applied_yet_is_waited_for() -> None:
    """The teeth of pending changes: of two voters one was removed, and ended; the other has yet to apply that."""
    world, (a, b) = fleet_of(2)
    assert a.member is not None
    assert b.member is not None
    assert propose(a.member, Kind.REMOVE, b.member.id)
    assert replicate(a.member, b.member)
    assert a.member.applied < a.member.commit
    world.end(b)
    world.clock += 31
    a.report, a.filed = world.report(a), world.clock
    world.clock += 1
    example = world.example(clear=True)
    assert world.can_come_back is a.member
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_pending)(example)


def test_a_learner_may_have_been_promoted_since() -> None:
    """The teeth of learners: to A, D is one; D and A are all the voters there are, and EC2 does not list D."""
    world, (a, b, c) = fleet_of(3)
    d = join(world, a)
    world.elect(b)
    world.sync(b)
    cut_off(a)
    change(world, b, Kind.PROMOTE, d)
    change(world, b, Kind.REMOVE, c)
    world.end(c)
    world.elect(d)
    world.sync(d)
    change(world, d, Kind.REMOVE, b)
    world.end(b)
    d.bucket = False
    example = unlisted(d, after_a_silence(world).example(clear=True))
    assert world.can_come_back
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_learners)(example)


def test_a_last_removal_that_its_beneficiary_does_not_know_of_loses_the_quorum() -> None:
    """Not a fault of the proof but of two voters: the one that stays has the removal, and does not know it committed.

    By the newest list all voters are alive, and yet nobody can ever lead; the survivor's log has everything.
    """
    world, (a, b) = fleet_of(2)
    world.elect(b)
    world.sync(b)
    assert b.member is not None
    assert a.member is not None
    assert propose(b.member, Kind.REMOVE, b.member.id)
    assert replicate(b.member, a.member)
    assert b.member.commit == len(b.member.log)
    world.note(b.member)
    world.end(b)
    example = after_a_silence(world).example(clear=True)
    assert world.can_come_back is None
    assert isinstance(verdict(example), Lost)
    assert a.member.log == world.committed


def test_a_learner_that_was_never_started_and_whose_instance_is_gone_is_written_off_by_its_id() -> None:
    """One life in twenty ends like this: a join under way, and a disaster that takes the newcomer, too."""
    world, (a, b, c) = fleet_of(3)
    spare = world.launch()
    world.add(a)
    world.sync(a)
    for machine in (spare, b, c):
        world.end(machine)
    after_a_silence(world)
    assert world.can_come_back is None
    found = verdict(world.example(clear=True))
    assert isinstance(found, NotProven)
    assert [each for each in found.blockers if "`--exclude 4`" not in each.why] == []
    world.excluded_ids.add(4)
    assert isinstance(verdict(world.example(clear=True)), Lost)


def test_a_learner_that_has_received_nothing_yet_keeps_nobody_from_recovery() -> None:
    world, (a, b, c) = fleet_of(3)
    spare = world.launch()
    world.add(a)
    world.sync(a)
    world.start_joined(a, spare)
    for machine in (b, c):
        world.end(machine)
    after_a_silence(world)
    assert spare.member is not None
    assert not spare.member.log
    assert world.can_come_back is None
    assert isinstance(verdict(world.example(clear=True)), Lost)


# ---- stories of survivors


def surviving(member: Member) -> Report:
    """What an agent files of a member whose process has stopped."""
    last_index = max(member.commit, rescuable_end(member))
    name, url = InstanceId(f"i-{member.id:02d}"), PeerUrl(f"http://10.0.0.{member.id}:2380")
    position = LogPosition(
        member.log[last_index - 1].term, last_index, member.commit, ends=ends_of(member.log[:last_index])
    )
    return Report(name, url, "boot", ReportedData.INTACT, member_id=MemberId(member.id), position=position)


def test_a_stale_branch_may_look_more_complete_than_what_was_committed() -> None:
    """Three changes of leader (figure 8 of the raft paper) among five, of which B and E are left.

    Term 2: A appends an entry X, which only E receives. Term 3: C and D elect B, whose own entry reaches nobody.
    Term 4: C and E elect A, which spreads X and an entry of its own to C and D; that commits both. E hears that X is
    committed in a message that ends with X. Now E ends with X of term 2, and B with an entry of term 3 that never
    counted, both at the same index: raft's order prefers B. (In raft's own elections C or D would keep B from
    winning.) It takes a leader that sends E less than it has: 20,000 random lives have not come upon it.
    So reports tell where the entries of each term end: B has another one where E knows what is committed.
    """
    a, b, c, d, e = (Member.founder(who, range(1, 6)) for who in range(1, 6))
    assert campaign(a, [c, d])
    replicate(a, e)
    assert not campaign(b, [c, d]), "term 2 is taken"
    assert campaign(b, [c, d])
    a.stand_down()
    assert not campaign(a, [c, e]), "term 3 is taken"
    assert campaign(a, [c, e])
    replicate(a, c)
    replicate(a, d)
    assert a.commit == 7
    replicate(a, e, upto=6)
    assert (e.commit, e.position, b.position) == (6, (2, 6), (3, 6))
    best = best_survivor([surviving(b), surviving(e)])
    assert best is not None
    assert best.member_id == e.id


def test_a_survivor_that_is_being_removed_is_not_the_best() -> None:
    """Found by the survivors' property, seed 680: a rescue cannot declare the removal of its own member committed.

    C has received its own removal and a write behind it, and has not heard that they are committed; B has.
    """
    a, b, c = (Member.founder(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b, c])
    assert propose(a, Kind.REMOVE, 3)
    assert propose(a, Kind.WRITE)
    replicate(a, c)
    replicate(a, b)
    replicate(a, b)
    assert b.commit == len(b.log) == 6
    best = best_survivor([surviving(b), surviving(c)])
    assert best is not None
    log = rescued(b if best.member_id == b.id else c)
    assert log[: b.commit] == b.log[: b.commit]


def test_nor_because_of_what_comes_behind_its_removal() -> None:
    """C's log goes on in a later term than B's, and none of that is kept: B has more."""
    a, b, c = (Member.founder(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b, c])
    assert propose(a, Kind.REMOVE, 3)
    replicate(a, b)
    assert a.commit == len(b.log) == 5
    a.stand_down()
    a.commit = a.applied = 3  # the disk has not heard of it, and it was killed
    assert campaign(a, [b, c])
    replicate(a, c)
    assert (len(c.log), c.position[0], b.position[0]) == (6, 3, 2)
    best = best_survivor([surviving(b), surviving(c)])
    assert best is not None
    assert best.member_id == b.id
