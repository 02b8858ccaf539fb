"""Makes one entry of an operator's restore, in place of the many changes that it causes. It reads nothing.

`recover` stops the old members and starts new ones. So each agent records a hold, a stopped etcd, new members and a new
leader. The generation's entry stands for those steps. `agent.summary.write_stop` says which troubles the stop causes.
Any other trouble in the history is a real one, and is shown.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime, timedelta

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import NAME
from agent.model.change import ETCD, HOLD, LEADER, ROLE, Change, Event
from agent.model.commands import PROGRAM, advised, command_line
from agent.model.units import counted
from agent.summary.write_stop import SETTLES_WITHIN, not_withheld

CLOCKS_DIFFER_BY = timedelta(seconds=2)

# Any instance could forge a record, so no other text of it goes into a command for the operator.
UNDO_OPTIONS = re.compile(rf"(--at [0-9][0-9TZ:.-]*|--from (NAME|{NAME.pattern}))( --no-keep-accounts)?")
INSTANCE = re.compile(r"i-\w+")


def undone_and_undo(record: GenerationRecord) -> str:
    """Return a suffix with how much a restore has undone and the command that undoes it, as far as its record says."""
    noted = record.provenance
    undone = f"it undid at least {counted(noted.undone_revisions, 'revision')}" if noted.undone_revisions else ""
    return "".join(f"; {part}" for part in (undone, _undo(noted)) if part)


def _undo(noted: Provenance) -> str:
    if noted.undo is None or not UNDO_OPTIONS.fullmatch(noted.undo):
        return ""
    command = f"`{command_line(PROGRAM, 'recover', *noted.undo.split())}`"
    if noted.undo_on is None:
        return f"to undo it, run {command}"
    if not INSTANCE.fullmatch(noted.undo_on):
        return ""

    # The folder in quarantine/ gets its name only after the record.
    name = f"the first NAME in {advised('quarantine', 'list')} that is dated after this line"
    return f"to undo it, run {command} as root on {noted.undo_on}, with {name}"


def steps_of_stops(
    records: Sequence[GenerationRecord], formed_at: Mapping[int, datetime], changes: Sequence[Change]
) -> Iterator[Change]:
    """Yield the changes that only show how `recover` stopped one generation and started the next.

    A generation that has not formed keeps all its changes, because they may show why.
    """
    stops = [
        (record.provenance.stopped_at - CLOCKS_DIFFER_BY, formed_at[record.generation])
        for record in records
        if record.provenance.stopped_at is not None and record.generation in formed_at
    ]
    no_troubles = {change for since, formed in stops for change in not_withheld(changes, since, formed)}
    yield from no_troubles

    others = [change for change in changes if change not in no_troubles]
    for since, formed in stops:
        meanwhile = [change for change in others if since <= change.at <= formed + SETTLES_WITHIN]
        steps = (change for change in meanwhile if change.subject in (HOLD, LEADER) or change.aspect in (ETCD, ROLE))

        # A member that fell silent keeps its starts and stops, which show what became of it.
        silences = (change for change in others if change.event in (Event.SILENT, Event.ANSWERS))
        before = {change.subject: change for change in silences if change.at < since}
        troubled = {change.subject for change in (*before.values(), *meanwhile) if change.event == Event.SILENT}
        yield from (change for change in steps if change.subject not in troubled)
