"""The whole life of a cluster under one write load: a sequence of steps that any lab of three instances can run.

After each step every voter must serve every acknowledged write. Only the last two steps, which destroy a majority of
the disks, may lose writes: those that neither a surviving disk nor a snapshot holds.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from lab.client import Instance, Lab
from lab.etcd.ledger import Write
from lab.spec import LabSpec
from tests.kit.lab import recovery
from tests.kit.lab.evidence import Document, etcd_pids, log_size, member_id, quarantined, starts_as_new
from tests.kit.lab.harness import agent_status, cluster_ids, wait_until, wait_whole
from tests.kit.load import Writer, under_load

PATIENCE_S = 240.0
"""The limit of any one wait, on a busy machine."""

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": recovery.TIMING_UNDER_LOAD,
    # Each generation gets only its first snapshot, so no later one can hide a raft log that was not saved.
    "snapshots": {"interval": "1h", "drill_interval": "0s"},
}

SPEC = LabSpec(settings=SETTINGS, pace=recovery.PACE, terminate_hook_s=600)


def live_a_whole_life(lab: Lab) -> None:
    """Run all steps on a lab that was made from `SPEC`."""
    with under_load(lab, pause_s=0.05) as load:
        life = Life(lab, load)
        for step in (
            life.form,
            life.replace_the_leader,
            life.wipe_one,
            life.kill_etcd_three_times,
            life.reboot_all,
            life.scale_to_five_and_back,
            life.scale_to_zero_and_back,
            life.lose_the_majority,
            life.lose_all_disks,
        ):
            began = time.monotonic()
            step()
            life.check()
            counts = f"{len(load.acknowledged)} writes acknowledged, {len(life.destroyed)} destroyed with their disks"
            recovery.report(f"{step.__name__}: {time.monotonic() - began:.0f} s; so far {counts}")


@dataclass
class Life:
    """The steps. Each begins and ends with three voters."""

    lab: Lab
    load: Writer
    generation: int = 1
    destroyed: set[Write] = field(default_factory=set)
    """The acknowledged writes of which no copy was left."""

    def check(self) -> None:
        """Assert that there is one cluster, of the expected generation, that takes writes and has lost none."""
        self._voters()
        self.load.grows(10)
        assert recovery.generations(self.lab) == list(range(1, self.generation + 1))
        assert cluster_ids(self.lab) == {
            int(recovery.document(self.lab, recovery.formed_key(self.generation))["cluster_id"], 16)
        }
        for address in self.lab.addresses():
            assert set(self.load.missing(address)) - self.destroyed == set()

    def form(self) -> None:
        recovery.wait_formed(self.lab, 1, PATIENCE_S)
        recovery.wait_snapshot(self.lab, 1)

    def replace_the_leader(self) -> None:
        before, gone = self._voters(), recovery.roles(self.lab).leader
        self.lab.terminate(gone.id)
        wait_until(lambda: not etcd_pids(gone.id), PATIENCE_S, "the leader's etcd to end")
        assert self._removed_since(before) == {gone.id}

    def wipe_one(self) -> None:
        """The instance joins as a new member: its old ID must not come back with an empty raft log."""
        before, victim = self._voters(), recovery.roles(self.lab).one
        logged = log_size(victim)
        self.lab.wipe(victim.id)
        assert self._removed_since(before) == {victim.id}
        assert self._voters().keys() == before.keys()
        assert starts_as_new(victim, logged) == []

    def kill_etcd_three_times(self) -> None:
        """From the second kill on the agent inspects etcd's files, and must find them sound."""
        before, victim = self._voters(), recovery.roles(self.lab).leader
        logged = log_size(victim)
        for _ in range(3):
            wait_until(lambda: _agent_sees_etcd_run(victim), PATIENCE_S, "the agent to see its etcd run")
            self._kill_etcd(victim)
            answering = wait_until(lambda: member_id(victim, self.lab.tls), PATIENCE_S, "etcd to answer again")
            assert answering == before[victim.id]
        assert self._voters() == before
        assert recovery.acted(victim, "RemoveMember", logged) == []
        assert quarantined(victim) == []

    def reboot_all(self) -> None:
        before = self._voters()
        for each in self.lab.instances():
            self.lab.reboot(each.id)
        assert self._voters() == before
        assert [folder for each in self.lab.instances() for folder in quarantined(each)] == []

    def scale_to_five_and_back(self) -> None:
        three = self._voters()
        self.lab.scale(5)
        five = self._voters(5)
        self.lab.scale(3)
        assert three.items() < five.items()
        assert self._voters().items() < five.items()

    def scale_to_zero_and_back(self) -> None:
        """The terminating hook holds the last voter until its raft log is in the bucket."""
        self.lab.scale(0)
        wait_until(lambda: not self.lab.instances(), PATIENCE_S, "the last instance to be terminated")
        scheduled = [
            each["revision"] for each in recovery.manifests(self.lab, self.generation) if each["origin"] != "rescue"
        ]
        assert any(each.revision > max(scheduled) for each in self.load.acknowledged), "no write was unsaved"
        self.lab.scale(3)
        self._next_generation()

    def lose_the_majority(self) -> None:
        """A follower survives. Every write in its files must be kept."""
        recovery.wait_snapshot(self.lab, self.generation)  # a snapshot of the whole log would be restored in its place
        three, lost, replicated = recovery.roles(self.lab), self.generation, self.load.acknowledged
        self.check()  # a linearizable read through the survivor: it has applied all of `replicated`
        recovery.terminate_together(self.lab, three.leader, three.other)
        seed = self._next_generation()
        assert seed["source"] == f"survivor {three.one.id}"
        on_disk = recovery.keys_on_disk(recovery.set_aside(three.one, lost))
        self._allow_loss(seed, lambda write: write.key not in on_disk)
        assert self.destroyed.isdisjoint(replicated)

    def lose_all_disks(self) -> None:
        """Every write up to the revision of the newest snapshot must be kept."""
        newest = recovery.wait_snapshot(self.lab, self.generation)
        recovery.terminate_together(self.lab, *self.lab.instances())
        seed = self._next_generation()
        assert seed["source"] == "snapshot"
        self._allow_loss(seed, lambda write: write.revision > newest["revision"])

    def _voters(self, size: int = 3) -> dict[str, int]:
        """Member IDs by instance, once the group has this many instances in service and each is a voter."""
        wanted = ["InService"] * size
        wait_until(lambda: [each.lifecycle for each in self.lab.instances()] == wanted, PATIENCE_S, f"{size} instances")
        return {each.name: each.id for each in wait_whole(self.lab, size, PATIENCE_S)}

    def _removed_since(self, before: dict[str, int]) -> set[str]:
        """Return the instances whose member IDs are no longer in the list."""
        return {name for name, _ in before.items() - self._voters().items()}

    def _kill_etcd(self, instance: Instance) -> None:
        (pid,) = etcd_pids(instance.id)
        self.lab.kill_etcd(instance.id)
        wait_until(lambda: pid not in etcd_pids(instance.id), PATIENCE_S, "etcd to end")

    def _next_generation(self) -> Document:
        """Wait for three voters of the next generation; return what its record says of the source snapshot."""
        self.generation += 1
        seed: Document = recovery.wait_formed(self.lab, self.generation, PATIENCE_S)["seed"]
        self._voters()
        return seed

    def _allow_loss(self, seed: Document, has_no_copy: Callable[[Write], bool]) -> None:
        """Allow the loss of writes from before the restore. The revision bump separates them from later ones."""
        restored_at = recovery.document(self.lab, seed["manifest"])["revision"] + seed["bump_revision"]
        earlier = (each for each in self.load.acknowledged if each.revision < restored_at)
        self.destroyed.update(filter(has_no_copy, earlier))


def _agent_sees_etcd_run(instance: Instance) -> bool:
    """Return whether the agent has observed the present etcd process: only then does it count its end as a crash."""
    observed = (agent_status(instance) or {}).get("observation") or {}
    return observed.get("process", {}).get("pid") in etcd_pids(instance.id)
