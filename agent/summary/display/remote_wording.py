"""Rewords what an agent says for a reader who is not on its instance, and makes its commands work there.

It works on finished texts, because the agents that wrote them may be of any release.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

PROGRAM = "etcd-asg-agent"

_DISTANT = {
    "this instance": "that instance",
    "This instance": "That instance",
    "this agent": "that agent",
    "this disk": "that disk",
    "this one": "that one",
    "the local one": "its own",
    "the local": "its",
    "here": "there",
}
_NEAR = re.compile(rf"(?<!\S)(?:{'|'.join(_DISTANT)})(?![\w/-])")
_OWN_COMMAND = re.compile(rf"`({PROGRAM} (?!runbook)[^`]+)`(?! on | there)")
"""One that names no instance to run on. `runbook` takes no settings."""
_AWS_COMMAND = re.compile(r"(?<![^\s`])aws (?=(?:autoscaling|ec2|s3api) )")
_TEXTS = ("verdict", "todo", "what", "only_if")


@dataclass(frozen=True, slots=True)
class Reader:
    """The options with which the reader has named the cluster."""

    own_options: tuple[str, ...] = ()  # for this program
    aws_options: tuple[str, ...] = ()  # for the AWS CLI

    def text(self, text: str, quoted: Iterable[str] = ()) -> str:
        """Return the text for this reader. `quoted` has what a person wrote, such as the reason of a hold."""
        for each in quoted:
            if each and each in text and self.text(each) != each:
                return each.join(self.text(part, quoted) for part in text.split(each))
        text = _NEAR.sub(lambda found: _DISTANT[found[0]], text)
        text = _OWN_COMMAND.sub(lambda found: f"`{_with(found[1], self.own_options)}`", text)
        return _AWS_COMMAND.sub(lambda _: f"{_with('aws', self.aws_options)} ", text)

    def summary(self, value: Any) -> Any:
        """Return a summary's JSON, or a part of it, with its verdict, problems and advice for this reader."""
        if isinstance(value, list):
            return [self.summary(each) for each in value]
        if not isinstance(value, dict):
            return value
        found = value | {key: self.summary(value[key]) for key in ("problems", "advice") if key in value}
        found |= {key: self.text(value[key]) for key in _TEXTS if isinstance(value.get(key), str)}
        if isinstance(value.get("command"), list) and not value.get("instances"):
            found["command"] = self.command(value["command"])
        return found

    def command(self, words: Sequence[str]) -> list[str]:
        """Return a command that names no instance to run on, with this reader's options."""
        program = words[0] if words else ""
        if program == "aws":
            operation = list(takewhile(lambda word: not word.startswith("--"), words))
            return [*operation, *self.aws_options, *words[len(operation) :]]
        return [*words, *(self.own_options if program == PROGRAM else ())]


def _with(command: str, options: Sequence[str]) -> str:
    return f"{command} {shlex.join(options)}".rstrip()
