"""`snapshot take`: stores a snapshot of the local member, or of a point in time."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from agent.cli.shared.progress import progress
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest, Origin
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import Disk
from agent.model.ids import GenerationNumber
from agent.model.units import size, timestamp
from agent.system.terminal import one_line

if TYPE_CHECKING:
    from agent.cli.snapshot.point_replay import ReplayedPoint
    from agent.tasks.dispatch import Tasks
    from agent.wiring.instance import InstanceWiring

RESCUE_HINT = "the agents save the data of surviving members; `etcd-asg-agent plan` shows what they wait for"


def local_voter(wiring: InstanceWiring) -> tuple[GenerationNumber, MemberStatus]:
    """Return the generation and status of the local etcd. Raise Refused unless it is a voter of a working cluster.

    Data with another cluster ID was restored manually. It belongs to no generation, so no agent restores it on its own.
    """
    clients = wiring.clients
    disk = wiring.clients.host.disk()
    assert isinstance(disk, Disk)
    if disk.identity is None:
        raise Refused("this instance has no member: take the snapshot on another instance")
    generation = disk.identity.generation
    head = clients.bucket.head(None)
    if head is None or head.generation != generation:
        newest = "none" if head is None else head.generation
        raise Refused(f"this disk has generation {generation}, but the newest is {newest}: see `plan`")
    endpoint = wiring.policy.client_url(wiring.me.private_ip)
    status = clients.etcd.status(endpoint)
    if status.leader is None:
        raise Refused(f"the local etcd has no leader: {RESCUE_HINT}")
    if status.is_learner:
        raise Refused("the local etcd is a learner and serves no snapshots: run this on a voter (see `members`)")
    try:
        clients.etcd.membership(endpoint)
    except Unavailable as trouble:
        raise Unavailable(trouble.unknown.why, f"no quorum answers ({trouble}): {RESCUE_HINT}") from trouble
    formed = clients.bucket.formed(generation)
    return (generation if formed is None or formed.cluster_id == status.cluster_id else IMPORTED_GENERATION), status


def take(tasks: Tasks, generation: GenerationNumber, expected_bytes: int, *, as_json: bool) -> int:
    """Upload a snapshot of the local etcd and print its manifest."""
    with progress("taking a snapshot", expected_bytes, sys.stderr) as on_bytes:
        manifest = tasks.take(generation, Origin.DEMAND, None, on_bytes)
    if as_json:
        print(manifest.to_json(), end="")
        return 0
    _print_manifest(manifest, manifest.name.generation)
    if generation == IMPORTED_GENERATION:
        print(f"This data has another cluster ID. To adopt it: etcd-asg-agent recover --from {manifest.name}")
    return 0


def take_at(replayed: ReplayedPoint, *, as_json: bool) -> int:
    """Store a point in time as a snapshot and print its manifest."""
    reached = replayed.reached
    manifest = replayed.store()
    for warning in reached.warnings:
        print(one_line(f"warning: {warning}"), file=sys.stderr)
    if as_json:
        print(manifest.to_json(), end="")
        return 0
    _print_manifest(manifest, reached.generation)
    print(f"     as of  {timestamp(reached.at)}, the time of its last chunk in the log archive")
    print(f"The cluster is unchanged. To return it to this state: etcd-asg-agent recover --from {manifest.name}")
    return 0


def _print_manifest(manifest: Manifest, generation: GenerationNumber) -> None:
    print(manifest.name)
    print(f"  revision  {manifest.name.revision} of generation {generation}, etcd {manifest.etcd_version}")
    print(f"      size  {size(manifest.size_bytes)}, {size(manifest.stored_bytes)} in the bucket")
    print(f"    sha256  {manifest.sha256}")
