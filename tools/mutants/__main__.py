"""Run the tests against each mutant, the agent with one deliberate mistake, and print which test notices it.

    python -m tools.mutants [--jobs N]         all mutants, then the control (`make mutants`)
    python -m tools.mutants NAME …             only these mutants
    python -m tools.mutants NAME … --walks     use only the random walks, to see how much they find alone

A mutant that survives shows a gap in the tests, and the exit code is 1. The control is the unchanged agent. It must
pass every test that a mutant names.
"""

import argparse
import sys
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor, as_completed

from tools.mutants.catalogue import MUTANTS
from tools.mutants.mutant import WALKS, Mutant
from tools.mutants.source import StaleMutant
from tools.mutants.trial import Verdict, control_parts, run_control, run_trial
from tools.suites import results, shards
from tools.suites.results import Results

WIDTH = 72
ROW = "| {} | {} | {} | {} | {} |"


def main() -> int:
    arguments = _arguments()
    mutants = arguments.shard.of([each for each in MUTANTS if not arguments.names or each.name in arguments.names])
    if arguments.walks:
        mutants = [Mutant(each.name, each.why, WALKS, *each.changes) for each in mutants]
    if stale := _stale(mutants):
        print(*stale, sep="\n", file=sys.stderr)
        return 1
    due = [each for each in mutants if arguments.results.is_due(each.name)]
    survivors = _run_trials(due, arguments.jobs, arguments.results)
    print(f"\n{len(due) - len(survivors)} of {len(due)} mutants killed", flush=True)
    for each in survivors:
        print(f"SURVIVED: {each.name}: {each.why}", flush=True)
    control_passes = bool(arguments.names) or _control_passes(mutants, arguments.jobs, arguments.results)
    return 0 if control_passes and not survivors else 1


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.mutants", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help="mutants to run (default: all, and the control)")
    parser.add_argument("--jobs", type=int, default=1, help="how many trials run at once")
    parser.add_argument("--walks", action="store_true", help="run only the random walks against each mutant")
    shards.add_option(parser)
    results.add_option(parser)
    arguments = parser.parse_args()
    unknown = set(arguments.names) - {each.name for each in MUTANTS}
    if unknown:
        parser.error(f"unknown mutant: {', '.join(sorted(unknown))}. The names are in tools/mutants/catalogue/.")
    return arguments


def _stale(mutants: Iterable[Mutant]) -> list[str]:
    """Return an error for each mutant that does not fit the code, so that a long run does not fail halfway."""
    errors = []
    for mutant in mutants:
        try:
            mutant.sources()
            mutant.tests()
        except StaleMutant as error:
            errors.append(f"{mutant.name}: {error}")
    return errors


def _run_trials(mutants: Iterable[Mutant], jobs: int, kept: Results) -> list[Mutant]:
    """Print a row as each trial ends, and return the mutants that survived."""
    print(ROW.format("mutant", "killed by", "message", "seeds", "s"))
    print(ROW.format(*["---"] * 5), flush=True)
    survivors = []
    for mutant, verdict in _as_they_end(run_trial, mutants, jobs):
        print(_row(mutant, verdict), flush=True)
        kept.note(mutant.name, passed=verdict.killed)
        if not verdict.killed:
            survivors.append(mutant)
    return survivors


def _row(mutant: Mutant, verdict: Verdict) -> str:
    name, bracket, seed = verdict.test.partition("[")
    test = f"{_shortened(name)}{bracket}{seed}" if verdict.killed else "SURVIVED"
    message = _shortened(verdict.message.replace("|", "/"))
    return ROW.format(mutant.name, test, message, verdict.seeds, round(verdict.seconds))


def _shortened(text: str) -> str:
    return text if len(text) <= WIDTH else text[: WIDTH - 1] + "…"


def _control_passes(mutants: Iterable[Mutant], jobs: int, kept: Results) -> bool:
    """Run the mutants' tests on the unchanged agent."""
    due = {name: part for name, part in control_parts(mutants).items() if kept.is_due(name)}
    passes = True
    for name, verdict in _as_they_end(lambda name: run_control(*due[name]), due, jobs):
        failure = f"{verdict.test} {verdict.message}".strip()
        print(f"{name}: {failure or 'passes'} ({verdict.seeds} seeds, {verdict.seconds:.0f} s)", flush=True)
        kept.note(name, passed=not failure)
        passes = passes and not failure
    return passes


def _as_they_end(run, cases, jobs):
    """Yield each case with its verdict."""
    pool = ThreadPoolExecutor(jobs)
    try:
        runs = {pool.submit(run, each): each for each in cases}
        for each in as_completed(runs):
            yield runs[each], each.result()
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C, start no further run


if __name__ == "__main__":
    sys.exit(main())
