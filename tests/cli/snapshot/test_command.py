"""The command line of `snapshot`."""

import pytest

from agent.cli import main as cli


@pytest.mark.parametrize("verb", ["take", "list", "verify", "prune", "drill"])
def test_every_verb_has_help(verb: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as done:
        cli.main(["snapshot", verb, "--help"])
    assert done.value.code == 0
    out = capsys.readouterr().out
    assert "--json" in out
    assert "--config" in out


@pytest.mark.parametrize(
    "words", [["snapshot"], ["snapshot", "verify"], ["snapshot", "verify", "latest", "--all"], ["snapshot", "burn"]]
)
def test_a_wrong_command_line_is_2(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as done:
        cli.main(words)
    assert done.value.code == 2
    assert capsys.readouterr().out == ""
