"""Plans the records of a generation that only disks or snapshots still show, when no quorum answers. Pure.

The command chooses the generation, and the agents then choose the data. With the records back they restart the members,
or prove the loss and begin the next generation from the best raft log, snapshot or log archive. Either way it does not
matter on which instance the command runs.

The generation is the newest that a disk reports or that has a valid snapshot. So every disk must be known or
excluded: an instance that has not reported, and a kept volume that no instance has, may hold a newer one.

There are two plans. The caller takes `plan_from_snapshot` if a snapshot is of a later generation than every disk, and
otherwise `plan_from_disks`. Each refuses while anything may have better data, and else returns the documents.

- A *disk* is known by its agent's fresh report. Its `trouble` says why the agents cannot use its data; "": they can.
- An *outside* member is in a member list, but is not known to have had an agent (`outsiders`). It may still serve.
- `remains` is what the bucket and EC2 still have of the generation, and at which URLs members answer.
- `operator` has the keys "by" and "why", for the documents. `exclude` has the names from `--exclude`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from agent.cli.recover.plan.records.outsiders import any_is_unmanaged, outside_members
from agent.cli.recover.plan.records.with_quorum import WAS_RETIRED, Records, Remains, new_record, rewritten_cause
from agent.cli.recover.plan.report import RecoveryReport, without_fresh_report
from agent.cli.recover.plan.result import Refusal
from agent.decide.recovery.source import best_survivor, has_every_write
from agent.model.aws.ebs import EbsVolume, VolumeState
from agent.model.bucket.generation import REWRITTEN, Cause, Claim, Exclusion, Formed, Report
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.bucket.kept_volumes import VolumeEntry, entry_of
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.advice import KEEP_STOPPED
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd, MemberEntry, UnmanagedMember
from agent.model.ids import GenerationNumber, InstanceId

WAS_EXCLUDED = "an operator excluded it when the records were written again"

IF_IN_HANDOVER = (
    "if an adoption or a release was open, DO NOT GO ON, or a second cluster may begin beside the members without an "
    "agent. Use `recover --from` with the client URL of one"
)

_REWRITTEN_CAUSE = Cause(REWRITTEN, {})


# ---- the two plans ---------------------------------------------------------------------------------------------------


def unrecorded_generation(facts: RecoveryReport) -> GenerationNumber | None:
    """Return the newest generation that a disk reports, if the bucket has no record of it or of a later one."""
    newest = max((report.generation for report in facts.with_data if report.generation), default=None)
    return None if newest is None or (facts.head is not None and facts.head.generation >= newest) else newest


def lacks_records(facts: RecoveryReport) -> bool:
    """Return whether the agents can do nothing until a record is written, whatever data they have."""
    return bool(facts.invalid) or unrecorded_generation(facts) is not None


def members_on_disks(facts: RecoveryReport, generation: GenerationNumber) -> tuple[MemberEntry, ...]:
    """Return the entries of every member list that a disk of this generation has. Members may be repeated.

    A disk can have two lists: the one that its data has applied, and another that a restart might use.
    """
    own = (report for report in facts.with_data if report.generation == generation)
    return tuple(entry for report in own for entry in (*report.restart_members, *report.members))


def plan_from_disks(
    facts: RecoveryReport,
    generation: GenerationNumber,
    remains: Remains,
    exclude: Collection[str],
    operator: Mapping[str, str],
) -> Records | Refusal:
    """Return the documents of this generation, which is from `unrecorded_generation`, or a refusal."""
    # Only `disks`, which leaves out what `--exclude` names, gives initial members. But an excluded disk is still
    # evidence of a rival and of the raft log's length, so those checks use `all_disks`.
    all_disks = [report for report in facts.with_data if report.generation == generation]
    disks = [report for report in all_disks if not {report.instance, report.volume} & {*exclude}]

    # An outside member is accounted for if a handover names it: either a new entry, or one that the bucket still has.
    outside = outside_members(facts, members_on_disks(facts, generation), remains.ledger)
    handover = _handover(facts, generation, outside, remains, operator["by"])
    doubtful = _in_no_handover(outside, handover or _recorded_handover(remains, generation))

    refusal = (
        _unaccounted(facts, remains, exclude, outside, doubtful)
        or _rival(facts, all_disks, remains)
        or _no_usable_disk(generation, all_disks, disks)
        or _unread_disk(disks, remains)
    )
    if refusal is not None:
        return refusal

    # The instances with data become the initial members. Their claims are spent, so that none starts empty.
    initial = {report.instance: report.peer_url for report in disks}
    cause = rewritten_cause(facts, generation, _REWRITTEN_CAUSE, operator, agentless=[])

    # An exclusion lapses once a raft log extends beyond its `known_to`. So the longest log counts, even if excluded.
    known_to = max((report.position.end for report in all_disks if report.position), default=LogEnd(0, 0))
    # An instance counts as excluded also if `--exclude` names only the volume that it reports.
    excluded = {*exclude, *(report.instance for report in all_disks if report not in disks)}
    return Records(
        record=new_record(facts, generation, initial, cause),
        claims=tuple(Claim(name, facts.observed.nonce) for name in initial),
        formed=remains.formed or _formed_by(disks),
        volumes=_entries(facts, generation, remains, exclude),
        handover=handover,
        warnings=tuple(_warnings(facts, generation, disks, exclude, handover)),
        summary=tuple(_summary(generation, disks)),
        exclusions=_exclusions(facts, excluded, known_to, operator),
        risk=_risk(facts, excluded, doubtful),
    )


def plan_from_snapshot(
    facts: RecoveryReport, manifest: Manifest, remains: Remains, exclude: Collection[str], operator: Mapping[str, str]
) -> Records | Refusal:
    """Return the documents of the generation of `manifest`, the newest valid snapshot, or a refusal.

    With the record back, the agents restore that snapshot and replay its log archive. `recover --from` would restore
    only the snapshot.
    """
    generation = manifest.name.generation

    # The instance that took the snapshot had an agent, so its member is not an outside one.
    others = (member for member in manifest.members if member.name != manifest.instance)
    outside = outside_members(facts, others, remains.ledger)
    if any_is_unmanaged(outside, remains.urls):
        return Refusal(
            f"{manifest.name} lists members without an agent ({', '.join(map(str, outside))}), which may serve and "
            "have later writes: use `recover --from` with the client URL or the data directory of one"
        )

    # This plan records no handover, so every outside member is in doubt.
    refusal = _unaccounted(facts, remains, exclude, outside, doubtful=outside)
    voters = [member for member in manifest.members if member.name and member.peer_urls and not member.is_learner]
    newer = facts.newer_trace(generation, remains.ledger)
    if refusal is not None:
        return refusal
    if newer is not None:
        return Refusal(f"the newest valid snapshot is of generation {generation}, but {newer}: use `recover --from`")
    if manifest.cluster_id is None or not voters:
        return Refusal(f"{manifest.name} lists no members: use `recover --from`")

    # The snapshot's voters become the initial members. Their claims are spent, so that none starts empty.
    initial = {InstanceId(voter.name): voter.peer_urls[0] for voter in voters}
    cause = rewritten_cause(facts, generation, _REWRITTEN_CAUSE, operator, agentless=[])
    return Records(
        record=new_record(facts, generation, initial, cause),
        claims=tuple(Claim(name, facts.observed.nonce) for name in initial),
        formed=remains.formed or Formed(manifest.cluster_id, {voter.id: InstanceId(voter.name) for voter in voters}),
        volumes=_entries(facts, generation, remains, exclude),
        handover=None,
        warnings=(
            "no disk reports data of that generation: writes that reached no backup are lost",
            f"the snapshot lists no member that joined later: {IF_IN_HANDOVER}",
            *_warn_of_unused_disks(facts, generation, exclude),
        ),
        summary=(
            f"no quorum answers, and the bucket lacks generation {generation}, that of {manifest.name}",
            "once its loss is proven, the agents begin the next generation from that snapshot and the log archive",
        ),
        exclusions=_exclusions(facts, exclude, manifest.end, operator),
        risk=_risk(facts, exclude, outside),
    )


def _exclusions(
    facts: RecoveryReport, names: Collection[str], known_to: LogEnd, operator: Mapping[str, str]
) -> tuple[Exclusion, ...]:
    why = operator["why"]
    by = operator["by"]
    return tuple(Exclusion(InstanceId(name), why, by, facts.observed.now, known_to) for name in sorted(names))


def _risk(facts: RecoveryReport, excluded: Collection[str], doubtful: Sequence[UnmanagedMember]) -> str:
    """Return why the excluded instances may be serving, or "" if none may.

    An instance is cleared if it is known not to run, or if its own etcd answers that it sees no leader.
    """
    may_run = {*(instance.id for instance in facts.fleet.up), *facts.unlisted, *(member.name for member in doubtful)}
    leaderless = {name for name, status in facts.answers.items() if not status.sees_a_leader}
    names = ", ".join(sorted(may_run.intersection(excluded) - leaderless))
    lost = "if they are serving, their writes are lost. Stop or terminate them: their disks may hold later writes"
    return names and f"excluded, and possibly running: {names}; {lost}"


# ---- refusals --------------------------------------------------------------------------------------------------------


def _unaccounted(
    facts: RecoveryReport,
    remains: Remains,
    exclude: Collection[str],
    outside: Sequence[UnmanagedMember],
    doubtful: Sequence[UnmanagedMember],
) -> Refusal | None:
    """Return a refusal unless every disk and member is known or excluded.

    `outside` are the listed members outside the fleet, and `doubtful` those of them that no handover names.
    """
    # A listed member outside the fleet is a valid name for `--exclude`, although EC2 and the reports do not know it.
    outside_names = {member.name for member in outside}
    if refusal := _unknown_name(facts, remains, [name for name in exclude if name not in outside_names]):
        return refusal

    if silent := ", ".join(member.name for member in doubtful if member.name not in exclude):
        return Refusal(
            f"{silent} may be a member without an agent: it is outside the fleet, does not answer, and is not proven "
            "terminated. Start it, and run this again where it can be reached; if it is gone, add --exclude INSTANCE"
        )

    # Each member outside the fleet is excluded or in a handover by now, so it needs no report.
    return _unseen(facts, remains, {*exclude, *outside_names})


def _unknown_name(facts: RecoveryReport, remains: Remains, exclude: Collection[str]) -> Refusal | None:
    """Return a refusal if `--exclude` has a name that nothing knows, such as a mistyped one."""
    # A volume can be excluded too. `unlisted` are instances that a group or a report names, but EC2 does not list.
    known = {
        *(volume.id for volume in remains.volumes),
        *(filed.report.instance for filed in facts.filed),
        *facts.unlisted,
    }
    unknown = ", ".join(name for name in exclude if name not in known and not facts.fleet.mentions(name))
    return Refusal(f"cannot exclude {unknown}: it is not an instance or kept volume of the fleet") if unknown else None


def _unseen(facts: RecoveryReport, remains: Remains, exclude: Collection[str]) -> Refusal | None:
    """Return a refusal that names the instances, or else the kept volumes, whose data no report describes."""
    silent = [
        instance_id
        for instance_id in without_fresh_report(facts)
        if instance_id not in exclude and not _cannot_have_data(facts, instance_id)
    ]
    if silent:
        return Refusal(
            f"{', '.join(silent)} may have newer data, and has not reported: start the instance and its agent, and run "
            "this again; if its data is not needed, add --exclude INSTANCE"
        )

    # A volume that still has a ledger needs no report, because the ledger names its generation.
    unreported = [
        f"{volume.id} in {volume.zone}"
        for volume in remains.volumes
        if volume.state in (VolumeState.AVAILABLE, VolumeState.IN_USE) and not volume.shown_retired
        if volume.id not in exclude
        and entry_of(remains.ledger, volume.id) is None
        and _report_on(facts, volume) is None
    ]
    if unreported:
        return Refusal(
            f"{', '.join(unreported)} may have newer data, and no instance reports it: launch an instance in that "
            "zone, and run this again; if its data is not needed, add --exclude VOLUME"
        )
    return None


def _cannot_have_data(facts: RecoveryReport, name: InstanceId) -> bool:
    """Return whether EC2 shows that this instance has no member's data, as when it waits unused in a warm pool."""
    instance = facts.fleet.find(name)
    return instance is not None and not facts.fleet.may_hold_data(instance)


