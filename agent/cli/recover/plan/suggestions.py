"""The advice in the refusals and warnings of `recover`: how to keep data that the operator's request would lose. Pure.

The first half is about disks that no agent reads at present, but that may come back. The second half names the option
of `recover` that keeps a known disk or the log archive. All advice follows two rules:

- The way that keeps every write comes first, and any other says what it loses.
- A command is named only if `recover` accepts it in this situation.
"""

from collections.abc import Iterator

from agent.cli.past.points import at_option
from agent.cli.recover.plan.points import why_not_archived
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, living_cluster, without_fresh_report
from agent.decide.recovery.loss import NotProven
from agent.decide.recovery.loss.conditions import missing_volumes
from agent.decide.recovery.loss.verdict import BlockKind
from agent.decide.recovery.source import best_survivor
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.catalogue import Reach
from agent.model.bucket.generation import Report
from agent.model.bucket.handover import UNMANAGED
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import SnapshotName
from agent.model.commands import PROGRAM, command_line
from agent.model.ids import InstanceId
from agent.model.units import counted, duration

LAST_RESORT = (
    "Only if an instance or volume will never come back, name it with --exclude: writes that only it has are lost"
)

# ---- data that may come back -----------------------------------------------------------------------------------------


def how_to_end_the_wait(facts: RecoveryReport) -> str:
    """Return the advice on what ends the agents' wait for a proof of loss.

    The command has printed the proof's blockers before, which is what "above" refers to.
    """
    # This machine cannot ask the members, and no agent reports. A healthy cluster would look the same.
    if facts.unreachable and not facts.fresh:
        return "the cluster may be serving, because agents report nothing while it works: check `status` on an instance"

    verdict = facts.verdict
    blockers = verdict.blockers if isinstance(verdict, NotProven) else ()
    if {blocked.kind for blocked in blockers} == {BlockKind.IN_GRACE}:
        grace = f"{facts.policy.leaderless_grace.total_seconds():.0f} s"
        return f"the agents go on by themselves once they have seen no leader for {grace} (timing.leaderless_grace)"

    # To take an instance for gone, EC2 must deny knowing it for minutes. Agents watch that, but a command reads once.
    if blockers and facts.fleet.unheard_of.issuperset(blocked.name for blocked in blockers):
        return (
            "EC2 does not know the instances above, and only the agents can prove that those are terminated: "
            "`status` says whether they still wait, and until when"
        )

    ways = ", and ".join(_ways_back(facts)) or "docs/tasks/recovery.md says what to do about each"
    return f"the agents wait for the blockers above: {ways}. {LAST_RESORT}"


def _ways_back(facts: RecoveryReport) -> Iterator[str]:
    """Yield how to get a report on each missing disk: of a stopped instance, a silent one, or a kept volume."""
    if stopped := stopped_instances(facts):
        yield f"start {', '.join(stopped)}"
    up = {instance.id for instance in facts.fleet.up} - facts.excluded_ids
    if unheard := [instance_id for instance_id in without_fresh_report(facts) if instance_id in up]:
        yield f"check `status` on {', '.join(unheard)}"
    for entry in volumes_without_instance(facts):
        yield f"launch an instance in {entry.zone} if {entry.volume} still exists"


def stopped_instances(facts: RecoveryReport) -> list[InstanceId]:
    """Return the stopped instances whose disks may have data, and that no operator has given up."""
    stopped = (
        instance
        for instance in facts.fleet.instances
        if instance.state in (InstanceState.STOPPING, InstanceState.STOPPED)
    )
    names = {instance.id for instance in stopped if facts.fleet.may_hold_data(instance)}

    # An excluded instance is still worth starting if the agents wait for its kept volume, which is not excluded.
    with_awaited_volume = {entry.instance for entry in missing_volumes(facts.observed, facts.head, facts.policy)}
    return sorted(names - (facts.excluded_ids - with_awaited_volume))


