"""Finds the parts of a cluster's past that an operator has undone with `recover --at` or `recover --from`.

An operator who restores the state of 10:00 has chosen to drop the writes after 10:00. They remain in the bucket, but
`give-back` does not offer them by itself. Writes that any other recovery lost still count as the past: no operator
chose to drop them.

To find the undone writes, this module needs the generation and the revision of each chosen source. It takes the
generation from the record, or from the source's manifest. The revision alone does not identify the generation, because
revisions need not rise from one generation to the next.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import IMPORTED_GENERATION, MANIFEST, Manifest, SnapshotName
from agent.model.faults import try_read

ReadManifest = Callable[[SnapshotName], Manifest | None]


class State(NamedTuple):
    """A state that a recovery went back to."""

    generation: int  # IMPORTED_GENERATION: not known to be a state of this cluster, so all earlier writes are undone
    revision: int


def last_revisions(
    records: Iterable[GenerationRecord], newest: int, read_manifest: ReadManifest
) -> tuple[dict[int, int], list[int]]:
    """Return a pair: where the undone writes begin, and the generations whose source is unknown.

    The first item has each generation with undone writes, and its last revision that was not undone. 0 means that all
    its writes were undone. Say an operator began generation 3 from revision 70 of generation 1. With `newest` 3, the
    first item is {1: 70, 2: 0}.

    A generation whose source is unknown counts as if it had undone nothing. The caller warns the operator of that.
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
        # Generation 1 has no earlier writes to undo. Without a record, an operator may have chosen the source.
        record = by_number.get(number)
        source = None
        if number > 1 and (record is None or _is_chosen(record)):
            source = None if record is None else _returned_to(record, by_number, read_manifest)
            if source is None:
                unknown.append(number)

    return ends, unknown


def _is_chosen(record: GenerationRecord) -> bool:
    """Return whether an operator chose this generation's source, and so chose to drop the writes after it.

    `recover --from survivor` does not count: it takes all that a surviving member has, and goes back to no earlier
    state.
    """
    return record.cause.kind == "operator" and record.provenance.source != "survivor"


def _returned_to(record: GenerationRecord, records: Mapping[int, GenerationRecord], read: ReadManifest) -> State | None:
    """Return the state that an operator chose as this record's source, or None if it is unknown.

    If `recover` kept keys, the record's source (`seed`) is a new, imported snapshot: the chosen state with those keys
    added. The result is the state before they were added.
    """
    if record.seed is None:  # `--from empty`
        return State(IMPORTED_GENERATION, 0)

    # `recover --at` notes its point in the record.
    noted = record.provenance
    if noted.point_generation is not None and noted.point_revision is not None:
        return State(noted.point_generation, noted.point_revision)

    # Otherwise the operator chose a snapshot. If `recover` added kept keys to it, `kept_in` names the original.
    key = noted.kept_in or record.seed.manifest
    name = SnapshotName.parse(key.removesuffix(MANIFEST))
    if name is None:
        return None

    # The name of a snapshot that is no import has its generation and revision. But `left_out` means that the record's
    # evidence was dropped for its size. `_is_chosen` then cannot have recognised `--from survivor`, so it is unknown
    # whether the operator chose this snapshot.
    if name.generation != IMPORTED_GENERATION:
        return None if noted.left_out else State(name.generation, name.revision)

    # The snapshot is an import. An earlier recovery may have made it, by adding kept keys to its own chosen state.
    # Only the record of that recovery names that state.
    for number, earlier in sorted(records.items()):
        if number < record.generation and earlier.seed and earlier.seed.manifest == key and _is_chosen(earlier):
            return _returned_to(earlier, records, read)

    # Otherwise the import's manifest says which generation it is from. If it has kept keys (`kept_from`), the manifest
    # does not show the state before they were added.
    manifest = try_read(partial(read, name))
    if not isinstance(manifest, Manifest) or manifest.kept_from is not None:
        return None
    if manifest.replayed is not None:  # the import is a replay on a snapshot of that generation
        return State(manifest.replayed.base.generation, name.revision)

    # The import came from outside the bucket. Its manifest has a generation only if it is known to be this cluster's.
    return State((manifest.imported and manifest.imported.generation) or IMPORTED_GENERATION, name.revision)
