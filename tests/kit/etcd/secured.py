"""A real etcd behind TLS, and clients with right and wrong certificates."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from agent.etcd.channels import TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from tests.kit.etcd.calls import unavailable
from tests.kit.etcd.cluster import Cluster, ServerTls, running
from tests.kit.tls_material import Authority, Pair

DEADLINES = Deadlines(
    status=timedelta(seconds=3), read=timedelta(seconds=4), change=timedelta(seconds=10), metrics=timedelta(seconds=3)
)


@dataclass
class Secured:
    """A cluster of one behind TLS, with its CA and another CA."""

    cluster: Cluster
    ca: Authority
    other_ca: Authority

    @property
    def endpoint(self) -> ClientUrl:
        return self.cluster.servers[0].client_url

    def client(self, ca: Authority | Path, pair: Pair | None = None) -> EtcdClient:
        path = ca if isinstance(ca, Path) else ca.cert
        files = TlsFiles(path, pair.cert, pair.key) if pair else TlsFiles(path)
        return EtcdClient(tls=files, deadlines=DEADLINES)

    def assert_local_fault(self, etcd: EtcdClient, endpoint: ClientUrl | None = None) -> None:
        """Expect a local fault twice, because gRPC may answer the second call from its cache."""
        for _ in range(2):
            with unavailable(UnknownReason.OURS):
                etcd.status(endpoint or self.endpoint)
        etcd.close()


def secured(
    binary: Path, folder: Path, asks_for_certificates: bool = False, make: Callable[..., Pair] = Authority.issue
) -> Iterator[Secured]:
    ca, other_ca = Authority(folder, "ca"), Authority(folder, "other-ca")

    def server_tls(addresses: tuple[str, ...]) -> ServerTls:
        return ServerTls(make(ca, "server", addresses), ca.cert if asks_for_certificates else None)

    data = folder / "data"
    data.mkdir()
    with running(binary, data, 1, server_tls) as cluster:
        yield Secured(cluster, ca, other_ca)
