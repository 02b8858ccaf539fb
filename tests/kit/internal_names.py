"""Finds what no screen may show: the name of a class or of a rule, or an enum's raw value."""

import re
from enum import Enum
from functools import cache
from importlib import import_module
from pkgutil import walk_packages

import agent.model
import agent.summary
from agent.decide.table import RULES
from agent.model.decision.names import external_name

TO_TYPE = re.compile(r"`[^`]*`|runbook[ :]+[\w-]+|\S+\.md#\S+")
"""A command or a link has to name things exactly."""

OTHERS = {"shutting-down", "in-use"}
"""EC2's own words."""


@cache
def _names() -> frozenset[str]:
    found = {each.name for each in RULES if "-" in each.name}
    for package in (agent.model, agent.summary):
        for module in walk_packages(package.__path__, f"{package.__name__}."):
            for each in vars(import_module(module.name)).values():
                if isinstance(each, type) and each.__module__ == module.name:
                    found |= {name for name in (each.__name__, external_name(each)) if re.search("[a-z][A-Z]", name)}
                    found |= (
                        {str(one.value) for one in each if "-" in str(one.value)} if issubclass(each, Enum) else set()
                    )
    return frozenset(found - OTHERS)


def internals_in(text: str) -> list[str]:
    """A name of one plain word, such as `Wait` or `timeout`, is found by the syntax around it."""
    prose = TO_TYPE.sub("", text)
    named = [word for word in re.findall(r"[\w-]+", prose) if word in _names()]
    syntax = r"\(rule |\b[A-Z]\w+\(\w+=|<\w+\.\w+: |decision +[A-Z]\w*|unknown \((?:timeout|ours|stranger|malformed)\b"
    return named + re.findall(syntax, prose)
