"""Handles a root volume replacement: the member stays in the cluster, and is down only while the instance reboots.

An instance refresh with the strategy ReplaceRootVolume replaces the volume after the terminating hook. The instance ID,
address and all other volumes stay. If etcd's data is on the root volume, it is lost, so the member leaves as in an
ordinary termination (see `termination`).

    this member        condition                                          action
    any                AWS reclaims this spot instance                    none: it leaves for good (see `termination`)
    any                the volume of the data is unknown                  wait, and keep the hook alive
    any                no quorum                                          none: recovery and heartbeats continue
    leader             a remaining voter works                            transfer leadership
    leader             all other voters are about to go down too          wait until they are back
    voter              it works, but its peer certificate is not valid    wait until it is renewed
    voter              it has not proven that it can get certificates     wait: the replacement deletes its keys
    voter              another voter does not work, or is about to stop   wait until it is back or removed
    voter              another voter's root volume is replaced first      wait until it is back
    voter              fewer voters than wanted                           wait for another voter, as before a removal
    voter              all voters work                                    complete the hook
    none, or learner   -                                                  complete the hook
    voter, no data     -                                                  none: it starts or rejoins first

So two voters are never down at once, however many instances the refresh replaces at a time. Waiting voters go in the
order of their member IDs, the leader last. The fleet listing lags, so each voter first waits for `FLEET_READ_TIME`; by
then they all know of each other. A cluster of one or two voters cannot write while one reboots.
"""

from agent.decide.lifecycle.state import only_reboots
from agent.decide.lifecycle.termination import deadlines, leaving, successors, voter_counts
from agent.decide.shared.differences import await_sound_voter
from agent.decide.shared.fitness import REBOOT, why_needed
from agent.decide.shared.hooks import was_just_completed
from agent.decide.shared.root_keys import must_issue_before_replacement
from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import Transition
from agent.model.aws.lifecycle import awaits_a_hook
from agent.model.decision.actions import Decision, LetRootBeReplaced, MoveLeader
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership
from agent.model.host.disk import Stage
from agent.model.host.tls import Port
from agent.model.known import Unknown
from agent.model.units import counted


def allow_root_replacement(s: Situation) -> Decision | None:
    """Allow a root volume replacement when the data is on another volume and the cluster can tolerate the reboot."""
    # During such a replacement `s.terminating` is False (see `build_situation`), unless AWS also reclaims the instance.
    if s.terminating or not only_reboots(s.observed, s.memory, s.disk):
        return None
    decision = _next_step(s)
    return None if decision is None else leaving.snapshot_while_waiting(s, decision)


def _next_step(s: Situation) -> Decision | None:
    """Allow the reboot at once if this instance has no vote. A voter first gives up leadership and awaits its turn.

    None leaves the round to other rules: there is no quorum, or this instance's member has to start first.
    """
    # If the data turned out to be on the root volume, completing the hook would delete the disk of a listed member.
    if s.disk.on_root is None:
        return wait(Blocker.UNKNOWN_FACT, "root volume replacement waits: it is unknown whether etcd's data is on it")

    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None
    if not s.running and not s.holds_data and _must_start_first(s, membership):
        return None

    entry = s.own_entry(membership)
    if entry is None or entry.is_learner:
        return _allow_replacement(s, "no vote depends on this instance")

    # A leader first gives up its leadership. No voter can take it while all others are unwell, are about to go down
    # too, or differ. If they all differ, `await_sound_voter` returns a wait that says so.
    others = [voter for voter in membership.voters if voter != entry]
    if s.observed.local_is_leader and others:
        best = successors.best_next_leader(s, others)
        if best is None:
            why = "root volume replacement waits: the leader goes after the other voters"
            return await_sound_voter(s, others) or wait(Blocker.TERMINATING, why)
        return do(MoveLeader(best.id), f"this instance is about to reboot: leadership goes to {best}")

    reason = _reason_to_wait(s, entry, membership)
    return _allow_replacement(s, "every other voter works") if reason is None else wait(Blocker.TERMINATING, reason)


def _must_start_first(s: Situation, membership: Membership) -> bool:
    """Return whether this instance has no data, but the cluster counts on its vote.

    It is an initial member that has not started, or a voter that has lost its disk. It starts or rejoins before it
    reboots.
    """
    starts = s.identity is not None and s.identity.stage is Stage.STARTING
    # `s.own_entry` needs an identity file, which a lost disk does not have. So the entry is found by the instance.
    entry = s.entry_of(s.me.instance, membership)
    return starts or (entry is not None and not entry.is_learner)


def _reason_to_wait(s: Situation, entry: Member, membership: Membership) -> str | None:
    """Return why this voter may not go down yet, or None if it may."""
    others = [voter for voter in membership.voters if voter != entry]
    # Other voters may have reached their hooks at the same time, and the listing shows that only after some seconds.
    # The memory counts a root volume replacement as a termination, so `since` is when this one was announced.
    since = s.memory.lifecycle.terminating_since
    if isinstance(s.observed.fleet, Unknown) or since is None or s.observed.now - since < deadlines.FLEET_READ_TIME:
        return "root volume replacement waits: the other instances' lifecycle states are not known yet"

    # A member with an invalid certificate may still work, over connections from before. The reboot would end those
    # connections, and the member could open no new ones. An only voter has no peers to connect to.
    if others and s.observed.answers.works(entry.id) and (fault := s.observed.tls_fault(Port.PEER)):
        return f"root volume replacement waits: this member could not reconnect: {fault}"
    if must_issue_before_replacement(s.observed, s.memory, s.policy):
        return "root volume replacement waits: it loses this member's TLS keys, and no new ones have been issued yet"

    # Two voters must never be down at once. So every other voter must work and stay up. A voter that waits at its own
    # hook passes that test, or all would wait for each other. Among the waiting voters, a fixed order decides.
    if why := why_needed(s, entry, REBOOT):
        return f"root volume replacement waits: {why}"
    if voter_counts.count_voters_ahead(s, entry, others):
        return "root volume replacement waits for that of a voter with a lower member ID"

    # As before a removal, at most one of the wanted voters may be missing while this one is down. This wait is limited,
    # because the group may launch no replacement.
    wanted = voter_counts.voters_to_keep(s, membership)
    if len(others) < wanted - 1 and deadlines.has_time_for_replacement(s):
        count = f"{counted(len(others), 'other votes', 'others vote')}, and {counted(wanted, 'is', 'are')} wanted"
        return f"waiting for a new voter: {count}"

    return None


def _allow_replacement(s: Situation, because: str) -> Decision:
    """Complete the hook that precedes the root volume's replacement, if this round's listing shows that it waits.

    An older listing is not enough: a termination may have begun since, and it uses the same hook.
    """
    if isinstance(s.observed.fleet, Unknown):
        return wait(Blocker.UNKNOWN_FACT, f"{because}, but this instance's current lifecycle state is unknown")
    if not awaits_a_hook(s.observed.fleet.lifecycle_of(s.me.instance)) or was_just_completed(s, Transition.TERMINATING):
        return wait(Blocker.TERMINATING, f"{because}: Auto Scaling may replace the root volume")
    return do(LetRootBeReplaced(), f"{because}, and this member's data is on another volume")
