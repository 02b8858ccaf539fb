"""The Route 53 client against moto: it reads and writes the cluster's records, and no others."""

from typing import Any

import pytest

from agent.aws.route53 import Route53
from agent.interfaces import Dns
from agent.model.aws.dns import RecordSet, RecordType
from agent.model.faults import Refused, Unavailable
from tests.aws.resources import NAMES, new_zone
from tests.kit.aws.moto_server import Calls, Gateway, asg_error, client

ENDPOINTS = frozenset({("10.0.0.1", 2379), ("10.0.0.2", 2379)})
calls = Calls()


@pytest.fixture
def zone(gateway: Gateway) -> str:
    gateway.clear()
    calls.clear()
    return new_zone()


@pytest.fixture
def dns(zone: str) -> Dns:
    return Route53(calls.aws(), zone)


def listed(zone: str) -> dict[tuple[str, str], set[str]]:
    found = client("route53").list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
    return {(each["Name"], each["Type"]): {value["Value"] for value in each["ResourceRecords"]} for each in found}


def foreign(zone: str, name: str, **more: Any) -> None:
    record = {"Name": name, "Type": "A", "TTL": 60, "ResourceRecords": [{"Value": "192.0.2.1"}], **more}
    change = {"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]}
    client("route53").change_resource_record_sets(HostedZoneId=zone, ChangeBatch=change)


@pytest.mark.parametrize(
    ("kind", "addresses"), [("A", {"10.0.0.1", "10.0.0.2"}), ("AAAA", {"2001:db8::1", "2001:db8::2"})]
)
def test_records_are_read_as_they_were_written(dns: Dns, zone: str, kind: str, addresses: set[str]) -> None:
    foreign(zone, "zzz.example.internal.")
    assert dns.records(NAMES.watched) == frozenset()
    assert calls.take() == ["ListResourceRecordSets"] * 3
    dns.upsert(wanted := NAMES.of(frozenset((each, 2379) for each in addresses)))
    assert kind == "AAAA" or calls.take() == ["ChangeResourceRecordSets"]
    assert listed(zone)[NAMES.name, kind] == addresses
    assert dns.records(NAMES.watched) == {each for each in wanted if (each.name, each.type) in NAMES.watched}


def test_an_update_replaces_the_addresses_and_nothing_else(dns: Dns, zone: str) -> None:
    foreign(zone, "other.example.internal.")
    before = listed(zone)
    dns.upsert(NAMES.of(ENDPOINTS))
    dns.upsert(NAMES.of(frozenset({("10.0.0.3", 2379)})))
    after = listed(zone)
    assert after[NAMES.name, "A"] == {"10.0.0.3"}
    assert after["_etcd-client._tcp.etcd.example.internal.", "SRV"] == {"0 0 2379 ip-10-0-0-3.etcd.example.internal."}
    assert {key: after[key] for key in before} == before
    assert after["ip-10-0-0-1.etcd.example.internal.", "A"] == {"10.0.0.1"}, "it stays true, so it is never deleted"


def test_a_record_with_a_routing_policy_is_refused(dns: Dns, zone: str) -> None:
    foreign(zone, NAMES.name, SetIdentifier="theirs", Weight=1)
    with pytest.raises(Refused, match="it is managed elsewhere"):
        dns.records(NAMES.watched)


def test_foreign_ipv6_records_stay_beside_the_clusters_ipv4_records(dns: Dns, zone: str) -> None:
    foreign(zone, NAMES.name, Type="AAAA", ResourceRecords=[{"Value": "2001:db8::1"}], SetIdentifier="theirs", Weight=1)
    dns.upsert(NAMES.of(ENDPOINTS))
    assert {each.type for each in dns.records(NAMES.watched)} == {RecordType.A, RecordType.SRV}
    before = listed(zone)
    with pytest.raises(Refused, match="it is managed elsewhere"):
        dns.upsert(NAMES.of(frozenset({("2001:db8::2", 2379)})))
    assert listed(zone) == before


def test_nothing_is_written_that_would_empty_a_name(dns: Dns) -> None:
    with pytest.raises(AssertionError):
        dns.upsert(frozenset())
    with pytest.raises(AssertionError):
        dns.upsert(frozenset({RecordSet(NAMES.name, RecordType.A, 30, frozenset())}))
    assert calls == []


def test_a_missing_zone_names_the_setting(zone: str) -> None:
    with pytest.raises(Refused, match=r"dns\.zone_id"):
        Route53(calls.aws(), "ZNOWHERE").records(NAMES.watched)


def test_a_denial_names_the_statement(dns: Dns, gateway: Gateway, zone: str) -> None:
    gateway.spoil("POST .*rrset", 403, asg_error("AccessDenied"))
    with pytest.raises(Refused, match=f'"Action":"route53:ChangeResourceRecordSets".*hostedzone/{zone}"'):
        dns.upsert(NAMES.of(ENDPOINTS))


def test_garbage_is_not_an_empty_zone(dns: Dns, gateway: Gateway) -> None:
    gateway.spoil("GET .*rrset", 200, b"<html>welcome</html>")
    with pytest.raises(Unavailable):
        dns.records(NAMES.watched)
