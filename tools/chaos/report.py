"""Keeps the results of chaos runs, and renders them in dist/chaos as totals.md, its plot and results.md.

They cover the last runs of every case, failed or not. Nothing in them is written by hand.
"""

import json
import statistics
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from itertools import product

from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tools.chaos import combined
from tools.chaos.case import Case, Next
from tools.chaos.cases import CASES
from tools.chaos.checker import Loss
from tools.chaos.history import Compacted, Event
from tools.chaos.runner import Result

FOLDER = ROOT / "dist/chaos"
KEPT = FOLDER / "seen.jsonl"
LONGEST_CAUSE = 200
SHOWN = 3
"""So many of the last runs of a case, for each etcd line."""


@dataclass(frozen=True)
class Row:
    """One run, as it is kept."""

    case: str
    seed: int
    passed: bool
    acknowledged: int
    lost: int
    lost_s: float
    unavailable_s: float
    new_generations: int
    etcd: str
    on: str
    events: int = 0
    compaction_errors: int = 0
    cause: str = ""
    """The first violation of a run that failed."""

    @property
    def line(self) -> str:
        return self.etcd.rpartition(".")[0]


def note(result: Result) -> None:
    """Keep one run; of the earlier ones of its case only so many as are shown."""
    row = Row(
        result.case.name,
        result.seed,
        result.passed,
        result.acknowledged,
        result.lost,
        round(result.lost_s, 1),
        round(result.unavailable_s, 1),
        result.new_generations,
        str(versions.default()),
        f"{datetime.now(UTC):%Y-%m-%d}",
        events=result.received(Event),
        compaction_errors=result.received(Compacted),
        cause=" ".join("".join(result.violations[:1]).split())[:LONGEST_CAUSE],
    )
    FOLDER.mkdir(parents=True, exist_ok=True)
    KEPT.write_text("".join(f"{json.dumps(asdict(each))}\n" for each in with_run(kept(), row)))


def with_run(rows: list[Row], new: Row) -> list[Row]:
    """The rows to keep after a run. It displaces only runs of the same case on the same etcd line."""
    same = [each for each in rows if (each.case, each.line) == (new.case, new.line)]
    latest = [*(each for each in same if each.seed != new.seed), new]
    return [each for each in rows if each not in same] + (latest if new.case == combined.NAME else latest[-SHOWN:])


def kept() -> list[Row]:
    """All runs that are kept of cases that there still are, oldest first."""
    rows = [Row(**json.loads(line)) for line in KEPT.read_text().splitlines()] if KEPT.exists() else []
    known = {combined.NAME, *(case.name for case in CASES)}
    return [each for each in rows if each.case in known]


def write() -> None:
    """Write the page, its plot and the table of all runs from what is kept."""
    rows = kept()
    (FOLDER / "totals.md").write_text(document(rows))
    (FOLDER / "results.md").write_text(results(rows))
    (FOLDER / "chaos.svg").write_text(plot(rows))


HEAD = """# Chaos runs: faults and their cost

`tests/methods.md` says how a run is judged, and [results.md](results.md) has the figures of each case.

RTO is the longest time without an acknowledged write through any endpoint. Most cases use a `timing.leaderless_grace`
of 4 s instead of 30 s, lab instances boot in half a second, and snapshots are 10 s apart, so add your own times.
"""

RESULTS_HEAD = """# The chaos runs, case by case

`make chaos` writes this file from `seen.jsonl`. The totals are in [totals.md](totals.md).
The table has the last three runs of each case on each minor version, the newest last.

- **loss allowed**: a larger loss fails the run. *Not on the best surviving disk* is checked against that disk's files.
  *The last snapshot* is the newest one before the fault; one is also taken right after a generation forms.
  A lost write that is in the log archive fails the run too.
- **recovery**: whether the case must create a new generation.
- **RPO**: the acknowledged writes that were lost, and the seconds that they span.
- **of**: all acknowledged writes of the run.

etcd checks certificates only in the handshake, so open connections keep the quorum when they expire, which the
`certificates-expire` cases verify. The ledger's clients reconnect for every request, so their outage lasts until
the renewal.
"""


def document(rows: list[Row]) -> str:
    """Return totals.md: the totals by allowed loss and by version, and the runs that failed."""
    lines = [
        HEAD,
        "| loss allowed | recovery | runs | median RTO, s | longest RTO, s | most writes lost (s) |",
        "|---|---|---|---|---|---|",
        *_by_allowance(rows),
        "",
        "![The longest time without an acknowledged write, by case](chaos.svg)",
        "",
        "| etcd | cases | runs | passed | watch events | compaction errors | dates |",
        "|---|---|---|---|---|---|---|",
        *(_summary(runs) for runs in _by_version(rows)),
    ]
    if failed := [each for each in rows if not each.passed and each.case != combined.NAME]:
        lines += ["", "These runs failed, so their RTO may omit an unfinished outage:", ""]
        lines += [f"- `{each.case}` on {each.etcd}, seed {each.seed}: {each.cause}" for each in failed]
    if missing := [case.name for case in CASES if not _of(case, rows)]:
        lines += ["", f"Not run yet: {', '.join(missing)}."]
    if drawn := [each for each in rows if each.case == combined.NAME]:
        lines += ["", "## Random combinations", "", *map(_drawn, _by_version(drawn))]
    return "\n".join(lines).rstrip() + "\n"