def _report_on(facts: RecoveryReport, volume: EbsVolume) -> Report | None:
    """Return the fresh report that describes this volume, or None.

    A report on a disk without an identity file names no volume. It counts if the volume is attached to its instance.
    """
    of_its_instance = (
        report for report in facts.fresh if report.volume is None and volume.attachment_to(report.instance)
    )
    return next((report for report in facts.fresh if report.volume == volume.id), None) or next(of_its_instance, None)


def _rival(facts: RecoveryReport, own: Sequence[Report], remains: Remains) -> Refusal | None:
    """Return a refusal if something has a better claim than the data that the agents would use, or None.

    `own` are the reports of the generation to record, also the excluded ones. There is at least one. A rival is a
    later generation, a second cluster with the same number, or a longer raft log that the agents cannot use.
    """
    generation = own[0].generation or 0
    newer = facts.newer_trace(generation, remains.ledger)
    if newer is not None:
        return Refusal(
            f"the disks have generation {generation}, but {newer}: bring that one's disks back, or use `recover --from`"
        )

    # To exclude a second cluster's instance is not enough. It must also be stopped, so that its report gets too old.
    clusters = {report.cluster_id: report.instance for report in own if report.cluster_id}
    if len({*clusters, *([remains.formed.cluster_id] if remains.formed else [])}) > 1:
        listing = ", ".join(f"{cluster} on {name}" for cluster, name in sorted(clusters.items()))
        return Refusal(
            f"more than one cluster has had the number {generation} ({listing}): use `recover --from`, or stop the "
            f"instances whose data is not wanted and exclude them. {KEEP_STOPPED}"
        )

    # The agents take the best raft log that has no `trouble`. A longer log with trouble would lose its later writes.
    usable = best_survivor(own)
    end = usable.position.end if usable and usable.position else LogEnd(0, 0)
    for disk in own:
        if disk.trouble and disk.position is not None and disk.position.end > end:
            return Refusal(
                f"{disk.instance} has the longest raft log, but {disk.trouble}, so the agents would not use it: "
                "run `recover --from` with the data directory on that instance"
            )

    return None


