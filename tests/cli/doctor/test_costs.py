"""The doctor's estimate of a cluster's costs, and the figures of docs/reference/costs.md."""

import re
from dataclasses import replace
from datetime import timedelta
from uuid import uuid4

import pytest

from agent.aws.objects import Objects, StoredObject
from agent.aws.session import Aws
from agent.bucket.chunk_store import chunk_key
from agent.cli.doctor import costs, prices
from agent.cli.doctor.old_versions import VersionFacts
from agent.cli.doctor.prices import GB, Uploads, monthly
from agent.model.known import Unknown, UnknownReason
from agent.settings.printing import example
from agent.settings.schema import Snapshots
from tests.kit.aws.moto_server import PATIENT, REAL, REGION, Gateway
from tests.kit.checkout import ROOT
from tests.kit.examples.cluster import a_snapshot, snapshot_name
from tests.kit.finding_levels import UNKNOWN, says

DENIED = Unknown(UnknownReason.DENIED, "was denied")
DEFAULTS = Snapshots()
RULES = [
    {"Status": "Enabled", "Prefix": folder, "NoncurrentVersionExpiration": {"NoncurrentDays": days}}
    for folder, days in (("snapshots/", 14), ("log/", 3))
]
VERSIONS = VersionFacts("acme", "", RULES, "Enabled", lock_days=1)
MINUTES = [*range(1, 120, 5), *range(180, 1500, 60)]
SNAPSHOTS = [a_snapshot(snapshot_name(9000 - each, minutes_ago=each), stored_bytes=GB) for each in MINUTES]
CHUNKS = [StoredObject("", 100_000, each) for each in range(1, 301)]


def said(versions=VERSIONS, snapshots=SNAPSHOTS, chunks=CHUNKS) -> dict[str, str]:
    return {each.check: each.found for each in costs.check(DEFAULTS, snapshots, chunks, versions)}


def test_a_busy_cluster() -> None:
    found = said()
    assert found["costs"].startswith(
        "about 120.04 USD a month in S3, and 405.21 more if the uploads pass a NAT gateway"
    )
    assert found["costs-snapshots"] == "lately 288 a day of 1 GiB: requests 9.11, kept 1.06, old versions 92.74 (14 d)"
    assert found["costs-log"].endswith("requests 15.64, kept 0.94, old versions 0.56 (3 d)")


def test_a_cluster_that_is_idle_pays_for_little_more_than_it_keeps() -> None:
    month = timedelta(days=30).total_seconds()
    older = [[replace(each, age_seconds=each.age_seconds + month) for each in some] for some in (SNAPSHOTS, CHUNKS)]
    assert said(VERSIONS, *older)["costs"].startswith("about 1.3")


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"versioning": "", "lock_days": None}, "old versions 0.00 (0 d)"),
        ({"lock_days": 28}, "old versions 185.47 (28 d)"),
        ({"lock_days": 7}, "old versions 92.74 (14 d)"),
        ({"rules": [], "lock_days": 7}, "201.48 after a month, and as much more with each month: they never expire"),
        ({"rules": DENIED}, "old versions unknown, and not counted"),
        ({"versioning": DENIED}, "old versions unknown, and not counted"),
    ],
)
def test_old_versions_follow_the_bucket(changes: dict[str, object], words: str) -> None:
    found = said(replace(VERSIONS, **changes))
    assert found["costs-snapshots"].endswith(words)
    assert ("without old versions" in found["costs"]) is ("unknown" in words)


def test_a_lock_that_was_not_seen_is_not_taken_for_none() -> None:
    found = said(replace(VERSIONS, lock_days=None))
    assert "old versions 92.74 (14 d), or more if an Object Lock is longer" in found["costs-snapshots"]
    assert "old versions 0.56 (3 d), or more if an Object Lock is longer" in found["costs-log"]


@pytest.mark.parametrize(("snapshots", "chunks"), [(DENIED, ()), (SNAPSHOTS, DENIED), ((), ())])
def test_what_cannot_be_read_gives_no_figure(snapshots, chunks) -> None:
    says(costs.check(DEFAULTS, snapshots, chunks, VERSIONS), UNKNOWN)


@pytest.mark.tier("push")
def test_one_short_listing_of_the_newest_generation_is_the_sample(gateway: Gateway) -> None:
    objects = Objects(Aws(REGION, PATIENT, PATIENT), REAL, uuid4().hex, "prod")
    for generation in (1, 2):
        objects.put(chunk_key(generation, 7), "{}", once=True)
    gateway.clear()
    snapshots = [a_snapshot(snapshot_name(generation=each)) for each in (1, 2)]
    assert costs.read(objects, replace(DEFAULTS, archive_interval=timedelta(0)), snapshots) == ()
    assert [each.key for each in costs.read(objects, DEFAULTS, snapshots)] == [chunk_key(2, 7)]
    _, request = gateway.heard
    assert "max-keys=300" in request


@pytest.mark.tier("push")
def test_the_sample_ends_before_the_delete_markers_of_expired_chunks(gateway: Gateway) -> None:
    objects = Objects(Aws(REGION, PATIENT, PATIENT), REAL, uuid4().hex, "prod")
    for number in range(995, 1001):
        objects.put(chunk_key(1, number), "{}", once=True)
    gateway.clear()
    found = costs.read(objects, DEFAULTS, [a_snapshot(snapshot_name(generation=1))])
    assert [each.key for each in found] == [chunk_key(1, each) for each in (1000, 999, 998, 997)]
    assert re.findall(r"max-keys=(\d+)", " ".join(gateway.heard)) == ["1", "4"]


# ---- the page


def dollars(amount: float) -> str:
    return f"${amount:.0f}" if amount >= 10 else f"${amount:.2f}"


def test_the_page_has_the_figures_of_the_function() -> None:
    page = (ROOT / "docs/reference/costs.md").read_text()
    kept = DEFAULTS.keep_newest + DEFAULTS.keep_hourly + DEFAULTS.keep_daily
    rows = []
    for minutes in (5, 30):
        short, long = (monthly(Uploads(1440 / minutes, GB, kept * GB, days), Uploads())[0] for days in (3, 14))
        figures = (short.kept, short.requests, short.old_versions, long.old_versions, short.nat)
        rows.append(f'| `"{minutes}m"` | {" | ".join(map(dollars, figures))} |')
    for interval, seconds in (("1s", 1), ("10s", 10), ("1m", 60)):
        rows.append(f'| `"{interval}"` | {dollars(monthly(Uploads(), Uploads(86_400 / seconds))[1].requests)} |')
    assert [line for line in page.splitlines() if line.startswith('| `"')] == rows

    log = monthly(Uploads(), Uploads(1, GB, 5 * GB, 3))[1]
    assert f"adds {dollars(log.kept + log.old_versions)} for five days kept and 3 days" in page
    assert f"and {dollars(log.nat)} through a NAT gateway" in page
    assert f"{prices.BASIS}: ${prices.STORED_GB} for a stored GB, ${prices.PUT * 1000:g} for 1,000 uploads" in page
    for words in (f"${prices.NAT_GB} for a GB through", f"| {kept} kept |", f"newest {costs.SAMPLE} chunks"):
        assert words in page


def test_the_settings_quote_the_archives_price() -> None:
    price = dollars(monthly(Uploads(), Uploads(86_400))[1].requests)
    assert f"about {price} a month" in example()
