"""Plans a recovery from a source that the operator has named. The command then writes the next record itself.

What differs by the kind of source comes from `plan.source`, as `Terms`.
"""

from collections.abc import Collection, Iterator, Mapping

from agent.cli.recover.plan import better_data, imports, own_data, suggestions, undo
from agent.cli.recover.plan.agents import following_warnings, living_voters, why_agents_would_not_follow
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.cli.recover.plan.source import Source, Terms, moved_warning, terms_of
from agent.cli.recover.plan.unmanaged import (
    answering_unmanaged,
    why_unmanaged_members_forbid_it,
)
from agent.decide.formation.first_generation import choose_by_peer_url
from agent.decide.formation.initial_members import left_out
from agent.decide.recovery.revisions import NOT_RAISED, RESTART_WATCHERS, known_records, revision_bump
from agent.model.bucket.catalogue import is_in_history, undone_names
from agent.model.bucket.generation import ADOPTED, REWRITTEN
from agent.model.bucket.snapshot import Imported, ImportKind
from agent.model.etcd.cluster import Membership, quorum_of
from agent.model.etcd.versions import can_bump_revisions
from agent.model.ids import GenerationNumber, InstanceId, PeerUrl
from agent.model.known import known_or
from agent.model.observation import Observation
from agent.model.units import duration


def next_generation_number(facts: RecoveryReport, imported: Imported | None = None) -> GenerationNumber:
    """Return a number above every known generation's.

    If the bucket has no record, the imported data may be the only trace of its generation. So its number counts then.
    """
    own = imported.generation if imported is not None and facts.head is None else None
    return GenerationNumber(max(facts.highest_generation, own or 0) + 1)


def plan_replacement(
    facts: RecoveryReport, source: Source, exclude: frozenset[InstanceId], tool_bumps: bool | None
) -> RecoveryPlan | Refusal:
    """Plan a new generation from the source that the operator chose, or refuse it."""
    number = next_generation_number(facts, source.imported)
    terms = terms_of(facts, source, number, exclude)

    # 1. Can this source be used at all? Members without an agent must stop before a record is written. If the source is
    # a running member, the plan then only saves its snapshot, in place of a refusal.
    if why := terms.bucket_obstacle:
        return Refusal(why)
    if why := why_unmanaged_members_forbid_it(facts, source, exclude):
        return _plan_saving(facts, source, number) or Refusal(why)
    if why := terms.obstacle:
        return Refusal(why)

    # 2. Can the next generation start? Only then is the plan refused because another command would lose less.
    members = _initial_members(facts, exclude | facts.excluded_ids)
    if isinstance(members, Refusal):
        return members
    if why := why_agents_would_not_follow(facts, members) or terms.better_way:
        return Refusal(why)

    # 3. Does it replace a cluster, and may that cluster be alive? Generation 1 replaces none, so it has no undo.
    liveness, why_alive = liveness_of(facts)
    risk_here = why_alive if liveness in (Liveness.SERVES, Liveness.UNKNOWN) else ""
    replaces = terms.has_old_members and number > 1
    way_back = undo.of_a_replacement(facts, source.place, exclude) if replaces else None

    # 4. Raise the revisions above all that a client may have seen. `revision_bump` knows only this site's revisions.
    # With a bucket copy, the old site may have got further than the source, so that distance is added. The very first
    # cluster has had no client, and a step of 0 raises nothing.
    step = 0 if terms.is_first else _revision_step(facts, source, tool_bumps, members)
    if bump := revision_bump(facts.observed, number, source.revision, step, facts.answers.values()):
        bump += max(0, terms.revision_elsewhere - source.revision)

    return RecoveryPlan(
        number,
        initial_members=members,
        bump_revision=bump,
        outcome=terms.losses,
        outage=_outage(facts, may_serve=bool(risk_here)) if replaces else (),
        undo=undo.FENCED if terms.fences else way_back,
        details=(
            *_next_steps(terms, number, members, source.revision + bump if bump else None),
            *((_quarantine(terms),) if replaces else ()),
        ),
        warnings=(
            *following_warnings(facts, members),
            *(unknown_revisions(facts.observed, newest_answers=bool(facts.answers)) if bump else ()),
            *source.warnings,
            *(_replacement_warnings(facts, source, members) if terms.compares_with_bucket else ()),
            *terms.warnings,
        ),
        risk="; ".join(filter(None, (risk_here, terms.risk))),
        serves=liveness is Liveness.SERVES,
        source=source,
        stops=terms.stops,
        # Only the terms of `--at` have a stop, and it always waits for the log archive. For `--from`, `stop.with_stop`
        # sets `stops` and `archives` afterwards.
        archives=terms.stops is not None,
        is_lossless=terms.is_lossless and not risk_here,
        terms=terms,
    )


