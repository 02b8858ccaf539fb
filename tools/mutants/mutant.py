"""The format of the catalogue: a mutant names a function of the agent and a change to it.

    Mutant(
        "removing-a-broken-member-costs-the-quorum",
        "A damaged member removes itself while another is down, and the cluster loses its quorum.",
        "tests/decide/failures/test_crash_loop.py",
        never("removable_entry", "why_needed"),
        returns("_remains", "True"),
    )

The arguments are the name, the harm that the mistake does, the tests that must notice it, and the changes. Where a
safety check would reject the result of the mistake, the mutant disables that check too.

Tests are separated by spaces and run in that order. Each is a path as pytest takes it, or the name of a test function,
which is found anywhere under tests/.

The first argument of a change is the qualified name of a function (`judge_loss`, `Situation.terminating`) or of a
module constant. It is found anywhere under agent/. Put the module's last name in front only where that is ambiguous.

    returns(f, "X")            f returns X at once; a constant has the value X
    always(f, "CODE", …)       the smallest condition that mentions all CODE is true
    never(f, "CODE", …)        that condition is false
    skips(f, "CODE", …)        the smallest statement that mentions all CODE is skipped
    sets(f, "K", "X")          the keyword argument K has the value X
    replaces(f, "CODE", "X")   the expression or statement CODE becomes X; for what the others cannot express

A condition is the test of an `if`, the filter of a comprehension, or an operand of `and`, `or` or `not`.

CODE is matched as a syntax tree, so formatting and comments do not matter:

- A bare name also matches an attribute: `terminating` matches `s.terminating`.
- `...` matches any expression, all arguments of a call, or a whole block.
- In the X of `replaces`, `...` stands for the first expression or arguments that a `...` matched.

A change must match exactly one place, or it raises `StaleMutant`. Changes apply in order, each to the result of the
one before. Mention as few local variables as possible, and never the text of a message.
"""

import ast
import copy
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.mutants.source import Definition, StaleMutant, find_definition, find_test, rewritten

WALKS = "test_after_a_random_walk_the_cluster_is_whole"
"""The simulation's random walks through all faults."""

MANY = 3
"""A value for `times`: three times the suite's seeds, or 48 walks of each kind."""


@dataclass(frozen=True, slots=True)
class Change:
    """One edit to the syntax tree of a function or constant."""

    function: str
    text: str  # as the catalogue writes it, for error messages
    edit: Callable[[ast.stmt], None]


class Mutant:
    """The agent with one deliberate mistake, and the tests that must notice it."""

    def __init__(self, name: str, why: str, tried_by: str, *changes: Change, times: int = 1) -> None:
        self.name = name
        self.why = why
        self.tried_by = tried_by
        self.changes = changes
        self.times = times  # multiplies the simulation's number of seeds

    def tests(self) -> list[str]:
        """Return `tried_by` as arguments for pytest. Raises StaleMutant."""
        return [find_test(each) for each in self.tried_by.split()]

    def sources(self) -> dict[Path, str]:
        """Return the new text of each changed file, by its path in the repository. Raises StaleMutant."""
        trees: dict[Definition, ast.stmt] = {}
        for change in self.changes:
            try:
                definition = find_definition(change.function)
                change.edit(trees.setdefault(definition, copy.deepcopy(definition.tree)))
            except StaleMutant as error:
                raise StaleMutant(f"{change.text}: {error}") from None
        return rewritten(trees)


