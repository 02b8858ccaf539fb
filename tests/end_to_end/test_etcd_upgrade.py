"""Upgrades and downgrades through etcd 3.5, 3.6 and 3.7: by an instance refresh, and in place.

As on AWS, an instance's etcd comes from its image, or from a binary that was installed on it later.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.etcd.calls import PASSWORD
from tests.kit.etcd.versions import of_line, pinned
from tests.kit.lab import etcd_upgrade, group
from tests.kit.lab.authentication import turn_on_auth
from tests.kit.lab.evidence import contents
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import agent_status, alert_of, member_list, stays, wait_until, wait_whole
from tests.kit.lab.observation import Watch
from tests.kit.lab.recovery import PACE, QUICK, head, manifests, on_machine, wait_formed, wait_recorded, wait_snapshot
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

FRESH_FOR_LONG = ("--set", "snapshots.interval=5m")
"""With the lab's interval of seconds, a snapshot may grow old between two commands."""


def upgradable(make_lab: MakeLab, line: str, **wanted: object) -> Lab:
    """Return a lab of three instances on this line, whose group can get the image of any line."""
    lab = make_lab(
        **{"etcd": str(of_line(line).etcd), "images": etcd_upgrade.images(), "settings": QUICK, "pace": PACE, **wanted}
    )
    wait_whole(lab, 3)
    wait_recorded(lab)
    return lab


def terminate_and_wait(lab: Lab, instance: Instance, *, smaller: bool) -> None:
    lab.aws("autoscaling").terminate_instance_in_auto_scaling_group(
        InstanceId=instance.id, ShouldDecrementDesiredCapacity=smaller
    )
    wait_until(lambda: instance.id not in {each.id for each in lab.instances()}, 60, f"{instance.id} to be gone")


def launched_since(lab: Lab, known: set[str]) -> list[Instance]:
    return [each for each in lab.instances() if each.id not in known]


def refresh(lab: Lab, line: str) -> None:
    """Give the group the image of this line, and refresh it as the Terraform module does."""
    etcd_upgrade.roll_out(lab, etcd_upgrade.IMAGES[line])
    group.refresh(lab, SkipMatching=True)
    wait_whole(lab, 3)


def upgrade(lab: Lab, *words: str) -> str:
    """Run `upgrade`, which must succeed, and return its output."""
    done = on_machine(lab, lab.instances()[0], "upgrade", *words)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def wait_ready(lab: Lab, line: str) -> None:
    """Wait until `upgrade plan` passes. The snapshot by the running version takes a moment."""
    plan = partial(on_machine, lab, lab.instances()[0], "upgrade", "plan", "--to", line)
    wait_until(lambda: plan().returncode == 0, 60, f"a clear way to {line}")


def notes(instance: Instance) -> list[str] | None:
    return (agent_status(instance) or {}).get("version_notes")


def step_back(lab: Lab, roll: etcd_upgrade.Roll, line: str) -> None:
    wait_ready(lab, line)
    assert f"Roll out etcd {line} now" in upgrade(lab, "back", "--to", line, "--no-wait", *FRESH_FOR_LONG)
    wait_until(lambda: all("a downgrade to" in str(notes(each)) for each in lab.instances()), 30, "status to say so")
    roll(line)
    assert f"for etcd {line}." in upgrade(lab, "back", "--to", line)
    wait_until(lambda: all(notes(each) == [] for each in lab.instances()), 30, "the warning to end")
    wait_until(lambda: "a lost quorum needs" not in on_machine(lab, lab.instances()[0], "status").stdout, 30, "no risk")


def there_and_back(lab: Lab, roll: etcd_upgrade.Roll) -> None:
    etcd_upgrade.step_forward(lab, roll, "3.6")
    etcd_upgrade.step_forward(lab, roll, "3.7")
    step_back(lab, roll, "3.6")
    step_back(lab, roll, "3.5")
    assert head(lab) == 1


@contextmanager
def written_to(lab: Lab, *, quiet: bool) -> Iterator[None]:
    """Under write load or, for a quiet cluster, after a few writes. No acknowledged write may be lost."""
    with Writer(lab) as writer:
        wait_until(lambda: writer.acknowledged, 30, "a write")
        if not quiet:
            yield
    if quiet:
        yield
    writer.assert_nothing_lost()


