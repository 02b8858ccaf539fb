"""Finds the changes of the cluster that `status` and `history` list, such as "i-0abc is the leader".

A `Change` has a time, a subject, a text, and an event if code reads it. It comes from one of four places:

- the agent's own round (`made_by`, `reasons_in`, `noticed_in`, `of_settings_file`);
- an object in the bucket (`of_generation`, `of_handover`);
- the difference between two consecutive summaries (`between`);
- a series of summaries or rounds (`problem_history.py`, `upgrades.py`, `own_absence.py`).

The agents share their changes in their views, so an agent may learn of one event several times. `merged` keeps one
change for each event, and recognises the copies by their subject, and their event or text.

The *subject* says what has changed, such as `leader` or `i-0abc etcd`. In the second form, `Change.instance` is the ID
and `Change.aspect` the word after it. A *setback* is a change that `problems/recurring.py` counts to find a repeating
failure, such as an exit of etcd.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta

from agent.model.aws.spot import SpotNotice
from agent.model.bucket.revival import Revival
from agent.model.bucket.snapshot import IMPORTED_GENERATION, SnapshotName
from agent.model.change import (
    ABSENCE,
    ALERT,
    CAUSES,
    ETCD,
    GENERATION,
    HOLD,
    LAST_ERROR,
    LEADER,
    MOST_KEPT,
    QUORUM,
    REMOVAL,
    REPLACEMENT,
    REPLAY,
    ROLE,
    SETTINGS,
    UNUSED_DATA,
    Change,
    Event,
    Turn,
)
from agent.model.decision import actions
from agent.model.host.disk import Disk, EtcdStopped
from agent.model.ids import MemberId
from agent.model.known import UnknownReason
from agent.model.observation import Observation
from agent.model.round import Round
from agent.summary.values import AgentState, EtcdState, Health, Role, Row, Summary
from agent.summary.views import AgentView, Generation, LastHandover

SHOWN = 20
"""How many of the last changes a summary shows, and a view shares."""

MOST_OF_A_PROBLEM = 8
"""How many lines of one problem an agent keeps: three beginnings and ends, that it keeps returning, and that end."""

MOST_PROBLEMS = 40
"""Of how many problems the last lines are kept and shared, however old they are. A forged view could name thousands."""

SAME_WITHIN = timedelta(minutes=10)
"""Agents notice a change at different times. Within this time, the same news on a subject is the same change."""

_ACTIONS: Mapping[type, str] = {
    actions.StartEtcd: "started etcd",
    actions.StopEtcd: "stopped etcd",
    actions.Quarantine: "moved its data to quarantine",
    actions.Compact: "compacted the history",
    actions.LetGroupReplace: (
        "completed its launch without a member, so that Auto Scaling terminates an unhealthy instance"
    ),
}
"""The text for each action whose effect no comparison of two summaries would show. It follows the instance's ID."""

# ---- Merging and sharing


def merged(changes: Iterable[Change]) -> tuple[Change, ...]:
    """Return the changes, oldest first. If several agents noticed the same event, only the earliest change stays."""
    kept: list[Change] = []
    last: dict[str, Change] = {}  # by subject: the last change that was kept
    last_silence: dict[str, Change] = {}  # by subject: the last "fell silent" or "answers again"
    for change in sorted(changes, key=_in_order):
        # One agent may notice a silence before the instance's own agent restarts etcd, and another afterwards.
        # In "fell silent, started etcd, fell silent", the second silence is then the first again. So a silence is
        # compared with the last silence or answer, and not with whatever change came last.
        is_of_silence = change.event in (Event.SILENT, Event.ANSWERS)
        previous = (last_silence if is_of_silence else last).get(change.subject)
        if previous is None or not (_is_same(previous, change) or _is_overtaken(previous, change)):
            kept.append(change)
            last[change.subject] = change
            if is_of_silence:
                last_silence[change.subject] = change

    return tuple(_without_repeated_errors(kept))


def _in_order(change: Change) -> tuple[datetime, str, str, bool, bool]:
    """Return the sort key. An earlier release has stored copies without the newer fields. Such a copy comes second."""
    return change.at, change.subject, change.text, change.served_at is None, change.absence is None


