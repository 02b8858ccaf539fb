"""The pieces around the checker: what is drawn at random, the late relay, the document, clients that speak TLS."""

import asyncio
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import timedelta
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from lab.etcd.members import ClientTls
from tests.kit.tls_material import Authority, Pair
from tools.chaos import combined, relay, report
from tools.chaos.case import Next
from tools.chaos.cases import CASES
from tools.chaos.checker import Loss
from tools.chaos.clients import REGISTERS, read_over
from tools.chaos.history import Outcome
from tools.chaos.report import Row

ROW = Row("kill-leader", 1, True, 500, 0, 0.0, 1.5, 0, "3.5.30", "2026-01-02")


def test_every_case_has_a_name_of_its_own() -> None:
    names = [each.name for each in CASES]
    assert len(set(names)) == len(names)
    assert combined.NAME not in names


def test_a_seed_draws_the_same_combination_again() -> None:
    assert [combined.drawn(seed).what for seed in range(50)] == [combined.drawn(seed).what for seed in range(50)]
    assert len({combined.drawn(seed).what for seed in range(50)}) > 25


def test_a_combination_may_cost_what_its_disks_are_worth() -> None:
    for seed in range(300):
        case = combined.drawn(seed)
        blows = case.what.partition(", while ")[0].split(" and ")
        disks = sum({each.name: each.disks for each in combined.BLOWS}[name] for name in blows)
        assert case.loss is (Loss.NOTHING, Loss.NOTHING, Loss.BEST_DISK, Loss.SNAPSHOT)[min(disks, 3)]
        assert (case.generation is Next.NEVER) is (disks < 2)


def test_the_relay_is_late_and_keeps_the_order() -> None:
    async def through(delay_s: float) -> tuple[bytes, float]:
        source, sink = asyncio.StreamReader(), asyncio.StreamReader()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            sink.feed_data(await reader.read())
            sink.feed_eof()
            writer.close()

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        _, writer = await asyncio.open_connection("127.0.0.1", server.sockets[0].getsockname()[1])
        began = time.monotonic()
        for number in range(100):
            source.feed_data(b"%d," % number)
        source.feed_eof()
        await relay.carry(source, writer, delay_s)
        writer.close()
        told = await sink.read()
        server.close()
        return told, time.monotonic() - began

    told, took_s = asyncio.run(through(0.2))
    assert told == b"".join(b"%d," % number for number in range(100))
    assert took_s >= 0.2


def test_the_document_shows_every_run_and_what_was_not_run() -> None:
    rows = [ROW, replace(ROW, seed=2, unavailable_s=2.5, lost=3, lost_s=0.4, passed=False, cause="late")]
    text = report.document(rows)
    assert "| 0 | no | 2 | 2.0 | 2.5 | 3 (0.4) |" in text
    assert "unfinished outage:\n\n- `kill-leader` on 3.5.30, seed 2: late\n" in text
    (line,) = (line for line in report.results(rows).splitlines() if line.startswith("| kill-leader |"))
    assert line.endswith("| 1.5, 2.5 | 0, 3 (0.4) | 500, 500 | 1 of 2 |")
    assert "Not run yet: kill-follower" in text


def test_the_document_keeps_etcd_versions_apart() -> None:
    rows = [ROW, replace(ROW, etcd="3.6.18", unavailable_s=2.5, events=9)]
    text = report.document(rows) + report.results(rows)
    assert "| 3.5.30 | 1.5 | 0 | 500 | 1 of 1 |" in text
    assert "| 3.6.18 | 2.5 | 0 | 500 | 1 of 1 |" in text
    assert f"| 3.6.18 | 1 of {len(CASES)} | 1 | 1 | 9 | 0 | 2026-01-02 |" in text


def test_a_run_displaces_only_runs_of_its_etcd_line() -> None:
    rows = [replace(ROW, seed=seed) for seed in (1, 2, 3)]
    other_line, same_line = replace(ROW, etcd="3.7.5"), replace(ROW, etcd="3.5.37", seed=4)
    assert report.with_run(rows, other_line) == [*rows, other_line]
    assert report.with_run(rows, same_line) == [*rows[1:], same_line]


def test_the_document_tells_of_failed_combinations() -> None:
    rows = [replace(ROW, case=combined.NAME, seed=seed, passed=seed != 7) for seed in range(9)]
    assert "9 combinations, 8 passed (failed: seed 7)." in report.document(rows)
    assert "Random combinations" not in report.document([ROW])


def test_the_plot_has_a_bar_for_every_case_that_was_run() -> None:
    drawing = report.plot([ROW, replace(ROW, case="kill-all", unavailable_s=6.0)])
    assert drawing.startswith("<svg ")
    assert all(f">{name}</text>" in drawing for name in ("kill-leader", "kill-all"))


# ---- clients that speak TLS ------------------------------------------------------------------------------------------

HOUR = timedelta(hours=1)


def test_an_untrusted_member_is_a_definite_failure(tmp_path: Path) -> None:
    """So the failure is definite. Expired an hour ago, or for another address."""
    authority = Authority(tmp_path, "authority")
    own = authority.issue("client")
    tls = ClientTls(authority.cert, own.cert, own.key)
    with a_member(authority.issue("good", ("127.0.0.1",)), authority) as port:
        assert came_of_a_read(port, tls) is Outcome.OK
    for name, address, valid in (("old", "127.0.0.1", -HOUR), ("elsewhere", "127.0.0.2", HOUR)):
        with a_member(authority.issue(name, (address,), valid), authority) as port:
            assert came_of_a_read(port, tls) is Outcome.FAILED, name


def test_an_untrusted_client_gets_an_unknown_outcome(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "authority")
    foreign = Authority(tmp_path, "another").issue("client")
    with a_member(authority.issue("good", ("127.0.0.1",)), authority) as port:
        assert came_of_a_read(port, ClientTls(authority.cert, foreign.cert, foreign.key)) is Outcome.UNKNOWN


def came_of_a_read(port: int, tls: ClientTls) -> Outcome:
    with closing(HTTPSConnection("127.0.0.1", port, timeout=5, context=tls.context)) as opened:
        return read_over(opened, "r1", REGISTERS[0]).outcome


class Answer(BaseHTTPRequestHandler):
    """What a member says of a register that was never written."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"header": {"revision": "7", "cluster_id": "1"}}')

    def log_message(self, *_: object) -> None:
        """Log nothing."""


@contextmanager
def a_member(shown: Pair, authority: Authority) -> Iterator[int]:
    """Yield the port of a server with mutual TLS, like etcd."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(shown.cert, shown.key)
    context.load_verify_locations(authority.cert)
    context.verify_mode = ssl.CERT_REQUIRED
    with HTTPServer(("127.0.0.1", 0), Answer) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True)
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join(5)
