"""The gauges that are pure functions of a round or of the summary. To add one, add a row to a table here.

A row's function returns one of these:

- a number;
- for a gauge with a label, a number for each value of the label. A declared value that is left out gets 0;
- None if the value is unknown, which sets the gauge to NaN. NaN crosses no alert's threshold;
- `KEEP` if this round did not read the fact, so that the last value stands. It suits facts that most rounds do not
  read, such as the last restore test.

A boolean counts as 1 or 0. The tables are `ROUND_GAUGES` and `SUMMARY_GAUGES`. For the meaning of a function that is
defined above them, see the help text of its row.

`observed.local` is the local etcd's answer to Status. `observed.membership` is the member list, which is known only if
a quorum has confirmed it. `observed.answers.of` has the answer of each member that this round has asked.
"""

import math
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from typing import get_args

from agent.decide.shared.hold import current_hold
from agent.model.aws.spot import SpotAction
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.log_archive import ShippingState
from agent.model.bucket.snapshot import ListedSnapshot, RestoreTestRecord, RestoreTestResult
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Task, TaskRunning
from agent.model.etcd.cluster import Answers, Member, quorum_of
from agent.model.etcd.version_advice import ADVICE, advice_on
from agent.model.host.tls import CertificateInUse, Port
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.summary.problem_kinds import LABELS_WITHOUT_METRIC
from agent.summary.values import AgentState, EtcdState, HandoverPhase, Health, Summary, VolumeState

TASKS = tuple(sorted(external_name(task) for task in get_args(Task)))
CAUSES = ("first", "quorum-lost", "operator", "adopted", "rewritten", "moved")
"""The causes for which a generation is created: the values of `cause.kind` in its record."""
OTHER = "other"
"""The label for an undeclared value. Such a value is a bug in the caller, but must not create unbounded series."""


class _Keep(Enum):
    KEEP = "keep"


KEEP = _Keep.KEEP
Value = float | Mapping[str, float] | _Keep | None


@dataclass(frozen=True, slots=True)
class RoundGauge:
    """A gauge, and how to derive its value from a round."""

    name: str  # without the prefix `etcd_asg_agent_`
    help: str
    value: Callable[[Observation, Memory], Value]
    labels: Mapping[str, tuple[str, ...]] = frozendict()  # at most one label, with all its values
    initial: Value = None  # before the first round


@dataclass(frozen=True, slots=True)
class SummaryGauge:
    """A gauge, and how to derive its value from the summary. It is about the whole cluster, as this agent sees it."""

    name: str
    help: str
    value: Callable[[Summary], Value]
    labels: Mapping[str, tuple[str, ...]] = frozendict()
    """At most one label, with all its values. If none are listed, its series are those that `value` returns."""
    optional: bool = False  # it has no series until its first value, because most clusters never have one


# ---- The values that are too long for a row


def _kept_volumes(summary: Summary) -> Value:
    if summary.volumes is None:
        return None
    # The summary counts the retired volumes separately, with the deleted ones. That number replaces the listed count.
    return {
        **Counter(volume.state.value for volume in summary.volumes.listed),
        VolumeState.RETIRED.value: summary.volumes.retired,
    }


def _copy_lag(summary: Summary) -> Value:
    """Return the lag of the bucket copy in seconds, under one value of the label `missing`."""
    if (copy := summary.backups.copy) is None:
        return None

    # A gap is an object that a restore needs, and that will not reach the copy without an operator. "failed": S3 has
    # failed to copy it. "older": S3 has never tried, as with an object from before the replication was set up.
    missing = "none"
    if copy.gap is not None:
        missing = "failed" if copy.gap.has_failed else "older"

    if copy.is_empty:  # no snapshot has arrived, so a restore from the copy would lack every write
        return {missing: math.inf}
    return {missing: math.nan if copy.lag_seconds is None else copy.lag_seconds}


def _zone_loss_tolerated(summary: Summary) -> Value:
    if summary.voters is None or summary.voters.zones_that_may_fail is None:
        return None
    return bool(summary.voters.zones_that_may_fail) and not summary.voters.zones_that_must_not_fail


