"""Plans the steps from the running etcd version to another one, and determines the stage of a downgrade."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from agent.decide.upgrade import checks
from agent.decide.upgrade.checks import Problem, Statuses
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.reasons import Blocker
from agent.model.etcd import versions
from agent.model.etcd.v2_data import REFUSED_FROM, FilesCheck
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.settings.combinations import Feature, clash, of_handover


@dataclass(frozen=True, slots=True)
class Running:
    """A cluster with a quorum, as a command observed it. At least one member has reported its version."""

    members: Statuses
    head: GenerationRecord
    observed: Observation  # the snapshots, the newest manifest, and this instance's `v2_requests`
    policy: Policy
    files: Mapping[str, FilesCheck] = field(default_factory=dict)  # by member name; read only if `depends_on_files`
    tls_problems: tuple[Problem, ...] | Unknown = ()  # that keep a restarted member from reconnecting

    @property
    def lines(self) -> set[versions.Minor]:
        return checks.lines_of(self.members)

    @property
    def downgrade_to(self) -> versions.Minor | None:
        """The target of the downgrade that is enabled in etcd, if any."""
        return next(
            (
                versions.minor_of(status.downgrade_to)
                for status in checks.answering(self.members)
                if status.downgrade_to
            ),
            None,
        )


@dataclass(frozen=True, slots=True)
class Step:
    """One rolling replacement of all members."""

    to: str
    or_later: bool  # any later patch of that line will do
    back: bool
    problems: tuple[Problem, ...]
    warnings: tuple[Problem, ...] = ()


def plan(cluster: Running, target: str) -> tuple[Step, ...]:
    """Return the steps to `target`, a line (`3.7`) or a release (`3.7.5`). Empty if every member runs it."""
    steps: list[Step] = []
    old = (
        max(cluster.lines)
        if versions.is_newer_minor(versions.dotted(max(cluster.lines)), target)
        else min(cluster.lines)
    )
    for line in _route(cluster, target):
        exact = versions.number_of(target) is not None and versions.minor_of(target) == line
        version = target if exact else versions.dotted(_advised_patch(line))
        problems = (*_problems(cluster, old, line, version), *(() if steps else _not_ready(cluster, old, line)))
        lost = tuple(checks.lost_flags(old, line, cluster.policy)) if line < old else ()
        unchecked = tuple(_unchecked_files(cluster)) if _reads_v2(old, line, version) else ()
        unchecked += () if steps else tuple(_unchecked_tls(cluster))
        steps.append(Step(version, or_later=not exact, back=line < old, problems=problems, warnings=lost + unchecked))
        old = line

    return tuple(steps)


def depends_on_files(cluster: Running, target: str) -> bool:
    """Return whether a step to `target` can fail on what the members' files hold."""
    lowest = min(cluster.lines)
    return any(_reads_v2(lowest, versions.minor_of(step.to) or lowest, step.to) for step in plan(cluster, target))


def _reads_v2(old: versions.Minor, line: versions.Minor, version: str) -> bool:
    return old < line and (line == REFUSED_FROM or versions.panics_on_v2_requests(version))


def _unchecked_files(cluster: Running) -> Iterator[Problem]:
    for name, found in cluster.files.items():
        if found.trouble:
            fix = "run this command there, or `etcdutl check v2store` of 3.5 on a backup of its data directory"
            yield Problem(Blocker.UPGRADE, f"the files of {name} were not checked for v2 data: {found.trouble}", fix)


def _unchecked_tls(cluster: Running) -> Iterator[Problem]:
    if isinstance(cluster.tls_problems, Unknown):
        fact = f"it is unknown whether a restarted member can reconnect with TLS: {cluster.tls_problems.detail}"
        yield Problem(Blocker.CERTIFICATES, fact, "check `status` on an instance whose agent runs")


