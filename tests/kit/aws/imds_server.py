"""The lab's IMDS for one instance, on 127.0.0.1, behind a gateway that can inject a fault into any request."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any

from agent.aws.imds import Imds
from lab.aws.imds.server import ImdsServer, Metadata
from tests.kit.aws.moto_server import Calls, Gateway, gateway_to, running

STATE = "meta-data/autoscaling/target-lifecycle-state"
SPOT = "meta-data/spot/instance-action"
REBALANCE = "meta-data/events/recommendations/rebalance"
DOCUMENT = "dynamic/instance-identity/document"
IDENTITY: dict[str, Any] = {
    "instanceId": "i-0a",
    "privateIp": "10.0.1.5",
    "accountId": "111111111111",
    "availabilityZone": "eu-west-1b",
    "region": "eu-west-1",
}


class LabImds:
    """`texts` has the content of each path below /latest/. A test may change it."""

    def __init__(self, server: ImdsServer, gateway: Gateway) -> None:
        self._server, self.gateway = server, gateway
        self.texts, self.calls = server.metadata.overrides, Calls()

    def client(self, **more: Any) -> Imds:
        return Imds(
            self.gateway.url, timeout=timedelta(seconds=3), on_call=lambda *call: self.calls.append(call), **more
        )

    @property
    def token_requests(self) -> int:
        return len(self.gateway.requests("^PUT /latest/api/token"))

    def forget_tokens(self) -> None:
        self._server.metadata = Metadata("127.0.0.1", dict, self.texts)


@contextmanager
def lab_imds() -> Iterator[LabImds]:
    server = ImdsServer(Metadata("127.0.0.1", dict, {DOCUMENT: json.dumps(IDENTITY)}), port=0)
    with running(server) as port, gateway_to(port) as gateway:
        yield LabImds(server, gateway)
