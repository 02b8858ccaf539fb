"""Works out the phase of a handover, and what the operator does next.

The commands `adopt` and `release` append numbered *entries* to the bucket. The last entry has the `Direction`, which is
the command that began the handover, and the `Phase`. The summary's `HandoverPhase` has the same open phases, and two
more for an adoption that has no entry yet: `AWAITED` and `RECORDED`.

A phase says which side gets the cluster, whichever command runs. In `TAKING_OVER` this fleet gets it, which finishes an
adoption, but rolls a release back. In `HANDING_OVER` the unmanaged members get it, which does the reverse.
"""

from agent.model.bucket.generation import ADOPTED
from agent.model.bucket.handover import Direction, Phase
from agent.model.commands import PROGRAM
from agent.model.decision.actions import Wait
from agent.model.decision.advice import Advice, repair, run
from agent.model.decision.names import runbook_entry
from agent.model.decision.reasons import Blocker
from agent.summary.problem_kinds import Kind
from agent.summary.values import HandoverPhase, OpenHandover, Problem, Snapshots
from agent.summary.views import AgentView, Facts

_ADOPT = (PROGRAM, "adopt")
_RELEASE = (PROGRAM, "release")
_DELETE = repair("delete the group when you like: its agents take no more backups")


def _go_on(command: tuple[str, ...]) -> Advice:
    """Return the advice to repeat a command, in case it was interrupted. The summary cannot see if it still runs."""
    return (run(command, only_if=f"`{' '.join(command[1:])}` no longer runs"),)


_STEPS: dict[tuple[Direction, HandoverPhase], tuple[str, Advice]] = {
    (Direction.ADOPT, HandoverPhase.AWAITED): (
        "the group waits for a cluster to adopt or to restore",
        (
            run((*_ADOPT, "URL", "--dry-run"), only_if="the group is to take over a running etcd that has no agents"),
            repair("leave it waiting until `recover` gives it its data", only_if="it is a second site"),
        ),
    ),
    (Direction.ADOPT, HandoverPhase.RECORDED): (
        "`adopt` has recorded the cluster, but has not let the agents join",
        _go_on(_ADOPT),
    ),
    (Direction.ADOPT, HandoverPhase.SHARED): (
        "the adoption has been open",
        (run((*_ADOPT, "--finish"), only_if="you have moved the clients that `adopt status` lists"),),
    ),
    (Direction.ADOPT, HandoverPhase.TAKING_OVER): ("the old members have been leaving", _go_on((*_ADOPT, "--finish"))),
    (Direction.ADOPT, HandoverPhase.HANDING_OVER): ("the adoption has been rolling back", _go_on((*_ADOPT, "--back"))),
    (Direction.ADOPT, HandoverPhase.HANDED_OVER): (
        "the old members have had the cluster to themselves again",
        (_DELETE, run((*_ADOPT, "URL"), only_if="you want to begin again")),
    ),
    (Direction.RELEASE, HandoverPhase.SHARED): (
        "the release has been open",
        (run((*_RELEASE, "--finish"), only_if="you have added the new members and moved the clients to them"),),
    ),
    (Direction.RELEASE, HandoverPhase.TAKING_OVER): (
        "the release has been rolling back",
        _go_on((*_RELEASE, "--back")),
    ),
    (Direction.RELEASE, HandoverPhase.HANDING_OVER): (
        "the group's members have been leaving",
        _go_on((*_RELEASE, "--finish")),
    ),
    (Direction.RELEASE, HandoverPhase.HANDED_OVER): ("the new members have had the cluster to themselves", (_DELETE,)),
}
"""For each state that `open_handover` can return: the problem's text, and the operator's next steps.

The verdict appends the time of the entry to the text, as in "the release has been open since 10:00".
"""

_RESTORE_BEGUN: tuple[str, Advice] = (
    "the bucket has a snapshot, and the group waits for `recover` to write its generation",
    (repair("repeat that very `recover` command", only_if="it no longer runs"),),
)
"""Replaces the text and the steps of `AWAITED` if the bucket has a snapshot but no record.

Only `recover` leaves that state: it writes its snapshot first, while `adopt` writes its record first.
"""


def open_handover(facts: Facts) -> OpenHandover | None:
    """Return the handover that is open in the newest generation, or None if none is known."""
    head = facts.generation  # None: not read yet
    last = facts.handover  # None: not read yet. Its `entry` is None if the bucket has no entry

    # The last entry gives the phase. The handover is over if this fleet has taken the cluster over, or if a later
    # generation has begun. `HANDED_OVER` stays open, so that `status` explains why the fleet has no members.
    if last is not None and (entry := last.entry) is not None:
        if entry.phase is Phase.TAKEN_OVER or (head is not None and head.number > entry.generation):
            return None
        return OpenHandover(entry.direction, HandoverPhase(entry.phase.value), entry.by, entry.at)

    # `adopt` writes the record before its first entry. The entries must have been read: a finished adoption has the
    # same record.
    if head is not None and head.cause == ADOPTED and last is not None:
        return OpenHandover(Direction.ADOPT, HandoverPhase.RECORDED)

    # There is no generation, and a group's tag keeps the fleet from forming one, so that it waits for `adopt`.
    if head is not None and not head.exists and facts.groups is not None and facts.groups.for_adoption:
        return OpenHandover(Direction.ADOPT, HandoverPhase.AWAITED)

    return None


def stays_out(view: AgentView) -> bool:
    """Return whether this agent has no data, and has decided not to join during the handover."""
    # A view names an agent's decision by its entry in the runbook, which is not an entry of the handover.
    return view.activity.entry == runbook_entry(Wait(Blocker.HANDOVER))


def next_step(handover: OpenHandover, snapshots: Snapshots | None) -> Problem:
    """Return the problem that states the phase, with the next command. A handover does not degrade the cluster."""
    what, advice = _STEPS[handover.direction, handover.phase]
    # `kept` is the number of valid snapshots in the bucket.
    if handover.phase is HandoverPhase.AWAITED and snapshots is not None and snapshots.kept:
        what, advice = _RESTORE_BEGUN
    return Kind.HANDOVER.problem(what, since=handover.since, degrades=False).advising(*advice)
