"""`make aws-check`: the Terraform example on AWS under a throw-away name, through its whole life, and away again.

It asks before it spends money. Whatever happens after that, a failure or Ctrl-C, ends in `terraform destroy`. The lab's
own test runs the same program against the emulated AWS: `--endpoint` is the only difference.
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from agent import __version__
from tests.aws_check import prices
from tests.aws_check.account import require_room
from tests.aws_check.cluster import Cluster, failed_launches
from tests.aws_check.place import NotHere, Place, look
from tests.aws_check.report import Report, without_accounts
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until
from tests.kit.terraform import Terraform, TerraformFailed, copied_to

SIZE = 3
WRITES = 20
HOURS = 1.5
PATIENCE_S = 30 * 60
FAILED, REFUSED, INTERRUPTED = 1, 2, 130
TROUBLE = (TerraformFailed, AssertionError, ClientError, BotoCoreError, OSError, subprocess.SubprocessError)
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
INHERITED = ("TF_CLI_CONFIG_FILE", "TF_PLUGIN_CACHE_DIR", "TF_VAR_instance_type", "TF_VAR_load_balancer", "TF_VAR_tags")
"""Of terraform's environment. Others may name the state, the bucket or the DNS name of a real cluster."""
LEFT = "terraform destroy failed, and what is left in AWS costs money: run `make aws-check CHECK=--clean`"


def say(text: str) -> None:
    """To the operator, at once. A terminal that has gone must not keep anything from being destroyed."""
    with suppress(OSError):
        os.write(sys.stdout.fileno(), f"{text}\n".encode())


@dataclass(frozen=True)
class Aws:
    """Clients of one region, of AWS or of an emulator."""

    region: str
    endpoint: str

    def client(self, service: str) -> Any:
        make: Any = boto3.client
        return make(service, region_name=self.region, endpoint_url=self.endpoint or None)

    @property
    def environment(self) -> dict[str, str]:
        """For the agent's own commands, which know no `--endpoint`."""
        named = {"AWS_ENDPOINT_URL": self.endpoint} if self.endpoint else {}
        return {**os.environ, "AWS_REGION": self.region, **named}


def main(arguments: Sequence[str]) -> int:
    args = parser().parse_args(arguments)
    left = left_over(args.work)
    if args.clean:
        return FAILED if [each for each in left if not destroyed(each)] else 0
    if left:
        names = ", ".join(each.name for each in left)
        say(f"an earlier check left something in AWS ({names}): destroy it first, by `make aws-check CHECK=--clean`")
        return REFUSED
    if not (args.region and args.subnets and args.image):
        say("--region, --subnets and --image are needed: docs/get-started/production.md#check-it-on-your-account")
        return REFUSED
    aws = Aws(args.region, args.endpoint)
    try:
        place = look(aws.client("ec2"), args.subnets.split(","), args.image, args.client)
        instance_type = os.environ.get("TF_VAR_instance_type", prices.INSTANCE_TYPE)  # noqa: SIM112 - Terraform's name
        require_room(aws.client, place, instance_type, SIZE + 1, say)  # a group launches a replacement first
    except (NotHere, ClientError, BotoCoreError, ValueError) as error:
        say(f"nothing was made: {error}")
        return REFUSED
    if not consents(place, args):
        say("nothing was made")
        return REFUSED
    return run(aws, place, args)


def parser() -> argparse.ArgumentParser:
    found = argparse.ArgumentParser(prog="make aws-check", description=__doc__)
    found.add_argument("--region", default=os.environ.get("AWS_DEFAULT_REGION", ""), help="default: AWS_DEFAULT_REGION")
    found.add_argument("--subnets", default="", metavar="ID,ID,ID", help="private subnets, one a zone")
    found.add_argument("--image", default="", metavar="AMI", help="built by packer/")
    found.add_argument("--client", default="", metavar="CIDR", help="whence this machine reaches the subnets")
    found.add_argument("--clean", action="store_true", help="only destroy what an earlier check left")
    found.add_argument("--report", type=Path, default=ROOT / "dist" / "aws-check.md", help="default: %(default)s")
    found.add_argument(
        "--work",
        type=Path,
        default=ROOT / ".cache" / "aws-check",
        help="keeps terraform's state (default: %(default)s)",
    )
    found.add_argument("--endpoint", default="", metavar="URL", help="an emulator's; default: AWS")
    return found


