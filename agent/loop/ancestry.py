"""Reads the facts that decide whether old data in a kept volume's quarantine may be deleted.

Each recovery moves the member's data to a folder in the quarantine. Such a folder is called a *copy* here. It may be
deleted only if its writes live on: the newest generation must descend from a snapshot that has the copy's whole raft
log. The *ancestry* shows that descent: each generation's record names its source snapshot, which was taken in an
earlier generation.

This module only reads. The rule in `agent.decide.volumes.copy_expiry` decides, and keeps a copy if a fact is missing.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import partial

from agent.decide.volumes.copy_expiry import source_name, with_a_later_copy
from agent.interfaces import Bucket, Clients
from agent.model.bucket.generation import GenerationRecord
from agent.model.faults import try_read
from agent.model.host.quarantine import Ancestor
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation

MOST_GENERATIONS = 30
"""A copy that is more generations behind than this is kept. Each generation costs a request, which delays the round."""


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
