"""Plans the steps from the running etcd version to another one, and determines the stage of a downgrade.

etcd moves by one line at a time, so a cluster on 3.5 reaches 3.7 in two steps. A line is a pair such as (3, 6). The
checks of each step are those that the agents make (`decide/upgrade/checks.py`).

Two kinds of remains of etcd's old v2 API can fail a step. etcd 3.6 refuses to start on "v2 data" in a member's files.
Early patches of 3.7 panic on the "v2 requests" that 3.5 has written to the raft log.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from agent.decide.upgrade import checks
from agent.decide.upgrade.checks import Problem, Statuses
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import Manifest
from agent.model.commands import advised
from agent.model.decision.reasons import Blocker
from agent.model.etcd import versions
from agent.model.etcd.known_bugs import fixed_release
from agent.model.etcd.v2_data import REFUSED_FROM, FilesCheck
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.settings.combinations import Feature, clash, of_handover


@dataclass(frozen=True, slots=True)
class Running:
    """A cluster with a quorum, as a command observed it. At least one member has reported its version."""

    members: Statuses  # by name; None for a member that does not answer
    head: GenerationRecord
    observed: Observation  # the snapshots, the newest manifest, and this instance's `v2_requests`
    policy: Policy
    files: Mapping[str, FilesCheck] = frozendict()  # by member name; read only if `depends_on_files`
    tls_problems: tuple[Problem, ...] | Unknown = ()  # failing handshakes; a restarted member could not reconnect

    @property
    def lines(self) -> set[versions.Minor]:
        """The lines that the answering members run. There are two while a change of version is under way."""
        return checks.lines_of(self.members)

    @property
    def downgrade_to(self) -> versions.Minor | None:
        """The target of the downgrade that is enabled in etcd, if any."""
        targets = (status.downgrade_to for status in checks.answering(self.members) if status.downgrade_to)
        return next(map(versions.minor_of, targets), None)


@dataclass(frozen=True, slots=True)
class Step:
    """One rolling replacement of all members."""

    to: str  # the release to roll out
    or_later: bool  # any later patch of that line will do
    back: bool  # it is a downgrade
    problems: tuple[Problem, ...]  # each blocks the step
    warnings: tuple[Problem, ...] = ()


# ---- the steps -------------------------------------------------------------------------------------------------------


def plan(cluster: Running, target: str) -> tuple[Step, ...]:
    """Return the steps to `target`, a line (`3.7`) or a release (`3.7.5`). Empty if every member runs it."""
    # `old` is the line from which a step starts. If the members run two lines, the first step starts from the one that
    # is further from the target.
    goes_back = versions.is_newer_minor(versions.dotted(max(cluster.lines)), target)
    old = max(cluster.lines) if goes_back else min(cluster.lines)

    steps: list[Step] = []
    for line in _route(cluster, target):
        # Only the target's line can have an exact release. The lines on the way get the advised patch.
        is_exact = _is_a_release(target) and versions.minor_of(target) == line
        version = target if is_exact else versions.dotted(fixed_release(line))

        # The cluster's present state matters only for the first step. The operator plans again before each later one.
        is_first = not steps
        problems = tuple(_problems(cluster, old, line, version))
        if is_first:
            problems += tuple(_not_ready(cluster, old, line))

        # A flag that would lose its effect blocks an upgrade, in `_problems`. For a downgrade it is only a warning.
        warnings = tuple(checks.lost_flags(old, line, cluster.policy)) if line < old else ()
        if _can_fail_on_v2(old, line, version):
            warnings += tuple(_unchecked_files(cluster))
        if is_first:
            warnings += tuple(_unchecked_tls(cluster))

        steps.append(Step(version, or_later=not is_exact, back=line < old, problems=problems, warnings=warnings))
        old = line

    return tuple(steps)


def depends_on_files(cluster: Running, target: str) -> bool:
    """Return whether a step to `target` can fail on what the members' files hold."""
    lowest = min(cluster.lines)
    steps = plan(cluster, target)
    # Each step is judged as if it started from the lowest line. `or lowest` is only for the type: a step has a line.
    return any(_can_fail_on_v2(lowest, versions.minor_of(step.to) or lowest, step.to) for step in steps)


