"""A roll call proves a loss without the grace period, although reports are old and listings lag.

The agents read and report in random order, between elections, changes of members, wipes and terminations. No time
passes, so every report stays fresh, and the check of reports against the times of termination blocks nothing.
"""

import os
import random
from collections import Counter
from dataclasses import dataclass, field, replace
from datetime import timedelta

import pytest

from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.loss.conditions import BLOCKING_LEADER_VIEWS
from agent.model.aws.fleet import Fleet, Group, InstanceState
from agent.model.bucket.generation import LeaderView
from agent.model.ids import InstanceId
from agent.model.memory.roll_call import roll_call
from tests.kit.examples.cluster import Example
from tests.properties.histories import EPOCH, History, Machine
from tests.properties.raft import Kind
from tests.properties.scripted import change, cut_off, fleet_of, join

LIVES = int(os.environ.get("PROOF_LIVES", "900")) // 3

pytestmark = pytest.mark.timeout(max(300, 3 * LIVES))


@dataclass
class Hurried(History):
    """A history whose agents answer roll calls. A listing is one of `listings`, so it may be of any earlier moment."""

    listings: list[Fleet] = field(default_factory=list)
    spells: Counter[InstanceId] = field(default_factory=Counter)  # how often each agent has seen a leader, or restarted
    read: dict[InstanceId, str] = field(default_factory=dict)  # the roll call that each agent last found

    def list_fleet(self) -> Fleet:
        """Return the present listing. Its group wants as many instances as it has, which is the least protection."""
        instances = tuple(map(self.instance, self.machines))
        up = sum(each.state is InstanceState.RUNNING for each in instances)
        self.listings.append(Fleet(instances, (Group("group", up, takes_back=True),)))
        return self.listings[-1]

    def listing_for(self, machine: Machine, lag: float) -> Fleet:
        """An agent rejects a listing without its own instance."""
        present = self.list_fleet()
        usable = [each for each in self.listings if each.find(machine.name)]
        return self.chance.choice(usable) if self.chance.random() < lag else present

    def look(self, machine: Machine, lag: float = 0.0) -> None:
        self.read[machine.name] = roll_call(self.listing_for(machine, lag), self.filed())

    def answer(self, machine: Machine) -> None:
        """Report, unless its own member leads. A follower forgets its leader at once, which is the worst case."""
        if machine in self.leaders:
            self.spells[machine.name] += 1
            return
        since = EPOCH + timedelta(seconds=self.spells[machine.name])
        said = {"sight": LeaderView.LEADERLESS, "leaderless_since": since, "roll_call": self.read.get(machine.name, "")}
        machine.report, machine.filed = replace(self.report(machine), **said), self.clock
        self.tell(f"{machine.name} reports")

    def call_roll(self, machines: list[Machine], lag: float = 0.0) -> None:
        for machine in machines:
            self.look(machine, lag)
            self.answer(machine)

    @property
    def reporting(self) -> list[Machine]:
        return [each for each in self.machines if each.up]

    def send(self, leader: Machine, follower: Machine, upto: int | None = None) -> None:
        super().send(leader, follower, upto)
        self.spells.update((leader.name, follower.name))

    def say(self, leader: Machine, kind: Kind, member: int = 0) -> bool:
        self.spells[leader.name] += 1
        return super().say(leader, kind, member)

    def start_joined(self, leader: Machine, newcomer: Machine) -> None:
        super().start_joined(leader, newcomer)
        self.spells[newcomer.name] += 1

    def pass_time(self, seconds: float) -> None:
        """Only heartbeats, with which a leader without a quorum steps down."""
        for leader in self.leaders:
            self.beat(leader)

    def hurry(self, lag: float) -> Hurried:
        """Run up to three disasters. Each time some agents report, and then only some of them go on doing so."""
        self.live(self.chance.randrange(2, 10))
        for _ in range(self.chance.choice((1, 2, 3))):
            self.list_fleet()
            self.chance.choice((self.refresh, self.doze, self.some_elect))()
            self.list_fleet()
            self.disaster()
            self.pass_time(0)
            for _ in range(self.chance.choice((1, 2, 3, 3))):
                self.call_roll([each for each in self.reporting if self.chance.random() < 0.9], lag)
            self.wake()
            self.heal()
        return self

    def judged(self, lag: float = 0.0) -> Example:
        example = self.example(clear=True).remembering(ended_since={})
        me = next(each for each in self.machines if each.name == example.observed.me.instance)
        return example.seeing(fleet=self.listing_for(me, lag))


def is_lost(example: Example) -> bool:
    return isinstance(judge_loss(*example.values), Lost)


def without_roll_call(example: Example) -> Example:
    """Let every report have the present roll call, whatever its agent has read."""
    called = roll_call(example.observed.fleet, example.observed.reports)
    filed = tuple(replace(each, report=replace(each.report, roll_call=called)) for each in example.observed.reports)
    return example.seeing(reports=filed)


