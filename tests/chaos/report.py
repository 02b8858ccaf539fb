"""Keeps the results of chaos runs, and renders them as docs/chaos.md and its plot.

The page shows the last runs of every case, failed or not. Nothing in it is written by hand.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path

from tests import etcd_versions
from tests.chaos import combined
from tests.chaos.case import Case
from tests.chaos.cases import CASES
from tests.chaos.history import Compacted, Event
from tests.chaos.runner import Result

ROOT = Path(__file__).resolve().parents[2]
KEPT = Path(__file__).with_name("seen.jsonl")
DOCUMENT, PLOT = ROOT / "docs" / "chaos.md", ROOT / "docs" / "chaos.svg"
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
    outside_judge: bool = False
    """Whether clients watched and the outside judge checked the ledger."""
    events: int = 0
    compaction_errors: int = 0

    @property
    def line(self) -> str:
        return self.etcd.rpartition(".")[0]

    @property
    def setup(self) -> tuple[str, str]:
        """The etcd version and the judges. Runs that differ in these never share a row of the document."""
        return self.etcd, "both" if self.outside_judge else "checker only"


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
        str(etcd_versions.default()),
        f"{datetime.now(UTC):%Y-%m-%d}",
        outside_judge=result.history is not None,
        events=result.received(Event),
        compaction_errors=result.received(Compacted),
    )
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
    """The document and its plot, from what is kept."""
    rows = kept()
    DOCUMENT.write_text(document(rows))
    PLOT.write_text(plot(rows))


HEAD = """# Chaos runs: faults and their cost

Each run starts its own lab: real etcd and the unmodified agent on an emulated AWS. A writer, a reader and a watcher at
every endpoint record each request and reply in a ledger.

    make chaos CASE=wipe-all TIMES=3           # on etcd 3.6; rewrites this page
    ETCD_LINE=3.7 make chaos CASE=wipe-all     # on another minor version

## The two judges

A run passes only if both judges accept its ledger. They share no code.

**The checker** compares the ledger with the members' final data. Acknowledged writes must be present and in order,
registers linearizable and all HashKV equal. Only one cluster may serve at a time.

