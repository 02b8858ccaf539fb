"""The clients that attaching and detaching need. Each method may raise `Unavailable` or `Refused`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from agent.cli.volumes.plan.attachment import Records
from agent.interfaces import Clock, VolumeTags
from agent.model.aws.ebs import EbsVolume, VolumeSize
from agent.model.aws.fleet import Fleet, FleetDescription, Transition
from agent.model.aws.partial_listing import described
from agent.model.aws.spot import SpotNotice
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import Ledger
from agent.model.faults import try_read
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown


class Volumes(VolumeTags, Protocol):
    """The cluster's volumes in EC2 (`agent.aws.ebs`). Listings may lag behind changes."""

    def listed(self, zone: str) -> tuple[EbsVolume, ...]: ...

    def attached_to(self, instance: InstanceId) -> tuple[EbsVolume, ...]: ...

    def create(self, instance: InstanceId, zone: str, size: VolumeSize, number: int) -> VolumeId: ...

    def attach(self, volume: VolumeId, instance: InstanceId, device: str) -> None: ...

    def detach(self, volume: VolumeId, instance: InstanceId) -> None: ...


class Ledgers(Protocol):
    """The part of `agent.interfaces.Bucket` that says what the volumes hold."""

    def volumes(self) -> Ledger: ...

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None: ...


class Hooks(Protocol):
    """The part of `agent.interfaces.Cloud` that reads the fleet and answers this instance's hooks."""

    def fleet(self, also: frozenset[InstanceId], desired_capacity_too: bool) -> Fleet: ...

    def complete_hook(self, transition: Transition) -> None: ...

    def heartbeat_hook(self, transition: Transition) -> None: ...


class Notices(Protocol):
    """The part of `agent.interfaces.Metadata` that announces a termination."""

    def target_lifecycle_state(self) -> str | None: ...

    def spot_notice(self) -> SpotNotice | None: ...


@dataclass(frozen=True, slots=True)
class VolumeClients:
    """All clients of one `volumes attach` or `volumes detach`."""

    clock: Clock
    ebs: Volumes
    bucket: Ledgers
    cloud: Hooks
    metadata: Notices
    say: Callable[[str], None]  # prints one line for the operator

    def fleet(self, also: frozenset[InstanceId] = frozenset()) -> FleetDescription | Unknown:
        """Return the fleet with current lifecycle states. While another zone is impaired, a part of it is enough."""
        found = try_read(lambda: self.cloud.fleet(also, desired_capacity_too=True))
        return described(found) or found


def read_records(bucket: Ledgers) -> Records:
    """Return the ledger and the newest generation. The ledger is read first, so no entry is of a later generation."""
    ledger = bucket.volumes()
    newest = bucket.head(None)
    return Records(ledger, None if newest is None else newest.generation)
