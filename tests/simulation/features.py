"""The features that a seed draws for its fleet, each independently of the others, and the table of their pairs."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum
from itertools import combinations


class Feature(StrEnum):
    ARCHIVE = "archive"
    KEPT = "kept"  # volumes
    LAUNCHES_FIRST = "policy"  # the group's maintenance policy; see `Health`
    FILES = "files"  # the TLS mode
    VERSIONS = "versions"  # two minor versions of etcd
    OLDER = "older"  # some agents are of an older release
    ADOPT = "adopt"
    RELEASE = "release"


CHOICES: tuple[Mapping[Feature, float], ...] = (
    {Feature.ARCHIVE: 0.65},
    {Feature.KEPT: 0.35},
    {Feature.LAUNCHES_FIRST: 0.25},
    {Feature.FILES: 0.25},
    {Feature.VERSIONS: 0.25},
    {Feature.OLDER: 0.25},
    {Feature.ADOPT: 0.12, Feature.RELEASE: 0.12},
)
"""Each is drawn by itself, and gives at most one of its features, with these probabilities."""

HANDOVERS = frozenset({Feature.ADOPT, Feature.RELEASE})


def features_of(seed: int, also: Collection[Feature] = ()) -> frozenset[Feature]:
    """Return the features that the seed draws, and `also` these."""
    drawn = set(also)
    for choice in (each for each in CHOICES if not each.keys() & also):
        chance = random.Random(f"{min(choice)} {seed}")
        drawn.update(chance.choices([*choice, None], [*choice.values(), 1 - sum(choice.values())]))
    return frozenset(drawn - {None})


def may_be_combined(features: Collection[Feature]) -> bool:
    return all(len(choice.keys() & features) < 2 for choice in CHOICES)


def table_of_pairs(fleets: Iterable[Collection[Feature]]) -> str:
    """Return how many fleets had each pair of features. The diagonal counts each feature; `-` cannot be combined."""
    order = list(Feature)
    seen = Counter((a, b) for fleet in fleets for a in fleet for b in fleet)
    lines = [" " * 9 + "".join(f"{each:>9}" for each in order)]
    for row, a in enumerate(order):
        cells = (seen[a, b] if may_be_combined({a, b}) else "-" for b in order[: row + 1])
        lines.append(f"{a:9}" + "".join(f"{each:>9}" for each in cells))
    times, a, b = min((seen[a, b], a, b) for a, b in combinations(order, 2) if may_be_combined({a, b}))
    return "\n".join((*lines, f"the rarest pair is {a} with {b}: {times} seeds"))
