"""`recover --from` a member without an agent, a data directory and an entry of quarantine/, end to end."""

import re
import shlex

import pytest

from lab.etcd import members
from tests.kit.lab.handover import SETTINGS, WITHIN_S, Scene, Scenes, scenes
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.recovery import generations, keys, terminate_together, wait_formed

__all__ = ["scenes"]

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SURE = ("--yes", "--replace-living-cluster")


def values(scene: Scene, generation: int) -> dict[str, str]:
    wait_formed(scene.lab, generation, WITHIN_S)
    wait_whole(scene.lab, 3, WITHIN_S)
    return wait_until(lambda: members.get_prefix(scene.leader()[0], "only/"), WITHIN_S, "a read")


def write(scene: Scene, key: str) -> None:
    wait_until(lambda: members.acknowledged(scene.leader()[0], key, "it"), WITHIN_S, "a write")


@pytest.mark.every_line
def test_following_the_advice_keeps_what_only_the_old_members_have(scenes: Scenes) -> None:
    """Then the generation is replaced, and comes back from an entry of quarantine/. No log archive helps."""
    scene = scenes.to_adopt(settings={**SETTINGS, "snapshots": {**SETTINGS["snapshots"], "archive_interval": "0s"}})
    lab = scene.lab
    scene.run("adopt", *scene.urls, "--yes")
    write(scene, "only/old")
    wait_until(lambda: len({each.revision for each in scene.statuses().values()}) == 1, WITHIN_S, "all to apply it")
    lost = scene.fleet()
    terminate_together(lab, *lab.instances())
    wait_until(
        lambda: sum(each.id not in lost and each.agent_listens() for each in lab.instances()) == 3, WITHIN_S, "agents"
    )
    wait_until(lambda: all(each.role != "leader" for each in scene.statuses().values()), WITHIN_S, "no leader")

    def advice() -> list[str]:
        command = scene.begin("recover", "--dry-run")
        return re.findall(r"`(recover --from http\S+)` saves", command.ends(1))

    (first,) = wait_until(advice, WITHIN_S, "the advice to save their writes")
    scene.run(*shlex.split(first), "--dry-run")
    assert not keys(lab, "snapshots/000000/")
    (second,) = re.findall(r"`etcd-asg-agent (recover .*)`", scene.run(*shlex.split(first), "--yes", code=1))
    assert "answer at" in scene.run(*shlex.split(second), *SURE, code=1)
    assert generations(lab) == [1]
    for name in lab.servers():
        lab.on_server(name, "kill-etcd")
    scene.run(*shlex.split(second), *SURE)
    assert values(scene, 2) == {"only/old": "it"}

    write(scene, "only/new")
    leader = next(each for each in lab.instances() if each.address == scene.leader()[0])
    assert "etcd runs on" in scene.run("recover", "--from", str(leader.disk), "--dry-run", on=leader, code=1)
    scene.run(*shlex.split(second), *SURE)
    assert values(scene, 3) == {"only/old": "it"}

    def entries() -> list[str]:
        return re.findall(r"\S+-g000002-\S+", scene.run("quarantine", "list", on=leader))

    (entry,) = wait_until(entries, WITHIN_S, "the entry of generation 2")
    wait_until((leader.disk / "quarantine" / entry / "identity.json").exists, WITHIN_S, "the end of its move")
    assert "of generation 2: it replaces ALL of generation 3" in scene.run("recover", "--from", entry, *SURE, on=leader)
    assert values(scene, 4) == {"only/old": "it", "only/new": "it"}
    assert entries() == [entry]