def _voters_answering(summary: Summary) -> Value:
    # `EtcdState.UNKNOWN` means that this instance could not ask the member. It may well answer, so the count would be
    # too low. A row without `member` is an instance that is not in the member list.
    unasked = any(row.member and row.etcd is EtcdState.UNKNOWN for row in summary.members)
    return None if summary.voters is None or unasked else summary.voters.answering


def _stalled_voters(summary: Summary) -> Value:
    return {row.instance: 1 for row in summary.members if row.votes and row.stalled_since is not None}


def _agents_down(summary: Summary) -> Value:
    # A member whose etcd is silent too is left out: this gauge is for an agent that is down beside a running etcd.
    managed = [row for row in summary.members if row.member and not row.unmanaged]
    states = [row.agent for row in managed if row.etcd is not EtcdState.SILENT]

    # One agent that is known to be down counts. But 0 is claimed only if the state of every agent is known.
    if down := states.count(AgentState.DOWN):
        return down
    return None if AgentState.UNKNOWN in states else 0


def _has_leader(observed: Observation, memory: Memory) -> Value:
    # A TLS fault, such as an expired certificate, can keep the agent from asking its own etcd although a leader is
    # seen. Report 1 then, so that the fault does not raise the alert for a lost quorum.
    if isinstance(observed.local, Unknown):
        return 1 if observed.has_leader_behind_tls_fault else None
    # A learner starts no election, so it keeps naming its last leader even if that leader is gone.
    if observed.local.is_learner:
        return None
    # A voter also keeps naming a leader while most disks hang. But then no linearizable read succeeds.
    return observed.local.leader is not None and not memory.cluster.reads_keep_failing(observed)


def _first_expiry(observed: Observation, counts: Callable[[CertificateInUse], bool]) -> Value:
    """Return the Unix time of the first expiry among the certificates that `counts` selects."""
    certificates = () if isinstance(observed.tls, Unknown) else observed.tls.files.certificates
    return min(
        (certificate.expires_at.timestamp() for certificate in certificates if counts(certificate)), default=None
    )


def _expires_soon(observed: Observation, *, is_authority: bool) -> Value:
    if isinstance(observed.tls, Unknown):
        return None
    return observed.tls.expiring_soon(observed.wall, is_authority=is_authority) is not None


def _quorum_margin(observed: Observation, _: Memory) -> Value:
    if not observed.answers.of or isinstance(observed.membership, Unknown):
        return None  # only the leader's agent polls all voters
    voters = observed.membership.voters
    return sum(observed.answers.works(voter.id) for voter in voters) - quorum_of(len(voters))


def _state(member: Member, answers: Answers) -> str:
    """Return the member's label in the gauge `members`. A member that was not asked does not count as unreachable."""
    if not member.started:
        return "unstarted"
    if member.id in answers.of and not answers.answered(member.id):
        return "unreachable"
    return "learner" if member.is_learner else "voter"


def _generation_cause(_: Observation, memory: Memory) -> Value:
    head = memory.bucket.head
    return None if head is None else {head.cause.kind if head.cause.kind in CAUSES else OTHER: 1}


def _version_advice(observed: Observation, _: Memory) -> Value:
    if isinstance(observed.etcd_version, Unknown):
        return KEEP
    advice = advice_on(observed.etcd_version)
    return {} if advice is None else {advice.kind: 1}


def _of_newest_snapshot(memory: Memory, value: Callable[[ListedSnapshot, datetime], float]) -> Value:
    """Return `value(snapshot, read_at)` for the newest valid snapshot of the newest generation.

    `read_at` is the time of the last listing, on the monotonic clock of `Observation.now`. Return 0 if there is no such
    snapshot or no generation is known, and KEEP until the snapshots have been listed.
    """
    head = memory.bucket.head
    listed = memory.snapshots.listed
    read_at = memory.snapshots.read_at
    if listed is None or read_at is None:
        return KEEP
    newest = None if head is None else newest_snapshot(head, listed)
    return 0 if newest is None else value(newest, read_at)


