"""Reads the HTTP pages of an old member's client port and peer port, for the checks of `adopt`.

The old members belong to the cluster that is to be adopted, and run no agent. These pages show their flags and quota,
and whether their ports accept this instance. No page needs a login. `tls` has the CA to trust and the certificate to
present, and is None if no TLS is configured.

Each function raises Unavailable if its page cannot be read. The reason OURS then means a failure of TLS, for which the
checks advise on the certificates.
"""

import re
from collections.abc import Callable

import msgspec
import urllib3

from agent.etcd.channels import TlsFiles
from agent.etcd.metrics import pool_for
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import UnknownReason
from agent.model.limits import ETCD_METRICS, OverLimit
from agent.system.http_request import fetch

TIMEOUT_SECONDS = 5.0
QUOTA = re.compile(rb"^etcd_server_quota_backend_bytes (\d+(?:\.\d+)?(?:e\+\d\d)?)$", re.MULTILINE)
"""The quota's line in /metrics. Its value is a float, such as 2.147483648e+09."""


class _Variables(msgspec.Struct):
    """The part of /debug/vars that is read."""

    cmdline: list[str]


class _Entry(msgspec.Struct):
    """One member in the peer port's /members."""

    id: int


def command_line(url: ClientUrl, tls: TlsFiles | None) -> list[str]:
    """Return the arguments with which the member's etcd was started."""
    return _read(f"{url}/debug/vars", tls, lambda page: msgspec.json.decode(page, type=_Variables).cmdline)


def quota_bytes(url: ClientUrl, tls: TlsFiles | None) -> int:
    """Return the member's limit for the size of its database. The metric shows it however it was configured."""
    match = _read(f"{url}/metrics", tls, QUOTA.search)
    if match is None:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd_server_quota_backend_bytes")
    return int(float(match[1]))


def require_answer(url: ClientUrl, tls: TlsFiles | None) -> None:
    """Raise Unavailable unless the client port answers with these TLS files."""
    _read(f"{url}/version", tls, bytes)


def require_peer(url: PeerUrl, tls: TlsFiles | None, member: MemberId) -> None:
    """Raise Unavailable unless the peer port accepts these TLS files, and its member list has `member`.

    A joining etcd begins with the same request, so this shows whether a new member would get through.
    """
    entries = _read(f"{url}/members", tls, lambda page: msgspec.json.decode(page, type=list[_Entry]))
    if member not in (entry.id for entry in entries):
        raise Unavailable(UnknownReason.MALFORMED, f"a member of another cluster answers at {url}")


def _read[T](url: str, tls: TlsFiles | None, parse: Callable[[bytes], T]) -> T:
    """Fetch and parse one page. Translate HTTP, TLS and decoding errors into Unavailable."""
    try:
        with pool_for(url, tls) as pool:
            # The size limit for /metrics is used for the other pages too.
            status, body = fetch(pool, url, ETCD_METRICS, TIMEOUT_SECONDS)
        if status != 200:
            raise Unavailable(UnknownReason.FAILED, f"{url} answered {status}")
        return parse(body)
    except urllib3.exceptions.NewConnectionError as error:  # first, because urllib3 makes it a kind of TimeoutError
        raise Unavailable(UnknownReason.UNREACHABLE, f"{url} accepts no connection ({error.__cause__})") from error
    except urllib3.exceptions.TimeoutError as error:
        raise Unavailable(UnknownReason.TIMEOUT, f"{url} does not answer in time") from error
    except (OverLimit, msgspec.DecodeError, urllib3.exceptions.LocationValueError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} is not a page of etcd: {error}") from error
    except urllib3.exceptions.HTTPError as error:
        # etcd may reject a certificate by just closing the connection. So every broken TLS connection counts as OURS.
        secure = url.startswith("https://")
        why = UnknownReason.OURS if secure else UnknownReason.FAILED
        raise Unavailable(why, f"{url} {'fails at TLS' if secure else 'closes the connection'}: {error}") from error