**The outside judge** (`tests/chaos/judge`) is a Go program, built on first use. It searches for a linearization with
[Porcupine](https://github.com/anishathalye/porcupine). Its model of etcd and its watch check are this project's.

| subject | rule |
| --- | --- |
| writes, reads, listings, final keys | linearizable across all keys, revisions included, for each cluster ID |
| a write without a reply | takes effect once, at any time after its call, or never |
| a recovery | loses nothing; if the case allows loss, only a suffix of the writes after the last snapshot |
| watch events | none is missed, repeated or reordered |
| a watcher after a recovery | gets the remaining events or a compaction error; the error if it saw a lost write |
| a search that takes over 2 min | fails the run |

A watcher lists the keys and watches from that revision. If its stream breaks, it resumes at a random member. It lists
again only after a compaction error, and never leaves a quiet stream.

The outside judge is tested too. `make test` plants a stale read, a missed, a repeated and a reordered event and a
silent watcher in a real ledger. `make long` has real etcd produce two violations: a serializable read from a
partitioned member, and a restore with `snapshots.bump_revision = 0`.

Limits: the clients use etcd's JSON gateway, and no deletes, leases, conditional transactions or progress notifications.
"The last snapshot" is the newest one before the fault.

A failed run keeps its files. To judge its ledger again:

    .cache/chaos-judge/judge [-durable REVISION] .cache/chaos/CASE-SEED/ledger.jsonl

## How faults are injected

- **Network.** An instance is a loopback address, so the lab also works without root. With root, the firewall matches
  each instance's group ID to drop or delay its packets.
- **Clocks.** `libfaketime` shifts only the agents' clocks. It needs a C compiler.
- **Expired certificates** (`tls.mode = "files"`). etcd checks certificates only in the handshake, so open connections
  keep the quorum and keep serving, which the case verifies. The ledger's clients reconnect for every request and reject
  expired members. So their outage lasts until the files are renewed.
- **The agents' own authority** (`tls.mode = "ca"`). Certificates last one minute, and clients follow [tls.md](tls.md).

## How to read the results

- **loss allowed**: a larger loss fails the run. *Not on the best surviving disk* is checked against that disk's files.
- **recovery**: whether the case must create a new generation.
- **judges**: a run marked *checker only* had no watchers and no outside judge.
- **RTO**: the longest time without an acknowledged write through any endpoint. Most cases use a
  `timing.leaderless_grace` of 4 s instead of 30 s, and lab instances boot in half a second. Add your own times.
- **RPO**: the acknowledged writes that were lost, and the seconds that they span. The lab takes a snapshot every 10 s,
  and right after a generation forms.
- **of**: all acknowledged writes of the run.

The table has the last three runs of each case on each minor version, the newest last. The runs shared their machine
with other work, so the times do not compare etcd versions. A run also fails if the cluster is not healthy in time
(60 s in most cases), which an overloaded machine can cause. The RTO of such a run omits the unfinished outage.

## Results
"""


DRAWN = """## Random combinations

`make chaos RANDOM_MINUTES=60 SEED=1` kills, reboots, wipes or terminates one, two or all instances, once or twice.
Meanwhile one or two other faults last: in EC2, Auto Scaling, S3 or the network, or a frozen agent or etcd. The same
seed gives the same script.
"""


def document(rows: list[Row]) -> str:
    """docs/chaos.md."""
    lines = [
        HEAD,
        "| etcd | judges | cases | runs | passed | watch events | compaction errors | dates |",
        "| --- | --- | --- | --- | --- | --- | --- | --- |",
        *(_summary(runs) for runs in _by_setup(rows)),
        "",
        "![The longest time without an acknowledged write, by case, over all etcd versions](chaos.svg)",
        "",
        "| case | what is done | loss allowed | recovery | etcd | judges | RTO, s | RPO, writes (s) | of | passed |",
        "| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |",
        *(line for case in CASES for line in _lines(case, _of(case, rows))),
    ]
    if drawn := [each for each in rows if each.case == combined.NAME]:
        lines += ["", DRAWN, *(_drawn(runs) for runs in _by_setup(drawn))]
    missing = [case.name for case in CASES if not _of(case, rows)]
    if missing:
        lines += ["", f"Not run yet: {', '.join(missing)}."]
    return "\n".join(lines) + "\n"


def _by_setup(rows: list[Row]) -> list[list[Row]]:
    return [[each for each in rows if each.setup == setup] for setup in sorted({each.setup for each in rows})]


def _summary(rows: list[Row]) -> str:
    cases = {each.case for each in rows} - {combined.NAME}
    days = [each.on for each in rows]
    return _cells(
        *rows[0].setup,
        f"{len(cases)} of {len(CASES)}",
        len(rows),
        sum(each.passed for each in rows),
        sum(each.events for each in rows),
        sum(each.compaction_errors for each in rows),
        " to ".join(sorted({min(days), max(days)})),
    )


def _drawn(rows: list[Row]) -> str:
    """One list item about the random combinations of one setup."""
    etcd, judges = rows[0].setup
    failed = ", ".join(f"seed {each.seed}" for each in rows if not each.passed)
    with_loss = sum(bool(each.lost) for each in rows)
    longest = max(each.unavailable_s for each in rows)
    passed = sum(each.passed for each in rows)
    seen = f"{len(rows)} combinations, {passed} passed{f' (failed: {failed})' if failed else ''}."
    cost = f"The longest time without an acknowledged write was {longest:.1f} s; {with_loss} lost writes, as allowed."
    return f"- etcd {etcd} (judges: {judges}): {seen} {cost}"


def _of(case: Case, rows: list[Row]) -> list[Row]:
    return [each for each in rows if each.case == case.name]


def _lines(case: Case, rows: list[Row]) -> Iterator[str]:
    """One table row per setup. Only the first describes the case."""
    for index, runs in enumerate(_by_setup(rows)):
        described = ("", "", "") if index else (case.what, case.loss.value, case.generation.value)
        yield _cells(case.name, *described, *runs[0].setup, *_figures(runs))


def _figures(rows: list[Row]) -> tuple[str, ...]:
    rto = ", ".join(f"{each.unavailable_s:.1f}" for each in rows)
    rpo = ", ".join(f"{each.lost} ({each.lost_s:.1f})" if each.lost else "0" for each in rows)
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
