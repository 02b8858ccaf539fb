"""The one reader of times: each form, each refusal, and that it reads back what the product and `date` print."""

import os
import subprocess
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.shared.times import ISO_IN_UTC, LOCAL, NotATime, describe_time, read_time
from agent.model.bucket.snapshot import SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.units import duration, timestamp

BERLIN, CHICAGO, KOLKATA = map(ZoneInfo, ("Europe/Berlin", "America/Chicago", "Asia/Kolkata"))
NOW = datetime(2026, 12, 30, 12, tzinfo=UTC)
SUNDAY = datetime(2026, 12, 27, 9, 45, tzinfo=UTC)


def read(text, local=BERLIN, now=NOW, **options):
    return read_time(text, now, local, **options).moment.astimezone(UTC)


@pytest.mark.parametrize("iso_is_utc", [False, True])
@pytest.mark.parametrize(
    "text",
    [
        "2026-12-27T09:45:00Z",
        "2026-12-27t09:45:00z",
        "2026-12-27 10:45:00+01:00",
        "2026-12-27T04:15:00.000000000-05:30",
        "2026-12-27 09:45:00 UTC",
        " 2026-12-27  09:45 utc\n",
        "2026-12-27 10:45 Europe/Berlin",
        "2026-12-27 04:45 America/New_York",
        "2026-12-27 11:45:00 UTC+02:00 (2026-12-27 09:45:00 UTC)",  # as release 0.2.0 printed it
        "20261227T094500Z",
        "snapshots/000001/00000000000000000812-20261227T094500Z",
        "Sun Dec 27 09:45:00 UTC 2026",  # date
        "Sun Dec 27 10:45:00 CET 2026",
        "Sun Dec 27 18:45:00 JST 2026",
        "Sun Dec 27 06:45:00 -03 2026",
        "Sun Dec 27 09:45:00 AM UTC 2026",  # en_US
        "Sun 27 Dec 2026 04:45:00 AM EST",  # en_US with an older C library
        "Sun Dec 27 12:45:00 PM +03 2026",
        "Sun Dec 27 12:45:00 AM -09 2026",
        "Sun Dec 27 06:45:00 PM JST 2026",
        "Sun 27 Dec 09:45:00 GMT 2026",  # en_GB
        "Sun, 27 Dec 2026 10:45:00 +0100",  # date -R
        "Dec 27 09:45:00 2026 GMT",  # openssl
        "Dec 27 10:45:00",  # journalctl: short
        "Dec 27 10:45:00.000000",  # short-precise
        "2026-12-27T10:45:00+0100",  # short-iso
        "Sun 2026-12-27 10:45:00 CET",  # short-full
        "2026-12-27 09:45:00 +0000 UTC",  # Go, and so etcd
        "2026-12-27 10:45:00.000000001 +0100 CET m=+12.5",
        "2026-12-27 06:45:00 -0300 -03",
        "December 27, 2026, 10:45:00 (UTC+01:00)",  # the AWS console
        "December 27, 2026, 09:45 (UTC)",
        "Sun Dec 27 2026 10:45:00 GMT+0100",
        "2026-12-27 10:45 GMT+0100",
        "2026-12-27 10:45 UTC+0100",
        "2026-12-27 06:45 PM JST",
        "2026/12/27 9:45 UTC",
        "1798364700.000000",  # short-unix
        "@1798364700",
        "3d2h15m",
        "3 days 2 h 15 min ago",
    ],
)
def test_each_form_means_the_same_in_every_option(text, iso_is_utc):
    assert read(text, iso_is_utc=iso_is_utc) == SUNDAY