def _without_repeated_errors(changes: Sequence[Change]) -> Iterator[Change]:
    """Yield the changes, without the copies of etcd's last error that a repeated request has left.

    An agent records etcd's last error with each request to remove its member or replace its instance (`reasons_in`).
    If it asks three times, `merged` keeps only the first request. The other two errors would then stand alone.
    """
    # An error has the same time as its request. If that request is still here, its error stays with it.
    requests = {(change.instance, change.at) for change in changes if change.aspect in (REMOVAL, REPLACEMENT)}
    last_errors: dict[str, str] = {}  # by instance
    for change in changes:
        if change.aspect == LAST_ERROR:
            repeats_last_error = last_errors.get(change.instance) == change.text
            last_errors[change.instance] = change.text
            if repeats_last_error and (change.instance, change.at) not in requests:
                continue
        yield change


def _is_same(earlier: Change, later: Change) -> bool:
    """Return whether two changes with the same subject describe one event."""
    # Only the instance's own agent records a setback, a last error or an absence. So another time is another event.
    if later.setback is not None or later.aspect in (LAST_ERROR, ABSENCE):
        return earlier.at == later.at

    # Another release may have another sentence for the same event.
    has_same_event = bool(later.event) and (earlier.event, earlier.value) == (later.event, later.value)
    return (has_same_event or earlier.text == later.text) and later.at - earlier.at <= SAME_WITHIN


def _is_overtaken(earlier: Change, later: Change) -> bool:
    """Return whether the later change is a slow agent's news of a role that the member has already left behind.

    The subject of a role has the member's ID. Under one ID, a member is a learner only at first, and never returns.
    """
    if later.event == Event.IS_LEARNER:
        return earlier.event in (Event.IS_VOTER, Event.TOOK_OVER, Event.LEFT)

    # The limit keeps a removal that was recorded by mistake from hiding a voter for ever.
    return (earlier.event, later.event) == (Event.LEFT, Event.IS_VOTER) and later.at - earlier.at <= SAME_WITHIN


def bounded(history: Sequence[Change]) -> tuple[Change, ...]:
    """Return the `MOST_KEPT` changes that an agent keeps: each problem's last lines, and then the newest ones."""
    # A problem that comes and goes for days pushes out its own older lines, and no others.
    lines_of = Counter[str]()
    candidates = []  # newest first
    for change in reversed(history):
        lines_of[change.subject] += 1
        if change.turn is None or lines_of[change.subject] <= MOST_OF_A_PROBLEM:
            candidates.append(change)

    last_turns = _last_turns(history)
    others = [change for change in candidates if change not in last_turns]
    kept = {*last_turns, *others[: MOST_KEPT - len(last_turns)]}
    return tuple(change for change in history if change in kept)


def shared(history: Sequence[Change]) -> tuple[Change, ...]:
    """Return the changes for this agent's view: the last `SHOWN`, and the older ones that other agents still need."""
    # The other agents count the setbacks. The many changes that follow a setback must not push it out of the view.
    older = history[:-SHOWN]
    setbacks = [change for change in older if change.setback is not None]
    needed = {*setbacks[-SHOWN:], *_last_turns(history)}
    return (*(change for change in older if change in needed), *history[-SHOWN:])


def _last_turns(history: Sequence[Change]) -> set[Change]:
    """Return each problem's last beginning and last end, which say whether it stands.

    Without the beginning, a new agent would record it again. Without the end, so would an agent that was stopped.
    """
    last = {(change.subject, change.turn is Turn.ENDED): change for change in history if change.turn is not None}
    return set(sorted(last.values(), key=lambda change: change.at)[-2 * MOST_PROBLEMS :])


# ---- The changes that this agent's own action makes


def made_by(round_: Round) -> Change | None:
    """Return the change that this round's action made, or the boot that it tried. None: there is nothing to record."""
    action = round_.decision.action
    observed = round_.observation
    if isinstance(action, actions.BootInstance):
        return _of_boot(action.claim, round_)

    text = _ACTIONS.get(type(action))
    if isinstance(action, actions.ExpireCopies):
        text = f"deleted from its quarantine what snapshots contain: {', '.join(action.names)}"
    if text is None or round_.result.outcome is not actions.Outcome.DONE:
        return None

    # The member's silences have this subject too. So in "started etcd, fell silent, started etcd", `merged` compares
    # the second start with the silence, and keeps both starts.
    return Change(observed.wall, f"{observed.me.instance} {ETCD}", f"{observed.me.instance} {text}")


