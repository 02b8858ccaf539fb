"""`make aws-check` against the emulated AWS: the program that an operator runs, with another endpoint.

It has no NAT gateways or prices, and the name of its load balancer is in no DNS. Its CloudWatch evaluates no alarm, so
`evaluating_alarms` stands in for that.
"""

import re
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from lab.client import Lab
from lab.spec import ACCOUNT, REGION, LabSpec
from tests.delivery.account import assert_nothing_left, strict_account
from tests.kit.aws_delays import Delay
from tests.kit.checkout import ROOT
from tests.kit.lab.harness import running_lab, wait_until
from tests.kit.lab.log_archive import CHUNK_UPLOADS, SETTINGS
from tests.kit.terraform import EXAMPLE, copied_to, emulated, network_of
from tools.aws_check.alarm import Alarm
from tools.aws_check.assumptions import Assumption
from tools.aws_check.scenarios import SCENARIOS

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(3000)]


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """No snapshot is taken by schedule, so only the log archive has the last writes."""
    settings = SETTINGS | {"timing": SETTINGS["timing"] | {"drain": "0s"}}
    with running_lab(replace(strict_account(), settings=settings), tmp_path_factory.mktemp("aws-check") / "lab") as lab:
        yield lab


class Check:
    """The program, in a folder of its own."""

    def __init__(self, lab: Lab, folder: Path, *words: str, piped: bool = False, **environment: str) -> None:
        network = network_of(lab)
        self.report = folder / "report.md"
        self.work = folder / "work"
        self.log = folder / "check.log"
        where = ["--region", REGION, "--endpoint", lab.endpoint, "--image", network["image_id"]]
        files = [
            "--subnets",
            ",".join(network["subnets"].values()),
            "--work",
            str(self.work),
            "--report",
            str(self.report),
        ]
        with self.log.open("w") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "tools.aws_check", *where, *files, *words],
                cwd=ROOT, env=emulated(folder) | environment, text=True,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE if piped else output, stderr=subprocess.STDOUT,
            )  # fmt: skip

    def answer(self, text: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(text)
        self.process.stdin.close()

    def has_said(self, text: str) -> bool:
        return text in self.log.read_text()


def test_without_a_yes_nothing_is_made(lab: Lab, tmp_path: Path) -> None:
    check = Check(lab, tmp_path)
    check.answer("y\n")
    assert check.process.wait() == 2
    assert "costs about" in check.log.read_text()
    assert "not checked" not in check.log.read_text()
    assert not check.report.exists()
    assert_nothing_left(lab)


def test_instances_over_the_quota_are_refused_before_the_question(lab: Lab, tmp_path: Path) -> None:
    check = Check(lab, tmp_path, TF_VAR_instance_type="m6i.4xlarge")
    check.answer("")
    assert check.process.wait() == 2
    assert "may run 32 vCPUs" in check.log.read_text()
    assert "costs about" not in check.log.read_text()


def test_a_quota_that_may_not_be_read_is_named_and_refuses_nothing(lab: Lab, tmp_path: Path) -> None:
    with lab.injecting(operation="GetServiceQuota", status=403):
        check = Check(lab, tmp_path, TF_VAR_instance_type="m6i.4xlarge")
        check.answer("")
        assert check.process.wait() == 2
    assert "not checked: the vCPU quota" in check.log.read_text()
    assert "costs about" in check.log.read_text()


def inventory(lab: Lab) -> dict[str, int]:
    """Count the kinds of resources that `assert_nothing_left` does not look at."""
    kinds = {
        "LoadBalancers": lab.aws("elbv2").describe_load_balancers,
        "TargetGroups": lab.aws("elbv2").describe_target_groups,
        "Volumes": lab.aws("ec2").describe_volumes,
        "SecurityGroups": lab.aws("ec2").describe_security_groups,
        "LaunchTemplates": lab.aws("ec2").describe_launch_templates,
        "Roles": lab.aws("iam").list_roles,
        "MetricAlarms": lab.aws("cloudwatch").describe_alarms,
        "DashboardEntries": lab.aws("cloudwatch").list_dashboards,
    }
    kms = lab.aws("kms")
    keys = (kms.describe_key(KeyId=each["KeyId"])["KeyMetadata"] for each in kms.list_keys()["Keys"])
    billed = sum("etcd" in each["Description"] and each["KeyState"] != "PendingDeletion" for each in keys)
    return {name: len(read()[name]) for name, read in kinds.items()} | {"Keys": billed}


def keys_below(folder: Path) -> list[Path]:
    """Return the files with a private key. A check's folder is also its home."""
    files = (each for each in folder.rglob("*") if each.is_file() and not each.is_symlink())
    return [each for each in files if b"PRIVATE KEY" in each.read_bytes()]


def report_of(
    lab: Lab, folder: Path, code: int, *words: str, meanwhile: Callable[[Check], None] | None = None, **environment: str
) -> str:
    """Run the check to its end, which must have this exit code and leave nothing. Killed, it would leave no key.

    `meanwhile` is called when the first scenario's client begins to write.
    """
    before, check = inventory(lab), Check(lab, folder, *words, **environment)
    check.answer("yes\n")
    wait_until(lambda: check.has_said("the client writes") or check.process.poll() is not None, 1800, "a scenario", 1)
    if meanwhile is not None:
        meanwhile(check)
    keys_meanwhile = keys_below(folder)
    assert check.process.wait() == code, check.log.read_text()
    assert keys_meanwhile == []
    assert_nothing_left(lab)
    assert (inventory(lab), list(check.work.iterdir())) == (before, [])
    return check.report.read_text()


def events_in(report: str) -> list[str]:
    return re.findall(r"^\| ([a-z-]+) \| \d+\.\d \|", report, re.MULTILINE)


@contextmanager
def evaluating_alarms(lab: Lab) -> Iterator[None]:
    """Judge each alarm on the metric NeedsOperator by its last 90 s. AWS would wait for twelve minutes."""
    cloudwatch = lab.aws("cloudwatch")
    has_ended = threading.Event()

    def evaluate() -> None:
        for described in cloudwatch.describe_alarms()["MetricAlarms"]:
            name = described["AlarmName"]
            if described.get("MetricName") == "NeedsOperator":
                values = Alarm(cloudwatch, name).values(within=timedelta(seconds=90))
                is_silent = not values and described["TreatMissingData"] == "breaching"
                state = "ALARM" if is_silent or any(value > described["Threshold"] for value in values) else "OK"
                cloudwatch.set_alarm_state(AlarmName=name, StateValue=state, StateReason="evaluated by the test")

    def keep_evaluating() -> None:
        while not has_ended.wait(5):
            with suppress(ClientError, AssertionError):  # the check has just destroyed the alarm
                evaluate()

    thread = threading.Thread(target=keep_evaluating, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def test_the_alarm_can_be_checked_alone(lab: Lab, tmp_path: Path) -> None:
    with evaluating_alarms(lab):
        report = report_of(lab, tmp_path, 0, "--only=alarm", TF_VAR_load_balancer="false")
    assert f"| {Assumption.SENDS} | not tried (passed on the emulator) |" in report
    assert f"| {Assumption.ALARMS} | not tried (passed on the emulator) |" in report
    assert f"| {Assumption.SILENCE} | not tried (passed on the emulator) |" in report


def test_it_lives_its_whole_life_and_leaves_nothing(lab: Lab, tmp_path: Path) -> None:
    with evaluating_alarms(lab):
        report = report_of(lab, tmp_path, 0)
    assert "# AWS check: passed (emulated)" in report
    assert "client: through the load balancer" in report
    assert "http.tls" in report
    assert events_in(report) == list(SCENARIOS)
    assert re.search(rf"{Delay.BOOT.what} \| 60 \| leader: \d+; .*stopped-majority: \d+, \d+;", report)
    assert report.count("| each member refuses a write outside the prefix |") == 3
    assert report.count("passed on the emulator") == list(Assumption).index(Assumption.DESTROYS) + 1
    assert "confirmed" not in report
    assert ACCOUNT not in report


@pytest.mark.tier("release")
def test_it_fails_on_a_planted_loss_of_writes_and_leaves_nothing(lab: Lab, tmp_path: Path) -> None:
    def fail_all_backups(check: Check) -> None:
        with lab.injecting(**CHUNK_UPLOADS, status=500), lab.injecting(service="s3", match="/snapshots/", status=500):
            wait_until(lambda: check.has_said("three voters serve again"), 300, "the loss of all instances", 1)

    report = report_of(lab, tmp_path, 1, "--only=total-loss", meanwhile=fail_all_backups, TF_VAR_load_balancer="false")
    assert "# AWS check: failed" in report
    assert "are gone, such as /app/total-loss/" in report
    assert f"| {Assumption.STAYS_CLOSED} | not tried (passed on the emulator) |" in report
    assert f"| {Assumption.ARCHIVES} | not tried (failed on the emulator) |" in report
    assert events_in(report) == ["total-loss"]


def test_the_state_of_an_operators_own_cluster_is_out_of_its_reach(tmp_path: Path) -> None:
    theirs, state = tmp_path / "theirs", tmp_path / "prod.tfstate"
    shutil.copytree(EXAMPLE, theirs, ignore=shutil.ignore_patterns(".terraform*"))
    state.write_text('{"version": 4, "outputs": {"name": {"value": "prod", "type": "string"}}}')
    with (theirs / "versions.tf").open("a") as versions:
        versions.write(f'terraform {{\n  backend "local" {{\n    path = "{state}"\n  }}\n}}\n')
    (theirs / "more.tf").write_text('resource "terraform_data" "theirs" {}\n')
    copy = copied_to(tmp_path, emulated(tmp_path), theirs)
    assert copy.outputs() == {}
    assert "terraform_data.theirs" not in copy("graph")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_an_interrupt_destroys_everything_too(lab: Lab, tmp_path: Path, number: signal.Signals) -> None:
    """Also where its output has no reader any more, and the shell has variables of another cluster."""
    check = Check(lab, tmp_path, piped=True, TF_VAR_load_balancer="false", TF_VAR_bucket_name=LabSpec.bucket)
    check.answer("yes\n")
    wait_until(lambda: [each for each in lab.instances() if each.living], 600, "the first instance")
    assert check.process.stdout is not None
    check.process.stdout.close()
    check.process.send_signal(number)
    assert check.process.wait() == 130
    assert "interrupted" in check.report.read_text()
    assert not list(check.work.iterdir())
    assert_nothing_left(lab)
