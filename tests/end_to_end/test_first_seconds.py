"""All disks are lost in the first seconds of a generation. `tools.bench.losing` measures how long they are at risk."""

import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from lab.client import Lab
from tests.kit.lab import recovery
from tests.kit.lab.archive_faults import DEFAULT_POLLING, lose_all_disks, wait_first_write, wait_record
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import alert_of, summary_of, wait_until
from tests.kit.lab.log_archive import SETTINGS, SLOW_DOWN, kill_at_once
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.stored_chunks import chunk_keys, is_archived, read_chunk, wait_in_archive
from tests.kit.load import Writer, steady_load
from tests.kit.releases import CHECKOUT, Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NOTHING_TO_RESTORE = "there is nothing to restore it from"


def alerts(lab: Lab) -> bool:
    return any(NOTHING_TO_RESTORE in alert_of(each) for each in lab.instances())


@pytest.mark.parametrize("after_s", [6, 3, 1])
@pytest.mark.parametrize("hook_s", [0, 60], ids=["no hooks", "hooks"])
@pytest.mark.parametrize("generation", [1, 2], ids=["first", "recovered"])
def test_only_unarchived_writes_are_lost_or_the_agents_alert(
    make_lab: MakeLab, generation: int, hook_s: int, after_s: int
) -> None:
    lab = make_lab(settings=DEFAULT_POLLING, pace=recovery.PACE, launch_hook_s=hook_s, terminate_hook_s=hook_s)
    if generation == 2:
        recovery.wait_snapshot(lab, 1)
        kill_at_once(lab, *lab.instances())
    wait_record(lab, generation)
    with steady_load(lab, 50) as load:
        first_at = wait_first_write(load)
        if after_s == 6:  # this case must recover, however slow the machine is
            recovery.wait_snapshot(lab, generation)
            load.grows(1)
            wait_in_archive(lab, generation, load.revision)
        loss = lose_all_disks(lab, generation, load, max(0, first_at + after_s - time.monotonic()))
    assert loss.archived or after_s < 6

    wait_until(lambda: generation + 1 in recovery.generations(lab) or alerts(lab), 120, "a recovery or an alert", 0.5)
    if generation + 1 not in recovery.generations(lab):
        assert (generation, recovery.manifests(lab, 1), chunk_keys(lab, 1)) == (1, [], [])
        return
    assert recovery.wait_recovered(lab, generation + 1)["seed"] is not None
    loss.assert_only_unarchived_writes_lost()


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


@pytest.mark.tier("release")
def test_generations_that_never_get_a_snapshot_are_protected_and_lose_nothing(make_lab: MakeLab) -> None:
    def protected() -> list[bool | None]:
        return [summary_of(each).get("backups", {}).get("protected") for each in lab.instances()]

    lab = make_lab(settings=SETTINGS, pace=recovery.PACE, instances=0)
    lab.fault(**uploads_of(1))
    lab.scale(3)
    recovery.wait_recovered(lab, 1)
    for generation in (1, 2):
        with steady_load(lab, 50) as load:
            load.grows(20)
            wait_until(lambda: protected() == [True] * 3, 60, "every agent to say that writes are protected")
        wait_until(partial(is_archived, lab, generation, load.revision), 60, "the last write in the log archive")
        assert recovery.manifests(lab, generation) == []

        # The replay is stored as a snapshot of the lost generation, so the fault moves on to the next one.
        kill_at_once(lab, *lab.instances())
        lab.clear_faults()
        lab.fault(**uploads_of(generation + 1))
        recovery.wait_recovered(lab, generation + 1)
        assert load.missing() == []


@pytest.mark.parametrize("has_snapshot", [True, False], ids=["with a snapshot", "without"])
def test_the_release_recovers_what_was_shipped_from_the_first_entry(
    make_lab: MakeLab, release: Release, tmp_path: Path, has_snapshot: bool
) -> None:
    versions = Versions(release, tmp_path)
    versions.set_default(CHECKOUT)
    lab = make_lab(**versions.lab, settings=SETTINGS, pace=recovery.PACE, instances=0)
    lab.fault(**uploads_of(1))
    lab.scale(3)
    first = archived_writes(lab, 1)
    assert read_chunk(lab, chunk_keys(lab, 1)[0]).indexes.start == 1

    kill_at_once(lab, *lab.instances())
    lab.clear_faults()
    lab.fault(**uploads_of(2))
    second = archived_writes(lab, 2)
    assert recovery.manifests(lab, 2) == []
    loads = [first, second]
    if has_snapshot:
        lab.clear_faults()
        recovery.wait_snapshot(lab, 2)
        loads.append(archived_writes(lab, 2))

    versions.set_default(versions.released)
    kill_at_once(lab, *lab.instances())
    lab.clear_faults()
    recovery.wait_recovered(lab, 3)
    assert not any(map(runs_this_checkout, lab.instances()))
    assert [write for load in loads for write in load.missing()] == []


def uploads_of(generation: int) -> dict[str, Any]:
    return {"service": "s3", "operation": "PutObject", "match": f"/snapshots/{generation:06d}/", **SLOW_DOWN}


def archived_writes(lab: Lab, generation: int) -> Writer:
    """Wait for this generation, write to it, and return once the log archive has those writes."""
    recovery.wait_recovered(lab, generation)
    with steady_load(lab, 50) as load:
        load.grows(20)
    wait_until(partial(is_archived, lab, generation, load.revision), 60, "the last write in the log archive")
    return load
