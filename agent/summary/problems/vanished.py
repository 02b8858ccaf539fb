"""Finds the backups that have left the bucket although retention keeps them, by comparing one agent's listings.

A backup counts only if no agent may have expired it. So the least retention of the fleet applies, and that of an agent
that does not tell it is the least possible. docs/how-it-works/design.md lists what is not noticed.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from agent.model.bucket.catalogue import leads_to
from agent.model.bucket.log_archive import Continuation
from agent.model.bucket.retention import KEEP_UNUSABLE_FOR, certain_starts, certainly_kept
from agent.model.bucket.snapshot import CLEARLY_LATER, ListedSnapshot, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.policy import Policy
from agent.model.round import Round
from agent.summary.evidence import Target
from agent.summary.values import AgentState, Vanished
from agent.summary.views import AgentAnswer, Retention

STATED_FOR = timedelta(days=1)
"""After the last finding. New snapshots do not end it: they bring no earlier state back."""

AGE_TOLERANCE = timedelta(minutes=1)
"""S3's times have whole seconds, and come from other clocks than this instance's."""

DELETION_TAKES = timedelta(minutes=5)
"""A recursive deletion reaches `snapshots/` only after `log/`. If that takes longer, the shipper reports it first."""

LEAST_POSSIBLE = Retention(newest=1, hourly=0, daily=0)

Place = tuple[GenerationNumber, int]
"""A chunk's generation and number."""
NO_CHUNK: Place = (GenerationNumber(0), 0)


@dataclass(frozen=True, slots=True)
class Listing:
    """The snapshots that one round listed."""

    snapshots: tuple[ListedSnapshot, ...]
    began: datetime  # the round, by the monotonic clock
    ended: datetime
    wall: datetime  # when the round began
    generation: int  # the highest that the agent has known by then; the records may be deleted first

    @property
    def backups(self) -> list[ListedSnapshot]:
        """The valid ones, except those of a generation or a time that has not begun: the operator must remove these."""
        sound = (
            snapshot for snapshot in self.snapshots if snapshot.sound and snapshot.name.generation <= self.generation
        )
        return [snapshot for snapshot in sound if snapshot.name.taken_at < self.wall + CLEARLY_LATER]


def lost_snapshots(before: Listing, after: Listing, policy: Policy) -> list[SnapshotName]:
    """Return the kept snapshots that were deleted, overwritten or marked as bad between the listings, oldest first."""
    if after.ended - before.began >= KEEP_UNUSABLE_FOR:
        return []  # a snapshot may have been marked as undone, and have expired
    passed = (after.began - before.ended - AGE_TOLERANCE).total_seconds()
    sound = {snapshot.name: snapshot for snapshot in after.snapshots if snapshot.sound}
    continued = {name.generation for name in sound}  # a rollback stores a snapshot before it marks the others
    undone = {
        snapshot.name for snapshot in after.snapshots if snapshot.undone and snapshot.name.generation in continued
    }
    lost = {
        snapshot.name for snapshot in before.backups if not _is_unchanged(snapshot, sound.get(snapshot.name), passed)
    } - undone
    return sorted(lost & certainly_kept(_stored((*before.snapshots, *after.snapshots)), policy)) if lost else []


def whole_at(before: Listing, lost: SnapshotName, policy: Policy) -> datetime:
    """Return a time for `--as-of` that shows this snapshot, and precedes a deletion that began with the chunks."""
    age = next(timedelta(seconds=snapshot.age_seconds) for snapshot in before.snapshots if snapshot.name == lost)
    second = timedelta(seconds=1)  # `--as-of` leaves out its own, and another covers the clocks' difference
    stored_by = before.wall + (before.ended - before.began) - age + 2 * second
    earlier = max(before.wall - DELETION_TAKES, stored_by)
    return min(earlier, before.wall + second) if policy.archive_interval else before.wall + second


def _is_unchanged(was: ListedSnapshot, now: ListedSnapshot | None, passed_seconds: float) -> bool:
    """An object that is overwritten gets a new date, so its snapshot is younger than it should be by now."""
    if now is None or now.stored_bytes != was.stored_bytes:
        return False
    return now.age_seconds >= was.age_seconds + passed_seconds


def _stored(listed: Iterable[ListedSnapshot]) -> set[SnapshotName]:
    """Bad snapshots count: before it was marked, each may have made an older one expire."""
    return {snapshot.name for snapshot in listed if snapshot.committed or snapshot.bad}


