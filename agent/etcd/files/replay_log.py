"""Continues the raft log of a freshly restored directory with archived entries, as a leader's messages to its etcd.

The restored directory is a cluster of its own, so the entries get its term and indexes. Entries about the original
cluster's members are left out, because it lacks those members. The cluster's version and its downgrades are replayed.

Never use it on a member's own directory. Every function may raise Damage or OSError.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import repeat
from pathlib import Path

from agent.etcd.files import wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.records import entry_header, is_v2_request
from agent.etcd.protobuf_fields import bytes_fields, encode_bytes, encode_ints, encode_varint, varint
from agent.model.etcd.versions import dotted, is_newer_minor, minimum_of, minor_of
from agent.model.faults import Refused
from agent.model.known import UnknownReason

DATA = 4  # the field of raftpb.Entry
KEY_REQUESTS = frozenset(b"\x22\x2a\x32")  # the tags of put, delete and transaction in InternalRaftRequest
HEADER, SET_VERSION, SET_MEMBER, SET_DOWNGRADE = 100, 1300, 1301, 1302  # other fields of InternalRaftRequest
APPEND = 3  # raftpb.MsgApp
ENTRIES_TAG, COMMIT_TAG = b"\x3a", b"\x40"  # of raftpb.Message, after type, to, from, term, and the previous entry
MESSAGE_BYTES = 1 << 20

KEPT_ENTRIES = 5000
"""etcd keeps so many applied entries in memory, however large they are. 3.5 has no flag for it."""
SECTION_BYTES = 8 * MESSAGE_BYTES
"""A marker follows after so many bytes. Empty entries fill the section up to `KEPT_ENTRIES`, to displace large ones."""


def require_version(cluster_version: str, installed: str) -> None:
    """Raise Refused if the installed etcd would exit at this version of the cluster. Another instance's may not."""
    line = minor_of(cluster_version)
    if line is not None and is_newer_minor(cluster_version, installed):
        needed = dotted(minimum_of(line))
        raise Refused(f"the replay needs etcd {needed} or later, and {installed} is installed", UnknownReason.OURS)


class ReplayLog:
    """The log of a restored member of two. Its messages come from the other member, which does not exist."""

    def __init__(self, restored: Path, etcd_version: str) -> None:
        log = wal.read(restored, snap_files=False)
        leader = next((change.member for change in log.earlier if change.member != log.member_id), None)
        if leader is None:
            raise Damage("log: the restore has not stored its members")
        self._member = log.member_id
        self._leader = leader
        self._term = log.last_term
        self._version = etcd_version
        self._index = log.last_index  # of the last entry in a message
        self._lag = 0 if is_newer_minor(etcd_version, "3.4") else KEPT_ENTRIES
        self.headers = {  # etcd's peer port requires them (rafthttp/http.go)
            "X-Etcd-Cluster-ID": f"{int(log.cluster_id):x}",
            "X-Server-Version": etcd_version,
            "X-Min-Cluster-Version": "3.0.0",
        }

    @property
    def stored_index(self) -> int:
        """The index that the database reaches once etcd has applied all messages so far, and a marker."""
        return self._index - self._lag

    def messages(self, entries: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the messages that append and commit the entries and a final marker. Raise as `require_version`."""
        marker = self._marker()
        before_index = encode_ints(0, self._term, 0)[:-1]
        previous = self._index
        parts = list[bytes]()
        size = 0
        for data in _data_fields(entries, marker, self._version):
            self._index += 1
            position = before_index + encode_varint(self._index)
            parts += (ENTRIES_TAG, encode_varint(len(position) + len(data)), position, data)
            size += len(data)
            if size >= MESSAGE_BYTES or data is marker[-1]:
                start = encode_ints(APPEND, self._member, self._leader, self._term, self._term, previous)
                yield b"".join((start, *parts, COMMIT_TAG, encode_varint(self._index)))
                previous = self._index
                parts = []
                size = 0

    def _marker(self) -> list[bytes]:
        """Return entries that make etcd store its applied index, which it does only with a change of the database.

        The change is one that no restore keeps: it renames the member. etcd 3.4 lacks that request. It gets so many
        empty entries that it takes a raft snapshot within them, which stores the index too.
        """
        if self._lag:
            return [*repeat(b"", self._lag), encode_bytes(DATA, b"")]
        return [_data_field(SET_MEMBER, encode_ints(self._member) + encode_bytes(2, encode_bytes(1, b"replayed")))]


def _data_field(kind: int, request: bytes) -> bytes:
    return encode_bytes(DATA, encode_bytes(HEADER, encode_ints(1)) + encode_bytes(kind, request))


def _data_fields(entries: Iterable[bytes], marker: list[bytes], etcd_version: str) -> Iterator[bytes]:
    count = size = 0
    for entry in entries:
        try:
            entry_type, _, _, at = entry_header(entry)
            if not entry_type and _is_replayed(entry, at, etcd_version):
                yield entry[at:]
                count, size = count + 1, size + len(entry) - at
        except (IndexError, ValueError) as error:
            raise Damage(f"an archived entry is invalid: {error}") from error
        if size >= SECTION_BYTES:
            yield from repeat(b"", KEPT_ENTRIES - count)
            yield from marker
            count = size = 0

    yield from marker


def _is_replayed(entry: bytes, at: int, etcd_version: str) -> bool:
    """Return whether the Data field at this offset is a v3 request that is not about a member."""
    length, begin = (0, at) if at == len(entry) else varint(entry, at + 1)
    if not length or entry[begin] in KEY_REQUESTS:
        return length > 0
    if is_v2_request(entry, at):
        return False

    request = bytes_fields(entry[begin:])
    if SET_VERSION in request:
        require_version(bytes_fields(request[SET_VERSION]).get(1, b"").decode(), etcd_version)
    if SET_DOWNGRADE in request:  # etcd 3.5 accepts a downgrade to 3.4, and then never starts again
        return minor_of(bytes_fields(request[SET_DOWNGRADE]).get(2, b"").decode()) != (3, 4)

    return SET_MEMBER not in request
