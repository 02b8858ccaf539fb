"""Reads the quarantined copies that may expire, and the records that lead from their generations to the newest."""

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
"""A copy that is further behind stays. Each generation costs a request, and the round waits for them."""


def with_copies(clients: Clients, observed: Observation) -> Observation:
    copies = try_read(clients.host.quarantined_copies)
    if isinstance(copies, Unknown) or not isinstance(observed.head, GenerationRecord):
        return replace(observed, copies=copies)
    newest = observed.head.generation
    wanted = {copy.generation for copy in with_a_later_copy(copies) if 0 < newest - copy.generation <= MOST_GENERATIONS}
    return replace(observed, copies=copies, ancestry=try_read(partial(_ancestry, clients.bucket, newest, wanted)))


def _ancestry(bucket: Bucket, newest: GenerationNumber, wanted: Collection[GenerationNumber]) -> tuple[Ancestor, ...]:
    """Follow the source snapshots back, as far as the records exist and a wanted generation can come."""
    found: list[Ancestor] = []
    later = [GenerationNumber(each + 1) for each in range(min(wanted, default=newest), newest)]
    records = {each.generation: each for each in bucket.records(later)}
    number = newest
    while (record := records.get(number)) is not None:
        ancestor = Ancestor(number, record.cause.kind, record.seed)
        source = source_name(ancestor)
        if source is None or source.generation >= number:
            break
        manifest = try_read(partial(bucket.manifest, source)) if source.generation in wanted else None
        found.append(replace(ancestor, manifest=known_or(manifest, None)))  # an unreadable one keeps only its own copy
        number = source.generation

    return tuple(found)
