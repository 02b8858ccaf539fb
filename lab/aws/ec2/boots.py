"""StartInstances and RebootInstances as AWS documents them. moto accepts both in any state, and reboots no machine.

- A start of an instance that is `stopping` or terminated is refused. One that already runs stays as it is.
- A start needs a grant on each customer managed key of the instance's volumes. If the caller may not create it, the
  call succeeds, and the instance goes from `pending` back to `stopped` (AWS's article "kms-iam-ec2-permission").
- A reboot is queued, and the state stays `running`. A hung instance reboots only when EC2 forces it.
- A reboot of a terminated instance is ignored.

AWS documents neither call for an instance that waits in a terminating hook. The lab assumes that the hook changes
nothing. The caller holds the cloud's lock. Times are monotonic seconds.
"""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from moto.ec2.models.instances import StateReason

from lab.aws.answers import error_body
from lab.aws.calls import Call
from lab.aws.ec2.power import CODES, StateTransitions
from lab.aws.refusals.ec2 import Reply
from lab.spec import Pace

LAUNCH_ERROR = "Client.InternalError"


class Boots:
    """The starts and reboots of a lab. `may_grant` says whether a caller may create a grant on a key, by its ARN."""

    def __init__(self, ec2: Any, transitions: StateTransitions, may_grant: Callable[[str, str], bool]) -> None:
        self._ec2 = ec2
        self._transitions = transitions
        self._may_grant = may_grant
        self._reboots: dict[str, float] = {}
        """Since when each instance's reboot is queued."""

    def answer(self, call: Call, sent: Mapping[str, str], pace: Pace) -> Reply | None:
        """Carry out a start or a reboot. Leave a dry run, an unknown instance and any other call to moto."""
        if call.operation not in ("StartInstances", "RebootInstances") or sent.get("DryRun") == "true":
            return None
        named = [self._ec2.get_instance_by_id(value) for name, value in sent.items() if name.startswith("InstanceId.")]
        if None in named:
            return None
        return self._start(named, call.caller, pace) if call.operation == "StartInstances" else self._reboot(named)

    def due_reboots(self, frozen: Collection[str], now: float, pace: Pace) -> set[str]:
        """Return the instances to reboot now, and forget their requests. A stop or a termination cancels one."""
        due = set()
        for name, since in list(self._reboots.items()):
            if getattr(self._ec2.get_instance_by_id(name), "state", None) != "running":
                del self._reboots[name]
            elif name not in frozen or now >= since + pace.forced_reboot_s:
                del self._reboots[name]
                due.add(name)
        return due

    def _start(self, instances: Sequence[Any], caller: str, pace: Pace) -> Reply:
        for instance in instances:
            if instance.state not in ("stopped", "pending", "running"):
                text = f"The instance '{instance.id}' is not in a state from which it can be started."
                return 400, error_body("ec2", 400, "IncorrectInstanceState", text)

        changes = "".join(map(_change, instances))
        for instance in instances:
            if instance.state != "stopped":
                continue
            if all(self._may_grant(caller, key) for key in self._customers_keys(instance)):
                self._ec2.start_instances([instance.id])
            else:
                instance.state_reason = StateReason(f"{LAUNCH_ERROR}: Client error on launch", LAUNCH_ERROR)
                self._transitions.fail_start(instance, time.monotonic(), pace)
        return 200, f"<StartInstancesResponse><instancesSet>{changes}</instancesSet></StartInstancesResponse>".encode()

    def _customers_keys(self, instance: Any) -> set[str]:
        """Return the keys of the instance's volumes, except AWS's own, whose policy allows the whole account."""
        volumes = (self._ec2.volumes[mapped.volume_id] for mapped in instance.block_device_mapping.values())
        return {
            volume.kms_key_id for volume in volumes if volume.kms_key_id not in (None, self._ec2.default_kms_key_id)
        }

    def _reboot(self, instances: Sequence[Any]) -> Reply:
        for instance in instances:
            if instance.state in ("pending", "stopping", "stopped"):
                text = f"Cannot reboot instance {instance.id} that is currently in {instance.state} state."
                return 400, error_body("ec2", 400, "IncorrectState", text)

        for instance in instances:
            self._reboots.setdefault(instance.id, time.monotonic())
        return 200, b"<RebootInstancesResponse><return>true</return></RebootInstancesResponse>"


def _change(instance: Any) -> str:
    """Return the instance's entry in the answer to its start."""
    states = {"currentState": "running" if instance.state == "running" else "pending", "previousState": instance.state}
    listed = (f"<{tag}><code>{CODES[state]}</code><name>{state}</name></{tag}>" for tag, state in states.items())
    return f"<item><instanceId>{instance.id}</instanceId>{''.join(listed)}</item>"
