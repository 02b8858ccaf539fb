"""Durations and sizes: each form with one meaning is read, and each other form gets its cause."""

from contextlib import suppress
from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.model.quantities import NotAQuantity, read_duration, read_size

SECONDS = {
    "0": 0,
    "0.0": 0,
    "0s": 0,
    "500ms": 0.5,
    "0.5s": 0.5,
    ".5s": 0.5,
    "0.523 ms": 0.000523,
    "250µs": 0.00025,
    "1.5 s": 1.5,
    "+1.5 s": 1.5,
    "-0.3 s": -0.3,
    "30S": 30,
    " 30  sec ": 30,
    "5min": 300,
    "5 m": 300,
    "5MIN": 300,
    "1.5h": 5400,
    "1h30m": 5400,
    "30m1h": 5400,
    "1 hour, 30 minutes": 5400,
    "1 hour and 30 minutes": 5400,
    "2 h 5 min": 7500,
    "2 d": 172_800,
    "2 days": 172_800,
    "1w": 604_800,
    "1m1ms": 60.001,
}


@pytest.mark.parametrize("text", SECONDS)
def test_a_duration_is_read(text):
    assert read_duration(text) == timedelta(seconds=SECONDS[text])


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("300", '300 has no unit: write "300s"'),
        ("1h30", "30 has no unit"),
        ("0 5m", "0 has no unit"),
        ("1.5.5h", "1.5 has no unit"),
        ("5M", "minutes or months"),
        ("1 month", "differ in length"),
        ("1y", "differ in length"),
        ("5 parsecs", '"parsecs" is not a unit of time'),
        ("1,5h", "decimals or thousands"),
        ("9" * 20 + "w", "too long"),
        *((text, "^$") for text in ("", "-", "h", "05:00", "5m ago", "5m,", "1h-5m", "٣s", "1s" * 51)),
    ],
)
def test_a_text_without_one_meaning_as_a_duration_gets_its_cause(text, cause):
    with pytest.raises(NotAQuantity, match=cause):
        read_duration(text)


def test_a_bare_unit_serves_only_a_number_that_stands_alone():
    assert read_duration("30", "s") == timedelta(seconds=30)
    assert read_duration("30m", "s") == timedelta(minutes=30)
    with pytest.raises(NotAQuantity, match="30 has no unit"):
        read_duration("1h30", "s")


BYTES = {
    "0": 0,
    "1 byte": 1,
    "512 B": 512,
    "1,023 bytes": 1023,
    "8_000_000": 8 * 10**6,
    "8589934592": 8 << 30,
    "8GB": 8 * 10**9,
    "8gb": 8 * 10**9,
    "12.3 MB": 12_300_000,
    "1 kB": 1000,
    "1TB": 10**12,
    "8Gi": 8 << 30,
    "8 GiB": 8 << 30,
    "8gib": 8 << 30,
    "2.0 GiB": 2 << 30,
    "1TiB": 1 << 40,
    "0.1KiB": 102,
}


@pytest.mark.parametrize("text", BYTES)
def test_a_size_is_read(text):
    assert read_size(text) == BYTES[text]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("8G", 'write "8GB" or "8GiB"'),
        ("512m", 'write "512MB" or "512MiB"'),
        ("1,500 GB", "decimals or thousands"),
        ("8 gigs", "GiB or TiB"),
        ("1.5 B", "a whole number of bytes"),
        *((text, "^$") for text in ("", "GiB", "1.5", "-1GiB", "1GiB 5MiB", "9" * 5000)),
    ],
)
def test_a_text_without_one_meaning_as_a_size_gets_its_cause(text, cause):
    with pytest.raises(NotAQuantity, match=cause):
        read_size(text)


@given(st.text() | st.text("0129.,_ +-mMsGiBhand"))
def test_no_text_raises_anything_else(text):
    for read in (read_duration, read_size):
        with suppress(NotAQuantity):
            read(text)
