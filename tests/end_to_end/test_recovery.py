"""Recovery from a lost quorum under write load: the next generation holds all that the best disk held.

The tests share one fleet, and each moves it a generation on. Acknowledged writes are compared with the new members and
with the surviving member's files in its quarantine.
"""

import itertools
import os
import signal
import time
from contextlib import ExitStack
from datetime import datetime
from typing import Any

import pytest

from agent.etcd.files import wal
from lab.client import Instance, Lab
from tests.kit.lab import recovery
from tests.kit.lab.evidence import etcd_pids, log_size
from tests.kit.lab.harness import member_list, statuses, wait_until
from tests.kit.lab.log_archive import SLOW_DOWN, kill_at_once
from tests.kit.lab.stored_chunks import read_chunks, wait_in_archive, written_in
from tests.kit.load import Writer, under_load

pytestmark = [pytest.mark.every_line, pytest.mark.lab, pytest.mark.timeout(400)]


# ---- two of three ----------------------------------------------------------------------------------------------------


def lose_all_but(lab: Lab, survivor: Instance, load: Writer) -> None:
    """Terminate the other two members. Assert that the next generation has every write on the survivor's disk."""
    lost = recovery.head(lab)
    gone = [each for each in lab.instances() if each.id != survivor.id]
    began = time.monotonic()
    recovery.terminate_together(lab, *gone)
    wait_made_of(lab, survivor, lost)
    load.grows()
    load.stop()
    recovery.report(
        f"the first write was acknowledged {recovery.first_write_after_s(load, began):.1f} s after the loss"
    )
    assert recovery.account(load, lab, survivor, lost, began).lost == ()


def wait_made_of(lab: Lab, survivor: Instance, lost: int) -> None:
    """Wait for the next generation. It must come from this survivor's log, and start without delay."""
    record = recovery.wait_recovered(lab, lost + 1)
    assert record["seed"]["source"] == f"survivor {survivor.id}"
    assert record["cause"]["kind"] == "quorum-lost"
    assert survivor.id in record["founders"]
    assert len(record["founders"]) == 3
    formed_with = {int(member, 16) for member in recovery.document(lab, recovery.formed_key(lost + 1))["voters"]}
    assert {each.id for each in member_list(lab) or ()} == formed_with, (
        "an initial member came too late and joined as a learner"
    )
    for each in lab.instances():
        log = (each.disk / "etcd.log").read_text().rpartition("starting an etcd server")[2]
        assert "failed hash kv request" not in log, "etcd waited for peers that were not listening yet"


@pytest.mark.tier("release")
def test_a_follower_survives_the_leader_and_the_other(fleet: Lab) -> None:
    """Its etcd ran on. It is stopped for its rescue only if its log holds more than it knows to be committed."""
    three = recovery.roles(fleet)
    survivor, logged = three.one, log_size(three.one)
    with under_load(fleet) as load:
        load.grows()
        lose_all_but(fleet, survivor, load)
    (task,) = recovery.rescues(survivor, logged)
    position = task["rescued"]["position"]
    serves_all = position["committed_index"] == position["last_index"]
    recovery.report(
        f"its log ended at {position['last_index']}, known to be committed up to {position['committed_index']}"
    )
    assert ("origin" in task) is serves_all, "either a snapshot of the running etcd, or a copy of its log"
    stops = [each["why"] for each in recovery.acted(survivor, "StopEtcd", logged)]
    assert stops == (["fenced"] if serves_all else ["rescue"])


def rescued_by_copy(survivor: Instance, logged: int) -> bool:
    """Return whether etcd was stopped for the rescue, and a copy of its log was used."""
    stops = [each["why"] for each in recovery.acted(survivor, "StopEtcd", logged)]
    tasks = recovery.rescues(survivor, logged)
    return "rescue" in stops and bool(tasks) and "origin" not in tasks[-1]


# ---- a tail that no surviving member knows to be committed ----------------------------------------------------------


