"""Asks other agents what the rules need to know of them.

That is whether they answer, their shared settings, which members differ, how much room their members have, and
whether they will restart their etcd.

The response is not authenticated, because an instance with the wrong `tls.mode` cannot verify it. No secret is sent,
and a response can only cause an alert, or decide on a wait. An agent whose response lacks a field has not answered.

`status_client` reads the same routes for the commands and the summary, and with `http.tls` verifies the CA.
"""

import http.client
import socket
import ssl
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import datetime, timedelta
from urllib.parse import urlsplit

from agent.etcd.listeners import accepting
from agent.interfaces import Clock
from agent.model.addresses import url_of
from agent.model.aws.fleet import Instance
from agent.model.documents import Document
from agent.model.faults import Unavailable
from agent.model.host.space import Space
from agent.model.ids import ClientUrl, InstanceId, MemberId
from agent.model.known import UnknownReason
from agent.model.limits import AGENT_STATUS
from agent.model.settings.shared_settings import ServingMember, SharedSettings

MAX_INSTANCES = 8
"""How many agents are asked at once. `serving` asks only this many of the oldest instances."""
DEADLINE = timedelta(seconds=1)
"""How long one attempt waits for the connection, and then for the whole response."""


class HttpAgents:
    """Implements `agent.interfaces.OtherAgents`. The other agents are assumed to use this agent's own port number.

    `serving` keeps its answer for `interval`. The other methods ask at each call.
    """

    def __init__(self, port: int, clock: Clock, interval: timedelta, deadline: timedelta = DEADLINE) -> None:
        self._deadline = deadline
        self._port = port
        self._clock = clock
        self._interval = interval
        self._last: tuple[datetime, tuple[ServingMember, ...]] | None = None  # when `serving` last asked; its answer

    def listening(self, instances: Sequence[Instance]) -> frozenset[InstanceId]:
        """Return the instances that accept a TCP connection on the agent's port. No request is sent."""
        addresses = {instance.private_ip: instance.id for instance in instances if instance.private_ip}
        urls = {ClientUrl(url_of("http", ip, self._port)): name for ip, name in addresses.items()}
        return frozenset(urls[url] for url in accepting(list(urls), self._deadline))

    def silent(self, instances: Sequence[Instance]) -> frozenset[InstanceId]:
        """Return the instances whose agent gives no status now. An instance without an address is not among them."""
        return frozenset(
            instance.id for instance in instances if instance.private_ip and not self._answers(instance.private_ip)
        )

    def _answers(self, address: str) -> bool:
        try:
            self._read(address)
        except Unavailable:
            return False
        return True

    def serving(self, instances: Sequence[Instance]) -> tuple[ServingMember, ...]:
        """Return the settings of those agents that have a serving member, among the `MAX_INSTANCES` oldest instances.

        The answer may be `interval` old, and is then repeated whatever `instances` has. So others may serve, too.
        """
        if self._last is None or self._clock.now() - self._last[0] >= self._interval:
            oldest = sorted(instances, key=lambda instance: instance.launched_at)[:MAX_INSTANCES]
            with ThreadPoolExecutor(MAX_INSTANCES) as pool:
                members = tuple(filter(None, pool.map(self._query, oldest)))
            self._last = (self._clock.now(), members)
        return self._last[1]

    def _query(self, instance: Instance) -> ServingMember | None:
        """Return one agent's settings, or None unless that very instance's agent answers, and has a serving member."""
        with suppress(Unavailable, ValueError):
            if instance.private_ip and (status := self._read(instance.private_ip)).text("instance") == instance.id:
                return ServingMember(instance.id, _settings(status))
        return None

    def differing(self, addresses: Sequence[str]) -> frozenset[MemberId]:
        """Return the members whose data any agent at these addresses has found to differ from the majority's."""
        with ThreadPoolExecutor(MAX_INSTANCES) as pool:
            return frozenset(member for named in pool.map(self._named_by, addresses) for member in named)

    def _named_by(self, address: str) -> list[MemberId]:
        """Return the members that the agent at this address has found to differ."""
        try:
            findings = self._read(address, "/view").sequence("differing", Document.within)
            return [MemberId(document.hexadecimal("member")) for document in findings]
        except Unavailable, ValueError:
            return []  # an agent that is down must not keep the cluster from healing

    def spaces(self, addresses: Sequence[str]) -> Mapping[str, Space]:
        """Return the quota and the disk of each agent's member, by address. An agent that does not tell is left out."""
        with ThreadPoolExecutor(MAX_INSTANCES) as pool:
            answers = zip(addresses, pool.map(self._space_at, addresses), strict=True)
            return {address: space for address, space in answers if space is not None}

    def _space_at(self, address: str) -> Space | None:
        try:
            return _space(self._read(address, "/view"))
        except Unavailable, ValueError:
            return None

    def reload_due(self, address: str) -> bool:
        """Return whether that agent will restart its etcd for changed CAs. Raise Unavailable without its status."""
        # If the status lacks the field, the agent has not ended a round yet.
        tls = self._read(address).value.get("tls")
        return isinstance(tls, dict) and tls.get("reload_due") is True

    def _read(self, address: str, route: str = "/status") -> Document:
        """Return one agent's JSON at this route, or raise Unavailable.

        Try HTTP and then HTTPS, because that agent may have other TLS settings than this one.
        """
        for tls in (False, True):
            try:
                return Document(_get(address, self._port, route, self._deadline, tls=tls), AGENT_STATUS)
            except TimeoutError, ConnectionRefusedError, ValueError:
                break  # nothing answers, or the answer is no JSON: the other scheme would not help
            except OSError, http.client.HTTPException:
                continue  # a server that speaks the other scheme fails like this
        raise Unavailable(UnknownReason.UNREACHABLE, f"its agent gives no status on port {self._port}")


def _settings(status: Document) -> SharedSettings:
    """Extract the settings. Raise ValueError unless the agent has a member and its last round read the member list."""
    observation = status.within("observation")
    url = urlsplit(observation.within("membership").text("via"))  # the client URL at which that agent reached etcd
    identity = observation.within("disk").within("identity")

    tls = status.within("tls")
    return SharedSettings((tls.text("mode"),), url.port, identity.text("cluster"), tls.text("also"))


def _space(view: Document) -> Space:
    """Extract the quota and the disk. The view lacks the figures of a disk that its agent could not measure."""
    installation = Document({}) if view.lacks("installation") else view.within("installation")

    def figure(key: str) -> int | None:
        return None if installation.lacks(key) else installation.integer(key)

    quota_bytes = view.integer("quota_bytes", least=1)
    return Space(quota_bytes, figure("free_bytes"), figure("disk_bytes"), figure("scratch_bytes") or 0)


def _get(host: str, port: int, route: str, within: timedelta, *, tls: bool) -> str:
    """Return the body of an agent's response, cut to the size limit. Its TLS certificate is not verified."""
    seconds = within.total_seconds()
    with (
        socket.create_connection((host, port), seconds) as raw,
        closing(http.client.HTTPConnection(host, port)) as connection,
    ):
        deadline = threading.Timer(seconds, _shut_down, (raw,))  # a socket timeout does not stop a trickling response
        deadline.start()
        try:
            # TLS takes over the socket that it wraps. So use a duplicate, and leave `raw` for the timer to shut down.
            connection.sock = _unverified().wrap_socket(raw.dup()) if tls else raw.dup()
            connection.request("GET", route)
            with connection.getresponse() as answer:
                return answer.read(AGENT_STATUS.most).decode()
        finally:
            deadline.cancel()


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
