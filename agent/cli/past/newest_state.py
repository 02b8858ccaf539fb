"""Opens the newest state that the bucket has: the newest snapshot, with the log archive replayed to its end.

It is the default of `snapshot save`, `get` and `export`. They also run in scheduled jobs, and on machines without etcd,
where a snapshot is better than no answer. So a replay that fails is no error here: the newest snapshot stands in, and a
`Lack` says what it misses.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import timedelta

from agent.archive.search import archive_end
from agent.cli.keys.download import NamedSnapshot
from agent.cli.keys.index import KeyIndex
from agent.cli.past.states import Copy, States
from agent.cli.shared.snapshot_names import latest
from agent.model.bucket.catalogue import newest_first, newest_unrecorded, reach_beyond
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.faults import CallError, Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.units import counted, duration
from agent.settings.problems import SettingsError


@dataclass(frozen=True, slots=True)
class Lack:
    """Why a state is not known to be the newest."""

    why: str
    end: ChunkHeader | None = None  # the last chunk of the log archive; None: unknown

    def period(self, state: KeyIndex) -> timedelta | None:
        """Return for how long the log archive goes on after the state, or None if that is unknown."""
        return None if self.end is None else max(timedelta(0), self.end.at - state.as_of)

    def revisions(self, state: KeyIndex) -> int | None:
        """Return how many later revisions the log archive has at least, or None if that is unknown."""
        # A chunk's revision is only a lower bound. That of a later generation includes the revision bump.
        if self.end is None or self.end.generation != state.name.generation:
            return None
        return max(0, self.end.revision - state.revision)

    def describe(self, state: KeyIndex) -> str:
        period = self.period(state)
        revisions = self.revisions(state)
        if period is None:
            return "MAY LACK later writes, and how many is unknown"
        if not revisions:
            return f"MAY LACK the last {duration(period)} of archived writes"
        return f"LACKS the last {duration(period)} of archived writes (at least {counted(revisions, 'revision')})"


@contextmanager
def newest_state(states: States) -> Iterator[tuple[Copy, Lack | None]]:
    """Provide the newest state that this machine can make, and what it lacks. None: the bucket has nothing later."""
    with ExitStack() as stack:
        end = try_read(lambda: _end_beyond_latest(states))
        copy = None
        lack = None
        if isinstance(end, Unknown):
            lack = Lack(f"the end of the log archive is {end}")
        elif end is not None:
            header = end if isinstance(end, ChunkHeader) else None
            try:
                copy, stopped = stack.enter_context(states.at_end(end))
            except (CallError, SettingsError) as trouble:
                lack = Lack(f"the log archive was not replayed: {trouble}", header)
            else:
                lack = Lack(f"the replay ends early: {stopped}", header) if stopped else None

        if copy is None:
            # A young generation may have all its data in the log archive.
            if lack is not None and not newest_first(states.snapshots.listed):
                raise Refused(f"{lack.why}; and there is no valid snapshot to use instead", UnknownReason.OURS)
            copy, _ = stack.enter_context(states.named(NamedSnapshot("latest")))
        yield copy, lack


def _end_beyond_latest(states: States) -> ChunkHeader | UnreadEnd | None:
    """Return the log archive's last chunk if it may have more than the newest snapshot, or else None."""
    snapshots = states.snapshots
    head = snapshots.head
    name = latest(head, snapshots.listed)

    # With a snapshot of a later generation than the newest record, only an operator can tell which state is the newest.
    # The caller's download of `latest` refuses, and says so.
    if head is not None and newest_unrecorded(head, snapshots.listed) is None:
        generation = head.generation
    elif name is not None:
        generation = name.generation  # the records are lost, or have not arrived in this copy of the bucket
    else:
        return None

    archive = archive_end(states.chunks, generation)
    if archive is None:
        return None

    # A generation without a snapshot of its own has all its writes in the log archive alone.
    newest = snapshots.bucket.manifest(name) if name is not None and name.generation == generation else None
    if newest is None:
        return archive.last or UnreadEnd(generation, archive.newest.number)

    reach = reach_beyond(newest, archive, snapshots.listed)
    return None if reach is None else reach.at_most