def returns(function: str, value: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        if isinstance(tree, ast.Assign | ast.AnnAssign):
            tree.value = _expression(value)
        else:
            _body(tree).insert(0, ast.Return(_expression(value)))

    return Change(function, f"returns{function, value}", edit)


def always(function: str, *mentions: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        _swap(tree, _smallest("condition", _conditions(tree), mentions), ast.Constant(True))

    return Change(function, f"always{function, *mentions}", edit)


def never(function: str, *mentions: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        _swap(tree, _smallest("condition", _conditions(tree), mentions), ast.Constant(False))

    return Change(function, f"never{function, *mentions}", edit)


def skips(function: str, *mentions: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        statements = (each for each in _nodes(tree) if isinstance(each, ast.stmt))
        _swap(tree, _smallest("statement", statements, mentions), ast.Pass())

    return Change(function, f"skips{function, *mentions}", edit)


def sets(function: str, keyword: str, value: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        values = [each.value for each in _nodes(tree) if isinstance(each, ast.keyword) and each.arg == keyword]
        _swap(tree, _only("keyword argument", values), _expression(value))

    return Change(function, f"sets{function, keyword, value}", edit)


def replaces(function: str, old: str, new: str) -> Change:
    def edit(tree: ast.stmt) -> None:
        whole_statement = not (_is_expression(old) and _is_expression(new))
        pattern = ast.parse(old).body[0] if whole_statement else _expression(old)
        found = _only("piece of code", [each for each in _nodes(tree) if _matches(pattern, each, [])])
        captured: list[str] = []
        _matches(pattern, found, captured)
        code = new.replace("...", captured[0]) if captured else new
        _swap(tree, found, *(ast.parse(code).body if whole_statement else [_expression(code)]))

    return Change(function, f"replaces{function, old, new}", edit)


def _expression(code: str) -> ast.expr:
    (statement,) = ast.parse(code).body
    assert isinstance(statement, ast.Expr), f"not an expression: {code}"
    return statement.value


def _is_expression(code: str) -> bool:
    return [type(each) for each in ast.parse(code).body] == [ast.Expr]


def _body(tree: ast.stmt) -> list[ast.stmt]:
    return tree.body if isinstance(tree, ast.FunctionDef) else [tree]


def _nodes(tree: ast.stmt) -> Iterator[ast.AST]:
    """Yield every node of a definition except those of a function's signature."""
    for statement in _body(tree):
        yield from ast.walk(statement)


def _conditions(tree: ast.stmt) -> Iterator[ast.expr]:
    for node in _nodes(tree):
        match node:
            case ast.If(test=test) | ast.IfExp(test=test) | ast.UnaryOp(op=ast.Not(), operand=test):
                yield test
            case ast.BoolOp(values=tests) | ast.comprehension(ifs=tests):
                yield from tests
            case _:
                pass


def _smallest(kind: str, candidates: Iterable[ast.AST], mentions: Sequence[str]) -> ast.AST:
    """Return the one candidate that contains all `mentions` and no other such candidate."""
    patterns = [_expression(each) for each in mentions]
    found = [
        candidate
        for candidate in candidates
        if all(any(_matches(pattern, node, []) for node in ast.walk(candidate)) for pattern in patterns)
    ]
    return _only(kind, [each for each in found if sum(node in found for node in ast.walk(each)) == 1])


def _only(kind: str, found: Sequence[ast.AST]) -> ast.AST:
    if not found:
        raise StaleMutant(f"no {kind} matches. Read the function, and describe the same mistake in its current code.")
    if len(found) > 1:
        listed = "".join(f"\n    {ast.unparse(each)}" for each in found)
        raise StaleMutant(f"more than one {kind} matches. Quote more code, so that only one of these does:{listed}")
    return found[0]


def _matches(pattern: object, node: object, captured: list[str]) -> bool:
    """Return whether `node` fits `pattern`. Append to `captured` the code that each `...` matched."""
    match pattern, node:
        case ast.Constant(value=value), ast.expr() as expression if value is ...:
            captured.append(f"({ast.unparse(expression)})")
            return True
        case [ast.Expr(value=ast.Constant(value=value))], list() if value is ...:
            return True
        case ast.Call(func=name, args=[ast.Constant(value=value)], keywords=[]), ast.Call() as call if value is ...:
            captured.append(", ".join(ast.unparse(each) for each in (*call.args, *call.keywords)))
            return _matches(name, call.func, captured)
        case ast.Name(id=variable), ast.Attribute(attr=attribute):
            return variable == attribute
        case ast.AST() as wanted, _:
            return type(wanted) is type(node) and all(
                _matches(field, getattr(node, key, None), captured) for key, field in ast.iter_fields(wanted)
            )
        case list() as patterns, list() as nodes if len(patterns) == len(nodes):
            return all(_matches(each, other, captured) for each, other in zip(patterns, nodes, strict=True))
    return type(pattern) is type(node) and pattern == node


def _swap(tree: ast.stmt, old: ast.AST, *new: ast.AST) -> None:
    for parent in ast.walk(tree):
        for name, field in ast.iter_fields(parent):
            if field is old:
                setattr(parent, name, *new)
            elif isinstance(field, list) and old in field:
                at = field.index(old)
                field[at : at + 1] = new
