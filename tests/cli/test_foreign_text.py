"""Control characters in text from outside reach no terminal, from a command or from the log."""

import io
import json
import logging
import sys
from contextlib import redirect_stderr, redirect_stdout

import pytest

from agent.cli.main import main
from agent.cli.shared.progress import CLEAR, progress
from agent.system.terminal import escaping
from agent.telemetry.log import Text
from agent.telemetry.status import Sources, StatusServer
from tests.cli.terminal import Terminal

ODD = "Grüße 日本\x1b[2J\r\x07\x9b\u202e\udc80"
SHOWN = r"Grüße 日本\x1b[2J\r\x07\x9b\u202e\udc80"


def test_status_shows_a_reason_in_one_line_and_json_keeps_it(capsys: pytest.CaptureFixture[str]) -> None:
    status = {"hold": {"who": "anna", "why": f"{ODD}\ndecision  forged"}}
    sources = Sources(lambda _: (b"", ""), lambda: (True, ""), lambda: (True, ""), lambda: status)
    with StatusServer("127.0.0.1", 0, sources) as server:
        settings = ("cluster.name=prod", "storage.bucket=acme", f"http.listen=127.0.0.1:{server.port}")
        words = ["status", "--config=/dev/null", *(f"--set={each}" for each in settings)]
        assert main(words) == 0
        assert rf"by anna: {SHOWN}\ndecision  forged" in capsys.readouterr().out
        assert main([*words, "--json"]) == 0
        assert json.loads(capsys.readouterr().out) == status


def test_output_that_no_command_escapes_is_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["config", "example", ODD])
    assert f"unrecognized arguments: {SHOWN}\n" in capsys.readouterr().err


def test_a_traceback_in_the_log_is_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    with escaping():
        handler = logging.StreamHandler(sys.stderr)
        handler.setFormatter(Text(journal=False))
        handler.emit(logging.makeLogRecord({"msg": "failed", "exc_info": (ValueError, ValueError(ODD), None)}))
    assert f"\nValueError: {SHOWN}\n" in capsys.readouterr().err


def test_what_the_terminals_encoding_lacks_is_escaped() -> None:
    written = io.BytesIO()
    with io.TextIOWrapper(written, "latin-1", write_through=True) as out, redirect_stdout(out), escaping():
        sys.stdout.writelines(["ü日\t\x1b\n"])
        assert written.getvalue() == b"\xfc\\u65e5\t\\x1b\n"


def test_the_progress_bar_keeps_its_own_control_sequence() -> None:
    with redirect_stderr(Terminal()) as terminal, escaping(), progress(ODD, 1) as on_bytes:
        on_bytes(1)
    assert terminal.getvalue().startswith(f"{CLEAR}{SHOWN}  [")
