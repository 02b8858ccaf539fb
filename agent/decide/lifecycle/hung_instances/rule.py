"""The rule `let-group-replace`. The package's docstring says what it is for."""

from agent.decide.lifecycle.hung_instances.launching_hook import NoDecision
from agent.decide.lifecycle.hung_instances.with_quorum import end_deadlock_with_quorum
from agent.decide.lifecycle.hung_instances.without_quorum import end_deadlock_without_quorum
from agent.decide.shared.hold import reason_to_pause
from agent.decide.situation import Situation
from agent.model.decision import actions
from agent.model.etcd.cluster import Membership


def let_group_replace(s: Situation) -> actions.Decision | None:
    """Complete the launching hook without a member, if no member can start here until a hung instance is terminated."""
    if s.terminating or reason_to_pause(s.observed, s.memory) is not None:
        return None

    # The member list is known only if a quorum answers.
    membership = s.observed.membership
    if isinstance(membership, Membership):
        outcome = end_deadlock_with_quorum(s, membership)
    else:
        outcome = end_deadlock_without_quorum(s)
    return None if isinstance(outcome, NoDecision) else outcome
