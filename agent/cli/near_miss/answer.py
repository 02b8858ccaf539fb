"""Words the answer to a command line that does not parse."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from agent.cli.near_miss.arguments import Corrected, corrected
from agent.cli.near_miss.commands import Meant, Program, candidates
from agent.cli.near_miss.passwords import HIDDEN
from agent.cli.near_miss.vocabulary import CONSENTS, FORMAT_OPTIONS, Translation
from agent.cli.shared.suggestions import Misuse, did_you_mean, misuse_of, options_of, verbs_of

HELP = ("help", "-h", "-help", "--help")
PASS_ON = (("etcdctl",), ("lab", "on"), ("lab", "etcdctl"))
"""Their arguments are another program's."""

CHANGE_NO_CLUSTER = (("snapshot", "save"), ("adopt", "status"), ("release", "status"))
"""They need no `--dry-run`, although their parser has it."""

EXCLUDE = "--exclude gives up an instance's data. To retire a member of a serving cluster, use `replace`."

MOST_NAMED = 4


@dataclass(frozen=True, slots=True)
class _Reading:
    meant: Meant
    arguments: Corrected
    lines: list[tuple[str, ...]]  # that parse


def answer(program: Program, argv: Sequence[str], misuse: Misuse) -> Iterator[str]:
    """Yield the usage of the command meant, what is wrong, and the corrected line if that is clear."""
    words = [each for at, each in enumerate(argv) if not _asks_for_help(argv, at)]
    wants_help = len(words) < len(argv)
    reading = _best(program, words, wants_help=wants_help)
    if reading is None:
        yield from _error(misuse.parser, misuse.message)
        return

    meant = reading.meant
    yield from _error(meant.parser, _fault(meant, misuse, wants_help=wants_help))
    if meant.translation is not None and meant.translation.note:
        yield meant.translation.note

    for word in reading.arguments.unexplained:
        yield from _about(program, meant, word)
    if meant.path == ("etcdctl",) and meant.typed != meant.path and not reading.lines:
        yield "To run a command of etcdctl, put `etcd-asg-agent etcdctl` before it."
    if not reading.lines:
        if verbs := verbs_of(meant.parser):
            yield f"Choose one: {', '.join(f'`{meant.path[0]} {verb}`' for verb in verbs)}."
        yield f"`{meant.parser.prog} --help` says more."
        return
    if "--exclude" in reading.lines[0] and "--exclude" not in argv:
        yield EXCLUDE

    left_out = reading.arguments.left_out
    without = f" It leaves out {', '.join(left_out)}: only you can confirm a change." if left_out else ""
    yield f"Nothing was run. You may mean {'this' if len(reading.lines) == 1 else 'one of these'}.{without}"
    yield from (f"  etcd-asg-agent {shlex.join(line)}" for line in reading.lines)


def _asks_for_help(argv: Sequence[str], at: int) -> bool:
    """A plain `help` after the verb may be a value, unless it ends the line and follows no option."""
    if argv[at] == "help" and at > 1:
        return at == len(argv) - 1 and not argv[at - 1].startswith("-")
    return argv[at] in HELP


def _best(program: Program, words: Sequence[str], *, wants_help: bool) -> _Reading | None:
    """Return the first reading that gives a valid line, or else the first of all."""
    first = None
    for meant in candidates(program, words):
        reading = _Reading(meant, Corrected(), [(*meant.path, "--help")]) if wants_help else _read(meant)
        if reading.lines:
            return reading
        first = first or reading
        if meant.translation is not None:  # no other meaning is likelier, even if it parses
            break
    return first


def _read(meant: Meant) -> _Reading:
    if verbs_of(meant.parser):
        return _Reading(meant, Corrected(), [])
    if meant.path in PASS_ON:
        return _valid(meant, Corrected(operands=list(meant.rest)))
    arguments = corrected(meant.parser, meant.rest, meant.translation or Translation(""))
    is_harmless = (*meant.path, *arguments.operands)[:2] in CHANGE_NO_CLUSTER
    if "--dry-run" in options_of(meant.parser) and not is_harmless:
        arguments.required.append(("--dry-run",))
    return _valid(meant, arguments)


def _valid(meant: Meant, arguments: Corrected) -> _Reading:
    """Keep the lines that parse. One with a hidden password would run with the wrong password."""
    whole = (line for line in arguments.lines() if not any(HIDDEN in word for word in line))
    lines = [(*meant.path, *line) for line in whole if misuse_of(meant.parser, line) is None]
    return _Reading(meant, arguments, lines)


def _error(parser: argparse.ArgumentParser, message: str) -> Iterator[str]:
    yield from parser.format_usage().splitlines()
    yield f"{parser.prog}: error: {message}"


def _fault(meant: Meant, misuse: Misuse, *, wants_help: bool) -> str:
    """Return what is wrong. The first parser may have taken the value of a misplaced option for the command."""
    if meant.typed != meant.path:
        return f"there is no command {' '.join(meant.typed)!r}"
    if wants_help or verbs_of(meant.parser):
        return misuse.message
    again = misuse_of(meant.parser, meant.rest)
    return "options go after the command" if again is None else again.message


def _about(program: Program, meant: Meant, word: str) -> Iterator[str]:
    """Yield what is known of an option that this command lacks."""
    own = options_of(meant.parser)
    if not word.startswith("-") or word in ("-", "--", *own):
        return
    if word in FORMAT_OPTIONS:
        yield "The output is text, or JSON with --json."
    elif word == "--endpoints":
        yield "The members are found by the cluster's name. Only `etcd-asg-agent etcdctl` takes --endpoints."
    elif word.startswith("--") and (owners := _owners(program, word)):
        more = " and others" if len(owners) > MOST_NAMED else ""
        names = ", ".join(f"`{each}`" for each in owners[:MOST_NAMED])
        yield f"`{' '.join(meant.path)}` has no {word}. That is an option of {names}{more}."
    elif question := did_you_mean(word, [each for each in own if each.startswith("--") and each not in CONSENTS]):
        yield f"There is no {word}.{question}"


def _owners(program: Program, option: str) -> list[str]:
    """Return the commands that have this option. The lab's are left out, because they concern no real cluster."""
    commands = verbs_of(program.parser_for(set(program.names) - {"lab"}))
    parsers = (each for command in commands.values() for each in (command, *verbs_of(command).values()))
    return [
        parser.prog.partition(" ")[2]
        for parser in parsers
        if option in options_of(parser) and not parser.get_default("for_units")
    ]
