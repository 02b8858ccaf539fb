"""Finds the remains of etcd's v2 API in a member's files. They can stop a newer etcd, and no backup contains them.

The v2 API keeps its data outside the database, in the *v2 store*: a tree of folders and keys. etcd saves that store in
a `.snap` file at each *disk snapshot* (raft's own snapshot, which is no backup). Later writes are in the raft log.

etcd 3.6 exits on data that clients have written through that API (`v2_data_to_load`).

etcd 3.7 has a problem with the raft log too (`v2_requests_to_replay`).
etcd up to 3.5 logs a v2 request for the cluster version and for each start of a member, even with the v2 API off.
etcd 3.7 decodes every entry after the last committed disk snapshot, including those that its database has applied
(etcdserver/apply/apply.go):

- 3.7.0 to 3.7.3 panic at these requests.
- 3.7.4 and later drop them, and panic only at a client's request to the v2 API.
"""

import json
from pathlib import Path
from typing import Any

from agent.etcd.files import wal
from agent.etcd.protobuf_fields import bytes_fields
from agent.model.etcd.v2_data import V2Data


def v2_requests_to_replay(data_dir: Path, cache: wal.SegmentLoader = wal.uncached) -> int:
    """Count the v2 requests after the last disk snapshot, committed or not. Raise like `wal.read`.

    Safe to call while etcd runs.
    """
    # Without `snap_files`, the log starts at the snapshot from which etcd 3.7 would replay it.
    return len(wal.read(data_dir, cache, snap_files=False).v2_requests)


def v2_data_to_load(data_dir: Path, cache: wal.SegmentLoader = wal.uncached) -> V2Data:
    """Return the v2 data on which etcd 3.6 exits, as `etcdutl check v2store` finds it. Raise like `wal.read`."""
    log = wal.read(data_dir, cache)
    if log.start.index == 0:  # there is no .snap file yet, which would hold the v2 store
        return V2Data(requests=len(log.v2_of_clients))

    has_keys = any(_children(folder) for folder in _folders_of_clients(data_dir, log))
    return V2Data(keys=has_keys, requests=len(log.v2_of_clients))


def has_any_v2_data(data_dir: Path, log: wal.Log) -> bool:
    """Return whether the files have anything that a client wrote through the v2 API, which a snapshot would lose.

    Unlike `v2_data_to_load`, it also counts hidden keys, whose names begin with `_`. etcd's check overlooks them, but
    they are a client's data all the same. `log` must have been read with its .snap files.
    """
    has_keys = log.start.index > 0 and any(folder.get("Children") for folder in _folders_of_clients(data_dir, log))
    return has_keys or bool(log.v2_of_clients)


def _folders_of_clients(data_dir: Path, log: wal.Log) -> list[dict[str, Any]]:
    """Return the folders of the v2 store that are empty unless a client has written to them."""
    # Field 2 of the .snap file is raft's snapshot, which `wal.read` has verified. Its field 1 is the v2 store, as JSON.
    snapshot = bytes_fields(wal.snap_path(data_dir, log.start).read_bytes())[2]
    folders = _children(json.loads(bytes_fields(snapshot)[1])["Root"])

    # etcd writes to two of the root's folders itself. Folder "0" has the members. Folder "2" has the lists of users and
    # roles even if they are empty, so only the content of those lists counts (etcd's IsMetaStoreOnly).
    return [
        *(folder for name, folder in folders.items() if name not in ("0", "2")),
        *_children(folders.get("2", {})).values(),
    ]


def _children(node: dict[str, Any]) -> dict[str, Any]:
    """Return a node's children by name, without the hidden ones (`_name`), which etcd's check does not count."""
    return {name: child for name, child in (node.get("Children") or {}).items() if not name.startswith("_")}
