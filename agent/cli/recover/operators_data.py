"""Makes a database in a working folder out of what an operator names: a data directory, or the bytes of a file.

This serves `recover --from PATH` and `--from URL`. The entry points are `copy_member` and `copy_file`.

- The original is only read. A data directory is refused while its etcd runs, and no etcd can open it meanwhile.
- A data directory gets the agents' rescue: the rest of its raft log is applied to a copy of its database. Unlike the
  agents, this also accepts a database that is ahead of its raft log, and notes that in `Copy.may_be_truncated`.
- A database has no checksums of its own, so all its pages are checked. A snapshot file ends in a digest, which shows
  that it is whole. A bare database file has no digest, so a temporary etcd must also start on it.

In the two entry points, `folder` is the working folder, and `etcd` says how to run that temporary etcd. `member` is
always the operator's folder that has `snap/` and `wal/`. `Damage` from etcd's files reaches the caller as Refused.
"""

import errno
import fcntl
import re
import shlex
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from agent.bucket.other_formats import NAME_ANOTHER, of_a_database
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
from agent.model.units import one_of
from agent.system import durable_files

PIECE_BYTES = 1 << 20
MEMBER_PARTS = ("snap", "wal")
MAX_NAMED = 3  # paths that an error suggests
BACKUP_NAME = re.compile(r"snapshot|^on-demand-|^Full-|(^|\.)(db|zip|t?gz|zst)$")
"""How other tools name the files in their folders of backups."""
LAST_WITH_V2_STORE = "3.6"  # the last line of etcd whose data directory is searched for data of the v2 API
ACCEPT_DAMAGE = (
    "use another member's data. If there is none and etcd runs with this, copy it, run"
    " `etcdutl defrag --data-dir COPY`, and name the copy: the damaged keys then stay wrong or missing"
)


@dataclass(frozen=True, slots=True)
class Copy:
    """A database in the working folder, with the facts of its original."""

    path: Path
    kind: ImportKind
    original: bolt.Contents  # what the original database had, before any raft entry was applied to the copy
    end: LogEnd  # the last raft entry that the copy has
    cluster_id: ClusterId | None = None  # None: unknown, because only the raft log or a running member names it
    identity: Identity | None = None  # from the agent's file beside a data directory
    members: tuple[Member, ...] = ()
    """The members of its cluster, which may still run. Empty for a snapshot, which is only a backup."""
    has_v2_data: bool = False  # the original has data of the v2 API, which the copy lacks
    may_be_truncated: bool = False  # the original's raft log lacks its database's last entry, and perhaps later ones


# ---- finding it -----------------------------------------------------------------------------------------------------


def find_path(text: str, data_root: Path | None) -> Path | None:
    """Return the file or folder with this path, or with this name in quarantine/. None if there is neither.

    `data_root` is the agent's folder that has quarantine/, or None if there is none to search.
    """
    typed = Path(text.removeprefix("file://"))
    with suppress(RuntimeError):  # for "~name" if there is no such user; the path then stays as it was typed
        typed = typed.expanduser()

    # An empty text is not looked up: as a path, it would mean the working directory.
    in_quarantine = [data_root / quarantine.NAME / text.removeprefix(f"{quarantine.NAME}/")] if data_root else []
    for path in (typed, *in_quarantine) if text else ():
        with refusing(f"looking for {path}"):
            if _exists(path):
                return path.absolute()
    return None


def _exists(path: Path) -> bool:
    """Return whether the path exists. A lack of permission raises OSError, so that it is not taken for "no"."""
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
        member = _member_folder_at(folder) or (
            _member_folder_at(folder.parent) if folder.name in MEMBER_PARTS else None
        )
        if member is not None:
            return member
        candidates = sorted(str(path) for path in folder.iterdir() if _has_data(path))

    hint = "name the folder that has member/snap and member/wal, an entry of quarantine/, or a file"
    if candidates:
        hint = f"name one of the {len(candidates)} in it, such as {one_of(candidates[-MAX_NAMED:])}"
    raise Refused(f"{folder} is not a data directory of etcd, or is an empty one: {hint}", UnknownReason.MALFORMED)


def _member_folder_at(folder: Path) -> Path | None:
    """Return the member's folder, or None. `folder` may be a data directory, an agent's data root, or a member's."""
    places = (folder / "member", folder / "data" / "member", folder)
    return next((path for path in places if _exists(path / "wal") or _exists(path / "snap" / "db")), None)


def _has_data(path: Path) -> bool:
    """Return whether this looks like a backup file or a data directory, and so is worth suggesting."""
    with suppress(OSError):
        return bool(BACKUP_NAME.search(path.name)) if path.is_file() else _member_folder_at(path) is not None
    return False


def size_of_database(member: Path) -> int:
    """Return the size of the largest database in a member's folder, so that the caller can check for room for a copy.

    Beside its own database, a member may have one that it has received from its leader. A rescue may use either.
    """
    with refusing(f"reading {member}"):
        return max((path.stat().st_size for path in member.glob("snap/*db")), default=0)


@contextmanager
def not_in_use(database: Path) -> Iterator[None]:
    """Raise Refused if an etcd has the database open. An etcd that starts meanwhile waits for the end of the block."""
    # etcd has an exclusive lock on its open database. So a shared lock fails while etcd runs, and keeps etcd out while
    # this block lasts. A missing database is no error: the raft log alone may be enough.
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
    """Write a snapshot or a bare database to the folder, and check it. Raise Refused if etcd cannot use it.

    `pieces` are the file's bytes. `what` is its path or URL, for messages.
    """
    path = folder / "copy.db"
    with _reading(what, NAME_ANOTHER):
        _write(of_a_database(what, pieces), path)

        contents = _checked(path)
        has_digest = _has_digest(path)
        members = () if has_digest else bolt.members(path)
        if not has_digest:
            # No digest shows that this file is whole. So etcd must start on a copy of it, which is then discarded.
            _require_version(what, contents, etcd)
            with _applying(what):
                require_room(folder, path.stat().st_size)
                ScratchDatabase.open(etcd, path, is_checked=True).with_entries(()).discard()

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
        contents = bolt.read(path)
        if not {b"key", b"meta"} <= Tree(file.fileno()).buckets().keys():
            raise Damage("it is a database of another program than etcd 3")
    bolt.check_pages(path)
    return contents


