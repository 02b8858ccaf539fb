"""Records in the history when each problem began and ended that degrades the cluster, or raises an alarm.

A line has the fixed sentence of the problem's kind. A beginning adds the problem's `specifics`, or else its instances.
The problem's own text may quote a key or an error, and viewers read the history.

The agents tell one story, because each compares its summary with the history that they share, and not with its own
previous summary. A problem is *open* if its last line in that history is not its end:

- Any agent that shows a problem which is not open records the beginning.
- Any agent records the end, once no agent shows the problem. The views say which problems each agent shows.

So an agent that restarts, or takes another one's place, repeats no beginning, and can record the end.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.change import PROBLEM, Change, Turn
from agent.model.decision.reasons import Reason
from agent.summary.alarm import alarming
from agent.summary.changes import SAME_WITHIN, alert_of, of_alert, shows_a_quorum, shows_no_quorum
from agent.summary.problem_kinds import Kind
from agent.summary.values import EtcdState, Problem, Summary
from agent.summary.views import AgentView
from agent.summary.wording import listed

TOLD_OTHERWISE = {
    Kind.FORMING: "generation 7 was created, and its first leader",
    Kind.GENERATION_LOST: "the agents proved that generation 7 had lost its quorum",
    Kind.MOVED: "generation 7 was created to fence this site",
    Kind.WRITES_STOPPED: "on hold by anna: `recover --at` stops the cluster",
    Kind.MEMBER_DIFFERS: "i-0abc has other data than the majority",
    Kind.AGENT_DOWN: "the agent on i-0abc is down",
    Kind.AGENT_ALERTS: "i-0abc needs an operator",
    Kind.RESTORE_TEST_FAILED: "restore test failed on i-0abc",
}
"""The kinds that get no lines here, each with the line of `history` that tells of it, and says more."""

HIDDEN_BY = {
    Kind.DATABASE_NEARLY_FULL: {Kind.DATABASE_FULL},
    Kind.ARCHIVE_BEHIND: {Kind.BACKUPS_DENIED, Kind.READ_DENIED},
    Kind.BACKUPS_DENIED: {Kind.READ_DENIED},  # an agent that starts during the denial cannot even begin a backup
    Kind.READ_DENIED: {Kind.BACKUPS_DENIED},  # once the cluster needs no repair, only the backups state the denial
    Kind.NEEDS_OPERATOR: {Kind.AGENT_ALERTS},  # any alert of an agent takes the place of that agent's cause
    Kind.CERTIFICATE_DUE: {Kind.CLIENT_TLS_FAILS, Kind.PEER_TLS_FAILS},
    Kind.AUTHORITY_DUE: {Kind.CLIENT_TLS_FAILS, Kind.PEER_TLS_FAILS},
}
"""`status` may show one of the kinds on the right in place of that on the left, which has not ended then."""

HIDDEN_BY_ALERT = {Kind.DISK_LOW: Reason.DISK_FULL, Kind.LOCKED_OUT: Reason.LOCKED_OUT}
"""Likewise, for the problems that only one alert of an agent replaces."""

OFTEN_BRIEF = frozenset(
    {
        Kind.NO_QUORUM,
        Kind.ASSEMBLING,
        Kind.QUORUM_UNKNOWN,
        Kind.READ_UNREACHABLE,
        Kind.READ_OURS,
        Kind.MEMBER_MISSING,
        Kind.MEMBERS_REPLACED,
        Kind.READ_DENIED,  # a read may fail just before the first backup does, whose problem then stands for both
    }
)
BRIEF = timedelta(seconds=10)
"""The kinds in `OFTEN_BRIEF` must last so long. An election, a join, a restore or a start shows them for a moment."""

ALARM_TAKES = timedelta(minutes=12)
MUST_LAST = dict.fromkeys(OFTEN_BRIEF, BRIEF) | dict.fromkeys((Kind.NEW_GENERATION, Kind.ALARM_UNSENT), ALARM_TAKES)
"""A recovery, which has its own lines, and failing calls to CloudWatch matter only once they can raise an alarm."""

FOUND_AGAIN_WITHIN = timedelta(seconds=90)
"""How long an agent may need after its start to find a problem again. Most reads must first fail for a minute."""

# A problem that has begun `MOST_BEGINNINGS` times within `RECURS_WITHIN`, and begins again, gets one line for all its
# further returns. It ends once it has stayed away for `STAYS_AWAY_FOR`.
MOST_BEGINNINGS = 3
RECURS_WITHIN = timedelta(hours=6)
STAYS_AWAY_FOR = timedelta(hours=1)

_WORDS = {Turn.BEGAN: "problem began", Turn.RECURS: "problem keeps returning", Turn.ENDED: "problem ended"}
_TICK = timedelta(microseconds=1)
_KINDS = {kind.label: kind for kind in Kind if kind.label is not None}


def line(kind: Kind, turn: Turn, at: datetime, specifics: str = "") -> Change:
    """Return the change that records this turn of a problem."""
    text = f"{_WORDS[turn]}: {kind.phrase}"
    return Change(at, _subject(kind), f"{text} ({specifics})" if specifics else text, turn)


def _subject(kind: Kind) -> str:
    return f"{PROBLEM} {kind.label}"


@dataclass(frozen=True, slots=True)
class ProblemHistory:
    """What one run of an agent remembers of its summaries' problems. The summariser adds `found` to the history."""

    found: tuple[Change, ...] = ()  # the lines that the last summary has given
    shown: tuple[str, ...] | None = None
    """For the view: the labels of the last summary's problems. None: this agent may not have found them all yet."""

    started_at: datetime | None = None  # the time of its first summary
    ever_shown: frozenset[Kind] = frozenset()
    untold_since: Mapping[Kind, datetime] = frozendict()  # those that no other line tells of
    absent_since: Mapping[Kind, datetime] = frozendict()  # the open problems that no agent shows

    def after(self, summary: Summary, views: Iterable[AgentView], history: Sequence[Change]) -> ProblemHistory:
        """Return the state after this summary. `history` is merged, and has all else that the summary has shown."""
        now = summary.at
        lines = _lines_by_kind(history)
        open_kinds = [kind for kind in lines if lines[kind][-1].turn is not Turn.ENDED]

        # 1. What this agent shows. Soon after its start, it may yet find a problem that was open at that start.
        problems = (*summary.problems, *_old_image(summary))
        own = {_KINDS[problem.label] for problem in problems if problem.label in _KINDS}
        started_at = self.started_at or now
        ever_shown = self.ever_shown | own
        inherited = {kind for kind in open_kinds if lines[kind][-1].at < started_at}
        may_find_more = now - started_at < FOUND_AGAIN_WITHIN and not inherited <= ever_shown
        shown = None if may_find_more else tuple(label for label, kind in _KINDS.items() if kind in own)

        # 2. The beginnings, and this agent's alert if its line is missing.
        untold = _untold(summary, history)
        untold_since = {
            kind: self.untold_since.get(kind) or _began_at(problem, now) for kind, problem in untold.items()
        }
        found = [
            _beginning(kind, untold[kind], since, lines.get(kind, ()))
            for kind, since in untold_since.items()
            if kind not in open_kinds and now - since >= MUST_LAST.get(kind, timedelta(0))
        ]
        found += _own_alert(summary, history, started_at)

        # 3. What no agent shows any more. A problem that has become a mere warning is still shown. Without a quorum,
        # most problems are not looked for, so their absence proves nothing.
        shown_by = {view.instance: view.problems for view in views} | {summary.instance: shown}
        still_shown = own | {_KINDS.get(label) for labels in shown_by.values() for label in labels or ()}
        still_shown |= {kind for kind, hiding in HIDDEN_BY.items() if hiding & still_shown}
        alerts = {problem.entry for problem in summary.problems if Kind.AGENT_ALERTS.matches(problem)}
        still_shown |= {kind for kind, alert in HIDDEN_BY_ALERT.items() if alert in alerts}
        absent = [kind for kind in open_kinds if kind not in still_shown and summary.no_quorum_since is None]
        absent_since = {kind: self.absent_since.get(kind, now) for kind in absent}

        # 4. The ends. An agent that is restarting may be the only one that can see the problem, so it gets some time.
        with_agent = (row.instance for row in summary.members if not row.unmanaged and not row.is_gone)
        all_have_told = all(shown_by.get(name) is not None for name in (summary.instance, *with_agent))
        doubt = timedelta(0) if all_have_told else FOUND_AGAIN_WITHIN
        for kind, since in absent_since.items():
            last = lines[kind][-1]
            if now - since >= (STAYS_AWAY_FOR if last.turn is Turn.RECURS else doubt):
                found.append(line(kind, Turn.ENDED, _after(last, since)))

        return ProblemHistory(tuple(found), shown, started_at, ever_shown, untold_since, absent_since)