@dataclass(frozen=True)
class SeenChunks:
    """What an agent knows of the chunks in the bucket. Times are wall times."""

    following: Mapping[SnapshotName, Place] = field(default_factory=dict)
    """For valid snapshots, a chunk that retention keeps, with all later ones, while replays start from the snapshot."""
    newest: Place = NO_CHUNK
    newest_at_loss: Place = NO_CHUNK  # it may be gone too. Numbers begin again if all chunks are
    whole_at: datetime | None = None  # the last check that passed, or else when the first of `following` was seen
    round_at: datetime | None = None
    continuation: Continuation | None = None  # the shipper's last check of the chunks after the newest snapshot
    continued_at: datetime | None = None  # before the last of these that passed
    doubts: int = 0  # how many of them have failed
    examined: int = 0  # of the doubts

    @property
    def is_doubted(self) -> bool:
        return self.doubts > self.examined

    def after(self, round_: Round) -> SeenChunks:
        observed = round_.observation
        base = round_.memory.snapshots.manifest
        header = observed.shipping.newest
        check = observed.shipping.continuation
        seen = replace(self, round_at=observed.wall, continuation=check)
        if check is not None and check is not self.continuation:  # each check makes a new object
            passed = check.is_whole and not self.is_doubted
            seen = replace(seen, continued_at=self.round_at if passed else self.continued_at)
            seen = replace(seen, doubts=self.doubts + (not check.is_whole))
        if header is not None:
            seen = replace(seen, newest=(header.generation, header.number))
            is_new = seen.newest != self.newest_at_loss
            if is_new and base and base.name not in self.following and leads_to(base, header):
                following = {**self.following, base.name: seen.newest}
                seen = replace(seen, following=following, whole_at=self.whole_at or observed.wall)
        if isinstance(observed.snapshots, Unknown):
            return seen

        sound = {snapshot.name for snapshot in observed.snapshots if snapshot.sound}
        return replace(seen, following={name: each for name, each in seen.following.items() if name in sound})

    def needed(self, listed: Sequence[ListedSnapshot], policy: Policy) -> list[Place]:
        """Return the chunks that no agent can have expired before this listing, oldest first."""
        starts = certain_starts(_stored(listed), policy) & {snapshot.name for snapshot in listed if snapshot.sound}
        return sorted(each for name, each in self.following.items() if name in starts)

    def lost(self, missing: Place, listed: Sequence[ListedSnapshot], policy: Policy, now: datetime) -> Vanished | None:
        """Return the finding for a chunk that was missing before this listing, or None if it may have expired."""
        generation, number = missing
        at = self.whole_at
        if at is None or not any(of == generation and n <= number for of, n in self.needed(listed, policy)):
            return None
        if self.is_doubted and self.continued_at is not None:
            at = max(self.continued_at, at - DELETION_TAKES)  # a standby that takes over may have last shipped long ago
        return Vanished(f"chunk {number} of generation {generation}", at, now, now)

    def after_check(self, relied_on: SeenChunks, at: datetime) -> SeenChunks:
        return replace(self, whole_at=at, examined=relied_on.doubts)

    def after_loss(self) -> SeenChunks:
        """Begin again with the next chunk, so that one deletion is found once."""
        return replace(self, following={}, newest_at_loss=self.newest, whole_at=None, examined=self.doubts)


def retention_of(policy: Policy) -> Retention:
    return Retention(policy.keep_newest, policy.keep_hourly, policy.keep_daily)


def with_retention(policy: Policy, retention: Retention) -> Policy:
    return replace(policy, keep_newest=retention.newest, keep_hourly=retention.hourly, keep_daily=retention.daily)


def least(*found: Retention) -> Retention:
    return Retention(min(r.newest for r in found), min(r.hourly for r in found), min(r.daily for r in found))


def retention_in_fleet(asked: Collection[Target], answers: Mapping[str, AgentAnswer]) -> Retention:
    """Return the least retention that an agent may apply now. Only the agents of members expire backups."""
    members = [target for target in asked if target.member is not None and not target.member.is_unmanaged]
    running = (target.instance for target in members if target.machine is None or target.machine.expected)
    untold = (answers.get(each, AgentAnswer(AgentState.UNKNOWN)) for each in running)
    if not members or any(answer.view is None and answer.state is not AgentState.DOWN for answer in untold):
        return LEAST_POSSIBLE
    told = [answer.view.retention or LEAST_POSSIBLE for answer in answers.values() if answer.view is not None]
    return least(*told) if told else LEAST_POSSIBLE


def merged(found: Iterable[Vanished | None], now: datetime) -> Vanished | None:
    """Return the findings of the last day as one. The first stands, so that its time precedes later deletions too."""
    recent = [each for each in found if each is not None and abs(now - each.last_noticed_at) < STATED_FOR]
    if not recent:
        return None
    first = min(recent, key=lambda each: (each.noticed_at, each.whole_at, each.example))
    return replace(first, last_noticed_at=max(each.last_noticed_at for each in recent))
