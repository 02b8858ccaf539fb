"""Suggests what a mistyped command, verb, option or name may have meant."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any

from agent.cli.shared.help_layout import FittingFormatter

MOST = 3


def did_you_mean(typed: str, known: Collection[str]) -> str:
    """Return a question that names the most similar known words, with a space in front. Empty if none is similar."""
    import difflib

    word = typed.lower()
    close = (
        difflib.get_close_matches(word, known, n=1, cutoff=0.8)
        or sorted((each for each in known if len(word) > 1 and word in each), key=lambda each: each.index(word))[:MOST]
        or difflib.get_close_matches(word, known, n=MOST, cutoff=0.65)
    )
    return f" Did you mean {' or '.join(map(repr, close))}?" if close else ""


class SuggestingParser(argparse.ArgumentParser):
    """A parser whose errors suggest a correction. Its subparsers are of this class too."""

    other_words: Mapping[str, str] = MappingProxyType({})
    """Words that are no choice, each with what to use instead."""

    divided: Callable[[Sequence[str]], tuple[list[str], list[str]]] | None = None
    """Divides the arguments into this parser's and another program's, which become `passed_on`."""

    def __init__(self, *args: Any, **options: Any) -> None:
        options.setdefault("formatter_class", FittingFormatter)
        super().__init__(*args, **options)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        try:
            super()._check_value(action, value)
        except argparse.ArgumentError:
            if instead := self.other_words.get(str(value).lower()):
                raise argparse.ArgumentError(action, f"there is no command {value!r}: {instead}") from None
            known = [*map(str, action.choices or ()), *{"--help", "--version"} & set(self._option_string_actions)]
            if question := did_you_mean(str(value), known):
                raise argparse.ArgumentError(action, f"invalid choice: {value!r}.{question}") from None
            raise

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Reject a mistyped option here, because the parser above does not know this one's options."""
        own, passed_on = (args, None) if self.divided is None else self.divided(args)
        parsed, unknown = super().parse_known_args(own, namespace)
        if passed_on is not None:
            parsed.passed_on = passed_on
        for option in (each.partition("=")[0] for each in unknown if each.startswith("--")):
            options = [each for each in self._option_string_actions if each.startswith("--")]
            if self._subparsers is None and (question := did_you_mean(option, options)):
                self.error(f"unrecognized arguments: {option}.{question}")
        return parsed, unknown