def _snapshots(_: Observation, memory: Memory) -> Value:
    if memory.snapshots.listed is None or memory.snapshots.read_at is None:
        return KEEP
    listed = memory.snapshots.listed
    return Counter("bad" if snapshot.bad else "sound" if snapshot.sound else "unfinished" for snapshot in listed)


def _behind_since(observed: Observation, memory: Memory) -> Value:
    """Return since when this voter has had writes that the newest snapshot lacks, in Unix time, or 0.

    That is not the age of the newest snapshot: under continuous writes, no snapshot ever contains everything.
    """
    # The value is known only on a voter with a quorum and correct data. A member that is cut off sees no writes, a
    # learner's agent lists no snapshots, and a member that differs has a wrong revision.
    if not is_settled(observed) or memory.cluster.local_differs(observed):
        return None
    since = observed.dated(memory.snapshots.behind_since)
    return 0 if since is None else since.timestamp()


def _of_restore_test(
    observed: Observation, value: Callable[[RestoreTestRecord], Value], if_none: Value = None
) -> Value:
    """Return `value` of the last restore test, `if_none` if there was none, or KEEP if this round did not read it."""
    if isinstance(observed.last_drill, Unknown):
        return KEEP
    return if_none if observed.last_drill is None else value(observed.last_drill)


def _disk_generation(observed: Observation, _: Memory) -> Value:
    if isinstance(observed.disk, Unknown):
        return None
    return observed.disk.identity.generation if observed.disk.identity else 0


def _spot_interruption(observed: Observation, _: Memory) -> Value:
    if isinstance(observed.spot, Unknown):
        return KEEP
    return {} if observed.spot is None else {observed.spot.action.value: 1}


def _defragmentation_waits(summary: Summary) -> Value:
    # This gauge silences EtcdDatabaseFragmented. A window may be shorter than that alert's delay, so the alert could
    # never fire if a missed window did not end the silence.
    waiting = summary.defragmentation
    return waiting is not None and not waiting.has_missed_a_window and not waiting.others_are_due


def _image_created(summary: Summary) -> Value:
    created_at = None if summary.image is None else summary.image.image.created_at
    return None if created_at is None else created_at.timestamp()


def _handover_phase(summary: Summary) -> Value:
    if summary.phase:
        return {summary.phase.value: 1}
    # The handover is read together with the hold. Until that first read, "no phase" does not mean that none is open.
    return None if summary.hold_read_at is None else {}


# ---- The gauges of a round

CLUSTER_GAUGES = (
    RoundGauge(
        "generation",
        "The generation this instance's data belongs to; 0 for none.",
        _disk_generation,
    ),
    RoundGauge(
        "member",
        "1 if the local etcd answers as a member of the cluster, else NaN.",
        lambda observed, _: None if isinstance(observed.local, Unknown) else 1,
    ),
    RoundGauge(
        "learner",
        "1 if this instance's member is a learner, else 0.",
        lambda observed, _: None if isinstance(observed.local, Unknown) else observed.local.is_learner,
    ),
    RoundGauge(
        "leader",
        "1 if this instance's member is the raft leader, else 0.",
        lambda observed, _: None if isinstance(observed.local, Unknown) else observed.local.leads,
    ),
    RoundGauge(
        "has_leader",
        "1 if this instance's member sees a raft leader, else 0; NaN on a learner, whose view may be stale.",
        _has_leader,
    ),
    RoundGauge(
        "quorum_margin",
        "Working voters minus the quorum: how many more may fail. Below 0 there is no quorum.",
        _quorum_margin,
    ),
    RoundGauge(
        "members",
        "Members of the cluster by state, as this agent sees them.",
        lambda observed, _: (
            None
            if isinstance(observed.membership, Unknown)
            else Counter(_state(member, observed.answers) for member in observed.membership.members)
        ),
        labels={"state": ("voter", "learner", "unstarted", "unreachable")},
    ),
)
"""The gauges of the local member and its view of the cluster.

They become unknown when the loop is stuck or a round fails, so that no stale value hides an outage.
"""

