"""`snapshot save FILE`: writes the newest state, or an earlier one, in the format of `etcdctl snapshot save`."""

import argparse
import math
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import IO

from agent.cli.keys.download import NamedSnapshot
from agent.cli.keys.index import KeyIndex
from agent.cli.past.lacks import Lack
from agent.cli.past.newest_state import nearest_to_newest
from agent.cli.past.point_argument import (
    HELP,
    METAVAR,
    NEWEST_BY_DEFAULT,
    SELECTOR_HELP,
    SELECTOR_METAVAR,
    point_argument,
    selector_argument,
)
from agent.cli.past.states import Copy, States, choose
from agent.cli.shared import console
from agent.cli.shared.backups import add_as_of_argument, backups_as_of
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.progress import progress
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.snapshot.new_file import NewFile
from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree
from agent.etcd.files.snapshot_digest import TRAILER_BYTES, SnapshotDigest
from agent.model.bucket.log_archive import AtTime
from agent.model.etcd.versions import dotted, minor_of
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.model.units import size, timestamp
from agent.system import durable_files
from agent.system.terminal import one_line
lazy from agent.wiring.clients import Wiring

DESCRIPTION = """\
Writes the newest state that the bucket has, or a snapshot, or the state at a
time or a revision, as a file that `etcdutl snapshot restore` accepts. The file
is verified, and only its owner may read it. It needs as much room again in
TMPDIR (default: /var/tmp). The cluster is not touched.

A state that is no snapshot needs a replay of the log archive, and so etcd and
etcdutl on this machine, and room for twice the database. On an instance, root
replays below etcd.data_root. If the newest state cannot be reached, as without
etcd, the command saves an older one, and exits with 1. Its first line, and
`lacks` in the JSON, then say how much the file lacks. --from latest saves the
newest snapshot, and needs no etcd."""

BY_REPLAY = "`--at {}` rebuilds its data from an older snapshot and the log archive"
BY_HAND = """\
To restore it by hand:
  etcdutl snapshot restore {file} --bump-revision 1000000000 --mark-compacted
Without these two flags the revision goes back, and clients that watch, such as Kubernetes, miss changes.
The result is a new cluster, which no agent repairs or backs up. To restore this cluster, use `recover --from`."""
NEEDS_A_CERTIFICATE = """\
Authentication is on in this file, and root has no password: a restored etcd admits root only by a certificate.
To get in, follow docs/tasks/backups.md#open-a-file-with-authentication."""


