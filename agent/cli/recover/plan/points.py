"""The parts of a manual recovery's plan that concern a point in time: what it undoes, and how writes stop. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.snapshot.points import Reached
from agent.model.bucket.catalogue import is_continued, newest_first
from agent.model.bucket.generation import Formed
from agent.model.etcd.cluster import Membership
from agent.model.etcd.versions import is_newer_minor
from agent.model.ids import GenerationNumber
from agent.model.known import known_or
from agent.model.units import counted, duration, timestamp

DELETES_GO_ON = "refuses puts, but takes deletes and lease revocations until it is fenced; the last may not be archived"


def living_cluster(facts: RecoveryReport) -> Membership | None:
    """Return the newest generation's members if a quorum of them answers here."""
    members, formed = facts.o.membership, facts.o.formed
    if not isinstance(members, Membership) or not isinstance(formed, Formed):
        return None
    return members if members.cluster_id == formed.cluster_id else None


def why_refused(facts: RecoveryReport, reached: Reached, stops: Membership | None) -> str | None:
    """Return why the next generation must not begin at this point, or None."""
    versions = facts.etcd_versions.values() or [facts.last_known_version]
    older = next((each for each in versions if is_newer_minor(reached.etcd_version, each)), None)
    if older is not None:
        return (
            f"the data of that point needs etcd {reached.etcd_version}, and an instance has {older}: "
            "install that version on every instance, or choose a point at which the cluster's version was older"
        )
    return why_not_from_here(facts) if stops is None else why_the_end_is_not_kept(facts, reached.revision)


def why_not_from_here(facts: RecoveryReport) -> str | None:
    """Return why a plan that stops a live cluster's writes must be made on an instance, or None."""
    return None if facts.elsewhere and facts.elsewhere.accepts_loss else why_writes_go_on_unseen(facts)


def why_writes_go_on_unseen(facts: RecoveryReport) -> str | None:
    """Return why an instance may stop and archive writes that this machine cannot, or None."""
    state, why = liveness_of(facts)[0], facts.unreachable
    looks_healthy = state is Liveness.SERVES or not (facts.answers or facts.fresh)  # a serving cluster files no reports
    if not why and facts.elsewhere is not None and looks_healthy:
        why = f"no quorum of it answers on this machine. {facts.elsewhere.way}"
    if not why or living_cluster(facts) or state not in (Liveness.SERVES, Liveness.UNKNOWN):
        return None
    return f"the cluster may be alive, and its writes may be lost for good unless it is stopped first, but {why}"


def why_the_end_is_not_kept(facts: RecoveryReport, revision: int) -> str | None:
    """Return why no `--at` could undo a live cluster's return to this revision, or None."""
    if facts.last_chunk is None or not facts.policy.archive_interval:
        return (
            "the log archive is off or unreadable now, so the writes to undo would be lost for good. To go on anyway: "
            f"`snapshot take`, `snapshot take --at {revision}`, then `recover --from` with the latter"
        )
    if not is_continued(known_or(facts.o.manifest, None), facts.last_chunk, facts.listed):
        return (
            "the log archive does not continue the newest snapshot, so the writes to undo could not be reached again: "
            "run `snapshot take`, then this command again"
        )
    return None


def last_known_revision(facts: RecoveryReport, generation: GenerationNumber) -> int:
    """Return the highest revision that this generation is known to have reached."""
    known = [each.report.revision or 0 for each in facts.filed if each.report.generation == generation]
    known += [each.name.revision for each in newest_first(facts.listed, generation)]
    if facts.head is not None and facts.head.generation == generation:
        known += [] if facts.current_chunk is None else [facts.current_chunk.revision]
        known += [each.revision for each in facts.answers.values()] if living_cluster(facts) else []
    return max(known, default=0)


def revisions_after(facts: RecoveryReport, reached: Reached) -> int:
    """Return how many later revisions the point's generation is known to have."""
    return max(0, last_known_revision(facts, reached.generation) - reached.revision)


def describe_undone(facts: RecoveryReport, reached: Reached) -> Iterator[str]:
    """Yield the lines that tell the operator which writes a return to this point in time undoes."""
    count = revisions_after(facts, reached)
    last = facts.last_chunk
    until = ""
    if living_cluster(facts) is not None:
        until = f", written in the {duration(facts.o.wall - reached.at)} until now"
    elif last is not None:
        until = f", written in the {duration(last.at - reached.at)} until the log archive ends at {timestamp(last.at)}"
    newest = reached.generation if facts.head is None else facts.head.generation
    revisions = (
        f"at least {counted(count, 'revision')} (up to {reached.revision + count})" if count else "no known revision"
    )
    if newest > reached.generation:
        later = f"generation {newest}" if newest == reached.generation + 1 else f"the generations up to {newest}"
        yield f"UNDONE: every later write of generation {reached.generation}, and all of {later}{until}"
    else:
        yield f"UNDONE: {revisions} of generation {reached.generation}{until}"
    if reached.keys is not None:
        yield f"the cluster had {counted(reached.keys[0], 'key')} then, and has {reached.keys[1]:,} now"
    yield "users, roles and (unless kept) leases also go back; another `--at` can reach what the log archive has"


def deletes_go_on(stops: Membership) -> str:
    which = "a single voter" if len(stops.voters) == 1 else "if its agents are too old or down, the cluster"
    return f"{which} {DELETES_GO_ON}"


def point_warnings(facts: RecoveryReport, reached: Reached, stops: Membership | None) -> Iterator[str]:
    yield from reached.warnings
    if stops is not None:
        yield deletes_go_on(stops)
    elif liveness_of(facts)[0] in (Liveness.SERVES, Liveness.UNKNOWN):
        yield "writes cannot be stopped from here: a cluster that serves goes on until its agents read the record"
    yield from filter(None, [why_writes_go_on_unseen(facts)])


def point_as_json(report: RecoveryReport, point: Reached) -> dict[str, object]:
    return {
        "asked": point.asked,
        "generation": point.generation,
        "revision": point.revision,
        "at": point.at.isoformat(),
        "undone_revisions": revisions_after(report, point),
        "keys": None if point.keys is None else {"then": point.keys[0], "now": point.keys[1]},
    }
