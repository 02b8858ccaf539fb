"""Decides which snapshots may be deleted. It reads no clock: ages count from the newest snapshot.

So nothing expires while no new snapshot arrives, whether uploads fail or the cluster is idle.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta

from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, SnapshotName
from agent.model.policy import Policy

KEEP_UNUSABLE_FOR = timedelta(days=1)
"""How long incomplete and bad snapshots are kept behind a newer valid one, so that the operator can inspect them."""


def expired(listed: Iterable[ListedSnapshot], head: GenerationRecord, policy: Policy) -> tuple[SnapshotName, ...]:
    """Return every snapshot that may be deleted, oldest first.

    These are kept regardless of the policy:
    - the newest valid snapshot, and the last undone one, of each generation;
    - the newest valid snapshot that S3 has not archived;
    - the last valid snapshot stored (instances' clocks differ, and its age schedules the next one);
    - the source snapshot of the newest generation;
    - every snapshot without a newer valid one.
    """
    every = sorted(listed, key=lambda each: each.name)
    kept = kept_for(every, head, policy)
    return tuple(each.name for each in every if each.name not in kept)


def kept_for(listed: Iterable[ListedSnapshot], head: GenerationRecord, policy: Policy) -> Mapping[SnapshotName, str]:
    """Return every snapshot that is kept, each with its most important reason."""
    every = sorted(listed, key=lambda each: each.name)
    sound = [each.name for each in every if each.sound]
    if not sound:
        return {each.name: "there is no valid snapshot" for each in every}
    reasons = {**dict(_by_policy(sound, policy)), **dict(_always_kept(sound, head))}
    readable = max((each.name for each in every if each.sound and not each.archived), default=None)
    if readable is not None:
        reasons.setdefault(readable, "the newest valid snapshot that S3 has not archived")
    youngest = min(each.age_seconds for each in every if each.sound)
    last_stored = max(each.name for each in every if each.sound and each.age_seconds == youngest)  # S3 counts seconds
    newest = sound[-1]
    undone = sorted((each.name for each in every if each.undone), key=lambda name: name.taken_at)
    for name in {name.generation: name for name in undone}.values():
        reasons.setdefault(name, "the last snapshot before the disks were rolled back")
    for each in every:
        if each.name == last_stored:
            reasons.setdefault(each.name, "the last valid snapshot that was stored")
        if each.name >= newest:
            reasons.setdefault(each.name, "there is no newer valid snapshot")
        elif not each.sound and each.age_seconds - youngest <= KEEP_UNUSABLE_FOR.total_seconds():
            reasons.setdefault(each.name, "not valid, and kept for a day for inspection")
    return reasons


def starts_of_replays(listed: Iterable[ListedSnapshot], policy: Policy) -> list[SnapshotName]:
    """Return the snapshots from which points in time stay reachable, oldest first: all but the daily ones."""
    sound = sorted(each.name for each in listed if each.sound)
    recent = {name for name, _ in _by_policy(sound, replace(policy, keep_daily=0))}
    return sorted({*recent, *sound[-1:]})


def certainly_kept(stored: Collection[SnapshotName], policy: Policy) -> set[SnapshotName]:
    """Return the snapshots that no release has expired while the bucket had these, or only some of them.

    Only the rules count under which a further snapshot never makes an expired one kept again.
    """
    newest = {name.generation: name for name in sorted(stored)}
    return {*newest.values(), *_by_counts(stored, policy)}


def certain_starts(stored: Collection[SnapshotName], policy: Policy) -> set[SnapshotName]:
    """Return those of `certainly_kept` whose chunks have not expired either."""
    return _by_counts(stored, replace(policy, keep_daily=0))


def _by_counts(stored: Collection[SnapshotName], policy: Policy) -> set[SnapshotName]:
    return {name for name, _ in _by_policy(list(stored), replace(policy, archive_interval=timedelta(0)))}


def _always_kept(sound: Sequence[SnapshotName], head: GenerationRecord) -> Iterator[tuple[SnapshotName, str]]:
    for name in {name.generation: name for name in sorted(sound)}.values():
        yield name, f"the newest valid snapshot of generation {name.generation}"
    source = source_snapshot_of(head)
    if source is not None:
        yield source, f"generation {head.generation} was restored from it"


def _by_policy(sound: Sequence[SnapshotName], policy: Policy) -> Iterator[tuple[SnapshotName, str]]:
    """Yield the last snapshot of each of the newest days and hours that have any, then the newest snapshots.

    A generation that began within those hours also keeps its first, so that its whole log archive can be replayed.
    """
    by_time = sorted(sound, key=lambda name: (name.taken_at, name))
    for name in {name.generation: name for name in sorted(sound, reverse=True)}.values():
        is_recent = by_time[-1].taken_at - name.taken_at < timedelta(hours=policy.keep_hourly)
        if is_recent and policy.archive_interval and name.generation != IMPORTED_GENERATION:
            yield name, f"the start of the log archive of generation {name.generation}"
    for unit, count, what in (("%Y%m%d", policy.keep_daily, "day"), ("%Y%m%d%H", policy.keep_hourly, "hour")):
        last_in = {f"{name.taken_at:{unit}}": name for name in by_time}
        for period in sorted(last_in)[-count:] if count else ():
            yield last_in[period], f"the last of its {what}"
    for name in by_time[-policy.keep_newest :] if policy.keep_newest else ():
        yield name, f"one of the {policy.keep_newest} newest"
