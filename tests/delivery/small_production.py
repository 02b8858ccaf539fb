"""The production example with one member and no load balancer, which is cheap to change, and change.md's last steps."""

import re
import subprocess
from dataclasses import dataclass

from lab.client import Lab
from lab.spec import ACCOUNT
from tests.delivery.user import User
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until
from tests.kit.manual.pages import Block
from tests.kit.releases import LAST_RELEASE
from tests.kit.terraform import network_of

WITHIN_S = 400
IN_ITS_FOLDER = "cd ~/infra/etcd\n"
SMALL = """awk '{ print } /^  check_account =/ { print "size = 1"; print "load_balancer = false" }' main.tf >small
mv small main.tf
"""
"""Edits the example's `main.tf`."""


def prepare(user: User) -> None:
    """Give the user's shell a git identity and the operators' commands, and let Terraform ask nothing."""
    user.environment["TF_CLI_ARGS_apply"] = "-auto-approve -no-color"
    user.environment["PATH"] += f":{ROOT}/.venv/bin:{versions.default().folder}"
    user.types("git config --global user.name a; git config --global user.email a@example.com")


def make_a_clone_of_the_release(user: User) -> str:
    """Commit the user's files on top of the release, check the release out, and return the new commit."""
    prepare(user)
    history = subprocess.check_output(["git", "rev-parse", "--path-format=absolute", "--git-common-dir"], cwd=ROOT)
    said = user.types(f"""
        git init -q; git remote add origin "file://$PWD"
        echo {history.decode().strip()}/objects >.git/objects/info/alternates
        git rev-parse {LAST_RELEASE.commit} >.git/shallow
        git reset -q --soft {LAST_RELEASE.commit}; git add .; git commit -qm new; new=$(git rev-parse HEAD)
        git checkout -q {LAST_RELEASE.commit}; echo "$new"
    """)
    return said.split()[-1]


def public_subnet(lab: Lab) -> str:
    ec2 = lab.aws("ec2")
    subnet = ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][0]
    (table,) = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [subnet["VpcId"]]}])["RouteTables"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.create_route(RouteTableId=table["RouteTableId"], DestinationCidrBlock="0.0.0.0/0", GatewayId=gateway)
    return subnet["SubnetId"]


def create(user: User, steps: str, subnet: str) -> None:
    """Type production.md's steps 2 and 3 with the lab's network for their examples, and commit the folder."""
    network, ec2 = network_of(user.lab), user.lab.aws("ec2")
    examples = {
        "subnet-0public": subnet,
        "vpc-0abc": network["vpc_id"],
        '["$me"]': f'["arn:aws:iam::{ACCOUNT}:role/admin"]',  # the lab's operator has no role
        **{f'"subnet-0{zone[-1]}"': f'"{each}"' for zone, each in network["subnets"].items()},
    }
    for name in ("app", "ops", "prom"):
        group = ec2.create_security_group(GroupName=name, Description=name, VpcId=network["vpc_id"])
        examples[f"sg-0{name}"] = group["GroupId"]
    commits = "git init -q; git add main.tf .terraform.lock.hcl image-options.json ./*.tfvars; git commit -qm cluster"
    user.types(Block("production.md", steps + commits).filled(examples).script)


def running_image(lab: Lab) -> dict:
    (instance,) = lab.instances()
    ec2 = lab.aws("ec2")
    image_id = ec2.describe_instances(InstanceIds=[instance.id])["Reservations"][0]["Instances"][0]["ImageId"]
    return ec2.describe_images(ImageIds=[image_id])["Images"][0]


@dataclass
class ApplyAChange:
    """The steps of that section of change.md, by its blocks."""

    user: User
    applies: Block
    asks_the_group: Block
    status: Block

    def commit_and_apply(self) -> str:
        """Return what Terraform printed."""
        commits = "git add ./*.tf image.auto.tfvars image-options.json; git commit -qm change --allow-empty\n"
        return self.user.types(IN_ITS_FOLDER + commits + self.applies.script)

    def wait_for_the_refresh(self) -> None:
        groups = self.user.lab.aws("autoscaling")

        def has_ended() -> bool:
            newest = groups.describe_instance_refreshes(AutoScalingGroupName="prod")["InstanceRefreshes"][0]
            return newest["Status"] not in ("Pending", "InProgress")

        wait_until(has_ended, WITHIN_S, "the refresh", 1)
        assert self.user.types(self.asks_the_group.script) == '"Successful"\n'

    def wait_for_status(self, verdict: str = "Healthy") -> str:
        """Return the output of `status`, once a line begins with the verdict."""

        def shown() -> str:
            said = self.user.types(f"{self.status.script.strip()} || true")
            return said if re.search(f"(?m)^{verdict}", said) else ""

        return wait_until(shown, WITHIN_S, verdict, 5)
