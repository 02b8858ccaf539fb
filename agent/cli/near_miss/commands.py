"""Finds the commands that a mistyped line may mean, the likeliest first.

The line may have a typo (`stauts`), another order (`take snapshot`), or another tool's words (`member list`). This
module finds only the command and its *verb*, which is its subcommand, such as `list` in `snapshot list`.

The candidates are only guesses, and their order matters: `answer.py` takes the first one for which `arguments.py` can
correct the other words. The tables of words are in `vocabulary.py`.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from agent.cli.near_miss.vocabulary import ETCDCTL, NOUNS, READING, TRANSLATIONS, VERSION, Translation, word_meant
from agent.cli.shared.suggestions import verbs_of

Words = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Program:
    """The commands, as `main.py` lists them. Each parser is built on demand, because that imports its command."""

    names: Collection[str]
    only_reading: Collection[str]  # the commands that change nothing, whatever their arguments
    ambiguous: Collection[str]  # words such as "rollback": no command is guessed, and the parser's error explains them
    parser_for: Callable[[Collection[str]], argparse.ArgumentParser]  # the main parser, with these commands' arguments

    def parser_of(self, name: str) -> argparse.ArgumentParser:
        """Return the parser of one command. `verbs_of` gives a parser's subparsers, which here are the commands."""
        return verbs_of(self.parser_for([name]))[name]


@dataclass(frozen=True, slots=True)
class Meant:
    """A command with its verb, and the other words of the line."""

    parser: argparse.ArgumentParser  # of the verb if one was found, and otherwise of the command
    path: Words  # the command and its verb, such as ("snapshot", "list")
    rest: Words  # the line without `typed`
    typed: Words  # the words that stand for `path`, such as ("get", "snapshots")
    translation: Translation | None = None  # set if `typed` is another tool's command


class _Pair(NamedTuple):
    """Two words that may be a command together, such as `member list` or `list-snapshots`."""

    first: str
    second: str
    typed: Words  # as they were typed: ("member", "list"), or ("list-snapshots",)
    rest: Words  # the other words of the line


def candidates(program: Program, argv: Sequence[str]) -> Iterator[Meant]:
    """Yield each command that the line may mean, the likeliest first. A candidate may still lack its verb."""
    for word, rest in _leading_words(argv):
        # First try two words as the command, because that explains more of the line.
        for pair in _pairs(program, word, rest):
            yield from _translated(program, f"{_noun(pair.first)} {pair.second}", pair.typed, pair.rest)
            yield from _as_pair(program, pair)

        # Then try the one word. One of etcdctl's commands, such as `get`, becomes the first argument of our `etcdctl`.
        yield from _translated(program, word.lower(), (word,), rest)
        if word in ETCDCTL:
            yield Meant(program.parser_of("etcdctl"), ("etcdctl",), (word, *rest), (word,))
        elif name := _command(program, word):
            yield from _with_verb(Meant(program.parser_of(name), (name,), rest, (word,)))


def _pairs(program: Program, word: str, rest: Words) -> Iterator[_Pair]:
    """Yield each way to read `word` as the start of a command of two words."""
    for second, others in _leading_words(rest):
        yield _Pair(word, second, typed=(word, second), rest=others)

    first, hyphen, second = word.partition("-")
    if hyphen and word not in program.names:  # the AWS CLI's `list-snapshots`
        yield _Pair(first, second, typed=(word,), rest=rest)


def _leading_words(words: Sequence[str]) -> Iterator[tuple[str, Words]]:
    """Yield each word that may be the first plain word, which is neither an option nor an option's value.

    Each comes with all the other words. It is not known here which options take a value. So for `-o json status`, both
    "json" and "status" are yielded.
    """
    for at, word in enumerate(words):
        if not word.startswith("-"):
            yield word, (*words[:at], *words[at + 1 :])

            # Look further only if this word may have been the value of the option before it.
            before = words[at - 1] if at else ""
            if not before.startswith("-") or "=" in before:
                return


def _noun(word: str) -> str:
    """Return our command for a noun such as "nodes", or else the word itself, in lower case."""
    return NOUNS.get(word.lower(), word.lower())


def _command(program: Program, word: str) -> str | None:
    """Return the command that the word means, or None."""
    return None if word.lower() in program.ambiguous else word_meant(_noun(word), program.names)


def _translated(program: Program, phrase: str, typed: Words, rest: Words) -> Iterator[Meant]:
    """Yield our command for the phrase, if it is another tool's command."""
    if (translation := TRANSLATIONS.get(phrase)) is not None:
        path = tuple(translation.command.split())
        name, *verb = path
        parser = program.parser_of(name)
        yield Meant(verbs_of(parser)[verb[0]] if verb else parser, path, rest, typed, translation)


def _as_pair(program: Program, pair: _Pair) -> Iterator[Meant]:
    """Yield the commands that two words may mean, of which one is a verb and the other a noun."""
    first, second, typed, rest = pair
    # A verb such as `get` or `list` is dropped, in either position: `get members` and `member list` mean `members`. The
    # command must only read, so that a request to see something never becomes a suggestion to change it.
    for verb, noun in ((first, second), (second, first)):
        if verb in READING and _only_reads(program, _noun(noun), rest):
            yield Meant(program.parser_of(_noun(noun)), (_noun(noun),), rest, typed)

    # The verb stands before its command: `take snapshot`. Our verb `get` is left out, because `snapshot get` reads a
    # key, while kubectl's `get snapshots` means `snapshot list`.
    if first not in program.names and (name := _noun(second)) in program.names:
        verbs = verbs_of(program.parser_of(name))
        if our_verb := word_meant(first, set(verbs) - {"get"}):
            yield Meant(verbs[our_verb], (name, our_verb), rest, typed)


def _only_reads(program: Program, name: str, rest: Words) -> bool:
    """Return whether the command changes nothing with these other words."""
    if name == "hold":  # `hold status` only reads, but `hold status off` must not become `hold off`
        return not any(word_meant(word.lstrip("-"), ("on", "off")) for word in rest)
    return name in program.only_reading


def _with_verb(command: Meant) -> Iterator[Meant]:
    """Yield the command with each verb that its other words may mean, and last the command as it is."""
    verbs = verbs_of(command.parser)
    if verbs:
        # The verb is the next word, or is elsewhere in the line, maybe written as an option: `snapshot --list`.
        elsewhere = [(word, _without(command.rest, word)) for word in command.rest if word.removeprefix("--") in verbs]
        for word, rest in (*_leading_words(command.rest), *elsewhere):
            if verb := word_meant(word.removeprefix("--"), verbs):
                typed = (*command.typed, word)
                yield replace(command, parser=verbs[verb], path=(*command.path, verb), rest=rest, typed=typed)

    # `upgrade 3.6` and `upgrade --to 3.6` have no verb, and mean `upgrade plan`.
    if command.path == ("upgrade",) and command.rest and re.fullmatch(rf"{VERSION}|(--)?to(=.*)?", command.rest[0]):
        yield replace(command, parser=verbs["plan"], path=("upgrade", "plan"), typed=(*command.typed, command.rest[0]))

    yield command


def _without(words: Words, word: str) -> Words:
    """Return the words without the first occurrence of this one."""
    at = words.index(word)
    return (*words[:at], *words[at + 1 :])
