"""A cluster in moto whose instances have loopback addresses, at which the agent's real HTTP server answers."""

import json
import os
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

import pytest

from agent.aws.session import Aws
from agent.model.aws.ebs import Owner
from agent.model.bucket.publication import Publication
from agent.model.decision.actions import Outcome, Result
from agent.model.round import Round
from agent.settings import loading, published
from agent.telemetry import descriptions
from agent.telemetry.json_values import plain
from agent.telemetry.status import StatusServer
from agent.wiring.clients import Wiring
from tests.cli.operators_machine import Desk, names
from tests.kit.aws.moto_server import PATIENT, REAL, REGION, Gateway, answer_of, client
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.kit.http_server import EMPTY_SOURCES
from tests.summary.scene import Scene

LOOPBACK = "127.0.128.0/17"


def status_of(scene: Scene, name, example=None):
    """Return the `/status` of this agent of the scene, with the example as its last round."""
    example = example or ex.a_healthy_three(name)
    decided, no_time = example.decided, timedelta(0)
    played = Round(example.observed, decided, (), decided, Result(Outcome.DONE), example.memory, no_time, no_time)
    return plain({"cluster": "prod", "summary": scene.summary(name), **descriptions.round_status(played, None)})


def _network() -> str:
    """Return a subnet on loopback. The first call creates it, and the launch template `served`."""
    ec2 = client("ec2")
    for each in ec2.describe_subnets(Filters=[{"Name": "cidr-block", "Values": [LOOPBACK]}])["Subnets"]:
        return each["SubnetId"]
    ec2.create_launch_template(LaunchTemplateName="served", LaunchTemplateData={"ImageId": "ami-12345678"})
    vpc = ec2.create_vpc(CidrBlock=LOOPBACK)["Vpc"]["VpcId"]
    return ec2.create_subnet(VpcId=vpc, CidrBlock=LOOPBACK, AvailabilityZone=f"{REGION}a")["Subnet"]["SubnetId"]


@cache
def _session(_endpoint: str) -> Aws:
    return Aws(REGION, PATIENT, PATIENT)


class ServedCluster(Desk):
    """Three instances, which stand for A, B and C of the examples. Their port is closed until it is served."""

    def __init__(self, cluster: str, folder: Path, stack: ExitStack, patience: str, *, tagged: bool) -> None:
        super().__init__(cluster, folder)
        self.stack = stack
        reserved = stack.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # a test's tunnel may listen there
        self.port = reserved.getsockname()[1]
        self.config.write_text(
            f'{self.config.read_text().replace("200ms", patience)}[http]\nlisten = "0.0.0.0:{self.port}"\n'
        )
        self.config.write_text(f'{self.config.read_text()}[etcd]\ndata_root = "{folder}/absent"\n')
        owner = Owner(cluster, f"{REAL}/etcd").tags if tagged else {}
        owner = {**owner, "etcd-asg-agent:login": "session-manager"}
        tags = [{"Key": key, "Value": value, "PropagateAtLaunch": False} for key, value in owner.items()]
        subnet = _network()
        client("autoscaling").create_auto_scaling_group(
            AutoScalingGroupName=cluster, LaunchTemplate={"LaunchTemplateName": "served"}, MinSize=0, MaxSize=9,
            DesiredCapacity=3, VPCZoneIdentifier=subnet,
            Tags=[*tags, {"Key": "etcd-cluster", "Value": cluster, "PropagateAtLaunch": True}],
        )  # fmt: skip
        listed = client("ec2").describe_instances(Filters=[{"Name": "tag:etcd-cluster", "Values": [cluster]}])
        found = {i["InstanceId"]: i["PrivateIpAddress"] for each in listed["Reservations"] for i in each["Instances"]}
        self.ids = dict(zip((A, B, C), sorted(found), strict=True))
        self.addresses = {name: found[real] for name, real in self.ids.items()}

    @property
    def side(self) -> Wiring:
        return Wiring(loading.load(self.config), aws=_session(os.environ["AWS_ENDPOINT_URL"]))

    def list_as_launched_long_ago(self, gateway: Gateway) -> None:
        """S3's times are in whole seconds, so a command cannot tell whether an object is newer than a new instance."""
        listed = client("ec2").describe_instances(InstanceIds=list(self.ids.values()))["Reservations"]
        launch = {"LaunchTime": "2026-01-01T00:00:00Z"}
        old = [{"Instances": [instance | launch for instance in each["Instances"]]} for each in listed]
        answer = answer_of("ec2", "DescribeInstances", {"Reservations": old})
        gateway.spoil("Action=DescribeInstances&", 200, answer, times=99)

    def publish_with(self, authorities: str, changes: dict[str, object]) -> None:
        values = published.values_of(loading.load(self.config)) | changes
        assert self.side.publications.publish(Publication(values, authorities, "i-0a", "0.3.0", datetime.now(UTC)))

    def real(self, text: str) -> str:
        """Return the text with this cluster's instance IDs in place of the examples'."""
        return re.sub(r"\bi-[abc]\b", lambda found: self.ids[found[0]], text)

    def serve(self, name, status, tls=None, **sources) -> None:
        """Answer with this status of the examples' cluster, renamed."""
        own = {"cluster": self.cluster} if status["cluster"] == "prod" else {}
        document = json.loads(self.real(json.dumps(status | own)))
        given = replace(EMPTY_SOURCES, status=lambda: document, **sources)
        self.stack.enter_context(StatusServer(self.addresses[name], self.port, given, tls))

    def serve_as_older(self, name) -> None:
        """Answer as an agent of an unsupported release does, which finds the cluster healthy."""
        self.serve(name, status_of(Scene(), name), view=lambda: {"version": "0.8.0"})

    def serve_all(self, scene: Scene) -> None:
        for name in (A, B, C):
            self.serve(name, status_of(scene, name))

    def hang(self, name) -> None:
        """Accept connections and never answer, as a frozen agent's port does."""
        self.stack.enter_context(socket.create_server((self.addresses[name], self.port)))

    def drop(self, name) -> None:
        """Ignore connection requests, as a firewall does: Linux drops them while the queue is full."""
        where = (self.addresses[name], self.port)
        self.stack.enter_context(socket.create_server(where, backlog=0))
        self.stack.enter_context(socket.create_connection(where, 60))


@contextmanager
def served_cluster(
    folder: Path, name: str = "", patience: str = "30s", *, tagged: bool = True
) -> Iterator[ServedCluster]:
    """Yield a cluster that has published nothing yet. Commands wait for its agents with this patience."""
    name = name or next(names)
    (folder / name).mkdir()
    with ExitStack() as stack:
        yield ServedCluster(name, folder / name, stack, patience, tagged=tagged)
    client("autoscaling").delete_auto_scaling_group(AutoScalingGroupName=name, ForceDelete=True)


@pytest.fixture
def served(gateway: Gateway, tmp_path: Path) -> Iterator[ServedCluster]:
    """A cluster with published settings and generation 1."""
    gateway.clear()
    with served_cluster(tmp_path) as found:
        found.publish()
        found.generation(*found.ids.values())
        yield found
        gateway.clear()
