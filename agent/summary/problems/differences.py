"""Names the members whose data differs from the majority's, and says how to replace each.

The agents compare the members' revisions, and share their findings in their views. `with_difference` copies a finding
into the member's row while the summary is built. `of_differences` later turns those rows into problems.
The advice removes the member, and does not terminate its instance. That keeps the wrong data in quarantine for
inspection. A termination would also not help with a kept volume, which would bring that data back.
The member's own agent takes the same step if it has the proof. Either way, `of_differing_copies` then names that data.
Without a proof the majority may be the wrong side, so the operator compares the keys first.
"""

from collections.abc import Iterator
from dataclasses import replace

from agent.model.commands import PROGRAM, advised
from agent.model.decision.advice import Advice, repair, run
from agent.model.etcd.comparison import Doubt, difference_in_words
from agent.model.units import all_of
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.steps import remove_member
from agent.summary.values import Problem, Role, Row, Summary

DOUBTS = {
    Doubt.OTHER_KEYS: "their keys differ even up to the last revision that they shared",
    Doubt.COMPACTED: "the last revision that they shared is compacted",
    Doubt.TOO_LARGE: "the database is too large to hash while it serves",
    Doubt.HASH_FAILED: "a member gave no hash of the last revision that they shared",
    Doubt.NOT_HASHED: "no agent has compared their keys",
    Doubt.NO_AGREEMENT: "no agent has seen them agree on their present databases",
}


def with_difference(row: Row, evidence: Evidence) -> Row:
    """Return the row with the finding that its member differs, if there is one."""
    # One agent's finding is enough, because that agent has asked a majority. But the agents may disagree. The wrong
    # data can spread to members that join, and so gain the majority. An agent that restarts then has forgotten its
    # findings, compares afresh, and blames the member that is right. So only the agent with the oldest finding counts.
    # An outdated view does not count: its agent may hang, and would never withdraw its finding.
    by_agent = (
        [replace(finding, since=evidence.on_own_clock(view, finding.since)) for finding in view.differing]
        for view in evidence.recent_views
        if view.differing
    )
    oldest = min(by_agent, key=lambda findings: min(finding.since for finding in findings), default=[])
    finding = next((finding for finding in oldest if finding.member == row.member), None)
    if finding is None:
        return row

    # The offset is the number of revisions by which the member is above the majority, or below it if negative.
    return replace(row, differs_since=finding.since, differs_by=finding.offset, differs_doubt=_doubt(row, evidence))


def _doubt(row: Row, evidence: Evidence) -> str | None:
    """Return the most telling `Doubt` of any agent about this member, or None if an agent has proven it wrong."""
    findings = (finding for view in evidence.recent_views for finding in view.differing)
    doubts = {finding.doubt for finding in findings if finding.member == row.member}
    if "" in doubts:
        return None
    return next((doubt for doubt in Doubt if doubt in doubts), Doubt.NOT_HASHED).value


def of_differences(summary: Summary) -> Iterator[Problem]:
    """Yield a problem for each member that differs."""
    if summary.no_quorum_since is not None:
        return  # no member can be removed until the quorum is back

    # A learner comes first: until it is removed, it has the only slot through which a voter could join again.
    for row in sorted(summary.members, key=lambda row: row.votes):
        if row.differs_by is None:
            continue

        what = f"{row.instance} {difference_in_words(row.differs_by)}"
        if row.differs_doubt is None:
            problem = Kind.MEMBER_DIFFERS.problem(what, "it is proven to be the wrong one", since=row.differs_since)
            yield problem.advising(*_replace(row, summary))
        else:
            why = f"either side may be right, because {DOUBTS[Doubt(row.differs_doubt)]}"
            problem = Kind.MEMBER_DIFFERS.problem(what, why, since=row.differs_since)
            yield problem.advising(*_compare_and_replace(row, summary))


def of_differing_copies(evidence: Evidence) -> Iterator[Problem]:
    """Yield a warning for each quarantine with the data of a member that differed. It may be the only trace of that."""
    for view in evidence.views:
        if not view.differing_copies:
            continue

        folders = all_of(f"quarantine/{name}" for name in view.differing_copies)
        ends_with = "the instance" if view.volume is None else view.volume
        what = f"a member on {view.instance} had other data"
        problem = Kind.DIFFERING_COPY.problem(what, f"it is in {folders}, and ends with {ends_with}", degrades=False)

        check = "check what its clients have read and written, and copy that folder if you may need it"
        delete = f"then delete it on {view.instance} with {advised('quarantine', 'delete', *view.differing_copies)}"
        yield problem.advising(repair(f"{check}; {delete}", view.instance))


def _compare_and_replace(row: Row, summary: Summary) -> Advice:
    """Return the steps for a member that may have the only right data. No script may remove it."""
    # A learner has acknowledged no write, and a voter that it has copied is named too.
    if not row.votes:
        return _replace(row, summary)

    majority = next(iter(steps.a_working_voter(summary)), "another voter")
    read = (PROGRAM, "etcdctl", "--member", row.instance, "get", "--from-key", "")
    what = f"compare its keys with those of {majority}, and put back each value that only it has right. Read them"
    return repair(what, by_hand=read), *_replace(row, summary, only_if="the majority has the right values")


def _replace(row: Row, summary: Summary, only_if: str = "") -> Advice:
    """Return the steps that replace this member with a new one on the same instance.

    `only_if` is the condition for a member that may have acknowledged writes which the majority lacks.
    """
    name = row.instance
    remove = remove_member(row.member)
    if row.unmanaged:
        what = "let it join again with an empty data directory, after you have removed it"
        return (repair(what, name, only_if=only_if, by_hand=remove),)

    effect = f"the agent on {name} then quarantines the data, and joins again with a new copy"
    advice = [run(remove, effect=effect, only_if=only_if, may_lose_writes=bool(only_if))]
    # A member that joins gets a copy of the leader's data. So a leader with wrong data gives up its leadership first,
    # provided that another voter works, has an agent, and does not differ.
    successor = next(iter(steps.a_working_voter(summary)), None)
    if row.role is Role.LEADER and successor is not None:
        effect = "a leader copies its data to each member that joins"
        advice.insert(0, run((PROGRAM, "switchover", "--to", successor), effect=effect))

    # No member joins during a hold, so each hold must end first.
    return *(replace(steps.release(hold), only_if=only_if) for hold in steps.cluster_holds(summary)), *advice
