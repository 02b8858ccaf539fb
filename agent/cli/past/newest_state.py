"""Opens the newest state that the bucket has: the newest snapshot, with the log archive replayed to its end.

It is the default of `snapshot save`, `get` and `export`. If this machine cannot make that state, as without etcd,
`newest_state` refuses. `nearest_to_newest` then provides an older state, with its `Lack`.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from agent.archive.search import archive_end
from agent.cli.keys.download import NamedSnapshot
from agent.cli.past.lacks import FOR_EVER, Lack, unrecorded_backups
from agent.cli.past.points import end_beyond, unusable_snapshots
from agent.cli.past.states import Copy, States
from agent.cli.shared.snapshot_names import latest
from agent.model.bucket.catalogue import newest_unrecorded, source_snapshot_of
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import CallError, Refused, try_read
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown, UnknownReason
from agent.model.units import timestamp
from agent.settings.problems import SettingsError

LATEST = NamedSnapshot("latest")


@contextmanager
def newest_state(states: States) -> Iterator[Copy]:
    """Provide the newest state. Raise Refused unless it is known that the bucket has nothing later."""
    with _replay_and_lack(states) as (replayed, lack), ExitStack() as stack:
        if lack is not None:
            raise lack.refusal("the newest state")
        yield replayed or stack.enter_context(states.named(LATEST))[0]


@contextmanager
def nearest_to_newest(states: States) -> Iterator[tuple[Copy, Lack | None]]:
    """Provide the newest state that this machine can make, and what it lacks. None: the bucket has nothing later."""
    with _replay_and_lack(states) as (replayed, lack), ExitStack() as stack:
        yield replayed or stack.enter_context(states.named(LATEST))[0], lack


@contextmanager
def _replay_and_lack(states: States) -> Iterator[tuple[Copy | None, Lack | None]]:
    """Provide the result of the replay, or None if the newest snapshot stands in, and what that state lacks."""
    head = states.snapshots.head
    listed = states.snapshots.listed
    name = latest(head, listed)

    # With a snapshot of a later generation than the newest record, only an operator can tell which state is the newest.
    # The caller's download of `latest` refuses, and says so. It does that too if the bucket has no backup.
    if head is not None and newest_unrecorded(head, listed) is None:
        generation = head.generation
    elif name is not None:
        generation = name.generation  # the records are lost, or have not arrived in this copy of the bucket
    else:
        yield None, None
        return

    with ExitStack() as stack:
        # 1. Replay the log archive if it may have more than the snapshot.
        end = try_read(lambda: _end_to_replay(states, generation, name))
        replayed = None
        why = ""
        if isinstance(end, Unknown):
            why = f"the end of the log archive is {end}"
        elif end is not None:
            try:
                replayed, stopped = stack.enter_context(states.at_end(end))
            except (CallError, SettingsError) as trouble:
                why = f"the log archive was not replayed: {trouble}"
            else:
                why = stopped and f"the replay ends early: {stopped}"

        # 2. Even without a fault of the replay, the bucket may show later writes that no replay reaches.
        last = end if why and isinstance(end, ChunkHeader) else None
        why = why or "; ".join(_out_of_reach(states, generation, name, replayed))

        # A young generation may have all its data in the log archive.
        if why and replayed is None and name is None:
            raise Refused(f"{why}; and there is no valid snapshot to use instead", UnknownReason.OURS)
        yield replayed, Lack(why, _advice(name, replayed), last) if why else None


def _end_to_replay(
    states: States, generation: GenerationNumber, name: SnapshotName | None
) -> ChunkHeader | UnreadEnd | None:
    """Return the log archive's last chunk if it may have more than the newest snapshot `name`, or else None."""
    archive = archive_end(states.chunks, generation)
    if archive is None:
        return None

    # A generation without a snapshot of its own has all its writes in the log archive alone.
    is_own = name is not None and name.generation == generation
    newest = states.snapshots.bucket.manifest(name) if name is not None and is_own else None
    return end_beyond(newest, generation, archive, states.snapshots.listed)


def _out_of_reach(
    states: States, generation: GenerationNumber, name: SnapshotName | None, replayed: Copy | None
) -> Iterator[str]:
    """Yield each sign of later writes than the replay has, or without one the snapshot `name`."""
    head = states.snapshots.head
    listed = states.snapshots.listed
    if replayed is not None:
        yield from unusable_snapshots(listed, generation, replayed.revision, replayed.base.name.taken_at, FOR_EVER)
    elif name is not None:
        yield from unusable_snapshots(listed, generation, name.revision, name.taken_at, FOR_EVER)
        if head is not None and name.generation != generation and name != (source := source_snapshot_of(head)):
            yield f"generation {generation} began from {source}, which is missing or not valid"

    later = try_read(lambda: unrecorded_backups(states.chunks, listed, generation, FOR_EVER))
    yield from (f"the generations of the log archive are {later}",) if isinstance(later, Unknown) else later


def _advice(name: SnapshotName | None, replayed: Copy | None) -> str:
    """Return how to accept an older state: the result of the replay, or the newest snapshot `name`."""
    options = []
    if replayed is not None:
        options.append(f"--from {replayed.revision} for the last revision that the replay reaches")
    if name is not None:
        options.append(f"--from latest for the newest snapshot, of {timestamp(name.taken_at)}")
    return f"To accept an older state, pass {', or '.join(options)}"
