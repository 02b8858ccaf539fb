"""Finds why this instance sees no quorum, and what brings it back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.decide.lifecycle.hung_instances import GRACE_WITH_KEPT_VOLUMES, longest_backup_gap
from agent.decide.recovery.operator_steps import check_of_disks
from agent.decide.recovery.volume_whereabouts import exclusion_if_gone
from agent.model.aws.fleet import LIVE, InstanceState
from agent.model.decision.advice import Advice, Do, Step, exclusion, repair, run, terminate, terminate_hung
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MemberStatus, quorum_of
from agent.model.units import timestamp
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.ending_disks import longest_hook, when_it_ends
from agent.summary.problems.excluded_instances import unfenced
from agent.summary.problems.members import lockouts
from agent.summary.problems.replaced_members import is_replaced
from agent.summary.steps import AGENTS, GROUP, wait
from agent.summary.values import AgentState, EtcdState, Health, Problem, Role, Row, Summary, Volume
from agent.summary.views import AgentView
from agent.summary.volumes import awaits_hook_timeout, is_booting
from agent.summary.wording import answering, keeps_all_voters

VOLUMES_MOVE = "a volume then moves to the next instance in its zone"


def of_quorum(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield the problems while this instance sees no quorum. The health says whether the members still have one."""
    if summary.no_quorum_since is None or (summary.health is not Health.NO_QUORUM and lockouts(evidence)):
        return  # a lockout is a problem of its own

    silent = [row for row in summary.members if row.votes and row.etcd is EtcdState.SILENT and not row.is_gone]
    reaches_it = any(
        view.quorum and view.at > summary.no_quorum_since
        for view in evidence.views
        if view.instance == summary.instance
    )
    if summary.health is Health.DEGRADED and silent and reaches_it:
        what = f"the members have a quorum, but {answering(summary)}"  # a hung database keeps a voter from answering
        yield Kind.MEMBER_MISSING.problem(what, since=summary.no_quorum_since).advising(*steps.bring_back(silent))
    elif summary.health is Health.DEGRADED:
        what = f"the members have a quorum, but {summary.instance} has not reached it"
        yield Kind.READ_UNREACHABLE.problem(what, since=summary.no_quorum_since).advising(
            steps.doctor(summary.instance)
        )
    elif summary.health is Health.UNKNOWN:
        what = f"{summary.instance} cannot tell whether the members have a quorum"
        ask = repair(f"ask another instance, and run `etcd-asg-agent doctor` on {summary.instance}", summary.instance)
        yield Kind.QUORUM_UNKNOWN.problem(what).advising(ask)
    else:
        noticed = (view.no_quorum_since for view in evidence.views if view.no_quorum_since is not None)
        current = (
            at for at in noticed if at >= (summary.members_confirmed_at or at)
        )  # one agent may have been cut off
        yield from _without_quorum(summary, evidence, min([summary.no_quorum_since, *current]))


def with_ways_back(first: Problem, no_quorum: Sequence[Problem]) -> Problem:
    """Add the steps that bring other instances back, and the commands that recover without them.

    The first problem may have no remedy without a quorum.
    """
    if any(step.do is Do.WAIT for step in first.advice):
        return first

    offered = [step for problem in no_quorum for step in problem.advice]
    harmless = [step for step in offered if _is_harmless(step)]
    ways_back = [step for step in harmless if _concerns_only_others(step, first.advice)]
    given_commands = {step.command for step in first.advice}
    last_resorts = [step for step in offered if _is_last_resort(step) and step.command not in given_commands]
    advice = (*ways_back, *first.advice)
    if not last_resorts:
        return first.advising(*advice) if ways_back else first

    to_try_first = [step for step in harmless if step not in advice]  # a last resort's condition may refer to them
    return first.advising(*advice, *to_try_first, *last_resorts)


def _is_harmless(step: Step) -> bool:
    return step.do in (Do.START, Do.RUN, Do.REPAIR) and not step.only_if


def _is_last_resort(step: Step) -> bool:
    return step.do is Do.RUN and bool(step.only_if) and step.may_lose_writes


def _concerns_only_others(step: Step, advice: Advice) -> bool:
    """Return whether the step names instances, and none that the advice names."""
    named = {name for given in advice for name in given.instances}
    return bool(step.instances) and named.isdisjoint(step.instances)


