"""Safety checks for starting a member that exists, and for changing its peer URL."""

from __future__ import annotations

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.aws.partial_listing import NOTHING, described
from agent.model.bucket.generation import FiledReport, GenerationRecord, ReportedData
from agent.model.decision.actions import UpdatePeerUrl
from agent.model.host.disk import Disk, EtcdRunning, Identity, Stage
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.hold import is_stopped_by_a_hold
from agent.safety.shared import seen
from agent.safety.shared.instances import long_unknown
from agent.safety.shared.members import leader_differs, statuses
from agent.safety.truth import Truth, failing, given
from agent.safety.upgrade import may_open_the_data
from agent.safety.volumes.ledger import is_recorded


def check_start_existing(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Start only data, or a joining member, that is not fenced, not a copy and not known to be superseded or held.

    A member must be able to restart while the bucket does not answer.
    """
    if not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return ("there is no identity file to start with",)
    identity = observed.disk.identity
    is_unstarted = seen.member(identity.member_id, observed, lambda entry: entry.name == "")
    return failing(
        etcd_has_stopped=seen.etcd_has_stopped(observed),
        the_data_is_not_from_a_newer_etcd=may_open_the_data(observed),
        no_hold_stops_this_generation=not is_stopped_by_a_hold(observed, memory).proven,
        this_disk_is_not_a_copy=not _is_stopped_on_a_possible_copy(observed, memory).proven,
        the_identity_file_is_not_fenced=identity.stage is not Stage.FENCED,
        no_newer_generation_is_known=is_not_superseded(identity, observed, memory),
        there_is_data_or_an_unstarted_member=seen.has_data(observed)
        | ((identity.stage is Stage.JOINING) & is_unstarted),
        it_copies_no_leader_that_differs=seen.has_data(observed) | (not leader_differs(observed, memory)),
    )


def check_update_peer_url(action: UpdatePeerUrl, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Move only a listed voter."""
    elsewhere = given(
        observed.process, lambda etcd: isinstance(etcd, EtcdRunning) and action.peer_url not in etcd.peer_urls
    )
    return failing(
        a_quorum_lists_the_member_as_a_voter=seen.member(action.member, observed, lambda entry: not entry.is_learner),
        the_local_etcd_does_not_listen_elsewhere=not elsewhere.proven,
        no_hold_stops_this_generation=not is_stopped_by_a_hold(observed, memory).proven,
        this_disk_is_not_a_copy=not _is_stopped_on_a_possible_copy(observed, memory).proven,
    )


def is_not_superseded(identity: Identity, observed: Observation, memory: Memory) -> bool:
    """Return whether nothing shows a successor of this generation. Without its record, the others must be asked."""
    if isinstance(observed.head, Unknown):
        return True
    if observed.head is not None and observed.head.generation >= identity.generation:
        return observed.head.generation == identity.generation
    newer = given(
        observed.reports, lambda filed: any((each.report.generation or 0) > identity.generation for each in filed)
    )
    alone = observed.other_clusters == {} and not newer.proven
    is_own = identity.instance == observed.me.instance
    return alone and is_own and (observed.head is None or _serves_no_other(observed.head, identity, observed, memory))


def _serves_no_other(older: GenerationRecord, identity: Identity, observed: Observation, memory: Memory) -> bool:
    """Return whether the older record is no new cluster's: by a quorum, a snapshot, or every instance's report."""
    if given(observed.membership, lambda quorum: quorum.cluster_id == identity.cluster_id).proven:
        return True

    listed = known_or(observed.snapshots, memory.snapshots.listed or ())
    if any(snapshot.name.generation == identity.generation for snapshot in listed):
        return True

    fleet = known_or(observed.fleet, memory.ec2.fleet)
    if fleet is None or isinstance(observed.reports, Unknown):
        return False

    ours = {filed.report.instance for filed in observed.reports if filed.report.generation == identity.generation}
    cleared = (
        {observed.me.instance} | ours | {filed.report.instance for filed in observed.reports}.difference(older.founders)
    )
    return all(instance.id in cleared or instance.group in fleet.agentless for instance in fleet.live)


def _is_stopped_on_a_possible_copy(observed: Observation, memory: Memory) -> Truth:
    return seen.etcd_has_stopped(observed) & given(observed.disk, lambda disk: _may_be_a_copy(disk, observed, memory))


def _may_be_a_copy(disk: Disk, observed: Observation, memory: Memory) -> bool:
    """Return whether another instance wrote this data, and its member answers or that instance may still have it."""
    identity = disk.identity
    if identity is None or identity.instance == observed.me.instance:
        return False
    if identity.volume or disk.volume:
        return identity.volume != disk.volume or not is_recorded(observed).proven
    if identity.member_id in [status.member_id for status in statuses(observed)]:
        return True
    if _reports_no_data(identity.instance, observed).proven:
        return False
    # If the original was seen running while the data was here, its termination proves nothing.
    return identity.instance == identity.maybe_copy_of or identity.instance not in _terminated_instances(
        observed, memory
    )


def _reports_no_data(name: InstanceId, observed: Observation) -> Truth:
    """Return whether the instance has reported in the last 60 s that it has no data."""

    def says_so(filed: FiledReport) -> bool:
        return filed.age_seconds <= 60 and filed.report.instance == name and filed.report.data is ReportedData.NONE

    return given(observed.reports, lambda reports: any(map(says_so, reports)))


def _terminated_instances(observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2 or their group reports as terminated, or that EC2 has long not known."""
    fleet = described(observed.fleet) or memory.ec2.known_fleet or NOTHING
    ended = {instance.id for instance in fleet.instances if instance.state is InstanceState.TERMINATED} | long_unknown(
        observed, memory
    )
    return ended | fleet.ended_by_group if isinstance(fleet, Fleet) else ended
