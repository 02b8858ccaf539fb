"""Each kind of source with each safeguard of `recover`, on the production cluster while it serves.

Every row of `TABLE` plays the same story:

1. The user `app` has its role, "former" holds the lock, and the data is "good". The source has this state.
2. A damaged snapshot of that state becomes the newest one.
3. The role is revoked, the lock goes to "present", and the data becomes "bad".
4. The command is tried with each obstacle that must refuse it, and then restores under write load.
5. The lock goes to "later", the data becomes "worse", and the same command is repeated.

Each column has a function that checks its cell. A row without a cell, or a cell that its column does not know, fails.
"""

import json
import re
from collections.abc import Callable, Iterator
from compression import zstd
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from hashlib import sha256
from pathlib import Path

import pytest

from agent.etcd.files.snapshot_digest import TRAILER_BYTES
from agent.model.bucket.sites import COPY_TAG
from agent.model.bucket.snapshot import Manifest, SnapshotName
from lab.client import Lab
from lab.etcd.ledger import Write
from lab.spec import ACCOUNT
from tests.kit.etcd.files import flip_a_flag
from tests.kit.lab import recovery
from tests.kit.lab.harness import agent_status, the_leader, wait_until
from tests.kit.lab.moves import assert_fenced, production_sites
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.own_machine import OwnMachine
from tests.kit.lab.production import CLUSTER, OBSERVER, QUICKER, Production, production_lab
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.lab.two_sites import TwoSites
from tests.kit.load import under_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.tier("release")]


# ---- the table -------------------------------------------------------------------------------------------------------


class Cell(StrEnum):
    """What a safeguard does for a source."""

    PASSES = "the restore succeeds, and the safeguard has done its job"

    REFUSED = "refused before anything stops"
    CHOICE = "refused before anything stops until a flag chooses, because --as-of follows break-ins; then it passes"

    NO_DATA = "cannot apply: an empty cluster has no file to damage, no version of etcd and no locks"
    ITS_OWN = "cannot apply: another site's backups bring their own locks and accounts; a flag to keep any is refused"
    FENCED = "cannot apply: a fence is final, and the plan says so"
    ONLY_ONCE = "a repeat succeeds and restores nothing, because this site has the other site's data already"


PASSES, REFUSED, CHOICE, NO_DATA, ITS_OWN, FENCED, ONLY_ONCE = Cell


@dataclass(frozen=True)
class Row:
    source: str  # a key of `SOURCES`
    damage: Cell  # Is the file damaged? If it passes, the log archive is replayed on an older snapshot.
    start: Cell  # Can these instances start on it?
    stop: Cell
    locks: Cell
    rights: Cell
    undo: Cell
    repeat: Cell  # If it passes, the stop, the locks, the rights and the undo are checked again, in a later generation.


# fmt: off
AT_ONE_SITE = (
    #    source                         damage   start    stop    locks    rights   undo    repeat
    Row("a_time",                       PASSES,  REFUSED, PASSES, PASSES,  PASSES,  PASSES, PASSES),
    Row("a_snapshot",                   REFUSED, REFUSED, PASSES, PASSES,  PASSES,  PASSES, PASSES),
    Row("a_file",                       REFUSED, REFUSED, PASSES, PASSES,  PASSES,  PASSES, PASSES),
    Row("an_earlier_generations_file",  REFUSED, REFUSED, PASSES, PASSES,  PASSES,  PASSES, PASSES),
    Row("old_versions",                 PASSES,  REFUSED, PASSES, CHOICE,  CHOICE,  PASSES, PASSES),
    Row("old_versions_of_its_own_copy", PASSES,  REFUSED, PASSES, CHOICE,  CHOICE,  PASSES, PASSES),
    Row("no_data",                      NO_DATA, NO_DATA, PASSES, NO_DATA, PASSES,  PASSES, PASSES),
)
FAILOVER = Row("another_sites_backups", PASSES,  REFUSED, PASSES, ITS_OWN, ITS_OWN, FENCED, ONLY_ONCE)
MOVE =     Row("a_planned_move",        PASSES,  REFUSED, PASSES, PASSES,  PASSES,  FENCED, ONLY_ONCE)
# fmt: on