def _of_boot(claim: Revival, round_: Round) -> Change | None:
    """Return this round's call to start or reboot another instance, with its answer. None: no call was made."""
    result = round_.result
    is_denied = result.trouble is not None and result.trouble.why is UnknownReason.DENIED
    # The text has no error, which may differ each time. So `merged` takes a repeated refusal for the same change.
    answer = {
        actions.Outcome.DONE: "EC2 accepted",
        actions.Outcome.MAYBE: "EC2 did not answer",
        actions.Outcome.REFUSED: "AWS denied that" if is_denied else "EC2 refused",
    }.get(result.outcome)
    if answer is None:
        return None

    text = f"{claim.by} asked EC2 to {claim.boot} {claim.instance}, to bring the quorum back: {answer}"
    return Change(round_.observation.wall, f"{claim.instance} boot", text)


def noticed_in(observed: Observation, before: Observation | None) -> Change | None:
    """Return a spot interruption notice that the previous round lacked, or None.

    Auto Scaling may later say only that the instance no longer ran.
    """
    if not isinstance(observed.spot, SpotNotice) or (before is not None and isinstance(before.spot, SpotNotice)):
        return None
    me = observed.me.instance
    text = f"{me} got a spot interruption notice: AWS will {observed.spot.action} it"
    return Change(observed.wall, f"{me} spot", text)


def of_settings_file(view: AgentView, before: AgentView | None) -> Change | None:
    """Return the names of the settings that were just changed in this instance's file, or None."""
    keys = view.settings_file.changed
    if not keys or (before is not None and before.settings_file.changed == keys):
        return None
    text = f"the settings file on {view.instance} was changed: {', '.join(keys)}"
    return Change(view.at, f"{view.instance} {SETTINGS}", text)


def reasons_in(round_: Round) -> Iterator[Change]:
    """Yield why this round has asked to replace an instance, or has removed its own failed member.

    If the agent's own etcd has failed, also yield its last error, because a replacement deletes the instance's log.
    """
    observed = round_.observation
    decision = round_.decision
    me = observed.me.instance
    # MAYBE counts too: a request without a reply may have taken effect, and the instance may soon be gone.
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

    # `is_unplanned` means that etcd crashed or was killed, and `ending` says how. `message` is its own fatal message.
    process = observed.process
    if isinstance(process, EtcdStopped) and (process.is_unplanned or process.message):
        # The reason may quote etcd's message already. But a long reason is clipped, and may lose that part.
        is_in_reason = bool(process.message) and process.message in reason.clipped().text
        if not is_in_reason:
            how = process.ending if process.is_unplanned else f"said: {process.message}"
            yield Change(observed.wall, f"{me} {LAST_ERROR}", f"the last error on {me}: etcd {how}")


def _is_own_failed_member(round_: Round, member: MemberId) -> bool:
    """Return whether this is the member of the local disk, and its etcd does not run."""
    observed = round_.observation
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    return identity is not None and identity.member_id == member and isinstance(observed.process, EtcdStopped)


# ---- What a recorded change shows


def asks_for_replacement(change: Change) -> bool:
    return change.aspect == REPLACEMENT


def memberships_in(changes: Iterable[Change]) -> dict[str, bool]:
    """Return for each instance whose role has changed whether it is a member after these changes, oldest first."""
    is_member: dict[str, bool] = {}
    last_names: dict[str, str] = {}  # by subject, and so by member
    for change in changes:
        if change.aspect != ROLE or not change.event:
            continue

        # A member counts only under its last name. Until its first start, the name may be its address.
        former_name = change.former or last_names.get(change.subject)
        if former_name is not None:
            is_member[former_name] = False
        is_member[change.value] = change.event != Event.LEFT
        last_names[change.subject] = change.value

    return is_member


def shows_a_quorum(change: Change) -> bool:
    """Return whether this change proves that a quorum answered at its time. `history` dates an outage by that.

    A silence is such a proof, because it is recorded only while a quorum answers.
    """
    events = (Event.QUORUM, Event.ANSWERS, Event.SILENT, Event.BACK)
    return change.subject == LEADER or change.aspect == ROLE or change.event in events


def shows_no_quorum(change: Change) -> bool:
    return change.event == Event.NO_QUORUM


# ---- The changes that objects in the bucket show


def of_hold(who: str, why: str) -> str:
    """Return the text for a new hold. The command `hold` records the same text, so `history` shows the hold once."""
    return f"on hold by {who}: {why or 'no reason given'}"


