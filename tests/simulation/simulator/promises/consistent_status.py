"""Checks that the verdict of every summary contradicts none of its rows, and fits one line.

That is each summary that an operator looks at, and one after each round that shows a change to its agent.
It reads the summary's values and the colours of its rows, and calls none of the code that words the verdict.
"""

import re
from collections.abc import Iterator

from agent.summary import wording
from agent.summary.values import EtcdState, Health, Role, Row, Summary
from tests.simulation.simulator.machines import Broken

LONGEST_LINE = 160


def check(summary: Summary) -> None:
    if len(summary.verdict) > LONGEST_LINE:
        raise Broken(f"the first line of status has {len(summary.verdict)} characters: {summary.verdict}")
    if row := next(_contradicting_rows(summary), None):
        raise Broken(f"status says `{summary.verdict} {summary.todo}` above a row that says: {row}")


def _contradicting_rows(summary: Summary) -> Iterator[str]:
    voters = [row for row in summary.members if row.role in (Role.LEADER, Role.VOTER)]

    if "nothing to do" in summary.todo.lower():
        cells = (cell for row in summary.members for cell in wording.cells(row, summary))
        lines = (line for _, line in wording.facts(summary))
        yield from (each.text for each in (*cells, *lines) if each.tone in ("warning", "bad"))
        if summary.backups.protected is False:
            yield "new writes are not protected"

    if summary.verdict.startswith("Healthy"):
        yield from _faults(summary, voters)

    if summary.health is Health.NO_QUORUM:
        yield from (f"{row.instance} is the leader" for row in voters if row.role is Role.LEADER)

    if counts := re.search(r"(\d+) of (\d+) voters? answer", summary.verdict):
        answering = sum(row.etcd in (EtcdState.ANSWERS, EtcdState.LEADERLESS) for row in voters)
        if (int(counts[1]), int(counts[2])) != (answering, len(voters)):
            yield f"{answering} of {len(voters)} voters answer"


def _faults(summary: Summary, voters: list[Row]) -> Iterator[str]:
    """Yield what the rows of a healthy cluster never show."""
    for row in voters:
        if row.etcd is not EtcdState.ANSWERS or row.stalled_since or row.differs_since or row.alarms:
            yield f"the voter {row.instance} does not work: {row}"

    archive = summary.backups.log_archive
    if archive is not None and archive.state == "failing" and re.match("s3.* denie[sd]", archive.why):
        yield f"the log archive is failing: {archive.why}"

    test = summary.backups.restore_test
    if test is not None and test.result == "failed":
        yield "the restore test failed"
