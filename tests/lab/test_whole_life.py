"""A cluster's whole life on each line of etcd.

A life takes minutes, so `make test` runs each line once: the newest on IPv6 alone, the image's line with all refusals
and a load balancer, and the oldest in the plain lab. Without root, the newest line runs in the plain lab too.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from agent.model.addresses import Family
from tests.etcd_versions import LINES, PRODUCTION_LINE, of_line
from tests.lab.namespace import network_of_its_own
from tests.lab.test_ipv6 import ipv4_connections, live_at
from tests.lab.test_strict_aws import strict_lab, wait_voters_are_the_targets
from tests.lab.watching import checked_lab
from tests.lab.whole_life import SPEC, live_a_whole_life

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1500)]

ON_IPV6 = LINES[-1]
TESTED_BELOW = {PRODUCTION_LINE, ON_IPV6} if os.geteuid() == 0 else {PRODUCTION_LINE}


@pytest.mark.parametrize(
    "line",
    [pytest.param(each, marks=pytest.mark.long) if each in TESTED_BELOW else each for each in LINES],
)
def test_in_a_plain_lab(line: str, tmp_path: Path) -> None:
    with checked_lab(replace(SPEC, etcd=str(of_line(line).etcd)), tmp_path / "lab") as lab:
        live_a_whole_life(lab)


@pytest.mark.parametrize("line", [PRODUCTION_LINE])
def test_on_a_strict_aws(line: str, tmp_path: Path) -> None:
    with strict_lab(str(of_line(line).etcd), tmp_path / "lab", drain="1s") as (lab, targets):
        live_a_whole_life(lab)
        wait_voters_are_the_targets(lab, targets)


@pytest.mark.root
@pytest.mark.parametrize("line", [ON_IPV6])
def test_on_ipv6_alone(line: str, tmp_path: Path) -> None:
    spec = replace(SPEC, etcd=str(of_line(line).etcd), network="ipv6")
    with network_of_its_own(), checked_lab(spec, tmp_path / "lab") as lab:
        live_at(lab, Family.IPV6)
        assert not [each for one in lab.instances() for each in ipv4_connections(one)]
