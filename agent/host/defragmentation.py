"""Defragments a restored or replayed database with etcd's own tool, before a cluster starts from it.

A defragmentation is not a raft entry, so a backup may have free pages that the cluster had released. etcd counts them
against its quota. A failure only logs a warning: the tool replaces the file last, so the data stays as it was.
"""

from __future__ import annotations

import logging
import shutil
import tempfile
from pathlib import Path

from agent.etcd.files import bolt
from agent.host.etcd_restore import restore_tool, run_tool
from agent.host.scratch import translate_copy_errors
from agent.host.scratch_etcd import timeout_for
from agent.model.faults import CallError, Unavailable
from agent.model.host.needs import HEADROOM_BYTES
from agent.model.known import UnknownReason
from agent.model.units import size

log = logging.getLogger("agent.world.errands")

NEARLY_FULL = 0.8
"""From this share of the quota, even pages that are only partly used are worth the time."""

LEAST_GAIN = 0.02
"""A smaller estimated gain is within the estimate's error. Dense data can even grow."""

SMALL_BYTES = 1 << 20


def defragment_copy(binary: str, database: Path, quota_bytes: int) -> None:
    """Defragment this private copy if it is mostly free pages, or nearly fills the quota and would shrink."""
    try:
        with translate_copy_errors("the database"):
            size = bolt.size_bytes(database)
            if size >= NEARLY_FULL * quota_bytes:
                needed = bolt.defragmented_bytes(database)
                gains = needed <= (1 - LEAST_GAIN) * size or needed < quota_bytes <= size
            elif size < 2 * bolt.least_used_bytes(database):
                return
            else:
                needed = bolt.used_bytes(database)
                gains = size >= max(2 * needed, SMALL_BYTES)
            if gains:
                _rewrite(binary, database, needed)
    except CallError as trouble:
        log.warning("the restored data is intact, but not defragmented: %s", trouble)


def _rewrite(binary: str, database: Path, used_bytes: int) -> None:
    """Run the tool on a link in a directory of its own, which takes the tool's unfinished files with it."""
    free = shutil.disk_usage(database.parent).free
    if free < used_bytes + HEADROOM_BYTES:
        why = f"{size(free)} are free, and it takes {size(used_bytes + HEADROOM_BYTES)}"
        raise Unavailable(UnknownReason.OURS, why)
    with tempfile.TemporaryDirectory(dir=database.parent) as data:
        link = Path(data) / "member" / "snap" / "db"
        link.parent.mkdir(parents=True)
        link.hardlink_to(database)
        run_tool([str(restore_tool(binary)), "defrag", f"--data-dir={data}"], "defrag", timeout_for(database))
        link.replace(database)
