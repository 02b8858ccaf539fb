"""Calls DescribeInstances by filter or, while a zone is impaired, by instance ID.

- A listing is used with all of its pages or not at all.
- While a zone is impaired, EC2 rejects calls without instance IDs and calls with an ID in that zone. Others work.
- A call with IDs takes no `MaxResults`, and one unknown ID fails the whole call.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from agent.aws.errors import ApiCall, NoSuchInstances
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws.fleet import GROUP_TAG, Instance, InstanceState
from agent.model.faults import Unavailable
from agent.model.hold import HOLD_TAG, from_tag
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason

IDS_PER_CALL = 200
"""EC2's limit on the values in one filter."""
MAX_ATTEMPTS = 3
"""Attempts per query by ID. EC2's error names the unknown IDs, and the next attempt leaves them out."""
MAX_CALLS_BY_ID = 12
"""The most queries by ID per read of the fleet: one per zone, and one per instance whose zone is unknown."""
MAX_FAILED_CALLS = 2
"""Failures after which the remaining zones are skipped: EC2 itself is down, and each call may run into its timeout."""

Filters = Sequence[Mapping[str, object]]
Belongs = Callable[[Mapping[str, Any]], bool]
"""A test of whether an instance, as EC2 describes it, belongs to the fleet."""
DESCRIBE = ApiCall("ec2", "DescribeInstances")


class Instances:
    """Queries for EC2's descriptions of instances."""

    def __init__(self, aws: Aws) -> None:
        self._aws = aws

    def listed(self, filters: Filters, belongs: Belongs = lambda _: True) -> dict[InstanceId, Instance]:
        """Return the instances that match the filters and satisfy `belongs`."""
        found = self._filtered(filters, belongs)
        return {name: each for name, each in found.items() if not each.outsider}

    def known(self, ids: Iterable[InstanceId], belongs: Belongs) -> dict[InstanceId, Instance]:
        """Return those of the instances that EC2 knows. Uses a filter, so an unknown ID does not fail the call."""
        wanted = sorted(ids)
        found = dict[InstanceId, Instance]()
        for start in range(0, len(wanted), IDS_PER_CALL):
            chunk = wanted[start : start + IDS_PER_CALL]
            found.update(self._filtered([{"Name": "instance-id", "Values": chunk}], belongs))
        return found

    def _filtered(self, filters: Filters, belongs: Belongs) -> dict[InstanceId, Instance]:
        return self._read({"Filters": filters, "MaxResults": 1000}, belongs)

    def one(self, instance: InstanceId) -> Instance | None:
        """Return one instance, or None if EC2 does not know it. Works while other zones are impaired."""
        return self._by_id([instance]).get(instance)

    def outside_impaired_zones(self, zones: Mapping[InstanceId, str | None]) -> dict[InstanceId, Instance]:
        """Return those of the instances that EC2 describes by ID. The state of the others is unknown.

        `zones` maps each instance to its zone, or to None if the zone is unknown.
        """
        by_zone = defaultdict[str, list[InstanceId]](list)
        for name in sorted(zones):
            by_zone[zones[name] or name].append(name)  # zones sort before instance IDs of unknown zones

        found = dict[InstanceId, Instance]()
        failed = 0
        for zone in sorted(by_zone, key=lambda each: (each.startswith("i-"), each))[:MAX_CALLS_BY_ID]:
            try:
                found.update(self._by_id(by_zone[zone]))
            except Unavailable:
                failed += 1
                if failed == MAX_FAILED_CALLS:
                    break

        return found

    def _by_id(self, ids: Iterable[InstanceId]) -> dict[InstanceId, Instance]:
        wanted = set(ids)
        for _ in range(MAX_ATTEMPTS):
            if not wanted:
                return {}
            try:
                return self._read({"InstanceIds": sorted(wanted)})
            except NoSuchInstances as refused:
                wanted -= refused.ids
        raise Unavailable(UnknownReason.FAILED, f"{DESCRIBE}: EC2 rejects further instance IDs on each attempt")

    def _read(self, which: Mapping[str, object], belongs: Belongs = lambda _: True) -> dict[InstanceId, Instance]:
        found = dict[InstanceId, Instance]()
        for reservation in items(self._aws, DESCRIBE, "Reservations", **which):
            described = (_instance(each, outsider=not belongs(each)) for each in reservation.get("Instances", ()))
            found.update((instance.id, instance) for instance in described)
        return found


def tags_of(raw: Mapping[str, Any]) -> dict[str, str]:
    """Return the tags from AWS's description of an instance or a group."""
    return {each["Key"]: each.get("Value", "") for each in raw.get("Tags", ()) if "Key" in each}


def weight_of(raw: Mapping[str, Any]) -> str:
    """Return the capacity weight of an instance or instance type. Empty means the default, 1."""
    return str(raw.get("WeightedCapacity") or "")


def _instance(raw: Mapping[str, Any], *, outsider: bool) -> Instance:
    """Parse one instance of a DescribeInstances response. Raise Unavailable if it is malformed."""
    tags = tags_of(raw)
    try:
        launched_at: datetime = raw["LaunchTime"]
        return Instance(
            id=InstanceId(raw["InstanceId"]),
            state=InstanceState(raw["State"]["Name"]),
            launched_at=launched_at.astimezone(UTC),
            private_ip=raw.get("PrivateIpAddress") or None,
            zone=raw["Placement"]["AvailabilityZone"],
            group=tags.get(GROUP_TAG),
            hold=from_tag(tags.get(HOLD_TAG), str(raw["InstanceId"])),
            ipv6=raw.get("Ipv6Address") or None,
            outsider=outsider,
        )
    except (KeyError, TypeError, ValueError) as error:
        message = f"EC2 describes {raw.get('InstanceId', 'an instance')} in an unexpected format: {error!r}"
        raise Unavailable(UnknownReason.MALFORMED, message) from error
