"""Reads, watches and conditionally writes keys, for `give-back`. The agent itself never writes a key.

Each method calls the one member at `endpoint`. `members.py` chooses that member, and repeats a failed read at another.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import timedelta
from typing import Any, NamedTuple

from agent.etcd.channels import ANY_MESSAGES, Link, Method
from agent.etcd.client import EtcdClient
from agent.etcd.errors import translate_rpc_error
from agent.etcd.key_value import KeyValue
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, ClusterId
from agent.model.known import UnknownReason
lazy from agent.etcd.library import etcdrpc, grpc

MOST_OPERATIONS = 64
"""The most keys in one transaction.

etcd allows 128 operations by default. Each write is a nested transaction, which shares that limit with the outer one.
"""

PAGE = 256  # the keys that `page` reads at once

REQUIRE_LEADER = ("hasleader", "true")
"""Makes etcd end a watch once its member has no leader. Otherwise a member that is cut off just shows no events."""

LARGE_REQUEST_BYTES = 1 << 20
NAMED_BYTES = 4096
"""A write names its key twice: in the condition, and in the put. With a very long key, etcd may refuse that request.

So in a request above `LARGE_REQUEST_BYTES`, the condition names only this many bytes of the key.
"""


class Write(NamedTuple):
    """A write that takes place only if the key is as it was read."""

    key: bytes
    value: bytes | None  # None: delete the key, which undoes a write that has revived it
    mod_revision: int  # the revision of the key's last write, as it was read; 0: it did not exist
    read_at: int  # a revision of the cluster, at or before that read; only a very long key's condition needs it
    lease: int = 0  # the lease to attach the key to; 0: none


class Event(NamedTuple):
    """A put or a deletion that a watch has shown."""

    key: bytes
    revision: int
    deleted: bool


class KeyClient(EtcdClient):
    """An `EtcdClient` for keys and values of any size. The etcd user needs permission only for the keys in question."""

    MESSAGE_LIMITS = ANY_MESSAGES

    cluster_id: ClusterId | None = None
    """The caller sets this once it has chosen the cluster. After that, another cluster's answer raises Unavailable."""

    def position(self, endpoint: ClientUrl, prefix: bytes) -> tuple[ClusterId, int]:
        """Return the cluster's ID and its revision. The read is linearizable, so success also shows a quorum.

        Only the answer's header is used. The key that is read is `prefix` itself, because the user may read that.
        """
        header = self._read(endpoint, key=_range(prefix)["key"], count_only=True).header
        return ClusterId(header.cluster_id), header.revision

    def get(self, endpoint: ClientUrl, keys: Sequence[bytes]) -> list[KeyValue | None]:
        """Return each key's current version, or None if it does not exist.

        The keys, at most `MOST_OPERATIONS`, are read in one linearizable transaction.
        """
        request = etcdrpc.TxnRequest()
        for key in keys:
            request.success.add().request_range.key = key
        results = (response.response_range.kvs for response in self._transact(endpoint, request).responses)
        return [_key_value(pairs[0]) if pairs else None for pairs in results]

    def page(self, endpoint: ClientUrl, prefix: bytes, after: bytes | None) -> list[KeyValue]:
        """Return up to `PAGE` keys with a prefix, in order, that follow the key `after`. None begins at the first.

        The read is linearizable. An empty list means that there are no more keys.
        """
        # `after` with a zero byte appended is the smallest possible key behind it.
        span = _range(prefix) | ({} if after is None else {"key": after + b"\0"})
        return list(map(_key_value, self._read(endpoint, **span, limit=PAGE).kvs))

    def write(self, endpoint: ClientUrl, writes: Sequence[Write]) -> tuple[int, list[bool]]:
        """Make the writes in one revision. Return that revision, and for each write whether it took place.

        Each write is a nested transaction with its own condition, so one changed key does not stop the others.
        """
        request = etcdrpc.TxnRequest()
        # The messages are filled in place. Passing one to another's constructor would copy it, with its large value.
        for write in writes:
            nested = request.success.add().request_txn
            _require_unchanged(nested.compare.add(), write)
            _set_operation(nested.success.add(), write)
        answer = self._transact(endpoint, request)
        return answer.header.revision, [response.response_txn.succeeded for response in answer.responses]

    def grant_lease(self, endpoint: ClientUrl, ttl_seconds: int) -> int:
        """Return the ID of a new lease."""
        link = self._links.to(endpoint)
        request = etcdrpc.LeaseGrantRequest(TTL=ttl_seconds)
        return int(self._ask(link, link.lease_grant, request, self._deadlines.change).ID)

    @contextmanager
    def watch(self, endpoint: ClientUrl, prefix: bytes, after: int) -> Iterator[Iterator[list[Event]]]:
        """Provide the events after a revision, in order. Raise Refused if that revision is compacted.

        Each item has the events of one response. The first item is empty, and confirms the watch. The stream has no
        deadline, and ends only by raising a CallError. Another thread may read it: leaving the block closes the
        watch's own channel, and so ends that thread's wait.
        """
        # A read at that revision comes first, for two reasons. It logs in, so that the watch has a token. And it fails
        # if the revision is compacted, which the watch itself would report only after its confirmation.
        try:
            self._read(endpoint, key=_range(prefix)["key"], count_only=True, revision=after)
        except Refused as refusal:
            if "has been compacted" not in str(refusal):
                raise
            why = f"etcd has compacted its history beyond revision {after}, so deletions by clients could be missed"
            raise Refused(f"the watch for deletions cannot go on: {why}") from refusal

        create = etcdrpc.WatchCreateRequest(**_range(prefix), start_revision=after + 1)
        with closing(self._links.dedicated(endpoint)) as link:
            request = etcdrpc.WatchRequest(create_request=create)
            responses = link.watch().call(request, metadata=(*self._tokens.metadata(endpoint), REQUIRE_LEADER))
            # A response with the cluster ID 0 is a proxy's, and cannot be checked.
            checked = (
                self._own(endpoint, response) if response.header.cluster_id else response for response in responses
            )
            yield _events(checked, f"Watch at {endpoint}")

    def _read(self, endpoint: ClientUrl, **request: Any) -> Any:
        link = self._links.to(endpoint)
        return self._ask(link, link.range, etcdrpc.RangeRequest(**request), self._deadlines.read)

    def _transact(self, endpoint: ClientUrl, request: Any) -> Any:
        assert len(request.success) <= MOST_OPERATIONS
        link = self._links.to(endpoint)
        return self._ask(link, link.txn, request, self._deadlines.change)

    def _ask(self, link: Link, method: Method[Any, Any], request: Any, deadline: timedelta) -> Any:
        """Make one call, and return its answer if that is from the expected cluster."""
        return self._own(link.endpoint, self._call(link, method, request, deadline))

    def _own(self, endpoint: ClientUrl, answer: Any) -> Any:
        """Return the answer. Raise Unavailable if it is from another cluster, which may have the same address."""
        if self.cluster_id not in (None, answer.header.cluster_id):
            other = ClusterId(answer.header.cluster_id)
            raise Unavailable(UnknownReason.FAILED, f"{endpoint} belongs to another cluster or generation, {other}")
        return answer


