"""The log archive end to end: which source a recovery takes, and what happens when a part of it fails."""

import signal
import time
from itertools import pairwise
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from lab.machines import processes
from tests.kit.etcd import versions as etcd_versions
from tests.kit.etcd.calls import PASSWORD
from tests.kit.lab import recovery
from tests.kit.lab.authentication import turn_on_auth
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.etcd_upgrade import in_place, install, step_forward
from tests.kit.lab.evidence import Document, events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import metrics, statuses, summary_of, tracebacks, wait_until, wait_whole
from tests.kit.lab.instance_role import KMS_KEY
from tests.kit.lab.log_archive import (
    CHUNK_UPLOADS,
    SETTINGS,
    SLOW_DOWN,
    archiving_lab,
    kill_at_once,
    source_of,
    with_snapshots,
    write_and_archive,
)
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.stored_chunks import chunk_keys, gaps, read_chunks, wait_in_archive, written_in
from tests.kit.lab.tls_files import SharedCertificates
from tests.kit.load import steady_load
from tests.kit.releases import CHECKOUT, Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def lose_all(lab: Lab) -> Document:
    """Lose every disk of generation 1. Return the record of generation 2, which must come from a replay."""
    kill_at_once(lab, *lab.instances())
    return wait_replayed(lab)


def wait_replayed(lab: Lab) -> Document:
    record = recovery.wait_recovered(lab, 2)
    assert record["seed"]["source"] == "snapshot"
    assert source_of(lab, record).get("replayed"), "the source is not a replay"
    return record