def consents(place: Place, args: argparse.Namespace) -> bool:
    """Whether the operator types yes to the price."""
    say(
        f"This makes a cluster of {SIZE} instances in {place.vpc_id} ({args.region}), and destroys it again. It takes "
        f"about an hour and costs about {prices.total(hours=HOURS):.2f} USD (prices of {prices.REGION}, "
        f"{prices.LOOKED_UP}, without traffic and taxes). If it cannot be destroyed, it goes on costing "
        f"{prices.total() / 30:.0f} USD a day."
    )
    say('Type "yes" to go on:')
    return sys.stdin.readline().strip() == "yes"


# ---- the run -----------------------------------------------------------------------------------------------------


def run(aws: Aws, place: Place, args: argparse.Namespace) -> int:
    """Apply, live, destroy, report. Its exit code is 0 only if each of them went well."""
    name = f"check-{secrets.token_hex(3)}"
    folder = args.work / name
    report = Report(
        {
            "date": f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC",
            "region": aws.region + (" (emulated)" if aws.endpoint else ""),
            "agent": __version__,
            "etcdctl": str(versions.default()),
        }
    )
    for number in SIGNALS:
        signal.signal(number, interrupt_once)
    code = 0
    folder.mkdir(parents=True)
    try:
        terraform = terraform_in(folder, fresh=True)
        variables = {"name": name, "region": aws.region, "aws_endpoint": aws.endpoint, "tls": "ca"}
        given = {**variables, **place.variables(), "force_destroy": True}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(given))
        live(terraform, aws, name, report)
    except KeyboardInterrupt:
        report.failed("interrupted")
        code = INTERRUPTED
    except TROUBLE as error:
        report.failed(str(error))
        code = FAILED
    finally:
        ignore_signals()
        say("destroying everything; this cannot be interrupted")
        with suppress(TerraformFailed), report.step("destroy everything"):
            if not destroyed(folder):
                say(LEFT)
                raise TerraformFailed(LEFT)
        args.report.parent.mkdir(parents=True, exist_ok=True)
        args.report.write_text(report.text())
        say(f"{without_accounts(report.failure) or 'passed'}\nreport: {args.report}")
    return code or (FAILED if report.failure else 0)


def interrupt_once(*_: object) -> None:
    """A closed terminal sends several signals, and the second would interrupt the cleaning up."""
    ignore_signals()
    raise KeyboardInterrupt


def ignore_signals() -> None:
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def live(terraform: Terraform, aws: Aws, name: str, report: Report) -> None:
    """The cluster's whole life. Raises one of TROUBLE where something is not as it should be."""

    def step(what: str, action: Callable[[], object]) -> None:
        say(what)
        with report.step(what):
            try:
                action()
            except (TerraformFailed, AssertionError) as error:
                reasons = failed_launches(aws.client("autoscaling"), name)
                raise type(error)("\n".join([str(error), *reasons])) from error

    def wait(what: str, condition: Callable[[], object]) -> None:
        step(what, lambda: wait_until(condition, PATIENCE_S, what, every_s=2.0))

    step("terraform apply", lambda: terraform("apply", "-input=false", "-no-color", "-auto-approve"))
    outputs = terraform.outputs()
    folder = terraform.folder.parent
    cluster = Cluster(
        name=name,
        groups=tuple(outputs["groups"]),
        ec2=aws.client("ec2"),
        autoscaling=aws.client("autoscaling"),
        etcdctl=versions.default().etcdctl,
        certificates=folder / "client",
    )
    step("issue a client's certificate", lambda: issue(folder, outputs["config_toml"], aws.environment))
    wait("three voters", lambda: cluster.whole(SIZE))

    step("write", lambda: write(cluster, "first"))
    leader = wait_until(cluster.leader, PATIENCE_S, "a leader", every_s=2.0)
    step("terminate the leader", lambda: cluster.ec2.terminate_instances(InstanceIds=[leader]))
    wait("its replacement votes", lambda: leader not in cluster.instances() and cluster.whole(SIZE))
    step("every write is there", lambda: complete(cluster))
    step("write again", lambda: write(cluster, "second"))

    wanted = cluster.desired()
    step("scale to zero", lambda: cluster.scale(dict.fromkeys(wanted, 0)))
    wait("no instance is left", lambda: not cluster.instances("pending", "running", "stopping", "shutting-down"))
    step("scale back", lambda: cluster.scale(wanted))
    wait("three voters again", lambda: cluster.whole(SIZE))
    step("every write is still there", lambda: complete(cluster))


