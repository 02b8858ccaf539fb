"""Makes a database in a working folder out of what an operator names: a data directory, or the bytes of a file.

- The original is only read. A data directory is refused while its etcd runs, and no etcd can open it meanwhile.
- A data directory is rescued as by the agents, but also if its database is ahead of its raft log.
- A database has no checksums. Without etcd's digest, all its pages are read, and a temporary etcd must start on it.
"""

from __future__ import annotations

import errno
import fcntl
import math
import re
import shlex
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from pathlib import Path

from agent.cli.recover.other_formats import refuse_other_format
from agent.etcd.files import bolt, rescuable, wal
from agent.etcd.files.btree import Tree
from agent.etcd.files.damage import Damage, LogDamage
from agent.etcd.files.snapshot_digest import SECTOR, SnapshotDigest
from agent.etcd.files.v2_requests import has_any_v2_data
from agent.host import identity_file, quarantine
from agent.host.etcd_binary import EtcdBinary
from agent.host.rescue import rescued_database
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase, require_room
from agent.model.bucket.snapshot import ImportKind
from agent.model.etcd.cluster import Member
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import Identity
from agent.model.ids import ClusterId
from agent.model.known import UnknownReason
from agent.system import durable_files

PIECE_BYTES = 1 << 20
MEMBER_PARTS = ("snap", "wal")
MAX_NAMED = 3
BACKUP_NAME = re.compile(r"snapshot|^on-demand-|^Full-|(^|\.)(db|zip|t?gz|zst)$")
"""How other tools name the files in their folders of backups."""
LAST_WITH_V2_STORE = "3.6"


@dataclass(frozen=True, slots=True)
class Copy:
    """A database in the working folder, with the facts of its original."""

    path: Path
    kind: ImportKind
    original: bolt.Contents
    end: LogEnd  # the last raft entry that it has
    cluster_id: ClusterId | None = None  # None: a database does not name it
    identity: Identity | None = None  # from the agent's file beside a data directory
    members: tuple[Member, ...] = ()  # of the cluster that it was taken out of; none for a snapshot, which is a backup
    has_v2_data: bool = False  # the original, and not the copy
    may_be_truncated: bool = False  # the raft log, which lacks the database's last entry
    doubt: str = ""  # why it may differ from the member's data


# ---- finding it -----------------------------------------------------------------------------------------------------


def find_path(text: str, data_root: Path | None) -> Path | None:
    """Return the file or folder with this path, or with this name in quarantine/. None if there is neither."""
    typed = Path(text.removeprefix("file://"))
    with suppress(RuntimeError):  # no such user
        typed = typed.expanduser()
    entries = [data_root / quarantine.NAME / text.removeprefix(f"{quarantine.NAME}/")] if data_root else []
    for path in (typed, *entries) if text else ():
        with refusing(f"looking for {path}"):
            if _exists(path):
                return path.absolute()
    return None


def _exists(path: Path) -> bool:
    try:
        path.stat()
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ENAMETOOLONG):
            raise
        return False
    return True


def member_folder(folder: Path) -> Path:
    """Return the folder that has `snap/` and `wal/`: this one, one below it, or its parent. Raise Refused."""
    with refusing(f"reading {folder}"):
        found = _member_folder_at(folder) or (_member_folder_at(folder.parent) if folder.name in MEMBER_PARTS else None)
        if found is not None:
            return found
        others = sorted(str(path) for path in folder.iterdir() if _has_data(path))
    hint = "name the folder that has member/snap and member/wal, an entry of quarantine/, or a file"
    if others:
        hint = f"name one of the {len(others)} in it, such as {' or '.join(others[-MAX_NAMED:])}"
    raise Refused(f"{folder} is not a data directory of etcd, or is an empty one: {hint}", UnknownReason.MALFORMED)


def _member_folder_at(folder: Path) -> Path | None:
    places = (folder / "member", folder / "data" / "member", folder)
    return next((path for path in places if _exists(path / "wal") or _exists(path / "snap" / "db")), None)


def _has_data(path: Path) -> bool:
    with suppress(OSError):
        return bool(BACKUP_NAME.search(path.name)) if path.is_file() else _member_folder_at(path) is not None
    return False


def size_of_database(member: Path) -> int:
    """Return the size of the largest database in a member's folder: its own, or one from its leader."""
    with refusing(f"reading {member}"):
        return max((path.stat().st_size for path in member.glob("snap/*db")), default=0)


