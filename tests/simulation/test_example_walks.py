"""Random walks with the production example's settings, among whose faults are those that its settings act on."""

from __future__ import annotations

import random
from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

from tests.simulation.features import Feature
from tests.simulation.group_faults import ReplacementFaults
from tests.simulation.machines import TlsSetting
from tests.simulation.scenarios import seeds
from tests.simulation.seeds import STEPS, Trial, play, steps_of

FEATURES = frozenset({Feature.ARCHIVE, Feature.HOOKS, Feature.LAUNCHES_FIRST, Feature.CA})
EXAMPLE = partial(
    Trial,
    features=FEATURES,
    more=(ReplacementFaults,),
    settings=frozenset({"replace_unhealthy"}),
    hung_grace=timedelta(minutes=1),
    archive_interval=3,
    tls=(TlsSetting("ca"),),
)


def example_trial(seed: int) -> Trial:
    """With an odd seed, a majority may hang for good."""
    trial = EXAMPLE(seed, fatal=0.5 * (seed % 2))
    steps = steps_of(random.Random(f"example {seed}"), STEPS // 2, trial.parts, is_fatal=bool(trial.fatal))
    return replace(trial, steps=steps)


@pytest.mark.tier("release")
@pytest.mark.parametrize("seed", seeds(200, short=4))
def test_no_step_of_the_example_loses_a_write_or_ends_a_needed_member(seed: int) -> None:
    ended = play(example_trial(seed))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-60:]))
