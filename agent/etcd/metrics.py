"""Reads single values from etcd's page `/metrics`, which is in Prometheus's text format.

etcd serves the page on two ports. The metrics port needs no certificate, and answers even when the client port does
not. The functions that take `tls` can read the page from a member's client port too. In all of them `url` is the port's
URL without a path, except in `read_page`.
"""

import re
from datetime import timedelta

import urllib3

from agent.etcd.channels import TlsFiles
from agent.model.etcd.cluster import DatabaseOrigin, Keyspace, MemberMetrics
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import ETCD_METRICS, OverLimit
from agent.system.http_request import fetch

HAS_LEADER = re.compile(rb"^etcd_server_has_leader (\S+)$", re.MULTILINE)
IS_LEARNER = re.compile(rb"^etcd_server_is_learner 1$", re.MULTILINE)
# Captures a histogram bucket's upper bound in seconds, and its count.
FSYNC_BUCKET = re.compile(
    rb'^etcd_disk_wal_fsync_duration_seconds_bucket\{le="(\+Inf|\d+(?:\.\d+)?)"\} (\d{1,20})$', re.MULTILINE
)
# Captures a gRPC method's name, and the number of its calls.
REQUESTS = re.compile(rb'^grpc_server_started_total\{grpc_method="(\w+)".*\} (\d{1,20})$', re.MULTILINE)
PROCESS_START = re.compile(rb"^process_start_time_seconds (\d{1,20}(?:\.\d+)?(?:e\+[01]\d)?)$", re.MULTILINE)
GAUGE = re.compile(rb"^etcd_(\w+) (-1|\d{1,20}(?:\.\d+)?(?:e[+-][01]\d)?)$", re.MULTILINE)
"""Matches each of etcd's metrics that has no label, counters too. -1 is the compact revision before any compaction."""


def leader_seen(url: str, deadline: timedelta) -> bool:
    """Return whether the member is a voter that sees a leader. Raise Unavailable without a valid answer in time.

    For a learner the result is always False. Its metric is no evidence, because it keeps reporting its last leader for
    as long as it runs.
    """
    text = metrics_page(url, deadline)
    match = HAS_LEADER.search(text)
    if match is None or match[1] not in (b"0", b"1"):
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd_server_has_leader: is it etcd's?")
    return match[1] == b"1" and IS_LEARNER.search(text) is None


def member_metrics(url: str, deadline: timedelta, tls: TlsFiles | None) -> MemberMetrics:
    """Return a member's progress, and the totals of its raft log's syncs. Raise Unavailable without a valid answer.

    etcd serves the page from memory, so it answers even while a hung disk blocks the Status call.
    """
    page = metrics_page(url, deadline, tls)
    values = _gauges(page)
    requests = dict(REQUESTS.findall(page))  # the number of calls of each gRPC method; empty if the page has none
    try:
        return MemberMetrics(
            applied_index=int(values["server_proposals_applied_total"]),
            has_leader=values["server_has_leader"] == 1,
            defragments=values.get("disk_defrag_inflight") == 1,
            sync_count=int(values["disk_wal_fsync_duration_seconds_count"]),
            sync_time=timedelta(seconds=values["disk_wal_fsync_duration_seconds_sum"]),
            # A transfer of leadership is a MoveLeader call. Without any counter of calls, their number is unknown.
            transfers=int(requests.get(b"MoveLeader", 0)) if requests else None,
            origin=_origin(page, values),
        )
    except (KeyError, OverflowError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd's metrics ({error})") from error


def _origin(page: bytes, values: dict[str, float]) -> DatabaseOrigin | None:
    """Return where the member's database comes from, or None if the page does not tell."""
    # etcd syncs a leader's database before it passes it to raft (`SaveDBFrom`). Its counter of received snapshots
    # would not do: that rises only afterwards, when the database may serve already.
    received = values.get("snap_db_fsync_duration_seconds_count")
    start = PROCESS_START.search(page)
    return None if start is None or received is None else DatabaseOrigin(float(start[1]), int(received))


def keyspace(url: str, deadline: timedelta, tls: TlsFiles | None) -> Keyspace:
    """Return a member's key count, size and compact revision. Raise Unavailable without a valid answer in time."""
    values = _gauges(metrics_page(url, deadline, tls))
    try:
        return Keyspace(
            key_count=int(values["debugging_mvcc_keys_total"]),
            size_bytes=int(values["mvcc_db_total_size_in_bytes"]),
            compact_revision=int(values["debugging_mvcc_compact_revision"]),
        )
    except KeyError as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd's metrics ({error})") from error


def _gauges(page: bytes) -> dict[str, float]:
    """Return the metrics without labels, by their names without `etcd_`."""
    return {name.decode(): float(value) for name, value in GAUGE.findall(page)}


def sync_histogram(url: str, deadline: timedelta) -> dict[float, int]:
    """Return the cumulative count of raft log fsyncs since etcd started, by upper bound in seconds (`inf`: all)."""
    buckets = FSYNC_BUCKET.findall(metrics_page(url, deadline))
    if not buckets:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd_disk_wal_fsync_duration_seconds")
    return {float(bound): int(count) for bound, count in buckets}


def metrics_page(port_url: str, deadline: timedelta, tls: TlsFiles | None = None) -> bytes:
    """Return `/metrics` of a metrics port or a client port. Raise Unavailable."""
    url = f"{port_url.rstrip('/')}/metrics"
    status, body = read_page(url, deadline, tls)
    if status != 200:
        raise Unavailable(UnknownReason.FAILED, f"{url} answered {status}")
    return body


def read_page(url: str, deadline: timedelta, tls: TlsFiles | None = None) -> tuple[int, bytes]:
    """Return the status and body of one of etcd's HTTP pages. Raise Unavailable."""
    try:
        with pool_for(url, tls) as pool:
            return fetch(pool, url, ETCD_METRICS, deadline.total_seconds())
    except OverLimit as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} is {error}: is it etcd's?") from error
    except (urllib3.exceptions.HTTPError, ValueError) as error:
        raise _translate_error(error, url) from error


def pool_for(url: str, tls: TlsFiles | None) -> urllib3.PoolManager:
    """Return a pool for one of etcd's HTTP pages, which trusts only the CAs of `tls`. Raise Unavailable."""
    if not url.lower().startswith("https:"):  # urllib3 ignores the case of a scheme
        return urllib3.PoolManager(num_pools=1)
    if tls is None:  # without a context, urllib3 would trust the system's CAs
        raise Unavailable(UnknownReason.OURS, f"{url} uses TLS and no CA file is configured")
    return urllib3.PoolManager(num_pools=1, ssl_context=tls.context())


def _translate_error(error: Exception, url: str) -> Unavailable:
    """Return the Unavailable for an error of urllib3. A failure of TLS counts as a fault of this instance's setup."""
    # urllib3 derives NewConnectionError from its TimeoutError, although a closed port is no timeout.
    cannot_connect = isinstance(error, urllib3.exceptions.NewConnectionError)
    if isinstance(error, urllib3.exceptions.TimeoutError) and not cannot_connect:
        return Unavailable(UnknownReason.TIMEOUT, f"{url}: no answer in time")
    if isinstance(error, urllib3.exceptions.SSLError):
        return Unavailable(UnknownReason.OURS, f"{url}: {error}")
    if isinstance(error, ValueError):
        return Unavailable(UnknownReason.MALFORMED, f"{url!r} is not the URL of a metrics port")
    return Unavailable(UnknownReason.UNREACHABLE, f"{url}: {type(error).__name__}")
