"""A disk on data/ is known before a recovery, and a layout that can heal raises nothing after an upgrade."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from lab.client import Instance, Lab
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import wait_gone, wait_in_service
from tests.kit.lab.harness import a_follower, fetch, metrics, wait_until, wait_whole
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.recover_command import SURE, recover
from tests.kit.lab.recovery import PACE, QUICK, generations, on_machine, wait_recovered, wait_snapshot
from tests.kit.load import Writer
from tests.kit.releases import CHECKOUT, Release

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(600),
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root"),
    pytest.mark.tier("release"),
]

Mount = Callable[[Path], None]


@pytest.fixture
def mount(make_lab: MakeLab, tmp_path: Path) -> Iterator[Mount]:
    """Makes a folder a mount point, also under a running etcd. It is unmounted before the lab ends."""

    def bind(folder: Path) -> None:
        subprocess.run(["mount", "--bind", folder, folder], check=True)

    yield bind

    # A mount may have moved to the quarantine with its data.
    for line in reversed(Path("/proc/self/mounts").read_text().splitlines()):
        if Path(point := line.split()[1]).is_relative_to(tmp_path):
            subprocess.run(["umount", "--lazy", point], check=True)


def problems(instance: Instance) -> list[dict[str, Any]]:
    """Return the problems in this agent's status, after it has looked at AWS and the other agents again."""
    answer = wait_until(lambda: fetch(instance, "/status?fresh", 30), 60, "a status")
    found: list[dict[str, Any]] = json.loads(answer[1])["summary"]["problems"]
    return found


def test_a_disk_on_data_is_named_refuses_a_recovery_and_goes_with_its_instance(make_lab: MakeLab, mount: Mount) -> None:
    lab = make_lab(settings=QUICK, pace=PACE, launch_hook_s=3600, terminate_hook_s=3600)
    wait_in_service(lab, 3)
    wait_snapshot(lab, 1)
    faulty = a_follower(lab)
    also_faulty, sound = (each for each in lab.instances() if each.id != faulty.id)
    for each in (faulty, also_faulty):
        mount(each.disk / "data")

    wait_until(lambda: len(problems(sound)) == 2, 30, "status to name both instances", 1)
    status = on_machine(lab, sound, "status", "--check")
    assert status.returncode == 0
    assert status.stdout.startswith("Healthy, but a rejoin or a recovery would fail on ")
    assert "data is a mount point" in on_machine(lab, faulty, "doctor").stdout

    with Writer(lab) as writer:
        refused = on_machine(lab, sound, "recover", "--from", "latest", *SURE)
        assert refused.returncode == 1
        assert "data is a mount point" in refused.stderr
        assert generations(lab) == [1]
        writer.grows()

        # The advice is to replace the instance. Its hook would wait for an hour.
        groups = lab.aws("autoscaling")
        groups.terminate_instance_in_auto_scaling_group(InstanceId=faulty.id, ShouldDecrementDesiredCapacity=False)
        wait_gone(lab, faulty)
        wait_whole(lab, 3, 120)
    writer.assert_nothing_lost()
    wait_until(lambda: len(problems(sound)) == 1, 60, "status to name only the other instance", 1)


def alerting(lab: Lab) -> set[str]:
    """Return the problems of all agents, and the hazards that their metrics show, which fire EtcdQuorumEndangered."""
    found = {problem["what"] for each in lab.instances() for problem in problems(each)}
    for each in lab.instances():
        hazards = {name: value for name, value in (metrics(each) or {}).items() if "_hazard{" in name}
        assert hazards, "the agent has looked for hazards"
        found |= {name for name, value in hazards.items() if value == 1}
    return found


def test_a_released_cluster_that_can_heal_gets_no_new_alert(
    make_lab: MakeLab, release: Release, mount: Mount, tmp_path: Path
) -> None:
    """Its group has no hooks, its data is on the test machine's root volume, and one raft log has its own mount."""
    versions = Versions(release, tmp_path)
    lab = make_lab(**versions.lab, settings=QUICK, pace=PACE)
    wait_whole(lab, 3, 120)
    wait_snapshot(lab, 1)
    first, second, _ = lab.instances()
    mount(first.disk / "data/member/wal")
    (second.disk / "kept").mkdir()
    (second.disk / "quarantine").symlink_to("kept")
    before = alerting(lab)

    for each in lab.instances():
        versions.switch(lab, each, CHECKOUT)
    assert alerting(lab) == before
    assert on_machine(lab, first, "status", "--check").returncode == 0

    # The exit code of `doctor` says only whether a check has failed.
    doctor = on_machine(lab, first, "doctor", "--json")
    levels = {(finding["check"], finding["level"]) for finding in json.loads(doctor.stdout)["findings"]}
    failed = {check for check, level in levels if level == "failure"}
    assert ("lifecycle-hooks", "warning") in levels
    assert failed <= {"disk-latency", "etcd-fsync"}, "only the test machine's disk may fail"
    assert doctor.returncode == bool(failed)

    recover(lab, "--from", "latest")
    wait_recovered(lab, 2)
