"""The data root: etcd's data directory, the identity file, the quarantine and the scratch space.

    DATA_ROOT/data/            etcd's data; `stamp(prepare=True)` creates it before the identity file
    DATA_ROOT/identity.json    the member that the data belongs to
    DATA_ROOT/etcd-version     the etcd version that last ran (`version_note`)
    DATA_ROOT/history.json     the latest changes of the cluster (`history_file`)
    DATA_ROOT/sign-of-life.json   when the member last served (`history_file`)
    DATA_ROOT/handover-BOOT    the request to detach a kept volume (`kept_volume`)
    DATA_ROOT/quarantine/TIME-gN-WHY/{data,identity.json}, and perhaps a note (`expiring_copies`)
    DATA_ROOT/scratch/seed-checked-SHA256-BOOT.db   a source snapshot; it gets this name once it is verified
    DATA_ROOT/scratch/seed-base.db              the unverified base of another agent's replay (`base_file`)
    DATA_ROOT/scratch/restored-NONCE-BOOT/      a restored data directory; it gets this name once it is complete
    DATA_ROOT/scratch/TASK-….work/              a task's working directory (`scratch.working_folder`)

`data/` is in one of three states (`Data`):

    ABSENT    it is missing, or lacks the folders that the agent prepares: it was never prepared, or it was lost
    EMPTY     it is prepared, but has no raft log: etcd has never contacted a peer from it
    PRESENT   it holds a member's data

A restore has three steps. A task stores the source snapshot in `scratch/`. A task restores it to a directory there,
which is named by the nonce in the identity file, and moves the snapshot's file into it. Then `put_in_place` renames
that directory to `data/`.

- A member's data is deleted only by `expiring_copies`. Nothing in `scratch/` has to last.
- Scratch files count only during the boot that made them (BOOT is the kernel's boot ID). A source snapshot therefore
  needs no fsync, and a power cut cannot leave a corrupt file that looks verified.
- Everything is on one filesystem, so every move is a rename. `layout` finds what would stop one.
- Quarantine renames the data first, then the identity file, and syncs each rename so that a power cut keeps the order.
  A crash in between leaves an identity file without data. If its stage is FENCED, the next agent completes the
  quarantine. Otherwise the disk counts as lost, and its member never starts again (`decide.membership.first_start`).
  The other order would leave data without an identity file, which needs an operator.
"""

import os
import re
import shutil
import stat
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from agent.etcd.files import bolt, keyless_leases, space_alarms
from agent.etcd.files.damage import Damage
from agent.etcd.files.data_directory import PREPARED, state_of
from agent.host import base_file, expiring_copies, identity_file, kept_volume, quarantine
from agent.host.scratch import SCRATCH, remove_unless_in_use
from agent.interfaces import Clock
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import BROKEN_SUFFIX, DIFFERS_SUFFIX, Data, Disk, Identity, SourceSize, Stage
from agent.model.host.quarantine import QuarantinedCopy
from agent.model.ids import GenerationNumber, Nonce
from agent.model.known import UnknownReason
from agent.system import durable_files

# The names in scratch/. The groups are the digest or the nonce, and the boot ID.
SOURCE_SNAPSHOT = re.compile(r"seed-checked-([0-9a-f]{64})-([0-9a-f]+)\.db")
DOWNLOADS = "seed-*"  # a glob for the source snapshots of any boot, their unfinished files, and a replay's base
RESTORED = re.compile(r"restored-([0-9A-Za-z]+)-([0-9a-f]+)")

# The names in quarantine/ have the form TIME-gN-WHY, with `.1`, `.2` and so on after a repeated name. The first pattern
# captures the time, if WHY says that etcd kept exiting. The second captures the generation, unless that is 0.
QUARANTINED_AS_BROKEN = re.compile(rf"(\d{{8}}T\d{{6}}Z)-.*-{BROKEN_SUFFIX}(\.\d+)?")
QUARANTINED_GENERATION = re.compile(r"\d{8}T\d{6}Z-g(?!0+-)(\d{6,12})-.*")
QUARANTINED_AS_DIFFERING = re.compile(rf"\d{{8}}T\d{{6}}Z-[a-z0-9-]+-{DIFFERS_SUFFIX}(\.\d+)?")

SLUG = re.compile(r"[^a-z0-9.]+")
"""The characters of a reason that become a dash in a folder's name."""
ATTEMPTS = 100
"""The most quarantine folders with the same time, generation and reason."""


