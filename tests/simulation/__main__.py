"""`make simulate`: run random walks, and print the timeline of each seed that fails.

    python -m tests.simulation [--seeds 1000] [--first 0] [--jobs 2] [--steps 20] [--also kept adopt]
    python -m tests.simulation --first 4711 --seeds 1 --story       prints one whole timeline

With `--as-in-tests`, a seed gives the same fleet and walk as in the tests (see `features.like_a_users`). Rates use CPU
time, so they do not depend on the machine's load.
"""

import argparse
import multiprocessing
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from agent.model.decision.advice import Do
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.features import Feature, like_a_users, table_of_pairs
from tests.simulation.simulator.walks.seeds import STEPS, Ended, Trial, play, play_seed, trial_of
from tools.suites import results

LAST_LINES = 60
CALM_SEEDS = 5
CALM_MINUTES = 15
EVERY = 30
"""Seconds between two lines of progress."""

ADVICE = tuple(f"advice: {each}" for each in Do)
MANY, AT_LEAST_ONE_IN = 3000, 150
"""In a run of that many seeds, each kind of advice must be followed in that share of them."""


def main() -> int:
    chosen = _parser().parse_args()
    seeds = range(chosen.first, chosen.first + chosen.seeds)
    trials = [_trial_of(seed, chosen) for seed in seeds]
    if chosen.story:
        return _print_timelines(trials)
    return _run([each for each in trials if chosen.results.is_due(f"seed {each.seed}")], chosen)


def _trial_of(seed: int, chosen: argparse.Namespace) -> Trial:
    return trial_of(seed, chosen.steps, chosen.also if chosen.as_in_tests else like_a_users(seed, chosen.also))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation", description="Seeded walks through a whole fleet"
    )
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1000, help="the number of seeds")
    parser.add_argument("--jobs", type=int, default=2, help="processes")
    parser.add_argument("--steps", type=int, default=STEPS, help="faults in each walk")
    parser.add_argument("--also", nargs="+", type=Feature, choices=list(Feature), default=(), help="for every seed")
    parser.add_argument("--as-in-tests", action="store_true", help="draw no production setup, age or window")
    parser.add_argument("--story", action="store_true", help="print the whole timeline of each seed, failed or not")
    results.add_option(parser)
    return parser


def _run(trials: Sequence[Trial], chosen: argparse.Namespace) -> int:
    print(
        f"calm: {_calm_rate():.1f} seeds/s/core, of {CALM_MINUTES} virtual minutes of three instances each", flush=True
    )
    began = said = time.monotonic()
    failed, done, minutes, spent, helped = list[int](), 0, 0.0, 0.0, 0
    met, fleets = Counter(dict.fromkeys(ADVICE, 0)), list[frozenset[Feature]]()
    for ended, seconds in _played(trials, chosen.jobs):
        chosen.results.note(f"seed {ended.trial.seed}", passed=ended.broke is None)
        met.update(ended.met)
        fleets.append(ended.trial.features)
        done, minutes, spent = done + 1, minutes + ended.minutes, spent + seconds
        helped += ended.by_an_operator
        if ended.broke is not None:
            failed.append(ended.trial.seed)
            _print_failure(ended, chosen)
        if time.monotonic() - said >= EVERY:
            said = time.monotonic()
            print(f"{done} of {len(trials)} seeds, {len(failed)} failed, {said - began:.0f} s", flush=True)
    rate = f"{done / spent:.2f} seeds/s/core, {minutes / done:.1f} virtual minutes a seed" if done else "nothing to do"
    count = f"{done} seeds, {len(failed)} failed, {helped} needed an operator"
    print(f"{count}, in {time.monotonic() - began:.0f} s with {chosen.jobs} jobs: {rate}")
    print(table_of_pairs(fleets))
    for kind, times in sorted(met.items()):
        print(f"{times:6d} seeds: {kind}")
    if failed:
        print(f"failed: {' '.join(map(str, sorted(failed)))}")
    rare = [each for each in ADVICE if met[each] < done // AT_LEAST_ONE_IN] if done >= MANY and not chosen.also else []
    if rare:
        print(f"too rare to count as checked: {', '.join(rare)}")
    return 1 if failed or rare else 0


def _played(trials: Sequence[Trial], jobs: int) -> Iterator[tuple[Ended, float]]:
    if jobs < 2:
        yield from map(play_seed, trials)
        return
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        yield from pool.imap_unordered(play_seed, trials)


def _calm_rate() -> float:
    began = time.process_time()
    for seed in range(CALM_SEEDS):
        Sim(seed).run(CALM_MINUTES * 60)
    return CALM_SEEDS / (time.process_time() - began)


# ---- timelines


def _print_failure(ended: Ended, chosen: argparse.Namespace) -> None:
    """Print the failed check, the shrunk walk and the end of its timeline."""
    seed, steps = ended.trial.seed, ended.trial.steps
    shown = ended.story[-LAST_LINES:]
    print(f"\n== seed {seed} fails: {ended.broke}")
    print(f"   {ended.trial.instances} instances with: {', '.join(sorted(ended.trial.features)) or 'no feature'}")
    print(f"   of its walk these {len(steps)} steps are enough:")
    print("\n".join(f"   {step}" for step in steps))
    print(f"   the last {len(shown)} of {len(ended.story)} lines:")
    print("\n".join(shown))
    forced = f" --also {' '.join(chosen.also)}" if chosen.also else ""
    forced += " --as-in-tests" if chosen.as_in_tests else ""
    again = f"python -m tests.simulation --first {seed} --seeds 1 --steps {chosen.steps}{forced} --story"
    print(f"== all of it: {again}\n", flush=True)


def _print_timelines(trials: Sequence[Trial]) -> int:
    broken = 0
    for trial in trials:
        ended = play(trial)
        broken += ended.broke is not None
        print("\n".join(ended.story))
        verdict = ended.broke or "all promises held"
        print(f"seed {trial.seed}: {verdict}; {ended.minutes:.1f} virtual minutes; {ended.trace}")
    return 1 if broken else 0


if __name__ == "__main__":
    raise SystemExit(main())