@pytest.mark.parametrize("row", AT_ONE_SITE, ids=lambda row: row.source)
def test_a_source_at_one_site(prod: Production, installed: InstalledEtcd, row: Row) -> None:
    source = SOURCES[row.source](prod, save_a_good_state(prod))
    make_mistakes(prod)

    data = "" if row.damage is NO_DATA else "good"
    check(row, Restore(source, prod, prod, installed, source.by or prod.operator, data))


def test_another_sites_backups(tmp_path: Path, etcd_binary: str) -> None:
    """The cluster that is replaced is a rehearsal's, which serves at the new site."""
    installed = InstalledEtcd(tmp_path, etcd_binary)
    with two_production_sites(tmp_path, installed, old_size=1) as (sites, old, new):
        saved = save_a_good_state(old)
        sites.replicator.catch_up()
        new.type(f"{AGENT} recover {a_file(old, saved).options} --yes", by=new.administrator)
        recovery.wait_formed(new.lab, 1, WITHIN_S)
        new.wait_healthy()
        make_mistakes(new)

        source = Source(f"--from-copy {sites.copy}", skips=saved.damaged)
        check(FAILOVER, Restore(source, new, new, installed, new.administrator, "good", fences=old.lab))


def test_a_planned_move(tmp_path: Path, etcd_binary: str) -> None:
    """The cluster that is stopped is the old site's. Nothing goes back, so its mistakes move too."""
    installed = InstalledEtcd(tmp_path, etcd_binary)
    with two_production_sites(tmp_path, installed, old_size=3) as (sites, old, new):
        saved = save_a_good_state(old)
        make_mistakes(old)

        source = Source(f"--from-copy {sites.copy} --planned", skips=saved.damaged)
        check(MOVE, Restore(source, old, new, installed, new.administrator, "bad", fences=old.lab))


def check(row: Row, restore: Restore) -> None:
    # Each refusal leaves the cluster as it was, so that one restore serves all cells of the row.
    try_instances_that_cannot_start(row.start, restore)
    try_a_damaged_file(row.damage, restore)
    done = restore_and_check(row, restore, holder="present")
    check_damage(row.damage, restore, done)
    check_repeat(row, restore)


def restore_and_check(row: Row, restore: Restore, holder: str) -> Done:
    """Check the cells that apply to a repeat too. `holder` has the lock before the restore."""
    flags = choose(row.locks, restore, "--keep-locks", besides="--keep-accounts")
    flags += choose(row.rights, restore, "--keep-accounts", besides="--keep-locks")

    done = restore.under_load(flags)

    assert value_of(restore.target, DATA) == restore.data
    check_stop(row.stop, done)
    check_locks(row.locks, restore, holder)
    check_rights(row.rights, restore)
    check_undo(row.undo, restore, done)
    return done


# ---- the columns -----------------------------------------------------------------------------------------------------


def try_instances_that_cannot_start(cell: Cell, restore: Restore) -> None:
    if cell is NO_DATA:
        return
    assert cell is REFUSED
    with restore.installed.too_old(restore.target.lab):
        said = restore.refused(f"{restore.source.options} {restore.choices}")
    assert f"etcd {TOO_OLD} is installed, and the source needs" in said


def try_a_damaged_file(cell: Cell, restore: Restore) -> None:
    assert (cell is REFUSED) == bool(restore.source.damaged)
    if cell is REFUSED:
        assert DAMAGE in restore.refused(restore.source.damaged)


def choose(cell: Cell, restore: Restore, flag: str, besides: str) -> list[str]:
    """Return the flags that this cell needs. `besides` makes the other column's choice."""
    options = restore.source.options
    if cell is CHOICE:
        assert flag in restore.refused(f"{options} {besides}")
        return [flag]
    if cell is ITS_OWN:
        assert "bring their own locks and accounts" in restore.refused(f"{options} {flag}")
    return []


