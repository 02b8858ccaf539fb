"""The IMDS client against the lab's IMDS on loopback. No test connects to the link-local address."""

import json
from datetime import UTC, datetime, timedelta
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path

import pytest

from agent.aws.imds import LINK_LOCAL, OVER_IPV6, Imds, endpoint_from
from agent.model.addresses import wanted
from agent.model.aws.location import Location
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import UnknownReason
from agent.model.observation import Me
from agent.system.routes import Routes
from tests.kit.aws.imds_server import DOCUMENT, IDENTITY, REBALANCE, SPOT, STATE, LabImds
from tests.kit.aws.moto_server import DROP, HANG, closed_port, unavailable


def test_the_identity_of_this_instance(imds: LabImds, tmp_path: Path) -> None:
    boot = tmp_path / "boot_id"
    boot.write_text("b007\n")
    assert imds.client(scheme="https", peer_port=2390, boot_id=boot).me() == Me(
        instance=InstanceId("i-0a"),
        private_ip="10.0.1.5",
        peer_url=PeerUrl("https://10.0.1.5:2390"),
        boot_id="b007",
        zone="eu-west-1b",
        location=Location("111111111111", "eu-west-1"),
    )
    assert imds.client().region() == "eu-west-1"
    assert len(imds.client().me().boot_id) == 36, "the default is the kernel's"


def test_optional_values_are_none_until_imds_has_them(imds: LabImds) -> None:
    client, at = imds.client(), datetime(2026, 9, 18, 8, 22, tzinfo=UTC)
    for path, text, read, value in (
        (STATE, "Terminated\n", client.target_lifecycle_state, "Terminated"),
        (
            SPOT,
            f'{{"action": "terminate", "time": "{at:%FT%TZ}"}}',
            client.spot_notice,
            SpotNotice(SpotAction.TERMINATE, at),
        ),
        (REBALANCE, f'{{"noticeTime": "{at:%FT%TZ}"}}', client.rebalance_recommended, at),
        ("meta-data/tags/instance", "Name\netcd-cluster\n", client.tags, ("Name", "etcd-cluster")),
    ):
        assert read() is None
        imds.texts[path] = text
        assert read() == value
    assert imds.token_requests == 1


@pytest.mark.parametrize(
    "text",
    [
        *("soon", "[]", "{}", '{"action": "stop"}', '{"action": "stop", "time": "noon"}'),
        '{"action": "explode", "time": "2026-09-18T08:22:00Z"}',
        '{"action": "stop", "time": "0001-01-01T00:00:00+14:00"}',
        pytest.param("[" * 50_000, id="deep"),
    ],
)
def test_a_malformed_notice_is_unknown(imds: LabImds, text: str) -> None:
    imds.texts[SPOT] = imds.texts[REBALANCE] = text
    for read in (imds.client().spot_notice, imds.client().rebalance_recommended):
        with unavailable(UnknownReason.MALFORMED, "IMDS's"):
            read()


def test_whether_a_token_is_needed(imds: LabImds) -> None:
    client = imds.client()
    assert client.needs_token()
    assert imds.token_requests == 0
    imds.gateway.spoil("instance-id", 200, b"i-0a")  # IMDSv1, which the lab does not have
    assert not client.needs_token()
    imds.gateway.spoil("instance-id", 500)
    with pytest.raises(Unavailable):
        client.needs_token()


def test_a_rejected_token_is_replaced_once(imds: LabImds) -> None:
    client = imds.client()
    client.me()
    imds.forget_tokens()
    assert (client.me().instance, imds.token_requests) == ("i-0a", 2)
    imds.gateway.spoil("^GET", 401, times=99)
    with pytest.raises(Refused, match="401"):
        client.me()
    assert imds.token_requests == 3


FAULTS: list[tuple[str, int | str, bytes, UnknownReason]] = [
    *(("GET", status, b"", UnknownReason.FAILED) for status in (500, 503, 302)),
    *(("GET", 200, body, UnknownReason.MALFORMED) for body in (b"\xff\xfe", b"<html>", b"[]", b"{}")),
    ("GET", 200, json.dumps(IDENTITY | {"privateIp": None}).encode(), UnknownReason.MALFORMED),
    ("GET", 404, b"", UnknownReason.MALFORMED),
    ("GET", 429, b"", UnknownReason.THROTTLED),
    ("GET", HANG, b"", UnknownReason.TIMEOUT),
    ("GET", DROP, b"", UnknownReason.UNREACHABLE),
    *(("token", status, b"", UnknownReason.DENIED) for status in (403, 404)),
    ("token", 500, b"", UnknownReason.FAILED),
    ("token", HANG, b"", UnknownReason.TIMEOUT),
]


@pytest.mark.parametrize(("call", "status", "body", "why"), FAULTS)
def test_a_failed_request_is_unavailable_and_the_next_one_works(
    imds: LabImds, call: str, status: int | str, body: bytes, why: UnknownReason
) -> None:
    client = imds.client()
    imds.gateway.spoil(call, status, body)
    with unavailable(why):
        client.me()
    assert client.me().instance == "i-0a"


def test_a_denial_names_the_metadata_options(imds: LabImds) -> None:
    imds.gateway.spoil("^GET", 403)
    with pytest.raises(Refused, match="metadata options"):
        imds.client().me()


