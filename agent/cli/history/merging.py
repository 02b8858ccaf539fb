"""Merges what agents and commands have recorded, so that each event appears once. It reads nothing."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import timedelta

from agent.cli.history import timeline
from agent.cli.history.timeline import Entry
from agent.model.bucket.recorded_changes import Batch, for_viewers
from agent.model.change import TEXT_LENGTH, Change
from agent.model.limits import clipped
from agent.summary.changes import merged

CLOCKS_DIFFER_BY = timedelta(minutes=1)
"""An agent may seem to have noticed a change this long before the command that made it."""


def of_agents(on_instances: Iterable[Change], batches: Iterable[Batch]) -> list[Change]:
    """Return the agents' changes, oldest first. An instance's copy is preferred: the bucket's may leave words out."""
    whole = {for_viewers(change): change for change in on_instances}
    stored = (change for batch in batches if not batch.by for change in batch.changes)
    return [whole.get(change, change) for change in merged({*whole, *stored})]


def of_commands(batches: Iterable[Batch]) -> list[Entry]:
    found = (timeline.of_command(change, batch.by) for batch in batches if batch.by for change in batch.changes)
    return list(dict.fromkeys(found))


def once(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries, oldest first. A command's stands for what agents or the bucket show of the same event."""
    kept: list[Entry] = []
    last: dict[str, int] = {}  # by subject, the place in `kept`
    for entry in sorted(entries, key=lambda each: each.at):
        place = last.get(entry.subject)
        if place is not None and _is_noticed(kept[place], entry):
            kept[place] = replace(kept[place], routine=entry.routine)
            continue
        if place is not None and _is_noticed(entry, kept[place]):
            kept[place] = replace(entry, at=kept[place].at, routine=kept[place].routine)
            continue
        last[entry.subject] = len(kept)
        kept.append(entry)

    return kept


def _is_noticed(made: Entry, noticed: Entry) -> bool:
    """The agents of an idle cluster may notice a change hours later. The bucket has its exact time."""
    if made.by is None or noticed.by is not None or made.text != clipped(noticed.text, TEXT_LENGTH):
        return False
    if noticed.source == "bucket":
        return made.at == noticed.at
    return made.at - noticed.at <= CLOCKS_DIFFER_BY


def signed(entries: Sequence[Entry]) -> list[Entry]:
    """Return the entries with the operator at the end of each command's text, unless the text has the name."""
    return [entry if entry.by is None or entry.by in entry.text else _with_name(entry) for entry in entries]


def _with_name(entry: Entry) -> Entry:
    return replace(entry, text=f"{entry.text} (by {entry.by})")
