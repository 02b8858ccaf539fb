"""Keeps the data of a member that differs from the majority from spreading, and from becoming the only copy.

A member differs if it has another revision than the majority at the same raft index. A learner copies the leader's
database, so a leader that differs would pass its wrong data on. A member is *sound* here if it is not known to differ.

The learner's own agent is new, and may be unable to find the difference: if only two voters are left, there is no
majority that shows which is wrong. So the voters' agents are asked for their earlier findings before each step that
admits a learner. `Situation.differing` has those findings and this agent's own.
"""

from collections.abc import Sequence

from agent.decide.situation import Situation, wait
from agent.model.decision.actions import Action, AddLearner, Decision, PromoteMember, StartEtcd
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.comparison import at_a_glance


def admits_a_learner(action: Action) -> bool:
    """Return whether the action adds a learner, starts it for the first time, or promotes it.

    Before such an action, the loop asks the voters' agents which members differ, and decides again.
    """
    if isinstance(action, StartEtcd):
        # A learner's first start names all its peers. A restart names only its own member.
        names_its_peers = len(action.launch.initial_cluster) > 1
        return action.launch.state == "existing" and names_its_peers
    return isinstance(action, AddLearner | PromoteMember)


def differing_leader(s: Situation, membership: Membership) -> Member | None:
    """Return the leader if it is known to differ. None: it is not, or no member names a leader."""
    # Ask the member with the highest term: one that is cut off may still name the leader of an older term.
    following = [status for status in s.observed.statuses if status.leader is not None]
    newest = max(following, key=lambda status: status.raft_term, default=None)
    if newest is None or newest.leader not in s.differing:
        return None
    return membership.find(newest.leader)


def await_sound_leader(s: Situation, membership: Membership) -> Decision | None:
    """Wait while the leader differs, because a learner would copy its wrong data."""
    leader = differing_leader(s, membership)
    if leader is None:
        return None
    why = f"the leader {leader} has other data than the majority"
    return wait(Blocker.DIFFERENCE, f"{why}: no member joins until another voter leads")


def withhold_vote(s: Situation, learner: Member, membership: Membership) -> Decision | None:
    """Return a wait instead of the learner's promotion if that could give wrong data another vote, else None."""
    if not s.differing:
        return None

    # The learner may have copied an earlier, wrong leader so recently that no agent has compared it yet. So compare its
    # revision with the sound voters' now. One round's answers are no proof of a difference, but a wait needs no proof.
    sound = [
        voter for voter in membership.voters if voter.id not in s.differing and s.observed.answers.answered(voter.id)
    ]
    suspected = at_a_glance([*sound, learner], s.observed.answers.of.values()).differing()
    if learner.id in s.differing or learner.id in suspected:
        return wait(Blocker.DIFFERENCE, f"not promoting {learner}: it has other data than the majority")

    return await_sound_leader(s, membership)


def await_sound_voter(s: Situation, others: Sequence[Member]) -> Decision | None:
    """Keep a voter from leaving while all `others` differ. The caller must pass at least one other voter."""
    if any(member.id not in s.differing for member in others):
        return None
    names = ", ".join(map(str, others))
    return wait(Blocker.DIFFERENCE, f"waiting for a new voter: only the wrong data of {names} would be left")
