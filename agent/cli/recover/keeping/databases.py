"""The work on database files with which `recover` keeps locks while all other data goes back.

Two databases take part. The *source* has the older data to restore. The *present* is the last state of the cluster to
replace. `compare` reads the locks of both. `store_merged` uploads a *merged* database: the source, but with the kept
keys as they are in the present. `KeptKeys` says which keys those are: the locks, or all below a `--keep` prefix.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from agent.cli.past.point_replay import replayer_with_progress
from agent.cli.recover.opened import import_manifest, store_import
from agent.cli.recover.plan.locks import Comparison, KeptKeys, is_faithful, layout_of, shows_layout
from agent.cli.shared.progress import progress
from agent.etcd.files import bolt, kept_keys, keyless_leases, space_alarms
from agent.etcd.files.empty_database import empty_database
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import require_room
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import BackupInspection, Manifest, SnapshotName
from agent.model.etcd.accounts import Accounts
from agent.model.etcd.key_state import KeyStates
from agent.model.faults import Refused, Unusable
from agent.model.ids import ClientUrl, GenerationNumber
from agent.model.known import UnknownReason
from agent.tasks.free_name import under_a_free_name
from agent.tasks.replay import ArchiveTasks

WHAT = "a database whose locks are compared"  # the subject of error messages


@dataclass(frozen=True, slots=True)
class SourceCopy:
    """A stored copy of the source, which the record names in its place."""

    manifest: Manifest
    held: Collection[bytes] = ()
    """The kept keys that exist in it, without Kubernetes' events. If a client deletes one, the merge is outdated."""
    accounts: Accounts | None = None  # the kept ones, if any. If they change, the merge is outdated too