def _without_quorum(summary: Summary, evidence: Evidence, lost_at: datetime) -> Iterator[Problem]:
    counting = next((view for view in evidence.views if view.activity.entry == Kind.HUNG_INSTANCES.entry), None)
    if counting is not None:
        yield _of_countdown(counting, summary, evidence, lost_at)
        return
    awaited = _awaited_volumes(summary, evidence)
    is_alerted = any(view.activity.entry == Reason.VOLUME_MISSING and view.activity.advice for view in evidence.views)
    if awaited and not is_alerted:
        yield _of_volumes(summary, evidence, awaited, lost_at)
    if not awaited or _missing(summary, evidence):
        yield _why_no_leader(summary, evidence, lost_at)


def _of_countdown(counting: AgentView, summary: Summary, evidence: Evidence, lost_at: datetime) -> Problem:
    grace = evidence.policy.hung_grace or GRACE_WITH_KEPT_VOLUMES
    gaps = (longest_backup_gap(evidence.policy, evidence.policy.quota_bytes, archives=each) for each in (False, True))
    longest = grace + max(gaps)  # the countdown has the exact time
    ends = wait(AGENTS, "have the hung instances terminated, and recover", evidence.policy, plus=longest)
    stop = run("etcd-asg-agent hold on --why hung-instances", only_if="you can bring them back")
    problem = Kind.HUNG_INSTANCES.problem(
        f"{answering(summary)}; {counting.activity.because}; no leader", since=lost_at
    )
    return problem.advising(
        replace(ends, may_lose_writes=not keeps_all_voters(summary)), stop, *_quick_way(counting, summary, evidence)
    )


def _quick_way(counting: AgentView, summary: Summary, evidence: Evidence) -> Advice:
    """Return the step that skips the countdown and the hooks. An agent counts down only once a source is known.

    It names only what blocks that agent's proof: an instance that is silent from here may be the survivor.
    Members that still store backups are only cut off, and their hooks are what protects their writes.
    """
    if counting not in evidence.recent_views or counting.recovery is None or not counting.recovery.backups_have_ceased:
        return ()
    live = {machine.instance for machine in evidence.machines if machine.state in LIVE}
    answering_agents = {view.instance for view in evidence.views}
    names = sorted(live.intersection(counting.recovery.waits_for) - answering_agents)
    return (_end_of_hung(names, summary, only_if="you cannot wait"),) if names else ()


def _end_of_hung(names: Sequence[str], summary: Summary, only_if: str) -> Step:
    if keeps_all_voters(summary):
        return terminate_hung(*names, effect=VOLUMES_MOVE, only_if=only_if)
    effect = "the agents then recover, without the writes that no other disk and no backup has"
    return terminate_hung(*names, effect=effect, only_if=only_if, may_lose_writes=True)


def _why_no_leader(summary: Summary, evidence: Evidence, lost_at: datetime) -> Problem:
    """Return why there is no leader: the cluster has not formed yet, it is recovering, or it has no quorum."""
    head = evidence.facts.generation
    if any(recovery.proven_lost for recovery in evidence.proofs):
        restores = wait(
            AGENTS, f"restore the newest data of generation {summary.generation} into the next", evidence.policy
        )
        what = "recovering from the loss of the majority; no leader"
        return Kind.GENERATION_LOST.problem(what, since=lost_at).advising(restores, *_for_older_agents(evidence))

    found = Kind.NO_QUORUM.problem(f"{_damage(evidence)}{answering(summary)}; no leader", since=lost_at)
    awaited = wait(AGENTS, "restart etcd, or recover once the loss is proven", evidence.policy)
    if head is not None and not head.formed and head.number <= 1:
        kind = Kind.FORMING if head.number else Kind.ASSEMBLING
        found = kind.problem("the cluster has not formed yet")
        awaited = wait(
            AGENTS, "form it once the group's instances are up", evidence.policy, plus=evidence.policy.founding_grace
        )
    elif head is not None and not head.formed:
        what = f"recovering into generation {head.number}; no leader"
        found = Kind.FORMING.problem(what, since=lost_at)
        awaited = wait(AGENTS, f"restore the data on most members of generation {head.number}", evidence.policy)
    if for_an_operator := _for_an_operator(summary, evidence):
        return found.advising(*for_an_operator)

    return _with_timer(found, evidence, lost_at) or found.advising(awaited)


