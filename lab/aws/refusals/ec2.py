"""Requests that EC2 refuses but moto accepts. Each rule examines a request and returns a reply or None.

What moto already refuses needs no switch: MaxResults together with instance IDs, and an unknown instance ID.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from lab.aws.answers import error_body
from lab.aws.calls import Call

Reply = tuple[int, bytes]
"""An HTTP status and an XML body."""
ZoneOf = Callable[[str], str]
"""Maps an instance ID to its availability zone, or to an empty string if EC2 does not know the ID."""
OLD_VERSION = "2016-09-15"
TAG_FILTERS = 10
DESCRIPTION = re.compile(r"[a-zA-Z0-9 ._\-:/()#,@\[\]+=&;{}!$*]{0,255}")
"""A valid description of a security group or rule, per EC2's API reference (`IpRange`, `CreateSecurityGroup`)."""


@dataclass(frozen=True)
class Request:
    """One EC2 call."""

    sent: Mapping[str, str]
    """The parameters by their query protocol names, such as `Filter.1.Name`."""
    value: str
    """The value of the switch."""
    zone_of: ZoneOf

    @property
    def tag_filters(self) -> int:
        names = (value for name, value in self.sent.items() if name.startswith("Filter.") and name.endswith(".Name"))
        return sum(name.startswith("tag:") for name in names)

    @property
    def instance_ids(self) -> tuple[str, ...]:
        """The instances requested by ID rather than by filter."""
        return tuple(value for name, value in self.sent.items() if name.startswith("InstanceId."))


def answer(call: Call, sent: Mapping[str, str], on: Mapping[str, str], zone_of: ZoneOf) -> Reply | None:
    """Return the first reply from an enabled rule, or None if moto should answer."""
    rules = RULES.get(call.operation, {}) if call.service == "ec2" else {}
    replies = (rules[name](Request(sent, value, zone_of)) for name, value in on.items() if name in rules)
    return next((reply for reply in replies if reply is not None), None)


def _max_results_with_tags(request: Request) -> Reply | None:
    """Refuse MaxResults with a tag filter, with the message that users of that API version got."""
    old = request.sent.get("Version") == OLD_VERSION
    if not (old and request.tag_filters and "MaxResults" in request.sent):
        return None
    text = (
        "The parameter 'maxResults' cannot be used with tag filters in the parameter 'filterSet'. Remove either the tag"
        " filters from 'filterSet' or the 'maxResults' parameter and try again."
    )
    return 400, error_body("ec2", 400, "InvalidParameterCombination", text)


def _ten_tag_filters(request: Request) -> Reply | None:
    """Return an empty listing, not an error, if there are more than ten tag filters."""
    if request.tag_filters <= TAG_FILTERS:
        return None
    namespace = f"http://ec2.amazonaws.com/doc/{request.sent['Version']}/"
    text = f'<DescribeInstancesResponse xmlns="{namespace}"><requestId>lab</requestId><reservationSet/>'
    return 200, f"{text}</DescribeInstancesResponse>".encode()


def _impaired_zone(request: Request) -> Reply | None:
    """Fail the call, as AWS documents. It names no error code, so use the general `Unavailable`."""
    asked = request.instance_ids
    if asked and not any(request.zone_of(each).endswith(request.value) for each in asked):
        return None
    text = "The service is unavailable. Please try again shortly."
    return 503, error_body("ec2", 503, "Unavailable", text)


def _rule_descriptions(request: Request) -> Reply | None:
    if all(DESCRIPTION.fullmatch(value) for name, value in request.sent.items() if name.endswith("Description")):
        return None
    return 400, error_body("ec2", 400, "InvalidParameterValue", "Invalid rule description.")


RULES: Mapping[str, Mapping[str, Callable[[Request], Reply | None]]] = {
    "DescribeInstances": {
        "max-results-with-tags": _max_results_with_tags,
        "ten-tag-filters": _ten_tag_filters,
        "impaired-zone": _impaired_zone,
    },
    "CreateSecurityGroup": {"rule-descriptions": _rule_descriptions},
    "AuthorizeSecurityGroupIngress": {"rule-descriptions": _rule_descriptions},
    "AuthorizeSecurityGroupEgress": {"rule-descriptions": _rule_descriptions},
}
"""The rules by operation, then by switch."""
