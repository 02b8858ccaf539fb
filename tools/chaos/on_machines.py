"""Cases that befall machines: processes killed or stopped, disks lost or full, instances ended for good.

The first eight are etcd-cloud-operator's.
"""

import shutil
import subprocess
import time
from pathlib import Path

from lab.client import Instance
from lab.etcd import members
from tests.kit.lab.harness import statuses, wait_whole
from tests.kit.lab.recovery import manifests
from tools.chaos.case import Case, with_one_disk, without_disks
from tools.chaos.scene import Scene

# ---- etcd-cloud-operator's eight -------------------------------------------------------------------------------------


def kill_leader(scene: Scene) -> None:
    scene.kill(scene.leader())


def kill_follower(scene: Scene) -> None:
    scene.kill(scene.follower())


def kill_majority(scene: Scene) -> None:
    scene.kill(*scene.majority())


def kill_all(scene: Scene) -> None:
    scene.kill(*scene.instances())


def wipe_follower(scene: Scene) -> None:
    scene.wipe(scene.follower())


def wipe_majority(scene: Scene) -> None:
    scene.wipe(*scene.majority())


def wipe_all(scene: Scene) -> None:
    scene.wipe(*scene.instances())


def stop_and_wipe_all(scene: Scene) -> None:
    instances = scene.instances()
    scene.stop(*instances)
    for each in instances:
        shutil.rmtree(each.disk)
    scene.start(*instances)


# ---- restored from a snapshot under load -----------------------------------------------------------------------------


def wipe_all_after_snapshot(scene: Scene) -> None:
    """The restore must keep the ledger's earlier writes. In `wipe_all` the snapshot usually predates them all."""
    revision = max(each.revision for each in scene.crowd.acknowledged())
    scene.until(lambda: int(manifests(scene.lab, 1)[-1]["revision"]) >= revision, 60, "a snapshot of the writes so far")
    scene.note_snapshot()
    wipe_all(scene)


def wipe_all_twice(scene: Scene) -> None:
    """Generations 2 and 3 are restored from the same snapshot. Watchers must get a compaction error both times.

    No backup of generation 2 reaches the bucket. Its archive begins at its first snapshot, and is of no use without it.
    """
    refused = {"service": "s3", "operation": "Put*", "status": 503, "code": "SlowDown"}
    with scene.aws_faults(*(refused | {"match": f"{folder}/000002"} for folder in ("snapshots", "log"))):
        wipe_all(scene)
        scene.whole(120)
        scene.crowd.grows(200)
        wipe_all(scene)
    scene.whole(120)


# ---- terminated for good ---------------------------------------------------------------------------------------------


def terminate_leader(scene: Scene) -> None:
    scene.terminate(scene.leader())


def terminate_majority(scene: Scene) -> None:
    scene.terminate(*scene.majority())


def terminate_all(scene: Scene) -> None:
    scene.terminate(*scene.instances())


# ---- power -----------------------------------------------------------------------------------------------------------


def reboot_all(scene: Scene) -> None:
    scene.reboot(*scene.instances())


def move_follower(scene: Scene) -> None:
    scene.reboot(scene.follower(), address_changed=True)


# ---- stopped for a while ---------------------------------------------------------------------------------------------


def freeze_leader(scene: Scene) -> None:
    """The whole machine stands still, for longer than it takes to call a generation lost; then it goes on."""
    leader = scene.leader()
    scene.note(f"freeze {leader.id}")
    scene.lab.freeze(leader.id)
    scene.wait(20)
    scene.lab.thaw(leader.id)


def pause_etcd_of_leader(scene: Scene) -> None:
    with scene.stopped_etcd(scene.leader()):
        scene.wait(15)


def pause_agent(scene: Scene) -> None:
    """The agent beside the leader misses the end of a member and its replacement for five minutes; then it goes on."""
    with scene.stopped_agent(scene.leader()):
        scene.terminate(scene.follower())
        scene.wait(300)


def pause_agent_across_a_loss(scene: Scene) -> None:
    """The only surviving member's agent is stopped while its generation is lost. The proof needs its report."""
    survivor = scene.follower()
    with scene.stopped_agent(survivor):
        scene.terminate(*(each for each in scene.instances() if each.id != survivor.id))
        scene.wait(20)
        assert scene.generations() == [1], "a loss was proved without the surviving member's report"


def pause_agents_in_turn_during_a_recovery(scene: Scene) -> None:
    """Every disk is lost; each agent stands still for longer than a report is fresh, one after another."""
    scene.wipe(*scene.instances())
    for each in scene.instances():
        with scene.stopped_agent(each):
            scene.wait(6)


# ---- a full disk -----------------------------------------------------------------------------------------------------

ROOM_MB = 400
GROWTH_MB = 30
"""More than the 16 MB in which bolt takes room, so that every member's file has to grow."""


