"""`make simulate`: run random walks, and print the timeline of each seed that fails.

    python -m tests.simulation [--seeds 1000] [--first 0] [--jobs 2] [--steps 20]
    python -m tests.simulation --first 4711 --seeds 1 --story       prints one whole timeline

A seed gives the same fleet and walk here as in `make test` (see `seeds`). Rates use CPU time, so they do not depend on
the machine's load.
"""

from __future__ import annotations

import argparse
import multiprocessing
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial

from tests.simulation.handover_walk import HANDOVERS
from tests.simulation.kept_walk import KEPT
from tests.simulation.seeds import ORDINARY, STEPS, Ended, Trials, play_seed
from tests.simulation.sim import Sim
from tests.suites import results
from tests.suites.results import Results

LAST_LINES = 60
CALM_SEEDS = 5
CALM_MINUTES = 15
EVERY = 30
"""Seconds between two lines of progress."""


def main() -> int:
    chosen = _parser().parse_args()
    seeds = range(chosen.first, chosen.first + chosen.seeds)
    trials = KEPT if chosen.kept else HANDOVERS if chosen.handover else ORDINARY
    if chosen.story:
        return _print_timelines(seeds, chosen.steps, trials)
    due = [each for each in seeds if chosen.results.is_due(f"seed {each}")]
    return _run(due, chosen.jobs, chosen.steps, trials, chosen.results)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation", description="Seeded walks through a whole fleet"
    )
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1000, help="the number of seeds")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--steps", type=int, default=STEPS, help="faults in each walk")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--kept", action="store_true", help="with kept volumes: no write may ever be lost")
    kind.add_argument("--handover", action="store_true", help="during `adopt` or `release`")
    parser.add_argument("--story", action="store_true", help="print the whole timeline of each seed, failed or not")
    results.add_option(parser)
    return parser


def _run(seeds: Sequence[int], jobs: int, steps: int, trials: Trials, kept: Results) -> int:
    print(
        f"calm: {_calm_rate():.1f} seeds/s/core, of {CALM_MINUTES} virtual minutes of three instances each", flush=True
    )
    began = said = time.monotonic()
    failed, done, minutes, spent, helped = list[int](), 0, 0.0, 0.0, 0
    met = Counter[str]()
    for ended, seconds in _played(seeds, jobs, steps, trials):
        kept.note(f"seed {ended.trial.seed}", passed=ended.broke is None)
        met.update(ended.met)
        done, minutes, spent = done + 1, minutes + ended.minutes, spent + seconds
        helped += ended.by_an_operator
        if ended.broke is not None:
            failed.append(ended.trial.seed)
            _print_failure(ended, steps, trials)
        if time.monotonic() - said >= EVERY:
            said = time.monotonic()
            print(f"{done} of {len(seeds)} seeds, {len(failed)} failed, {said - began:.0f} s", flush=True)
    rate = f"{done / spent:.2f} seeds/s/core, {minutes / done:.1f} virtual minutes a seed" if done else "nothing to do"
    count = f"{done} seeds, {len(failed)} failed, {helped} needed an operator"
    print(f"{count}, in {time.monotonic() - began:.0f} s with {jobs} jobs: {rate}")
    for kind, times in sorted(met.items()):
        print(f"{times:6d} seeds: {kind}")
    if failed:
        print(f"failed: {' '.join(map(str, sorted(failed)))}")
    return 1 if failed else 0


def _played(seeds: Sequence[int], jobs: int, steps: int, trials: Trials) -> Iterator[tuple[Ended, float]]:
    one = partial(play_seed, steps=steps, trials=trials)
    if jobs < 2:
        yield from map(one, seeds)
        return
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        yield from pool.imap_unordered(one, seeds)


def _calm_rate() -> float:
    began = time.process_time()
    for seed in range(CALM_SEEDS):
        Sim(seed).run(CALM_MINUTES * 60)
    return CALM_SEEDS / (time.process_time() - began)


# ---- timelines


def _print_failure(ended: Ended, length: int, trials: Trials) -> None:
    """Print the failed check, the shrunk walk and the end of its timeline."""
    seed, steps = ended.trial.seed, ended.trial.steps
    shown = ended.story[-LAST_LINES:]
    print(f"\n== seed {seed} fails: {ended.broke}")
    print(f"   {ended.trial.instances} instances, and of its walk these {len(steps)} steps are enough:")
    print("\n".join(f"   {step}" for step in steps))
    print(f"   the last {len(shown)} of {len(ended.story)} lines:")
    print("\n".join(shown))
    again = f"python -m tests.simulation{trials.option} --first {seed} --seeds 1 --steps {length} --story"
    print(f"== all of it: {again}\n", flush=True)


def _print_timelines(seeds: Sequence[int], steps: int, trials: Trials) -> int:
    broken = 0
    for seed in seeds:
        ended = trials.play(trials.draw(seed, steps))
        broken += ended.broke is not None
        print("\n".join(ended.story))
        print(f"seed {seed}: {ended.broke or 'all promises held'}; {ended.minutes:.1f} virtual minutes; {ended.trace}")
    return 1 if broken else 0


if __name__ == "__main__":
    raise SystemExit(main())
