"""Reads what `recover` compares its plan with: the state of the agents, and the accounts of the cluster to replace."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from agent.bucket.snapshot_inspection import inspect_file
from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.agents import has_a_leader
from agent.cli.recover.plan.points import living_cluster
from agent.cli.recover.plan.report import AgentCondition, Obstacle, RecoveryReport
from agent.cli.shared.progress import OnBytes, progress
from agent.cli.shared.reachability import ANOTHER_NETWORK
from agent.cli.shared.scratch import require_room
from agent.etcd.files import bolt
from agent.etcd.files.damage import Damage
from agent.model.aws.fleet import Fleet, Instance
from agent.model.bucket.snapshot import BackupInspection, Manifest
from agent.model.decision.reasons import Reason
from agent.model.etcd.accounts import Accounts
from agent.model.faults import CallError, try_read
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import MIB
from agent.summary.intake.outages import BUCKET
from agent.summary.values import AgentState
from agent.summary.views import AgentAnswer, AgentView

PREVENT_FENCING = frozenset(
    {Reason.UNSOUND_BUCKET, Reason.DATA_WITHOUT_IDENTITY, Reason.FOREIGN_CLUSTER, Reason.DISK_FAILS, Reason.DISK_FULL}
)
"""The alerts that precede fencing in the table of rules, and that a new record does not end.

Only agents after 0.5.0 fence beside an unsound bucket, and none starts the next generation there.
"""

PREVENT_STARTING = frozenset({Reason.PORT_TAKEN, Reason.UNFIT_FLAG, Reason.NO_AUTHORITY})

CHEAP_BYTES = 256 * MIB
"""A larger snapshot is not fetched only for a comparison: the cluster is down meanwhile."""

# ---- the agents ------------------------------------------------------------------------------------------------------


def with_reach(report: RecoveryReport, why_unreachable: Callable[[Fleet], str]) -> RecoveryReport:
    """Return the report, with the reason if its quorum is silent because this machine cannot ask the members."""
    if living_cluster(report) is not None:
        return report
    why = why_unreachable(report.fleet)
    if ANOTHER_NETWORK in why:  # what has answered says nothing about this cluster
        observed = replace(report.observed, membership=Unknown(UnknownReason.UNREACHABLE, ANOTHER_NETWORK))
        report = replace(report, observed=observed, answers={}, client_urls={})
    return replace(report, unreachable=why)


def with_agents(report: RecoveryReport, ask: Callable[[str], AgentAnswer]) -> RecoveryReport:
    """Return the report, with the agents' conditions if the cluster has a leader. Without one, they file reports."""

    def condition(instance: Instance) -> tuple[InstanceId, AgentCondition | Unknown]:
        answer = ask(instance.private_ip) if instance.private_ip else AgentAnswer(AgentState.UNKNOWN)
        return instance.id, condition_of(instance.id, answer)

    with ThreadPoolExecutor() as pool:
        return replace(report, agents=dict(pool.map(condition, report.fleet.up if has_a_leader(report) else ())))


def with_rescues(
    report: RecoveryReport, ask: Callable[[str], AgentAnswer], exclude: Collection[InstanceId]
) -> RecoveryReport:
    """Return the report, with those of these instances whose rescue fails. A report shows only damage of the data."""
    holders = {each.instance for each in report.with_data}.intersection(exclude)
    answers = (
        (instance.id, ask(instance.private_ip))
        for instance in report.fleet.up
        if instance.id in holders and instance.private_ip
    )
    return replace(report, failing_rescues=frozenset(name for name, each in answers if _rescue_fails(name, each.view)))


def _rescue_fails(instance: InstanceId, view: AgentView | None) -> bool:
    """The same alert also stands for a replay, a restore, or another instance's volume, and then has other advice."""
    if view is None or view.instance != instance or view.activity.entry != Reason.RECOVERY_STUCK:
        return False
    return any(instance in step.command for step in view.activity.advice)


def condition_of(instance: InstanceId, answer: AgentAnswer) -> AgentCondition | Unknown:
    view = answer.view
    if answer.state is AgentState.DOWN:
        return AgentCondition(Obstacle("the agent does not run", "start it"))
    if answer.state is AgentState.OLDER:
        return AgentCondition()
    if view is None or view.instance != instance:
        return Unknown(UnknownReason.UNREACHABLE)
    return AgentCondition(next(_obstacles(view), None), view.always_fences, view.installation)


def _obstacles(view: AgentView) -> Iterator[Obstacle]:
    alert = view.activity
    tls = view.tls
    if view.stuck:
        yield Obstacle("the agent is stuck", "restart it")
    if any(outage.service == BUCKET for outage in view.outages):
        yield Obstacle("the agent cannot read the bucket", "`status` shows why")
    if alert.hint is not None and alert.entry in PREVENT_FENCING | PREVENT_STARTING:
        yield Obstacle(f"the agent alerts with {alert.entry}", alert.hint, fences=alert.entry in PREVENT_STARTING)
    if tls is not None and (tls.unusable or (tls.peer_fault and not tls.rejects_valid and not tls.reload_due)):
        yield Obstacle(f"TLS fails: {tls.unusable or tls.peer_fault}", "replace those files", fences=True)


# ---- the accounts ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AccountReader:
    """Reads a database and not etcd's API, which shows no passwords and needs a quorum."""

    database: Path  # of this instance's member
    snapshot: Callable[[ClientUrl], Iterable[bytes]]
    inspect: Callable[[Manifest, OnBytes], BackupInspection]

    def __call__(self, report: RecoveryReport) -> Replaced | None:
        """Return the accounts of a member, or else of the newest snapshot. None: there is no cluster to replace."""
        found = self._of_a_member(report)
        newest = report.observed.manifest
        if isinstance(found, Accounts) or not isinstance(newest, Manifest) or newest.size_bytes > CHEAP_BYTES:
            return Replaced(found) if report.head or report.answers else None
        with progress("reading the newest snapshot", newest.size_bytes) as on_bytes:
            saved = _accounts_in(lambda: self.inspect(newest, on_bytes))
        return Replaced(saved, newest.name)

    def _of_a_member(self, report: RecoveryReport) -> Accounts | Unknown:
        here = report.answers.get(report.observed.me.instance)
        if here is not None and here.sees_a_leader:
            with suppress(CallError, Damage, OSError):  # the operator may not be permitted to read it
                return bolt.accounts(self.database)
        voters = [name for name, each in report.answers.items() if not each.is_learner and name in report.client_urls]
        if not voters:
            return Unknown(UnknownReason.UNREACHABLE, "no member answers, and no small snapshot can be read instead")
        best = max(voters, key=lambda name: (report.answers[name].applied_index, not report.answers[name].leads))
        fetch = partial(self._fetch, report.client_urls[best], report.answers[best].db_size_bytes)
        return _accounts_in(lambda: inspect_file(f"the database of {best}", BackupInspection(), fetch))

    def _fetch(self, url: ClientUrl, size_bytes: int, into: Path) -> None:
        require_room(size_bytes)
        with progress("reading the live cluster", size_bytes) as on_bytes, into.open("wb") as file:
            for piece in self.snapshot(url):
                file.write(piece)
                on_bytes(file.tell())


def _accounts_in(inspect: Callable[[], BackupInspection]) -> Accounts | Unknown:
    found = try_read(inspect)
    if isinstance(found, Unknown):
        return found
    return found.users if isinstance(found.users, Unknown) else found.accounts
