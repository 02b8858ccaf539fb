"""The commands of the pages on clients and TLS, typed in the lab."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from agent.lab import members
from agent.lab.client import Lab
from agent.lab.spec import OPERATOR_KEY
from tests.lab.conftest import MakeLab
from tests.lab.harness import all_ready, in_background, wait_until, wait_whole
from tests.lab.losing import PACE
from tests.lab.shell import type_on
from tests.lab.test_clients import NAME, addresses_in, names_in
from tests.lab.watching import CALM
from tests.pages import Blocks, runs

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(400)]


@runs("tls.md")
def test_a_client_gets_a_certificate_and_a_rotation_begins(make_lab: MakeLab, blocks: Blocks) -> None:
    issues, rotates = blocks
    lab = make_lab(settings={**CALM, "tls": {"mode": "ca"}}, pace=PACE, enforces_iam=True)
    wait_until(lambda: all_ready(lab), 120, "three ready instances")
    instance = lab.instance("any")
    type_on(lab, instance.id, issues.filled({"10.0.1.5": instance.address}))
    assert (instance.folder / "ca.crt").read_text() == (instance.folder / "app/ca.crt").read_text()
    as_operator = f"export AWS_ACCESS_KEY_ID={OPERATOR_KEY} AWS_SECRET_ACCESS_KEY=lab"
    type_on(lab, instance.id, rotates, first=as_operator)
    names = [each["Name"] for each in lab.aws("ssm").describe_parameters()["Parameters"]]
    assert any(name.endswith("/000002/authority") for name in names), names


# ---- names ----------------------------------------------------------------------------------------------------------

TYPES = {1: "A", 33: "SRV"}


def dns_answer(question: bytes, records: dict[tuple[str, str], set[str]]) -> bytes:
    """Return the answer to a DNS query (RFC 1035) from Route 53's records."""
    labels, at = [], 12
    while length := question[at]:
        labels.append(question[at + 1 : at + 1 + length].decode())
        at += 1 + length
    (kind,) = struct.unpack_from("!H", question, at + 1)
    answers = []
    for value in records.get((".".join(labels) + ".", TYPES.get(kind, "")), ()):
        if TYPES[kind] == "A":
            data = socket.inet_aton(value)
        else:
            *numbers, target = value.split()
            data = struct.pack("!3H", *map(int, numbers))
            data += b"".join(bytes([len(label)]) + label.encode() for label in target.split("."))
        answers.append(struct.pack("!3HIH", 0xC00C, kind, 1, 0, len(data)) + data)
    return question[:2] + struct.pack("!5H", 0x8580, 1, len(answers), 0, 0) + question[12 : at + 5] + b"".join(answers)


@contextmanager
def name_server(lab: Lab, records: dict[tuple[str, str], set[str]]) -> Iterator[str]:
    """Serve the records at one of the lab's addresses, and yield that. The emulated Route 53 answers no queries."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind((lab.addresses()[0], 53))
        server.settimeout(0.1)

        def serve() -> None:
            with suppress(TimeoutError):
                question, client = server.recvfrom(512)
                server.sendto(dns_answer(question, records), client)

        with in_background(serve, every_s=0):
            yield lab.addresses()[0]


@runs("clients.md")
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for a resolv.conf of its own")
def test_a_client_finds_the_cluster_by_name(
    make_lab: MakeLab, blocks: Blocks, tmp_path: Path, etcd_binary: str
) -> None:
    """The agents publish the records. The name of the load balancer, which the lab lacks, leads to the members."""
    (block,) = blocks
    lab = make_lab(instances=0, pace=PACE)
    made = lab.aws("route53").create_hosted_zone(Name="example.internal", CallerReference="once")
    zone = made["HostedZone"]["Id"].rpartition("/")[2]
    lab.change(settings={**CALM, "dns": {"zone_id": zone, "name": NAME}})
    lab.scale(3)
    wait_whole(lab, 3)
    wait_until(lambda: addresses_in(lab, zone) == set(lab.addresses()), 60, "all three addresses")
    wait_until(lambda: members.put(lab.addresses()[0], "hello", "world"), 60, "a write")
    records = names_in(lab, zone) | {("prod.example.internal.", "A"): set(lab.addresses())}
    with name_server(lab, records) as address:
        (tmp_path / "resolv.conf").write_text(f"nameserver {address}\n")
        script = f"mount --bind {tmp_path}/resolv.conf /etc/resolv.conf\n{block.script}"
        done = subprocess.run(
            ["unshare", "--mount", "bash", "-euc", script],
            env={"PATH": f"{Path(etcd_binary).parent}:{os.environ['PATH']}", "GODEBUG": "netdns=go"},
            capture_output=True, text=True, check=False, timeout=100,
        )  # fmt: skip
    assert done.stdout == "hello\nworld\n" * 2, done.stderr
