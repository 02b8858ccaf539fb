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
"""A smaller database is not rewritten for its free pages."""


def defragment_copy(binary: str, database: Path, quota_bytes: int) -> None:
    """Defragment this private copy if it is mostly free pages, or nearly fills the quota and would shrink."""
    try:
        with translate_copy_errors("the database"):
            size_bytes = bolt.size_bytes(database)
            if size_bytes >= NEARLY_FULL * quota_bytes:
                # Nearly full: estimate from every pair. Any real gain counts, and so does getting below the quota.
                needed = bolt.defragmented_bytes(database)
                is_worthwhile = needed <= (1 - LEAST_GAIN) * size_bytes or needed < quota_bytes <= size_bytes
            elif size_bytes < 2 * bolt.least_used_bytes(database):
                return  # the quick estimate already shows that more than half is in use
            else:
                # Count the pages in use. At least half of the file must be free.
                needed = bolt.used_bytes(database)
                is_worthwhile = size_bytes >= max(2 * needed, SMALL_BYTES)

            if is_worthwhile:
                _rewrite(binary, database, needed)
    except CallError as trouble:
        log.warning("the restored data is intact, but not defragmented: %s", trouble)


def _rewrite(binary: str, database: Path, used_bytes: int) -> None:
    """Defragment the file with etcd's tool, which needs room for a second file of `used_bytes`."""
    free = shutil.disk_usage(database.parent).free
    if free < used_bytes + HEADROOM_BYTES:
        why = f"{size(free)} are free, and it takes {size(used_bytes + HEADROOM_BYTES)}"
        raise Unavailable(UnknownReason.OURS, why)

    # The tool wants a data directory. It gets a temporary one with a hard link, so that its unfinished files are
    # deleted with that directory.
    with tempfile.TemporaryDirectory(dir=database.parent) as data:
        link = Path(data) / "member" / "snap" / "db"
        link.parent.mkdir(parents=True)
        link.hardlink_to(database)
        run_tool([str(restore_tool(binary)), "defrag", f"--data-dir={data}"], "defrag", timeout_for(database))
        link.replace(database)
