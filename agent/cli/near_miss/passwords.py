"""Hides the passwords of a command line, because its answer may end up in a log."""

from __future__ import annotations

import re
from collections.abc import Sequence

HIDDEN = "***"

_CONFIDENTIAL = r"[\w.-]*(?i:pass|secret|token)[\w-]*"
_NAMES_A_USER = r"users?|-u.*|--user(name)?(=.*)?"


def without_passwords(argv: Sequence[str]) -> list[str]:
    """Return the words with HIDDEN for each password: an option's value, or that of `NAME:PASSWORD`."""
    has_user = any(re.fullmatch(_NAMES_A_USER, word) for word in argv)
    return [_shown(word, argv[:at], has_user=has_user) for at, word in enumerate(argv)]


def _shown(word: str, before: Sequence[str], *, has_user: bool) -> str:
    is_value = bool(before) and re.fullmatch(f"-{_CONFIDENTIAL}", before[-1]) is not None
    is_setting = list(before[-2:-1]) == ["--set"] and re.fullmatch(_CONFIDENTIAL, before[-1]) is not None
    follows_user = list(before[-3:-1]) in (["user", "add"], ["user", "passwd"]) and not word.startswith("-")
    if is_value or is_setting or follows_user:
        return HIDDEN
    word = re.sub(rf"(?s)^((?:--set=)?{_CONFIDENTIAL}=).*", rf"\1{HIDDEN}", word)
    word = re.sub(r"(://[^/:]*:).*@", rf"\1{HIDDEN}@", word)
    return re.sub(r"(?s):.+", f":{HIDDEN}", word) if has_user else word
