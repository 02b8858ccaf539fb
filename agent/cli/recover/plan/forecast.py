"""Describes what the agents do about a lost generation without an operator. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta

from agent.cli.recover.plan import better_data, suggestions
from agent.cli.recover.plan.older_snapshot import lost_by
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.snapshot.points import reach_of
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.loss import Lost, NotProven, one_for_each
from agent.decide.recovery.replay import archive_beyond, awaited_snapshot
from agent.decide.recovery.source import best_survivor, holds_all_of, what_to_do_about
from agent.decide.recovery.volume_rescue import alert_on_unrescued_volume
from agent.model.bucket.catalogue import best_snapshot, newest_readable, unrecorded
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import (
    ListedSnapshot,
    Manifest,
)
from agent.model.decision.actions import AlertOperator
from agent.model.decision.advice import in_words
from agent.model.etcd.versions import is_newer_minor
from agent.model.known import known_or
from agent.model.units import duration


def describe_outlook(facts: RecoveryReport) -> tuple[str, ...]:
    """Describe what the agents do next, and the operator's alternative if they wait for an archived snapshot."""
    doubts = (*_newer_snapshot(facts), *_alternative_to_waiting(facts), *better_data.unread_log_archive(facts))
    return describe_automatic_recovery(facts), *doubts


def describe_automatic_recovery(facts: RecoveryReport) -> str:
    """Describe what the agents do with the current reports and exclusions."""
    verdict = facts.verdict
    if isinstance(verdict, NotProven):
        return f"the agents still wait for {'; '.join(map(str, one_for_each(verdict)))}"
    if later := unrecorded(facts.head, facts.listed):
        return f"the agents recover nothing: a later record is lost. {in_words(what_to_do_about(later)).rstrip('.')}"
    return _describe_recovery(facts, verdict)


def _describe_recovery(facts: RecoveryReport, verdict: Lost) -> str:
    survivor = best_survivor(verdict.with_data)
    newest = facts.o.manifest
    end = _to_be_replayed(facts)
    if isinstance(end, UnreadEnd):
        return "the agents search the log archive, whose newest chunks cannot be read, and replay all that is intact"
    if end is not None:
        replay = f"the agents replay the log archive {reach_of(end)}, and begin the next generation from it"
        return f"{replay}: what was written later is lost"
    archived = _awaited_archive(facts)
    if archived is not None:
        return f"the agents wait: {archived_snapshot.because(archived)}; {archived_snapshot.what_to_do(archived)}"
    stuck = alert_on_unrescued_volume(verdict.with_data, survivor, known_or(newest, None))
    if stuck is not None and isinstance(stuck.action, AlertOperator):
        return f"the agents wait: {stuck.because}; {stuck.action.hint}"
    if survivor is not None and isinstance(newest, Manifest) and holds_all_of(newest, survivor):
        return f"the agents begin the next generation from {newest.name}, which has all that {survivor.instance} has"
    if survivor is not None and survivor.position is not None:
        at = survivor.position
        log = f"its log, to term {at.last_term}, index {at.last_index}"
        return f"the agents begin the next generation from {survivor.instance}: nothing is lost that reached {log}"
    name = None if facts.head is None else best_snapshot(facts.head, facts.listed)
    if name is None:
        return "no instance has usable data, and there is no sound snapshot: the agents alert the operator"
    age = duration(timedelta(seconds=next(each.age_seconds for each in facts.listed if each.name == name)))
    return f"the agents begin the next generation from {name}, {age} old: what was written since is lost"


def _to_be_replayed(facts: RecoveryReport) -> ChunkHeader | UnreadEnd | None:
    """Return the log archive's end if the agents replay it now."""
    newest = facts.o.manifest
    if not facts.policy.archive_interval or not isinstance(newest, Manifest) or awaited_snapshot(newest, facts.listed):
        return None
    verdict = facts.verdict
    return archive_beyond(facts.o, newest, verdict.with_data) if isinstance(verdict, Lost) else None


def _awaited_archive(facts: RecoveryReport) -> ListedSnapshot | None:
    """Return the archived snapshot that the agents need, to restore it, replay on it, or compare it with a raft log."""
    if facts.head is None or isinstance(facts.verdict, NotProven):
        return None
    archived = archived_snapshot.find(best_snapshot(facts.head, facts.listed), facts.listed)
    survivor = best_survivor(facts.verdict.with_data)
    newest = facts.o.manifest
    if archived is None or survivor is None or not isinstance(newest, Manifest):
        return archived
    is_replayed_on = facts.policy.archive_interval and archive_beyond(facts.o, newest, facts.verdict.with_data)
    return archived if is_replayed_on or holds_all_of(newest, survivor) else None


def _alternative_to_waiting(facts: RecoveryReport) -> Iterator[str]:
    """Yield the command that restores the newest readable snapshot, and what that loses."""
    archived = None if _to_be_replayed(facts) else _awaited_archive(facts)
    older = None if archived is None or facts.head is None else newest_readable(facts.head, facts.listed)
    if archived is not None and older is not None:
        lost = f"{lost_by(older.name, archived.name)}{suggestions.also_lost(facts)}"
        yield f"`recover --from {older.name}` does not wait: {lost}"


def _newer_snapshot(facts: RecoveryReport) -> Iterator[str]:
    """Warn if the agents need a snapshot that no instance is known to be able to read."""
    newest, versions, verdict = facts.o.manifest, facts.etcd_versions, facts.verdict
    is_needed = isinstance(verdict, Lost) and not verdict.with_data
    needed = newest.etcd_version if is_needed and isinstance(newest, Manifest) else ""
    if versions and all(is_newer_minor(needed, each) for each in versions.values()):
        yield f"that may need etcd {needed} or later, which no instance has: the agents then alert"
