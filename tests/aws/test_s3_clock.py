"""S3's time, from responses that the agent gets anyway."""

from datetime import UTC, datetime

import pytest

from agent.aws.s3_clock import S3Clock

DATE = {"date": "Sun, 01 Mar 2026 12:00:00 GMT"}


@pytest.mark.parametrize(
    ("headers", "times", "expected"),
    [
        (DATE, (0, 1, 60.5), datetime(2026, 3, 1, 12, 1, tzinfo=UTC)),
        (DATE, (0, 9, 10), None),
        (DATE, (0, 1, 3600), None),
        ({"date": "soon"}, (0, 1, 2), None),
        ({}, (0, 1, 2), None),
    ],
    ids=["recent", "slow", "old", "invalid", "missing"],
)
def test_only_a_quick_and_recent_response_tells_the_time(headers, times, expected):
    clock, context = S3Clock(iter(times).__next__), {}
    clock.sending(context=context)
    clock.answered(context=context, parsed={"ResponseMetadata": {"HTTPHeaders": headers}})
    assert clock.now() == expected
