"""Reads which cluster this is: the newest generation with its documents, and the fleet."""

from functools import partial

from agent.decide.polling.conditions import is_cut_off, may_prove_a_loss
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.situation import current_handover
from agent.interfaces import Clients
from agent.loop.facts import Reads
from agent.loop.reads.local import runs_a_voter
from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import is_or_was_unmanaged, may_have_unmanaged_members
from agent.model.bucket.member_instance import instance_of
from agent.model.copying import replace
from agent.model.etcd.cluster import Membership
from agent.model.faults import try_read
from agent.model.host.disk import Data, Disk, EtcdRunning
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory, groups_are_due
from agent.model.memory.expected_instances import ids_to_look_up
from agent.model.observation import BucketSound, BucketVerdict, Observation
from agent.model.policy import Policy


def with_generation_and_fleet(
    clients: Clients, before: Observation, due: frozenset[Reads], memory: Memory, policy: Policy
) -> Observation:
    """Add the result of the bucket's test, the newest generation and the fleet. `before` has no fact from AWS yet."""
    verdict = _read_bucket_verdict(clients, due, memory)
    head = _head(clients, due, before, memory, policy)
    observed = replace(before, bucket=verdict, head=head)

    # A bucket without a record does not prove a first start. No etcd may run in the fleet either, and the bucket may
    # have no lifecycle rule that could have expired the records.
    if Reads.LISTENING in due and not isinstance(head, GenerationRecord):
        observed = _with_listeners(clients, observed, memory, policy)
    if Reads.BUCKET_RULES in due and observed.head is None:
        observed = replace(observed, bucket_rules=try_read(clients.bucket.rules))

    # If this disk's generation has just vanished from the bucket, only the other instances can show whether another
    # cluster has replaced it. Asking them all takes a fresh listing. `observed` has this round's record, while `before`
    # is judged by the remembered record. So the two differ only in the round that finds the generation missing.
    has_just_vanished = lacks_own_generation(observed, memory) and not lacks_own_generation(before, memory)
    if Reads.FLEET in due or has_just_vanished:
        groups_too = groups_are_due(memory, before.now, policy)
        observed = replace(observed, fleet=_fleet(clients, before, memory, groups_too))

    return _without_outdated_probe(observed, memory)


# ---- The newest generation -------------------------------------------------------------------------------------------


def _head(
    clients: Clients, due: frozenset[Reads], observed: Observation, memory: Memory, policy: Policy
) -> GenerationRecord | Unknown | None:
    """Read the newest generation's record, if that is due. None means that the bucket has no generation.

    The usual read asks only for the generation after the known record. That shows neither an emptied bucket nor a
    record that has skipped a number. So in the cases below, the agent lists all generations (`afresh`).
    """
    if Reads.HEAD not in due:
        return NOT_ASKED
    known = memory.bucket.head

    # A proof of loss must be about the newest record. After lost or invalid records, that need not be the next one.
    lacks_quorum = runs_a_voter(observed) and isinstance(observed.membership, Unknown)
    may_be_lost = lacks_quorum or may_prove_a_loss(observed, memory, policy)

    # Some agent must notice an emptied bucket, and report its data, before new instances mistake that bucket for a
    # first start. The leader's agent does so. Without a quorum every voter's agent does, by `lacks_quorum` above.
    # In a handover every agent does, because the leader may have no agent.
    in_handover = known is not None and may_have_unmanaged_members(known, current_handover(observed, memory))
    watches_bucket = observed.local_is_leader or in_handover

    # `recover` can skip numbers. It may just have told this agent of a record (`prompted`), or have written one while
    # this agent could not reach S3.
    expects_a_record = Reads.HEAD in memory.polling.prompted or is_cut_off(observed, memory)

    afresh = may_be_lost or watches_bucket or expects_a_record or lacks_own_generation(observed, memory)
    return try_read(lambda: clients.bucket.head(after=None if afresh else known))


