"""Hides the passwords of a command line in a usage error, because argparse quotes the line, and a log may keep that.

The agent takes no password as an argument, but etcdctl does, and operators type its forms from habit.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

HIDDEN = "***"

_CONFIDENTIAL = r"[\w.-]*(?i:pass|secret|token)[\w-]*"  # a name such as --password, auth.password or ETCDCTL_PASSWORD
_NAMES_A_USER = r"(?s)users?|-u.*|--user(name)?(=.*)?"  # etcdctl's command and options that take NAME:PASSWORD

_typed = ContextVar[Sequence[str]]("typed", default=())
"""The whole command line. The parser that rejects it may have seen only a part, or the words in another order."""


@contextmanager
def hiding_passwords(argv: Sequence[str]) -> Iterator[None]:
    """Let `without_passwords` hide the passwords of this command line, within the block."""
    token = _typed.set(argv)
    try:
        yield
    finally:
        _typed.reset(token)


def without_passwords(message: str) -> str:
    """Return the message with HIDDEN in place of each password that was typed."""
    # A message has a word as it was typed, or as `repr` escapes it. That escapes a single quote only in a word that
    # also has a double quote, which may be outside the password.
    passwords = set(filter(None, _passwords_in(_typed.get())))
    spellings = {
        spelling for password in passwords for spelling in (password, repr(password)[1:-1], repr(f'"{password}')[2:-1])
    }

    # The longest goes first, because it may contain another. A password such as "e" must not be hidden in each word.
    for spelling in sorted(spellings, key=len, reverse=True):
        message = re.sub(rf"(?<!\w){re.escape(spelling)}(?!\w)", HIDDEN, message)
    return message


def _passwords_in(argv: Sequence[str]) -> Iterator[str]:
    """Yield each word, or part of a word, that may be a password."""
    has_user = any(re.fullmatch(_NAMES_A_USER, word) for word in argv)
    for at, word in enumerate(argv):
        if _expects_a_password(argv[:at]):
            yield word
        yield from re.findall(rf"(?s)^(?:--set=)?{_CONFIDENTIAL}=(.*)", word)  # --password=PASSWORD
        yield from re.findall(r"(?s)://[^/:]*:(.*)@", word)  # https://root:PASSWORD@host
        if has_user:
            yield word.partition(":")[2]  # root:PASSWORD


def _expects_a_password(before: Sequence[str]) -> bool:
    """Return whether the word that follows these is a password."""
    match before:
        case [*_, "user", "add" | "passwd", _]:  # user add NAME PASSWORD
            return True
        case [*_, "--set", key]:  # --set auth.password PASSWORD
            return re.fullmatch(_CONFIDENTIAL, key) is not None
        case [*_, option]:  # --password PASSWORD
            return re.fullmatch(f"-{_CONFIDENTIAL}", option) is not None
        case _:
            return False
