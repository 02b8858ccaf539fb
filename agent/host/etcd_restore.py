"""Restores a snapshot to a data directory with etcd's own tool.

- Nothing is overwritten: the target must not exist.
- The tool's hash check is skipped. The caller has verified the file, which may lack etcd's trailing hash.
- All initial members of a generation restore the same bytes with the same cluster arguments, and so get the same data.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterable, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

from agent.etcd.files.btree import Tree, errors_as_damage
from agent.etcd.files.btree_writer import Pair, replace_buckets, write_database
from agent.etcd.files.key_versions import KEYS
from agent.host.etcd_binary import tool_beside
from agent.host.etcd_exit import exit_error
from agent.host.scratch_etcd import inherited_environment, timeout_for
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.child_process import attached

TOOLS: Final = ("etcdutl", "etcdctl")
"""The restore tools in order of preference. 3.4 has only etcdctl, and from 3.6 on only etcdutl restores."""

HELP_TIMEOUT: Final = timedelta(seconds=10)


def restore_tool(binary: str | Path) -> Path:
    """Return the restore tool of this etcd binary. Raise Refused if there is none."""
    for tool in TOOLS:
        if path := tool_beside(binary, tool):
            return path
    raise Refused(f"there is no {' or '.join(TOOLS)} beside {binary} or on PATH: install it", UnknownReason.OURS)


def can_bump_revisions(tool: Path) -> bool:
    """Return whether the tool's help lists `--bump-revision` (etcd 3.5.10 and later)."""
    doing = f"{tool} snapshot restore --help"
    with durable_files.refusing(doing):
        try:
            done = subprocess.run(
                [tool, "snapshot", "restore", "--help"],
                env=_environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=HELP_TIMEOUT.total_seconds(),
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise Unavailable(UnknownReason.TIMEOUT, f"{doing} did not end in time") from error
    return b"--bump-revision" in done.stdout + done.stderr


def restore(
    tool: Path,
    snapshot: Path,
    into: Path,
    *,
    name: str,
    peer_url: PeerUrl,
    token: str,
    initial_cluster: Sequence[tuple[str, PeerUrl]],
    bump_revision: int = 0,
) -> None:
    """Restore the snapshot to `into`, as the data directory of a member of a new cluster.

    `name` and `peer_url` are this member's. `initial_cluster` has those of all initial members, and `token` is etcd's
    `--initial-cluster-token`.

    A positive `bump_revision` raises the revision by that amount and marks all earlier revisions as compacted. A
    watching client then gets an error and resynchronizes, instead of silently missing events.

    Raise `exit_error` if the tool fails, and Unavailable if it exceeds a timeout that grows with the snapshot's size.
    Partial output is removed.
    """
    if into.exists():
        raise Refused(f"restoring {snapshot}: {into} already exists", UnknownReason.OURS)

    command = [
        *(str(tool), "snapshot", "restore", str(snapshot), f"--data-dir={into}", "--skip-hash-check"),
        *(f"--name={name}", f"--initial-advertise-peer-urls={peer_url}", f"--initial-cluster-token={token}"),
        f"--initial-cluster={','.join(f'{member}={url}' for member, url in initial_cluster)}",
        *((f"--bump-revision={bump_revision}", "--mark-compacted") if bump_revision > 0 else ()),
    ]

    try:
        run_tool(command, "snapshot restore", timeout_for(snapshot))
    except (Refused, Unavailable):
        shutil.rmtree(into, ignore_errors=True)
        raise


def restore_in_place(
    tool: Path,
    snapshot: Path,
    into: Path,
    *,
    name: str,
    peer_url: PeerUrl,
    token: str,
    initial_cluster: Sequence[tuple[str, PeerUrl]],
) -> None:
    """Restore like `restore`, but move the snapshot's file into `into` instead of copying it.

    That saves the time and space for a second database. The snapshot is changed on the way, so it must be a private
    copy, which is of no use after a failure. A small file remains beside `into`, so use a working folder.
    Raise as `restore` does, or Damage or OSError.

    A *bucket* here is a table of etcd's database. The keys are in the bucket `KEYS`, which is nearly all of the file.
    Without a revision bump, the tool changes only the other buckets.
    """
    keyless = into.with_name(f"{into.name}.keyless")
    database = into / "member" / "snap" / "db"
    with snapshot.open("r+b") as whole, errors_as_damage():
        # 1. Let the tool restore a small copy that has everything but the keys. It writes the new cluster's members.
        tree = Tree(whole.fileno())
        with keyless.open("wb") as file:
            write_database(file, {**_all_but_keys(tree), KEYS: ()}, tree.meta.page_size)
        restore(tool, keyless, into, name=name, peer_url=peer_url, token=token, initial_cluster=initial_cluster)

        # 2. Write the restored buckets back into the snapshot, beside its keys.
        with database.open("rb") as restored:
            replace_buckets(whole, _all_but_keys(Tree(restored.fileno())))

    # 3. The snapshot becomes the restored directory's database.
    snapshot.replace(database)


def _all_but_keys(tree: Tree) -> dict[bytes, Iterable[Pair]]:
    """Return the content of each bucket but `KEYS`, by name. It is read lazily, so the file must stay open."""
    return {name: tree.pairs(bucket) for name, bucket in tree.buckets().items() if name != KEYS}


def run_tool(command: list[str], subcommand: str, timeout: timedelta) -> None:
    """Run the restore tool to its end. `subcommand` only names the call in messages.

    Raise Refused if it cannot start, Unavailable after the timeout, and `exit_error` if it exits with an error.
    """
    doing = f"{Path(command[0]).name} {subcommand}"
    seconds = timeout.total_seconds()
    with durable_files.refusing(doing):
        try:
            done = subprocess.run(
                attached(command),  # the tool is killed if this thread or the agent ends
                env=_environment(),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=seconds,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise Unavailable(UnknownReason.TIMEOUT, f"{doing} did not end within {seconds:.0f} s") from error
    if done.returncode != 0:
        raise exit_error(f"{doing} failed", done.returncode, done.stdout)


def _environment() -> dict[str, str]:
    """Return the tool's environment. It selects etcdctl's v3 API, which has the command `snapshot`."""
    return inherited_environment() | {"ETCDCTL_API": "3"}
