"""Checks data that another instance wrote: a volume that was moved, or a clone of a disk that is still in use.

Two etcd processes with one member ID corrupt that member. So such data starts only once the original cannot run again.

    the original instance                                this disk   action
    answers as that member                               a clone     fence it; this instance joins as a new member
    is terminated, or reports that it has no data        moved       restart the member here
    does not answer, and is running or stopped           unknown     alert the operator
    is terminated, but ran while this disk was here      unknown     alert the operator: it may have written more
    does not answer, and EC2 has no state for it yet     unknown     wait

The *original* is the instance that the identity file names. An *owner* is any other instance that has or had this
member: the original, the instance that the member list names, or one that reports data of the same member. The table
applies to each owner. Without a quorum only the reports reveal a further owner, so the start waits until they have
been read, if any other instance is running.

This is only for ordinary disks. With a kept volume, the volume's ID tells a move from a clone.
"""

from dataclasses import replace

from agent.decide.alerts.location import ec2_knows_a_member
from agent.decide.recovery.loss.terminations import why_may_still_run
from agent.decide.shared.data_origin import is_from_elsewhere
from agent.decide.shared.invalid_objects import alert_if_invalid
from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import UNKNOWN_FOR, UP, Fleet, InstanceState
from agent.model.bucket.generation import Report, ReportedData, fresh_reports
from agent.model.decision.actions import AlertOperator, Decision, StampIdentity
from agent.model.decision.advice import repair, start, terminate
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Member
from agent.model.host.disk import Identity, Stage
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown
from agent.model.observation import Observation


def check_copied_disk(s: Situation) -> Decision | None:
    """When another instance wrote this data, fence a clone, or delay the start until the original is terminated.

    None lets the later rules restart the member here.
    """
    identity = s.identity
    membership = s.observed.membership
    if identity is None or identity.instance == s.me.instance or not s.holds_data or s.running:
        return None
    if is_from_elsewhere(s):
        return None  # a kept volume is involved, which `agent.decide.volumes.takeover` handles

    # 1. The member answers although this etcd is stopped. So it runs on another instance, and this disk is a clone.
    entry = None if isinstance(membership, Unknown) else s.own_entry(membership)
    if entry is not None and s.observed.answers.answered(entry.id):
        why = f"the disk is a clone: member {entry} runs on another instance"
        return do(StampIdentity(replace(identity, stage=Stage.FENCED)), why)

    # 2. The original instance runs, and may go on writing. Once it is terminated, this disk would look like a moved
    #    one, although it may be outdated. So the identity file notes the doubt, which then outlasts a reboot.
    running = [instance.id for instance in s.recent_listing.up] if s.recent_listing else []
    if identity.instance in running and identity.maybe_copy_of != identity.instance:
        why = f"the disk may be a clone: it was written on {identity.instance}, which still runs"
        return do(StampIdentity(replace(identity, maybe_copy_of=identity.instance)), why)

    # 3. Every owner must be ruled out. `doubt` is the wait or the alert about the first that is not.
    #    If this instance is terminating, it does not wait for an operator, provided that a quorum answers without its
    #    disk. `entry` is set only if a quorum lists the member.
    owners = _other_owners(s, identity, entry)
    doubt = next(filter(None, (_doubt_about(owner, s) for owner in sorted(owners))), None)
    needs_operator = doubt is not None and isinstance(doubt.action, AlertOperator)
    if needs_operator and entry is not None and s.imds_reports_termination:
        why = "this instance is terminating, and a quorum answers without this disk, which may be a clone"
        return do(StampIdentity(replace(identity, stage=Stage.FENCED)), why)

    return doubt or _wait_for_reports(s, set(running) - owners - {s.me.instance})


def _other_owners(s: Situation, identity: Identity, entry: Member | None) -> set[InstanceId]:
    """Return the other instances that the identity file, the member list or a fresh report names for this member."""
    twins = {
        report.instance
        for report in _fresh(s)
        if report.member_id is not None and report.member_id == identity.member_id
    }
    # "" stands for a member that is not listed, or has no name yet.
    return {identity.instance, InstanceId(entry.name if entry else ""), *twins} - {"", s.me.instance}


