"""Rules that check the installed etcd before it joins the cluster or starts on this instance's data.

    installed etcd                      new member                      restart on its own data
    same as last ran on this data       -                               starts
    unsafe version, or refuses a flag   alert                           alert, while a quorum answers
    the cluster's minor version         joins                           starts
    one minor version newer             upgrade checks                  upgrade checks, while a quorum answers
    more than one newer                 alert                           alert
    untested, and new to the cluster    alert                           alert
    older                               alert, except in a downgrade    alert
    unknown                             joins: etcd checks it itself    starts, unless a newer line ran last

Three versions are involved. The observation has:

- `etcd_version`: the installed binary, which would be started;
- `last_run`: the binary that last ran on this data, if the agent has recorded it;
- `data_version`: the *cluster's version* as this member's database has it. It is None without data.

The cluster's version is etcd's own term: the lowest line that the members run, or the target of a downgrade. A member
with data reads it from its database, because it cannot change while that member is down. An older etcd is never started
on newer data: 3.4 writes to the database before it exits.

A restart does not wait for other members that are down: two that are upgraded together would wait for each other.
Without a quorum, only an etcd that cannot run on the data is refused, because the quorum may need this member.
So is an *untested* line, one that is newer than the supported ones, if the cluster does not run it yet: a single voter
never has a quorum at its restart, and etcd would convert the data at once.

A *line* is a minor version, such as 3.6. The checks take versions as text. The text of an Unknown is no version number,
so it has no line, and fails none of them.
"""

from collections.abc import Iterator
from itertools import chain

from agent.decide.situation import Situation, do, wait
from agent.decide.upgrade import checks
from agent.decide.upgrade.checks import Problem, Statuses
from agent.model.commands import advised
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.v2_data import REFUSED_FROM, V2Data
from agent.model.etcd.versions import (
    ONE_LINE_AT_A_TIME,
    UNDETERMINED,
    Minor,
    dotted,
    is_newer_minor,
    lines_between,
    minor_of,
    next_minor,
)
from agent.model.host.disk import Disk, Stage
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import Observation
from agent.model.policy import Policy

# The rules


def check_restart_version(s: Situation) -> Decision | None:
    """Wait or alert if the installed etcd should not start on this data. None lets the later rules restart it.

    A terminating instance is not checked, so that its hook does not wait for an operator. If its etcd then keeps
    failing, its member is removed.
    """
    if s.running or not s.holds_data or s.terminating:
        return None
    return _first(_restart_problems(s))


def check_join_version(s: Situation) -> Decision | None:
    """Check the installed etcd before adding a member: one that cannot start would stay in the member list."""
    membership = s.observed.membership
    if s.running or s.holds_data or isinstance(membership, Unknown):
        return None

    # If this instance has lost its data, its old entry is still in the member list, and silent. Skip the checks, so
    # that `join` can remove that entry. The checks wait for silent voters, so two such instances would otherwise wait
    # for each other's entries. The checks apply again once the entry is gone, before a new member is added. The learner
    # that this instance has just added is no such entry: it has no name until it starts.
    has_stale_entry = s.entry_of(s.me.instance, membership) is not None
    return None if has_stale_entry else _first(_join_problems(s))


def check_initial_version(s: Situation) -> Decision | None:
    """Alert instead of forming the first cluster with an etcd version that is unsafe, or newer than the supported."""
    if s.observed.head is not None:
        return None
    version = str(s.observed.etcd_version)
    return _first(chain(checks.bad_version(version), checks.untested_line(version, in_use=())))


def _first(problems: Iterator[Problem]) -> Decision | None:
    """Return a wait or an alert for the first problem, or None if there is none."""
    problem = next(problems, None)
    if problem is None:
        return None
    if isinstance(problem.kind, Blocker):
        return wait(problem.kind, f"{problem.fact}; {problem.fix}")
    return do(AlertOperator(problem.fix, problem.kind), problem.fact)


# A restart on this instance's data


