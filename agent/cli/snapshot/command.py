"""`etcd-asg-agent snapshot take | list | verify | prune | drill`: manages the snapshots in the bucket.

- `list`, `verify` and `prune` use only the bucket, so they work on any machine with AWS credentials.
- `take --at` also needs etcd's programs, but no running member.
- Plain `take` and `drill` need this instance's etcd and disk. They refuse to run while the agent runs a task.
- `get`, `export` and `diff` are in `snapshot_keys`.
- Each verb is a function that takes its clients as arguments and returns the exit code.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Protocol

from agent.archive.expiry import expired_chunks
from agent.cli.shared.progress import OnBytes, progress
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.snapshot_names import latest, resolve_name
from agent.cli.snapshot import keys
from agent.cli.snapshot.point_argument import HELP, METAVAR, point_argument
from agent.cli.snapshot.points import in_utc
from agent.cli.snapshot.reach import Period, periods
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.source import source_snapshot_of
from agent.interfaces import ChunkStore
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.retention import expired, kept_for
from agent.model.bucket.snapshot import (
    IMPORTED_GENERATION,
    ListedSnapshot,
    Manifest,
    Origin,
    RestoreTestRecord,
    RestoreTestResult,
    SnapshotName,
)
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.host.disk import Disk
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.policy import Policy
from agent.system.layout import table
from agent.system.terminal import one_line

if TYPE_CHECKING:
    from agent.cli.snapshot.point_replay import ReplayedPoint
    from agent.wiring.clients import Wired


EXIT_FAILED = 1
PARALLEL_READS = 8


class SnapshotBucket(Protocol):
    """The bucket operations for snapshots."""

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None: ...

    def snapshots(self) -> tuple[ListedSnapshot, ...]: ...

    def manifest(self, name: SnapshotName) -> Manifest | None: ...

    def mark_bad(self, name: SnapshotName, why: str) -> None: ...

    def why_bad(self, name: SnapshotName) -> str | None: ...

    def expire(self, names: Sequence[SnapshotName]) -> None: ...

    def last_restore_test(self) -> RestoreTestRecord | None: ...


class Verifier(Protocol):
    """The check of a stored snapshot. Implemented by `SnapshotStore`."""

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None: ...


class SnapshotTasks(Protocol):
    """The snapshot task and the restore test. Implemented by `Tasks`."""

    def take(self, generation: GenerationNumber, origin: Origin, rescued: None, on_bytes: OnBytes) -> Manifest: ...

    def restore_test(self, name: SnapshotName, on_bytes: OnBytes) -> Manifest | None: ...


# ---- the command line -----------------------------------------------------------------------------------------------

DESCRIPTION = """\
The agents take, expire and test snapshots automatically. These commands do the same on demand. Snapshots are stored
compressed below PREFIX/CLUSTER/snapshots/. A snapshot is complete once its manifest exists, which is written last.

NAME is a name from `snapshot list`, such as snapshots/000001/00000000000000000812-20261122T070000Z, or `latest` for
the snapshot that a recovery would use now."""

_TAKE = """Streams a snapshot of the local etcd into the bucket, verifies it, and prints its name, revision and size. It
needs a working cluster. After a quorum loss, the agents save the data of the surviving members (see `recover`).
With --at, it replays the log archive to that point instead, and stores the result below snapshots/000000/, which no
agent restores on its own. That needs etcd and etcdutl on this machine, and does not touch the cluster."""
_LIST = """Lists snapshots, newest first, with age, stored size and state, and marks the one a recovery would use.
Then lists the periods in which --at can reach any point in time."""
_VERIFY = """Downloads snapshots and checks their sizes and digests against the manifest and etcd's trailing digest. It
writes nothing to the local disk. With --mark, a bad snapshot is marked in the bucket, and no agent uses it again.
Exit code 1 if any snapshot is bad or cannot be read."""
_PRUNE = """Deletes the snapshots that snapshots.keep_newest, keep_hourly and keep_daily do not keep, as the agents do.
It always keeps the newest sound snapshot of each generation, the source snapshot of the newest generation, and any
snapshot that has no newer sound one. It also deletes the chunks of the log archive that no kept point in time needs."""
_TEST = """Runs a restore test: restores a snapshot into a scratch etcd on loopback, and compares the revision, key
count and hash with the manifest. It needs free space below etcd.data_root. The result is recorded in the bucket, like
the agents' own restore tests. Exit code 1 unless the test passes."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    for name, command, text, description in (
        ("take", _take, "take a snapshot of this instance's etcd now, or of a point in time", _TAKE),
        ("list", _list, "list the snapshots in the bucket", _LIST),
        ("verify", _verify, "download snapshots and check their digests", _VERIFY),
        ("prune", _prune, "delete what the retention settings do not keep", _PRUNE),
        ("drill", _restore_test, "test that a snapshot can be restored", _TEST),
    ):
        verb = verbs.add_parser(name, help=text, description=description)
        add_settings_arguments(verb)
        verb.add_argument("--json", action="store_true", help="print JSON")
        verb.set_defaults(command=command)
        _add_options(name, verb)
    keys.add_verbs(verbs)


