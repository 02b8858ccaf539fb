"""The agent does all its work with etcd's authentication on, by password or by certificate."""

import time
from pathlib import Path

import pytest

from lab.etcd import members
from tests.kit.etcd.calls import PASSWORD
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab import recovery
from tests.kit.lab.authentication import ONE_SNAPSHOT, lab_with_auth
from tests.kit.lab.cluster_bucket import delete_and_compact, fill
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import (
    all_ready,
    etcd_processes,
    statuses,
    stays,
    voters,
    wait_removed,
    wait_until,
    wait_whole,
)
from tests.kit.lab.observation import sample
from tests.kit.lab.recovery import on_machine
from tests.kit.lab.tls_files import SharedCertificates
from tests.kit.load import Writer

pytestmark = [pytest.mark.every_line, pytest.mark.lab, pytest.mark.timeout(580)]


def test_replacement_snapshots_restore_tests_and_defragmentation_work(
    make_lab: MakeLab, version: EtcdVersion, password_file: Path
) -> None:
    settings = {
        "snapshots": {**recovery.QUICK["snapshots"], "drill_interval": "1m"},
        "maintenance": {"after": "2s", "defragment_size": "16MiB"},
    }
    with lab_with_auth(make_lab, version, password_file, **settings) as lab:
        with Writer(lab) as writer:
            time.sleep(1)
            gone = lab.instances()[0]
            lab.terminate(gone.id)
            wait_removed(lab, gone)
            wait_whole(lab, 3)
            for each in lab.instances():
                lab.kill_etcd(each.id)  # which invalidates its tokens
                wait_until(lambda: len(statuses(lab)) == 3, 60, "etcd to serve again")
                wait_whole(lab, 3)
            taken = len(recovery.manifests(lab, 1))
            wait_until(lambda: len(recovery.manifests(lab, 1)) > taken, 60, "another snapshot")
        writer.assert_nothing_lost()
        assert recovery.manifests(lab, 1)[-1]["compact_revision"] is not None
        wait_until(lambda: recovery.keys(lab, "drills/"), 120, "a restore test")
        tested = recovery.document(lab, recovery.keys(lab, "drills/")[-1])
        assert tested["result"] == "passed"
        assert tested["compared_keys"]
        fill(lab.addresses()[0], 40)
        delete_and_compact(lab.addresses()[0], "bulk/")
        with Writer(lab):  # without writes, etcd does not update its size in use
            wait_until(lambda: sample(lab, "tasks_total", task="Defragment", outcome="done"), 120, "a defragmenting")
        assert recovery.head(lab) == 1


def test_status_shows_it_without_a_failed_login(make_lab: MakeLab, version: EtcdVersion, password_file: Path) -> None:
    with lab_with_auth(make_lab, version, password_file) as lab:
        instances = lab.instances()
        wait_until(lambda: "; authentication on" in on_machine(lab, instances[0], "status").stdout, 60, "the row")
        logs = [(instance.disk / "etcd.log").read_text() for instance in instances]
        assert not any("invalid authentication was requested" in log for log in logs)


def test_recovery_restores_the_users(make_lab: MakeLab, version: EtcdVersion, password_file: Path) -> None:
    with lab_with_auth(
        make_lab, version, password_file, snapshots=ONE_SNAPSHOT, timing=recovery.TIMING_UNDER_LOAD
    ) as lab:
        recovery.wait_snapshot(lab, 1)
        with Writer(lab) as writer:
            wait_until(lambda: len(writer.acknowledged) >= 20, 60, "some writes")
        survivor, *others = lab.instances()
        wait_until(lambda: members.get_prefix(survivor.address, writer.prefix), 60, "the survivor to have them all")
        recovery.terminate_together(lab, *others)
        lab.kill_agent(survivor.id)  # its tokens are lost, and without a leader no member issues another
        record = recovery.wait_formed(lab, 2, 120)
        assert record["seed"]["source"] == f"survivor {survivor.id}"
        recovery.wait_recovered(lab, 2)
        writer.assert_nothing_lost()
        recovery.wait_snapshot(lab, 2)
        for each in lab.instances():
            lab.wipe(each.id)
        record = recovery.wait_formed(lab, 3, 120)
        assert record["seed"]["source"] == "snapshot"
        recovery.wait_recovered(lab, 3)
        writer.assert_nothing_lost()
        address = lab.addresses()[0]
    assert members.put(address, "user", "none") is None, "authentication is still on"