@pytest.mark.tier("push")
def test_writes_that_the_survivor_never_knew_to_be_committed_are_kept(fleet: Lab) -> None:
    """One follower is frozen, so every acknowledged write is on the disks of the leader and the survivor.

    Both then lose power with writes in flight. The last acknowledged writes are beyond the survivor's commit index.
    """
    three = recovery.roles(fleet)
    survivor, logged, generation = three.one, log_size(three.one), recovery.head(fleet)
    fleet.freeze(three.other.id)
    both = (three.leader.address, survivor.address)
    with under_load(fleet, both, clients=6, pause_s=0) as load:
        load.grows(200)
        pids = [pid for each in (survivor, three.leader) for pid in etcd_pids(each.id)]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        began = time.monotonic()
        load.stop()
        recovery.terminate_together(fleet, three.leader, three.other)
        fleet.reboot(survivor.id)
    wait_made_of(fleet, survivor, generation)
    found = recovery.account(load, fleet, survivor, generation, began)
    assert found.held == found.acknowledged, "an acknowledged write is not on the survivor's disk"
    assert found.missing == ()
    assert rescued_by_copy(survivor, logged)
    position = recovery.rescues(survivor, logged)[-1]["rescued"]["position"]
    recovery.report(
        f"the log ended at {position['last_index']}, known to be committed up to {position['committed_index']}"
    )


# ---- a tail that was never committed --------------------------------------------------------------------------------


def test_an_old_leaders_longer_log_loses_to_a_snapshot_of_a_later_term(fleet: Lab) -> None:
    """The old leader has the only disk left. The three later writes of the other members are in a snapshot."""
    three, generation = recovery.roles(fleet), recovery.head(fleet)
    old, others = three.leader, (three.one, three.other)
    with under_load(fleet, (old.address,), clients=30, pause_s=0, timeout_s=0.05) as lonely:
        lonely.grows(30)
        for each in others:
            fleet.freeze(each.id)
        time.sleep(2)
    fleet.stop(old.id)
    for each in others:
        fleet.reboot(each.id)  # after a thaw they would read the leader's entries from their sockets
    with under_load(fleet, [each.address for each in others], pause_s=0.1) as load:
        load.grows(3)
    newest = recovery.wait_all_writes_saved(fleet, generation)
    log = wal.read(old.disk / "data")
    reached = newest["raft_term"], newest["raft_index"]
    recovery.report(f"the log ends at {(log.last_term, log.last_index)}, the snapshot at {reached}")
    assert log.last_index > newest["raft_index"], "the test needs the longer log"
    recovery.terminate_together(fleet, *others)
    fleet.start_again(old.id)
    record = recovery.wait_recovered(fleet, generation + 1)
    assert record["seed"]["source"] == "snapshot"
    assert load.missing(fleet.addresses()[0]) == []


# ---- all three -------------------------------------------------------------------------------------------------------


def with_bump(revisions: int) -> dict[str, dict[str, Any]]:
    return {**recovery.QUICK, "snapshots": {**recovery.QUICK["snapshots"], "bump_revision": revisions}}


def record_calls(lab: Lab, generation: int, since: int) -> list[str]:
    """Return the instances that tried to write a generation's record."""
    calls = lab.calls(since)
    return [
        each["caller"]
        for each in calls
        if each["operation"] == "PutObject" and recovery.record_key(generation) in each["resource"]
    ]


def test_three_new_instances_restore_the_newest_snapshot_exactly_and_write_one_record(fleet: Lab) -> None:
    """All disks are lost. Three agents prove it at once, and S3's reply to the first is lost."""
    generation, since = recovery.head(fleet), fleet.last_call()
    fleet.change(settings=with_bump(0))
    with under_load(fleet) as load:
        load.grows()
    newest = recovery.wait_all_writes_saved(fleet, generation)
    was = recovery.keyspaces(fleet, newest["revision"])
    race = {"service": "s3", "operation": "PutObject", "match": recovery.record_key(generation + 1)}
    fleet.fault(**race, delay_s=4.0, status=500, after=True, times=1)
    fleet.fault(**race, delay_s=4.5)
    recovery.terminate_together(fleet, *fleet.instances())
    record = recovery.wait_recovered(fleet, generation + 1)
    fleet.clear_faults()

    writers = record_calls(fleet, generation + 1, since)
    recovery.report(f"{len(set(writers))} newcomers asked for the record")
    assert len(set(writers)) > 1, "there was no race"
    assert record["created_by"] == writers[0]
    assert record["seed"]["source"] == "snapshot"
    assert record["seed"]["manifest"] == f"{newest['snapshot']}.json"
    assert record["seed"]["bump_revision"] == 0
    assert [load.missing(address) for address in fleet.addresses()] == [[], [], []]
    assert {each.revision for each in statuses(fleet).values()} == {newest["revision"]}
    assert recovery.keyspaces(fleet, newest["revision"]) == was
    fleet.change(settings=recovery.QUICK)


