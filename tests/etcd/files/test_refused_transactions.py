"""Which entries a replay rewrites. `archive/test_refused_transactions.py` shows the effect on real etcd."""

import json

import pytest

from agent.etcd.files.records import ChangeKind
from agent.etcd.files.refused_transactions import CheckedReads, without_reads
from agent.etcd.files.wal import Membership
from agent.etcd.library import etcdrpc
from agent.etcd.protobuf_fields import encode_bytes, encode_ints
from agent.model.etcd.members import MemberEntry
from agent.model.ids import MemberId, PeerUrl

ALONE = Membership.of([MemberEntry(MemberId(1), "a", (PeerUrl("http://a"),))])

PUT = etcdrpc.RequestOp(request_put=etcdrpc.PutRequest(key=b"k"))
READ = etcdrpc.RequestOp(request_range=etcdrpc.RangeRequest(key=b"k", revision=9))
COUNT = etcdrpc.RequestOp(request_range=etcdrpc.RangeRequest(key=b"k", revision=9, count_only=True))
NESTED = etcdrpc.RequestOp(request_txn=etcdrpc.TxnRequest(success=[COUNT]))


def entry(field, request):
    return encode_ints(0, 2, 77) + encode_bytes(4, encode_bytes(field, request) + encode_bytes(100, encode_ints(1)))


def transaction(**branches):
    return entry(6, etcdrpc.TxnRequest(compare=[etcdrpc.Compare(key=b"k")], **branches).SerializeToString())


def change(kind, member, **context):
    request = encode_ints(0, kind, member) + encode_bytes(4, json.dumps(context).encode())
    return encode_ints(1, 2, 77) + encode_bytes(4, request)


def voter(member, url):
    return change(ChangeKind.ADD, member, peerURLs=[url])


def learner(member, url):
    return change(ChangeKind.ADD_LEARNER, member, peerURLs=[url], isLearner=True)


def promotion(member):
    return change(ChangeKind.ADD, member, isPromote=True)


def removal(member):
    return change(ChangeKind.REMOVE, member)


def test_the_reads_of_both_branches_are_nested_or_left_out() -> None:
    logged = [transaction(success=[PUT, READ, NESTED], failure=[READ])]
    assert list(CheckedReads(ALONE).prepare(logged)) == [transaction(success=[PUT, NESTED, NESTED], failure=[NESTED])]
    assert list(without_reads(logged)) == [transaction(success=[PUT, NESTED])]


def test_other_entries_are_unchanged() -> None:
    empty = encode_ints(0, 2, 77)
    invalid = [b"", entry(6, b"\x12\x7f"), entry(6, b"\x10\x01"), encode_ints(2, 2, 77)]
    logged = [empty, entry(7, encode_ints(15)), transaction(success=[PUT]), *invalid]
    assert list(CheckedReads(ALONE).prepare(logged)) == logged


LOGS = {
    # the changes in a cluster of one, and whether it has a single voter after them
    "a learner": ([learner(2, "http://b")], True),
    "a promotion": ([learner(2, "http://b"), promotion(2)], False),
    "an added voter": ([voter(2, "http://b")], False),
    "a removal": ([voter(2, "http://b"), removal(1)], True),
    "a voter whose URL is in use": ([voter(2, "http://a")], True),
    "the promotion of a removed learner": ([learner(2, "http://b"), removal(2), promotion(2)], True),
    "the promotion of a second learner": ([learner(2, "http://b"), learner(3, "http://c"), promotion(3)], False),
}


@pytest.mark.parametrize(("changes", "is_single"), LOGS.values(), ids=LOGS)
def test_reads_are_checked_only_while_there_is_a_single_voter(changes, is_single) -> None:
    *passed_on, last = CheckedReads(ALONE).prepare([*changes, transaction(success=[PUT, READ])])
    assert passed_on == changes
    assert last == transaction(success=[PUT, NESTED if is_single else READ])
