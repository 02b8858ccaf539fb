"""Reads the facts that decide whether old data in a kept volume's quarantine may be deleted.

Each recovery moves the member's data to quarantine. Such a folder is a "copy" here; it is not the bucket's copy. It may
expire only if the newest generation descends from a snapshot that contains it (`agent.decide.volumes.copy_expiry`). The
"ancestry" shows that descent: each generation's record names its source snapshot, which is of an earlier generation.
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
    """Add the quarantined copies, and the ancestry back to the oldest copy that may expire."""
    copies = try_read(clients.host.quarantined_copies)
    if isinstance(copies, Unknown) or not isinstance(observed.head, GenerationRecord):
        return replace(observed, copies=copies)

    # The volume's newest copy never expires, so it needs no ancestry.
    older_copies = with_a_later_copy(copies)
    newest = observed.head.generation
    wanted = {copy.generation for copy in older_copies if 0 < newest - copy.generation <= MOST_GENERATIONS}
    return replace(observed, copies=copies, ancestry=try_read(partial(_ancestry, clients.bucket, newest, wanted)))


def _ancestry(bucket: Bucket, newest: GenerationNumber, wanted: Collection[GenerationNumber]) -> tuple[Ancestor, ...]:
    """Return the generations that `newest` descends from, beginning with `newest` itself.

    `wanted` has the generations of the copies. Say it is {3}, and `newest` is 5, which began from 4, which began from
    3. The result is then 5 and 4. The entry of 4 also has the manifest of its source, with which the rule tests whether
    that source contains the copy. A missing record ends the ancestry.
    """
    oldest_wanted = min(wanted, default=newest)
    successors = [GenerationNumber(number + 1) for number in range(oldest_wanted, newest)]
    records = {record.generation: record for record in bucket.records(successors)}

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
