"""Writes the answer to a command line that does not parse: the usage, the error and, if possible, a corrected line.

`commands.py` yields the commands that may be meant, each as a `Meant`. Its `path` is the real command with its verb,
such as ("snapshot", "list"), and its `typed` is what the operator wrote for that. `arguments.py` corrects the other
words. The first command for which that gives a valid line is suggested, and nothing is ever run.

An operator may paste a suggestion without reading it. So a suggestion has no option that confirms a change, and has
`--dry-run` if the command can change a cluster and has that option. The package's docstring lists all such rules.
"""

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
"""The commands whose arguments belong to another program, and so are not corrected."""

CHANGE_NO_CLUSTER = (("snapshot", "save"), ("adopt", "status"), ("release", "status"))
"""The commands that get no `--dry-run` in a suggestion, because they change no cluster. Their parser has the option."""

EXCLUDE = "--exclude gives up an instance's data. To retire a member of a serving cluster, use `replace`."
"""The warning above a suggestion that adds `--exclude`."""

MOST_NAMED = 4
"""How many commands are named as having an option that this command lacks."""


@dataclass(frozen=True, slots=True)
class _Reading:
    """One way to understand the line: a command, and its corrected arguments."""

    meant: Meant
    arguments: Corrected
    lines: list[tuple[str, ...]]  # the whole lines that can be suggested, because they parse


def answer(program: Program, argv: Sequence[str], misuse: Misuse) -> Iterator[str]:
    """Yield the usage of the command meant, what is wrong, and the corrected line if that is clear.

    `argv` is the line with its passwords already hidden, and `misuse` is the parser's own error for that line.
    """
    # Set a request for help aside. If there is one, the suggestion is the command with `--help`.
    words = [word for at, word in enumerate(argv) if not _asks_for_help(argv, at)]
    wants_help = len(words) < len(argv)
    reading = _best(program, words, wants_help=wants_help)
    if reading is None:
        yield from _error(misuse.parser, misuse.message)
        return

    # 1. The error, and what is known about each word that could not be placed.
    meant = reading.meant
    yield from _error(meant.parser, _what_is_wrong(meant, misuse, wants_help=wants_help))
    if meant.translation is not None and meant.translation.note:
        yield meant.translation.note
    for word in reading.arguments.unexplained:
        yield from _hint_for_option(program, meant, word)

    # The line began with one of etcdctl's own commands, such as `get`, or with a typo of `etcdctl`. If no whole line
    # can be suggested, as when it had a password, at least say how to run etcdctl.
    if meant.path == ("etcdctl",) and meant.typed != meant.path and not reading.lines:
        yield "To run a command of etcdctl, put `etcd-asg-agent etcdctl` before it."

    # 2. Without a suggestion, say where to look.
    if not reading.lines:
        if verbs := verbs_of(meant.parser):
            yield f"Choose one: {', '.join(f'`{meant.path[0]} {verb}`' for verb in verbs)}."
        yield f"`{meant.parser.prog} --help` says more."
        return

    # 3. The suggestion. If it adds `--exclude`, as for `recover i-0abc`, warn: the operator may not have meant that.
    if "--exclude" in reading.lines[0] and "--exclude" not in argv:
        yield EXCLUDE
    left_out = reading.arguments.left_out
    without = f" It leaves out {', '.join(left_out)}: only you can confirm a change." if left_out else ""
    yield f"Nothing was run. You may mean {'this' if len(reading.lines) == 1 else 'one of these'}.{without}"
    yield from (f"  etcd-asg-agent {shlex.join(line)}" for line in reading.lines)


def _asks_for_help(argv: Sequence[str], at: int) -> bool:
    """Return whether the word at this index asks for help."""
    # The word `help` asks for help as one of the first two words: `help status`. Later it may be an option's value, as
    # in `hold on --why help`. So it then counts only as the last word, and not after an option: `snapshot prune help`.
    if argv[at] == "help" and at > 1:
        return at == len(argv) - 1 and not argv[at - 1].startswith("-")
    return argv[at] in HELP


