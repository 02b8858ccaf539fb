"""Checks that the group's etcd can join the old members.

The old members are those of the cluster that `adopt` takes over, and the group is the new Auto Scaling group. This
instance's etcd stands for the whole group's. A "line" is a minor version, such as 3.6. The group must have the
cluster's line. An older one cannot join. A newer one, such as a new image's default, would upgrade the cluster unasked.

The agents check the versions before they join (`decide/upgrade/checks.py`). This module makes the same checks in
advance, so that an adoption does not begin only to wait for joins that never happen.
"""

from collections.abc import Iterator, Mapping

from agent.cli.adopt.checks.old_cluster import ClusterFacts, listed
from agent.cli.shared.finding import Finding, failure, ok, warning
from agent.cli.shared.known import known
from agent.decide.upgrade import checks
from agent.host.etcd_binary import EtcdBinary
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.version_advice import advice_on, what_to_install
from agent.model.etcd.versions import LINES, UPGRADE_THE_AGENT, dotted, fatal_bug, is_untested, minor_of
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
    """Yield a failure for each thing that keeps the `installed` etcd from joining, or else one warning or ok.

    `members` are the old members that have answered. Without any, nothing is yielded: `check_health` reports that.
    `policy` has the group's extra flags for etcd, which not every line accepts.
    """
    if not members:
        return

    # 1. The old members' versions alone may rule out an adoption.
    running = sorted({status.version for status in members.values()})
    if refusals := list(_unadoptable_versions(running)):
        yield from refusals
        return

    # 2. The group's version must be known. The old members have one valid line, or step 1 would have refused.
    cluster_line = minor_of(running[0])
    group_line = minor_of(installed) if isinstance(installed, str) else None
    assert cluster_line is not None
    if isinstance(installed, Unknown) or group_line is None:
        found = f"the group's etcd is {installed}"
        yield failure(CHECK, found, "no member can run on this instance", what_to_install(running[0]))
        return

    # 3. Compare the two sides. Only the first case that applies is reported, so the failures come before the warnings.
    found_versions = f"the old members run etcd {listed(running)}, and the group has {installed}"
    if group_line != cluster_line:
        impact = "an adoption keeps the cluster's minor version: an older etcd cannot join, and a newer one upgrades it"
        fix = f"give the group an image with etcd {dotted(cluster_line)} (docs/tasks/image.md#which-etcd)"
        yield failure(CHECK, found_versions, impact, fix)
    elif problems := [*checks.bad_version(installed), *checks.refused_flags(group_line, policy)]:
        yield from (failure(CHECK, problem.fact, CANNOT_JOIN, problem.fix) for problem in problems)
    elif advice := next(
        (advice for advice in map(advice_on, running) if advice and advice.kind == "lost-promotions"), None
    ):
        # An old member runs a release of etcd that may not store a learner's promotion in its database. Other advice on
        # the old members' versions is not shown.
        impact = "an old member's database may list voters as learners, and new members receive that database"
        yield warning(CHECK, found_versions, impact, f"upgrade the old members first: {advice.why}")
    else:
        yield ok(CHECK, found_versions)


def _unadoptable_versions(running: list[str]) -> Iterator[Finding]:
    """Yield a failure for each of the old members' versions that rules out an adoption, and one for mixed lines."""
    minors = {minor_of(version) for version in running}
    for version in running:
        found = f"an old member runs etcd {version}"
        minor = minor_of(version)
        fix = f"on the old members, one at a time and one minor version at a time, {what_to_install(version)}"
        if minor is None or minor < LINES[0].minor:  # `LINES` are the supported lines, oldest first
            yield failure(CHECK, found, f"adoption needs etcd {dotted(LINES[0].minor)} or later", fix)
        elif is_untested(version):
            yield failure(CHECK, found, f"this agent supports etcd up to {dotted(LINES[-1].minor)}", UPGRADE_THE_AGENT)
        elif fault := fatal_bug(version):
            yield failure(CHECK, found, f"it {fault}", fix)

    if len(minors) > 1:
        impact = "the removal of an old member could raise the cluster's version"
        yield failure(CHECK, f"the old members run etcd {listed(running)}", impact, "finish their upgrade first")