def _can_fail_on_v2(old: versions.Minor, line: versions.Minor, version: str) -> bool:
    """Return whether this step is an upgrade to a version that refuses v2 data, or panics on v2 requests.

    `REFUSED_FROM` is 3.6. Each upgrade from 3.5 has a step to that line, so later lines cannot meet v2 data.
    """
    return old < line and (line == REFUSED_FROM or versions.panics_on_v2_requests(version))


def _is_a_release(target: str) -> bool:
    """Return True for a release such as 3.7.5, and False for a line such as 3.7."""
    return versions.number_of(target) is not None


def _unchecked_files(cluster: Running) -> Iterator[Problem]:
    """Yield a warning for each member whose files could not be checked. That does not block the step."""
    for name, files in cluster.files.items():
        if files.trouble:
            fix = "run this command there, or `etcdutl check v2store` of 3.5 on a backup of its data directory"
            yield Problem(Blocker.UPGRADE, f"the files of {name} were not checked for v2 data: {files.trouble}", fix)


def _unchecked_tls(cluster: Running) -> Iterator[Problem]:
    """Yield a warning if no agent has said whether TLS handshakes work. That does not block the step."""
    if isinstance(cluster.tls_problems, Unknown):
        fact = f"it is unknown whether a restarted member can reconnect with TLS: {cluster.tls_problems.detail}"
        yield Problem(Blocker.CERTIFICATES, fact, "check `status` on an instance whose agent runs")


def _route(cluster: Running, target: str) -> list[versions.Minor]:
    """Return the line of each step, in order."""
    goal = versions.minor_of(target)
    assert goal is not None
    major, lowest_minor = min(cluster.lines)
    highest = max(cluster.lines)
    _, highest_minor = highest
    _, goal_minor = goal

    # Downwards, each line below the highest is a step: from 3.7 to 3.5, those are 3.6 and 3.5.
    if goal < highest:
        return [(major, minor) for minor in range(highest_minor - 1, goal_minor - 1, -1)]

    # Upwards, the steps begin with the next line. The running line comes first if its members need another patch:
    # - If the target is a release of the running line, each member must run exactly that release.
    # - Otherwise each must run at least the line's minimum.
    # If the target is on the running line, a silent member needs the step too, because its patch is unknown.
    stays_on_line = goal_minor == lowest_minor
    if stays_on_line and _is_a_release(target):
        needs_patch = any(status is None or status.version != target for status in cluster.members.values())
    else:
        is_unsure = stays_on_line and None in cluster.members.values()
        needs_patch = is_unsure or bool(checks.below_minimum((major, lowest_minor), cluster.members))

    first_minor = lowest_minor if needs_patch else lowest_minor + 1
    return [(major, minor) for minor in range(first_minor, goal_minor + 1)]


# ---- what blocks a step ----------------------------------------------------------------------------------------------


def target_problems(version: str, line: versions.Minor, policy: Policy) -> Iterator[Problem]:
    """Yield the problems of this version that do not depend on what the cluster runs."""
    yield from checks.bad_version(version)
    yield from checks.old_patch(version)
    yield from checks.refused_flags(line, policy)


def _problems(cluster: Running, old: versions.Minor, line: versions.Minor, version: str) -> Iterator[Problem]:
    """Yield what blocks the step from the line `old` to `version`, which is of the line `line`."""
    yield from target_problems(version, line, cluster.policy)
    if line <= old:  # the checks below are only for an upgrade to a newer line
        return

    yield from checks.old_members(version, old, cluster.members)
    yield from checks.lost_flags(old, line, cluster.policy)

    # This machine's own raft log. It is read only on an instance, and only for a target that panics on v2 requests.
    if cluster.observed.v2_requests != NOT_ASKED:
        yield from checks.v2_requests_in_the_log(version, cluster.observed.v2_requests)
    yield from checks.v2_requests_for_a_new_member(version, cluster.members)

    # Each member's files. This instance's raft log is left out, because it was checked above.
    for name, files in cluster.files.items():
        if line == REFUSED_FROM:
            yield from checks.v2_data_in_the_files(version, name, files.v2_data, cluster.policy)
        if name != cluster.observed.me.instance:
            yield from checks.v2_requests_in_the_log(version, files.v2_requests, name)


