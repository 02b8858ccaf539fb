"""If the proof of loss says "lost", no schedule can ever elect a leader again.

Each test runs a history (histories.py) in a model of etcd's raft (raft.py), lets the agents report, and asks the proof.
What can still happen is computed from every disk in the model, including those that no agent sees. The scenarios at the
end are the shortest forms of counter-examples to weaker proofs.
"""

import os
import random
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.decide.recovery.loss.conditions import _why_electable, quorum_blockers, report_blockers
from agent.decide.recovery.loss.facts import ProofFacts, proof_facts
from agent.decide.recovery.loss.members import find_former, member_blockers
from agent.decide.recovery.loss.verdict import Blocked
from agent.decide.recovery.source import best_survivor
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import InitialSlot, Report, ReportedData
from agent.model.etcd.members import LogPosition
from agent.model.ids import InstanceId, MemberId, PeerUrl
from agent.model.known import Unknown
from tests.kit.examples.cluster import Example
from tests.properties.histories import EPOCH, History, Machine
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
)
from tests.properties.scripted import change, cut_off, fleet_of, join, unstarted_fleet

LIVES = int(os.environ.get("PROOF_LIVES", "900"))
"""The number of histories. Their seeds are fixed. `PROOF_LIVES=20000` takes minutes."""

BUDGET = 4000  # the number of histories within which each mutation of the proof must be refuted

pytestmark = pytest.mark.timeout(max(300, LIVES))  # generating histories is slow on a busy machine


def lived(seed: int) -> History:
    return History.begin(random.Random(seed)).whole()


def verdict(example: Example) -> Lost | NotProven:
    return judge_loss(*example.values)


def told(seed: int, history: History, example: Example) -> str:
    reports = () if isinstance(example.observed.reports, Unknown) else example.observed.reports
    filed = [f"{each.age_seconds:.0f} s old: {each.report}" for each in reports]
    return "\n".join([f"seed {seed}", *history.story, *filed, f"can come back: {history.can_come_back}"])


# ---- soundness


def test_what_is_lost_never_has_a_leader_again() -> None:
    said: Counter[str] = Counter()
    for seed in range(LIVES):
        history = lived(seed)
        example = history.example()
        lost = isinstance(verdict(example), Lost)
        assert not (lost and history.can_come_back), told(seed, history, example)
        said["lost" if lost else "alive" if history.can_come_back else "not proven"] += 1
    assert min(said[each] for each in ("lost", "alive", "not proven")) > LIVES // 50, f"too few: {said}"


