"""The commands of the pages on clients and TLS, typed in the lab."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from agent.lab.etcd import members
from agent.lab.spec import ZONE_ID
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, wait_until, wait_whole
from tests.kit.lab.observation import CALM
from tests.kit.lab.own_authority import Client
from tests.kit.lab.recovery import PACE
from tests.kit.lab.routing import DNS_NAME, addresses_in_zone
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.manual.pages import Blocks, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


@runs("tls.md#clients", "tls.md#rotate-the-ca")
def test_a_client_gets_a_certificate_and_a_rotation_begins(make_lab: MakeLab, blocks: Blocks) -> None:
    issues, rotates = blocks
    lab = make_lab(settings={**CALM, "tls": {"mode": "ca"}}, pace=PACE, enforces_iam=True)
    wait_until(lambda: all_ready(lab), 120, "three ready instances")
    instance = lab.instance("any")
    assert "Nothing renews" in type_on(lab, instance.id, issues.filled({"10.0.1.5": instance.address}))
    client = Client(lab, instance.folder / "app")
    wait_until(lambda: client.put("issued"), 60, "a write with the new files")
    assert (instance.folder / "ca.crt").read_text() == (instance.folder / "app/ca.crt").read_text()
    type_on(lab, instance.id, rotates, first=AS_OPERATOR)
    names = [each["Name"] for each in lab.aws("ssm").describe_parameters()["Parameters"]]
    assert any(name.endswith("/000002/authority") for name in names), names


# ---- names ----------------------------------------------------------------------------------------------------------


@runs("clients.md")
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for a resolv.conf of its own")
def test_a_client_finds_the_cluster_by_name(
    make_lab: MakeLab, blocks: Blocks, tmp_path: Path, etcd_binary: str
) -> None:
    """The agents publish the records, and the other name leads through the load balancer."""
    (block,) = blocks
    lab = make_lab(settings={**CALM, "dns": {"zone_id": ZONE_ID, "name": DNS_NAME}}, pace=PACE, balancer=True)
    wait_whole(lab, 3)
    wait_until(lambda: addresses_in_zone(lab, ZONE_ID) == set(lab.addresses()), 60, "all three addresses")
    wait_until(lambda: [*lab.balancer().targets.values()] == ["healthy"] * 3, 60, "three healthy targets")
    wait_until(lambda: members.put(lab.addresses()[0], "hello", "world"), 60, "a write")
    (tmp_path / "resolv.conf").write_text(f"nameserver {lab.name_server()[0]}\n")
    commands = block.filled({"prod.example.internal": lab.balancer().name}).script
    done = subprocess.run(
        ["unshare", "--mount", "bash", "-euc", f"mount --bind {tmp_path}/resolv.conf /etc/resolv.conf\n{commands}"],
        env={"PATH": f"{Path(etcd_binary).parent}:{os.environ['PATH']}", "GODEBUG": "netdns=go"},
        capture_output=True, text=True, check=False, timeout=100,
    )  # fmt: skip
    assert done.stdout == "hello\nworld\n" * 2, done.stderr
