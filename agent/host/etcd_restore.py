"""Restores a snapshot to a data directory with etcd's own tool, and copies a data directory for a rescue.

- Nothing is overwritten: the target must not exist.
- The tool's hash check is skipped. The caller has verified the file, which may lack etcd's trailing hash.
- All initial members of a generation restore the same bytes with the same cluster arguments, and so get the same data.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Sequence
from datetime import timedelta
from pathlib import Path
from typing import IO, Final

from agent.etcd.files.btree import Tree, errors_as_damage
from agent.etcd.files.btree_writer import Pair, replace_buckets, write_database
from agent.etcd.files.key_versions import KEYS
from agent.host.etcd_exit import exit_error
from agent.host.scratch_etcd import inherited_environment, timeout_for
from agent.model.faults import Refused, Unavailable
from agent.model.host.needs import HEADROOM_BYTES
from agent.model.ids import PeerUrl
from agent.model.known import UnknownReason
from agent.model.units import size
from agent.system import durable_files, linux
from agent.system.child_process import attached

TOOLS: Final = ("etcdutl", "etcdctl")
"""The restore tools in order of preference. 3.4 has only etcdctl, and from 3.6 on only etcdutl restores."""

HELP_TIMEOUT: Final = timedelta(seconds=10)
FICLONE: Final = 0x40049409  # linux/fs.h
CHUNK_BYTES: Final = 64 << 20


# ---- restore --------------------------------------------------------------------------------------------------------


def restore_tool(binary: str | Path) -> Path:
    """Return the restore tool of this etcd binary. Raise Refused if there is none."""
    for tool in TOOLS:
        if found := tool_beside(binary, tool):
            return found
    raise Refused(f"there is no {' or '.join(TOOLS)} beside {binary} or on PATH: install it", UnknownReason.OURS)


def tool_beside(binary: str | Path, tool: str) -> Path | None:
    """Return one of etcd's tools from beside the etcd binary, from beside its link target, or from PATH."""
    etcd = shutil.which(binary)
    folders = [] if etcd is None else [Path(etcd).parent, Path(etcd).resolve().parent]
    for found in (*(shutil.which(folder / tool) for folder in folders), shutil.which(tool)):
        if found is not None:
            return Path(found)
    return None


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
        f"--initial-cluster={','.join(f'{each}={url}' for each, url in initial_cluster)}",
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
    """Do as `restore`, but move the snapshot instead of copying it. Also raise Damage or OSError.

    The tool restores a copy without the keys, and the snapshot takes over the result. Only restore tests use this.
    """
    keyless, database = into.with_name(f"{into.name}.keyless"), into / "member" / "snap" / "db"
    with snapshot.open("r+b") as whole, errors_as_damage():
        tree = Tree(whole.fileno())
        with keyless.open("wb") as file:
            write_database(file, {**_all_but_keys(tree), KEYS: ()}, tree.meta.page_size)
        restore(tool, keyless, into, name=name, peer_url=peer_url, token=token, initial_cluster=initial_cluster)
        with database.open("rb") as restored:
            replace_buckets(whole, _all_but_keys(Tree(restored.fileno())))
    snapshot.replace(database)


def _all_but_keys(tree: Tree) -> dict[bytes, Iterable[Pair]]:
    return {name: tree.pairs(each) for name, each in tree.buckets().items() if name != KEYS}


def run_tool(command: list[str], subcommand: str, timeout: timedelta) -> None:
    """Run the restore tool to its end. Raise if it cannot start, times out or exits with an error."""
    doing, seconds = f"{Path(command[0]).name} {subcommand}", timeout.total_seconds()
    with durable_files.refusing(doing):
        try:
            done = subprocess.run(
                attached(command),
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
    return inherited_environment() | {"ETCDCTL_API": "3"}


# ---- copy -----------------------------------------------------------------------------------------------------------


def copy_data_dir(source: Path, into: Path) -> None:
    """Copy the member files of a *stopped* etcd. Uses no hard links, because etcd will write to the copy.

    If the filesystem supports it, the copy shares blocks. It then needs space only for the raft log, which a rescue
    rewrites, and for etcd's writes. It is not synced. On any failure, raises Refused and removes the partial copy.
    """
    if into.exists():
        raise Refused(f"copying {source}: {into} already exists", UnknownReason.OURS)
    with durable_files.refusing(f"copying {source} to {into}"):
        files = [path for path in sorted((source / "member").rglob("*")) if path.is_file() and _is_needed(path)]
        unshared = [path for path in files if path.suffix == ".wal"] if _shares_blocks(files, into.parent) else files
        _check_free_space(into.parent, sum(path.stat().st_size for path in unshared))
        try:
            for path in files:
                target = into / path.relative_to(source)
                target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
                _copy(path, target)
            into.chmod(0o700)
        except OSError:
            shutil.rmtree(into, ignore_errors=True)
            raise


def _is_needed(path: Path) -> bool:
    """Exclude preallocated log segments, partly received databases and symbolic links."""
    return path.suffix != ".tmp" and not path.name.startswith("tmp") and not path.is_symlink()


def _check_free_space(folder: Path, size_bytes: int) -> None:
    free = shutil.disk_usage(folder).free
    wanted = size_bytes + HEADROOM_BYTES
    if free < wanted:
        detail = f"{size(free)} are free on {folder}, and a temporary etcd takes {size(wanted)}"
        raise Refused(detail, UnknownReason.OURS)


def _shares_blocks(files: Sequence[Path], folder: Path) -> bool:
    """Return whether copies of these files in `folder` can share their blocks, as on XFS and Btrfs."""
    if not files:
        return False
    with files[0].open("rb") as old, tempfile.TemporaryFile(dir=folder) as probe:
        return _try_clone(old, probe)


def _try_clone(old: IO[bytes], new: IO[bytes]) -> bool:
    try:
        fcntl.ioctl(new, FICLONE, old.fileno())
    except OSError:
        return False
    return True


def _copy(source: Path, target: Path) -> None:
    with source.open("rb", buffering=0) as old, target.open("xb", buffering=0) as new:
        if _try_clone(old, new):
            return
        left = os.fstat(old.fileno()).st_size
        while left > 0:
            done = linux.copy_bytes(old.fileno(), new.fileno(), min(left, CHUNK_BYTES))
            if done == 0:
                raise OSError(0, f"{source} became shorter: does etcd run on it?")
            left -= done
