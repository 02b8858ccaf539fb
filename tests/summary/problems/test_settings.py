"""Status shows what runs, and says which restart would bring the settings into force."""

from dataclasses import replace

import pytest

from agent.model.etcd.credentials import Credentials
from agent.model.etcd.installation import Installation
from agent.model.host.disk import EtcdRunning, RunningSettings
from agent.model.limits import MIB
from agent.summary.views import SettingsFile
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C, D
from tests.summary.scene import Scene

CURRENT = EtcdRunning(42, settings=RunningSettings(2 << 30))
OLD_QUOTA = EtcdRunning(42, settings=RunningSettings(64 * MIB, ("quota-backend-bytes",)))


def test_a_file_that_would_not_load_is_named_on_every_instance(scene: Scene) -> None:
    scene.agents[C].settings_file = SettingsFile(fault="a typo")
    assert scene.quiet_round(C), "it is news"
    assert (
        scene.summary(B).verdict
        == f"Healthy, but {C} would not return from a reboot: the settings do not load: a typo."
    )
    assert scene.exported() == {"settings-invalid"}
    scene.agents[C].settings_file = SettingsFile()
    scene.quiet_round(C)
    assert scene.summary(B).todo == "Nothing to do."


def test_the_agent_restarts_before_etcd(scene: Scene) -> None:
    scene.agents[C].settings_file = SettingsFile(changed=tuple("abcde"))
    scene.quiet_round(C, process=OLD_QUOTA)
    s = scene.summary()
    assert s.verdict == f"Healthy, but the agent on {C} needs a restart to load changed settings: a, b, c and 2 more."
    assert s.problems[1].what == f"etcd on {C} needs a restart to apply changes: quota-backend-bytes"
    assert s.problems[1].advice[0].command == ("etcd-asg-agent", "restart", C)


def test_a_raised_quota_counts_only_once_etcd_runs_with_it(scene: Scene) -> None:
    for name in (A, B, C):
        scene.reports(name, db_size_bytes=60 * MIB)
        scene.quiet_round(name, process=OLD_QUOTA, installation=Installation("", 2 << 30, Credentials()))
    s = scene.summary()
    assert s.verdict == f"Degraded: the database on {A} is over 90% of its quota."
    assert {row.quota_bytes for row in s.members} == {64 * MIB}
    assert [step.command for step in s.advice] == [("etcd-asg-agent", "restart")]


def test_a_removed_flag_is_a_risk_until_etcd_restarts(scene: Scene) -> None:
    running = RunningSettings(2 << 30, ("unsafe-no-fsync",), (("unsafe-no-fsync", "true"),))
    scene.quiet_round(C, process=EtcdRunning(42, settings=running))
    assert scene.exported() == {"etcd-restart-due", "risky-flag"}


@pytest.mark.parametrize(
    ("seen", "ending"),
    [
        ({"process": replace(CURRENT, peer_urls=(ex.peer(D),))}, "changes: listen-peer-urls."),
        ({"etcd_version": "3.5.37"}, "changes: version (3.5.37)."),
        ({"etcd_version": "3.6.18"}, "3 of 3 voters answer."),  # an upgrade has steps of its own
        ({"etcd_version": "3.5.2"}, "3 of 3 voters answer."),  # it would not start
    ],
)
def test_other_changes_that_await_a_restart(scene: Scene, seen: dict[str, object], ending: str) -> None:
    scene.quiet_round(C, **{"process": CURRENT, **seen})
    assert scene.summary().verdict.endswith(ending)


def test_a_single_voter_is_restarted_by_hand() -> None:
    scene = Scene(first_rounds=False)
    scene.listing = ex.fleet(ex.instance(A), desired=1)
    alone = ex.a_healthy_three(A).seeing(membership=ex.membership(ex.voter(A)), fleet=scene.listing, process=OLD_QUOTA)
    scene.plays(alone)
    assert scene.summary(A).todo.startswith("Run `systemctl stop etcd`")
