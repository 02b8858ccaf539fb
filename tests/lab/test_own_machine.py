"""A user's own machine beside a lab: the groups' tags, its route, its metadata endpoint and its IAM user."""

import json
import sys

import pytest

from lab.spec import IMDS_PORT, LabSpec
from tests.kit.lab.fixtures import STAND_IN
from tests.kit.lab.harness import running_lab
from tests.kit.lab.own_machine import own_machine

pytestmark = pytest.mark.lab

CONNECT = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), 2).close()
    print("connected")
except OSError as error:
    print(type(error).__name__)
"""
CALL = "import boto3, sys; getattr(boto3.client(sys.argv[1]), sys.argv[2])()"
TRY_CALL = f"try:\n    {CALL}\nexcept Exception as error:\n    print(error)"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    spec = LabSpec(instances=1, agent_command=STAND_IN, etcd=sys.executable, enforces_iam=True)
    with running_lab(spec, tmp_path_factory.mktemp("own") / "lab") as lab:
        lab.wait_agents()
        yield lab


@pytest.fixture
def machine(lab):
    with own_machine(lab) as machine:
        yield machine


def printed(machine, program, *words):
    done = machine.execute([sys.executable, "-c", program, *map(str, words)])
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_the_group_names_its_cluster_and_bucket_and_the_instances_do_not(lab):
    (group,) = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"]
    own = {each["Key"]: each["Value"] for each in group["Tags"] if not each["PropagateAtLaunch"]}
    assert own == {"etcd-asg-agent:cluster": "lab", "etcd-asg-agent:bucket": "etcd-lab/etcd"}


def test_without_a_route_packets_to_instances_are_dropped_and_aws_answers(lab, machine):
    instance = (lab.instance("any").address, IMDS_PORT)
    assert printed(machine, CONNECT, *instance) == "connected"
    assert printed(machine.without_route(), CONNECT, *instance) == "TimeoutError"
    assert printed(machine.without_route(), TRY_CALL, "ec2", "describe_instances") == ""


def test_a_request_for_metadata_is_recorded(machine):
    without_keys = machine.having(AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="")
    assert "Unable to locate credentials" in printed(without_keys, TRY_CALL, "ec2", "describe_instances")
    assert machine.metadata.requests[0].startswith("PUT /latest/api/token")
    machine.metadata.requests.clear()


def test_a_user_may_do_only_what_its_policy_allows(lab, machine):
    statement = {"Effect": "Allow", "Action": "ec2:DescribeInstances", "Resource": "*"}
    user = machine.under("operator", json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    since = lab.last_call()
    assert printed(user, TRY_CALL, "ec2", "describe_instances") == ""
    assert ":user/operator is not authorized to perform: ec2:DescribeVolumes" in printed(
        user, TRY_CALL, "ec2", "describe_volumes"
    )
    assert {each["caller"] for each in lab.calls(since)} == {"user/operator"}