def _revision_step(facts: RecoveryReport, source: Source, tool_bumps: bool | None, members: Collection[str]) -> int:
    """Return the setting `snapshots.bump_revision`, or 0 if an initial member's restore tool cannot bump revisions.

    If neither the members' versions nor the tool can be checked, the etcd versions of the newest snapshot and of the
    source are judged instead. A version that is unknown counts as a current one, which can bump.
    """
    versions = [version for name, version in facts.etcd_versions.items() if name in members]
    if tool_bumps is None and not versions:
        versions = [facts.last_known_version, source.etcd_version]
    return facts.policy.bump_revision if tool_bumps is not False and all(map(can_bump_revisions, versions)) else 0


def _plan_saving(facts: RecoveryReport, source: Source, number: GenerationNumber) -> RecoveryPlan | None:
    """Plan only to store the snapshot of a running member. Return None for any other source, or if it is stored.

    Members without an agent must be stopped before a record is written, but a stopped member gives no snapshot. So the
    operator saves it first, stops the members, and runs `recover` again with the saved snapshot.
    """
    imported = source.imported
    if source.stored is not None or source.manifest is None or imported is None or imported.kind != ImportKind.MEMBER:
        return None

    name = source.manifest.name
    running_at = answering_unmanaged(facts, source)

    # To stop the members for good cannot be undone. So the advice to stop them gets a condition if unread data may be
    # better than this snapshot, or if the cluster still serves.
    stop = f"stop every member without an agent for good{f' (etcd runs at {running_at})' if running_at else ''}"
    unread = tuple(better_data.unread_sources(facts)) if imports.is_comparable(facts, imported) else ()
    if unread:
        again = "Run this command again once that data can be read. Only if it is gone for good"
        stop = f"stop no member yet: {'; '.join(unread)}. {again}, {stop}"
    elif liveness_of(facts).state is Liveness.SERVES:
        stop = f"the cluster serves, and needs no recovery. Only to replace its data with this snapshot, {stop}"

    return RecoveryPlan(
        number,
        outcome=(
            f"{imports.describe(imported, name.revision)} is stored in the bucket",
            "no generation begins yet: the members without an agent must first stop for good; this command says when",
        ),
        warnings=(
            *imports.import_warnings(facts, imported, name.revision),
            *unread,
            *_record_warnings(facts),
            "if that member has a leader, what clients write from now on is lost: stop the clients first",
        ),
        source=source,
        stop_first=imports.step_after_saving(facts, name, imported, stop),
    )


def _initial_members(facts: RecoveryReport, without: frozenset[InstanceId]) -> dict[InstanceId, PeerUrl] | Refusal:
    """Choose the next generation's initial members, with their peer URLs. `without` are the excluded instances."""
    # 1. The instances that are up, will stay, and have an address.
    reported = {report.instance: report.peer_url for report in facts.fresh}
    urls = {
        instance: url
        for instance in facts.fleet.up
        if not instance.terminating_or_in_warm_pool and instance.id not in without
        if (url := reported.get(instance.id) or facts.peer_urls.get(instance.id)) is not None
    }
    if not urls:
        return Refusal("no instance is up that could form the next generation: start one that is not excluded")

    # 2. Drop the instances whose reports show that they cannot start etcd.
    candidates = {instance.id for instance in urls}
    unable = left_out([report for report in facts.fresh if report.instance in candidates], facts.head)
    urls = {instance: url for instance, url in urls.items() if instance.id not in unable}
    if not urls:
        return Refusal(f"no instance can start etcd: {'; '.join(f'{name}: {why}' for name, why in unable.items())}")

    # 3. Prefer the instances with a fresh report, whose agents are known to run. The others are dropped if the
    # reporting ones make up the desired capacity. With a desired capacity of 0, at least one must report.
    reporting = {instance: url for instance, url in urls.items() if instance.id in reported}
    enough = len(reporting) >= max(1, min(len(urls), facts.fleet.desired_capacity))

    # 4. The old cluster's voters come first, because each fences its old member before it starts. Otherwise a standby
    # learner and one of three voters could be the new quorum, while the other two voters still serve the old data.
    members = choose_by_peer_url(facts.fleet, reporting if enough else urls, first=living_voters(facts))
    return members or Refusal("two instances have the same peer URL: --exclude one of them")


def _next_steps(
    terms: Terms, number: GenerationNumber, members: Collection[InstanceId], raised_to: int | None
) -> Iterator[str]:
    """Yield what the new cluster is, and what happens to its revisions. `raised_to` is None if they are not raised."""
    names = ", ".join(sorted(members))
    needed = quorum_of(len(members))
    yield f"the new cluster is generation {number}, on {names}; it serves once {needed} of them have started"
    if raised_to is not None and terms.has_unread_revisions:
        yield f"revisions go up to {raised_to} or more, but a later generation's may be higher: {RESTART_WATCHERS}"
    elif raised_to is not None:
        yield f"revisions go up to {raised_to} or more, above all earlier ones, so watching clients are told to resync"
    elif not terms.is_first:
        yield NOT_RAISED


