"""Derives the cluster's changes from consecutive summaries and from actions, and merges those of several agents."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta

from agent.model.bucket.snapshot import IMPORTED_GENERATION, SnapshotName
from agent.model.change import CAUSES, GENERATION, HOLD, LAST_ERROR, REMOVAL, REPLACEMENT, REPLAY, UNUSED_DATA, Change
from agent.model.decision import actions
from agent.model.host.disk import Disk, EtcdStopped
from agent.model.ids import MemberId
from agent.model.round import Round
from agent.summary.values import AgentState, EtcdState, Health, Role, Row, Summary
from agent.summary.views import Generation, LastHandover

SHOWN = 20

SAME_WITHIN = timedelta(minutes=10)
"""Agents notice a change at different times. Within this time, the same text on a subject is the same change."""

_ACTIONS: Mapping[type, str] = {
    actions.StartEtcd: "started etcd",
    actions.StopEtcd: "stopped etcd",
    actions.Quarantine: "moved its data to quarantine",
    actions.Compact: "compacted the history",
    actions.LetGroupReplace: (
        "completed its launch without a member, so that Auto Scaling terminates an unhealthy instance"
    ),
}
"""The actions whose effect a summary does not show."""

_SILENT = " fell silent"
_ANSWERS = " answers again"
_NO_QUORUM = " sees no quorum"
_QUORUM = " sees a quorum again"


def merged(changes: Iterable[Change]) -> tuple[Change, ...]:
    """Return the changes, oldest first. Of one that several agents noticed, only the earliest record stays."""
    kept: list[Change] = []
    last: dict[str, Change] = {}
    last_silence: dict[str, Change] = {}
    for each in sorted(changes, key=lambda each: (each.at, each.subject, each.text)):
        # One agent may notice a silence before the instance's own agent restarts etcd, and another afterwards.
        is_of_silence = each.text.endswith((_SILENT, _ANSWERS))
        before = (last_silence if is_of_silence else last).get(each.subject)
        if before is None or not _is_same(before, each):
            kept.append(each)
            last[each.subject] = each
            if is_of_silence:
                last_silence[each.subject] = each

    return tuple(_without_repeated_errors(kept))


def _without_repeated_errors(changes: Sequence[Change]) -> Iterator[Change]:
    """A request may be sent again, and then counts once. The last error that came with it must count once too."""
    requests = {(each.instance, each.at) for each in changes if each.aspect in (REMOVAL, REPLACEMENT)}
    last_errors: dict[str, str] = {}  # by instance
    for change in changes:
        if change.aspect == LAST_ERROR:
            is_known = last_errors.get(change.instance) == change.text
            last_errors[change.instance] = change.text
            if is_known and (change.instance, change.at) not in requests:
                continue
        yield change


def _is_same(earlier: Change, later: Change) -> bool:
    """Only one agent records a setback or a last error, so another time means another one."""
    if later.setback is not None or later.aspect == LAST_ERROR:
        return earlier.at == later.at
    return earlier.text == later.text and later.at - earlier.at <= SAME_WITHIN


def shared(history: Sequence[Change]) -> tuple[Change, ...]:
    """Return the last changes for a view. The many that follow a setback must not hide it from the other agents."""
    earlier = [change for change in history[:-SHOWN] if change.setback is not None]
    return (*earlier[-SHOWN:], *history[-SHOWN:])


def made_by(round_: Round) -> Change | None:
    """Return the change that this round's action made. A silence between two equal ones keeps them apart."""
    action = round_.decision.action
    observed = round_.observation
    text = _ACTIONS.get(type(action))
    if isinstance(action, actions.ExpireCopies):
        text = f"deleted from its quarantine what snapshots contain: {', '.join(action.names)}"
    if text is None or round_.result.outcome is not actions.Outcome.DONE:
        return None
    return Change(observed.wall, f"{observed.me.instance} etcd", f"{observed.me.instance} {text}")


