"""Starting and stopping labs. Whichever process dies, nothing is left behind."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.addresses import Block
from lab.client import Lab, _daemon_environment, clean_up
from lab.machines import processes, sweep
from lab.machines.network import table_name
from lab.spec import CLOUD_PORT, LabError, LabSpec
from tests.kit.lab.fixtures import STAND_IN
from tests.kit.lab.harness import wait_until
from tests.lab.command_line import lab_command, run_lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
SPEC = LabSpec(instances=2, agent_command=STAND_IN, etcd=sys.executable).with_pace(boot_s=0.1)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path / "lab"
    clean_up(tmp_path / "lab")


def start(folder: Path, spec: LabSpec = SPEC) -> Lab:
    """Start a lab that outlives this process, as the command line does."""
    lab = Lab.start(spec, folder)
    lab.wait_agents()
    wait_until(lambda: len(everything(lab)) == 2 * spec.instances, 5, "agents and their children")
    return lab


def everything(lab: Lab) -> set[int]:
    return {process.pid for process in processes.marked(sweep.instances_of(lab.folder))}


def assert_nothing_left(lab: Lab, pids: set[int]) -> None:
    assert not any(processes.alive(pid) for pid in pids | {lab.pid})
    assert not lab.folder.exists()
    assert_no_table(lab)


def assert_no_table(lab: Lab) -> None:
    block = Block(int(lab.endpoint.split(".")[1]))
    assert table_name(block) not in tables()


def tables() -> set[str]:
    """Return the firewall tables of labs on this computer."""
    if os.geteuid() != 0 or shutil.which("nft") is None:
        return set()
    said = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=True).stdout
    return {word for word in said.split() if word.startswith("etcd_asg_lab")}


def orphans() -> set[str]:
    """Return the firewall tables whose lab is dead. Other tests start and stop labs meanwhile."""
    found = {table_name(Block(x)): Block(x).cloud for x in range(1, 255)}
    return {table for table in tables() if not answers(found[table])}


def answers(address: str) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((address, CLOUD_PORT)) == 0


def test_down_leaves_nothing_behind(folder: Path) -> None:
    lab = start(folder)
    pids = everything(lab)
    lab.down()
    assert_nothing_left(lab, pids)


def test_two_labs_live_side_by_side(tmp_path: Path) -> None:
    one, other = start(tmp_path / "one"), start(tmp_path / "other")
    try:
        assert one.endpoint != other.endpoint
        assert not set(one.addresses()) & set(other.addresses())
        pids = everything(one)
        other.down()
        assert everything(one) == pids
    finally:
        one.down()
        clean_up(tmp_path / "other")


def test_a_second_up_is_refused(folder: Path) -> None:
    start(folder)
    again = run_lab("up", folder=folder)
    assert (again.returncode, again.stdout) == (1, "")
    assert "already up" in again.stderr
    assert "Traceback" not in again.stderr


def test_a_daemon_that_dies_takes_its_machines_along_and_down_cleans_up(folder: Path) -> None:
    lab = start(folder)
    pids = everything(lab)
    os.kill(lab.pid, signal.SIGKILL)
    wait_until(lambda: not any(processes.alive(pid) for pid in pids), 5, "the end of its machines")
    wait_until(lambda: processes.alive(lab.pid) is False, 5, "the end of the daemon")
    with pytest.raises(LabError, match="died"):
        Lab.attach(folder)
    with pytest.raises(LabError, match="a lab died"):
        Lab.start(SPEC, folder)
    lab._await_end()
    assert "down" in run_lab("status", folder=folder).stderr
    assert "down" in run_lab("up", "--etcd", sys.executable, folder=folder).stderr
    assert run_lab("down", folder=folder).stdout == "the lab is down\n"
    assert_nothing_left(lab, pids)


def test_a_lab_on_a_lifeline_ends_with_its_parent(folder: Path) -> None:
    owner = subprocess.Popen(
        [sys.executable, "-c", OWNER, str(folder), SPEC.to_json()], stdout=subprocess.PIPE, text=True
    )
    assert owner.stdout is not None
    with owner:
        pid, *pids = map(int, owner.stdout.readline().split())
        assert len(pids) == 4
        owner.kill()
    wait_until(lambda: not any(processes.alive(one) for one in (pid, *pids)), 10, "the end of the lab")


OWNER = """
import sys, time
from pathlib import Path
from lab.client import Lab
from lab.machines.processes import marked
from lab.spec import LabSpec
from lab.machines.sweep import instances_of
folder = Path(sys.argv[1])
lab = Lab.start(LabSpec.from_json(sys.argv[2]), folder, lifeline=True)
lab.wait_agents()
while len(found := marked(instances_of(folder))) < 4:
    time.sleep(0.05)
print(lab.pid, *(process.pid for process in found), flush=True)
time.sleep(100)
"""


def test_settle_boots_no_machine_after_the_lab_has_gone_down(folder: Path) -> None:
    """A tick or request that waited for the lock during `close` calls `settle` afterwards, while EC2 lists instances.

    It runs in a subprocess because a Cloud patches moto for the whole process.
    """
    folder.mkdir()
    spec = SPEC.with_pace(boot_s=3600)  # no agent starts, so only `settle` can create a file
    done = subprocess.run(
        [sys.executable, "-c", SETTLES_AFTER_CLOSE, str(folder), spec.to_json()],
        env=_daemon_environment(),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert not folder.exists(), sorted(map(str, folder.rglob("*")))


SETTLES_AFTER_CLOSE = """
import shutil, sys, threading
from pathlib import Path
from lab.addresses import claim_block
from lab.daemon import Cloud
from lab.spec import LabSpec
folder, spec = Path(sys.argv[1]), LabSpec.from_json(sys.argv[2])
cloud = Cloud(folder, spec, *claim_block(), threading.Event())
try:
    cloud.start()
    assert len(cloud.fleet.machines) == spec.instances, "start() returned before the machines existed"
