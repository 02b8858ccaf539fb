"""Chooses the newest member list that can be had without a quorum. It is for display: no rule uses it.

An agent that starts during an outage has never had a list from a quorum. The summary then shows one from the local
etcd, its data, an agent's report, a snapshot's manifest or `formed.json`.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import timedelta

from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.bucket.handover import applying_to
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.members import DataInspection, MemberEntry
from agent.model.ids import ClusterId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.units import duration, timestamp


@dataclass(frozen=True, slots=True)
class LastKnownMembers:
    """A member list that no quorum has confirmed."""

    source: str  # where it was read, for the operator
    cluster_id: ClusterId | None  # None: its source does not name the cluster
    index: int  # the raft index that its source had reached; 0: unknown
    members: tuple[MemberEntry, ...]
    generation: int | None = None  # if its source names one


def last_known_members(observed: Observation) -> LastKnownMembers | None:
    """Return the list with the highest raft index among those of the newest generation, or None if there is none.

    Until that generation has formed, the list may be that of the cluster that it starts from.
    """
    lists = [known for known in _lists(observed) if known.members]
    if not lists:
        return None

    # A disk or a report may be of an older generation, and its raft index says nothing about this one. So keep only
    # the lists of one cluster: the one in `formed.json` or, if that is absent or unread, that of the first list.
    formed = known_or(observed.formed, None)
    record = known_or(observed.head, None)
    cluster_id = lists[0].cluster_id if formed is None else formed.cluster_id
    current = [known for known in lists if known.cluster_id == cluster_id]
    if not current:
        return None
    best = max(current, key=lambda known: known.index)  # of equal indexes, the most direct source wins

    # An initial member that has never started has no name in the list. The record names its instance.
    named = tuple(replace(member, name=instance_of(member, record, formed)) for member in best.members)
    return replace(best, members=named)


def _lists(observed: Observation) -> Iterator[LastKnownMembers]:
    """Yield every list that this round has read, the most direct source first. A list may be empty."""
    # The local etcd's own list needs no quorum. `survey` is what the agent has read from etcd's files.
    if isinstance(observed.local, MemberStatus) and not isinstance(observed.own_list, Unknown):
        yield LastKnownMembers(
            f"the etcd of {observed.me.instance}",
            observed.local.cluster_id,
            observed.local.committed_index,
            observed.own_list,
        )
    if isinstance(data := observed.survey, DataInspection):
        yield LastKnownMembers(
            f"the data of {observed.me.instance}", data.cluster_id, data.position.committed_index, data.members
        )

    for filed in known_or(observed.reports, ()):
        report = filed.report
        source = f"the report of {report.instance}, {duration(timedelta(seconds=filed.age_seconds))} old"
        index = 0 if report.position is None else report.position.committed_index
        yield LastKnownMembers(source, report.cluster_id, index, report.members, report.generation)

    # The newest snapshot that could be restored. It may be of an earlier generation.
    if isinstance(manifest := observed.manifest, Manifest):
        source = f"the snapshot of {timestamp(manifest.name.taken_at)}"
        members = _with_unmanaged(manifest.members, observed)
        yield LastKnownMembers(source, manifest.cluster_id, manifest.end.index, members, manifest.name.generation)

    # The last resort lacks every later change of the members, and has no raft index. `formed.json` has the IDs of the
    # first voters, and the record has their peer URLs (`founders`).
    if isinstance(observed.formed, Formed) and isinstance(observed.head, GenerationRecord):
        urls = {name: (url,) for name, url in observed.head.founders.items()}
        voters = tuple(MemberEntry(id_, name, urls.get(name, ())) for id_, name in observed.formed.voters.items())
        source = f"formed.json, which has only the first voters of generation {observed.head.generation}"
        yield LastKnownMembers(source, observed.formed.cluster_id, 0, _with_unmanaged(voters, observed))


def _with_unmanaged(stored: tuple[MemberEntry, ...], observed: Observation) -> tuple[MemberEntry, ...]:
    """Add the members of an open handover that a list in the bucket lacks.

    `release` stores a snapshot, and only then adds its members. Until the next snapshot, only the handover names them.
    """
    handover = applying_to(known_or(observed.head, None), known_or(observed.handover, None))
    if handover is None or not handover.is_open:
        return stored

    lacking = (unmanaged for unmanaged in handover.members if not any(map(unmanaged.matches, stored)))
    # One without an ID has never been listed by a quorum.
    return *stored, *(MemberEntry(each.id, each.name, each.peer_urls) for each in lacking if each.id is not None)
