"""Where a lab sends its clients: the addresses in DNS, and the load balancer's healthy targets."""

import dns.message
import dns.query

from lab.client import Lab

DNS_NAME = "etcd.example.internal"


def resolve(lab: Lab, name: str, kind: str) -> set[str]:
    address, port = lab.name_server()
    response, _ = dns.query.udp_with_fallback(dns.message.make_query(name, kind), address, 30, port)
    return {str(value) for each in response.answer for value in each}


def healthy_targets(lab: Lab) -> set[str]:
    return {name for name, state in lab.balancer().targets.items() if state == "healthy"}


def names_in(lab: Lab, zone: str) -> dict[tuple[str, str], set[str]]:
    found = lab.aws("route53").list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
    plain = (each for each in found if "AliasTarget" not in each)  # the load balancer's name has no records
    return {(each["Name"], each["Type"]): {value["Value"] for value in each["ResourceRecords"]} for each in plain}


def addresses_in_zone(lab: Lab, zone: str) -> set[str]:
    return names_in(lab, zone).get((f"{DNS_NAME}.", "A"), set())