def _add_options(verb: str, parser: argparse.ArgumentParser) -> None:
    if verb == "take":
        parser.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    elif verb == "verify":
        which = parser.add_mutually_exclusive_group(required=True)
        which.add_argument("name", nargs="?", metavar="NAME", help="a snapshot name, or `latest`")
        which.add_argument("--all", action="store_true", help="verify every snapshot that has a manifest")
        parser.add_argument("--mark", action="store_true", help="mark bad snapshots in the bucket")
    elif verb == "prune":
        parser.add_argument("--dry-run", action="store_true", help="show what would be deleted, and delete nothing")
    elif verb == "drill":
        parser.add_argument("name", nargs="?", default="latest", metavar="NAME", help="the snapshot (default: latest)")


def _list(args: argparse.Namespace) -> int:
    from agent.host.client import EtcdBinary
    from agent.wiring.clients import bucket_only

    settings = load_settings(args)
    installed = ""
    with suppress(CallError):  # an operator's machine may have no etcd
        installed = EtcdBinary(settings.etcd.binary).version()
    clients = bucket_only(settings)
    return show_list(clients.bucket, installed, chunks=clients.chunks, as_json=args.json)


def _verify(args: argparse.Namespace) -> int:
    from agent.wiring.clients import bucket_only

    clients = bucket_only(load_settings(args))
    name = None if args.all else args.name
    return verify(clients.bucket, clients.store, name, mark=args.mark, as_json=args.json)


def _prune(args: argparse.Namespace) -> int:
    from agent.wiring.clients import bucket_only

    clients = bucket_only(load_settings(args))
    return prune(clients.bucket, clients.policy, chunks=clients.chunks, dry_run=args.dry_run, as_json=args.json)


def _take(args: argparse.Namespace) -> int:
    from agent.cli.snapshot.point_replay import replay_with
    from agent.wiring.clients import wire
    from agent.wiring.status_client import refuse_if_agent_is_busy

    settings = load_settings(args)
    if args.at is not None:
        with replay_with(settings, args.at) as replayed:
            return take_at(replayed, as_json=args.json)
    wired = wire(settings)
    generation, status = local_voter(wired)
    refuse_if_agent_is_busy(settings)
    return take(wired.tasks, generation, status.db_size_bytes, as_json=args.json)


def _restore_test(args: argparse.Namespace) -> int:
    from agent.wiring.clients import bucket_only, wire
    from agent.wiring.status_client import refuse_if_agent_is_busy

    settings = load_settings(args)
    clients = bucket_only(settings)
    wired = wire(settings)
    refuse_if_agent_is_busy(settings)
    return restore_test(clients.bucket, wired.tasks, args.name, wired.me.instance, as_json=args.json)


# ---- list -----------------------------------------------------------------------------------------------------------


def show_list(bucket: SnapshotBucket, installed: str = "", *, chunks: ChunkStore | None = None, as_json: bool) -> int:
    """Print all snapshots, newest first. `installed` is the local etcd version, or "" if unknown."""
    head = bucket.head(None)
    listed = bucket.snapshots()
    best = latest(head, listed)
    too_new = "" if best is None else _too_new(bucket, best, installed)
    manifests = _readable_manifests(bucket, listed)
    rows = [
        _row(bucket, head, each, each.name == best, too_new) | {"replayed": _replayed(manifests.get(each.name))}
        for each in sorted(listed, key=lambda each: each.name, reverse=True)
    ]
    usable = [manifests[each.name] for each in listed if each.sound and not each.archived and each.name in manifests]
    reach = None if chunks is None else _periods(chunks, usable)
    if as_json:
        points = [_period_as_json(each) for each in reach] if isinstance(reach, list) else None
        _print_json(head=None if head is None else head.generation, snapshots=rows, points_in_time=points)
        return 0
    if not rows:
        print("There are no snapshots in the bucket.")
        return 0
    print(f"the newest generation is {head.generation if head else 'none'}; newest snapshots first")
    for line in table([("name", "age", "size", "state", "note"), *map(_cells, rows)]):
        print(line)
    if (awaited := archived_snapshot.find(best, listed)) is not None:
        print(f"\nA recovery would wait for the newest: {archived_snapshot.what_to_do(awaited)}")
    if reach is not None:
        print("", *_period_lines(reach), sep="\n")
    return 0


