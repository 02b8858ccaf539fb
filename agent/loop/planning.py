"""Plans one round without acting: observe, remember, decide, and run the safety checks.

A round reads at three points:

    before the rules   the facts that are due (`agent.loop.observe`); most new reads belong there
    after the rules    the facts that only the chosen action needs (`agent.loop.action_reads`)
    the groups         read out of turn, if either point calls for that; the plan then begins again from the first
"""

from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from agent.decide import decide
from agent.decide.formation.agentless_groups import with_agentless_groups
from agent.decide.lifecycle.state import end_is_outdated, must_read_own_group, with_lifecycle_from_group
from agent.decide.polling.timing import EVERY_ROUND, is_due
from agent.decide.recovery.next_generation import proof_needs_fresh_listing
from agent.decide.shared.unmanaged import with_unmanaged_members
from agent.interfaces import Clients
from agent.loop.action_reads import ACTION_READS, Knowledge, MustWait
from agent.loop.containment import for_reading
from agent.loop.facts import Reads
from agent.loop.observe import observe
from agent.loop.reads.cluster import with_groups
from agent.model.containment import OnException, Where, attempt, describe_exception, reraise
from agent.model.copying import replace
from agent.model.decision.actions import Decision, Outcome, Result, Wait
from agent.model.decision.reasons import Blocker
from agent.model.memory import Memory, remember
from agent.model.observation import Me, Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.safety.checks import failed_checks, rejected


def plan(
    clients: Clients,
    me: Me,
    memory: Memory,
    policy: Policy,
    on_exception: OnException = reraise,
    *,
    to_act: bool = False,
) -> Round:
    """Return the round as planned. `to_act` is False for a forecast, such as that of the command `plan`."""
    clients = for_reading(clients, on_exception)  # unless `on_exception` raises, a client's bug yields an Unknown
    planner = _Planner(clients, memory, policy, on_exception, to_act)

    # Read the facts that are due, and mark the members of a handover in the member list.
    observed = with_unmanaged_members(observe(clients, me, memory, policy), memory)

    # Most rounds can decide on these facts. A listing of the groups changes much of the memory, so it cannot be added
    # to a draft as other reads are. That draft is dropped, and the new one remembers the round afresh.
    draft = planner.draft_without_groups(observed)
    if isinstance(draft, _NeedsGroups):
        draft = planner.draft_with_groups(observed)

    return _checked_round(clients, draft, on_exception)


@dataclass(frozen=True, slots=True)
class _Draft:
    """A decision that a later read may still change, with what it was made on."""

    known: Knowledge
    decision: Decision


class _NeedsGroups:
    """In place of a draft: no decision may stand until the fleet and its Auto Scaling groups have been listed."""