def _no_usable_disk(generation: GenerationNumber, own: Sequence[Report], disks: Sequence[Report]) -> Refusal | None:
    """Return a refusal if the agents can use none of the `disks`, which are those of `own` that are not excluded."""
    if not all(report.trouble for report in disks):
        return None
    return Refusal(
        f"no usable data of generation {generation} is left in place: run `recover --from` with the newest "
        f"data directory or entry of quarantine/ on {', '.join(report.instance for report in own)}"
    )


def _unread_disk(disks: Sequence[Report], remains: Remains) -> Refusal | None:
    """Return a refusal if a disk has `trouble` and a raft log of unknown length, and so may have the newest data.

    Such a disk does not matter if a majority of the voters has usable logs: one of those has every committed write.
    """
    retired = {volume.id for volume in remains.volumes if volume.shown_retired}
    retired.update(entry.volume for entry in remains.ledger if entry.retired)
    current = [report for report in disks if report.volume not in retired]  # a retired disk's member list is outdated
    unread = next((report for report in disks if report.trouble and report.position is None), None)
    if unread is None or has_every_write(current):
        return None
    return Refusal(
        f"{unread.instance} may have the newest data, but {unread.trouble}: run `recover --from` with the newest "
        f"data directory or entry of quarantine/ there; if it is not needed, add --exclude {unread.instance}"
    )


