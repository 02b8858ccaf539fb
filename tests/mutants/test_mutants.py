"""The mutants can still be made of the code of today, and a check that breaks is seen; `make mutants` tries all."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from types import ModuleType

import pytest

from agent.decide.table import RULES, Rule
from agent.safety import checks as objections
from agent.safety import generation_checks
from agent.safety.generation_checks import failing
from tests.mutants.catalogue import MUTANTS
from tests.mutants.mutant import Change, MovedOn, Mutant
from tests.mutants.trial import REPOSITORY, tried

QUICK = ("ec2-of-another-account-is-believed", "an-unread-head-is-none", "quarantine-deletes")
CHANGES = [change for mutant in MUTANTS for change in mutant.changes]


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_it_can_still_be_made_of_the_code(mutant: Mutant) -> None:
    assert mutant.made_of(REPOSITORY / "agent")


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_the_tests_that_try_it_exist(mutant: Mutant) -> None:
    for name in mutant.tried_by:
        file, _, test = name.partition("::")
        assert not test or f"def {test}(" in (REPOSITORY / file).read_text()


def test_there_are_enough_and_each_has_a_name_of_its_own() -> None:
    assert len({each.name for each in MUTANTS}) == len(MUTANTS) >= 25


def is_mutated(function: Callable[..., object]) -> bool:
    """Whether a mutant changes something in it."""
    file, text = function.__module__.removeprefix("agent.").replace(".", "/"), inspect.getsource(function)
    return any(each.file == f"{file}.py" and each.old in text for each in CHANGES)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.name)
def test_every_rule_is_made_wrong_by_a_mutant(rule: Rule) -> None:
    assert is_mutated(rule.judge)


@pytest.mark.parametrize("module", [objections, generation_checks])
def test_so_is_every_objection(module: ModuleType) -> None:
    """Whatever returns the demands that are `failing`."""
    own = [each for _, each in inspect.getmembers(module, inspect.isfunction) if each.__module__ == module.__name__]
    demanding = [each for each in own if each is not failing and "failing(" in inspect.getsource(each)]
    assert demanding
    assert [each.__name__ for each in demanding if not is_mutated(each)] == []


def test_code_that_moved_on_is_said_aloud() -> None:
    with pytest.raises(MovedOn, match=r"agent/loop/act\.py has 0 times"):
        Change("loop/act.py", "what was never there", "").made_in("what is there")
    with pytest.raises(MovedOn, match=r"agent/loop/act\.py has 2 times"):
        Change("loop/act.py", "here", "").made_in("here and there")


@pytest.mark.parametrize("name", QUICK)
def test_a_check_that_breaks_kills(name: str) -> None:
    (mutant,) = (each for each in MUTANTS if each.name == name)
    verdict = tried(mutant)
    assert verdict.killed
    assert mutant.breaks in f"{verdict.test} {verdict.said}"
    assert verdict.seeds <= 5


def test_a_mutant_that_only_falls_over_is_not_killed() -> None:
    wrong = Change(
        "loop/act.py", "    try:\n        return _effect(clients, action, o)", "    try:\n        return effect()"
    )
    verdict = tried(Mutant("falls-over", "", "", ("tests/simulation/test_forming.py",), (wrong,)))
    assert not verdict.killed
    assert "NameError" in verdict.said


def test_what_no_check_sees_survives() -> None:
    same = Change("loop/act.py", "DONE = Result(Outcome.DONE)\n", "DONE = Result(Outcome.DONE, '')\n")
    verdict = tried(Mutant("the-same", "", "", ("tests/model/test_nouns.py",), (same,)))
    assert not verdict.killed
    assert not verdict.said
