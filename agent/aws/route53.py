"""The door to Route 53: record sets of one hosted zone, read by name and written by UPSERT. Nothing is ever deleted.

A record set that is an alias, or one of several under a routing policy, is somebody else's: it is not ours to compare
with, and Route 53 refuses an UPSERT of a simple one beside it. Such an AAAA record may stay beside a cluster with IPv4:
it is passed over until an IPv6 address is to be published.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from agent.aws.errors import Asked
from agent.aws.session import Aws
from agent.model.dns import RecordSet, RecordType
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason


class Route53:
    """`agent.interfaces.Dns` on AWS."""

    def __init__(self, aws: Aws, zone_id: str) -> None:
        self._aws = aws
        self._zone = zone_id

    def records(self, wanted: Sequence[tuple[str, RecordType]]) -> frozenset[RecordSet]:
        found = ((kind, self._found(name, kind)) for name, kind in wanted)
        return frozenset(
            _parsed(raw) for kind, raw in found if raw and not (kind is RecordType.AAAA and _is_somebody_elses(raw))
        )

    def upsert(self, records: Collection[RecordSet]) -> None:
        assert records, "an empty change is no change"
        assert all(each.values for each in records), "a record set without a value is a deletion"
        ordered = sorted(records, key=lambda each: (each.name, each.type))
        for each in ordered:
            if each.type is RecordType.AAAA and (there := self._found(each.name, each.type)):
                _parsed(there)  # refuses somebody else's
        self._aws.call(
            self._asked("ChangeResourceRecordSets"),
            HostedZoneId=self._zone,
            ChangeBatch={"Comment": "etcd-asg-agent", "Changes": list(map(_upsert, ordered))},
        )

    def _found(self, name: str, kind: RecordType) -> Mapping[str, Any] | None:
        """Route 53 lists from a name on, in its own order: the first one is it, or there is none."""
        asked = self._asked("ListResourceRecordSets")
        page = self._aws.call(
            asked, HostedZoneId=self._zone, StartRecordName=name, StartRecordType=kind.value, MaxItems="1"
        )
        listed = page.get("ResourceRecordSets")
        if not isinstance(listed, list):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {asked} has no ResourceRecordSets: is this AWS?")
        return next((each for each in listed if (each["Name"].lower(), each["Type"]) == (name, kind)), None)

    def _asked(self, operation: str) -> Asked:
        return Asked("route53", operation, f"zone {self._zone}", f"arn:aws:route53:::hostedzone/{self._zone}")


def _upsert(record: RecordSet) -> Mapping[str, object]:
    values = [{"Value": each} for each in sorted(record.values)]
    described = {"Name": record.name, "Type": record.type.value, "TTL": record.ttl_seconds, "ResourceRecords": values}
    return {"Action": "UPSERT", "ResourceRecordSet": described}


def _is_somebody_elses(raw: Mapping[str, Any]) -> bool:
    return "SetIdentifier" in raw or "AliasTarget" in raw or "TTL" not in raw


def _parsed(raw: Mapping[str, Any]) -> RecordSet:
    name = str(raw["Name"]).lower()
    if _is_somebody_elses(raw):
        said = f"{name} is an alias or has a routing policy: somebody else keeps it; choose another dns.name"
        raise Refused(said, UnknownReason.OURS)
    values = frozenset(str(each["Value"]) for each in raw.get("ResourceRecords", ()))
    return RecordSet(name, RecordType(raw["Type"]), int(raw["TTL"]), values)
