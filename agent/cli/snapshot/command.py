"""`etcd-asg-agent snapshot take | list | verify | prune | drill`: manages the snapshots in the bucket.

- `list`, `verify` and `prune` use only the bucket, so they work on any machine with AWS credentials.
- `take --at` also needs etcd's programs, but no running member.
- On an instance, plain `take` and `drill` use its etcd and disk. They refuse to run while the agent runs a task,
  because all tasks share one scratch directory.
- Elsewhere, `take` streams from a voter.
- Elsewhere, and for a bucket copy, `drill` uses this machine's etcd and records nothing.
- `get`, `export` and `diff` are in `keys.py`, and `save` is in `saving.py`.

This module has the arguments, and builds each verb's clients. It imports those lazily, so that `--help` starts quickly.
The work is done by functions in the neighbouring modules, which take the clients and return the exit code.
"""

import argparse
from contextlib import suppress

from agent.cli.past.point_argument import (
    HELP,
    METAVAR,
    SELECTOR_HELP,
    SELECTOR_METAVAR,
    point_argument,
    selector_argument,
)
from agent.cli.past.point_replay import replay_with
from agent.cli.past.states import stored
from agent.cli.shared import console
from agent.cli.shared.backups import add_as_of_argument, backups_as_of
from agent.cli.shared.confirming import name_subject
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.snapshot import keys, saving
from agent.cli.snapshot.creation import local_voter, take, take_at, take_from_a_voter
from agent.cli.snapshot.expiry import RETENTION, prune, retention_lines
from agent.cli.snapshot.listing import show_list
from agent.cli.snapshot.verification import is_a_copy, restore_test, restore_test_here, verify
from agent.host.etcd_binary import EtcdBinary
from agent.model.faults import CallError, Refused
from agent.wiring.place import may_be_an_instance
lazy from agent.wiring.clients import Wiring
lazy from agent.wiring.instance import wire
lazy from agent.wiring.status_client import refuse_if_agent_is_busy

DESCRIPTION = """\
The agents take, expire and test snapshots automatically. These commands do the
same on demand. Snapshots are stored compressed below PREFIX/CLUSTER/snapshots/.
A snapshot is complete once its manifest exists, which is written last.

NAME is a name from `snapshot list`, such as
snapshots/000001/00000000000000000812-20261122T070000Z, or `latest` for the
snapshot that a recovery would use now. A time or a revision may stand in its
place: `verify` and `drill` then take the newest snapshot up to that point, and
the verbs that read keys take the state at that point.

If backups were deleted or overwritten, --as-of TIME lets `list`, `verify` and
`save` read the bucket as it was."""

