"""Find the agent's functions and the tests by name, and write changed functions back into their modules' text."""

import ast
import builtins
import difflib
import re
import symtable
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from tests.kit.checkout import ROOT


class StaleMutant(Exception):
    """A mutant does not fit the current code. The message says how to update it."""


@dataclass(frozen=True, slots=True)
class Definition:
    """A function, method or constant of the agent."""

    path: Path  # relative to the repository
    name: str  # qualified within its module
    tree: ast.stmt  # shared: copy it before a change

    @property
    def full_name(self) -> str:
        return ".".join((*self.path.with_suffix("").parts, self.name))


@cache
def modules() -> dict[Path, str]:
    """Return the text of each of the agent's modules."""
    paths = sorted((ROOT / "agent").rglob("*.py"))
    return {path.relative_to(ROOT): path.read_text(encoding="utf-8") for path in paths}


@cache
def definitions() -> list[Definition]:
    return [each for path, text in modules().items() for each in _defined_in(path, ast.parse(text).body, "")]


def _defined_in(path: Path, body: list[ast.stmt], prefix: str) -> Iterator[Definition]:
    for node in body:
        match node:
            case ast.ClassDef():
                yield from _defined_in(path, node.body, f"{prefix}{node.name}.")
            case ast.FunctionDef():
                yield Definition(path, prefix + node.name, node)
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                yield Definition(path, prefix + name, node)
            case _:
                pass


@cache
def find_definition(name: str) -> Definition:
    """Return the definition with this qualified name, which may have the end of the module's name in front."""
    candidates = (each for each in definitions() if name == each.name or name.endswith(f".{each.name}"))
    found = [each for each in candidates if f".{each.full_name}".endswith(f".{name}")]
    if not found:
        similar = difflib.get_close_matches(name, {each.name for each in definitions()})
        raise StaleMutant(f"agent/ does not define {name}. If it was renamed, use the new name. Similar: {similar}")
    if len(found) > 1:
        names = ", ".join(each.full_name for each in found)
        raise StaleMutant(f"{name} is ambiguous. Put the module's last name in front: {names}")
    return found[0]


def rewritten(trees: Mapping[Definition, ast.stmt]) -> dict[Path, str]:
    """Return the text of the modules in which these definitions are replaced by their new trees."""
    texts: dict[Path, str] = {}
    for definition in sorted(trees, key=lambda each: -each.tree.lineno):  # from the end, so line numbers stay valid
        old, path = definition.tree, definition.path
        lines = texts.get(path, modules()[path]).split("\n")
        first = min(each.lineno for each in (old, *getattr(old, "decorator_list", ())))
        lines[first - 1 : old.end_lineno] = [textwrap.indent(ast.unparse(trees[definition]), " " * old.col_offset)]
        texts[path] = "\n".join(lines)
    for path, text in texts.items():
        if undefined := _undefined_names(text):
            raise StaleMutant(f"the changed {path} does not define {sorted(undefined)}. Use the current names.")
    return texts


def _undefined_names(text: str) -> set[str]:
    module = symtable.symtable(text, "mutant", "exec")
    defined = {each.get_name() for each in module.get_symbols() if each.is_local()}
    used: set[str] = set()
    scopes = [module]
    while scopes:
        scope = scopes.pop()
        scopes += scope.get_children()
        used |= {each.get_name() for each in scope.get_symbols() if each.is_global()}
    return {each for each in used - defined - set(dir(builtins)) if not each.startswith("__")}


@cache
def _test_functions() -> dict[str, list[str]]:
    found = defaultdict(list)
    for path in sorted((ROOT / "tests").rglob("test_*.py")):
        for name in re.findall(r"^def (test_\w+)", path.read_text(encoding="utf-8"), re.MULTILINE):
            found[name].append(f"{path.relative_to(ROOT)}::{name}")
    return dict(found)


def find_test(name: str) -> str:
    """Return pytest's argument for a file, a `file::function`, or the name of a test function outside of a class."""
    if (ROOT / name).is_file():
        return name
    found = [each for each in _test_functions().get(name.rpartition("::")[2], ()) if each.endswith(name)]
    if not found:
        raise StaleMutant(f"there is no test {name}. If it was renamed or moved, use the new name.")
    if len(found) > 1:
        raise StaleMutant(f"{name} is ambiguous. Use one of: {', '.join(found)}")
    return found[0]
