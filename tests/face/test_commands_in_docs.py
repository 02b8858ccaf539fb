"""Every command in the docs parses. Every block in the operator's pages runs in a test, or says why not."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from agent.cli.main import main
from tests.pages import NOT_RUN, OPERATORS, ROOT, Block, all_blocks, blocks

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]
ELSEWHERE = ("AWS", "systemd")
"""The accepted reasons: the tests have no real AWS, and no instance with systemd."""

AGENTS = [
    (block, command)
    for page in PAGES
    for block in blocks(page)
    for command in block.commands
    if re.match(r"(?:\S*/)?etcd-asg-agent (?!lab |--help)", command)
]


READ_NO_SETTINGS = (["config", "example"], ["new-volume"])


@pytest.mark.parametrize(("block", "command"), AGENTS, ids=lambda each: str(each).replace(" ", "_"))
def test_each_command_of_the_agent_is_parsed(block: Block, command: str, capsys: pytest.CaptureFixture[str]) -> None:
    """The missing settings file must be the only error."""
    words = shlex.split(re.split(r"\s[|>]\s", command)[0])[1:]
    if words[:2] in READ_NO_SETTINGS or words[:1] in READ_NO_SETTINGS:
        with pytest.raises(SystemExit) as ended:
            main([*words, "--help"])
        assert ended.value.code == 0, block
        return
    if "--config" in words:
        words = words[: words.index("--config")]
    assert main([*words, "--config", "/nowhere.toml"]) == 2, block
    said = capsys.readouterr()
    assert "/nowhere.toml" in said.out + said.err


@pytest.mark.parametrize("page", OPERATORS, ids=lambda page: page.name)
def test_a_block_that_does_not_run_says_why(page: Path) -> None:
    for block in blocks(page):
        assert block.commands, block
        if block.why_not:
            assert block.why_not.startswith(ELSEWHERE), block
        else:
            assert NOT_RUN not in block.script, f"{block}: the mark is a block's first line"
            assert not [each for each in block.commands if each.startswith("aws ")], (
                f"{block}: no mark, and no AWS here"
            )


def test_most_blocks_run() -> None:
    found = all_blocks()
    marked = [block for block in found if block.why_not]
    assert len(marked) * 3 < len(found), f"{len(marked)} of {len(found)} blocks did not run here"