def check_damage(cell: Cell, restore: Restore, done: Done) -> None:
    assert (cell is PASSES) == bool(restore.source.skips)
    if cell is PASSES:
        assert any(each.endswith(restore.source.skips.data_key) for each in done.read), "the damage was never met"


def check_stop(cell: Cell, done: Done) -> None:
    """Without a stop, the old cluster takes writes until its agents have read the record that ends it."""
    assert cell is PASSES
    assert done.refused, "no write was refused before the record"
    assert recovery.acknowledged_at(done.last_write) < done.recorded_at


def check_locks(cell: Cell, restore: Restore, last_holder: str) -> None:
    holder = {PASSES: last_holder, CHOICE: last_holder, ITS_OWN: "former", NO_DATA: ""}[cell]
    assert value_of(restore.target, LOCK) == holder


def check_rights(cell: Cell, restore: Restore) -> None:
    may_read = {PASSES: False, CHOICE: False, ITS_OWN: True}[cell]
    said = restore.target.type("etcdctl get /app/hello --command-timeout 20s", code=0 if may_read else 1)
    assert ("world" if may_read else "permission denied") in said
    assert "Authentication Status: true" in etcdctl(restore.target, "auth status")


def check_undo(cell: Cell, restore: Restore, done: Done) -> None:
    """The printed way back must reach the last acknowledged write."""
    prod = restore.target
    if cell is FENCED:
        assert "NO UNDO: the old site stays fenced" in done.said
        assert_fenced(restore.fences)
        return
    assert cell is PASSES

    # With `--as-of`, the live log archive may be forged. The way back is then an instance's own data.
    if restore.source.options.startswith("--as-of"):
        (name,) = re.findall(r"to undo this, on (i-\w+), run `quarantine list`", done.said)
        advice = f"recover --from NAME` as root on {name}"
        folder = recovery.set_aside(prod.lab.instance(name), done.replaced).parent.name
        plan = prod.type_on(name, f"{AGENT} recover --from {folder} --dry-run")
        reached = int(re.search(r"revision (\d+), term", plan)[1])
    else:
        (advice,) = re.findall(r"to undo this, run `([^`]+)`", done.said)
        reached = json.loads(prod.type(f"{advice} --dry-run --json 2>/dev/null"))["point"]["revision"]
    assert reached >= done.last_write.revision

    # The command's output may be lost, so `history` has that way too, and none of the troubles of the stop.
    changes = json.loads(prod.type(f"{AGENT} history --since {done.began:%FT%TZ} --json 2>/dev/null"))["changes"]
    (entry,) = (each["text"] for each in changes if each["subject"] == "generation")
    assert advice in entry
    troubles = [each["text"] for each in changes if each["source"] == "agent" or each["subject"] == "outage"]
    assert not troubles, json.dumps(changes, indent=1)


def check_repeat(row: Row, restore: Restore) -> None:
    """The cluster that serves now has begun after the source's time, and has another ID than the source."""
    write(restore.target, "later", "worse")
    if row.repeat is PASSES:
        restore_and_check(row, restore, holder="later")
        return

    assert row.repeat is ONLY_ONCE
    restore.changes_nothing(restore.source.options, code=0)
    assert value_of(restore.target, DATA) == "worse"
    assert value_of(restore.target, LOCK) == "later"


# ---- the rows of one site: each returns how the command names the saved state ----------------------------------------


@dataclass(frozen=True)
class Source:
    options: str
    damaged: str = ""  # the options that name a damaged file of this kind
    skips: SnapshotName | None = None  # the damaged snapshot that `options` would use, if it were sound
    by: OwnMachine | None = None  # None: the operator


def a_time(prod: Production, saved: Saved) -> Source:
    return Source(f"--at {a_second_later()}", skips=saved.damaged)


