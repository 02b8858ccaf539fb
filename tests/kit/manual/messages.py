"""Extracts from the agent's source the messages that the docs must explain. `…` replaces each interpolated value."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from tests.kit.checkout import ROOT

AGENT = ROOT / "agent"
PLACEHOLDER = "…"
FORMAT_FIELD = re.compile(r"%(?:\(\w+\))?[-.\d]*[srdfgx]")
BLOCKER_VARIABLES = ("said", "last_report")  # locals of the proof of loss that hold part of a blocker's text
LEVELS = frozenset({"warning", "error", "exception", "critical"})


def recovery_blockers() -> set[str]:
    """Return the reasons listed after `recovery waits for`."""
    modules = map(_Module, (AGENT / "decide/recovery/loss").glob("*.py"))
    return {each for module in modules for each in module.blockers() if " " in each}


def log_messages() -> set[str]:
    """Return the warnings and errors that the agent logs. Findings are no log lines."""
    others = (AGENT / "cli/doctor", AGENT / "cli/adopt/checks", AGENT / "cli/adopt/preflight.py")
    paths = (path for path in AGENT.rglob("*.py") if not any(map(path.is_relative_to, others)))
    return {FORMAT_FIELD.sub(PLACEHOLDER, each) for path in paths for each in _Module(path).logged()}


class _Module:
    """The messages in one module of the agent."""

    def __init__(self, path: Path) -> None:
        self._module = ast.parse(path.read_text(encoding="utf-8"))
        self._functions = {each.name: each for each in ast.walk(self._module) if isinstance(each, ast.FunctionDef)}

    def blockers(self) -> Iterator[str]:
        """Yield the texts of returns, `BLOCKER_VARIABLES`, `Blocked(…)` calls and dict constants."""
        for scope in self._functions.values():
            for node in ast.walk(scope):
                named = isinstance(node, ast.Assign) and _is_name(node.targets[0], *BLOCKER_VARIABLES)
                if isinstance(node, ast.Return | ast.Assign) and node.value and (isinstance(node, ast.Return) or named):
                    yield from self._texts(node.value, scope)
            for node in _own_calls(scope, "Blocked"):
                yield from self._texts(node.args[1], scope)
        for node in self._module.body:
            if isinstance(node, ast.Assign) and isinstance(node.value, ast.Dict):
                yield from (text for each in node.value.values for text in self._texts(each, self._module))

    def logged(self) -> Iterator[str]:
        for scope in (self._module, *self._functions.values()):
            for node in _own_calls(scope, *LEVELS):
                assert isinstance(node.func, ast.Attribute), "a log call must be a method call"
                if isinstance(node.func.value, ast.Name) and node.func.value.id == "log":
                    yield from self._texts(node.args[0], scope)

    def _texts(self, value: ast.expr, scope: ast.AST) -> list[str]:
        """Return every text that the expression can evaluate to."""
        match value:
            case ast.Constant(value=str(text)):
                return [text]
            case ast.JoinedStr(values=parts):
                return [_merge_placeholders("".join(_part(each) for each in parts))]
            case ast.IfExp(body=one, orelse=other):
                return self._texts(one, scope) + self._texts(other, scope)
            case ast.Name(id=name):
                found = _assigned(name, value.lineno, scope) or _assigned(name, value.lineno + 10**6, self._module)
                return [PLACEHOLDER] if found is None else self._texts(found, scope)
            case ast.Call(func=ast.Name(id=name)) if name in self._functions:
                returns = (each for each in ast.walk(self._functions[name]) if isinstance(each, ast.Return))
                return [
                    text for each in returns if each.value for text in self._texts(each.value, self._functions[name])
                ]
            case _:
                return [PLACEHOLDER]


def _own_calls(scope: ast.AST, *names: str) -> Iterator[ast.Call]:
    """Yield the scope's calls of these names in source order, skipping nested functions."""
    for child in ast.iter_child_nodes(scope):
        if isinstance(child, ast.FunctionDef):
            continue
        if isinstance(child, ast.Call) and _name(child) in names:
            yield child
        yield from _own_calls(child, *names)


def _name(call: ast.Call) -> str:
    match call.func:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name
        case _:
            return ""


def _part(value: ast.expr) -> str:
    return str(value.value) if isinstance(value, ast.Constant) else PLACEHOLDER


def _merge_placeholders(text: str) -> str:
    return text.replace(PLACEHOLDER * 2, PLACEHOLDER)


def _assigned(name: str, before: int, scope: ast.AST) -> ast.expr | None:
    """Return the value last assigned to the name before that line."""
    found: ast.expr | None = None
    for node in ast.walk(scope):
        if isinstance(node, ast.Assign) and node.lineno < before and _is_name(node.targets[0], name):
            found = node.value
    return found


def _is_name(target: ast.expr, *names: str) -> bool:
    return isinstance(target, ast.Name) and target.id in names
