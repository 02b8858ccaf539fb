"""The IMDS client against a fake IMDS on loopback. No test connects to the link-local address."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from typing import Any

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
from tests.kit.aws.moto_server import DROP, HANG, Calls, Gateway, closed_port, serving, unavailable

STATE = "/latest/meta-data/autoscaling/target-lifecycle-state"
SPOT = "/latest/meta-data/spot/instance-action"
REBALANCE = "/latest/meta-data/events/recommendations/rebalance"
DOCUMENT = "/latest/dynamic/instance-identity/document"
IDENTITY: dict[str, Any] = {
    "instanceId": "i-0a",
    "privateIp": "10.0.1.5",
    "accountId": "111111111111",
    "availabilityZone": "eu-west-1b",
    "region": "eu-west-1",
}


@dataclass
class FakeImds:
    """An IMDS whose answers a test may change."""

    gateway: Gateway = field(default_factory=lambda: Gateway(0))
    texts: dict[str, str] = field(default_factory=lambda: {DOCUMENT: json.dumps(IDENTITY)})
    tokens: set[str | None] = field(default_factory=set)
    handed_out: int = 0
    calls: Calls = field(default_factory=Calls)

    def client(self, **more: Any) -> Imds:
        return Imds(
            self.gateway.url, timeout=timedelta(seconds=3), on_call=lambda *call: self.calls.append(call), **more
        )


def _handler(fake: FakeImds) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def answer(self) -> None:
            fake.gateway.heard.append(line := f"{self.command} {self.path}")
            if (fault := fake.gateway.fault_for(line)) is None:
                self.reply(*self.token() if self.command == "PUT" else self.text())
            elif isinstance(fault.status, int):
                self.reply(fault.status, fault.body.decode(errors="surrogateescape"))
            else:
                fake.gateway.over.wait(10 if fault.status == HANG else 0)
                self.close_connection = True

        do_GET = do_PUT = answer  # noqa: N815 - the library's names

        def token(self) -> tuple[int, str]:
            if self.headers.get("X-aws-ec2-metadata-token-ttl-seconds") is None:
                return 400, ""
            fake.handed_out += 1
            fake.tokens.add(token := f"token-{fake.handed_out}")
            return 200, token

        def text(self) -> tuple[int, str]:
            if self.headers.get("X-aws-ec2-metadata-token") not in fake.tokens:
                return 401, ""
            return (200, fake.texts[self.path]) if self.path in fake.texts else (404, "<html>404</html>")

        def reply(self, status: int, text: str) -> None:
            body = text.encode(errors="surrogateescape")
            with contextlib.suppress(OSError):
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    return Handler


@pytest.fixture
def imds() -> Iterator[FakeImds]:
    fake = FakeImds()
    with serving(fake.gateway, _handler(fake)):
        yield fake


def test_the_identity_of_this_instance(imds: FakeImds, tmp_path: Path) -> None:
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


def test_optional_values_are_none_until_imds_has_them(imds: FakeImds) -> None:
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
        ("/latest/meta-data/tags/instance", "Name\netcd-cluster\n", client.tags, ("Name", "etcd-cluster")),
    ):
        assert read() is None
        imds.texts[path] = text
        assert read() == value
    assert imds.handed_out == 1


@pytest.mark.parametrize(
    "text",
    [
        *("soon", "[]", "{}", '{"action": "stop"}', '{"action": "stop", "time": "noon"}'),
        '{"action": "explode", "time": "2026-09-18T08:22:00Z"}',
        '{"action": "stop", "time": "0001-01-01T00:00:00+14:00"}',
        pytest.param("[" * 50_000, id="deep"),
    ],
)
def test_a_malformed_notice_is_unknown(imds: FakeImds, text: str) -> None:
    imds.texts[SPOT] = imds.texts[REBALANCE] = text
    for read in (imds.client().spot_notice, imds.client().rebalance_recommended):
        with unavailable(UnknownReason.MALFORMED, "IMDS's"):
            read()


def test_whether_a_token_is_needed(imds: FakeImds) -> None:
    client = imds.client()
    assert client.needs_token()
    assert imds.handed_out == 0
    imds.texts["/latest/meta-data/instance-id"] = "i-0a"
    imds.tokens.add(None)  # IMDSv1
    assert not client.needs_token()
    imds.gateway.spoil("instance-id", 500)
    with pytest.raises(Unavailable):
        client.needs_token()


def test_a_rejected_token_is_replaced_once(imds: FakeImds) -> None:
    client = imds.client()
    client.me()
    imds.tokens.clear()
    assert (client.me().instance, imds.handed_out) == ("i-0a", 2)
    imds.gateway.spoil("^GET", 401, times=99)
    with pytest.raises(Refused, match="401"):
        client.me()
    assert imds.handed_out == 3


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
    imds: FakeImds, call: str, status: int | str, body: bytes, why: UnknownReason
) -> None:
    client = imds.client()
    imds.gateway.spoil(call, status, body)
    with unavailable(why):
        client.me()
    assert client.me().instance == "i-0a"


def test_a_denial_names_the_metadata_options(imds: FakeImds) -> None:
    imds.gateway.spoil("^GET", 403)
    with pytest.raises(Refused, match="metadata options"):
        imds.client().me()


def test_a_closed_port_is_unreachable() -> None:
    with closed_port() as address, unavailable(UnknownReason.UNREACHABLE):
        Imds(f"http://{address}", timeout=timedelta(seconds=3)).me()


def test_every_request_is_counted(imds: FakeImds) -> None:
    client = imds.client()
    client.me()
    client.target_lifecycle_state()
    assert [call[:3] for call in imds.calls] == [
        ("imds", "token", "ok"),
        ("imds", "identity-document", "ok"),
        ("imds", "target-lifecycle-state", "not-found"),
    ]


def test_no_proxy_is_used(imds: FakeImds, monkeypatch: pytest.MonkeyPatch) -> None:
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
LOCAL_IPV4, LOCAL_IPV6 = "/latest/meta-data/local-ipv4", "/latest/meta-data/ipv6"
DATA_AT_IPV4, DATA_AT_IPV6 = wanted("auto", "http://10.0.1.5:2380"), wanted("auto", "http://[2001:db8::5]:2380")


def test_a_dual_stack_instance_uses_ipv4_unless_its_data_or_the_setting_says_ipv6(imds: FakeImds) -> None:
    imds.texts[LOCAL_IPV6] = "2001:db8::5"
    assert imds.client().me().private_ip == imds.client(wanted=lambda: DATA_AT_IPV4).me().private_ip == "10.0.1.5"
    assert not imds.gateway.requests(LOCAL_IPV6)
    assert imds.client(wanted=lambda: DATA_AT_IPV6).me().private_ip == "2001:db8::5"
    assert imds.client(wanted=lambda: wanted("ipv6", "http://10.0.1.5:2380")).me().private_ip == "2001:db8::5"


def test_an_instance_is_ipv6_only_if_imds_has_no_ipv4_address_anywhere(imds: FakeImds) -> None:
    imds.texts |= {DOCUMENT: json.dumps(WITHOUT_IPV4), LOCAL_IPV6: "2001:DB8:0::5\n"}
    me = imds.client().me()
    assert (me.private_ip, me.peer_url) == ("2001:db8::5", "http://[2001:db8::5]:2380")
    imds.texts[LOCAL_IPV4] = "10.0.1.5"
    assert imds.client().me().private_ip == "10.0.1.5"


def test_data_of_the_family_that_is_gone_waits_for_an_operator(imds: FakeImds) -> None:
    with pytest.raises(Refused, match=r'no private IPv6 address.*set to "ipv4"'):
        imds.client(wanted=lambda: DATA_AT_IPV6).me()
    imds.texts |= {DOCUMENT: json.dumps(WITHOUT_IPV4), LOCAL_IPV6: "2001:db8::5"}
    with pytest.raises(Refused, match=r'no private IPv4 address.*set to "ipv6"'):
        imds.client(wanted=lambda: DATA_AT_IPV4).me()


def test_the_rest_of_a_large_answer_is_not_taken_for_the_next_one(imds: FakeImds) -> None:
    imds.texts[STATE], client = "x" * 100_000, imds.client()
    with pytest.raises(Unavailable, match="limit of 64 KiB"):
        client.target_lifecycle_state()
    assert client.region() == "eu-west-1"


@pytest.mark.parametrize("address", [7, ["10.0.1.5"], "<html>"])
def test_an_invalid_address_does_not_become_a_peer_url(imds: FakeImds, address: object) -> None:
    imds.texts[DOCUMENT] = json.dumps(IDENTITY | {"privateIp": address})
    with pytest.raises(Unavailable, match="as an IP address"):
        imds.client().me()
