"""Finds the backups that have left the bucket although retention keeps them, by comparing one agent's listings.

A finding (`Vanished`) names one lost backup, and a time before the loss. With that time, `--as-of` reads the backups
from the old versions in the bucket. `agent.daemon.summary.backup_check` keeps the state and makes the requests.

A backup counts as lost only if no agent may have expired it. So each `policy` that the caller passes has the least
retention in the fleet (`retention_in_fleet`). An agent whose retention is unknown counts as keeping the least possible.
When in doubt, nothing is stated: design.md, section 7.3, lists what is not noticed.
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
from agent.summary.views import LEAST_POSSIBLE, AgentAnswer, Retention

STATED_FOR = timedelta(days=1)
"""How long the problem lasts after the last finding. New snapshots do not end it: they bring no earlier state back."""

AGE_TOLERANCE = timedelta(minutes=1)
"""The error allowed in an object's age. S3's times have whole seconds, and come from other clocks than the agent's."""

DELETION_TAKES = timedelta(minutes=5)
"""How long before a snapshot's loss the chunks may have been deleted. The time for `--as-of` is this much earlier.

A recursive deletion empties `log/` before it reaches `snapshots/`. If that takes longer than this, the shipper notices
the missing chunks first, and its finding gives the time.
"""

Place = tuple[GenerationNumber, int]
"""A chunk's generation and number."""
NO_CHUNK: Place = (GenerationNumber(0), 0)

# ---- Snapshots: each listing is compared with the one before


@dataclass(frozen=True, slots=True)
class Listing:
    """The snapshots that one round listed."""

    snapshots: tuple[ListedSnapshot, ...]
    began: datetime  # the start of that round, by the monotonic clock
    ended: datetime  # its end; S3 answered somewhere in between
    wall: datetime  # `began` by the wall clock
    generation: int  # the highest that the agent has ever seen; the bucket's records may have been deleted too

    @property
    def backups(self) -> list[ListedSnapshot]:
        """The valid (`sound`) snapshots whose loss would count.

        A snapshot of a future generation or time is left out, because an operator is meant to remove it.
        """
        valid = (
            snapshot for snapshot in self.snapshots if snapshot.sound and snapshot.name.generation <= self.generation
        )
        return [snapshot for snapshot in valid if snapshot.name.taken_at < self.wall + CLEARLY_LATER]


def lost_snapshots(before: Listing, after: Listing, policy: Policy) -> list[SnapshotName]:
    """Return the kept snapshots that were deleted, overwritten or marked as bad between the listings, oldest first."""
    # In this much time, a rollback may mark a snapshot as undone, and retention then delete it. Neither listing would
    # show the mark, so the deletion would look like a loss.
    if after.ended - before.began >= KEEP_UNUSABLE_FOR:
        return []

    # 1. The backups that are no longer there as they were. An untouched snapshot has aged by at least `least_passed`.
    least_passed = (after.began - before.ended - AGE_TOLERANCE).total_seconds()
    valid = {snapshot.name: snapshot for snapshot in after.snapshots if snapshot.sound}
    changed = {
        snapshot.name
        for snapshot in before.backups
        if not _is_unchanged(snapshot, valid.get(snapshot.name), least_passed)
    }

    # 2. A rollback marks snapshots as undone on purpose. But it stores a new snapshot first, so such a mark is
    # believed only if its generation still has a valid snapshot.
    with_valid_snapshot = {name.generation for name in valid}
    undone = {
        snapshot.name
        for snapshot in after.snapshots
        if snapshot.undone and snapshot.name.generation in with_valid_snapshot
    }
    lost = changed - undone
    if not lost:
        return []

    # 3. Of the rest, only those count that retention cannot have expired.
    return sorted(lost & certainly_kept(_stored((*before.snapshots, *after.snapshots)), policy))


def whole_at(before: Listing, lost: SnapshotName, policy: Policy) -> datetime:
    """Return a time for `--as-of` at which the bucket had the snapshot `lost`, and probably its chunks too.

    `before` is the last listing that showed the snapshot. For a listing at 12:00:00, the time is:

        12:00:01  without a log archive
        11:55:00  with a log archive, if the snapshot was stored an hour before
        11:59:02  with a log archive, if it was stored a minute before
    """
    # `--as-of` shows only what was stored before the second that it names. So each limit is a second later.
    second = timedelta(seconds=1)
    listed_at = before.wall + second

    # The latest time at which the snapshot can have been stored, with another second for the clocks' difference.
    age = next(timedelta(seconds=snapshot.age_seconds) for snapshot in before.snapshots if snapshot.name == lost)
    stored_by = before.wall + (before.ended - before.began) - age + 2 * second

    # A deletion may have begun with the chunks before that listing. Go back that far, but not before the snapshot.
    before_deletion = max(before.wall - DELETION_TAKES, stored_by)
    return min(before_deletion, listed_at) if policy.archive_interval else listed_at


