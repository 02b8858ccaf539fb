"""Chooses the members that `restart` restarts and their order, or says why it must not.

It judges by what the agents report, so the command needs no access to etcd:

- The *summary* has one `Row` for each member, with its role and its health.
- Each agent's *view* has a part `restart`. That names the running etcd `process`, any `obstacle` that would keep etcd
  from starting again, and the settings that a restart `applies`.

`choose` and `effects` make the plan. `turns.py` uses the other public functions while it restarts one member after
another, and asks `why_not_now` again before each request.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from agent.decide.shared.fitness import RESTART, reasons_to_keep
from agent.model.aws.standing import FAR_BEHIND
from agent.model.releases import upgrade_first
from agent.model.units import all_of, counted
from agent.summary.problems.older_agents import older_agents
from agent.summary.values import AgentState, Role, Row, Summary
from agent.summary.views import AgentAnswer

_BY_HAND = "`systemctl stop etcd` on its instance, and the agent starts it again"
"""How to restart one etcd without this command. In a message, it follows the word "run"."""

_ORDER = (Role.LEARNER, Role.VOTER, Role.LEADER)
"""The order of the restarts. The leader goes last, so that the leadership has to move only once."""
_AGENT_FAULTS = {
    AgentState.STARTING: "is starting: try again",
    AgentState.STUCK: "makes no progress: see `status`",
    AgentState.DOWN: "is not running: start it",
    AgentState.UNKNOWN: "does not answer: this machine must reach every member's instance at http.listen",
}
"""What to say of an agent that cannot be asked for a restart, by its state."""


@dataclass(frozen=True, slots=True)
class Target:
    """A member that is to restart. Its fields appear in `--json`."""

    instance: str
    member: str
    role: Role  # when it was chosen
    process: str  # identifies the etcd process that ran then. Each start gives another text, so a restart shows.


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
    """Return the members on the `wanted` instances, or else all: learners first, and the leader last.

    `agents` has, by instance, the answer of the agent of each member in `members_of(summary)`. `noticed` are the
    instances that have a spot interruption notice. Return a `NoRestart` if the restarts must not begin now.
    """
    # An older agent's view is not read, so it is unknown whether that agent is about to restart its own etcd.
    older = {*older_agents(summary), *(name for name, agent in agents.items() if agent.state is AgentState.OLDER)}
    if older:
        return NoRestart(upgrade_first(older))
    if why := why_not_now(summary, wanted, noticed):
        return NoRestart(why)

    rows = {row.instance: row for row in members_of(summary)}
    if not rows:
        return NoRestart("no member has an agent")
    if unknown := [instance for instance in wanted if instance not in rows]:
        return NoRestart(f"{unknown[0]!r} is not an instance of a member with an agent: give one of {', '.join(rows)}")

    # The agent of each wanted member must be able to restart its etcd. Collect all faults, so that one run names all.
    targets = []
    faults = []
    for row in (rows[instance] for instance in sorted(set(wanted or rows))):
        agent = agents[row.instance]
        restart = agent.view.restart if agent.view and agent.state is AgentState.RUNNING else None
        if restart is None:
            faults.append(f"the agent on {row.instance} {_AGENT_FAULTS[agent.state]}")
        elif restart.obstacle:
            faults.append(would_stay_down(row.instance, restart.obstacle))
        elif not restart.process:
            faults.append(f"the agent on {row.instance} has not seen its etcd run: try again")
        else:
            targets.append(Target(row.instance, str(row.member), row.role, restart.process))

    # An agent that reloads its CAs restarts etcd by itself, and two members could then be down at once. So this checks
    # every agent, and not only those of the wanted members.
    reloading = (
        instance
        for instance, answer in agents.items()
        if answer.view and answer.view.tls and answer.view.tls.reload_due
    )
    faults += [f"the agent on {instance} is about to restart its etcd for new CAs: wait" for instance in reloading]
    if faults:
        return NoRestart("; ".join(faults))
    return tuple(sorted(targets, key=lambda target: _ORDER.index(target.role)))


def effects(targets: Sequence[Target], agents: Mapping[str, AgentAnswer], given: Sequence[str]) -> Iterator[str]:
    """Yield what the restart would change, and what it would not. `given` are the settings passed to the command."""
    views = [view for target in targets if (view := agents[target.instance].view) is not None]

    # Each agent names the settings that a restart of its etcd would change. None: that agent does not know.
    applied = [view.restart.applies for view in views]
    if changes := sorted({change for of_one_agent in applied for change in of_one_agent or ()}):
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
            f"Warning: the agent on {all_of(unloaded)} has not loaded its changed settings file, so this "
            "restart does not apply it. `status` says what to do."
        )


def would_stay_down(instance: str, obstacle: str) -> str:
    """Return the refusal for an agent that reports an obstacle to the next start of its etcd."""
    return f"etcd on {instance} might not start again: {obstacle}"


def why_not_now(summary: Summary, instances: Sequence[str], noticed: Sequence[str]) -> str:
    """Return why the etcd of these instances, or of any if none is given, must not stop now, or "".

    `noticed` are the members' instances that have a spot interruption notice.
    """
    return next(_objections(summary, instances, noticed), "")


def _objections(summary: Summary, instances: Sequence[str], noticed: Sequence[str]) -> Iterator[str]:
    """Yield the reasons against a restart, the most basic first. Only the first is shown."""
    if summary.no_quorum_since is not None or summary.replaced:  # `replaced`: a later generation has begun
        yield f"the cluster does not serve: {summary.verdict.rstrip('.')}; see `status`"

    # The other voters must be a quorum, which takes three voters. A learner can restart in a cluster of any size.
    voters = sum(row.votes for row in summary.members)
    stops_a_voter = not instances or any(row.votes and row.instance in instances for row in summary.members)
    quorum = RESTART.enough(voters)  # a majority of all voters, including the one that restarts
    if stops_a_voter and voters - 1 < quorum:
        count = counted(voters, "voter")
        yield (
            f"with {count}, clients are not served while one restarts. Scale to three instances first, "
            f"or accept that outage for one member at a time: run {_BY_HAND}"
        )

    # A hold of a single instance counts only if that instance is to restart.
    if summary.holds is None:
        yield "whether the cluster is on hold is unknown: see `status`"

    for hold in summary.holds or ():
        if hold.instance is None or hold.instance in instances or not instances:
            yield f"{hold.instance or 'the cluster'} is held by {hold.who}: {hold.why or 'no reason given'}"

    # With None for the member that would stop, `reasons_to_keep` names every member that is not fit.
    members = [row.standing for row in summary.members if row.member is not None]
    yield from (f"{why}, and every member must work; see `status`" for why in reasons_to_keep(None, members, RESTART))
    corrupt = (row for row in summary.members if "CORRUPT" in row.alarms)
    yield from (f"{row.instance} has a CORRUPT alarm; see `status`" for row in corrupt)
    yield from (f"{instance} has a spot interruption notice" for instance in noticed)


def row_of(target: Target, summary: Summary) -> Row | None:
    """Return the member's row, or None if the summary does not list it on that instance."""
    rows = (row for row in summary.members if (row.instance, row.member) == (target.instance, target.member))
    return next(rows, None)


def has_left(target: Target, summary: Summary) -> bool:
    """Return whether a quorum lists its members without this one."""
    # An agent that has just started may list no members at all, which must not pass for a removal.
    has_member_list = summary.no_quorum_since is None and any(row.votes and row.works for row in summary.members)
    return has_member_list and row_of(target, summary) is None


def next_of(left: Sequence[Target], summary: Summary) -> Target:
    """Return the first of the remaining targets that does not lead, or else the leader.

    This takes the roles from the summary, and not from the targets: the leadership may have moved since the plan.
    """

    def leads(target: Target) -> bool:
        row = row_of(target, summary)
        return row is not None and row.role is Role.LEADER

    return min(left, key=leads)  # False sorts before True, and `min` takes the first of equals


def serves(row: Row, summary: Summary) -> bool:
    """Return whether the member works and is not known to be far behind the leader, in a cluster with a quorum."""
    return summary.no_quorum_since is None and row.works and (row.behind or 0) < FAR_BEHIND
