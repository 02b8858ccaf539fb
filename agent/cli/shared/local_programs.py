"""Lets a command run this machine's etcd on a copy of the data, or says what the machine lacks."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.cli.shared.reachability import run_it_there
from agent.cli.shared.scratch import scratch_directory
from agent.host.etcd_restore import restore_tool
from agent.model.faults import Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.settings import published
from agent.settings.problems import SettingsError
from agent.system.signals import interrupted_by_signals
from agent.wiring.place import may_be_an_instance
lazy from agent.wiring.clients import Wiring

NEEDED = ("etcd.quota_backend_bytes", "etcd.heartbeat_ms", "etcd.election_ms")
"""The settings with which a replay runs etcd."""


@contextmanager
def room_for_etcd(clients: Wiring, what: str) -> Iterator[Path]:
    """Check that this machine can run a temporary etcd, and provide a scratch directory for it.

    `what` is the subject of a refusal, such as "a replay of the log archive". Free space is not checked. Within the
    block, a signal interrupts the command as Ctrl-C does, so that the clean-up still runs.
    """
    settings = clients.settings
    binary = settings.etcd.binary

    # With `--cluster`, an unpublished setting has only this version's default, which may not be the cluster's.
    if problems := tuple(published.lacking(settings, NEEDED)):
        raise SettingsError(problems)

    # An instance of the cluster has etcd. An operator's machine may not, and gets the advice to use an instance.
    if not may_be_an_instance(settings) and not _is_installed(binary):
        fix = (
            f"Install those of the cluster's version, or add --set etcd.binary=PATH. {run_it_there(clients, 'Or run')}"
        )
        raise Refused(f"{what} needs etcd and etcdutl, and this machine lacks one. {fix}", UnknownReason.OURS)

    with interrupted_by_signals(), scratch_directory(clients.data_root) as folder:
        yield folder


def _is_installed(binary: str) -> bool:
    """Return whether both etcd and its restore tool are installed."""
    return shutil.which(binary) is not None and not isinstance(try_read(lambda: restore_tool(binary)), Unknown)