def with_documents(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """Add the newest generation's `formed.json` and location, and this instance's claim in it."""
    record = known_or(observed.head, memory.bucket.head)
    if record is None:
        return observed

    # `formed.json` and the location never change once they exist. Until then they are read with the record.
    was_head_read = not isinstance(observed.head, Unknown)
    is_remembered = memory.bucket.head == record

    if is_remembered and memory.bucket.formed is not None:
        observed = replace(observed, formed=memory.bucket.formed)
    elif was_head_read:
        observed = replace(observed, formed=try_read(lambda: clients.bucket.formed(record.generation)))

    location = record.location or (memory.bucket.location if is_remembered else None)
    if location is not None or was_head_read:
        observed = replace(observed, location=location or try_read(lambda: clients.bucket.location(record.generation)))

    # An initial member needs its claim only until it has data.
    me = observed.me.instance
    has_no_data = isinstance(observed.disk, Disk) and observed.disk.data is not Data.PRESENT
    is_idle = has_no_data and not isinstance(observed.process, EtcdRunning)
    if was_head_read and is_idle and me in record.founders:
        observed = replace(observed, claim=try_read(lambda: clients.bucket.claim(record.generation, me)))

    return observed


# ---- The fleet -------------------------------------------------------------------------------------------------------


def with_groups(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """Return the observation with a fresh read of the fleet, including its groups and lifecycle states.

    The agents' ports are tried again, because the new listing may have other instances.
    """
    fleet = _fleet(clients, observed, memory, groups_too=True)
    return with_agent_ports(clients, replace(observed, fleet=fleet))


def _fleet(clients: Clients, observed: Observation, memory: Memory, groups_too: bool) -> Fleet | Unknown:
    """List the fleet, and ask EC2 by ID for each instance that may have data and that the listing omits.

    An omission proves nothing, so only the answer by ID can show that such an instance has ended.
    `groups_too` also reads the Auto Scaling groups, for their capacity and the lifecycle states.
    """
    # The members' instances.
    membership = observed.membership if isinstance(observed.membership, Membership) else memory.cluster.membership
    members = membership.members if membership else ()
    # In an outage, the proof of loss waits for a report from each instance that EC2 describes. None would come from
    # that of an unmanaged member.
    if isinstance(observed.membership, Unknown):
        record, handover = memory.bucket.head, memory.bucket.handover
        members = tuple(member for member in members if not is_or_was_unmanaged(member, record, handover))
    instances = {instance_of(member, memory.bucket.head, memory.bucket.formed) for member in members}

    # During an outage, those that the bucket's documents or earlier listings have named.
    instances |= {*memory.recovery.named_since, *ids_to_look_up(memory.recovery.expected)}

    # The instance from which this disk was moved or copied, and those that use a kept volume.
    if isinstance(observed.disk, Disk) and observed.disk.identity is not None:
        instances |= {observed.disk.identity.instance} - {observed.me.instance}
    instances |= {entry.instance for entry in memory.bucket.volumes if not entry.retired}

    to_look_up = frozenset(filter(None, instances))  # a member that has not started may have "" for its instance
    return try_read(lambda: clients.cloud.fleet(to_look_up, read_groups_again=groups_too))


# ---- Before the first generation -------------------------------------------------------------------------------------


def _read_bucket_verdict(clients: Clients, due: frozenset[Reads], memory: Memory) -> BucketVerdict | Unknown:
    """Return whether the bucket honours conditional writes. Once it has passed the test, that is not repeated."""
    if isinstance(memory.bucket.verdict, BucketSound):
        return memory.bucket.verdict
    return try_read(clients.bucket.verdict) if Reads.BUCKET in due else NOT_ASKED


def _with_listeners(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the instances on which an etcd listens, out of those that EC2 last listed as up.

    This round's listing is read only later. Without an earlier one, `listening` stays Unknown, and no cluster forms.
    """
    if memory.ec2.fleet is None:
        return observed

    up = memory.ec2.fleet.up
    instance_at = {policy.client_url(instance.private_ip): instance.id for instance in up if instance.private_ip}
    open_urls = try_read(lambda: clients.etcd.listening(sorted(instance_at)))
    if isinstance(open_urls, Unknown):
        return replace(observed, listening=open_urls)
    observed = replace(observed, listening=frozenset(instance_at[url] for url in open_urls))

    # An etcd starts only after its record is written, which may have happened since this round read the bucket.
    # Without a second read, this cluster's own new member would look like another cluster's.
    return replace(observed, head=try_read(clients.bucket.head)) if open_urls else observed


def _without_outdated_probe(observed: Observation, memory: Memory) -> Observation:
    """Discard the result "no etcd listens" if this round's listing has addresses that `_with_listeners` did not try.

    An etcd may run at such an address. The first generation then waits for a round that has tried them all.
    """
    if observed.listening != frozenset() or not isinstance(observed.fleet, Fleet) or memory.ec2.fleet is None:
        return observed

    listed_ips = {instance.private_ip for instance in observed.fleet.up}
    probed_ips = {instance.private_ip for instance in memory.ec2.fleet.up}
    return replace(observed, listening=NOT_ASKED) if listed_ips - probed_ips else observed


def with_agent_ports(clients: Clients, observed: Observation) -> Observation:
    """Before the first generation, add the instances on which an agent listens, whichever bucket it uses.

    This finds a group that has the cluster's tags but runs no agent (`agent.decide.formation.agentless_groups`).
    If the fleet has only one group, that cannot be such a group, because this agent runs in it.
    """
    if (
        observed.head is not None
        or not isinstance(observed.fleet, Fleet)
        or len(observed.fleet.groups) < 2
        or clients.agents is None
    ):
        return observed
    return replace(observed, agent_ports=try_read(partial(clients.agents.listening, observed.fleet.up)))
