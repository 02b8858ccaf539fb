"""Snapshots in a healthy cluster: who takes them and when, which ones may go, and which is put to the test.

Whose turn it is follows from the member list alone: the voters in the order of their IDs, the leader last. The first
takes one when the newest is an interval old. Each further one waits half an interval longer, so that whoever is first
and does not do it (dead, cut off, without room) is followed by the next within an interval, and nobody needs to know
why. Nothing is taken where nothing was written: raft's applied index says so. What is written after such a rest is
waited for in the same order, however old the newest is by then, or all would stream the same database at once.

A voter that is behind the newest snapshot takes one out of turn: see `agent.model.rollback`.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from agent.decide.recovery import archiving
from agent.decide.recovery.source import best_snapshot, in_history
from agent.decide.situation import Situation, do
from agent.decide.standing_in import STAND_IN_AFTER
from agent.model.actions import BeginTask, Decision, ExpireSnapshots
from agent.model.cluster import Membership, MemberStatus, is_newer_minor
from agent.model.generation import GenerationRecord
from agent.model.ids import MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory, is_settled
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.retention import expired
from agent.model.rollback import beyond, is_ahead, is_current, standing
from agent.model.snapshot import Listed, Manifest, Origin
from agent.model.work import RestoreTest, TakeSnapshot, Working

MOST_AT_ONCE = 5
"""So many go in one round, each in four calls, and nothing else happens meanwhile. The next ones after a listing."""

TRIES_OUT_OF_TURN = 3
"""Each try to mark undone snapshots uploads the database. After so many failures in a row it waits for its turn."""

DRILL_AGAIN = timedelta(hours=6)
"""After one that could not be carried out: each try fetches the whole database onto etcd's disk."""


def take_snapshot(s: Situation) -> Decision | None:
    """Stream one into the bucket: the newest is old, or this generation has none yet, and it is this member's turn."""
    record, listed = s.record, s.o.snapshots
    if record is None or isinstance(listed, Unknown) or not _may(s, record) or not s.task_is_due:
        return None
    turn = turn_of(s.o.membership, s.o.local)
    if turn is None or not _is_due(s, record, listed, turn):
        return None
    age = age_of_the_last(record, listed)
    why = (
        f"generation {record.generation} has none yet"
        if age is None
        else f"the last is {age.total_seconds():.0f} s old"
    )
    if looks_put_back(s.o, s.memory, s.o.manifest, record, listed):
        why = "etcd is behind the newest snapshot: the disks may have been put back to an older copy"
    return do(BeginTask(TakeSnapshot(record.generation, Origin.SCHEDULE)), why)


def _may(s: Situation, record: GenerationRecord) -> bool:
    """A settled voter of the head, as far as this agent knows it."""
    identity, formed = s.identity, s.memory.formed
    return identity is not None and identity.generation == record.generation and formed is not None and is_settled(s.o)


def turn_of(membership: Membership | Unknown, local: MemberStatus | Unknown) -> int | None:
    """0 for whoever is first to take a snapshot, 1 for the next; None for who takes none."""
    if isinstance(membership, Unknown) or isinstance(local, Unknown) or local.is_learner:
        return None

    def leads(member: MemberId) -> bool:
        return member == local.leader

    order = sorted((voter.id for voter in membership.voters), key=lambda member: (leads(member), member))
    return order.index(local.member_id) if local.member_id in order else None


def newest_of(record: GenerationRecord, listed: tuple[Listed, ...]) -> Listed | None:
    """The newest sound one of this generation: what another generation holds protects nothing of this one."""
    return max(_sound(record, listed), key=in_history, default=None)


def age_of_the_last(record: GenerationRecord, listed: tuple[Listed, ...]) -> timedelta | None:
    """How long ago the last sound one of this generation was stored, by the bucket's clock; None: there is none.

    It need not be the newest: its taker may have been behind. Were the newest's age what counts, the next would be due
    as soon as one is taken.
    """
    return min((timedelta(seconds=each.age_seconds) for each in _sound(record, listed)), default=None)


def _sound(record: GenerationRecord, listed: tuple[Listed, ...]) -> list[Listed]:
    return [each for each in standing(listed) if each.name.generation == record.generation]


def _is_due(s: Situation, record: GenerationRecord, listed: tuple[Listed, ...], turn: int) -> bool:
    newest, age = newest_of(record, listed), age_of_the_last(record, listed)
    if newest is None or age is None:
        since = s.memory.serving_since
        return since is not None and s.o.now - since >= patience_of(turn, s.policy)
    if is_too_new(s.o.manifest, s.o.answers.of.values()) and s.o.beside_the_leader:
        return True  # a downgrade has ended, and no member could restore the newest
    if looks_put_back(s.o, s.memory, s.o.manifest, record, listed):
        return True
    return is_turn(s.o, s.memory, s.policy, age, turn) and not is_up_to_date(s.o.local, s.o.manifest, newest, listed)


