"""`recover --as-of` while a generation serves that began after its time: that cluster is stopped and read."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.model.ids import GenerationNumber
from tests.simulation.scenes.restore_scenes import SURE, Scene, as_of, clusters, ctrl_c, serving, serving_site
from tests.simulation.simulator.operators.sites import Process, Sites
from tests.simulation.simulator.sim import Sim

pytestmark = pytest.mark.tier("push")


def after_a_restore() -> Scene:
    scene = as_of()
    assert scene.recover("dee").code == 0
    return once_generation_2_serves(scene)


def after_a_recovery() -> Scene:
    site = serving_site()
    words = ("recover", "--as-of", site.now.replace(microsecond=0).isoformat(), *SURE)
    site.run(2)
    for name in sorted(site.machines)[:2]:
        site.terminate(name)
        site.launch()
    return once_generation_2_serves(Scene(Sites(site, site), words, saved=None, manual=""))


def once_generation_2_serves(scene: Scene) -> Scene:
    site = scene.sites.old
    site.run_until(lambda: site.newest().generation == 2 and site.whole(), within=900)
    site.run(10)
    return scene


def with_a_forged_record() -> Scene:
    """The newest valid record is a copy with the same cluster ID. An invalid one keeps the agents from following it."""
    scene = after_a_restore()
    site = scene.sites.old
    Sim.store(site, "generations/000004.json", replace(site.newest(), generation=GenerationNumber(4)).to_json())
    Sim.store(site, "generations/000005.json", "garbage")
    return scene


def with_deleted_records() -> Scene:
    scene = after_a_restore()
    scene.sites.old.empty_bucket("generations/")
    return scene


SCENES = pytest.mark.parametrize(
    "begin", [with_a_forged_record, after_a_restore, after_a_recovery, with_deleted_records]
)


@SCENES
def test_the_quorum_that_answers_is_stopped_and_read(begin: Callable[[], Scene]) -> None:
    scene = begin()
    done = Process(scene.sites, "ann").run(scene.sites.new, *scene.words, "--keep-locks", "--keep-accounts")
    said = done.screen.getvalue()
    assert done.code == 0, said
    assert "generation 2 is on hold and refuses puts" in said
    assert "no quorum" not in said
    assert "it kept its quorum" not in said, "the followers stop only for a hold that names their generation"
    assert serving(scene.sites) == clusters(scene.sites)[2:] != []


@SCENES
def test_an_interrupted_stop_brings_that_cluster_back(begin: Callable[[], Scene]) -> None:
    alarm = begin().recover("ann").writes.index("etcd")
    scene = begin()
    scene.sites.old.hold()  # so no agent disarms the alarm
    done = scene.recover("ann", {alarm: ctrl_c})
    assert "generation 2 takes writes again" in done.screen.getvalue()
    assert not clusters(scene.sites)[1].alarms


def test_a_stop_does_not_make_the_agents_follow_a_forged_record() -> None:
    """The stop's alarm makes them read the records. They would fence the members whose accounts are to be read."""
    scene = after_a_restore()
    site = scene.sites.old
    site.store("generations/000004.json", replace(site.newest(), generation=4, token="forged").to_json())

    refused = Process(scene.sites, "ann").run(site, *scene.words, "--keep-locks", "--keep-accounts")
    assert refused.code == 1
    assert not refused.writes

    done = Process(scene.sites, "ann").run(site, *scene.words, "--no-keep-locks", "--keep-accounts")
    assert done.code == 0, done.screen.getvalue()
    assert "etcd" not in done.writes
    assert [lineage.token for lineage in serving(scene.sites)] == [site.records[5].token]
