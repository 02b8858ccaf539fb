"""A fake of the databases in which `recover` compares and merges the keys of locks."""

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from agent.cli.recover.keeping.databases import SourceCopy
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.locks import Comparison, KeptKeys
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.request import Operator
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import BackupInspection, Manifest, SnapshotName
from agent.model.etcd.accounts import Accounts
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from tests.kit.examples.cluster import a_snapshot, manifest, snapshot_name
from tests.kit.examples.locks import SWITCHOVER
from tests.kit.recover.desk import OLDER, Desk
from tests.kit.recover.write_stop import World, recover_living

MERGED = replace(manifest(snapshot_name(901, generation=0)), sha256="ab" * 32)


def flags_for(keep: KeptKeys | None) -> dict[str, Any]:
    """Return the fields of a request that names these keys."""
    keep = keep or KeptKeys()
    return {"locks": KeepChoice.KEEP if keep.locks else KeepChoice.DEFAULT, "prefixes": keep.prefixes}


@dataclass
class FakeLockDatabases:
    """`LockDatabases`. A file's name is the index of its last entry."""

    world: World = field(default_factory=World)
    found: Comparison = SWITCHOVER
    present_revision: int = 900
    fails: str = ""
    fails_as: UnknownReason = UnknownReason.OURS
    while_merging: Callable[[World], object] = lambda _: None
    merged: list[tuple[KeptKeys, int]] = field(default_factory=list)
    releases: int = 0  # during so many merges, a kept key is deleted
    read: list[str] = field(default_factory=list)
    has_keyless_leases: bool = False  # in a stored snapshot
    drops_leases: bool = False  # the last merge or copy did
    took_accounts: bool = False  # the last merge did
    accounts_now: Accounts = field(default_factory=Accounts)

    def of_snapshot(self, manifest: Manifest) -> AbstractContextManager[Path]:
        return nullcontext(Path(str(manifest.end.index)))

    def of_name(self, name: SnapshotName) -> AbstractContextManager[Path]:
        return self._unless("seed", Path(str(name.revision)))

    def of_member(self, url: str, size_bytes: int) -> AbstractContextManager[Path]:
        return self._unless("member", Path(f"member/{self.world.applied}"))

    def of_bucket(
        self, generation: GenerationNumber, last: ChunkHeader | None, *, on_early_end: Callable | None = None
    ) -> AbstractContextManager[Path]:
        if "gap" in self.fails:
            if on_early_end is None:
                raise Refused("a gap")
            on_early_end("a gap", snapshot_name(minutes_ago=20).taken_at)
        return self._unless("bucket", Path(str(last.end.index if last else 0)))

    def _unless(self, what: str, path: Path) -> AbstractContextManager[Path]:
        self.read.append(what)
        if what in self.fails:
            raise Refused(f"no {what}", self.fails_as)
        return nullcontext(path)

    def revision(self, database: Path) -> int:
        return 900 if database.parent.name == "member" else self.present_revision

    def of_nothing(self) -> AbstractContextManager[Path]:
        return nullcontext(Path("empty"))

    def accounts(self, database: Path) -> Accounts:
        return self.accounts_now

    def inspection(self, database: Path) -> BackupInspection:
        return BackupInspection()

    def require_room_to_merge(self, source: Path) -> None:
        self._unless("room", source)

    def compare(self, source: Path, present: Path, keep: KeptKeys) -> Comparison:
        return self.found

    def has_all(self, database: Path, keys: Collection[bytes]) -> bool:
        assert int(database.name) > self.merged[-1][1]
        return len(self.merged) > self.releases

    def check_merge(self, source: Path, present: Path, compared: Comparison, keep: KeptKeys) -> None:
        self._unless("room", source)

    def store_merged(
        self, source: Path, present: Path, keep: KeptKeys, like: Manifest, *, accounts: bool, has_every_lock: bool
    ) -> SourceCopy:
        self.drops_leases = not has_every_lock
        assert like.kept_from == 1
        self.world.steps.append("merge")
        self.took_accounts = accounts
        merged_accounts = self.accounts_now if accounts else None
        self.while_merging(self.world)
        self.merged.append((keep, int(present.name)))
        self.world.aws.put(MERGED)
        return SourceCopy(MERGED, self.found.held(keep), merged_accounts)

    def store_without_keyless_leases(self, source: Manifest) -> Manifest | None:
        if not self.has_keyless_leases:
            return None
        with self._unless("copy", Path("copy")):
            self.drops_leases = True
            self.world.aws.put(MERGED)
            return MERGED

    def checks_logins(self, url: str) -> bool:
        return self.accounts_now.enabled

    def at(self, *looks: RecoveryReport, keep: KeptKeys | None = None, **more: Any) -> int:
        more["checks_logins"] = self.checks_logins
        return recover_living(self.world, *looks, databases=lambda: self, **flags_for(keep) | more)

    def from_snapshot(
        self, report: RecoveryReport, operator: Operator, keep: KeptKeys | None = None, of=OLDER, **more: Any
    ) -> int:
        aws = self.world.aws
        if of.manifest_key not in aws.sim.objects:
            aws.put(manifest(of))
        request = {"source": str(of), "stopper": self.world.stopper, "databases": lambda: self}
        return Desk([replace(report, listed=(*report.listed, a_snapshot(of)))], aws).recover(
            operator, checks_logins=self.checks_logins, **request, **flags_for(keep) | more
        )

    @property
    def record(self) -> GenerationRecord:
        (found,) = self.world.written
        assert isinstance(found, GenerationRecord)
        return found