def _readable_manifests(bucket: SnapshotBucket, listed: Iterable[ListedSnapshot]) -> dict[SnapshotName, Manifest]:
    def read(name: SnapshotName) -> Manifest | None:
        with suppress(CallError):  # `verify` tells of that
            return bucket.manifest(name)
        return None

    names = [each.name for each in listed if each.committed and not each.manifest_archived]
    with ThreadPoolExecutor(PARALLEL_READS) as pool:
        return {each.name: each for each in pool.map(read, names) if each is not None}


def _replayed(manifest: Manifest | None) -> dict[str, object] | None:
    if manifest is None or manifest.replayed is None:
        return None
    return manifest.replayed.to_document() | {"generation": manifest.replayed.base.generation}


def _periods(chunks: ChunkStore, usable: Sequence[Manifest]) -> list[Period] | Unknown:
    try:
        return list(periods(chunks, usable))
    except (Refused, Unavailable) as trouble:
        return trouble.unknown


def _period_as_json(period: Period) -> dict[str, Any]:
    return asdict(period) | {"since": period.since.isoformat(), "until": period.until.isoformat()}


def _period_lines(reach: list[Period] | Unknown) -> Iterator[str]:
    if isinstance(reach, Unknown):
        yield one_line(f"points in time for --at: {reach}")
        return
    yield f"points in time for --at:{'' if reach else ' none, because the log archive continues no snapshot'}"
    for each in reach:
        since, until = (in_utc(time + timedelta(microseconds=999_999)) for time in (each.since, each.until))
        revisions = f"revisions {each.first_revision} to {each.last_revision}"
        yield f"  generation {each.generation}: from {since} to {until}, {revisions}"


def _too_new(bucket: SnapshotBucket, name: SnapshotName, installed: str) -> str:
    """Return why the installed etcd cannot restore the snapshot, or "" if it can or that is unknown."""
    try:
        manifest = bucket.manifest(name) if installed else None
    except CallError:
        return ""
    if manifest is None or not is_newer_minor(manifest.etcd_version, installed):
        return ""
    return (
        f"from etcd {manifest.etcd_version}, which the installed {installed} cannot read: a recovery needs a newer etcd"
    )


def _row(
    bucket: SnapshotBucket, head: GenerationRecord | None, snapshot: ListedSnapshot, is_best: bool, too_new: str
) -> dict[str, Any]:
    """Return one entry of `snapshot list --json`. The table is made from the same entries.

    `is_best` marks the snapshot that a recovery would choose. `too_new` says why the installed etcd cannot read it.
    """
    state, why_unsound = _state(bucket, snapshot)
    problem = too_new if is_best else why_unsound
    return {
        "name": str(snapshot.name),
        "generation": snapshot.name.generation,
        "revision": snapshot.name.revision,
        "taken_at": snapshot.name.taken_at.isoformat(),
        "age_seconds": snapshot.age_seconds,
        "stored_bytes": snapshot.stored_bytes,
        "state": state,
        "why": problem or archived_snapshot.state_of(snapshot),
        "undone": snapshot.undone,
        "seed_of_head": head is not None and source_snapshot_of(head) == snapshot.name,
        "recovery_would_use": is_best and not too_new and not snapshot.archived,
        "archived": [asdict(each) | {"restore_command": each.restore_command} for each in snapshot.archived],
    }


def _state(bucket: SnapshotBucket, each: ListedSnapshot) -> tuple[str, str]:
    """Return the snapshot's state, and the reason if it is not sound."""
    if each.bad:
        return "bad", bucket.why_bad(each.name) or "no reason given"
    if each.stored_bytes is None:
        return "unfinished", "it has no data"
    return ("sound", "") if each.committed else ("unfinished", "it has no manifest: still uploading, or interrupted")


def _cells(row: dict[str, Any]) -> Iterable[str]:
    notes = {"recovery_would_use": "recovery would use this", "seed_of_head": "source of the newest generation"}
    stored, replayed = row["stored_bytes"], row["replayed"]
    made = [f"replay of generation {replayed['generation']} as of {replayed['at'][:19]}Z"] if replayed else []
    return (
        row["name"],
        age(row["age_seconds"]),
        "-" if stored is None else f"{stored / 1e6:.1f} MB",
        f"{row['state']}: {row['why']}" if row["why"] else row["state"],
        ", ".join([*(text for key, text in notes.items() if row[key]), *made]),
    )


# ---- verify ---------------------------------------------------------------------------------------------------------


