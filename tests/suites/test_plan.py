"""What the release check and the night run, and what they draw."""

import re

from tools.suites import plan
from tools.suites.shards import Shard
from tools.suites.tiers import SUITES


def test_the_draw_of_a_release_follows_from_its_version():
    this, following = plan.release_check("0.4.0"), plan.release_check("0.5.0")
    assert this == plan.release_check("0.4.0.dev0")
    assert [each for each in this if this[each] == following[each]] == []


def test_each_night_draws_other_seeds():
    assert plan.night("1")["simulate"] != plan.night("2")["simulate"]


def test_the_release_check_runs_its_whole_tier():
    for suite in {*SUITES} - {"checkout", "arm64"}:  # all of their tests are for the night
        assert re.fullmatch(rf"(suite SUITE=)?{suite} TIERS=release SEED=\d+", plan.release_check("0.4.0")[suite])


def test_the_night_runs_each_shard_of_each_suite():
    for suite in SUITES:
        pattern = rf"^(?:suite SUITE=)?{suite} (?:SHARD=(\S+) )?SEED=\d+$"
        shards = re.findall(pattern, "\n".join(plan.night("1").values()), re.MULTILINE)
        assert sorted(case for each in shards for case in Shard.parse(each or "1/1").of(range(50))) == [*range(50)]
