"""Handles a disk that refuses writes. No member can start, join or be fenced on it, and a retry changes nothing.

    the instance   a quorum of the newest generation           action
    stays          can do without this disk                    ask for a new instance, if that is configured; alert
    stays          may need it, or does not answer             alert
    terminates     lists this member, and survives without it  remove the member, instead of moving it with its volume
    terminates     does not need this disk                     retire a kept volume, then complete the hook

A full disk only alerts: space can be freed. A kept volume that the quorum may need goes to the next instance.

Both rules precede the fencing and starting rules in the table, which would otherwise fail at the same write in every
round. The cluster can do without the disk in two cases:

- the disk has a member that the others can spare (`_dispensable_member`);
- the disk has no member of the current cluster at all (`_is_unneeded`).
"""

from datetime import timedelta

from agent.decide.failures.crash_loop import ALERTS, alert_to_replace, removable_entry
from agent.decide.lifecycle.replacement import have_instance_replaced
from agent.decide.shared.data_origin import has_moved, is_copy
from agent.decide.shared.hold import reason_to_pause
from agent.decide.shared.hooks import hook_is_due, pending_hook
from agent.decide.shared.volume_ledger import own_ledger_entry, retire_own_volume
from agent.decide.situation import Situation, do
from agent.model.decision.actions import CompleteHook, Decision, RemoveMember
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import Member
from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.known import Unknown

RETRY_AFTER = timedelta(minutes=1)
"""For this long after a failed write, `give_up_on_refused_writes` applies and blocks the rules below it. Then it lets
them try the write again, so that the agent notices a repaired disk."""


def complete_hook_for_failed_disk(s: Situation) -> Decision | None:
    """Let a terminating instance go without fencing its data, because its failing disk takes no writes.

    If the quorum can do without that disk, this removes its member, retires its kept volume so that the next instance
    does not attach it, and completes the hook: one step in each round.
    """
    failure = _failure(s, StartFailureKind.DISK)
    if failure is None or not s.terminating:
        return None

    # Step 1: remove the member. That cannot be undone, so IMDS must report the termination in this very round.
    entry = _dispensable_member(s)
    if entry is not None and s.imds_reports_termination:
        return do(RemoveMember(entry.id), f"this instance is terminating, and the disk of {entry} fails: {failure}")

    # Steps 2 and 3: once the disk has no member, retire its volume. If there is none to retire now, complete the hook.
    if not _is_unneeded(s) or not hook_is_due(s):
        return None
    completion = do(CompleteHook(pending_hook(s)), f"the cluster does not need this disk, and it fails: {failure}")
    return retire_own_volume(s) or completion


def give_up_on_refused_writes(s: Situation) -> Decision | None:
    """Ask for a new instance, or alert, when a write has just failed and the disk is found to be failing or full."""
    # `failed_at` is set if the agent's last action that writes to this disk has failed, such as a start of etcd.
    failure = _failure(s, StartFailureKind.DISK, StartFailureKind.FULL)
    failed_at = s.memory.attempts.disk_failed_at
    if failure is None or failed_at is None or s.terminating or s.observed.now - failed_at >= RETRY_AFTER:
        return None

    # Giving up the instance gives up its disk, so the cluster must not need that disk.
    is_replaceable = failure.kind is StartFailureKind.DISK and (_is_unneeded(s) or _dispensable_member(s) is not None)
    if is_replaceable and s.policy.replace_unhealthy and _has_no_hold(s):
        request = have_instance_replaced(s, str(failure))
        if request is not None:
            return request

    # The alert also fills the rounds in which no request can be made, such as those just after a request.
    alert = alert_to_replace(s, Reason.DISK_FAILS) if is_replaceable else ALERTS[failure.kind]
    return do(alert, str(failure))


def _failure(s: Situation, *kinds: StartFailureKind) -> StartFailure | None:
    """Return the start failure that this round has found, if it is of one of these kinds and etcd is stopped."""
    failure = s.observed.obstacle
    return failure if isinstance(failure, StartFailure) and failure.kind in kinds and not s.running else None


def _has_no_hold(s: Situation) -> bool:
    """Return whether no hold is or may be in force.

    During a hold, the table passes over a request for a new instance and goes on to the later rules. They would retry
    the failing write, and no alert would be raised. So the caller chooses the alert instead.
    """
    return reason_to_pause(s.observed, s.memory) is None


def _dispensable_member(s: Situation) -> Member | None:
    """Return this disk's member if it may be removed: the others have a quorum without it, and this disk is its own.

    A clone's member must not be removed, because the original disk may still be sound.
    """
    entry = removable_entry(s)
    recorded = own_ledger_entry(s)
    if entry is None or entry.is_unmanaged or s.identity is None or not s.holds_data or is_copy(s):
        return None

    # The disk is this instance's own if the identity file names this instance. A kept volume that has moved here still
    # names its former instance, and the failing disk cannot take a new identity file. Such a volume counts as this
    # instance's own if its last ledger entry (`recorded`) names this instance.
    has_arrived = has_moved(s) and recorded is not None and not recorded.retired and recorded.instance == s.me.instance
    return entry if s.identity.instance == s.me.instance or has_arrived else None


def _is_unneeded(s: Situation) -> bool:
    """Return whether the cluster cannot need this disk.

    That is so if the disk is of an older generation. It is also so if a quorum answers, and the disk either has no data
    or has that of a removed member. In any doubt, the disk counts as needed.
    """
    membership = s.observed.membership
    identity = s.identity
    record = s.record
    if record is not None and identity is not None and identity.generation < record.generation:
        return True
    if isinstance(membership, Unknown):
        return False

    # If there is data without an identity, nothing says whose data this is, so it may be needed.
    if identity is None or not s.holds_data:
        return not s.holds_data

    # Only the member list of this data's own cluster shows that its member was removed.
    return membership.cluster_id == identity.cluster_id and s.own_entry(membership) is None