def _not_ready(cluster: Running, old: versions.Minor, line: versions.Minor) -> Iterator[Problem]:
    """Yield the problems in the cluster's current state that block the first step."""
    yield from checks.unhealthy_members(cluster.members)
    yield from checks.alarms(cluster.members)
    yield from known_or(cluster.tls_problems, ())  # if they are unknown, `_unchecked_tls` warns

    # A change of version begins only after a fresh snapshot. If the members run two lines, it has begun already.
    if len(cluster.lines) == 1:
        yield from checks.snapshot_problems(old, cluster.members, cluster.head, cluster.observed, cluster.policy)

    # A downgrade must not begin during a handover. `clash` returns that conflict, if there is one.
    handover = of_handover(cluster.head, known_or(cluster.observed.handover, None))
    if line < min(cluster.lines) and (conflict := clash({Feature.DOWNGRADE}, handover)):
        yield Problem(Blocker.HANDOVER, f"a handover is open: {conflict.why}", conflict.fix)

    # While a downgrade is enabled in etcd, the only step that may follow is the one to its target.
    if cluster.downgrade_to is not None and line != cluster.downgrade_to:
        fact = f"a downgrade to {versions.dotted(cluster.downgrade_to)} is under way"
        yield Problem(Blocker.UPGRADE, fact, f"finish it, or cancel it with {advised('upgrade', 'back', '--cancel')}")


# ---- the stage of a downgrade ----------------------------------------------------------------------------------------


class Downgrade(Enum):
    """The stages of a downgrade, in order."""

    NOT_BEGUN = auto()
    CONVERTING = auto()  # enabled in etcd; some member's data still has the newer format
    REPLACING = auto()  # the older etcd may start and join
    SNAPSHOT_DUE = auto()  # every member runs the older etcd; the downgrade is still enabled, or no snapshot yet
    DONE = auto()


def downgrade_stage(cluster: Running, older: versions.Minor) -> Downgrade:
    """Return the stage from the cluster's state alone, so that the command can be interrupted and resumed anywhere."""
    statuses = checks.answering(cluster.members)
    all_answer = len(statuses) == len(cluster.members)

    # 1. The rollout is complete. The downgrade is done once it is no longer enabled in etcd, and the newest snapshot
    # (`manifest`) is one of the older etcd. Until then, a recovery may restore a snapshot that needs the newer etcd.
    if all_answer and cluster.lines == {older}:
        manifest = cluster.observed.manifest
        saved = isinstance(manifest, Manifest) and versions.minor_of(manifest.etcd_version) == older
        return Downgrade.DONE if saved and cluster.downgrade_to is None else Downgrade.SNAPSHOT_DUE

    # 2. The downgrade is enabled in etcd. A silent member may not have converted its data yet. But once a member runs
    # the older etcd, the rollout has begun, and a silent member is to be expected.
    converted = all(checks.is_ready_for(older, status) for status in statuses)
    has_older_member = older in cluster.lines
    if cluster.downgrade_to == older:
        return Downgrade.REPLACING if converted and (all_answer or has_older_member) else Downgrade.CONVERTING

    # 3. The downgrade is not enabled, but may still be under way. No member can join while it is enabled, so in an
    # instance refresh the first joining agent cancels it. etcd still keeps the cluster's version at the older line
    # while a member runs that line, or while a member is silent, such as that agent's new learner. The second case is
    # told from an ordinary outage by the converted data of the members that answer.
    is_kept_down = has_older_member or (converted and not all_answer)
    return Downgrade.REPLACING if is_kept_down else Downgrade.NOT_BEGUN


def is_one_step_back(cluster: Running, older: versions.Minor) -> bool:
    """Return whether a downgrade to `older` can begin, be under way, or have just ended."""
    newer = versions.next_minor(older)
    # If all members run `older`, a downgrade may have just ended. That is impossible if `older` is the newest supported
    # line, because there is no line to come back from.
    return cluster.lines <= {older, newer} and (newer in cluster.lines or older < versions.LINES[-1].minor)
