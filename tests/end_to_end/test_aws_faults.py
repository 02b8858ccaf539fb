"""AWS fails around a healthy cluster, and nothing happens to etcd.

Each fault lasts until an agent has met it. The members and etcd's processes stay the same, no write fails, and the
agents return to idle afterwards.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.lab import harness, observation
from tests.kit.lab.evidence import events
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

SERVICES = ("ec2", "autoscaling", "s3")
CLIENT_LABEL = {"ec2": "ec2", "autoscaling": "ec2", "s3": "s3"}
"""The `door` label of each service in the metrics. EC2 and Auto Scaling share one."""

BROKEN: dict[str, tuple[dict[str, Any], str]] = {
    "answers 500": ({"status": 500}, "failed"),
    "throttles": ({"status": 503}, "throttled"),
    "hangs": ({"hang": True}, "timeout"),
    "denies": ({"status": 403}, "denied"),
    "calls our credentials expired": ({"status": 400, "code": "ExpiredToken"}, "ours"),
}
TROUBLES = [each if each == "hangs" else pytest.param(each, marks=pytest.mark.tier("night")) for each in BROKEN]


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three voters whose agents poll AWS as often as the settings allow."""
    spec = LabSpec(etcd=etcd_binary, settings=observation.CALM).with_pace(agent_restart_s=0.2)
    with observation.checked_lab(spec, tmp_path_factory.mktemp("faults") / "lab") as lab:
        harness.wait_whole(lab, 3)
        yield lab


@pytest.fixture
def healthy(three: Lab) -> Iterator[Lab]:
    """The module's three voters, with idle agents. All faults end afterwards."""
    observation.wait_settled(three, 3)
    yield three
    three.clear_faults()
    for instance in three.instances():
        three.imds_fault(instance.id, None)


@contextmanager
def nothing_happens_to_etcd(lab: Lab, *, at_rest_afterwards: bool = True) -> Iterator[observation.ClusterState]:
    """Assert that the block changes no member, restarts no etcd and fails no write."""
    before = observation.cluster_state(lab)
    with Writer(lab, timeout_s=observation.PATIENT_S) as writer:
        yield before
        assert observation.cluster_state(lab) == before
    lab.clear_faults()
    if at_rest_afterwards:
        observation.wait_idle(lab)
    assert observation.cluster_state(lab) == before
    assert not writer.failed
    assert writer.acknowledged
    writer.assert_nothing_lost()


def wait_met(lab: Lab, service: str, fault: dict[str, Any], ignorance: str, result: str) -> None:
    """Inject a fault until an agent's metrics count it, and for a few more rounds."""
    calls = observation.sample(lab, "aws_requests_total", service=service, result=result)
    blind = observation.sample(lab, "unknown_reads_total", door=CLIENT_LABEL[service], ignorance=ignorance)
    with lab.injecting(service=service, **fault):
        harness.wait_until(
            lambda: (
                observation.sample(lab, "aws_requests_total", service=service, result=result) > calls
                and observation.sample(lab, "unknown_reads_total", door=CLIENT_LABEL[service], ignorance=ignorance)
                > blind
            ),
            40,
            f"an agent's metrics say that {service} is {ignorance}",
        )
        time.sleep(1.5)


@pytest.mark.tier("push")
@pytest.mark.parametrize("trouble", TROUBLES)
@pytest.mark.parametrize("service", ["ec2", pytest.param("autoscaling", marks=pytest.mark.tier("night")), "s3"])
def test_a_failing_service_changes_nothing(service: str, trouble: str, healthy: Lab) -> None:
    fault, ignorance = BROKEN[trouble]
    with nothing_happens_to_etcd(healthy):
        wait_met(healthy, service, fault, ignorance, result=ignorance)


# ---- empty listings -------------------------------------------------------------------------------------------------


def wait_asked(lab: Lab, service: str, operation: str, times: int = 3) -> None:
    """Wait until a fault has hit this operation `times` times."""
    since = lab.last_call()

    def met() -> bool:
        calls = lab.calls(since)
        return (
            sum(
                (each["service"], each["operation"], each["fault"] != "") == (service, operation, True)
                for each in calls
            )
            >= times
        )

    harness.wait_until(met, 60, f"{times} {operation} with a fault")


@pytest.mark.tier("push")
def test_an_empty_listing_of_instances_is_no_answer(healthy: Lab) -> None:
    with nothing_happens_to_etcd(healthy):
        wait_met(healthy, "ec2", {"empty": True}, "malformed", result="ok")


