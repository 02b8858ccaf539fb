"""Keeps the troubles that a restore's stop causes out of the history.

`recover` stops the old members, and the agents start new ones. Meanwhile members fall silent, and no quorum answers.
Whether that is a real trouble shows only later, so an agent withholds those changes from the stop on:

    what follows                                    the withheld changes
    the new generation serves                       are dropped; a trouble that remains is recorded then
    the old one serves again, as after Ctrl-C       are recorded, because no restore explains that outage
    neither, for `LONGEST`                          are recorded, and so are all later ones

All other changes are recorded at once, such as an exit of etcd, an alert, or a failing service of AWS. So is every
trouble that begins after the new generation has served, although its last member may still be starting.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.change import Change, Event, Turn
from agent.model.ids import ClusterId
from agent.summary.changes import of_answer, of_silence
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.values import EtcdState, Summary

LONGEST = timedelta(minutes=10)

SETTLES_WITHIN = timedelta(seconds=60)
"""How long after a generation has formed its last member may start, and the agents may notice that."""

_KINDS = (
    Kind.NO_QUORUM,
    Kind.QUORUM_UNKNOWN,
    Kind.MEMBER_MISSING,
    Kind.MEMBERS_REPLACED,
    Kind.LACKS_VOTERS,
    Kind.VOLUME_MOVES,
)
_LABELS = frozenset(kind.label for kind in _KINDS)
_ENDS = frozenset({Event.ANSWERS, Event.QUORUM, Event.QUORUM_ELSEWHERE, Turn.ENDED})


@dataclass(frozen=True, slots=True)
class WriteStop:
    """What an agent remembers of a stop that is under way. The default means that there is none."""

    since: datetime | None = None
    cluster_id: ClusterId | None = None  # of the stopped members
    serves_since: datetime | None = None  # when the new members first had a quorum
    withheld: tuple[Change, ...] = ()

    def after(
        self, summary: Summary, evidence: Evidence, found: Iterable[Change], history: Iterable[Change]
    ) -> tuple[WriteStop, tuple[Change, ...]]:
        """Return the state after this summary, and the changes to record. `found` are those that it has shown."""
        now = summary.at
        is_stopped = _shows_a_stop(summary, evidence)
        if self.since is None and not is_stopped:
            return self, tuple(found)

        # A stop of the new generation is another stop, with an outcome of its own.
        is_new = self.since is None or (is_stopped and self.serves_since is not None)
        stop = WriteStop(now, evidence.roster.cluster_id) if is_new else self
        serves = summary.no_quorum_since is None and not is_stopped

        if stop.serves_since is None:
            is_abandoned = serves and evidence.roster.cluster_id == stop.cluster_id
            if is_abandoned or now - (stop.since or now) >= LONGEST:
                return WriteStop() if serves else replace(stop, withheld=()), (*stop.withheld, *found)
        elif not serves:
            # This outage is the new generation's own. The stop is kept, because a member that has never come back can
            # be recorded only beside a quorum.
            return replace(stop, withheld=()), tuple(change for change in found if not _ends_one(change, stop.withheld))

        withheld, recorded = list(stop.withheld), list[Change]()
        for change in found:
            is_after_the_stop = stop.serves_since is not None and change.at > stop.serves_since
            if _begins_a_trouble(change) and is_after_the_stop:
                # Otherwise this trouble's end would pass for that of the withheld one.
                withheld = [other for other in withheld if other.subject != change.subject]
                recorded.append(change)
            elif _begins_a_trouble(change) or _ends_one(change, withheld):
                withheld.append(change)
            else:
                recorded.append(change)

        serves_since = stop.serves_since or (now if serves else None)
        if serves and serves_since is not None and (_is_whole(summary) or now - serves_since >= SETTLES_WITHIN):
            # `ProblemHistory` finds a remaining problem again. But no later summary shows a silence as a change.
            return WriteStop(), (*recorded, *_silences(summary, (*history, *recorded)))
        return replace(stop, serves_since=serves_since, withheld=tuple(withheld)), tuple(recorded)


def not_withheld(changes: Iterable[Change], stopped_at: datetime, formed_at: datetime) -> Iterator[Change]:
    """Yield the beginning and the end of each recorded trouble that the restore has both caused and ended.

    An agent can meet a stopped member before it reads the hold. Only the record tells later when the stop began.
    """
    if formed_at - stopped_at >= LONGEST:
        return

    began: dict[str, Change] = {}
    for change in changes:
        if _begins_a_trouble(change):
            began[change.subject] = change
        elif _ends_one(change, began.values()):
            beginning = began.pop(change.subject)
            if stopped_at <= beginning.at <= formed_at and change.at <= formed_at + SETTLES_WITHIN:
                yield from (beginning, change)


def _shows_a_stop(summary: Summary, evidence: Evidence) -> bool:
    """Return whether `recover` has stopped the writes, and the members that this agent knows are not yet the new ones.

    The hold may last only seconds, so an agent can miss it, and see the record first.
    """
    head = evidence.facts.generation
    is_recorded = head is not None and head.follows_a_stop and is_replaced(evidence)
    return is_recorded or any(hold.stops_writes for hold in summary.holds or ())


def _begins_a_trouble(change: Change) -> bool:
    is_problem = change.turn in (Turn.BEGAN, Turn.RECURS) and change.aspect in _LABELS
    return is_problem or change.event in (Event.SILENT, Event.NO_QUORUM)


def _ends_one(change: Change, withheld: Iterable[Change]) -> bool:
    """Return whether it ends a withheld trouble. The end of any other must follow its beginning into the history."""
    return change.event in _ENDS and any(change.subject == other.subject for other in withheld)


def _is_whole(summary: Summary) -> bool:
    return not any(problem.degrades and problem.label in _LABELS for problem in summary.problems)


def _silences(summary: Summary, history: Iterable[Change]) -> Iterator[Change]:
    """Yield who is silent now, and who answers again after a recorded silence."""
    last = {change.subject: change.event for change in history if change.event in (Event.SILENT, Event.ANSWERS)}
    for row in summary.members:
        answer = of_answer(row.instance, summary.at)
        if row.etcd is EtcdState.SILENT:
            yield of_silence(row.instance, summary.at)
        elif row.works and last.get(answer.subject) == Event.SILENT:
            yield answer
