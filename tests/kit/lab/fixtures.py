"""Lab fixtures. Each lab has its own folder and loopback block, so that several can run at once."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from lab.client import Lab
from lab.spec import LabError, LabSpec, Pace
from tests.kit.etcd import versions
from tests.kit.lab.harness import print_logs, running_lab, wait_whole
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import PACE, QUICK, head, wait_snapshot

STAND_IN = (sys.executable, str(Path(__file__).with_name("idle_agent.py")), "{config}")
"""The agent command for tests of the emulator: a process that starts a child and waits."""

MakeLab = Callable[..., Lab]


@pytest.fixture(scope="module")
def etcd_binary(version: versions.EtcdVersion) -> str:
    """The etcd that labs run unless a test names another."""
    return str(version.etcd)


@pytest.fixture
def make_lab(tmp_path: Path, etcd_binary: str) -> Iterator[MakeLab]:
    """A factory of labs with the real agent. The keywords are those of `LabSpec`."""
    with ExitStack() as stack:

        def make(**wanted: Any) -> Lab:
            spec = replace(LabSpec(etcd=etcd_binary), **wanted)
            folder = tmp_path / f"lab-{len(list(tmp_path.iterdir()))}"
            return stack.enter_context(running_lab(spec, folder))

        yield make


@pytest.fixture
def lab(make_lab: MakeLab) -> Lab:
    """Three instances, the real agent, real etcd."""
    return make_lab()


@pytest.fixture(scope="module")
def shared_cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """One emulated AWS for a module, with a stand-in for the agent and no etcd."""
    spec = LabSpec(instances=0, agent_command=STAND_IN, etcd=sys.executable).with_pace(boot_s=0.1, pending_s=0.2)
    with running_lab(spec, tmp_path_factory.mktemp("cloud") / "lab") as lab:
        yield lab


@pytest.fixture
def cloud(shared_cloud: Lab) -> Iterator[Lab]:
    """The module's emulated AWS, without instances or faults."""
    yield shared_cloud
    make_empty(shared_cloud)


@pytest.fixture(scope="module")
def shared_three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three voters for a module. Their agents detect a lost quorum within seconds."""
    spec = LabSpec(etcd=etcd_binary, settings=QUICK, pace=PACE)
    with checked_lab(spec, tmp_path_factory.mktemp("three") / "lab") as lab:
        wait_whole(lab, 3)
        yield lab


@pytest.fixture
def three(shared_three: Lab) -> Iterator[Lab]:
    """The module's three voters, healthy. Afterwards the logs are printed and all faults end."""
    wait_whole(shared_three, 3)
    yield shared_three
    print_logs(shared_three.folder)
    shared_three.clear_faults()
    for each in shared_three.instances():
        with suppress(LabError):
            shared_three.heal(each.id)


@pytest.fixture
def fleet(three: Lab) -> Lab:
    """Like `three`, with a snapshot of the newest generation."""
    wait_snapshot(three, head(three))
    return three


def make_empty(lab: Lab) -> None:
    """Remove faults, refusals, hooks, warm pools and instances, and restore the usual pace."""
    lab.clear_faults()
    lab.change(
        pace=asdict(Pace(boot_s=0.1, pending_s=0.2, replacement_s=0.2, agent_restart_s=0.3)),
        honours_preconditions=True,
        agent_command=list(STAND_IN),
        settings={},
        refusals=[],
    )
    autoscaling = lab.aws("autoscaling")
    for group in lab.status()["groups"]:
        autoscaling.resume_processes(AutoScalingGroupName=group)
        for hook in autoscaling.describe_lifecycle_hooks(AutoScalingGroupName=group)["LifecycleHooks"]:
            autoscaling.delete_lifecycle_hook(AutoScalingGroupName=group, LifecycleHookName=hook["LifecycleHookName"])
        autoscaling.delete_warm_pool(AutoScalingGroupName=group)
    lab.scale(0)
    living = [instance.id for instance in lab.instances()]
    if living:
        lab.aws("ec2").terminate_instances(InstanceIds=living)
    lab.wait_for("an empty group", lambda lab: not any(instance.lifecycle for instance in lab.instances(all=True)))
