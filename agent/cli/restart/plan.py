"""Chooses the members that `restart` restarts and their order, or says why it must not."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from agent.decide.shared.fitness import RESTART, reasons_to_keep
from agent.model.aws.standing import FAR_BEHIND
from agent.model.units import counted
from agent.summary.values import AgentState, Role, Row, Summary
from agent.summary.views import AgentAnswer

_BY_HAND = "`systemctl stop etcd` on its instance, and the agent starts it again"

_ORDER = (Role.LEARNER, Role.VOTER, Role.LEADER)
_TOO_OLD = f"is too old for this command: upgrade it, or run {_BY_HAND}"
_AGENT_FAULTS = {
    AgentState.RUNNING: _TOO_OLD,
    AgentState.OLDER: _TOO_OLD,
    AgentState.STARTING: "is starting: try again",
    AgentState.STUCK: "makes no progress: see `status`",
    AgentState.DOWN: "is not running: start it",
    AgentState.UNKNOWN: "does not answer: this machine must reach every member's instance at http.listen",
}


@dataclass(frozen=True, slots=True)
class Target:
    """A member that is to restart. Its fields appear in `--json`."""

    instance: str
    member: str
    role: Role  # when it was chosen
    process: str  # the etcd that ran then


@dataclass(frozen=True, slots=True)
class NoRestart:
    """A refusal."""

    why: str


def members_of(summary: Summary) -> list[Row]:
    """Return the members that have an agent."""
    return [row for row in summary.members if row.member is not None and not row.unmanaged]


def choose(
    summary: Summary, agents: Mapping[str, AgentAnswer], wanted: Sequence[str], noticed: Sequence[str] = ()
) -> tuple[Target, ...] | NoRestart:
    """Return the members on the `wanted` instances, or else all: learners first, and the leader last."""
    if why := why_not_now(summary, wanted, noticed):
        return NoRestart(why)

    rows = {each.instance: each for each in members_of(summary)}
    if not rows:
        return NoRestart("no member has an agent")
    if unknown := [each for each in wanted if each not in rows]:
        return NoRestart(f"{unknown[0]!r} is not an instance of a member with an agent: give one of {', '.join(rows)}")

    targets = []
    faults = []
    for row in (rows[each] for each in sorted(set(wanted or rows))):
        agent = agents[row.instance]
        view = agent.view.restart if agent.view and agent.state is AgentState.RUNNING else None
        if view is None:
            faults.append(f"the agent on {row.instance} {_AGENT_FAULTS[agent.state]}")
        elif view.obstacle:
            faults.append(would_stay_down(row.instance, view.obstacle))
        elif not view.process:
            faults.append(f"the agent on {row.instance} has not seen its etcd run: try again")
        else:
            targets.append(Target(row.instance, str(row.member), row.role, view.process))

    reloading = (name for name, each in agents.items() if each.view and each.view.tls and each.view.tls.reload_due)
    faults += [f"the agent on {each} is about to restart its etcd for new CAs: wait" for each in reloading]
    return NoRestart("; ".join(faults)) if faults else tuple(sorted(targets, key=lambda it: _ORDER.index(it.role)))


def effects(targets: Sequence[Target], agents: Mapping[str, AgentAnswer], given: Sequence[str]) -> Iterator[str]:
    """Yield what the restart would change, and what it would not. `given` are the settings passed to the command."""
    views = [view for target in targets if (view := agents[target.instance].view) is not None]
    applied = [view.restart.applies if view.restart else None for view in views]
    if changes := sorted({change for each in applied for change in each or ()}):
        yield f"It applies the changed {', '.join(changes)}."
    elif None not in applied:
        yield "The agents report no changed setting of etcd."
    if of_etcd := [key for key in given if key.startswith("etcd.")]:
        yield (
            f"Warning: your value of {', '.join(of_etcd)} counts only for this command, and changes nothing on the "
            "members. To change it, edit each instance's settings file, and restart its agent first."
        )
    if unloaded := [view.instance for view in views if view.settings_file.changed or view.settings_file.fault]:
        yield (
            f"Warning: the agent on {' and '.join(unloaded)} has not loaded its changed settings file, so this "
            "restart does not apply it. `status` says what to do."
        )


def would_stay_down(instance: str, obstacle: str) -> str:
    return f"etcd on {instance} might not start again: {obstacle}"


def why_not_now(summary: Summary, instances: Sequence[str], noticed: Sequence[str]) -> str:
    """Return why the etcd of these instances, or of any if none is given, must not stop now, or "".

    `noticed` are the members' instances that have a spot interruption notice.
    """
    return next(_objections(summary, instances, noticed), "")


def _objections(summary: Summary, instances: Sequence[str], noticed: Sequence[str]) -> Iterator[str]:
    if summary.no_quorum_since is not None or summary.replaced:
        yield f"the cluster does not serve: {summary.verdict.rstrip('.')}; see `status`"

    voters = sum(row.votes for row in summary.members)
    stops_a_voter = not instances or any(row.votes and row.instance in instances for row in summary.members)
    if stops_a_voter and voters - 1 < RESTART.enough(voters):
        count = counted(voters, "voter")
        yield (
            f"with {count}, clients are not served while one restarts. Scale to three instances first, "
            f"or accept that outage for one member at a time: run {_BY_HAND}"
        )
    if summary.holds is None:
        yield "whether the cluster is on hold is unknown: see `status`"

    for hold in summary.holds or ():
        if hold.instance is None or hold.instance in instances or not instances:
            yield f"{hold.instance or 'the cluster'} is held by {hold.who}: {hold.why or 'no reason given'}"

    members = [row.standing for row in summary.members if row.member is not None]
    yield from (f"{why}, and every member must work; see `status`" for why in reasons_to_keep(None, members, RESTART))
    yield from (f"{it.instance} has a CORRUPT alarm; see `status`" for it in summary.members if "CORRUPT" in it.alarms)
    yield from (f"{each} has a spot interruption notice" for each in noticed)


def row_of(target: Target, summary: Summary) -> Row | None:
    """Return the member's row, or None if the summary does not list it on that instance."""
    return next((it for it in summary.members if (it.instance, it.member) == (target.instance, target.member)), None)


def has_left(target: Target, summary: Summary) -> bool:
    """Return whether a quorum lists its members without this one. An agent that has just started may list none."""
    is_listed = summary.no_quorum_since is None and any(row.votes and row.works for row in summary.members)
    return is_listed and row_of(target, summary) is None


def next_of(left: Sequence[Target], summary: Summary) -> Target:
    """Return the first that does not lead, if there is one. The leadership may have moved since they were chosen."""
    return min(left, key=lambda each: (row := row_of(each, summary)) is not None and row.role is Role.LEADER)


def serves(row: Row, summary: Summary) -> bool:
    return summary.no_quorum_since is None and row.works and (row.behind or 0) < FAR_BEHIND
