"""Which address family etcd uses, and the canonical spelling of an address."""

import pytest

from agent.model.addresses import (
    Family,
    RequiredFamily,
    canonical_address,
    family_of,
    preferred_address,
    url_host,
    wanted,
)
from agent.model.ids import ClientUrl, PeerUrl
from agent.model.policy import Policy

AT_IPV4, AT_IPV6 = "http://10.0.0.5:2380", "https://[2001:db8::5]:2380"


@pytest.mark.parametrize(
    ("setting", "of_the_data", "family"),
    [
        ("auto", None, None),
        ("auto", "", None),
        ("auto", AT_IPV4, Family.IPV4),
        ("auto", AT_IPV6, Family.IPV6),
        ("ipv4", AT_IPV6, Family.IPV4),
        ("ipv6", AT_IPV4, Family.IPV6),
        ("ipv6", None, Family.IPV6),
    ],
)
def test_the_setting_takes_precedence_over_the_data(
    setting: str, of_the_data: str | None, family: Family | None
) -> None:
    assert wanted(setting, of_the_data).family is family


def test_a_running_etcd_keeps_its_family() -> None:
    assert wanted("ipv6", AT_IPV4, lambda: True).family is Family.IPV4
    assert wanted("ipv6", AT_IPV6, lambda: True).because == 'etcd.address_family is "ipv6"'
    assert wanted("ipv6", None, lambda: True).family is Family.IPV6


def test_the_reason_names_what_an_operator_can_set() -> None:
    assert wanted("ipv6", None).because == 'etcd.address_family is "ipv6"'
    assert AT_IPV4 in wanted("auto", AT_IPV4).because
    assert wanted("auto", AT_IPV4).because.endswith('unless etcd.address_family is set to "ipv6"')
    assert wanted("auto", AT_IPV6).because.endswith('unless etcd.address_family is set to "ipv4"')
    assert wanted("auto", None) == RequiredFamily()
    assert [each.said for each in Family] == ["IPv4", "IPv6"]


def test_an_ipv6_host_is_in_brackets() -> None:
    policy = Policy("prod", client_scheme="https")
    assert Policy("prod").client_url("10.0.0.5") == "http://10.0.0.5:2379"
    assert Policy("prod").metrics_url("10.0.0.5") == "http://10.0.0.5:2381"
    assert policy.client_url("10.0.0.5") == "https://10.0.0.5:2379"
    assert policy.client_url("2001:db8::5") == "https://[2001:db8::5]:2379"
    assert policy.metrics_url("2001:db8::5") == "http://[2001:db8::5]:2381"
    assert url_host("etcd.internal") == "etcd.internal"


def test_one_address_has_one_spelling() -> None:
    assert canonical_address("2001:DB8:0:0::0005") == "2001:db8::5"
    assert canonical_address("etcd.internal") == "etcd.internal"
    assert PeerUrl("http://[2001:DB8:0:0::0005]:2380") == PeerUrl("http://[2001:db8::5]:2380")
    assert ClientUrl("http://[2001:DB8:0:0::0005]:2379") == "http://[2001:db8::5]:2379"
    assert PeerUrl("http://10.0.0.5:2380") == "http://10.0.0.5:2380"
    assert PeerUrl("http://[what]:2380") == "http://[what]:2380"


@pytest.mark.parametrize(
    ("ipv4", "ipv6", "from_ipv4", "from_ipv6"),
    [
        ("10.0.0.5", None, "10.0.0.5", "10.0.0.5"),
        (None, "2001:db8::5", "2001:db8::5", "2001:db8::5"),
        ("10.0.0.5", "2001:db8::5", "10.0.0.5", "2001:db8::5"),
        (None, None, None, None),
    ],
)
def test_the_local_family_is_preferred_for_other_instances(
    ipv4: str | None, ipv6: str | None, from_ipv4: str | None, from_ipv6: str | None
) -> None:
    assert preferred_address(ipv4, ipv6, Family.IPV4) == from_ipv4
    assert preferred_address(ipv4, ipv6, Family.IPV6) == from_ipv6
    assert family_of("10.0.0.5") is Family.IPV4
