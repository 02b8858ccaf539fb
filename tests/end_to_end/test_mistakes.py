"""Operators' mistakes: other settings, refused flags, a proxy, an old disk, an invalid record, another account."""

import json
import shutil
import socket
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from agent.decide.failures.crash_loop import EXITS_BEFORE_ALERT
from lab.client import Instance, Lab
from tests.kit.lab.evidence import etcd_pids, events, log_size, member_id, quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, alert_of, decision_of, metrics, read_imds, wait_until, wait_whole
from tests.kit.lab.recovery import (
    PACE,
    TIMING_UNDER_LOAD,
    UNDER_LOAD,
    acted,
    document,
    generations,
    on_machine,
    record_key,
    terminate_together,
    wait_formed,
)
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SETTINGS = {"timing": {**TIMING_UNDER_LOAD, "etcd_restart_backoff_max": "2s"}}
CA = {"tls": {"mode": "ca"}}


def wait_alert(instance: Instance, text: str) -> None:
    wait_until(lambda: text in alert_of(instance), 90, f"the alert {text!r}", every_s=0.3)


def wait_new(lab: Lab, *known: Instance) -> Instance:
    old = {each.id for each in known}
    return wait_until(lambda: next((each for each in lab.instances() if each.id not in old), None), 60, "an instance")


def test_tls_by_replacement_leaves_a_member_that_takes_writes(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS, pace=PACE)
    wait_whole(lab, 3, 120)
    wait_formed(lab, 1)
    first, second, survivor = lab.instances()
    lab.change(settings=SETTINGS | CA)
    with Writer(lab, (survivor.address,), pause_s=0.01) as writer:
        wait_until(lambda: writer.acknowledged, 30, "a write")
    terminate_together(lab, first, second)
    wait_formed(lab, 2, 180)
    assert list(document(lab, record_key(2))["founders"]) == [survivor.id]
    assert writer.missing(survivor.address) == []
    with Writer(lab, (survivor.address,), pause_s=0.01) as later:
        wait_until(lambda: later.acknowledged, 30, "a write")
    wait_alert(wait_new(lab, first, second, survivor), f'tls.mode is "ca" in its settings and "off" on {survivor.id}')


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        (
            {**CA, "http": {"tls": True}},
            {"tls": {"mode": "off"}, "http": {"tls": False}},
            '"off" in its settings and "ca" on',
        ),
        ({}, {"etcd": {"client_port": 4001}}, "etcd.client_port is 4001 in its settings and 2379 on"),
        (
            {},
            {"cluster": {"name": "new"}, "etcd": {"client_port": 4001}},
            'cluster.name is "new" in its settings and "lab" on',
        ),
        ({}, {"etcd": {"extra": {"max-txn-ops": "many"}}}, 'invalid value "many"'),
    ],
    ids=["tls-off", "port", "name", "flag"],
)
def test_a_new_instance_names_the_mistake(make_lab: MakeLab, before: Any, after: Any, said: str) -> None:
    lab = make_lab(instances=1, settings=SETTINGS | before, pace=PACE, launch_hook_s=60)
    wait_formed(lab, 1, 120)
    (member,) = lab.instances()
    lab.change(settings=SETTINGS | after)
    lab.scale(2)
    new = wait_new(lab, member)
    wait_alert(new, said)
    assert lab.instance(new.id).lifecycle == "Pending:Wait"
    assert not acted(new, "AddLearner")


def test_the_tls_mode_changes_through_a_group_at_zero(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, settings=SETTINGS, pace=PACE, terminate_hook_s=60)
    wait_formed(lab, 1, 120)
    lab.scale(0)
    wait_until(lambda: not lab.instances(), 120, "an empty group")
    lab.change(settings=SETTINGS | CA)
    lab.scale(1)
    new = wait_new(lab)
    wait_alert(new, "etcd-asg-agent tls init")
    done = on_machine(lab, new, "tls", "init", "--number", "1")
    assert done.returncode == 0, done.stderr
    wait_formed(lab, 2, 120)
    assert document(lab, record_key(2))["seed"] is not None


def test_a_refused_flag_does_not_quarantine_the_data(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS, pace=PACE)
    before = wait_whole(lab, 3, 120)
    victim = a_follower(lab)
    wait_until(lambda: member_id(victim), 30, "the member's ID on its disk")
    since = log_size(victim)
    lab.change(settings=SETTINGS | {"etcd": {"extra": {"max-request-bytes": "10MB"}}})
    lab.reboot(victim.id)
    wait_alert(victim, 'invalid value "10MB" for ETCD_MAX_REQUEST_BYTES')
    log = victim.disk / "etcd.log"
    wait_until(
        lambda: log.read_text().count("failed to verify flags") > EXITS_BEFORE_ALERT + 1,
        120,
        "more starts than data gets",
    )
    assert not acted(victim, "RemoveMember", since)
    lab.change(settings=SETTINGS | {"etcd": {"extra": {}}})
    lab.reboot(victim.id)
    assert wait_whole(lab, 3, 120) == before
    assert not quarantined(victim)


