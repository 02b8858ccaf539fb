"""The fixed facts that every task needs. The agent builds them once, and so does a command that runs a task."""

from dataclasses import dataclass, field

from agent.model.ids import ClientUrl, InstanceId
from agent.model.policy import Policy
from agent.system import linux


@dataclass(frozen=True, slots=True)
class TaskContext:
    """The cluster, the instance and the local etcd that tasks work on."""

    cluster: str  # the cluster's name
    instance: InstanceId  # for manifests and restore tests' results: this machine, or a remote voter's
    agent: str  # the agent's version
    endpoint: ClientUrl  # the local etcd, or the member that a command has chosen
    binary: str  # the etcd program
    quota_bytes: int = Policy("").quota_bytes
    """The limit of etcd's database. The default is that of `Policy`, for which the cluster's name does not matter."""
    timing_flags: tuple[tuple[str, str], ...] = ()
    """The cluster's timing flags, as names and values, for a rescue's temporary etcd (see `ReplayEtcd`)."""
    bump_revision: int = Policy("").bump_revision  # what a recovery adds to the revision, and so a restore test too
    memory_bytes: int = field(default_factory=linux.memory_bytes)  # this machine's total memory
