"""Finds the transactions that a replay on etcd 3.5 or 3.6 may apply although the cluster refused them.

A transaction fails as a whole if it reads at a revision that is compacted or does not exist yet. But only the member
that received the request makes its reads. Any other skips them, misses the error, and applies the writes
(https://github.com/etcd-io/etcd/issues/18667). A replay's etcd is such a member. All later revisions are then too high,
so an acknowledged compare-and-swap can fail in the replay.

The entries do not show which branch a transaction took, so a finding is no proof. The replay goes on, and its result
carries the finding as a *doubt*, which the manifest and the commands' warnings repeat.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from agent.etcd.files.records import entry_header
from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields, varint

LAST_AFFECTED = "3.6"
"""The last minor version of etcd with this bug. A replay on a newer etcd does not use `RefusedTransactions`."""

# Protobuf's field numbers.
TRANSACTION, COMPACTION = 6, 7  # of InternalRaftRequest
TAGS = (TRANSACTION << 3 | 2, COMPACTION << 3 | 2)  # the first byte of such a request: its field, and the wire type 2
BRANCHES = (2, 3)  # of TxnRequest: success and failure
READ, REVISION = 1, 4  # the read in a RequestOp, and the revision in that read (RangeRequest)

NEGATIVE = 1 << 63
"""A negative revision is decoded as a number of at least this size. Like 0, it asks for the newest revision."""


@dataclass(slots=True)
class RefusedTransactions:
    """Tracks the range of revisions that can be read while entries are replayed, and notes a read outside it.

    The caller passes the compact revision and the revision of the database on which the replay begins.
    """

    oldest: int  # the revision of the last compaction
    newest: int
    """An upper limit of the newest revision. Each entry counts as one revision, although some add none. So a read just
    beyond the true revision may go unnoticed, but a read that was valid is never taken for one in the future.
    """
    doubt: str = ""  # describes the first transaction that reads outside this range; "": none so far

    def watch(self, entries: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the entries unchanged, and examine each on its way. `doubt` is final once all are consumed."""
        for entry in entries:
            # An empty entry has no request and raises here. So may an invalid one, which is for the replay to reject.
            with suppress(IndexError, ValueError):
                self._note(entry)
            self.newest += 1
            yield entry

    def _note(self, entry: bytes) -> None:
        """Follow a compaction, and note a doubt at a transaction that reads an unavailable revision."""
        entry_type, _, index, at = entry_header(entry)
        begin = varint(entry, at + 1)[1]  # the request follows the tag and the length of the Data field
        if entry_type or entry[begin] not in TAGS:
            return

        # A compaction names its revision in field 1. etcd refuses a compaction outside the range, so that one is
        # ignored here. If the request is a transaction, `compacted` is 0 and is ignored too.
        request = bytes_fields(entry[begin:])
        compacted = int_fields(request.get(COMPACTION, b"")).get(1, 0)
        if self.oldest < compacted <= self.newest:
            self.oldest = compacted

        for revision in _read_beside_writes(request.get(TRANSACTION, b"")):
            if not self.doubt and not self.oldest <= revision <= self.newest:
                self.doubt = (
                    f"entry {index} is a transaction that reads at the unavailable revision {revision}:"
                    " etcd refuses it, but its replay may have applied it, and so undone a later compare-and-swap"
                )


def _read_beside_writes(transaction: bytes) -> Iterator[int]:
    """Yield each specific revision at which the transaction reads, in a branch that may also write.

    A branch that only reads does no harm, because the replay has nothing to apply. A nested transaction counts as a
    write, and its own reads are not examined.
    """
    operations = [(field, value) for field, value in fields(transaction) if isinstance(value, bytes)]
    for branch in BRANCHES:
        of_branch = [value for field, value in operations if field == branch]
        if len(of_branch) > 1:  # it takes two operations to both read and write
            # `reads` has None in the place of each operation that is no read. So `None in reads` means "may write".
            reads = [bytes_fields(operation).get(READ) for operation in of_branch]
            revisions = (int_fields(read).get(REVISION, 0) for read in reads if read is not None)
            yield from (revision for revision in revisions if 0 < revision < NEGATIVE and None in reads)
