"""Stops a live cluster from taking writes, and archives its last entry, before `recover` replaces it.

    step                                   effect
    1. wait for the log archive            a cluster whose archive lags, or continues no snapshot, is not disturbed
    2. put the cluster on hold             no agent disarms the alarm of step 3
    3. raise a NOSPACE alarm               every member refuses puts at once; agents read the hold in every round
    4. name the generation in the hold     followers stop (`decide.recovery.write_stop`), which also ends deletes
    5. wait for the log archive            it has the last entry that the leader committed
    6. prepare the record                  keys that are kept (see `locks/`) are read as of that entry
    7. put the record into the hold        the point of decision (`shared.hold_changes`)
    8. write the record                    the agents fence the old members
    9. release the hold                    only without a quorum: the old leader's agent would disarm the alarm

The alarm is not CORRUPT, which would refuse deletes too, because older agents fence no member that has it. A single
voter has no follower, and older agents ignore step 4. Such a cluster takes deletes until it is fenced, so steps 5
and 6 are repeated if a kept key is deleted during step 6.

A cluster that has a CORRUPT alarm takes no deletes, and skips step 4: no agent would restart its followers.

`recover --from` also tries step 1 for its plan. If that fails, it stops the cluster only to keep keys (`plan.stop`),
and waits for a member to apply the last entry instead.

A failure or Ctrl-C before step 8 is undone here. If the command is killed before step 7, `hold off` does the same: the
agents restart etcd and disarm the alarm. After step 7, `hold off` carries out steps 8 and 9.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cache
from itertools import starmap
from typing import TYPE_CHECKING, Protocol, TypeGuard, TypeVar

from agent.archive.search import archive_end, newest_manifests
from agent.cli.shared.hold_changes import broken_stop, change_hold
from agent.cli.snapshot.points import at_option
from agent.interfaces import ChunkStore, Clock
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ChunkHeader, Series
from agent.model.bucket.stored_hold import STOP_REASON, StoredHold
from agent.model.etcd.cluster import STOP_ALARM, Membership, MemberStatus, quorum_of
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.hold import Hold
from agent.model.ids import ClientUrl, GenerationNumber, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy

if TYPE_CHECKING:
    from agent.bucket.client import S3Bucket
    from agent.etcd.client import EtcdClient

BY_FROM = " (this time the command is `recover --from`)"
BY_MOVE = " (this time the command is `recover --planned`, which moves it to another site)"
CANCELLED = "this command is cancelled: the hold was released or replaced while it stopped the cluster"
STILL_HELD = "IS STILL ON HOLD, AND REFUSES WRITES: it is stopped for good"
WITHOUT_A_STOP = (
    "to restore without stopping the writes: stop the clients, run this command again with "
    "`--set snapshots.archive_interval=0s`, and keep no locks or keys. Its undo then needs quarantine/ on an instance"
)
MOST_PREPARATIONS = 3
FREE_THE_LOCKS = "stop the clients that hold them, wait until their leases have expired, and run this command again"
POLL = timedelta(milliseconds=250)
WAIT_TIMEOUT = timedelta(seconds=30)
"""For each wait, beyond the agents' intervals. etcd takes seconds to stop, and a standby shipper to take over."""


@dataclass(frozen=True, slots=True)
class Applied:
    """The log of a member's database, in place of the log archive."""

    url: ClientUrl
    status: MemberStatus


End = ChunkHeader | Applied


class Prepared(Protocol):
    """The result of step 6. Implemented by `agent.cli.recover.locks.steps.Locks`."""

    @property
    def keep(self) -> object:
        """False if it does not depend on the last entry."""

    def is_outdated(self, last: End) -> bool: ...


T = TypeVar("T", bound=Prepared)


@dataclass(frozen=True, slots=True)
class Stopped:
    """A cluster that takes no more puts."""

    last: End  # has every write that was acknowledged so far
    has_quorum: bool
    corrupt_at: int | None = None  # its last revision, if it has a CORRUPT alarm

    @property
    def takes_deletes(self) -> bool:
        return self.has_quorum and self.corrupt_at is None

    def earliest_record(self, now: datetime) -> datetime:
        """Return the next record's time. `--at` takes an earlier one for the old generation, and lists seconds."""
        return max(now, self.last.at + timedelta(seconds=1)) if isinstance(self.last, ChunkHeader) else now

    @property
    def end_option(self) -> str:
        """The option that returns to its last write. A time would bring a CORRUPT alarm back too."""
        assert isinstance(self.last, ChunkHeader)
        return at_option(self.last) if self.corrupt_at is None else f"--at {self.corrupt_at}"


