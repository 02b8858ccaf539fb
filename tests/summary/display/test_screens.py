"""`status` and the page over real sockets, with the thread that refreshes the summary."""

import json
import os
import pty
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from queue import Queue

import pytest
import urllib3

from agent.cli.main import main
from agent.cli.status.screen import screen
from agent.daemon.summary.summary_watch import SummaryWatch
from agent.daemon.threads import summarising
from agent.host import history_file
from agent.model.aws.hazards import AwsSettings, GroupSettings
from agent.model.containment import reraise
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.summary.values import AgentState, Summary
from agent.summary.views import AgentAnswer
from agent.telemetry.gauges import SUMMARY_GAUGES, Value
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from agent.telemetry.status import StatusServer
from agent.wiring.status_client import ask_for_view
from tests.kit.examples.cluster import NOW, A, B, C
from tests.kit.http_server import EMPTY_SOURCES, listening_at
from tests.kit.lab.harness import wait_until
from tests.summary.scene import Scene

ROUND = {"instance": B, "decision": {"action": "Rest", "rule": "rest", "because": "all is well"}}

SCREEN = """\
Degraded: i-c is stopped, silent since 12:01:00 UTC (4 min).
Start the stopped instance, or AWS deletes its disk in about 10 min.

    # with the AWS credentials of an operator
    aws ec2 start-instances --instance-ids i-c

Clients are served, but one more failed voter costs the quorum.
If it is beyond repair, terminate it: the group then replaces it.
More: etcd-asg-agent runbook EtcdMemberMissing

instance  zone    EC2      role    behind  database          etcd          agent
i-a       zone-a  running  leader  -       976 KiB of 2 GiB  3.5.30        0.9.0
i-b       zone-b  running  voter   0       976 KiB of 2 GiB  3.5.30        0.9.0
i-c       zone-c  stopped  voter   ?       ?                 silent 4 min  ?
Last known members, confirmed 4 min ago. EC2 was read 4 min ago.

            voters  3 wanted, 3 present, 2 answering, 2 needed (generation 1)
             zones  losing zone-a or zone-b costs the quorum
         snapshots  newest 9 min ago, 1 byte; 1 kept (read 4 min ago)
       log archive  off: snapshots.archive_interval is 0
           at risk  the writes of the last 9 min would be lost if all disks were lost now
      restore test  passed 65 min ago
          endpoint  http://10.0.0.1:2379, http://10.0.0.2:2379, http://10.0.0.3:2379; no TLS; authentication unknown
              hold  none (read 4 min ago)
          instance  i-b
      last changes  09:00:00 UTC  generation 1 was created as the first cluster
"""


@contextmanager
def serving(scene: Scene) -> Iterator[int]:
    """Serve B's summary, made anew for each request. Yield the port."""
    sources = replace(EMPTY_SOURCES, status=lambda: {"cluster": "prod", "summary": scene.summary(), **ROUND})
    with StatusServer("127.0.0.1", 0, sources) as server:
        yield server.port


def status(port: int, *words: str) -> list[str]:
    settings = ("cluster.name=prod", "storage.bucket=acme", f"http.listen=127.0.0.1:{port}")
    return ["status", "--config=/dev/null", *(f"--set={each}" for each in settings), *words]


def get(port: int, target: str, **headers: str) -> str:
    with urllib3.PoolManager() as pool:
        return pool.request("GET", f"http://127.0.0.1:{port}{target}", headers=headers, timeout=60).data.decode()


def test_the_screen_with_a_stopped_member_and_old_facts(scene: Scene, capsys: pytest.CaptureFixture[str]) -> None:
    scene.loses(C)
    scene.summary()
    scene.passes(240)
    scene.aws.faults.down = {"s3", "ec2"}
    with serving(scene) as port:
        assert main(status(port)) == 0
    assert capsys.readouterr().out == SCREEN


def test_only_check_turns_the_health_into_an_exit_code(scene: Scene) -> None:
    def codes() -> list[int]:
        return [main(status(port, *words)) for words in ([], ["--json"], ["--check"], ["--check", "--json"])]

    with serving(scene) as port:
        assert codes() == [0, 0, 0, 0]
        scene.loses(C)
        assert codes() == [0, 0, 3, 3]
        scene.loses(A)
        assert codes() == [0, 0, 4, 4]
        scene.answers = dict.fromkeys((A, B, C), Unknown(UnknownReason.OURS))
        assert codes() == [0, 0, 1, 1]


def test_an_agent_without_a_summary_is_shown_without_a_verdict(capsys: pytest.CaptureFixture[str]) -> None:
    with StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, status=lambda: ROUND)) as server:
        assert (main(status(server.port)), main(status(server.port, "--check"))) == (0, 1)
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("Unknown: the agent has no summary")
    assert "           because  all is well" in lines


