"""`lab demo`: shows the agent's main job as a timeline with measured times, and leaves nothing behind.

Three instances form a cluster, and a client writes to it continuously. The leader's instance is terminated: its member
is removed, and its replacement joins as a learner and is promoted. Two more instances join. Then a majority is
terminated, and the surviving members recover into the next generation. Every acknowledged write must still be there,
except those that only the terminated members had. The recovery source's data files show which writes it had.
"""

import argparse
import json
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from agent.model.bucket.generation import RESCUE_OF
from agent.system import temporary_folder
from lab.binaries import find_etcd
from lab.client import Instance, Lab
from lab.commands.setbacks import alert, exit_of_an_agent, last_lines
from lab.etcd import members
from lab.etcd.ledger import Ledger
from lab.machines import sweep
from lab.prerequisites import require_prerequisites
from lab.spec import LabError, LabSpec

TIMEOUT_S = 120.0
KEY = re.compile(rb"ledger/\d{8}")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--etcd", default=None, metavar="PATH", help="the etcd binary (default: on PATH, or fetched)")
    parser.add_argument("--keep", action="store_true", help="leave the lab up afterwards, for inspection")


def main(args: argparse.Namespace) -> int:
    """Run the demo. Return 0 if no write was lost avoidably, else 1."""
    require_prerequisites()
    spec = LabSpec(instances=3, etcd=find_etcd(args.etcd), leaves_nothing=not args.keep)
    if args.state_dir:
        folder = _unused(args.state_dir)
    else:
        folder = Path(tempfile.mkdtemp(prefix="etcd-asg-agent-demo-", dir=temporary_folder.path()))
    timeline = Timeline()
    try:
        lab = Lab.start(spec, folder, lifeline=not args.keep)
    except BaseException:
        if args.state_dir is None:
            shutil.rmtree(folder, ignore_errors=True)
        raise

    try:
        timeline.event(f"an emulated AWS is up at {lab.endpoint}; an Auto Scaling group launches three instances")
        lost = run_stages(lab, timeline)
    except LabError as error:
        raise LabError("\n".join([str(error), *last_lines(lab)])) from None
    finally:
        if args.keep:
            print(f"\nThe lab stays up: etcd-asg-agent lab status --state-dir {folder}")
        else:
            lab.down()
    if not args.keep:
        timeline.event("the lab is down; no process and no file is left")

    return 1 if lost else 0


def _unused(folder: Path) -> Path:
    """Return the folder. Raise LabError if it has a file that the demo would delete at its end, and is no lab's."""
    taken = [name for name in sweep.LAB_FILES if (folder / name).exists()]
    if taken and sweep.read_state(folder) is None:
        raise LabError(f"{folder} has {', '.join(taken)}, which the demo would delete: choose another --state-dir")
    return folder


class Timeline:
    """Prints one line per event, with the seconds since the start and since the last cause."""

    def __init__(self) -> None:
        self._began = self._cause = time.monotonic()

    def event(self, what: str, *, measured: bool = False) -> None:
        """Print one line. `measured` adds the time since the last cause."""
        now = time.monotonic()
        took = f"{now - self._cause:+7.2f} s" if measured else " " * 9
        print(f"{now - self._began:7.2f} s  {took}  {what}", flush=True)

    def cause(self, what: str) -> None:
        """Print something that is done to the cluster, and measure the following events from now."""
        self._cause = time.monotonic()
        self.event(what)


def run_stages(lab: Lab, timeline: Timeline) -> int:
    """Run the four stages. Return how many acknowledged writes were lost avoidably."""
    _form(lab, timeline)
    with Ledger(lab.addresses) as ledger:
        _lose_the_leader(lab, timeline)
        gap = ledger.longest_gap_s()
        _grow(lab, timeline)
        written = len(ledger.acknowledged)
        missing = ledger.missing(_a_voter(lab).address)
        timeline.event(f"{written} writes were acknowledged meanwhile, {len(missing)} of them are missing")
        timeline.event(f"the longest time without an acknowledged write was {gap:.2f} s, after the leader lost power")
        survivor = _lose_the_majority(lab, timeline, ledger)

    return len(missing) + _count_lost_writes(lab, timeline, ledger, survivor)