def of_snapshot(name: SnapshotName) -> str:
    """Return the text for a snapshot. The command `snapshot take` uses it too, so `history` shows the snapshot once."""
    if name.generation == IMPORTED_GENERATION:
        return f"snapshot made from a file or a point in time, at revision {name.revision}"
    return f"snapshot taken at revision {name.revision} of generation {name.generation}"


def of_generation(head: Generation | None) -> Iterator[Change]:
    """Yield the creation of the newest generation, and what its recovery has lost, replayed or skipped."""
    if head is not None and head.created_at is not None:
        text = f"generation {head.number} was created {CAUSES.get(head.cause, '')}"
        yield Change(head.created_at, GENERATION, text.rstrip())
        if head.wholly_lost:  # the number of a generation of which nothing could be restored
            lost = f"generation {head.wholly_lost} left no usable snapshot or disk, so ANY WRITE TO IT IS LOST"
            yield Change(head.created_at, f"generation {head.wholly_lost}", lost)
        if head.replay is not None:
            yield Change(head.created_at, REPLAY, head.replay.text)
        if head.passed_over:  # a sentence about data that the recovery did not use
            yield Change(head.created_at, UNUSED_DATA, head.passed_over)


def of_handover(last: LastHandover | None) -> Iterator[Change]:
    """Yield the phase that the last handover has reached, if there was one."""
    if last is not None and (entry := last.entry) is not None:
        yield Change(
            entry.at,
            "handover",
            f"`{entry.direction.value}` by {entry.by} reached the phase {entry.phase.replace('-', ' ')}",
        )


# ---- The changes between two summaries


