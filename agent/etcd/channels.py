"""One gRPC channel per etcd endpoint, plain or TLS, created by python-etcd3.

A `Link` is one channel with the etcd calls that can be made on it. A `LinkPool` shares links between threads. It opens
a link on first use, and closes the least recently used one when it is full. It closes all of them when the TLS files
change, because gRPC reads those files only once for a channel.

`lib` imports gRPC and python-etcd3 on first use. This file sets no deadlines and translates no errors of calls.
"""

import os
import ssl
import threading
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from agent.etcd.protobuf_fields import bytes_fields
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.limits import PEM_FILE
from agent.model.settings.shared_settings import is_tls
from agent.system import bounded_reads, tls_contexts
lazy from agent.etcd.library import Etcd3Client, etcdrpc, grpc, wire

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from grpc import UnaryStreamMultiCallable, UnaryUnaryMultiCallable


OPTIONS: Final = (
    # With gRPC's defaults (backoff of up to two minutes, subchannels shared between channels), a server counts as
    # down for up to 25 s after it is back (measured). With these options it is about 1 s.
    ("grpc.initial_reconnect_backoff_ms", 200),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.min_reconnect_backoff_ms", 2_000),  # may exceed the maximum: it is also the connect timeout (default: 20 s)
    ("grpc.use_local_subchannel_pool", 1),
    # Ping only during a call: etcd disconnects on pings without a call, and on more than one ping in 5 s.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.enable_retries", 0),  # a write is sent once
    # The calling thread reads a snapshot itself, which saves 20% of the CPU and 25% of the time for 1 GB.
    # The flow-control window is fixed, because the one that gRPC probes for uses up to 30 MB more.
    ("SingleThreadedUnaryStream", 1),  # `grpc.experimental.ChannelOptions`
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),
    ("grpc.enable_http_proxy", 0),  # an https_proxy is for the Internet, not for members
)

MessageLimits = tuple[tuple[str, int], ...]
"""gRPC's options for the largest message, as names and values. -1 means no limit."""

SMALL_MESSAGES: Final = (("grpc.max_receive_message_length", 4 << 20), ("grpc.max_send_message_length", 64 << 10))
"""The default: 4 MiB for a response, and 64 KiB for a request."""