def test_an_empty_listing_of_groups_is_no_answer(healthy: Lab) -> None:
    with nothing_happens_to_etcd(healthy):
        blind = observation.sample(healthy, "unknown_reads_total", door="ec2", ignorance="malformed")
        with healthy.injecting(service="autoscaling", empty=True):
            wait_asked(healthy, "autoscaling", "DescribeAutoScalingGroups", 1)
            harness.wait_until(
                lambda: observation.sample(healthy, "unknown_reads_total", door="ec2", ignorance="malformed") > blind,
                10,
                "a metric says that the groups are unknown",
            )


# ---- agents that start during a fault -------------------------------------------------------------------------------


@pytest.mark.parametrize("fault", [{"status": 500}, {"hang": True}], ids=["500", "hang"])
@pytest.mark.parametrize("service", SERVICES)
def test_an_agent_that_starts_while_a_service_is_down_leaves_etcd_alone(
    service: str, fault: dict[str, Any], healthy: Lab
) -> None:
    with nothing_happens_to_etcd(healthy), healthy.injecting(service=service, **fault):
        harness.restart_agents(healthy)
        harness.wait_until(
            lambda: all(harness.decision_of(each) for each in healthy.instances()),
            60,
            "every agent ended a round",
        )
        assert all((harness.fetch(each, "/livez") or (0,))[0] == 200 for each in healthy.instances())


def test_an_empty_listing_of_the_bucket_stops_nothing_and_alerts(healthy: Lab) -> None:
    with nothing_happens_to_etcd(healthy), healthy.injecting(service="s3", empty=True):
        harness.restart_agents(healthy)
        harness.wait_until(lambda: observation.sample(healthy, "needs_human") == 3, 60, "every agent to alert")


@pytest.mark.parametrize("fault", ["hang", "error", "refuse"])
def test_an_agent_that_starts_without_imds_waits_and_leaves_etcd_alone(fault: str, healthy: Lab) -> None:
    result = {"error": "failed", "hang": "timeout", "refuse": "unreachable"}[fault]
    with nothing_happens_to_etcd(healthy):
        for instance in healthy.instances():
            healthy.imds_fault(instance.id, fault)
        harness.stays(
            lambda: all(
                (harness.metrics(each) or {}).get("etcd_asg_agent_member") == 1 for each in healthy.instances()
            ),
            2,
            "agents at work",
        )
        harness.restart_agents(healthy)
        harness.wait_until(
            lambda: observation.sample(healthy, "aws_requests_total", service="imds", result=result) > 3,
            30,
            "IMDS was asked in vain",
        )
        harness.wait_until(
            lambda: all(map(harness.passes_readyz, healthy.instances())), 30, "/readyz to pass without IMDS"
        )
        for instance in healthy.instances():
            assert (harness.fetch(instance, "/livez") or (0, ""))[0] == 200
            harness.wait_until(
                lambda each=instance: any(
                    line["message"] == "waiting for the instance metadata service" for line in events(each)
                ),
                30,
                "the agent to log its wait",
            )
            healthy.imds_fault(instance.id, None)


# ---- the bucket is emptied ------------------------------------------------------------------------------------------


def delete_everything(lab: Lab) -> dict[str, bytes]:
    """Empty the bucket as an operator would by mistake; returns what was in it."""
    s3, bucket = lab.aws("s3"), lab.status()["bucket"]
    keys = [each["Key"] for each in s3.list_objects_v2(Bucket=bucket).get("Contents", ())]
    held = {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}
    for key in keys:
        s3.delete_object(Bucket=bucket, Key=key)
    return held


def put_back(lab: Lab, held: dict[str, bytes]) -> None:
    for key, body in held.items():
        lab.aws("s3").put_object(Bucket=lab.status()["bucket"], Key=key, Body=body)


@pytest.mark.parametrize("restarted", [False, True], ids=["running", "restarted"])
def test_an_emptied_bucket_stops_nothing_and_alerts(restarted: bool, healthy: Lab) -> None:
    with nothing_happens_to_etcd(healthy):
        held = delete_everything(healthy)
        try:
            if restarted:
                harness.restart_agents(healthy)
            calling = 3 if restarted else 1  # in a healthy cluster only the leader's agent reads every record
            harness.wait_until(lambda: observation.sample(healthy, "needs_human") >= calling, 60, "an alert")
            written = [key for key in delete_everything(healthy) if "/generations/" in key]
            assert all("/generations/settings/" in key for key in written), "a second cluster was formed"
        finally:
            put_back(healthy, held)
