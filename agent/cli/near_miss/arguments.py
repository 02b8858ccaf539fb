"""Corrects the options and operands of one command, by what its parser declares."""

from __future__ import annotations

import argparse
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise, product, takewhile

from agent.cli.near_miss import vocabulary
from agent.cli.near_miss.vocabulary import (
    CONSENTS,
    LABELS,
    OTHER_CONSENTS,
    SAME_OPTIONS,
    Translation,
    shape_of,
    slip_of,
    word_meant,
)
from agent.cli.shared.suggestions import accepts, did_you_mean, is_repeatable, operands_of, options_of

TRUE = ("true", "client", "server")
"""Values with which other tools turn a switch on, such as kubectl's `--dry-run=client`."""

ONE_WORD = ("--cluster", "--profile", "--region", "--config", "--set")
"""The word after such an option's value is no part of that value."""


@dataclass(slots=True)
class Corrected:
    """The arguments as the command would take them."""

    operands: list[str] = field(default_factory=list)
    options: list[list[tuple[str, ...]]] = field(default_factory=list)  # each with its alternatives
    required: list[tuple[str, ...]] = field(default_factory=list)  # added to each line that lacks them
    left_out: list[str] = field(default_factory=list)  # they would confirm something
    unexplained: list[str] = field(default_factory=list)

    def lines(self) -> list[tuple[str, ...]]:
        """Return the arguments of each alternative. There is none while a word is unexplained."""
        chosen = () if self.unexplained else product(*self.options)
        return [(*self.operands, *chain(*options, *self._lacking(options))) for options in chosen]

    def _lacking(self, options: Sequence[tuple[str, ...]]) -> list[tuple[str, ...]]:
        given = {option[0] for option in options}
        return [each for each in self.required if each[0] not in given]

    def add(self, *words: str) -> None:
        self.options.append([words])

    def has(self, option: str) -> bool:
        return any(alternative[0] == option for alternatives in self.options for alternative in alternatives)


def corrected(parser: argparse.ArgumentParser, words: Sequence[str], translation: Translation) -> Corrected:
    """Return the correction, with a placeholder for each required option that is missing."""
    found = Corrected()
    rest = list(words)
    strays: list[str] = []
    while rest:
        word = rest.pop(0)
        if word.startswith("-"):
            strays += _take_option(parser, word, rest, found)
        elif f"--{word}" in options_of(parser) and not any(accepts(parser, action, word) for action in _chosen(parser)):
            strays += _take_option(parser, f"--{word}", rest, found)
        else:
            strays.append(word)
    if translation.operand and strays and not found.has(translation.operand):
        found.add(translation.operand, strays.pop(0))

    _place(parser, strays, _possible_names(words), found)
    required = [option for option, action in options_of(parser).items() if action.required]
    if _needs_reason(parser, found):
        required.append("--why")
    if translation.needs and not any(map(found.has, translation.needs)):
        found.unexplained += strays  # `restore prod` names a cluster or a file
        required.append(translation.needs[0])

    found.required = [(option, str(options_of(parser)[option].metavar)) for option in required]
    return found


def _possible_names(words: Sequence[str]) -> set[str]:
    """Return the words before the first option, and those labelled as a name.

    Any other may be an option's value, and one after a number may be its unit.
    """
    parts = [part for word in words for part in word.split("=", 1)]
    labelled = (value for label, value in pairwise(parts) if label in vocabulary.NAME_LABELS)
    return {*takewhile(lambda word: not word.startswith("-") and not word.isdigit(), words), *labelled}


def _is_hold(parser: argparse.ArgumentParser) -> bool:
    return parser.prog.endswith(" hold")


