"""Reads durations and sizes as people write them, and as the product prints them.

A text is read only if it has one meaning. For any other text, `NotAQuantity` names the cause.
"""

import re
from collections.abc import Iterable
from datetime import timedelta
from fractions import Fraction

from agent.model.units import one_of

_LONGEST_TEXT = 100  # in characters
_NUMBER = r"[0-9]+(?:\.[0-9]+)?|\.[0-9]+"


class NotAQuantity(ValueError):
    """A text that is no duration or no size. `str()` is the cause, or empty if the text does not resemble one."""


class LacksAUnit(NotAQuantity):
    """A number in a duration that has no unit."""

    def __init__(self, number: str) -> None:
        self.number = number
        super().__init__(self.advising(number + unit for unit in "smhd"))

    def advising(self, texts: Iterable[str]) -> str:
        """Return the cause, with the advice to write one of these texts, if there are any."""
        choices = one_of(f'"{text}"' for text in texts)
        return f"{self.number} has no unit{choices and ': write '}{choices}"


# Durations

_SECOND = 1_000_000  # in microseconds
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
"""One part of a duration, such as "2 h and " in "2 h and 5 min": a number, the letters of its unit, and a separator if
another number follows. Group 1 is the number, and group 2 the unit, which may be empty."""


def read_duration(text: str, bare_unit: str = "") -> timedelta:
    """Return the duration of a text such as "1h30m", "1.5h", "2 h 5 min", "-0.3 s" or "0". Raise NotAQuantity.

    A number without a unit counts in `bare_unit`. Without `bare_unit`, only zero may lack a unit.
    """
    text = _tidied(text)
    unsigned = text[1:] if text.startswith(("+", "-")) else text
    parts = list(_DURATION_PART.finditer(unsigned))
    if not parts or "".join(part[0] for part in parts) != unsigned:
        raise NotAQuantity(_cause_if_comma(text))

    # Only a single number may lack its unit: the 30 of "1h30" could be minutes or seconds.
    if len(parts) > 1:
        bare_unit = ""
    elif Fraction(parts[0][1]) == 0:
        bare_unit = "s"  # zero is the same in every unit

    numbers_and_units = (part.groups() for part in parts)
    length = sum(Fraction(number) * _unit_length(number, unit or bare_unit) for number, unit in numbers_and_units)
    try:
        return timedelta(microseconds=round(-length if text.startswith("-") else length))
    except OverflowError:
        raise NotAQuantity("that is too long") from None


def _unit_length(number: str, unit: str) -> int:
    """Return the microseconds in a unit of time. `number` is only for the error message."""
    if not unit:
        raise LacksAUnit(number)
    if unit == "M":
        raise NotAQuantity(f'"M" can mean minutes or months: write "{number}min", or a number of days')
    if re.fullmatch(r"mo|mon|months?|y|yrs?|years?", unit.lower()):
        raise NotAQuantity("months and years differ in length: write a number of days")
    if unit.lower() not in _MICROSECONDS:
        raise NotAQuantity(f'"{unit}" is not a unit of time: use ms, s, m, h, d or w')
    return _MICROSECONDS[unit.lower()]


# Sizes

_BYTES: dict[str, int] = {
    prefix + suffix: base**power
    for power, prefix in enumerate("kmgtp", 1)
    for suffix, base in (("b", 1000), ("i", 1024), ("ib", 1024))
}
"""The bytes in each unit, in lower case: "kb" is 1000, "ki" and "kib" are 1024, and so on up to "pib"."""


def read_size(text: str) -> int:
    """Return the bytes of a text such as "8GB" (8·10⁹), "8Gi", "1.5 GiB" or "1,023 bytes". Raise NotAQuantity."""
    text = _tidied(text)

    # A whole number of bytes, perhaps with separators of thousands.
    if whole := re.fullmatch(r"([0-9]+|[0-9]{1,3}(?:[,_][0-9]{3})+) ?(?:[bB]|[bB]ytes?)?", text):
        return int(re.sub("[,_]", "", whole[1]))

    # Otherwise a number with a unit, such as "1.5 GiB".
    parts = re.fullmatch(rf"({_NUMBER}) ?([A-Za-z]+)", text)
    if not parts:
        raise NotAQuantity(_cause_if_comma(text))

    number, unit = parts.groups()
    is_bare_prefix = len(unit) == 1 and unit.lower() + "b" in _BYTES  # as in "8G"
    if is_bare_prefix:
        spelled = number + unit.upper()
        raise NotAQuantity(f'"{unit}" can mean a power of 1000 or of 1024: write "{spelled}B" or "{spelled}iB"')
    if unit.lower() not in _BYTES:
        raise NotAQuantity("use a whole number of bytes, or kB, MB, GB, TB, KiB, MiB, GiB or TiB")

    return round(Fraction(number) * _BYTES[unit.lower()])


def _tidied(text: str) -> str:
    """Return the text with single spaces, and none around it. Raise NotAQuantity if it is too long to be one."""
    if len(text) > _LONGEST_TEXT:
        raise NotAQuantity("")
    return " ".join(text.split())


def _cause_if_comma(text: str) -> str:
    """Return the cause if a number in the text has a comma, else ""."""
    ambiguous = re.search("[0-9],[0-9]", text)
    return "a comma can mark decimals or thousands: use a point for decimals" if ambiguous else ""