class DataRoot:
    """The directory that only the agent and its etcd write to."""

    def __init__(
        self, root: Path, clock: Clock, boot_id: str, on_root: bool | None = False, id_file: Path | None = None
    ) -> None:
        self.root = root
        self._on_root = on_root  # whether it lies on the instance's root volume; None: unknown
        self._id_file = id_file  # names the kept volume; None: volumes are not kept
        self._clock = clock
        self._boot = boot_id.replace("-", "")
        self.data = root / "data"
        self._identity = root / "identity.json"
        self._quarantine = root / quarantine.NAME
        self.scratch = root / SCRATCH
        self.base = self.scratch / "seed-base.db"
        self._sizes: dict[str, SourceSize] = {}  # by digest: every round asks, and the answer takes a walk of the tree

    # ---- source snapshots and restored directories -------------------------------------------------------------------

    def source_snapshot(self, sha256: str) -> Path:
        """Return the path of the verified source snapshot with this digest. Create it only by a rename."""
        return self.scratch / f"seed-checked-{sha256}-{self._boot}.db"

    def keep_as_source(self, database: Path, sha256: str) -> None:
        """Keep a database that was just uploaded under this digest as the source snapshot, to save its download.

        The caller must have checked its pages. Errors are ignored, because the snapshot can still be downloaded.
        """
        with suppress(OSError, Damage):
            os.truncate(database, bolt.size_bytes(database))  # the upload, and so the digest, ends at the last page
            database.rename(self.source_snapshot(sha256))

    def take_source(self, sha256: str, to: Path) -> bool:
        """Move this source snapshot to the path `to`, for a replay, and return whether that succeeded.

        If so, all other downloads are deleted, which makes room for the replay.
        """
        try:
            self.source_snapshot(sha256).rename(to)
        except OSError:
            return False
        self.drop_source_snapshots()
        return True

    def reuse_for_download(self, to: Path) -> int:
        """Move the largest download to the path `to`, where the next one patches it. Delete the others, to make room.

        That file is a replay's base, another source snapshot, or what an interrupted download has left. A source
        snapshot thus loses its verified name before its first byte changes. Only a fetch or a replay may call this: no
        task that reads a source snapshot runs beside them. Return the size of the moved file, or 0.
        """
        reused_bytes = 0
        with suppress(OSError):
            largest = max(self.scratch.glob(DOWNLOADS), key=_reusable_bytes, default=None)
            if largest is not None and _reusable_bytes(largest):
                largest.rename(to)
                base_file.await_last_write(to)
                reused_bytes = _reusable_bytes(to)
        self.drop_source_snapshots(but=to if reused_bytes else None)
        return reused_bytes

    def drop_source_snapshots(self, but: Path | None = None) -> None:
        """Delete the source snapshots, and all other downloads. Each is as large as the database. Raise nothing."""
        for path in self.scratch.glob(DOWNLOADS):
            if path != but:
                remove_unless_in_use(path)

    def restored(self, nonce: Nonce) -> Path:
        """Return the path of the data directory restored for this nonce. Create it only by a rename."""
        return self.scratch / f"restored-{nonce}-{self._boot}"

    # ---- the state of the disk ---------------------------------------------------------------------------------------

    def read(self) -> Disk:
        """Read the disk's state. Raise Refused on an OS error, and Unavailable(MALFORMED) for an invalid identity."""
        with durable_files.refusing(f"reading {self.root}"):
            identity = identity_file.read(self._identity)
            data = self._state_of_data(identity.nonce if identity else None)
            scratch_files = _names(self.scratch)
            quarantine_names = _names(self._quarantine)

        source_snapshots = frozenset(self._of_this_boot(SOURCE_SNAPSHOT, scratch_files))
        restored = frozenset(map(Nonce, self._of_this_boot(RESTORED, scratch_files)))
        versions = {
            snapshot: bolt.format_version(self.source_snapshot(snapshot)) for snapshot in sorted(source_snapshots)
        }
        return Disk(
            identity=identity,
            data=data,
            seeds=source_snapshots,
            restored=restored,
            broken_at=tuple(_broken_at(quarantine_names)),
            on_root=self._on_root,
            volume=None if self._id_file is None else kept_volume.attached(self._id_file),
            noted_copies=expiring_copies.count_notes(self.root, quarantine_names),
            # For each source snapshot, the cluster version in it. One whose version is unreadable is left out.
            source_versions=tuple((digest, version) for digest, version in versions.items() if version),
            source_sizes=tuple(filter(None, map(self._size_of, sorted(source_snapshots)))),
            sources_with_leases=frozenset(filter(self._has_leases, source_snapshots)),
            # The newest generation that has data in the quarantine. It is reported only for a kept volume.
            quarantined=None if self._id_file is None else _newest_generation(quarantine_names),
            differing_copies=tuple(filter(QUARANTINED_AS_DIFFERING.fullmatch, quarantine_names)),
        )

    def _size_of(self, sha256: str) -> SourceSize | None:
        """Return the size of this source snapshot, or None if it cannot be read."""
        if sha256 not in self._sizes:
            path = self.source_snapshot(sha256)
            with suppress(OSError, Damage):
                was_full = bool(space_alarms.members_in(path) - {STOP_ALARM.member})
                self._sizes[sha256] = SourceSize(sha256, bolt.used_bytes(path), was_full)
        return self._sizes.get(sha256)

    def _has_leases(self, sha256: str) -> bool:
        """Return whether this source snapshot has a lease. One that cannot be read is left to its restore."""
        with suppress(OSError, Damage):
            return keyless_leases.may_drop(self.source_snapshot(sha256))
        return False

    def _state_of_data(self, nonce: Nonce | None) -> Data:
        """Return the state of `data/`. `nonce` is that of the identity file, if there is one."""
        state = state_of(self.data)

        # `put_in_place` clears `data/` before its rename. After a crash in between, `data/` lacks the prepared folders,
        # and so looks like a lost disk (ABSENT). But the restored directory is then still in scratch/, which shows that
        # etcd has not run on it. So the state is EMPTY, and `put_in_place` can be repeated.
        is_restore_waiting = nonce is not None and self.restored(nonce).is_dir() and self.data.is_dir()
        return Data.EMPTY if state is Data.ABSENT and is_restore_waiting else state

    def request_handover(self) -> None:
        """Create the file that asks the privileged unit to detach the kept volume, for the next instance."""
        kept_volume.request_handover(self.root, self._boot)

    def _of_this_boot(self, kind: re.Pattern[str], names: list[str]) -> list[str]:
        """Return the digest or the nonce in each name that is of this kind, and was made during this boot."""
        matches = [match for match in map(kind.fullmatch, names) if match]
        return [match[1] for match in matches if match[2] == self._boot]

    # ---- changes -----------------------------------------------------------------------------------------------------

    def stamp(self, identity: Identity, prepare: bool) -> None:
        """Write the identity file durably. With `prepare`, first create the data directory durably."""
        # The data directory comes first, because an identity file without one would look like a lost disk.
        if prepare:
            self._prepare()
        durable_files.write(self._identity, identity_file.to_json(identity))

        # A member that joins or has answered needs no source snapshot, and the leader's data needs the room. One may
        # remain from a recovery that chose other instances as its initial members, or that a returning quorum ended.
        if identity.stage in (Stage.JOINING, Stage.MEMBER):
            self.drop_source_snapshots()

    def _prepare(self) -> None:
        """Create and sync the folders of an empty data directory. Refused if it holds a member's data."""
        with durable_files.refusing(f"creating {self.data}"):
            if state_of(self.data) is Data.PRESENT:
                raise Refused(f"{self.data} holds a member's data and cannot be reused", UnknownReason.OURS)
            self.root.mkdir(parents=True, exist_ok=True)
            for folder in (self.data / name for name in PREPARED):
                folder.mkdir(mode=0o700, exist_ok=True)
                folder.chmod(0o700)  # etcd warns about any other mode
                self._chown_to_etcd(folder)
                durable_files.sync(folder.parent)

    def _chown_to_etcd(self, path: Path) -> None:
        """If the agent runs as root, give the path to etcd's user, which is the owner of the data root."""
        owner = self.root.stat()
        if os.geteuid() == 0 and (owner.st_uid, owner.st_gid) != (0, 0):
            os.chown(path, owner.st_uid, owner.st_gid)

    def put_in_place(self, nonce: Nonce) -> None:
        """Atomically rename the directory that was restored for this nonce to `data/`, after syncing it.

        Raise Refused unless `data/` is EMPTY. What an EMPTY directory still has, such as the prepared folders, is
        deleted first. Raise Unavailable if the rename was made, but could not be synced.
        """
        restored = self.restored(nonce)
        doing = f"putting {restored} in place of {self.data}"
        if RESTORED.fullmatch(restored.name) is None:
            raise Refused(f"{doing}: {nonce!r} is not a valid nonce", UnknownReason.OURS)

        with durable_files.refusing(doing):
            if not restored.is_dir():
                raise Refused(f"{doing}: nothing was restored for it", UnknownReason.OURS)
            if (state := self._state_of_data(nonce)) is not Data.EMPTY:
                raise Refused(f"{doing}: {self.data} is {state}, and must be prepared and empty", UnknownReason.OURS)

            self._chown_and_sync(restored)
            _clear(self.data)
            # A directory cannot be renamed onto a link, as an image may have made one to another disk.
            if self.data.is_symlink():
                self.data.unlink()
            restored.rename(self.data)

        self.clear_scratch()  # whatever an interrupted restore has left is as large as the database
        durable_files.sync_after(self.root, doing)
        durable_files.sync_after(self.scratch, doing)

    def _chown_and_sync(self, restored: Path) -> None:
        """Set the mode and owner of a restored directory and sync it, before it is renamed."""
        restored.chmod(0o700)
        for path in (restored, *sorted(restored.rglob("*"))):
            self._chown_to_etcd(path)
            durable_files.sync_any(path)
        durable_files.sync(self.scratch)

    def clear_scratch(self) -> None:
        """Delete scratch files that are no longer needed.

        Never call it while another task fetches or restores a source snapshot. The unfinished files of those tasks have
        no lock, and would be deleted.

        Abandoned working directories are always deleted. Source snapshots and restored directories are deleted once
        `data/` holds a member's data, or after a reboot. Anything that is in use or cannot be deleted now is left.
        """
        has_data = state_of(self.data) is Data.PRESENT
        for name in _names(self.scratch):
            is_for_a_restore = self._of_this_boot(SOURCE_SNAPSHOT, [name]) or self._of_this_boot(RESTORED, [name])
            if has_data or not is_for_a_restore:
                remove_unless_in_use(self.scratch / name)

    def quarantine(self, why: str, note: QuarantinedCopy | None = None) -> None:
        """Move data and identity file to the quarantine. Raise Unavailable if only the data moved: call it again.

        `why` becomes a part of the folder's name. Without a `note`, only an operator can delete the folder.
        """
        doing = f"moving {self.data} to {self._quarantine}"
        folder = self._new_folder(doing, why)

        # Move the data first. After a crash, the other order would leave data without an identity file.
        moved = False
        for source in (self.data, self._identity):
            try:
                moved = _move(source, folder / source.name) or moved
            except OSError as error:
                # Refused promises that nothing has happened, so it is raised only while nothing has moved.
                if moved:
                    raise Unavailable(UnknownReason.FAILED, f"{doing}: {durable_files.explained(error)}") from error
                _remove_if_empty(folder)
                raise durable_files.refused(doing, error) from error

        if note is not None:
            expiring_copies.write_note(folder, note)

    def _new_folder(self, doing: str, why: str) -> Path:
        """Create a new directory in the quarantine. An existing one is never reused."""
        reason = SLUG.sub("-", why.lower()).strip("-")[:60]
        name = f"{self._clock.wall():%Y%m%dT%H%M%SZ}-{self._generation()}-{reason}"
        with durable_files.refusing(doing):
            self._quarantine.mkdir(mode=0o700, exist_ok=True)
            for attempt in range(ATTEMPTS):
                folder = self._quarantine / (name if attempt == 0 else f"{name}.{attempt}")
                try:
                    folder.mkdir(mode=0o700)
                except FileExistsError:
                    continue
                try:
                    durable_files.sync(self._quarantine)
                    durable_files.sync(self.root)
                except OSError:
                    _remove_if_empty(folder)
                    raise
                return folder

        raise Refused(f"{doing}: there are {ATTEMPTS} folders named {name}", UnknownReason.OURS)

    def _generation(self) -> str:
        """Return the generation for a quarantine folder's name: `g000007`, or `unknown`."""
        try:
            identity = self.read().identity
        except Unavailable, Refused:
            identity = None  # unreadable data must still be movable
        return "unknown" if identity is None else f"g{identity.generation:06d}"