def test_a_proxy_is_used_for_neither_etcd_nor_credentials(make_lab: MakeLab) -> None:
    lab = make_lab(instances=0, settings=SETTINGS, pace=PACE)
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        names = ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy", "grpc_proxy")
        lab.change(environment=dict.fromkeys(names, url) | {"NO_PROXY": urlsplit(lab.endpoint).netloc})
        lab.scale(1)
        wait_formed(lab, 1)
        (etcd,) = etcd_pids(lab.instances()[0].id)
        assert url not in Path(f"/proc/{etcd}/environ").read_text(), "Go would use it beyond loopback"
        proxy.setblocking(False)
        with pytest.raises(BlockingIOError):
            proxy.accept()


@pytest.mark.every_line
def test_a_disk_that_was_rolled_back_is_replaced_on_etcds_message(make_lab: MakeLab, tmp_path: Path) -> None:
    """Elections are slow here: a new leader would not know what the member had acknowledged, and would catch it up."""
    lab = make_lab(settings={"etcd": {"election_ms": 2400}}, pace=PACE)
    wait_whole(lab, 3, 120)
    victim = a_follower(lab)
    wait_until(lambda: member_id(victim), 30, "the member's ID on its disk")
    lab.freeze(victim.id)
    shutil.copytree(victim.disk / "data", tmp_path / "older", ignore=shutil.ignore_patterns("*.tmp"))
    lab.thaw(victim.id)
    with Writer(lab, (victim.address,), pause_s=0.01) as writer:
        wait_until(lambda: len(writer.acknowledged) > 20, 60, "some writes")
    lab.freeze(victim.id)
    (victim.disk / "data").rename(tmp_path / "newer")
    (tmp_path / "older").rename(victim.disk / "data")
    lab.reboot(victim.id)
    (removal, *_) = wait_until(lambda: acted(victim, "RemoveMember"), 120, "the member's removal")
    assert "etcd exited 2 times" in removal["because"]
    assert "tocommit(" in removal["because"]
    wait_until(lambda: quarantined(victim), 60, "the data in quarantine")
    wait_whole(lab, 3, 120)
    assert writer.missing(victim.address) == []


def test_a_mistyped_record_is_refused_and_the_members_keep_serving(make_lab: MakeLab) -> None:
    lab = make_lab(instances=3, pace=PACE, settings=UNDER_LOAD)
    members, s3 = wait_whole(lab, 3, 120), lab.aws("s3")
    first = json.load(s3.get_object(Bucket="etcd-lab", Key="etcd/lab/generations/000001.json")["Body"])
    second = first | {"generation": 2, "founders": {name: [url] for name, url in first["founders"].items()}}

    def refused_by_all() -> bool:
        assert not [each.id for each in lab.instances() if (each.disk / "quarantine").exists()], "data was given up"
        decisions = [decision_of(each) for each in lab.instances()]
        return all("000002.json: field 'founders'" in str(each) for each in decisions)

    with Writer(lab) as writer:
        s3.put_object(Bucket="etcd-lab", Key="etcd/lab/generations/000002.json", Body=json.dumps(second))
        wait_until(refused_by_all, 120, "every agent to refuse the record")
    assert wait_whole(lab, 3) == members
    writer.assert_nothing_lost()
    assert [(metrics(each) or {}).get("etcd_asg_agent_quarantine_bytes") for each in lab.instances()] == [0, 0, 0]


IDENTITY = "dynamic/instance-identity/document"


@pytest.fixture
def lab(make_lab: MakeLab) -> Lab:
    """The settings name the bucket's owner, so that an instance of another account can read the bucket too."""
    return make_lab(pace=PACE, settings={**UNDER_LOAD, "etcd": {}, "storage": {"owner": "123456789012"}})


def alerts(instance: Instance) -> set[str]:
    return {each["reason"] for each in events(instance) if each.get("action") == "CallHuman"}


def a_stopped_instance(lab: Lab) -> Instance:
    """Return a fourth instance that is stopped and has an empty disk."""
    names = {each.name for each in wait_whole(lab, 3)}
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["ReplaceUnhealthy"])
    lab.scale(4)
    lab.wait_agents(4)
    learner = next(each for each in lab.instances() if each.id not in names)
    lab.stop(learner.id)
    wait_until(lambda: lab.instance(learner.id).state == "stopped", 30, "the instance to stop")
    shutil.rmtree(learner.disk)
    learner.disk.mkdir()
    return learner


def test_an_instance_of_another_account_starts_nothing_and_both_sides_alert(lab: Lab) -> None:
    foreign = a_stopped_instance(lab)
    serving = [each for each in lab.instances() if each.id != foreign.id]
    document = json.loads(read_imds(serving[0], IDENTITY)[1])
    document |= {"accountId": "222222222222", "instanceId": foreign.id, "privateIp": foreign.address}
    lab.imds(foreign.id, IDENTITY, json.dumps(document))
    lab.start_again(foreign.id)
    wait_until(lambda: "foreign-bucket" in alerts(foreign), 60, "the foreign agent's alert")
    wait_until(lambda: any("shared-bucket" in alerts(each) for each in serving), 180, "the cluster's alert")
    assert (etcd_pids(foreign.id), generations(lab)) == ((), [1])