def _best(program: Program, words: Sequence[str], *, wants_help: bool) -> _Reading | None:
    """Return the likeliest reading that gives a valid line, or else the likeliest of all. None: no command fits."""
    first = None
    for meant in candidates(program, words):
        reading = _Reading(meant, Corrected(), [(*meant.path, "--help")]) if wants_help else _reading_of(meant)
        if reading.lines:
            return reading
        first = first or reading

        # The line is another tool's command, such as `snapshot restore`, so its meaning is certain. A later candidate
        # might parse, but would suggest something else.
        if meant.translation is not None:
            break
    return first


def _reading_of(meant: Meant) -> _Reading:
    """Return the reading for this command: its corrected arguments, and the valid lines that they give."""
    if verbs_of(meant.parser):  # the parser still expects a verb, so the line lacks one, and nothing can be suggested
        return _Reading(meant, Corrected(), [])
    if meant.path in PASS_ON:
        return _with_valid_lines(meant, Corrected(operands=list(meant.rest)))

    translation = meant.translation or Translation(command="")  # an empty one changes nothing
    arguments = corrected(meant.parser, meant.rest, translation)

    # Add `--dry-run`, so that a pasted suggestion changes nothing.
    is_harmless = (*meant.path, *arguments.operands)[:2] in CHANGE_NO_CLUSTER  # `status` is an operand of `adopt`
    if "--dry-run" in options_of(meant.parser) and not is_harmless:
        arguments.required.append(("--dry-run",))
    return _with_valid_lines(meant, arguments)


def _with_valid_lines(meant: Meant, arguments: Corrected) -> _Reading:
    """Return the reading, with those of its lines that the real parser accepts."""
    # `HIDDEN` stands where a password was typed. Such a line is not suggested, because it would use a wrong password.
    complete = (line for line in arguments.lines() if not any(HIDDEN in word for word in line))
    lines = [(*meant.path, *line) for line in complete if misuse_of(meant.parser, line) is None]
    return _Reading(meant, arguments, lines)


def _error(parser: argparse.ArgumentParser, message: str) -> Iterator[str]:
    yield from parser.format_usage().splitlines()
    yield f"{parser.prog}: error: {message}"


def _what_is_wrong(meant: Meant, misuse: Misuse, *, wants_help: bool) -> str:
    """Return the error message for the command that was meant."""
    if meant.typed != meant.path:  # the command itself was mistyped, and not only its arguments
        return f"there is no command {' '.join(meant.typed)!r}"
    if wants_help or verbs_of(meant.parser):
        return misuse.message

    # The original error may mislead: in `-o json status`, the main parser takes `json` for the command. So let the
    # command's own parser judge the other words. If it accepts them, only their order was wrong.
    again = misuse_of(meant.parser, meant.rest)
    return "options go after the command" if again is None else again.message


def _hint_for_option(program: Program, meant: Meant, word: str) -> Iterator[str]:
    """Yield a hint if the word is an option that this command lacks, and something is known about it."""
    own = options_of(meant.parser)
    if not word.startswith("-") or word in ("-", "--", *own):
        return

    if word in FORMAT_OPTIONS:
        yield "The output is text, or JSON with --json."
    elif word == "--endpoints":
        yield "The members are found by the cluster's name. Only `etcd-asg-agent etcdctl` takes --endpoints."
    elif word.startswith("--") and (owners := _owners(program, word)):
        more = " and others" if len(owners) > MOST_NAMED else ""
        names = ", ".join(f"`{owner}`" for owner in owners[:MOST_NAMED])
        yield f"`{' '.join(meant.path)}` has no {word}. That is an option of {names}{more}."
    elif question := did_you_mean(word, [name for name in own if name.startswith("--") and name not in CONSENTS]):
        yield f"There is no {word}.{question}"


def _owners(program: Program, option: str) -> list[str]:
    """Return the commands that have this option, without those of the lab and of systemd's units."""
    commands = verbs_of(program.parser_for(set(program.names) - {"lab"}))
    parsers = (parser for command in commands.values() for parser in (command, *verbs_of(command).values()))
    return [
        parser.prog.partition(" ")[2]  # without the program's name
        for parser in parsers
        if option in options_of(parser) and not parser.get_default("for_units")
    ]
