"""Finds a new cluster beside a CA that is older than its Auto Scaling groups. Only a command looks for it.

The CA is outside Terraform's state, so it outlives a `destroy`. A new cluster of the same name then either cannot use
it, as when its KMS key is gone, or takes it over, and so accepts the old cluster's certificates.

An older CA is right where the data is older too, as after a `destroy` that kept the backups. It is also right at a
second site that waits for its cluster. Neither gets a problem.
"""

from dataclasses import dataclass, replace
from datetime import datetime
from itertools import batched

from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord, ReportedData
from agent.model.commands import PROGRAM
from agent.model.decision.advice import AS_ADMINISTRATOR, Advice, repair, run
from agent.model.known import Unknown, known_or
from agent.model.settings.named_cluster import TaggedCluster
from agent.model.units import timestamp
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem
from agent.summary.without_agents import AwsState

MOST_NAMES = 10
"""The most parameters that one call of DeleteParameters takes."""

ROTATE = run(
    (PROGRAM, "tls", "rotate"),
    effect="its three steps replace that CA (docs/tasks/ca.md)",
    only_if="the earlier cluster's certificates must not work here",
    as_operator=True,
)
RENAME = repair(f"give this cluster another name, {AS_ADMINISTRATOR}")


@dataclass(frozen=True, slots=True)
class StoredAuthority:
    """The oldest CA that the cluster would trust."""

    created_at: datetime
    parameters: tuple[str, ...] = ()  # the names of all its parameters; empty: it may be another cluster's


def shut_out(state: AwsState) -> set[str]:
    """Return the instances that have never got a certificate, because they cannot use the CA that they have found."""
    return {notice.instance for notice in known_or(state.notices, ()) if notice.cannot_use_ca and not notice.fault}


def of_older_authority(state: AwsState, authority: StoredAuthority, cluster: TaggedCluster) -> Problem | None:
    """Return the problem, which degrades the cluster only if that CA keeps it from starting."""
    since = cluster.created_at
    if since is None or authority.created_at >= since or not _has_only_begun_after(since, state):
        return None

    when = f"it was created at {timestamp(authority.created_at)}, and the group at {timestamp(since)}"
    if state.observed.head is not None or not shut_out(state):
        detail = f"{when}; the certificates of an earlier cluster of this name are valid here"
        problem = Kind.OLDER_AUTHORITY.problem("its CA is older than this cluster", detail, degrades=False)
        return problem.advising(ROTATE)

    problem = Kind.OLDER_AUTHORITY.problem("the bucket is new, and its instances cannot use an older CA", when)
    may_delete = not cluster.namesake and _no_instance_needs_it(since, state)
    if may_delete and authority.parameters:
        return problem.advising(*_deletion(authority), replace(RENAME, only_if="the earlier cluster is still needed"))
    return problem.advising(RENAME)


def _has_only_begun_after(since: datetime, state: AwsState) -> bool:
    """Return whether the bucket is known to have only a cluster that began empty after that time, or none yet."""
    observed = state.observed
    head = observed.head
    if isinstance(head, GenerationRecord):
        return head.generation == FIRST_GENERATION and head.cause.kind == "first" and head.created_at > since

    # The group of a second site, or of an adoption, is on hold until its cluster arrives.
    is_held = isinstance(observed.fleet, Unknown) or any(group.hold for group in observed.fleet.groups)
    return head is None and observed.snapshots == () and observed.handover is None and not is_held


def _no_instance_needs_it(since: datetime, state: AwsState) -> bool:
    """Return whether no instance is from before that time, has data, or may have a certificate of the CA."""
    fleet = state.observed.fleet
    filed_reports = state.observed.reports
    if isinstance(fleet, Unknown) or isinstance(filed_reports, Unknown):
        return False

    reports = (filed.report for filed in filed_reports)
    are_empty = all(report.data is ReportedData.NONE and report.instance in shut_out(state) for report in reports)
    to_the_second = since.replace(microsecond=0)  # as EC2 gives the time of a launch
    return are_empty and all(instance.launched_at >= to_the_second for instance in fleet.live)


def _deletion(authority: StoredAuthority) -> Advice:
    """Return the steps that delete all parameters. The agents create a CA only once none is left."""
    # This command sees only this bucket. The earlier cluster may have had another, or a copy.
    return tuple(
        repair(
            f"let the agents create a new CA: {AS_ADMINISTRATOR}, delete the old one once",
            only_if="no instance and no backup of the earlier cluster remains elsewhere",
            by_hand=("aws", "ssm", "delete-parameters", "--names", *names),
        )
        for names in batched(authority.parameters, MOST_NAMES, strict=False)
    )
