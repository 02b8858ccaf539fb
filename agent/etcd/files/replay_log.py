"""Appends archived entries to the raft log of a freshly restored directory, so that etcd applies them when it starts.

The restored directory is a cluster of its own, so the entries get its term and indexes. Entries about the original
cluster's members and version are left out: they change no key, lease, user or alarm, and name members that it lacks.

Never use it on a member's own directory. Every function may raise Damage or OSError.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import google_crc32c

from agent.etcd.files import wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import ENTRY, STATE, encode_record, entry_header, is_v2_request
from agent.etcd.protobuf_fields import bytes_fields, encode_bytes, encode_ints, encode_varint, varint

DATA = 4  # the field of raftpb.Entry
KEY_REQUESTS = frozenset(b"\x22\x2a\x32")  # the tags of put, delete and transaction in InternalRaftRequest
HEADER, SET_VERSION, SET_MEMBER, SET_DOWNGRADE = 100, 1300, 1301, 1302  # other fields of InternalRaftRequest


def append_committed(restored: Path, entries: Iterable[bytes]) -> int:
    """Append the entries and a final marker as committed, and return the marker's index.

    etcd stores its applied index only together with a change of the database. The marker makes one that no restore
    keeps: it renames the member. So a database with that index has all entries.
    """
    log = wal.read(restored, snap_files=False)
    index, crc, term = log.last_index, log.end.crc, log.last_term
    renaming = encode_bytes(SET_MEMBER, encode_ints(log.member_id) + encode_bytes(2, encode_bytes(1, b"replayed")))
    marker = encode_bytes(DATA, encode_bytes(HEADER, encode_ints(1)) + renaming)
    before_index = encode_ints(0, term, 0)[:-1]
    with log.end.path.open("r+b", buffering=1 << 20) as file:
        file.seek(log.end.offset)
        for data in _data_fields(entries, marker):
            index += 1
            entry = before_index + encode_varint(index) + data
            file.write(encode_record(ENTRY, entry, crc))
            crc = google_crc32c.extend(crc, entry)
        file.write(encode_record(STATE, encode_ints(term, 0, index), crc))
    return index


def _data_fields(entries: Iterable[bytes], marker: bytes) -> Iterator[bytes]:
    for entry in entries:
        try:
            entry_type, _, _, at = entry_header(entry)
            if not entry_type and _changes_data(entry, at):
                yield entry[at:]
        except (IndexError, ValueError) as error:
            raise Damage(f"an archived entry is invalid: {error}") from error
    yield marker


def _changes_data(entry: bytes, at: int) -> bool:
    """Return whether the Data field at this offset is a v3 request that is not about the cluster itself."""
    length, begin = (0, at) if at == len(entry) else varint(entry, at + 1)
    if not length or entry[begin] in KEY_REQUESTS:
        return length > 0
    return not is_v2_request(entry, at) and not {SET_VERSION, SET_MEMBER, SET_DOWNGRADE} & set(
        bytes_fields(entry[begin:])
    )
