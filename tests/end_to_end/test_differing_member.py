"""One member has other data than the majority, on the production setup."""

from __future__ import annotations

import shlex

import pytest

from agent.lab.client import Instance, Lab
from agent.lab.etcd import members
from tests.kit.etcd.differing import database_at, skip_writes_since
from tests.kit.lab import recovery
from tests.kit.lab.evidence import etcd_pids, quarantined
from tests.kit.lab.harness import a_follower, metrics, summary_of, the_leader, wait_until, wait_whole
from tests.kit.lab.production import QUICKER, MakeProduction, merged

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

OFTEN = merged(QUICKER, {"snapshots": {"interval": "10s"}})


def write(lab: Lab, through: Instance, keys: set[str]) -> int:
    """Return the revision after these writes."""
    for key in keys:
        revision = wait_until(lambda key=key: members.put(through.address, key, "x", tls=lab.tls), 30, "a write")
    return revision


def keys_on(lab: Lab, instance: Instance) -> set[str]:
    return set(wait_until(lambda: members.get_prefix(instance.address, "k/", tls=lab.tls), 30, "a read"))


def some(word: str, count: int) -> set[str]:
    return {f"k/{word}-{number}" for number in range(count)}


@pytest.mark.every_line
def test_it_is_named_makes_no_backup_and_is_replaced_as_advised(make_production: MakeProduction) -> None:
    prod = make_production(OFTEN)
    lab = prod.lab
    sound, odd = the_leader(lab), a_follower(lab)
    early, skipped, later, last = some("early", 20), some("skipped", 5), some("later", 3), some("last", 9)
    older = database_at(odd.disk / "data", write(lab, sound, early))
    database_at(odd.disk / "data", write(lab, sound, skipped))
    lab.stop(odd.id)
    wait_until(lambda: lab.instance(odd.id).state == "stopped" and not etcd_pids(odd.id), 60, "it is off")
    skip_writes_since(older, odd.disk / "data")
    before = {each["snapshot"] for each in recovery.manifests(lab, 1)}
    lab.start_again(odd.id)
    wait_whole(lab, 3, 120)
    write(lab, sound, later)
    assert keys_on(lab, odd) == early | later

    named = f"Degraded: {odd.id} has other data than the majority (5 revisions below it at the same raft index)"
    for each in lab.instances():
        wait_until(lambda each=each: summary_of(each).get("verdict", "").startswith(named), 60, "status names it")
    assert metrics(sound)['etcd_asg_agent_problem{problem="EtcdMemberDiffers"}'] == 1
    assert named in prod.type("etcd-asg-agent status --check", code=3)
    assert "other data than the majority" in prod.type_on(odd.id, "etcd-asg-agent snapshot take", code=1)
    assert "a successor may copy it" in prod.type(f"etcd-asg-agent replace {sound.id} --dry-run", code=1)

    prod.type(f"etcd-asg-agent switchover --to {odd.id}")
    revision = write(lab, sound, last)
    wait_until(lambda: recovery.manifests(lab, 1)[-1]["revision"] >= revision, 60, "a snapshot has them", every_s=1)
    wait_until(lambda: summary_of(sound)["backups"]["unsaved_seconds"] in (0, 1), 60, "the archive has every write")
    assert summary_of(sound)["backups"]["log_archive"]["instance"] != odd.id
    assert odd.id not in {each["instance"] for each in recovery.manifests(lab, 1) if each["snapshot"] not in before}
    assert not [key for key in recovery.keys(lab) if key.endswith((".bad", ".undone"))]

    assert the_leader(lab).id == odd.id
    for step in summary_of(sound)["advice"]:
        prod.type(shlex.join(step["command"]))
    wait_until(lambda: quarantined(odd), 120, "its data is kept")
    prod.wait_healthy()
    assert keys_on(lab, odd) == early | skipped | later | last

    recovery.terminate_together(lab, *lab.instances())
    recovery.wait_formed(lab, 2, 180)
    recovery.wait_recovered(lab, 2)
    assert keys_on(lab, lab.instances()[0]) == early | skipped | later | last
