"""Finds the parts of a cluster's past that an operator has undone with `recover --at` or `recover --from`.

Writes that any other recovery lost still count as the past: no operator chose to drop them.
Revisions do not tell the generation of a source, because they need not rise from one generation to the next.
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
    generation: int  # IMPORTED_GENERATION: it is not known to be a state of this cluster
    revision: int


def last_revisions(
    records: Iterable[GenerationRecord], newest: int, read_manifest: ReadManifest
) -> tuple[dict[int, int], list[int]]:
    """Return the last revision that led to generation `newest`, for each one with undone writes. 0: none did.

    Also return the generations whose source is unknown. Each counts as if it had undone nothing.
    """
    by_number = {int(each.generation): each for each in records}
    ends: dict[int, int] = {}
    unknown: list[int] = []
    source: State | None = None
    for number in range(newest, 0, -1):
        if source is not None:
            ends[number] = source.revision if source.generation == number else 0
            if source.generation != number:
                continue
        record = by_number.get(number)
        source = None
        if number > 1 and (record is None or _is_chosen(record)):
            source = None if record is None else _returned_to(record, by_number, read_manifest)
            unknown += [number] * (source is None)

    return ends, unknown


def _is_chosen(record: GenerationRecord) -> bool:
    return record.cause.kind == "operator" and record.provenance.source != "survivor"


def _returned_to(record: GenerationRecord, records: Mapping[int, GenerationRecord], read: ReadManifest) -> State | None:
    """Return the state that an operator chose, as it was before any kept keys were added. None: it is unknown."""
    if record.seed is None:
        return State(IMPORTED_GENERATION, 0)

    noted = record.provenance
    if noted.point_generation is not None and noted.point_revision is not None:
        return State(noted.point_generation, noted.point_revision)

    key = noted.kept_in or record.seed.manifest
    name = SnapshotName.parse(key.removesuffix(MANIFEST))
    if name is None:
        return None
    if name.generation != IMPORTED_GENERATION:
        return None if noted.left_out else State(name.generation, name.revision)  # it may be a survivor's

    for number, earlier in sorted(records.items()):  # only the first record of a snapshot with kept keys has its source
        if number < record.generation and earlier.seed and earlier.seed.manifest == key and _is_chosen(earlier):
            return _returned_to(earlier, records, read)

    manifest = try_read(partial(read, name))
    if not isinstance(manifest, Manifest) or manifest.kept_from is not None:
        return None
    if manifest.replayed is not None:
        return State(manifest.replayed.base.generation, name.revision)

    return State((manifest.imported and manifest.imported.generation) or IMPORTED_GENERATION, name.revision)