@dataclass(frozen=True, slots=True)
class WriteStopper:
    """The clients for the procedure above. `say` tells the operator of its progress, and must not raise."""

    holds: S3Bucket
    chunks: ChunkStore
    etcd: EtcdClient
    clock: Clock
    policy: Policy
    who: str
    say: Callable[[str], None]
    moves: bool = False  # the record fences this site, so a cluster that still takes deletes is brought back
    hold_off: str = "etcd-asg-agent hold off"

    def operators_hold(self) -> Hold | None:
        """Return the current hold. Raise Refused if it belongs to another run of this command."""
        found = self.holds.stored_hold()
        if found.is_stop:
            raise Refused(f"another `recover` runs, or was killed. The cluster is {found.hold}")
        return found.hold

    def try_archive(self, generation: GenerationNumber, members: Membership) -> str | None:
        """Return why step 1 fails, or None. It changes nothing, and raises Refused beside another run."""
        self.operators_hold()
        self.say("checking that the log archive keeps up with the cluster")
        try:
            _Cluster(self, generation, members, archives=True, is_point=False).await_restorable_series()
        except CallError as trouble:
            return f"its check failed: {trouble}"
        return None

    def stop_and_write(
        self,
        generation: GenerationNumber,
        members: Membership,
        prepare: Callable[[End], T],
        record_of: Callable[[Stopped, T], GenerationRecord],
        *,
        archives: bool,
        is_point: bool,
    ) -> tuple[Stopped, T]:
        """Carry out all steps. `prepare` gets what has the last entry. Raise CallError."""
        cluster = _Cluster(self, generation, members, archives, is_point)
        try:
            series = cluster.await_restorable_series()
        except BaseException:
            self.say(f"no record was written, and generation {generation} was not stopped")
            cluster.say_other_way()
            raise

        hold = _OwnHold(self, self.clock.nonce(), self.operators_hold())
        record = None
        try:
            hold.take(STOP_REASON + (BY_MOVE if self.moves else "" if is_point else BY_FROM))
            stopped, prepared = cluster.prepared(cluster.stop(hold, series), prepare)
            hold.require()  # the likeliest cause if the cluster has gone on
            cluster.require_stopped(stopped)
            record = record_of(stopped, prepared)
            hold.decide(record)
        except BaseException:
            self._undo(cluster, hold, record)
            raise

        try:
            is_written = self.holds.create_generation(record)
        except Refused:
            self._undo(cluster, hold, record)
            raise
        except BaseException:
            self._say_still_stopped(record)
            raise

        try:
            has_lasted = is_written and self._has_lasted(cluster, stopped, record)
            if stopped.has_quorum:
                has_lasted &= cluster.await_fencing()
        except BaseException:
            self._say_still_stopped(record)
            raise

        try:
            hold.release(record, has_lasted=has_lasted)
        except BaseException:
            self._say_still_stopped(record, "MAY STILL REFUSE WRITES, because its hold may not have been released")
            raise
        if not is_written:
            raise written_first(record)
        if not has_lasted:
            raise broken_stop(record)

        return stopped, prepared

    def _has_lasted(self, cluster: _Cluster, stopped: Stopped, record: GenerationRecord) -> bool:
        """Return whether the stop lasted until this record was written. If not, stop the puts again."""
        if record.move is not None:
            self.holds.guard_move(record.number)
        if self.holds.stored_hold().has_held_for(record) and not cluster.has_gone_on(stopped):
            return True
        cluster.alarm_again()
        return False

    def _undo(self, cluster: _Cluster, hold: _OwnHold, record: GenerationRecord | None) -> None:
        """Bring the cluster back. This command has not written `record`, but may have put it into the hold."""
        try:
            found = hold.withdraw()
            is_anothers = found.is_stop and found.writer != hold.writer
            head, _ = self.holds.newest_records()
            if is_anothers or (head is not None and head.generation != cluster.generation):
                self.say(f"another command has stopped or replaced generation {cluster.generation}: see `status`")
                return
            self.say(f"no record was written: bringing generation {cluster.generation} back")
            cluster.say_other_way()
            cluster.disarm()
        except (CallError, KeyboardInterrupt) as trouble:
            self.say(f"the undo has failed: {str(trouble) or 'interrupted'}")
            unless = "" if record is None else ", or completes this command if it is too late for that"
            self.say(
                f"THE CLUSTER MAY STILL REFUSE WRITES, because it was stopped. On any machine with working AWS "
                f"credentials, `{self.hold_off}` brings it back{unless}"
            )
        else:
            self.say(f"generation {cluster.generation} takes writes again")

    def _say_still_stopped(self, record: GenerationRecord, state: str = STILL_HELD) -> None:
        way = f"`{self.hold_off}` starts generation {record.generation}"
        way = "Run this command again to complete the move" if self.moves else way
        self.say(f"THE CLUSTER {state}. {way}")


