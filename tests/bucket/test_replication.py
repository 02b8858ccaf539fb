"""What the client reads of a bucket's replication in moto's S3. The lab adds the statuses, which moto lacks."""

import pytest

from agent.aws.objects import Objects
from agent.bucket.replication import S3Replication, applies
from agent.model.aws.replication import Arrival
from tests.kit.aws.bucket_contents import CLUSTER, Folder, record
from tests.kit.aws.moto_server import REAL, Calls, Gateway


def test_a_bucket_without_replication(gateway: Gateway) -> None:
    gateway.clear()
    folder = Folder()
    client = S3Replication(Objects(Calls().aws(), REAL, folder.prefix, CLUSTER))
    for name in ("000001.json", "000002.json", "notes.txt"):
        folder.place(f"generations/settings/{name}")
    assert not client.destinations()
    missing, settings = client.documents(record())
    assert (missing, settings) == ("generations/000001.json", "generations/settings/000002.json")
    assert client.state(missing) is None
    assert client.state(settings).arrival is Arrival.SKIPPED


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({}, True),
        ({"Prefix": "etcd/"}, True),
        ({"Filter": {"Prefix": "etcd/prod/snapshots/"}}, True),
        ({"Filter": {"Prefix": "etcd/prod2/"}}, False),
        ({"Filter": {"And": {"Prefix": "etcd/", "Tags": [{"Key": "a", "Value": "b"}]}}}, False),
        ({"Status": "Disabled"}, False),
    ],
)
def test_only_a_rule_for_the_clusters_objects_counts(rule: dict, expected: bool) -> None:
    assert applies({"Status": "Enabled", **rule}, "etcd/prod/") is expected