# ---- the documents ---------------------------------------------------------------------------------------------------


def _formed_by(disks: Sequence[Report]) -> Formed | None:
    """Return formed.json as the disks show it, or None if they name no cluster or no member."""
    voters = {report.member_id: report.instance for report in disks if report.member_id is not None}
    cluster = next((report.cluster_id for report in disks if report.cluster_id), None)
    return Formed(cluster, voters) if cluster and voters else None


def _entries(
    facts: RecoveryReport, generation: GenerationNumber, remains: Remains, exclude: Collection[str]
) -> tuple[VolumeEntry, ...]:
    return tuple(filter(None, (_entry(facts, generation, remains, exclude, volume) for volume in remains.volumes)))


def _entry(
    facts: RecoveryReport, generation: GenerationNumber, remains: Remains, exclude: Collection[str], volume: EbsVolume
) -> VolumeEntry | None:
    """Return the first entry of the volume's ledger, or None if the volume has a ledger or is to get none.

    A volume with a member's data needs a ledger, because no instance would attach it again without one.
    """
    last = entry_of(remains.ledger, volume.id)
    report = _report_on(facts, volume)
    if last is not None:
        return None  # an existing ledger is left alone: an agent appends to it before it starts etcd

    # The draft names the instance that the volume was created for. A report replaces that with the present user.
    owner = volume.created_for or InstanceId("unknown")
    entry = VolumeEntry(volume.id, 1, volume.zone, generation, owner, None, facts.observed.wall)

    # A volume without a report gets a ledger only to retire it.
    if report is None:
        if volume.id in exclude:
            return replace(entry, retired=WAS_EXCLUDED)
        return replace(entry, retired=WAS_RETIRED) if volume.shown_retired else None

    # A reported volume is entered under its own data's generation, which may be older than the one to record.
    if report.generation is None or report.is_copy:  # data of unknown origin, or a clone
        return None

    return replace(entry, generation=report.generation, instance=report.instance, member_id=report.member_id)


