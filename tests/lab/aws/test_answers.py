"""The answers that the emulated AWS falsifies."""

import pytest

from lab.aws.answers import emptied, error_body, without

INSTANCES = b"""<?xml version="1.0"?><DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
<reservationSet><item><instancesSet><item><instanceId>i-1</instanceId></item></instancesSet></item>
<item><instancesSet><item><instanceId>i-2</instanceId></item></instancesSet></item></reservationSet>
<nextToken>more</nextToken></DescribeInstancesResponse>"""


def test_a_listing_without_an_instance_keeps_the_others() -> None:
    bent = without(INSTANCES, frozenset({"i-1"}))
    assert b"i-1" not in bent
    assert bent.count(b"instancesSet>") == 2
    assert b"i-2" in bent


def test_an_emptied_listing_has_no_next_page() -> None:
    bent = emptied(INSTANCES)
    assert b"instanceId" not in bent
    assert b"more" not in bent
    assert b"reservationSet" in bent


@pytest.mark.parametrize("service", ["ec2", "s3", "autoscaling"])
def test_an_error_names_its_code(service: str) -> None:
    assert b"<Code>Injected</Code>" in error_body(service, 500, "Injected")
