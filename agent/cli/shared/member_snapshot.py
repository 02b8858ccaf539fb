"""Builds the agent's snapshot task for a command, whose member may run on another machine."""

from agent import __version__
from agent.host.disk import DataRoot
from agent.model.ids import ClientUrl, InstanceId
from agent.tasks.context import TaskContext
from agent.tasks.snapshot import SnapshotTasks
from agent.wiring.clients import Wiring


def snapshot_tasks(clients: Wiring, instance: InstanceId, endpoint: ClientUrl) -> SnapshotTasks:
    """Return the object that takes snapshots at this endpoint, and stores them. Their manifests name `instance`."""
    settings = clients.settings
    root = clients.data_root
    context = TaskContext(settings.cluster.name, instance, __version__, endpoint, settings.etcd.binary)

    # An operator's machine may have no data root. The boot ID can stay empty: `DataRoot` needs it only for the agent's
    # work during a recovery or a termination.
    disk = None if root is None else DataRoot(root, clients.clock, boot_id="")
    return SnapshotTasks(context, clients.clock, clients.store, clients.etcd, disk)
