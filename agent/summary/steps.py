"""The steps of advice that several problems share. `agent.model.decision.advice` defines a step.

A step only tells the operator what to do: nothing here acts. Its `effect` says what the step achieves, and `only_if`
is a condition that the operator must judge first.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import timedelta

from agent.model.aws.fleet import InstanceState
from agent.model.commands import PROGRAM
from agent.model.decision import advice
from agent.model.decision.advice import AS_ADMINISTRATOR, Advice, Step
from agent.model.hold import HOLD_TAG
from agent.model.policy import Policy
from agent.model.units import all_of
from agent.summary.values import ActiveHold, AgentState, EtcdState, Row, Summary

# Who does what a wait is for.
AGENTS = "the agents"
GROUP = "the Auto Scaling group"

BEYOND_REPAIR = "it is beyond repair"
"""The condition of a step that gives a member up."""

AS_OPERATOR = "it needs an operator's credentials"
"""Part of the effect of a step that has `as_operator`."""

END_STOP = advice.run(
    "etcd-asg-agent hold off",
    effect="it undoes the stop, or completes the recovery if that is already decided",
    only_if="`recover` no longer runs",
    # Once `recover` has decided on its new record, it notes that record in the hold. `hold off` then completes the
    # recovery, which may lose writes. The note may be newer than the summary, so the step always has this warning.
    may_lose_writes=True,
)
"""Ends the hold with which `recover` has stopped the cluster's writes, if that command was killed."""


def wait(who: str, what: str, policy: Policy, *instances: str, plus: timedelta = timedelta(0)) -> Step:
    """Return a wait that may last five times `timing.join_timeout` (5 x 2 min by default), and `plus` more.

    The time is generous, because it covers all that follows too: a launch, a recovery and several joins. The step reads
    "wait: `who` will `what`". `instances` are those that the wait depends on: if one of them is on hold,
    `problems/waits.py` advises to end that hold instead.
    """
    return replace(advice.wait(who, what, 5 * policy.join_timeout + plus), instances=instances)


def if_late(step: Step) -> Step:
    """Return the step as one to take only if the problem's wait becomes overdue."""
    return replace(step, only_if="that does not happen", if_late=True)


def before_any_termination(what: str, until: str, *instances: str) -> Step:
    """Return the repair during which no member may be terminated. `problems/terminations.py` enforces that."""
    return replace(advice.repair(f"{what}, and terminate no member {until}", *instances), forbids_termination=True)


def remove_member(member: str | None) -> tuple[object, ...]:
    """Return the words of the command that removes the member with this ID."""
    return PROGRAM, "etcdctl", "member", "remove", member


def cluster_holds(summary: Summary) -> list[ActiveHold]:
    """Return the holds that pause all agents, and not just that of one instance. Unread holds count as none."""
    return [hold for hold in summary.holds or () if hold.instance is None]


def release(hold: ActiveHold) -> Step:
    """Return the step that ends a hold. It has nothing to do with the command `release`.

    The step has a condition, because only an operator knows if the hold is still needed.
    """
    effect = "the agents repair nothing on hold"
    only_if = "the hold is no longer needed"
    # A hold is the write stop of `recover`, an object in the bucket, a group's tag, or an instance's tag.
    if hold.stops_writes:
        return END_STOP
    if hold.since is not None:  # it is in the bucket; a tag has no time
        return advice.run("etcd-asg-agent hold off", effect=effect, only_if=only_if)
    if hold.instance is None:
        return advice.repair(f"remove the group's tag {HOLD_TAG}, {AS_ADMINISTRATOR}: {effect}", only_if=only_if)
    what = f"remove the tag {HOLD_TAG} from {hold.instance}, {AS_ADMINISTRATOR}"
    return advice.repair(what, hold.instance, only_if=only_if)


def doctor(*instances: str, and_then: str = "repair what it finds") -> Step:
    return advice.repair(f"run `etcd-asg-agent doctor` on {all_of(instances)}, and {and_then}", *instances)


def a_working_voter(summary: Summary) -> list[str]:
    """Return the instance on which to run a command that needs the local etcd, as a list of one or none."""
    # A member whose data differs from the majority's is left out, because its data is wrong.
    working = (row for row in summary.members if row.votes and row.works and row.differs_since is None)
    return [row.instance for row in working if not row.unmanaged][:1]


def take_snapshot(summary: Summary) -> Step:
    effect = "it takes a snapshot, or says why it cannot"
    return advice.run("etcd-asg-agent snapshot take", *a_working_voter(summary), effect=effect)


def start_agent(*instances: str) -> Step:
    # On the image, an agent never starts if its data volume is refused or not attached. Only those units log why.
    logs = "journalctl -u etcd-asg-agent -u etcd-data-volume -u etcd-kept-volume"
    effect = f"it starts the agent. `{logs}` says why it did not run"
    return advice.run("systemctl start etcd-asg-agent", *instances, effect=effect)


def restart_agent(*instances: str) -> Step:
    return advice.run("systemctl restart etcd-asg-agent", *instances, effect="etcd keeps running")


def bring_back(rows: Iterable[Row]) -> Advice:
    """Return the steps that bring silent instances back: one for all instances that need the same step."""
    # `_way_back` returns one of the functions below. The instances are grouped by it, and it is called once per group.
    needs = [(_way_back(row), row.instance) for row in rows]
    ways_in_order = (advice.start, start_agent, restart_agent, _reach, _start_etcd)
    names_by_way = {way: [name for needed_way, name in needs if needed_way is way] for way in ways_in_order}
    return tuple(way(*names) for way, names in names_by_way.items() if names)


def _way_back(row: Row) -> Callable[..., Step]:
    """Return the function that makes the step for this silent instance, by what EC2 and its ports show."""
    if row.unmanaged:
        return _start_etcd
    if row.ec2 in (InstanceState.STOPPING, InstanceState.STOPPED):
        return advice.start
    # The agent is known to be the fault if it is stuck while etcd is not silent, or if its port refuses connections
    # (`DOWN`) on a running instance. Otherwise the cause is unknown.
    if row.agent is AgentState.STUCK and row.etcd is not EtcdState.SILENT:
        return restart_agent
    return start_agent if row.agent is AgentState.DOWN and row.ec2 == InstanceState.RUNNING else _reach


def _reach(*instances: str) -> Step:
    """Return the step for instances that are silent for an unknown reason."""
    # Behind a partition or a firewall, the port of a stopped agent does not refuse connections. The instance may then
    # look sound to the operator, while a recovery waits for that agent's report.
    checks = "check for a hang, the disk and the network, and that the agent runs"
    return advice.repair(f"bring back {all_of(instances)}: {checks}", *instances)


def _start_etcd(*members: str) -> Step:
    """Return the step for silent unmanaged members."""
    names = all_of(members)
    return advice.repair(
        f"bring back etcd on {names}, or the network to it: no agent restarts or replaces it", *members
    )
