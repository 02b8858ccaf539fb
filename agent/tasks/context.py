"""The context in which tasks run."""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.model.ids import ClientUrl, InstanceId
from agent.model.policy import Policy
from agent.system import linux


@dataclass(frozen=True, slots=True)
class TaskContext:
    """The cluster, the instance and the local etcd that tasks work on."""

    cluster: str
    instance: InstanceId
    agent: str  # the agent's version
    endpoint: ClientUrl  # the local etcd
    binary: str
    quota_bytes: int = Policy("").quota_bytes
    timing_flags: tuple[tuple[str, str], ...] = ()  # of `ReplayEtcd`
    memory_bytes: int = field(default_factory=linux.memory_bytes)
