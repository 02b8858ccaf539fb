"""Reading another agent's settings from its `/status`, over loopback."""

import json
import socket
import ssl
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from agent.model.faults import Unavailable
from agent.model.host.space import Space
from agent.model.limits import AGENT_STATUS, STATUS_LIST
from agent.model.settings.shared_settings import SharedSettings
from agent.summary.values import Activity
from agent.summary.views import AgentView
from agent.system.clock import SystemClock
from agent.telemetry.descriptions import evidence
from agent.telemetry.json_values import plain
from agent.wiring.other_agents import HttpAgents
from tests.kit.examples.cluster import NOW, SILENT, A, B, a_healthy_three, fleet, instance
from tests.kit.examples.successors import FIT
from tests.kit.tls_material import Authority


def status(name: str = A, mode: str = "off", **seen: Any) -> bytes:
    observation = evidence(a_healthy_three().seeing(**seen).observed)
    return json.dumps({"instance": name, "observation": observation, "tls": {"mode": mode, "also": ""}}).encode()


def read(body: Iterable[bytes], tls: ssl.SSLContext | None = None, seconds: float = 30) -> list[SharedSettings]:
    with serving(body, tls, seconds) as agents:
        return [each.settings for each in agents.serving([replace(instance(A), private_ip="127.0.0.1")])]


@contextmanager
def serving(body: Iterable[bytes], tls: ssl.SSLContext | None = None, seconds: float = 30) -> Iterator[HttpAgents]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
            with suppress(OSError):
                self.wfile.writelines(body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield HttpAgents(server.server_port, SystemClock(), timedelta(0), timedelta(seconds=seconds))
        finally:
            server.shutdown()


def test_the_settings_of_a_serving_member_are_read() -> None:
    assert read([status()]) == [SharedSettings(("off",), 2379, "prod")]


def test_a_status_is_read_up_to_its_own_limit() -> None:
    assert read([status().rjust(AGENT_STATUS.most)])
    assert not read([status().rjust(AGENT_STATUS.most + 1)])


def test_the_lists_of_an_observation_are_bounded() -> None:
    many = [replace(instance(A), id=f"i-{number:017x}") for number in range(STATUS_LIST.most + 1)]
    shown = json.loads(status(fleet=fleet(*many)))["observation"]
    assert len(shown["fleet"]["instances"]) == STATUS_LIST.most


def test_an_agent_that_accepts_a_connection_but_gives_no_status_is_silent() -> None:
    here = [replace(instance(A), private_ip="127.0.0.1")]
    with serving([status()]) as agents:
        assert agents.silent(here) == set()
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        agents = HttpAgents(frozen.getsockname()[1], SystemClock(), timedelta(0), timedelta(seconds=0.05))
        assert agents.silent(here) == {A}


def test_a_step_of_a_change_is_read() -> None:
    body = json.dumps(json.loads(status(mode="ca")) | {"tls": {"mode": "files", "also": "ca"}}).encode()
    assert read([body]) == [SharedSettings(("files",), 2379, "prod", "ca")]


def test_settings_are_read_over_tls(tmp_path: Path) -> None:
    pair, context = Authority(tmp_path, "ca").issue("member"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    assert read([status(mode="ca")], context) == [SharedSettings(("ca",), 2379, "prod")]


@pytest.mark.parametrize(
    "body",
    [status(membership=SILENT), status(B), b"<html>", b"[" * 100_000],
    ids=["no-quorum", "other", "html", "deep"],
)
def test_other_answers_are_ignored(body: bytes) -> None:
    assert read([body]) == []


def test_an_answer_that_never_ends_is_cut_off() -> None:
    assert read((b" " for _ in iter(lambda: threading.Event().wait(0.05), True)), seconds=1) == []


def test_an_agent_is_found_by_its_port() -> None:
    fleet = [replace(instance(A), private_ip="127.0.0.1"), replace(instance(B), private_ip="127.0.0.2")]
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.2", server.getsockname()[1]))
        assert HttpAgents(server.getsockname()[1], SystemClock(), timedelta(0)).listening(fleet) == {A}


def test_only_an_agent_that_says_so_is_going_to_restart_its_etcd() -> None:
    for tls, due in (
        ({"reload_due": True}, True),
        ({"reload_due": False}, False),
        ({"mode": "files"}, False),
        (None, False),
    ):
        with serving([json.dumps({"tls": tls}).encode()]) as agents:
            assert agents.reload_due("127.0.0.1") is due
    with serving([b"no status"]) as agents, pytest.raises(Unavailable):
        agents.reload_due("127.0.0.1")


@pytest.mark.parametrize(
    ("view", "named"),
    [(b'{"differing": [{"member": "c"}]}', {0xC}), (b"{}", set()), (b'{"differing": [7]}', set()), (b"no", set())],
)
def test_findings_are_read_and_a_broken_agent_has_none(view: bytes, named: set[int]) -> None:
    with serving([view]) as agents:
        assert agents.differing(["127.0.0.1"]) == named


DISK = replace(FIT, free_bytes=1, disk_bytes=2, scratch_bytes=3)
VIEW = AgentView("prod", "i-a", "0", NOW, Activity("Rest", ""), quorum=True, quota_bytes=9, installation=DISK)


@pytest.mark.parametrize(
    ("view", "space"),
    [
        (json.dumps(plain(VIEW)).encode(), Space(9, 1, 2, 3)),
        (b'{"quota_bytes": 9, "installation": {"free_bytes": null}}', Space(9)),
        (b'{"quota_bytes": 9, "installation": null}', Space(9)),
        (b'{"quota_bytes": 9}', Space(9)),
        (b'{"quota_bytes": 9, "installation": {"free_bytes": "little"}}', None),
        (b'{"quota_bytes": 0}', None),
        (b"no", None),
    ],
)
def test_a_members_room_is_read_as_far_as_its_agent_tells(view: bytes, space: Space | None) -> None:
    with serving([view]) as agents:
        assert agents.spaces(["127.0.0.1"]).get("127.0.0.1") == space
