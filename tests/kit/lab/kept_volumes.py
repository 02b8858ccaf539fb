"""Tools for labs with kept volumes: their settings, which member is on which volume, and a steady write load."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.ledger import absent
from lab.spec import LabSpec
from tests.kit.lab.evidence import Document, identity, member_id, objects
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import is_whole, wait_until
from tests.kit.lab.recovery import PACE, QUICK, head, terminate_together, wait_formed
from tests.kit.load import Writer, under_load

GROUP = "lab"
WITHIN_S = 180.0


def settings(**timing: str) -> dict[str, dict[str, Any]]:
    """Return short timings, with the log archive off: a replay could hide that a volume's writes were lost."""
    snapshots = {**QUICK["snapshots"], "archive_interval": "0s"}
    return {**QUICK, "timing": {**QUICK["timing"], **timing}, "snapshots": snapshots}


def kept_lab(make_lab: MakeLab, **wanted: Any) -> Lab:
    """Return a lab with three voters on kept volumes, under the policy that `iam-policy` prints."""
    lab = make_lab(**{"kept_volumes": True, "enforces_iam": True, "settings": settings(), "pace": PACE, **wanted})
    wait_settled(lab)
    return lab


def wait_settled(lab: Lab, size: int = 3) -> None:
    """Wait for `size` voters in service, whose identity files name their volumes and members.

    A volume whose agent has not recorded the member ID yet is not moved: its member is replaced.
    """

    def is_settled() -> bool:
        found = lab.instances()
        files = [(each.volume, identity(each) or {}) for each in found]
        stamped = all((file.get("volume", ""), file.get("stage")) == (volume, "member") for volume, file in files)
        return stamped and [each.lifecycle for each in found] == ["InService"] * size and is_whole(lab, size)

    wait_until(is_settled, WITHIN_S, f"{size} voters in service", every_s=0.25)


def members_by_volume(lab: Lab) -> dict[str, int | None]:
    def all_answers() -> dict[str, int | None] | None:
        found = {each.volume: member_id(each) for each in lab.instances()}
        return None if None in found.values() else found

    return wait_until(all_answers, WITHIN_S, "every member's ID")


def ledger(lab: Lab) -> dict[str, Document]:
    """Return the last entry of each volume's ledger."""
    return {entry["volume"]: entry for _, entry in sorted(objects(lab, "generations/volumes/").items())}


def wait_retired(lab: Lab, *volumes: str) -> None:
    wait_until(lambda: all(ledger(lab)[each]["retired"] for each in volumes), WITHIN_S, f"{volumes} to be retired", 0.5)


def volumes(lab: Lab, cluster: str = LabSpec.cluster) -> dict[str, Mapping[str, Any]]:
    """Return EC2's description of each kept volume."""
    tagged = [{"Name": "tag:etcd-asg-agent:cluster", "Values": [cluster]}]
    return {each["VolumeId"]: each for each in lab.aws("ec2").describe_volumes(Filters=tagged)["Volumes"]}


def wait_newcomer(lab: Lab, before: tuple[Instance, ...]) -> Instance:
    known = {each.id for each in before}
    return wait_until(lambda: next((each for each in lab.instances() if each.id not in known), None), 60, "a launch")


@contextmanager
def no_launches(lab: Lab) -> Iterator[None]:
    """Keep the group from launching instances during the block."""
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName=GROUP, ScalingProcesses=["Launch"])
    yield
    lab.aws("autoscaling").resume_processes(AutoScalingGroupName=GROUP)


def assert_nothing_lost(lab: Lab, *loads: Writer) -> None:
    """Assert that every member serves every acknowledged write."""
    acknowledged = [write for each in loads for write in each.acknowledged]
    assert acknowledged
    for address in lab.addresses():
        held = wait_until(partial(members.get_prefix, address, "ledger/"), WITHIN_S, f"a read through {address}")
        missing = absent(acknowledged, held)
        assert not missing, f"{address} lacks {len(missing)} of {len(acknowledged)} writes: {missing[:3]}"


@dataclass(frozen=True)
class Outage:
    """The end of all instances under load."""

    load: Writer
    generation: int
    at: float


def terminate_all_under_load(lab: Lab, writes: int = 200) -> Outage:
    """Terminate every instance in one call, once so many writes were acknowledged. The clients write on."""
    instances, generation = lab.instances(), head(lab)
    with under_load(lab, lab.addresses(), clients=12, pause_s=0.035) as load:
        wait_until(lambda: len(load.acknowledged) >= writes, WITHIN_S, f"{writes} acknowledged writes")
        at = time.monotonic()
        terminate_together(lab, *instances)
    return Outage(load, generation, at)


def wait_next_generation(lab: Lab, outage: Outage) -> Document:
    """Wait for three voters of the generation after the outage, and return its record."""
    record = wait_formed(lab, outage.generation + 1, WITHIN_S)
    wait_settled(lab)
    assert head(lab) == outage.generation + 1
    return record
