"""Counts the v2 requests that etcd 3.7 would replay from a member's raft log.

etcd up to 3.5 logs a v2 request for the cluster version and for each start of a member, even with the v2 API off.
etcd 3.7 decodes every entry after the last committed disk snapshot, including those that its database has applied
(etcdserver/apply/apply.go):

- 3.7.0 to 3.7.3 panic at these requests.
- 3.7.4 and later drop them, and panic only at a client's request to the v2 API.
"""

from __future__ import annotations

from pathlib import Path

from agent.etcd.files import wal


def v2_requests_to_replay(data_dir: Path) -> int:
    """Count the v2 requests after the last disk snapshot, committed or not. Raise like `wal.read`.

    Safe to call while etcd runs.
    """
    return len(wal.read(data_dir, snap_files=False).v2_requests)
