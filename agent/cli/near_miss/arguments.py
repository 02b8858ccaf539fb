"""Corrects the options and operands of one command, once `commands.py` has found which command is meant.

An *operand* is a positional argument. The words are read in two passes. The first takes each option with its value.
The words that remain are *strays*. The second pass gives each stray to an operand, or to the option that it looks
like: `history 2h` becomes `history --since 2h`.

A word whose meaning is not clear is *unexplained*. No line is then suggested, because that word may have been a
precaution. Most knowledge comes from what the command's parser declares. In argparse, an `Action` describes one option
or operand, and `nargs == 0` marks an option without a value. `hold` and `recover` have a few rules of their own.

Two terms come from `vocabulary.py`. A value's *shape* is what it looks like, such as an instance ID, a time or a name.
A *label* is another tool's option that only says what its value is, such as `--instance-id`.
"""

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
"""The options whose value is always one word. The word after that value is a stray, as in `--cluster prod latest`."""


@dataclass(slots=True)
class Corrected:
    """The arguments as the command would take them."""

    operands: list[str] = field(default_factory=list)
    options: list[list[tuple[str, ...]]] = field(default_factory=list)
    """For each option, the list of its alternatives. An alternative is the option's words.

    Most options have one: `[("--json",)]`. A stray may have two: `[("--cluster", "tuesday"), ("--why", "tuesday")]`.
    """
    required: list[tuple[str, ...]] = field(default_factory=list)
    """The options that are added to each line that lacks them, such as `("--why", "TEXT")`."""
    left_out: list[str] = field(default_factory=list)
    """The typed options that would confirm a change, such as `--yes`. No line has them."""
    unexplained: list[str] = field(default_factory=list)
    """The typed words whose meaning is not clear."""

    def lines(self) -> list[tuple[str, ...]]:
        """Return the arguments for each combination of alternatives. There are none if a word is unexplained."""
        combinations = () if self.unexplained else product(*self.options)
        return [(*self.operands, *chain(*options, *self._lacking(options))) for options in combinations]

    def _lacking(self, options: Sequence[tuple[str, ...]]) -> list[tuple[str, ...]]:
        """Return the required options that are not among these."""
        given = {option[0] for option in options}
        return [option for option in self.required if option[0] not in given]

    def add(self, *words: str) -> None:
        """Add an option that has no alternative, given as its name and any value."""
        self.options.append([words])

    def has(self, option: str) -> bool:
        """Return whether an option of this name has been added, also as one of several alternatives."""
        return any(alternative[0] == option for alternatives in self.options for alternative in alternatives)


def corrected(parser: argparse.ArgumentParser, words: Sequence[str], translation: Translation) -> Corrected:
    """Return the corrected arguments for this command's parser. `words` are the line without the command.

    `translation` is empty unless the operator has typed another tool's command. Its `operand` is our option for that
    command's first operand, and a suggestion must have one of the options in its `needs`.
    """
    # 1. Take the options.
    result = Corrected()
    rest = list(words)
    strays: list[str] = []
    while rest:
        word = rest.pop(0)
        if word.startswith("-"):
            strays += _take_option(parser, word, rest, result)
        elif f"--{word}" in options_of(parser) and not _is_a_choice(parser, word):  # no dashes: `adopt finish`
            strays += _take_option(parser, f"--{word}", rest, result)
        else:
            strays.append(word)

    # 2. Place the strays. Another tool's operand may be an option here: `move-leader ID` is `switchover --to ID`.
    if translation.operand and strays and not result.has(translation.operand):
        result.add(translation.operand, strays.pop(0))
    _place(parser, strays, _possible_names(words), result)

    # 3. Give each required option a placeholder, such as `--out DIR`, for the lines that lack it.
    required = [option for option, action in options_of(parser).items() if action.required]
    if _needs_reason(parser, result):
        required.append("--why")

    # Another tool's command may need one of several options here: `restore` is `recover` with `--from` or `--at`.
    if translation.needs and not any(map(result.has, translation.needs)):
        # A stray may have been meant as the missing value. In `restore prod`, "prod" may be a cluster or the file to
        # restore. So even the strays that were placed above count as unexplained.
        result.unexplained += strays
        required.append(translation.needs[0])
    result.required = [(option, str(options_of(parser)[option].metavar)) for option in required]
    return result


def _possible_names(words: Sequence[str]) -> set[str]:
    """Return the words that may be a name, such as a cluster's, if they turn out to be strays.

    Almost any word looks like a name, so its position decides. The words before the first option or number count, and
    so do the values of labels such as `--name`. A later word may instead belong to the option before it, as in
    `--watch forever`, or be a number's unit, as in `10 minutes`.
    """
    parts = [part for word in words for part in word.split("=", 1)]
    labelled = (value for label, value in pairwise(parts) if label in vocabulary.NAME_LABELS)
    return {*takewhile(lambda word: not word.startswith("-") and not word.isdigit(), words), *labelled}


