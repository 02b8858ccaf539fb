"""The changelog's upgrade steps, under write load, on the cluster of the last release's README.

The emulated AWS installs nothing, so the packages are empty. The lab instead gives each instance the agent and the line
of etcd that its image's description names. The user's command is this checkout's throughout, as after the first step.
"""

import json
import re
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from agent import __version__
from lab.etcd.members import ClientTls, as_user
from lab.spec import REGION
from tests.delivery import application, security_groups, small_production
from tests.delivery.debs import VERSION, empty_deb
from tests.delivery.readme_block import edit, security_group
from tests.delivery.security_groups import NEEDS_A_FIREWALL, admitted
from tests.delivery.small_production import IN_ITS_FOLDER, WITHIN_S, make_a_clone_of_the_release, public_subnet
from tests.delivery.user import MARKS, User
from tests.kit.etcd import versions
from tests.kit.lab import etcd_upgrade
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.production import OBSERVER
from tests.kit.lab.recovery import RAISED_BY
from tests.kit.load import steady_load
from tests.kit.manual.changelog import Step, upgrade_steps
from tests.kit.releases import CHECKOUT, LAST_RELEASE
from tests.kit.terraform import OLDEST

pytestmark = [*MARKS, *NEEDS_A_FIREWALL, pytest.mark.tier("release")]

WRITES_A_SECOND = 20
TAKE_AWAY = {"DeleteTopic", "Unsubscribe", "DeletePolicy", "DetachRolePolicy", "RevokeSecurityGroupIngress"}
"""Calls that would silence the alarms, or shut an operator or a client out, if only for a moment."""


@pytest.fixture
def provider() -> int:
    """`test_terraform_update.py` upgrades with the newest."""
    return OLDEST.provider


@pytest.fixture(autouse=True)
def login() -> Iterator[None]:
    """The README's cluster starts with authentication."""
    with as_user(OBSERVER, OBSERVER):
        yield


def main_tf(user: User) -> Path:
    return user.home / "infra/etcd/main.tf"


def test_the_upgrade_steps_lose_no_write_and_no_client(user: User) -> None:
    checks_out, checks, builds, repoints, applies, waits = upgrade_steps()
    assert checks_out.commands == repoints.commands == [], "type it"
    (status,), (build,), (asks_the_group,) = checks.commands, builds.commands, waits.commands

    lab, commit = user.lab, make_a_clone_of_the_release(user)
    cluster = Cluster(user, Versions(LAST_RELEASE, user.home), status)
    cluster.create_by_the_released_readme()
    before, first_call = cluster.as_seen_from_outside(), lab.last_call()
    assert all(before.values())

    with steady_load(lab, WRITES_A_SECOND) as clients:
        clients.grows()
        user.types(f"git checkout -qf {commit}")
        cluster.wait_healthy(agent=LAST_RELEASE.name, etcd_line=LAST_RELEASE.etcd_line)

        cluster.build(build)
        edit(main_tf(user), r'(?<=\?ref=)[^"]+', commit)
        cluster.roll_out(applies, asks_the_group)
        cluster.wait_healthy(agent=__version__, etcd_line=LAST_RELEASE.etcd_line)
        clients.grows()

    clients.assert_nothing_lost()
    assert clients.revision < RAISED_BY, "no recovery was needed"
    assert denials(lab) == []

    after = cluster.as_seen_from_outside()
    assert {what: lost for what in before if (lost := before[what] - after[what])} == {}
    assert TAKE_AWAY.isdisjoint(each["operation"] for each in lab.calls(first_call))
    ((topic, _),) = after["subscriptions"]
    assert {actions for _, actions in after["alarms"]} == {topic}
    assert len(after["policies"]) == 1
    assert ("ops", "prod-etcd", 2380) in after["ports"]
    assert cluster.reads_as_its_first_client().endswith("/app/hello\nworld\n")


