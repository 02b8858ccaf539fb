"""Merges what agents and commands have recorded, so that each event appears once. It reads nothing.

One event can be recorded several times. `hold on` records its own change, and each agent records that it saw the new
hold. Both upload their changes to the bucket, in objects called *batches*. A command's batch names its operator in
`by`, and an agent's batch has no `by`.

`of_agents` removes the duplicates among the agents, and `of_commands` those among the commands. `once` then gets the
entries of all sources, and removes those that repeat a command's. `signed` comes last, because it changes the texts
that `once` compares.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from agent.cli.history import timeline
from agent.cli.history.timeline import Entry
from agent.model.bucket.recorded_changes import Batch, for_viewers
from agent.model.change import TEXT_LENGTH, Change
from agent.model.limits import clipped
from agent.summary.changes import merged
from agent.summary.problem_history import ended_with_their_agents

CLOCKS_DIFFER_BY = timedelta(minutes=1)
"""An agent may seem to have noticed a change this long before the command that made it."""


def of_agents(
    on_instances: Iterable[Change], batches: Iterable[Batch], total_losses: Iterable[datetime] = ()
) -> list[Change]:
    """Return the agents' changes from their instances and from the bucket, each only once, and oldest first.

    `total_losses` are the times at which all members were lost, oldest first. The open problems end there.
    """
    # In the bucket, a change is shortened and lacks what may be a client's data, because the IAM policy "viewer" may
    # read it. `for_viewers` gives that form. Compare the changes in that form, and afterwards put back the full text
    # where an instance has it.
    full_versions = {for_viewers(change): change for change in on_instances}
    stored = (change for batch in batches if not batch.by for change in batch.changes)
    recorded = {*full_versions, *stored}

    # The ends come before the merge, which would otherwise take a new agent's beginning for a copy of the old one.
    for lost_at in total_losses:
        recorded.update(ended_with_their_agents(sorted(recorded, key=lambda change: change.at), lost_at))
    return [full_versions.get(change, change) for change in merged(recorded)]


def of_commands(batches: Iterable[Batch]) -> list[Entry]:
    """Return an entry for each change that a command has recorded, without exact duplicates."""
    entries = (timeline.of_command(change, batch.by) for batch in batches if batch.by for change in batch.changes)
    return list(dict.fromkeys(entries))


def once(entries: Iterable[Entry]) -> list[Entry]:
    """Return the entries, oldest first, without those that only repeat what a command has recorded.

    The command's entry is kept, because it names the operator. It takes `routine` from the entry that it replaces,
    which decides whether `timeline.folded` may leave the line out. So a snapshot that a command has imported is not
    folded, because the bucket's entry for it is not routine.
    """
    kept: list[Entry] = []
    last_place: dict[str, int] = {}  # by subject, the index of its last entry in `kept`
    for entry in sorted(entries, key=lambda unsorted: unsorted.at):
        # Compare the entry only with the previous one of its subject. In the first case below, the command's entry
        # came first and stays. In the second case it comes second, and takes the other entry's place.
        place = last_place.get(entry.subject)
        if place is not None and _is_same_event(kept[place], entry):
            kept[place] = replace(kept[place], routine=entry.routine)
            continue
        if place is not None and _is_same_event(entry, kept[place]):
            # Keep the earlier time, so that the list stays in order.
            kept[place] = replace(entry, at=kept[place].at, routine=kept[place].routine)
            continue

        last_place[entry.subject] = len(kept)
        kept.append(entry)

    return kept


def _is_same_event(made: Entry, noticed: Entry) -> bool:
    """Return whether `made` is a command's entry, and `noticed` is an agent's or the bucket's for the same event."""
    if made.by is None or noticed.by is not None:
        return False
    if made.text != clipped(noticed.text, TEXT_LENGTH):  # a recorded change has only the beginning of a long text
        return False
    if noticed.source == "bucket":  # the bucket has the event's exact time
        return made.at == noticed.at

    # An agent's entry must not be much older than the command's. It may be any amount newer, because the agents of an
    # idle cluster may notice a change hours later.
    return made.at - noticed.at <= CLOCKS_DIFFER_BY


def signed(entries: Sequence[Entry]) -> list[Entry]:
    """Return the entries with "(by OPERATOR)" after each command's text, unless that text names the operator."""
    return [entry if entry.by is None or entry.by in entry.text else _with_name(entry) for entry in entries]


def _with_name(entry: Entry) -> Entry:
    return replace(entry, text=f"{entry.text} (by {entry.by})")