_TAKE = """\
Streams a snapshot of the local etcd, or off an instance of a voter, into the
bucket, verifies it, and prints its name, revision and size. It needs a working
cluster. After a quorum loss, the agents save the data of the surviving members
(see `recover`). With --at, it replays the log archive to that point instead,
and stores the result below snapshots/000000/, which no agent restores on its
own. That needs etcd and etcdutl on this machine, and does not touch the
cluster."""
_LIST = """\
Lists snapshots, newest first, with age, stored size and state, and marks the
one a recovery would use. Then lists the periods in which --at can reach any
point in time."""
_VERIFY = """\
Downloads snapshots, and checks their digests, pages and records as a recovery
does. It needs room for one snapshot in TMPDIR (default: /var/tmp). With --mark,
a bad snapshot is marked in the bucket, and no agent uses it again. Exit code 1
if any snapshot is bad or cannot be checked."""
_PRUNE = """\
Deletes the snapshots that snapshots.keep_newest, keep_hourly and keep_daily do
not keep, as the agents do. It always keeps the newest valid snapshot of each
generation, the source snapshot of the newest generation, and any snapshot that
has no newer valid one. It also deletes the chunks of the log archive that no
kept point in time needs."""
_TEST = """\
Runs a restore test: downloads a snapshot, replays the log archive on it, and
restores the result into a temporary etcd. It compares the keys and values of
the snapshot and of the replay with a copy of another member's database, and
checks the manifest's key count and hash if it has them. It says how far the
replay reaches, and says so if it could compare no keys. A snapshot that has
failed passes again only if all its keys can be compared. It needs free space
below etcd.data_root. The result is recorded in the bucket, like the agents' own
restore tests. Exit code 1 unless the test passes. Off an instance it uses this
machine's etcd and TMPDIR, and records nothing. In a copy of the bucket, an
object that has not arrived stops the replay, and does not fail the test."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    for name, command, text, description in (
        ("take", _take, "take a snapshot of the cluster now, or of a point in time", _TAKE),
        ("list", _list, "list the snapshots in the bucket", _LIST),
        ("verify", _verify, "download snapshots and check them for damage", _VERIFY),
        ("prune", _prune, "delete what the retention settings do not keep", _PRUNE),
        ("drill", _restore_test, "test that a snapshot can be restored", _TEST),
    ):
        verb = verbs.add_parser(name, help=text, description=description)
        add_settings_arguments(verb)
        verb.add_argument("--json", action="store_true", help="print JSON")
        verb.set_defaults(command=command)
        _add_options(name, verb)
    saving.add_verb(verbs)
    keys.add_verbs(verbs)


def _add_options(verb: str, parser: argparse.ArgumentParser) -> None:
    if verb in ("list", "verify"):
        add_as_of_argument(parser)
    if verb == "take":
        parser.add_argument("--at", type=point_argument, metavar=METAVAR, help=HELP)
    elif verb == "verify":
        which = parser.add_mutually_exclusive_group(required=True)
        which.add_argument("name", nargs="?", type=selector_argument, metavar=SELECTOR_METAVAR, help=SELECTOR_HELP)
        which.add_argument("--all", action="store_true", help="verify every snapshot that has a manifest")
        parser.add_argument("--mark", action="store_true", help="mark bad snapshots in the bucket")
    elif verb == "prune":
        parser.add_argument("--dry-run", action="store_true", help="show what would be deleted, and delete nothing")
    elif verb == "drill":
        parser.add_argument(
            "name",
            nargs="?",
            default="latest",
            type=selector_argument,
            metavar=SELECTOR_METAVAR,
            help=f"{SELECTOR_HELP} (default: latest)",
        )


def _list(args: argparse.Namespace) -> int:
    """`snapshot list`: print the snapshots, and the periods that `--at` can reach."""
    settings = load_settings(args, as_of=args.as_of)

    # The list says which snapshot a recovery would use, and that depends on the version of the instances' etcd. So the
    # version counts only on an instance, and is "" elsewhere.
    installed = ""
    with suppress(CallError):  # an operator's machine may have no etcd
        installed = EtcdBinary(settings.etcd.binary).version() if may_be_an_instance(settings) else ""

    # With --as-of, `backups` is the bucket as it was, with clients that read that state.
    clients = Wiring(settings, reads_once=True)
    if (backups := backups_as_of(clients, args.as_of)) is not None:
        clients = backups.clients
    return show_list(clients.bucket, installed, chunks=clients.chunks, as_json=args.json, of=backups)


def _verify(args: argparse.Namespace) -> int:
    """`snapshot verify`: download and check one snapshot, or all."""
    if args.mark and args.as_of is not None:
        raise Refused("--as-of only reads the bucket, so no snapshot can be marked: leave out --mark")
    clients = Wiring(load_settings(args, as_of=args.as_of))
    # With --as-of, read the bucket as it was. `args.name` is passed only so that a time after --as-of is refused.
    if (backups := backups_as_of(clients, args.as_of, args.name)) is not None:
        clients = backups.clients
    # `stored` turns a time or a revision into the newest snapshot up to that point, and leaves a name as it is.
    name = None if args.all else str(stored(clients, args.name))
    return verify(clients.bucket, clients.store, name, mark=args.mark, as_json=args.json)


def _prune(args: argparse.Namespace) -> int:
    """`snapshot prune`: delete what the retention settings do not keep."""
    # A named cluster (`--cluster`) must have published its retention settings. This version's defaults could delete
    # what that cluster keeps. The operator has no file to look them up in, so they are shown first.
    clients = Wiring(load_settings(args, needs=RETENTION))
    if clients.settings.named is not None:
        console.note(*retention_lines(clients.settings, clients.settings.named.publication))
    if not args.dry_run:
        name_subject(clients.settings)  # prints which cluster is about to change
    return prune(clients.bucket, clients.policy, chunks=clients.chunks, dry_run=args.dry_run, as_json=args.json)


def _take(args: argparse.Namespace) -> int:
    """`snapshot take`: store a snapshot of a point in time, of a remote voter, or of the local one."""
    settings = load_settings(args)

    # A point in time needs only the bucket. A snapshot of the present needs a voter: the local one, if this may be an
    # instance.
    if args.at is not None:
        with replay_with(Wiring(settings, reads_once=True), args.at) as replayed:
            return take_at(replayed, as_json=args.json)
    if not may_be_an_instance(settings):
        return take_from_a_voter(Wiring(settings), as_json=args.json)

    instance_wiring = wire(settings)
    generation, status = local_voter(instance_wiring)
    refuse_if_agent_is_busy(settings)
    return take(instance_wiring.tasks, generation, status.db_size_bytes, as_json=args.json)


def _restore_test(args: argparse.Namespace) -> int:
    """`snapshot drill`: run a restore test."""
    # `archive_interval` decides whether the test replays the log archive, so a named cluster must have published it.
    settings = load_settings(args, needs=("snapshots.archive_interval",))
    clients = Wiring(settings)

    # The recorded result stands for the cluster's own instances and bucket. So a test of a bucket copy, or on a
    # machine that is no instance, records nothing.
    is_copy = is_a_copy(clients)
    if is_copy or not may_be_an_instance(settings):
        return restore_test_here(clients, str(stored(clients, args.name)), is_copy=is_copy, as_json=args.json)

    # On an instance the test is the agent's own task. Only the instance's wiring has the tasks and the disk.
    bucket = clients.bucket
    local = wire(settings)
    refuse_if_agent_is_busy(settings)
    return restore_test(bucket, local.tasks, str(stored(clients, args.name)), local.me.instance, as_json=args.json)
