"""States of a cluster in which `replace` is to retire B. A leads."""

from dataclasses import replace
from datetime import timedelta

from agent.cli.replace.plan import State
from agent.decide.shared.fitness import Fitness
from agent.model.aws.fleet import InstanceState
from agent.model.aws.scaling_activity import ScalingActivity
from agent.summary.values import AgentState, EtcdState, Role, Row
from tests.kit.examples.cluster import MEMBERS, NOW, A, B, C, D, fleet, instance, membership, status, voter


def state(members=(A, B, C), instances=None, *, silent=(), desired=3, answers=None, **more):
    """A name stands for a voter, or for an instance in service."""
    entries = [voter(each) if isinstance(each, str) else each for each in members]
    listed = [instance(each) if isinstance(each, str) else each for each in instances or [e.name for e in entries]]
    listing = fleet(*listed, desired=desired)
    statuses = {each.id: status(each.name) for each in entries if each.name not in silent}
    statuses |= {MEMBERS[name]: each for name, each in (answers or {}).items()}
    return State(B, "group", listing, Fitness(membership(*entries), statuses, listing), **more)


def suspended(s):
    return replace(s, fleet=replace(s.fleet, groups=(replace(s.fleet.groups[0], launches=False),)))


def activity(seconds, description, status="Successful", message=""):
    return ScalingActivity(NOW + timedelta(seconds=seconds), description, status, message)


WAITING = instance(B, lifecycle="Terminating:Wait")
GONE = instance(B, InstanceState.TERMINATED, None)
STOPPED = instance(B, InstanceState.STOPPED)
SEEN_SILENT = Row(B, Role.VOTER, etcd=EtcdState.SILENT)

HEALTHY = state()
BROKEN = state(silent=[B], agent=AgentState.UNKNOWN)
LEAVING = state(instances=[A, WAITING, C])
ABANDONED = state(instances=[A, WAITING, C], silent=[B], agent=AgentState.UNKNOWN, seen_by_another=SEEN_SILENT)
WITHOUT_A_ROUTE = replace(
    ABANDONED, seen_by_another=Row(B, Role.VOTER, etcd=EtcdState.ANSWERS, agent=AgentState.RUNNING)
)
LEADS_WITHOUT_AGENT = state(
    instances=[A, WAITING, C], answers={n: status(n, B) for n in (A, B, C)}, agent=AgentState.STUCK
)
SHORT = state([A, C], [A, GONE, C])
REPLACED = state([A, C, D], [A, GONE, C, D])

TERMINATION = activity(0, f"Terminating EC2 instance: {B}")
LAUNCH = activity(5, f"Launching a new EC2 instance: {D}")
FAILED_LAUNCH = activity(2, "Launching a new EC2 instance.  Status Reason: …", "Failed", "no capacity")