def _recorded_handover(remains: Remains, generation: GenerationNumber) -> Handover | None:
    return remains.handover if remains.handover is not None and remains.handover.generation == generation else None


def _in_no_handover(outside: Sequence[UnmanagedMember], handover: Handover | None) -> list[UnmanagedMember]:
    """Return the members that the handover names neither as unmanaged nor as removed."""
    recorded = () if handover is None else (*(member.id for member in handover.members), *handover.removed)
    return [member for member in outside if member.id not in recorded]


def _handover(
    facts: RecoveryReport, generation: GenerationNumber, outside: tuple[UnmanagedMember, ...], remains: Remains, by: str
) -> Handover | None:
    """Return a new entry about a handover, or None if the generation has one or no outside member is unmanaged.

    The entry is an open adoption that names all `outside` members. They may still serve, and an open handover keeps
    the agents from proving a loss and beginning a second cluster.
    """
    if _recorded_handover(remains, generation) or not any_is_unmanaged(outside, remains.urls):
        return None
    number = 1 if remains.handover is None else remains.handover.number + 1
    return Handover(number, generation, Direction.ADOPT, Phase.SHARED, outside, by, facts.observed.wall)


# ---- in words --------------------------------------------------------------------------------------------------------


def _summary(generation: GenerationNumber, disks: Sequence[Report]) -> Iterator[str]:
    names = ", ".join(report.instance + (f" ({report.volume})" if report.volume else "") for report in disks)
    yield f"the fleet has no quorum, and the bucket lacks generation {generation}, the newest on any disk: {names}"
    best = best_survivor(disks)
    log = "the best raft log"
    if best is not None and best.position is not None:
        log += f" (now {best.instance}'s, to term {best.position.last_term}, index {best.position.last_index})"
    yield (
        f"the agents restart its members if those can be a quorum; otherwise they begin the next generation from "
        f"{log}, or from a backup that has more"
    )


def _warnings(
    facts: RecoveryReport,
    generation: GenerationNumber,
    disks: Sequence[Report],
    exclude: Collection[str],
    handover: Handover | None,
) -> Iterator[str]:
    # A write is committed once a quorum has it. So if the absent voters are a quorum, only they may have some writes.
    best = best_survivor(disks)
    voters = {member.id for member in best.members if not member.is_learner} if best else set()
    absent = voters - {report.member_id for report in disks if not report.is_copy and not report.trouble}
    if voters and len(absent) >= quorum_of(len(voters)):
        yield f"{len(absent)} of {len(voters)} voters have no usable disk here: writes that only they had may be lost"

    if not members_on_disks(facts, generation):
        yield f"no report lists the members: {IF_IN_HANDOVER}"
    yield from _warn_of_unused_disks(facts, generation, exclude)
    if handover is not None:
        names = ", ".join(map(str, handover.members))
        yield f"members have no agent ({names}), so an open adoption is recorded, and the agents recover nothing"


def _warn_of_unused_disks(
    facts: RecoveryReport, generation: GenerationNumber, exclude: Collection[str]
) -> Iterator[str]:
    """Name the disks whose data the agents do not use, or may mistake."""
    if exclude:
        yield f"excluded: {', '.join(sorted(exclude))}; data that only those disks hold is lost"

    for report in facts.with_data:
        if report.generation is None:
            yield f"{report.instance} has data of another cluster or without an identity file, which is not used"
        elif report.generation != generation:
            yield f"{report.instance} has data of the older generation {report.generation}, which is kept in quarantine"
        elif report.trouble:
            yield f"{report.instance} cannot be used, and may have later writes: {report.trouble}"
        elif report.cluster_id is None:
            yield f"the agent on {report.instance} names no cluster: make sure that its data is this cluster's"
