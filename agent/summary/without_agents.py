"""Makes the summary from EC2 and the bucket alone, for a machine that reaches no agent.

The agents of a working cluster write no report, so these facts can show that there is no quorum, and never that there
is one.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import timedelta

from agent.model.aws.fleet import UP, Fleet, InstanceState
from agent.model.aws.prerequisites import Prerequisites
from agent.model.bucket.generation import GenerationRecord, LeaderView, Report
from agent.model.bucket.log_archive import ListedChunk
from agent.model.bucket.notice import Notice
from agent.model.bucket.sites import Settlement
from agent.model.decision.advice import Advice, repair, run, start
from agent.model.etcd.cluster import quorum_of, voter_target
from agent.model.ids import is_foreign_name
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.units import counted, duration
from agent.summary import views
from agent.summary.assembly import holds_in
from agent.summary.evidence import Evidence
from agent.summary.intake import rounds
from agent.summary.problem_kinds import Kind
from agent.summary.problems.ending_disks import with_deadline
from agent.summary.problems.handover import open_handover
from agent.summary.problems.no_certificate import of_notices
from agent.summary.problems.sites import moved_to
from agent.summary.problems.verdict import with_verdict_from_aws
from agent.summary.values import Backups, ClientCertificates, Health, Problem, Summary


@dataclass(frozen=True, slots=True)
class AwsState:
    """What a viewer can read of a cluster in AWS."""

    observed: Observation  # only its facts of EC2 and the bucket, and only the fresh reports
    chunk: ListedChunk | Unknown | None = NOT_ASKED  # the newest of the newest generation; None: it has none
    settlement: Settlement | Unknown | None = NOT_ASKED  # of the newest record's old site
    notices: tuple[Notice, ...] | Unknown = NOT_ASKED
    client_certificates: ClientCertificates | None = None  # None: the cluster has no CA of its own


def summary_from_aws(state: AwsState, policy: Policy) -> Summary:
    """Return a summary without members, whose `instance` is empty."""
    observed = state.observed
    facts = _facts(state.observed)
    summary = Summary(
        at=observed.wall,
        instance="",
        health=Health.UNKNOWN,
        verdict="",
        todo="",
        problems=(),
        generation=facts.generation.number if facts.generation else None,
        members=(),
        members_confirmed_at=None,
        ec2_read_at=facts.machines.read_at if facts.machines else None,
        voters=None,
        no_quorum_since=None,
        backups=Backups(facts.snapshots, None, facts.restore_test),
        holds=holds_in(facts),
        hold_read_at=facts.hold.read_at if facts.hold else None,
        handover=open_handover(facts),
        moved_to=moved_to(facts),
        client_certificates=state.client_certificates,
    )
    lost = None if summary.handover is not None or isinstance(observed.handover, Unknown) else _no_quorum(observed)
    found = lost or Kind.NO_AGENT_ANSWERS.problem("no agent answers, and AWS does not show whether there is a quorum")
    summary = replace(summary, health=Health.UNKNOWN if lost is None else Health.NO_QUORUM, no_quorum_since=found.since)
    old_site = observed.head.old_site if isinstance(observed.head, GenerationRecord) else None
    evidence = Evidence(
        observed.wall, policy, "", rounds.Roster(), facts, {}, {}, old_site=old_site, settlement=state.settlement
    )
    leaderless = _without_leader(observed) if lost is None else ()
    stopped = (machine for machine in evidence.machines if machine.state not in UP)
    caveat = ", except for kept volumes"  # the ledger is not read
    found = found.advising(*with_deadline(_advice(observed.fleet), stopped, observed.wall, Prerequisites(), caveat))
    return with_verdict_from_aws(summary, evidence, *_without_certificate(state), found, *leaderless)


def _without_certificate(state: AwsState) -> Iterator[Problem]:
    fleet = state.observed.fleet
    running = set() if isinstance(fleet, Unknown) else {instance.id for instance in fleet.up}
    return of_notices(notice for notice in known_or(state.notices, ()) if notice.instance in running)


def _without_leader(observed: Observation) -> Iterator[Problem]:
    leaderless = (LeaderView.LEADERLESS, LeaderView.LONG_LEADERLESS)
    if names := [filed.report.instance for filed in known_or(observed.reports, ()) if filed.report.sight in leaderless]:
        what = f"{' and '.join(names)} {'reports' if len(names) == 1 else 'report'} no leader"
        yield Kind.NO_QUORUM.problem(what).advising(repair("the others may have a quorum, or hang"))


def _facts(observed: Observation) -> views.Facts:
    now = observed.wall
    fleet = known_or(observed.fleet, None)
    head = known_or(observed.head, None)
    generation = views.Generation(now, 0) if observed.head is None else None
    if head is not None:
        generation = rounds.generation_fact(head, known_or(observed.formed, None), now)
    listed = None if generation is None else known_or(observed.snapshots, None)
    return views.Facts(
        machines=None if fleet is None else rounds.machines_fact(fleet, (), now),
        groups=None if fleet is None else rounds.groups_fact(fleet, None, now),
        hold=None if isinstance(observed.hold, Unknown) else rounds.hold_fact(observed.hold, now),
        generation=generation,
        snapshots=None if listed is None else rounds.snapshots_fact(listed, head, now),
        restore_test=None
        if isinstance(observed.last_drill, Unknown)
        else rounds.restore_test_fact(observed.last_drill, now),
        handover=None if isinstance(observed.handover, Unknown) else rounds.handover_fact(observed.handover, now),
    )


def _no_quorum(observed: Observation) -> Problem | None:
    """Return the proof that there is no quorum: too few instances are left that run and do not say so.

    The members are not known for sure, so each such instance counts as a working voter.
    """
    fleet = observed.fleet
    filed = known_or(observed.reports, ())
    if isinstance(fleet, Unknown) or not fleet.groups:  # wrong tags also find no instance
        return None

    reports = [each.report for each in filed]
    if any(report.sight is LeaderView.LEADER or _has_unmanaged(report) for report in reports):
        return None

    running = {instance.id for instance in fleet.instances if instance.state in (*UP, InstanceState.SHUTTING_DOWN)}
    running |= {name for name, _ in fleet.undescribed}
    if not running:
        return Kind.NO_QUORUM.problem("no instance runs")

    without = [each for each in filed if each.report.instance in running and _is_without_leader(each.report)]
    listed = [sum(not member.is_learner for member in report.members) for report in reports if report.members]
    fewest_voters = min(voter_target(fleet.desired_capacity), min(listed, default=1))
    if len(running) - len(without) >= quorum_of(fewest_voters) or not without:
        return None

    age = duration(timedelta(seconds=max(each.age_seconds for each in without)))
    what = f"{len(without)} of {counted(len(running), 'running instance')} reported within the last {age}; no leader"
    since = min(filter(None, (each.report.leaderless_since for each in without)), default=None)
    return Kind.NO_QUORUM.problem(what, since=since)


def _is_without_leader(report: Report) -> bool:
    """A shorter lack of a leader is reported at every start, and that report stays fresh for a while after it."""
    return report.sight is LeaderView.LONG_LEADERLESS


def _has_unmanaged(report: Report) -> bool:
    return any(is_foreign_name(member.name) for member in report.members)


def _advice(fleet: Fleet | Unknown) -> Advice:
    if isinstance(fleet, Unknown):
        return (repair("fix what keeps this command from listing the instances"),)

    startable = [
        instance for instance in fleet.live if instance.awaits_its_end or not instance.terminating_or_in_warm_pool
    ]
    stopped = [instance.id for instance in startable if instance.state is InstanceState.STOPPED]
    running = sorted(
        (instance for instance in fleet.up if instance.state is InstanceState.RUNNING), key=lambda i: i.launched_at
    )
    steps = (start(*stopped),) if stopped else ()
    if running:
        effect = "it shows the members, and what the agents wait for"
        return *steps, run("etcd-asg-agent status", running[0].id, effect=effect)
    if not fleet.groups:
        return steps or (repair("check the cluster's tags: no Auto Scaling group has them"),)

    return steps or (repair("check the Auto Scaling group's desired capacity and its activity history"),)