def _range(prefix: bytes) -> dict[str, bytes]:
    """Return the fields `key` and `range_end` that select all keys with a prefix.

    For etcd, a zero byte as `key` means the first key, and as `range_end` that there is no end.
    """
    # The end is the prefix with its last byte increased. A byte 0xff cannot be increased, so those are dropped first.
    stem = prefix.rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"  # "/a/" ends before "/a0"
    return {"key": prefix or b"\0", "range_end": end}


def _require_unchanged(compare: Any, write: Write) -> None:
    """Fill in the condition that the key is as it was read."""
    compare.target = compare.MOD
    if len(write.key) <= NAMED_BYTES or 2 * len(write.key) + len(write.value or b"") <= LARGE_REQUEST_BYTES:
        compare.key, compare.result, compare.mod_revision = write.key, compare.EQUAL, write.mod_revision
    else:
        # The key is too long to name twice. Another condition stands in: no key with the same first `NAMED_BYTES` has
        # been written since the read. So a write to a similar key also prevents this write. A deletion since the read
        # does not, but the caller's watch for deletions notices that.
        similar = _range(write.key[:NAMED_BYTES])
        compare.key, compare.range_end = similar["key"], similar["range_end"]
        compare.result, compare.mod_revision = compare.LESS, write.read_at + 1


def _set_operation(operation: Any, write: Write) -> None:
    if write.value is None:
        operation.request_delete_range.key = write.key
    else:
        put = operation.request_put
        put.key, put.value, put.lease = write.key, write.value, write.lease


def _key_value(kv: Any) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _events(responses: Any, doing: str) -> Iterator[list[Event]]:
    """Yield the events of each response. Raise a CallError when the stream ends, for whatever reason."""
    why = "etcd closed it"
    try:
        for response in responses:
            if response.canceled:
                why = response.cancel_reason or "it fell behind a compaction"
                break
            yield [Event(event.kv.key, event.kv.mod_revision, event.type == event.DELETE) for event in response.events]
    except grpc.RpcError as error:
        raise translate_rpc_error(doing, error) from error
    except ValueError as error:  # the channel was closed
        why = str(error)
    raise Unavailable(UnknownReason.FAILED, f"{doing}: {why}")