def _reusable_bytes(path: Path) -> int:
    """Return the size of a file that may be patched, and else 0. Through a link, that would change another file."""
    status = path.lstat()
    return status.st_size if stat.S_ISREG(status.st_mode) and status.st_nlink == 1 else 0


def _remove_if_empty(folder: Path) -> None:
    """Remove the folder of a failed quarantine. The agent tries again in every round, so such folders would pile up."""
    with suppress(OSError):
        folder.rmdir()  # it fails if anything has been moved there


def _broken_at(quarantined: list[str]) -> Iterator[datetime]:
    """Yield the time of each quarantine folder with data on which etcd kept exiting."""
    for match in filter(None, map(QUARANTINED_AS_BROKEN.fullmatch, quarantined)):
        with suppress(ValueError):  # not a date, so the agent did not create it
            yield datetime.strptime(match[1], "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)


def _newest_generation(quarantined: list[str]) -> GenerationNumber | None:
    """Return the highest generation in the names of these quarantine folders, or None."""
    matches = filter(None, map(QUARANTINED_GENERATION.fullmatch, quarantined))
    return max((GenerationNumber(int(match[1])) for match in matches), default=None)


def _names(folder: Path) -> list[str]:
    """Return the sorted names in a directory, or an empty list if it does not exist."""
    try:
        return sorted(path.name for path in folder.iterdir())
    except FileNotFoundError:
        return []


def _clear(data: Path) -> None:
    """Delete the directory's contents. Only for a data directory that was just found to be EMPTY."""
    for path in data.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def _move(source: Path, target: Path) -> bool:
    """Rename the source if it exists, sync both directories, and return whether it existed."""
    try:
        source.rename(target)
    except FileNotFoundError:
        return False
    durable_files.sync(target.parent)
    durable_files.sync(source.parent)
    return True
