"""IPv6 in a lab: which addresses EC2 shows for an instance, and which of them its machine uses.

moto assigns IPv4 addresses, and the lab keeps using them internally. What EC2, IMDS and the agents see depends on
`LabSpec.network`. In an IPv6-only network, machines also reach AWS over IPv6.
"""

import socket
import threading
from contextlib import suppress
from dataclasses import dataclass
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any
from urllib.parse import urlsplit

from moto.ec2.models.instances import Instance

from lab.addresses import in_ipv6
from lab.spec import LabError, LabSpec

NO_IPV6 = (
    "this computer has no IPv6 address for the lab ({error}): run it after `ip -6 route add local 2001:db8::/96 dev lo`"
    " and `sysctl net.ipv6.ip_nonlocal_bind=1`, for example inside `unshare --net`"
)


@dataclass(frozen=True)
class Families:
    """The address families that instances have, and the one that their machines use."""

    ipv4: bool
    ipv6: bool
    at_ipv6: bool
    """Whether etcd and the agent listen on the IPv6 address."""

    def of_machine(self, address: str) -> str:
        """Return the address of the machine that moto gave this IPv4 address."""
        return in_ipv6(address) if self.at_ipv6 else address

    def endpoint(self, endpoint: str) -> str:
        """Return the AWS endpoint for machines. In an IPv6-only network, start a relay for it."""
        if self.ipv4:
            return endpoint

        url = urlsplit(endpoint)
        assert url.hostname is not None
        assert url.port is not None
        address = in_ipv6(url.hostname)
        try:
            relay = _Relay((address, url.port), (url.hostname, url.port))
        except OSError as error:
            raise LabError(NO_IPV6.format(error=error.strerror)) from None

        threading.Thread(target=relay.serve_forever, name="aws-over-ipv6", daemon=True).start()
        return f"http://[{address}]:{url.port}"


def install(spec: LabSpec) -> Families:
    """Patch moto's instances to show the addresses of this lab's network. The process serves only one lab."""
    family = spec.settings.get("etcd", {}).get("address_family")
    ipv4 = spec.network != "ipv6"
    ipv6 = spec.network != "ipv4"
    found = Families(ipv4, ipv6, at_ipv6=not ipv4 or (ipv6 and family == "ipv6"))

    def assigned(instance: Any) -> str:
        return str(instance.nics[0].private_ip_address)

    shown = {
        "private_ip": lambda instance: found.of_machine(assigned(instance)),
        "private_ip_address": lambda instance: assigned(instance) if ipv4 else None,
        "ipv6_address": lambda instance: in_ipv6(assigned(instance)) if ipv6 else None,
    }
    for name, read in shown.items():
        setattr(Instance, name, property(read))
    return found


class _Relay(ThreadingTCPServer):
    """Forwards IPv6 connections to the IPv4 address of the emulated AWS."""

    address_family = socket.AF_INET6
    allow_reuse_address = True
    daemon_threads = True
    block_on_close = False
    request_queue_size = 128

    def __init__(self, at: tuple[str, int], to: tuple[str, int]) -> None:
        self.to = to
        super().__init__(at, _RelayHandler)

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore errors, such as a client that disconnects."""


class _RelayHandler(BaseRequestHandler):
    server: _Relay

    def handle(self) -> None:
        """Copy data in both directions until both sides have closed."""
        with socket.create_connection(self.server.to) as upstream:
            back = threading.Thread(target=copy_until_closed, args=(upstream, self.request), daemon=True)
            back.start()
            copy_until_closed(self.request, upstream)
            back.join()


def copy_until_closed(source: socket.socket, target: socket.socket) -> None:
    """Pass on one direction of a connection, and then its end, also if that is a reset."""
    with suppress(OSError):
        while sent := source.recv(65536):
            target.sendall(sent)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
