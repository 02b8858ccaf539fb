"""The history names each upgrade, in place or by a replacement, and each edit of a settings file."""

from dataclasses import replace

from agent.summary.upgrades import Upgrades
from agent.summary.values import Role, Row
from agent.summary.views import SettingsFile
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, D
from tests.summary.scene import Scene


def member(name: str, etcd: str | None = "3.5.1", agent: str | None = "0.7.0") -> Row:
    return Row(name, Role.VOTER, member=name[-1], etcd_version=etcd, agent_version=agent)


def told(scene: Scene, *tables: list[Row]) -> list[str]:
    upgrades, texts = Upgrades(), []
    for rows in tables:
        upgrades = upgrades.after(replace(scene.summary(), members=tuple(rows)))
        texts += [change.text for change in upgrades.found]
    return texts


def test_an_upgrade_in_place_is_told_once_although_etcd_was_silent_in_between(scene: Scene) -> None:
    old = ex.status(C).version
    for answer in (ex.status(C), ex.SILENT, replace(ex.status(C), version="3.9.0")):
        scene.passes(10)
        scene.answers[C] = answer
        for name in (A, B, A):
            scene.summary(name)
    assert [text for text in scene.history(A) if "runs" in text] == [f"i-c now runs etcd 3.9.0 in place of {old}"]


def test_a_new_member_is_compared_with_those_that_it_joins(scene: Scene) -> None:
    old = [member(A), member(B)]
    joining, upgraded = member(D, None, None), member(D, "3.6.2", "0.8.0")
    assert told(scene, old, [*old, joining], [*old, upgraded], [*old, upgraded]) == [
        "i-d now runs etcd 3.6.2 in place of 3.5.1",
        "i-d now runs agent 0.8.0 in place of 0.7.0",
    ]
    assert told(scene, old, [*old, joining], [*old, member(D)]) == []


def test_an_agent_that_starts_in_a_mixed_fleet_tells_of_no_upgrade(scene: Scene) -> None:
    assert told(scene, [member(A, "3.6.2"), member(B, None)], [member(A, "3.6.2"), member(B)]) == []

    from_a_disk = replace(scene.summary(), members=(member(A, "3.6.2"),), members_confirmed_at=None)
    confirmed = replace(scene.summary(), members=(member(A, "3.6.2"), member(B)))
    assert Upgrades().after(from_a_disk).after(confirmed).found == ()


def test_an_edit_of_the_settings_file_is_told_once(scene: Scene) -> None:
    scene.agents[B].settings_file = SettingsFile(changed=("etcd.extra", "log.level"))
    for _ in range(2):
        scene.quiet_round(B)
    told = [change.text for change in scene.agents[B].changes_so_far()]
    assert told == ["the settings file on i-b was changed: etcd.extra, log.level"]