ROUND_GAUGES = (
    *CLUSTER_GAUGES,
    # The generation and the instance.
    RoundGauge(
        "generation_cause",
        "1 for the cause of the newest generation, 0 for the others.",
        _generation_cause,
        labels={"cause": (*CAUSES, OTHER)},
    ),
    RoundGauge(
        "hold",
        "1 while an operator holds the cluster or this instance, else 0.",
        lambda observed, memory: (
            None if isinstance(hold := current_hold(observed, memory), Unknown) else hold is not None
        ),
    ),
    RoundGauge(
        "spot_interruption",
        "1 for the interruption that EC2 announced for this spot instance, else 0.",
        _spot_interruption,
        labels={"action": tuple(SpotAction)},
    ),
    RoundGauge(
        "rebalance_recommended",
        "1 while EC2 recommends replacing this spot instance, else 0.",
        lambda observed, _: KEEP if isinstance(observed.rebalance, Unknown) else observed.rebalance is not None,
    ),
    RoundGauge(
        "etcd_version_advice",
        "1 for the reason to replace the installed etcd version, else 0.",
        _version_advice,
        labels={"why": ADVICE},
        initial={},
    ),
    # TLS.
    RoundGauge(
        "certificate_expiry_timestamp_seconds",
        "Unix time when the first of this instance's certificates expires, or a CA that signs one.",
        lambda observed, _: _first_expiry(observed, lambda certificate: certificate.is_needed),
    ),
    RoundGauge(
        "certificate_expires_soon",
        "1 once a certificate of this instance has less than 30 days and a fifth of its lifetime left, else 0.",
        lambda observed, _: _expires_soon(observed, is_authority=False),
    ),
    RoundGauge(
        "authority_expires_soon",
        "1 once a trusted certificate authority has less than a year and a fifth of its lifetime left, else 0.",
        lambda observed, _: _expires_soon(observed, is_authority=True),
    ),
    RoundGauge(
        "tls_failing",
        "1 while a new TLS connection to this port of the local etcd fails, else 0.",
        lambda observed, _: (
            None if isinstance(observed.tls, Unknown) else {port.value: bool(observed.tls_fault(port)) for port in Port}
        ),
        labels={"port": tuple(Port)},
    ),
    RoundGauge(
        "authority_expiry_timestamp_seconds",
        "Unix time when the first trusted certificate authority expires.",
        lambda observed, _: _first_expiry(observed, lambda certificate: certificate.is_authority),
    ),
    RoundGauge(
        "etcd_reload_due",
        "1 while the local etcd must restart to load changed certificate authorities, else 0.",
        lambda observed, memory: None if isinstance(observed.tls, Unknown) else memory.etcd.must_reload,
    ),
    # Snapshots and the log archive.
    RoundGauge(
        "snapshot_newest_timestamp_seconds",
        "Unix time when the newest valid snapshot of the newest generation was stored; 0 if there is none.",
        # The snapshot's age is as of the listing at `at`. Adding `clock_step` turns that moment into wall time.
        lambda observed, memory: _of_newest_snapshot(
            memory, lambda snapshot, at: (at + observed.clock_step).timestamp() - snapshot.age_seconds
        ),
    ),
    RoundGauge(
        "snapshot_newest_revision",
        "Revision of the newest valid snapshot.",
        lambda _, memory: _of_newest_snapshot(memory, lambda snapshot, _: snapshot.name.revision),
    ),
    RoundGauge(
        "snapshot_newest_stored_bytes",
        "Size of the newest valid snapshot in the bucket.",
        lambda _, memory: _of_newest_snapshot(memory, lambda snapshot, _: snapshot.stored_bytes or 0),
    ),
    RoundGauge(
        "snapshot_behind_since_timestamp_seconds",
        "Unix time since when this voter has had writes that the newest known snapshot lacks; 0 if it has none.",
        _behind_since,
    ),
    RoundGauge(
        "shipper_state",
        "1 for what this agent does for the log archive, 0 for the others.",
        lambda observed, _: {observed.shipping.state.value: 1},
        labels={"state": tuple(ShippingState)},
    ),
    RoundGauge(
        "snapshots",
        "Snapshots in the bucket at the last listing, by state.",
        _snapshots,
        labels={"state": ("sound", "bad", "unfinished")},
    ),
    # Tasks, and the restore test.
    RoundGauge(
        "task",
        "1 for the running background task, 0 for the others.",
        lambda observed, _: {external_name(observed.work.task): 1} if isinstance(observed.work, TaskRunning) else {},
        labels={"task": TASKS},
        initial={},
    ),
    RoundGauge(
        "task_done_bytes",
        "Database bytes that the running task has processed; 0 if idle.",
        lambda observed, _: observed.work.bytes_done if isinstance(observed.work, TaskRunning) else 0,
        initial=0,
    ),
    RoundGauge(
        "task_done_entries",
        "Raft entries that the running task has replayed; 0 if idle.",
        lambda observed, _: observed.work.entries_done if isinstance(observed.work, TaskRunning) else 0,
        initial=0,
    ),
    RoundGauge(
        "task_known_entries",
        "Raft entries that the running task has to replay in all; 0 if it has begun no replay.",
        lambda observed, _: observed.work.entries_known if isinstance(observed.work, TaskRunning) else 0,
        initial=0,
    ),
    RoundGauge(
        "drill_last_timestamp_seconds",
        "Unix time of the last restore test; 0 if none.",
        lambda observed, _: _of_restore_test(
            observed, lambda last: observed.wall.timestamp() - last.age_seconds, if_none=0
        ),
    ),
    RoundGauge(
        "drill_last_duration_seconds",
        "Duration of the last restore test.",
        lambda observed, _: _of_restore_test(observed, lambda last: last.duration_seconds),
    ),
    RoundGauge(
        "drill_last_result",
        "1 for the result of the last restore test, else 0.",
        lambda observed, _: _of_restore_test(observed, lambda last: {last.result.value: 1}),
        labels={"result": tuple(RestoreTestResult)},
    ),
    RoundGauge(
        "drill_last_compared_keys",
        "1 if the last restore test compared keys, 0 if it compared none.",
        lambda observed, _: _of_restore_test(observed, lambda last: last.compared_keys),
    ),
)

