"""Which entries make a replay doubtful. `archive/test_shipper_and_replay.py` shows the bug on real etcd."""

from __future__ import annotations

import pytest

from agent.etcd.files.refused_transactions import RefusedTransactions
from agent.etcd.library import etcdrpc
from agent.etcd.protobuf_fields import encode_bytes, encode_ints

PUT = etcdrpc.RequestOp(request_put=etcdrpc.PutRequest(key=b"k"))


def read(revision):
    return etcdrpc.RequestOp(request_range=etcdrpc.RangeRequest(key=b"k", revision=revision))


def entry(field, request):
    return encode_ints(0, 2, 77) + encode_bytes(4, encode_bytes(field, request) + encode_bytes(100, encode_ints(1)))


def transaction(**branches):
    return entry(6, etcdrpc.TxnRequest(**branches).SerializeToString())


def compaction(revision):
    return entry(7, encode_ints(revision))


LOGS = {
    # on a database with the revisions 10 to 20
    "a compacted revision": ([transaction(success=[PUT, read(9)])], True),
    "in the other branch": ([transaction(failure=[read(9), PUT])], True),
    "a future revision": ([transaction(success=[PUT, read(21)])], True),
    "one that the log compacts": ([compaction(15), transaction(success=[PUT, read(14)])], True),
    "the oldest and the newest": ([transaction(success=[PUT, read(10), read(20)])], False),
    "one that the log may have added": ([transaction(success=[PUT]), transaction(success=[PUT, read(21)])], False),
    "no revision": ([transaction(success=[PUT, read(0), read(-1)])], False),
    "a branch that only reads": ([transaction(success=[PUT], failure=[read(9), read(8)])], False),
    "a compaction that etcd refuses": ([compaction(99), transaction(success=[PUT, read(14)])], False),
    "empty and invalid entries": ([encode_ints(0, 2, 77), entry(6, b"\x12\x7f")], False),
}


@pytest.mark.parametrize(("entries", "is_doubtful"), LOGS.values(), ids=LOGS)
def test_a_write_beside_a_read_that_cannot_succeed(entries, is_doubtful) -> None:
    refused = RefusedTransactions(oldest=10, newest=20)
    assert list(refused.watch(entries)) == entries
    assert refused.doubt.startswith("entry 77 ") == is_doubtful
