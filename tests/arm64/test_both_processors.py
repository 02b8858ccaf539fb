"""A cluster moves from amd64 to arm64, and each processor recovers it from the backups of the other."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.spec import LAUNCH_HOOK_S, TERMINATE_HOOK_S, LabSpec
from tests.arm64.emulation import PACKAGE, Programs, processors_of_libraries
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab import group, recovery
from tests.kit.lab.etcd_upgrade import roll_out
from tests.kit.lab.harness import a_follower, running_lab, tracebacks, wait_until, wait_whole
from tests.kit.lab.log_archive import kill_at_once, source_of, write_and_archive
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

IMAGES = {"amd64": "ami-000000000000000b6", "arm64": "ami-000000000000000a6"}
SETTINGS = {
    "snapshots": {"interval": "24h", "drill_interval": "0s"},  # the test decides which processor takes a snapshot
    "etcd": {"heartbeat_ms": 200, "election_ms": 2000},
}
SLOWLY_S = 600
"""The time limit of each step. Emulated programs are about ten times slower."""


def test_every_module_and_every_compiled_library_loads(tmp_path: Path) -> None:
    """The tree has no other libraries than those that the package declares."""
    command = [Programs.write(tmp_path).python, "-IS", ROOT / "tests/delivery/import_everything.py", PACKAGE / "lib"]
    ours, compiled = map(int, subprocess.check_output(command).split())
    assert ours == len(list(PACKAGE.glob("lib/agent/**/*.py"))) - 2  # agent itself, and __main__
    assert compiled > 50


def test_a_refresh_to_arm64_and_a_total_loss_in_each_direction(tmp_path: Path) -> None:
    arm64, native = Programs.write(tmp_path / "arm64"), str(versions.default().etcd)
    spec = LabSpec(
        etcd=native,
        images={IMAGES["amd64"]: native, IMAGES["arm64"]: str(arm64.etcd)},
        agent_command=arm64.agent_command(),
        launch_hook_s=LAUNCH_HOOK_S,
        terminate_hook_s=TERMINATE_HOOK_S,
        settings=SETTINGS,
        pace=recovery.PACE,
    )
    with running_lab(spec, tmp_path / "lab") as lab:
        wait_serving(lab, "amd64", "amd64", "amd64")
        recovery.wait_snapshot(lab, 1)
        taken_on_amd64 = {key.removesuffix(".json") for key in recovery.keys(lab, "snapshots/")}
        loads = [write_and_archive(lab)]

        # Members of both processors replicate the same writes.
        roll_out(lab, IMAGES["arm64"])
        group.terminate_in_group(lab, a_follower(lab))
        wait_serving(lab, "amd64", "amd64", "arm64")
        loads.append(write_and_archive(lab))
        assert_all_members_have(lab, loads)

        # A refresh replaces the other two, under load.
        with Writer(lab, pause_s=0.2, timeout_s=10) as load:
            group.refresh(lab, SkipMatching=True)
        wait_serving(lab, "arm64", "arm64", "arm64")
        loads += [load, write_and_archive(lab)]
        assert_all_members_have(lab, loads)
        assert recovery.generations(lab) == [1]

        # arm64 restores amd64's snapshot, and replays the log that both have shipped.
        source = lose_all_disks(lab, generation=2)
        wait_serving(lab, "arm64", "arm64", "arm64")
        assert_all_members_have(lab, loads)
        assert source in taken_on_amd64
        assert any(run.startswith("etcdutl snapshot restore") for run in arm64.runs())

        # arm64 rewrites the whole database, and then takes and tests a snapshot.
        member = a_follower(lab)
        run_on(lab, member, arm64, "etcdctl", "defrag")
        taken_on_arm64 = json.loads(run_on(lab, member, arm64, "snapshot", "take", "--json"))["snapshot"]
        run_on(lab, member, arm64, "snapshot", "verify", taken_on_arm64)
        run_on(lab, member, arm64, "snapshot", "drill", taken_on_arm64)
        loads.append(write_and_archive(lab, generation=2))

        # amd64 restores that snapshot, and replays arm64's log.
        roll_out(lab, IMAGES["amd64"])
        source = lose_all_disks(lab, generation=3)
        wait_serving(lab, "amd64", "amd64", "amd64")
        assert_all_members_have(lab, loads)
        assert source == taken_on_arm64

        assert tracebacks(lab.folder.glob("machines/*/agent.log")) == []
        # An agent restarts a crashed etcd, so no other check would notice a crash.
        assert [log for log in lab.folder.glob("machines/*/disk/etcd.log") if "fatal error:" in log.read_text()] == []


def wait_serving(lab: Lab, *processors: str) -> None:
    """Wait for three voters in service, and check for which processors their running programs were built."""
    wait_until(
        lambda: [each.lifecycle for each in lab.instances()] == ["InService"] * 3, SLOWLY_S, "three instances", 1
    )
    wait_whole(lab, 3, SLOWLY_S)
    assert sorted(map(processor_of, lab.instances())) == [*processors]


def processor_of(instance: Instance) -> str:
    """Return the processor that an instance's etcd logs at each start. Its agent's code must be for the same one."""
    of_etcd = set(re.findall(r'"go-arch":"(\w+)"', (instance.disk / "etcd.log").read_text()))
    assert processors_of_libraries(instance.agent_pid) == of_etcd
    (processor,) = of_etcd
    return processor


def assert_all_members_have(lab: Lab, loads: list[Writer]) -> None:
    for load in loads:
        assert load.acknowledged
        assert [write for address in lab.addresses() for write in load.missing(address, SLOWLY_S)] == []
    assert len(recovery.hash_kv(lab, 0)) == 1


def lose_all_disks(lab: Lab, generation: int) -> str:
    """Terminate all instances, and return the name of the snapshot on which the next generation replayed the log."""
    kill_at_once(lab, *lab.instances())
    record = recovery.wait_formed(lab, generation, SLOWLY_S)
    return source_of(lab, record)["replayed"]["snapshot"]


def run_on(lab: Lab, instance: Instance, arm64: Programs, *words: str) -> str:
    """Run a command of the arm64 agent on an instance, and return its output."""
    command = [arm64.agent, *words, "--config", instance.folder / "config.toml"]
    environment = lab.login(instance.id)["environment"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=SLOWLY_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
