"""Runs a handover step by step: reads the facts, lets `plan/steps.py` choose a step, and carries it out.

Each step follows from a fresh read. The little that a run remembers only makes it more careful: how long each learner
has answered, the index of the last probe, and which members it has removed.

The handover's state is the last *entry* in the bucket, which has its *phase*. Each goal, such as that of `--finish`,
has its own phases (`goal.value`). Several operators may run commands at once, but each entry can be written only once.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import assert_never

from agent.cli.adopt.plan.steps import next_step
from agent.cli.adopt.plan.values import Await, Done, Facts, Next, Refusal, Request, Step, StoreSnapshot
from agent.cli.adopt.reading import HandoverClients, probed, read_facts
from agent.cli.shared.unmanaged_members import adoption
from agent.decide.formation.first_generation import record_of
from agent.decide.membership.idle_log import unmanaged_learner_may_await_an_entry
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.bucket.handover import Handover
from agent.model.bucket.provenance import Provenance
from agent.model.decision.actions import AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.etcd.cluster import Answers, Member, Membership
from agent.model.faults import NothingChanged, Refused, Unavailable, try_read
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.memory.learners import Tracks, start_time_in, tracks_after, tracks_with_starts
from agent.model.observation import Me, Observation

PAUSE = timedelta(seconds=1)
"""How long to sleep after a wait, before the facts are read again."""


def write_record(
    clients: HandoverClients, me: Me, membership: Membership, urls: Mapping[MemberId, ClientUrl], revision: int
) -> None:
    """Write the record that makes this running cluster generation 1. Raise Refused if there is a record.

    `urls` says where the members answer. `revision` is the cluster's present one: a later recovery begins above it.
    """
    # `record_of` is the agents' own function, so the time, the nonce and the writer reach it as an observation.
    observed = Observation(now=clients.clock.wall(), nonce=clients.clock.nonce(), me=me)
    cause = adoption(membership, urls).noting(Provenance(revision=revision))
    # The cluster runs already, so it has neither initial members nor a source snapshot.
    record = record_of(observed, clients.policy, FIRST_GENERATION, members={}, cause=cause, source=None)
    if not clients.bucket.create_generation(record):
        raise NothingChanged("generation 1 has just been written by an agent or another command")


def run(
    clients: HandoverClients, request: Request, facts: Facts, endpoints: Collection[ClientUrl] = ()
) -> Iterator[tuple[Next, Facts]]:
    """Yield each step once it is done, each wait, and at last a Done or a Refusal. Each comes with its facts.

    `facts` are those that the operator has agreed to. The run ends if another command changes the generation or the
    phase meanwhile. A failed call is yielded as a wait and tried again, even if it was denied. The run has no time
    limit of its own: the caller shows each wait, and gives up after `--timeout`.
    """
    generation = facts.record.generation
    allowed_phases = {facts.phase, *request.goal.value}
    removed: list[Member] = []
    ending: set[ClientUrl] = set()  # the URLs of the removed members, which `read_facts` must not ask
    probed_index = 0  # the raft index of the last probe
    while True:
        try:
            # 1. Read. `with_due` makes a member count as working only once it has applied the last probe. Otherwise a
            # hung member would look healthy again in each read, and be probed again.
            facts = _with_tracks(clients, read_facts(clients, endpoints, ending), facts.tracks)
            statuses = {member: status.with_due(probed_index) for member, status in facts.statuses.items()}
            facts = replace(facts, statuses=statuses)

            # 2. Choose. Until the goal's own phase is written, the phase that the operator saw is allowed too. If that
            # earlier phase returns afterwards, another command has reversed this one, and the run must end.
            if request.goal.has_begun(facts.phase):
                allowed_phases = set(request.goal.value)
            chosen = (
                _why_overtaken(facts, generation, allowed_phases)
                or _refusal_if_rejoined(facts, removed)
                or next_step(facts, request)
            )

            # 3. In an idle cluster, a member with a hung disk looks healthy. So probe through the leader (`via`) before
            # a step that relies on the voters, and choose again.
            if isinstance(chosen, Step) and chosen.via and chosen.relies_on_voters:
                facts = probed(clients, facts, chosen.via)
                probed_index = max((probed_index, *(status.due_index for status in facts.statuses.values())))
                chosen = next_step(facts, request)

            # 4. Act, and remember a removal.
            if isinstance(chosen, Step):
                chosen = _carry_out(clients, chosen, facts)
            if isinstance(chosen, Step) and isinstance(chosen.change, RemoveMember):
                removed_id = chosen.change.member
                removed += (member for member in facts.members if member.id == removed_id)
                ending |= {url for member_id, url in facts.urls.items() if member_id == removed_id}
        except (Unavailable, Refused) as trouble:
            chosen = Await(str(trouble), gist=(type(trouble), trouble.unknown.why))

        yield chosen, facts
        if isinstance(chosen, Done | Refusal):
            return
        if isinstance(chosen, Await):
            _wake_learner(clients, facts)
            clients.clock.sleep(PAUSE)


def _wake_learner(clients: HandoverClients, facts: Facts) -> None:
    """Commit a raft entry if an unmanaged learner may wait for one. A failure is ignored: the next wait tries again.

    A learner that has just installed the leader's snapshot looks stalled until the next raft entry, which an idle
    cluster never commits. For a learner of the fleet, the agents commit that raft entry.
    """
    if isinstance(facts.membership, Membership) and unmanaged_learner_may_await_an_entry(facts.members, facts.statuses):
        try_read(partial(clients.etcd.probe, facts.membership.via, endpoints=()))


def _with_tracks(clients: HandoverClients, facts: Facts, before: Tracks) -> Facts:
    """Return the facts with `tracks`: each learner's health over this run's reads, continued from `before`.

    A learner that has crashed or been silent is promoted only after it has served for a while, which one read cannot
    show.
    """
    if isinstance(facts.membership, Unknown):
        return replace(facts, tracks=before)
    silent = Unknown(UnknownReason.UNREACHABLE, "did not answer Status")
    answers = Answers({member.id: facts.statuses.get(member.id, silent) for member in facts.membership.members})
    now = clients.clock.now()
    tracks = tracks_after(before, facts.membership, answers, now)

    # A learner may have restarted between two reads. The command promotes only unmanaged ones.
    learners = (member.id for member in facts.members if member.is_learner and member.is_unmanaged)
    urls = {learner: facts.urls[learner] for learner in learners if learner in facts.urls}
    starts = {learner: start_time_in(try_read(partial(clients.etcd.metrics, url))) for learner, url in urls.items()}
    return replace(facts, tracks=tracks_with_starts(tracks, starts, now))


def _why_overtaken(facts: Facts, generation: int, allowed: Collection[object]) -> Refusal | None:
    """Return a Refusal if another generation has begun, or another command has written a phase that is not allowed."""
    if facts.record.generation != generation:
        return Refusal(f"generation {facts.record.generation} has replaced the cluster meanwhile: see `status`")
    if facts.entry is not None and facts.phase not in allowed:
        return Refusal(f"{facts.entry.by} has changed the handover meanwhile: it is {facts.phase} now")
    return None


def _refusal_if_rejoined(facts: Facts, removed: Collection[Member]) -> Refusal | None:
    """Return a Refusal if a removed unmanaged member is listed again.

    Some tool adds that member back. Without this check, the command would remove it again and again.
    """
    names = {member.name for member in removed if member.is_unmanaged and member.started}
    back = ", ".join(member.name for member in facts.members if member.name in names)
    return Refusal(f"{back} has joined again: stop the tool that adds it, and run this again") if back else None


def _carry_out(clients: HandoverClients, step: Step, facts: Facts) -> Step | Await:
    """Make the step's change and return the step, or Await if another command wrote the handover entry first."""
    change = step.change
    etcd = clients.etcd
    via = step.via or ClientUrl("")  # every step that changes etcd has a URL; the others do not use it
    match change:
        case Handover():
            if not clients.bucket.write_handover(change):
                return Await("another command is at work on this handover")
        case WriteFormed():
            clients.bucket.write_formed(change.generation, change.formed)
        case StoreSnapshot():
            clients.store_snapshot(facts.record.generation, facts.urls[change.member])
        case AddLearner():
            etcd.add_learner(via, change.peer_url)
        case PromoteMember():
            etcd.promote(via, change.member)
        case MoveLeader():
            etcd.move_leader(via, change.to)
        case RemoveMember():
            etcd.remove(via, change.member)
        case _:
            assert_never(change)
    return step