@pytest.mark.tier("release")
def test_in_place_from_3_6_to_3_7_and_back(make_lab: MakeLab, tmp_path: Path) -> None:
    folder = tmp_path / "installed"
    lab = upgradable(make_lab, "3.6", etcd=str(etcd_upgrade.install(folder, "3.6")))
    before = {each.id for each in wait_until(lambda: member_list(lab), 30, "the members")}
    roll = partial(etcd_upgrade.in_place, lab, folder)
    with written_to(lab, quiet=True):
        etcd_upgrade.step_forward(lab, roll, "3.7")
        step_back(lab, roll, "3.6")
    assert head(lab) == 1
    assert {each.id for each in wait_until(lambda: member_list(lab), 30, "the members")} == before


def test_in_place_from_3_5_to_3_7_and_back(make_lab: MakeLab, tmp_path: Path) -> None:
    """The log of the quiet cluster still holds the v2 requests of 3.5 when 3.7 replays it."""
    folder = tmp_path / "installed"
    lab = upgradable(make_lab, "3.5", etcd=str(etcd_upgrade.install(folder, "3.5")))
    before = {each.id for each in wait_until(lambda: member_list(lab), 30, "the members")}
    early = on_machine(lab, lab.instances()[0], "upgrade", "plan", "--to", "3.7.1")
    assert early.returncode == 1
    assert "From etcd 3.5 to 3.7.1 in 2 steps" in early.stdout
    assert "this instance's raft log holds" in early.stdout
    with written_to(lab, quiet=True):
        there_and_back(lab, partial(etcd_upgrade.in_place, lab, folder))
    assert {each.id for each in wait_until(lambda: member_list(lab), 30, "the members")} == before


@pytest.mark.parametrize("quiet", [True, False], ids=["quiet", "load"])
def test_by_instance_refresh_from_3_5_to_3_7_and_back(make_lab: MakeLab, quiet: bool) -> None:
    lab = upgradable(make_lab, "3.5", launch_hook_s=120, terminate_hook_s=120)
    with Watch(lab) as watch, written_to(lab, quiet=quiet):
        there_and_back(lab, partial(refresh, lab))
    assert min(len(seen.voters) for seen in watch.seen) >= 3


def test_a_cluster_whose_members_were_all_replaced_goes_there_and_back(make_lab: MakeLab, tmp_path: Path) -> None:
    """Every voter was promoted from a learner, which older patches of 3.5 forgot. At the end all disks are lost."""
    folder = tmp_path / "installed"
    lab = upgradable(make_lab, "3.5", etcd=str(etcd_upgrade.install(folder, "3.5")), terminate_hook_s=120)
    first = lab.instances()
    with Writer(lab) as writer:
        lab.scale(5)
        wait_whole(lab, 5)
        for size, each in zip((4, 3, 3), first, strict=True):
            terminate_and_wait(lab, each, smaller=len(lab.instances()) > size)
        before = {each.id for each in wait_whole(lab, 3)}
        there_and_back(lab, partial(etcd_upgrade.in_place, lab, folder))
        assert {each.id for each in wait_whole(lab, 3)} == before
    last = writer.revision
    wait_until(lambda: manifests(lab, 1)[-1]["revision"] >= last, 60, "a snapshot of all that was written")
    for each in lab.instances():
        lab.wipe(each.id)
    wait_formed(lab, 2, timeout_s=120)
    wait_whole(lab, 3)
    writer.assert_nothing_lost()