def test_a_closed_port_is_unreachable() -> None:
    with closed_port() as address, unavailable(UnknownReason.UNREACHABLE):
        Imds(f"http://{address}", timeout=timedelta(seconds=3)).me()


def test_every_request_is_counted(imds: LabImds) -> None:
    client = imds.client()
    client.me()
    client.target_lifecycle_state()
    assert [call[:3] for call in imds.calls] == [
        ("imds", "token", "ok"),
        ("imds", "identity-document", "ok"),
        ("imds", "target-lifecycle-state", "not-found"),
    ]


def test_no_proxy_is_used(imds: LabImds, monkeypatch: pytest.MonkeyPatch) -> None:
    with closed_port() as address:
        for name in ("HTTP_PROXY", "http_proxy"):
            monkeypatch.setenv(name, f"http://{address}")
        assert imds.client().me().instance == "i-0a"


IPV4, ONLY_IPV6 = (
    Routes(frozenset({IPv4Network("0.0.0.0/0")}), frozenset({IPv6Network("::/0")})),
    Routes(frozenset(), frozenset({IPv6Network("::/0")})),
)


@pytest.mark.parametrize(
    ("environ", "found", "endpoint"),
    [
        ({}, IPV4, LINK_LOCAL),
        ({}, ONLY_IPV6, OVER_IPV6),
        ({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv6"}, IPV4, OVER_IPV6),
        ({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv4"}, ONLY_IPV6, LINK_LOCAL),
        ({"AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.12:8254/"}, ONLY_IPV6, "http://127.0.0.12:8254/"),
    ],
)
def test_the_endpoint_follows_the_environment_or_the_routes(
    environ: dict[str, str], found: Routes, endpoint: str
) -> None:
    assert endpoint_from(environ, found) == endpoint


def test_an_invalid_mode_and_a_disabled_imds_give_no_endpoint() -> None:
    with pytest.raises(CallError, match="set it to IPv4 or IPv6"):
        endpoint_from({"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "6"}, IPV4)
    with pytest.raises(CallError, match="AWS_EC2_METADATA_DISABLED"):
        endpoint_from({"AWS_EC2_METADATA_DISABLED": "true"}, IPV4)


# ---- the address family

WITHOUT_IPV4 = {**IDENTITY, "privateIp": None}
LOCAL_IPV4, LOCAL_IPV6 = "meta-data/local-ipv4", "meta-data/ipv6"
DATA_AT_IPV4, DATA_AT_IPV6 = wanted("auto", "http://10.0.1.5:2380"), wanted("auto", "http://[2001:db8::5]:2380")


def test_a_dual_stack_instance_uses_ipv4_unless_its_data_or_the_setting_says_ipv6(imds: LabImds) -> None:
    imds.texts[LOCAL_IPV6] = "2001:db8::5"
    assert imds.client().me().private_ip == imds.client(wanted=lambda: DATA_AT_IPV4).me().private_ip == "10.0.1.5"
    assert not imds.gateway.requests(LOCAL_IPV6)
    assert imds.client(wanted=lambda: DATA_AT_IPV6).me().private_ip == "2001:db8::5"
    assert imds.client(wanted=lambda: wanted("ipv6", "http://10.0.1.5:2380")).me().private_ip == "2001:db8::5"


def test_an_instance_is_ipv6_only_if_imds_has_no_ipv4_address_anywhere(imds: LabImds) -> None:
    imds.texts |= {DOCUMENT: json.dumps(WITHOUT_IPV4), LOCAL_IPV6: "2001:DB8:0::5\n"}
    me = imds.client().me()
    assert (me.private_ip, me.peer_url) == ("2001:db8::5", "http://[2001:db8::5]:2380")
    imds.texts[LOCAL_IPV4] = "10.0.1.5"
    assert imds.client().me().private_ip == "10.0.1.5"


def test_data_of_the_family_that_is_gone_waits_for_an_operator(imds: LabImds) -> None:
    with pytest.raises(Refused, match=r'no private IPv6 address.*set to "ipv4"'):
        imds.client(wanted=lambda: DATA_AT_IPV6).me()
    imds.texts |= {DOCUMENT: json.dumps(WITHOUT_IPV4), LOCAL_IPV6: "2001:db8::5"}
    with pytest.raises(Refused, match=r'no private IPv4 address.*set to "ipv6"'):
        imds.client(wanted=lambda: DATA_AT_IPV4).me()


def test_the_rest_of_a_large_answer_is_not_taken_for_the_next_one(imds: LabImds) -> None:
    imds.texts[STATE], client = "x" * 100_000, imds.client()
    with pytest.raises(Unavailable, match="limit of 64 KiB"):
        client.target_lifecycle_state()
    assert client.region() == "eu-west-1"


@pytest.mark.parametrize("address", [7, ["10.0.1.5"], "<html>"])
def test_an_invalid_address_does_not_become_a_peer_url(imds: LabImds, address: object) -> None:
    imds.texts[DOCUMENT] = json.dumps(IDENTITY | {"privateIp": address})
    with pytest.raises(Unavailable, match="as an IP address"):
        imds.client().me()
