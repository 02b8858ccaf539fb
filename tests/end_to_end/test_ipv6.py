"""Clusters on dual-stack instances. test_whole_life.py runs one on IPv6 alone."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from agent.model.addresses import Family
from lab.addresses import in_ipv6
from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.lab.address_families import live_at
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import PACE
from tests.kit.lab.whole_life import PATIENCE_S, SETTINGS, SPEC

pytestmark = [pytest.mark.lab, pytest.mark.root, pytest.mark.timeout(1500)]

WANTS_IPV6 = {**SETTINGS, "etcd": {"address_family": "ipv6"}}


@pytest.fixture
def own_network() -> Iterator[None]:
    with network_of_its_own():
        yield


@pytest.mark.usefixtures("own_network")
@pytest.mark.parametrize(
    ("settings", "family"), [(SETTINGS, Family.IPV4), (WANTS_IPV6, Family.IPV6)], ids=["default", "ipv6-wanted"]
)
def test_a_whole_life_on_dual_stack(
    settings: dict[str, dict[str, Any]], family: Family, etcd_binary: str, tmp_path: Path
) -> None:
    with checked_lab(replace(SPEC, etcd=etcd_binary, settings=settings, network="dual"), tmp_path / "lab") as lab:
        live_at(lab, family)


@pytest.mark.tier("release")
@pytest.mark.usefixtures("own_network")
def test_a_cluster_takes_another_address_family_one_reboot_at_a_time(etcd_binary: str, tmp_path: Path) -> None:
    """The members keep their IDs. Members on IPv4 and on IPv6 communicate meanwhile."""
    spec = LabSpec(etcd=etcd_binary, settings=SETTINGS, pace=PACE, network="dual")
    with checked_lab(spec, tmp_path / "lab") as lab:
        before = wait_whole(lab, 3, PATIENCE_S)
        lab.change(settings=WANTS_IPV6)
        hosts = [in_ipv6(each.address) for each in lab.instances()]
        for each, host in zip(lab.instances(), hosts, strict=True):
            lab.reboot(each.id)
            wait_until(partial(is_listed_at, host), PATIENCE_S, "a member at its IPv6 address")
        wait_until(lambda: sorted(hosts_of(hosts[0])) == sorted(hosts), PATIENCE_S, "every member at its IPv6 address")
        assert {each.id for each in members.member_list(hosts[0]) or ()} == {each.id for each in before}


def is_listed_at(host: str) -> bool:
    """Return whether the member at this address answers and is listed with it."""
    return host in hosts_of(host)


def hosts_of(address: str) -> list[str]:
    """Return the hosts of all peer URLs, according to the member at this address."""
    return [str(urlsplit(url).hostname) for each in members.member_list(address) or () for url in each.peer_urls]