def test_an_image_with_3_6_2_or_two_steps_ahead_changes_nothing_and_is_named(make_lab: MakeLab, tmp_path: Path) -> None:
    """The 3.6.2 is a script that prints its version and records any other call: the agent must never start it."""
    bad, started = tmp_path / "etcd", tmp_path / "started"
    bad.write_text(f'#!/bin/sh\n[ "$1" = --version ] && echo "etcd Version: 3.6.2" || touch {started}\n')
    bad.chmod(0o755)
    lab = upgradable(
        make_lab, "3.5", images={**etcd_upgrade.images(), etcd_upgrade.IMAGES["3.6.2"]: str(bad)}, launch_hook_s=300
    )
    before = set(wait_until(lambda: member_list(lab), 30, "the members"))
    for size, image, named in ((4, "3.6.2", "etcd 3.6.2 must not be used"), (5, "3.7", "install etcd 3.6 first")):
        known = {each.id for each in lab.instances()}
        etcd_upgrade.roll_out(lab, etcd_upgrade.IMAGES[image])
        lab.scale(size)
        (new,) = wait_until(partial(launched_since, lab, known), 30, "one more instance")
        assert named in wait_until(partial(alert_of, new), 60, "an alert")
        stays(lambda new=new: lab.instance(new.id).lifecycle != "InService", 2, "the launching hook waits")  # type: ignore[misc]
        assert not (new.disk / "identity.json").exists()
    assert set(wait_until(lambda: member_list(lab), 30, "the members")) == before
    assert not started.exists()


def test_after_a_cancelled_downgrade_the_older_etcd_is_not_started(make_lab: MakeLab, tmp_path: Path) -> None:
    folder = tmp_path / "installed"
    lab = upgradable(make_lab, "3.6", etcd=str(etcd_upgrade.install(folder, "3.6")))
    wait_snapshot(lab, 1)
    one = lab.instances()[0]
    wait_until(lambda: etcd_upgrade.cluster_version(one) == "3.6.0", 30, "the cluster's version")
    upgrade(lab, "back", "--to", "3.5", "--no-wait", *FRESH_FOR_LONG)
    assert "No downgrade is enabled now" in upgrade(lab, "back", "--cancel")
    wait_until(lambda: etcd_upgrade.cluster_version(one) == "3.6.0", 30, "the version to rise again")
    with written_to(lab, quiet=False):
        etcd_upgrade.install(folder, "3.5")
        etcd_upgrade.stop_etcd(lab, one)
        wait_until(lambda: "cannot be downgraded" in alert_of(one), 60, "an alert")
        before = contents(one.disk / "data")
        assert before
        stays(lambda: not lab.instance(one.id).etcd_pids, 5, "an older etcd is not started")
        assert contents(one.disk / "data") == before, "the data is as it was"
        etcd_upgrade.install(folder, "3.6")
        wait_whole(lab, 3)


def test_a_fleet_that_is_half_upgraded_snapshots_and_recovers(make_lab: MakeLab) -> None:
    """All disks are lost. The backups have the cluster's version, so every instance becomes an initial member."""
    old, new = pinned("3.6"), pinned("3.7")
    lab = upgradable(make_lab, "3.6")
    etcd_upgrade.roll_out(lab, etcd_upgrade.IMAGES["3.7"])
    first = lab.instances()[0]
    terminate_and_wait(lab, first, smaller=False)
    wait_whole(lab, 3)
    assert etcd_upgrade.versions(lab) == [old, old, new]
    with Writer(lab) as writer:
        time.sleep(3)
    last = writer.revision
    wait_until(lambda: manifests(lab, 1)[-1]["revision"] >= last, 60, "a snapshot of all that was written")
    assert manifests(lab, 1)[-1]["etcd_version"].startswith("3.6.")
    for each in lab.instances():
        lab.wipe(each.id)
    assert set(wait_formed(lab, 2, timeout_s=120)["founders"]) == {each.id for each in lab.instances()}
    wait_whole(lab, 3, timeout_s=120)
    writer.assert_nothing_lost()


def test_a_step_back_with_authentication_on(make_lab: MakeLab, tmp_path: Path) -> None:
    (password := tmp_path / "password").write_text(PASSWORD)
    password.chmod(0o600)
    settings = {**QUICK, "auth": {"user": "root", "password_file": str(password)}}
    lab = upgradable(make_lab, "3.6", settings=settings, launch_hook_s=120, terminate_hook_s=120)
    turn_on_auth(lab, of_line("3.6"))
    with members.as_user("root", PASSWORD), written_to(lab, quiet=False):
        step_back(lab, partial(refresh, lab), "3.5")