def _is_unchanged(was: ListedSnapshot, now: ListedSnapshot | None, passed_seconds: float) -> bool:
    """Return whether a snapshot is still the same object. `now` is None if it is gone, or no longer valid.

    `passed_seconds` is the least time that has passed between the two listings.
    """
    if now is None or now.stored_bytes != was.stored_bytes:
        return False
    # An object that is overwritten gets a new date, so its snapshot is younger than it should be by now.
    return now.age_seconds >= was.age_seconds + passed_seconds


def _stored(listed: Iterable[ListedSnapshot]) -> set[SnapshotName]:
    """Return the snapshots that retention may have counted: those with a manifest (`committed`), and the bad ones.

    Before a bad snapshot was marked, it may have made an older one expire.
    """
    return {snapshot.name for snapshot in listed if snapshot.committed or snapshot.bad}


# ---- Chunks: they are too many to list, so the agent remembers a few that must exist


@dataclass(frozen=True)
class SeenChunks:
    """What an agent knows of the chunks in the bucket. Times are wall times.

    The agent notices a missing chunk in two ways:

    - The *check* in `backup_check` asks for the oldest chunk that is `needed`, at most every few minutes. If that is
      missing, `lost` tells a loss from an expiry. The check ends with `after_loss`, or else with `after_check`.
    - The shipper *tests* that the chunks after the newest snapshot exist (`Continuation`), and `after` notes each
      result. A failed test is a *doubt*. The next check then does not wait, and lists the newest chunks too.

    The bucket is *whole* while no chunk is missing. A finding needs such a time for `--as-of`: `whole_at` comes from
    the checks, and `continued_at` from the tests.
    """

    following: Mapping[SnapshotName, Place] = field(default_factory=dict)
    """For each valid snapshot, the first chunk that this agent has seen to continue it.

    While retention keeps the chunks for a replay on that snapshot, this chunk and all later ones must exist.
    """
    newest: Place = NO_CHUNK  # the newest chunk that the shipper knows
    newest_at_loss: Place = NO_CHUNK  # what `newest` was when the last loss was found
    whole_at: datetime | None = None  # when a check last passed, or else when the first of `following` was seen
    round_at: datetime | None = None  # when the last round began

    # The shipper's tests.
    continuation: Continuation | None = None  # the result of the last test
    continued_at: datetime | None = None  # a time shortly before the last test that passed: see `after`
    doubts: int = 0  # how many tests have failed
    examined: int = 0  # how many of those failures a check has followed up

    @property
    def is_doubted(self) -> bool:
        return self.doubts > self.examined

    def after(self, round_: Round) -> SeenChunks:
        """Return what is known after this round."""
        observed = round_.observation
        base = round_.memory.snapshots.manifest  # of the newest snapshot that the agent knows
        header = observed.shipping.newest  # of the newest chunk that the shipper knows
        test = observed.shipping.continuation
        seen = replace(self, round_at=observed.wall, continuation=test)

        # 1. A new test of the shipper. Two results may be equal, but each test makes a new object: hence `is not`.
        # The test ran after the previous round, so the chunks were whole at that round. While a doubt is open, that
        # time does not advance: `lost` needs a time from before the failed test.
        if test is not None and test is not self.continuation:
            passed = test.is_whole and not self.is_doubted
            continued_at = self.round_at if passed else self.continued_at
            doubts = self.doubts if test.is_whole else self.doubts + 1
            seen = replace(seen, continued_at=continued_at, doubts=doubts)

        # 2. If the newest snapshot has no chunk in `following` yet, note the newest chunk for it, provided that a
        # replay on the snapshot can end with that chunk (`leads_to`). After a loss, the chunk that the shipper knows
        # may be gone too, so wait until it knows a different one. The test is `!=` and not `>`, because the numbers
        # begin again if all chunks are gone.
        if header is not None:
            seen = replace(seen, newest=(header.generation, header.number))
            is_new = seen.newest != self.newest_at_loss
            if is_new and base and base.name not in self.following and leads_to(base, header):
                following = {**self.following, base.name: seen.newest}
                seen = replace(seen, following=following, whole_at=self.whole_at or observed.wall)

        # 3. Forget the snapshots that are no longer valid, if this round has listed them.
        if isinstance(observed.snapshots, Unknown):
            return seen
        valid = {snapshot.name for snapshot in observed.snapshots if snapshot.sound}
        return replace(seen, following={name: chunk for name, chunk in seen.following.items() if name in valid})

    def needed(self, listed: Sequence[ListedSnapshot], policy: Policy) -> list[Place]:
        """Return the chunks of `following` that no agent can have expired before this listing, oldest first."""
        # `certain_starts` gives the snapshots for which every agent's retention keeps the later chunks too.
        starts = certain_starts(_stored(listed), policy) & {snapshot.name for snapshot in listed if snapshot.sound}
        return sorted(chunk for name, chunk in self.following.items() if name in starts)

    def lost(self, missing: Place, listed: Sequence[ListedSnapshot], policy: Policy, now: datetime) -> Vanished | None:
        """Return the finding for the chunk `missing`, or None if retention may have expired it.

        `listed` has the snapshots, listed after the chunk was found missing. So it shows any newer snapshot that
        allowed the expiry.
        """
        generation, number = missing
        at = self.whole_at

        if at is None:
            return None  # no chunk has been noted since the agent's start, or since the last loss

        # Retention keeps a needed chunk and all later ones of its generation. Any other chunk may have expired.
        needed = self.needed(listed, policy)
        if not any(of_generation == generation and first <= number for of_generation, first in needed):
            return None

        # A check that passes has seen only the oldest chunk, so the newest ones may have been gone at `whole_at`. After
        # a doubt, the time of the shipper's last good test is used instead. But an agent that has only just taken over
        # the shipping may have made that test days ago, so go back by `DELETION_TAKES` at most.
        if self.is_doubted and self.continued_at is not None:
            at = max(self.continued_at, at - DELETION_TAKES)
        return Vanished(f"chunk {number} of generation {generation}", whole_at=at, noticed_at=now, last_noticed_at=now)

    def after_check(self, at_its_start: SeenChunks, at: datetime) -> SeenChunks:
        """Return the state after a check that found no loss. A doubt that arose while it ran is left to the next."""
        return replace(self, whole_at=at, examined=at_its_start.doubts)

    def after_loss(self) -> SeenChunks:
        """Return the state after a finding. It forgets the noted chunks, so that one deletion is found only once."""
        return replace(self, following={}, newest_at_loss=self.newest, whole_at=None, examined=self.doubts)