def looks_put_back(
    o: Observation,
    memory: Memory,
    manifest: Manifest | Unknown | None,
    record: GenerationRecord,
    listed: tuple[Listed, ...],
) -> bool:
    """Whether our etcd is behind a sound snapshot. No proof: its status may be older than the listing.

    A rollback restarts every member. From then on the leader's agent goes first, and the followers' agents in turn.
    """
    if not isinstance(o.local, MemberStatus) or not isinstance(manifest, Manifest):
        return False
    lacks_revisions = memory.failures < TRIES_OUT_OF_TURN and bool(beyond(listed, record.generation, o.local.revision))
    if o.local.leads:
        return manifest.name.generation == record.generation and (lacks_revisions or is_ahead(manifest, o.local))
    served, turn = o.now - (memory.serving_since or o.now), turn_of(o.membership, o.local)
    return lacks_revisions and turn is not None and served >= STAND_IN_AFTER * (turn + 1)


def is_too_new(manifest: Manifest | Unknown | None, members: Collection[MemberStatus | Unknown]) -> bool:
    """Whether all these members answer, and run an older minor version than the one that took this snapshot."""
    if not isinstance(manifest, Manifest) or not members:
        return False
    return all(
        isinstance(each, MemberStatus) and is_newer_minor(manifest.etcd_version, each.version) for each in members
    )


def patience_of(turn: int, policy: Policy) -> timedelta:
    """How long whoever is not the first waits for those before it."""
    return policy.snapshot_interval * (turn / 2)


def is_turn(o: Observation, memory: Memory, policy: Policy, age: timedelta, turn: int) -> bool:
    """Whether those before this one have had their time: since the newest grew old, and since there is more to take."""
    patience, since = patience_of(turn, policy), memory.behind_since
    waited = timedelta(0) if since is None else o.now - since
    return age >= policy.snapshot_interval + patience and waited >= patience


def is_up_to_date(
    local: MemberStatus | Unknown, manifest: Manifest | Unknown | None, newest: Listed, listed: tuple[Listed, ...]
) -> bool:
    """Nothing was written since: not a key, not a lease, not a member. In doubt something was.

    One that S3 has archived is followed by a new one at once: a recovery from it would wait for hours.
    """
    if newest.archived:
        return False
    if isinstance(local, Unknown) or not isinstance(manifest, Manifest) or manifest.name != newest.name:
        return False
    if beyond(listed, newest.name.generation, local.revision):
        return False  # undone, and only the next snapshot marks them
    return is_current(manifest, local)


def expire_snapshots(s: Situation) -> Decision | None:
    """Whoever's turn it is lets go of what the newer ones made superfluous.

    By the head as it was read in this very round: a newer one may have begun with one of these. And not while one is
    due that could not be taken: where uploads fail, what is there may be all that there will be.
    """
    record, listed = s.o.head, s.o.snapshots
    if not isinstance(record, GenerationRecord) or isinstance(listed, Unknown) or not _may(s, record):
        return None
    if turn_of(s.o.membership, s.o.local) != 0 or isinstance(s.o.work, Working):
        return None
    if _is_due(s, record, listed, turn=0):
        return None
    names = expired(listed, record, s.policy)
    because = f"{len(names)} snapshots are behind newer ones"
    return do(ExpireSnapshots(names[:MOST_AT_ONCE]), because) if names else None


def drill(s: Situation) -> Decision | None:
    """Put the newest snapshot to the test: whether it restores, and to what its manifest says.

    The newest as last listed: with a drill there is no hurry, and a listing less.
    """
    record, listed, every = s.record, s.memory.snapshots, s.policy.drill_interval
    if record is None or listed is None or not every or not _may(s, record) or not s.task_is_due:
        return None
    failed_at = s.memory.drill_failed_at
    if isinstance(s.o.work, Working) or (failed_at is not None and s.o.now - failed_at < DRILL_AGAIN):
        return None
    # an invalid record counts as none: only the next drill replaces it
    unread = isinstance(s.o.last_drill, Unknown) and s.o.last_drill.why is not UnknownReason.MALFORMED
    if turn_of(s.o.membership, s.o.local) != 0 or unread:
        return None
    last = s.memory.last_drill_at  # by what was read in this round, or a later try that failed here for good
    if last is not None and s.o.now - last < every:
        return None
    name = best_snapshot(record, listed)
    if name is None or archiving.find(name, listed) is not None:
        return None
    age = "never" if last is None else f"{(s.o.now - last).total_seconds() / 3600:.0f} hours ago"
    return do(BeginTask(RestoreTest(name)), f"a restore was last tried {age}")
