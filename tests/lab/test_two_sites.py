"""Two labs as two sites, and the replication between them."""

import sys

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError

from lab.aws.foundation import client
from lab.spec import REGION, LabSpec
from tests.kit.lab.fixtures import STAND_IN
from tests.kit.lab.harness import read_imds
from tests.kit.lab.two_sites import COPY_BUCKET, NEW_BUCKET, NEW_REGION, OLD_PROFILE, two_sites

pytestmark = pytest.mark.lab

BUCKET, PREFIX = "etcd-lab", "etcd/lab/"


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    spec = LabSpec(instances=1, agent_command=STAND_IN, etcd=sys.executable)
    with two_sites(tmp_path_factory.mktemp("sites"), spec, longest_delay_s=1, replicates=False) as found:
        put(found, "older")
        found.replicator.begin()
        yield found


def put(sites, key, body=b"data"):
    return sites.old.aws("s3").put_object(Bucket=BUCKET, Key=PREFIX + key, Body=body, Metadata={"of": key})["VersionId"]


def status(sites, key):
    return sites.old.aws("s3").head_object(Bucket=BUCKET, Key=PREFIX + key).get("ReplicationStatus")


def versions(lab, bucket, key):
    found = lab.aws("s3").list_object_versions(Bucket=bucket, Prefix=PREFIX + key)
    return found.get("Versions", []), found.get("DeleteMarkers", [])


def test_the_source_shows_its_rule_and_the_status_of_each_object(sites):
    sites.replicator.holds_back, sites.replicator.fails = "held".__eq__, "failed".__eq__
    for key in ("held", "failed", "copied"):
        put(sites, key)
    sites.replicator.catch_up()

    expected = {"older": None, "held": "PENDING", "failed": "FAILED", "copied": "COMPLETED"}
    assert {key: status(sites, key) for key in expected} == expected
    assert [key for key in expected if versions(sites.new, COPY_BUCKET, key)[0]] == ["copied"]
    replica = sites.new.aws("s3").get_object(Bucket=COPY_BUCKET, Key=PREFIX + "copied")
    assert (replica["ReplicationStatus"], replica["Metadata"]) == ("REPLICA", {"of": "copied"})
    (rule,) = sites.old.aws("s3").get_bucket_replication(Bucket=BUCKET)["ReplicationConfiguration"]["Rules"]
    assert rule["Destination"]["Bucket"].endswith(COPY_BUCKET)


def test_versions_arrive_in_any_order_and_keep_their_ids_and_times(sites):
    with sites.replicator.paused():
        for number in range(12):
            put(sites, "changed", b"%d" % number)
            put(sites, f"numbered/{number:02d}")
        sites.old.aws("s3").delete_object(Bucket=BUCKET, Key=PREFIX + "numbered/00")
    sites.replicator.catch_up()

    arrived = [key for key in sites.replicator.delivered if key.startswith("numbered/") and key != "numbered/00"]
    assert arrived != sorted(arrived)
    for key in ("changed", "numbered/"):
        assert versions(sites.new, COPY_BUCKET, key) == versions(sites.old, BUCKET, key)
    assert sites.new.aws("s3").get_object(Bucket=COPY_BUCKET, Key=PREFIX + "changed")["Body"].read() == b"11"


def test_a_request_reaches_the_lab_of_its_region_or_of_its_profile(sites):
    for lab, region, bucket in ((sites.old, REGION, BUCKET), (sites.new, NEW_REGION, NEW_BUCKET)):
        lab.wait_agents(1)
        assert read_imds(lab.instance("any"), "meta-data/placement/region") == (200, region)
        client("s3", sites.router.url, region=region).put_object(Bucket=bucket, Key="large", Body=bytes(1 << 21))
    script = "import boto3, sys; print(*(each['Name'] for each in boto3.Session(profile_name=sys.argv[1])"
    script += ".client('s3').list_buckets()['Buckets']))"
    for profile, buckets in (("default", [NEW_BUCKET, COPY_BUCKET]), (OLD_PROFILE, [BUCKET])):
        assert sites.with_profiles().execute([sys.executable, "-c", script, profile]).stdout.split() == buckets


def test_a_region_that_vanishes_answers_and_replicates_nothing_until_it_comes_back(sites):
    sites.replicator.pause()
    put(sites, "last")
    sites.vanish()

    with pytest.raises(ConnectionClosedError):
        client("s3", sites.router.url).list_buckets()
    with pytest.raises(ClientError):
        sites.old.aws("s3").list_buckets()
    assert all(each.frozen for each in sites.old.instances())
    assert "last" in sites.replicator.pending().values()

    sites.come_back()
    sites.replicator.catch_up()
    assert status(sites, "last") == "COMPLETED"
    assert not any(each.frozen for each in sites.old.instances())