def test_a_wrong_password_is_not_taken_for_a_lost_quorum(
    make_lab: MakeLab, version: EtcdVersion, password_file: Path
) -> None:
    """A failed rotation gives it to every agent at once. etcd keeps serving, and no member is removed."""
    with lab_with_auth(make_lab, version, password_file) as lab:
        before = voters(lab)
        pids = etcd_processes(lab)
        password_file.write_text("another")
        with Writer(lab) as writer, recovery.no_new_generation(lab):
            for each in lab.instances():
                lab.kill_agent(each.id)
            stays(lambda: voters(lab) == before, 20, "the same voters")
        writer.assert_nothing_lost()
        assert etcd_processes(lab) == pids
        password_file.write_text(PASSWORD)
        wait_until(lambda: recovery.manifests(lab, 1), 60, "a snapshot")
        taken = len(recovery.manifests(lab, 1))
        members.put(lab.addresses()[0], "more", "to take")
        wait_until(lambda: len(recovery.manifests(lab, 1)) > taken, 60, "another snapshot")


# ---- by certificate --------------------------------------------------------------------------------------------------


def test_a_certificate_named_root_needs_no_password(make_lab: MakeLab, version: EtcdVersion, tmp_path: Path) -> None:
    """Covers a replacement, a restart, and recovery from a surviving member's log and from a snapshot."""
    folder = tmp_path / "tls"
    folder.mkdir()
    settings = {**SharedCertificates.settings(folder), "snapshots": ONE_SNAPSHOT, "timing": recovery.TIMING_UNDER_LOAD}
    lab = make_lab(instances=0, etcd=str(version.etcd), settings=settings, pace=recovery.PACE)
    tls = SharedCertificates(lab, folder, "root")
    tls.make()
    lab.scale(3)
    wait_until(lambda: all_ready(lab), 60, "three members that serve over TLS")
    for words in (["user", "add", "root", "--no-password"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
        done = tls.etcdctl(*words)
        assert done.returncode == 0, done.stderr
    wait_until(lambda: tls.etcdctl("put", "first", "it").returncode == 0, 60, "a write")
    gone = lab.instances()[0]
    lab.terminate(gone.id)
    wait_until(lambda: gone.id not in {each.id for each in lab.instances()} and all_ready(lab), 90, "its replacement")
    one, survivor, other = lab.instances()
    lab.kill_etcd(one.id)
    wait_until(lambda: all_ready(lab), 60, "etcd to serve again")
    wait_until(lambda: tls.etcdctl("put", "second", "it").returncode == 0, 60, "a write")
    recovery.terminate_together(lab, one, other)
    assert recovery.wait_formed(lab, 2, 90)["seed"]["source"] == f"survivor {survivor.id}"
    wait_until(lambda: all_ready(lab), 90, "the second generation")
    wait_until(lambda: recovery.manifests(lab, 2), 60, "a snapshot of it")
    for each in lab.instances():
        lab.wipe(each.id)
    assert recovery.wait_formed(lab, 3, 120)["seed"]["source"] == "snapshot"
    wait_until(lambda: all_ready(lab), 90, "the third generation")
    found = tls.etcdctl("get", "", "--prefix", "--print-value-only").stdout.split()
    assert found == ["it", "it"]
    assert "Authentication Status: true" in tls.etcdctl("auth", "status").stdout