def add_verb(verbs: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    save = verbs.add_parser(
        "save", help="write the newest state, or an earlier one, to a file", description=DESCRIPTION
    )
    save.add_argument("file", type=_file_argument, metavar="FILE", help="the file to create")
    text = f"{SELECTOR_HELP} {NEWEST_BY_DEFAULT}"
    source = save.add_mutually_exclusive_group()
    source.add_argument("--from", dest="source", type=selector_argument, metavar=SELECTOR_METAVAR, help=text)
    source.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    add_as_of_argument(save)
    save.add_argument("--overwrite", action="store_true", help="replace FILE if it exists")
    save.add_argument("--dry-run", action="store_true", help="fetch and describe the state, and write no FILE")
    add_settings_arguments(save)
    save.add_argument("--json", action="store_true", help="print JSON")
    save.set_defaults(command=_save)


def _file_argument(text: str) -> Path:
    if text in ("", "-") or text.endswith("/") or "://" in text:
        raise argparse.ArgumentTypeError(f"expected the name of a local file, such as backup.db, got {text!r}")
    return Path(text)


def _save(args: argparse.Namespace) -> int:
    """Fetch or replay the state, write it to the file unless this is a dry run, and describe it."""
    # 1. Refuse a wrong file name before anything is downloaded.
    target = NewFile(args.file, args.overwrite)
    target.check()
    clients = Wiring(load_settings(args, as_of=args.as_of), reads_once=True)
    if (backups := backups_as_of(clients, args.as_of, args.at or args.source)) is not None:
        clients = backups.clients

    doubts = () if backups is None else backups.doubts
    states = States(clients)

    # 2. Get the state into a temporary file, measure it, and copy it to the target.
    with _wanted(clients, args, states, doubts) as (copy, lack):
        # Index all keys at the newest revision, to count them. Closing the index drops only its tables: its revision,
        # time and description are still used below.
        with copy.index(revision=None, wanted=lambda _: True) as index:
            keys = sum(1 for _ in index.existing())

        # A snapshot file ends with etcd's digest. A stored snapshot has that already, and a replay gets it in `_write`.
        size_bytes = (index.database.size_bytes + TRAILER_BYTES) if copy.replayed_until else copy.base.size_bytes

        # Read from the database the oldest etcd that accepts it, or else take the manifest's version. Its accounts show
        # whether root could log in after a restore.
        tree = Tree(copy.file.fileno())
        version = bolt.contents(tree).format_version or copy.base.etcd_version
        accounts = bolt.accounts_in(tree)

        target.check(size_bytes)  # again, because only now is the size known
        if not args.dry_run:
            with target.writing() as file:
                _write(copy, file, size_bytes)
                _verify(file, size_bytes, target.path)

        # A damaged file is written all the same, because most of its keys can still be saved.
        with durable_files.refusing("reading the temporary file"):
            damage = bolt.damage_in_file(copy.file, math.inf)

    # 3. Describe the result.
    etcd_line = minor_of(version)  # such as (3, 6); None: unknown
    warnings = [*doubts, *states.warnings]  # for the JSON; they are on standard error already
    if lack is not None:
        warnings.append(one_line(lack.why))
        console.note(f"warning: the file may be older than the state that was asked for: {lack}")
    if damage is not None:
        warnings.append(f"THE FILE MAY NOT RESTORE: it has a damaged {damage}. {BY_REPLAY.format(index.revision)}")
        console.note(f"warning: {warnings[-1]}")
    exit_code = 0 if damage is None and lack is None else EXIT_FAILED
    if accounts.root_needs_a_certificate:
        warnings.append(NEEDS_A_CERTIFICATE.replace("\n", " "))

    if args.json:
        console.result(
            {
                "file": str(target.path),
                "dry_run": args.dry_run,
                "cluster": copy.base.cluster,
                "snapshot": None if copy.base.start else str(copy.base.name),  # a generation's start is no snapshot
                "replayed": index.is_replayed,
                "generation": copy.generation,
                "revision": index.revision,
                "as_of": index.as_of.isoformat(),
                "keys": keys,
                "size_bytes": size_bytes,
                "etcd_version": etcd_line and dotted(etcd_line),
                "lacks": None if lack is None else _lack_as_json(lack, index),
                "warnings": warnings,
            }
        )
        return exit_code

    file_and_size = f"{target.path}: {size(size_bytes)}"
    verdict = "verified" if damage is None else "DAMAGED"
    outcome = f"Would write {file_and_size}" if args.dry_run else f"Wrote {file_and_size}, {verdict}"
    console.say(outcome if lack is None else f"{outcome}, but it {lack.describe(index)}")
    console.say(f"    source  {index}")
    console.say(f"     as of  {timestamp(index.as_of)}")
    console.say(f"      keys  {keys:,}")
    console.say(f"      etcd  {f'{dotted(etcd_line)} or later' if etcd_line else 'unknown'}")
    closing_words = "Nothing was written (--dry-run)." if args.dry_run else BY_HAND
    console.say(*(line.format(file=shlex.quote(str(target.path))) for line in closing_words.split("\n")))
    if accounts.root_needs_a_certificate:
        console.say(*NEEDS_A_CERTIFICATE.split("\n"))

    return exit_code


@contextmanager
def _wanted(
    clients: Wiring, args: argparse.Namespace, states: States, doubts: tuple[str, ...]
) -> Iterator[tuple[Copy, Lack | None]]:
    """Provide the state to save, and what it lacks. A snapshot's name or a revision is exact, or is refused.

    `doubts` say why the bucket, as of an earlier time, may be incomplete.
    """
    if args.at is None and args.source is None:
        with nearest_to_newest(states) as (copy, lack):
            yield copy, lack or _lack_of_versions(copy, doubts)
        return

    # `--at` always replays. `--from` names a snapshot or a point, for which `choose` picks a snapshot or a replay.
    # The file gets a whole database, which cannot be cut back to an earlier revision of its history. So `choose` must
    # not use a later snapshot's history, and NAME@REVISION is refused.
    chosen = args.at or choose(clients, args.source, in_history=False)
    if isinstance(chosen, NamedSnapshot) and chosen.revision is not None:
        raise Refused(
            f"a file has a snapshot's whole history: for revision {chosen.revision}, write --at {chosen.revision}"
        )
    with states.nearest(chosen) as (copy, lack):
        is_exact = not isinstance(args.at or args.source, AtTime)
        yield copy, lack if lack or is_exact else _lack_of_versions(copy, doubts)


def _lack_of_versions(copy: Copy, doubts: tuple[str, ...]) -> Lack | None:
    """Return the lack of a state in the bucket as it was, or None if that has no `doubts`."""
    if not doubts:
        return None
    option = f"--from {copy.base.name}" if copy.replayed_until is None else copy.option(copy.revision)
    advice = f"To accept this state, pass {option}. The newest snapshot of that time is --from latest"
    return Lack("the bucket's versions of that time may be incomplete", advice)


def _lack_as_json(lack: Lack, state: KeyIndex) -> dict[str, object]:
    period = lack.period(state)
    seconds = None if period is None else period.total_seconds()
    return {"seconds": seconds, "revisions": lack.revisions(state), "why": lack.why}


def _write(copy: Copy, file: IO[bytes], size_bytes: int) -> None:
    """Write the database to the file. A stored snapshot keeps etcd's own digest, and a replay gets one appended."""
    is_replayed = copy.replayed_until is not None
    with progress("writing", size_bytes) as on_bytes:
        for piece in bolt.snapshot_of(copy.file) if is_replayed else _pieces(copy.file):
            durable_files.write_fully(file, piece)
            on_bytes(file.tell())


def _verify(file: IO[bytes], size_bytes: int, path: Path) -> None:
    """Read the written file again, and raise Refused unless it matches the digest at its end, as etcdutl requires."""
    digest = SnapshotDigest()
    with progress("verifying", size_bytes) as on_bytes:
        for piece in _pieces(file):
            digest.update(piece)
            on_bytes(digest.size_bytes)
    if not (digest.has_trailer and digest.agrees):
        raise Refused(f"{path} was not written: the file differs from its digest; check the disk", UnknownReason.OURS)


def _pieces(file: IO[bytes]) -> Iterator[bytes]:
    file.seek(0)
    return iter(partial(file.read, bolt.CHUNK_BYTES), b"")
