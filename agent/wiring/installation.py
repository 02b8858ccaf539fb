"""Reads this instance's `Installation`: its etcd, its disk space and its memory, for the summary and for `recover`.

They show ahead of time whether this instance could restore a snapshot. Only running the restore tool shows whether it
can bump revisions. Rounds call `read`, so that answer is cached until the tool's file changes.
"""

import shutil
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path

from agent.host import layout, scratch
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.host.supervisor import Supervisor
from agent.model.etcd.installation import Installation
from agent.model.faults import Refused, try_read
from agent.model.known import Unknown, UnknownReason, known_or
from agent.settings.schema import Settings
from agent.system import linux
from agent.wiring.credentials import credentials_of


@dataclass(frozen=True, slots=True)
class LocalInstallation:
    """Implements `agent.interfaces.InstallationReader`."""

    settings: Settings
    supervisor: Supervisor | None = None  # None: etcd's unit is not checked

    def read(self, etcd_version: str | Unknown) -> Installation:
        """Return the installation. A part that cannot be read stays unknown, and does not fail the rest.

        `etcd_version` is the round's answer from the installed binary. The result's `problem` says why this instance
        could start from no backup at all. It raises an alert and can make `recover` refuse, so it must be certain.
        """
        settings = self.settings
        root = settings.etcd.data_root
        disk_bytes = None
        free_bytes = None
        # The folder does not exist before the first identity file, so measure the nearest one that does.
        with suppress(OSError):
            disk_bytes, _, free_bytes = shutil.disk_usage(next(path for path in (root, *root.parents) if path.exists()))

        bumps = None  # whether the restore tool can bump revisions; None: unknown
        of_tool = ""
        # A missing restore tool is a problem. If the tool only cannot be read or run, `bumps` stays unknown.
        try:
            with suppress(OSError):
                tool = restore_tool(settings.etcd.binary)
                bumps = known_or(try_read(partial(_bumps, tool, tool.stat().st_ctime_ns)), None)
        except Refused as missing:
            of_tool = str(missing)

        # The result has room for one problem. One that stops any start comes before one that stops only a restore.
        faults = layout.faults(root)
        of_any_start = self._why_etcd_cannot_start(etcd_version) or _first_in_words(
            fault for fault in faults if fault.stops_quarantine
        )
        problem = of_any_start or _first_in_words(faults) or of_tool

        return Installation(
            etcd_version=known_or(etcd_version, ""),
            quota_bytes=settings.etcd.quota_backend_bytes,
            users=credentials_of(settings),
            kms_key_id=settings.storage.kms_key_id,
            free_bytes=free_bytes,
            bumps_revisions=bumps,
            problem=problem,
            disk_bytes=disk_bytes,
            scratch_bytes=scratch.used_bytes(root / scratch.SCRATCH),
            memory_bytes=linux.memory_bytes(),
            stops_any_start=bool(of_any_start),
            history_seconds=int(settings.etcd.auto_compaction_retention.total_seconds()),
        )

    def _why_etcd_cannot_start(self, etcd_version: str | Unknown) -> str:
        """Return why etcd's binary or its unit cannot be run, or ""."""
        # An etcd that was only too slow to print its version may well work.
        if isinstance(etcd_version, Unknown) and etcd_version.why is not UnknownReason.TIMEOUT:
            return etcd_version.detail
        return "" if self.supervisor is None else self.supervisor.why_cannot_start()


def _first_in_words(faults: Iterable[layout.LayoutFault]) -> str:
    """Return the first fault in words, or "" if there is none."""
    return next(map(str, faults), "")


@lru_cache(maxsize=1)
def _bumps(tool: Path, _changed_at: int) -> bool:
    """Return whether the tool can bump revisions. `_changed_at` is only a key of the cache, for a replaced tool."""
    return can_bump_revisions(tool)
