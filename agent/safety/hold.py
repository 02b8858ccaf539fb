"""Safety checks for a hold: which actions it suspends, and which members it stops."""

from __future__ import annotations

from agent.model.aws.partial_listing import Unlisted
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision import actions
from agent.model.decision.tasks import FetchSource, RestoreSource, RestoreTest, TakeSnapshot
from agent.model.hold import Hold
from agent.model.host.disk import Identity, Stage
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import tag_holds
from agent.safety.shared import seen
from agent.safety.truth import UNKNOWN, Truth, exists, failing, given, some

ALLOWED_ON_HOLD = (
    actions.NoAction,
    actions.Wait,
    actions.AlertOperator,
    actions.FileReport,
    actions.HeartbeatHook,
    actions.WriteFormed,
    actions.WriteLocation,
    actions.RecordVolume,
    actions.ExpireSnapshots,
    actions.Quarantine,
    actions.ProtectFromScaleIn,
    actions.PublishRecords,
    actions.IssueCertificates,
    actions.RegisterTarget,
    actions.DeregisterTarget,
)
"""These change no membership and begin no recovery. Snapshots go on during a hold, and so does their expiry.

The rules go by `runs_on_hold` of each action. This list is kept apart, so that a mistake there is caught.
"""


def check_hold(action: actions.Action, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow an action that a hold suspends only if it is known that there is no hold, in the bucket or as a tag."""
    if isinstance(action, ALLOWED_ON_HOLD) or _preserves_state(action, observed):
        return ()

    # A terminating instance need not have read its tags: it must be able to leave while EC2 does not answer.
    on_hold = exists(_last_hold(observed, memory))
    tagged = _has_hold_tag(observed, memory)
    terminating = memory.lifecycle.terminating_since is not None
    return failing(
        the_hold_state_is_known=on_hold.is_known,
        the_cluster_is_not_on_hold=not on_hold.proven,
        no_hold_tag_is_set=not tagged.proven,
        tags_were_read_unless_terminating=tagged.is_known or terminating or _is_first_start(action, observed),
    )


def _last_hold(observed: Observation, memory: Memory) -> Hold | Unknown | None:
    """Return this round's answer about the bucket's hold, or else the last one. None means that there is no hold."""
    return known_or(observed.hold, memory.bucket.hold)


def _has_hold_tag(observed: Observation, memory: Memory) -> Truth:
    """Return whether a tag of a group or of this instance holds. It is unknown if EC2 has never answered."""
    # The last complete listing counts, and so does a later partial answer, which EC2 gives while a zone is impaired.
    listed = known_or(observed.fleet, memory.ec2.fleet)
    described_by_id = observed.fleet.described if isinstance(observed.fleet, Unlisted) else memory.ec2.described
    fleets = [fleet for fleet in (listed, described_by_id) if fleet is not None]
    if not fleets:
        return UNKNOWN

    on_groups = [group.hold for fleet in fleets for group in fleet.groups]
    on_this_instance = [
        instance.hold for fleet in fleets for instance in fleet.instances if instance.id == observed.me.instance
    ]
    return some(tag_holds(hold, observed, memory) for hold in on_groups + on_this_instance)


def _is_first_start(action: actions.Action, observed: Observation) -> bool:
    """Return whether this is a step in the start of an initial member that an agent has chosen.

    The agent that wrote the record had read the tags, so this agent need not wait for them. That does not apply to the
    record of an operator's command, which is written even during a hold.
    """
    if not isinstance(observed.head, GenerationRecord) or observed.head.cause.kind not in ("first", "quorum-lost"):
        return False

    match action:
        case actions.StampIdentity(identity=identity):
            is_step = identity.stage is Stage.STARTING
        case actions.StartEtcd(launch=launch):
            is_step = launch.state == "new"
        case actions.BeginTask(task=task):
            is_step = isinstance(task, FetchSource | RestoreSource)
        case _:
            is_step = isinstance(action, actions.WriteClaim | actions.PutInPlace)
    return is_step and observed.me.instance in observed.head.founders


def _preserves_state(action: actions.Action, observed: Observation) -> bool:
    """Return whether this is a restart on existing data, a step of fencing, a stop for `recover`, or a backup."""
    match action:
        case actions.StartEtcd():
            return seen.has_data(observed).proven
        case actions.StampIdentity(identity=identity, ends=ends):
            # The stages other than these two are steps of a first start or a join.
            # `ends` marks the fence that precedes this instance's termination, which a hold suspends.
            return not ends and identity.stage in (Stage.MEMBER, Stage.FENCED)
        case actions.StopEtcd(why=why):
            return why in (actions.StopReason.FENCED, actions.StopReason.HOLD)
        case actions.BeginTask(task=task):
            return isinstance(task, RestoreTest) or (isinstance(task, TakeSnapshot) and task.rescued is None)
        case _:
            return False


def check_stop_follower(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require the hold of `recover`, and a follower.

    A stopped leader would hand its leadership over, and no member would be left to ship the last entry.
    """
    follows_another = given(observed.local, lambda local: local.leader not in (None, local.member_id))
    return failing(
        a_hold_stops_this_generation=is_stopped_by_a_hold(observed, memory),
        the_member_follows_another_leader=follows_another,
    )


def is_stopped_by_a_hold(observed: Observation, memory: Memory) -> Truth:
    """Return whether the last known hold is one with which `recover` stops this disk's generation."""
    last_hold = _last_hold(observed, memory)

    def is_stopped(own: Identity) -> Truth:
        return exists(last_hold, lambda hold: hold.stops_generation == own.generation)

    return seen.identity(observed, is_stopped)