def verify(bucket: SnapshotBucket, verifier: Verifier, which: str | None, *, mark: bool, as_json: bool) -> int:
    """Download and check one snapshot, or all that have a manifest if `which` is None."""
    head = bucket.head(None)
    listed = bucket.snapshots()
    every = [each.name for each in listed if each.committed]
    names = sorted(every, reverse=True) if which is None else [resolve_name(which, head, listed)]
    results = []
    for name in names:
        results.append(_verify_one(bucket, verifier, name, mark=mark))
        if not as_json:
            print(_result_line(results[-1]))
    if as_json:
        _print_json(snapshots=results)
    elif not names:
        print("There are no snapshots in the bucket.")
    return 0 if all(each["state"] == "sound" for each in results) else EXIT_FAILED


def _verify_one(bucket: SnapshotBucket, verifier: Verifier, name: SnapshotName, *, mark: bool) -> dict[str, Any]:
    """Return the result for one snapshot: `sound`, `bad` (corrupt) or `unread` (unknown, and never marked)."""
    result: dict[str, Any] = {"name": str(name), "marked": False}
    manifest = None
    try:
        manifest = bucket.manifest(name)
        if manifest is None:
            return result | {"state": "unread", "why": "it has no manifest"}
        with progress(str(name), manifest.size_bytes, sys.stderr) as on_bytes:
            verifier.verify(manifest, on_bytes)
    except CallError as trouble:
        final = (Refused, Unavailable) if manifest is None else Refused  # unavailable data is not proven bad
        bad = isinstance(trouble, final) and trouble.unknown.why is UnknownReason.MALFORMED
        if bad and mark:
            bucket.mark_bad(name, str(trouble))
        return result | {"state": "bad" if bad else "unread", "why": str(trouble), "marked": bad and mark}
    return result | {"state": "sound", "why": "", "size_bytes": manifest.size_bytes, "sha256": manifest.sha256}


def _result_line(result: dict[str, Any]) -> str:
    if result["state"] == "sound":
        return f"sound   {result['name']}  {result['size_bytes'] / 1e6:.1f} MB  sha256 {result['sha256']}"
    marked = " (marked)" if result["marked"] else ""
    return f"{result['state']:<6}  {result['name']}  {result['why']}{marked}"


# ---- prune ----------------------------------------------------------------------------------------------------------


def prune(
    bucket: SnapshotBucket, policy: Policy, *, chunks: ChunkStore | None = None, dry_run: bool, as_json: bool
) -> int:
    """Delete the snapshots that the retention settings do not keep, and print why the others are kept."""
    head = bucket.head(None)
    listed = bucket.snapshots()
    if head is None:
        raise Refused("there is no generation in the bucket, so any snapshot may be needed: nothing was deleted")
    to_delete = expired(listed, head, policy)
    to_keep = kept_for(listed, head, policy)
    if not dry_run and to_delete:
        bucket.expire(to_delete)
    left = [each for each in listed if each.name not in to_delete]
    count = None if chunks is None else _prune_chunks(bucket, chunks, left, head, policy, dry_run=dry_run)
    if as_json:
        kept = {str(name): why for name, why in sorted(to_keep.items(), reverse=True)}
        _print_json(dry_run=dry_run, expired=[str(name) for name in to_delete], kept=kept, expired_chunks=count)
        return 0
    names = {each.name for each in listed}
    for name in sorted(names, reverse=True):
        print(f"{'delete' if name in to_delete else 'keep':<6}  {name}  {to_keep.get(name, 'expired')}")
    print(f"{len(to_delete)} {'would be deleted' if dry_run else 'deleted'}, {len(names) - len(to_delete)} kept.")
    if count is not None:
        print(f"{count} chunks of the log archive {'would be deleted' if dry_run else 'deleted'}.")
    return 0


def _prune_chunks(
    bucket: SnapshotBucket,
    chunks: ChunkStore,
    left: Sequence[ListedSnapshot],
    head: GenerationRecord,
    policy: Policy,
    *,
    dry_run: bool,
) -> int | None:
    """Return how many chunks have expired, or None if they are denied: credentials may cover only the snapshots."""
    try:
        found = list(expired_chunks(chunks, left, bucket.manifest, head.generation, policy))
        for each in () if dry_run else found:
            chunks.delete(each.generation, each.numbers)
    except (Refused, Unavailable) as trouble:
        if trouble.unknown.why is not UnknownReason.DENIED:
            raise
        print(one_line(f"warning: the log archive was not pruned: {trouble}"), file=sys.stderr)
        return None
    return sum(len(each.numbers) for each in found)