def volumes_without_instance(facts: RecoveryReport) -> list[VolumeEntry]:
    """Return the kept volumes that a recovery waits for, and that need a new instance.

    A volume is left out if its last instance is stopped or has not reported: that instance may still have it.
    """
    silent = set(without_fresh_report(facts)) | set(stopped_instances(facts))
    return [
        entry for entry in missing_volumes(facts.observed, facts.head, facts.policy) if entry.instance not in silent
    ]


def unseen_data_warnings(facts: RecoveryReport) -> Iterator[str]:
    """Warn of disks that no agent reads now. While a quorum answers, yield nothing: it has every committed write."""
    if living_cluster(facts) is not None:
        return
    for name in stopped_instances(facts):
        yield f"{name} is only stopped, and may have later writes: to keep them, start it first"
    for entry in volumes_without_instance(facts):
        first = "launch an instance in that zone first, if the volume still exists"
        yield f"{entry.volume} in {entry.zone} may have later writes: to keep them, {first}"


# ---- data that is known ----------------------------------------------------------------------------------------------


def usable_survivor(facts: RecoveryReport) -> Report | None:
    """Return the report with the best raft log that a recovery could use.

    None means that no usable log is reported by an instance that is not excluded, or that the cluster still serves.
    """
    if liveness_of(facts).state is Liveness.SERVES:
        return None
    return best_survivor(report for report in facts.with_data if report.instance not in facts.excluded_ids)


def how_to_keep(facts: RecoveryReport, survivor: Report) -> tuple[str, str]:
    """Return the option that keeps this surviving member's data, and a suffix with what that option needs first."""
    # The agents cannot recover while a document is invalid. So the operator must import the data directory.
    if facts.invalid_documents:
        return replacing(facts, "--from PATH"), f", with the data directory on {survivor.instance}"

    # The agents choose a surviving member only for a generation with a valid record. So that must come back first.
    if facts.head is None or facts.invalid or facts.has_unrecorded_generation:
        return "--records", ", if it is of the newest generation"

    # `--from survivor` leaves the recovery to the agents, who begin it only once the loss is proven.
    is_proven = not isinstance(facts.verdict, NotProven)
    return "--from survivor", "" if is_proven else ", once each blocker above is resolved or excluded"


def recover_with(option: str) -> str:
    """Return the whole command for an option that is quoted already, such as "--at 812", in backticks."""
    return f"`{command_line(PROGRAM, 'recover')} {option}`"


def replacing(facts: RecoveryReport, option: str) -> str:
    """Return `option`, which replaces the cluster, in the form that `recover` accepts.

    While a handover is open, `recover` refuses to replace the cluster unless the members without an agent are excluded.
    """
    is_required = facts.has_unmanaged_members and UNMANAGED not in facts.excluded_ids
    return f"{option} --exclude {UNMANAGED}" if is_required else option


def option_to_reach(facts: RecoveryReport, end: ChunkHeader) -> str | None:
    """Return the `--at` option that replays the log archive to `end`, its last chunk, or None if it may be refused."""
    # A replay is promised only if the last chunk shows no gap after its base. `expected` is None otherwise.
    base = facts.replay_base
    if facts.invalid or base is None or Reach(base, end).expected is None:
        return None

    # `--at` refuses to replace a living cluster unless the log archive could also undo that.
    if living_cluster(facts) is not None and why_not_archived(facts):
        return None
    return replacing(facts, at_option(end))


def lost_by(older: SnapshotName, newest: SnapshotName) -> str:
    """Describe the writes that a recovery from the older snapshot loses. Revisions are counted within a generation."""
    between = duration(newest.taken_at - older.taken_at)
    revisions = newest.revision - older.revision
    if newest.generation == older.generation and revisions == 0:
        return f"no key was written between {older} and {newest}"
    count = f", {counted(revisions, 'revision')}" if newest.generation == older.generation and revisions > 0 else ""
    return f"what was written in the {between} between {older} and {newest} is lost{count}"
