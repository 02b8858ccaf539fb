"""A cluster that is known only by its name: one real etcd on loopback, whose instance and settings are in moto."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from agent.cli import main as cli
from agent.cli.shared.settings_arguments import load_settings
from agent.model.bucket.generation import Formed
from agent.model.bucket.publication import Publication
from agent.model.ids import GenerationNumber, InstanceId
from agent.settings import loading, published
from agent.tls import signing
from agent.wiring.clients import Wiring
from tests.cli.operators_machine import ONE, Desk
from tests.kit.aws.moto_server import client
from tests.kit.etcd import versions
from tests.kit.etcd.cluster import Cluster, Server, ServerTls, _free_block
from tests.kit.examples.cluster import A, formed, record
from tests.kit.tls_material import Authority, Pair


@dataclass
class Named:
    """The cluster. Its etcd runs only after `start`."""

    desk: Desk
    instance: InstanceId
    etcd: Cluster
    authority: Authority  # of the mode `files`

    @property
    def server(self) -> Server:
        return self.etcd.servers[0]

    def run(self, *words: str) -> int:
        return self.desk.by_name(*words)

    def clients(self, *words: str) -> Wiring:
        args = cli.parser_for(["config"]).parse_args(["config", "show", "--cluster", self.desk.cluster, *words])
        return Wiring(load_settings(args))

    def publish(self, changes: dict[str, object]) -> None:
        values = {**published.values_of(loading.load(self.desk.config)), "timing.etcd_status_timeout": "30s", **changes}
        authorities = self.authority.cert.read_text() if values["tls.mode"] == "files" else ""
        self.desk.side.publications.publish(Publication(values, authorities, self.instance, "0.3.0", datetime.now(UTC)))

    def start(self, mode: str = "off") -> None:
        """Start etcd with this `tls.mode`, and publish that."""
        self.publish({"tls.mode": mode})
        if mode == "files":
            self.server.tls = ServerTls(self.authority.issue("server", (self.server.address,)), self.authority.cert)
        elif mode == "ca":
            self.server.tls = self._of_own_authority()
        self.etcd.start()

    def switch_authentication_on(self, password: str | None) -> None:
        etcd, url = self.clients().etcd, self.server.client_url
        etcd.add_user(url, "root", password)
        etcd.grant_role(url, "root", "root")
        etcd.set_authentication(url, enabled=True)

    def record(self) -> None:
        """Record the running etcd as generation 1."""
        clients = self.clients()
        status = clients.etcd.status(self.server.client_url)
        self.desk.generation(self.instance)
        clients.bucket.write_formed(ONE, Formed(status.cluster_id, {status.member_id: self.instance}))

    def begin_generation_2(self) -> None:
        """Replace the running etcd's generation, as `recover` does. No agent is there to stop that etcd."""
        second = replace(record(A, generation=2), cluster=self.desk.cluster)
        assert self.desk.side.bucket.create_generation(second)

    def form_generation_2(self) -> None:
        assert self.desk.side.bucket.write_formed(GenerationNumber(2), formed(A))

    def _of_own_authority(self) -> ServerTls:
        store = self.clients().authorities
        store.create(1, "test")
        issuer = store.keys([1])[1].clients
        wanted = signing.CertificateSpec(self.instance, (self.server.address,), server=True)
        pair = signing.issue(wanted, issuer, datetime.now(UTC), timedelta(days=1))
        paths = [self.etcd.folder / name for name in ("server.crt", "server.key", "ca.crt")]
        for path, text in zip(paths, (pair.certificate, pair.key, issuer.certificate), strict=True):
            path.write_text(text)
        return ServerTls(Pair(*paths[:2]), paths[2])


@contextmanager
def named_cluster(desk: Desk, folder: Path, line: str | None = None) -> Iterator[Named]:
    desk.instances(0)
    desk.tag()
    with Cluster(versions.of_line(line or versions.default_line()).etcd, folder, [], _free_block()) as etcd:
        etcd.servers = [server := etcd.new_server()]
        ec2 = client("ec2")
        tags = [{"ResourceType": "instance", "Tags": [{"Key": "etcd-cluster", "Value": desk.cluster}]}]
        image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
        launched = ec2.run_instances(
            ImageId=image, MinCount=1, MaxCount=1, PrivateIpAddress=server.address, TagSpecifications=tags
        )
        server.name = launched["Instances"][0]["InstanceId"]
        named = Named(desk, InstanceId(server.name), etcd, Authority(folder, "own"))
        named.publish({})
        yield named
