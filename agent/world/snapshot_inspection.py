"""Reads a backup into a temporary file, to tell what a cluster would get from it."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from agent.model.faults import Refused
from agent.model.known import Ignorance, Unknown
from agent.model.snapshot import Inspection
from agent.world import durable, etcd_bolt
from agent.world.etcd_damage import Damage


def inspected(what: str, known: Inspection, fetch: Callable[[Path], None]) -> Inspection:
    """Add what only the whole file tells. That stays unknown where this disk cannot take it; S3's errors are raised."""
    try:
        with durable.refusing("using TMPDIR"), tempfile.TemporaryDirectory(prefix="etcd-asg-agent-") as folder:
            file = Path(folder) / "snapshot.db"
            fetch(file)
            revision = etcd_bolt.read(file).revision
            return replace(known, size_bytes=file.stat().st_size, revision=revision, users=etcd_bolt.users(file))
    except Damage as damage:
        if known.size_bytes is not None:  # it matches its manifest: etcd's restore tool has the last word
            return replace(known, users=Unknown(Ignorance.MALFORMED, str(damage)))
        raise Refused(f"{what}: {damage}", Ignorance.MALFORMED) from damage
    except Refused as refused:
        if not isinstance(refused.__cause__, OSError):
            raise
        return replace(known, users=refused.unknown)