def _chosen(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    return [action for action in operands_of(parser) if action.choices]


# ---- options ---------------------------------------------------------------------------------------------------------


def _take_option(parser: argparse.ArgumentParser, word: str, rest: list[str], found: Corrected) -> list[str]:
    """Add the option, and remove its value from `rest`. Return the words that belong to no option."""
    name, equals, attached = word.partition("=")
    if name not in options_of(parser) and name[:2] in vocabulary.FORMAT_OPTIONS and name[2:].lower() == "json":
        name, equals, attached = name[:2], "=", "json"

    following = rest[0] if rest and not rest[0].startswith("-") else None
    value = attached if equals else following
    option = _option_meant(parser, name, value)

    takes_value = option is not None and options_of(parser)[option].nargs != 0
    output = (value or "").lower()
    is_format = name in vocabulary.FORMAT_OPTIONS and output in ("json", *vocabulary.TEXT_FORMATS)
    is_label = option is None and name in LABELS and value is not None
    if (takes_value or is_format or is_label) and not equals and following is not None:
        rest.pop(0)

    if is_format:
        found.options += [[("--json",)]] if output == "json" else []
    elif is_label:
        return [str(value)]
    elif option in CONSENTS or (option is None and name in OTHER_CONSENTS):
        found.left_out.append(word)
    elif option is not None and takes_value and value is not None:
        _take_values(parser, option, value, rest, found)
    elif option is not None and not takes_value and (not equals or attached in TRUE):
        found.add(option)
    elif any(name.lstrip("-") in (action.choices or ()) for action in operands_of(parser)):  # `hold --on`
        return [name.lstrip("-")]
    else:
        found.unexplained.append(name)

    return []


def _take_values(parser: argparse.ArgumentParser, option: str, value: str, rest: list[str], found: Corrected) -> None:
    """Add the option. The words after its value may be more of it, as in `--at 10 minutes ago`."""

    def is_more(word: str) -> bool:
        is_operand = any(accepts(parser, operand, word) for operand in operands_of(parser))
        return not (option in ONE_WORD or word.startswith("-") or is_operand)

    more = list(takewhile(is_more, rest))
    del rest[: len(more)]
    is_list = is_repeatable(options_of(parser)[option]) and shape_of(value) != vocabulary.NAME
    values = [value]
    if option == "--why" and _is_hold(parser):
        values = [" ".join((value, *more))]
    elif is_list and all(shape_of(word) == shape_of(value) for word in more):
        values += more
    else:
        found.unexplained += more

    for each in values:
        found.add(*((f"{option}={each}",) if each.startswith("-") else (option, _choice(parser, option, each))))


def _option_meant(parser: argparse.ArgumentParser, name: str, value: str | None) -> str | None:
    known = options_of(parser)
    if name in known:
        return name
    long = f"--{name.lstrip('-').lower().replace('_', '-')}" if len(name) > len("-x") else name
    begun = [each for each in known if each.startswith(long)]
    fitting = (each for each in SAME_OPTIONS.get(long, ()) if each in known and (value or known[each].nargs == 0))
    if long in known or (len(begun) == 1 and long.startswith("--")):
        return long if long in known else begun[0]
    is_slip = len(long) > len("--at") and long not in LABELS  # in a shorter one, a letter is half of the word
    return next(fitting, None) or (slip_of(long, known) if is_slip else None)


def _choice(parser: argparse.ArgumentParser, option: str, value: str) -> str:
    return word_meant(value, list(map(str, options_of(parser)[option].choices or ()))) or value


# ---- words without an option -----------------------------------------------------------------------------------------


def _place(parser: argparse.ArgumentParser, strays: list[str], names: Collection[str], found: Corrected) -> None:
    """Give each word to the next operand that accepts it, or else to the option that it looks like."""
    operands = operands_of(parser)
    others = list[str]()
    for word in strays:
        may_be_slip = operands and word != "no"  # `hold no` may as well mean off
        meant = (word_meant(word, list(operands[0].choices or ())) or word) if may_be_slip else word
        if operands and accepts(parser, operands[0], meant):
            found.operands.append(meant)
            operands = operands if operands[0].nargs in ("*", "+") else operands[1:]
        elif operands and did_you_mean(word, list(operands[0].choices or ())):
            found.unexplained.append(word)
        else:
            others.append(word)
    if found.operands and not _chosen(parser):  # in `snapshot save prod out.db`, either word may be the operand
        found.unexplained += others
        return

    is_sentence = len(others) > 1 and all(map(str.isalnum, others)) and not set(others) & set(vocabulary.READING)
    for word in [" ".join(others)] if is_sentence and _needs_reason(parser, found) else others:
        if options := _options_for(parser, word, found, may_be_name=word in names):
            found.options.append([(option, word) for option in options])
        else:
            found.unexplained.append(word)
    if found.has("--exclude") and found.has("--from"):  # `recover survivor i-0abc` may name the instance to keep
        found.unexplained += [word for word in others if [("--exclude", word)] in found.options]


def _needs_reason(parser: argparse.ArgumentParser, found: Corrected) -> bool:
    return _is_hold(parser) and found.operands == ["on"]


def _options_for(parser: argparse.ArgumentParser, word: str, found: Corrected, *, may_be_name: bool) -> list[str]:
    free = {
        option: action
        for option, action in options_of(parser).items()
        if action.nargs != 0 and accepts(parser, action, word) and (is_repeatable(action) or not found.has(option))
    }
    if not _needs_reason(parser, found):
        free.pop("--why", None)
    with_that_choice = [option for option, action in free.items() if action.choices and not word.isdigit()]
    if with_that_choice or word.lower() in vocabulary.NO_NAMES:
        return with_that_choice
    subject = [option for option in free if option.removeprefix("--") in parser.prog.split()]  # `config check FILE`
    if shape_of(word) == vocabulary.NAME and not may_be_name:
        return subject
    return vocabulary.options_for(word, free) or subject