def _restart_problems(s: Situation) -> Iterator[Problem]:
    """Yield the reasons not to start the installed etcd on this data. Only the first is shown."""
    yield from _unchecked_downgrade(s.observed)

    # A member that is still on its first start was checked when it joined, or when a record named it.
    is_new = s.identity is not None and s.identity.stage in (Stage.STARTING, Stage.JOINING)  # no etcd has served it yet
    if not is_new:
        yield from _untested_upgrade(s.observed)

    installed_minor = _installed(s.observed)
    cluster_minor = cluster_version(s.observed)
    if installed_minor is None or cluster_minor is None:
        return  # nothing can be compared, and etcd is started
    yield from _cannot_run_on_data(s.observed, installed_minor, cluster_minor, s.policy)

    # The remaining checks are precautions for a change of version. Without a quorum they are skipped, because the
    # quorum may need this member. They are also skipped for a member that is still on its first start.
    quorum_answers = isinstance(s.observed.membership, Membership)
    if quorum_answers and not is_new and _is_another_etcd(s.observed, cluster_minor):
        yield from _version_change_problems(s, installed_minor, cluster_minor)


def _cannot_run_on_data(
    observed: Observation, installed_minor: Minor, cluster_minor: Minor, policy: Policy
) -> Iterator[Problem]:
    """Yield what would make the installed etcd fail on this data, or damage it.

    This also judges an initial member's restored data. So `start_conditions.unmet` must foresee each case that a
    snapshot can cause, or `recover` would replace a cluster with one that never starts.
    """
    version = str(observed.etcd_version)
    # Refuse an older etcd only if the data itself names a newer version. If the data names none, `cluster_minor` is
    # what the other members run, which does not show that this data is too new.
    if installed_minor < cluster_minor and _data_version(observed) is not None:
        yield _too_old(version, cluster_minor, suffix="; this data stays as it is")
    yield from _too_new(version, cluster_minor)

    # The loop reads `v2_data` and `v2_requests` only for a version that fails on them. If the read of `v2_data` has
    # failed, etcd is started. Should it then exit on v2 data, `alert_on_crashes` names that cause.
    if isinstance(observed.v2_data, V2Data):
        yield from checks.v2_data_in_the_files(version, "this instance", observed.v2_data, policy)

    # A raft log that cannot be searched blocks the start only while the quorum does not need this member.
    search_failed = "v2_requests" in observed.failed_reads()
    quorum_answers = isinstance(observed.membership, Membership)
    if isinstance(observed.v2_requests, int) or (search_failed and quorum_answers):
        yield from checks.v2_requests_in_the_log(version, observed.v2_requests)


def _version_change_problems(s: Situation, installed_minor: Minor, cluster_minor: Minor) -> Iterator[Problem]:
    """Yield what makes the change of version unwise, although etcd could run on the data."""
    version = str(s.observed.etcd_version)
    yield from checks.bad_version(version)
    yield from checks.refused_flags(installed_minor, s.policy)

    # The cluster's version stays the older line until every member is upgraded. So a member that has already run the
    # newer line is not upgrading again when it restarts.
    last_minor = minor_of(str(s.observed.last_run))
    first_start_on_newer_minor = installed_minor > cluster_minor and last_minor != installed_minor
    if first_start_on_newer_minor:
        yield from _upgrade_problems(s, version, cluster_minor)


def _unchecked_downgrade(observed: Observation) -> Iterator[Problem]:
    """Block an etcd of an older line than the one that ran last, while the data's version cannot be read.

    The data may then be too new for it. A damaged database (`MALFORMED`) is the exception, and etcd starts on it:
    `crash_loop` replaces its member only after etcd has crashed on it.
    """
    unread = isinstance(observed.data_version, Unknown) and observed.data_version.why is not UnknownReason.MALFORMED
    if unread and is_newer_minor(str(observed.last_run), str(observed.etcd_version)):
        fact = (
            f"etcd {observed.etcd_version} is installed, {observed.last_run} ran last, "
            f"and the data's version is {observed.data_version}"
        )
        yield Problem(Blocker.UPGRADE, fact, "make the database file readable, or install the version that ran last")


# A new member


