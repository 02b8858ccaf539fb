"""Checks that the group's etcd can join the old members, by the checks that its agents will make."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from agent.cli.adopt.checks.old_cluster import ClusterFacts, listed
from agent.cli.doctor.finding import Finding, failure, ok, warning
from agent.cli.doctor.known import known
from agent.decide.upgrade import checks
from agent.host.etcd_binary import EtcdBinary
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.versions import LINES, Minor, advice_on, dotted, fatal_bug, minor_of, next_minor, what_to_install
from agent.model.known import Unknown
from agent.model.policy import Policy
from agent.settings.schema import Settings

CHECK = "versions"
CANNOT_JOIN = "the agents do not join"


def examine(settings: Settings, facts: ClusterFacts, policy: Policy) -> Iterator[Finding]:
    return check(read(settings), facts.statuses, policy)


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(settings: Settings) -> str | Unknown:
    """Return the version of this instance's etcd."""
    return known(EtcdBinary(settings.etcd.binary).version)


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(installed: str | Unknown, members: Mapping[str, MemberStatus], policy: Policy) -> Iterator[Finding]:
    """Yield what keeps the installed etcd from joining, or else one warning or ok. Yield nothing without members."""
    if not members:
        return

    running = sorted({status.version for status in members.values()})
    if refusals := list(_old_members(running)):
        yield from refusals
        return

    cluster = minor_of(running[0])
    line = minor_of(installed) if isinstance(installed, str) else None
    assert cluster is not None
    if isinstance(installed, Unknown) or line is None:
        found = f"the group's etcd is {installed}"
        yield failure(CHECK, found, "no member can run on this instance", what_to_install(running[0]))
        return

    both = f"the old members run etcd {listed(running)}, and the group has {installed}"
    if not cluster <= line <= next_minor(cluster):
        impact = "a new member must have the cluster's minor version, or the next one"
        yield failure(CHECK, both, impact, f"on the group's instances, {what_to_install(running[0])}")
    elif problems := list(_join_problems(installed, line, cluster, members, policy)):
        yield from (failure(CHECK, problem.fact, CANNOT_JOIN, problem.fix) for problem in problems)
    elif line > cluster:
        impact = f"the cluster's version rises to {dotted(line)} when `adopt --finish` has removed the last old member"
        fix = f"to upgrade later, give the group etcd {dotted(cluster)} (docs/tasks/upgrade.md)"
        yield warning(CHECK, both, impact, fix)
    elif advice := next((each for each in map(advice_on, running) if each and each.kind == "lost-promotions"), None):
        impact = "an old member's database may list voters as learners, and new members receive that database"
        yield warning(CHECK, both, impact, f"upgrade the old members first: {advice.why}")
    else:
        yield ok(CHECK, both)


def _old_members(running: list[str]) -> Iterator[Finding]:
    minors = {minor_of(each) for each in running}
    for version in running:
        found = f"an old member runs etcd {version}"
        minor = minor_of(version)
        fix = f"on the old members, one at a time and one minor version at a time, {what_to_install(version)}"
        if minor is None or minor < LINES[0].minor:
            yield failure(CHECK, found, f"adoption needs etcd {dotted(LINES[0].minor)} or later", fix)
        elif fault := fatal_bug(version):
            yield failure(CHECK, found, f"it {fault}", fix)
    if len(minors) > 1:
        impact = "the removal of an old member could raise the cluster's version"
        yield failure(CHECK, f"the old members run etcd {listed(running)}", impact, "finish their upgrade first")


def _join_problems(
    installed: str, line: Minor, cluster: Minor, members: checks.Statuses, policy: Policy
) -> Iterator[checks.Problem]:
    yield from checks.bad_version(installed)
    yield from checks.refused_flags(line, policy)
    if line > cluster:
        yield from checks.v2_requests_for_a_new_member(installed, members)
        yield from checks.old_patch(installed)
        yield from checks.old_members(installed, cluster, members)
        yield from checks.lost_flags(cluster, line, policy)
