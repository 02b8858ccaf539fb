"""The catalogue fits the current code, and trials are judged correctly. `make mutants` runs all trials."""

import ast
import re
from functools import cache

import pytest

from agent.decide.table import RULES
from agent.safety.truth import failing
from tests.kit.selection import only
from tools.mutants.catalogue import MUTANTS
from tools.mutants.mutant import Change, Mutant, always, never, replaces, returns, sets, skips
from tools.mutants.source import StaleMutant, definitions, find_definition, find_test, modules
from tools.mutants.trial import run_trial

QUICK = ("ec2-of-another-account-is-believed", "an-unread-head-is-none", "quarantine-deletes")
ATTRIBUTE = re.compile(r"\.([A-Za-z_]\w*)")

EXAMPLE = """
def f(s, limit):
    if s.running and not (s.terminating or is_late(s, limit)):
        log(s, level=1)
    return [each for each in s.members if each.age < limit]
"""


@cache
def attributes_of_the_agent() -> set[str]:
    return {name for text in modules().values() for name in ATTRIBUTE.findall(text)}


def mutated_functions() -> set[str]:
    return {find_definition(change.function).full_name for mutant in MUTANTS for change in mutant.changes}


def changed_example(change: Change) -> str:
    (tree,) = ast.parse(EXAMPLE).body
    change.edit(tree)
    return ast.unparse(tree)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_the_mutant_fits_the_code_and_its_tests_exist(mutant: Mutant) -> None:
    assert mutant.tests()
    assert mutant.changes
    for text in mutant.sources().values():
        assert not set(ATTRIBUTE.findall(text)) - attributes_of_the_agent(), "renamed? Use the current name"


def test_names_are_unique() -> None:
    assert len({each.name for each in MUTANTS}) == len(MUTANTS) >= 25


def test_every_rule_has_a_mutant() -> None:
    rules = {f"{rule.judge.__module__}.{rule.judge.__qualname__}" for rule in RULES}
    assert rules - mutated_functions() == set()


def test_every_safety_check_has_a_mutant() -> None:
    checks = {
        each.full_name
        for each in definitions()
        if each.path.is_relative_to("agent/safety")
        and any(isinstance(node, ast.Name) and node.id == failing.__name__ for node in ast.walk(each.tree))
    }
    assert checks
    assert checks - mutated_functions() == set()


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (returns("f", "[]"), "def f(s, limit):\n    return []\n"),
        (always("f", "running"), "if True and"),
        (never("f", "is_late"), "(s.terminating or False)"),
        (never("f", "terminating", "is_late"), "s.running and (not False)"),
        (always("f", "age"), "in s.members if True]"),
        (skips("f", "log"), "limit))):\n        pass\n"),
        (sets("f", "level", "2"), "log(s, level=2)"),
        (replaces("f", "...  <  limit", "... > 0"), "if each.age > 0]"),
        (replaces("f", "log(...)", "log(...); warn(...)"), "log(s, level=1)\n        warn(s, level=1)\n"),
        (replaces("f", "if running and ...: ...", "stop()"), "def f(s, limit):\n    stop()\n    return"),
    ],
    ids=lambda each: each.text if isinstance(each, Change) else "",
)
def test_a_change_edits_the_place_that_it_names(change: Change, expected: str) -> None:
    assert expected in changed_example(change)


def test_a_change_must_match_exactly_one_place() -> None:
    with pytest.raises(StaleMutant, match="no condition matches"):
        changed_example(never("f", "log"))
    with pytest.raises(StaleMutant, match=r"(?s)more than one condition matches.*each\.age < limit"):
        changed_example(never("f", "limit"))


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (returns("no_such_function", "None"), "agent/ does not define no_such_function"),
        (returns("add_arguments", "None"), "add_arguments is ambiguous"),
        (returns("act", "no_such_name"), r"does not define \['no_such_name'\]"),
    ],
)
def test_a_wrong_name_fails_before_the_trial(change: Change, error: str) -> None:
    with pytest.raises(StaleMutant, match=error):
        Mutant("stale", "", "", change).sources()


def test_a_missing_test_fails_before_the_trial() -> None:
    with pytest.raises(StaleMutant, match="there is no test"):
        find_test("test_that_does_not_exist")


@pytest.mark.tier("push")
@pytest.mark.parametrize("name", only(QUICK, "quarantine-deletes"))
def test_a_failed_assertion_kills(name: str) -> None:
    (mutant,) = (each for each in MUTANTS if each.name == name)
    verdict = run_trial(mutant)
    assert verdict.killed
    assert verdict.seeds <= 5


@pytest.mark.tier("night")
def test_a_mutant_that_only_crashes_is_not_killed() -> None:
    tests = "test_three_agents_started_in_any_order_form_one_cluster"
    verdict = run_trial(Mutant("crashes", "", tests, returns("act", "1 / 0")))
    assert not verdict.killed
    assert "ZeroDivisionError" in verdict.message


@pytest.mark.tier("push")
def test_a_mutant_that_no_test_notices_survives() -> None:
    verdict = run_trial(Mutant("unnoticed", "", "tests/model/aws/test_fleet.py", returns("act", "None")))
    assert not verdict.killed
    assert not verdict.message