def _join_problems(s: Situation) -> Iterator[Problem]:
    """Yield what speaks against joining the cluster as a new member with the installed etcd version."""
    version = str(s.observed.etcd_version)
    installed_minor = _installed(s.observed)
    cluster_minor = cluster_version(s.observed)
    yield from checks.bad_version(version)
    yield from _untested_upgrade(s.observed)
    if installed_minor is None or cluster_minor is None:
        return

    voters = _others(s, learners_too=False)
    # During a downgrade, "one line newer" is measured from the downgrade's target.
    yield from _too_new(version, _effective_version(cluster_minor, voters))
    yield from checks.refused_flags(installed_minor, s.policy)
    if installed_minor < cluster_minor:
        yield from _older_member_problems(version, installed_minor, cluster_minor, voters)
    # Unlike a restart, a join with a newer line waits until all voters work: no quorum depends on a new member.
    if installed_minor > cluster_minor:
        yield from checks.unhealthy_members(voters)
        yield from checks.v2_requests_for_a_new_member(version, voters)
        yield from _upgrade_problems(s, version, cluster_minor)


def _effective_version(members_minor: Minor, voters: Statuses) -> Minor:
    """Return the line that the members run, or the one below it if they are being downgraded to that."""
    older = (members_minor[0], members_minor[1] - 1)

    # A voter shows a downgrade by naming its target, or by having its data in the older line's format.
    shows_downgrade = (
        minor_of(status.downgrade_to) == older or checks.is_ready_for(older, status)
        for status in checks.answering(voters)
    )
    return older if any(shows_downgrade) else members_minor


# Checks of an upgrade or downgrade


def _untested_upgrade(observed: Observation) -> Iterator[Problem]:
    """Refuse to be the cluster's first member on a line that is newer than the supported ones.

    A cluster may run that line already. It must go on healing, also if it is only half upgraded. So any sign of the
    line is enough: in the data, in the etcd that ran last, or in another member's answer.
    """
    running = [status.version for status in observed.answers.of.values() if isinstance(status, MemberStatus)]
    signs = (_data_version(observed), minor_of(str(observed.last_run)), *map(minor_of, running))
    in_use = {line for line in signs if line is not None}

    # If no version is known, the cluster may well run this line.
    if in_use:
        yield from checks.untested_line(str(observed.etcd_version), in_use)


def _upgrade_problems(s: Situation, version: str, cluster_minor: Minor) -> Iterator[Problem]:
    """Yield what speaks against starting the next newer line here."""
    others = _others(s, learners_too=True)
    yield from checks.old_patch(version)
    yield from checks.old_members(version, cluster_minor, others)
    yield from checks.lost_flags(cluster_minor, next_minor(cluster_minor), s.policy)

    # Only the first member on the newer line waits for a snapshot, which is the way back. This member is the first if
    # all others that answer run the older line. If none answers, none could take a snapshot, and there is no wait.
    if checks.lines_of(others) == {cluster_minor}:
        # An alarm delays only a new member, and not a restart. It does not delay even that if the agents are set to
        # clear NOSPACE themselves (`nospace`). They do so only while no instance is joining, so they and this instance
        # would wait for each other.
        if not s.holds_data and not s.policy.nospace:
            yield from checks.alarms(others)
        yield from checks.snapshot_problems(cluster_minor, others, s.record, s.observed, s.policy)


def _older_member_problems(
    version: str, installed_minor: Minor, cluster_minor: Minor, voters: Statuses
) -> Iterator[Problem]:
    """Yield what keeps an older etcd from joining. It may join once a downgrade has converted every voter's data."""
    # A silent voter may already run the older line. So wait for its answer instead of alerting on this version.
    yield from checks.unhealthy_members(voters)
    replies = checks.answering(voters)
    # Either a downgrade has converted the voters' data, or it is converting that data, or there is no downgrade.
    if all(checks.is_ready_for(installed_minor, status) for status in replies):
        yield from checks.old_patch(version)
    elif any(minor_of(status.downgrade_to) == installed_minor for status in replies):
        yield Problem(Blocker.UPGRADE, f"the members convert their data for etcd {version}", "this takes seconds")
    else:
        yield _too_old(version, cluster_minor)