@pytest.mark.every_line
@pytest.mark.tier("push")
def test_the_writes_after_the_last_snapshot_outlive_all_disks(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    load = write_and_archive(lab)
    assert recovery.manifests(lab, 1)[-1]["revision"] < min(each.revision for each in load.acknowledged)
    lose_all(lab)
    assert load.missing_tail() == []


# ---- with a survivor -------------------------------------------------------------------------------------------------


def test_the_archive_wins_against_a_survivor_with_a_shorter_log(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    three = recovery.roles(lab)
    early = write_and_archive(lab)
    lab.stop(three.one.id)
    wait_until(lambda: not lab.instance(three.one.id).powered, 60, "the survivor to stop")
    late = write_and_archive(lab)
    kill_at_once(lab, three.leader, three.other)
    lab.start_again(three.one.id)
    assert three.one.id in wait_replayed(lab)["founders"]
    assert early.missing_tail() == late.missing_tail() == []


def test_a_survivor_with_a_longer_log_wins_against_the_archive(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab)
    three = recovery.roles(lab)
    early = write_and_archive(lab)
    with lab.injecting(**CHUNK_UPLOADS, **SLOW_DOWN):
        with steady_load(lab, 50) as late:
            late.grows(50)
        assert members.get_prefix(three.one.address, late.prefix), "this read makes the survivor catch up"
        kill_at_once(lab, three.leader, three.other)
        record = recovery.wait_recovered(lab, 2)
    assert record["seed"]["source"] == f"survivor {three.one.id}"
    assert not any(each.get("replayed") for each in recovery.manifests(lab, 1))
    assert early.missing_tail() == late.missing_tail() == []


# ---- other versions --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("new_replays", [True, False], ids=["new replays", "old replays"])
def test_each_agent_continues_and_replays_the_archive_of_the_other(
    release: Release, new_replays: bool, make_lab: MakeLab, tmp_path: Path
) -> None:
    versions = Versions(release, tmp_path)
    first, second = (versions.released, CHECKOUT) if new_replays else (CHECKOUT, versions.released)
    versions.set_default(first)
    lab = archiving_lab(make_lab, **versions.lab)
    early = write_and_archive(lab)
    for each in lab.instances():
        versions.switch(lab, each, second)
    late = write_and_archive(lab)
    assert gaps(read_chunks(lab, 1)) == []
    assert recovery.manifests(lab, 1)[-1]["revision"] < min(each.revision for each in early.acknowledged)
    versions.set_default(second)
    lose_all(lab)
    assert {runs_this_checkout(each) for each in lab.instances()} == {new_replays}
    assert early.missing_tail() == late.missing_tail() == []
    assert tracebacks(lab.folder.rglob("agent.log")) == []


@pytest.mark.parametrize(("old", "new"), list(pairwise(etcd_versions.LINES)))
def test_a_new_minor_version_begins_a_series_with_a_snapshot(make_lab: MakeLab, tmp_path: Path, old, new) -> None:
    folder = tmp_path / "installed"
    lab = archiving_lab(make_lab, etcd=str(install(folder, old)))
    with steady_load(lab, 50) as during:
        during.grows(100)
        step_forward(lab, lambda line: in_place(lab, folder, line), new)
        during.grows(100)
        series = wait_in_archive(lab, 1, during.revision).header["series"]
        wait_until(
            lambda: recovery.manifests(lab, 1)[-1]["raft_index"] >= series["first_index"], 60, "the series' snapshot"
        )
    assert series["first_chunk"] > 1
    assert series["etcd_version"] == recovery.manifests(lab, 1)[-1]["etcd_version"] == etcd_versions.pinned(new)
    after = write_and_archive(lab)
    recovery.report(f"from etcd {old} to {new}: {len(gaps(read_chunks(lab, 1)))} new series")
    lose_all(lab)
    assert during.missing_tail() == after.missing_tail() == []


# ---- authentication and encryption -----------------------------------------------------------------------------------


def etcdctl(lab: Lab, *words: str) -> str:
    done = lab.etcdctl(*words)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.every_line
def test_a_replay_brings_back_authentication_and_its_users(
    make_lab: MakeLab, tmp_path: Path, version: etcd_versions.EtcdVersion
) -> None:
    """The only snapshot is from before authentication was turned on. No chunk shows a password."""
    password_file = tmp_path / "password"
    password_file.write_text(PASSWORD)
    password_file.chmod(0o600)
    lab = archiving_lab(make_lab, settings={**SETTINGS, "auth": {"user": "root", "password_file": str(password_file)}})
    turn_on_auth(lab, version)
    as_root, as_app = f"--user=root:{PASSWORD}", "--user=app:the app's secret"
    etcdctl(lab, as_root, "user", "add", as_app.removeprefix("--user="))
    etcdctl(lab, as_root, "role", "add", "app")
    etcdctl(lab, as_root, "role", "grant-permission", "app", "readwrite", "app/", "--prefix")
    etcdctl(lab, as_root, "user", "grant-role", "app", "app")
    assert lab.etcdctl(as_app, "put", "forbidden", "it").returncode != 0
    etcdctl(lab, as_app, "put", "app/key", "it")
    with members.as_user("root", PASSWORD):
        wait_in_archive(lab, 1, max(each.revision for each in statuses(lab).values()))
        lose_all(lab)
    assert etcdctl(lab, as_root, "get", "", "--prefix").split() == ["app/key", "it"]
    assert etcdctl(lab, as_app, "get", "app/key").split() == ["app/key", "it"]
    assert lab.etcdctl("--user=", "get", "app/key").returncode != 0
    assert not any(b"secret" in each.plain or PASSWORD.encode() in each.plain for each in read_chunks(lab, 1))


def test_the_archive_works_with_mutual_tls(make_lab: MakeLab, tmp_path: Path) -> None:
    folder = tmp_path / "tls"
    folder.mkdir()
    lab = make_lab(
        instances=0, settings={**SETTINGS, "tls": SharedCertificates.settings(folder)["tls"]}, pace=recovery.PACE
    )
    SharedCertificates(lab, folder).make()
    lab.tls = members.ClientTls(folder / "ca.pem", folder / "here.pem", folder / "here.key")
    lab.scale(3)
    wait_whole(lab, 3, 120)
    wait_in_archive(lab, 1)
    etcdctl(lab, "put", "key", "it")
    wait_in_archive(lab, 1, max(each.revision for each in statuses(lab).values()))
    lose_all(lab)
    assert etcdctl(lab, "get", "key").split() == ["key", "it"]


def test_chunks_and_replays_are_encrypted_like_snapshots(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab, settings={**SETTINGS, "storage": {"kms_key_id": KMS_KEY}})
    write_and_archive(lab)
    lose_all(lab)
    bucket, prefix = recovery.root(lab)
    for key in (*chunk_keys(lab, 1), *recovery.keys(lab, "snapshots/000001/")):
        found = lab.aws("s3").head_object(Bucket=bucket, Key=prefix + key)
        assert (found["ServerSideEncryption"], found["SSEKMSKeyId"]) == ("aws:kms", KMS_KEY), key


# ---- faults ----------------------------------------------------------------------------------------------------------

AWS_TIMEOUT_S = 30


def rounds_of(instance: Instance) -> tuple[float, float]:
    """Return the number of the agent's rounds, and the seconds that they took."""
    found = wait_until(lambda: metrics(instance), 60, "the agent's metrics")
    return found["etcd_asg_agent_loop_seconds_count"], found["etcd_asg_agent_loop_seconds_sum"]


@pytest.mark.parametrize("fault", [{"hang": True}, SLOW_DOWN], ids=["hanging", "failing"])
def test_a_broken_archive_delays_nothing_else_and_catches_up(make_lab: MakeLab, fault: Document) -> None:
    """All rounds together take less time than one request that hangs."""
    settings = with_snapshots(interval="10s")
    settings["timing"] = {**settings["timing"], "aws_read_timeout": f"{AWS_TIMEOUT_S}s", "loop_interval": "1s"}
    lab = archiving_lab(make_lab, settings=settings)
    instances = lab.instances()
    with steady_load(lab) as load:
        load.grows(100)
        with lab.injecting(service="s3", match="/log/", **fault) as fault_id:
            began, before = time.monotonic(), [rounds_of(each) for each in instances]
            recovery.wait_snapshot(lab, 1, after=len(recovery.manifests(lab, 1)) + 1)
            for each, (count, seconds) in zip(instances, before, strict=True):
                wait_until(lambda: rounds_of(each)[0] >= count + 15, 120, "15 rounds", 1)  # noqa: B023
                now = rounds_of(each)
                recovery.report(f"{each.id}: {now[0] - count:.0f} rounds took {now[1] - seconds:.2f} s")
                assert now[1] - seconds < AWS_TIMEOUT_S
            load.grows(100)
            ended = time.monotonic()
        wait_in_archive(lab, 1, load.revision)
        caught_up_s = time.monotonic() - ended
    recovery.report(
        f"{load.rate(began, ended):.0f} writes a second during {ended - began:.0f} s of the fault;"
        f" the archive caught up {caught_up_s:.1f} s after it"
    )
    wait_in_archive(lab, 1, load.revision)
    assert any(each["fault"] == fault_id for each in lab.calls())
    chunks = read_chunks(lab, 1)
    assert gaps(chunks) == []
    assert {each.key for each in load.acknowledged} <= written_in(chunks)


@pytest.mark.parametrize("harm", ["damaged", "missing"])
def test_a_bad_chunk_ends_the_replay_at_the_state_before_it(make_lab: MakeLab, harm: str) -> None:
    lab = archiving_lab(make_lab)
    load = write_and_archive(lab, chunks=4)
    chunks, bucket = read_chunks(lab, 1), ClusterBucket(lab)
    bad = [each for each in chunks if each.written][2]
    if harm == "damaged":
        body = bucket.body(bad.key)
        bucket.put(bad.key, body[:-1] + bytes([body[-1] ^ 1]))
    else:
        lab.aws("s3").delete_object(Bucket=bucket.bucket, Key=bucket.root + bad.key)
    record = lose_all(lab)
    kept = written_in(chunks[: chunks.index(bad)])
    assert set(load.missing_tail()) == {each for each in load.acknowledged if each.key not in kept}
    why = f"{bad.key} is {harm}"
    assert why in source_of(lab, record)["replayed"]["stopped"]
    assert why in str(record["cause"])
    warnings = [line["message"] for each in lab.instances() for line in events(each) if line["level"] == "warning"]
    assert any(why in each for each in warnings)
    asked = lab.instances()[0]
    wait_until(lambda: "not replayed to its end" in summary_of(asked).get("todo", ""), 60, "the verdict")
    (change,) = (each["text"] for each in summary_of(asked)["changes"] if each["subject"] == "log archive")
    assert "ENDED EARLY" in change
    assert why in change
    assert recovery.on_machine(lab, asked, "history").stdout.count(change) == 1


@pytest.mark.parametrize("victim", ["agent", "instance"])
def test_a_replay_is_done_again_if_its_agent_dies(make_lab: MakeLab, victim: str) -> None:
    """The agent dies while its scratch etcd runs. No replay can end before that, as uploads fail."""
    lab = archiving_lab(make_lab)
    load = write_and_archive(lab, chunks=2)
    with lab.injecting(service="s3", operation="PutObject", match="snapshots/", **SLOW_DOWN):
        kill_at_once(lab, *lab.instances())
        wait_until(lambda: len(lab.addresses()) == 3, 60, "three new instances")
        ids = [each.id for each in lab.instances()]
        scratch = wait_until(
            lambda: next((it for it in processes.marked(ids) if it.name == processes.ETCD_IN_SCRATCH), None),
            180,
            "a scratch etcd",
            0.03,
        )
        processes.send(scratch.pid, signal.SIGSTOP)
        if victim == "agent":
            lab.kill_agent(scratch.instance)
        else:
            kill_at_once(lab, lab.instance(scratch.instance))
        processes.send(scratch.pid, signal.SIGCONT)
    wait_replayed(lab)
    assert load.missing_tail() == []
    wait_until(lambda: not any(map(recovery.scratch_pids, lab.instances())), 60, "every scratch etcd to end")
    wait_until(lambda: not any(any(it.disk.glob("scratch/replay*/*")) for it in lab.instances()), 60, "no copy left")