@dataclass(frozen=True, slots=True)
class Databases:
    """The work on database files. Methods raise CallError, and delete their files."""

    tasks: ArchiveTasks  # gives the bucket's snapshots, the replayer, the settings and the scratch folder
    snapshot: Callable[[ClientUrl], Iterable[bytes]]  # streams a member's database

    # ---- providing a database, as a temporary file -------------------------------------------------------------------

    @contextmanager
    def of_snapshot(self, manifest: Manifest) -> Iterator[Path]:
        with self._file(manifest.size_bytes) as path:
            with progress("reading a snapshot", manifest.size_bytes) as on_bytes:
                self.tasks.store.fetch(manifest, path, on_bytes)
            yield path

    def of_name(self, name: SnapshotName) -> AbstractContextManager[Path]:
        manifest = self.tasks.manifest(name)
        if manifest is None:
            raise Refused(f"snapshot {name} has no valid manifest", UnknownReason.FAILED)
        return self.of_snapshot(manifest)

    @contextmanager
    def of_member(self, url: ClientUrl, size_bytes: int) -> Iterator[Path]:
        with self._file(size_bytes) as path:
            reading = progress("reading the live cluster", size_bytes)
            with reading as on_bytes, translate_copy_errors(WHAT), path.open("wb") as file:
                for blob in self.snapshot(url):
                    file.write(blob)
                    on_bytes(file.tell())
            yield path

    @contextmanager
    def of_nothing(self) -> Iterator[Path]:
        with self._file(0) as path:
            with translate_copy_errors(WHAT):
                path.write_bytes(empty_database())
            yield path

    @contextmanager
    def of_bucket(
        self,
        generation: GenerationNumber,
        last: ChunkHeader | None,
        damaged: Collection[SnapshotName] = (),
        *,
        on_early_end: Callable[[str, datetime], None] | None = None,
    ) -> Iterator[Path]:
        """Provide the generation's newest snapshot, with the log archive up to the chunk `last`, if there is one.

        Raise Refused rather than provide a replay that has ended early: its locks could be outdated. A caller that
        accepts one passes `on_early_end`, which gets the cause, and the time of the state that was reached.
        The snapshots in `damaged` are left out.
        """
        with ExitStack() as files:
            replayer = files.enter_context(replayer_with_progress(self.tasks))
            replayer = replace(replayer, listed=[listed for listed in replayer.listed if listed.name not in damaged])
            # `to_end` returns None if the log archive adds nothing to the newest snapshot.
            replay = None if last is None else replayer.to_end(last)
            if replay is not None and replay.stopped:  # as at a gap
                why = f"the log archive cannot be replayed to its end: {replay.stopped}"
                if on_early_end is None:
                    raise Refused(why, UnknownReason.FAILED)
                on_early_end(why, replay.facts.at)
            if replay is not None:
                yield replay.database.path
                return

            # Nothing was replayed. The newest snapshot is the present state only if the archive has nothing later.
            names = [snapshot.name for snapshot in newest_first(replayer.listed, generation)]
            newest = self.tasks.manifest(names[0]) if names else None
            if newest is None or (last is not None and newest.end.index < last.end.index):
                raise Refused(f"no snapshot has the last state of generation {generation}", UnknownReason.FAILED)
            try:
                present = files.enter_context(self.of_snapshot(newest))
            except Unusable:
                # A replay on an older snapshot gives the same state, if the log archive reaches that far.
                if last is None or last.end.index < newest.end.index:
                    raise
                present = files.enter_context(
                    self.of_bucket(generation, last, (*damaged, newest.name), on_early_end=on_early_end)
                )
            yield present

    # ---- comparing and merging ---------------------------------------------------------------------------------------

    def revision(self, database: Path) -> int:
        with translate_copy_errors(WHAT):
            return bolt.read(database).revision

    def accounts(self, database: Path) -> Accounts:
        with translate_copy_errors(WHAT):
            return bolt.accounts(database)

    def inspection(self, database: Path) -> BackupInspection:
        with translate_copy_errors(WHAT):
            return bolt.backup_inspection(database)

    def require_room_to_merge(self, source: Path) -> None:
        with translate_copy_errors(WHAT), working_folder(self.tasks.scratch, "locks") as folder:
            require_room(folder, bolt.size_bytes(source))

    def compare(self, source: Path, present: Path, keep: KeptKeys) -> Comparison:
        return _compare(source, present, keep)[0]

    def has_all(self, database: Path, keys: Collection[bytes]) -> bool:
        """Return whether the database has each of these keys. The others are not read."""
        with translate_copy_errors(WHAT):
            states = kept_keys.states(database, keys.__contains__)
        return all(key in states for key in keys)

    def check_merge(self, source: Path, present: Path, compared: Comparison, keep: KeptKeys) -> None:
        """Raise what `store_merged` would raise for a lack of disk space or for the quota, but store nothing.

        The slow trial merge is made only if the two databases together are large enough to reach the quota.
        """
        # `_file` checks the disk space, even if no trial follows.
        with translate_copy_errors(WHAT), self._file(_most_bytes(source, present, keep)) as trial:
            if bolt.used_bytes(source) + bolt.used_bytes(present) >= self.tasks.policy.quota_bytes:
                self._write(source, present, trial, compared, keep, accounts=False)

    def _write(
        self, source: Path, present: Path, into: Path, compared: Comparison, keep: KeptKeys, *, accounts: bool
    ) -> int:
        """Write the merged database to `into`, and return its revision, which is above those of both inputs."""
        kept = compared.kept(keep)
        revision = kept_keys.write_copy(
            source, present, into, kept, compared.then, compared.now, all_leases=keep.locks, accounts=accounts
        )
        # Refuse only if the kept keys have taken the database over the quota. `plan.source_checks` judges a source
        # that is over it by itself. The source's free pages do not count, because they are not copied.
        if bolt.size_bytes(into) >= self.tasks.policy.quota_bytes > bolt.used_bytes(source):
            why = "with the kept keys the database reaches etcd.quota_backend_bytes: raise that, or keep less"
            raise Refused(why, UnknownReason.OURS)
        return revision

    def store_merged(
        self,
        source: Path,
        present: Path,
        keep: KeptKeys,
        like: Manifest,
        *,
        accounts: bool = False,
        has_every_lock: bool,
    ) -> SourceCopy:
        """Store the source with the kept keys of the present, and with its `accounts` if asked, as an import.

        `like` is the source's manifest, from which the new one takes most fields. Without `has_every_lock`, a
        client may have a lock that the result lacks, so the leases without keys are dropped.
        """
        compared, is_compared = _compare(source, present, keep)
        with translate_copy_errors(WHAT), self._file(_most_bytes(source, present, keep)) as merged:
            revision = self._write(source, present, merged, compared, keep, accounts=accounts)
            if not has_every_lock:
                keyless_leases.drop(merged)
            bolt.check_pages(merged)  # the record will name these bytes, and not the source's

            # Read the new file back: it must have the kept keys of the present, and the source's other compared keys.
            if not is_faithful(kept_keys.states(merged, is_compared), compared, compared.kept(keep)):
                raise Refused("the new database lacks keys that it should have: report this", UnknownReason.OURS)
            if bolt.accounts(merged) != bolt.accounts(present if accounts else source):
                raise Refused("the new database has the wrong users or roles: report this", UnknownReason.OURS)

            # The source may be a replay, but the merged database is not: no generation ever had this state.
            like = replace(like, size_bytes=bolt.size_bytes(merged), replayed=None)
            stored = self._import(merged, revision, like)
            return SourceCopy(stored, compared.held(keep), bolt.accounts(merged) if accounts else None)

    def store_without_keyless_leases(self, source: Manifest) -> Manifest | None:
        """Store a snapshot without its leases that have no keys, as an imported one. Return None if it has none."""
        with self.of_snapshot(source) as copy, translate_copy_errors(WHAT):
            if not keyless_leases.drop(copy):
                return None
            bolt.check_pages(copy)  # the record will name these bytes
            return self._import(copy, source.name.revision, source)

    def _import(self, database: Path, revision: int, like: Manifest) -> Manifest:
        """Store a database as an imported snapshot, whose manifest takes most fields from `like`."""
        tasks = self.tasks

        def store() -> Manifest:
            manifest = import_manifest(tasks.policy, tasks.instance, tasks.clock.wall(), revision, like)
            # `as_import` drops the alarms of a full database, and yields the file in the format of a snapshot.
            return store_import(tasks.store, manifest, space_alarms.as_import(database))

        return under_a_free_name(tasks.clock, store)

    @contextmanager
    def _file(self, size_bytes: int) -> Iterator[Path]:
        """Provide the path for a temporary database of this size. Raise Refused if the disk has no room for it."""
        with working_folder(self.tasks.scratch, "locks") as folder:
            require_room(folder, size_bytes)
            yield folder / "snapshot.db"