# ---- The gauges of the summary


def _client_expiries(summary: Summary) -> Value:
    listed = () if summary.client_certificates is None else summary.client_certificates.listed
    ends = {certificate.name: certificate.ends_at(summary.at) for certificate in listed}
    return {name: math.nan if end is None else end.timestamp() for name, end in ends.items()}


def _clients_due(summary: Summary) -> Value:
    listed = () if summary.client_certificates is None else summary.client_certificates.listed
    return {certificate.name: math.nan if certificate.is_due is None else certificate.is_due for certificate in listed}


SUMMARY_GAUGES = (
    SummaryGauge(
        "cluster_health",
        "1 for the verdict that `status` and the status page show, 0 for the others.",
        lambda summary: {summary.health.value: 1},
        labels={"health": tuple(Health)},
    ),
    SummaryGauge(
        "problem",
        "1 for each problem that `status` shows, except `alarm-unsent`, by its label in docs/reference/problems.md; "
        "no series for the others. A problem that is shown in place of another keeps that one's label too.",
        lambda summary: {
            label: 1
            for problem in summary.problems
            for label in (problem.label or OTHER, *problem.covers)
            if label not in LABELS_WITHOUT_METRIC
        },
        labels={"problem": ()},
    ),
    # Voters and agents.
    SummaryGauge(
        "voters_wanted",
        "Voters that the desired capacity calls for, without unmanaged members.",
        lambda summary: summary.voters.wanted if summary.voters else None,
    ),
    SummaryGauge(
        "voters_present",
        "Voters in the last known member list, with unmanaged members.",
        lambda summary: summary.voters.present if summary.voters else None,
    ),
    SummaryGauge("voters_answering", "Voters that answer this instance.", _voters_answering),
    SummaryGauge(
        "voter_stalled",
        "1 for each voter that runs, but applies nothing while the others commit; no series for the others.",
        _stalled_voters,
        labels={"voter": ()},
    ),
    SummaryGauge(
        "zone_loss_tolerated", "1 if the quorum survives the loss of any one zone, else 0.", _zone_loss_tolerated
    ),
    SummaryGauge(
        "agents_down",
        "Members whose etcd answers, but whose agent's port is closed.",
        _agents_down,
    ),
    # Backups.
    SummaryGauge(
        "unsaved_seconds",
        "Seconds of writes that would be lost with all disks: no snapshot and no usable chunk has them; 0 for none.",
        # Without a quorum the figure only grows. It is then unknown, or it would raise the alert EtcdLogArchiveBehind.
        lambda summary: summary.backups.unsaved_seconds if summary.no_quorum_since is None else None,
    ),
    SummaryGauge(
        "backups_vanished",
        "1 for a day after an agent has found that backups are gone which retention keeps, else 0; "
        "NaN in place of 0 while this agent's last look at them has failed, or it has made none.",
        lambda summary: 1 if summary.backups.vanished else None if summary.backups.vanished_unknown else 0,
    ),
    SummaryGauge(
        "copy_lag_seconds",
        "Age of the oldest write that a restore from the bucket's copy would lack; +Inf if no snapshot has arrived. "
        "`missing` is none, or why needed objects will not arrive: older or failed. No series without replication.",
        _copy_lag,
        labels={"missing": ()},
    ),
    # Maintenance.
    SummaryGauge(
        "defragmentation_waits",
        "1 while every fragmented database waits for `maintenance.window`, and none has missed a window, else 0.",
        _defragmentation_waits,
    ),
    SummaryGauge(
        "image_created_timestamp_seconds",
        "Unix time when the oldest image (AMI) that the instances run was created; NaN if that is unknown.",
        _image_created,
    ),
    # Clients' certificates.
    SummaryGauge(
        "client_certificate_expiry_timestamp_seconds",
        "When the last certificate that `tls issue` has recorded for each CLIENT/MACHINE expires, in Unix time. "
        "The present time if its CA is no longer trusted.",
        _client_expiries,
        labels={"client": ()},
    ),
    SummaryGauge(
        "client_certificate_expires_soon",
        "1 if that time has come, or the certificate has less than 30 days and less than a third of its life left, "
        "else 0.",
        _clients_due,
        labels={"client": ()},
    ),
    SummaryGauge(
        "client_certificates_unknown",
        "1 while this agent cannot read the record of every client's certificate, else 0.",
        lambda summary: summary.client_certificates is not None and not summary.client_certificates.are_known,
    ),
    # The log archive, a handover and kept volumes.
    SummaryGauge(
        "log_archive_state",
        "1 for the state of the cluster's log archive, 0 for the others.",
        lambda summary: None if summary.backups.log_archive is None else {summary.backups.log_archive.state.value: 1},
        # `STANDBY` means that another agent ships. It is a state of one agent, never of the cluster's archive.
        labels={"state": tuple(state for state in ShippingState if state is not ShippingState.STANDBY)},
    ),
    SummaryGauge(
        "handover_phase",
        "1 for the phase of an open `adopt` or `release`, 0 for the others.",
        _handover_phase,
        labels={"phase": tuple(HandoverPhase)},
    ),
    SummaryGauge(
        "unmanaged_members",
        "Members without an agent in the last known member list.",
        lambda summary: sum(row.unmanaged for row in summary.members) if summary.voters else None,
    ),
    SummaryGauge(
        "kept_volumes",
        "Kept volumes by state; `retired` includes those that were deleted since. No series in a cluster without them.",
        _kept_volumes,
        labels={"state": tuple(VolumeState)},
        optional=True,
    ),
)
