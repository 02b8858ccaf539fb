"""The class of all argument parsers, `SuggestingParser`, which suggests what a mistyped word may have meant.

`near_miss/` goes further, and corrects a whole command line. For that, this module lets it try a line without exiting,
and read what a parser declares.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from types import MappingProxyType
from typing import Any, NoReturn

MOST_SUGGESTIONS = 3

_raises = ContextVar("raises", default=False)
"""True within `raising_misuse`. It is no attribute of a parser, because the subparser that rejects must see it too."""


def did_you_mean(typed: str, known: Collection[str]) -> str:
    """Return a question that names the most similar known words, with a space in front. Empty if none is similar."""
    import difflib  # late, because a valid command line needs no suggestion

    # Three searches, of which the first with a result counts. A cutoff of 1 would accept only equal words.
    word = typed.lower()
    containing = (candidate for candidate in known if len(word) > 1 and word in candidate)
    close = (
        # 1. One very similar word, as after a typo.
        difflib.get_close_matches(word, known, n=1, cutoff=0.8)
        # 2. The words that contain the typed one. Those that begin with it come first.
        or sorted(containing, key=lambda candidate: candidate.index(word))[:MOST_SUGGESTIONS]
        # 3. Roughly similar words.
        or difflib.get_close_matches(word, known, n=MOST_SUGGESTIONS, cutoff=0.65)
    )
    return f" Did you mean {' or '.join(map(repr, close))}?" if close else ""


# ---- trying a command line -------------------------------------------------------------------------------------------


class Misuse(Exception):
    """A parser has rejected its arguments."""

    def __init__(self, parser: argparse.ArgumentParser, message: str) -> None:
        super().__init__(message)
        self.parser = parser
        self.message = message


@contextmanager
def raising_misuse() -> Iterator[None]:
    """Let every `SuggestingParser` raise Misuse, instead of printing its error and exiting."""
    token = _raises.set(True)
    try:
        yield
    finally:
        _raises.reset(token)


def misuse_of(parser: argparse.ArgumentParser, words: Sequence[str]) -> Misuse | None:
    """Return why the parser rejects these arguments, or None."""
    try:
        with raising_misuse():
            parser.parse_args(words)
    except Misuse as misuse:
        return misuse
    return None


# ---- what a parser declares. argparse has no public way to read that -------------------------------------------------


def verbs_of(parser: argparse.ArgumentParser) -> Mapping[str, argparse.ArgumentParser]:
    """Return the subparsers by name: the commands of the main parser, or the verbs of a command. Empty without any."""
    # Only the action of `add_subparsers` has a dictionary as its choices.
    return next((action.choices for action in parser._actions if isinstance(action.choices, dict)), {})  # noqa: SLF001


def options_of(parser: argparse.ArgumentParser) -> Mapping[str, argparse.Action]:
    """Return the options by each of their names, without `-h` and `--help`."""
    options = parser._option_string_actions  # noqa: SLF001
    return {name: action for name, action in options.items() if action.dest != "help"}


def operands_of(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the positional arguments."""
    return [action for action in parser._actions if not action.option_strings]  # noqa: SLF001


def is_repeatable(action: argparse.Action) -> bool:
    """Return whether the option collects a value each time it is given (`action="append"`)."""
    return isinstance(action, argparse._AppendAction)  # noqa: SLF001


def accepts(parser: argparse.ArgumentParser, action: argparse.Action, word: str) -> bool:
    """Return whether the word is of the argument's type, and among its choices."""
    try:
        parser._check_value(action, parser._get_value(action, word))  # noqa: SLF001
    except argparse.ArgumentError:
        return False
    return True


# ---- the parser ------------------------------------------------------------------------------------------------------
class SuggestingParser(argparse.ArgumentParser):
    """A parser whose errors suggest a correction. Its subparsers are of this class too."""

    other_words: Mapping[str, str] = MappingProxyType({})
    """Words that are no command here, each with a text that says what to use instead. `main.py` sets them."""

    divided: Callable[[Sequence[str]], tuple[list[str], list[str]]] | None = None
    """A function that divides the arguments into this parser's own and those for another program.

    The command `etcdctl` sets it, and gets the other program's arguments, unparsed, as `args.passed_on`.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        # This keeps the paragraphs and lists of a description, and wraps nothing. So write each for 80 columns.
        options.setdefault("formatter_class", argparse.RawDescriptionHelpFormatter)
        super().__init__(*args, **options)

    def error(self, message: str) -> NoReturn:
        if _raises.get():
            raise Misuse(self, message)
        super().error(message)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Check the value against the argument's choices, and add a suggestion to the error.

        This overrides the private method with which argparse checks every choice, including a command's name.
        """
        try:
            super()._check_value(action, value)
        except argparse.ArgumentError:
            if instead := self.other_words.get(str(value).lower()):
                raise argparse.ArgumentError(action, f"there is no command {value!r}: {instead}") from None
            # The operator may have left out the dashes, as in `etcd-asg-agent version`.
            general_options = {"--help", "--version"} & set(self._option_string_actions)
            known = [*map(str, action.choices or ()), *general_options]
            if question := did_you_mean(str(value), known):
                raise argparse.ArgumentError(action, f"invalid choice: {value!r}.{question}") from None
            raise

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Parse as argparse does, but first take out the arguments that `divided` passes on to another program."""
        own, passed_on = (args, None) if self.divided is None else self.divided(args)
        parsed, unknown = super().parse_known_args(own, namespace)
        if passed_on is not None:
            parsed.passed_on = passed_on
        return parsed, unknown
