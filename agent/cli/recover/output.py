"""Prints the plan, the refusal or the result of `recover`, as text or as JSON."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TextIO

from agent.cli.recover.plan import copies
from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.forecast import describe_outlook
from agent.cli.recover.plan.points import revisions_after
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, without_fresh_report
from agent.cli.recover.request import Operator, Request
from agent.cli.shared.advice import pasteable
from agent.cli.shared.holds import cluster_holds
from agent.cli.snapshot.points import Reached
from agent.model.bucket.generation import FiledReport
from agent.model.bucket.snapshot import Manifest
from agent.model.faults import Refused
from agent.model.hold import Hold
from agent.system.terminal import one_line
from agent.telemetry.recovery import is_outdated, verdict

if TYPE_CHECKING:
    from agent.wiring.clients import Wiring

STARTS_LATER = "the next generation starts only after `hold off`"
REPEAT_UNLESS_IT_STARTS = (
    "Run this command again, unless `status` shows that this generation starts or serves: a repeat would replace it"
)


def say(line: str) -> None:
    with suppress(OSError):  # a closed terminal must not leave the cluster stopped
        print(one_line(pasteable(line)), file=sys.stderr, flush=True)


def say_may_be_written(report: RecoveryReport, plan: RecoveryPlan) -> None:
    """Say how to go on after an interruption of the last writes. The steps that stop a cluster say that themselves."""
    state, old_site = f"GENERATION {plan.generation} MAY BE WRITTEN", None if report.copy is None else report.copy.way
    if old_site is copies.OldSiteIs.FENCED:
        say(f"{state}, AND BOTH SITES MAY SERVE. Run this command again: it does only what is missing")
    elif old_site is not copies.OldSiteIs.STOPPED and plan.stops is None:
        say(f"{state}. {REPEAT_UNLESS_IT_STARTS}")


def holds_in_force(report: RecoveryReport, hold: Hold | None, *, tags_too: bool) -> tuple[str, ...]:
    """Return what keeps the agents from going on. A plan with initial members names the tags itself."""
    tags = cluster_holds(report.fleet, has_generation=report.head is not None) if tags_too else []
    return (
        *(() if hold is None else (f"{STARTS_LATER}: the cluster is {hold}",)),
        *(f"the agents recover only once this tag is removed: {tag}" for tag in tags),
    )


@dataclass(frozen=True, slots=True)
class Output:
    """The stream for readable text. With `--json` it is standard error, and silent without a terminal."""

    to: TextIO
    silent: bool

    def write(self, lines: Iterable[str]) -> None:
        for line in () if self.silent else lines:
            print(one_line(pasteable(line)), file=self.to)


def output_for(request: Request, operator: Operator) -> Output:
    if request.as_json:
        return Output(sys.stderr, silent=not operator.prompt)
    return Output(sys.stdout, silent=False)


def plan_lines(plan: RecoveryPlan) -> Iterator[str]:
    yield from ("", "what this does:")
    yield from (f"  - {line}" for line in plan.consequences)
    yield from (f"  ! {line}" for line in plan.warnings)


def print_refusal(clients: Wiring, report: RecoveryReport, request: Request, output: Output, refused: Refused) -> None:
    """Print the outlook of a lost cluster if no source was named, and the JSON. `main` prints the error itself."""
    names_no_source = request.source is None and request.at is None
    liveness = liveness_of(report)[0]
    held: tuple[str, ...] = ()
    if names_no_source and liveness is Liveness.LOST:
        output.write(("", "without this command:", *(f"  - {line}" for line in describe_outlook(report))))
    if names_no_source and liveness in (Liveness.LOST, Liveness.LEADERLESS):
        held = holds_in_force(report, clients.bucket.hold(), tags_too=True)
        output.write(f"  ! {line}" for line in held)
    if request.as_json:
        _print_json(report, None, (), "; ".join((str(refused), *held)))


def print_result(
    report: RecoveryReport, plan: RecoveryPlan, request: Request, wrote: tuple[str, ...], message: str
) -> int:
    if request.as_json:
        _print_json(report, plan, wrote, message)
        return 0
    print()
    for key in wrote:
        print(f"wrote {key}")
    print(pasteable(f"{message[0].upper()}{message[1:]}."))
    return 0


def _print_json(report: RecoveryReport, plan: RecoveryPlan | None, wrote: tuple[str, ...], message: str) -> None:
    print(json.dumps(result_as_json(report, plan, wrote, message), indent=2))


def result_as_json(
    report: RecoveryReport, plan: RecoveryPlan | None, wrote: tuple[str, ...], message: str
) -> dict[str, Any]:
    life, why = liveness_of(report)
    return {
        "cluster": report.policy.cluster,
        "head": None if report.head is None else report.head.generation,
        "life": life.value,
        "because": why,
        "unreachable": report.unreachable or None,
        "verdict": verdict(report.verdict),
        "reports": [_report_as_json(each, report) for each in report.filed],
        "unheard": list(without_fresh_report(report)),
        "excluded": sorted(report.excluded_ids),
        "snapshots": [str(each.name) for each in report.listed if each.sound],
        "log_archive": None if report.last_chunk is None else json.loads(report.last_chunk.to_json()),
        "point": None if plan is None or plan.point is None else point_as_json(report, plan.point),
        "plan": None if plan is None else _plan_as_json(report, plan),
        "wrote": list(wrote),
        "said": message,
    }


def _report_as_json(filed: FiledReport, report: RecoveryReport) -> dict[str, Any]:
    outdated = is_outdated(filed, report.policy)
    return {"age_seconds": filed.age_seconds, "outdated": outdated, **json.loads(filed.report.to_json())}


def _plan_as_json(report: RecoveryReport, plan: RecoveryPlan) -> dict[str, Any]:
    return {
        "generation": plan.generation,
        "founders": dict(plan.initial_members),
        "exclude": [each.instance for each in plan.exclusions],
        "bump_revision": plan.bump_revision,
        "consequences": list(plan.consequences),
        "warnings": list(plan.warnings),
        "grave": plan.risk,
        "stops_writes": plan.stops is not None,
        "only_saves": bool(plan.stop_first),
        "locks": plan.locks,
        "copy": _copy_as_json(report, plan.from_copy),
    }


def _copy_as_json(report: RecoveryReport, source: Manifest | None) -> dict[str, Any] | None:
    if report.copy is None or source is None or source.replayed is None:
        return None
    return {
        "revision": source.name.revision,
        "generation": source.replayed.base.generation,
        "at": source.replayed.at.isoformat(),
        "age_seconds": copies.age(source, report.o.wall).total_seconds(),
        "old_site": report.copy.old_site or None,
    }


def point_as_json(report: RecoveryReport, point: Reached) -> dict[str, Any]:
    return {
        "asked": point.asked,
        "generation": point.generation,
        "revision": point.revision,
        "at": point.at.isoformat(),
        "undone_revisions": revisions_after(report, point),
        "keys": None if point.keys is None else {"then": point.keys[0], "now": point.keys[1]},
    }
