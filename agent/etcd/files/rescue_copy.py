"""Edits the raft log of a copy so that `etcd --force-new-cluster` replays all of it, isolated from its cluster.

Never use it on a member's own directory. Every function may raise Damage or OSError.
"""

from __future__ import annotations

import os
import secrets
from pathlib import Path

import google_crc32c

from agent.etcd.files import records
from agent.etcd.files.inspection import SegmentCache, read_files
from agent.etcd.files.wal import End, Log, rescuable_end, segment_paths, segments_before
from agent.etcd.protobuf_fields import encode_ints
from agent.model.etcd.versions import is_newer_minor
from agent.system import durable_files


def prepare(copy: Path, etcd_version: str) -> None:
    """Mark the log as committed, give it a new cluster ID, and for etcd 3.6 or later empty its v2 requests.

    `--force-new-cluster` keeps the cluster ID, and etcd connects to the other members before it has removed them.
    Running members would mistake the copy for the member itself. They reject raft traffic from another cluster ID.

    A v2 request changes no key of a snapshot, and 3.6 and later may panic on it (see `agent.etcd.files.v2_requests`).
    Older versions need it: they read the cluster version from it, and refuse data that is too new.
    """
    log = mark_committed(copy)
    for path in segments_before(copy, log.start):
        path.unlink()  # rewriting one takes seconds, and a spot notice leaves few
    metadata = encode_ints(log.member_id, secrets.randbits(64))
    _rewrite(copy, metadata, drop_v2=is_newer_minor(etcd_version, than="3.5"))


def mark_committed(copy: Path) -> Log:
    """Append a HardState that commits the whole log, and return the log as it was before that record.

    `--force-new-cluster` discards every entry that its member did not know to be committed. On a surviving member
    those are the writes that the leader acknowledged last.

    - The member's own removal stays uncommitted: etcd would stop at it.
    - A learner gets one more entry, its promotion: without a voter etcd ends with `removed all voters`.
    """
    cache = SegmentCache()
    log, _ = read_files(copy, cache)
    if log.member_id in log.membership_at(rescuable_end(log)).learners:
        _append(log.end, records.ENTRY, records.promotion_entry(rescuable_end(log) + 1, log.last_term, log.member_id))
        log, _ = read_files(copy, cache)
    state = records.HardState(max(log.state.term, log.last_term), _vote(log), max(log.state.commit, rescuable_end(log)))
    if state != log.state or log.torn:
        _append(log.end, records.STATE, encode_ints(state.term, state.vote, state.commit))
    return log


def _vote(log: Log) -> int:
    """Return the vote to keep. A vote is valid only in its own term."""
    return log.state.vote if log.last_term <= log.state.term else 0


def _append(end: End, kind: int, data: bytes) -> None:
    """Append one record, and zero the remains of a torn write after it, as etcd does (fileutil.ZeroToEnd)."""
    written = records.encode_record(kind, data, end.crc)
    with end.path.open("r+b") as file:
        size = max(os.fstat(file.fileno()).st_size, end.offset + len(written))
        file.truncate(end.offset)
        file.seek(end.offset)
        file.write(written)
        file.flush()
        file.truncate(size)
        os.fsync(file.fileno())
    durable_files.sync(end.path.parent)


def _rewrite(copy: Path, metadata: bytes, *, drop_v2: bool) -> None:
    """Write every record of a verified log again: each checksum depends on all records before it."""
    crc = 0
    for path in segment_paths(copy):
        found = records.records(path.read_bytes())
        with path.open("wb") as file:
            for kind, old in found:
                if kind == records.METADATA:
                    new = metadata
                elif kind == records.ENTRY and drop_v2:
                    new = records.without_v2_request(old)
                else:
                    new = old
                file.write(records.encode_record(kind, new, crc))
                crc = google_crc32c.extend(crc, new)