def _most_bytes(source: Path, present: Path, keep: KeptKeys) -> int:
    """Return the disk space for a merged database.

    Locks are small, and fit into the margin that `require_room` adds. But `--keep PREFIX` may select every present key.
    """
    return bolt.size_bytes(source) + (bolt.size_bytes(present) if keep.prefixes else 0)


def _compare(source: Path, present: Path, keep: KeptKeys) -> tuple[Comparison, Callable[[bytes], bool]]:
    """Return the comparison, and the test that has selected its keys, with which a merged database is read back.

    Only the keys that may be locks or may be kept are compared. Finding them takes a pass of its own.
    """
    with translate_copy_errors(WHAT), ExitStack() as progress_bar:
        sizes = {path: bolt.size_bytes(path) for path in (source, present)}
        scanned_sizes = list[int]()
        # The progress bar covers two passes over both databases.
        on_bytes = progress_bar.enter_context(progress("comparing the locks", 2 * sum(sizes.values())))

        def scan(database: Path, selects: Callable[[bytes], bool]) -> KeyStates:
            """Advance the progress bar, and return the keys that have a lease or that `selects` accepts."""
            on_bytes(sum(scanned_sizes))
            scanned_sizes.append(sizes[database])
            return kept_keys.states(database, selects)

        # The first pass finds every key that has a lease in either database. It also finds the *layout*: the prefixes
        # of Patroni and Kubernetes, which have locks without a lease.
        first_pass = [scan(path, shows_layout) for path in (source, present)]
        layout = layout_of(*first_pass)
        leased = {key for states in first_pass for key, state in states.items() if state.lease}
        is_compared = partial(_is_wanted, leased, (*layout.whole, *keep.prefixes))
        del first_pass  # frees its memory

        # The second pass reads in both databases: the keys that have a lease in either, all keys below the prefixes of
        # locks (`Layout.whole`), and those of `--keep`.
        return Comparison(scan(source, is_compared), scan(present, is_compared), layout), is_compared


def _is_wanted(keys: set[bytes], prefixes: tuple[bytes, ...], key: bytes) -> bool:
    return key in keys or key.startswith(prefixes)