def test_foreign_text_is_escaped_in_the_terminal_and_the_page(scene: Scene, capsys: pytest.CaptureFixture[str]) -> None:
    scene.aws.put(Hold("<b>anna\x1b[2J\nHealthy", "`<script>`\udc80\u202e", NOW))
    with serving(scene) as port:
        main(status(port))
        page = get(port, "/")
    assert capsys.readouterr().out.startswith(r"Healthy, but on hold by <b>anna\x1b[2J\nHealthy since")
    assert "&lt;b&gt;anna" in page
    assert "<b>" not in page
    assert "<script" not in page
    assert not {"\x1b", "\u202e"} & set(page)


def on_a_terminal(words: list[str], until: bytes, times: int = 1, **environment: str) -> tuple[bytes, int]:
    """Run the command until it has printed `until` so many times. Press Ctrl-C if it watches."""
    ours, theirs = pty.openpty()
    env = {**os.environ, "TERM": "xterm", "NO_COLOR": "", **environment}
    with subprocess.Popen([sys.executable, "-m", "agent.cli", *words], stdout=theirs, env=env) as child:
        os.close(theirs)
        printed = b""
        try:
            while printed.count(until) < times:
                printed += os.read(ours, 4096)
        finally:
            if "--watch" in words:
                child.send_signal(signal.SIGINT)
    os.close(ours)
    return printed, child.returncode


@pytest.mark.parametrize(
    ("environment", "coloured"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_colour(scene: Scene, environment: dict[str, str], coloured: bool) -> None:
    with serving(scene) as port:
        printed, _ = on_a_terminal(status(port), b"last changes", 1, **environment)
    assert printed.startswith(b"\x1b[32mHealthy" if coloured else b"Healthy")
    assert (b"\x1b" in printed) is coloured


def test_a_terminal_gets_wrapped_prose_and_whole_commands(scene: Scene) -> None:
    scene.loses(C)
    with serving(scene) as port:
        printed, _ = on_a_terminal(status(port), b"cluster\r\n", COLUMNS="44", NO_COLOR="1")
    lines = printed.decode().splitlines()
    assert [line for line in lines if len(line) > 44] == [
        "    # with the AWS credentials of an operator",
        "    aws ec2 start-instances --instance-ids i-c",
        "More: etcd-asg-agent runbook EtcdMemberMissing",
        "                    snapshots.archive_interval",  # one word
    ]
    assert "             zones  losing zone-a or zone-b" in lines
    assert "                    costs the quorum" in lines
    assert "instance  zone    EC2      role    behind" in lines
    assert "instance  database          etcd" in printed.decode()


def test_a_pipe_gets_whole_lines(scene: Scene) -> None:
    scene.loses(C)
    with serving(scene) as port:
        command = [sys.executable, "-m", "agent.cli", *status(port, "-v")]
        piped = subprocess.run(command, env={**os.environ, "COLUMNS": "44"}, capture_output=True, text=True, check=True)
    assert "Clients are served, but one more failed voter costs the quorum." in piped.stdout.splitlines()
    assert "decision  no action is needed" in piped.stdout


def test_watch_redraws_until_it_is_interrupted(scene: Scene) -> None:
    with serving(scene) as port:
        printed, code = on_a_terminal(status(port, "--watch"), b"last changes", 2)
    assert printed.count(b"\x1b[H\x1b[J\x1b[32mHealthy") >= 2
    assert code == 130


def test_an_operator_waits_for_the_refresh_and_holds_up_no_other_request() -> None:
    requests, refreshed, state = threading.Semaphore(0), Future[None](), {"summary": "old"}

    def refresh() -> Future[None]:
        requests.release()
        return refreshed

    with (
        StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, status=lambda: state, refresh=refresh)) as server,
        socket.create_connection(("127.0.0.1", server.port), 60) as command,
        socket.create_connection(("127.0.0.1", server.port), 60) as browser,
    ):
        command.sendall(b"GET /status?fresh HTTP/1.0\r\n\r\n")
        browser.sendall(b"GET / HTTP/1.0\r\nAccept: text/html,*/*\r\n\r\n")
        assert [requests.acquire(timeout=60) for _ in range(2)] == [True, True]
        assert ["old" in get(server.port, each) for each in ("/status", "/")] == [True, True]
        state["summary"] = "new"
        refreshed.set_result(None)
        for each in (command, browser):
            with each.makefile("rb") as answer:
                assert b"new" in answer.read()


def test_the_watch_refreshes_on_request_and_stores_the_history(scene: Scene, tmp_path: Path) -> None:
    published = threading.Event()
    watch = SummaryWatch(scene.agents[B], tmp_path, lambda _: published.set(), reraise)
    with summarising(watch, scene.witnesses):
        requested = watch.request()
        assert requested is not None
        assert published.wait(60)
        requested.result(60)
        stored = wait_until(lambda: history_file.read(tmp_path) or None, 60, "the history to be stored")
    assert scene.aws_calls["hold"] == 1
    assert stored == scene.agents[B].history