def _for_older_agents(evidence: Evidence) -> Advice:
    """The survivor's agent may be an older one, whose own proof waits for former members: for an hour, or for ever."""
    forgotten = {name for proof in evidence.proofs if proof.proven_lost for name in proof.forgotten}
    awaited = {name for proof in evidence.proofs for name in proof.waits_for if name not in proof.forgotten}
    if names := sorted(forgotten & awaited):
        effect = "an older agent waits up to an hour for instances that AWS has forgotten"
        return (steps.if_late(exclusion(names, effect)),)
    return tuple(steps.if_late(step) for step in _way_out(evidence) if step.do is Do.RUN and not step.only_if)


def _with_timer(problem: Problem, evidence: Evidence, lost_at: datetime) -> Problem | None:
    """Add until when the proof of loss waits for instances that EC2 does not know. Return None if there are none."""
    until = max((proof.forgotten_until for proof in evidence.proofs if proof.forgotten_until is not None), default=None)
    names = sorted({name for proof in evidence.proofs for name in proof.forgotten if name in proof.waits_for})
    if until is None or not names:
        return None
    what = (
        f"the recovery waits until {timestamp(until, evidence.now)} for {' and '.join(names)}, which EC2 does not know"
    )
    recovers = wait(AGENTS, "recover after that time", evidence.policy, plus=max(until - lost_at, timedelta(0)))
    certain = f"you know that {'it is' if len(names) == 1 else 'they are'} terminated, and cannot wait"
    return replace(problem, what=f"{what}; {problem.what}").advising(recovers, exclusion(names, only_if=certain))


def _damage(evidence: Evidence) -> str:
    """Return the beginning of a sentence that names the damaged data, or "" if none is known."""
    found = [view for view in evidence.views if view.damage]
    names = " and ".join(view.instance for view in found)
    return f"etcd's data is damaged on {names} ({found[0].damage}); " if found else ""


def _awaited_volumes(summary: Summary, evidence: Evidence) -> list[Volume]:
    """Return the volumes without an instance. Once an agent judges the loss, its proof also knows the exclusions."""
    proofs = evidence.proofs
    away = [volume for volume in summary.moving if volume.instance is None]
    return [each for each in away if not proofs or any(each.volume in proof.volumes for proof in proofs)]


def _of_volumes(summary: Summary, evidence: Evidence, awaited: Sequence[Volume], lost_at: datetime) -> Problem:
    """Return the steps that an agent has found for the volumes, this one first, or else a wait for the group."""
    found = next((recovery for recovery in evidence.proofs if recovery.advice), None)
    places = [f"{each.volume} in {each.zone}" for each in awaited] if found is None else found.places
    problem = Kind.VOLUME_MOVES.problem(f"the recovery waits for {', '.join(places)}; no leader", since=lost_at)
    if found is not None:
        return problem.advising(*found.advice)

    launches = wait(GROUP, "launch an instance for each volume, and the agents then recover", evidence.policy)
    gives_up = exclusion_if_gone([each.volume for each in awaited])
    if names := [str(volume.last_instance) for volume in awaited if awaits_hook_timeout(volume, summary)]:
        ends = f"terminate {' and '.join(names)}, whose agent does not answer"
        if any(when_it_ends(name, evidence) for name in names):
            ends += ", at the latest when its hook times out"
        longest = max(longest_hook(name, evidence) for name in names)
        later = wait(GROUP, f"{ends}, and {launches.what}", evidence.policy, plus=longest)
        at_once = terminate_hung(*names, effect=VOLUMES_MOVE, only_if="you cannot wait")
        return problem.advising(later, at_once, gives_up)

    return problem.advising(launches, gives_up)


