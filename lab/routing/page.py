"""The lab's one address for the status page: passes each request to an agent that answers, like a load balancer.

An instance's own page dies with it. This one keeps working whichever instance the user stops.
"""

import http.client
import ssl
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from lab.machines.machine import HTTP_PORT
from lab.spec import LabError

TIMEOUT_S = 6.0  # a browser's request waits up to 4 s for a new summary
PASSED_ON = ("Accept", "Accept-Encoding")
NOT_PASSED_BACK = frozenset({"connection", "content-length", "transfer-encoding"})
NO_AGENT = b"""<!doctype html><html lang="en"><meta charset="utf-8"><meta http-equiv="refresh" content="2">
<meta name="color-scheme" content="light dark"><title>No agent answers</title>
<h1>No agent of the lab answers</h1>
<p>They are starting, or all are stopped. <code>etcd-asg-agent lab status</code> shows which. This page keeps trying.
"""


@dataclass(frozen=True)
class Agent:
    """Where an agent serves its page."""

    address: str
    tls: bool


@dataclass(frozen=True)
class Answer:
    """An HTTP response."""

    status: int
    headers: Sequence[tuple[str, str]]
    body: bytes


def serve(address: tuple[str, int], agents: Callable[[], Sequence[Agent]]) -> None:
    """Serve the page of the first of `agents` that answers, until the process exits."""
    try:
        server = _Server(address, _Handler)
    except OSError as error:
        where = f"{address[0]}:{address[1]}"
        raise LabError(f"cannot serve the page at {where} ({error.strerror}): choose another with --page") from None
    server.agents = agents
    threading.Thread(target=server.serve_forever, name="page", daemon=True).start()


def ask(agent: Agent, path: str, headers: dict[str, str]) -> Answer | None:
    """Return an agent's response to a GET, or None if there is none."""
    connection = http.client.HTTPConnection(agent.address, HTTP_PORT, timeout=TIMEOUT_S)
    if agent.tls:
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the lab's own process, on loopback
        trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(agent.address, HTTP_PORT, timeout=TIMEOUT_S, context=trusting)

    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return Answer(response.status, response.getheaders(), response.read())
    except OSError, ValueError, http.client.HTTPException:
        return None
    finally:
        connection.close()


class _Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128
    agents: Callable[[], Sequence[Agent]]

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore errors, such as a browser that disconnects."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 30

    def do_GET(self) -> None:
        headers = {name: self.headers[name] for name in PASSED_ON if name in self.headers}
        answers = (ask(agent, self.path, headers) for agent in self.server.agents())
        none = Answer(HTTPStatus.SERVICE_UNAVAILABLE, [("Content-Type", "text/html")], NO_AGENT)
        answer = next(filter(None, answers), none)
        self.send_response_only(answer.status)
        for name, value in answer.headers:
            if name.lower() not in NOT_PASSED_BACK:
                self.send_header(name, value)

        self.send_header("Content-Length", str(len(answer.body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(answer.body)

    def do_HEAD(self) -> None:
        self.do_GET()

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class's parameter name
        """Log no request."""
