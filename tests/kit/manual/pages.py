"""The commands in the manual's pages, and how a test takes them from there.

A test names the sections that it runs with `@runs("everyday.md#hold")`, or a whole page. The fixture `blocks` then
yields their shell blocks, and the test fails if it leaves one. A block that no test can run begins with `NOT_RUN`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from itertools import groupby
from pathlib import Path

import pytest
from markdown_it.token import Token

from agent.telemetry.runbook_source import files, parse
from tests.kit.checkout import ROOT

MANUAL = {name: path for name, path in files().items() if name.endswith(".md")}
"""The pages of docs/ by file name."""
OUTSIDE_THE_MANUAL = (
    *("README.md", "CONTRIBUTING.md", "SECURITY.md"),
    *("tests/README.md", "tests/methods.md", "tools/README.md", "tools/bench/README.md"),
    *sorted(str(path.relative_to(ROOT)) for path in ROOT.glob("contributing/*.md")),
)
PAGES = {**{name: ROOT / name for name in OUTSIDE_THE_MANUAL}, **MANUAL}
NOT_RUN = "# not run here: "

runs = pytest.mark.runs


@dataclass(frozen=True, slots=True)
class Block:
    """One block of shell commands. `section` is its page and the anchor of its heading, as in a link."""

    section: str
    script: str

    @property
    def why_not(self) -> str:
        """Why no test can run it; empty if one must."""
        first = self.script.partition("\n")[0]
        return first.removeprefix(NOT_RUN) if first.startswith(NOT_RUN) else ""

    @property
    def commands(self) -> list[str]:
        """Each command in one line, without its comment."""
        joined = self.script.replace("\\\n", " ")
        lines = (re.sub(r"(^|\s)#.*$", "", line).strip() for line in joined.splitlines())
        return [line for line in lines if line]

    def filled(self, examples: Mapping[str, str]) -> Block:
        """Return the block with real values for its examples, which must all occur in it."""
        script = self.script
        for example, real in examples.items():
            assert example in script, f"{self.section} no longer has the example {example}"
            script = script.replace(example, real)
        return replace(self, script=script)

    def split(self) -> list[Block]:
        """Return a block for each command, for a test that waits or checks between them."""
        return [replace(self, script=command) for command in self.commands]


Blocks = Iterator[Block]


def joined(steps: Iterable[Block]) -> Block:
    """Return the blocks as one, for steps that are typed in one shell."""
    first, *others = steps
    return replace(first, script=first.script + "".join(each.script for each in others))


def by_section(blocks: Iterable[Block]) -> list[Block]:
    """Return one block for each section, with all its steps."""
    return [joined(steps) for _, steps in groupby(blocks, key=lambda block: block.section)]


@cache
def tokens() -> list[tuple[str, Token]]:
    """Return the Markdown tokens of all pages, each with its section."""
    found = []
    for name, path in PAGES.items():
        anchor = ""
        for token in parse(path):
            anchor = str(token.attrs["id"]) if token.type == "heading_open" else anchor
            found.append((f"{name}#{anchor}", token))
    return found


def all_blocks() -> list[Block]:
    return [Block(section, token.content) for section, token in tokens() if token.info == "sh"]


def blocks_to_run(*places: str) -> list[Block]:
    """Return the blocks of these sections or pages, in the order given. Each must have one."""
    found = []
    for place in places:
        here = [each for each in all_blocks() if place in (each.section, each.section.partition("#")[0])]
        to_run = [each for each in here if not each.why_not]
        assert to_run, f"{place} has no shell block to run: was its heading renamed?"
        found += to_run
    return found


def text_to_save(section: str) -> str:
    """Return the section's one block that belongs in a file, such as lines of `main.tf` or a program."""
    texts = [token.content for place, token in tokens() if place == section and token.info in ("hcl", "toml", "go")]
    assert len(texts) == 1, f"{section} must have exactly one block for a file: give a further one its own heading"
    return texts[0]


AWS_CLI = ROOT / ".cache/awscli/bin/aws"
"""Never this computer's own: an old one ignores the variables that name the lab's endpoints, and would call AWS."""


def aws_cli() -> Path:
    """Return the AWS CLI. Skips the test if there is none."""
    if not AWS_CLI.exists():
        pytest.skip("the AWS CLI is not installed: `make awscli` fetches it")
    return AWS_CLI
