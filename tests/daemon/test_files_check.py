"""`/files`: an agent checks its etcd's files on request, and `upgrade plan` waits for the result."""

from dataclasses import replace
from pathlib import Path

from agent.daemon.files_check import VALID_SECONDS, FilesChecker
from agent.host.client import check_files
from agent.model.containment import reraise
from agent.model.etcd.v2_data import FilesCheck, V2Data
from agent.telemetry.status import StatusServer
from agent.wiring.status_client import ask_for_files
from tests.kit.http_server import EMPTY_SOURCES, listening_at


def test_a_result_is_awaited_and_is_served_only_for_a_while() -> None:
    results, now = iter([FilesCheck("i-a", V2Data(keys=True)), FilesCheck("i-a")]), [0.0]
    checker = FilesChecker(lambda: next(results), lambda: now[0], reraise)
    with StatusServer("127.0.0.1", 0, replace(EMPTY_SOURCES, files=checker.result)) as server:
        settings = listening_at("0.0.0.0", server.port)
        for _ in range(2):
            assert ask_for_files(settings, "i-a", "127.0.0.1").v2_data.keys
        assert "another agent" in ask_for_files(settings, "i-b", "127.0.0.1").trouble
        now[0] += VALID_SECONDS
        assert ask_for_files(settings, "i-a", "127.0.0.1") == FilesCheck("i-a")


def test_what_could_not_be_checked_is_not_taken_for_clean(tmp_path: Path) -> None:
    with StatusServer("127.0.0.1", 0, EMPTY_SOURCES) as server:
        settings = listening_at("0.0.0.0", server.port)
        assert "no result" in ask_for_files(settings, "i-a", "127.0.0.1", within=0).trouble
    assert "no answer" in ask_for_files(settings, "i-a", "127.0.0.1").trouble
    assert "log: there is none" in check_files("i-a", tmp_path).trouble
