"""A cluster's whole life on each line of etcd.

A life takes minutes, so `make test` runs one: in plain text, as the module's defaults are, with all refusals
of AWS and a load balancer.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from agent.model.addresses import Family
from tests.kit.etcd.versions import LINES, of_line
from tests.kit.lab.address_families import ipv4_connections, live_at
from tests.kit.lab.instance_role import denials
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.production import production_lab
from tests.kit.lab.strict_aws import strict_lab, wait_voters_are_the_targets
from tests.kit.lab.whole_life import SETTINGS, SPEC, live_a_whole_life

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1500)]


@pytest.mark.tier("release")
@pytest.mark.parametrize("line", LINES)
def test_on_the_production_setup(line: str, tmp_path: Path) -> None:
    with production_lab(tmp_path, str(of_line(line).etcd), SETTINGS) as production:
        live_a_whole_life(production.lab)
        assert production.type("etcdctl get /app/hello --command-timeout 60s") == "/app/hello\nworld\n"
        assert "permission denied" in production.type("etcdctl put /other refused", code=1)
        assert denials(production.lab) == []


@pytest.mark.tier("change")
def test_on_a_strict_aws(line: str, tmp_path: Path) -> None:
    with strict_lab(str(of_line(line).etcd), tmp_path / "lab", drain="1s") as (lab, targets):
        live_a_whole_life(lab)
        wait_voters_are_the_targets(lab, targets)


@pytest.mark.root
@pytest.mark.parametrize("line", LINES[-1:])
def test_on_ipv6_alone(line: str, tmp_path: Path) -> None:
    spec = replace(SPEC, etcd=str(of_line(line).etcd), network="ipv6")
    with network_of_its_own(), checked_lab(spec, tmp_path / "lab") as lab:
        live_at(lab, Family.IPV6)
        assert not [each for one in lab.instances() for each in ipv4_connections(one)]