def a_snapshot(prod: Production, saved: Saved) -> Source:
    return Source(f"--from {saved.sound}", damaged=f"--from {saved.damaged}")


def a_file(prod: Production, saved: Saved) -> Source:
    file = prod.operator.home / f"{saved.sound.revision}.db"
    prod.type(f"{AGENT} snapshot save {file} --from {saved.sound}")
    damaged = file.with_suffix(".damaged.db")
    write_damaged(file.read_bytes(), damaged)
    return Source(f"--from {file}", damaged=f"--from {damaged}")


def an_earlier_generations_file(prod: Production, saved: Saved) -> Source:
    source = a_file(prod, saved)
    prod.type(f"{AGENT} recover --from {saved.sound} {SURE}")
    recovery.wait_formed(prod.lab, saved.sound.generation + 1, WITHIN_S)
    prod.wait_healthy()
    return source


def old_versions(prod: Production, saved: Saved) -> Source:
    return Source(f"--as-of {a_second_later()}", skips=saved.damaged)


def old_versions_of_its_own_copy(prod: Production, saved: Saved) -> Source:
    lab = prod.lab
    s3, (bucket, prefix) = lab.aws("s3"), recovery.root(lab)
    s3.create_bucket(Bucket="copy", CreateBucketConfiguration={"LocationConstraint": lab.region})
    s3.put_bucket_versioning(Bucket="copy", VersioningConfiguration={"Status": "Enabled"})
    tag = {"Key": COPY_TAG, "Value": f"{ACCOUNT}/{lab.region}/{bucket}"}
    s3.put_bucket_tagging(Bucket="copy", Tagging={"TagSet": [tag]})
    for key in (key for folder in ("generations/", "snapshots/", "log/") for key in recovery.keys(lab, folder)):
        s3.put_object(Bucket="copy", Key=prefix + key, Body=read_object(lab, key))

    # An operator's policy does not cover the copy.
    options = f"--from-copy s3://copy/{prefix} --as-of {a_second_later()}"
    return Source(options, skips=saved.damaged, by=prod.administrator)


def no_data(prod: Production, saved: Saved) -> Source:
    return Source("--from empty")


SOURCES: dict[str, Callable[[Production, Saved], Source]] = {
    each.__name__: each
    for each in (
        a_time, a_snapshot, a_file, an_earlier_generations_file, old_versions, old_versions_of_its_own_copy, no_data
    )
}  # fmt: skip


def a_second_later() -> str:
    """Return a time after all that has happened, once it has passed. S3 dates its versions in whole seconds."""
    moment = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=2)
    wait_until(lambda: datetime.now(UTC) > moment + timedelta(seconds=1), 10, "a whole second")
    return f"{moment:%FT%TZ}"


# ---- the story -------------------------------------------------------------------------------------------------------

AGENT, SURE = "etcd-asg-agent", "--yes --replace-living-cluster"
LOCK, DATA = "/service/leader", "/config"
DAMAGE = "the elements of page"
TOO_OLD = "3.4.37"
WITHIN_S = 200


@dataclass(frozen=True)
class Saved:
    """Two snapshots of one state. Both have the right digest."""

    sound: SnapshotName
    damaged: SnapshotName


def save_a_good_state(prod: Production) -> Saved:
    etcdctl(prod, "user grant-role app app", f"put /padding {'x' * 4096}")  # the keys need a page of their own
    write(prod, "former", "good")
    sound = SnapshotName.parse(recovery.take_snapshot(prod.lab, the_leader(prod.lab)))
    return Saved(sound, store_damaged(prod, sound))


def make_mistakes(prod: Production) -> None:
    etcdctl(prod, "user revoke-role app app")
    write(prod, "present", "bad")


def write(prod: Production, holder: str, data: str) -> None:
    """Give the lock to a new holder, write the data, and wait until the log archive has it."""
    lease = etcdctl(prod, "lease grant 3000").split()[1]
    said = etcdctl(prod, f"put {LOCK} {holder} --lease {lease}", f"put {DATA} {data} -w json")
    revision = json.loads(said.splitlines()[-1])["header"]["revision"]
    wait_in_archive(prod.lab, recovery.head(prod.lab), revision)


