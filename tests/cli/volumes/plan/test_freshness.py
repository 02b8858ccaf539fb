"""A data volume is new only if every fact about its history says so."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.cli.volumes.plan.freshness import EARLIEST, LATEST, Launch, Volume, why_not_new
from agent.model.ids import InstanceId

AT = datetime(2026, 12, 21, 5, 0, tzinfo=UTC)
SECOND, DAY = timedelta(seconds=1), timedelta(days=1)
LAUNCH = Launch(InstanceId("i-0a"), AT, other_boots=())
NEW = Volume("vol-0d", created_at=AT + SECOND, attached_at=AT + SECOND)
ROOT = replace(NEW, id="vol-0r", copy_of="snap-0a")
REPLACED = replace(ROOT, created_at=AT + DAY, attached_at=AT + DAY)


@pytest.mark.parametrize(
    ("volume", "launch"),
    [
        (NEW, LAUNCH),
        (replace(NEW, created_at=AT + EARLIEST, attached_at=AT + LATEST), LAUNCH),
        (NEW, replace(LAUNCH, other_boots=(AT - DAY,))),  # a boot of the instance that the image was made from
    ],
)
def test_a_volume_that_was_created_for_this_launch_is_new(volume: Volume, launch: Launch) -> None:
    assert why_not_new(volume, (ROOT,), launch) is None


TOO_EARLY = "created at 2026-12-21 04:59:49 UTC, and i-0a was launched at 2026-12-21 05:00:00 UTC"
REBOOTED = replace(LAUNCH, other_boots=(AT + 9 * SECOND, AT - DAY))
NOT_NEW = {
    "from a snapshot": (replace(NEW, copy_of="snap-0b"), ROOT, LAUNCH, "from snap-0b"),
    "shared": (replace(NEW, shared_with=(InstanceId("i-0b"),)), ROOT, LAUNCH, "attached to i-0b, too"),
    "created earlier": (replace(NEW, created_at=AT + EARLIEST - SECOND), ROOT, LAUNCH, TOO_EARLY),
    "created later": (replace(NEW, created_at=AT + LATEST + SECOND), ROOT, LAUNCH, "created at 2026-12-21 05:01:01"),
    "attached again": (replace(NEW, attached_at=AT + DAY), ROOT, LAUNCH, "vol-0d was attached at 2026-12-22"),
    "root volume replaced": (NEW, REPLACED, LAUNCH, "vol-0r was attached at"),
    "stopped and started": (NEW, ROOT, replace(LAUNCH, at=AT + DAY), "was launched at 2026-12-22"),
    "rebooted": (NEW, ROOT, REBOOTED, "i-0a has booted before, at 2026-12-21 05:00:09"),
}


@pytest.mark.parametrize(("volume", "root", "launch", "reason"), NOT_NEW.values(), ids=NOT_NEW)
def test_one_fact_is_enough_against_it(volume: Volume, root: Volume, launch: Launch, reason: str) -> None:
    assert reason in (why_not_new(volume, (root,), launch) or "")
