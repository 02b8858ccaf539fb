"""Each instance has one address for readers of the fleet: the one at which this instance reaches its etcd."""

import socket
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from agent.etcd.client import Deadlines
from agent.model.addresses import Family
from agent.model.ids import ClientUrl
from agent.wiring.addressed_cloud import EtcdAtAnyAddress, addressed, url_at_other_address
from tests.kit.examples.cluster import A, B, C, fleet, instance

BOTH = replace(instance(A), private_ip="10.0.0.1", ipv6="2001:db8::1")
ONLY_IPV6 = replace(instance(B), private_ip=None, ipv6="2001:db8::2")
TERMINATED = replace(instance(C), private_ip=None, ipv6=None)


def test_the_address_is_of_the_family_in_use_if_there_is_one() -> None:
    seen = fleet(BOTH, ONLY_IPV6, TERMINATED)
    assert [each.private_ip for each in addressed(seen, Family.IPV4).instances] == ["10.0.0.1", "2001:db8::2", None]
    assert [each.private_ip for each in addressed(seen, Family.IPV6).instances] == ["2001:db8::1", "2001:db8::2", None]


def test_the_other_address_of_an_instance_is_asked_on_the_same_port() -> None:
    others = {"10.0.0.1": "2001:db8::1", "2001:db8::2": "10.0.0.2"}
    assert url_at_other_address(ClientUrl("https://10.0.0.1:2379"), others) == "https://[2001:db8::1]:2379"
    assert url_at_other_address(ClientUrl("http://[2001:db8::2]:2379"), others) == "http://10.0.0.2:2379"
    assert url_at_other_address(ClientUrl("http://10.0.0.3:2379"), others) is None
    assert url_at_other_address(ClientUrl("http://etcd.internal:2379"), others) is None


def test_a_listener_at_the_other_address_counts_for_the_instance() -> None:
    """A new instance that uses IPv6 must not form a second cluster beside one that listens on IPv4."""
    etcd = EtcdAtAnyAddress(deadlines=Deadlines(*[timedelta(seconds=1)] * 3))
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket(socket.AF_INET6) as closed:
        with suppress(OSError):  # without IPv6 on loopback, nothing can listen there anyway
            closed.bind(("::1", listener.getsockname()[1]))
        asked = ClientUrl(f"http://[::1]:{listener.getsockname()[1]}")
        assert etcd.listening([asked]) == frozenset()
        etcd.others = lambda: {"::1": "127.0.0.1"}
        assert etcd.listening([asked]) == {asked}
