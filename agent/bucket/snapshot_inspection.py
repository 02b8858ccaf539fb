"""Downloads a snapshot to a temporary file to report what a cluster restored from it would contain."""

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.model.bucket.snapshot import BackupInspection
from agent.model.faults import Refused
from agent.model.known import Unknown, UnknownReason
from agent.system import durable_files, temporary_folder


def inspect_file(what: str, known: BackupInspection, fetch: Callable[[Path], None]) -> BackupInspection:
    """Download a backup with `fetch`, and return what it contains. Errors of S3 are raised.

    `known` has what a manifest tells, and is empty for a file without one. It is returned, with unknown users, if the
    file cannot be inspected here.
    """
    place = temporary_folder.path()
    try:
        with (
            durable_files.refusing(f"using {place} (TMPDIR names another folder)"),
            tempfile.TemporaryDirectory(prefix="etcd-asg-agent-", dir=place) as folder,
        ):
            temporary_folder.require_room(known.size_bytes or 0)
            file = Path(folder) / "snapshot.db"
            fetch(file)
            return bolt.backup_inspection(file)
    except Damage as damage:
        # If the size is known, there is a manifest, and `fetch` has verified the file against it. So the download is
        # intact, and etcd's restore tool decides whether it is usable.
        if known.size_bytes is not None:
            return replace(known, users=Unknown(UnknownReason.MALFORMED, str(damage)))
        raise Refused(f"{what}: {damage}", UnknownReason.MALFORMED) from damage
    except Refused as refused:
        # A failure of the local disk, such as a full TMPDIR, says nothing against the backup.
        is_local = isinstance(refused, temporary_folder.NoRoom) or isinstance(refused.__cause__, OSError)
        if not is_local:
            raise
        return replace(known, users=refused.unknown)
