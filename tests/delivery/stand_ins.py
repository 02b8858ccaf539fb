"""Stand-ins for what needs the real internet: `python -m tests.delivery.stand_ins NAME [ARGUMENT ...]`.

They connect only to the lab. The public addresses that moto makes up are never dialled.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.client import Lab
from tests.kit.checkout import ROOT

OWN_ADDRESS = "203.0.113.7"
PACKER = ROOT / ".cache/tools/packer/bin/packer"
BASE_IMAGES = ("debian-12-amd64-20260101-1", "debian-13-amd64-20260101-1")

NOT_EMULATED = re.compile(r"^  provisioner .*?^  \}\n", re.DOTALL | re.MULTILINE)
"""The build instance does not boot."""

WITHOUT_S3_CONTROL = """provider "aws" {
  allowed_account_ids         = null
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}
"""
"""Provider 6 reads a bucket's tags from S3 Control, which the lab lacks. Without the account's ID, it asks S3."""


def curl(_lab: Lab, words: list[str]) -> int:
    assert words[-1] == "https://checkip.amazonaws.com"
    sys.stdout.write(f"{OWN_ADDRESS}\n")
    return 0


def packer(lab: Lab, words: list[str]) -> int:
    """Run Packer with its built-in Amazon plugin. It validates the template, and builds what is emulated."""
    if words[0] == "init":
        return 0 if "required_plugins" in Path(words[1]).read_text() else 1
    environment = os.environ | {"HTTPS_PROXY": lab.endpoint}  # keeps any other request on this machine
    if words[0] != "build":
        return subprocess.call([PACKER, *words], env=environment)
    source = 'source "amazon-ebs" "debian" {\n'
    skips = "".join(f"skip_{each} = true\n" for each in ("credential_validation", "metadata_api_check"))
    in_lab = f'{source}custom_endpoint_ec2 = "{lab.endpoint}"\ncommunicator = "none"\n{skips}'
    with TemporaryDirectory() as checkout:
        folder = Path(checkout, "packer")
        shutil.copytree(words[-1], folder, ignore=shutil.ignore_patterns("plugins.pkr.hcl"))
        Path(checkout, "systemd").symlink_to(Path(words[-1]).resolve().with_name("systemd"))  # the template uploads it
        template = Path(folder, "etcd.pkr.hcl")
        text = re.sub(r"  imds_support .*", "", template.read_text())  # newer than this plugin
        template.write_text(text)
        subprocess.run([PACKER, "validate", *words[1:-1], folder], env=environment, check=True)
        template.write_text(NOT_EMULATED.sub("", text).replace(source, in_lab).replace("[local.debian]", '["self"]'))
        return subprocess.call([PACKER, *words[:-1], folder], env=environment)


def terraform(_lab: Lab, words: list[str]) -> int:
    """Run Terraform with an override of the provider's settings, which exists only during the command."""
    override = Path(words[0].removeprefix("-chdir=") if words[0].startswith("-chdir=") else ".", "lab_override.tf")
    override.write_text(WITHOUT_S3_CONTROL)
    try:
        return subprocess.call([os.environ["REAL_TERRAFORM"], *words])
    finally:
        override.unlink()


def ssh(lab: Lab, words: list[str]) -> int:
    """Check that EC2 would admit the login, and run the command on the instance. A tunnel is only printed."""
    real = shutil.which("ssh", path=os.defpath)
    parsed = subprocess.check_output([str(real), "-G", "-T", *words], text=True)  # -G connects to nothing
    options = dict(line.split(" ", 1) for line in parsed.splitlines())
    ec2 = lab.aws("ec2")
    instances = ec2.get_paginator("describe_instances").paginate().search("Reservations[].Instances[]")
    (instance,) = (each for each in instances if each.get("PublicIpAddress") == options["hostname"])
    of_subnet = [{"Name": "association.subnet-id", "Values": [instance["SubnetId"]]}]
    (table,) = ec2.describe_route_tables(Filters=of_subnet)["RouteTables"]
    assert {each["DestinationCidrBlock"]: each["GatewayId"] for each in table["Routes"]}["0.0.0.0/0"].startswith("igw-")

    (group,) = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"][-1:]
    versions = ec2.describe_launch_template_versions(LaunchTemplateId=group["LaunchTemplate"]["LaunchTemplateId"])
    launch = versions["LaunchTemplateVersions"][-1]["LaunchTemplateData"]
    (rules,) = ec2.describe_security_groups(GroupIds=launch["SecurityGroupIds"])["SecurityGroups"]
    is_open = [(each["ToPort"], block["CidrIp"]) for each in rules["IpPermissions"] for block in each["IpRanges"]]
    assert is_open == [(22, f"{OWN_ADDRESS}/32")]
    (pair,) = ec2.describe_key_pairs(KeyNames=[launch["KeyName"]], IncludePublicKey=True)["KeyPairs"]
    key = subprocess.check_output(["ssh-keygen", "-y", "-f", options["identityfile"]], text=True)
    assert pair["PublicKey"].split()[:2] == key.split()[:2]

    if "localforward" in options:
        sys.stdout.write(f"forwards {options['localforward']}\n")
        return 0
    script = " ".join(words[words.index(f"admin@{options['hostname']}") + 1 :])
    login = [sys.executable, "-m", "agent.cli", "lab", "on", "--state-dir", str(lab.folder), instance["InstanceId"]]
    return subprocess.run(login, input=script, text=True, check=False).returncode


PROGRAMS = {each.__name__: each for each in (curl, packer, ssh, terraform)}

if __name__ == "__main__":
    sys.exit(PROGRAMS[sys.argv[1]](Lab.attach(Path(os.environ["LAB_STATE_DIR"])), sys.argv[2:]))
