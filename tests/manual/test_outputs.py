"""Every output that a page asks for has a command that prints it, and `make outputs` changes only those blocks."""

import inspect
import re

import pytest

from tests.kit.manual.pages import PAGES
from tools import record_outputs as outputs

PAGE = "<!-- output: {} -->\n```text\n{}```\n\n<!-- output: other -->\n```text\nstays\n```\n"


@pytest.mark.parametrize(
    ("asked", "shown"),
    [("one", "a\nb\n"), ("one, head 1", "a\n…\n"), ("one, tail 1", "…\nb\n"), ("one, tail 2", "a\nb\n")],
)
def test_an_output_replaces_its_block_and_marks_a_cut(asked, shown):
    assert outputs.filled(PAGE.format(asked, "old\n"), {"one": "a \nb\n"}) == PAGE.format(asked, shown)


def test_the_pages_show_exactly_the_outputs_that_the_scenes_print():
    text = "\n".join(path.read_text(encoding="utf-8") for path in PAGES.values())
    shown = [name for _, name, _, _, output in outputs.SLOT.findall(text) if output]
    assert len(shown) == text.count("\n<!-- output:"), "a block is empty, or its comment is misspelled"
    assert set(shown) == set(re.findall(r'yield "([\w-]+)"', inspect.getsource(outputs)))


def test_the_readme_shows_the_recorded_status():
    readme, page = (PAGES[name].read_text(encoding="utf-8") for name in ("README.md", "status.md"))
    recorded = {name: output for _, name, _, _, output in outputs.SLOT.findall(page)}
    assert "<!-- output: status," in readme
    assert outputs.filled(readme, {"status": recorded["status"]}) == readme
