"""Extracts the agent's alerts, waits, warnings and command errors from its source, for docs/operate.md to quote.

`…` replaces each interpolated value. A new or reworded message fails tests/face/test_runbook.py until
`python -m tests.render_runbook` has updated the page.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

AGENT = Path(__file__).resolve().parents[1] / "agent"
PLACEHOLDER = "…"
START_FAILURE_REASONS = {
    "DISK": "DISK_FAILS",
    "FULL": "DISK_FULL",
    "PORT": "PORT_TAKEN",
    "BINARY": "WRONG_ETCD",
    "FLAGS": "UNFIT_FLAG",
}
COMMANDS = (
    "cli/quarantine",
    "cli/members",
    "cli/recover",
    "cli/snapshot",
    "cli/upgrade",
    "daemon/status_client",
    "daemon/wiring",
)
PASSED_ON = "kind"  # `problem.kind`: the text is read where the `Problem` is created
BLOCKER_VARIABLES = ("said", "last_report")  # locals of loss.py that hold part of a blocker's text
LEVELS = frozenset({"warning", "error", "exception", "critical"})


@dataclass(frozen=True, slots=True)
class Message:
    """A message and its hint. `about` is the name of a `Reason` or `Blocker` member."""

    about: str
    because: str
    hint: str = ""


def alerts() -> list[Message]:
    """Return the message of every `AlertOperator` in the rules."""
    return [
        each
        for module in (*_modules("decide"), *_modules("safety"))
        for each in (*module.alerts(), *module.problems("Reason"))
        if each.about != PASSED_ON
    ]


def waits() -> list[Message]:
    """Return the message of every `Wait` in the rules."""
    return [
        each
        for module in (*_modules("decide"), *_modules("safety"))
        for each in (*module.waits(), *module.problems("Blocker"))
        if each.about != PASSED_ON
    ]


def unsound_buckets() -> list[Message]:
    """Return the bucket client's reasons to refuse a bucket, which a rule passes on."""
    return [each for module in _modules("bucket") for each in module.unsound()]


def start_failures() -> list[Message]:
    """Return the causes of a failed etcd start, which a rule passes on."""
    return [each for package in ("decide", "host") for module in _modules(package) for each in module.start_failures()]


def command_errors() -> set[str]:
    """Return the commands' own error messages, without those that they pass on from clients."""
    modules = [_Module(ast.parse((AGENT / f"{name}.py").read_text(encoding="utf-8"))) for name in COMMANDS]
    return {each for module in modules for each in module.raised()}


def recovery_blockers() -> set[str]:
    """Return the reasons listed after `recovery waits for`."""
    module = _Module(ast.parse((AGENT / "decide/recovery/loss.py").read_text(encoding="utf-8")))
    return {each for each in module.blockers() if " " in each}


def log_messages() -> set[str]:
    """Return the warnings and errors that the agent logs, without those of the lab and doctor."""
    return {each for module in _modules("") for each in module.logged()}


@cache
def _modules(package: str) -> list[_Module]:
    paths = sorted(
        path for path in (AGENT / package).rglob("*.py") if not {"lab", "doctor"} & set(path.parts[len(AGENT.parts) :])
    )
    return [_Module(ast.parse(path.read_text(encoding="utf-8"))) for path in paths]


class _Module:
    """The messages in one module of the agent."""

    def __init__(self, module: ast.Module) -> None:
        self._module = module
        self._functions = {each.name: each for each in ast.walk(module) if isinstance(each, ast.FunctionDef)}

    def alerts(self) -> Iterator[Message]:
        """Match `do(AlertOperator(hint, Reason.X), why)`, and an `AlertOperator` constant, which has only a hint."""
        for scope in (self._module, *self._functions.values()):
            whys = {id(node.args[0]): node.args[1] for node in _own_calls(scope, "do") if len(node.args) == 2}
            for call in _own_calls(scope, "AlertOperator"):
                why = whys.get(id(call))
                messages = self._texts(why, scope) if why is not None else [""]
                hints = self._texts(call.args[0], scope)
                yield from (Message(_member(call.args[1]), each, hint) for each in messages for hint in hints)

    def waits(self) -> Iterator[Message]:
        """Match `wait(Blocker.X, why)` and `Decision(Wait(Blocker.X), why)`."""
        for scope in self._functions.values():
            found = [(node.args[0], node.args[1]) for node in _own_calls(scope, "wait") if len(node.args) == 2]
            for node in _own_calls(scope, "Decision"):
                inner = node.args[0]
                if isinstance(inner, ast.Call) and _name(inner) == "Wait" and isinstance(inner.args[0], ast.Attribute):
                    found.append((inner.args[0], node.args[1]))
            for blocker, why in found:
                yield from (Message(_member(blocker), each) for each in self._texts(why, scope))

    def problems(self, kind: str) -> Iterator[Message]:
        """Match `Problem(Reason.X, fact, fix)` or `Problem(Blocker.X, fact, fix)`."""
        for scope in self._functions.values():
            for about, fact, fix in (node.args for node in _own_calls(scope, "Problem")):
                if isinstance(about, ast.Attribute) and _is_name(about.value, kind):
                    fixes = self._texts(fix, scope)
                    yield from (Message(about.attr, each, hint) for each in self._texts(fact, scope) for hint in fixes)

    def unsound(self) -> Iterator[Message]:
        for scope in self._functions.values():
            for node in _own_calls(scope, "BucketUnsound"):
                for why in self._texts(node.args[0], scope):
                    yield from (Message("UNSOUND_BUCKET", why, hint) for hint in self._texts(node.args[1], scope))

    def start_failures(self) -> Iterator[Message]:
        for scope in self._functions.values():
            for node in _own_calls(scope, "StartFailure"):
                yield from (
                    Message(START_FAILURE_REASONS[_member(node.args[0])], each)
                    for each in self._texts(node.args[1], scope)
                )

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

    def raised(self) -> Iterator[str]:
        for scope in self._functions.values():
            for node in _own_calls(scope, "Refused", "Unavailable"):
                message = node.args[-1] if _name(node) == "Unavailable" else node.args[0]
                yield from self._texts(message, scope)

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


def _member(value: ast.expr) -> str:
    return value.attr if isinstance(value, ast.Attribute) else PLACEHOLDER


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
