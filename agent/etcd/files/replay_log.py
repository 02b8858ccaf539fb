"""Turns archived raft entries into the messages with which a temporary etcd applies them.

A replay restores the snapshot as one member of a new cluster of two. The other member does not exist. The agent sends
raft messages in that member's name, as if it were the leader, and etcd applies their entries like any follower.

- The new cluster has its own term and indexes, so the entries are renumbered.
- Entries about the original cluster's members are left out, because the new cluster lacks those members. So are empty
  entries, and requests of the v2 API.
- Changes of the cluster's version, and its downgrades, are replayed.
- The agent learns how far etcd has got from the applied index in the database file. etcd does not store that index
  after every entry, so the agent adds *markers*: entries whose only purpose is to make etcd store it.

Never use it on a member's own directory. Every function may raise Damage or OSError.
"""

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

# Protobuf's field numbers, tags and values.
DATA = 4  # the field of raftpb.Entry
KEY_REQUESTS = frozenset(b"\x22\x2a\x32")  # the tags of put, delete and transaction in InternalRaftRequest
HEADER, SET_VERSION, SET_MEMBER, SET_DOWNGRADE = 100, 1300, 1301, 1302  # other fields of InternalRaftRequest
APPEND = 3  # raftpb.MsgApp
ENTRIES_TAG, COMMIT_TAG = b"\x3a", b"\x40"  # of raftpb.Message, after type, to, from, term, and the previous entry

MESSAGE_BYTES = 1 << 20
"""A message is closed as soon as its entries have this many bytes."""

KEPT_ENTRIES = 5000
"""etcd keeps this many applied entries in memory, however large they are. 3.5 has no flag to lower the number."""

SECTION_BYTES = 8 * MESSAGE_BYTES
"""The entries are sent in *sections* of about this many bytes, and each section ends with a marker.

A section with few entries is filled up to `KEPT_ENTRIES` with empty ones. They push the large entries out of etcd's
memory, where 5,000 entries of 1 MB each would take 5 GB.
"""


def require_version(cluster_version: str, installed: str) -> None:
    """Raise Refused if the installed etcd is too old for this version of the cluster.

    The refusal has the reason OURS, because the archive is not at fault: another instance may have a newer etcd.
    """
    line = minor_of(cluster_version)
    if line is not None and is_newer_minor(cluster_version, installed):
        needed = dotted(minimum_of(line))
        raise Refused(f"the replay needs etcd {needed} or later, and {installed} is installed", UnknownReason.OURS)


class ReplayLog:
    """The raft log of the restored member, and the messages that continue it. `restored` is its data directory."""

    def __init__(self, restored: Path, etcd_version: str) -> None:
        log = wal.read(restored, snap_files=False)
        # The restore has logged the addition of both members, before the log's start (`earlier`). The member that is
        # not the temporary etcd itself is the one in whose name the agent sends.
        leader = next((change.member for change in log.earlier if change.member != log.member_id), None)
        if leader is None:
            raise Damage("log: the restore has not stored its members")

        self._member = log.member_id
        self._leader = leader
        self._term = log.last_term
        self._version = etcd_version
        self._index = log.last_index  # of the last entry in a message
        # How far the database's index may stay behind the last entry that was sent. On etcd 3.4, a marker makes etcd
        # store the index at some point within `KEPT_ENTRIES` empty entries (see `_marker`). A newer etcd stores it at
        # the marker itself.
        self._lag = 0 if is_newer_minor(etcd_version, "3.4") else KEPT_ENTRIES
        self.headers = {  # etcd's peer port requires them (rafthttp/http.go)
            "X-Etcd-Cluster-ID": f"{int(log.cluster_id):x}",
            "X-Server-Version": etcd_version,
            "X-Min-Cluster-Version": "3.0.0",
        }

    @property
    def stored_index(self) -> int:
        """The index to wait for in the database after a message. After a marker, it shows that all is applied."""
        return self._index - self._lag

    def messages(self, entries: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the messages that append and commit the entries and a final marker.

        Raise Refused at an entry that raises the cluster's version above the installed etcd's.
        """
        marker = self._marker()

        # Each raftpb.Entry begins with its type (0), its term and the tag of its index. [:-1] cuts off the index.
        entry_start = encode_ints(0, self._term, 0)[:-1]

        previous = self._index  # the entry before the current message
        parts = list[bytes]()
        size = 0
        for data in _data_fields(entries, marker, self._version):
            self._index += 1
            position = entry_start + encode_varint(self._index)
            parts += (ENTRIES_TAG, encode_varint(len(position) + len(data)), position, data)
            size += len(data)

            # A message also ends with a marker's last entry. `is` distinguishes that entry from an archived one with
            # the same bytes.
            if size >= MESSAGE_BYTES or data is marker[-1]:
                # The fields are: type, to, from, term, and the term and index of the previous entry.
                start = encode_ints(APPEND, self._member, self._leader, self._term, self._term, previous)
                yield b"".join((start, *parts, COMMIT_TAG, encode_varint(self._index)))
                previous = self._index
                parts = []
                size = 0

    def _marker(self) -> list[bytes]:
        """Return the Data fields of a marker's entries.

        etcd stores its applied index only with a change of the database. So the marker renames the temporary member.
        That leaves no trace in a later cluster, because every restore replaces the members.
        """
        # etcd 3.4 lacks the request to rename a member. It gets so many empty entries that it takes a raft snapshot
        # within them, which stores the index too. The last entry is empty as well, but is encoded differently, so that
        # `messages` can recognise the marker's end.
        if self._lag:
            return [*repeat(b"", self._lag), encode_bytes(DATA, b"")]

        # The request has the member's ID (1) and its attributes (2), whose first field is the name.
        rename = encode_ints(self._member) + encode_bytes(2, encode_bytes(1, b"replayed"))
        return [_encode_request(SET_MEMBER, rename)]


def _encode_request(kind: int, request: bytes) -> bytes:
    """Return an entry's Data field with an InternalRaftRequest of this kind. Its header has only a request ID, 1."""
    return encode_bytes(DATA, encode_bytes(HEADER, encode_ints(1)) + encode_bytes(kind, request))


def _data_fields(entries: Iterable[bytes], marker: list[bytes], etcd_version: str) -> Iterator[bytes]:
    """Yield the Data field of each entry to send.

    These are the archived entries that are replayed, the empty entries that fill up a section, and the markers.
    """
    count = size = 0  # the entries and bytes of the current section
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
    """Return whether the Data field at this offset is a v3 request that is not about a member.

    Raise Refused if it sets a cluster version that this etcd cannot run.
    """
    # The two common cases need no decoding: an empty entry is left out, and a request about keys is replayed. The
    # request has `length` bytes from `begin` on. An entry that ends at `at` has no Data field.
    length, begin = (0, at) if at == len(entry) else varint(entry, at + 1)
    if not length or entry[begin] in KEY_REQUESTS:
        return length > 0
    if is_v2_request(entry, at):
        return False

    # The version is field 1 of a SET_VERSION request, and field 2 of a SET_DOWNGRADE request.
    request = bytes_fields(entry[begin:])
    if SET_VERSION in request:
        require_version(bytes_fields(request[SET_VERSION]).get(1, b"").decode(), etcd_version)
    if SET_DOWNGRADE in request:
        # A downgrade to 3.4 is left out: etcd 3.5 would accept it, and then never start again.
        return minor_of(bytes_fields(request[SET_DOWNGRADE]).get(2, b"").decode()) != (3, 4)

    return SET_MEMBER not in request
