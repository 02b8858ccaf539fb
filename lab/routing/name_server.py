"""A name server for the emulated Route 53 that answers as a VPC's resolver does: it keeps an answer for its TTL.

It asks no other server, so a name outside the hosted zones does not exist.
"""

import math
import random
import socketserver
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass

import dns.exception
import dns.message
import dns.name
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset

from lab.spec import LabError

PORTS = (53, 1053)
"""resolv.conf can name only the first, and that needs root."""
UDP_BYTES = 512
TCP_BYTES = 65535


@dataclass(frozen=True)
class Record:
    """A record set. An alias has the name of its target in place of values."""

    name: str
    type: str
    ttl_s: int
    values: tuple[str, ...] = ()
    alias: str = ""


@dataclass(frozen=True)
class Answer:
    """What the resolver knows about a name and a type."""

    values: tuple[str, ...]
    name_exists: bool
    until: float


class Resolver:
    """Answers queries from `records`. `missing_s` returns how long it remembers that a record does not exist."""

    def __init__(self, records: Callable[[], Iterable[Record]], missing_s: Callable[[], float]) -> None:
        self._records = records
        self._missing_s = missing_s
        self._cache: dict[tuple[str, str], Answer] = {}

    def reply(self, query: dns.message.Message, now: float) -> dns.message.Message:
        """Return the response to a query. Its TTL is the time that the answer has left in the cache."""
        response = dns.message.make_response(query, recursion_available=True)
        if len(query.question) != 1:
            response.set_rcode(dns.rcode.FORMERR)
            return response

        (question,) = query.question
        key = question.name.to_text().lower(), dns.rdatatype.to_text(question.rdtype)
        if key not in self._cache or self._cache[key].until <= now:
            self._cache[key] = self._look_up(*key, now)

        answer = self._cache[key]
        if answer.values:
            values = random.sample(answer.values, len(answer.values))
            ttl_s = math.floor(round(answer.until - now, 3))
            try:
                response.answer.append(
                    dns.rrset.from_text_list(
                        question.name, ttl_s, "IN", key[1], values, origin=dns.name.root, relativize=False
                    )
                )
            except dns.exception.DNSException:  # moto stores values that Route 53 would refuse
                response.set_rcode(dns.rcode.SERVFAIL)
        elif not answer.name_exists:
            response.set_rcode(dns.rcode.NXDOMAIN)

        return response

    def _look_up(self, name: str, kind: str, now: float) -> Answer:
        records = {(_absolute(each.name), each.type): each for each in self._records()}
        found = records.get((name, kind))
        if found and found.alias:
            found = records.get((_absolute(found.alias), kind))
        if found and found.values:
            return Answer(found.values, True, now + found.ttl_s)
        return Answer((), any(f".{each}".endswith(f".{name}") for each, _ in records), now + self._missing_s())


def _absolute(name: str) -> str:
    return f"{name.lower().removesuffix('.')}."


def serve(address: str, resolver: Resolver) -> int:
    """Answer over UDP and TCP until the process exits. Return the port: the first of `PORTS` that is allowed."""
    problem = None
    for port in PORTS:
        try:
            servers = _UdpServer((address, port), _UdpHandler), _TcpServer((address, port), _TcpHandler)
        except OSError as error:
            problem = error.strerror
            continue
        for server in servers:
            server.resolver = resolver
            threading.Thread(target=server.serve_forever, name="name-server", daemon=True).start()
        return port

    raise LabError(f"the name server cannot listen on {address}:{PORTS[-1]} ({problem})")


class _UdpServer(socketserver.UDPServer):
    resolver: Resolver


class _TcpServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    resolver: Resolver


class _UdpHandler(socketserver.BaseRequestHandler):
    server: _UdpServer

    def handle(self) -> None:
        """Answer one datagram. An answer that does not fit is marked as truncated, and the client asks over TCP."""
        data, sender = self.request
        with suppress(OSError, dns.exception.DNSException):
            query = dns.message.from_wire(data)
            response = self.server.resolver.reply(query, time.monotonic())
            wire = response.to_wire(max_size=max(query.payload, UDP_BYTES), prefer_truncation=True)
            sender.sendto(wire, self.client_address)


class _TcpHandler(socketserver.BaseRequestHandler):
    server: _TcpServer

    def handle(self) -> None:
        """Answer queries until the client closes the connection."""
        with suppress(OSError, EOFError, dns.exception.DNSException):
            while True:
                query, _ = dns.query.receive_tcp(self.request)
                response = self.server.resolver.reply(query, time.monotonic())
                self.request.sendall(response.to_wire(max_size=TCP_BYTES, prepend_length=True))
