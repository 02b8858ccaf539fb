"""DescribeInstances: by filter and, while a zone is impaired, by instance ID.

House rules. An answer is every page of it, or none. While a zone is impaired EC2 refuses each call that names no
instance IDs, or one in that zone; with the IDs of other zones it works. There is no `MaxResults` with IDs, and one ID
that EC2 does not know fails the whole call.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from agent.aws.errors import Asked, NoSuchInstances
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.faults import Unavailable
from agent.model.fleet import Instance, InstanceState
from agent.model.hold import TAG, from_tag
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason

GROUP_TAG = "aws:autoscaling:groupName"
IDS_PER_CALL = 200
"""EC2 takes at most 200 values in a filter."""
TRIES = 3
"""Of one call by ID: EC2 names the IDs that it does not know, and the next try is without them."""
CALLS_BY_ID = 12
"""For one look at the fleet: one for each zone, and one for each instance whose zone is not known."""
FAILED_CALLS = 2
"""After so many in one look no further zone is asked: EC2 itself is out, and each call may take its whole timeout."""

Filters = Sequence[Mapping[str, object]]
Belongs = Callable[[Mapping[str, Any]], bool]
"""Whether an instance, as EC2 describes it, is one of the fleet."""
ASKED = Asked("ec2", "DescribeInstances")


class Instances:
    """What EC2 says about instances."""

    def __init__(self, aws: Aws) -> None:
        self._aws = aws

    def listed(self, filters: Filters, belongs: Belongs = lambda _: True) -> dict[InstanceId, Instance]:
        """Every instance that the filters let through, and that belongs by its description."""
        found = self._filtered(filters, belongs)
        return {name: each for name, each in found.items() if not each.outsider}

    def known(self, ids: Iterable[InstanceId], belongs: Belongs) -> dict[InstanceId, Instance]:
        """Those of these IDs that EC2 knows. By filter: unknown ones then simply do not come back."""
        wanted, found = sorted(ids), dict[InstanceId, Instance]()
        for start in range(0, len(wanted), IDS_PER_CALL):
            chunk = wanted[start : start + IDS_PER_CALL]
            found.update(self._filtered([{"Name": "instance-id", "Values": chunk}], belongs))
        return found

    def _filtered(self, filters: Filters, belongs: Belongs) -> dict[InstanceId, Instance]:
        return self._read({"Filters": filters, "MaxResults": 1000}, belongs)

    def one(self, instance: InstanceId) -> Instance | None:
        """This instance, whatever other zones do. None: EC2 does not know it."""
        return self._by_id([instance]).get(instance)

    def outside_impaired_zones(self, zones: Mapping[InstanceId, str | None]) -> dict[InstanceId, Instance]:
        """Those of these instances that EC2 describes by ID. Nothing is known of the others.

        `zones` says where each is, None if that is not known.
        """
        by_zone = defaultdict[str, list[InstanceId]](list)
        for name in sorted(zones):
            by_zone[zones[name] or name].append(name)  # zones sort before instance IDs of unknown zones
        found, failed = dict[InstanceId, Instance](), 0
        for zone in sorted(by_zone, key=lambda each: (each.startswith("i-"), each))[:CALLS_BY_ID]:
            try:
                found.update(self._by_id(by_zone[zone]))
            except Unavailable:
                failed += 1
                if failed == FAILED_CALLS:
                    break
        return found

    def _by_id(self, ids: Iterable[InstanceId]) -> dict[InstanceId, Instance]:
        wanted = set(ids)
        for _ in range(TRIES):
            if not wanted:
                return {}
            try:
                return self._read({"InstanceIds": sorted(wanted)})
            except NoSuchInstances as refused:
                wanted -= refused.ids
        raise Unavailable(UnknownReason.FAILED, f"{ASKED}: EC2 goes on refusing IDs that it did not name before")

    def _read(self, which: Mapping[str, object], belongs: Belongs = lambda _: True) -> dict[InstanceId, Instance]:
        found = dict[InstanceId, Instance]()
        for reservation in items(self._aws, ASKED, "Reservations", **which):
            described = (_instance(each, outsider=not belongs(each)) for each in reservation.get("Instances", ()))
            found.update((each.id, each) for each in described)
        return found


def tags_of(raw: Mapping[str, Any]) -> dict[str, str]:
    """The tags of an instance or of a group, as AWS describes it."""
    return {each["Key"]: each.get("Value", "") for each in raw.get("Tags", ()) if "Key" in each}


def weight_of(raw: Mapping[str, Any]) -> str:
    """What an instance, or an instance type, counts for in its group's capacity. Empty: nothing is said, it is one."""
    return str(raw.get("WeightedCapacity") or "")


def _instance(raw: Mapping[str, Any], *, outsider: bool) -> Instance:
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
            hold=from_tag(tags.get(TAG), str(raw["InstanceId"])),
            ipv6=raw.get("Ipv6Address") or None,
            outsider=outsider,
        )
    except (KeyError, TypeError, ValueError) as error:
        said = f"EC2 describes {raw.get('InstanceId', 'an instance')} in a way that makes no sense: {error!r}"
        raise Unavailable(UnknownReason.MALFORMED, said) from error
