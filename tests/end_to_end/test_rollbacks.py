"""An operator rolls back without `recover`: with copies of the disks, or with etcd's own restore."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.lab import recovery
from tests.kit.lab.evidence import etcd_pids
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import alert_of, ready, wait_until, wait_whole
from tests.kit.lab.production import MakeProduction
from tests.kit.manual.pages import Blocks, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


@pytest.fixture
def lab(make_lab: MakeLab) -> Lab:
    """No snapshot becomes due by its age."""
    lab = make_lab(
        settings={"timing": recovery.TIMING_UNDER_LOAD, "snapshots": {"interval": "1h", "drill_interval": "0s"}},
        pace=recovery.PACE,
    )
    wait_whole(lab, 3, 120)
    recovery.wait_snapshot(lab, 1)
    wait_until(lambda: all(map(ready, lab.instances())), 60, "every agent is ready")
    write(lab, "before")
    return lab


@contextmanager
def all_stopped(lab: Lab) -> Iterator[tuple[Instance, ...]]:
    instances = lab.instances()
    for each in instances:
        lab.stop(each.id)
    wait_until(
        lambda: all(each.state == "stopped" and not etcd_pids(each.id) for each in lab.instances()), 60, "all are off"
    )
    yield instances
    for each in instances:
        lab.start_again(each.id)
    wait_whole(lab, 3, 120)


def write(lab: Lab, key: str) -> None:
    wait_until(lambda: members.put(lab.addresses()[0], f"k/{key}", "x", tls=lab.tls), 30, "a write is acknowledged")


def written(lab: Lab) -> set[str]:
    return set(wait_until(lambda: members.get_prefix(lab.addresses()[0], "k/", tls=lab.tls), 30, "a read is answered"))


def command(lab: Lab, *words: str) -> str:
    """Run a command on an instance that has taken no snapshot, so that its agent is not busy with one."""
    idle = next(each for each in lab.instances() if "TakeSnapshot" not in each.log.read_text())
    done = recovery.on_machine(lab, idle, *words)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_recovery_after_a_rollback_of_all_disks_restores_the_rolled_back_state(lab: Lab, tmp_path: Path) -> None:
    with all_stopped(lab) as instances:
        for each in instances:
            shutil.copytree(each.disk / "data", tmp_path / each.id)
    for number in range(30):
        write(lab, f"undone-{number}")
    undone = command(lab, "snapshot", "take").split()[0]
    with all_stopped(lab):
        for each in instances:
            shutil.rmtree(each.disk / "data")
            shutil.move(tmp_path / each.id, each.disk / "data")
    wait_until(lambda: f"{undone}.bad" in recovery.keys(lab), 60, "the undone snapshot is marked", every_s=1)
    write(lab, "since")
    command(lab, "snapshot", "take")
    assert "bad: undone" in command(lab, "snapshot", "list")
    recovery.terminate_together(lab, *instances)
    recovery.wait_formed(lab, 2, 180)
    recovery.wait_recovered(lab, 2)
    assert written(lab) == {"k/before", "k/since"}


@pytest.mark.every_line
@runs("rare-cases.md#data-restored-by-hand")
def test_data_restored_by_hand_on_every_host_is_adopted_as_the_agent_advises(
    make_production: MakeProduction, blocks: Blocks, tmp_path: Path, etcd_binary: str
) -> None:
    saved, tools = tmp_path / "saved.db", Path(etcd_binary).parent
    prod = make_production()
    lab = prod.lab
    write(lab, "before")
    prod.type(f"etcd-asg-agent etcdctl snapshot save {saved}")
    for number in range(5):
        write(lab, f"undone-{number}")
    prod.type("etcd-asg-agent snapshot take")
    with all_stopped(lab) as instances:
        cluster = ",".join(f"{each.id}=https://{each.address}:2380" for each in instances)
        for each in instances:
            shutil.rmtree(each.disk / "data")
            restore = [str(tools / "etcdutl"), "snapshot", "restore", str(saved), f"--data-dir={each.disk / 'data'}"]
            member = [f"--name={each.id}", f"--initial-advertise-peer-urls=https://{each.address}:2380"]
            subprocess.run([*restore, *member, f"--initial-cluster={cluster}"], check=True, capture_output=True)
    write(lab, "since")
    wait_until(lambda: all(f"snapshot take` on {each.id}" in alert_of(each) for each in instances), 60, "the advice")
    takes, recovers = blocks
    advised = prod.type_on(instances[0].id, takes).splitlines()[-1]
    assert not [key for key in recovery.keys(lab) if key.endswith(".bad")], "data of another cluster ID undoes nothing"
    recovers = recovers.filled({recovers.script.split()[-1]: advised.split()[-1]})
    assert advised.endswith(recovers.script.strip())
    prod.type_on(instances[0].id, recovers, answers=["prod"])
    recovery.wait_formed(lab, 2, 180)
    recovery.wait_recovered(lab, 2)
    assert written(lab) == {"k/before", "k/since"}
    recovery.wait_snapshot(lab, 2)