def issue(folder: Path, config_toml: str, environment: Mapping[str, str]) -> None:
    """`etcd-asg-agent tls issue` with the operator's credentials."""
    config = folder / "config.toml"
    config.write_text(config_toml)
    words = ["tls", "issue", "--client", "check", "--out", str(folder / "client"), "--config", str(config)]
    done = subprocess.run(
        [sys.executable, "-m", "agent.cli", *words],
        cwd=ROOT, env=dict(environment), capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr


def write(cluster: Cluster, prefix: str) -> None:
    for number in range(WRITES):
        key = f"{prefix}/{number}"
        wait_until(partial(cluster.put, key, secrets.token_hex(8)), PATIENCE_S, f"{key} is acknowledged")


def complete(cluster: Cluster) -> None:
    """Raises where an acknowledged write is gone."""
    answers: list[list[str]] = []

    def answered() -> bool:
        missing = cluster.missing()
        answers.extend([] if missing is None else [missing])
        return bool(answers)

    wait_until(answered, PATIENCE_S, "a member reads every key", every_s=2.0)
    assert not answers[0], f"of {len(cluster.written)} acknowledged writes these are gone: {answers[0]}"


# ---- and away again ----------------------------------------------------------------------------------------------


def terraform_in(folder: Path, *, fresh: bool = False) -> Terraform:
    kept = {name: value for name, value in os.environ.items() if name in INHERITED or not name.startswith("TF_")}
    environment = {**kept, "TF_IN_AUTOMATION": "1", "CHECKPOINT_DISABLE": "1"}
    program = "tofu" if shutil.which("tofu") and not shutil.which("terraform") else "terraform"
    if fresh:
        return copied_to(folder, environment, program=program)
    return Terraform(folder / "example", environment, program)


def left_over(work: Path) -> list[Path]:
    """The folders of earlier checks: each goes only after everything in AWS has gone."""
    return sorted(work.glob("check-*"))


def destroyed(folder: Path) -> bool:
    """Whether nothing is left: neither what terraform made nor the certificate authority, which the agents made."""
    terraform = terraform_in(folder)
    variables = terraform.folder / "terraform.tfvars.json"
    if not variables.exists():
        shutil.rmtree(folder)
        return True
    given = json.loads(variables.read_text())
    for _ in range(3):
        try:
            terraform("destroy", "-input=false", "-no-color", "-auto-approve")
            forget_authority(Aws(given["region"], given["aws_endpoint"]).client("ssm"), given["name"])
        except TROUBLE as error:
            say(without_accounts(str(error)))
        else:
            shutil.rmtree(folder)
            return True
    return False


def forget_authority(ssm: Any, name: str) -> None:
    """Every parameter below the cluster's path."""
    pages = ssm.get_paginator("get_parameters_by_path").paginate(Path=f"/etcd-asg-agent/{name}", Recursive=True)
    for each in [each["Name"] for page in pages for each in page["Parameters"]]:
        ssm.delete_parameter(Name=each)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
