"""`clusters` against moto, and the agents' real HTTP server."""

import json
import re
import subprocess
import sys
from concurrent.futures import Future
from contextlib import ExitStack

import pytest

from agent.cli.main import main
from tests.cli import operators_machine
from tests.cli.served_cluster import served_cluster, status_of
from tests.kit.aws.moto_server import REAL, REGION, asg_error, client, s3_error
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

pytestmark = pytest.mark.tier("push")

gateway = operators_machine.gateway


@pytest.fixture
def cluster(gateway, tmp_path):
    """Create a cluster that has published its settings, unless told otherwise."""
    with ExitStack() as stack:

        def create(name, *, publishes=True, **more):
            found = stack.enter_context(served_cluster(tmp_path, name, **more))
            if publishes:
                found.publish()
                found.generation(*found.ids.values())
            return found

        yield create
        gateway.clear()


def test_each_cluster_has_its_line_whatever_happens_to_the_others(cluster, gateway, capsys) -> None:
    cluster("good").serve_all(Scene())
    scene = Scene()
    scene.loses(C)
    cluster("limping").serve(A, status_of(scene, A))
    cluster("closed").snapshot(10)
    cluster("denied")
    cluster("odd").serve(A, status_of(Scene(), A) | {"summary": None, "observation": {"membership": {}}})
    cluster("silent", publishes=False)
    cluster("untagged", publishes=False, tagged=False)
    name_only = {"Key": "etcd-asg-agent:cluster", "Value": "untagged", "PropagateAtLaunch": False}
    client("autoscaling").create_or_update_tags(
        Tags=[{"ResourceId": "untagged", "ResourceType": "auto-scaling-group", **name_only}]
    )
    cluster("old").serve_as_older(A)
    gateway.clear()
    gateway.spoil("GET .*denied", 403, s3_error("AccessDenied"), times=99)

    assert main(["clusters"]) == 0
    head, *lines = (re.split(r"  +", each) for each in capsys.readouterr().out.splitlines())
    found = {each[0]: each[1:] for each in lines}
    assert head == ["cluster", "verdict", "voters", "etcd", "agent", "at risk", "detail"]
    assert found.pop("good") == ["Healthy", "3 of 3", "3.5.30", "0.9.0", "4 min"]
    assert found.pop("limping")[:2] == ["Degraded", "2 of 3"]
    assert all(each[:5] == ["Unknown", "?", "?", "?", "?"] for each in found.values())
    details = {
        "closed": r"no agent answers \(i-\w+: \S+ refuses connections.*; snapshot \d+ s ago$",
        "denied": "s3:ListBucket",
        "odd": "the agent has no summary",
        "silent": "no settings are published",
        "untagged": "add the tag etcd-asg-agent:bucket to untagged",
        "old": r"^the agent on i-\w+ is older than 0.9.0; ",
    }
    assert found.keys() == details.keys()
    assert all(re.search(text, found[name][5]) for name, text in details.items()), found
    assert [len(gateway.requests(each)) for each in ("DescribeAutoScalingGroups", "DescribeInstances")] == [1, 1]


def test_a_silent_port_is_named_with_what_opens_it(cluster, capsys) -> None:
    shielded = cluster("shielded")
    for name in (A, B, C):
        shielded.drop(name)
    assert main(["clusters"]) == 0
    assert re.search(r"open port \d+ to this machine .*`operators`", capsys.readouterr().out)


@pytest.mark.tier("night")
def test_a_line_is_printed_while_another_cluster_has_not_answered(cluster) -> None:
    cluster("quick").serve_all(Scene())
    refreshed = Future()
    cluster("a-slow").serve(A, status_of(Scene(), A), refresh=lambda: refreshed)
    words = [sys.executable, "-m", "agent.cli", "clusters", "--json", "--region", REGION]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as child:
        first = child.stdout.readline() + child.stdout.readline()
        refreshed.set_result(None)
        found = json.loads(first + child.stdout.read())
    assert (child.returncode, found["region"]) == (0, REGION)
    assert [(each["cluster"], each["url"], each["health"]) for each in found["clusters"]] == [
        (name, f"s3://{REAL}/etcd/{name}", "healthy") for name in ("quick", "a-slow")
    ]


@pytest.mark.tier("night")
def test_no_quorum_is_not_concluded_from_the_tagged_groups_alone(cluster, capsys) -> None:
    def health():
        assert main(["clusters", "--json"]) == 0
        return [each["health"] for each in json.loads(capsys.readouterr().out)["clusters"]]

    cluster("empty")
    client("autoscaling").set_desired_capacity(AutoScalingGroupName="empty", DesiredCapacity=0)
    assert health() == ["no-quorum"]
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "etcd-cluster", "Value": "empty"}]}]
    client("ec2").run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, TagSpecifications=tags)
    assert health() == ["unknown"]


@pytest.mark.tier("night")
def test_clusters_of_one_name_are_listed_by_their_urls(cluster, capsys) -> None:
    first = cluster("twin")
    cluster("copy", publishes=False)
    first.tag(f"{REAL}/other", group="copy")
    assert main(["clusters"]) == 0
    names = {each.split()[0] for each in capsys.readouterr().out.splitlines()[1:]}
    assert names == {f"s3://{REAL}/etcd/twin", f"s3://{REAL}/other/twin"}


def test_an_empty_region_is_no_failure_and_a_denied_listing_is(gateway, capsys) -> None:
    assert not client("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"]  # moto's first call is slow
    assert main(["clusters"]) == 0
    assert f"No Auto Scaling group in {REGION} has the tag" in capsys.readouterr().out
    gateway.spoil("DescribeAutoScalingGroups", 403, asg_error("AccessDenied"))
    assert main(["clusters", "--json"]) == 1
    assert capsys.readouterr().out == ""
