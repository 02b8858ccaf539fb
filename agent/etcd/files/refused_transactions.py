"""Makes a replay refuse the transactions that a cluster on etcd 3.5 or 3.6 refused, and no others.

A transaction fails as a whole if it reads at a revision that is compacted or does not exist yet, or reads a key that
its user may not read. But in these lines only the member at which the client waits makes those reads. Any other member
skips them, misses the error, and applies the writes (https://github.com/etcd-io/etcd/issues/18667). A replay's etcd is
such a member. So what the cluster did depends on its voters at that entry:

- A single voter has received the transaction itself, because a learner accepts none. The replay must check the reads.
  etcd skips only those at the top level, so each read is put into a nested transaction.
- Of several voters, all but one have skipped the reads. The replay gets the entry unchanged, and does as they did.

A single voter skips the reads too if its client no longer waits: after a timeout, or when it applies its last entries
again after a crash. The log alone does not show that. A replay compares the cluster's later revisions, and may be
repeated with `without_reads`. A rescue has the member's database, which shows what a restart has applied again.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from agent.etcd.files.records import change_in, entry_header
from agent.etcd.files.wal import Membership, after_change
from agent.etcd.protobuf_fields import bytes_fields, encode_bytes, fields, varint

# Protobuf's field numbers.
DATA = 4  # of raftpb.Entry
TRANSACTION = 6  # of InternalRaftRequest
SUCCESS, FAILURE = 2, 3  # of TxnRequest: its two branches
READ, NESTED = 1, 4  # of RequestOp

# The first bytes of a request that is a transaction, and of an operation that is a read.
TRANSACTION_TAG = encode_bytes(TRANSACTION, b"")[:1]
READ_TAG = encode_bytes(READ, b"")[:1]

COUNT_ONLY = b"\x48\x01"
"""Sets field 9 of a RangeRequest. etcd then makes the same checks, and loads no values."""


@dataclass(slots=True)
class CheckedReads:
    """Prepares the entries of a replay, and follows their changes of the members."""

    membership: Membership  # of the original cluster, after the entries so far

    def prepare(self, entries: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the entries. While there is a single voter, their reads are nested, so that etcd checks them."""
        for entry in entries:
            # An invalid entry is for the replay to reject.
            with suppress(IndexError, ValueError, TypeError, AttributeError):
                if (change := change_in(entry)) is not None:
                    self.membership = after_change(self.membership, change)
            yield _with_reads(entry, _nested) if len(self.membership.voters) == 1 else entry


def without_reads(entries: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the entries without the reads that a member skips. Then etcd of any line applies the writes."""
    return (_with_reads(entry, lambda _branch, _operation: b"") for entry in entries)


def _nested(branch: int, operation: bytes) -> bytes:
    """Return a field of this branch with a transaction that has no condition, and makes only this read."""
    read = encode_bytes(READ, bytes_fields(operation)[READ] + COUNT_ONLY)
    return encode_bytes(branch, encode_bytes(NESTED, encode_bytes(SUCCESS, read)))


def _with_reads(entry: bytes, replace_read: Callable[[int, bytes], bytes]) -> bytes:
    """Return the entry with each read at the top level of its transaction replaced. Any other entry is unchanged.

    Both branches count, because etcd checks the permissions of both, whichever it takes.
    """
    # An empty entry has no request and raises here. So may an invalid one, which is for the replay to reject.
    with suppress(IndexError, ValueError):
        entry_type, _, _, at = entry_header(entry)
        begin = varint(entry, at + 1)[1]  # the request follows the tag and the length of the Data field
        if entry_type or not entry.startswith(TRANSACTION_TAG, begin):
            return entry

        # The transaction has `length` bytes from `first` on. The request's header follows it, and names the user.
        length, first = varint(entry, begin + 1)
        parts = []
        for field, part in fields(entry[first : first + length]):
            if not isinstance(part, bytes):
                raise ValueError("a transaction has only messages as fields")
            is_read = field in (SUCCESS, FAILURE) and part.startswith(READ_TAG)
            parts.append(replace_read(field, part) if is_read else encode_bytes(field, part))

        request = encode_bytes(TRANSACTION, b"".join(parts)) + entry[first + length :]
        return entry[:at] + encode_bytes(DATA, request)
    return entry