def _wait_for_reports(s: Situation, others: set[InstanceId]) -> Decision | None:
    """Wait while neither the member list nor the reports are known, if there are `others`. Otherwise return None.

    `others` are the running instances that are not known to be owners. Any of them may have a clone of this disk.
    One successful read of the reports ends the wait, whether or not each of them has reported.
    """
    if not others or not isinstance(s.observed.membership, Unknown) or not isinstance(s.observed.reports, Unknown):
        return None

    # The reports are stored by generation, so an unknown record may be why they were not read. Name that first.
    why = s.observed.head if isinstance(s.observed.head, Unknown) else s.observed.reports
    unread = wait(Blocker.UNKNOWN_FACT, f"another instance may have a clone of this disk: the reports are {why}")
    return alert_if_invalid(s.observed.reports) or unread


def _doubt_about(owner: InstanceId, s: Situation) -> Decision | None:
    """Return None if the instance `owner` cannot have a newer state of the member. Otherwise wait or alert."""
    listing = s.recent_listing
    ran_beside_this_disk = s.identity is not None and s.identity.maybe_copy_of == owner
    instance = None if listing is None else listing.find(owner)
    has_no_data = any(report.instance == owner and report.data is ReportedData.NONE for report in _fresh(s))
    # An owner without data cannot run the member. A terminated one cannot either, but if it was seen running while this
    # disk was here, it may have acknowledged writes that this disk lacks.
    if has_no_data or (_is_terminated(owner, s) and not ran_beside_this_disk):
        return None

    # The owner is shutting down, or EC2 has no state for it yet. A later listing may show it as terminated.
    if not ran_beside_this_disk and (instance is None or not instance.live):
        return wait(
            Blocker.UNKNOWN_FACT, f"this disk was written on {owner}, whose termination EC2 has not confirmed yet"
        )

    # Only an operator can resolve the doubt. The advice's first step depends on whether the owner runs, is gone, or is
    # stopped.
    is_a_clone = f"the disk of {s.me.instance} is a clone"
    first = repair(f"bring back {owner} and its agent", owner)
    if instance is None or not instance.live:
        first = repair(f"find out whether {is_a_clone}: the runbook has the steps for a volume that was moved")
    elif instance.state not in UP:
        first = start(owner)

    only_if = f"{is_a_clone}, and its original does not return"
    otherwise = terminate(s.me.instance, only_if=only_if, may_lose_writes=isinstance(s.observed.membership, Unknown))
    why = f"the disk may be a clone: {owner} has or had the same member, and does not answer"
    return do(AlertOperator.advising(Reason.COPIED_DISK, first, otherwise), why)


def _is_terminated(owner: InstanceId, s: Situation) -> bool:
    """Return whether EC2 or its group shows the instance as terminated, or EC2 has not known it for minutes."""
    listing = s.recent_listing
    fleet = s.observed.fleet
    instance = None if listing is None else listing.find(owner)
    if instance is not None:
        return instance.state is InstanceState.TERMINATED
    # An instance's absence means something only in a complete listing, and only this round's is used for that.
    if not isinstance(fleet, Fleet) or s.identity is None:
        return False

    # The listing lacks the instance. It is `unheard_of` if EC2, asked by its ID, does not know it. EC2 also says that
    # of a very new instance, so the answer must have lasted for `UNKNOWN_FOR`.
    unknown_for = s.observed.now - s.memory.ec2.ended_since.get(owner, s.observed.now)
    forgotten = owner in fleet.unheard_of and unknown_for >= UNKNOWN_FOR
    return owner in fleet.ended_by_group or (
        forgotten and not _may_run_elsewhere(s.observed, fleet, s.identity.generation)
    )


def _may_run_elsewhere(observed: Observation, fleet: Fleet, generation: GenerationNumber) -> bool:
    """Return whether the cluster may run in another account or region, whose instances this EC2 never knew."""
    if isinstance(observed.membership, Unknown):
        return bool(why_may_still_run(observed, fleet, generation))
    return not ec2_knows_a_member(fleet, observed.membership)


def _fresh(s: Situation) -> tuple[Report, ...]:
    return () if isinstance(s.observed.reports, Unknown) else fresh_reports(s.observed.reports, s.policy.report_max_age)