def _too_old(version: str, cluster_minor: Minor, suffix: str = "") -> Problem:
    needed = dotted(cluster_minor)
    fact = f"etcd {version} is installed, and the cluster's version is {needed}: it cannot be downgraded{suffix}"
    fix = f"install etcd {needed}; a downgrade begins with {advised('upgrade', 'back')}"
    return Problem(Reason.DOWNGRADE, fact, fix)


def _too_new(version: str, cluster_minor: Minor) -> Iterator[Problem]:
    if skipped := lines_between(dotted(cluster_minor), version):
        fact = f"etcd {version} is installed, and the cluster's version is {dotted(cluster_minor)}"
        fix = f"install etcd {dotted(skipped[0])} first: {ONE_LINE_AT_A_TIME}"
        yield Problem(Reason.UPGRADE_PATH, fact, fix)


# Which versions are involved. The loop asks some of these, to know what to read.


def cluster_version(observed: Observation) -> Minor | None:
    """Return the cluster's version from this member's data, else the lowest that the members run. None: unknown.

    The members' versions stand in only if there is no data, or the data names no version, and a quorum answers. They
    do not stand in for data that could not be read.
    """
    if isinstance(observed.data_version, Unknown):
        return None
    replies = observed.answers.of.values() if isinstance(observed.membership, Membership) else ()
    minors = [minor_of(status.version) for status in replies if isinstance(status, MemberStatus)]
    return _data_version(observed) or min((minor for minor in minors if minor is not None), default=None)


def _data_version(observed: Observation) -> Minor | None:
    """Return the cluster's version as this disk's data has it, or None if the data names none or was not read.

    `UNDETERMINED` is etcd's placeholder until the leader has heard from every member, and so is no version either.
    """
    minor = minor_of(observed.data_version) if isinstance(observed.data_version, str) else None
    return None if minor == UNDETERMINED else minor


def changes_version(observed: Observation) -> bool:
    """Return whether the next start on this instance's data uses another etcd version than the last one.

    The loop then looks for the quorum before it restarts etcd, so that the checks of a version change can apply.
    """
    data = _data_version(observed)
    return data is not None and _is_another_etcd(observed, data)


def meets_v2_data(observed: Observation) -> bool:
    """Return whether the next start is the first of etcd 3.6 (`REFUSED_FROM`) on data of an older line.

    That line exits on data of the v2 API, so the loop then searches the files for such data. A learner that is still
    joining is exempt. The installed etcd has written its files, and the learner is removed if it keeps crashing.
    """
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    if identity is not None and identity.stage is Stage.JOINING:
        return False

    data_minor = _data_version(observed)
    data_is_older = data_minor is not None and data_minor < REFUSED_FROM
    return data_is_older and _installed(observed) == REFUSED_FROM and changes_version(observed)


def _is_another_etcd(observed: Observation, cluster_minor: Minor) -> bool:
    """Return whether the installed etcd is another version than the one that ran last on this data."""
    if isinstance(observed.last_run, str):
        return observed.last_run != observed.etcd_version

    # That version was not recorded, so only another minor version can be detected.
    return _installed(observed) != cluster_minor


def needs_snapshot_listing(observed: Observation) -> bool:
    """Return whether this round must list the snapshots, because an upgrade needs a fresh one."""
    installed = _installed(observed)
    cluster = cluster_version(observed)
    newer = installed is not None and cluster is not None and installed > cluster
    return newer and isinstance(observed.membership, Membership)


def _installed(observed: Observation) -> Minor | None:
    return minor_of(observed.etcd_version) if isinstance(observed.etcd_version, str) else None


def _others(s: Situation, *, learners_too: bool) -> Statuses:
    """Return the other members' statuses. A quorum must have answered, so that the member list is known.

    Two entries are left out, because this instance's stopped etcd cannot answer for them: that of this disk's data, and
    one with this instance's name, whose disk may be lost.
    """
    assert isinstance(s.observed.membership, Membership)
    own = s.own_entry(s.observed.membership)
    members = s.observed.membership.members if learners_too else s.observed.membership.voters
    replies = {
        str(member): s.observed.answers.of.get(member.id)
        for member in members
        if member != own and member.name != s.me.instance
    }
    return {name: reply if isinstance(reply, MemberStatus) else None for name, reply in replies.items()}