def _has_digest(path: Path) -> bool:
    """Return whether the file ends in etcd's digest. Raise Damage if that is wrong, or the size fits no database."""
    # A database consists of whole pages, so its size is a multiple of a sector. A snapshot has 32 more bytes, which
    # are its digest. etcd also tells the two apart by their size.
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
    database = member / "snap" / "db"
    without_log = f". `--from {shlex.quote(str(database))}` does without the log"
    with (
        not_in_use(database),
        _reading(str(member), "use another member's data", without_log),
        _as_data_directory(member, folder) as view,
    ):
        # This chooses the database to start from. `data.end` is the last raft entry that the rescue will have.
        data = rescuable.read(view)
        log, contents = data.log, data.database.contents
        if not data.end.index:
            raise Refused(f"{member} was never sent any data: use another member's", UnknownReason.MALFORMED)

        _require_version(str(member), contents, etcd)
        # The new cluster gets no data of the v2 API, so the plan warns of any. An unknown version is searched too.
        has_v2 = not is_newer_minor(contents.cluster_version or "", LAST_WITH_V2_STORE) and has_any_v2_data(view, log)

        # Index 0 means that the database is missing or empty, so there is nothing to check. The log is applied in full.
        members: tuple[Member, ...] = ()
        if data.database.index:
            with _reading(str(member), ACCEPT_DAMAGE):
                _checked(data.database.path)
            members = bolt.members(data.database.path)

        with _applying(str(member)):
            rescued = rescued_database(data, folder, etcd, is_checked=True)
        bolt.check_pages(rescued.path)  # etcd has written to it since

    return Copy(
        path=rescued.path,
        kind=ImportKind.DATA_DIRECTORY,
        original=contents,
        end=data.end,
        identity=_identity_beside(member, log),
        cluster_id=log.cluster_id,
        members=members,
        has_v2_data=has_v2,
        may_be_truncated=data.may_be_truncated,
    )


@contextmanager
def _as_data_directory(member: Path, folder: Path) -> Iterator[Path]:
    """Provide a data directory for the readers of etcd's files: a folder with a link named `member` to this member.

    The readers expect that name, but the operator's folder may have another.
    """
    # The link `member` belongs in the working folder. But when this command runs as root, it follows no link below the
    # data root (`agent.system.links`), where the working folder may be. So test with a link to the folder itself, and
    # use /tmp if that cannot be followed. The test link is deleted with the working folder.
    (folder / "itself").symlink_to(".")
    place = folder if (folder / "itself").exists() else "/tmp"  # noqa: S108 - for a private folder
    with tempfile.TemporaryDirectory(prefix="etcd-asg-agent-", dir=place) as name:
        (Path(name) / "member").symlink_to(member)
        yield Path(name)


def _identity_beside(member: Path, log: wal.Log) -> Identity | None:
    """Return the identity file that an agent has left beside this data. It helps to find the data's generation.

    Return None if there is no readable one, or if it names another cluster than the raft log does.
    """
    with suppress(OSError, Unavailable):
        identity = identity_file.read(member.parent.parent / "identity.json")  # ROOT/data/member, ROOT/identity.json
        return identity if identity is not None and identity.cluster_id == log.cluster_id else None
    return None


# ---- errors ---------------------------------------------------------------------------------------------------------


def _require_version(what: str, contents: bolt.Contents, etcd: ReplayEtcd) -> None:
    """Raise Refused if the data is of a newer minor version than the etcd on this machine, which could not read it.

    Data without a version passes. Both callers then run a temporary etcd on it, which is the real test.
    """
    needed = contents.cluster_version or ""
    installed = EtcdBinary(etcd.binary).version()
    if is_newer_minor(needed, installed):
        hint = "install that version on the instances, and run this there"
        raise Refused(f"{what} needs etcd {needed} or later, and {installed} is here: {hint}", UnknownReason.OURS)


@contextmanager
def refusing(doing: str) -> Iterator[None]:
    """Raise an OSError as Refused, as `durable_files.refusing` does, but with other advice for a lack of permission.

    etcd's files must keep their owner. So the advice is to run the command as another user, and not to change them.
    """
    with durable_files.refusing(doing):
        try:
            yield
        except PermissionError as error:
            why = f"{doing}: {error.strerror}: run this as root, or as the owner of the files"
            raise Refused(why, UnknownReason.OURS) from error


@contextmanager
def _reading(what: str, hint: str, if_in_the_log: str = "") -> Iterator[None]:
    """Raise damage as Refused, with the `hint`. `if_in_the_log` is added to it if only the raft log is damaged."""
    try:
        with refusing(f"copying {what}"):
            yield
    except Damage as damage:
        hint += if_in_the_log if isinstance(damage, LogDamage) else ""
        raise Refused(f"{what} cannot be used ({damage}): {hint}", UnknownReason.MALFORMED) from damage


@contextmanager
def _applying(what: str) -> Iterator[None]:
    """Add to a refusal that it came from a temporary etcd."""
    try:
        yield
    except Refused as refused:
        raise Refused(f"running a temporary etcd with the data of {what}: {refused}", refused.unknown.why) from refused
