"""With `tls.mode = "ca"` the keys leave the data volume, and stay off it through reboots and a lost instance."""

from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.spec import AGENT_COMMAND
from tests.kit.lab.evidence import actions
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import etcd_processes, ready, stop_agent, wait_until
from tests.kit.lab.kept_volumes import WITHIN_S, no_launches, settings, wait_newcomer
from tests.kit.lab.recovery import PACE, take_snapshot

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SETTINGS = {**settings(), "tls": {"mode": "ca"}}
WITHOUT_STATE_DIRECTORY = ("env", "-u", "STATE_DIRECTORY", *AGENT_COMMAND)
"""Leaves the keys on the data volume, as the first releases did. tests/stored_data has their own files."""


def keys_in(folder: Path) -> list[Path]:
    return [each for each in folder.rglob("*.key") if "current" not in each.parts]


def issues(instance: Instance) -> int:
    return sum(each["action"] == "IssueCertificates" and each["outcome"] == "done" for each in actions(instance))


def wait_serving(lab: Lab) -> None:
    """The command makes a new connection, for which etcd reads its files again."""
    wait_until(lambda: any(map(ready, lab.instances())), WITHIN_S, "a member that serves")
    take_snapshot(lab, lab.instances()[0])


def test_the_keys_leave_the_volume_and_etcd_keeps_serving(make_lab: MakeLab) -> None:
    lab = make_lab(instances=0, kept_volumes=True, settings=SETTINGS, pace=PACE)
    lab.change(agent_command=WITHOUT_STATE_DIRECTORY)
    lab.scale(1)
    wait_serving(lab)
    (instance,), processes = lab.instances(), etcd_processes(lab)
    assert keys_in(instance.disk)

    with lab.injecting(service="ssm", status=503):
        stop_agent(lab, instance)
        lab.change(agent_command=AGENT_COMMAND)
        lab.start_agent(instance.id)
        wait_serving(lab)
        assert keys_in(instance.disk) == []
        assert etcd_processes(lab) == processes
        lab.reboot(instance.id)
        wait_serving(lab)
    assert issues(instance) == 1

    lab.replace_root_volume(instance.id)
    wait_until(lambda: issues(instance) > 1, WITHIN_S, "new certificates")
    wait_serving(lab)

    with no_launches(lab):
        lab.terminate(instance.id)
        left = lab.folder / "volumes" / instance.volume
        wait_until(left.exists, WITHIN_S, "a detached volume")
        assert keys_in(left) == []
    wait_newcomer(lab, (instance,))
    wait_serving(lab)
