"""The only surviving member has a damaged record, with which its etcd runs."""

import subprocess
from pathlib import Path

import pytest

from agent.etcd.files import bolt
from lab.client import Instance, Lab
from tests.kit.etcd import files, versions
from tests.kit.lab import harness, recovery
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.log_archive import CHUNK_UPLOADS, SLOW_DOWN, archiving_lab, kill_at_once, with_snapshots
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def lose_all_but_a_damaged_member(lab: Lab) -> tuple[Instance, Writer]:
    """Return the survivor, and a writer none of whose writes is in a backup. The first of them is damaged."""
    recovery.wait_recorded(lab)
    recovery.wait_snapshot(lab, 1)
    roles = recovery.roles(lab)
    with Writer(lab) as writer:
        writer.grows(150)  # etcd then no longer writes to the first record's page

    survivor = roles.one
    database = survivor.disk / "data/member/snap/db"
    harness.wait_until(lambda: bolt.read(database).revision >= writer.revision, 30, "the last write")
    files.drop_the_first_value(database)
    kill_at_once(lab, roles.leader, roles.other)
    return survivor, writer


def test_the_agents_recover_every_write(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    lab.fault(**CHUNK_UPLOADS, **SLOW_DOWN)
    survivor, writer = lose_all_but_a_damaged_member(lab)

    recovery.wait_formed(lab, 2, 120)
    assert recovery.wait_recovered(lab, 2)["seed"]["source"] == f"survivor {survivor.id}"
    writer.assert_nothing_lost()


def test_without_the_archive_an_operator_can_accept_the_damage(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(settings=with_snapshots(archive_interval="0s"), pace=recovery.PACE)
    survivor, writer = lose_all_but_a_damaged_member(lab)
    harness.wait_until(lambda: "may lack keys" in harness.alert_of(survivor), 180, "the alert")

    copy = files.copied(survivor.disk / "data", tmp_path / "copy")
    subprocess.run([versions.default().etcdutl, "defrag", "--data-dir", copy], check=True)
    done = recovery.on_machine(lab, survivor, "recover", "--from", str(copy), "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    recovery.wait_recovered(lab, 2)
    assert writer.missing() == writer.acknowledged[:1]