def test_a_refresh_that_fails_withdraws_the_summary(scene: Scene, tmp_path: Path) -> None:
    def broken(_address: str) -> AgentAnswer:
        raise KeyError("a bug")

    published = Queue[Summary | None]()
    watch = SummaryWatch(scene.agents[B], tmp_path, published.put, lambda _, error: scene.exceptions.append(error))
    with summarising(watch, replace(scene.witnesses, agent=broken)):
        watch.request()
        assert published.get(timeout=60) is None


def test_gauges_are_unknown_where_the_summary_is(scene: Scene) -> None:
    def gauges() -> list[Value]:
        summary = scene.summary()
        return [row.value(summary) for row in SUMMARY_GAUGES if not row.name.startswith(("problem", "client_"))]

    scene.states[C] = AgentState.DOWN
    others = [300, False, None, False, None, {"off": 1}, {}, 0, None]
    assert gauges() == [{"degraded": 1}, 3, 3, 3, {}, True, 1, *others]
    scene.states[C], scene.answers[C] = AgentState.UNKNOWN, Unknown(UnknownReason.OURS)
    assert gauges() == [{"degraded": 1}, 3, 3, None, {}, False, None, *others]


@contextmanager
def answering(code: int, body: bytes) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(code)
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        yield server.server_port
        thread.join()


@pytest.mark.parametrize("awaited", ["", "the instance metadata service: HTTP 403"])
def test_a_starting_agent_says_what_it_waits_for(awaited: str) -> None:
    with StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, waits_for=lambda: awaited)) as server:
        answer = ask_for_view(listening_at("0.0.0.0", server.port), "127.0.0.1", 60)
    assert (answer.state, answer.waits_for) == (AgentState.STARTING, awaited)


def test_a_view_arrives_as_it_was_sent(scene: Scene) -> None:
    scene.summary()
    with StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, view=scene.agents[B].view)) as server:
        answer = ask_for_view(listening_at("0.0.0.0", server.port), "127.0.0.1", 60)
    assert (answer.state, answer.view) == (AgentState.RUNNING, scene.agents[B].view())


@pytest.mark.parametrize(
    ("code", "change", "state"),
    [
        (404, {}, AgentState.OLDER),
        (503, {}, AgentState.STARTING),
        (200, {"version": "0.8.0"}, AgentState.OLDER),
        (200, {"version": "0.8.0", "facts": []}, AgentState.OLDER),
        (200, {"version": "0.9.0"}, AgentState.RUNNING),
        (200, {"version": "latest"}, AgentState.UNKNOWN),
        (200, {"version": 0.6}, AgentState.UNKNOWN),
        (200, {"stuck": True}, AgentState.STUCK),
        (200, {"a_field_of_a_later_version": 1}, AgentState.RUNNING),
        (200, {"quota_bytes": 10**400}, AgentState.UNKNOWN),
        (200, {"at": "2026-01-01T12:00:00"}, AgentState.UNKNOWN),
        (200, {"silent_since": [["c", "0001-01-01T00:00:00+05:00"]]}, AgentState.UNKNOWN),
        (200, {"changes": [{"at": "2026-01-01T12:00:00", "subject": "", "text": ""}]}, AgentState.UNKNOWN),
        (200, {"facts": []}, AgentState.UNKNOWN),
    ],
)
def test_other_answers(scene: Scene, code: int, change: dict[str, object], state: AgentState) -> None:
    view = plain(scene.agents[B].view())
    assert isinstance(view, dict)
    with answering(code, json.dumps(view | change).encode()) as port:
        answer = ask_for_view(listening_at("0.0.0.0", port), "127.0.0.1", 60)
    assert answer.state is state
    assert (answer.view is not None) == (state in (AgentState.RUNNING, AgentState.STUCK))


def test_an_agent_that_listens_on_loopback_is_asked_from_its_own_instance(scene: Scene) -> None:
    with StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, view=scene.agents[B].view)) as server:
        answer = ask_for_view(listening_at("127.0.0.1", server.port), "127.0.0.2", 60, own_address="127.0.0.2")
    assert answer.state is AgentState.RUNNING


def test_a_closed_port_means_down_unless_agents_listen_on_loopback() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        assert ask_for_view(listening_at("0.0.0.0", port), "127.0.0.1", 60).state is AgentState.DOWN
        assert ask_for_view(listening_at("127.0.0.1", port), "127.0.0.1", 60).state is AgentState.UNKNOWN


def test_a_healthy_status_reads_as_healthy_and_points_to_a_hazards_fix(scene: Scene) -> None:
    status = {"summary": plain(scene.summary())}
    assert [each.text for each in screen(status)][1:3] == [
        "Nothing to do.",
        "Clients are served, and the cluster tolerates the loss of 1 voter.",
    ]
    status["hazards"] = {"found": [{"fact": "a", "consequence": "b", "command": "c"}]}
    status["summary"] = plain(scene.summary_with(AwsSettings((GroupSettings("prod", 3),))))
    for shown in (
        str(list(screen(status))),
        page((True, ""), (True, ""), status, paused=True).partition("<details")[0],
    ):
        assert ("Nothing to do" in shown, "the fix of each hazard" in shown) == (False, True)
