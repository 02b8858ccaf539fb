"""The files and modules that pages and comments name or link to exist."""

import re
from functools import cache
from pathlib import Path

import pytest

from agent.telemetry.runbook_source import parse
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import OUTSIDE_THE_MANUAL
from tools.mutants.source import find_test

SOURCES = sorted(
    path for folder in ("agent", "lab", "tests", "tools", "packer") for path in (ROOT / folder).rglob("*.py")
)
PAGES = sorted(
    path
    for folder in ("", "docs/**/", "contributing/", "tests/**/", "tools/**/")
    for path in ROOT.glob(f"{folder}*.md")
)

FILE = re.compile(r"`((?:\w+/)*[a-z_0-9]+\.py)(?:::\w+)?`")
FOLDER = re.compile(r"`((?:agent|lab|tests|tools)/(?:[a-z_0-9]+/)*)`")
DOTTED = re.compile(r"`((?:agent|lab|tests|tools)(?:\.\w+)+)`")
NO_MODULES = ("agent.log", "agent.key", "agent.crt", "lab.json", "lab.example.internal", "lab.tls")
"""Files, a host name and an attribute that look like modules."""


@cache
def endings() -> set[str]:
    parts = [path.relative_to(ROOT).parts for path in SOURCES]
    return {"/".join(each[start:]) for each in parts for start in range(len(each))}


def is_defined(dotted: str) -> bool:
    """Return whether this is a package, a module, or a word in a module's text."""
    path = ROOT
    for part in dotted.split("."):
        if (module := path.with_suffix(".py")).is_file() and not path.is_dir():
            return re.search(rf"\b{part}\b", module.read_text(encoding="utf-8")) is not None
        path /= part
    return path.is_dir() or path.with_suffix(".py").is_file()


def missing_in(path: Path) -> list[str]:
    text = path.read_text(encoding="utf-8")
    return [
        *(each for each in FILE.findall(text) if each not in endings()),
        *(each for each in FOLDER.findall(text) if not (ROOT / each).is_dir()),
        *(each for each in DOTTED.findall(text) if not each.startswith(NO_MODULES) and not is_defined(each)),
    ]


@pytest.mark.parametrize("paths", [PAGES, SOURCES], ids=["pages", "comments"])
def test_every_named_file_and_module_exists(paths: list[Path]) -> None:
    assert not [f"{path.relative_to(ROOT)}: {name}" for path in paths for name in missing_in(path)]


def test_a_stale_name_is_found(tmp_path: Path) -> None:
    stale = ["decide/main.py", "agent/nowhere/", "agent.cli.main.nothing_here", "agent.nowhere.main"]
    good = ["cli/main.py", "agent/cli/", "agent.cli.main.COMMANDS", "agent.cli"]
    (tmp_path / "page.md").write_text(" ".join(f"`{each}`" for each in (*stale, *good)))
    assert missing_in(tmp_path / "page.md") == stale


@cache
def anchors(page: Path) -> set[str]:
    tokens = [each for token in parse(page) for each in (token, *(token.children or ()))]
    return {str(each.attrs["id"]) for each in tokens if "id" in each.attrs}


@pytest.mark.parametrize("name", OUTSIDE_THE_MANUAL)
def test_every_link_outside_the_manual_leads_to_a_file_and_its_anchor(name: str) -> None:
    """`make docs` checks the manual's own links."""
    page = ROOT / name
    for place, anchor in re.findall(r"\]\((?!https?:)([^)#]*)#?([^)]*)\)", page.read_text(encoding="utf-8")):
        target = page.parent / (place or page.name)
        assert target.exists(), place
        assert not anchor or anchor in anchors(target), f"{place}#{anchor}"


def test_the_tour_names_functions_and_tests_that_exist() -> None:
    tour = (ROOT / "contributing/architecture.md").read_text(encoding="utf-8")
    functions = re.findall(r"`(?:\w+\.)?(\w+)` in `([\w/]+\.py)`", tour)
    tests = re.findall(r"^- Test: `(\w+)`", tour, re.MULTILINE)
    assert functions
    assert len(tests) == 5

    for name, file in functions:
        assert f"def {name}(" in (ROOT / "agent" / file).read_text(encoding="utf-8"), file
    for name in tests:
        assert find_test(name).startswith("tests/simulation/")


def deletions() -> str:
    tour = (ROOT / "contributing/architecture.md").read_text(encoding="utf-8")
    return tour.partition("### Every other deletion")[2].partition("\n## ")[0]


def test_each_deletion_of_the_tour_has_a_test() -> None:
    rows = [line for line in deletions().splitlines() if line.startswith("| ") and not line.startswith("| what |")]
    assert rows
    for row in rows:
        (name,) = re.findall(r"`(test_\w+)` \|$", row)
        assert find_test(name)


def test_the_tour_names_each_part_that_deletes_without_a_safety_check() -> None:
    """A part is a package, or a command. The clients only carry deletions out, and `loop/` has the checked ones."""
    deletes = re.compile(r"\.(delete\w*|expire|create_generation|compact)\b[(,]|etcd\.remove\(|rmtree\(|Termination\(")
    files = (file.relative_to(ROOT / "agent") for file in (ROOT / "agent").rglob("*.py"))
    deleting = (file.parts for file in files if deletes.search((ROOT / "agent" / file).read_text(encoding="utf-8")))
    parts = {"/".join(path[:2]) if path[0] == "cli" else path[0] for path in deleting} - {"aws", "loop"}
    assert {"cli/recover", "declared_clients", "tasks"} <= parts
    assert [part for part in sorted(parts) if f"`{part}" not in deletions()] == []