finally:
    cloud.close()
shutil.rmtree(folder)
with cloud.lock:
    cloud.settle()
"""


def test_ctrl_c_during_up_is_clean(folder: Path) -> None:
    up = subprocess.Popen(
        lab_command("up", "--boot", "30", folder=folder), stderr=subprocess.PIPE, text=True, start_new_session=True
    )
    wait_until(lambda: sweep.read_state(folder), 30, "the daemon")
    pid = (sweep.read_state(folder) or {})["pid"]
    time.sleep(0.2)
    up.send_signal(signal.SIGINT)
    _, said = up.communicate(timeout=120)
    assert up.returncode == 130
    assert "Traceback" not in said
    assert not processes.alive(pid)
    assert not folder.exists()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("after_s", [0.1, 1.0, 2.0, 3.0, 4.0])
def test_a_daemon_that_ends_while_it_starts_leaves_no_rule_behind(
    folder: Path, number: signal.Signals, after_s: float
) -> None:
    before = orphans()
    folder.mkdir()
    (folder / sweep.SPEC).write_text(SPEC.to_json())
    daemon = subprocess.Popen([sys.executable, "-m", "lab.daemon", str(folder)], stderr=subprocess.DEVNULL)
    time.sleep(after_s)
    daemon.send_signal(number)
    daemon.wait(120)
    wait_until(lambda: orphans() <= before, 30, "no table that no lab answers for")
    wait_until(lambda: not processes.marked(sweep.instances_of(folder)), 10, "no process left")


def test_the_command_line_shows_and_changes_a_lab(folder: Path) -> None:
    lab = start(folder)
    first, second = lab.instances()
    assert first.id in run_lab("status", folder=folder).stdout
    status = json.loads(run_lab("status", "--json", folder=folder).stdout)
    assert [instance["id"] for instance in status["instances"]] == [first.id, second.id]
    assert run_lab("logs", first.id[2:], folder=folder).stdout == "up\n"
    assert run_lab("terminate", first.id[2:], folder=folder).stdout == f"terminated {first.id}\n"
    assert run_lab("scale", "1", folder=folder).returncode == 0
    ambiguous = run_lab("wipe", "i-", folder=folder)
    assert (ambiguous.returncode, len(ambiguous.stderr.splitlines())) == (1, 1)
    assert run_lab("down", folder=folder).stdout == "the lab is down\n"
    assert run_lab("down", folder=folder).stdout == f"no lab was up in {folder}\n"
    gone = run_lab("status", folder=folder)
    assert (gone.returncode, gone.stderr) == (1, f"lab: no lab is up in {folder}: run `lab up` first\n")


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--instances", "99"), "--instances must be between"),
        (("--asgs", "7"), "--asgs must be between"),
        (("--etcd", "/no/such/etcd"), "there is no /no/such/etcd"),
        (("--set", "nonsense"), "--set expects SECTION.KEY=VALUE"),
    ],
)
def test_bad_arguments_are_refused_in_one_line(folder: Path, arguments: tuple[str, ...], complaint: str) -> None:
    refused = run_lab("up", *arguments, folder=folder)
    assert refused.returncode == 1
    assert refused.stderr.startswith(f"lab: {complaint}")
    assert len(refused.stderr.splitlines()) == 1
    assert not folder.exists()


def test_static_members_are_unknown_to_ec2_and_end_with_the_lab(folder: Path, etcd_binary: str) -> None:
    said = run_lab("up", "--old-cluster", "3", "--instances", "1", "--etcd", etcd_binary, folder=folder)
    lab = Lab.attach(folder)
    assert f"adopt http://{lab.servers()['old-1'].address}:2379 --dry-run" in said.stdout
    assert {each.address for each in lab.servers().values()}.isdisjoint(each.address for each in lab.instances())
    assert run_lab("kill-etcd", "old-1", folder=folder).stdout == "killed etcd on old-1\n"
    assert "ended (exit -9)" in run_lab("status", folder=folder).stdout
    assert "old-1 is not an instance" in run_lab("wipe", "old-1", folder=folder).stderr
    assert run_lab("start", "old-1", folder=folder).stdout == "started old-1\n"
    assert "already runs" in run_lab("start", "old-1", folder=folder).stderr
    wait_until(lab.servers()["old-1"].role, 60, "the restarted member to answer")
    assert "etcd" in run_lab("logs", "old-1", folder=folder).stdout
    pids = everything(lab)
    assert len(pids) >= 4, "three members and an agent"
    lab.down()
    assert_nothing_left(lab, pids)


def test_one_group_a_zone(folder: Path) -> None:
    lab = Lab.start(LabSpec(instances=4, asgs=3, agent_command=STAND_IN, etcd=sys.executable), folder)
    lab.wait_agents()
    found = sorted((instance.group, instance.zone) for instance in lab.instances())
    a, b, c = (("lab-a", "eu-west-1a"), ("lab-b", "eu-west-1b"), ("lab-c", "eu-west-1c"))
    assert found == [a, a, b, c]
    lab.scale(3)
    wait_until(lambda: len(lab.instances()) == 3, 5, "one in each")
    lab.down()


@pytest.mark.skipif(os.geteuid() != 0 or not Path("/proc/self/autogroup").exists(), reason="needs root and autogroups")
def test_only_the_emulated_aws_gets_a_larger_share_of_the_processor(folder):
    def nice(pid):
        return int(Path(f"/proc/{pid}/autogroup").read_text().split()[-1])

    lab = start(folder)
    assert (nice(lab.pid), {nice(each) for each in everything(lab)}) == (-5, {0})
