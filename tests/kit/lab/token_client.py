"""A client that logs in with a password, keeps its token, and logs in again only when etcd rejects that, as Patroni.

It probes logins, over gRPC and without deadlines, and keeps each error. For load there is `tests.kit.load`.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import grpc

from agent.etcd.library import etcdrpc
from lab.client import Lab
from tests.kit.background import in_background
from tests.kit.lab.harness import wait_until

REJECTED = "etcdserver: invalid auth token"
HANGS = "no answer"


@dataclass
class TokenClient:
    lab: Lab
    user: str
    password: str
    certificate: Path | None = None  # with TLS: NAME.crt, beside NAME.key and ca.crt
    tokens: list[str] = field(default_factory=list)
    acknowledged: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def _channel(self, address: str) -> grpc.Channel:
        options = [("grpc.use_local_subchannel_pool", 1)]
        if self.certificate is None:
            return grpc.insecure_channel(f"{address}:2379", options)
        files = self.certificate.with_name("ca.crt"), self.certificate.with_suffix(".key"), self.certificate
        credentials = grpc.ssl_channel_credentials(*(each.read_bytes() for each in files))
        return grpc.secure_channel(f"{address}:2379", credentials, options)

    def log_in(self, address: str) -> str:
        """Get a new token, and return the error or ""."""
        request = etcdrpc.AuthenticateRequest(name=self.user, password=self.password)
        with self._channel(address) as channel:
            try:
                self.tokens.append(etcdrpc.AuthStub(channel).Authenticate(request, timeout=30).token)
            except grpc.RpcError as error:
                return error.details()
        return ""

    def put(self, address: str, key: str, token: str) -> str:
        """Write, and return the error or "". The call has no deadline, at which etcd would reject a token anyway."""
        with self._channel(address) as channel:
            call = etcdrpc.KVStub(channel).Put.future(etcdrpc.PutRequest(key=key.encode()), metadata=[("token", token)])
            try:
                call.exception(timeout=30)
            except grpc.FutureTimeoutError:
                return HANGS
            return call.details() or ""

    def step(self) -> None:
        """Write a new key through any instance."""
        if not (addresses := self.lab.addresses()):
            return
        address, key = random.choice(addresses), f"app/{self.user}/{len(self.acknowledged):06d}"
        if error := self.put(address, key, self.tokens[-1]):
            self.errors.append(error)
        else:
            self.acknowledged.append(key)
        if error == REJECTED:
            self.log_in(address)

    def wait_writes(self) -> None:
        before = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) >= before + 5, 120, f"more writes of {self.user}")

    @contextmanager
    def writing(self) -> Iterator[None]:
        assert self.log_in(self.lab.addresses()[0]) == ""
        with in_background(self.step, 0.1):
            self.wait_writes()
            yield
