"""Reads a backup into a temporary file, to tell what a cluster would get from it."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.model.faults import Refused
from agent.model.known import Unknown, UnknownReason
from agent.model.snapshot import Inspection
from agent.system import durable


def inspected(what: str, known: Inspection, fetch: Callable[[Path], None]) -> Inspection:
    """Add what only the whole file tells. That stays unknown where this disk cannot take it; S3's errors are raised."""
    try:
        with durable.refusing("using TMPDIR"), tempfile.TemporaryDirectory(prefix="etcd-asg-agent-") as folder:
            file = Path(folder) / "snapshot.db"
            fetch(file)
            revision = bolt.read(file).revision
            return replace(known, size_bytes=file.stat().st_size, revision=revision, users=bolt.users(file))
    except Damage as damage:
        if known.size_bytes is not None:  # it matches its manifest: etcd's restore tool has the last word
            return replace(known, users=Unknown(UnknownReason.MALFORMED, str(damage)))
        raise Refused(f"{what}: {damage}", UnknownReason.MALFORMED) from damage
    except Refused as refused:
        if not isinstance(refused.__cause__, OSError):
            raise
        return replace(known, users=refused.unknown)
