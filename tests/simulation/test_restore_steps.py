"""`recover --from-copy`, `--planned` and `--as-of`: the order of their writes, and what precedes the first one."""

import json
import re
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from itertools import groupby

import pytest

from agent.model.arrivals import STOP_REASON
from agent.model.hold import Hold
from tests.simulation.scenes.restore_scenes import (
    FROM_COPY,
    SETTLES_S,
    Scene,
    as_of,
    clusters,
    denial,
    from_copy,
    is_fenced,
    is_restored,
    kill,
    planned,
    planned_again,
    serving,
    serving_site,
    with_writes,
)
from tests.simulation.simulator.operators.sites import Effect, Process

pytestmark = pytest.mark.tier("push")

KINDS = {
    r"snapshots/000000/": "import",
    r"snapshots/": "deletion",
    r"hold\.json": "hold",
    r"^etcd": "alarm",
    r"old-site\.json": "note",
    r"old/generations": "old-record",
    r"new/generations": "new-record",
}
ORDERS = {
    planned: "import hold alarm hold import hold old-record hold new-record note",
    planned_again: "import hold old-record hold new-record note",
    from_copy: "import new-record old-record note",
    as_of: "import deletion hold alarm hold old-record hold",
}


@pytest.mark.parametrize(("begin", "order"), ORDERS.items())
def test_the_order_of_writes(begin: Callable[[], Scene], order: str) -> None:
    kinds = (next(kind for key, kind in KINDS.items() if re.search(key, each)) for each in with_writes(begin)[1])
    assert [kind for kind, _ in groupby(kinds)] == order.split()


@pytest.mark.parametrize("hold", ["garbage", Hold("mallory", STOP_REASON, datetime(2026, 1, 1, tzinfo=UTC)).to_json()])
def test_no_forgery_keeps_as_of_from_stopping_the_writes(hold: str) -> None:
    scene = as_of()
    site = scene.sites.old
    site.store("hold.json", hold)
    site.store("generations/000002/formed.json", "garbage")  # the next generation skips this number
    done = scene.recover("ann")
    assert done.code == 0, done.screen.getvalue()
    assert "etcd" in done.writes, "it raises the alarm"
    assert (site.newest().generation, site.held_since) == (3, None)
    assert serving(scene.sites) == clusters(scene.sites)[1:]


def test_as_of_goes_on_without_a_stop_if_etcd_refuses_the_login() -> None:
    scene = as_of()
    process = Process(scene.sites, "ann")
    process.has_root = False
    process.run(scene.sites.new, *scene.words, "--no-keep-locks", "--no-keep-accounts")
    said = process.screen.getvalue()
    assert process.code == 0, said
    assert "the writes cannot be stopped first" in said
    scene.sites.run(SETTLES_S)
    assert serving(scene.sites) == clusters(scene.sites)[1:] != []


def test_without_the_role_root_a_move_is_refused_before_any_write() -> None:
    scene = planned()
    process = Process(scene.sites, "ann")
    process.has_root = False
    process.run(scene.sites.new, *scene.words)
    assert (process.code, process.writes) == (1, [])
    assert "role root" in process.screen.getvalue()


def test_no_site_is_stopped_for_a_bucket_that_refuses_the_operator() -> None:
    first = next(number for number, each in enumerate(with_writes(planned)[1]) if each.startswith("new/"))
    done = planned().recover("ann", {first: denial})
    assert (done.code, [each for each in done.writes if not each.startswith("new/")]) == (1, [])


def test_a_move_looks_again_between_the_prompt_and_the_stop() -> None:
    def hold_here(process: Process, effect: Effect) -> object:
        process.sites.new.hold()
        return effect()

    done = planned().recover("ann", {0: hold_here})
    assert (done.code, [each for each in done.writes if not each.startswith("new/")]) == (1, [])


def test_after_its_fence_a_move_needs_only_the_buckets_and_reports_the_last_state() -> None:
    def ec2_fails(process: Process, effect: Effect) -> object:
        process.clients.shell.faults.down = frozenset({"ec2"})
        return effect()

    scene, fence = planned(), with_writes(planned)[1].index("old/generations/000002.json")
    done = replace(scene, words=(*scene.words, "--json")).recover("ann", {fence: ec2_fails})
    assert done.code == 0, done.screen.getvalue()
    result = json.loads(re.search(r"(?ms)^{.*^}", done.screen.getvalue())[0])
    assert (
        result["plan"]["copy"]["revision"]
        == scene.sites.new.newest().seed.revision
        == clusters(scene.sites)[0].committed.revision
    )


def test_a_fence_whose_stop_names_no_record_is_completed_without_planned() -> None:
    scene, fence = planned(), with_writes(planned)[1].index("old/generations/000002.json")
    scene.recover("ann", {fence: kill})
    scene.sites.run(1)  # an import's name has whole seconds
    old = scene.sites.old
    old.store("hold.json", Hold("ann", STOP_REASON, old.now, 1).to_json())

    refused = scene.recover("bob")
    assert (refused.code, is_restored(scene.sites)) == (1, False)
    assert "without --planned" in refused.screen.getvalue()

    done = Process(scene.sites, "bob").run(scene.sites.new, *FROM_COPY)
    assert done.code == 0, done.screen.getvalue()
    assert scene.sites.new.newest().seed.revision == clusters(scene.sites)[0].committed.revision


@pytest.mark.parametrize(("begin", "ahead"), [(as_of, 1000), (from_copy, 1000), (planned, 0)])
def test_a_damaged_newest_snapshot_is_passed_over(begin: Callable[..., Scene], ahead: int) -> None:
    """One that is ahead of the log archive is fetched without a replay."""
    site = serving_site()
    real = site.newest_manifest()
    name = replace(real.name, revision=real.name.revision + 1)
    site.store(name.data_key, "torn")
    site.store(name.manifest_key, replace(real, name=name, raft_index=real.raft_index + ahead).to_json())
    site.run(2)
    scene = begin(site)
    done = scene.recover("ann")
    assert (done.code, is_restored(scene.sites)) == (0, True), done.screen.getvalue()


def test_a_repeat_does_not_fence_a_site_that_a_colleague_excludes_during_its_prompt() -> None:
    def answer(_: str) -> str:
        Process(sites, "cy").run(sites.new, *FROM_COPY, "--exclude", "old-site")
        return "prod"

    scene = from_copy()
    sites, repeat = scene.sites, Process(scene.sites, "bob")
    scene.recover("ann", {with_writes(from_copy)[1].index("new/generations/000002.json"): kill})
    repeat.prompt = answer
    repeat.run(sites.new, *FROM_COPY[:3])
    assert (repeat.code, is_fenced(sites)) == (1, False)
    assert "the old site was excluded" in repeat.screen.getvalue()
