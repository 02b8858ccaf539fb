"""Takes the member of a terminating instance out of the cluster, one step in each round.

One voter may always be missing, because a group that terminates first launches the replacement only afterwards. The
next voter waits until the count is restored; otherwise new writes could exist on a single disk. It waits only while a
hook delays its termination, because a voter that is terminated without being removed may take the quorum with it.
"""

from dataclasses import replace

from agent.decide.lifecycle.termination.deadlines import (
    AWAIT_CONFIRMATION,
    can_promote,
    has_time_for_replacement,
    is_unconfirmed,
)
from agent.decide.lifecycle.termination.only_voter import leave_as_only_voter
from agent.decide.lifecycle.termination.successors import promote_standby, standby_in_sync, transfer_leadership
from agent.decide.lifecycle.termination.voter_counts import (
    count_reboots_ahead,
    count_staying,
    count_voters_ahead,
    scales_to_zero,
    voters_to_keep,
)
from agent.decide.membership.fencing import EXIT_GRACE
from agent.decide.shared.differences import await_sound_voter
from agent.decide.shared.fitness import LEAVE, REMOVE, Fitness, why_needed
from agent.decide.shared.hooks import hook_is_due, pending_hook
from agent.decide.shared.start_time import longest_start
from agent.decide.situation import Situation, do, wait
from agent.decide.upkeep.snapshots import take_snapshot
from agent.model.aws.standing import Grade
from agent.model.decision import actions
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership, quorum_of
from agent.model.host.disk import Stage
from agent.model.known import Unknown
from agent.model.units import counted


def leave(s: Situation) -> actions.Decision | None:
    """Take a terminating instance's member out of the cluster, then complete the hook once nothing depends on it."""
    if not s.terminating:
        return None
    # Nothing on this instance is needed: it has no member's data, or only some in quarantine.
    if not s.running and not s.holds_data:
        return _remove_unstarted_learner(s) or complete_terminating_hook(s, "this instance has no member")

    # A removal needs a quorum. Without one, the rules for recovery decide.
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None

    entry = s.own_entry(membership)
    if entry is None:
        return wait(Blocker.TERMINATING, "this member is removed, and its etcd is about to exit")
    # A voter has no name until it has served, so this is an initial member that is still starting. It is removed
    # without having started only after it has been silent for longer than a start takes.
    if entry.is_unnamed_voter and not has_never_answered(s, entry):
        return wait(Blocker.TERMINATING, "this initial member is about to start, and leaves after that")
    # The steps below change the membership, so a remembered answer of IMDS is not enough for them.
    if not s.imds_reports_termination:
        why = "IMDS does not answer; its last answer was that this instance is terminating"
        return snapshot_while_waiting(s, wait(Blocker.UNKNOWN_FACT, why))

    return snapshot_while_waiting(s, _next_leave_step(s, entry, membership))


def fence_after_removal(s: Situation) -> actions.Decision | None:
    """Fence the disk of a removed member when the fleet scales to zero, even if no quorum answers any more.

    The last voter may stop before a removed member's etcd has exited. If the fleet does not scale to zero, the data is
    kept instead, because a recovery may need it.
    """
    identity = s.identity
    if identity is None or identity.member_id not in s.memory.cluster.removed or identity.stage is Stage.FENCED:
        return None

    # A removed leader runs on for a moment, to tell the others that its removal is committed. Let etcd exit by itself.
    # The removal's time is the later of the member list's last change and this agent's last request for a removal.
    changes = filter(None, (s.memory.cluster.members_since, s.memory.attempts.last_at(actions.RemoveMember)))
    if s.running and s.observed.now - max(changes, default=s.observed.now) < EXIT_GRACE:
        return None

    if not s.imds_reports_termination or not scales_to_zero(s):
        return None
    because = f"member {identity.member_id} was removed, and the fleet scales to zero"
    return do(actions.StampIdentity(replace(identity, stage=Stage.FENCED)), because)


