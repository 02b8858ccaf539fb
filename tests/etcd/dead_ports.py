"""Ports on loopback at which no etcd answers."""

import socket
from contextlib import ExitStack

from agent.model.ids import ClientUrl


def dead_ports(stack: ExitStack, count: int, *, accept: bool) -> list[ClientUrl]:
    """Return ports that refuse a connection, or accept it and stay silent."""
    sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
    for each in sockets:
        each.bind(("127.0.0.1", 0))
        if accept:
            each.listen()
    return [ClientUrl(f"http://127.0.0.1:{each.getsockname()[1]}") for each in sockets]