# ---- Retention, and the findings of all agents


def retention_of(policy: Policy) -> Retention:
    return Retention(policy.keep_newest, policy.keep_hourly, policy.keep_daily)


def with_retention(policy: Policy, retention: Retention) -> Policy:
    return replace(policy, keep_newest=retention.newest, keep_hourly=retention.hourly, keep_daily=retention.daily)


def least(*retentions: Retention) -> Retention:
    """Return the lowest value of each setting."""
    return Retention(
        newest=min(retention.newest for retention in retentions),
        hourly=min(retention.hourly for retention in retentions),
        daily=min(retention.daily for retention in retentions),
    )


def retention_in_fleet(asked: Collection[Target], answers: Mapping[str, AgentAnswer]) -> Retention:
    """Return the least retention that an agent may apply now.

    `asked` has the instances that the summary has asked for their views, and `answers` has the results by instance.
    """
    # Only the agents of members expire backups. Such an agent may run unless EC2 lists its instance as one on which no
    # agent is `expected`, such as a stopped one.
    members = [target for target in asked if target.member is not None and not target.member.is_unmanaged]
    running = (target.instance for target in members if target.machine is None or target.machine.expected)

    # An agent that gives no view may still run, with any settings. Only one that is down surely expires nothing.
    of_members = (answers.get(name, AgentAnswer(AgentState.UNKNOWN)) for name in running)
    if not members or any(answer.view is None and answer.state is not AgentState.DOWN for answer in of_members):
        return LEAST_POSSIBLE

    # An agent without a member counts too, which can only lower the result.
    stated = [answer.view.retention for answer in answers.values() if answer.view is not None]
    return least(*stated) if stated else LEAST_POSSIBLE


def merged(findings: Iterable[Vanished | None], now: datetime) -> Vanished | None:
    """Return the findings that were noticed within `STATED_FOR` as one, or None if there is none."""
    recent = [found for found in findings if found is not None and abs(now - found.last_noticed_at) < STATED_FOR]
    if not recent:
        return None

    # The first finding stands, so that its time for `--as-of` precedes the later deletions too.
    first = min(recent, key=lambda finding: (finding.noticed_at, finding.whole_at, finding.example))
    return replace(first, last_noticed_at=max(finding.last_noticed_at for finding in recent))
