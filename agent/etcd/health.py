"""Asks etcd's own `/readyz`, on its metrics port. That needs no certificate and no login, and adds no raft entry.

The agent's readiness thread asks every second, and the agent's `/readyz` depends on the answer.

etcd's page passes for a voter that serves a linearizable read and has no CORRUPT alarm. Unlike `/health`, it also
passes under NOSPACE. Without a quorum it does not answer. The Terraform module's load balancer asks the same page.
"""

import re
import socket
from datetime import timedelta
from time import perf_counter
from urllib.parse import urlsplit

from agent.etcd.listeners import accepting
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.limits import ETCD_METRICS, OverLimit

REQUEST = b"GET /readyz?verbose HTTP/1.0\r\n\r\n"
"""In HTTP/1.0 the body has no chunks, and ends with the connection."""
ANSWER = re.compile(rb"HTTP/1\.[01] (\d{3}).*?\r\n\r\n(.*)", re.DOTALL)
# The verbose page has a line for each check: `[+]NAME ok` or `[-]NAME failed…`.
FAILED_CHECK = re.compile(rb"^\[-\](\w{1,40}) failed", re.MULTILINE)

# What a failed check means for the operator. If several fail, the first of these is named.
MEANINGS = {
    "non_learner": "the local etcd is a learner: it serves no linearizable reads",
    "data_corruption": "etcd raised a CORRUPT alarm: what this member serves may be wrong",
    "linearizable_read": "no quorum answered through the local etcd",
}


def own_readiness(metrics_url: str, client_url: ClientUrl, deadline: timedelta) -> tuple[bool, str] | None:
    """Return whether the member serves clients, and why. Return None if the page cannot tell, as in these cases:

    - etcd is older than 3.5.19. Its page is missing, or passes for a learner too.
    - etcd listens on its client port but not at `metrics_url`, because it was started with another metrics port.

    After None, the caller uses the last round's verdict instead.
    """
    try:
        status, body = _page(metrics_url, deadline)
    except Unavailable as trouble:
        return None if _has_other_metrics_port(trouble, client_url, deadline) else (False, _why_silent(trouble))

    if failed := [name.decode() for name in FAILED_CHECK.findall(body)]:
        known = (meaning for check, meaning in MEANINGS.items() if check in failed)
        return False, next(known, f"the local etcd fails its check {failed[0]}")

    # No check has failed. That proves readiness only if the page has the check for a learner, which older ones lack.
    is_complete = status == 200 and b"[+]non_learner ok" in body
    return (True, "the local etcd serves linearizable reads") if is_complete else None


def _page(metrics_url: str, deadline: timedelta) -> tuple[int, bytes]:
    """Return the HTTP status and the body of `/readyz`. Raise Unavailable.

    It uses a bare socket. At one request a second, an HTTP library would take a quarter of an idle agent's CPU time.
    """
    url = urlsplit(metrics_url)
    seconds = deadline.total_seconds()
    end = perf_counter() + seconds
    answer = bytearray()
    try:
        with socket.create_connection((url.hostname, url.port or 80), seconds) as connection:
            connection.sendall(REQUEST)
            while piece := connection.recv(4096):
                answer += piece
                ETCD_METRICS.check(len(answer))  # raises OverLimit
                # The socket's timeout applies to each `recv` alone, so it would not end an answer that trickles in.
                if perf_counter() > end:
                    raise TimeoutError
    except OverLimit as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{metrics_url}/readyz is {error}: is it etcd's?") from error
    except TimeoutError as error:
        raise Unavailable(UnknownReason.TIMEOUT, f"{metrics_url}/readyz: no answer in time") from error
    except OSError as error:
        raise Unavailable(UnknownReason.UNREACHABLE, f"{metrics_url}/readyz: {error.strerror}") from error

    if (response := ANSWER.match(answer)) is None:
        raise Unavailable(UnknownReason.UNREACHABLE, f"{metrics_url}/readyz: no HTTP answer")

    return int(response[1]), bytes(response[2])


def _has_other_metrics_port(trouble: Unavailable, client_url: ClientUrl, deadline: timedelta) -> bool:
    """Return whether the metrics port is closed although the client port accepts a connection.

    etcd then runs, probably with the metrics port of earlier settings. If the test itself fails, the answer is False.
    """
    try:
        return trouble.unknown.why is UnknownReason.UNREACHABLE and bool(accepting([client_url], deadline))
    except Unavailable:
        return False


def _why_silent(trouble: Unavailable) -> str:
    if trouble.unknown.why is UnknownReason.TIMEOUT:
        return "the local etcd served no linearizable read in time: it hangs, or no quorum answers"
    return f"the local etcd does not answer: {trouble}"