def between(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield what differs. A fact that is unknown in either summary has not changed."""
    yield from _of_quorum(before, after)
    yield from _of_cluster(before, after)
    yield from _of_members(before, after)

    earlier = {row.instance: row for row in before.members}
    both_served = before.no_quorum_since is None and after.no_quorum_since is None
    for row in after.members:
        if row.instance in earlier:
            yield from _of_instance(earlier[row.instance], row, after.at, both_served=both_served)
            yield from _of_agent(earlier[row.instance], row, after.at)

    yield from _of_volumes(before, after)


def _of_quorum(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield that the instance which made the summaries has lost or regained a quorum, if it had a member.

    An instance that is cut off also sees no quorum, so these changes are about that instance, and not the cluster.
    """
    me = after.instance
    if not any(row.member for row in before.members if row.instance == me):
        return

    subject = f"{me} {QUORUM}"
    if before.health is not Health.NO_QUORUM and after.health is Health.NO_QUORUM:
        served_at = None if after.outage is None else after.outage.served_at
        yield Change(after.at, subject, f"{me} sees no quorum", Event.NO_QUORUM, served_at=served_at)
    if before.health is Health.NO_QUORUM and after.health is Health.DEGRADED and after.no_quorum_since is not None:
        yield Change(after.at, subject, f"{me} learns that other members have a quorum", Event.QUORUM_ELSEWHERE)
    # The text says "again", so a quorum must have confirmed the member list before. A first quorum is no return.
    if before.health is Health.NO_QUORUM and after.no_quorum_since is None and before.members_confirmed_at:
        yield Change(after.at, subject, f"{me} sees a quorum again", Event.QUORUM)


def _of_cluster(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield the changes of the leader and the holds."""
    leader = after.leader
    if leader is not None and leader != before.leader:
        yield Change(after.at, LEADER, f"{leader} is the leader", Event.LEADS, leader)

    if before.holds is not None and after.holds is not None:
        for hold in after.holds:
            if hold not in before.holds:
                yield Change(after.at, HOLD, of_hold(hold.who, hold.why))
        if before.holds and not after.holds:
            yield Change(after.at, HOLD, "the hold ended")


def _of_members(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield each change in the member list."""
    # Compare only with a list that a quorum has confirmed. A list from a disk or the bucket may be outdated. And a
    # fleet that `stands_aside` for a handover lists no members, although they still exist.
    if before.members_confirmed_at is None or after.stands_aside:
        return

    def of_role(row: Row, event: Event, words: str, former: str = "") -> Change:
        return Change(after.at, f"{row.member} {ROLE}", f"{row.instance} {words}", event, row.instance, former)

    was = {row.member: row for row in before.members if row.member}
    now = {row.member: row for row in after.members if row.member}
    for member in sorted(was.keys() - now.keys()):
        instance_has_rejoined = any(row.instance == was[member].instance for row in now.values())
        if not instance_has_rejoined:  # otherwise the next loop reports its new member
            yield of_role(was[member], Event.LEFT, "is no longer a member")

    for member, row in now.items():
        has_new_role = member not in was or _is_learner(was[member]) != _is_learner(row)
        if has_new_role and _is_learner(row):
            yield of_role(row, Event.IS_LEARNER, "is now a learner")
        elif has_new_role:
            yield of_role(row, Event.IS_VOTER, "is now a voter")
        elif was[member].started and (former := was[member].instance) != row.instance:  # a kept volume has moved
            yield of_role(row, Event.TOOK_OVER, f"took over the member of {former}", former)


def _of_volumes(before: Summary, after: Summary) -> Iterator[Change]:
    """Yield each kept volume that was retired, or that has moved to another instance."""
    if not before.volumes or not after.volumes:
        return

    now = {volume.volume: volume for volume in after.volumes.listed}
    # Retired volumes are not listed. A volume that returns to its last instance has not moved.
    for was in before.volumes.listed:
        if was.volume not in now:
            yield Change(after.at, was.volume, f"{was.volume} is retired")
        elif (instance := now[was.volume].instance) not in (None, was.instance or was.last_instance):
            yield Change(after.at, was.volume, f"{was.volume} is now on {instance}")


def _is_learner(row: Row) -> bool:
    return row.role is Role.LEARNER


def _of_instance(was: Row, row: Row, at: datetime, *, both_served: bool) -> Iterator[Change]:
    """Yield each change of one instance and its etcd. `both_served`: both summaries have a quorum."""
    name = row.instance

    are_both_known = EtcdState.UNKNOWN not in (was.etcd, row.etcd)
    silence_changed = are_both_known and (was.etcd is EtcdState.SILENT) != (row.etcd is EtcdState.SILENT)
    # A silence counts only while a quorum answers. Otherwise a cut-off agent would report it of all the others.
    # A member that had never `started` is silent too, but its first answer is no return.
    if both_served and was.started and silence_changed:
        yield of_silence(name, at) if row.etcd is EtcdState.SILENT else of_answer(name, at)

    if was.ec2 and row.ec2 and was.ec2 != row.ec2:
        yield Change(at, f"{name} ec2", f"EC2 reports {name} as {row.ec2}")
    if was.differs_since is None and row.differs_since is not None:
        yield Change(at, f"{name} data", f"{name} has other data than the majority")


def of_answer(instance: str, at: datetime) -> Change:
    """Return the change that ends a member's silence."""
    return Change(at, f"{instance} {ETCD}", f"{instance} answers again", Event.ANSWERS)


def of_silence(instance: str, at: datetime) -> Change:
    """Return the change for a member that does not answer, although a quorum does."""
    return Change(at, f"{instance} {ETCD}", f"{instance} fell silent", Event.SILENT)


def _of_agent(was: Row, row: Row, at: datetime) -> Iterator[Change]:
    """Yield that the instance's agent went down or came back, and any change in its operator alert."""
    name = row.instance
    was_down = was.agent is AgentState.DOWN
    # DOWN means that the agent's port refuses connections. It does so on a new instance too, until the agent starts.
    # So "is down" needs a member that answers, and "runs again" an instance that had a member.
    if not was_down and row.agent is AgentState.DOWN and row.etcd is EtcdState.ANSWERS:
        yield Change(at, f"{name} agent", f"the agent on {name} is down")
    if was_down and row.agent in (AgentState.STARTING, AgentState.RUNNING) and was.role is not Role.NONE:
        yield Change(at, f"{name} agent", f"the agent on {name} runs again")

    # `activity` is None if the agent has shared no view. Its alert is then unknown, and has not changed.
    if was.activity is not None and row.activity is not None and alert_of(row) != alert_of(was):
        yield of_alert(name, alert_of(row), at)


def of_alert(instance: str, alert: str | None, at: datetime) -> Change:
    """Return the change for an agent that raises this alert, or with None for one that raises none any more."""
    subject = f"{instance} {ALERT}"
    if alert is None:
        return Change(at, subject, f"{instance} no longer needs an operator", Event.ALERT_ENDED)
    text = f"{instance} needs an operator: see `etcd-asg-agent runbook {alert}`"
    return Change(at, subject, text, Event.ALERTS, alert)


def alert_of(row: Row) -> str | None:
    """Return the runbook entry of the alert that the row's agent raises, or None. Only an alert has a `hint`."""
    return row.activity.entry if row.activity is not None and row.activity.hint is not None else None
