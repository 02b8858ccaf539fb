"""Finds the times in which several voters were down at once, from what their agents recorded later. It reads nothing.

An *absence* lasts from a voter's last sign of life until it has a leader again. That is only a bound: the sign is some
seconds older than the stop, and much older if etcd ran on without its agent. So times alone would show a quick rolling
reboot as an outage, and so would clocks that differ. Two further facts prevent that:

1. A lost quorum returns only with an election. So absences overlap only if they all span the beginning of one raft
   term. Say the leader reboots between terms 5 and 6, and then a follower within term 6. Those do not overlap.
2. A voter is certainly down from when its agent finds etcd stopped. The others may have been, and `Overlap.down`
   leaves them out.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from agent.model.change import Absence, Change
from agent.model.etcd.cluster import quorum_of
from agent.summary.changes import shows_a_quorum


@dataclass(frozen=True, slots=True)
class Overlap:
    """The absences of one or more voters during one election."""

    began_after: datetime  # the last sign of a quorum before it
    noticed_at: datetime  # when the first of their agents found etcd down
    ended_by: Change  # the first of them was back
    down: frozenset[str]  # the instances whose etcd was certainly down just before that
    voters: int  # how many the cluster had
    suggests_an_outage: bool  # a majority was absent, and nothing shows that a quorum went on


class _Return(NamedTuple):
    change: Change
    absence: Absence

    def spans_the_end_of(self, other: _Return) -> bool:
        """Return whether this voter was absent from before the other one's new term until that term."""
        spans_the_term = self.absence.last_term < other.absence.next_term <= self.absence.next_term
        # A new generation counts its terms anew, so the times must overlap too.
        return spans_the_term and self.absence.last_sign < other.change.at and other.absence.last_sign < self.change.at


def overlaps_in(changes: Sequence[Change]) -> Iterator[Overlap]:
    """Yield each largest set of absences that overlap. `changes` are oldest first."""
    returns = [_Return(change, change.absence) for change in changes if change.absence is not None]
    signs = [change.at for change in changes if shows_a_quorum(change)]
    groups = dict.fromkeys(frozenset(one for one in returns if one.spans_the_end_of(other)) for other in returns)

    # Voters that come back some terms after the others form a smaller group, which is no further outage.
    for group in groups:
        if group and not any(group < larger for larger in groups):
            yield _overlap(group, signs)


def _overlap(group: frozenset[_Return], signs: Sequence[datetime]) -> Overlap:
    first_back = min((one.change for one in group), key=lambda change: (change.at, change.subject))
    last_to_serve = max((one.absence for one in group), key=lambda absence: (absence.last_sign, absence.voters))
    noticed_at = min(one.absence.down_at for one in group)
    down = frozenset(one.change.instance for one in group if one.absence.down_at <= first_back.at)
    quorum = quorum_of(last_to_serve.voters)

    # If a quorum answered after all their last signs of life, one of them served for longer than its disk says.
    later_signs = [at for at in signs if last_to_serve.last_sign < at < noticed_at]
    is_a_majority = len({one.change.instance for one in group}) >= quorum
    return Overlap(
        began_after=max(later_signs, default=last_to_serve.last_sign),
        noticed_at=noticed_at,
        ended_by=first_back,
        down=down,
        voters=last_to_serve.voters,
        suggests_an_outage=len(down) >= quorum or (is_a_majority and not later_signs),
    )