def _form(lab: Lab, timeline: Timeline) -> None:
    _wait(lab, "three agents", lambda lab: sum(instance.agent_listens() for instance in lab.instances()) == 3)
    timeline.cause("three agents are running, each on an empty disk")
    _wait(lab, "three voters with a leader", _has_formed)
    revision = members.put(_a_voter(lab).address, "hello", "world")
    if revision is None:
        raise LabError("the cluster formed but does not accept a write")
    timeline.event(f"one cluster of three voters; the first write is revision {revision}", measured=True)


def _has_formed(lab: Lab) -> bool:
    """Raise LabError at an alert. On empty disks it means that etcd cannot run here, and that will not change."""
    if said := alert(lab):
        raise LabError(said)
    return _has_voters(3, lab)


def _wait(lab: Lab, what: str, done: Callable[[Lab], bool]) -> None:
    """Wait until `done` is true. Raise LabError as soon as an agent has exited, which the demo never causes."""

    def is_over(lab: Lab) -> bool:
        if said := exit_of_an_agent(lab):
            raise LabError(said)
        return done(lab)

    lab.wait_for(what, is_over, TIMEOUT_S)


def _lose_the_leader(lab: Lab, timeline: Timeline) -> None:
    before = {instance.id for instance in lab.instances()}
    dead = next(instance for instance in lab.instances() if instance.role() == "leader")
    timeline.cause(f"EC2 terminates {dead.id}, which runs the raft leader")
    lab.terminate(dead.id)
    _wait(lab, "removal of the terminated member", lambda lab: dead.id not in _names(lab))
    timeline.event("its member is removed: EC2 says terminated, and the other two keep a quorum", measured=True)
    new = _await_replacement(lab, before)
    timeline.event(f"the group launched {new.id}, and its agent started", measured=True)
    _await_join(lab, timeline, new)


def _grow(lab: Lab, timeline: Timeline) -> None:
    before = {instance.id for instance in lab.instances()}
    timeline.cause("the group is scaled to five")
    lab.scale(5)
    for number in (4, 5):
        _wait(lab, f"{number} voters", partial(_has_voters, number))
        joined = sorted(_voters(lab) - before)
        before |= set(joined)
        timeline.event(f"{', '.join(joined)} joined as learner and is a voter: {number} voters", measured=True)