@pytest.mark.parametrize("iso_is_utc", [False, True])
@pytest.mark.parametrize(
    ("text", "meant"),
    [
        *((each, "2026-12-30 11:50") for each in ("10m", "10 minutes ago", "10 min old", "-10min")),
        ("in 2 h", "2026-12-30 14:00"),
        ("an hour ago", "2026-12-30 11:00"),
        ("a day ago", "2026-12-29 12:00"),
        *((each, "2026-12-29 13:00") for each in ("14:00 yesterday", "yesterday 2pm", "2 PM yesterday")),
        ("14:00 UTC yesterday", "2026-12-29 14:00"),
        ("2026/12/18 14:03:30", "2026-12-18 13:03:30"),
        ("2026-12-18 02:03 PM CET", "2026-12-18 13:03"),
        ("now", "2026-12-30 12:00"),
        ("yesterday 14:00", "2026-12-29 13:00"),
        ("Yesterday at 2:00 pm", "2026-12-29 13:00"),
        ("yesterday 14:00 UTC", "2026-12-29 14:00"),
        ("yesterday 14:00 Pacific/Auckland", "2026-12-30 01:00"),  # it is the 31st there
        ("yesterday", "2026-12-28 23:00"),
        ("today 9:30", "2026-12-30 08:30"),
        ("11:50:00 UTC", "2026-12-30 11:50"),
        ("11:50:00.250Z", "2026-12-30 11:50:00.25"),  # the log on a terminal
        ("1798364700.25", "2026-12-27 09:45:00.25"),
        ("Dec 31 10:00:00", "2026-12-31 09:00"),
        ("Jul  4 10:00:00", "2026-07-04 08:00"),
        ("2026-12-27T10+01:00", "2026-12-27 09:00"),
        ("Sun Oct 25 02:30:00 CEST 2026", "2026-10-25 00:30"),  # the abbreviation decides in the repeated hour
        ("Sun Oct 25 02:30:00 CET 2026", "2026-10-25 01:30"),
    ],
)
def test_relative_and_partial_times(text, meant, iso_is_utc):
    assert read(text, iso_is_utc=iso_is_utc) == datetime.fromisoformat(f"{meant}Z")


def test_a_date_without_a_year_is_the_last_such_date():
    reading = read_time("Dec 27 10:45:00", datetime(2027, 1, 2, tzinfo=UTC), BERLIN)
    assert (reading.moment, "so it is in 2026" in reading.assumed) == (SUNDAY, True)


@pytest.mark.parametrize(
    "text", ["2026-12-27 09:45", "2026-12-27T09:45:00", "20261227T094500", "2026-12-27 9:45", "2026-12-27 09:45 AM"]
)
def test_iso_without_a_zone_keeps_each_options_meaning_and_says_it(text):
    local, utc = read_time(text, NOW, BERLIN), read_time(text, NOW, BERLIN, iso_is_utc=True)
    assert (local.moment, utc.moment) == (SUNDAY - timedelta(hours=1), SUNDAY)
    assert local.echo(NOW).endswith(f"09:45:00 +01:00 (2026-12-27 08:45:00 UTC), 3 days ago: {LOCAL}")
    assert utc.echo(NOW) == f"{text!r} is 2026-12-27 09:45:00 UTC, 3 days ago: {ISO_IN_UTC}"


@pytest.mark.parametrize("text", ["2026-12-27", "20261227", "2026-W52-7", "2026-12-27T00"])
def test_what_only_history_read_keeps_its_meaning(text):
    assert read(text, iso_is_utc=True) == datetime(2026, 12, 27, tzinfo=UTC)


def test_an_abbreviation_with_several_meanings_counts_only_as_this_machines_own():
    assert read("Sun Dec 27 15:15:00 IST 2026", KOLKATA) == read("2026-12-27 03:45 CST", CHICAGO) == SUNDAY
    with pytest.raises(ValueError, match="ambiguous"):
        read("2026-07-01 12:00 CST", CHICAGO)  # its clocks show CDT then


def test_a_zone_that_looks_like_an_abbreviation_keeps_its_summer_time():
    algiers = ZoneInfo("Africa/Algiers")  # CET all year
    assert read("2026-07-01 14:00 CET", algiers).hour == 12
    assert read("Wed Jul  1 14:00:00 CET 2026", algiers).hour == 13


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("Sun Dec 27 15:15:00 IST 2026", r"IST is ambiguous, because it stands for \+0100, \+0200 and \+0530"),
        ("2026-12-27 03:45 CST", "CST is ambiguous"),
        ("2026-07-01 03:45 PST", "PST is ambiguous"),  # in July only Manila's clocks show it
        ("2026-12-27 10:45 CEST", "not in use on that date"),
        ("2026-12-27 10:45 UTC+2", "does not know the time zone"),  # POSIX reads it as two hours behind
        ("Oct 25 02:30:00", "occurs twice"),
        ("2026-10-25 02:30 Europe/Berlin", "occurs twice"),
        ("Mar 29 02:30:00", "does not exist"),
        *((each, "order the day and the month") for each in ("03/04/2026", "3.4.26 14:00", "03-04-2026 14:00 UTC")),
        ("Mon Dec 27 09:45:00 UTC 2026", "2026-12-27 is a Sunday"),
        ("Sun Dec 27 13:45:00 PM UTC 2026", "the hour must be in 1..12"),
        ("2026-02-30 14:03", "day .*range"),
        ("25:00", "hour must be"),
        ("0001-01-01 00:00", "check the year"),
        ("@1798364700000", "not milliseconds"),
        ("3 months ago", "differ in length"),
        ("a month ago", "differ in length"),
        ("2026-12-27 10:45 GMT+1", "does not know the time zone"),
        ("10M ago", "minutes or months"),
        ("2026-12-27 10:45:00 +01:00 (2026-12-27 10:45:00 UTC)", "two times differ"),
    ],
)
def test_what_has_no_single_meaning_is_refused_with_the_cause(text, said):
    with pytest.raises(ValueError, match=said) as refused:
        read(text)
    assert not isinstance(refused.value, NotATime)


