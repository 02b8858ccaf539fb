"""The clients that attaching and detaching need. Each method may raise `Unavailable` or `Refused`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from agent.cli.volumes.plan.attachment import Records
from agent.interfaces import Bucket, Clock, Cloud, Metadata, VolumeTags
from agent.model.aws.ebs import EbsVolume, VolumeSize
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.partial_listing import described
from agent.model.faults import try_read
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown


class Volumes(VolumeTags, Protocol):
    """The cluster's volumes in EC2 (`agent.aws.ebs`). Listings may lag behind changes."""

    def listed(self, zone: str) -> tuple[EbsVolume, ...]: ...

    def attached_to(self, instance: InstanceId) -> tuple[EbsVolume, ...]: ...

    def create(self, instance: InstanceId, zone: str, size: VolumeSize, number: int) -> VolumeId:
        """Create a volume. `number` is part of the client token, so a call with the same number creates no second."""

    def attach(self, volume: VolumeId, instance: InstanceId, device: str) -> None: ...

    def detach(self, volume: VolumeId, instance: InstanceId) -> None: ...

    def add_tags(self, volume: VolumeId, tags: Mapping[str, str]) -> None: ...


@dataclass(frozen=True, slots=True)
class VolumeClients:
    """All clients of one `volumes attach` or `volumes detach`."""

    clock: Clock
    ebs: Volumes
    bucket: Bucket
    cloud: Cloud
    metadata: Metadata
    say: Callable[[str], None]  # prints one line for the operator

    def fleet(self, also: frozenset[InstanceId] = frozenset()) -> FleetDescription | Unknown:
        """Return the fleet with fresh lifecycle states. `also` names further instances to ask for by ID.

        While another zone is impaired, EC2 gives no listing. The instances that it still describes are returned then.
        """
        # `desired_capacity_too` also reads the Auto Scaling groups again, and only they know the lifecycle states.
        answer = try_read(lambda: self.cloud.fleet(also, desired_capacity_too=True))
        return described(answer) or answer  # if nothing is described, the answer is an Unknown with the reason


def read_records(bucket: Bucket) -> Records:
    """Return the ledger and the newest generation. The ledger is read first, so no entry is of a later generation."""
    ledger = bucket.volumes()
    newest = bucket.head(None)
    return Records(ledger, None if newest is None else newest.generation)