def reasons_in(round_: Round) -> Iterator[Change]:
    """Yield why this round has ended an instance, or its own failed member. The log goes with the instance."""
    observed = round_.observation
    decision = round_.decision
    me = observed.me.instance
    if round_.result.outcome not in (actions.Outcome.DONE, actions.Outcome.MAYBE):
        return

    match decision.action:
        case actions.MarkUnhealthy(instance=other):
            text = f"{me} asked Auto Scaling to replace {other}: {decision.because}"
            yield Change(observed.wall, f"{other} {REPLACEMENT}", text)
            return
        case actions.AskToBeReplaced():
            aspect = REPLACEMENT
            did = "asked Auto Scaling to replace it"
        case actions.AbandonLaunch():
            aspect = REPLACEMENT
            did = "abandoned its launch, so that Auto Scaling replaces it"
        case actions.RemoveMember(member=member) if _is_own_failed_member(round_, member):
            aspect = REMOVAL
            did = f"removed its own member {member}"
        case _:
            return
    reason = Change(observed.wall, f"{me} {aspect}", f"{me} {did}: {decision.because}")
    yield reason
    ended = observed.process
    if isinstance(ended, EtcdStopped) and (ended.is_unplanned or ended.message):
        is_told = bool(ended.message) and ended.message in reason.clipped().text
        if not is_told:
            how = ended.ending if ended.is_unplanned else f"said: {ended.message}"
            yield Change(observed.wall, f"{me} {LAST_ERROR}", f"the last error on {me}: etcd {how}")


def _is_own_failed_member(round_: Round, member: MemberId) -> bool:
    observed = round_.observation
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    return identity is not None and identity.member_id == member and isinstance(observed.process, EtcdStopped)


def asks_for_replacement(change: Change) -> bool:
    return change.aspect == REPLACEMENT


def shows_a_quorum(change: Change) -> bool:
    """Return whether an agent records this change only while a quorum answers."""
    return change.subject == "leader" or change.aspect == "role" or change.text.endswith((_QUORUM, _ANSWERS, _SILENT))


def shows_no_quorum(change: Change) -> bool:
    return change.aspect == "quorum" and change.text.endswith(_NO_QUORUM)


def of_hold(who: str, why: str) -> str:
    """Return the text for a new hold. `hold` records the same, so that `history` shows it once."""
    return f"on hold by {who}: {why or 'no reason given'}"


def of_snapshot(name: SnapshotName) -> str:
    """Return the text for a snapshot. `snapshot take` records the same, so that `history` shows it once."""
    if name.generation == IMPORTED_GENERATION:
        return f"snapshot made from a file or a point in time, at revision {name.revision}"
    return f"snapshot taken at revision {name.revision} of generation {name.generation}"


def of_generation(head: Generation | None) -> Iterator[Change]:
    if head is not None and head.created_at is not None:
        text = f"generation {head.number} was created {CAUSES.get(head.cause, '')}"
        yield Change(head.created_at, GENERATION, text.rstrip())
        if head.wholly_lost:
            lost = f"generation {head.wholly_lost} left no usable snapshot or disk, so ANY WRITE TO IT IS LOST"
            yield Change(head.created_at, f"generation {head.wholly_lost}", lost)
        if head.replay is not None:
            yield Change(head.created_at, REPLAY, head.replay.text)
        if head.passed_over:
            yield Change(head.created_at, UNUSED_DATA, head.passed_over)


def of_handover(last: LastHandover | None) -> Iterator[Change]:
    if last is not None and (entry := last.entry) is not None:
        yield Change(
            entry.at,
            "handover",
            f"`{entry.direction.value}` by {entry.by} reached the phase {entry.phase.replace('-', ' ')}",
        )


