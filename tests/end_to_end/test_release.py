"""`release` hands a cluster to static members, which are started with the printed flags, while clients write."""

import pytest

from tests.kit.lab.handover import GRACE_S, Scene, Scenes, Security, scenes, serving
from tests.kit.lab.harness import wait_whole
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.recovery import assert_no_recovery, generations, wait_formed
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Blocks, runs
from tests.kit.releases import Release
from tests.kit.selection import only

__all__ = ["scenes"]

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def formed(scenes: Scenes, security: Security = Security.PLAIN) -> Scene:
    scene = scenes.group(3, security)
    wait_formed(scene.lab, 1)
    scene.wait_fleet_alone()
    return scene


@pytest.mark.tier("release")
@pytest.mark.parametrize("security", only([Security.PLAIN, Security.TLS], Security.PLAIN))
def test_static_members_take_over_and_no_agent_recovers(scenes: Scenes, security: Security) -> None:
    scene = formed(scenes, security)
    term = scene.leader()[1].raft_term
    new = scene.add_servers("a", "b", "c")
    with serving(scene):
        scene.release(*new)
        assert scene.voters() == {"a", "b", "c"} | scene.fleet()
        scene.run("release", "--finish", "--yes")
        scene.wait_servers_alone()
    assert scene.leader()[1].raft_term == term + 1
    after = scene.members()
    scene.lab.terminate("any")
    assert_no_recovery(scene.lab, 2 * GRACE_S + 10, lambda: scene.members() == after)
    assert not any(each.etcd_pids for each in scene.lab.instances())


def test_back_removes_the_new_members_and_one_that_never_started(scenes: Scenes) -> None:
    scene = formed(scenes)
    before = scene.members()
    *started, never = scene.add_servers("a", "b", "c")
    with serving(scene):
        scene.release(*started)
        scene.step_until(lambda: len(scene.members()) == 6, "release", never)
        scene.run("release", "--back", "--yes")
        scene.wait_servers_ended()
        assert scene.members() == before
        scene.lab.terminate("any")
        scene.wait_fleet_alone()
    wait_whole(scene.lab, 3)
    assert generations(scene.lab) == [1]


def test_released_agents_hand_their_cluster_over_to_this_command(release: Release, scenes: Scenes) -> None:
    scene = scenes.group(**Versions(release, scenes.folder).lab)
    wait_formed(scene.lab, 1)
    scene.wait_fleet_alone()
    assert not any(map(runs_this_checkout, scene.lab.instances()))
    new = scene.add_servers("a", "b", "c")
    with serving(scene):
        scene.release(*new)
        scene.run("release", "--finish", "--yes")
        scene.wait_servers_alone()
    assert generations(scene.lab) == [1]


@runs("move-in.md#release")
def test_the_page_releases(scenes: Scenes, blocks: Blocks) -> None:
    scene = formed(scenes)
    scene.add_servers("a", "b", "c")
    output = scenes.folder / "output"
    output.touch()
    with serving(scene), scene.starting_what_is_printed(output):
        for block in blocks:
            type_on(scene.lab, "any", scene.filled(block), first=f"exec > >(tee -a {output})")
        scene.wait_servers_alone()
