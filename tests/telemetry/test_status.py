"""The status server on real sockets."""

import json
import socket
from collections.abc import Iterator, Mapping
from dataclasses import replace
from http.client import HTTPConnection, HTTPResponse

import pytest

from agent.model.ids import MemberId
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import CannotListen, Pulse, Sources, StatusServer
from tests.kit.examples.cluster import a_healthy_three
from tests.kit.examples.rounds import POLICY, round_of

STATUS: Mapping[str, object] = {
    "cluster": {"generation": 3, "members": [{"id": MemberId(255), "name": "<script>alert(1)</script>"}]},
    "decision": {"rule": "rest", "because": 'all is "well" & good'},
}


def sources() -> Sources:
    metrics = Metrics(version="1", rules=["rest"], blockers=[])
    return Sources(metrics.exposition, lambda: (True, "it beats"), lambda: (True, "it serves"), lambda: STATUS)


@pytest.fixture(scope="module")
def server() -> Iterator[StatusServer]:
    with StatusServer("127.0.0.1", 0, sources()) as running:
        yield running


def get(server: StatusServer, path: str, method: str = "GET") -> tuple[HTTPResponse, str]:
    connection = HTTPConnection("127.0.0.1", server.port, timeout=30)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response, response.read().decode()
    finally:
        connection.close()


def serving(changed: Sources) -> StatusServer:
    return StatusServer("127.0.0.1", 0, changed)


def test_metrics(server: StatusServer) -> None:
    response, body = get(server, "/metrics")
    assert response.status == 200
    assert response.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8"
    assert "etcd_asg_agent_build_info" in body


def test_only_a_status_with_the_flag_has_the_agent_look_for_a_record() -> None:
    prompts = []
    with serving(replace(sources(), expect_record=lambda: prompts.append(1))) as server:
        counts = [(get(server, path)[0].status, len(prompts)) for path in ("/status?fresh", "/status?fresh&record")]
    assert counts == [(200, 0), (200, 1)]


def test_only_a_view_with_the_flag_has_the_agent_look_for_a_restart() -> None:
    prompts = []
    with serving(replace(sources(), view=dict, expect_restart=lambda: prompts.append(1))) as server:
        counts = [(get(server, path)[0].status, len(prompts)) for path in ("/view", "/status?fresh", "/view?restart")]
    assert counts == [(200, 0), (200, 0), (200, 1)]


def test_alive_and_ready(server: StatusServer) -> None:
    assert [get(server, path)[0].status for path in ("/livez", "/readyz")] == [200, 200]
    assert get(server, "/readyz?verbose")[1] == "ok: it serves\n"
    assert get(server, "/readyz?agent")[1] == "no: no round has ended yet\n"


def test_not_ready_says_why() -> None:
    with serving(replace(sources(), ready=lambda: (False, "a learner"))) as server:
        response, body = get(server, "/readyz")
        assert (response.status, body) == (503, "no: a learner\n")


def test_a_stuck_loop_fails_livez_and_makes_the_cluster_gauges_unknown() -> None:
    """etcd may have exited since. A stale gauge must not suppress the alert for a lost quorum."""
    metrics, beats = Metrics(version="1", rules=["rest"], blockers=[]), [True]
    Reporter(POLICY, metrics).report_round(round_of(a_healthy_three().observed))
    stuck = replace(sources(), metrics=metrics.exposition, alive=lambda: (beats[0], "4 s ago"))
    with serving(stuck) as server:
        assert "\netcd_asg_agent_has_leader 1.0\n" in get(server, "/metrics")[1]
        beats[0] = False
        assert [get(server, path)[0].status for path in ("/livez", "/readyz")] == [503, 200]
        assert get(server, "/livez")[1] == "no: 4 s ago\n"
        assert "\netcd_asg_agent_has_leader NaN\n" in get(server, "/metrics")[1]


def test_status_is_json(server: StatusServer) -> None:
    response, body = get(server, "/status")
    assert response.headers["Content-Type"] == "application/json"
    assert json.loads(body)["cluster"]["members"][0]["id"] == "ff"


def test_the_page_escapes_everything_and_loads_nothing(server: StatusServer) -> None:
    response, body = get(server, "/")
    assert response.status == 200
    assert "<script" not in body
    assert "&lt;script&gt;alert(1)&lt;/script&gt;" in body
    assert "all is &quot;well&quot; &amp; good" in body
    assert "http://" not in body
    assert "https://" not in body
    assert "default-src 'none'" in response.headers["Content-Security-Policy"]


def test_odd_requests(server: StatusServer) -> None:
    assert get(server, "/nothing")[0].status == 404
    assert get(server, "/status", "POST")[0].status == 501
    response, body = get(server, "/livez", "HEAD")
    assert (response.status, body) == (200, "")
    assert int(response.headers["Content-Length"]) > 0


def test_a_page_that_fails_does_not_end_the_server() -> None:
    def broken() -> Mapping[str, object]:
        raise RuntimeError("oh")

    with serving(replace(sources(), status=broken)) as server:
        for path in ("/status", "/"):
            response, body = get(server, path)
            assert response.status == 500
            assert "oh" not in body
        assert get(server, "/livez")[0].status == 200


def test_invalid_unicode_is_served() -> None:
    """A file name on disk may be any bytes."""
    odd = replace(sources(), status=lambda: {"path": "\udc80"}, ready=lambda: (True, "\udc80"))
    with serving(odd) as server:
        assert [get(server, path)[0].status for path in ("/", "/status", "/readyz")] == [200, 200, 200]


def test_a_port_in_use_is_one_clear_line(server: StatusServer) -> None:
    with pytest.raises(CannotListen) as raised:
        StatusServer("127.0.0.1", server.port, sources())
    assert str(raised.value) == f"cannot listen on 127.0.0.1 port {server.port} (http.listen): Address already in use"
    assert raised.value.in_use, "an agent that cannot end yet may have it: the next one is to try again"


def test_a_foreign_address_is_one_clear_line() -> None:
    with pytest.raises(CannotListen, match=r"cannot listen on 192\.0\.2\.1 port 9379") as raised:
        StatusServer("192.0.2.1", 9379, sources())
    assert not raised.value.in_use


@pytest.mark.tier("push")  # not every machine has IPv6
def test_ipv6() -> None:
    try:
        running = StatusServer("::1", 0, sources())
    except CannotListen:
        pytest.skip("no IPv6 on this machine")
    with running, socket.create_connection(("::1", running.port), timeout=30) as client:
        client.sendall(b"GET /livez HTTP/1.0\r\n\r\n")
        assert client.recv(100).startswith(b"HTTP/1.0 200")


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
@pytest.mark.parametrize("end", ["", "/", "/?verbose"])
def test_the_status_code_does_not_depend_on_method_or_suffix(method: str, end: str) -> None:
    with serving(replace(sources(), ready=lambda: (False, "a learner"))) as server:
        found = [get(server, f"/{page}{end}", method)[0].status for page in ("livez", "readyz", "nothing")]
    assert found == [200, 503, 404]


def test_stopping_frees_the_port() -> None:
    with serving(sources()) as server:
        port = server.port
    StatusServer("127.0.0.1", port, sources()).stop()


def test_the_pulse() -> None:
    now = [100.0]
    pulse = Pulse(lambda: now[0], within_seconds=15)
    now[0] = 115.0
    assert pulse.alive() == (True, "the loop made progress 15.0 s ago (limit 15 s)")
    now[0] = 116.0
    assert pulse.alive()[0] is False
    pulse.beat()
    assert pulse.alive()[0] is True
