"""The module's default TLS mode: a new cluster gets mutual TLS, and an existing one keeps its mode."""

import json
import re
import shutil
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509

from lab.client import Lab
from lab.spec import ACCOUNT, REGION
from tests.delivery.account import strict_account
from tests.kit.etcd import versions
from tests.kit.lab.harness import running_lab, wait_until
from tests.kit.lab.instance_role import denials
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Block, tokens
from tests.kit.releases import LAST_RELEASE
from tests.kit.terraform import EXAMPLE, NEWEST, Terraform, TerraformFailed, emulated, example_in, network_of

pytestmark = [
    pytest.mark.delivery,
    pytest.mark.tier("release"),
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not shutil.which("terraform"), reason="`make tools` fetches Terraform"),
]

UNASKED = ("-input=false", "-no-color", "-auto-approve")
WITHIN_S = 400


def root_module(folder: Path, lab: Lab, main_tf: str) -> Terraform:
    """Return Terraform in FOLDER/infra, with this `main.tf`. Only its environment names the emulated AWS."""
    (folder / "infra/main.tf").write_text(main_tf)
    way = {"AWS_ENDPOINT_URL": lab.endpoint, "AWS_REGION": REGION}
    terraform = Terraform(folder / "infra", emulated(folder) | way)
    terraform("init", "-input=false", "-no-color")
    return terraform


def readmes_example(folder: Path, lab: Lab) -> Terraform:
    """Return the README's block beside a clone, with the lab's IDs for its examples."""
    (text,) = (token.content for place, token in tokens() if place.startswith("README.md") and token.info == "hcl")
    network = network_of(lab)
    group = lab.aws("ec2").create_security_group(GroupName="app", Description="app", VpcId=network["vpc_id"])
    examples = {"ami-0abc": network["image_id"], "vpc-0abc": network["vpc_id"], "sg-0app": group["GroupId"]}
    examples |= {f'"subnet-{zone[-1]}"': f'"{subnet}"' for zone, subnet in network["subnets"].items()}

    shutil.copytree(EXAMPLE / "modules", folder / "infra/etcd-asg-agent/terraform-example/modules")
    return root_module(folder, lab, Block("README.md", text).filled(examples).script)


def test_the_readmes_cluster_admits_only_clients_with_a_certificate(tmp_path: Path) -> None:
    with running_lab(strict_account(), tmp_path / "lab") as lab, own_machine(lab) as bare:
        terraform = readmes_example(tmp_path, lab)
        terraform("apply", *UNASKED)
        printed = terraform.outputs()
        machine = bare.having(PATH=f"{versions.default().folder}:{bare.environment['PATH']}")

        issued = machine.execute(["sh", "-c", printed["first_client"]])
        assert issued.returncode == 0, issued.stderr
        certificate = x509.load_pem_x509_certificate((machine.home / "app/app.crt").read_bytes())
        assert (certificate.not_valid_after_utc - datetime.now(UTC)).days == 364

        # The load balancer's name is in no DNS.
        wait_until(lambda: len(lab.balancer().chosen) == 3, WITHIN_S, "three targets", 1)
        address = f"localhost:{lab.balancer().url.rpartition(':')[2]}"
        connects = re.sub(r"(?<=https://)\S+", address, printed["etcdctl"])
        written = machine.execute(["sh", "-c", f"{connects} && etcdctl put hello world && etcdctl get hello"])
        assert written.stdout.endswith("OK\nhello\nworld\n"), written.stderr

        for without_certificate in (f"https://{address} --cacert app/ca.crt", f"http://{address}"):
            refused = machine.execute(["sh", "-c", f"etcdctl --endpoints {without_certificate} put hello stranger"])
            assert "context deadline exceeded" in refused.stderr
        assert machine.execute(["sh", "-c", f"{connects} && etcdctl get hello"]).stdout.endswith("hello\nworld\n")
        assert denials(lab) == []

        report = type_on(lab, "any", Block("a test", "etcd-asg-agent doctor --json 2>/dev/null || true"))
        findings = {finding["check"]: finding for finding in json.loads(report)["findings"]}
        assert findings["etcd-version"]["level"] == "ok", findings["etcd-version"]
        assert [each for each in terraform.changes() if each["type"] == "aws_s3_bucket"] == [], "the mark stays"


def test_the_newest_provider_marks_a_new_bucket_too(tmp_path: Path) -> None:
    """It sends the tags with the request that creates the bucket."""
    terraform, only_the_bucket = example_in(tmp_path, NEWEST), "-target=module.etcd.aws_s3_bucket.this"
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(network_of(lab)))
        terraform("apply", *UNASKED, only_the_bucket)
        assert terraform.changes(only_the_bucket) == []


def test_a_bucket_without_the_mark_never_gets_it_and_needs_the_line_for_tls(tmp_path: Path) -> None:
    """A cluster that was created while the default was "off" keeps such a bucket through every upgrade."""
    terraform, only_the_bucket = example_in(tmp_path), "-target=module.etcd.aws_s3_bucket.this"
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(network_of(lab) | {"name": "prod"}))
        terraform("apply", *UNASKED, only_the_bucket, "-var=tls=off")
        s3, bucket = lab.aws("s3"), f"prod-etcd-{ACCOUNT}"
        s3.delete_bucket_tagging(Bucket=bucket)

        terraform("apply", *UNASKED, only_the_bucket, "-var=tls=off", '-var=tags={team="a"}')
        assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == [{"Key": "team", "Value": "a"}]
        with pytest.raises(TerraformFailed, match='tls = "off"'):
            terraform.plan(only_the_bucket)


def test_the_released_production_example_needs_no_new_line(tmp_path: Path) -> None:
    """A plan reads only AWS, so the instances run no agent."""
    LAST_RELEASE.check_out(tmp_path / "checkout", EXAMPLE.name)
    released, infra = tmp_path / "checkout" / EXAMPLE.name, tmp_path / "infra"
    with running_lab(replace(strict_account(), agent_command=("sleep", "infinity")), tmp_path / "lab") as lab:
        shutil.copytree(released / "modules", infra / "modules")
        variables = {name: value for name, value in network_of(lab).items() if name != "aws_endpoint"}
        variables |= {"name": "prod", "alarm_email": "oncall@example.com", "tls_operators": []}
        variables |= {"client_security_groups": {}, "metrics_security_groups": {}}
        (infra / "terraform.tfvars.json").write_text(json.dumps(variables))
        (infra / "override.tf").write_text('module "etcd" {\n  wait_for_capacity_timeout = "0"\n}\n')
        main_tf = re.sub(r'"git::.*"', '"./modules/etcd-cluster"', (released / "production/main.tf").read_text())
        terraform = root_module(tmp_path, lab, main_tf)
        terraform("apply", *UNASKED)

        shutil.rmtree(infra / "modules")
        shutil.copytree(EXAMPLE / "modules", infra / "modules")
        planned = {each["address"]: each["change"]["actions"] for each in terraform.plan()}

    assert planned["module.etcd.aws_launch_template.this"] == planned["module.etcd.aws_s3_bucket.this"] == ["no-op"]
    assert [address for address, actions in planned.items() if "delete" in actions] == []
