"""Fences a member that must not serve its data: mark the identity file, stop etcd, move the data to quarantine.

Each step is a rule of its own, in a round of its own. Two rules set the mark, `fence_older_generation` and
`fence_removed_member`. `stop_fenced_etcd` and `quarantine_fenced_data` then act on any fenced disk, whichever rule has
marked it.

The mark comes first and is decisive: a `fenced` identity never starts again, whatever happens between the steps.
The two rules need proof, either a newer generation record or a quorum's member list without this member. An unreadable
bucket never causes a mark.

A running etcd exits by itself when a peer that it knows reports its removal. If all those peers have been replaced, it
would wait for a leader forever, so the agent stops it. The same holds for an etcd whose disk hangs.
"""

from dataclasses import replace
from datetime import timedelta

from agent.decide.shared.hold import reason_to_pause
from agent.decide.shared.hooks import hook_is_due
from agent.decide.shared.volume_ledger import retire_own_volume
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Transition
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import CompleteHook, Decision, Quarantine, StampIdentity, StopEtcd, StopReason
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.disk import BROKEN_SUFFIX, DIFFERS_SUFFIX, Stage
from agent.model.known import Unknown
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS

EXIT_GRACE = timedelta(seconds=30)
"""etcd exits within a second of its removal. A leader that removed itself stays one second to inform the others."""


def fence_older_generation(s: Situation) -> Decision | None:
    """Fence this disk when the bucket holds a newer generation."""
    identity = s.identity
    head = s.observed.head
    if identity is None or identity.stage is Stage.FENCED or not isinstance(head, GenerationRecord):
        return None
    if identity.generation >= head.generation:
        return None
    why = f"generation {head.generation} exists, and this disk belongs to generation {identity.generation}"
    return do(StampIdentity(replace(identity, stage=Stage.FENCED)), why)


def fence_removed_member(s: Situation) -> Decision | None:
    """Fence this disk when a quorum of its cluster no longer lists its member, and etcd is stopped or lags behind."""
    identity = s.identity
    membership = s.observed.membership
    if identity is None or identity.stage is Stage.FENCED or not s.holds_data:
        return None
    # A running etcd normally exits by itself after its removal, so it gets the time to do so.
    if s.running and not _missed_its_removal(s):
        return None

    # `membership` is known only if a quorum has confirmed it, and is proof only if it is of this data's own cluster.
    # A new member may not have recorded its cluster ID yet, so the one in `formed.json` stands in.
    cluster_id = identity.cluster_id or (s.memory.bucket.formed and s.memory.bucket.formed.cluster_id)
    if isinstance(membership, Unknown) or membership.cluster_id != cluster_id:
        return None
    # `own_entry` finds this disk's member by its ID or, until the identity file has that, by its instance.
    if s.own_entry(membership) is not None:
        return None

    why = f"member {identity.member_id or identity.instance} was removed from the cluster"
    return do(StampIdentity(replace(identity, stage=Stage.FENCED)), why)


def _missed_its_removal(s: Situation) -> bool:
    """Return whether the running etcd of a removed member will not exit by itself.

    That is assumed if it follows no leader, and has had `EXIT_GRACE` since the member list last changed.
    """
    since = s.memory.cluster.members_since
    local = s.observed.local

    # An etcd whose disk hangs still names a leader. So it follows only if it also `works`: it must have applied
    # `due_index`, which the cluster committed seconds ago.
    due_index = s.memory.health.due_index
    follows = isinstance(local, MemberStatus) and local.sees_a_leader and local.with_due(due_index).works
    return not follows and since is not None and s.observed.now - since >= EXIT_GRACE


def stop_fenced_etcd(s: Situation) -> Decision | None:
    """Stop etcd when its disk is fenced. If that fails on a terminating instance, let the termination go on."""
    if s.identity is None or s.identity.stage is not Stage.FENCED or not s.running:
        return None
    stop = StopEtcd(StopReason.FENCED)

    # An etcd that hangs in a disk sync outlasts SIGKILL, and would keep the terminating hook waiting for days.
    # So complete the hook if the last of these two actions was a failed stop. The next round then tries the stop again.
    last = s.memory.attempts.last(StopEtcd | CompleteHook)
    has_failed = last is not None and last.action == stop and not last.done
    ending = _let_termination_go_on(s, "its etcd cannot be stopped") if has_failed else None

    return ending or do(stop, "this disk is fenced and its etcd still runs")


def _let_termination_go_on(s: Situation, trouble: str) -> Decision | None:
    """Complete the terminating hook although a step of the fencing fails. Return None if that is not due or allowed."""
    # Completing the hook is final, so it needs this round's answer of IMDS, and no hold.
    # It must be a real termination, not a return to the warm pool.
    may_end = s.imds_reports_termination and not s.in_warm_pool and reason_to_pause(s.observed, s.memory) is None
    if not may_end or not hook_is_due(s):
        return None

    # Retire a kept volume first, or the replacement would take it and fail too. A later round completes the hook.
    completion = do(CompleteHook(Transition.TERMINATING), f"this disk is fenced, and {trouble}")
    return retire_own_volume(s) or completion


def quarantine_fenced_data(s: Situation) -> Decision | None:
    """Move the data and identity file of a fenced disk to quarantine. If that fails, let a termination go on.

    etcd has stopped by now, because `stop_fenced_etcd` comes earlier in the rule table.
    """
    if s.identity is None or s.identity.stage is not Stage.FENCED:
        return None

    # If data/ is a mount point, the move fails in every round, and would keep the terminating hook waiting for days.
    # Fenced data never starts again, wherever it lies. So the instance can end, and a replacement is the cure.
    last = s.memory.attempts.last(Quarantine | CompleteHook)
    has_failed = last is not None and isinstance(last.action, Quarantine) and not last.done
    if has_failed and (ending := _let_termination_go_on(s, "its data cannot be moved to the quarantine")):
        return ending

    why = f"fenced: member {s.identity.member_id or 'unknown'} of generation {s.identity.generation}"

    # Data that differs may have what its clients were told, and no snapshot has that, even one of the same raft log.
    # So it must never expire. No release deletes a folder without the note that `may_expire` asks for.
    if s.identity.differs and s.holds_data:
        folder = f"generation-{s.identity.generation}-{DIFFERS_SUFFIX}"
        return do(Quarantine(folder), f"{why}, which had other data than the majority")

    # The folder's name marks the data of a crashing etcd as broken. `crash_loop` and `failed_join` count such folders,
    # so that a failing instance does not join again and again. The folder may expire later only if its data is not
    # broken, and was written on this very kept volume (`is_kept`). `agent.decide.volumes.copy_expiry` decides when.
    crashing = s.memory.etcd.quick_exits >= CRASH_LOOP_EXITS
    is_kept = s.disk.volume is not None and s.identity.volume == s.disk.volume
    folder = f"generation-{s.identity.generation}-{BROKEN_SUFFIX if crashing else 'fenced'}"
    return do(Quarantine(folder, may_expire=is_kept and not crashing), why)