def ended_with_their_agents(history: Sequence[Change], lost_at: datetime) -> Iterator[Change]:
    """Yield an end for each problem that was open when all members were lost, and with them the agents' histories.

    The new agents do not know that it was open. If they find it too, they record another beginning. These lines are
    only for `history` to show, and are never stored.
    """
    for kind in _KINDS.values():
        lines = [change for change in history if change.subject == _subject(kind)]
        last = next((change for change in reversed(lines) if change.at <= lost_at), None)
        following = next((change for change in lines if change.at > lost_at), None)
        was_open = last is not None and last.turn in (Turn.BEGAN, Turn.RECURS)
        # An instance without a member may have outlived the others, and recorded the true end.
        if was_open and (following is None or following.turn is not Turn.ENDED):
            yield Change(lost_at, _subject(kind), f"problem ended with the loss of all members: {kind.phrase}")


def _lines_by_kind(history: Sequence[Change]) -> dict[Kind, list[Change]]:
    """Return each problem's lines, oldest first. A kind that only a later release knows is left to its agents."""
    lines: dict[Kind, list[Change]] = {}
    for change in history:
        if change.turn is not None and change.aspect in _KINDS:
            lines.setdefault(_KINDS[change.aspect], []).append(change)
    return lines


def _untold(summary: Summary, history: Sequence[Change]) -> dict[Kind, Problem]:
    """Return the most urgent problem of each kind that needs a line, and of which no other line tells."""
    told = {*TOLD_OTHERWISE, *_told_this_time(summary, history)}
    # Every new cluster waits for its instances, so that counts only by the alarm.
    degrading = (problem for problem in summary.problems if problem.degrades and not Kind.ASSEMBLING.matches(problem))
    unsent = filter(Kind.ALARM_UNSENT.matches, summary.problems)  # if no agent sends, their silence raises `urgent`
    untold: dict[Kind, Problem] = {}
    for problem in (*degrading, *alarming(summary), *unsent, *_old_image(summary)):
        kind = _KINDS.get(problem.label or "")
        if kind is not None and kind not in told:
            untold.setdefault(kind, problem)
    return untold


