"""Reads the ledger of kept volumes, where those volumes are, and whether old data in their quarantine may be deleted.

Each recovery moves the member's data to a folder in the quarantine. Such a folder is called a *copy* here. It may be
deleted only if its writes live on: the newest generation must descend from a snapshot that has the copy's whole raft
log. The *ancestry* shows that descent: each generation's record names its source snapshot, which was taken in an
earlier generation. The rule in `agent.decide.volumes.copy_expiry` keeps a copy if a fact is missing.
"""

from collections.abc import Collection
from functools import partial

from agent.decide.polling.timing import is_due
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.decide.recovery.volume_whereabouts import DESCRIBE_EVERY
from agent.decide.situation import knows_kept_volumes
from agent.decide.volumes.copy_expiry import source_name, with_a_later_copy
from agent.interfaces import Bucket, Clients
from agent.loop.facts import Reads
from agent.loop.reads.cluster import with_documents
from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import entry_of
from agent.model.copying import replace
from agent.model.etcd.cluster import Membership
from agent.model.faults import try_read
from agent.model.host.disk import Disk
from agent.model.host.quarantine import Ancestor
from agent.model.ids import GenerationNumber
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

MOST_GENERATIONS = 30
"""A copy that is more generations behind than this is kept. Each generation costs a request, which delays the round."""


def with_volumes(clients: Clients, observed: Observation, due: frozenset[Reads], memory: Memory) -> Observation:
    """Add the ledger of kept volumes, if it is due, or if this round may prove a loss or remove a member.

    It is read after the fleet and the reports, so it has the entries of every instance that has ended or reported.
    """
    # The exclusions are read only in `_with_recovery_facts`. So if they are known, this round may prove a loss.
    for_proof = not isinstance(observed.exclusions, Unknown) and not isinstance(observed.reports, Unknown)
    for_removal = (
        isinstance(observed.membership, Membership)
        and observed.fleet != NOT_ASKED
        and knows_kept_volumes(observed, memory)
    )
    if observed.head is None or not (for_proof or for_removal or Reads.VOLUMES in due):
        return observed
    ledger = try_read(clients.bucket.volumes)

    # The identity file names a volume only once the ledger has it. So if the ledger lacks this volume, objects were
    # deleted, and the record may be gone too. Read it again. If it has changed, leave the ledger out of this round.
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    own_volume = None if identity is None else identity.volume
    if own_volume is not None and not isinstance(ledger, Unknown) and entry_of(ledger, own_volume) is None:
        head = try_read(clients.bucket.head)
        if head != known_or(observed.head, memory.bucket.head):
            # `formed` and `location` are the old record's. The memory would keep them for the new one for good.
            observed = replace(observed, head=head, formed=NOT_ASKED, location=NOT_ASKED)
            return with_documents(clients, observed, memory)

    return _with_newcomers(clients, replace(observed, volumes=ledger))


def _with_newcomers(clients: Clients, observed: Observation) -> Observation:
    """While a silent member may be moving with its kept volume, add the instances without a member whose agent runs.

    Volumes attach only at boot. So once its agent runs, a new instance can no longer take that volume over, and the
    volume need not wait for it (`agent.decide.volumes.retirement`).
    """
    members = observed.membership
    has_silent_member = any(isinstance(status, Unknown) for status in observed.answers.of.values())
    if (
        not has_silent_member
        or isinstance(members, Unknown)
        or not isinstance(observed.fleet, Fleet)
        or clients.agents is None
    ):
        return observed

    newcomers = [instance for instance in observed.fleet.up_with_agent if not members.named(instance.id)]
    if not newcomers or not known_or(observed.volumes, ()):  # an empty or unread ledger names no volume that could wait
        return observed
    return replace(observed, agent_ports=try_read(partial(clients.agents.listening, newcomers)))


def with_awaited_volumes(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add where EC2 has the kept volumes that a recovery waits for. Only the advice depends on it."""
    awaited = [entry.volume for entry in missing_volumes(observed, memory.bucket.head, policy)]
    # This read is polled under its field's name, "ebs". It has no row in `agent.loop.facts`, because the intervals
    # there are computed before the reports are read, and the awaited volumes follow from the reports.
    if not awaited or clients.volume_tags is None or not is_due("ebs", DESCRIBE_EVERY, observed, memory):
        return observed

    volumes = try_read(partial(clients.volume_tags.known, awaited))
    if isinstance(volumes, Unknown):
        return replace(observed, ebs=volumes)
    by_id = {volume.id: volume for volume in volumes}
    return replace(observed, ebs={**dict.fromkeys(awaited), **by_id})  # None for a volume that EC2 does not know


def with_copies(clients: Clients, observed: Observation) -> Observation:
    """Add the quarantined copies, and the ancestry back to the oldest copy that may expire.

    The ancestry stays NOT_ASKED unless this round has read both the copies and the newest record.
    """
    copies = try_read(clients.host.quarantined_copies)
    if isinstance(copies, Unknown) or not isinstance(observed.head, GenerationRecord):
        return replace(observed, copies=copies)

    # The volume's newest copy never expires, and neither does a copy of the newest generation. They need no ancestry.
    older_copies = with_a_later_copy(copies)
    newest = observed.head.generation
    wanted = {copy.generation for copy in older_copies if 0 < newest - copy.generation <= MOST_GENERATIONS}
    return replace(observed, copies=copies, ancestry=try_read(partial(_ancestry, clients.bucket, newest, wanted)))


def _ancestry(bucket: Bucket, newest: GenerationNumber, wanted: Collection[GenerationNumber]) -> tuple[Ancestor, ...]:
    """Return the generations that `newest` descends from, beginning with `newest` itself.

    `wanted` has the generations of the copies that may expire. Say it is {3}, and `newest` is 5, which began from a
    snapshot of 4, which began from a snapshot of 3. The result then has an `Ancestor` for 5 and one for 4. Only that of
    4 has its source's manifest, with which the rule tests whether that snapshot has the copy's whole raft log.

    The result ends before a generation whose record is missing, or that began empty. Older copies are then kept.
    """
    # Read the records of all generations after the oldest wanted one, up to `newest`: 4 and 5 in the example.
    oldest_wanted = min(wanted, default=newest)
    successors = [GenerationNumber(number + 1) for number in range(oldest_wanted, newest)]
    records = {record.generation: record for record in bucket.records(successors)}

    # Follow the sources back. That may skip a generation, because a source need not be of the previous one.
    ancestors: list[Ancestor] = []
    number = newest
    while (record := records.get(number)) is not None:
        ancestor = Ancestor(number, record.cause.kind, record.seed)
        source = source_name(ancestor)
        # Stop at a generation that began empty. A source that is not older would make this loop run for ever.
        if source is None or source.generation >= number:
            break

        # An unreadable manifest counts as missing: the copy of that generation is kept, and other copies may expire.
        manifest = try_read(partial(bucket.manifest, source)) if source.generation in wanted else None
        ancestors.append(replace(ancestor, manifest=known_or(manifest, None)))
        number = source.generation

    return tuple(ancestors)