@pytest.mark.parametrize("lag", [0.0, 0.5])
def test_what_a_roll_call_proves_lost_never_has_a_leader_again(lag: float) -> None:
    said: Counter[str] = Counter()
    for seed in range(LIVES):
        history = Hurried.begin(random.Random(seed)).hurry(lag)
        lost = is_lost(history.judged(lag))
        assert not (lost and history.can_come_back), "\n".join([f"seed {seed}", *history.story])
        said["lost" if lost else "alive" if history.can_come_back else "not proven"] += 1
    assert min(said[each] for each in ("lost", "alive", "not proven")) > LIVES // 50, f"too few: {said}"


# ---- scenarios: the shortest forms of counter-examples


def three() -> tuple[Hurried, list[Machine]]:
    """Return A, B and C. B leads."""
    history, (b, a, c) = fleet_of(3, Hurried)
    return history, [a, b, c]


def test_terminations_are_proven_once_all_have_answered() -> None:
    history, (_, b, c) = three()
    for machine in (b, c):
        history.end(machine)
        history.launch()
    history.call_roll(history.reporting)
    assert not is_lost(history.judged())
    history.call_roll(history.reporting)
    assert is_lost(history.judged())


def test_a_report_from_before_the_terminations_answers_no_later_roll_call() -> None:
    """A reports during an election. Then it becomes the only voter, and the others are terminated."""
    history, (a, b, c) = three()
    b.member.stand_down()
    for _ in range(2):
        history.call_roll(history.reporting)
    history.elect(a)
    history.sync(a)
    for machine in (b, c):
        change(history, a, Kind.REMOVE, machine)
        history.end(machine)
    assert history.can_come_back
    assert not is_lost(history.judged())
    assert is_lost(without_roll_call(history.judged()))


def test_a_report_from_before_another_agent_lost_its_leader_answers_no_later_roll_call() -> None:
    """D leads alone, and no list names it. E reports, joins and replaces D, whose data then goes to quarantine."""
    history, (a, b, c) = three()
    d = join(history, b)
    change(history, b, Kind.PROMOTE, d)
    history.elect(d)
    history.sync(d)
    for machine in (a, b, c):
        change(history, d, Kind.REMOVE, machine)
        history.end(machine)
    e = history.launch()
    history.call_roll([e, e])
    history.add(d)
    history.sync(d)
    history.start_joined(d, e)
    history.sync(d)
    change(history, d, Kind.PROMOTE, e)
    change(history, d, Kind.REMOVE, d)
    history.wipe(d)
    history.call_roll([d, d])
    assert history.can_come_back
    assert not is_lost(history.judged())
    assert is_lost(without_roll_call(history.judged()))


def test_a_listing_that_lags_cannot_show_a_termination_without_the_instances_that_joined_before() -> None:
    history, (a, b, c) = three()
    cut_off(a)
    d = joined_and_left_alone(history, b, (a, b, c))
    for machine in (b, c):
        history.end(machine)
        history.list_fleet()
    assert history.can_come_back is d.member
    for listing in list(history.listings):
        assert not is_lost(answered_by(history, [a], listing))


def test_a_listing_that_lags_hides_an_instance_that_joined_before_a_wipe() -> None:
    """So a loss of data on a live instance waits for the grace period, which such a listing must outlast."""
    history, (a, b, c) = three()
    cut_off(a)
    before = history.list_fleet()
    d = joined_and_left_alone(history, b, (a, b, c))
    for machine in (b, c):
        history.wipe(machine)
    assert history.can_come_back is d.member
    example = answered_by(history, [a, b, c], before)
    assert not is_lost(example)
    assert {each.why for each in judge_loss(*example.values).blockers} == {BLOCKING_LEADER_VIEWS[LeaderView.LEADERLESS]}


def test_one_complete_listing_stops_a_roll_call() -> None:
    history, (a, b, c) = three()
    cut_off(a)
    d = joined_and_left_alone(history, b, (a, b, c))
    for machine in (b, c):
        history.end(machine)
    watcher, whole = history.launch(), history.list_fleet()
    instances = tuple(each for each in whole.instances if each.id != d.name)
    assert not is_lost(answered_by(history, [a, watcher], replace(whole, instances=instances))), "the group lacks one"

    partial = Fleet(instances, (Group("group", 2),))
    assert is_lost(answered_by(history, [a, watcher], partial)), "the known limit: no listing shows it"
    history.call_roll([watcher])
    assert not is_lost(history.judged().seeing(fleet=partial))


def joined_and_left_alone(history: Hurried, leader: Machine, others: tuple[Machine, ...]) -> Machine:
    """Return a new instance that has become the only voter. The fleet is listed after each step."""
    newcomer = join(history, leader)
    change(history, leader, Kind.PROMOTE, newcomer)
    history.elect(newcomer)
    history.sync(newcomer)
    for machine in others:
        change(history, newcomer, Kind.REMOVE, machine)
        history.list_fleet()
    return newcomer


def answered_by(history: Hurried, machines: list[Machine], listing: Fleet) -> Example:
    """Return a round after these agents have answered the roll call of this listing, which it has too."""
    for machine in 3 * machines:
        history.read[machine.name] = roll_call(listing, history.filed())
        history.answer(machine)
    return history.judged().seeing(fleet=listing)