@contextmanager
def not_in_use(database: Path) -> Iterator[None]:
    """Raise Refused if an etcd has the database open. One that starts waits for the end of the block."""
    with ExitStack() as locked:
        with refusing(f"reading {database}"), suppress(FileNotFoundError):
            try:
                fcntl.flock(locked.enter_context(database.open("rb")), fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                hint = "name its client URL instead, or stop it first"
                raise Refused(
                    f"etcd runs on {database}, so its files change while they are read: {hint}", UnknownReason.OURS
                ) from None
        yield


# ---- a file ---------------------------------------------------------------------------------------------------------


def copy_file(what: str, pieces: Iterable[bytes], folder: Path, etcd: ReplayEtcd) -> Copy:
    """Write a snapshot or a bare database to the folder, and check it. Raise Refused if etcd cannot use it."""
    path = folder / "copy.db"
    with _reading(what, "name a data directory, a `db` file, or a file from `etcdctl snapshot save`"):
        rest = iter(pieces)
        refuse_other_format(what, first := next(rest, b""))
        _write(chain([first], rest), path)
        contents = _checked(path)
        has_digest = _has_digest(path)
        members = () if has_digest else bolt.members(path)
        if not has_digest:
            _require_version(what, contents, etcd)
            with _applying(what):
                require_room(folder, path.stat().st_size)
                ScratchDatabase.open(etcd, path).with_entries(()).discard()

    kind = ImportKind.SNAPSHOT_FILE if has_digest else ImportKind.DATABASE
    return Copy(path, kind, contents, LogEnd(contents.term, contents.consistent_index), members=members)


def _pieces_of(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(partial(file.read, PIECE_BYTES), b"")


def _write(pieces: Iterable[bytes], path: Path) -> None:
    with path.open("xb") as file:
        file.writelines(pieces)


def _checked(path: Path) -> bolt.Contents:
    """Return the contents of a database of etcd whose pages are all in place. Raise Damage."""
    with path.open("rb", buffering=0) as file:
        if not file.read(1):
            raise Damage("it is empty")
        contents = bolt.read(path)
        if not {b"key", b"meta"} <= Tree(file.fileno()).buckets().keys():
            raise Damage("it is a database of another program than etcd 3")
    if (damage := bolt.damage_in_pages(path, math.inf)) is not None:
        raise damage
    return contents


def _has_digest(path: Path) -> bool:
    """Return whether the file ends in etcd's digest. Raise Damage if that is wrong, or the size fits no database."""
    if path.stat().st_size % SECTOR == 0:
        return False
    digest = SnapshotDigest()
    for piece in _pieces_of(path):
        digest.update(piece)
    if not digest.agrees:
        raise Damage("it does not match the digest at its end, so it was changed or cut short")
    return True


# ---- a data directory -----------------------------------------------------------------------------------------------


def copy_member(member: Path, folder: Path, etcd: ReplayEtcd) -> Copy:
    """Copy the database of a stopped member, and apply the rest of its raft log. Raise Refused if that fails."""
    own = member / "snap" / "db"
    without_log = f". `--from {shlex.quote(str(own))}` does without the log"
    with (
        not_in_use(own),
        _reading(str(member), "use another member's data", without_log),
        _as_data_directory(member, folder) as view,
    ):
        found = rescuable.read(view)
        log, contents = found.log, found.database.contents
        if not found.end.index:
            raise Refused(f"{member} was never sent any data: use another member's", UnknownReason.MALFORMED)
        _require_version(str(member), contents, etcd)
        has_v2 = not is_newer_minor(contents.cluster_version or "", LAST_WITH_V2_STORE) and has_any_v2_data(view, log)
        members: tuple[Member, ...] = ()
        if found.database.index:
            _checked(found.database.path)
            members = bolt.members(found.database.path)
        with _applying(str(member)):
            made = rescued_database(found, folder, etcd)

    kind = ImportKind.DATA_DIRECTORY
    identity = _identity_beside(member, log)
    copy = Copy(made.path, kind, contents, found.end, log.cluster_id, identity, members, has_v2)
    return replace(copy, may_be_truncated=found.may_be_truncated, doubt=made.doubt)


@contextmanager
def _as_data_directory(member: Path, folder: Path) -> Iterator[Path]:
    """Provide a folder with a link `member`, because the original may have been renamed.

    It is in the working folder, unless that is on the data volume, where root follows no link.
    """
    (folder / "itself").symlink_to(".")
    place = folder if (folder / "itself").exists() else "/tmp"  # noqa: S108 - for a private folder
    with tempfile.TemporaryDirectory(prefix="etcd-asg-agent-", dir=place) as name:
        (Path(name) / "member").symlink_to(member)
        yield Path(name)


def _identity_beside(member: Path, log: wal.Log) -> Identity | None:
    """Return the agent's identity file of this data, if there is a readable one."""
    with suppress(OSError, Unavailable):
        found = identity_file.read(member.parent.parent / "identity.json")
        return found if found is not None and found.cluster_id == log.cluster_id else None
    return None


# ---- errors ---------------------------------------------------------------------------------------------------------


def _require_version(what: str, contents: bolt.Contents, etcd: ReplayEtcd) -> None:
    needed = contents.cluster_version or ""
    installed = EtcdBinary(etcd.binary).version()
    if is_newer_minor(needed, installed):
        hint = "install that version on the instances, and run this there"
        raise Refused(f"{what} needs etcd {needed} or later, and {installed} is here: {hint}", UnknownReason.OURS)


@contextmanager
def refusing(doing: str) -> Iterator[None]:
    """Raise an OSError as Refused. The owner of etcd's files is right, so the hint is not to change it."""
    with durable_files.refusing(doing):
        try:
            yield
        except PermissionError as error:
            why = f"{doing}: {error.strerror}: run this as root, or as the owner of the files"
            raise Refused(why, UnknownReason.OURS) from error


@contextmanager
def _reading(what: str, hint: str, if_in_the_log: str = "") -> Iterator[None]:
    try:
        with refusing(f"copying {what}"):
            yield
    except Damage as damage:
        hint += if_in_the_log if isinstance(damage, LogDamage) else ""
        raise Refused(f"{what} cannot be used ({damage}): {hint}", UnknownReason.MALFORMED) from damage


@contextmanager
def _applying(what: str) -> Iterator[None]:
    try:
        yield
    except Refused as refused:
        raise Refused(f"running a temporary etcd with the data of {what}: {refused}", refused.unknown.why) from refused