def _missing(summary: Summary, evidence: Evidence) -> list[Row]:
    """Return the instances that are silent or block the recovery, and that only an operator can bring back."""
    rows = {machine.instance: Row(machine.instance, Role.NONE, ec2=machine.state) for machine in evidence.machines}
    rows |= {row.instance: row for row in summary.members}
    blocking = {name for proof in evidence.proofs for name in proof.waits_for}
    forgotten = {name for proof in evidence.proofs for name in proof.forgotten}
    awaited = (_silent_members(summary, evidence) | blocking) - forgotten - _given_up(evidence)

    answering_agents = {view.instance for view in evidence.views}
    booting = {
        machine.instance
        for machine in evidence.machines
        if is_booting(machine, rows[machine.instance], summary, evidence)
    }
    about_to_report = booting - unfenced(evidence)
    unheard = awaited - answering_agents - about_to_report

    unheard_rows = (rows.get(name, Row(name, Role.NONE)) for name in sorted(unheard))
    return [row for row in unheard_rows if _needs_an_operator(row, summary, evidence)]


def _silent_members(summary: Summary, evidence: Evidence) -> set[str]:
    """Return the instances whose etcd or agent is silent, unless an operator has excluded them."""
    excluded = unfenced(evidence).union(*(proof.excluded for proof in evidence.proofs))
    silent = (row for row in summary.members if row.etcd is EtcdState.SILENT or _lacks_its_agent(row))
    return {row.instance for row in silent if _may_be_needed(row, evidence)} - excluded


def _may_be_needed(row: Row, evidence: Evidence) -> bool:
    """A member that EC2 does not list is only an address until it starts, and is not needed once it is replaced."""
    if row.ec2 or row.unmanaged:
        return True
    is_known_to_be_replaced = bool(evidence.machines) and is_replaced(evidence)
    return row.started and not is_known_to_be_replaced


def _given_up(evidence: Evidence) -> frozenset[str]:
    """Return the excluded instances that are not awaited, even if a proof of loss names them.

    An exclusion from the replaced generation counts while the new one may still form, and then needs no such proof.
    """
    head = evidence.facts.generation
    excluded_earlier = unfenced(evidence)
    is_forming = head is not None and not head.formed
    others_may_report = any(not excluded_earlier.issuperset(proof.waits_for) for proof in evidence.proofs)
    if is_forming and others_may_report:
        return evidence.excluded | excluded_earlier
    return evidence.excluded


def _needs_an_operator(row: Row, summary: Summary, evidence: Evidence) -> bool:
    """Return whether an operator can bring this instance back, and nothing else will."""
    agent_will_report = row.agent in (AgentState.OLDER, AgentState.STARTING)
    cannot_return_here = row.is_gone or row.moving
    if agent_will_report or cannot_return_here:
        return False
    return not row.unmanaged or _in_handover(summary, evidence)


def _in_handover(summary: Summary, evidence: Evidence) -> bool:
    """Return whether a handover keeps the agents from recovering."""
    return summary.handover is not None and all(recovery.awaits_unmanaged for recovery in evidence.proofs)


def _lacks_its_agent(row: Row) -> bool:
    return row.member is not None and row.agent in (AgentState.DOWN, AgentState.STUCK)


def _for_an_operator(summary: Summary, evidence: Evidence) -> Advice:
    """Return what an operator must do for a leader while no agent has proven a loss. No steps: the agents do it."""
    missing = _missing(summary, evidence)
    if disk_check := _check_of_hung_disks(summary, evidence):
        return *disk_check, *steps.bring_back(missing)
    if not missing and not _in_handover(summary, evidence):
        return _way_out(evidence)

    back = _ways_back(missing, unfenced(evidence))
    if _may_be_cut_off(summary):
        if _has_lost_ec2_too(summary, evidence):
            ask = (
                "ask another instance first: "
                f"{summary.instance} reaches neither the others nor EC2, so it may be cut off"
            )
            return (repair(ask, summary.instance),)
        back = (
            *back,
            repair(f"check the network of {summary.instance} too: it may be cut off from a quorum", summary.instance),
        )

    if _in_handover(summary, evidence):
        return _steps_in_handover(back, summary, evidence)
    if steps.cluster_holds(summary):
        return back  # no agent would recover after a termination

    return *back, _termination(missing, summary, evidence)


