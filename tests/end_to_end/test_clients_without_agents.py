"""Clients stay on a healthy etcd whatever happens to its agent, and leave a member that does not serve."""

import http.client
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from urllib.parse import urlsplit

import pytest

from lab.binaries import beside
from lab.client import Instance, Lab
from lab.machines.machine import HTTP_PORT
from lab.spec import ZONE_ID
from tests.kit.lab import harness
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.recovery import PACE, QUICK, wait_recorded
from tests.kit.lab.routing import DNS_NAME, healthy_targets, resolve

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SEVERAL_CHECKS_S = 8
"""Twice the time in which the lab's balancer drops a target that refuses its checks."""

Connections = dict[int, http.client.HTTPConnection]


def member_behind(connection: http.client.HTTPConnection) -> int:
    """Return the member that serves a linearizable read on this connection. Raise if the connection was cut."""
    connection.request("POST", "/v3/kv/range", '{"key": "AA=="}')
    return int(json.load(connection.getresponse())["header"]["member_id"])


@contextmanager
def clients_of_every_member(lab: Lab) -> Iterator[Connections]:
    """Connect through the balancer until each of the three members has a connection."""
    harness.wait_until(lambda: len(healthy_targets(lab)) == 3, 60, "three healthy targets")
    found: Connections = {}
    with ExitStack() as opened:

        def connect() -> bool:
            connection = http.client.HTTPConnection(urlsplit(lab.balancer().url).netloc, timeout=60)
            found.setdefault(member_behind(opened.enter_context(closing(connection))), connection)
            return len(found) == 3

        harness.wait_until(connect, 60, "a connection to each member", every_s=0.01)
        yield found


def assert_clients_stay(lab: Lab, clients: Connections) -> None:
    def are_served() -> bool:
        return all(member_behind(each) == member for member, each in clients.items()) and len(healthy_targets(lab)) == 3

    harness.stays(are_served, SEVERAL_CHECKS_S, "every connection is served, and every target is healthy")


@contextmanager
def hung_etcd(instance: Instance) -> Iterator[None]:
    (pid,) = instance.etcd_pids
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def assert_loses_its_clients(lab: Lab, instance: Instance, connection: http.client.HTTPConnection) -> None:
    harness.wait_until(lambda: lab.balancer().targets[instance.id] == "unhealthy", 60, "the balancer to drop it")
    with pytest.raises(ConnectionError):
        member_behind(connection)


def test_stopped_agents_cut_no_client_and_a_hung_member_still_loses_its_own(make_lab: MakeLab) -> None:
    settings = {**QUICK, "dns": {"zone_id": ZONE_ID, "name": DNS_NAME, "ttl": "1s"}}
    lab = make_lab(settings=settings, pace=PACE, balancer=True)
    harness.wait_whole(lab, 3)
    harness.wait_until(lambda: resolve(lab, DNS_NAME, "A") == set(lab.addresses()), 60, "three addresses in DNS")
    leader = harness.the_leader(lab)
    followers = [each for each in lab.instances() if each.id != leader.id]
    member = harness.statuses(lab)[followers[0].id].member_id
    with clients_of_every_member(lab) as clients:
        for instance in (*followers, leader):  # the leader's agent writes the DNS records
            harness.stop_agent(lab, instance)
            assert_clients_stay(lab, clients)
            assert resolve(lab, DNS_NAME, "A") == set(lab.addresses())

        with hung_etcd(followers[0]):
            assert_loses_its_clients(lab, followers[0], clients.pop(member))
            assert all(member_behind(each) == other for other, each in clients.items())


@pytest.mark.parametrize("service", ["imds", "s3", "ec2"])
def test_the_agents_readyz_follows_etcd_while_its_first_round_waits_for_aws(service: str, make_lab: MakeLab) -> None:
    """The balancer is an operator's own, which checks the agent."""
    settings = {**QUICK, "timing": {**QUICK["timing"], "aws_read_timeout": "5m"}}
    lab = make_lab(settings=settings, pace=PACE, balancer=True)
    lab.aws("elbv2").modify_target_group(TargetGroupArn=lab.balancer().target_group, HealthCheckPort=str(HTTP_PORT))
    harness.wait_whole(lab, 3)
    wait_recorded(lab)  # a round that only writes the member's ID does not ask EC2
    follower = next(each for each in lab.instances() if each.id != harness.the_leader(lab).id)
    member = harness.statuses(lab)[follower.id].member_id
    for each in lab.instances():
        if service == "imds":
            lab.imds_fault(each.id, "hang")
        else:
            lab.fault(service=service, caller=each.id, hang=True)
    harness.restart_agents(lab)
    harness.wait_until(lambda: all(map(harness.passes_readyz, lab.instances())), 60, "/readyz to pass")

    with clients_of_every_member(lab) as clients:
        assert_clients_stay(lab, clients)
        with hung_etcd(follower):
            assert_loses_its_clients(lab, follower, clients[member])
    harness.wait_until(lambda: len(healthy_targets(lab)) == 3, 60, "the member to get clients again")
    assert not any(map(harness.decision_of, lab.instances())), "no round has ended"


@pytest.mark.every_line
def test_an_agent_that_is_locked_out_keeps_passing_readyz(make_lab: MakeLab, etcd_binary: str) -> None:
    lab = make_lab(instances=1, settings=QUICK, pace=PACE)
    harness.wait_whole(lab, 1)
    (instance,) = lab.instances()
    etcdctl = [beside(etcd_binary, "etcdctl"), f"--endpoints={instance.address}:2379", "--command-timeout=60s"]
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        subprocess.run([*etcdctl, *words.split()], check=True)
    harness.wait_until(lambda: harness.decision_of(instance).get("rule") == "locked-out", 120, "the alert")
    harness.wait_until(lambda: harness.passes_readyz(instance), 60, "/readyz to pass")
