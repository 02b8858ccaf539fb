"""The lab's name server answers from the emulated Route 53, as a caching resolver does."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import dns.flags
import dns.message
import dns.query
import dns.rcode
import pytest

from lab.client import Lab
from lab.routing.name_server import Record, Resolver
from lab.spec import ZONE_ID, LabSpec
from tests.kit.lab.harness import running_lab

NAME = "etcd.example.internal."


def ask(resolver: Resolver, name: str, kind: str, now: float) -> tuple[str, set[tuple[str, int]]]:
    """Return the response's code, and its values with their TTL."""
    response = resolver.reply(dns.message.make_query(name, kind), now)
    values = {(str(value), each.ttl) for each in response.answer for value in each}
    return dns.rcode.to_text(response.rcode()), values


def test_an_answer_is_kept_for_its_ttl() -> None:
    records = [Record(NAME, "A", 30, ("10.0.0.1",))]
    resolver = Resolver(lambda: records, lambda: 5)
    assert ask(resolver, NAME, "A", 100) == ("NOERROR", {("10.0.0.1", 30)})
    records[0] = Record(NAME, "A", 30, ("10.0.0.2",))
    assert ask(resolver, NAME.upper(), "A", 129) == ("NOERROR", {("10.0.0.1", 1)})
    assert ask(resolver, NAME, "A", 130) == ("NOERROR", {("10.0.0.2", 30)})


def test_a_missing_record_is_remembered_too() -> None:
    records: list[Record] = []
    resolver = Resolver(lambda: records, lambda: 5)
    assert ask(resolver, NAME, "AAAA", 100) == ("NXDOMAIN", set())
    records.append(Record(NAME, "AAAA", 30, ("2001:db8::1",)))
    assert ask(resolver, NAME, "AAAA", 104) == ("NXDOMAIN", set())
    assert ask(resolver, NAME, "AAAA", 105) == ("NOERROR", {("2001:db8::1", 30)})


@pytest.mark.parametrize(
    ("name", "kind", "answer"),
    [
        (f"_etcd-client._tcp.{NAME}", "SRV", ("NOERROR", {(f"0 0 2379 one.{NAME}", 30)})),
        ("alias.example.internal", "A", ("NOERROR", {("10.0.0.9", 60)})),
        ("alias.example.internal", "AAAA", ("NOERROR", set())),
        (f"_tcp.{NAME}", "A", ("NOERROR", set())),
        ("lias.example.internal", "A", ("NXDOMAIN", set())),
        ("broken.example.internal", "A", ("SERVFAIL", set())),
    ],
)
def test_each_kind_of_answer(name: str, kind: str, answer: object) -> None:
    records = [
        Record(f"_etcd-client._tcp.{NAME}", "SRV", 30, (f"0 0 2379 one.{NAME[:-1]}",)),
        Record("alias.example.internal.", "A", 0, alias="Balancer.example"),
        Record("balancer.example.", "A", 60, ("10.0.0.9",)),
        Record("broken.example.internal.", "A", 60, ("no address",)),
    ]
    assert ask(Resolver(lambda: records, lambda: 5), name, kind, 100) == answer


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    spec = LabSpec(instances=0, etcd=sys.executable, balancer=True)
    with running_lab(spec, tmp_path_factory.mktemp("names") / "lab") as lab:
        yield lab


@pytest.mark.lab
def test_a_long_answer_is_truncated_over_udp_and_whole_over_tcp(lab: Lab) -> None:
    values = [{"Value": f"10.0.0.{number}"} for number in range(50)]
    record = {"Name": NAME, "Type": "A", "TTL": 30, "ResourceRecords": values}
    changes = {"Changes": [{"Action": "UPSERT", "ResourceRecordSet": record}]}
    lab.aws("route53").change_resource_record_sets(HostedZoneId=ZONE_ID, ChangeBatch=changes)
    (address, port), query = lab.name_server(), dns.message.make_query(NAME, "A")
    assert dns.query.udp(query, address, 60, port).flags & dns.flags.TC
    assert len(dns.query.tcp(query, address, 60, port).answer[0]) == 50


@pytest.mark.lab
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_resolv_conf_can_name_it_and_finds_the_balancer(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "resolv.conf").write_text(f"nameserver {lab.name_server()[0]}\noptions timeout:30\n")
    (described,) = lab.aws("elbv2").describe_load_balancers()["LoadBalancers"]
    for name in (lab.balancer().name, described["DNSName"]):
        script = f"mount --bind {tmp_path}/resolv.conf /etc/resolv.conf && getent ahosts {name}"
        found = subprocess.check_output(["unshare", "--mount", "sh", "-c", script], text=True)
        assert found.split()[0] == lab.balancer().address


@pytest.mark.lab
def test_it_also_runs_without_a_balancer(tmp_path: Path) -> None:
    with running_lab(LabSpec(instances=0, etcd=sys.executable, name_server=True), tmp_path / "lab") as lab:
        (address, port), query = lab.name_server(), dns.message.make_query("lab.example.internal", "A")
        assert dns.query.udp(query, address, 60, port).rcode() == dns.rcode.NXDOMAIN
        assert lab.aws("route53").get_hosted_zone(Id=ZONE_ID)["HostedZone"]["Id"] == f"/hostedzone/{ZONE_ID}"
