"""Keeps the time at which the quorum was lost, also while the instances that saw the loss are replaced.

Each agent knows only since when it has had no quorum itself, and that time begins again with each generation. So the
agents pass the earliest time on: in their views, and from one summary to the next.
"""

from collections.abc import Iterator
from datetime import datetime

from agent.summary.evidence import Evidence
from agent.summary.values import OutageStart, Summary


def outage_start(evidence: Evidence, noticed_at: datetime, before: Summary | None) -> OutageStart:
    """Return when the outage began that this instance has noticed at `noticed_at`."""
    known = [OutageStart(noticed_at, evidence.roster.confirmed_at), *_known_elsewhere(evidence, before)]
    served_at = max((start.served_at for start in known if start.served_at is not None), default=None)

    # Leave out a time from before a quorum last answered. It is of an earlier outage, or of an agent that was cut off.
    of_this_outage = (start.at for start in known if served_at is None or start.at >= served_at)
    return OutageStart(min(of_this_outage, default=served_at or noticed_at), served_at)


def _known_elsewhere(evidence: Evidence, before: Summary | None) -> Iterator[OutageStart]:
    """Yield what the previous summary, the agents and the newest record know, by this instance's clock."""
    if before is not None and before.outage is not None:
        yield before.outage

    for view in evidence.views:
        ahead = evidence.agents[view.instance].clock_ahead
        if view.no_quorum_since is not None:
            yield OutageStart(view.no_quorum_since - ahead)
        if (shared := view.outage) is not None:
            yield OutageStart(shared.at - ahead, shared.served_at and shared.served_at - ahead)

    # The outage that led to a recovery lasts until the new generation has formed.
    head = evidence.facts.generation
    if head is not None and not head.formed and head.outage_at is not None:
        yield OutageStart(head.outage_at)
