"""The changelog's upgrade steps, under write load, on a cluster that has all defaults of the last release's module.

The emulated AWS installs nothing, so the packages are empty. The lab instead gives each instance the agent and the line
of etcd that its image's description names. The user's command is this checkout's throughout, as after the first step.
"""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from agent import __version__
from lab.etcd.members import ClientTls
from lab.spec import REGION
from tests.delivery.debs import VERSION, empty_deb
from tests.delivery.small_production import IN_ITS_FOLDER, WITHIN_S, make_a_clone_of_the_release, public_subnet
from tests.delivery.user import MARKS, User
from tests.kit.etcd import versions
from tests.kit.lab import etcd_upgrade
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.recovery import RAISED_BY
from tests.kit.load import steady_load
from tests.kit.manual.changelog import Step, upgrade_steps
from tests.kit.manual.pages import Block
from tests.kit.releases import CHECKOUT, LAST_RELEASE
from tests.kit.terraform import OLDEST, network_of

pytestmark = [*MARKS, pytest.mark.tier("release")]

WRITES_A_SECOND = 20
OUTPUTS = "".join(f'output "{name}" {{ value = module.etcd.{name} }}\n' for name in ("endpoint", "config_toml"))


@pytest.fixture
def provider() -> int:
    """`test_terraform_update.py` upgrades with the newest."""
    return OLDEST.provider


def test_the_upgrade_steps_lose_no_write(user: User) -> None:
    checks_out, checks, builds, edits, applies, waits = upgrade_steps()
    assert checks_out.commands == edits.commands == [], "type the new command in this test"
    (status,), (build,), (asks_the_group,) = checks.commands, builds.commands, waits.commands

    lab, commit = user.lab, make_a_clone_of_the_release(user)
    cluster = Cluster(user, Versions(LAST_RELEASE, user.home), status)
    cluster.create_by_the_released_readme()
    endpoint = cluster.output("endpoint")

    with steady_load(lab, WRITES_A_SECOND) as clients:
        clients.grows()
        user.types(f"git checkout -qf {commit}")
        cluster.wait_healthy(agent=LAST_RELEASE.name, etcd_line=LAST_RELEASE.etcd_line)

        cluster.edit(r'(?<=\?ref=)[^"]+', commit)
        cluster.edit(r"ami-\w+", cluster.build(build))
        cluster.roll_out(applies, asks_the_group)
        cluster.wait_healthy(agent=__version__, etcd_line=LAST_RELEASE.etcd_line)
        clients.grows()

    clients.assert_nothing_lost()
    assert clients.revision < RAISED_BY, "no recovery was needed"
    assert denials(lab) == []
    assert cluster.output("endpoint") == endpoint
    assert tomllib.loads(cluster.output("config_toml"))["tls"]["mode"] == "ca"


@dataclass
class Cluster:
    """The user's cluster and its Terraform folder. `status` is the changelog's command."""

    user: User
    agents: Versions
    status: str
    etcd_of_images: dict[str, str] = field(default_factory=dict)

    @property
    def main_tf(self) -> Path:
        return self.user.home / "infra/etcd/main.tf"

    def create_by_the_released_readme(self) -> None:
        """Apply the README's block, with the module pinned to the clone's commit as terraform.md advises."""
        lab, clone = self.user.lab, self.user.home / "checkout"
        lab.change(agent_command=self.agents.lab["agent_command"])
        self.user.environment["AWS_REGION"] = REGION
        image = self.build(f"deploy/image {REGION} --subnet {public_subnet(lab)} --into ~/infra/etcd", released=True)

        network = network_of(lab)
        group = lab.aws("ec2").create_security_group(GroupName="app", Description="app", VpcId=network["vpc_id"])
        examples = {
            "./etcd-asg-agent/": f"git::file://{clone}//",
            "/etcd-cluster": f"/etcd-cluster?ref={self.user.types('git rev-parse HEAD').strip()}",
            "ami-0abc": image,
            "vpc-0abc": network["vpc_id"],
            "sg-0app": group["GroupId"],
            **{f'"subnet-{zone[-1]}"': f'"{subnet}"' for zone, subnet in network["subnets"].items()},
        }
        (block,) = re.findall(r"^```hcl\n(.*?)^```", (clone / "README.md").read_text(), re.MULTILINE | re.DOTALL)
        self.main_tf.write_text(Block("README.md", block).filled(examples).script + OUTPUTS)
        self.user.types(f"{IN_ITS_FOLDER}terraform init\nterraform apply")

        self.user.types(IN_ITS_FOLDER + self.output("first_client"))
        files = self.main_tf.with_name("app")
        lab.tls = ClientTls(files / "ca.crt", files / "app.crt", files / "app.key")
        wait_whole(lab, 3, WITHIN_S)

    def build(self, command: str, *, released: bool = False) -> str:
        """Return the new image's ID. From now on, new instances run what its description names."""
        version = f"{LAST_RELEASE.name}-1~debian13" if released else VERSION
        self.user.types(f"{command} --package {empty_deb(self.user.home / 'ready.deb', version=version)}")
        (image,) = re.findall(r"ami-\w+", self.main_tf.with_name("image.auto.tfvars").read_text())

        description = self.user.lab.aws("ec2").describe_images(ImageIds=[image])["Images"][0]["Description"]
        has = dict(re.findall(r"(\w+)=(\S+)", description))
        self.agents.set_default({LAST_RELEASE.name: self.agents.released, __version__: CHECKOUT}[has["agent"]])
        self.etcd_of_images[image] = str(versions.of_line(has["etcd"].rpartition(".")[0]).etcd)
        self.user.lab.change(images=self.etcd_of_images)
        return image

    def edit(self, pattern: str, text: str) -> None:
        edited, places = re.subn(pattern, lambda _: text, self.main_tf.read_text())
        assert places == 1, pattern
        self.main_tf.write_text(edited)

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

    def output(self, name: str) -> str:
        return self.user.types(f"{IN_ITS_FOLDER}terraform output -raw {name}")
