"""Reads, watches and conditionally writes keys, for `give-back`. The agent itself never writes a key."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import timedelta
from typing import Any, NamedTuple

from agent.etcd import lazy_library as lib
from agent.etcd.channels import ANY_MESSAGES, Link, Method
from agent.etcd.client import EtcdClient
from agent.etcd.errors import translate_rpc_error
from agent.etcd.key_value import KeyValue
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, ClusterId
from agent.model.known import UnknownReason

MOST_OPERATIONS = 64
"""The keys of one call. etcd's default limit is 128, which nested transactions share with the outer one."""

PAGE = 256  # the keys that `page` reads at once

REQUIRE_LEADER = ("hasleader", "true")
"""Makes etcd end a stream once its member has no leader."""

LARGE_REQUEST_BYTES = 1 << 20
NAMED_BYTES = 4096
"""A write names its key twice: in the condition, and in the put. With a very long key, etcd may refuse that request.

So in a request above `LARGE_REQUEST_BYTES`, the condition names only this many bytes of the key.
"""


class Write(NamedTuple):
    """A write that takes place only if the key is as it was read."""

    key: bytes
    value: bytes | None  # None: delete it
    mod_revision: int  # the revision of the key's last write, as it was read; 0: it did not exist
    read_at: int  # a revision of the cluster, at or before that read; only a very long key's condition needs it
    lease: int = 0


class Event(NamedTuple):
    """A put or a deletion that a watch has shown."""

    key: bytes
    revision: int
    deleted: bool


class KeyClient(EtcdClient):
    """An `EtcdClient` for keys and values of any size. Its user needs no role but one for those keys."""

    MESSAGE_LIMITS = ANY_MESSAGES

    cluster_id: ClusterId | None = None
    """Once it is set, an answer of another cluster raises Unavailable."""

    def position(self, endpoint: ClientUrl, prefix: bytes) -> tuple[ClusterId, int]:
        """Return the cluster's ID and its revision, by a linearizable read of one key with this prefix."""
        header = self._read(endpoint, key=_range(prefix)["key"], count_only=True).header
        return ClusterId(header.cluster_id), header.revision

    def get(self, endpoint: ClientUrl, keys: Sequence[bytes]) -> list[KeyValue | None]:
        """Return each key's current version, or None if it does not exist. The read is linearizable."""
        request = lib.etcdrpc.TxnRequest()
        for key in keys:
            request.success.add().request_range.key = key
        results = (response.response_range.kvs for response in self._transact(endpoint, request).responses)
        return [_key_value(pairs[0]) if pairs else None for pairs in results]

    def page(self, endpoint: ClientUrl, prefix: bytes, after: bytes | None) -> list[KeyValue]:
        """Return one page of the keys with a prefix, in order: the first, or that after a key. It is linearizable."""
        span = _range(prefix) | ({} if after is None else {"key": after + b"\0"})
        return list(map(_key_value, self._read(endpoint, **span, limit=PAGE).kvs))

    def write(self, endpoint: ClientUrl, writes: Sequence[Write]) -> tuple[int, list[bool]]:
        """Make the writes in one revision. Return it, and whether each took place: each has its own condition."""
        request = lib.etcdrpc.TxnRequest()
        for write in writes:  # filled in place: a message that is passed to another one is copied
            nested = request.success.add().request_txn
            _require_unchanged(nested.compare.add(), write)
            _set_operation(nested.success.add(), write)
        answer = self._transact(endpoint, request)
        return answer.header.revision, [response.response_txn.succeeded for response in answer.responses]

    def grant_lease(self, endpoint: ClientUrl, ttl_seconds: int) -> int:
        """Return the ID of a new lease."""
        link = self._links.to(endpoint)
        request = lib.etcdrpc.LeaseGrantRequest(TTL=ttl_seconds)
        return int(self._ask(link, link.lease_grant, request, self._deadlines.change).ID)

    @contextmanager
    def watch(self, endpoint: ClientUrl, prefix: bytes, after: int) -> Iterator[Iterator[list[Event]]]:
        """Provide the events after a revision, in order. Raise Refused if that revision is compacted.

        The first list is empty, and confirms the watch. The stream has no deadline, and ends only by raising a
        CallError. Another thread may read it: leaving the block ends its wait.
        """
        # A read comes first. It logs in, and it finds a compaction, which the watch would report only after its
        # confirmation.
        try:
            self._read(endpoint, key=_range(prefix)["key"], count_only=True, revision=after)
        except Refused as refusal:
            if "has been compacted" not in str(refusal):
                raise
            why = f"etcd has compacted its history beyond revision {after}, so deletions by clients could be missed"
            raise Refused(f"the watch for deletions cannot go on: {why}") from refusal

        create = lib.etcdrpc.WatchCreateRequest(**_range(prefix), start_revision=after + 1)
        with closing(self._links.dedicated(endpoint)) as link:
            request = lib.etcdrpc.WatchRequest(create_request=create)
            responses = link.watch().call(request, metadata=(*self._tokens.metadata(endpoint), REQUIRE_LEADER))
            # A response with the cluster ID 0 is a proxy's, and cannot be checked.
            checked = (
                self._own(endpoint, response) if response.header.cluster_id else response for response in responses
            )
            yield _events(checked, f"Watch at {endpoint}")

    def _read(self, endpoint: ClientUrl, **request: Any) -> Any:
        link = self._links.to(endpoint)
        return self._ask(link, link.range, lib.etcdrpc.RangeRequest(**request), self._deadlines.read)

    def _transact(self, endpoint: ClientUrl, request: Any) -> Any:
        assert len(request.success) <= MOST_OPERATIONS
        link = self._links.to(endpoint)
        return self._ask(link, link.txn, request, self._deadlines.change)

    def _ask(self, link: Link, method: Method[Any, Any], request: Any, deadline: timedelta) -> Any:
        return self._own(link.endpoint, self._call(link, method, request, deadline))

    def _own(self, endpoint: ClientUrl, answer: Any) -> Any:
        """Return the answer. Raise Unavailable if it is from another cluster, which may have the same address."""
        if self.cluster_id not in (None, answer.header.cluster_id):
            other = ClusterId(answer.header.cluster_id)
            raise Unavailable(UnknownReason.FAILED, f"{endpoint} belongs to another cluster or generation, {other}")
        return answer


def _range(prefix: bytes) -> dict[str, bytes]:
    """Return etcd's range of all keys with a prefix. A zero byte stands for the first key, and for no end."""
    stem = prefix.rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"  # "/a/" ends before "/a0"
    return {"key": prefix or b"\0", "range_end": end}


def _require_unchanged(compare: Any, write: Write) -> None:
    """Fill in the condition that the key is as it was read."""
    compare.target = compare.MOD
    if len(write.key) <= NAMED_BYTES or 2 * len(write.key) + len(write.value or b"") <= LARGE_REQUEST_BYTES:
        compare.key, compare.result, compare.mod_revision = write.key, compare.EQUAL, write.mod_revision
    else:
        # The key is too long to name twice. A stricter condition stands in: no key with the same first `NAMED_BYTES`
        # has been written since the read.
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
    except lib.grpc.RpcError as error:
        raise translate_rpc_error(doing, error) from error
    except ValueError as error:  # the channel was closed
        why = str(error)
    raise Unavailable(UnknownReason.FAILED, f"{doing}: {why}")
