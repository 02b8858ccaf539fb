"""What the summary says at each of the two sites after `recover --from-copy` (`agent.model.bucket.sites`).

That command restores the cluster from its bucket copy at a new site. It fences the old site with a last record in the
old bucket, whose cause is `MOVED`. While the old region is down, that record cannot be written.

The old site, once it is fenced, says that the cluster has moved (`move`). The new site warns until the old one is
fenced (`unfenced`).
"""

from collections.abc import Iterator

from agent.decide.alerts.location import after_a_move
from agent.model.bucket.generation import MOVED
from agent.model.bucket.sites import OLD_SITE, OTHER_ACCOUNT, Settlement
from agent.model.decision.advice import run
from agent.model.known import Unknown
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary
from agent.summary.views import Facts
from agent.summary.wording import listed


def moved_to(facts: Facts) -> str | None:
    """Return the new site's name if this site is fenced. Return None if it is not, or if no record has been read."""
    head = facts.generation
    # A record fences the site even if its evidence, which has the new site's name, is invalid.
    return (head.moved_to or "another site") if head is not None and head.cause == MOVED else None


def move(summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem of the old site, whose `summary.moved_to` is set. Nothing there is to be repaired."""
    # The fence is only a record, so members may still serve. They can do so only while they have a quorum.
    serving = [row.instance for row in summary.members if row.works] if summary.no_quorum_since is None else []
    still = f", but {listed(serving)} still {'serves' if len(serving) == 1 else 'serve'}" if serving else ""
    problem = Kind.MOVED.problem(f"the cluster has moved to {summary.moved_to}{still}", instances=serving)
    return problem.advising(*after_a_move(evidence.policy))


def unfenced(evidence: Evidence) -> Iterator[Problem]:
    """Yield the new site's warning that the old site may still serve.

    It does not degrade the cluster: a region may be down for days, and scripts wait for `status --check` to pass.
    """
    # `old_site` is None unless the cluster comes from a bucket copy. A settlement is the object in the bucket which
    # says that the old site is fenced, or excluded by an operator. Only a settlement that was read ends the warning.
    if evidence.old_site is None or isinstance(evidence.settlement, Settlement):
        return

    what = "the old site is NOT fenced, so both sites may serve"
    detail = ""
    if isinstance(evidence.settlement, Unknown):
        what = "both sites may serve: whether the old site is fenced is unknown"
        detail = evidence.settlement.cause

    # `old_site.command` is the same `recover --from-copy` that has restored the cluster.
    fence = run(
        evidence.old_site.command,
        effect=f"it only fences the old site now; {steps.AS_OPERATOR}, {OTHER_ACCOUNT}",
        as_operator=True,
    )
    exclude = run((*evidence.old_site.command, "--exclude", OLD_SITE), only_if="that site is gone for good")
    yield Kind.OLD_SITE_UNFENCED.problem(what, detail, degrades=False).advising(fence, exclude)