def _is_hold(parser: argparse.ArgumentParser) -> bool:
    return parser.prog.endswith(" hold")


def _operands_with_choices(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the operands that take one of a few fixed words, such as `on` or `off`."""
    return [action for action in operands_of(parser) if action.choices]


def _is_a_choice(parser: argparse.ArgumentParser, word: str) -> bool:
    """Return whether the word is one of the fixed words of an operand."""
    return any(accepts(parser, action, word) for action in _operands_with_choices(parser))


# ---- options ---------------------------------------------------------------------------------------------------------


def _take_option(parser: argparse.ArgumentParser, word: str, rest: list[str], result: Corrected) -> list[str]:
    """Add one typed option to `result`. If its value is the first word of `rest`, remove it from there.

    Return the stray that the option turns out to be, as a list of one word, or else an empty list.
    """
    # 1. Find the typed name and its value, which is attached or is the next word. `-ojson` is read as `-o=json`.
    name, equals, attached = word.partition("=")
    if name not in options_of(parser) and name[:2] in vocabulary.FORMAT_OPTIONS and name[2:].lower() == "json":
        name, equals, attached = name[:2], "=", "json"
    following = rest[0] if rest and not rest[0].startswith("-") else None
    value = attached if equals else following

    # 2. Find what kind of option it is. The next word is used up only by a kind that has a value.
    option = _option_meant(parser, name, value)  # None: this command has no such option
    takes_value = option is not None and options_of(parser)[option].nargs != 0
    output_format = (value or "").lower()
    is_format = name in vocabulary.FORMAT_OPTIONS and output_format in ("json", *vocabulary.TEXT_FORMATS)
    is_label = option is None and name in LABELS and value is not None
    if (takes_value or is_format or is_label) and not equals and following is not None:
        rest.pop(0)

    # 3. Translate it. The first case that fits decides, which matters for `-w` and `-f`: they have several meanings.
    if is_format:  # `-o json` becomes `--json`. `-w table` is dropped, because text is the default
        if output_format == "json":
            result.add("--json")
    elif is_label:  # of `--instance-id i-0abc`, only the value remains
        return [str(value)]
    elif option in CONSENTS or (option is None and name in OTHER_CONSENTS):  # `--yes`, `--force`
        result.left_out.append(word)
    elif option is not None and takes_value and value is not None:  # `--from latest`
        _take_values(parser, option, value, rest, result)
    elif option is not None and not takes_value and (not equals or attached in TRUE):  # `--dry-run`, `--dry-run=true`
        result.add(option)
    elif any(name.lstrip("-") in (action.choices or ()) for action in operands_of(parser)):  # `hold --on`
        return [name.lstrip("-")]
    else:
        result.unexplained.append(name)

    return []


def _take_values(parser: argparse.ArgumentParser, option: str, value: str, rest: list[str], result: Corrected) -> None:
    """Add the option with its value to `result`, and remove from `rest` the further words that may belong to it.

    Those words become part of a reason, or more values of a repeatable option, or else are unexplained.
    """

    def may_belong_to_value(word: str) -> bool:
        is_operand = any(accepts(parser, operand, word) for operand in operands_of(parser))
        return not (option in ONE_WORD or word.startswith("-") or is_operand)

    further = list(takewhile(may_belong_to_value, rest))
    del rest[: len(further)]

    # Further words are more values only if they have the first value's shape. A name's shape proves nothing, because
    # almost any word has it.
    is_list = is_repeatable(options_of(parser)[option]) and shape_of(value) != vocabulary.NAME
    values = [value]
    if option == "--why" and _is_hold(parser):  # a reason without quotes: `--why kernel patch`
        values = [" ".join((value, *further))]
    elif is_list and all(shape_of(word) == shape_of(value) for word in further):  # `--exclude i-0aa i-0bb`
        values += further
    else:  # `--at 10 minutes ago` must not become `--at 10`, which is a revision
        result.unexplained += further

    for text in values:
        if text.startswith("-"):
            result.add(f"{option}={text}")  # as a word of its own, argparse would take it for an option
        else:
            result.add(option, _choice(parser, option, text))


def _option_meant(parser: argparse.ArgumentParser, name: str, value: str | None) -> str | None:
    """Return the command's option that the typed name means, or None. `value` is the word that may be its value."""
    known = options_of(parser)
    if name in known:
        return name

    # 1. The same name in another spelling, such as `-cluster` or `--Dry_Run`, or the beginning of only one option.
    is_one_letter = len(name) <= len("-x")
    spelled = name if is_one_letter else f"--{name.lstrip('-').lower().replace('_', '-')}"
    if spelled in known:
        return spelled
    completions = [option for option in known if option.startswith(spelled)]
    if len(completions) == 1 and spelled.startswith("--"):
        return completions[0]

    # 2. Another tool's name for it, such as `--reason` for `--why`. An option that needs a value fits only with one.
    for option in SAME_OPTIONS.get(spelled, ()):
        if option in known and (value or known[option].nargs == 0):
            return option

    # 3. A typo. In a name of two letters, such as `--at`, one wrong letter is half of it, which is too much to guess.
    may_be_typo = len(spelled) > len("--at") and spelled not in LABELS
    return slip_of(spelled, known) if may_be_typo else None


def _choice(parser: argparse.ArgumentParser, option: str, value: str) -> str:
    """Return the option's choice that the value means. Without one, or without choices, return the value itself."""
    return word_meant(value, list(map(str, options_of(parser)[option].choices or ()))) or value


# ---- words without an option -----------------------------------------------------------------------------------------


def _place(parser: argparse.ArgumentParser, strays: list[str], names: Collection[str], result: Corrected) -> None:
    """Add each stray to `result`: as an operand, as the value of the option that it looks like, or as unexplained.

    `names` are the words that stand where a name may stand. Only those can become a value such as a cluster's name.
    """
    # 1. Offer each stray to the next operand that is still free.
    free_operands = operands_of(parser)
    others = list[str]()
    for word in strays:
        if not free_operands:
            others.append(word)
            continue

        operand = free_operands[0]
        choices = list(operand.choices or ())
        # "no" is one swap away from "on", but `hold no` may as well mean off.
        meant = word if word == "no" else (word_meant(word, choices) or word)
        if accepts(parser, operand, meant):
            result.operands.append(meant)
            if operand.nargs not in ("*", "+"):
                free_operands = free_operands[1:]
        elif did_you_mean(word, choices):  # an unclear typo of a choice, such as `hold of`, is no option's value
            result.unexplained.append(word)
        else:
            others.append(word)

    # An operand without fixed choices accepts almost any word, so it has simply taken the first stray. If strays are
    # left over, that may be the wrong one: in `snapshot save prod out.db`, "prod" is not the file. So suggest nothing.
    if result.operands and not _operands_with_choices(parser):
        result.unexplained += others
        return

    # 2. Give the other strays to options. Plain words after `hold on` are one reason: `hold on moving the volumes`.
    has_reading_verb = any(word in vocabulary.READING for word in others)  # such as "show": a request, and no reason
    is_sentence = len(others) > 1 and all(map(str.isalnum, others)) and not has_reading_verb
    values = [" ".join(others)] if is_sentence and _needs_reason(parser, result) else others
    for value in values:
        if options := _options_for(parser, value, result, may_be_name=value in names):
            result.options.append([(option, value) for option in options])
        else:
            result.unexplained.append(value)

    # 3. In `recover survivor i-0abc`, step 2 has made "survivor" the value of `--from`, and the instance that of
    # `--exclude`. But the instance may be the survivor to keep, so take that guess back.
    if result.has("--exclude") and result.has("--from"):
        result.unexplained += [word for word in others if [("--exclude", word)] in result.options]


def _needs_reason(parser: argparse.ArgumentParser, result: Corrected) -> bool:
    """Return whether the line is `hold on`. It needs `--why`, although its parser does not declare that as required."""
    return _is_hold(parser) and result.operands == ["on"]


def _options_for(parser: argparse.ArgumentParser, word: str, result: Corrected, *, may_be_name: bool) -> list[str]:
    """Return the options of which this stray may be the value. Several are alternatives, and none means unexplained."""
    # The candidates take a value, accept this one, and are not used up.
    free = {
        option: action
        for option, action in options_of(parser).items()
        if action.nargs != 0 and accepts(parser, action, word) and (is_repeatable(action) or not result.has(option))
    }
    if not _needs_reason(parser, result):  # only `hold on` takes a stray as its reason
        free.pop("--why", None)

    # 1. An option that lists the word among its choices: `iam-policy operator`. A number could mean anything, and is
    # left to step 2. A word of `NO_NAMES`, such as "now", says how or what to do. It is a value only as such a choice.
    with_that_choice = [option for option, action in free.items() if action.choices and not word.isdigit()]
    if with_that_choice or word.lower() in vocabulary.NO_NAMES:
        return with_that_choice

    # 2. The options that suit the word's shape, or else the one that is named like the command: `config check FILE`.
    # Almost any word has the shape of a name, so that shape counts only where a name may stand.
    named_like_command = [option for option in free if option.removeprefix("--") in parser.prog.split()]
    if shape_of(word) == vocabulary.NAME and not may_be_name:
        return named_like_command
    return vocabulary.options_for(word, free) or named_like_command
