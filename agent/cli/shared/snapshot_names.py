"""Finds the snapshot that an operator names."""

from collections.abc import Sequence

from agent.model.bucket.catalogue import best_snapshot, newest_first, newest_unrecorded
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import SUFFIXES, ListedSnapshot, SnapshotName
from agent.model.commands import advised
from agent.model.faults import Refused


def latest(head: GenerationRecord | None, listed: Sequence[ListedSnapshot]) -> SnapshotName | None:
    """Return the snapshot that a recovery would use now. Without a generation record, return the newest valid one.

    Return None if there is no such snapshot. Also return None if the bucket has a snapshot of a later generation than
    the newest record: that snapshot may be the newest data, or another cluster's, and only an operator can tell.
    """
    if head is not None:
        return None if newest_unrecorded(head, listed) else best_snapshot(head, listed)
    return next((snapshot.name for snapshot in newest_first(listed)), None)


def parse_name(text: str) -> SnapshotName | None:
    """Parse a snapshot's name, or the key of one of its objects. Return None if the text is neither."""
    stem = next((text.removesuffix(end) for end in SUFFIXES if text.endswith(end)), text)
    return SnapshotName.parse(stem if stem.startswith("snapshots/") else f"snapshots/{stem}")


def is_outside_the_bucket(source: str) -> bool:
    """Return whether the value of `recover --from` is a path, a URL or an entry of quarantine/.

    That is any value that is neither a keyword nor a snapshot's name.
    """
    return source not in ("survivor", "latest", "empty") and parse_name(source) is None


def resolve_name(text: str, head: GenerationRecord | None, listed: Sequence[ListedSnapshot]) -> SnapshotName:
    """Return the snapshot for `latest`, a name or an object key. Raise Refused if there is none."""
    if text == "latest":
        if head is not None and (later := newest_unrecorded(head, listed)) is not None:
            raise Refused(
                f"`latest` is unclear: the newest record is of generation {head.generation}, but the bucket has "
                f"{later}. Name that snapshot, or {best_snapshot(head, listed) or 'another'} if it is another cluster's"
            )
        newest = latest(head, listed)
        if newest is None:
            raise Refused(f"there is no valid snapshot: see {advised('snapshot', 'list')}")
        return newest

    name = parse_name(text)
    if name is None:
        # The options also take a time or a revision. The callers handle those, so the message names all three forms.
        raise Refused(f"{text!r} is not a snapshot name, a time or a revision: see {advised('snapshot', 'list')}")
    if name not in {snapshot.name for snapshot in listed}:
        raise Refused(f"there is no {name} in the bucket: see {advised('snapshot', 'list')}")

    return name
