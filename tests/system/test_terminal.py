"""The filter of the output streams."""

import sys

import pytest

from agent.system.terminal import escaped, escaping


def test_the_shortcut_for_plain_text_lets_no_other_character_pass(capsys: pytest.CaptureFixture[str]) -> None:
    lines = [f"plain {chr(code)} text" for code in range(256)]
    with escaping():
        sys.stdout.writelines(lines)
    written = capsys.readouterr().out
    assert written == "".join(map(escaped, lines))
    assert r"plain \x1b text" in written
