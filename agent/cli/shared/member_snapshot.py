"""Stores a snapshot of a member that may run on another machine."""

from __future__ import annotations

from agent import __version__
from agent.host.disk import DataRoot
from agent.model.ids import ClientUrl, InstanceId
from agent.tasks.context import TaskContext
from agent.tasks.snapshot import SnapshotTasks
from agent.wiring.clients import Wiring


def snapshot_tasks(clients: Wiring, instance: InstanceId, endpoint: ClientUrl) -> SnapshotTasks:
    """Return the task that takes snapshots at this endpoint. Their manifests name `instance`."""
    settings = clients.settings
    root = clients.data_root
    context = TaskContext(settings.cluster.name, instance, __version__, endpoint, settings.etcd.binary)
    disk = None if root is None else DataRoot(root, clients.clock, boot_id="")
    return SnapshotTasks(context, clients.clock, clients.store, clients.etcd, disk)