def _outage(facts: RecoveryReport, *, may_serve: bool) -> tuple[str, ...]:
    """Return the lines on the outage of a cluster whose writes this command does not stop itself."""
    if not may_serve:
        return ()
    soon = f"within seconds if this command reaches them, otherwise within {duration(facts.policy.head_interval)}"
    return (
        "WRITES STOP, and reads too, from when the agents learn of this until the new cluster serves",
        f"the agents learn of it {soon}. The writes until then are lost too, so stop the clients first",
    )


def _quarantine(terms: Terms) -> str:
    """Return the line on what happens to the old members' data."""
    kept = "" if terms.may_delete else "; nothing is deleted"
    return f"each agent moves its member's present data to quarantine/ below etcd.data_root{kept}"


def _replacement_warnings(
    facts: RecoveryReport, source: Source, members: Mapping[InstanceId, PeerUrl]
) -> Iterator[str]:
    """Warn of newer data that the source may lack, initial members without a report, and a doubtful snapshot."""
    # Data that the source may lack.
    yield from moved_warning(facts.head)
    imported = source.imported
    if imported is not None:
        yield from imports.import_warnings(facts, imported, source.revision)
    elif facts.has_unmanaged_members:
        yield from imports.exclusion_warnings(facts)
    if imported is None or facts.head is None:  # otherwise `import_warnings` has compared the import with the disks
        yield from better_data.survivor_warning(facts, source.manifest)

    yield from suggestions.unseen_data_warnings(facts)
    yield from _record_warnings(facts)
    # Agents write no reports while their cluster serves. So a missing report is suspicious only if the cluster does
    # not serve, and some other agent reports.
    unreported = sorted(set(members) - {report.instance for report in facts.fresh})
    if unreported and facts.fresh and liveness_of(facts).state is not Liveness.SERVES:
        yield f"no recent report from {', '.join(unreported)}: check that their agents are running"

    # What only applies to a source whose generation and revision are known.
    if source.manifest is not None and source.place is not None:
        if source.manifest.name in undone_names(facts.listed):
            yield "this snapshot was undone when the disks were rolled back: everything written since then is lost"
        elif source.marked_bad:
            yield "this snapshot is marked as bad; it is verified again before anything is written"
        if imported is None and facts.head is not None and not is_in_history(source.place, facts.head):
            yield f"this snapshot is not in the history of generation {facts.head.generation}: check its contents"
        if imported is None:
            yield from better_data.archive_warning(facts, source.manifest)
        yield from better_data.unread_log_archive(facts)


def _record_warnings(facts: RecoveryReport) -> Iterator[str]:
    """Warn of lost or invalid records and documents, and name the way that loses less.

    `facts.invalid` has the newest records if they cannot be parsed. `facts.invalid_documents` has the other objects
    that cannot, such as a report.
    """
    if isinstance(facts.observed.membership, Membership) and facts.head is None and not facts.invalid:
        yield own_data.serves(facts.observed.membership.via, lacks_records=True)
    if facts.has_unrecorded_generation and not facts.invalid:
        lost = f"generation {facts.highest_generation} may have run, and has no record"
        yield f"{lost}: a kept volume that no instance has attached may have later writes"
    if (later := facts.unrecorded_snapshot) is not None:
        yield f"after `recover --records` the agents would use {later}, its log archive and the disks"

    for invalid in facts.invalid_documents:
        yield f"this plan lacks what an invalid document says: {invalid.detail}"
    if facts.invalid and not facts.invalid_documents:
        yield "without --from, `recover` supersedes the invalid record and keeps the cluster's data, if it can"


def unknown_revisions(observed: Observation, *, newest_answers: bool) -> Iterator[str]:
    """Warn of each generation whose revisions are unknown, so that the revision bump may be too small.

    Such a generation's record has no revision: older releases record none for an adopted cluster, and `recover` none
    for a file that it could not inspect. A snapshot or a report of that generation makes up for it. So does a member of
    the newest generation that answers, which the caller states in `newest_answers`.
    """
    known_generations: set[int] = {snapshot.name.generation for snapshot in known_or(observed.snapshots, ())}
    known_generations |= {
        filed.report.generation or 0 for filed in known_or(observed.reports, ()) if filed.report.revision
    }
    for record in known_records(observed):
        if record.seed is None:  # it has no source snapshot: it began empty, was adopted, or was recorded again
            lacks_revision = record.cause.kind in (ADOPTED, REWRITTEN) and not record.known_revision
        else:
            lacks_revision = not record.seed.revision and record.provenance.source != "empty"
        if (
            lacks_revision
            and record.generation not in known_generations
            and not (record == observed.head and newest_answers)
        ):
            yield f"the revisions of generation {record.generation} are unknown, and may be higher: {RESTART_WATCHERS}"