def results(rows: list[Row]) -> str:
    """Return results.md: the figures of every run, by case."""
    lines = [
        RESULTS_HEAD,
        "| case | what is done | loss allowed | recovery | etcd | RTO, s | RPO, writes (s) | of | passed |",
        "|---|---|---|---|---|---|---|---|---|",
        *(line for case in CASES for line in _lines(case, _of(case, rows))),
    ]
    return "\n".join(lines) + "\n"


def _by_allowance(rows: list[Row]) -> Iterator[str]:
    """One table row for all cases that allow the same loss and the same recovery."""
    for allowed in product(Loss, Next):
        runs = [each for case in CASES if (case.loss, case.generation) == allowed for each in _of(case, rows)]
        if runs:
            times = [each.unavailable_s for each in runs]
            rto = f"{statistics.median(times):.1f}", f"{max(times):.1f}"
            worst = max(runs, key=lambda each: each.lost)
            yield _cells(*(each.value for each in allowed), len(runs), *rto, _lost(worst))


def _lost(row: Row) -> str:
    return f"{row.lost} ({row.lost_s:.1f})" if row.lost else "0"


def _by_version(rows: list[Row]) -> list[list[Row]]:
    return [[each for each in rows if each.etcd == version] for version in sorted({each.etcd for each in rows})]


def _summary(rows: list[Row]) -> str:
    cases = {each.case for each in rows} - {combined.NAME}
    days = [each.on for each in rows]
    return _cells(
        rows[0].etcd,
        f"{len(cases)} of {len(CASES)}",
        len(rows),
        sum(each.passed for each in rows),
        sum(each.events for each in rows),
        sum(each.compaction_errors for each in rows),
        " to ".join(sorted({min(days), max(days)})),
    )


def _drawn(rows: list[Row]) -> str:
    """One list item about the random combinations of one version."""
    failed = ", ".join(f"seed {each.seed}" for each in rows if not each.passed)
    with_loss = sum(bool(each.lost) for each in rows)
    longest = max(each.unavailable_s for each in rows)
    passed = sum(each.passed for each in rows)
    seen = f"{len(rows)} combinations, {passed} passed{f' (failed: {failed})' if failed else ''}."
    cost = f"The longest RTO was {longest:.1f} s, and {with_loss} of the runs lost writes, as allowed."
    return f"- etcd {rows[0].etcd}: {seen} {cost}"


def _of(case: Case, rows: list[Row]) -> list[Row]:
    return [each for each in rows if each.case == case.name]


def _lines(case: Case, rows: list[Row]) -> Iterator[str]:
    """One table row per version. Only the first describes the case."""
    for index, runs in enumerate(_by_version(rows)):
        described = ("", "", "") if index else (case.what, case.loss.value, case.generation.value)
        yield _cells(case.name, *described, runs[0].etcd, *_figures(runs))


def _figures(rows: list[Row]) -> tuple[str, ...]:
    rto = ", ".join(f"{each.unavailable_s:.1f}" for each in rows)
    rpo = ", ".join(map(_lost, rows))
    of = ", ".join(str(each.acknowledged) for each in rows)
    passed = f"{sum(each.passed for each in rows)} of {len(rows)}"
    return rto, rpo, of, passed


def _cells(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"


# ---- the plot --------------------------------------------------------------------------------------------------------

LEFT, WIDTH, STEP, TOP = 240, 560, 20, 40
FONT = 'font-family="sans-serif" font-size="12"'
CAPTION = "longest time without an acknowledged write, in seconds (bar: median; ticks: runs)"


def plot(rows: list[Row]) -> str:
    """RTO as bars, the median of a case's runs, and a tick for each run."""
    cases = [case for case in CASES if _of(case, rows)]
    longest = max((each.unavailable_s for each in rows), default=1.0)
    height = TOP + STEP * len(cases) + 30
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {LEFT + WIDTH + 60} {height}" {FONT}>',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="{LEFT}" y="20">{CAPTION}</text>',
    ]
    for index, case in enumerate(cases):
        parts += _bar(case.name, [each.unavailable_s for each in _of(case, rows)], longest, TOP + STEP * index)
    return "\n".join([*parts, "</svg>"]) + "\n"


def _bar(name: str, seconds: list[float], longest: float, y: int) -> list[str]:
    median = sorted(seconds)[len(seconds) // 2]
    scale = WIDTH / max(longest, 0.1)
    at = [LEFT + each * scale for each in seconds]
    ticks = [f'<rect x="{x:.1f}" y="{y}" width="2" height="{STEP - 6}" fill="#1b3a57"/>' for x in at]
    return [
        f'<text x="{LEFT - 8}" y="{y + 12}" text-anchor="end">{name}</text>',
        f'<rect x="{LEFT}" y="{y}" width="{median * scale:.1f}" height="{STEP - 6}" fill="#7aa6c9"/>',
        *ticks,
        f'<text x="{LEFT + max(seconds) * scale + 8:.1f}" y="{y + 12}">{median:.1f}</text>',
    ]
