"""The copies in quarantine/ that may expire: the note that describes each, and their deletion.

Each recovery leaves the member's old data in a folder of the kept volume's quarantine. That folder is a *copy*.
The rules delete a copy only if a snapshot is proven to contain all its writes. The copy's *note* has the facts for that
proof, such as where its raft log ends. `agent.decide.volumes.copy_expiry` has all conditions.

- A copy gets its note, `may-expire.json`, when it is moved there. Without a valid note only an operator deletes it.
- The note is valid while the folder's name and files are unchanged. So it never describes a copy that an operator has
  renamed, added to or run etcd on.
- A deletion is one rename into scratch/, so no part of a copy is ever left in the quarantine. `free_space` then removes
  the files, outside the rounds. After a crash its next call finishes that, and so does any cleanup of scratch/.
"""

import hashlib
import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from agent.etcd.files import wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.inspection import inspect_files
from agent.etcd.files.v2_requests import has_any_v2_data
from agent.host import quarantine
from agent.host.scratch import SCRATCH, remove_unless_in_use
from agent.model.documents import Document, dump
from agent.model.etcd.members import Damaged, LogPosition
from agent.model.faults import CallError, Refused
from agent.model.host.disk import Identity
from agent.model.host.quarantine import QuarantinedCopy
from agent.model.ids import ClusterId, GenerationNumber, VolumeId
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads, durable_files

NOTE = "may-expire.json"
EXPIRED = "expired-"
"""The prefix of a deleted copy in scratch/."""


def describe(data: Path, identity: Identity | None, segments: wal.SegmentLoader) -> QuarantinedCopy | None:
    """Return the content of the note for a stopped member's data, or None if the data must never expire.

    It is called before the data moves to the quarantine. So `name` is empty, and `write_note` fills in the folder's.
    """
    # Only the copies on a kept volume expire.
    if identity is None or identity.volume is None:
        return None

    # No snapshot contains data of the v2 API. If the files are damaged or unreadable, their content is unknown. In
    # both cases no snapshot could be proven to replace this data.
    try:
        inspection = inspect_files(data, segments)
        log = wal.read(data, segments)
        if isinstance(inspection, Damaged) or has_any_v2_data(data, log):
            return None
    except CallError, Damage, OSError:
        return None

    return QuarantinedCopy(
        name="",
        volume=identity.volume,
        generation=identity.generation,
        cluster_id=inspection.cluster_id,
        position=inspection.position,
        revision=inspection.revision,
    )


def write_note(folder: Path, copy: QuarantinedCopy) -> None:
    """Write the note. A failure is ignored, so that it cannot delay a recovery: the copy then just never expires."""
    with suppress(CallError, OSError, ValueError):
        durable_files.write(folder / NOTE, _to_json(replace(copy, name=folder.name), _digest(folder)))


def count_notes(data_root: Path, names: Sequence[str]) -> int:
    """Count the named quarantine folders that have a note, valid or not. An unreadable folder counts as having none.

    Each round does this cheap count. It shows whether the slower `read` may find anything to delete.
    """
    return sum(os.path.lexists(data_root / quarantine.NAME / name / NOTE) for name in names)


def read(data_root: Path) -> tuple[QuarantinedCopy, ...]:
    """Return the copies with a valid note, sorted by name."""
    with durable_files.refusing(f"reading {data_root / quarantine.NAME}"):
        notes = sorted((data_root / quarantine.NAME).glob(f"*/{NOTE}"))
    return tuple(filter(None, (_valid_note(data_root, path.parent) for path in notes)))


def delete(data_root: Path, names: Sequence[str]) -> None:
    """Take these copies out of the quarantine. Raise Refused, and delete none, if one has no valid note any more."""
    folder = data_root / quarantine.NAME
    scratch = data_root / SCRATCH
    doing = f"deleting from {folder}"
    # A rule has chosen the names from an earlier read. Check again, because an operator may have changed a copy since.
    if changed := sorted({*names} - {copy.name for copy in read(data_root)}):
        raise Refused(f"{doing}: {', '.join(changed)} has changed, so nothing was deleted", UnknownReason.OURS)

    with durable_files.refusing(doing):
        scratch.mkdir(exist_ok=True)
        for name in names:
            (folder / name).rename(scratch / f"{EXPIRED}{name}")
    durable_files.sync_after(folder, doing)


def free_space(data_root: Path) -> None:
    """Remove the files of deleted copies. That may take seconds. What fails now is left for the next call."""
    with suppress(OSError):
        for path in sorted((data_root / SCRATCH).glob(f"{EXPIRED}*")):
            # Make the rename durable first. Otherwise a power cut could return a half-deleted copy to the quarantine.
            durable_files.sync(data_root / quarantine.NAME)
            remove_unless_in_use(path)


def _valid_note(data_root: Path, folder: Path) -> QuarantinedCopy | None:
    """Return the copy that the folder's note describes, or None if the note is invalid or the folder is in use.

    A folder is in use if the live `data/` leads into it, or if a filesystem is mounted in it.
    """
    try:
        files = _digest(folder)  # first, because it raises if the note is a link or a pipe, which must not be read
        doc = Document(bounded_reads.file(folder / NOTE, DOCUMENT).decode())
        is_unchanged = (doc.text("name"), doc.sha256("files")) == (folder.name, files)
        return _from_document(doc) if is_unchanged and not quarantine.is_in_use(data_root, folder) else None
    except CallError, OSError, ValueError:
        return None


def _digest(folder: Path) -> str:
    """Return a digest of the names, sizes and modification times of the copy's files, except for the note.

    Raise ValueError if the folder has anything but regular files and folders, such as a link.
    """
    digest = hashlib.sha256()
    unvisited = [folder]
    while unvisited:
        path = unvisited.pop()
        status = path.lstat()
        if stat.S_ISDIR(status.st_mode):
            unvisited += sorted(path.iterdir())
        elif not stat.S_ISREG(status.st_mode):
            message = f"{path} is neither a file nor a folder"
            raise ValueError(message)
        elif path != folder / NOTE:
            digest.update(os.fsencode(f"{path.relative_to(folder)}\0{status.st_size}\0{status.st_mtime_ns}\0"))

    return digest.hexdigest()


def _to_json(copy: QuarantinedCopy, files: str) -> str:
    """Return the text of the note. `files` is the `_digest` of the copy."""
    return dump(
        name=copy.name,
        files=files,
        volume=copy.volume,
        generation=copy.generation,
        cluster_id=str(copy.cluster_id),
        position=copy.position.to_document(),
        revision=copy.revision,
    )


def _from_document(doc: Document) -> QuarantinedCopy:
    return QuarantinedCopy(
        name=doc.text("name"),
        volume=VolumeId(doc.name("volume")),
        generation=GenerationNumber(doc.integer("generation")),
        cluster_id=ClusterId(doc.hexadecimal("cluster_id")),
        position=LogPosition.from_document(doc.within("position")),
        revision=doc.integer("revision"),
    )
