"""Auto Scaling replaces this instance's root volume: the member stays, and is away only while the instance reboots.

An instance refresh with the strategy ReplaceRootVolume does so, and the terminating hook waits before it. Instance ID,
address and all other volumes stay. With etcd's data on the root volume it is a leaving like any other (`leaving`).

    our member        the others                                           step
    any               -; EC2 takes this spot instance back                 none: it leaves for good (`leaving`)
    -                 -; where the data lies cannot be told                wait: the hook is kept
    any               no quorum                                            none: recovery goes on, and the hook is kept
    leads             one that stays answers                               hand the lead over
    leads             all of them are about to be away, too                wait until they are back
    a voter           one does not answer, or is behind                    wait until it is back
    a voter           one whose root volume is replaced, too, goes first   wait until it is back
    a voter           fewer than are wanted                                wait for another voter, as before a removal
    a voter           all answer                                           let the root volume be replaced
    none, a learner   -                                                    let the root volume be replaced
    a voter, no data  -                                                    none: it starts, or joins anew, first

So never two voters are away at once, however many the refresh replaces at a time. Those that wait together go in the
order of their member IDs, the leader last. The listing that tells of them lags: nobody goes before it has waited for
A_LOOK, which is when each knows of the other. A cluster of one or two voters cannot write while one reboots.
"""

from __future__ import annotations

from agent.decide.lifecycle.state import only_reboots
from agent.decide.lifecycle.terminating import (
    A_LOOK,
    backed_up_meanwhile,
    best_to_lead,
    has_time_for_a_replacement,
    is_about_to_reboot,
    is_promotable,
    voters_to_keep,
    was_just_completed,
)
from agent.decide.situation import Situation, do, wait
from agent.model.actions import Blocker, Decision, LetRootBeReplaced, MoveLeader
from agent.model.cluster import Member, Membership, MemberStatus
from agent.model.disk import Stage
from agent.model.fleet import Fleet, Transition
from agent.model.known import Unknown
from agent.model.lifecycle import Course, awaits_a_hook, course_of


def let_the_root_volume_go(s: Situation) -> Decision | None:
    """The root volume is about to be replaced, and this member's data lies on another one."""
    if s.leaving or not only_reboots(s.o, s.memory, s.disk):
        return None
    decision = _next_step(s)
    return None if decision is None else backed_up_meanwhile(s, decision)


def _next_step(s: Situation) -> Decision | None:
    if s.disk.on_root is None:
        return wait(Blocker.IGNORANCE, "the root volume is replaced, and whether etcd's data lies on it cannot be told")
    membership = s.o.membership
    if isinstance(membership, Unknown):
        return None
    if not s.running and not s.holds_data and _is_on_its_way(s, membership):
        return None
    entry = s.own_entry(membership)
    if entry is None or entry.is_learner:
        return _let_go(s, "no vote depends on this instance")
    others = [each for each in membership.voters if each != entry]
    if s.o.beside_the_leader and others:
        best = best_to_lead(s, others)
        if best is None:
            return wait(Blocker.LEAVING, "this instance leads, and its root volume is replaced after the others'")
        return do(MoveLeader(best.id), f"this instance reboots, and leads: {best} is to")
    missing = _missing(s, entry, membership)
    return _let_go(s, "every other voter answers") if missing is None else wait(Blocker.LEAVING, missing)


def _is_on_its_way(s: Situation, membership: Membership) -> bool:
    """An initial member that has not started yet, or one whose disk was lost: the others wait until it is back."""
    starts = s.identity is not None and s.identity.stage is Stage.STARTING
    return starts or any(not each.is_learner for each in membership.named(s.me.instance))


def _missing(s: Situation, entry: Member, membership: Membership) -> str | None:
    """What must be so before this voter may be away."""
    others = [each for each in membership.voters if each != entry]
    since = s.memory.going_since
    if isinstance(s.o.fleet, Unknown) or since is None or s.o.now - since < A_LOOK:
        return "the root volume is replaced, and who else is about to be away is not known yet"
    away = next((each for each in others if not _is_back(s, each)), None)
    if away is not None:
        return f"the root volume is replaced once {away} is back"
    first = next((each for each in others if _goes_first(s, s.o.fleet, entry, each)), None)
    if first is not None:
        return f"the root volume is replaced after that of {first}"
    wanted = voters_to_keep(s, membership)
    if len(others) < wanted - 1 and has_time_for_a_replacement(s):
        return f"{len(others)} others vote, and {wanted} are wanted: another voter comes first"
    return None


def _is_back(s: Situation, other: Member) -> bool:
    said = s.o.answers.of.get(other.id)
    return isinstance(said, MemberStatus) and is_promotable(s, said)


def _goes_first(s: Situation, fleet: Fleet, entry: Member, other: Member) -> bool:
    """It was let go already, or waits as we do and has the lower ID."""
    if course_of(fleet.lifecycle_of(other.name)) is not Course.REPLACING:
        return False
    leads = not isinstance(s.o.local, Unknown) and s.o.local.leader == other.id
    return is_about_to_reboot(fleet, other) or (other.id < entry.id and not leads)


def _let_go(s: Situation, because: str) -> Decision:
    """By what its group says in this very round: since the last one it may have begun to end this instance, and waits
    for the same hook."""
    if isinstance(s.o.fleet, Unknown):
        return wait(Blocker.IGNORANCE, f"{because}, and whether its group still waits to replace it is not known")
    if not awaits_a_hook(s.o.fleet.lifecycle_of(s.me.instance)) or was_just_completed(s, Transition.TERMINATING):
        return wait(Blocker.LEAVING, f"{because}: Auto Scaling may replace the root volume")
    return do(LetRootBeReplaced(), f"{because}, and the data of this member lies on another volume")
