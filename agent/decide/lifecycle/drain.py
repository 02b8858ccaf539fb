"""Drains clients before a member leaves or reboots: it reports not ready, and keeps serving for a while.

Load balancers poll `/readyz`, which fails from the first round in which this instance is terminating. A load balancer
needs some time to notice that and to drop the target, and `timing.drain` should cover that time.

The rule does nothing but wait. That wait keeps the rules that make the member leave or stop from running, because they
follow it in `decide/table.py`. Whenever this rule does not apply, those rules go ahead without a drain.

A spot notice allows two minutes for everything, so draining is the first step to be skipped when time runs short.
"""

from datetime import timedelta

from agent.decide.lifecycle.state import only_reboots
from agent.decide.situation import Situation, wait
from agent.model.decision.actions import Decision
from agent.model.decision.reasons import Blocker
from agent.model.known import Unknown

LEAVE_NOW_BELOW = timedelta(seconds=60)
"""With less time left, the member starts to leave at once: it may need a promotion, a leader transfer and a removal."""


def drain_clients(s: Situation) -> Decision | None:
    """Keep a voter serving for `timing.drain` when its instance is terminating or about to reboot."""
    # `s.terminating` is false for a reboot that only replaces the root volume. But the memory records that reboot like
    # a termination, so `terminating_since` is the start of both.
    since = s.memory.lifecycle.terminating_since
    stops = s.terminating or only_reboots(s.observed, s.memory, s.disk)

    # A stopped etcd has no clients to drain. An unknown `membership` means that no quorum has answered in this round.
    if not stops or since is None or not s.running or isinstance(s.observed.membership, Unknown):
        return None

    # Clients are sent only to voters. `entry` is this instance's member in etcd's member list.
    entry = s.own_entry(s.observed.membership)
    if entry is None or entry.is_learner:
        return None

    # Only a spot notice sets a deadline.
    if s.time_left is not None and s.time_left < LEAVE_NOW_BELOW:
        return None

    # The first round always waits, even if `timing.drain` is zero. Otherwise the member would leave in the same round
    # that announces its termination, while clients still use it.
    draining_for = s.observed.now - since
    is_first_round = draining_for == timedelta(0)
    if not is_first_round and draining_for >= s.policy.drain:
        return None

    return wait(
        Blocker.TERMINATING,
        f"draining: this member reports not ready, and serves for {s.policy.drain.total_seconds():g} s",
    )
