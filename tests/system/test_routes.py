"""How the kernel's routing tables decide the way to IMDS and AWS, and what botocore is configured with."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from agent.aws.session import Aws
from agent.model.addresses import Family
from agent.system.routes import Routes, bind_address, botocore_environment, routes

HEADER = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
IPV4_DEFAULT = "eth0\t00000000\t0101000A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
IPV4_LINK_LOCAL = "eth0\t0000FEA9\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n"
IPV4_NOWHERE = "lo\t00000000\t00000000\t0201\t0\t0\t0\t00000000\t0\t0\t0\n"
NOWHERE = f"{'0' * 32} 00 {'0' * 32} 00 {'0' * 32} ffffffff 00000001 00000000 00200200       lo\n"
IPV6_DEFAULT = f"{'0' * 32} 00 {'0' * 32} 00 fe80{'0' * 27}1 00000400 00000001 00000000 00000003     eth0\n"
IMDS = {"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv6"}
AWS = {"AWS_USE_DUALSTACK_ENDPOINT": "true"}


def tables(folder: Path, ipv4: str, ipv6: str) -> Routes:
    (folder / "route").write_text(HEADER + ipv4)
    (folder / "ipv6_route").write_text(NOWHERE + ipv6)
    return routes(folder)


@pytest.mark.parametrize(
    ("ipv4", "ipv6", "added"),
    [
        (IPV4_DEFAULT, "", {}),
        (IPV4_DEFAULT, IPV6_DEFAULT, {}),
        (IPV4_LINK_LOCAL, IPV6_DEFAULT, AWS),
        ("", IPV6_DEFAULT, IMDS | AWS),
        (IPV4_NOWHERE, IPV6_DEFAULT, IMDS | AWS),
        ("", "", {}),
    ],
    ids=["ipv4", "dual-stack", "ipv6-with-link-local-ipv4", "ipv6", "ipv4-leads-nowhere", "no-network"],
)
def test_botocore_uses_ipv6_where_ipv4_has_no_route(
    ipv4: str, ipv6: str, added: dict[str, str], tmp_path: Path
) -> None:
    found = tables(tmp_path, ipv4, ipv6)
    assert botocore_environment({"PATH": "/bin"}, found, Family.IPV6) == added
    assert botocore_environment({"PATH": "/bin"}, found, Family.IPV4) == {}, "an IPv4 route may just be late"


@pytest.mark.parametrize(
    ("variable", "added"),
    [
        ("AWS_USE_DUALSTACK_ENDPOINT", IMDS),
        ("AWS_ENDPOINT_URL", IMDS),
        ("AWS_ENDPOINT_URL_S3", IMDS),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", AWS),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", AWS),
    ],
)
def test_a_variable_that_an_operator_set_wins(variable: str, added: dict[str, str], tmp_path: Path) -> None:
    assert botocore_environment({variable: "anything"}, tables(tmp_path, "", IPV6_DEFAULT), Family.IPV6) == added


def test_a_machine_that_shows_no_tables_is_taken_for_one_with_ipv4(tmp_path: Path) -> None:
    assert botocore_environment({}, routes(tmp_path), Family.IPV6) == {}


def test_the_bytes_of_an_address_are_in_the_machines_order(tmp_path: Path) -> None:
    assert tables(tmp_path, IPV4_LINK_LOCAL, "").ipv4 == {IPv4Network("169.254.0.0/16")}


def test_every_service_has_a_dual_stack_endpoint(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing is sent."""
    for name, value in {**AWS, "AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)
    aws = Aws("eu-west-1")
    urls = {each: aws._client(each).meta.endpoint_url for each in ("s3", "ec2", "autoscaling", "ssm", "elbv2")}
    assert urls == {
        "s3": "https://s3.dualstack.eu-west-1.amazonaws.com",
        "ec2": "https://ec2.eu-west-1.api.aws",
        "autoscaling": "https://autoscaling.eu-west-1.api.aws",
        "ssm": "https://ssm.eu-west-1.api.aws",
        "elbv2": "https://elasticloadbalancing.eu-west-1.api.aws",
    }


@pytest.mark.parametrize(
    ("host", "ipv4", "bound"),
    [
        ("0.0.0.0", "", "::"),
        ("0.0.0.0", IPV4_DEFAULT, "0.0.0.0"),
        ("127.0.0.1", "", "127.0.0.1"),
    ],
)
def test_every_address_is_an_ipv6_one_where_there_is_no_other(host: str, ipv4: str, bound: str, tmp_path: Path) -> None:
    assert bind_address(host, tables(tmp_path, ipv4, IPV6_DEFAULT)) == bound
