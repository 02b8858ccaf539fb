"""Works out the phase of a handover, and what the operator does next."""

from __future__ import annotations

from agent.model.generation import ADOPTED
from agent.model.handover import Direction, Phase
from agent.summary.values import HandoverPhase, OpenHandover, Problem
from agent.summary.views import Facts

ENTRY = "waiting-handover"

_ADOPT, _RELEASE = "etcd-asg-agent adopt", "etcd-asg-agent release"
_DELETE = "The group can be deleted: its agents take no more backups."

_TEXTS = {
    (Direction.ADOPT, HandoverPhase.AWAITED): (
        "the group waits for a cluster to adopt",
        f"Run `{_ADOPT} URL --dry-run` here, with the client URLs of its members.",
    ),
    (Direction.ADOPT, HandoverPhase.RECORDED): (
        "`adopt` has recorded the cluster, but has not let the agents join",
        f"Unless it still runs, go on with `{_ADOPT}`.",
    ),
    (Direction.ADOPT, HandoverPhase.SHARED): (
        "the adoption has been open",
        f"Move the clients that `{_ADOPT} status` lists, then run `{_ADOPT} --finish`.",
    ),
    (Direction.ADOPT, HandoverPhase.TAKING_OVER): (
        "the old members have been leaving",
        f"Unless it still runs, go on with `{_ADOPT} --finish`.",
    ),
    (Direction.ADOPT, HandoverPhase.HANDING_OVER): (
        "the adoption has been going back",
        f"Unless it still runs, go on with `{_ADOPT} --back`.",
    ),
    (Direction.ADOPT, HandoverPhase.HANDED_OVER): (
        "the old members have had the cluster to themselves again",
        f"{_DELETE} Or begin again with `{_ADOPT} URL`.",
    ),
    (Direction.RELEASE, HandoverPhase.SHARED): (
        "the release has been open",
        f"Add the new members, move the clients to them, then run `{_RELEASE} --finish`.",
    ),
    (Direction.RELEASE, HandoverPhase.TAKING_OVER): (
        "the release has been going back",
        f"Unless it still runs, go on with `{_RELEASE} --back`.",
    ),
    (Direction.RELEASE, HandoverPhase.HANDING_OVER): (
        "the group's members have been leaving",
        f"Unless it still runs, go on with `{_RELEASE} --finish`.",
    ),
    (Direction.RELEASE, HandoverPhase.HANDED_OVER): ("the new members have had the cluster to themselves", _DELETE),
}


def open_handover(facts: Facts) -> OpenHandover | None:
    """Return the handover that is open in the newest generation, or None if none is known."""
    head, last = facts.generation, facts.handover
    if last is not None and (entry := last.entry) is not None:
        if entry.phase is Phase.TAKEN_OVER or (head is not None and head.number > entry.generation):
            return None
        return OpenHandover(entry.direction, HandoverPhase(entry.phase.value), entry.by, entry.at)
    if head is not None and head.cause == ADOPTED and last is not None:
        return OpenHandover(Direction.ADOPT, HandoverPhase.RECORDED)
    if head is not None and head.number == 0 and facts.groups is not None and facts.groups.for_adoption:
        return OpenHandover(Direction.ADOPT, HandoverPhase.AWAITED)
    return None


def next_step(handover: OpenHandover) -> Problem:
    """Return the phase in words, with the next command. A handover is no fault."""
    what, todo = _TEXTS[handover.direction, handover.phase]
    return Problem(what, todo, ENTRY, handover.since, degrades=False)
