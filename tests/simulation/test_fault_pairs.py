"""Every fault once, just before a termination that makes kept volumes move. Random walks seldom meet these pairs."""

import zlib
from collections.abc import Iterator

import pytest

from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.seeds import Trial, play
from tests.simulation.simulator.walks.walk import FAULTS, Step

KEPT = frozenset({Feature.KEPT, Feature.HOOKS})
SCENES = {  # features, instances, the termination
    "all-leave": (KEPT, 3, "leave_all"),
    "release": (KEPT | {Feature.RELEASE}, 1, "lose"),
    "some-end": (KEPT, 3, "lose_some"),
}
ON_EACH_PUSH = ("release:partition", "release:wipe")
"""No agent can end these moves."""


def faults_with(features: frozenset[Feature]) -> list[str]:
    parts = Trial(0, features).parts
    added = {name for part in parts for name in part.adds}
    left_out = {name for part in parts for name in (*part.leaves_out, *part.leaves_out_unless_fatal)}
    return sorted({*FAULTS, *added} - left_out)


def pairs() -> Iterator[object]:
    for scene, (features, instances, termination) in SCENES.items():
        for fault in faults_with(features):
            name = f"{scene}:{fault}"
            seed = zlib.crc32(name.encode())
            steps = Step(fault, seed, 10), Step(termination, seed + 1, 2)
            trial = Trial(seed, features, steps, instances, settles=Feature.RELEASE not in features)
            yield pytest.param(trial, id=name, marks=pytest.mark.tier("push" if name in ON_EACH_PUSH else "release"))


@pytest.mark.parametrize("trial", list(pairs()))
def test_the_advice_heals_a_fault_beside_a_termination(trial: Trial) -> None:
    ended = play(trial)
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-60:]))