def written_first(record: GenerationRecord) -> Unavailable:
    why = f"another record of generation {record.generation} was written first: run this command again"
    return Unavailable(UnknownReason.FAILED, why)


@dataclass(frozen=True, slots=True)
class _OwnHold:
    """The hold of one run. A step raises Refused if another command has changed it."""

    on: WriteStopper
    writer: str
    before: Hold | None  # an operator's, which is put back at the end

    def take(self, reason: str) -> None:
        """Carry out step 2."""
        hold = self._stamp(reason if self.before is None else f"{reason}, and also ends this: {self.before}")

        def to(found: StoredHold) -> StoredHold:
            if found.hold != self.before:
                raise Refused(CANCELLED)
            return StoredHold(hold, self.writer, completed=found.completed)

        change_hold(self.on.holds, to)

    def stop_followers(self, generation: GenerationNumber) -> None:
        """Carry out step 4."""
        change_hold(
            self.on.holds, lambda found: replace(found, hold=replace(self._in(found), stops_generation=generation))
        )

    def decide(self, record: GenerationRecord) -> None:
        """Carry out step 7."""
        why = f"`recover` has decided on generation {record.generation}. If it no longer runs, `hold off` starts that"
        if record.move is not None:
            why = f"`recover --planned` has decided to move it to {record.move.to}. If it no longer runs, repeat it"
        why += ". Do NOT use `hold` of release 0.3.0 or older"
        why += "" if self.before is None else f". `hold off` also ends this: {self.before}"
        change_hold(self.on.holds, lambda found: replace(found, hold=replace(self._in(found), why=why), decided=record))

    def release(self, record: GenerationRecord, *, has_lasted: bool) -> None:
        """Carry out step 9, unless another command has."""
        ended = self._ended(record.nonce if has_lasted else "")
        change_hold(
            self.on.holds, lambda found: ended if found.decided and found.decided.nonce == record.nonce else None
        )

    def withdraw(self) -> StoredHold:
        """End the hold if it is still this run's. Return what was there."""
        return change_hold(
            self.on.holds, lambda found: self._ended(found.completed) if found.writer == self.writer else None
        )

    def require(self) -> None:
        self._in(self.on.holds.stored_hold())

    def _in(self, found: StoredHold) -> Hold:
        if found.hold is None or found.writer != self.writer:
            raise Refused(f"{CANCELLED}{'' if found.hold is None else f'. It is now {found.hold}'}")
        return found.hold

    def _ended(self, completed: str) -> StoredHold:
        stamp = self._stamp("`recover` has ended")
        before = self.before and replace(self.before, since=self.before.since or stamp.since)
        return StoredHold(before, completed=completed, released_by=stamp)

    def _stamp(self, why: str) -> Hold:
        return Hold(self.on.who, why, self.on.clock.wall().replace(microsecond=0))


