"""A learner's own agent makes it a voter, as long as the fleet wants more voters; else it is a hot spare.

etcd takes the promotion only if the learner is in sync with the leader, so trying is safe and waiting is
never guessed. It allows one learner at a time, so two cannot overshoot the target together.
"""

from __future__ import annotations

from agent.decide.situation import Situation, do, wait
from agent.decide.standing_in import may_stand_in
from agent.model.actions import Blocker, Decision, NoAction, PromoteMember
from agent.model.cluster import Member, Membership, voter_target
from agent.model.disk import Stage
from agent.model.fleet import Described, Fleet
from agent.model.known import Unknown
from agent.model.lifecycle import ON_THE_WAY_OUT, course_of
from agent.model.unlisted import described


def staying(membership: Membership, fleet: Described) -> list[Member]:
    """The voters whose instances are not on their way out: a spare takes over before they are gone."""
    return [each for each in membership.voters if course_of(fleet.lifecycle_of(each.name)) not in ON_THE_WAY_OUT]


def voters_wanted(membership: Membership, fleet: Described) -> int:
    """How many are to stay.

    Where the group does not say how many instances it wants, it is the largest of:
    - the voters that there were before some began to leave;
    - the voters that stay, rounded up to an odd number, which never tolerates fewer failures;
    - what the instances in service can carry, because two voters may be lost at once.

    A desired capacity of 0 is always none.
    """
    if fleet.uncounted is None or fleet.desired_capacity == 0:
        return voter_target(fleet.desired_capacity)
    voters = len(membership.voters)
    at_least = 3 if voters == 2 else voters - 1 + voters % 2  # of two one may be on its way out, and a third one gone
    impaired = () if isinstance(fleet, Fleet) else dict(fleet.undescribed).values()
    in_service = [*(each.lifecycle for each in fleet.own_up), *impaired].count("InService")
    return max(at_least, len(staying(membership, fleet)) | 1, voter_target(in_service))


def has_its_voters(membership: Membership, fleet: Described) -> bool:
    """As many as are wanted: any other member is a spare."""
    return len(staying(membership, fleet)) >= voters_wanted(membership, fleet)


def promote_myself(s: Situation) -> Decision | None:
    """This member is a learner: ask for a vote while voters are wanted, else be a spare."""
    identity, membership = s.identity, s.o.membership
    if identity is None or not s.running or isinstance(membership, Unknown):
        return None
    if identity.stage not in (Stage.JOINING, Stage.MEMBER) or membership.cluster_id != identity.cluster_id:
        return None
    entry = s.own_entry(membership)
    if entry is None or not entry.is_learner:
        return None
    lately = s.described_lately
    fleet = lately or _as_a_spare_saw_it(s)
    if fleet is not None and has_its_voters(membership, fleet):
        voters = len(staying(membership, fleet))
        if fleet.uncounted is not None:
            return do(
                NoAction(), f"hot spare: {voters} voters stay, and the number wanted is not known: {fleet.uncounted}"
            )
        return do(NoAction(), f"hot spare: {voters} voters for a desired capacity of {fleet.desired_capacity}")
    if lately is None:
        return wait(Blocker.IGNORANCE, "a learner in want of the desired capacity, which EC2 does not tell")
    target, voters = voters_wanted(membership, lately), len(staying(membership, lately))
    return do(PromoteMember(entry.id), f"{voters} of {target} voters, and we are a learner")


def promote_a_waiting_learner(s: Situation) -> Decision | None:
    """A voter is missing, and the agent of a running learner does not promote it: the leader's agent does."""
    membership, fleet = s.o.membership, described(s.o.fleet)
    if isinstance(membership, Unknown) or fleet is None or not s.o.beside_the_leader:
        return None
    if has_its_voters(membership, fleet) or not may_stand_in(s.memory.members_since, s.o):
        return None
    fit = {str(each.id) for each in fleet.up if each.lifecycle == "InService" and each.hold is None}
    for learner in membership.learners:
        if learner.name in fit and s.o.answers.answered(learner.id):
            return do(PromoteMember(learner.id), f"a voter is missing, and the agent of {learner} has not promoted it")
    return None


def _as_a_spare_saw_it(s: Situation) -> Described | None:
    """It looks once in `fleet_interval`, and stays a spare by what it saw until the look after the next is due."""
    told, read_at = s.memory.last_told
    return told if read_at is not None and s.o.now - read_at <= 2 * s.policy.fleet_interval else None