def etcdctl(prod: Production, *commands: str) -> str:
    options = (f"--user={OBSERVER}:{OBSERVER}", "--command-timeout=20s", "--dial-timeout=20s")
    return "".join(succeeded(prod.lab.etcdctl(*each.split(), *options)) for each in commands).strip()


def value_of(prod: Production, key: str) -> str:
    return etcdctl(prod, f"get {key} --print-value-only")


def read_object(lab: Lab, key: str) -> bytes:
    bucket, prefix = recovery.root(lab)
    return lab.aws("s3").get_object(Bucket=bucket, Key=prefix + key)["Body"].read()


def write_damaged(snapshot: bytes, file: Path) -> None:
    """Write the snapshot as a member with a flipped bit sends it: with the digest of the damaged database."""
    file.write_bytes(snapshot[:-TRAILER_BYTES])
    flip_a_flag(file)
    database = file.read_bytes()
    file.write_bytes(database + sha256(database).digest())


def store_damaged(prod: Production, sound: SnapshotName) -> SnapshotName:
    """Store a damaged copy of this snapshot, as if it was taken a second later."""
    lab, file = prod.lab, prod.administrator.home / "damaged.db"
    write_damaged(zstd.decompress(read_object(lab, sound.data_key)), file)
    data, digest = zstd.compress(file.read_bytes()), file.read_bytes()[-TRAILER_BYTES:].hex()

    name = replace(sound, taken_at=sound.taken_at + timedelta(seconds=1))
    manifest = Manifest.from_json(read_object(lab, sound.manifest_key).decode())
    manifest = replace(manifest, name=name, sha256=digest, stored_bytes=len(data))
    bucket, prefix = recovery.root(lab)
    for key, body in ((name.data_key, data), (name.manifest_key, manifest.to_json())):
        lab.aws("s3").put_object(Bucket=bucket, Key=prefix + key, Body=body)
    return name


@dataclass(frozen=True)
class Done:
    """A restore that has succeeded."""

    said: str
    began: datetime
    read: list[str]  # the objects that the command has downloaded
    replaced: int  # the generation that served
    recorded_at: datetime  # when the record that ends that generation was written
    last_write: Write  # the last that it acknowledged
    refused: list[Write]  # those between that write and the record


@dataclass(frozen=True)
class Restore:
    source: Source
    serving: Production  # the cluster that takes the clients' writes before
    target: Production  # the site at which the command restores
    installed: InstalledEtcd  # the target's
    by: OwnMachine
    data: str  # what the restored cluster must have
    fences: Lab | None = None

    @property
    def choices(self) -> str:
        return "--keep-locks --keep-accounts" if "--as-of" in self.source.options else ""

    @property
    def _labs(self) -> set[Lab]:
        return {self.target.lab, self.fences or self.target.lab}

    def _type(self, options: str, code: int = 0) -> str:
        command = f"{AGENT} recover {options} {SURE} --set etcd.binary={self.installed.real}"
        return self.target.type(command, by=self.by, code=code)

    def refused(self, options: str) -> str:
        return self.changes_nothing(options, code=1)

    def changes_nothing(self, options: str, code: int) -> str:
        """Return the output of a command that has written neither a hold nor a record at any site."""
        before = {lab: holds_and_records(lab) for lab in self._labs}
        said = self._type(options, code)
        assert {lab: holds_and_records(lab) for lab in self._labs} == before, said
        return said

    def under_load(self, flags: list[str]) -> Done:
        lab, began = self.serving.lab, datetime.now(UTC)
        replaced, earlier = recovery.head(lab), {each: each.last_call() for each in self._labs}
        with under_load(lab, lab.addresses(), pause_s=0.1) as load:
            load.grows(5)
            said = self._type(" ".join((self.source.options, *flags)))
            calls = {each: each.calls(last) for each, last in earlier.items()}
            seed = recovery.wait_formed(self.target.lab, recovery.head(self.target.lab), WITHIN_S)["seed"]
        self.target.wait_healthy()

        read = [call["resource"] for each in calls.values() for call in by_the_command(each, "GetObject")]
        record = recovery.record_key(recovery.head(lab))
        put = next(call for call in by_the_command(calls[lab], "PutObject") if call["resource"].endswith(record))
        recorded_at = datetime.fromisoformat(put["at"])

        first_new = seed["revision"] + seed["bump_revision"]
        last = max((each for each in load.acknowledged if each.revision < first_new), key=lambda each: each.revision)
        later = (each for each in load.failed if each.began > last.began)
        refused = [each for each in later if recovery.acknowledged_at(each) < recorded_at]
        return Done(said, began, read, replaced, recorded_at, last, refused)


