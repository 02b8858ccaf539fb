"""Copies a member's database, which a restore test compares a snapshot with.

That member is the reference. It only streams its database, as for a snapshot. These members are never chosen:

- The member that the snapshot was taken from, unless it is the only voter. Wrong data agrees with its own backups.
- A member that differs from the majority. It would fail the test of every valid snapshot.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import closing
from dataclasses import dataclass
from itertools import cycle, islice

from agent.etcd.client import EtcdClient
from agent.model.bucket.snapshot import Manifest, Origin
from agent.model.etcd.cluster import MemberMetrics, MemberStatus
from agent.model.faults import Unavailable, try_read
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.tasks.comparison import compare_with

TRIES = 3
"""How often a copy is tried. One failed call, as in an election, must not leave the keys uncompared until next time."""

CHECK_BYTES = 32 << 20
"""Each time the stream has delivered this many bytes, the member's metrics are read to see whether it defragments."""

OTHER_HISTORY = Unknown(UnknownReason.NOT_ASKED, "it is not of the running cluster's history")
"""The reason for comparing no member if the snapshot's raft indexes need not be those of the running cluster.

That applies to a rescue, a replay, an import, an undone snapshot, and a snapshot of another cluster.
"""


@dataclass(frozen=True, slots=True)
class Reference:
    """A member that can be compared with a snapshot."""

    name: str
    endpoint: ClientUrl
    size_bytes: int  # of its database


def copy_reference(
    etcd: EtcdClient,
    via: ClientUrl,
    manifest: Manifest,
    store: Callable[[Reference, Iterator[bytes]], None],
    differing: Collection[MemberId],
) -> Reference | Unknown:
    """Pass a member's database to `store`, and return that member, or else the reason why none was copied.

    `manifest` is that of the snapshot under test. The copy has every write from before this call. `store` is called
    once for each try, and must overwrite what an earlier try has written.

    `via` is the endpoint that is asked for the member list, normally the local etcd. It is "" if no member may be
    compared, as in the test of a bucket copy. `differing` members are known to have wrong data.
    """
    # A rescue or a replay is not "of a running member": its database may have the raft indexes of a temporary etcd.
    if not manifest.is_of_a_running_member or manifest.origin is Origin.IMPORT:
        return OTHER_HISTORY
    if not via:
        return Unknown(UnknownReason.UNREACHABLE, "no member is compared from this machine")

    members = try_read(lambda: _candidates(etcd, via, manifest, differing))
    if isinstance(members, Unknown):
        return members

    def copy(member: Reference) -> Reference:
        # The result is not needed. The read is linearizable, so the member first applies all committed writes.
        etcd.membership(member.endpoint)
        with closing(etcd.snapshot(member.endpoint)) as blobs:
            store(member, _unless_defragmenting(etcd, member, blobs))
        return member

    # Try the candidates in their order. If there are fewer than `TRIES`, begin again with the first.
    copied: Reference | Unknown = Unknown(UnknownReason.UNREACHABLE, "no other voter answers")  # if there is none
    for member in islice(cycle(members), TRIES):
        copied = try_read(lambda: copy(member))  # noqa: B023 - called at once
        if isinstance(copied, Reference):
            break

    return copied


def _candidates(
    etcd: EtcdClient, via: ClientUrl, manifest: Manifest, differing: Collection[MemberId]
) -> list[Reference] | Unknown:
    """Return the voters that may be the reference and that answer, or `OTHER_HISTORY` if `via` is of another cluster.

    Followers come first, which spares the leader the stream. Among the followers, the one at `via` comes first.
    """
    own = etcd.status(via)
    if own.cluster_id != manifest.cluster_id:
        return OTHER_HISTORY

    # Leave out the voters with wrong data. `differing` comes from earlier rounds, so they are compared afresh as well.
    voters = [member for member in etcd.local_members(via) if not member.is_learner]
    excluded = {*differing, *compare_with(etcd, voters, via, own).differing()}

    # Leave out the snapshot's own member, unless it is the only voter.
    independent = (voter for voter in voters if voter.id != manifest.member_id or len(voters) == 1)
    eligible = {member.id: member for member in independent if member.id not in excluded}

    # Ask them for their status. `via` is asked too, because it may be another URL of one of them.
    urls = dict.fromkeys([via, *(url for member in eligible.values() for url in member.client_urls)])  # each once
    answers = {
        url: status
        for url, status in etcd.statuses(list(urls)).items()
        if isinstance(status, MemberStatus)
        and status.cluster_id == manifest.cluster_id
        and status.member_id in eligible
    }

    in_order = sorted(answers, key=lambda url: (answers[url].leads, url != via))  # False sorts before True
    return [Reference(eligible[answers[url].member_id].name, url, answers[url].db_size_bytes) for url in in_order]


def _unless_defragmenting(etcd: EtcdClient, member: Reference, blobs: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the stream's pieces, but raise Unavailable if the member begins to defragment.

    A defragmentation blocks the member, and waits for the stream's open transaction. The member would serve nothing
    until the stream ends, so the copy gives way. If the metrics cannot be read, the copy goes on.
    """
    unchecked_bytes = 0
    for blob in blobs:
        yield blob
        unchecked_bytes += len(blob)
        if unchecked_bytes >= CHECK_BYTES:
            unchecked_bytes = 0
            metrics = try_read(lambda: etcd.metrics(member.endpoint))
            if isinstance(metrics, MemberMetrics) and metrics.defragments:
                raise Unavailable(UnknownReason.FAILED, f"{member.name} defragments its database")
