"""Draws the TLS settings of a walk, and the agents' login. The agent's table of refused pairs limits both."""

import random
from collections.abc import Collection
from itertools import takewhile

from agent.model.settings import combinations
from tests.simulation.simulator.machines import TlsSetting
from tests.simulation.simulator.walks.features import HANDOVERS, Feature, known_as


def steps_between(old: str, new: str) -> tuple[TlsSetting, ...]:
    """Return the settings of a change of mode, from the first to the last (docs/tasks/tls.md)."""
    if "off" in (old, new):
        return TlsSetting(old), TlsSetting(new if old == "off" else old, "off"), TlsSetting(new)
    return TlsSetting(old), TlsSetting(old, new), TlsSetting(new, old), TlsSetting(new)


def draw_tls_and_login(chance: random.Random, features: Collection[Feature]) -> tuple[tuple[TlsSetting, ...], bool]:
    """Return the fleet's TLS settings and those to come, and whether agents log in by password. None is refused."""
    mode = "files" if Feature.FILES in features else "ca" if Feature.CA in features else "off"
    ways = [steps_between(mode, each) for each in ("off", "files", "ca") if each != mode]
    if Feature.ADOPT in features and mode == "ca":
        ways = [steps_between("ca", "off")[1:]]  # the old cluster has no TLS
    elif Feature.TLS_CHANGE in features and not features & HANDOVERS:
        ways = [way[chance.randrange(len(way) - 1) :] for way in ways]  # some steps are done
    ways = [way for way in ways if not any(_clashes(each, known_as(features)) for each in way)]
    way = chance.choice(ways)[: None if Feature.TLS_CHANGE in features else 1]
    if Feature.AUTH not in features:
        return way, False
    by_certificate = tuple(
        takewhile(lambda each: not _clashes(each, {combinations.Feature.AUTH_WITHOUT_PASSWORD}), way)
    )
    is_plain_beside = Feature.ADOPT in features and mode == "ca"
    if len(by_certificate) >= min(2, len(way)) and not is_plain_beside and chance.random() < 0.5:
        return by_certificate, False
    return way, True


def _clashes(setting: TlsSetting, found: Collection[combinations.Feature]) -> bool:
    return combinations.clash(combinations.of_tls(setting.mode, setting.also), found) is not None