def _old_image(summary: Summary) -> Iterator[Problem]:
    """Yield what raises the alarm `old-image`. It changes no verdict, so it is not among the summary's problems."""
    if summary.image is not None and summary.image.image.is_old(summary.at):
        yield Kind.OLD_IMAGE.problem("the image is old", instances=summary.image.instances, degrades=False)


def _told_this_time(summary: Summary, history: Sequence[Change]) -> Iterator[Kind]:
    """Yield the kinds of which other lines tell only in some cases, if this is such a case."""
    # A member that "fell silent" has its line. One that is far behind, or sees no leader, has none.
    if summary.no_quorum_since is None and any(row.etcd is EtcdState.SILENT for row in summary.members):
        yield from (Kind.MEMBER_MISSING, Kind.VOLUME_MOVES)

    # A member's agent "sees no quorum" only if it has seen one before. None does after all have stopped at once.
    of_the_quorum = [change for change in history if shows_a_quorum(change) or shows_no_quorum(change)]
    if of_the_quorum and shows_no_quorum(of_the_quorum[-1]):
        yield from (Kind.NO_QUORUM, Kind.VOLUME_MOVES)


def _own_alert(summary: Summary, history: Sequence[Change], started_at: datetime) -> Iterator[Change]:
    """Yield the line for an alert that this agent has raised since its start, or that its restart has ended.

    `changes.between` misses both, because no summary has this agent's view from just before its start.
    """
    me = summary.instance
    row = next((row for row in summary.members if row.instance == me and row.activity is not None), None)
    if row is None:
        return

    alert = alert_of(row)
    present = of_alert(me, alert, summary.at)
    last = next((change for change in reversed(history) if change.subject == present.subject), None)
    if last is not None and (last.event, last.value) == (present.event, present.value):
        return

    if alert is not None:
        yield present
    elif last is not None and summary.at - started_at >= FOUND_AGAIN_WITHIN:
        yield replace(present, at=_after(last, started_at))


def _began_at(problem: Problem, now: datetime) -> datetime:
    """Return the time that `status` gives for a problem that it shows for the first time, or else the present."""
    # A much earlier time is that of a cause, such as the last snapshot. The cluster was still healthy then.
    if problem.since is not None and now - SAME_WITHIN <= problem.since <= now:
        return problem.since
    return now


def _beginning(kind: Kind, problem: Problem, at: datetime, earlier: Sequence[Change]) -> Change:
    """Return the line for a problem that is not open. `earlier` has its lines so far."""
    specifics = problem.specifics or listed(problem.instances)
    if not earlier:
        return line(kind, Turn.BEGAN, at, specifics)

    beginnings = sum(change.turn is not Turn.ENDED and at - change.at <= RECURS_WITHIN for change in earlier)
    turn = Turn.RECURS if beginnings >= MOST_BEGINNINGS else Turn.BEGAN
    return line(kind, turn, _after(earlier[-1], at), specifics)


def _after(last: Change, at: datetime) -> datetime:
    """Return `at`, but no time before a problem's last line, whose agent's clock may be ahead. The order must hold."""
    return max(at, last.at + _TICK)