@dataclass(frozen=True, slots=True)
class _Planner:
    """Turns the facts that were due into a draft. It has only what stays the same throughout a round."""

    clients: Clients
    last_memory: Memory  # as the last round left it; a draft has the memory that includes this round
    policy: Policy
    on_exception: OnException
    to_act: bool

    def draft_without_groups(self, observed: Observation) -> _Draft | _NeedsGroups:
        if self._facts_need_groups(observed):
            return _NeedsGroups()

        draft = self._decide(_remembered(observed, self.last_memory, self.policy))
        if self._action_needs_groups(draft):
            return _NeedsGroups()  # before the action's reads, which would be dropped with this draft

        draft = self._with_action_reads(draft)  # the rules may choose another action here
        return _NeedsGroups() if self._action_needs_groups(draft) else draft

    def draft_with_groups(self, observed: Observation) -> _Draft:
        observed = with_groups(self.clients, observed, self.last_memory)
        return self._with_action_reads(self._decide(_remembered(observed, self.last_memory, self.policy)))

    def _facts_need_groups(self, observed: Observation) -> bool:
        """Return whether the rules must not decide on the remembered listing.

        Either it would prove the generation lost, and a proof needs a listing of its own round. Or this instance's
        lifecycle state has to be checked against its group.
        """
        facts = (observed, self.last_memory, self.policy)
        looks_lost = attempt(Where.RULE, partial(proof_needs_fresh_listing, *facts), self.on_exception)
        # `looks_lost` is an exception if the rule raised one. That does not count as a reason to read.
        return looks_lost is True or must_read_own_group(*facts)

    def _action_needs_groups(self, draft: _Draft) -> bool:
        """Return whether a member briefly stops serving, as for a reload. Another may have begun to terminate."""
        is_throttled = not is_due(Reads.FLEET, EVERY_ROUND, draft.known.observed, self.last_memory)
        return draft.decision.action.needs_fresh_groups() and not is_throttled

    def _with_action_reads(self, draft: _Draft) -> _Draft:
        """Make each read that the action needs and decide again, until the action needs no more. None is repeated."""
        unread = [row for row in ACTION_READS if self.to_act or not row.writes]
        while needed := next((row for row in unread if row.is_needed(draft.decision, draft.known.observed)), None):
            unread.remove(needed)
            result = needed.read(self.clients, draft.known, self.policy)
            if isinstance(result, MustWait):
                because = f"{draft.decision.because}; but {result.why}"
                return _Draft(draft.known, replace(draft.decision, action=Wait(Blocker.UNKNOWN_FACT), because=because))
            draft = self._decide(result)
        return draft

    def _decide(self, known: Knowledge) -> _Draft:
        """Run the rules. If one raises, wait: no later rule runs, because each relies on those before it."""
        decided = attempt(Where.RULE, partial(decide, known.observed, known.memory, self.policy), self.on_exception)
        if isinstance(decided, Exception):
            decided = Decision(Wait(Blocker.EXCEPTION), f"a rule raised {describe_exception(decided)}", "exception")
        return _Draft(known, decided)


def _remembered(observed: Observation, memory: Memory, policy: Policy) -> Knowledge:
    """Return the observation with two corrections, and the memory after it.

    The groups that run no agent are marked, and this instance's lifecycle state is checked against its group's listing.
    """
    observed = with_agentless_groups(observed, memory, policy)

    # While only the root volume is replaced, IMDS may say `Terminated`, and go on saying so after the reboot. The
    # group's listing tells this from a real termination (`agent.decide.lifecycle.state`). `outdated` is whether the
    # `Terminated` from IMDS is such a leftover. The memory gets it first, because the next step reads it there.
    outdated = end_is_outdated(observed, memory)
    if outdated != memory.lifecycle.termination_outdated:
        memory = replace(memory, lifecycle=replace(memory.lifecycle, termination_outdated=outdated))
    observed = with_lifecycle_from_group(observed, memory)
    return Knowledge(observed, remember(memory, observed, policy))


def _checked_round(clients: Clients, draft: _Draft, on_exception: OnException) -> Round:
    """Run the safety checks, and return the round. A check that raises rejects the action."""
    decided = draft.decision
    observed, memory = draft.known.observed, draft.known.memory
    checked = attempt(Where.SAFETY_CHECK, partial(failed_checks, decided, observed, memory), on_exception)
    if isinstance(checked, Exception):
        rejections: tuple[str, ...] = (f"a safety check raised {describe_exception(checked)}",)
    else:
        rejections = checked

    return Round(
        observation=observed,
        decided=decided,  # what the rules chose
        objections=rejections,
        decision=rejected(decided, rejections) if rejections else decided,  # what the round carries out
        result=Result(Outcome.DONE),  # acting replaces this and the pause
        memory=memory,
        took=clients.clock.now() - observed.now,
        pause=timedelta(0),
        # A bug in a check or a rule counts toward `MAX_FAILED_ROUNDS`. An ordinary rejection does not.
        failed=isinstance(checked, Exception) or decided.action == Wait(Blocker.EXCEPTION),
    )