def test_the_proof_is_sound_in_the_middle_of_a_history() -> None:
    for seed in range(10_000, 10_000 + LIVES // 10):
        history = History.begin(random.Random(seed))
        for _ in range(12):
            history.live(2)
            history.pass_time(history.chance.choice((5, 12, 31)))
            example = history.example()
            lost = isinstance(verdict(example), Lost)
            assert not (lost and history.can_come_back), told(seed, history, example)


@settings(
    max_examples=max(50, LIVES // 20),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
@given(st.randoms(use_true_random=False))
def test_the_proof_is_sound_in_histories_from_hypothesis(chance: random.Random) -> None:
    history = History.begin(chance).whole()
    example = history.example()
    assert not (isinstance(verdict(example), Lost) and history.can_come_back), told(-1, history, example)


def test_a_lost_generation_stays_lost() -> None:
    """Recovery acts some time after the proof, and no member may lead in between."""
    for seed in range(LIVES // 3):
        history = lived(seed)
        if isinstance(verdict(history.example()), Lost):
            history.wake()
            history.heal()
            for _ in range(25):
                history.step()
                assert not [each.name for each in history.leaders], told(seed, history, history.example())


# ---- the oracle itself


def few(seed: int) -> Iterator[tuple[list[Member], list[Member]]]:
    """Yield states of at most three members from the middle of a history: those with usable and damaged data."""
    history = History.begin(random.Random(seed))
    for _ in range(6):
        history.live(3)
        if 1 <= len(history.with_data) <= 3:
            yield history.with_data, history.repaired


def test_the_closed_form_agrees_with_the_exhaustive_search() -> None:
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
    a, b, c = (Member.initial(who, (1, 2, 3)) for who in (1, 2, 3))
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
    a, b, c = (Member.initial(who, (1, 2, 3)) for who in (1, 2, 3))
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


# ---- liveness: the proof does not wait in vain


def with_all_reporting(seed: int) -> History:
    """Return a history in which every shutdown has finished, and all other machines run and have reported."""
    history = lived(seed)
    for machine in [each for each in history.machines if each.exists]:
        if machine.state is InstanceState.SHUTTING_DOWN:
            history.end(machine)
            continue
        machine.state, machine.asleep, machine.damaged = InstanceState.RUNNING, False, False
        machine.process = machine.member is not None
    for machine in [each for each in history.initial_members if each.exists]:
        history.start_initial_member(machine)
    history.heal()
    history.pass_time(31)
    for machine in [each for each in history.machines if each.up and not each.sees]:
        machine.report, machine.filed = history.report(machine), history.clock
    return history


def has_lost_its_quorum(report: Report, history: History) -> bool:
    voters = {each.id for each in report.members if not each.is_learner}
    there = {member.id for member in history.with_data} & voters
    return 2 * len(there) <= len(voters)


def test_a_loss_is_proven_once_all_have_reported_and_no_list_has_a_quorum() -> None:
    said: Counter[str] = Counter()
    for seed in range(LIVES // 2):
        history = with_all_reporting(seed)
        found = verdict(history.example(clear=True))
        with_data = [machine.report for machine in history.machines if machine.raft is not None and machine.report]
        if history.leaders or not all(has_lost_its_quorum(each, history) for each in with_data):
            said["alive"] += 1
            assert isinstance(found, NotProven), told(seed, history, history.example(clear=True))
        elif is_plain(history) and any(each.up for each in history.machines):
            said["lost"] += 1
            assert isinstance(found, Lost), f"{found}\n{told(seed, history, history.example(clear=True))}"
        else:
            said["lost" if isinstance(found, Lost) else "lost, and the proof waits"] += 1
    assert said["lost"] > 4 * said["lost, and the proof waits"], said
    assert said["alive"] > 100, said


def is_plain(history: History) -> bool:
    """Return whether the reports lack unnamed members, restart lists and pending changes, which block the proof."""
    told = [each.report for each in history.filed()]
    unnamed = any(not entry.name for report in told for entry in report.members)
    with_data = [each for each in told if each.data is not ReportedData.NONE]
    vague = any(each.restart_members or (each.position and each.position.pending_changes) for each in with_data)
    return not unnamed and not vague


# ---- the choice of the surviving member


def test_the_best_survivor_has_every_committed_entry_that_is_left() -> None:
    choices = 0
    for seed in range(LIVES // 2):
        history = lived(seed)
        found = verdict(history.example())
        if not isinstance(found, Lost):
            continue
        best = best_survivor(found.with_data)
        if best is None:
            continue
        homes = {machine.name: machine for machine in history.machines}
        survivors = {each.instance: homes[each.instance].member for each in found.with_data if sound(each)}
        logs = {name: member.log for name, member in survivors.items() if member is not None}
        log = logs[best.instance]
        for member in survivors.values():
            assert member is not None
            known = member.log[: member.commit]
            assert log[: len(known)] == known, told(seed, history, history.example())
        assert common(log, history.committed) == max(common(each, history.committed) for each in logs.values())
        choices += len(logs) > 1
    assert choices > LIVES // 100


def sound(report: Report) -> bool:
    return report.data is ReportedData.INTACT


def common(one: Log, other: Log) -> int:
    return next((i for i, (a, b) in enumerate(zip(one, other, strict=False)) if a != b), min(len(one), len(other)))


# ---- each part of the proof is needed
#
# Learners, restart lists, pending changes and stale reports are the only blocker too seldom (once in 6,000 histories),
# so scenarios below cover them. test_roll_call.py has those in which the grace period or a roll call matters.

Judge = Callable[[Example], bool]
"""Whether a mutated proof says `lost`."""


def proves(change: Callable[[Example], Example]) -> Judge:
    return lambda example: isinstance(verdict(change(example)), Lost)


def reports_with(change: Callable[[Report], Report]) -> Judge:
    def changed(example: Example) -> Example:
        assert not isinstance(example.observed.reports, Unknown)
        return example.seeing(
            reports=tuple(replace(each, report=change(each.report)) for each in example.observed.reports)
        )

    return proves(changed)


def without_clauses(*kept: Callable[[ProofFacts], Iterator[Blocked]]) -> Judge:
    def judge(example: Example) -> bool:
        facts = proof_facts(*example.values)
        return not isinstance(facts, NotProven) and not any(list(clause(facts)) for clause in kept)

    return judge


def with_fresh_reports(example: Example) -> Example:
    assert not isinstance(example.observed.reports, Unknown)
    return example.seeing(reports=tuple(replace(each, age_seconds=0.0) for each in example.observed.reports))


def as_terminated(state: InstanceState) -> Judge:
    def changed(example: Example) -> Example:
        assert not isinstance(example.observed.fleet, Unknown)
        listed = tuple(
            replace(each, state=InstanceState.TERMINATED) if each.state is state else each
            for each in example.observed.fleet.instances
        )
        return example.seeing(fleet=replace(example.observed.fleet, instances=listed))

    return proves(changed)


def unlisted_as_terminated(example: Example) -> Example:
    assert not isinstance(example.observed.fleet, Unknown)
    listed = {each.id for each in example.observed.fleet.instances}
    missing = {machine for machine in example.memory.recovery.named_since if machine not in listed}
    return example.seeing(fleet=replace(example.observed.fleet, ended_by_group=frozenset(missing)))


def unheard_of_as_terminated(example: Example) -> Example:
    """Ignore the instance's age, although EC2 may not know a new instance yet."""
    return example.remembering(named_since=dict.fromkeys(example.memory.recovery.named_since, EPOCH))


def without_learners(report: Report) -> Report:
    return replace(report, members=tuple(each for each in report.members if not each.is_learner))


def without_pending(report: Report) -> Report:
    return replace(report, position=report.position and replace(report.position, pending_changes=False))


def without_restarts(report: Report) -> Report:
    return replace(report, restart_members=())


def all_must_report(facts: ProofFacts) -> Iterator[Blocked]:
    return report_blockers(facts, find_former(facts))


def all_members_count(facts: ProofFacts) -> Iterator[Blocked]:
    return member_blockers(facts, find_former(facts))


def only_the_longest_list_counts(facts: ProofFacts) -> Iterator[Blocked]:
    """Count quorums only in the newest member list."""
    held: set[MemberId | None] = {each.member_id for each in facts.with_data}
    for newest in sorted(facts.with_data, key=lambda each: -(each.position.committed_index if each.position else 0))[
        :1
    ]:
        if _why_electable(newest, held):
            yield Blocked(newest.instance, "may be elected")


def only_members_count(facts: ProofFacts) -> Iterator[Blocked]:
    """Count only the members with data that are still in the newest list."""
    held: set[MemberId | None] = {each.member_id for each in facts.with_data}
    newest = max(facts.with_data, key=lambda each: each.position.committed_index if each.position else 0, default=None)
    listed = {each.id for each in newest.members} if newest else set()
    for report in facts.with_data:
        if report.member_id in listed and _why_electable(report, held & listed):
            yield Blocked(report.instance, "may be elected")


def most_of_the_fleet_will_do(facts: ProofFacts) -> Iterator[Blocked]:
    """Require reports from only a majority of the live instances."""
    absent = [each for each in facts.fleet.live if each.id not in facts.fresh]
    if 2 * len(absent) >= len(facts.fleet.live):
        yield Blocked("the fleet", "most are missing")


MUTATIONS: dict[str, Judge] = {
    "reports are not required": without_clauses(all_members_count, quorum_blockers),
    "most of the fleet will do": without_clauses(most_of_the_fleet_will_do, all_members_count, quorum_blockers),
    "members are not accounted for": without_clauses(all_must_report, quorum_blockers),
    "quorums are not counted": without_clauses(all_must_report, all_members_count),
    "quorums are counted in the newest list alone": without_clauses(
        all_must_report, all_members_count, only_the_longest_list_counts
    ),
    "removed members are ignored": without_clauses(all_must_report, all_members_count, only_members_count),
    "an open slot is as good as a spent one": reports_with(
        lambda each: replace(each, seat=InitialSlot.SPENT if each.seat is InitialSlot.OPEN else each.seat)
    ),
    "shutting down is as good as terminated": as_terminated(InstanceState.SHUTTING_DOWN),
    "stopped is as good as terminated": as_terminated(InstanceState.STOPPED),
    "not listed is as good as terminated": proves(unlisted_as_terminated),
    "unheard of is as good as terminated": proves(unheard_of_as_terminated),
}


@pytest.mark.parametrize("mutation", MUTATIONS)
def test_a_weakened_proof_is_refuted(mutation: str) -> None:
    judge = MUTATIONS[mutation]
    for seed in range(BUDGET):
        history = lived(seed)
        example = history.example()
        if judge(example) and history.can_come_back:
            return
    pytest.fail(f"not refuted in {BUDGET} histories")


# ---- scenarios: the shortest forms of counter-examples


def after_a_silence(history: History) -> History:
    history.pass_time(31)
    history.pass_time(1)
    return history


def unlisted(machine: Machine, example: Example) -> Example:
    assert not isinstance(example.observed.fleet, Unknown)
    rest = tuple(each for each in example.observed.fleet.instances if each.id != machine.name)
    return example.seeing(fleet=replace(example.observed.fleet, instances=rest))


def with_an_unnamed_leader() -> tuple[History, Machine]:
    """Cut A off, while D replaces A, B and C and ends as the only voter. A's stale member list does not name D."""
    history, (a, b, c) = fleet_of(3)
    history.elect(b)
    history.sync(b)
    cut_off(a)
    d = join(history, b)
    change(history, b, Kind.PROMOTE, d)
    change(history, b, Kind.REMOVE, c)
    history.end(c)
    change(history, b, Kind.REMOVE, a)
    history.elect(d)
    history.sync(d)
    change(history, d, Kind.REMOVE, b)
    history.end(b)
    assert d.member is not None
    assert d.member.lists.voters == {d.member.id}
    return history, d


def test_a_leader_that_no_report_names_still_leads_while_it_shuts_down() -> None:
    """Every instance refresh comes close to this."""
    history, d = with_an_unnamed_leader()
    d.state = InstanceState.SHUTTING_DOWN
    after_a_silence(history)
    assert history.can_come_back
    assert isinstance(verdict(history.example(clear=True)), NotProven)


def test_a_member_that_no_report_names_may_return_from_the_warm_pool() -> None:
    history, d = with_an_unnamed_leader()
    assert d.member is not None
    d.member.settle()
    history.kill(d)
    d.state, d.lifecycle = InstanceState.STOPPED, "Warmed:Stopped"
    after_a_silence(history)
    assert history.can_come_back
    assert isinstance(verdict(history.example(clear=True)), NotProven)


def test_known_limit_a_member_that_is_neither_named_nor_listed_defeats_the_proof() -> None:
    """The proof depends on EC2's listing by tag and by group."""
    history, d = with_an_unnamed_leader()
    d.bucket = False
    example = after_a_silence(history).example(clear=True)
    assert isinstance(verdict(example), NotProven)
    assert isinstance(verdict(unlisted(d, example)), Lost)
    assert history.can_come_back


def test_unstarted_initial_members_block_the_proof_when_no_list_is_readable() -> None:
    history = unstarted_fleet(3)
    broken = history.initial_members[2]
    history.start_initial_member(broken)
    history.kill(broken)
    broken.damaged = True
    after_a_silence(history)
    assert history.can_come_back
    found = verdict(history.example(clear=True))
    assert isinstance(found, NotProven)
    assert {each.who for each in found.blockers} == {each.name for each in history.initial_members[:2]}


def test_reports_from_before_a_termination_prove_nothing() -> None:
    """Every report here is fresh, and was true when it was filed.

    All four members report a partition of 31 s. It heals, the standby learner D is promoted, and B and C are removed
    and terminated. A and D keep serving, so they do not report again. E cannot reach them, and runs the proof.
    """
    history, (a, b, c) = fleet_of(3)
    d = join(history, a)
    history.launch().side = 5
    for side, machine in enumerate((a, b, c, d)):
        machine.side = side
    history.pass_time(31)
    for machine in (a, b, c, d):
        machine.side = 0
    history.elect(a)
    history.sync(a)
    for kind, machine in ((Kind.PROMOTE, d), (Kind.REMOVE, b), (Kind.REMOVE, c)):
        change(history, a, kind, machine)
    history.end(b)
    history.end(c)
    history.pass_time(15)
    assert history.can_come_back
    assert a.sees
    assert d.sees
    example = history.example(clear=True)
    assert isinstance(verdict(example), NotProven)
    assert isinstance(verdict(example.remembering(ended_since={})), Lost), (
        "only the times of termination block the proof"
    )
    history.pass_time(15)
    later = history.example(clear=True).remembering(ended_since={})
    assert isinstance(verdict(later), NotProven), "the reports are stale by now"
    assert proves(with_fresh_reports)(later)


def test_a_member_that_is_killed_after_its_report_may_restart_with_its_old_list() -> None:
    """One voter grows to two, and the second is terminated.

    The first has applied the promotion, but has not written its commit index since. After a kill it restarts as the
    only voter, and elects itself (etcd-io/etcd#20055 shows the same gap).
    """
    history, a = one_that_grew_to_two()
    after_a_silence(history)
    assert can_ever_lead(history.with_data) is None
    example = history.example(clear=True)
    history.kill(a)
    assert a.member is not None
    assert campaign(a.member, [])
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_restarts)(example)


def one_that_grew_to_two() -> tuple[History, Machine]:
    history, (a,) = fleet_of(1)
    d = join(history, a)
    change(history, a, Kind.PROMOTE, d)
    assert a.member is not None
    assert a.member.saved_commit < a.member.applied
    history.end(d)
    return history, a


def test_a_member_that_is_killed_before_its_report_may_restart_with_its_old_list() -> None:
    history, a = one_that_grew_to_two()
    assert a.member is not None
    a.member.saved_applied = a.member.applied
    history.kill(a)
    example = after_a_silence(history).example(clear=True)
    assert history.can_come_back
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_restarts)(example)


def test_a_committed_but_unapplied_change_blocks_the_proof() -> None:
    """One of two voters was removed and terminated. The other has not applied the removal yet."""
    history, (a, b) = fleet_of(2)
    assert a.member is not None
    assert b.member is not None
    assert propose(a.member, Kind.REMOVE, b.member.id)
    assert replicate(a.member, b.member)
    assert a.member.applied < a.member.commit
    history.end(b)
    history.clock += 31
    a.report, a.filed = history.report(a), history.clock
    history.clock += 1
    example = history.example(clear=True)
    assert history.can_come_back is a.member
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_pending)(example)


def test_a_learner_may_have_been_promoted_since() -> None:
    """A's list has D as a learner. In fact A and D are the only voters, and EC2 does not list D."""
    history, (a, b, c) = fleet_of(3)
    d = join(history, a)
    history.elect(b)
    history.sync(b)
    cut_off(a)
    change(history, b, Kind.PROMOTE, d)
    change(history, b, Kind.REMOVE, c)
    history.end(c)
    history.elect(d)
    history.sync(d)
    change(history, d, Kind.REMOVE, b)
    history.end(b)
    d.bucket = False
    example = unlisted(d, after_a_silence(history).example(clear=True))
    assert history.can_come_back
    assert isinstance(verdict(example), NotProven)
    assert reports_with(without_learners)(example)


def test_two_voters_lose_the_quorum_if_the_remaining_one_misses_the_commit_of_a_removal() -> None:
    """All voters of the newest list are alive, yet none can lead. The surviving member's log is complete."""
    history, (a, b) = fleet_of(2)
    history.elect(b)
    history.sync(b)
    assert b.member is not None
    assert a.member is not None
    assert propose(b.member, Kind.REMOVE, b.member.id)
    assert replicate(b.member, a.member)
    assert b.member.commit == len(b.member.log)
    history.note(b.member)
    history.end(b)
    example = after_a_silence(history).example(clear=True)
    assert history.can_come_back is None
    assert isinstance(verdict(example), Lost)
    assert a.member.log == history.committed


def test_an_unstarted_learner_without_an_instance_is_excluded_by_its_id() -> None:
    """One history in twenty ends like this: the disaster also terminates an instance that is joining."""
    history, (a, b, c) = fleet_of(3)
    newcomer = history.launch()
    history.add(a)
    history.sync(a)
    for machine in (newcomer, b, c):
        history.end(machine)
    after_a_silence(history)
    assert history.can_come_back is None
    found = verdict(history.example(clear=True))
    assert isinstance(found, NotProven)
    assert [each for each in found.blockers if "`--exclude 4`" not in each.why] == []
    history.excluded_ids.add(4)
    assert isinstance(verdict(history.example(clear=True)), Lost)


def test_a_learner_with_an_empty_log_does_not_block_the_proof() -> None:
    history, (a, b, c) = fleet_of(3)
    newcomer = history.launch()
    history.add(a)
    history.sync(a)
    history.start_joined(a, newcomer)
    for machine in (b, c):
        history.end(machine)
    after_a_silence(history)
    assert newcomer.member is not None
    assert not newcomer.member.log
    assert history.can_come_back is None
    assert isinstance(verdict(history.example(clear=True)), Lost)


# ---- scenarios for the choice of the surviving member


def surviving(member: Member, *, without: int = 0) -> Report:
    """Return the report for a member whose process has stopped, without so many of its last entries."""
    last_index = len(member.log) - without
    name, url = InstanceId(f"i-{member.id:02d}"), PeerUrl(f"http://10.0.0.{member.id}:2380")
    position = LogPosition(
        member.log[last_index - 1].term, last_index, member.commit, ends=ends_of(member.log[:last_index])
    )
    return Report(name, url, "boot", ReportedData.INTACT, member_id=MemberId(member.id), position=position)


def test_a_stale_branch_may_look_more_complete_than_what_was_committed() -> None:
    """Three changes of leader among five members (figure 8 of the raft paper). B and E survive.

    - Term 2: A appends an entry X, which only E receives.
    - Term 3: C and D elect B, whose own entry reaches no other member.
    - Term 4: C and E elect A, which commits X and a new entry with C and D. E learns only that X is committed.

    E's log ends with X of term 2, and B's with an uncommitted entry of term 3 at the same index. Raft's order prefers
    B, so reports include the end of each term. 20,000 random histories do not reach this case.
    """
    a, b, c, d, e = (Member.initial(who, range(1, 6)) for who in range(1, 6))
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


def test_a_survivor_whose_older_agent_stops_at_its_removal_is_not_the_best() -> None:
    """Agents up to 0.4.0 do that. C has its removal and a later write; only B knows of their commit."""
    a, b, c = (Member.initial(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b, c])
    assert propose(a, Kind.REMOVE, 3)
    assert propose(a, Kind.WRITE)
    replicate(a, c)
    replicate(a, b)
    replicate(a, b)
    assert b.commit == len(b.log) == 6
    assert best_survivor([surviving(b), surviving(c, without=2)]).member_id == b.id


def test_entries_after_its_own_removal_count_for_a_survivor() -> None:
    """C's log continues in a later term than B's."""
    a, b, c = (Member.initial(who, (1, 2, 3)) for who in (1, 2, 3))
    assert campaign(a, [b, c])
    assert propose(a, Kind.REMOVE, 3)
    replicate(a, b)
    assert a.commit == len(b.log) == 5
    a.stand_down()
    a.commit = a.applied = 3  # killed before the commit index reached its disk
    assert campaign(a, [b, c])
    replicate(a, c)
    assert (len(c.log), c.position[0], b.position[0]) == (6, 3, 2)
    assert best_survivor([surviving(b), surviving(c)]).member_id == c.id