def _check_of_hung_disks(summary: Summary, evidence: Evidence) -> Advice:
    """Return the step for voters that name a leader while no read succeeds, if there are any."""
    voters = [row.instance for row in summary.members if row.etcd is EtcdState.ANSWERS and row.role is Role.VOTER]
    reads_fail = any(view.reads_fail for view in evidence.views)
    return (check_of_disks(voters),) if voters and reads_fail else ()


def _has_lost_ec2_too(summary: Summary, evidence: Evidence) -> bool:
    """Return whether EC2 has not answered since the quorum was lost."""
    if summary.ec2_read_at is None:
        return True
    was_just_read = not evidence.views  # without any agent's view, this command has read EC2 itself
    return not was_just_read and summary.ec2_read_at < (summary.no_quorum_since or summary.at)


def _steps_in_handover(back: Advice, summary: Summary, evidence: Evidence) -> Advice:
    members = [row.instance for row in summary.members if row.member and not row.is_gone]
    check = repair("check that the members' etcds run, and reach each other", *members)
    repairs = (
        step for step in _way_out(evidence) if step.do is Do.REPAIR
    )  # a restarted member is silent without a quorum
    return *(back or [check]), *repairs, *_recovery_in_handover(evidence)


def _termination(missing: Sequence[Row], summary: Summary, evidence: Evidence) -> Step:
    """Return the last resort, which lets the agents prove the loss."""
    names = [row.instance for row in missing]
    broken = f"{'it is' if len(names) == 1 else 'they are'} beyond repair"
    may_hang = any(row.ec2 == InstanceState.RUNNING and row.agent is AgentState.UNKNOWN for row in missing)
    has_source = keeps_all_voters(summary) or any(proof.has_source for proof in evidence.proofs)
    if may_hang and has_source:
        return _end_of_hung(names, summary, only_if=broken)
    if keeps_all_voters(summary):
        return terminate(*names, effect=VOLUMES_MOVE, only_if=broken)
    return terminate(*names, effect="the agents then recover", only_if=broken, may_lose_writes=True)


def _ways_back(missing: Sequence[Row], excluded: set[str]) -> Advice:
    """An instance that was excluded from the replaced generation is not called back: it may serve that one again."""
    back = steps.bring_back(row for row in missing if row.instance not in excluded)
    if names := [row.instance for row in missing if row.instance in excluded]:
        again = f"terminate {' and '.join(names)}, or run `recover --exclude` again: an exclusion holds for one loss"
        return *back, repair(again, *names)
    return back


def _way_out(evidence: Evidence) -> Advice:
    """Return an agent's steps for a blocked proof, unless an etcd that they concern is about to start."""
    starting = {view.instance for view in evidence.views if not view.etcd_is_up and not view.cannot_run}
    found = (recovery.way_out for recovery in evidence.proofs if recovery.way_out)
    return next((each for each in found if starting.isdisjoint(each[0].instances)), ())


def _recovery_in_handover(evidence: Evidence) -> Advice:
    """The agents recover nothing during a handover. The source is an unmanaged member, unless another has more."""
    answers = ((evidence.statuses.get(member.client_url), member) for member in evidence.roster.members)
    found = ((a.revision, each.is_unmanaged, each.client_url) for a, each in answers if isinstance(a, MemberStatus))
    _, is_unmanaged, url = max(found, default=(0, False, ""))
    source = "SOURCE"
    effect = "SOURCE is the client URL or data directory of an unmanaged member with the most data"
    if is_unmanaged:
        source = url
        effect = "it saves that member's writes before you stop it"
    stopped = "the unmanaged members are stopped for good, and their data is gone or the group has more"
    return (
        run(
            f"etcd-asg-agent recover --from {source}",
            effect=effect,
            only_if="no quorum can return",
            may_lose_writes=True,
        ),
        run("etcd-asg-agent recover --exclude unmanaged", only_if=stopped, may_lose_writes=True),
    )


def _may_be_cut_off(summary: Summary) -> bool:
    """Return whether the voters that are silent without a known cause could be a quorum."""
    voters = [row for row in summary.members if row.votes]
    silent = [voter for voter in voters if voter.etcd is EtcdState.SILENT and voter.agent is AgentState.UNKNOWN]
    return sum(row.ec2 in (None, InstanceState.RUNNING) for row in silent) >= quorum_of(len(voters))
