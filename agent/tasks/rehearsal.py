"""Rehearses the steps of a recovery on a private database, for a restore test.

A step may fail because of the snapshot, or because of this instance: its etcd, its restore tool or its disk. The error
does not tell which. So `fault_of_instance` repeats the steps on an empty database, which is known to be valid.
"""

from dataclasses import replace
from datetime import datetime
from pathlib import Path

from agent.etcd.files.btree import Tree
from agent.etcd.files.btree_writer import replace_buckets
from agent.etcd.files.data_directory import database_in
from agent.etcd.files.empty_database import empty_database
from agent.host.etcd_restore import NewMember, can_bump_revisions, restore_source, restore_tool
from agent.host.scratch import translate_copy_errors
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase
from agent.host.scratch_etcd import NO_PEER, scratch_etcd
from agent.model.bucket.generation import start_index_at
from agent.model.faults import CallError
from agent.model.ids import PeerUrl
from agent.tasks.context import TaskContext

MEMBER = "drill"
"""The name of the temporary etcd's member."""


def restore_and_start(context: TaskContext, database: Path, taken_at: datetime) -> None:
    """Restore the database as an initial member does, and wait until etcd has loaded it and has a quorum.

    The database is used up, and its folder must be private. `taken_at` is any recent time, from which the raised raft
    index is computed. Raise Refused, Unavailable, Damage or OSError.
    """
    # A recovery goes without the revision bump if the tool has none.
    can_bump = can_bump_revisions(restore_tool(context.binary))
    bump = context.bump_revision if can_bump else 0

    data = database.with_name("data")
    url = PeerUrl(NO_PEER)
    member = NewMember(MEMBER, url, token=database.parent.name, initial_cluster=[(MEMBER, url)])
    restore_source(context.binary, database, data, member, bump_revision=bump, raft_index=start_index_at(taken_at))

    _prepare_for_temporary_etcd(database_in(data))
    with scratch_etcd(context.binary, data, MEMBER):
        pass  # entering the block has waited for etcd's start, which is all that is tested


def fault_of_instance(
    context: TaskContext, replays: ReplayEtcd | None, folder: Path, taken_at: datetime
) -> CallError | None:
    """Return why this instance cannot replay on, restore or start even an empty database. None: it can.

    `replays` is None if the log archive is off. `folder` is created here, inside a private one.
    """
    database = folder / "empty.db"
    try:
        with translate_copy_errors("the restored data"):
            folder.mkdir()
            database.write_bytes(empty_database())
            if replays is not None:
                database = ScratchDatabase.open(replace(replays, in_place=True), database).with_entries(()).path
            restore_and_start(context, database, taken_at)
    except CallError as fault:
        return fault
    return None


def _prepare_for_temporary_etcd(database: Path) -> None:
    """Make the two changes by which a restore test's database differs from a recovery's."""
    with database.open("r+b") as file:
        tree = Tree(file.fileno())
        auth = dict(tree.pairs(tree.buckets().get(b"auth")))
        meta = dict(tree.pairs(tree.buckets().get(b"meta")))

        # Every local user can reach the temporary etcd's port, and could otherwise read the keys.
        auth[b"authEnabled"] = b"\x01"

        # A revision bump schedules a compaction. etcd's start does not wait for it, so it would test nothing, and only
        # take memory and disk writes from the member on this instance.
        if b"scheduledCompactRev" in meta:
            meta[b"finishedCompactRev"] = meta[b"scheduledCompactRev"]

        replace_buckets(file, {b"auth": sorted(auth.items()), b"meta": sorted(meta.items())})
