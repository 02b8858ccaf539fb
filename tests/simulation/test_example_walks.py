"""Random walks with the production example's settings, among whose faults are those that its settings act on."""

import random
from dataclasses import replace

import pytest

from agent.model.memory.cluster import LONG_SILENT
from tests.simulation.scenes.scenarios import seeds
from tests.simulation.simulator.health import BOOT_SECONDS
from tests.simulation.simulator.walks.features import IN_PRODUCTION, Feature
from tests.simulation.simulator.walks.group_faults import ReplacementFaults
from tests.simulation.simulator.walks.seeds import STEPS, Trial, in_production, play, steps_of
from tests.simulation.simulator.walks.walk import Step


def example_trial(seed: int, *also: Feature) -> Trial:
    """With an odd seed, a majority may hang for good."""
    trial = replace(in_production(seed), features=IN_PRODUCTION.union(also), more=(ReplacementFaults,))
    chance = random.Random(f"example {seed}")
    first, *others = steps_of(chance, STEPS // 2, trial.parts, is_fatal=bool(trial.fatal))
    silence = Step("silence_one", chance.getrandbits(32), 0)  # in a damaged cluster it seldom finds a target
    # A replacement that waits for a kept volume runs no agent yet, so the voters' agents complete the hook, and later.
    completion = LONG_SILENT.total_seconds() if Feature.KEPT in also else BOOT_SECONDS
    around_the_completion = replace(first, pause=completion + chance.uniform(-15, 30), moment="")
    return replace(trial, steps=(silence, around_the_completion, *others))


@pytest.mark.tier("release")
@pytest.mark.parametrize("seed", seeds(200, short=4))
def test_no_step_of_the_example_loses_a_write_or_ends_a_needed_member(seed: int) -> None:
    ended = play(example_trial(seed))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-60:]))


@pytest.mark.tier("release")
@pytest.mark.parametrize("seed", seeds(50, short=2))
def test_nor_does_one_with_kept_volumes(seed: int) -> None:
    ended = play(example_trial(seed, Feature.KEPT))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-60:]))
