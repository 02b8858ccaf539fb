"""Describes the proof of loss for the operator: what each instance reported, and what blocks the proof.

The log, the metrics, `/status` and the commands show these results. No rule uses them: the rule `recover` evaluates
the proof itself. The proof rests on the agents' reports, in which each says what its disk has and whether it sees a
leader (`sight`).
"""

from datetime import timedelta
from typing import Any

from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.decide.recovery.loss.verdict import one_for_each
from agent.model.bucket.generation import FiledReport, LeaderView, Report, ReportedData, fresh_reports
from agent.model.known import NOT_ASKED, Unknown
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.units import duration, timestamp

LEADER_VIEWS = {
    LeaderView.LEADER: "SEES A LEADER",
    LeaderView.LEADERLESS: "no leader",
    LeaderView.LONG_LEADERLESS: "no leader",
    LeaderView.UNKNOWN: "leader unknown",
}
"""The words for a report's `sight`. `_leader_view` adds what tells the two states without a leader apart."""


def judge(round_: Round, policy: Policy) -> Lost | NotProven | None:
    """Return the result of the proof of loss for this round, or None if the round gives nothing to judge."""
    observed = round_.observation
    # A known member list means that a quorum answers. And if the bucket has no record, no generation can be lost.
    if not isinstance(observed.membership, Unknown) or observed.head is None:
        return None

    # A round reads only the facts that are due. One that was not asked for must not be shown as a blocker. A read that
    # was tried and has failed is left to `judge_loss`.
    if NOT_ASKED in (observed.head, observed.fleet, observed.reports, observed.exclusions, observed.formed):
        return None
    return judge_loss(observed, round_.memory, policy)


def verdict(proof: Lost | NotProven) -> dict[str, Any]:
    """Return whether the generation is proven lost, with the surviving members (`holders`) or what blocks the proof."""
    if isinstance(proof, Lost):
        return {"proven_lost": True, "holders": [report.instance for report in proof.with_data], "blockers": []}
    # A silent instance may block the proof in several ways, but is named only once.
    blockers = [{"who": blocked.who, "why": blocked.why} for blocked in one_for_each(proof)]
    return {"proven_lost": False, "holders": [], "blockers": blockers}


def is_outdated(filed: FiledReport, policy: Policy) -> bool:
    """Return whether the report is too old to describe the present."""
    return not fresh_reports((filed,), policy.report_max_age)


def report_line(filed: FiledReport, policy: Policy) -> str:
    """Return a report as one line, with its age by the bucket's clock."""
    report = filed.report
    when = f"{report.instance}, {duration(timedelta(seconds=filed.age_seconds))} ago"

    # No agent reports while its cluster works, so an old report may precede a long time of service. A disk that was
    # empty then may have the newest data now. So an outdated "no data" is not shown at all.
    if is_outdated(filed, policy):
        then = "" if report.data is ReportedData.NONE else f" (then: {_data(report)})"
        return f"{when}; too old to say what its disk has now{then}"

    # Without data, `sight` is usually UNKNOWN because the bucket had no generation yet, or etcd was still starting.
    if report.data is ReportedData.NONE and report.sight is LeaderView.UNKNOWN:
        parts = [when, "had not started as a member yet"]
    else:
        parts = [when, _data(report), _leader_view(report)]

    # `volume` is set only for a kept volume. Its data is `parked` if it has moved here or was cloned.
    if report.volume:
        parts.append(f"on {report.volume}{', and starts only once a quorum answers' if report.parked else ''}")
    if report.trouble:
        parts.append(report.trouble)

    return "; ".join(parts)


def _data(report: Report) -> str:
    """Return the state of the reported data, with the end of its raft log and its revision if they are known."""
    if report.data is ReportedData.NONE:
        return "no data"
    text = report.data_in_words
    if report.position is not None:
        at = report.position
        text += f" to term {at.last_term}, index {at.last_index} (committed {at.committed_index})"
    return text if report.revision is None else f"{text}, revision {report.revision}"


def _leader_view(report: Report) -> str:
    """Return whether the agent sees a leader (`sight`), and since when it has seen none."""
    since = report.leaderless_since
    at = f" since {timestamp(since)}" if since is not None and report.sight is not LeaderView.LEADER else ""
    briefly = ", which is less than the grace period" if report.sight is LeaderView.LEADERLESS else ""
    return f"{LEADER_VIEWS[report.sight]}{at}{briefly}"