def between(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield what differs. A fact that is unknown in either summary has not changed."""
    for subject, text in (*_of_cluster(before, after), *_of_members(before, after), *_of_volumes(before, after)):
        yield Change(after.at, subject, text)


def _of_cluster(before: Summary, after: Summary) -> Iterator[tuple[str, str]]:
    """An instance that is cut off also sees no quorum, so that text names the instance."""
    if any(row.member for row in before.members if row.instance == after.instance):
        if before.health is not Health.NO_QUORUM and after.health is Health.NO_QUORUM:
            yield f"{after.instance} quorum", f"{after.instance}{_NO_QUORUM}"
        if before.health is Health.NO_QUORUM and after.no_quorum_since is None and before.members_confirmed_at:
            yield f"{after.instance} quorum", f"{after.instance}{_QUORUM}"
    if (leader := _leader(after)) not in (None, _leader(before)):
        yield "leader", f"{leader} is the leader"
    if before.holds is not None and after.holds is not None:
        for each in after.holds:
            if each not in before.holds:
                yield HOLD, of_hold(each.who, each.why)
        if before.holds and not after.holds:
            yield HOLD, "the hold ended"


def _leader(summary: Summary) -> str | None:
    return next((row.instance for row in summary.members if row.role is Role.LEADER), None)


def _of_members(before: Summary, after: Summary) -> Iterator[tuple[str, str]]:
    """Yield the subject and text of each change in the member list, then of each change on an instance."""
    was, now = ({each.member: each for each in summary.members if each.member} for summary in (before, after))
    if before.members_confirmed_at is not None and not after.stands_aside:
        for member in sorted(was.keys() - now.keys()):
            if all(each.instance != was[member].instance for each in now.values()):  # else it has a new member ID
                yield f"{member} role", f"{was[member].instance} is no longer a member"
        for member, row in now.items():
            if member not in was or _is_learner(was[member]) != _is_learner(row):
                yield f"{member} role", f"{row.instance} is now a {'learner' if _is_learner(row) else 'voter'}"

    earlier = {each.instance: each for each in before.members}
    for row in after.members:
        if row.instance in earlier:
            both_served = before.no_quorum_since is None and after.no_quorum_since is None
            for aspect, text in _of_instance(earlier[row.instance], row, both_served=both_served):
                yield f"{row.instance} {aspect}", text


def _of_volumes(before: Summary, after: Summary) -> Iterator[tuple[str, str]]:
    now = {each.volume: each for each in after.volumes.listed} if after.volumes else {}
    for was in before.volumes.listed if before.volumes and after.volumes else ():
        if was.volume not in now:
            yield was.volume, f"{was.volume} is retired"
        elif (instance := now[was.volume].instance) not in (None, was.instance or was.last_instance):
            yield was.volume, f"{was.volume} is now on {instance}"


def _is_learner(row: Row) -> bool:
    return row.role is Role.LEARNER


def _of_instance(was: Row, row: Row, *, both_served: bool) -> Iterator[tuple[str, str]]:
    """Silence counts only while a quorum answers. Otherwise a cut-off agent would report it of all the others."""
    name = row.instance
    states = {was.etcd, row.etcd}
    silence_changed = EtcdState.SILENT in states and len(states - {EtcdState.UNKNOWN}) == 2
    if both_served and was.started and silence_changed:
        yield "etcd", f"{name}{_SILENT}" if row.etcd is EtcdState.SILENT else f"{name}{_ANSWERS}"
    if was.ec2 and row.ec2 and was.ec2 != row.ec2:
        yield "ec2", f"EC2 reports {name} as {row.ec2}"
    if was.etcd_version and row.etcd_version and was.etcd_version != row.etcd_version:
        yield "version", f"{name} now runs etcd {row.etcd_version}"
    if was.differs_since is None and row.differs_since is not None:
        yield "data", f"{name} has other data than the majority"

    yield from _of_agent(was, row)


def _of_agent(was: Row, row: Row) -> Iterator[tuple[str, str]]:
    """Yield that the instance's agent went down or came back, and any change in its operator alert."""
    name = row.instance
    was_down = was.agent is AgentState.DOWN
    if not was_down and row.agent is AgentState.DOWN and row.etcd is EtcdState.ANSWERS:
        yield "agent", f"the agent on {name} is down"
    if was_down and row.agent in (AgentState.STARTING, AgentState.RUNNING) and was.role is not Role.NONE:
        yield "agent", f"the agent on {name} runs again"
    alert = _alert(row)
    if was.activity is not None and row.activity is not None and alert != _alert(was):
        needs = f"needs an operator: see `etcd-asg-agent runbook {alert}`" if alert else "no longer needs an operator"
        yield "alert", f"{name} {needs}"


def _alert(row: Row) -> str | None:
    return row.activity.entry if row.activity is not None and row.activity.hint is not None else None
