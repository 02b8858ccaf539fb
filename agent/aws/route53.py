"""The Route 53 client: reads the record sets of one hosted zone by name and writes them with UPSERT. Never deletes.

A record set has all values of one name and type. The agent writes only simple ones, with a TTL and plain values.

An alias, or a record set with a routing policy, is *managed elsewhere*. Route 53 would reject a simple record set
beside it. So this client raises `Refused` when it finds one, with a message that asks for another `dns.name`.

There is one exception. An IPv4 cluster needs no AAAA record, so `records` ignores an AAAA record that is managed
elsewhere. It is refused only when the agent has to publish an IPv6 address, in `upsert`.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.aws.dns import RecordSet, RecordType
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason


class Route53:
    """`agent.interfaces.Dns` on AWS."""

    def __init__(self, aws: Aws, zone_id: str) -> None:
        self._aws = aws
        self._zone = zone_id

    def records(self, wanted: Sequence[tuple[str, RecordType]]) -> frozenset[RecordSet]:
        """Return those of the wanted record sets that exist. Each name is in lower case, with a trailing dot."""
        answers = ((kind, self._find(name, kind)) for name, kind in wanted)
        # An AAAA record that is managed elsewhere is skipped. For any other such record, `_parsed` raises.
        return frozenset(
            _parsed(raw)
            for kind, raw in answers
            if raw and not (kind is RecordType.AAAA and _is_managed_elsewhere(raw))
        )

    def upsert(self, records: Collection[RecordSet]) -> None:
        """Create or replace these record sets, in one atomic change."""
        assert records, "a change needs at least one record set"
        assert all(record_set.values for record_set in records), "a record set without a value is a deletion"
        ordered = sorted(records, key=lambda record_set: (record_set.name, record_set.type))

        # `records` has not refused an AAAA record that is managed elsewhere. So look for one before writing that type.
        for record_set in ordered:
            if record_set.type is RecordType.AAAA and (existing := self._find(record_set.name, record_set.type)):
                _parsed(existing)  # only to raise Refused for such a record

        self._aws.call(
            self._request("ChangeResourceRecordSets"),
            HostedZoneId=self._zone,
            ChangeBatch={"Comment": "etcd-asg-agent", "Changes": list(map(_upsert, ordered))},
        )

    def _find(self, name: str, kind: RecordType) -> Mapping[str, Any] | None:
        """Return the record set, or None. Route 53 lists from the given name on, so only the first entry can match."""
        request = self._request("ListResourceRecordSets")
        page = self._aws.call(
            request, HostedZoneId=self._zone, StartRecordName=name, StartRecordType=kind.value, MaxItems="1"
        )
        listed = page.get("ResourceRecordSets")
        if not isinstance(listed, list):
            raise Unavailable(
                UnknownReason.MALFORMED, f"the answer to {request} has no ResourceRecordSets: is this AWS?"
            )
        return next((raw for raw in listed if (raw["Name"].lower(), raw["Type"]) == (name, kind)), None)

    def _request(self, operation: str) -> ApiCall:
        return ApiCall("route53", operation, f"zone {self._zone}", f"arn:aws:route53:::hostedzone/{self._zone}")


def _upsert(record: RecordSet) -> Mapping[str, object]:
    values = [{"Value": value} for value in sorted(record.values)]
    described = {"Name": record.name, "Type": record.type.value, "TTL": record.ttl_seconds, "ResourceRecords": values}
    return {"Action": "UPSERT", "ResourceRecordSet": described}


def _is_managed_elsewhere(raw: Mapping[str, Any]) -> bool:
    """Return whether the record set has a routing policy (`SetIdentifier`), or is an alias, which has no TTL."""
    return "SetIdentifier" in raw or "AliasTarget" in raw or "TTL" not in raw


def _parsed(raw: Mapping[str, Any]) -> RecordSet:
    """Return the record set. Raise Refused if it is managed elsewhere."""
    name = str(raw["Name"]).lower()
    if _is_managed_elsewhere(raw):
        message = f"{name} is an alias or has a routing policy, so it is managed elsewhere: choose another dns.name"
        raise Refused(message, UnknownReason.OURS)
    values = frozenset(str(record["Value"]) for record in raw.get("ResourceRecords", ()))
    return RecordSet(name, RecordType(raw["Type"]), int(raw["TTL"]), values)