@dataclass
class Cluster:
    """The user's cluster and its Terraform folder. `status` is the changelog's command."""

    user: User
    agents: Versions
    status: str
    etcd_of_images: dict[str, str] = field(default_factory=dict)
    connects: str = ""
    """What the declared client types to name the released endpoint, and its files."""

    def create_by_the_released_readme(self) -> None:
        user, lab = self.user, self.user.lab
        lab.change(agent_command=self.agents.lab["agent_command"])
        user.environment["AWS_REGION"] = REGION
        where = f"--subnet {public_subnet(lab)} --into ~/infra/etcd"
        self.build(f"deploy/image {REGION} {where} --var session_manager=true", released=True)
        small_production.save_the_readmes_block(user)
        user.types(f"{IN_ITS_FOLDER}terraform init\nterraform apply")

        # The kit speaks to etcd's gateway, which refuses a common name. So it logs in by a password.
        files = user.home / OBSERVER
        user.types(f"""
            etcd-asg-agent tls issue --cluster prod --client {OBSERVER} --no-common-name --life 1d --out {files}
            etcd-asg-agent etcdctl --cluster prod user add {OBSERVER}:{OBSERVER}
            etcd-asg-agent etcdctl --cluster prod user grant-role {OBSERVER} root
        """)
        lab.tls = ClientTls(files / "ca.crt", files / f"{OBSERVER}.crt", files / f"{OBSERVER}.key")
        wait_whole(lab, 3, WITHIN_S)

        outputs = json.loads(user.types(f"{IN_ITS_FOLDER}terraform output -json"))
        self.connects = f"{IN_ITS_FOLDER}{outputs['etcdctl']['value']}\n"
        wait_until(lambda: lab.balancer().chosen, WITHIN_S, "a target", 1)
        fetches = outputs["fetch_commands"]["value"]["app"]
        self._application().types(f"{IN_ITS_FOLDER}{fetches}\n{self.connects}etcdctl put /app/hello world")

    def reads_as_its_first_client(self) -> str:
        """Read with the files that it has fetched before the upgrade."""
        return self._application().types(f"{self.connects}etcdctl get /app/hello")

    def _application(self) -> User:
        security_groups.enforce(self.user.lab)
        return application.machine(security_groups.machine_in("app", self.user))

    def as_seen_from_outside(self) -> dict[str, set]:
        """Return what clients, Prometheus and operators rely on. SNS gives a new subscription a new ARN."""
        lab = self.user.lab
        subscriptions = lab.aws("sns").list_subscriptions()["Subscriptions"]
        alarms = lab.aws("cloudwatch").describe_alarms()["MetricAlarms"]
        policies = lab.aws("iam").list_policies(Scope="Local", OnlyAttached=True)["Policies"]
        settings = tomllib.loads((lab.instance("any").folder / "config.toml").read_text())
        return {
            "subscriptions": {(each["TopicArn"], each["SubscriptionArn"]) for each in subscriptions},
            "alarms": {(each["AlarmName"], topic) for each in alarms for topic in each["AlarmActions"]},
            "policies": {each["PolicyId"] for each in policies},
            "ports": {
                (name, *port) for name in ("app", "ops", "prom") for port in admitted(lab, security_group(lab, name))
            },
            "settings": {
                ("tls.mode", settings["tls"]["mode"]),
                ("tls.names", settings["tls"]["names"]),
                ("http.tls", settings["http"].get("tls", False)),
                *settings.get("autoscaling", {}).items(),
            },
        }

    def build(self, command: str, *, released: bool = False) -> None:
        """From now on, new instances run what its description names."""
        version = f"{LAST_RELEASE.name}-1" if released else VERSION
        self.user.types(f"{command} --package {empty_deb(self.user.home / 'ready.deb', version=version)}")
        (image,) = re.findall(r"ami-\w+", main_tf(self.user).with_name("image.auto.tfvars").read_text())

        description = self.user.lab.aws("ec2").describe_images(ImageIds=[image])["Images"][0]["Description"]
        has = dict(re.findall(r"(\w+)=(\S+)", description))
        self.agents.set_default({LAST_RELEASE.name: self.agents.released, __version__: CHECKOUT}[has["agent"]])
        self.etcd_of_images[image] = str(versions.of_line(has["etcd"].rpartition(".")[0]).etcd)
        self.user.lab.change(images=self.etcd_of_images)

    def roll_out(self, applies: Step, asks_the_group: str) -> None:
        """Apply, and wait until the refresh has replaced every member."""
        lab = self.user.lab
        former = {member.name for member in wait_whole(lab, 3)}
        assert ", 0 destroyed" in self.user.types(IN_ITS_FOLDER + "\n".join(applies.commands))

        def has_ended() -> bool:
            refreshes = lab.aws("autoscaling").describe_instance_refreshes(AutoScalingGroupName="prod")
            return refreshes["InstanceRefreshes"][0]["Status"] not in ("Pending", "InProgress")

        wait_until(has_ended, WITHIN_S, "the refresh", 2)
        assert self.user.types(asks_the_group) == '"Successful"\n'
        assert former.isdisjoint(member.name for member in wait_whole(lab, 3))

    def wait_healthy(self, agent: str, etcd_line: str) -> None:
        """Wait until `status` says Healthy, and shows these versions for three members."""
        etcd = versions.pinned(etcd_line)

        def is_shown() -> bool:
            said = self.user.types(f"{self.status} || true")
            rows = re.findall(rf"(?m)^i-.* {re.escape(etcd)} +{re.escape(agent)}$", said)
            return "Healthy: 3 of 3 voters answer" in said and len(rows) == 3

        wait_until(is_shown, WITHIN_S, f"Healthy, with agent {agent} and etcd {etcd}", 5)
        assert etcd_upgrade.versions(self.user.lab) == [etcd] * 3