ANY_MESSAGES: Final = (("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1))
"""For `give-back`, which moves keys and values. Only etcd's `max-request-bytes` limits their size."""

BATCH_SIZE: Final = 16
"""The number of endpoints that are queried at once. It exceeds the size of a cluster."""

MAX_CHANNELS: Final = BATCH_SIZE + 4
"""One batch plus the channels of other threads. The limit keeps channels to terminated instances from piling up."""

DEFAULT_PORT: Final = 2379


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """PEM files: the CA that signs etcd's certificate and, if etcd requires them, a client certificate and key."""

    ca: Path
    cert: Path | None = None
    key: Path | None = None
    first_ca: Path | None = None
    """The operator's CA, set only while `tls.also` is "ca". `ca` is then a bundle of both modes' CAs, which may not
    have been written yet. Until it has, this file is trusted in its place."""
    prepare: Callable[[], None] | None = field(default=None, compare=False)
    """Writes the files when a connection needs them, as on an operator's machine. It may raise Unavailable."""

    def __post_init__(self) -> None:
        assert (self.cert is None) == (self.key is None), "a certificate and its key go together"

    @property
    def trusted(self) -> Path:
        """The CA file to use now."""
        return self.ca if self.first_ca is None or os.access(self.ca, os.F_OK) else self.first_ca

    def by_flag(self) -> dict[str, Path]:
        """Return the files by the name of their flag, which etcdctl and curl share."""
        files = {"cacert": self.trusted, "cert": self.cert, "key": self.key}
        return {flag: path for flag, path in files.items() if path is not None}

    def stamp(self) -> tuple[tuple[int, int, int], ...]:
        """Make sure that the files are ready, and return a value that changes when any is written or replaced.

        Call it before each use of the files: it runs `prepare`, and raises OSError for a missing or oversized file.
        """
        if self.prepare is not None:
            self.prepare()

        paths = (path for path in (self.trusted, self.cert, self.key) if path is not None)
        files = (bounded_reads.checked(path, PEM_FILE) for path in paths)
        return tuple((file.st_mtime_ns, file.st_ino, file.st_size) for file in files)

    def context(self, *, server: bool = False) -> ssl.SSLContext:
        """Return a context that verifies the other side as etcd does. Raise Unavailable if a file is unusable.

        This is for connections through Python's `ssl`. gRPC needs no context, and gets the paths of the files.
        """
        try:
            self.stamp()  # only to prepare and check the files
            context = tls_contexts.verifying(self.trusted, server=server)
            if self.cert is not None and self.key is not None:
                tls_contexts.present(context, self.cert, self.key)
        except OSError as error:
            raise Unavailable(UnknownReason.OURS, f"TLS files: {error}") from error
        return context


@dataclass(frozen=True, slots=True)
class Method[Request, Answer]:
    """A unary etcd call on one channel. The name is a metric label."""

    name: str
    call: UnaryUnaryMultiCallable[Request, Answer]


@dataclass(frozen=True, slots=True)
class Stream[Request, Answer]:
    """An etcd call with a streamed response."""

    name: str
    call: UnaryStreamMultiCallable[Request, Answer]


class Link:
    """A channel to one endpoint and the calls on it."""

    def __init__(self, endpoint: ClientUrl, tls: TlsFiles | None, limits: MessageLimits = SMALL_MESSAGES) -> None:
        self.endpoint = endpoint
        files = _tls_arguments(endpoint, tls)
        self._client = Etcd3Client(**_address_of(endpoint), **files, grpc_options=(*OPTIONS, *limits))
        kv = self._client.kvstub
        cluster = self._client.clusterstub
        maintenance = self._client.maintenancestub

        # The calls that python-etcd3's own messages can make.
        self.range: Method[Any, Any] = Method("Range", kv.Range)
        self.txn: Method[Any, Any] = Method("Txn", kv.Txn)
        self.lease_grant: Method[Any, Any] = Method("LeaseGrant", self._client.leasestub.LeaseGrant)
        self.member_remove: Method[Any, Any] = Method("MemberRemove", cluster.MemberRemove)
        self.member_update: Method[Any, Any] = Method("MemberUpdate", cluster.MemberUpdate)
        self.alarm: Method[Any, Any] = Method("Alarm", maintenance.Alarm)
        self.move_leader: Method[Any, Any] = Method("MoveLeader", maintenance.MoveLeader)
        self.hash_kv: Method[Any, Any] = Method("HashKV", maintenance.HashKV)
        self.compact: Method[Any, Any] = Method("Compact", kv.Compact)
        self.defragment: Method[Any, Any] = Method("Defragment", maintenance.Defragment)
        self.authenticate = self._unary("Auth/Authenticate", etcdrpc.AuthenticateRequest, etcdrpc.AuthenticateResponse)

        # The calls with messages from wire.proto, for fields that python-etcd3 lacks.
        self.status = self._unary("Maintenance/Status", wire.StatusRequest, wire.StatusResponse)
        self.downgrade = self._unary("Maintenance/Downgrade", wire.DowngradeRequest, wire.DowngradeResponse)
        self.member_list = self._unary("Cluster/MemberList", wire.MemberListRequest, wire.MemberListResponse)
        self.member_add = self._unary("Cluster/MemberAdd", wire.MemberAddRequest, wire.MemberAddResponse)
        self.member_promote = self._unary(
            "Cluster/MemberPromote", wire.MemberPromoteRequest, wire.MemberPromoteResponse
        )

        # Decoded by hand, because protobuf would copy each of these large messages twice.
        self.snapshot: Stream[Any, bytes] = Stream(
            "Snapshot",
            self._client.channel.unary_stream(
                "/etcdserverpb.Maintenance/Snapshot",
                request_serializer=etcdrpc.SnapshotRequest.SerializeToString,
                response_deserializer=_blob_of,
            ),
        )

    def watch(self) -> Stream[Any, Any]:
        """Return the Watch call for a single request. etcd goes on sending after the client's side has ended."""
        call = self._client.channel.unary_stream(
            "/etcdserverpb.Watch/Watch",
            request_serializer=etcdrpc.WatchRequest.SerializeToString,
            response_deserializer=etcdrpc.WatchResponse.FromString,
        )
        return Stream("Watch", call)

    def auth(self, name: str) -> Method[bytes, Any]:
        """Return a call that manages users. Its request is given as bytes: python-etcd3's classes lack newer fields."""
        # UserAdd answers with AuthUserAddResponse, and AuthEnable with AuthEnableResponse.
        answer = getattr(etcdrpc, f"Auth{name.removeprefix('Auth')}Response")
        path = f"/etcdserverpb.Auth/{name}"
        return Method(name, self._client.channel.unary_unary(path, response_deserializer=answer.FromString))

    def _unary[Request, Answer](
        self, path: str, request: type[Request], answer: type[Answer]
    ) -> Method[Request, Answer]:
        """Return the call at this path, such as `Cluster/MemberAdd`, with these message types."""
        call: grpc.UnaryUnaryMultiCallable[Request, Answer] = self._client.channel.unary_unary(
            f"/etcdserverpb.{path}",
            request_serializer=request.SerializeToString,  # type: ignore[attr-defined]
            response_deserializer=answer.FromString,  # type: ignore[attr-defined]
        )
        return Method(path.partition("/")[2], call)

    def close(self) -> None:
        """Close the connection and cancel every call on it."""
        self._client.close()


def _blob_of(message: bytes) -> bytes:
    """Return the snapshot's bytes in one etcdserverpb.SnapshotResponse. They are its field 3, which may be absent."""
    return bytes_fields(message).get(3, b"")


class LinkPool:
    """The pool of open channels, by endpoint. Thread-safe."""

    def __init__(self, tls: TlsFiles | None, limits: MessageLimits = SMALL_MESSAGES) -> None:
        self._tls = tls
        self._limits = limits
        self._lock = threading.Lock()
        self._open: OrderedDict[ClientUrl, Link] = OrderedDict()  # the least recently used comes first
        self._stamp: object = None  # the `TlsFiles.stamp` of the files that the open channels have read

    def to(self, endpoint: ClientUrl) -> Link:
        """Return the shared channel to this endpoint. Raise Unavailable if the URL or the TLS files are unusable."""
        with self._lock:
            self._close_if_tls_changed(endpoint)
            link = self._open.get(endpoint)
            if link is None:
                link = self._open[endpoint] = self._connect(endpoint)

            self._open.move_to_end(endpoint)
            if len(self._open) > MAX_CHANNELS:
                _, least_recently_used = self._open.popitem(last=False)
                least_recently_used.close()
            return link

    def is_open(self, endpoint: ClientUrl) -> bool:
        """Return whether the pool has a channel to this endpoint. That does not show that the channel is connected."""
        with self._lock:
            return endpoint in self._open

    def dedicated(self, endpoint: ClientUrl) -> Link:
        """Open a channel outside the pool. The caller closes it.

        The pool never closes this channel, so it suits a long call such as a snapshot. Nor does it evict a shared one.
        """
        with self._lock:
            self._close_if_tls_changed(endpoint)  # this also prepares and checks the TLS files
        return self._connect(endpoint)

    def close(self) -> None:
        with self._lock:
            self._close_all()

    def _close_if_tls_changed(self, endpoint: ClientUrl) -> None:
        """Close all shared channels if a TLS file has changed. The caller holds the lock.

        A call that another thread is making on one of them then fails as Unavailable.
        """
        # A plain endpoint may be asked before there are any certificates, so the files must not be read for it.
        if self._tls is None or not is_tls(endpoint):
            return

        try:
            stamp = self._tls.stamp()
        except OSError as error:
            raise Unavailable(UnknownReason.OURS, f"TLS files: {error}") from error

        if stamp != self._stamp:  # taken before gRPC reads the files, so a change in between is seen next time
            self._stamp = stamp
            self._close_all()

    def _close_all(self) -> None:
        while self._open:
            _, link = self._open.popitem()
            link.close()

    def _connect(self, endpoint: ClientUrl) -> Link:
        try:
            return Link(endpoint, self._tls, self._limits)
        except OSError as error:
            raise Unavailable(UnknownReason.OURS, f"TLS files: {error}") from error


def host_and_port(endpoint: ClientUrl) -> tuple[str, int]:
    """Parse an endpoint. Raise Unavailable if it is not a URL."""
    try:
        url = urlsplit(endpoint)
        host, port = url.hostname, url.port or DEFAULT_PORT
    except ValueError:
        host, port = None, DEFAULT_PORT
    if host is None:
        raise Unavailable(UnknownReason.MALFORMED, f"{endpoint!r} is not the URL of an etcd client port")
    return host, port


def _address_of(endpoint: ClientUrl) -> dict[str, str | int]:
    """Return the host and port as arguments for python-etcd3. An IPv6 address needs brackets."""
    host, port = host_and_port(endpoint)
    return {"host": f"[{host}]" if ":" in host else host, "port": port}


def _tls_arguments(endpoint: ClientUrl, tls: TlsFiles | None) -> dict[str, str]:
    """Return the TLS arguments for python-etcd3, which uses TLS if and only if it gets a CA file."""
    if not is_tls(endpoint):
        return {}
    if tls is None:
        raise Unavailable(UnknownReason.OURS, f"{endpoint} uses TLS and no CA file is configured")
    if tls.key is not None:
        tls_contexts.require_no_passphrase(tls.key)
    client_cert = {"cert_cert": str(tls.cert), "cert_key": str(tls.key)} if tls.cert is not None else {}
    return {"ca_cert": str(tls.trusted), **client_cert}
