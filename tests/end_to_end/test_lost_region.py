"""The first region vanishes under load. The second serves a prefix of the writes, and fences the first on its return.

The seed chooses the replication's delays, what it holds back, the moment of the loss, and the way of the return.
"""

import json
import random
import time
from datetime import datetime, timedelta

import pytest

from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.lab.harness import wait_whole
from tests.kit.lab.log_archive import SETTINGS, with_snapshots
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.moves import assert_fenced, assert_stays_fenced, end_in, from_copy, settlements, wait_ready
from tests.kit.lab.recovery import (
    PACE,
    acknowledged_at,
    generations,
    head,
    keys,
    report,
    wait_formed,
)
from tests.kit.lab.two_sites import OLD_PROFILE, TwoSites, two_sites
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def lose_under_load(sites: TwoSites, chance: random.Random) -> Writer:
    """Write for some seconds, while the replication may be stuck on single objects. Return the ended load."""
    stuck = chance.choice((None, "log/", "snapshots/"))
    with Writer(sites.old, sites.old.addresses(), clients=3, timeout_s=3.0, per_second=40) as load:
        load.grows(chance.randint(40, 200))
        sites.replicator.catch_up()
        if stuck:
            sites.replicator.holds_back = lambda key: key.startswith(stuck) and random.Random(key).random() < 0.3
        load.grows(chance.randint(120, 400))
        time.sleep(chance.random())
        sites.vanish()
    sites.replicator.holds_back = lambda _: False
    return load


def assert_is_the_end(sites: TwoSites, load: Writer, held: set[str], revision: int, at: datetime) -> None:
    """Compare the restored keys, and the end that the plan names, with the ledger and with the copy's objects."""
    acknowledged = {each.key: each for each in load.acknowledged}
    assert held & acknowledged.keys() == {key for key, each in acknowledged.items() if each.revision <= revision}
    assert held - acknowledged.keys() <= {each.key for each in load.failed}
    assert len(held) == revision - 1, "each revision after the first has one new key"

    end = end_in(sites.in_copy)
    assert end.written <= held
    assert revision >= end.least_revision
    assert abs(at - end.at) < timedelta(seconds=1)
    if end.written:  # a snapshot alone has its time from before its stream began
        newest = max((acknowledged[key] for key in end.written & acknowledged.keys()), key=lambda each: each.began)
        assert acknowledged_at(newest) - timedelta(seconds=newest.took_s) <= end.at
    lost = [each for key, each in acknowledged.items() if key not in held]
    report(f"{len(held)} writes are kept and {len(lost)} lost; {len(sites.replicator.pending())} objects were pending")


def served(sites: TwoSites, load: Writer) -> set[str]:
    wait_formed(sites.new, head(sites.new), 120)
    wait_whole(sites.new, 1, 120)
    held = members.get_prefix(sites.new.addresses()[0], load.prefix, 60)
    assert held is not None
    assert all(key == value for key, value in held.items())
    return set(held)


@pytest.mark.parametrize("seed", range(1, 21))
def test_the_second_region_serves_a_prefix_and_fences_the_first(tmp_path, etcd_binary, seed):
    chance, size, with_new_instances = random.Random(seed), 3 if seed % 4 == 0 else 1, seed % 3 == 0
    settings = with_snapshots(interval="10s") if seed % 2 else SETTINGS
    spec = LabSpec(instances=size, etcd=etcd_binary, settings=settings, pace=PACE)
    with two_sites(tmp_path, spec, seed=seed, longest_delay_s=chance.uniform(1.5, 5), instances=1) as sites:
        wait_whole(sites.old, size, 120)
        wait_ready(sites)
        load = lose_under_load(sites, chance)

        done = sites.operator.run(*from_copy(sites), timeout=300)
        assert done.returncode == 1, done.stdout + done.stderr
        assert "not fenced" in (done.stdout + done.stderr).lower()
        plan, held = json.loads(done.stdout)["plan"]["copy"], served(sites, load)
        assert_is_the_end(sites, load, held, plan["revision"], datetime.fromisoformat(plan["at"]))
        assert (plan["generation"], settlements(sites.new)) == (1, [])
        assert members.put(sites.new.addresses()[0], f"{load.prefix}new", f"{load.prefix}new", 30)
        restored = generations(sites.new), keys(sites.new, "snapshots/000000/")

        sites.come_back(with_new_instances=with_new_instances)
        if with_new_instances:
            wait_formed(sites.old, 2, 180)
        wait_whole(sites.old, size, 120)
        sites.replicator.catch_up()
        done = sites.operator.run(*from_copy(sites), timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        assert (generations(sites.new), keys(sites.new, "snapshots/000000/")) == restored
        assert len(settlements(sites.new)) == 1
        (assert_stays_fenced if seed % 5 == 0 else assert_fenced)(sites.old)
        assert served(sites, load) == {*held, f"{load.prefix}new"}


@pytest.mark.parametrize("shares_its_location", [False, True], ids=["another region", "same account and region"])
def test_released_agents_are_fenced_and_start_nothing(tmp_path, etcd_binary, release, shares_its_location):
    spec = LabSpec(**Versions(release, tmp_path).lab, settings=SETTINGS, pace=PACE)
    new = {"instances": 1, "etcd": etcd_binary, "agent_command": LabSpec().agent_command}
    with two_sites(tmp_path, spec, **new, **({"region": spec.region} if shares_its_location else {})) as sites:
        wait_whole(sites.old, 3, 120)
        wait_ready(sites)
        done = sites.with_profiles().run(*from_copy(sites, "--old-profile", OLD_PROFILE), timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        assert len(settlements(sites.new)) == 1
        assert_stays_fenced(sites.old)
        wait_whole(sites.new, 1, 120)