def test_an_initial_member_that_never_had_a_leader_is_the_next_source(fleet: Lab) -> None:
    """Its partners are terminated before they have restored anything."""
    lost = recovery.head(fleet)
    lone, *partners = fleet.instances()
    with Writer(fleet, timeout_s=10.0) as load:
        load.grows()
    recovery.wait_all_writes_saved(fleet, lost)

    with ExitStack() as faults:
        for each in partners:
            faults.enter_context(fleet.injecting(operation="PutObject", match="/claims/", caller=each.id, **SLOW_DOWN))
        for each in fleet.instances():
            fleet.wipe(each.id)
        wait_until(lambda: recovery.head(fleet) == lost + 1 and etcd_pids(lone.id), 120, "the lone member's start")
        recovery.terminate_together(fleet, *partners)
        record = recovery.wait_recovered(fleet, lost + 2)

    assert record["seed"]["source"] == f"survivor {lone.id}"
    assert not recovery.keys(fleet, recovery.formed_key(lost + 1))
    assert [load.missing(address) for address in fleet.addresses()] == [[], [], []]
    unformed = recovery.document(fleet, recovery.record_key(lost + 1))["seed"]
    assert record["seed"]["revision"] == unformed["revision"] + unformed["bump_revision"]


def test_losing_all_disks_loses_only_writes_after_the_end_of_the_archive(fleet: Lab) -> None:
    """The last snapshots fail, so only a replay has the later writes. A watch is cancelled as compacted."""
    generation = recovery.head(fleet)
    bump = 1_000_000_000
    with under_load(fleet) as load:
        recovery.wait_snapshot(fleet, generation, after=len(recovery.manifests(fleet, generation)))
        with fleet.injecting(service="s3", operation="PutObject", match="snapshots/", **SLOW_DOWN):
            before_the_fault = max(each.revision for each in statuses(fleet).values())
            load.grows()
            wait_in_archive(fleet, generation, load.revision)
            began = kill_at_once(fleet, *fleet.instances())
        record = recovery.wait_recovered(fleet, generation + 1)
        load.grows()
    newest = recovery.manifests(fleet, generation)[-1]
    assert record["seed"]["manifest"] == f"{newest['snapshot']}.json"
    assert record["seed"]["bump_revision"] >= bump

    streamed = [
        each for each in recovery.manifests(fleet, generation) if not each.get("replayed")
    ]  # a replay is dated later
    taken_at = datetime.fromisoformat(streamed[-1]["taken_at"])
    old = recovery.acknowledged_before(load, began)
    missing = load.missing(fleet.addresses()[0])
    assert all(load.missing(address) == missing for address in fleet.addresses())
    assert set(missing) <= set(old), "what the new generation acknowledged is gone"
    assert [write for write in missing if recovery.acknowledged_at(write) < taken_at] == []
    archived = written_in(read_chunks(fleet, generation))
    assert newest.get("replayed")
    assert (
        streamed[-1]["revision"] <= before_the_fault < max(each.revision or 0 for each in old if each.key in archived)
    )
    assert [write for write in missing if write.key in archived] == []
    seconds = max((began - write.ended for write in missing), default=0.0)
    recovery.report(f"{len(missing)} of {len(old)} writes were lost, the oldest {seconds:.1f} s before the loss")
    assert seconds <= 1.5 * recovery.INTERVAL_S

    revision = max(each.revision for each in statuses(fleet).values())
    assert revision >= newest["revision"] + bump
    assert len(recovery.hash_kv(fleet, revision)) == 1
    last_seen = max(write.revision or 0 for write in old)
    created, cancelled = itertools.islice(recovery.watch(fleet.addresses()[0], last_seen + 1), 2)
    assert created["created"]
    assert cancelled["canceled"]
    assert int(cancelled["compact_revision"]) > last_seen
