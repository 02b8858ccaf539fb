"""A production cluster whose first instances AWS has forgotten loses all instances, and does not wait for those."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.kit.lab import recovery
from tests.kit.lab.harness import stop_agent
from tests.kit.lab.production import WITHIN_S

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def test_an_old_cluster_recovers_from_a_total_loss(make_production):
    production = make_production()
    first = grow_old(production)
    recovery.terminate_together(production.lab, *production.lab.instances())
    assert_recovers_without(first, production)


def grow_old(production):
    """Date the record back, replace every instance, and let AWS forget them. Return their IDs."""
    lab = production.lab
    bucket, root = recovery.root(lab)
    record = recovery.document(lab, recovery.record_key(1))
    record["created_at"] = (datetime.now(UTC) - timedelta(days=104)).isoformat()
    lab.aws("s3").put_object(Bucket=bucket, Key=root + recovery.record_key(1), Body=json.dumps(record))
    first = sorted(record["founders"])
    for name in first:
        production.type(f"etcd-asg-agent replace {name} --yes")
        production.wait_healthy()
    production.type("etcd-asg-agent snapshot take")
    lab.fault(service="ec2", operation="DescribeInstances", drop=first)
    lab.fault(service="autoscaling", operation="DescribeScalingActivities", empty=True)
    # By then the reports have expired, and no agent's last listing has those instances.
    for key in recovery.keys(lab, "assembly/"):
        lab.aws("s3").delete_object(Bucket=bucket, Key=root + key)
    for instance in lab.instances():
        stop_agent(lab, instance)
        lab.start_agent(instance.id)
    production.wait_healthy()
    return first


def assert_recovers_without(first, production):
    evidence = recovery.wait_formed(production.lab, 2, WITHIN_S)["cause"]["evidence"]
    assert evidence["former"]["members"] == first
    assert evidence["ended"].keys().isdisjoint(first), "their timers had ended, or AWS still knew them"
    production.wait_healthy()
    assert recovery.generations(production.lab) == [1, 2]
    assert production.type("etcdctl get /app/hello --command-timeout 30s") == "/app/hello\nworld\n"
