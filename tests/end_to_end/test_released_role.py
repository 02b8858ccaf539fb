"""A role from before the log archive: the archive is off, the commands say why, and the cluster stays healthy."""

import json
from typing import Any

import pytest

from lab.client import Lab
from tests.kit.lab.evidence import events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import metrics, summary_of, wait_until, wait_whole
from tests.kit.lab.instance_role import RolePolicy, denials
from tests.kit.lab.observation import sample
from tests.kit.lab.recovery import PACE, QUICK, document, keys, on_machine
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SIDS = ("WriteLogArchive", "ExpireLogArchive")
SETTINGS: dict[str, Any] = {**QUICK, "snapshots": {"interval": "10s"}}


def backups(lab: Lab) -> dict[str, Any]:
    found: dict[str, Any] = summary_of(lab.instances()[0]).get("backups", {})
    return found


def doctor(lab: Lab) -> dict[str, dict[str, str]]:
    """Return the findings by check, after asserting that none fails, except those on this machine's disk."""
    findings = json.loads(on_machine(lab, lab.instances()[0], "doctor", "--json").stdout)["findings"]
    assert {each["check"] for each in findings if each["level"] == "failure"} <= {"disk-latency", "etcd-fsync"}
    return {each["check"]: each for each in findings}


def test_the_archive_is_off_until_the_printed_statements_are_granted(make_lab: MakeLab) -> None:
    lab = make_lab(instances=0, settings=SETTINGS, pace=PACE, enforces_iam=True)
    policy = RolePolicy(lab)
    needed = [each for each in policy.statements() if each["Sid"] in SIDS]
    for sid in SIDS:
        policy.without(sid)
    lab.scale(3)
    wait_whole(lab, 3, 120)
    with Writer(lab):
        wait_until(lambda: sample(lab, "shipper_state", state="denied") == 3, 120, "three denied agents")
        wait_until(lambda: sample(lab, "tasks_total", task="Drill", outcome="done"), 120, "a restore test")
        wait_until(lambda: len(denials(lab)) >= 12, 120, "several tries of each agent")
        wait_until(lambda: summary_of(lab.instances()[0]).get("health") == "healthy", 120, "a healthy verdict")

        status = on_machine(lab, lab.instances()[0], "status", "--check")
        verdict = "Healthy, but the log archive is off, because S3 denies it."
        assert (status.returncode, status.stdout.splitlines()[0]) == (0, verdict)
        printed = [json.loads(line) for line in status.stdout.splitlines() if line.strip().startswith("{")]
        assert printed == needed
        finding = doctor(lab)["log-archive"]
        assert finding["level"] == "warning"
        assert json.loads(f"[{finding['fix'].partition(': ')[2]}]") == needed

        assert keys(lab, "log/") == []
        assert sample(lab, "aws_requests_total", result="denied") == 0, "EtcdAgentDenied"
        assert sample(lab, "unknown_reads_total", ignorance="denied") == 0, "EtcdAgentCannotTell"
        assert [document(lab, each)["result"] for each in keys(lab, "drills/")][:1] == ["passed"], "EtcdDrillFailed"
        assert (metrics(lab.instances()[0]) or {})['etcd_asg_agent_log_archive_state{state="denied"}'] == 1
        for each in lab.instances():
            about = [line for line in events(each) if "log archive" in json.dumps(line)]
            warnings = [line for line in about if line["level"] == "warning"]
            assert len(warnings) == 1, warnings

        policy.put([*policy.statements(), *printed])
        wait_until(lambda: backups(lab)["log_archive"]["state"] == "shipping", 330, "the archive to start", 1)
        wait_until(lambda: backups(lab)["log_archive"]["unsaved_since"], 60, "the archive to count", 1)
    wait_until(lambda: backups(lab)["unsaved_seconds"] == 0, 60, "an idle cluster to lose nothing", 1)
    assert doctor(lab)["log-archive"]["level"] == "ok"
