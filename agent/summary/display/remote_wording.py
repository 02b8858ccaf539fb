"""Rewords what an agent says for a reader who is not on its instance, and makes its commands work there.

For example, "run `etcd-asg-agent doctor`" gets the reader's `--cluster` option, and "this instance" becomes "that
instance". It works on finished texts, because the agents that wrote them may be of another release.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Any

PROGRAM = "etcd-asg-agent"

_REPLACEMENTS = {
    "this instance": "that instance",
    "This instance": "That instance",
    "this agent": "that agent",
    "this disk": "that disk",
    "this one": "that one",
    "the local one": "its own",
    "the local": "its",
    "here": "there",
}
"""The phrases that are true only on the agent's instance, each with its replacement.

The first match wins, so "the local one" must come before "the local".
"""
_LOCAL_PHRASE = re.compile(rf"(?<!\S)(?:{'|'.join(_REPLACEMENTS)})(?![\w/-])")
"""Matches one of those phrases as whole words, and not as a part of a path or a name."""

_OWN_COMMAND = re.compile(rf"`({PROGRAM} (?!runbook)[^`]+)`(?! on | there)")
"""Matches a command of this program in backticks that needs the reader's options.

A command that is followed by "on" or "there" is to be run on an instance, which has its own settings and needs no
options. The command `runbook` takes no settings.
"""
_AWS_COMMAND = re.compile(r"(?<![^\s`])aws (?=(?:autoscaling|ec2|s3api) )")
"""Matches the word `aws` at the start of a command of the AWS CLI.

It matches only before these services, so that `aws` in another sense stays. Add a service here if advice names it.
"""

_TEXTS = ("verdict", "todo", "what", "detail", "only_if")
"""The keys that hold sentences: `verdict` and `todo` of a summary, `what` of a problem or a step, a problem's
`detail`, and a step's `only_if`."""


@dataclass(frozen=True, slots=True)
class Reader:
    """The operator who reads a status, described by the options with which they have named the cluster."""

    own_options: tuple[str, ...] = ()  # for this program, such as `--cluster NAME`
    aws_options: tuple[str, ...] = ()  # for the AWS CLI, such as `--region REGION`

    def text(self, text: str, quoted: Collection[str] = ()) -> str:
        """Return the text with the local phrases replaced, and with this reader's options in its commands.

        The parts in `quoted` stay unchanged: a person wrote them, such as the reason of a hold.
        """
        # If rewording would change a quote, split the text at that quote, and reword only the pieces around it. Each
        # piece is checked for the other quotes in the same way.
        for quote in quoted:
            if quote and quote in text and self.text(quote) != quote:
                return quote.join(self.text(part, quoted) for part in text.split(quote))

        text = _LOCAL_PHRASE.sub(lambda match: _REPLACEMENTS[match[0]], text)
        text = _OWN_COMMAND.sub(lambda match: f"`{_with(match[1], self.own_options)}`", text)
        return _AWS_COMMAND.sub(lambda _: f"{_with('aws', self.aws_options)} ", text)

    def summary(self, value: Any) -> Any:
        """Return a summary's JSON, or a part of it, with its verdict, problems and advice for this reader."""
        if isinstance(value, list):
            return [self.summary(item) for item in value]
        if not isinstance(value, dict):
            return value

        # A summary contains problems, and a problem contains the steps of its advice. Reword those first, and then the
        # sentences of this object itself.
        reworded = value | {key: self.summary(value[key]) for key in ("problems", "advice") if key in value}
        reworded |= {key: self.text(value[key]) for key in _TEXTS if isinstance(value.get(key), str)}
        # A step that names instances runs its command there, without the reader's options.
        if isinstance(value.get("command"), list) and not value.get("instances"):
            reworded["command"] = self.command(value["command"])
        return reworded

    def command(self, words: Sequence[str]) -> list[str]:
        """Return the words of a command with this reader's options. Another program's command stays unchanged."""
        program = words[0] if words else ""
        if program == "aws":
            # These options go after the operation, as in `aws ec2 start-instances --region R --instance-ids I`.
            operation = list(takewhile(lambda word: not word.startswith("--"), words))
            return [*operation, *self.aws_options, *words[len(operation) :]]
        return [*words, *(self.own_options if program == PROGRAM else ())]


def _with(command: str, options: Sequence[str]) -> str:
    """Return the command with the options appended, quoted for a shell."""
    return f"{command} {shlex.join(options)}".rstrip()
