"""Plans the records of a generation that only disks or snapshots still show, when no quorum answers. Pure.

The command chooses the generation, and the agents then choose the data. With the records back they restart the members,
or prove the loss and begin the next generation from the best raft log, snapshot or log archive. Either way it does not
matter on which instance the command runs.

The generation is the newest that a disk reports or that has a valid snapshot. So every disk must be known or
excluded: an instance that has not reported, and a kept volume that no instance has, may hold a newer one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from agent.cli.recover.plan.choice import Refusal
from agent.cli.recover.plan.records.outsiders import any_is_unmanaged, outside_members
from agent.cli.recover.plan.records.with_quorum import WAS_RETIRED, Records, Remains, new_record, rewritten_cause
from agent.cli.recover.plan.report import RecoveryReport, without_fresh_report
from agent.decide.recovery.source import best_survivor, has_every_write
from agent.model.aws.ebs import EbsVolume, VolumeState
from agent.model.bucket.generation import REWRITTEN, Cause, Claim, Exclusion, Formed, Report
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.bucket.kept_volumes import VolumeEntry, entry_of
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import LogEnd, MemberEntry, UnmanagedMember
from agent.model.ids import GenerationNumber, InstanceId

WAS_EXCLUDED = "an operator excluded it when the records were written again"

IF_IN_HANDOVER = (
    "if an adoption or a release was open, DO NOT GO ON, or a second cluster may begin beside the members without an "
    "agent. Use `recover --from` with the client URL of one"
)

_ANEW = Cause(REWRITTEN, {})


def unrecorded_generation(facts: RecoveryReport) -> GenerationNumber | None:
    """Return the newest generation that a disk reports, if the bucket has no record of it or of a later one."""
    newest = max((report.generation for report in facts.with_data if report.generation), default=None)
    return None if newest is None or (facts.head is not None and facts.head.generation >= newest) else newest


def lacks_records(facts: RecoveryReport) -> bool:
    """Return whether the agents can do nothing until a record is written, whatever data they have."""
    return bool(facts.invalid) or unrecorded_generation(facts) is not None


def members_on_disks(facts: RecoveryReport, generation: GenerationNumber) -> tuple[MemberEntry, ...]:
    """Return the entries of every member list that a disk of this generation has."""
    own = (report for report in facts.with_data if report.generation == generation)
    return tuple(entry for report in own for entry in (*report.restart_members, *report.members))


def plan_from_disks(
    facts: RecoveryReport,
    generation: GenerationNumber,
    left: Remains,
    exclude: Collection[str],
    operator: Mapping[str, str],
) -> Records | Refusal:
    """Return the documents of this generation, which is from `unrecorded_generation`."""
    own = [report for report in facts.with_data if report.generation == generation]
    disks = [report for report in own if not {report.instance, report.volume} & {*exclude}]
    outside = outside_members(facts, members_on_disks(facts, generation), left.ledger)
    handover = _handover(facts, generation, outside, left, operator["by"])
    doubtful = _in_no_handover(outside, handover or _recorded_handover(left, generation))
    refusal = (
        _unaccounted(facts, left, exclude, outside, doubtful)
        or _rival(facts, own, left)
        or _no_usable_disk(generation, own, disks)
        or _unread_disk(disks, left)
    )
    if refusal is not None:
        return refusal

    initial = {report.instance: report.peer_url for report in disks}
    cause = rewritten_cause(facts, generation, _ANEW, operator, [])
    known_to = max((report.position.end for report in own if report.position), default=LogEnd(0, 0))
    excluded = {*exclude, *(report.instance for report in own if report not in disks)}
    return Records(
        record=new_record(facts, generation, initial, cause),
        claims=tuple(Claim(name, facts.observed.nonce) for name in initial),
        formed=left.formed or _formed_by(disks),
        volumes=_entries(facts, generation, left, exclude),
        handover=handover,
        warnings=tuple(_warnings(facts, generation, disks, exclude, handover)),
        summary=tuple(_summary(generation, disks)),
        exclusions=_exclusions(facts, excluded, known_to, operator),
        risk=_risk(facts, excluded, doubtful),
    )


def plan_from_snapshot(
    facts: RecoveryReport, manifest: Manifest, left: Remains, exclude: Collection[str], operator: Mapping[str, str]
) -> Records | Refusal:
    """Return the documents of the newest snapshot's generation, so that the agents replay its log archive too."""
    generation = manifest.name.generation
    outside = outside_members(
        facts, (member for member in manifest.members if member.name != manifest.instance), left.ledger
    )
    if any_is_unmanaged(outside, left.urls):
        return Refusal(
            f"{manifest.name} lists members without an agent ({', '.join(map(str, outside))}), which may serve and "
            "have later writes: use `recover --from` with the client URL or the data directory of one"
        )

    refusal = _unaccounted(facts, left, exclude, outside, outside)
    voters = [member for member in manifest.members if member.name and member.peer_urls and not member.is_learner]
    newer = facts.newer_trace(generation, left.ledger)
    if refusal is not None:
        return refusal
    if newer is not None:
        return Refusal(f"the newest valid snapshot is of generation {generation}, but {newer}: use `recover --from`")
    if manifest.cluster_id is None or not voters:
        return Refusal(f"{manifest.name} lists no members: use `recover --from`")

    initial = {InstanceId(voter.name): voter.peer_urls[0] for voter in voters}
    return Records(
        record=new_record(facts, generation, initial, rewritten_cause(facts, generation, _ANEW, operator, [])),
        claims=tuple(Claim(name, facts.observed.nonce) for name in initial),
        formed=left.formed or Formed(manifest.cluster_id, {voter.id: InstanceId(voter.name) for voter in voters}),
        volumes=_entries(facts, generation, left, exclude),
        handover=None,
        warnings=(
            "no disk reports data of that generation: writes that reached no backup are lost",
            f"the snapshot lists no member that joined later: {IF_IN_HANDOVER}",
            *_unused(facts, generation, exclude),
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
    """Return why the excluded instances may be serving. Only an etcd that answers here shows that it has no leader."""
    may_run = {*(instance.id for instance in facts.fleet.up), *facts.unlisted, *(member.name for member in doubtful)}
    leaderless = {name for name, status in facts.answers.items() if not status.sees_a_leader}
    names = ", ".join(sorted(may_run.intersection(excluded) - leaderless))
    lost = "if they are serving, their writes are lost. Stop or terminate them: their disks may hold later writes"
    return names and f"excluded, and possibly running: {names}; {lost}"


def _unaccounted(
    facts: RecoveryReport,
    left: Remains,
    exclude: Collection[str],
    outside: Sequence[UnmanagedMember],
    doubtful: Sequence[UnmanagedMember],
) -> Refusal | None:
    """Return a refusal unless every disk and member is known or excluded. `doubtful`: those in no handover."""
    names = {member.name for member in outside}
    refusal = _unknown_name(facts, left, [each for each in exclude if each not in names])
    silent = ", ".join(member.name for member in doubtful if member.name not in exclude)
    if refusal is None and silent:
        return Refusal(
            f"{silent} may be a member without an agent: it is outside the fleet, does not answer, and is not proven "
            "terminated. Start it, and run this again where it can be reached; if it is gone, add --exclude INSTANCE"
        )
    return refusal or _unseen(facts, left, {*exclude, *names})


def _unknown_name(facts: RecoveryReport, left: Remains, exclude: Collection[str]) -> Refusal | None:
    known = {
        *(volume.id for volume in left.volumes),
        *(filed.report.instance for filed in facts.filed),
        *facts.unlisted,
    }
    unknown = ", ".join(name for name in exclude if name not in known and not facts.fleet.mentions(name))
    return Refusal(f"cannot exclude {unknown}: it is not an instance or kept volume of the fleet") if unknown else None


def _unseen(facts: RecoveryReport, left: Remains, exclude: Collection[str]) -> Refusal | None:
    """Return a refusal that names the disks of unknown content. A ledger that is left tells a volume's generation."""
    silent = [
        instance_id
        for instance_id in without_fresh_report(facts)
        if instance_id not in exclude and not _is_pooled(facts, instance_id)
    ]
    if silent:
        return Refusal(
            f"{', '.join(silent)} may have newer data, and has not reported: start the instance and its agent, and run "
            "this again; if its data is not needed, add --exclude INSTANCE"
        )
    away = [
        f"{volume.id} in {volume.zone}"
        for volume in left.volumes
        if volume.state in (VolumeState.AVAILABLE, VolumeState.IN_USE) and not volume.shown_retired
        if volume.id not in exclude and entry_of(left.ledger, volume.id) is None and _report_on(facts, volume) is None
    ]
    if away:
        return Refusal(
            f"{', '.join(away)} may have newer data, and no instance reports it: launch an instance in that zone, and "
            "run this again; if its data is not needed, add --exclude VOLUME"
        )
    return None


def _is_pooled(facts: RecoveryReport, name: InstanceId) -> bool:
    instance = facts.fleet.find(name)
    return instance is not None and not facts.fleet.may_hold_data(instance)


def _report_on(facts: RecoveryReport, volume: EbsVolume) -> Report | None:
    """Return the fresh report of the volume's instance. One without an identity file names no volume."""
    here = (report for report in facts.fresh if report.volume is None and volume.attachment_to(report.instance))
    return next((report for report in facts.fresh if report.volume == volume.id), None) or next(here, None)


def _rival(facts: RecoveryReport, own: Sequence[Report], left: Remains) -> Refusal | None:
    """Return a refusal for a later generation, a second cluster with this number, or a best log that is fenced."""
    generation = own[0].generation or 0
    newer = facts.newer_trace(generation, left.ledger)
    if newer is not None:
        return Refusal(
            f"the disks have generation {generation}, but {newer}: bring that one's disks back, or use `recover --from`"
        )

    clusters = {report.cluster_id: report.instance for report in own if report.cluster_id}
    if len({*clusters, *([left.formed.cluster_id] if left.formed else [])}) > 1:
        found = ", ".join(f"{cluster} on {name}" for cluster, name in sorted(clusters.items()))
        return Refusal(
            f"more than one cluster has had the number {generation} ({found}): stop the instances whose data is not "
            f"wanted and exclude them, or use `recover --from`"
        )

    usable = best_survivor(own)
    end = usable.position.end if usable and usable.position else LogEnd(0, 0)
    for each in own:
        if each.trouble and each.position is not None and each.position.end > end:
            return Refusal(
                f"{each.instance} has the longest raft log, but {each.trouble}, so the agents would not use it: "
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


def _unread_disk(disks: Sequence[Report], left: Remains) -> Refusal | None:
    """Return a refusal for a raft log of unknown length, unless the other disks have every write."""
    retired = {volume.id for volume in left.volumes if volume.shown_retired}
    retired.update(entry.volume for entry in left.ledger if entry.retired)
    current = [report for report in disks if report.volume not in retired]  # a retired disk's member list is outdated
    unread = next((report for report in disks if report.trouble and report.position is None), None)
    if unread is None or has_every_write(current):
        return None
    return Refusal(
        f"{unread.instance} may have the newest data, but {unread.trouble}: run `recover --from` with the newest "
        f"data directory or entry of quarantine/ there; if it is not needed, add --exclude {unread.instance}"
    )


def _formed_by(disks: Sequence[Report]) -> Formed | None:
    voters = {report.member_id: report.instance for report in disks if report.member_id is not None}
    cluster = next((report.cluster_id for report in disks if report.cluster_id), None)
    return Formed(cluster, voters) if cluster and voters else None


def _entries(
    facts: RecoveryReport, generation: GenerationNumber, left: Remains, exclude: Collection[str]
) -> tuple[VolumeEntry, ...]:
    return tuple(filter(None, (_entry(facts, generation, left, exclude, volume) for volume in left.volumes)))


def _entry(
    facts: RecoveryReport, generation: GenerationNumber, left: Remains, exclude: Collection[str], volume: EbsVolume
) -> VolumeEntry | None:
    """Return the entry that the volume's ledger lacks. Without one, no instance would attach the volume again."""
    last = entry_of(left.ledger, volume.id)
    report = _report_on(facts, volume)
    if last is not None:
        return None  # it is true as far as it goes, and an agent appends to it before it starts etcd

    owner = volume.created_for or InstanceId("unknown")
    entry = VolumeEntry(volume.id, 1, volume.zone, generation, owner, None, facts.observed.wall)
    if report is None:
        why = WAS_EXCLUDED if volume.id in exclude else WAS_RETIRED if volume.shown_retired else None
        return None if why is None else replace(entry, retired=why)
    if report.generation is None or report.is_copy:
        return None

    return replace(entry, generation=report.generation, instance=report.instance, member_id=report.member_id)


def _recorded_handover(left: Remains, generation: GenerationNumber) -> Handover | None:
    return left.handover if left.handover is not None and left.handover.generation == generation else None


def _in_no_handover(outside: Sequence[UnmanagedMember], handover: Handover | None) -> list[UnmanagedMember]:
    recorded = () if handover is None else (*(member.id for member in handover.members), *handover.removed)
    return [member for member in outside if member.id not in recorded]


def _handover(
    facts: RecoveryReport, generation: GenerationNumber, outside: tuple[UnmanagedMember, ...], left: Remains, by: str
) -> Handover | None:
    """Return an open adoption if a disk lists members without an agent. They may serve, and must block the proof."""
    if _recorded_handover(left, generation) or not any_is_unmanaged(outside, left.urls):
        return None
    number = 1 if left.handover is None else left.handover.number + 1
    return Handover(number, generation, Direction.ADOPT, Phase.SHARED, outside, by, facts.observed.wall)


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
    best = best_survivor(disks)
    voters = {member.id for member in best.members if not member.is_learner} if best else set()
    absent = voters - {report.member_id for report in disks if not report.is_copy and not report.trouble}
    if voters and len(absent) >= quorum_of(len(voters)):
        yield f"{len(absent)} of {len(voters)} voters have no usable disk here: writes that only they had may be lost"
    if not members_on_disks(facts, generation):
        yield f"no report lists the members: {IF_IN_HANDOVER}"
    yield from _unused(facts, generation, exclude)
    if handover is not None:
        names = ", ".join(map(str, handover.members))
        yield f"members have no agent ({names}), so an open adoption is recorded, and the agents recover nothing"


def _unused(facts: RecoveryReport, generation: GenerationNumber, exclude: Collection[str]) -> Iterator[str]:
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
