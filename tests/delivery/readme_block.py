"""The README's Terraform block, with what the emulated account has in place of its examples."""

import re
import shutil
from pathlib import Path

from lab.client import Lab
from tests.kit.manual.pages import Block
from tests.kit.production_example import terraform_block
from tests.kit.terraform import EXAMPLE, network_of

ON_CALL, APP = "on-call", "app"
"""The block's IAM roles for its operators and its client."""
GIT_SOURCE = re.compile(r'"git::[^"]*"')


def security_group(lab: Lab, name: str) -> str:
    """Return the ID of the user's own security group with this name. It is created if it does not exist."""
    ec2 = lab.aws("ec2")
    found = ec2.describe_security_groups(Filters=[{"Name": "group-name", "Values": [name]}])["SecurityGroups"]
    if found:
        return found[0]["GroupId"]
    (vpc,) = ec2.describe_vpcs(Filters=[{"Name": "cidr", "Values": [lab.block.cidr]}])["Vpcs"]
    return ec2.create_security_group(GroupName=name, Description=name, VpcId=vpc["VpcId"])["GroupId"]


def with_the_labs_ids(text: str, lab: Lab) -> str:
    """Return Terraform's text with real IDs for the examples that it has. Creates the groups and the roles it names."""
    network, iam = network_of(lab), lab.aws("iam")
    existing = {each["RoleName"] for each in iam.list_roles()["Roles"]}
    for role in {ON_CALL, APP} - existing:
        if f'"{role}"' in text:
            iam.create_role(RoleName=role, AssumeRolePolicyDocument="{}")

    text = text.replace("vpc-0abc", network["vpc_id"])
    text = re.sub(r'"subnet-0?([abc])"', lambda zone: f'"{network["subnets"][lab.region + zone[1]]}"', text)
    return re.sub(r"sg-0(app|ops|prom)\b", lambda name: security_group(lab, name[1]), text)


def pinned_to(clone: Path, commit: str, lab: Lab) -> str:
    """Return the block of the clone's README as production.md has a user fill it in."""
    block = Block("README.md", terraform_block((clone / "README.md").read_text()))
    return with_the_labs_ids(block.filled({"REPOSITORY_URL": f"file://{clone}", "COMMIT": commit}).script, lab)


def beside_the_modules(folder: Path) -> str:
    """Copy this checkout's modules into a folder, and return the block that calls them there, without git."""
    shutil.copytree(EXAMPLE / "modules", folder / "modules", ignore=shutil.ignore_patterns(".terraform"))
    return GIT_SOURCE.sub('"./modules/etcd-cluster"', terraform_block())


def with_arguments(main_tf: str, lines: str) -> str:
    """Return the text with these lines added to the block `module "etcd"`."""
    edited, places = re.subn(r'(?m)^module "etcd" {\n', lambda opening: opening[0] + lines, main_tf)
    assert places == 1
    return edited


def edit(file: Path, pattern: str, text: str) -> None:
    """Replace the one place in a file that has this pattern."""
    edited, places = re.subn(pattern, lambda _: text, file.read_text())
    assert places == 1, pattern
    file.write_text(edited)