def _route(cluster: Running, target: str) -> list[versions.Minor]:
    """Return the line of each step. The running line comes first if it needs another patch."""
    goal, (major, lowest), highest = versions.minor_of(target), min(cluster.lines), max(cluster.lines)
    assert goal is not None
    if goal < highest:
        return [(major, minor) for minor in range(highest[1] - 1, goal[1] - 1, -1)]
    if goal[1] == lowest and versions.number_of(target) is not None:
        patch = any(status is None or status.version != target for status in cluster.members.values())
    else:
        unsure = goal[1] == lowest and None in cluster.members.values()
        patch = unsure or bool(checks.below_minimum((major, lowest), cluster.members))
    return [(major, minor) for minor in range(lowest if patch else lowest + 1, goal[1] + 1)]


def _advised_patch(line: versions.Minor) -> tuple[int, int, int]:
    return versions.READS_V2_REQUESTS if line == versions.READS_V2_REQUESTS[:2] else versions.minimum_of(line)


def target_problems(version: str, line: versions.Minor, policy: Policy) -> Iterator[Problem]:
    """Yield the problems of this version that do not depend on what the cluster runs."""
    yield from checks.bad_version(version)
    yield from checks.old_patch(version)
    yield from checks.refused_flags(line, policy)


def _problems(cluster: Running, old: versions.Minor, line: versions.Minor, version: str) -> Iterator[Problem]:
    yield from target_problems(version, line, cluster.policy)
    if line > old:
        yield from checks.old_members(version, old, cluster.members)
        yield from checks.lost_flags(old, line, cluster.policy)
        if (
            cluster.observed.v2_requests != NOT_ASKED
        ):  # off an instance, only the members' agents have a raft log to check
            yield from checks.v2_requests_in_the_log(version, cluster.observed.v2_requests)
        yield from checks.v2_requests_for_a_new_member(version, cluster.members)
        for name, found in cluster.files.items():
            if line == REFUSED_FROM:
                yield from checks.v2_data_in_the_files(version, name, found.v2_data, cluster.policy)
            if name != cluster.observed.me.instance:
                yield from checks.v2_requests_in_the_log(version, found.v2_requests, name)


def _not_ready(cluster: Running, old: versions.Minor, line: versions.Minor) -> Iterator[Problem]:
    """Yield the problems in the cluster's current state that block the first step."""
    yield from checks.unhealthy_members(cluster.members)
    yield from checks.alarms(cluster.members)
    yield from known_or(cluster.tls_problems, ())
    if len(cluster.lines) == 1:
        yield from checks.snapshot_problems(old, cluster.members, cluster.head, cluster.observed, cluster.policy)

    handover = of_handover(cluster.head, known_or(cluster.observed.handover, None))
    if line < min(cluster.lines) and (pair := clash({Feature.DOWNGRADE}, handover)):
        yield Problem(Blocker.HANDOVER, f"a handover is open: {pair.why}", pair.fix)
    if cluster.downgrade_to is not None and line != cluster.downgrade_to:
        fact = f"a downgrade to {versions.dotted(cluster.downgrade_to)} is under way"
        yield Problem(Blocker.UPGRADE, fact, "finish it, or cancel it with `etcd-asg-agent upgrade back --cancel`")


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
    if all_answer and cluster.lines == {older}:
        manifest = cluster.observed.manifest
        saved = isinstance(manifest, Manifest) and versions.minor_of(manifest.etcd_version) == older
        return Downgrade.DONE if saved and cluster.downgrade_to is None else Downgrade.SNAPSHOT_DUE
    converted = all(checks.is_ready_for(older, status) for status in statuses)
    if cluster.downgrade_to == older:
        return Downgrade.REPLACING if converted and (all_answer or older in cluster.lines) else Downgrade.CONVERTING
    # etcd's downgrade ends at the first join; from then on an older or a silent member keeps the version down
    return Downgrade.REPLACING if older in cluster.lines or (converted and not all_answer) else Downgrade.NOT_BEGUN


def is_one_step_back(cluster: Running, older: versions.Minor) -> bool:
    """Return whether every answering member runs `older` or the next line, and such a next line exists."""
    newer = versions.next_minor(older)
    return cluster.lines <= {older, newer} and (newer in cluster.lines or older < versions.LINES[-1].minor)
