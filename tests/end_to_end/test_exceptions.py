"""An agent with a bug: a copy of its source with code appended that raises."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import agent
from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.lab.evidence import events
from tests.kit.lab.harness import metrics, ready, running_lab, wait_until
from tests.kit.lab.recovery import PACE, TIMING_UNDER_LOAD

HANGING_UPLOAD = """
import concurrent.futures, pathlib, threading
concurrent.futures.ThreadPoolExecutor(1).submit(threading.Event().wait)
"""
BUG_IN_A_RULE = """
sound = do_nothing
def do_nothing(s):
    for each in pathlib.Path().glob("bug-*"):
        if each.name != "bug-always":
            each.unlink()
        raise KeyError(each.name)
    return sound(s)
"""


def planted(folder: Path, module: str, bug: str) -> dict[str, str]:
    """Return the environment of an agent with `bug` at the end of a module, and a thread that never ends."""
    copy = shutil.copytree(Path(agent.__file__).parent, folder / "agent")
    (copy / module).write_text((copy / module).read_text() + HANGING_UPLOAD + bug)
    return {"PYTHONPATH": str(folder)}


def test_an_exception_outside_the_rounds_ends_the_process_although_a_thread_hangs(tmp_path: Path) -> None:
    environment = os.environ | planted(tmp_path, "daemon/run.py", "def run(*_): raise KeyError('planted')")
    command = [sys.executable, "-m", "agent.cli", "run", "--set=cluster.name=lab", "--set=storage.bucket=unused"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, timeout=120, check=False)
    assert done.returncode == 1
    assert b"KeyError: 'planted'" in done.stderr


@pytest.mark.lab
def test_the_agent_survives_a_few_exceptions_then_exits_and_fails_the_test(tmp_path: Path, etcd_binary: str) -> None:
    spec = LabSpec(
        instances=1,
        etcd=etcd_binary,
        environment=planted(tmp_path / "source", "decide/no_action.py", BUG_IN_A_RULE),
        settings={"timing": TIMING_UNDER_LOAD},
        pace=PACE,
    )
    with (
        pytest.raises(AssertionError, match=r"^an agent met an unexpected"),
        running_lab(spec, tmp_path / "lab") as lab,
    ):
        goes_on_then_gives_up(lab)


def goes_on_then_gives_up(lab: Lab) -> None:
    wait_until(lambda: any(map(ready, lab.instances())), 60, "a member that serves")
    (one,) = lab.instances()
    for number in range(3):
        (one.folder / f"bug-{number}").touch()
    counter = 'etcd_asg_agent_exceptions_total{where="rule"}'
    wait_until(lambda: (metrics(one) or {}).get(counter) == 3, 60, "three exceptions are counted")
    assert lab.instance(one.id).agent_pid == one.agent_pid

    (one.folder / "bug-always").touch()
    wait_until(lambda: lab.instance(one.id).agent_exit == 1, 60, "the agent exits")
    errors = [each["message"] for each in events(one) if each["level"] == "error"]
    assert errors[:2] == ["unexpected exception", "agent exits; etcd is left as it is"]
    assert lab.instance(one.id).etcd_pids == one.etcd_pids
