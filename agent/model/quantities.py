"""Reads durations and sizes as people write them, and as the product prints them.

A text is read only if it has one meaning. For any other text, `NotAQuantity` names the cause.
"""

import re
from datetime import timedelta
from fractions import Fraction

_LONGEST_TEXT = 100
_NUMBER = r"[0-9]+(?:\.[0-9]+)?|\.[0-9]+"


class NotAQuantity(ValueError):
    """A text that is no duration or no size. `str()` is the cause, or empty if the text does not resemble one."""


_SECOND = 1_000_000
_MICROSECONDS = {
    name: length
    for names, length in (
        ("us µs μs usec microsecond microseconds", 1),
        ("ms msec millisecond milliseconds", 1_000),
        ("s sec secs second seconds", _SECOND),
        ("m min mins minute minutes", 60 * _SECOND),
        ("h hr hrs hour hours", 3_600 * _SECOND),
        ("d day days", 86_400 * _SECOND),
        ("w wk wks week weeks", 604_800 * _SECOND),
    )
    for name in names.split()
}
_DURATION_PART = re.compile(rf"({_NUMBER}) ?([^\W\d_]*)(?:(?:,? and |, | )(?=[0-9.]))?")


def read_duration(text: str, bare_unit: str = "") -> timedelta:
    """Return the duration of a text such as "1h30m", "1.5h", "2 h 5 min", "-0.3 s" or "0". Raise NotAQuantity.

    A number without a unit counts in `bare_unit`. If there is none, only zero has one meaning.
    """
    text = _tidied(text)
    unsigned = text[1:] if text.startswith(("+", "-")) else text
    parts = list(_DURATION_PART.finditer(unsigned))
    if not parts or "".join(part[0] for part in parts) != unsigned:
        raise NotAQuantity(_comma(text))
    if len(parts) == 1 and not Fraction(parts[0][1]):
        bare_unit = "s"

    length = sum(Fraction(part[1]) * _length(part[1], part[2] or bare_unit * (len(parts) == 1)) for part in parts)
    try:
        return timedelta(microseconds=round(-length if text.startswith("-") else length))
    except OverflowError:
        raise NotAQuantity("that is too long") from None


def _length(number: str, unit: str) -> int:
    """Return the microseconds in a unit of time."""
    if not unit:
        raise NotAQuantity(f'{number} has no unit: write "{number}s", "{number}m" or "{number}h"')
    if unit == "M":
        raise NotAQuantity(f'"M" can mean minutes or months: write "{number}min", or a number of days')
    if re.fullmatch(r"mo|mon|months?|y|yrs?|years?", unit.lower()):
        raise NotAQuantity("months and years differ in length: write a number of days")
    if unit.lower() not in _MICROSECONDS:
        raise NotAQuantity(f'"{unit}" is not a unit of time: use ms, s, m, h, d or w')
    return _MICROSECONDS[unit.lower()]


_BYTES: dict[str, int] = {
    prefix + suffix: base**power
    for power, prefix in enumerate("kmgtp", 1)
    for suffix, base in (("b", 1000), ("i", 1024), ("ib", 1024))
}


def read_size(text: str) -> int:
    """Return the bytes of a text such as "8GB" (8·10⁹), "8Gi", "1.5 GiB" or "1,023 bytes". Raise NotAQuantity."""
    text = _tidied(text)
    if whole := re.fullmatch(r"([0-9]+|[0-9]{1,3}(?:[,_][0-9]{3})+) ?(?:[bB]|[bB]ytes?)?", text):
        return int(re.sub("[,_]", "", whole[1]))

    parts = re.fullmatch(rf"({_NUMBER}) ?([A-Za-z]+)", text)
    if not parts:
        raise NotAQuantity(_comma(text))

    number, unit = parts.groups()
    if unit.lower() + "b" in _BYTES and len(unit) == 1:
        spelled = number + unit.upper()
        raise NotAQuantity(f'"{unit}" can mean a power of 1000 or of 1024: write "{spelled}B" or "{spelled}iB"')
    if unit.lower() not in _BYTES:
        raise NotAQuantity("use a whole number of bytes, or kB, MB, GB, TB, KiB, MiB, GiB or TiB")

    return round(Fraction(number) * _BYTES[unit.lower()])


def _tidied(text: str) -> str:
    if len(text) > _LONGEST_TEXT:
        raise NotAQuantity("")
    return " ".join(text.split())


def _comma(text: str) -> str:
    """Return the cause if a number in the text has a comma, else ""."""
    ambiguous = re.search("[0-9],[0-9]", text)
    return "a comma can mark decimals or thousands: use a point for decimals" if ambiguous else ""
