"""The one look of durations, sizes and times, and that settings and options read the first two back."""

import ast
import re
from datetime import UTC, datetime, timedelta
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.model.units import all_of, duration, one_of, size, timestamp, timestamp_in
from agent.settings.kinds import Duration, Size, duration_text, size_text
from tests.kit.checkout import ROOT

ANY_DURATION, ANY_SIZE = Duration(timedelta(0), timedelta.max), Size(0, 1 << 70)
LENGTHS = st.sampled_from([200, 20_000, 400_000, 10**9]).flatmap(
    lambda most: st.timedeltas(timedelta(0), timedelta(seconds=most))
)
COUNTS = st.integers(0, 62).flatmap(lambda bits: st.integers((1 << bits) - 1, 2 << bits))


@pytest.mark.parametrize(
    ("seconds", "said"), [(-1, "0 s"), (119.9, "119 s"), (120, "2 min"), (7200, "2 h"), (2e5, "2 days")]
)
def test_durations(seconds, said):
    assert duration(timedelta(seconds=seconds)) == said


@pytest.mark.parametrize(
    ("count", "said"),
    [
        (1, "1 byte"),
        (1023, "1023 bytes"),
        (2047, "1 KiB"),
        (3 << 19, "1.5 MiB"),
        (20 << 30, "20 GiB"),
        (1 << 40, "1 TiB"),
    ],
)
def test_sizes(count, said):
    assert size(count) == said


def test_a_time_has_its_zone_and_only_today_no_date():
    moment = datetime.fromisoformat("2026-12-19T00:30:00.9+01:00")
    assert timestamp(moment) == timestamp_in(moment.isoformat()) == "2026-12-18 23:30:00 UTC"
    assert timestamp(moment, datetime(2026, 12, 18, tzinfo=UTC)) == "23:30:00 UTC"
    assert timestamp(moment, datetime(2026, 12, 19, tzinfo=UTC)) == "2026-12-18 23:30:00 UTC"
    assert timestamp_in("soon") == "soon"


@given(LENGTHS)
def test_a_printed_duration_is_read_back(length):
    text = duration(length)
    one = ANY_DURATION.read_text(f"1 {text.split()[1]}")
    assert timedelta(0) <= length - ANY_DURATION.read_text(text) < one
    assert abs(ANY_DURATION.read_text(duration_text(length)) - length) <= timedelta(microseconds=500)


@given(COUNTS)
def test_a_printed_size_is_read_back(count):
    number, unit = size(count).split()
    last_digit = ANY_SIZE.read_text(f"1 {unit}") * Fraction(1, 10 if "." in number else 1)
    assert abs(ANY_SIZE.read_text(size(count)) - count) < last_digit
    assert ANY_SIZE.read_text(size_text(count)) == count


OWN_LOOK = re.compile(r"\{[^{}]*:[^{}]*%[XTRHIc][^{}]*\}|strftime\(|(?:\}|\d) [kKMGT]B\b|(?:/|>>)[^{}]*\} [KMGT]iB\b")
EXCEPTIONS = {
    "model/units.py": "the printers",
    "cli/shared/times.py": "a time with its own offset",
    "cli/past/points.py": "an option with microseconds",
    "model/window.py": "a setting's value, in the form that RDS uses",
    "telemetry/log.py": "the log's milliseconds",
}


def own_looks(source):
    """Return the expressions that format a time of day or a size by themselves. Stamps in names do not count."""
    built = (each for each in ast.walk(ast.parse(source)) if isinstance(each, ast.JoinedStr | ast.Attribute))
    texts = (ast.unparse(each).replace("%Y%m%dT%H%M%SZ", "") + "(" for each in built)
    return [each for each in texts if OWN_LOOK.search(each)]


@pytest.mark.parametrize(
    "source",
    ['f"{at:%X}"', 'f"{at:%FT%H:%MZ}"', "at.strftime(A)", 'f"{n / 1e6:.0f} MB"', 'f"{n >> 20} MiB"', 'f"{a}: 64 MB"'],
)
def test_a_look_of_its_own_is_found(source):
    assert own_looks(source)


def test_only_the_printers_format_times_and_sizes():
    files = {str(each.relative_to(ROOT / "agent")): each.read_text() for each in (ROOT / "agent").rglob("*.py")}
    suspects = {name: text for name, text in files.items() if OWN_LOOK.search(text)}
    found = {name: looks for name, text in suspects.items() if (looks := own_looks(text))}
    assert {name: looks for name, looks in found.items() if name not in EXCEPTIONS} == {}
    assert found.keys() == EXCEPTIONS.keys()


@pytest.mark.parametrize(("words", "text"), [("", ""), ("a", "a"), ("ab", "a and b"), ("abc", "a, b and c")])
def test_a_list_has_one_conjunction(words, text):
    assert all_of(iter(words)) == text
    assert one_of(iter(words)) == text.replace("and", "or")


def test_only_the_printers_join_a_list_by_a_conjunction():
    own_join = re.compile(r"""["'] (?:and|or) ["']\.join""")
    assert [str(each) for each in (ROOT / "agent").rglob("*.py") if own_join.search(each.read_text())] == []
