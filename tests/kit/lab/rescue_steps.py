"""The steps of a rescue, and the death of the rescuing agent at one of them."""

import os
import signal
from collections.abc import Callable
from dataclasses import dataclass

from lab.client import Instance, Lab
from tests.kit.lab.evidence import log_size
from tests.kit.lab.harness import wait_until
from tests.kit.lab.recovery import generations, keys, record_key

OFTEN = 1_000_000
DATA, MANIFEST = "Z.db.zst", "Z.json"


@dataclass(frozen=True)
class Step:
    """A step of a rescue: an S3 write that blocks, or a mark on the machine."""

    name: str
    written: str = DATA
    applied: bool = False
    """S3 applies the call, and only the reply is missing."""
    mark: Callable[[Instance, int], bool] | None = None
    """Takes the instance and a log offset. S3 blocks the upload, so the agent gets no further."""


UPLOADING = Step("uploading")
UPLOADED = Step("uploaded, answer lost", applied=True)
COMMITTED = Step("manifest written, answer lost", MANIFEST, applied=True)
ABOUT_TO_RECORD = Step("about to write the record", "record")
RECORDED = Step("record written, answer lost", "record", applied=True)


def die_at(lab: Lab, survivor: Instance, step: Step, lost: int, end: Callable[[Lab, Instance], None]) -> None:
    """Call `end` as soon as the surviving member's agent reaches this step."""
    match = record_key(lost + 1) if step.written == "record" else step.written
    logged = log_size(survivor)
    waiting = {"service": "s3", "operation": "PutObject", "match": match, "caller": survivor.id}
    fault = lab.fault(**waiting, hang=True, after=step.applied, times=OFTEN)

    before = sum(match in key for key in keys(lab))

    def reached() -> bool:
        if step.mark is not None:
            return step.mark(survivor, logged)
        if step.applied:
            return sum(match in key for key in keys(lab)) > before
        return any(each["id"] == fault and each["left"] < OFTEN for each in lab._call("GET", "/lab/faults"))

    wait_until(reached, 60, f"the rescuer at: {step.name}", every_s=0.01)
    end(lab, survivor)
    assert (lost + 1 in generations(lab)) is (step is RECORDED), step.name
    lab.clear_faults()


def kill_agent_at_once(lab: Lab, instance: Instance) -> int:
    """Kill the agent, and return its process ID."""
    pid = lab.instance(instance.id).agent_pid
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    return pid


def kill_agent(lab: Lab, survivor: Instance) -> None:
    pid = kill_agent_at_once(lab, survivor)
    wait_until(lambda: lab.instance(survivor.id).agent_pid not in (None, pid), 10, "another agent", every_s=0.02)
