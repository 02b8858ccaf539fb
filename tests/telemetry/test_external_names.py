"""The names that the manual documents, or that the last release reads from `/status`, must not change.

`external_names.json` lists them by subject, and below that by the reason why they are pinned. Most are spelled nowhere
but in the name of a field, a class or an enum's value, so an ordinary renaming would break a script or the other
agents. A new name needs no entry until it is released. `tests/summary/test_released_views.py` does the same for `/view`
and the summary.
"""

import json
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest

from agent.decide import RULES
from agent.model.decision.actions import Action
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Task
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.summary.problem_kinds import Kind
from agent.telemetry.gauges import ROUND_GAUGES, SUMMARY_GAUGES
from tools.render_docs.metrics import PREFIX, declared_metrics

PINNED: dict[str, dict[str, list[str]]] = json.loads(Path(__file__).with_name("external_names.json").read_text())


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


def metric_names() -> Iterator[str]:
    """Yield each metric's name without the prefix, `name.label` for its labels, and `name.label=value` for values."""
    for full_name, metric in declared_metrics().items():
        name = full_name.removeprefix(PREFIX)
        yield name
        yield from (f"{name}.{label}" for label in metric._labelnames)
    for gauge in (*ROUND_GAUGES, *SUMMARY_GAUGES):
        yield from (f"{gauge.name}.{label}={value}" for label, values in gauge.labels.items() for value in values)


def names() -> dict[str, set[str]]:
    problems = [each.problem("") for each in Kind]
    return {
        "observation": set(paths(Observation, "")),
        "actions": {path for each in get_args(Action) for path in paths(each, external_name(each))},
        "tasks": {external_name(each) for each in get_args(Task)},
        "rules": {each.name for each in RULES},
        "problems": {f"kind={each.kind},entry={each.entry}" for each in problems},
        "metrics": set(metric_names()),
    }


@pytest.mark.parametrize("subject", PINNED)
def test_no_external_name_has_changed(subject: str) -> None:
    why_pinned = {name: why for why, lines in PINNED[subject].items() for name in " ".join(lines).split()}
    lost = why_pinned.keys() - names()[subject]
    assert {name: why_pinned[name] for name in lost} == {}
