"""`recover --from-copy`, `--planned` and `--as-of`, interrupted at each of their writes.

An undisturbed run finds the writes, so a new one is tested too. After the fault, another operator does what the last
lines say, or after a kill what the manual says.
"""

import re
from collections.abc import Callable
from functools import partial

import pytest

from tests.simulation.scenes.restore_scenes import (
    COLLEAGUES,
    FAILURES,
    FROM_COPY,
    SURE,
    Scene,
    as_of,
    check_claims,
    clusters,
    from_copy,
    hold,
    hold_off,
    hold_on,
    is_fenced,
    is_restored,
    kill,
    last_lines,
    lost_network,
    overwritten_hold,
    planned,
    planned_again,
    planned_to_undo,
    second_run,
    serving,
    with_writes,
)
from tests.simulation.simulator import copies
from tests.simulation.simulator.logs import Lineage, acknowledged
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.sites import EXIT_KILLED, Fault, Process

MOST_COMMANDS = 4


# ---- the next operator


def follow(scene: Scene, last: Process) -> Process | None:
    """Run the command that the last lines or the manual advise. None: there is nothing to run."""
    sites, said = scene.sites, last_lines(last) if last.code != EXIT_KILLED else scene.manual
    has_started = any(each.seed for each in serving(sites))
    if "may have later writes" in said:
        return without_planned(scene)
    if "unless `status` shows" in said and has_started:
        return None
    if printed := re.search(r"run `etcd-asg-agent (recover .*?)` again", said):
        return Process(sites, "bob").run(sites.new, *printed[1].split(), *SURE)
    if "hold off" in said and not ("again" in said and is_fenced(sites)):
        return hold(sites, "off")
    return scene.recover("bob") if re.search(r"run .* again", said) else None


def without_planned(scene: Scene) -> Process:
    """The move has failed, and says that the old site's log archive has most of the later writes."""
    old = scene.sites.old
    scene.saved = old.archive_promises.restorable(1)
    return Process(scene.sites, "bob").run(scene.sites.new, *FROM_COPY)


def follow_to_the_end(scene: Scene, last: Process | None) -> Lineage:
    """Return the one cluster that serves then."""
    for _ in range(MOST_COMMANDS):
        check_claims(last)
        if last.code == 0 or (last := follow(scene, last)) is None:
            break
    else:
        raise AssertionError("the advice does not end")
    found = serving(scene.sites)
    assert len(found) == 1, f"{len(found)} clusters serve"
    return found[0]


def interrupt(scene: Scene, fault: Fault, write: int) -> None:
    sites, saved = scene.sites, scene.saved
    first = scene.recover("ann", {write: fault})
    assert first.code or is_restored(sites), "exit 0 without a record"
    cluster = follow_to_the_end(scene, first)
    if not is_restored(sites):
        cluster = follow_to_the_end(scene, scene.recover("bob"))
    original, *restored = clusters(sites)
    assert restored == [cluster], f"{len(restored)} restored clusters have run"
    assert scene.saved is saved or fault is overwritten_hold, "a planned move gives writes up"
    wanted = acknowledged(original.committed) if scene.saved is None else scene.saved
    assert wanted
    lost = wanted - acknowledged(cluster.committed)
    assert not lost, f"{len(lost)} writes are lost"
    if "warning: a hold" in last_lines(first):
        hold(sites, "off")
    assert fault is hold_on or not any(each.held_since for each in sites.all), "a hold is left"


ON_A_PUSH = (kill, lost_network, hold_off)
CASES = [
    pytest.param(begin, fault, marks=pytest.mark.tier("push" if fault in ON_A_PUSH else "release"))
    for begin, faults in {
        planned: (*FAILURES, *COLLEAGUES),
        planned_to_undo: (kill,),
        planned_again: (*FAILURES, *COLLEAGUES),
        from_copy: (*FAILURES, second_run),
        as_of: FAILURES,
    }.items()
    for fault in faults
]


@pytest.mark.parametrize(("begin", "fault"), CASES)
def test_one_cluster_serves_with_all_that_the_plan_kept(begin: Callable[[], Scene], fault: Fault) -> None:
    (scene, writes), failures = with_writes(begin), []
    story = scene.sites.old.story
    for number, what in enumerate(writes):
        story.clear()
        try:
            copies.of_everything(scene.sites.old, partial(interrupt, scene, fault, number))
        except Broken as broken:
            failures.append(f"write {number}, {what}: {str(broken).splitlines()[0]}")
            print(failures[-1], *(each for each in story if not re.search(r"\d i-", each)), broken, sep="\n")  # noqa: T201
    assert not failures, "\n".join(failures)