def _lose_the_majority(lab: Lab, timeline: Timeline, ledger: Ledger) -> Instance:
    """Terminate a majority and wait for the recovery. Return the instance whose data the new generation restored."""
    voters = [instance for instance in lab.instances() if instance.id in _voters(lab)]
    leader_first = sorted(voters, key=lambda voter: voter.role() != "leader")
    dead = leader_first[: len(voters) // 2 + 1]
    names = ", ".join(instance.id for instance in dead)
    timeline.cause(f"EC2 terminates {names} at once, including the leader: the quorum is permanently lost")
    began = time.monotonic()
    before = {instance.id for instance in lab.instances()}
    lab.aws("ec2").terminate_instances(InstanceIds=[instance.id for instance in dead])

    _wait(lab, "the replacements' agents", lambda lab: _new_agents(lab, before) >= len(dead))
    timeline.event(f"the group launched {len(dead)} replacements; their agents report empty disks", measured=True)

    _wait(lab, "the record of generation 2", lambda lab: _record(lab) is not None)
    record = _record(lab)
    assert record is not None
    survivor = lab.instance(record["seed"]["source"].removeprefix(RESCUE_OF))
    timeline.event(f"proven lost: all running agents reported, {len(dead)} of 5 voters are terminated", measured=True)
    timeline.event(
        f"the best remaining raft log, on {survivor.id}, is a verified snapshot in the bucket", measured=True
    )
    timeline.event(f"generation 2 is recorded: {len(record['founders'])} initial members restore it", measured=True)

    acknowledged_before = len(ledger.acknowledged)
    _wait(lab, "a write", lambda _: len(ledger.acknowledged) > acknowledged_before)
    timeline.event("writes are acknowledged again", measured=True)

    _wait(lab, "five voters", lambda lab: len(_voters(lab)) == 5)
    timeline.event("generation 2 has five voters", measured=True)
    timeline.event(f"the longest time without an acknowledged write was {ledger.longest_gap_s(began):.2f} s")
    return survivor


def _count_lost_writes(lab: Lab, timeline: Timeline, ledger: Ledger, survivor: Instance) -> int:
    """Return how many acknowledged writes are missing although the surviving member's files contain them."""
    held = _keys_on_disk(survivor)
    missing = {each.key for each in ledger.missing(_a_voter(lab).address)}
    lost = missing & held
    timeline.event(
        f"{len(ledger.acknowledged)} writes were acknowledged in all; {len(missing - held)} were only on terminated "
        f"members; of those that {survivor.id} had, {len(lost)} are missing"
    )
    return len(lost)


def _keys_on_disk(survivor: Instance) -> set[str]:
    """Return the ledger's keys in the quarantined data, found by a byte search of the raft log and the database."""
    kept = [path for path in (survivor.disk / "quarantine").rglob("*") if path.suffix == ".wal" or path.name == "db"]
    return {key.decode() for path in kept for key in KEY.findall(path.read_bytes())}


def _new_agents(lab: Lab, before: set[str]) -> int:
    return sum(instance.id not in before and instance.agent_starts > 0 for instance in lab.instances())


def _record(lab: Lab) -> dict[str, Any] | None:
    """Return the record of generation 2, or None if it is not in the bucket yet."""
    state = lab.status()
    s3 = lab.aws("s3")
    key = f"{state['prefix']}/{state['cluster']}/generations/000002.json"
    if not s3.list_objects_v2(Bucket=state["bucket"], Prefix=key).get("Contents"):
        return None
    found: dict[str, Any] = json.loads(s3.get_object(Bucket=state["bucket"], Key=key)["Body"].read())
    return found


def _await_join(lab: Lab, timeline: Timeline, new: Instance) -> None:
    _wait(lab, f"{new.id} to be a member", lambda lab: new.id in _names(lab) or _has_learner(lab))
    timeline.event(f"{new.id} is added as a learner", measured=True)
    _wait(lab, f"{new.id} to be a voter", lambda lab: new.id in _voters(lab))
    timeline.event(f"{new.id} is in sync and promoted: three voters again", measured=True)


# ---- reading the cluster's state through etcd's API ---------------------------------------------------------------


def _a_voter(lab: Lab) -> Instance:
    """Return an instance whose member is a voter and sees a leader."""
    for instance in lab.instances():
        if instance.role() in ("leader", "voter"):
            return instance
    raise LabError("no voter answers")


def _member_list(lab: Lab) -> tuple[members.Member, ...]:
    try:
        return members.member_list(_a_voter(lab).address) or ()
    except LabError:
        return ()


def _names(lab: Lab) -> set[str]:
    """Return the members' names. If no voter answers, return every instance ID, so that no member looks removed."""
    found = _member_list(lab)
    return {member.name for member in found} if found else {instance.id for instance in lab.instances(all=True)}


def _has_voters(number: int, lab: Lab) -> bool:
    return len(_voters(lab)) >= number


def _has_learner(lab: Lab) -> bool:
    return any(member.is_learner for member in _member_list(lab))


def _voters(lab: Lab) -> set[str]:
    """Return the started voters, according to a member that sees a leader."""
    return {member.name for member in _member_list(lab) if member.started and not member.is_learner}


def _await_replacement(lab: Lab, before: set[str]) -> Instance:
    _wait(lab, "the replacement's agent to start", lambda lab: _new_agents(lab, before) > 0)
    return next(instance for instance in lab.instances() if instance.id not in before)


if __name__ == "__main__":
    sys.exit("run `etcd-asg-agent lab demo`")
