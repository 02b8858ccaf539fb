"""Finds the parts of a cluster's past that an operator has undone with `recover --at` or `recover --from`.

`give-back` does not offer such writes by itself. Writes that any other recovery lost still count as the past: no
operator chose to drop them.

The generation of a recovery's source is taken from the record, or from the source's manifest. Revisions do not show it,
because they need not rise from one generation to the next.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import IMPORTED_GENERATION, MANIFEST, Manifest, SnapshotName
from agent.model.faults import try_read

ReadManifest = Callable[[SnapshotName], Manifest | None]


class State(NamedTuple):
    """A state that a recovery went back to."""

    generation: int  # IMPORTED_GENERATION: it is not known to be a state of this cluster
    revision: int


def last_revisions(
    records: Iterable[GenerationRecord], newest: int, read_manifest: ReadManifest
) -> tuple[dict[int, int], list[int]]:
    """Return the last revision that was not undone, for each generation with undone writes. 0: all were undone.

    Say generation 3 began from revision 70 of generation 1. With `newest` 3, the result is {1: 70, 2: 0}.

    Also return the generations whose source is unknown. Each counts as if it had undone nothing.
    """
    by_number = {int(record.generation): record for record in records}
    ends: dict[int, int] = {}
    unknown: list[int] = []

    # Walk back from the newest generation. `source` is the state that an operator went back to, until the walk reaches
    # its generation. The generations on the way are undone as a whole, so their own records do not matter.
    source: State | None = None
    for number in range(newest, 0, -1):
        if source is not None and source.generation != number:
            ends[number] = 0
            continue
        if source is not None:
            ends[number] = source.revision

        # This generation is part of the past. If an operator chose its source, the walk goes on to that state.
        record = by_number.get(number)
        source = None
        if number > 1 and (record is None or _is_chosen(record)):
            source = None if record is None else _returned_to(record, by_number, read_manifest)
            if source is None:
                unknown.append(number)

    return ends, unknown


def _is_chosen(record: GenerationRecord) -> bool:
    """Return whether an operator chose this generation's source."""
    return record.cause.kind == "operator" and record.provenance.source != "survivor"


def _returned_to(record: GenerationRecord, records: Mapping[int, GenerationRecord], read: ReadManifest) -> State | None:
    """Return the state that an operator chose, as it was before any kept keys were added. None: it is unknown."""
    if record.seed is None:  # `--from empty`
        return State(IMPORTED_GENERATION, 0)

    # `recover --at` notes its point in the record.
    noted = record.provenance
    if noted.point_generation is not None and noted.point_revision is not None:
        return State(noted.point_generation, noted.point_revision)

    # A snapshot of a generation names its own state. But if the record's evidence was dropped for its size, nothing
    # shows whether the operator chose that snapshot, or it is a surviving member's.
    key = noted.kept_in or record.seed.manifest  # with kept keys, `kept_in` is the snapshot that the operator chose
    name = SnapshotName.parse(key.removesuffix(MANIFEST))
    if name is None:
        return None
    if name.generation != IMPORTED_GENERATION:
        return None if noted.left_out else State(name.generation, name.revision)

    # An import may be an earlier recovery's source with kept keys. Only that recovery's record says what it was before.
    for number, earlier in sorted(records.items()):
        if number < record.generation and earlier.seed and earlier.seed.manifest == key and _is_chosen(earlier):
            return _returned_to(earlier, records, read)

    # Otherwise the import's manifest says where it is from, unless it has kept keys, which hide that.
    manifest = try_read(partial(read, name))
    if not isinstance(manifest, Manifest) or manifest.kept_from is not None:
        return None
    if manifest.replayed is not None:
        return State(manifest.replayed.base.generation, name.revision)

    return State((manifest.imported and manifest.imported.generation) or IMPORTED_GENERATION, name.revision)
