"""What the results of the suites add up to, and the table of them. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from agent.system.layout import table
from tools.suites.results import Kind, Row


@dataclass(frozen=True)
class Standing:
    """One suite, over all runs that it took."""

    commits: tuple[str, ...]
    passed: int
    failed: tuple[str, ...]
    passed_later: tuple[str, ...]
    """The cases that failed on one commit, and passed on a later one."""
    broke_off: int
    """How many runs failed although none of their cases did: a crash, or a missing tool."""
    minutes: float
    end: Row | None
    """The end of the last run. None: there was no run, or it was stopped."""

    @property
    def has_passed(self) -> bool:
        return self.end is not None and self.end.passed and self.passed > 0 and not self.failed


def standing_of(rows: Sequence[Row]) -> Standing:
    cases = [each for each in rows if each.kind == Kind.CASE]
    last = {each.case: each for each in cases}
    end = rows[-1] if rows and rows[-1].kind == Kind.END else None
    if end is not None and end.passed:  # it repeated every failure of another commit, unless the case no longer exists
        last = {case: each for case, each in last.items() if each.passed or each.commit == end.commit}
    passed = {case for case, each in last.items() if each.passed}
    return Standing(
        commits=tuple(dict.fromkeys(each.commit for each in cases or rows)),
        passed=len(passed),
        failed=tuple(sorted(last.keys() - passed)),
        passed_later=tuple(sorted(passed & {each.case for each in cases if not each.passed})),
        broke_off=_broke_off(rows),
        minutes=sum(later.at - earlier.at for earlier, later in pairwise(rows) if later.kind != Kind.BEGIN) / 60,
        end=end,
    )


def _broke_off(rows: Sequence[Row]) -> int:
    count, is_explained = 0, False
    for each in rows:
        count += each.kind == Kind.END and not each.passed and not is_explained
        is_explained = each.kind == Kind.CASE and (is_explained or not each.passed)
    return count


def is_outdated(standings: Mapping[str, Standing], commit: str) -> bool:
    """Return whether these suites have all passed, and none of them on this commit. They then begin anew."""
    ends = {each.end.commit for each in standings.values() if each.end}
    return all(each.has_passed for each in standings.values()) and commit not in ends


def report(standings: Mapping[str, Standing]) -> Iterator[str]:
    """Yield a line for each case and suite that needs attention, and then the table."""
    for suite, each in standings.items():
        yield from (f"{suite}: passed only on a later commit: {case}" for case in each.passed_later)
        yield from (f"{suite}: FAILED: {case}" for case in each.failed)
        if each.end is not None and not each.has_passed and not each.failed:
            yield f"{suite}: FAILED outside its cases, as for a missing tool: the end of its output says why"
        elif each.broke_off:
            yield f"{suite}: runs that failed outside its cases: {each.broke_off}"
    rows = [
        (suite, _span(each.commits), str(each.passed), str(len(each.failed)), f"{each.minutes:.0f}", _verdict(each))
        for suite, each in standings.items()
    ]
    yield ""
    yield from table([("suite", "commit", "passed", "failed", "minutes", ""), *rows])


def _span(commits: Sequence[str]) -> str:
    return f"{commits[0]}..{commits[-1]}" if len(commits) > 1 else "".join(commits) or "-"


def _verdict(standing: Standing) -> str:
    return "ok" if standing.has_passed else "FAILED" if standing.end else "not finished"
