"""Safety checks for a hold: which actions it suspends, and which members it stops.

An operator sets a hold in the bucket, or as a tag on a group or an instance. `check_hold` runs for every action. It
passes the actions of `ALLOWED_ON_HOLD` and `_preserves_state`, so a new kind of action is suspended by default.

`recover` sets a special hold, which names a generation. That generation's followers then stop their etcd, so that the
cluster commits no more writes. The last two functions are about that hold.
"""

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
    actions.HeartbeatHookOf,
    actions.NoteRevival,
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
"""The actions that a hold never suspends. They change no membership and begin no recovery.

Snapshots go on during a hold, and so does their expiry. `Quarantine` completes a fence, which goes on too.
The rules go by `runs_on_hold` of each action. This list repeats that on purpose, so that a mistake there is caught.
"""


def check_hold(action: actions.Action, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow an action that a hold suspends only if it is known that there is no hold, in the bucket or as a tag."""
    if isinstance(action, ALLOWED_ON_HOLD) or _preserves_state(action, observed):
        return ()

    # The bucket's hold and the tags must both be known, and must not be set. Unknown tags have two exceptions.
    # A terminating instance must be able to leave while EC2 does not answer. The other is in `_is_first_start`.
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
    """Return this round's answer about the bucket's hold, or else the last one. None means that there is no hold.

    The round reads the hold again before each action that a hold suspends. So an old answer counts for such an action
    only while the bucket cannot be read.
    """
    return known_or(observed.hold, memory.bucket.hold)


def _has_hold_tag(observed: Observation, memory: Memory) -> Truth:
    """Return whether a group or this instance has a hold tag in force. It is unknown if EC2 has never answered."""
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

    Agents write the records with the causes "first" and "quorum-lost". The writer had read the tags and found no hold,
    so this agent need not wait for them. An operator's command writes its record even during a hold, so that record
    says nothing about the tags.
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
    """Return whether this is a restart on existing data, a step of fencing, a stop for `recover`, or a backup.

    These go on during a hold. A hold must not turn a crash into an outage, and replaced data must not serve.
    """
    match action:
        case actions.StartEtcd():
            return seen.has_data(observed).proven
        case actions.StampIdentity(identity=identity, ends=ends):
            # `MEMBER` only notes that etcd has answered. The stages that are not named are steps of a first start or a
            # join. `ends` marks a fence that only prepares this instance's termination, and a hold suspends that.
            return not ends and identity.stage in (Stage.MEMBER, Stage.FENCED)
        case actions.StopEtcd(why=why):
            return why in (actions.StopReason.FENCED, actions.StopReason.HOLD)
        case actions.BeginTask(task=task):
            # A snapshot with `rescued` is a rescue, which is a step of a recovery or a termination, and no mere backup.
            return isinstance(task, RestoreTest) or (isinstance(task, TakeSnapshot) and task.rescued is None)
        case _:
            return False


def check_stop_follower(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the hold of `recover` stops this generation, and that the local member is a follower.

    The leader must keep running: only it knows which entry was committed last, and its agent ships that entry to the
    log archive. A leader that stops hands its leadership over, and no member might be left to ship that entry.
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
