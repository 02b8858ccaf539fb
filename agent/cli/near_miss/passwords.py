"""Hides the passwords in a mistyped command line, because the answer quotes the line, and may end up in a log.

The agent takes no password as an argument, but etcdctl does, and operators type its forms from habit.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

HIDDEN = "***"

_CONFIDENTIAL = r"[\w.-]*(?i:pass|secret|token)[\w-]*"  # a name such as --password, auth.password or ETCDCTL_PASSWORD
_NAMES_A_USER = r"users?|-u.*|--user(name)?(=.*)?"  # etcdctl's command and options that take NAME:PASSWORD


def without_passwords(argv: Sequence[str]) -> list[str]:
    """Return the words with HIDDEN for each password: an option's value, or that of `NAME:PASSWORD`."""
    has_user = any(re.fullmatch(_NAMES_A_USER, word) for word in argv)
    return [_shown(word, argv[:at], has_user=has_user) for at, word in enumerate(argv)]


def _shown(word: str, before: Sequence[str], *, has_user: bool) -> str:
    """Return the word as it may be printed. `before` are the words before it, and `has_user` is for the whole line."""
    # The whole word is a password, which only the words before it show:
    #   --password WORD
    #   --set auth.password WORD
    #   user add NAME WORD
    is_value = bool(before) and re.fullmatch(f"-{_CONFIDENTIAL}", before[-1]) is not None
    is_setting = list(before[-2:-1]) == ["--set"] and re.fullmatch(_CONFIDENTIAL, before[-1]) is not None
    follows_user = list(before[-3:-1]) in (["user", "add"], ["user", "passwd"]) and not word.startswith("-")
    if is_value or is_setting or follows_user:
        return HIDDEN

    # A part of the word is a password.
    word = re.sub(rf"(?s)^((?:--set=)?{_CONFIDENTIAL}=).*", rf"\1{HIDDEN}", word)  # --password=***
    word = re.sub(r"(://[^/:]*:).*@", rf"\1{HIDDEN}@", word)  # https://root:***@host
    return re.sub(r"(?s):.+", f":{HIDDEN}", word) if has_user else word  # root:***