def by_the_command(calls: list[dict], operation: str) -> list[dict]:
    return [call for call in calls if call["operation"] == operation and not call["caller"].startswith("i-")]


def holds_and_records(lab: Lab) -> tuple[list[str], list[int]]:
    """Return every version that the hold has had, and the records. Each stop of the writes begins with a hold."""
    bucket, prefix = recovery.root(lab)
    versions = lab.aws("s3").list_object_versions(Bucket=bucket, Prefix=f"{prefix}hold.json").get("Versions", ())
    return [each["VersionId"] for each in versions], recovery.generations(lab)


# ---- the labs --------------------------------------------------------------------------------------------------------


class InstalledEtcd:
    """The instances' etcd, as a link that a test can change while the members run."""

    def __init__(self, folder: Path, real: str) -> None:
        self.real, self.path = real, folder / "bin" / "etcd"
        self.path.parent.mkdir()
        for name in ("etcd", "etcdctl", "etcdutl"):
            self.path.with_name(name).symlink_to(Path(real).with_name(name))

    @contextmanager
    def too_old(self, lab: Lab) -> Iterator[None]:
        """Install an etcd that cannot read the cluster's data, as a wrong package would."""
        older = self.path.with_name("older")
        older.write_text(f"#!/bin/sh\necho 'etcd Version: {TOO_OLD}'\n")
        older.chmod(0o755)

        def noticed() -> set[bool]:
            return {TOO_OLD in json.dumps(agent_status(each)) for each in lab.instances()}

        try:
            older.replace(self.path)
            wait_until(lambda: noticed() == {True}, 60, "the agents to notice the older etcd", 0.5)
            yield
        finally:
            older.symlink_to(self.real)
            older.replace(self.path)
        wait_until(lambda: noticed() == {False}, 60, "the agents to notice the right etcd", 0.5)


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> InstalledEtcd:
    return InstalledEtcd(tmp_path_factory.mktemp("installed"), etcd_binary)


@pytest.fixture(scope="module")
def prod(tmp_path_factory: pytest.TempPathFactory, installed: InstalledEtcd) -> Iterator[Production]:
    """The rows of one site share it, in any order."""
    with production_lab(tmp_path_factory.mktemp("safeguards"), str(installed.path)) as production:
        yield production


@contextmanager
def two_production_sites(
    folder: Path, installed: InstalledEtcd, old_size: int
) -> Iterator[tuple[TwoSites, Production, Production]]:
    """Yield the sites, the old one, and the new one. A fence is final, so no row can share them."""
    differences = {"instances": 1, "etcd": str(installed.path)}
    with production_sites(folder, installed.real, old_size, QUICKER, **differences) as (sites, old):
        machine = sites.operator.having(PATH=f"{Path(installed.real).parent}:{sites.operator.environment['PATH']}")
        new = Production(sites.new, machine)
        new.type(f"{AGENT} tls issue --client app --life 1d --out ~/app --cluster {CLUSTER}", by=machine)
        yield sites, old, new
