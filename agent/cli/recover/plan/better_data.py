"""Finds the data that has more than the source of a manual recovery, or may have. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.snapshot.points import reach_of
from agent.decide.recovery.replay import archive_beyond
from agent.decide.recovery.source import (
    holds_all_of,
)
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader
from agent.model.bucket.snapshot import (
    Manifest,
)
from agent.model.known import NOT_ASKED, Unknown


def survivor_warning(facts: RecoveryReport, source: Manifest | None) -> Iterator[str]:
    survivor = suggestions.usable_survivor(facts)
    if survivor is None or survivor.position is None:
        return
    if source is None or not holds_all_of(source, survivor):
        at, (option, condition) = survivor.position, suggestions.how_to_keep(facts, survivor)
        data = f"{survivor.instance} reports data to term {at.last_term}, index {at.last_index}"
        yield f"{data}: {option} would keep it{condition}"


def archive_warning(facts: RecoveryReport, source: Manifest) -> Iterator[str]:
    """Warn if the log archive has more. It continues only a snapshot of its own generation."""
    newest = facts.o.manifest
    base = newest if isinstance(newest, Manifest) and source.name.generation < newest.name.generation else source
    end = archive_beyond(facts.o, base, ())
    if isinstance(end, ChunkHeader):
        option = suggestions.option_to_reach(facts, end)
        way = "" if option is None else f": `recover {option}` would keep it"
        yield f"the log archive has more than this snapshot, {reach_of(end)}{way}"


def unread_sources(facts: RecoveryReport) -> Iterator[str]:
    """Warn of each disk and backup of the group that could not be compared with a member's snapshot."""
    yield from suggestions.unseen_data_warnings(facts)
    unheard = {*(each.id for each in facts.own_fleet.up), *facts.unlisted} - {each.instance for each in facts.fresh}
    uninspected = {each.instance for each in facts.with_data if each.position is None}
    for name in sorted((unheard | uninspected) - facts.excluded_ids):
        yield f"{name} reports no end of its data, and may have later writes: check `status` there"
    if isinstance(facts.o.manifest, Unknown) and facts.o.manifest != NOT_ASKED:
        yield f"the newest snapshot may have later writes: its manifest is {facts.o.manifest}"
    yield from unread_log_archive(facts)


def unread_log_archive(facts: RecoveryReport) -> Iterator[str]:
    if isinstance(facts.o.log_archive, Unknown) and facts.o.log_archive != NOT_ASKED:
        yield f"the log archive may have later writes: its end is {facts.o.log_archive}"
    elif isinstance(facts.o.log_archive, ArchiveEnd) and facts.o.log_archive.last is None:
        state = "need an S3 restore, as the agents' alert says" if facts.o.log_archive.has_archived else "are damaged"
        yield f"the log archive may have later writes: its newest chunks {state}"