# ---- take -----------------------------------------------------------------------------------------------------------

RESCUE_HINT = "the agents save the data of surviving members; `etcd-asg-agent plan` shows what they wait for"


def local_voter(wired: Wired) -> tuple[GenerationNumber, MemberStatus]:
    """Return the generation and status of the local etcd. Raise Refused unless it is a voter of a working cluster.

    Data with another cluster ID was restored manually. It belongs to no generation, so no agent restores it on its own.
    """
    clients = wired.clients
    disk = wired.clients.host.disk()
    assert isinstance(disk, Disk)
    if disk.identity is None:
        raise Refused("this instance has no member: take the snapshot on another instance")
    generation = disk.identity.generation
    head = clients.bucket.head(None)
    if head is None or head.generation != generation:
        newest = "none" if head is None else head.generation
        raise Refused(f"this disk has generation {generation}, but the newest is {newest}: see `plan`")
    endpoint = wired.policy.client_url(wired.me.private_ip)
    status = clients.etcd.status(endpoint)
    if status.leader is None:
        raise Refused(f"the local etcd has no leader: {RESCUE_HINT}")
    if status.is_learner:
        raise Refused("the local etcd is a learner and serves no snapshots: run this on a voter (see `members`)")
    try:
        clients.etcd.membership(endpoint)
    except Unavailable as trouble:
        raise Unavailable(trouble.unknown.why, f"no quorum answers ({trouble}): {RESCUE_HINT}") from trouble
    formed = clients.bucket.formed(generation)
    return (generation if formed is None or formed.cluster_id == status.cluster_id else IMPORTED_GENERATION), status


def take(tasks: SnapshotTasks, generation: GenerationNumber, expected_bytes: int, *, as_json: bool) -> int:
    """Upload a snapshot of the local etcd and print its manifest."""
    with progress("taking a snapshot", expected_bytes, sys.stderr) as on_bytes:
        manifest = tasks.take(generation, Origin.DEMAND, None, on_bytes)
    if as_json:
        print(manifest.to_json(), end="")
        return 0
    _print_manifest(manifest, manifest.name.generation)
    if generation == IMPORTED_GENERATION:
        print(f"This data has another cluster ID. To adopt it: etcd-asg-agent recover --from {manifest.name}")
    return 0


def take_at(replayed: ReplayedPoint, *, as_json: bool) -> int:
    """Store a point in time as a snapshot and print its manifest."""
    reached = replayed.reached
    manifest = replayed.store()
    for warning in reached.warnings:
        print(one_line(f"warning: {warning}"), file=sys.stderr)
    if as_json:
        print(manifest.to_json(), end="")
        return 0
    _print_manifest(manifest, reached.generation)
    print(f"     as of  {in_utc(reached.at)}, the time of its last chunk in the log archive")
    print(f"The cluster is unchanged. To return it to this state: etcd-asg-agent recover --from {manifest.name}")
    return 0


def _print_manifest(manifest: Manifest, generation: GenerationNumber) -> None:
    print(manifest.name)
    print(f"  revision  {manifest.name.revision} of generation {generation}, etcd {manifest.etcd_version}")
    print(f"      size  {manifest.size_bytes / 1e6:.1f} MB, {manifest.stored_bytes / 1e6:.1f} MB in the bucket")
    print(f"    sha256  {manifest.sha256}")


# ---- restore test ---------------------------------------------------------------------------------------------------


def restore_test(bucket: SnapshotBucket, tasks: SnapshotTasks, which: str, me: InstanceId, *, as_json: bool) -> int:
    """Run a restore test and print the result that it recorded in the bucket."""
    name = resolve_name(which, bucket.head(None), bucket.snapshots())
    manifest = bucket.manifest(name)
    with progress("fetching the snapshot", 0 if manifest is None else manifest.size_bytes, sys.stderr) as on_bytes:
        tasks.restore_test(name, on_bytes)
    record = bucket.last_restore_test()
    if record is None or (record.name, record.instance) != (name, me):
        raise Unavailable(UnknownReason.FAILED, f"the restore test of {name} ran, but its result is not in the bucket")
    if as_json:
        print(record.to_json(), end="")
    else:
        print(f"{record.result.value}  {name}  in {record.duration_seconds:.1f} s: {one_line(record.detail)}")
    return 0 if record.result is RestoreTestResult.PASSED else EXIT_FAILED


# ---- printing -------------------------------------------------------------------------------------------------------


def age(seconds: float) -> str:
    """Return the age in the largest unit that gives a value of at least 2."""
    for unit, length in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds:.0f} s"


def _print_json(**fields: Any) -> None:
    print(json.dumps(fields, indent=2))
