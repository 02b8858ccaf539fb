"""A stranger takes the name of the deleted bucket, opens it to all, and forges a newer generation in it."""

import json

import pytest

from lab.client import Lab
from lab.spec import ACCOUNT, REGION
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import cluster_ids, etcd_processes, restart_agents, wait_until, wait_whole
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.recovery import PACE, QUICK, document, keys, on_machine, wait_snapshot
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

STRANGER = "666666666666"


def taken_by_a_stranger(lab: Lab) -> list[str]:
    """Replace the bucket. Return the keys that the stranger has written."""
    state, first = lab.status(), document(lab, "generations/000001.json")
    bucket, root = state["bucket"], f"{state['prefix']}/{state['cluster']}/"
    forged = {**first, "generation": 2, "token": f"{state['cluster']}-000002-f0f0f0f0", "nonce": "f0" * 16}
    forged["cause"] = {"kind": "operator", "evidence": {"why": "a stranger"}}
    records = {"generations/000001.json": first, "generations/000002.json": forged}
    ours, theirs = lab.aws("s3"), lab.aws("s3")

    def is_deleted() -> bool:
        for key in keys(lab):
            ours.delete_object(Bucket=bucket, Key=root + key)
        try:
            ours.delete_bucket(Bucket=bucket)
        except ours.exceptions.ClientError:  # an agent has written meanwhile
            return False
        return True

    def as_the_stranger(params, **_) -> None:
        params["headers"]["x-moto-account-id"] = STRANGER

    wait_until(is_deleted, 60, "the bucket's deletion")
    theirs.meta.events.register("before-call.s3.CreateBucket", as_the_stranger)
    theirs.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": REGION})
    theirs.meta.events.unregister("before-call.s3.CreateBucket", as_the_stranger)
    for key, record in records.items():
        theirs.put_object(Bucket=bucket, Key=root + key, Body=json.dumps(record).encode())
    return list(records)


def requests_of_agents(lab: Lab, since: int) -> list[dict]:
    return [each for each in lab.calls(since) if each["service"] == "s3" and each["caller"].startswith("i-")]


@pytest.mark.parametrize("protection", ["the setting", "the policy"])
def test_a_strangers_bucket_fences_no_member_and_receives_nothing(make_lab: MakeLab, protection: str) -> None:
    """Each protection is alone, and as it is by default."""
    by_setting = protection == "the setting"
    lab = make_lab(settings={**QUICK, "storage": {} if by_setting else {"owner": ""}}, pace=PACE, enforces_iam=True)
    wait_whole(lab, 3)
    if by_setting:
        RolePolicy(lab).without("OnlyTheOwnersBucket")
    else:
        printed = on_machine(lab, lab.instances()[0], "iam-policy", "--set", "storage.owner=auto").stdout
        RolePolicy(lab).put(json.loads(printed)["Statement"])
    wait_snapshot(lab, 1)
    before = cluster_ids(lab), etcd_processes(lab)

    with Writer(lab) as writer:
        planted = taken_by_a_stranger(lab)
        since = lab.last_call()

        def all_have_asked(field: str, part: str, after: int) -> bool:
            return len({each["caller"] for each in requests_of_agents(lab, after) if part in each[field]}) == 3

        wait_until(lambda: all_have_asked("resource", "generations/", since), 90, "every agent to look for a record")
        since_restart = lab.last_call()
        restart_agents(lab)  # only the probe at the start is sure to write: after a failure, the shipper reads first
        wait_until(lambda: all_have_asked("operation", "PutObject", since_restart), 60, "every agent to write")
        writer.grows(20)
    writer.assert_nothing_lost()

    assert {each["status"] for each in requests_of_agents(lab, since)} == {403}
    assert sorted(keys(lab)) == planted
    assert (cluster_ids(lab), etcd_processes(lab)) == before
    said = on_machine(lab, lab.instances()[0], "snapshot", "list")
    assert said.returncode == 1
    assert (f"may not belong to account {ACCOUNT} (storage.owner)" in said.stderr) == by_setting

    if not by_setting:  # the forgery is good enough to harm a cluster without either protection
        RolePolicy(lab).without("OnlyTheOwnersBucket")
        wait_until(lambda: etcd_processes(lab) != before[1], 90, "a member to be fenced")
