"""Forming clusters repeatedly in one lab, on three machines whose agents the test starts.

Each cluster gets empty disks and its own prefix in the bucket.
"""

import itertools
import time
from collections.abc import Mapping
from typing import Any

from lab.client import Lab
from lab.spec import Pace
from tests.kit.lab.evidence import FORMED, assert_one_cluster, objects
from tests.kit.lab.harness import wait_until, wait_whole

NEVER_S = 3600.0
MANUAL_START = Pace(pending_s=0.1, boot_s=NEVER_S)
"""Machines run at once, but no agent starts until the test starts it."""

PREFIXES = itertools.count(1)


def wait_for_machines(lab: Lab) -> list[str]:
    """Return the IDs of three machines that have power."""
    wait_until(lambda: len(lab.addresses()) == 3, 15, "three machines")
    return [each.id for each in lab.instances()]


def reset(lab: Lab) -> str:
    """Wipe the three disks, stop the agents and switch to an unused prefix. Return the prefix."""
    prefix = f"etcd-{next(PREFIXES)}"
    lab.clear_faults()
    lab.change(settings={"storage": {"prefix": prefix}}, pace={"boot_s": NEVER_S})
    for instance_id in wait_for_machines(lab):
        lab.wipe(instance_id)
    return prefix


def start_all(lab: Lab, delays_s: Mapping[str, float] | None = None) -> None:
    """Start each agent after its delay; by default all at once."""
    began = time.monotonic()
    delays_s = dict.fromkeys(wait_for_machines(lab), 0.0) if delays_s is None else delays_s
    for instance_id, delay_s in sorted(delays_s.items(), key=lambda item: item[1]):
        time.sleep(max(0.0, began + delay_s - time.monotonic()))
        lab.start_agent(instance_id)


def wait_formed(lab: Lab, prefix: str | None = None) -> dict[str, Any]:
    """Wait for three voters and for formed.json. Return the bucket's documents."""
    wait_whole(lab, 3)
    wait_until(lambda: FORMED in objects(lab, "generations/", prefix), 15, "formed.json")
    return assert_one_cluster(lab, prefix)