def _next_leave_step(s: Situation, entry: Member, membership: Membership) -> actions.Decision:
    """Remove a learner at once. A voter first transfers leadership and, if there is time, awaits a replacement."""
    if entry.is_learner:
        return _remove(s, entry, "this instance is terminating, and its member is a learner")

    others = [voter for voter in membership.voters if voter.id != entry.id]
    if not others:
        return leave_as_only_voter(s, membership)
    # If the data of all other voters differs, this member has the only right copy, and waits for a new voter.
    if (waiting := await_sound_voter(s, others)) is not None:
        return waiting

    # 1. The others must be a quorum without this member. For `LEAVE`, a voter that may stop at any moment (the grade
    #    `GOES`) does not count. For `REMOVE` it does: this member cannot wait, so its own vote is lost anyway.
    can_wait = has_time_for_replacement(s) and Fitness.seen_in(s).standing(entry).grade < Grade.GOES
    if why := why_needed(s, entry, LEAVE if can_wait else REMOVE):
        lacking = f"no quorum of the other {counted(len(others), 'voter')} works and stays up"
        return wait(Blocker.TERMINATING, f"cannot leave: {lacking}: {why}")

    # 2. If the leader removed itself, writes would wait for an election.
    if s.observed.local_is_leader:
        return transfer_leadership(s, others)

    # 3. Give the vote to a standby learner first. Only the fleet's voters count towards the wanted number.
    wanted = voters_to_keep(s, membership)
    managed = [voter for voter in others if not voter.is_unmanaged]
    standby = standby_in_sync(s, membership) if count_staying(s, managed) < wanted and can_promote(s) else None
    if standby is not None:
        return promote_standby(s, standby)

    # 4. After this member and those ahead of it have left, only one voter may be missing. If 3 are wanted and two
    #    terminate, the first leaves at once, and the second waits for a new voter.
    remaining = len(managed) - count_voters_ahead(s, entry, managed)
    if remaining < wanted - 1 and has_time_for_replacement(s):
        count = f"{counted(len(managed), 'other votes', 'others vote')}, and {counted(wanted, 'is', 'are')} wanted"
        return wait(Blocker.TERMINATING, f"waiting for a new voter: {count}")

    # 5. A voter that reboots first counts on this member's vote, and may complete its hook at any moment. It stays in
    #    the member list while it is down, so step 1 does not show that the rest would be a quorum.
    if can_wait and len(others) - count_reboots_ahead(s, entry, others) < quorum_of(len(others)):
        return wait(Blocker.TERMINATING, "cannot leave yet: another voter's root volume is replaced first")

    return _remove(s, entry, "this instance is terminating, and the others have a quorum without it")


def _remove(s: Situation, entry: Member, because: str) -> actions.Decision:
    """Remove this member, but not on IMDS alone: the group may still report a mere root volume replacement."""
    if entry.is_unmanaged:
        return wait(Blocker.TERMINATING, f"cannot leave: {entry} counts as unmanaged, and no agent removes it")
    # With a spot notice, the instance ends whatever the group says.
    if is_unconfirmed(s) and s.time_left is None:
        return AWAIT_CONFIRMATION
    return do(actions.RemoveMember(entry.id), because)


def _remove_unstarted_learner(s: Situation) -> actions.Decision | None:
    """Remove this instance's unstarted learner, which would block all other joins."""
    entries = () if isinstance(s.observed.membership, Unknown) else s.observed.membership.at(s.me.peer_url)
    for entry in entries:
        if entry.is_learner and not entry.started and not entry.is_unmanaged:
            return do(actions.RemoveMember(entry.id), f"terminating, and {entry} never started")
    return None


def complete_terminating_hook(s: Situation, because: str) -> actions.Decision:
    """Complete the hook if that is due, or else wait for the termination. A spot interruption has no hook."""
    if hook_is_due(s):
        return do(actions.CompleteHook(pending_hook(s)), because)
    next_step = "Auto Scaling may terminate" if s.group_terminates else "AWS may reclaim"
    return wait(Blocker.TERMINATING, f"{because}: {next_step} it")


def has_never_answered(s: Situation, entry: Member) -> bool:
    """Return whether this member has never answered this agent, and has been silent for longer than a start takes.

    Silence is counted only in rounds in which a quorum answers.
    """
    known = s.memory.cluster
    silent_for = s.observed.now - known.silent_since.get(entry.id, s.observed.now)
    return entry.id not in known.have_answered and silent_for >= longest_start(s)


def snapshot_while_waiting(s: Situation, decision: actions.Decision) -> actions.Decision:
    """Return `decision`, but take a due snapshot instead if that decision is a wait without a spot deadline.

    A wait blocks the later rules, including the one for snapshots. It may last days, and the writes of that time could
    end with the instance.
    """
    waits = isinstance(decision.action, actions.Wait) and s.time_left is None
    return (take_snapshot(s) if waits else None) or decision
