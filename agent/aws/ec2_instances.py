"""Calls DescribeInstances by filter or, while a zone is impaired, by instance ID.

- A listing is used with all of its pages or not at all.
- While a zone is impaired, EC2 rejects calls without instance IDs and calls with an ID in that zone. Others work.
- A call with IDs takes no `MaxResults`, and one unknown ID fails the whole call.

So there are two ways to ask for given instances. `known` puts their IDs into a filter, which tolerates unknown IDs but
fails while any zone is impaired. `one` and `outside_impaired_zones` pass the IDs themselves.

An *outsider* is an instance that EC2 describes, but that does not belong to the fleet.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from itertools import batched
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
"""After this many failed calls, the remaining zones are skipped. One impaired zone fails one call, so more failures
suggest that EC2 itself is down. Each further call could then run into its timeout."""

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
        # `_filtered` marks an instance that fails `belongs` as an outsider.
        matching = self._filtered(filters, belongs)
        return {name: instance for name, instance in matching.items() if not instance.outsider}

    def known(self, ids: Iterable[InstanceId], belongs: Belongs) -> dict[InstanceId, Instance]:
        """Return those of the instances that EC2 knows. One that fails `belongs` is marked as an outsider.

        It uses a filter, so an unknown ID does not fail the call.
        """
        instances = dict[InstanceId, Instance]()
        for chunk in batched(sorted(ids), IDS_PER_CALL, strict=False):
            instances.update(self._filtered([{"Name": "instance-id", "Values": chunk}], belongs))
        return instances

    def _filtered(self, filters: Filters, belongs: Belongs) -> dict[InstanceId, Instance]:
        return self._read({"Filters": filters, "MaxResults": 1000}, belongs)

    def one(self, instance: InstanceId) -> Instance | None:
        """Return one instance, or None if EC2 does not know it. Works while other zones are impaired."""
        return self._by_id([instance]).get(instance)

    def outside_impaired_zones(self, zones: Mapping[InstanceId, str | None]) -> dict[InstanceId, Instance]:
        """Return those of the instances that EC2 describes by ID. The state of the others is unknown.

        `zones` maps each instance to its zone, or to None if the zone is unknown.
        """
        # Make one call for each zone, so that an impaired zone fails only its own call.
        by_zone = defaultdict[str, list[InstanceId]](list)
        without_zone = []
        for name in sorted(zones):
            if zone := zones[name]:
                by_zone[zone].append(name)
            else:
                without_zone.append(name)

        # An instance whose zone is unknown gets a call of its own. Those calls come last, so `MAX_CALLS_BY_ID` cuts
        # them off before any zone's call.
        calls = [by_zone[zone] for zone in sorted(by_zone)] + [[name] for name in without_zone]

        instances = dict[InstanceId, Instance]()
        failed_calls = 0
        for ids in calls[:MAX_CALLS_BY_ID]:
            try:
                instances.update(self._by_id(ids))
            except Unavailable:
                failed_calls += 1
                if failed_calls == MAX_FAILED_CALLS:
                    break

        return instances

    def _by_id(self, ids: Iterable[InstanceId]) -> dict[InstanceId, Instance]:
        """Return those of the instances that EC2 knows, by a call with their IDs and no filter."""
        wanted = set(ids)
        for _ in range(MAX_ATTEMPTS):
            if not wanted:
                return {}
            try:
                return self._read({"InstanceIds": sorted(wanted)})
            except NoSuchInstances as refused:
                wanted -= refused.ids  # EC2 does not know these, so ask again for the others
        raise Unavailable(UnknownReason.FAILED, f"{DESCRIBE}: EC2 rejects further instance IDs on each attempt")

    def _read(self, which: Mapping[str, object], belongs: Belongs = lambda _: True) -> dict[InstanceId, Instance]:
        """Return the instances on all pages of the call with the parameters `which`, and mark the outsiders."""
        instances = dict[InstanceId, Instance]()
        for reservation in items(self._aws, DESCRIBE, "Reservations", **which):
            described = (_instance(raw, outsider=not belongs(raw)) for raw in reservation.get("Instances", ()))
            instances.update((instance.id, instance) for instance in described)
        return instances


def tags_of(raw: Mapping[str, Any]) -> dict[str, str]:
    """Return the tags from AWS's description of an instance, a group or a volume."""
    return {tag["Key"]: tag.get("Value", "") for tag in raw.get("Tags", ()) if "Key" in tag}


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
