"""Finds the instances of the fleet that run no agent and have no member, such as a jump host with the cluster's tag.

They do no harm while the cluster serves. But any instance of the fleet may hold data, so the proof of a loss waits for
a report from each, and these never file one. An operator must learn of them before the quorum is lost.

A *stray* is such an instance outside the groups that run the cluster. It most likely has the tags by mistake.
"""

from collections.abc import Iterator, Sequence

from agent.model.aws.fleet import BOOTS_WITHIN, InstanceState
from agent.model.aws.lifecycle import STANDBY, LifecyclePhase, phase_of
from agent.model.decision.advice import AS_ADMINISTRATOR, Step, repair, start, terminate
from agent.model.policy import Policy
from agent.model.units import all_of
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.excluded_instances import unfenced
from agent.summary.values import AgentState, Problem, Summary
from agent.summary.views import Machine
from agent.summary.wording import listed

_NO_ANSWER = (AgentState.DOWN, AgentState.UNKNOWN)
_CONSEQUENCE = "a lost quorum would not be recovered automatically"


def of_strays(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for all strays, with the tag to remove."""
    if found := strays(summary, evidence):
        names = [machine.instance for machine in found]
        what = f"{listed(names)} {'has' if len(names) == 1 else 'have'} the cluster's tags and no agent"
        yield _problem(what, names).advising(
            _remove_tag(found, evidence.policy),
            repair("start the agent there, and open its port to the members", *names, only_if="it is meant to join"),
        )


def of_own_instances(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the instances without an agent in the cluster's own groups."""
    own = [machine for machine in _without_agent(summary, evidence) if _is_own(machine, summary, evidence)]
    running = [machine.instance for machine in own if machine.state == InstanceState.RUNNING]
    stopped = [machine.instance for machine in own if machine.state != InstanceState.RUNNING]

    # Only a refused connection shows that no agent runs. Behind a firewall, it would still report through the bucket.
    refusing = {row.instance for row in summary.members if row.agent is AgentState.DOWN}
    if down := [name for name in running if name in refusing]:
        yield _problem(f"no agent runs on {listed(down)}", down).advising(steps.start_agent(*down))
    if stopped:
        problem = _problem(f"no agent can report from {listed(stopped)} while stopped", stopped)
        yield problem.advising(start(*stopped), terminate(*stopped, only_if="you no longer need its disk"))


def strays(summary: Summary, evidence: Evidence) -> list[Machine]:
    """Return the instances without an agent that only their tags make a part of the fleet."""
    if not evidence.policy.discovery_tags:
        return []  # the fleet is this instance's own group
    return [machine for machine in _without_agent(summary, evidence) if not _is_own(machine, summary, evidence)]


def _problem(what: str, names: Sequence[str]) -> Problem:
    return Kind.WITHOUT_AGENT.problem(what, _CONSEQUENCE, joined_by=", so ", instances=names, degrades=False)


def _without_agent(summary: Summary, evidence: Evidence) -> Iterator[Machine]:
    """Yield the instances without a member that are going to stay in the fleet, and from which no agent answers."""
    # Without a quorum the member list may be outdated, and an instance that it lacks may have the newest data.
    if summary.no_quorum_since is not None or summary.replaced:
        return

    members = evidence.roster.members
    excluded = unfenced(evidence)  # they have their own advice, which may be to keep them stopped
    silence_counts = not _reaches_no_agent(summary)
    for machine in evidence.machines:
        # An unmanaged member, or one that has never started, is known only by its address.
        has_member = any(machine.instance == member.instance or machine.address == member.address for member in members)
        if has_member or machine.outsider or machine.instance in excluded or _comes_or_goes(machine, evidence):
            continue

        # No agent is `expected` on a stopped instance, or in a group that is known to be agentless. Any other instance
        # must have been asked. It was not if this summary is the first to list it, or has no room for it.
        answer = evidence.agents.get(machine.instance)
        if not machine.expected or (silence_counts and answer is not None and answer.state in _NO_ANSWER):
            yield machine


def _reaches_no_agent(summary: Summary) -> bool:
    """Return whether the agents of all other members are silent, as behind a firewall or with a loopback `http.listen`.

    An instance may then be silent although its agent runs, and reports through the bucket.
    """
    managed = (row for row in summary.members if row.member is not None and not row.unmanaged)
    others = [row for row in managed if row.instance != summary.instance]
    return bool(others) and all(row.agent in _NO_ANSWER for row in others)


def _comes_or_goes(machine: Machine, evidence: Evidence) -> bool:
    """Return whether the instance boots, waits in a warm pool, or ends without an operator."""
    if machine.terminating or machine.is_to_end or phase_of(machine.lifecycle) not in (None, LifecyclePhase.IN_SERVICE):
        return True
    if machine.state == InstanceState.RUNNING:
        return machine.launched_at is not None and evidence.now - machine.launched_at < BOOTS_WITHIN
    return machine.state != InstanceState.STOPPED


def _is_own(machine: Machine, summary: Summary, evidence: Evidence) -> bool:
    """Return whether the instance's group has a member or an agent. The group of one on standby is not known."""
    if machine.lifecycle in STANDBY:
        return True
    of_cluster = {row.instance for row in summary.members if row.member is not None or row.agent not in _NO_ANSWER}
    own_groups = {other.group for other in evidence.machines if other.instance in of_cluster}
    return machine.group is not None and machine.group in own_groups


def _remove_tag(machines: Sequence[Machine], policy: Policy) -> Step:
    """Return the step that takes these instances out of the fleet."""
    # An instance needs all of the tags to be in the fleet, so removing one is enough. A tag with the cluster's name is
    # the least likely to serve another purpose, and AWS does not let a user remove its own tags.
    key, _ = min(policy.discovery_tags, key=lambda tag: (tag[0].startswith("aws:"), tag[1] != policy.cluster))

    # The instances of a tagged group belong to the fleet even without the tag. An agentless group's name is not known.
    names = [machine.instance for machine in machines]
    in_groups = (machine for machine in machines if machine.group or machine.lifecycle)
    groups = sorted({f"group {machine.group}" if machine.group else "the Auto Scaling group" for machine in in_groups})
    holders = " and from ".join((all_of(names), *groups))
    return repair(f"remove the tag {key} from {holders}, {AS_ADMINISTRATOR}", *names)
