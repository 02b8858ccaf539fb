"""All disks are lost in the first seconds of a generation. `pytest -s` prints the figures."""

from __future__ import annotations

import time
from typing import Any

import pytest

from agent.lab.client import Lab
from tests.kit.lab import recovery
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import alert_of, summary_of, wait_until
from tests.kit.lab.log_archive import SETTINGS, SLOW_DOWN, kill_at_once
from tests.kit.lab.stored_chunks import chunk_keys
from tests.kit.load import steady_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

MOST_LOST_S = 2.0
NOTHING_TO_RESTORE = "there is nothing to restore it from"
DEFAULT_POLLING = {**SETTINGS, "timing": {**SETTINGS["timing"], "patient_interval": "5s"}}
SNAPSHOT_UPLOADS: dict[str, Any] = {"service": "s3", "operation": "PutObject", "match": "/snapshots/"}


def wait_record(lab: Lab, generation: int) -> None:
    """Return before its members serve, and once they have their addresses."""
    wait_until(
        lambda: generation in recovery.generations(lab) and len(lab.addresses()) == 3, 120, f"record {generation}"
    )


def alerts(lab: Lab) -> bool:
    return any(NOTHING_TO_RESTORE in alert_of(each) for each in lab.instances())


@pytest.mark.alone
@pytest.mark.parametrize("after_s", [1, 3, 6])
@pytest.mark.parametrize("hook_s", [0, 60], ids=["no hooks", "hooks"])
@pytest.mark.parametrize("generation", [1, 2], ids=["first", "recovered"])
def test_two_seconds_are_lost_at_most_or_the_agents_alert(
    make_lab: MakeLab, generation: int, hook_s: int, after_s: int
) -> None:
    lab = make_lab(settings=DEFAULT_POLLING, pace=recovery.PACE, launch_hook_s=hook_s, terminate_hook_s=hook_s)
    if generation == 2:
        recovery.wait_snapshot(lab, 1)
        kill_at_once(lab, *lab.instances())
    wait_record(lab, generation)
    instances = lab.instances()
    with steady_load(lab, 50) as load:
        first_at = wait_until(
            lambda: min((each.ended for each in load.acknowledged), default=None), 60, "a write", 0.01
        )
        killed_at = kill_at_once(lab, *instances, after_s=max(0, first_at + after_s - time.monotonic()))

    wait_until(lambda: generation + 1 in recovery.generations(lab) or alerts(lab), 120, "a recovery or an alert", 0.5)
    if generation + 1 not in recovery.generations(lab):
        recovery.report(f"lost {killed_at - first_at:.2f} s after the first write: the agents alert")
        assert (generation, recovery.manifests(lab, 1)) == (1, [])
        assert after_s < 6, "the first snapshot came too late"
        return
    assert recovery.wait_recovered(lab, generation + 1)["seed"] is not None
    lost_s = max([0.0, *(killed_at - each.ended for each in load.missing_tail())])
    recovery.report(f"lost {killed_at - first_at:.2f} s after the first write: the last {lost_s:.2f} s are missing")
    assert lost_s <= MOST_LOST_S


def test_a_cluster_that_served_before_formed_json_is_replaced_only_by_an_operator(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS, pace=recovery.PACE, instances=0)
    with lab.injecting(service="s3", operation="PutObject", match="formed.json", **SLOW_DOWN):
        lab.scale(3)
        wait_record(lab, 1)
        with steady_load(lab, 50) as load:
            load.grows(10)
            kill_at_once(lab, *lab.instances())
    wait_until(lambda: 2 in recovery.generations(lab) or alerts(lab), 120, "a recovery or an alert", 0.5)
    assert (recovery.generations(lab), recovery.keys(lab, recovery.formed_key(1))) == ([1], [])

    wait_until(lambda: sum(NOTHING_TO_RESTORE in alert_of(each) for each in lab.instances()) == 3, 60, "three alerts")
    done = recovery.on_machine(lab, lab.instances()[0], "recover", "--from", "empty", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    recovery.wait_recovered(lab, 2)
    wait_until(lambda: "began empty" in summary_of(lab.instances()[0]).get("verdict", ""), 60, "the verdict")


def test_the_archive_does_not_wait_for_a_slow_snapshot_and_status_tells_when_writes_are_protected(
    make_lab: MakeLab,
) -> None:
    def protected() -> list[bool | None]:
        return [summary_of(each).get("backups", {}).get("protected") for each in lab.instances()]

    lab = make_lab(settings=SETTINGS, pace=recovery.PACE, instances=0)
    with lab.injecting(**SNAPSHOT_UPLOADS, **SLOW_DOWN):
        lab.scale(3)
        wait_record(lab, 1)
        with steady_load(lab, 50):
            wait_until(lambda: len(chunk_keys(lab, 1)) >= 3, 60, "chunks without a snapshot")
            wait_until(lambda: protected() == [False] * 3, 60, "every agent to say that writes are not protected")
    wait_until(lambda: protected() == [True] * 3, 90, "every agent to say that writes are protected")
