"""A recovery goes on although its agent dies at every step, and ends with one record.

The agent is unmodified: S3 blocks it at a step, or it is killed as soon as the step is visible on its machine. One loss
passes all steps, so each step begins with what the earlier deaths left.
"""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.etcd.files import a_tool_that
from tests.kit.lab.evidence import events, log_size
from tests.kit.lab.harness import member_list, wait_until, wait_whole
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import (
    PACE,
    QUICK,
    account,
    acted,
    document,
    first_write_after_s,
    formed_key,
    generations,
    head,
    keys,
    keys_on_disk,
    record_key,
    report,
    rescues,
    roles,
    scratch_pids,
    terminate_together,
    wait_all_writes_saved,
    wait_recovered,
)
from tests.kit.lab.rescue_steps import (
    ABOUT_TO_RECORD,
    COMMITTED,
    DATA,
    MANIFEST,
    OFTEN,
    RECORDED,
    UPLOADED,
    UPLOADING,
    Step,
    die_at,
    kill_agent,
    kill_agent_at_once,
)
from tests.kit.load import under_load

pytestmark = [pytest.mark.every_line, pytest.mark.lab, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def shared_three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """As the kit's, but the etcd of a rescue waits before it starts: it would end before a test could kill it."""
    folder = tmp_path_factory.mktemp("three")
    for tool in ("etcdutl", "etcdctl"):
        (folder / tool).symlink_to(Path(etcd_binary).with_name(tool))
    script = f'case "$ETCD_DATA_DIR" in */scratch/rescue-*) sleep 2;; esac\nexec {etcd_binary} "$@"'
    spec = LabSpec(etcd=str(a_tool_that("etcd", script, folder)), settings=QUICK, pace=PACE)
    with checked_lab(spec, folder / "lab") as lab:
        wait_whole(lab, 3)
        yield lab


# ---- the steps -------------------------------------------------------------------------------------------------------


def copies_of_the_rescue(survivor: Instance, logged: int) -> list[int]:
    """Return the etcd of the rescue's copy. Kill that of a preparation, which would leave the rescue no steps."""
    pids = scratch_pids(survivor)
    if rescues(survivor, logged):
        return scratch_pids(survivor)
    is_stopped = any(each["why"] == "rescue" for each in acted(survivor, "StopEtcd", logged))
    if not is_stopped and any("is_applied" in each["task"] for each in acted(survivor, "BeginTask", logged)):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    return []


def has_stopped(survivor: Instance, logged: int) -> bool:
    copies_of_the_rescue(survivor, logged)
    return any(each["why"] == "rescue" for each in acted(survivor, "StopEtcd", logged))


def is_copying(survivor: Instance, logged: int) -> bool:
    return bool(copies_of_the_rescue(survivor, logged) or rescues(survivor, logged))


def copy_runs(survivor: Instance, logged: int) -> bool:
    return bool(copies_of_the_rescue(survivor, logged))


ABOUT_TO_COMMIT = Step("about to write the manifest", MANIFEST)
STOPPED = Step("etcd stopped for the copy", mark=has_stopped)
COPYING = Step("copying", mark=is_copying)
COPY_RUNS = Step("the copy runs", mark=copy_runs)


def cut_power(lab: Lab, survivor: Instance) -> None:
    lab.reboot(survivor.id)
    assert not scratch_pids(survivor), "a copy's etcd outlived its machine"


def end_for_good(lab: Lab, survivor: Instance) -> None:
    terminate_together(lab, survivor)


def loses_quorum(lab: Lab, survivor: Instance) -> float:
    """Terminate the other instances, and return when that was."""
    began = time.monotonic()
    terminate_together(lab, *(each for each in lab.instances() if each.id != survivor.id))
    return began


def assert_one_source(lab: Lab, survivor: Instance, generation: int) -> None:
    """Assert that there is one new record, and that its source is a snapshot of the survivor's log."""
    record = document(lab, record_key(generation))
    manifest = document(lab, record["seed"]["manifest"])
    assert manifest["rescued"]["instance"] == survivor.id
    assert manifest["sha256"] == record["seed"]["sha256"]
    assert f"{manifest['snapshot']}.db.zst" in keys(lab, "snapshots/")
    assert [each for each in generations(lab) if each >= generation] == [generation]


# ---- the surviving member -------------------------------------------------------------------------------------------


def test_a_rescue_goes_on_although_the_agent_is_killed_at_every_step(fleet: Lab) -> None:
    """etcd keeps running. The writes end before the loss, so it serves everything in its log."""
    lost, survivor = head(fleet), roles(fleet).one
    with under_load(fleet) as load:
        load.grows()
    time.sleep(0.5)
    began = loses_quorum(fleet, survivor)
    pids = fleet.instance(survivor.id).etcd_pids
    for step in (UPLOADING, UPLOADED, COMMITTED, ABOUT_TO_RECORD):
        die_at(fleet, survivor, step, lost, kill_agent)
        assert fleet.instance(survivor.id).etcd_pids == pids, "its etcd was touched"
    die_at(fleet, survivor, RECORDED, lost, kill_agent)
    written = document(fleet, record_key(lost + 1))
    record = wait_recovered(fleet, lost + 1)
    report(f"five agents died; three voters served {time.monotonic() - began:.1f} s after the loss")
    assert record == written
    assert record["seed"]["source"] == f"survivor {survivor.id}"
    assert_one_source(fleet, survivor, lost + 1)
    found = account(load, fleet, survivor, lost, began)
    assert found.held == found.acknowledged
    assert found.missing == ()


def test_a_rescue_goes_on_after_power_cuts_and_other_agents_finish_it(fleet: Lab) -> None:
    """etcd does not answer after the first cut, so its log is copied.

    The instance is terminated once its snapshot is in the bucket, and the other agents restore that.
    """
    lost, survivor = head(fleet), roles(fleet).one
    logged = log_size(survivor)
    with under_load(fleet) as load:
        load.grows()
        began = loses_quorum(fleet, survivor)
        fleet.reboot(survivor.id)
        for step in (STOPPED, COPYING, COPY_RUNS, ABOUT_TO_COMMIT):
            die_at(fleet, survivor, step, lost, cut_power)
        die_at(fleet, survivor, ABOUT_TO_RECORD, lost, end_for_good)
        record = wait_recovered(fleet, lost + 1)
        load.grows()
    report(
        f"five cuts and an end; the next write was acknowledged {first_write_after_s(load, began):.1f} s after the loss"
    )
    assert record["seed"]["source"] == "snapshot"
    assert survivor.id not in record["founders"]
    assert_one_source(fleet, survivor, lost + 1)
    assert all("origin" not in each for each in rescues(survivor, logged))
    on_disk = keys_on_disk(survivor.disk / "data")
    assert [write for write in load.missing(fleet.addresses()[0]) if write.key in on_disk] == []


def test_a_rescue_is_retried_if_the_copys_etcd_is_killed(fleet: Lab) -> None:
    """An out-of-memory kill is no evidence against the data, so the older snapshot must not be used."""
    lost, survivor = head(fleet), roles(fleet).one
    logged = log_size(survivor)
    with under_load(fleet) as load:
        load.grows()
        began = loses_quorum(fleet, survivor)
        fleet.reboot(survivor.id)
        pids = wait_until(lambda: copies_of_the_rescue(survivor, logged), 60, "the copy runs", every_s=0.01)
        os.kill(min(pids), signal.SIGKILL)
        record = wait_recovered(fleet, lost + 1)
        load.grows()
    assert record["seed"]["source"] == f"survivor {survivor.id}"
    ended = [each for each in events(survivor, logged) if each["message"] == "task ended"]
    assert [each["outcome"] for each in ended if each["task"] == "RescueLog"] == ["failed", "done"]
    assert account(load, fleet, survivor, lost, began).lost == ()


# ---- the initial members of the next generation ---------------------------------------------------------------------


def fetches(lab: Lab, initial: Instance) -> bool:
    """Return whether the agent is waiting for the source snapshot from S3."""
    return any(each["caller"] == initial.id and each["left"] < OFTEN for each in lab._call("GET", "/lab/faults"))


def restores(initial: Instance) -> bool:
    return any("nonce" in each["task"] for each in acted(initial, "BeginTask"))


def has_put_in_place(initial: Instance) -> bool:
    return bool(acted(initial, "PutInPlace"))


def test_initial_members_resume_a_restore_after_their_agents_are_killed(fleet: Lab) -> None:
    """All disks are lost. One agent dies during the download, one during the restore, one after installing it."""
    lost, gone = head(fleet), fleet.instances()
    with under_load(fleet) as load:
        load.grows()
    wait_all_writes_saved(fleet, lost)
    terminate_together(fleet, *gone)
    wait_until(
        lambda: len({each.id for each in fleet.instances()} - {each.id for each in gone}) == 3, 30, "three replacements"
    )
    initial_members = fleet.instances()
    for each in initial_members:
        fleet.fault(service="s3", operation="GetObject", match=DATA, caller=each.id, hang=True, times=OFTEN)
    wait_until(lambda: all(fetches(fleet, each) for each in initial_members), 60, "three downloads", every_s=0.01)
    kill_agent(fleet, initial_members[0])
    fleet.clear_faults()
    due = {initial_members[1]: restores, initial_members[2]: has_put_in_place}

    def all_died() -> bool:
        for initial in [each for each, step in due.items() if step(each)]:
            kill_agent_at_once(fleet, initial)
            del due[initial]
        return not due

    wait_until(all_died, 60, "the two others at their steps", every_s=0.01)
    written = document(fleet, record_key(lost + 1))
    assert wait_recovered(fleet, lost + 1) == written
    formed_with = document(fleet, formed_key(lost + 1))["voters"]  # a member that had not started has no name there
    members = {f"{each.id:x}": each.name for each in member_list(fleet) or ()}
    assert set(members) == set(formed_with), "an initial member did not resume"
    assert set(members.values()) == set(written["founders"]) == {each.id for each in initial_members}
    assert all(load.missing(each) == [] for each in fleet.addresses())
