"""Safety checks for starting a member that exists, and for changing its peer URL."""

from __future__ import annotations

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.aws.partial_listing import NOTHING, described
from agent.model.bucket.generation import GenerationRecord, ReportedData
from agent.model.decision.actions import UpdatePeerUrl
from agent.model.etcd.cluster import MemberStatus
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Identity, Stage
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.hold import is_stopped_by_a_hold
from agent.safety.shared.instances import long_unknown
from agent.safety.shared.members import listed_member
from agent.safety.upgrade import is_etcd_too_old
from agent.safety.volumes.ledger import is_recorded


def check_start_existing(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Start only data, or a joining member, that is not fenced, not a copy and not known to be superseded."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None:
        return ("there is no identity file to start with",)
    identity = o.disk.identity
    entry = None if identity.member_id is None else listed_member(identity.member_id, o)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_data_is_not_from_a_newer_etcd=not is_etcd_too_old(o),
        no_hold_stops_this_generation=not is_stopped_by_a_hold(o, memory),
        this_disk_is_not_a_copy=not _may_be_a_copy(o, memory),
        the_identity_file_is_not_fenced=identity.stage is not Stage.FENCED,
        no_newer_generation_is_known=is_not_superseded(identity, o, memory),
        there_is_data_or_an_unstarted_member=o.disk.data is Data.PRESENT
        or (identity.stage is Stage.JOINING and entry is not None and entry.name == ""),
    )


def check_update_peer_url(action: UpdatePeerUrl, o: Observation, memory: Memory) -> tuple[str, ...]:
    entry = listed_member(action.member, o)
    elsewhere = isinstance(o.process, EtcdRunning) and action.peer_url not in o.process.peer_urls
    return failing(
        a_quorum_lists_the_member_as_a_voter=entry is not None and not entry.is_learner,
        the_local_etcd_does_not_listen_elsewhere=not elsewhere,
        no_hold_stops_this_generation=not is_stopped_by_a_hold(o, memory),
        this_disk_is_not_a_copy=not _may_be_a_copy(o, memory),
    )


def is_not_superseded(identity: Identity, o: Observation, memory: Memory) -> bool:
    """Return whether nothing shows a successor of this generation. Without its record, the others must be asked."""
    if isinstance(o.head, Unknown):
        return True
    if o.head is not None and o.head.generation >= identity.generation:
        return o.head.generation == identity.generation
    reported = [0] if isinstance(o.reports, Unknown) else [each.report.generation or 0 for each in o.reports]
    alone = o.other_clusters == {} and max(reported, default=0) <= identity.generation
    is_own = identity.instance == o.me.instance
    return alone and is_own and (o.head is None or _serves_no_other(o.head, identity, o, memory))


def _serves_no_other(older: GenerationRecord, identity: Identity, o: Observation, memory: Memory) -> bool:
    """Return whether the older record is no new cluster's: by a quorum, a snapshot, or every instance's report."""
    if not isinstance(o.membership, Unknown) and o.membership.cluster_id == identity.cluster_id:
        return True
    listed = (memory.snapshots.listed or ()) if isinstance(o.snapshots, Unknown) else o.snapshots
    if any(each.name.generation == identity.generation for each in listed):
        return True
    fleet = o.fleet if isinstance(o.fleet, Fleet) else memory.ec2.fleet
    if fleet is None or isinstance(o.reports, Unknown):
        return False
    ours = {each.report.instance for each in o.reports if each.report.generation == identity.generation}
    cleared = {o.me.instance} | ours | {each.report.instance for each in o.reports}.difference(older.founders)
    return all(each.id in cleared or each.group in fleet.agentless for each in fleet.live)


def _may_be_a_copy(o: Observation, memory: Memory) -> bool:
    """Return whether another instance wrote this data, and its member answers or that instance may still have it."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    if identity is None or identity.instance == o.me.instance or not isinstance(o.process, EtcdStopped):
        return False
    if isinstance(o.disk, Disk) and (identity.volume or o.disk.volume):
        return identity.volume != o.disk.volume or not is_recorded(o)
    if identity.member_id in [each.member_id for each in o.answers.of.values() if isinstance(each, MemberStatus)]:
        return True
    if _reports_no_data(identity.instance, o):
        return False
    # If the original was seen running while the data was here, its termination proves nothing.
    return identity.instance == identity.maybe_copy_of or identity.instance not in _terminated_instances(o, memory)


def _reports_no_data(name: InstanceId, o: Observation) -> bool:
    """Return whether the instance has reported in the last 60 s that it has no data."""
    filed = () if isinstance(o.reports, Unknown) else o.reports
    recent = [each.report for each in filed if each.age_seconds <= 60]
    return any(each.instance == name and each.data is ReportedData.NONE for each in recent)


def _terminated_instances(o: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2 or their group reports as terminated, or that EC2 has long not known."""
    fleet = described(o.fleet) or memory.ec2.known_fleet or NOTHING
    ended = {each.id for each in fleet.instances if each.state is InstanceState.TERMINATED} | long_unknown(o, memory)
    return ended | fleet.ended_by_group if isinstance(fleet, Fleet) else ended