def full_disk(scene: Scene) -> None:
    """A follower's disk, a small file system of its own, fills up; after a while there is room again."""
    victim = scene.follower()
    _onto_a_small_disk(scene, victim)
    wait_whole(scene.lab, scene.size)
    ballast = victim.disk / "ballast"
    scene.note(f"the disk of {victim.id} is full")
    with ballast.open("wb") as file:
        try:
            while file.write(bytes(2**20)):
                file.flush()
        except OSError:
            pass
    _grow(scene.leader(), GROWTH_MB)
    scene.wait(5)
    scene.serves_nothing(victim, for_s=5)
    ballast.unlink(missing_ok=True)
    scene.note("there is room again")


def _grow(through: Instance, megabytes: int) -> None:
    for number in range(2 * megabytes):
        members.put(through.address, f"ballast/{number}", "x" * 500_000, timeout_s=5)


def full_quota(scene: Scene) -> None:
    """The database reaches its quota: etcd refuses writes until an operator makes room, and is left alone until then.

    By etcd's own instructions: compact, defragment, disarm.
    """
    pids = {each.id: each.etcd_pids for each in scene.instances()}
    scene.note("the database grows to its quota")
    scene.until(lambda: not any(members.put(each.address, "ballast", "x" * 500_000) for each in scene.instances()), 60,
                "a refused write")  # fmt: skip
    since_s = time.monotonic()
    scene.wait(10)
    assert not scene.crowd.acknowledged(since_s), "there was room left"
    assert scene.generations() == [1], "a full database was taken for a lost one"
    assert {each.id: each.etcd_pids for each in scene.instances()} == pids, "an etcd was stopped"
    scene.note("an operator makes room")
    revision = max(each.revision for each in statuses(scene.lab).values())
    for words in (("compact", str(revision), "--physical"), ("defrag",), ("alarm", "disarm")):
        said = scene.lab.etcdctl(*words)
        assert said.returncode == 0, said.stderr


def _onto_a_small_disk(scene: Scene, victim: Instance) -> None:
    scene.stop(victim)
    elsewhere = victim.disk.with_name("disk.before")
    victim.disk.rename(elsewhere)
    victim.disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={ROOM_MB}m", "chaos", str(victim.disk)], check=True)
    scene.afterwards.append(lambda: _unmount(victim.disk))
    shutil.copytree(elsewhere, victim.disk, dirs_exist_ok=True)
    scene.start(victim)


def _unmount(folder: Path) -> None:
    subprocess.run(["umount", "--lazy", str(folder)], check=True)


CASES = (
    Case("kill-leader", "SIGKILL to the leader's etcd and agent", kill_leader),
    Case("kill-follower", "SIGKILL to a follower's etcd and agent", kill_follower),
    Case("kill-majority", "SIGKILL to etcd and agent of the leader and a follower", kill_majority),
    Case("kill-all", "SIGKILL to every etcd and every agent", kill_all),
    Case("wipe-follower", "a follower loses power and disk", wipe_follower),
    with_one_disk("wipe-majority", "the leader and a follower lose power and disk", wipe_majority),
    without_disks("wipe-all", "all lose power and disk", wipe_all),
    without_disks("stop-and-wipe-all", "EC2 stops all, and they start with empty disks", stop_and_wipe_all),
    without_disks(
        "wipe-all-after-snapshot", "all lose power and disk after a snapshot under load", wipe_all_after_snapshot
    ),
    without_disks("wipe-all-twice", "all lose power and disk, and again before the next snapshot", wipe_all_twice),
    Case("terminate-leader", "EC2 terminates the leader's instance", terminate_leader),
    with_one_disk("terminate-majority", "EC2 terminates the leader and a follower", terminate_majority),
    without_disks("terminate-all", "EC2 terminates all", terminate_all),
    Case("reboot-all", "all lose power in one moment, and come back", reboot_all),
    Case("move-follower", "a follower comes back with its disk under another address", move_follower),
    Case("freeze-leader", "the leader's machine stands still for 20 s", freeze_leader),
    Case("pause-etcd", "SIGSTOP to the leader's etcd for 15 s", pause_etcd_of_leader),
    Case("pause-agent", "SIGSTOP to the leader's agent for 5 min, while a follower is terminated", pause_agent),
    with_one_disk(
        "pause-agent-across-a-loss",
        "SIGSTOP to a follower's agent for 20 s, while both others are terminated",
        pause_agent_across_a_loss,
    ),
    without_disks(
        "pause-agents-in-recovery",
        "all lose power and disk; each agent in turn is stopped for 6 s",
        pause_agents_in_turn_during_a_recovery,
    ),
    Case("full-disk", "a follower's disk is full for 10 s, while the database has to grow", full_disk, within_s=90),
    Case(
        "full-quota",
        "the database reaches its quota (NOSPACE) and stays so for 10 s, until an operator makes room",
        full_quota,
        settings={"etcd": {"quota_backend_bytes": 32 * 2**20}},
    ),
)
