"""Reads the list of snapshots, and their manifests."""

from functools import partial

from agent.decide.membership.first_start import may_start
from agent.decide.upgrade.installed_version import needs_snapshot_listing
from agent.interfaces import Clients
from agent.loop.facts import Reads
from agent.model.bucket.catalogue import best_snapshot, source_snapshot_of, unrecorded
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.copying import replace
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation


def with_snapshots(clients: Clients, observed: Observation, due: frozenset[Reads], memory: Memory) -> Observation:
    """Add the list of snapshots, the newest one's manifest, and that of the source if this instance may restore it."""
    # Besides its schedule, the list is read in two cases. A bucket without a generation may still have a snapshot,
    # which rules out an empty first cluster. And an upgrade of etcd waits for a fresh snapshot.
    if observed.head is None or Reads.SNAPSHOTS in due or needs_snapshot_listing(observed):
        observed = replace(observed, snapshots=try_read(clients.bucket.snapshots))
        observed = _unless_record_is_outdated(clients, observed)

    record = known_or(observed.head, memory.bucket.head)
    if record is None:
        return observed

    if not isinstance(observed.snapshots, Unknown):
        newest = best_snapshot(record, observed.snapshots)
        if newest is not None:
            observed = replace(observed, manifest=read_manifest(clients, newest, observed, memory))
    if may_start(observed, record) and (source := source_snapshot_of(record)) is not None:
        observed = replace(observed, source_manifest=read_manifest(clients, source, observed, memory))

    return observed


def read_manifest(
    clients: Clients, name: SnapshotName, observed: Observation, memory: Memory
) -> Manifest | Unknown | None:
    """Return a snapshot's manifest, or None if it has none. A manifest never changes, so a known one is not read."""
    earlier = memory.snapshots
    for known in (observed.manifest, earlier.manifest, earlier.source_manifest, earlier.served_manifest):
        if isinstance(known, Manifest) and known.name == name:
            return known
    return try_read(partial(clients.bucket.manifest, name))


def _unless_record_is_outdated(clients: Clients, observed: Observation) -> Observation:
    """Discard the list of snapshots if the record may have been replaced since this round read it.

    A snapshot of a later generation than the record means that records were lost, which raises an alert. But that
    generation may also just have begun. So the list is kept only if a second read still finds the same record.
    """
    if not isinstance(observed.head, GenerationRecord):
        return observed
    if not unrecorded(observed.head, known_or(observed.snapshots, ())):
        return observed
    if try_read(clients.bucket.head) == observed.head:
        return observed
    return replace(observed, snapshots=Unknown(UnknownReason.NOT_ASKED, "a later generation may just have begun"))