@pytest.mark.parametrize(
    "text", ["", "latest", "0", "1798364700", "last friday", "in 2 h ago", "1backup", "20261122T070000Z-g000001-fenced"]
)
def test_anything_else_is_no_time(text):
    with pytest.raises(NotATime):
        read(text)


PIECES = "2026-12-27|9999-12-31|Sun|Dec|27|09:45|:00|.5|T| | | |Z|UTC|+01:00|+99|PM|@|9999999999|d|ago|yesterday|(|)"


@given(st.lists(st.sampled_from(PIECES.split("|")), max_size=8).map("".join) | st.text(), st.booleans())
def test_any_text_is_read_or_refused(text, iso_is_utc):
    try:
        reading = read_time(text, NOW, BERLIN, iso_is_utc=iso_is_utc)
    except ValueError:
        return
    assert timestamp(reading.moment) in reading.echo(NOW)


# ---- what is printed is read back -----------------------------------------------------------------------------------

ZONES = st.sampled_from(
    [UTC, BERLIN, CHICAGO, KOLKATA, *map(ZoneInfo, ("Australia/Lord_Howe", "Pacific/Kiritimati", "America/St_Johns"))]
)
CLOCK_CHANGES = [datetime(2026, 10, 25, 1), datetime(2026, 3, 29, 1), datetime(2026, 11, 1, 7)]  # noqa: DTZ001
MOMENTS = (
    st.datetimes(datetime(2000, 1, 2), datetime(2099, 1, 1))  # noqa: DTZ001
    | st.builds(lambda at, minutes: at + timedelta(minutes=minutes), st.sampled_from(CLOCK_CHANGES), st.floats(-90, 90))
).map(lambda each: each.replace(tzinfo=UTC))
AGES = st.timedeltas(timedelta(0), timedelta(days=3)) | st.timedeltas(timedelta(0), timedelta(days=9000))


@given(MOMENTS, ZONES, ZONES, AGES, st.booleans())
def test_a_printed_time_is_read_back_in_any_zone(moment, printed_in, local, age, iso_is_utc):
    now, zoned = moment + age, moment.astimezone(printed_in)
    name = SnapshotName(GenerationNumber(1), 812, zoned)
    in_seconds = (timestamp(zoned), timestamp(zoned, now), describe_time(zoned), str(name))
    for text in (*in_seconds, f"{moment:%FT%XZ}"):  # the last is that of older agents
        assert read(text, local, now, iso_is_utc=iso_is_utc) == moment.replace(microsecond=0), text
    for text in (zoned.isoformat(), f"{moment:%FT%X.%fZ}"):  # JSON, and a suggested --at
        assert read(text, local, now, iso_is_utc=iso_is_utc) == moment, text


@given(MOMENTS, ZONES, AGES, st.sampled_from(["{}", "{} ago", "{} old"]))
def test_a_printed_age_is_read_back_as_a_time(now, local, age, form):
    unit = {"s": 1, "min": 60, "h": 3600, "days": 86400}[duration(age).split()[1]]
    found = read(form.format(duration(age)), local, now.astimezone(local))
    assert timedelta(0) <= found - (now - age) < timedelta(seconds=unit)


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "Asia/Kolkata", "America/Sao_Paulo", "America/Chicago"])
@pytest.mark.parametrize("option", ["--date=@{}", "-Rd@{}", "-Iseconds -d@{}", "-Ins -d@{}", "--rfc-3339=ns -d@{}"])
def test_the_output_of_date_is_read_back(zone, option):
    for seconds in (1798364700, 1792888200, 1792891800):  # the last two are in Berlin's repeated hour
        command = ["date", *option.format(seconds).split()]
        text = subprocess.check_output(command, env=os.environ | {"TZ": zone, "LC_ALL": "C"}, text=True)
        assert read(text, ZoneInfo(zone)).timestamp() == seconds, text
