"""A `lazy import` fails only at its first use, which may be in a recovery. And a dataclass can undo its laziness."""

import ast
import subprocess
import sys
from functools import cache

import pytest

from tests.kit.checkout import ROOT

# The filter makes every import load at once in the modules that are named as arguments.
IMPORT_EAGERLY = """
import importlib, sys

sys.set_lazy_imports_filter(lambda importer, *_: importer not in sys.argv)
for module in sys.argv[1:]:
    importlib.import_module(module)
"""


@cache
def sources() -> dict[str, str]:
    """Return the source of each module that has a lazy import, by the module's name."""
    paths = (*ROOT.glob("agent/**/*.py"), *ROOT.glob("lab/**/*.py"))
    texts = {".".join(path.relative_to(ROOT).with_suffix("").parts): path.read_text() for path in paths}
    return {module: text for module, text in texts.items() if "\nlazy " in text}


def lazy_types_of_fields(source: str) -> set[str]:
    tree = ast.parse(source)
    imports = [node for node in tree.body if getattr(node, "is_lazy", False)]
    lazy = {alias.asname or alias.name.partition(".")[0] for node in imports for alias in node.names}
    members = [member for node in ast.walk(tree) if isinstance(node, ast.ClassDef) for member in node.body]
    types = [member.annotation for member in members if isinstance(member, ast.AnnAssign)]
    return lazy & {node.id for each in types for node in ast.walk(each) if isinstance(node, ast.Name)}


def test_every_lazy_import_works() -> None:
    assert "agent.cli.main" in sources()
    command = [sys.executable, "-c", IMPORT_EAGERLY, *sources()]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_no_field_has_a_lazy_type() -> None:
    """ruff finds the other uses of a lazy name while its module loads."""
    found = {module: names for module, source in sources().items() if (names := lazy_types_of_fields(source))}
    assert not found, "a dataclass loads these at once: import them plainly, or below `if TYPE_CHECKING:`"


@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("lazy from fractions import Fraction\nclass Share:\n    parts: list[Fraction] | None", {"Fraction"}),
        ("lazy import xml.dom\nclass Page:\n    root: xml.dom.Node", {"xml"}),
        ("lazy from fractions import Fraction\nclass Share:\n    def part(self) -> Fraction: ...", set()),
    ],
)
def test_a_lazy_type_is_found_only_in_a_field(source: str, names: set[str]) -> None:
    assert lazy_types_of_fields(source) == names
