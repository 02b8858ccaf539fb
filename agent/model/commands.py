"""Builds the commands that messages advise, from their words.

A command is quoted here, once, and gets the options with which the operator has chosen the cluster. So after
`status --cluster prod`, the advice `etcd-asg-agent hold off` has `--cluster prod`. No finished text is changed.

The options belong to the process, as a locale does, because any layer and any thread may word an error. They affect
only words. A constant cannot have them, so build a command where its message is made. A text that is stored for
others must not have them: `--set` and `--profile` are one operator's.
"""

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import takewhile

PROGRAM = "etcd-asg-agent"

WITHOUT_CLUSTER = frozenset({"clusters", "completion", "doctor", "lab", "new-volume", "quarantine", "run", "runbook"})
"""The commands that cannot be given a cluster's name. A message may spell them out."""


@dataclass(frozen=True, slots=True)
class Options:
    """What a command needs to reach the cluster from the operator's machine. On an instance, that is nothing."""

    own: tuple[str, ...] = ()  # for this program, such as `--cluster NAME`
    aws: tuple[str, ...] = ()  # for the AWS CLI, such as `--region REGION`

    def added_to(self, words: Sequence[str]) -> tuple[str, ...]:
        """Return the words of a command with these options. Another program's command stays as it is."""
        match words:
            case ["aws", *_]:
                # These options go after the operation, as in `aws ec2 start-instances --region R --instance-ids I`.
                operation = tuple(takewhile(lambda word: not word.startswith("--"), words))
                return (*operation, *self.aws, *words[len(operation) :])
            case [program, name, *_] if program == PROGRAM and name not in WITHOUT_CLUSTER:
                return (*words, *self.own)
        return tuple(words)


_in_use: list[Options] = []


@contextmanager
def using(options: Options) -> Iterator[None]:
    """Give these options to the commands that are built meanwhile."""
    _in_use.append(options)
    try:
        yield
    finally:
        _in_use.pop()


def options_in_use() -> Options:
    return _in_use[-1] if _in_use else Options()


def command_line(*words: object, options: Options | None = None) -> str:
    """Return the command as the operator must type it in a shell. By default it gets the options that are in use."""
    return shlex.join((options or options_in_use()).added_to([str(word) for word in words]))


def aws_fields(**fields: str) -> str:
    """Return one argument of the AWS CLI in its shorthand, such as `Key=a,Value=b`, which has its own quoting."""
    is_plain = re.compile(r"[\w./:@+-]+").fullmatch
    quoted = (value if is_plain(value) else json.dumps(value, ensure_ascii=False) for value in fields.values())
    return ",".join(f"{name}={value}" for name, value in zip(fields, quoted, strict=True))


def advised(*arguments: object) -> str:
    """Return this program's command with these arguments, in backticks, for use in a sentence."""
    return f"`{command_line(PROGRAM, *arguments)}`"