@dataclass(frozen=True, slots=True)
class _Cluster:
    """The steps on one living generation."""

    on: WriteStopper
    generation: GenerationNumber
    members: Membership
    archives: bool
    is_point: bool  # False: the command is `recover --from`, which can do without the log archive

    def say_other_way(self) -> None:
        """Name the way past a failed stop. A plain repeat would plan the same stop, and may fail in the same way."""
        if not self.is_point:
            self.on.say(WITHOUT_A_STOP)

    def await_restorable_series(self) -> Series | None:
        """Carry out step 1. Return the archive's series once it continues a snapshot, or None without the archive.

        The agent that begins a series soon takes a snapshot.
        """
        bucket = self.on.holds
        read = cache(self.on.holds.manifest)
        for _ in self._polls():
            series = _series_of(self.await_archive())
            if series is None or any(
                map(series.continues, newest_manifests(read, bucket.snapshots(), self.generation))
            ):
                return series
        why = "the log archive continues no snapshot, so it cannot restore the cluster's last writes"
        raise Unavailable(UnknownReason.TIMEOUT, f"{why}: run `snapshot take`, then this command again")

    def stop(self, hold: _OwnHold, series: Series | None) -> Stopped:
        """Carry out steps 3 to 5. The archive must stay in this series: a new one may have no snapshot yet."""
        on = self.on
        on.etcd.raise_alarm(self.members.via, STOP_ALARM)
        on.say(
            f"generation {self.generation} is on hold and refuses puts; waiting for its last entry to be {self._saved}"
        )
        self.await_archive()
        voters = self._voters()
        last = None
        corrupt_at = max((voter.revision for voter in voters if voter.is_corrupt), default=None)
        if corrupt_at is None:
            hold.stop_followers(self.generation)
            last = self._await_end_of_quorum(_leader_of(voters)) if len(self.members.voters) > 1 else None

        hold.require()
        stopped = Stopped(last or self.await_archive(), last is None, corrupt_at)
        _require_series(stopped.last, series)
        if on.moves and stopped.takes_deletes:
            why = "the cluster keeps its quorum, so it would take deletes that the move loses"
            raise Unavailable(UnknownReason.FAILED, f"{why}: see in `status` that all of its agents run")

        return stopped

    def prepared(self, stopped: Stopped, prepare: Callable[[End], T]) -> tuple[Stopped, T]:
        """Carry out step 6, until no delete has outdated its result."""
        for _ in range(MOST_PREPARATIONS):
            used = stopped.last
            prepared = prepare(stopped.last)
            if not (stopped.takes_deletes and prepared.keep):
                return stopped, prepared
            stopped = replace(stopped, last=self.await_archive())
            _require_series(stopped.last, _series_of(used))
            if _index_of(stopped.last) == _index_of(used) or not prepared.is_outdated(stopped.last):
                return stopped, prepared
            self.on.say("a key to keep was deleted meanwhile")

        why = f"keys to keep were deleted during each of {MOST_PREPARATIONS} tries, and would return"
        raise Unavailable(UnknownReason.FAILED, f"{why}: {FREE_THE_LOCKS}")

    def require_stopped(self, stopped: Stopped) -> None:
        """Raise CallError if the cluster may have taken a write that `stopped` rules out."""
        if stopped.has_quorum and not any(status.refuses_puts_for_recovery for status in self._voters()):
            raise Unavailable(UnknownReason.FAILED, "the alarm that stops writes is gone: run this command again")
        if self.has_gone_on(stopped):
            raise Unavailable(UnknownReason.FAILED, "a voter has come back during the stop: run this command again")

    def has_gone_on(self, stopped: Stopped) -> bool:
        """Return whether it shows a break in the stop. An agent that cannot read the hold restarts its voter."""
        voters = self._voters()
        if stopped.has_quorum:
            return _takes_puts(voters)
        return max(_index_of(self._end() or stopped.last), _committed(voters)) > _index_of(stopped.last)

    def alarm_again(self) -> None:
        """Stop the puts of a cluster that has gone on, if it answers. Its agents then read the records at once."""
        for url, status in self._answers().items():
            if status.leads:
                with suppress(CallError):
                    self.on.etcd.raise_alarm(url, STOP_ALARM)

    def await_archive(self) -> End:
        """Return a chunk, or else a member, that has every entry committed so far.

        A chunk that ends beyond the cluster's log is from before a rollback of the disks, and has other entries.
        """
        voters = self._voters()
        if not any(voter.leads for voter in voters):
            raise Unavailable(UnknownReason.FAILED, "the leader does not answer any more: run this command again")
        committed = _committed(voters)
        for _ in self._polls():
            last = self._end()
            if last is not None and committed <= _index_of(last) <= _committed(self._voters()):
                return last
        raise self._not_archived(committed)

    def _await_end_of_quorum(self, last_leader: MemberId | None) -> End | None:
        """Return what has the last entry that will ever be committed, or None if a leader outlasts the wait."""
        answering = list[MemberStatus]()
        for _ in self._polls():
            last = self._end()
            answering = self._voters()
            last_leader = _leader_of(answering) or last_leader
            final_index = self._final_index(answering, last_leader)
            if isinstance(final_index, int) and last is not None and _index_of(last) == final_index:
                return last

        if _leader_of(answering) is not None:
            return None

        final_index = self._final_index(answering, last_leader)
        if isinstance(final_index, Unknown):
            raise Unavailable(final_index.why, f"{final_index.detail}: run this command again")

        raise self._not_archived(final_index)

    def _final_index(self, answering: Sequence[MemberStatus], last_leader: MemberId | None) -> int | Unknown:
        """Return the commit index once it can no longer grow. Only the last leader is sure to know it.

        Silent followers prove nothing: etcd closes its client port first, and takes part in raft for some more seconds.
        So the leader must have stepped down, too.
        """
        if last_leader not in {status.member_id for status in answering}:
            return Unknown(UnknownReason.FAILED, "the leader has stopped too, so its last entry is unknown")
        if _leader_of(answering) is not None or len(answering) >= quorum_of(len(self.members.voters)):
            return Unknown(UnknownReason.FAILED, "a majority of the voters still runs, so it may commit more entries")
        return _committed(answering)

    def await_fencing(self) -> bool:
        """Wait until the old members have no quorum. Return whether they refused puts until then.

        An older agent reads the record only once in `head_interval`, and disarms the alarm if the hold ends earlier.
        A member that does not answer in time may still serve. Only a refused connection shows that it has stopped.
        """
        self.on.say(f"the record is written; waiting for the agents to stop generation {self.generation}")
        took_puts = False
        for _ in self._polls(self.on.policy.head_interval):
            found = self._statuses().values()
            voters = [status for status in found if self._is_old_member(status)]
            silent = [
                status
                for status in found
                if isinstance(status, Unknown) and status.why is not UnknownReason.UNREACHABLE
            ]
            took_puts |= _takes_puts(voters)
            if _leader_of(voters) is None and len(voters) + len(silent) < quorum_of(len(self.members.voters)):
                return not took_puts

        why = f"the record is written, but generation {self.generation} may still have a leader"
        raise Unavailable(UnknownReason.TIMEOUT, f"{why}: start its agents, or stop its etcd, before `hold off`")

    def disarm(self) -> None:
        """Disarm the alarm as soon as the restarted followers make a quorum. Under an operator's hold no agent does."""
        for _ in self._polls():
            for url, status in self._answers().items():
                if status.leader is not None:
                    with suppress(CallError):
                        self.on.etcd.disarm(url, STOP_ALARM)
                        return
        raise Unavailable(UnknownReason.TIMEOUT, "no quorum answers yet to disarm the alarm")

    @property
    def _saved(self) -> str:
        return "archived" if self.archives else "applied"

    def _not_archived(self, index: int) -> Unavailable:
        if not self.archives:
            return Unavailable(UnknownReason.TIMEOUT, f"no member has applied entry {index}: run this command again")
        if not self.is_point:
            why = f"the log archive does not reach the cluster's last entry ({index}): see `status`"
            return Unavailable(UnknownReason.TIMEOUT, why)
        return Unavailable(
            UnknownReason.TIMEOUT,
            f"the log archive does not reach the cluster's last entry ({index}), so the writes to undo would be lost "
            "for good. It lags, or is from before a rollback of the disks. `status` shows why; the leader needs an "
            "agent that ships (see `switchover`). To go on anyway: "
            "`snapshot take`, then `recover --from` with the snapshot of the point",
        )

    def _polls(self, longer: timedelta = timedelta(0)) -> Iterator[None]:
        clock = self.on.clock
        policy = self.on.policy
        deadline = clock.now() + WAIT_TIMEOUT + 3 * (policy.loop_interval + policy.archive_interval) + longer
        while clock.now() < deadline:
            yield
            clock.sleep(POLL)

    def _end(self) -> End | None:
        if not self.archives:
            return max(starmap(Applied, self._answers().items()), key=_index_of, default=None)
        end = archive_end(self.on.chunks, self.generation)
        return None if end is None else end.header

    def _voters(self) -> list[MemberStatus]:
        return list(self._answers().values())

    def _answers(self) -> dict[ClientUrl, MemberStatus]:
        """Return the status of each voter that answers. A member of the next generation may have the same address."""
        return {url: each for url, each in self._statuses().items() if self._is_old_member(each)}

    def _statuses(self) -> Mapping[ClientUrl, MemberStatus | Unknown]:
        return self.on.etcd.statuses([*filter(None, map(self.on.policy.client_url_of, self.members.voters))])

    def _is_old_member(self, status: MemberStatus | Unknown) -> TypeGuard[MemberStatus]:
        return isinstance(status, MemberStatus) and status.cluster_id == self.members.cluster_id


def _index_of(end: End) -> int:
    return end.end.index if isinstance(end, ChunkHeader) else end.status.applied_index


def _series_of(end: End) -> Series | None:
    return end.series if isinstance(end, ChunkHeader) else None


def _require_series(end: End, series: Series | None) -> None:
    if _series_of(end) != series:
        raise Unavailable(UnknownReason.FAILED, "the log archive has started from scratch: run this command again")


def _committed(voters: Sequence[MemberStatus]) -> int:
    return max((voter.committed_index for voter in voters), default=0)


def _takes_puts(voters: Sequence[MemberStatus]) -> bool:
    return any(voter.leads and not voter.refuses_puts_for_recovery for voter in voters)


def _leader_of(voters: Sequence[MemberStatus]) -> MemberId | None:
    """Return the leader of the highest term in which a voter sees one."""
    return max(((voter.raft_term, voter.leader) for voter in voters if voter.leader is not None), default=(0, None))[1]
