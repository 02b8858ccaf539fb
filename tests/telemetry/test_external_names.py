"""Scripts, dashboards and alerts read these names from `/status`, the log and metric labels. None may change.

The fields of the model's dataclasses and the values of its enums appear there as they are spelled in the code.
A new name needs no entry in external_names.json until it is released.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest

import agent
from agent.decide import RULES
from agent.model.decision.actions import Action
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Task
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.summary.problem_kinds import Kind

PINNED = json.loads(Path(__file__).with_name("external_names.json").read_text())


def paths(kind: Any, path: str) -> Iterator[str]:
    """Yield the dotted path of every field below this type, and `path=value` for every value of an enum."""
    yield path
    if isinstance(kind, type) and issubclass(kind, Enum):
        yield from (f"{path}={each.value}" for each in kind)
    elif is_dataclass(kind) and kind is not Unknown:
        hints = get_type_hints(kind)
        for each in fields(kind):
            yield from paths(hints[each.name], f"{path}.{each.name}")
    else:
        for each in get_args(kind):
            yield from paths(each, path)


def names() -> dict[str, set[str]]:
    source = "".join(each.read_text() for each in Path(agent.__file__).parent.rglob("*.py"))
    problems = [each.problem("") for each in Kind]
    return {
        "actions": {path for each in get_args(Action) for path in paths(each, external_name(each))},
        "tasks": {external_name(each) for each in get_args(Task)},
        "observation": set(paths(Observation, "")),
        "rules": {each.name for each in RULES},
        "problems": {f"kind={each.kind},entry={each.entry}" for each in problems},
        "loggers": set(re.findall(r'getLogger\("([\w.]+)"\)', source)),
    }


@pytest.mark.parametrize("subject", PINNED)
def test_no_external_name_has_changed(subject: str) -> None:
    assert {name for line in PINNED[subject] for name in line.split()} - names()[subject] == set()
