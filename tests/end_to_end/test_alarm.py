"""The CloudWatch alarms `urgent`, `needs-operator` and `old-image`, on the production setup.

The emulated CloudWatch stores data points, and the tests evaluate the module's rules on them. An alarm takes a quarter
of an hour to fire. One test waits for that, and the others ask what stands if the last two minutes repeat.
No test asks for `status` while it waits for the metric, because that would make the agents read more.
"""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count

import pytest

from agent.model.aws.alarm import DIMENSION, NAMESPACE, Metric
from lab.client import Lab
from lab.etcd import members
from tests.kit.alarm_rules import Minutes, raised_during, standing_after
from tests.kit.lab.group import refresh, wait_gone
from tests.kit.lab.harness import stays, stop_agent, wait_until
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.observation import sample
from tests.kit.lab.production import CLUSTER, OBSERVER, QUICKER, merged
from tests.kit.lab.recovery import roles
from tests.kit.load import Writer
from tests.kit.manual.pages import blocks_to_run, joined

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

A_MINUTE_S = 65
"""Every agent has had its turn to send within this time."""
ARRIVES_WITHIN_S = 240
BOTH = {"needs-operator", "urgent"}
PREFIX = "/app/no-longer-needed/"


def senders(lab: Lab, since: int = 0, status: int | None = 200) -> list[str]:
    """Return the instance of each PutMetricData with this status, or with any."""
    puts = (call for call in lab.calls(since) if call["operation"] == "PutMetricData")
    return [call["caller"] for call in puts if status in (None, call["status"])]


def wait_sent(lab: Lab, status: int = 200) -> list[str]:
    since = lab.last_call()
    return wait_until(lambda: senders(lab, since, status), ARRIVES_WITHIN_S, f"a PutMetricData with {status}", 1)


def maxima(lab: Lab, metric: Metric = Metric.NEEDS_OPERATOR) -> dict[datetime, float]:
    """Return what the module's alarms would read, by the minute's start."""
    found = lab.aws("cloudwatch").get_metric_statistics(
        Namespace=NAMESPACE,
        MetricName=metric,
        Dimensions=[{"Name": DIMENSION, "Value": CLUSTER}],
        StartTime=this_minute() - timedelta(hours=1),
        EndTime=this_minute() + timedelta(minutes=2),
        Period=1,  # moto begins its periods at the first data point, and an alarm's begin with the minute
        Statistics=["Maximum"],
    )
    ascending = sorted(found["Datapoints"], key=lambda point: point["Maximum"])
    return {point["Timestamp"].replace(second=0, microsecond=0): point["Maximum"] for point in ascending}


def this_minute() -> datetime:
    return datetime.now(UTC).replace(second=0, microsecond=0)


def minutes(lab: Lab, start: datetime) -> Minutes:
    """Return the minutes from `start` on that have ended."""
    ended = (this_minute() - start) // timedelta(minutes=1)
    arrived = maxima(lab)
    return [arrived.get(start + timedelta(minutes=number)) for number in range(ended)]


def wait_heard(lab: Lab) -> None:
    wait_until(lambda: this_minute() in maxima(lab), ARRIVES_WITHIN_S, "this minute's data point", 1)


def wait_heading_for(lab: Lab, alarms: set[str]) -> None:
    """Wait for two minutes in a row that leave just these alarms standing, if they repeat."""
    start = this_minute()

    def has_them() -> bool:
        last = minutes(lab, start)[-2:]
        return len(last) == 2 and last[0] == last[1] and standing_after([*last] * 10) == alarms

    wait_until(has_them, ARRIVES_WITHIN_S + 120, f"data points that raise {sorted(alarms) or 'no alarm'}", 2)


@contextmanager
def without_a_route(lab: Lab) -> Iterator[None]:
    """Let AWS answer no instance. The members still reach each other."""
    with ExitStack() as faults:
        for instance in lab.instances():
            faults.enter_context(lab.injecting(caller=instance.id, hang=True))
        yield


def wait_without_problems(lab: Lab) -> None:
    wait_until(lambda: sample(lab, "problem") == 0, ARRIVES_WITHIN_S, "every agent to see no problem", 1)


@pytest.mark.tier("release")
@pytest.mark.timeout(1800)
def test_a_lost_route_to_aws_raises_the_urgent_alarm(make_production) -> None:
    lab = make_production().lab
    wait_heard(lab)
    start = this_minute()
    with without_a_route(lab):
        wait_until(lambda: standing_after(minutes(lab, start)), 16 * 60, "an alarm", 5)
        assert raised_during(minutes(lab, start)) == {"urgent"}
    wait_heard(lab)


def test_stopped_agents_raise_the_urgent_alarm(make_production) -> None:
    lab = make_production().lab
    wait_heard(lab)
    for instance in lab.instances():
        stop_agent(lab, instance)
    wait_heading_for(lab, {"urgent"})


def test_a_standing_hazard_hides_no_full_database(make_production) -> None:
    production = make_production(merged(QUICKER, {"etcd": {"quota_backend_bytes": 32 << 20}}))
    lab, numbers = production.lab, count()
    lab.aws("autoscaling").update_auto_scaling_group(AutoScalingGroupName=CLUSTER, HealthCheckType="ELB")
    status = partial(production.type_on, lab.instances()[0].id, "etcd-asg-agent status")
    wait_until(lambda: "Healthy, but" in status(), ARRIVES_WITHIN_S, "an agent to read the setting before its hour", 5)
    wait_heading_for(lab, {"needs-operator"})

    leader = roles(lab).leader
    while "NOSPACE" not in succeeded(lab.etcdctl("alarm", "list", f"--user={OBSERVER}:{OBSERVER}")):
        for _ in range(10):
            members.put(leader.address, f"{PREFIX}{next(numbers)}", "x" * 100_000, 20, lab.tls)
    wait_heading_for(lab, BOTH)

    block = joined(blocks_to_run("operate.md#the-database-is-full"))
    production.type(block.filled({"/no-longer-needed/": PREFIX}))
    wait_heading_for(lab, {"needs-operator"})


def test_the_dashboards_values_arrive_while_clients_write(make_production) -> None:
    lab = make_production().lab
    with Writer(lab):
        wait_until(lambda: maxima(lab, Metric.LEADER_SYNC), ARRIVES_WITHIN_S, "the leader's time to sync", 2)
    assert 0 < max(maxima(lab, Metric.LEADER_SYNC).values()) < 10_000
    assert 0 < max(maxima(lab, Metric.QUOTA_USED).values()) < 1
    assert max(maxima(lab, Metric.VOTERS_THAT_MAY_FAIL).values()) == 1
    assert maxima(lab, Metric.AT_RISK)


@contextmanager
def denying_backups(lab: Lab) -> Iterator[None]:
    role = RolePolicy(lab)
    before = role.statements()
    backups = ["arn:aws:s3:::*/snapshots/*", "arn:aws:s3:::*/log/*"]
    role.put([*before, {"Effect": "Deny", "Action": "s3:PutObject", "Resource": backups}])
    yield
    role.put(before)


def test_denied_backups_raise_both_until_the_repair(make_production) -> None:
    lab = make_production().lab
    with Writer(lab):
        with denying_backups(lab):
            wait_heading_for(lab, BOTH)
        wait_heading_for(lab, set())


def test_a_forming_a_refresh_and_a_replacement_raise_neither(make_production) -> None:
    """The replacement takes over two minutes. A problem of a few seconds may meet an agent's turn, but not two."""
    production = make_production(merged(QUICKER, {"timing": {"join_timeout": "2m", "volume_wait": "10m"}}))
    lab = production.lab
    wait_heard(lab)

    def breaching() -> int:
        return sum(value > 0 for value in maxima(lab).values())

    before = breaching()
    assert before <= 1, "the forming"

    refresh(lab)
    production.wait_healthy()
    assert breaching() <= before + 1, "the refresh"

    # The lab's refresh is so fast that it may end each instance before its first turn. So only now no minute may lack.
    wait_heard(lab)
    lost, whole_since = roles(lab).one, this_minute()
    lab.change(pace={"replacement_s": 2 * A_MINUTE_S})
    before = breaching()
    lab.terminate(lost.id)
    wait_gone(lab, lost)
    wait_until(lambda: sample(lab, "problem"), 60, "the agents to miss the member", 1)
    production.wait_healthy()
    assert breaching() <= before + 1, "the replacement"
    assert None not in minutes(lab, whole_since)
    assert raised_during(minutes(lab, min(maxima(lab)))) == set()


@pytest.mark.tier("release")
def test_an_old_image_is_a_note_and_sends_only_its_own_metric(make_production) -> None:
    production = make_production(image_age_days=91)
    lab = production.lab
    wait_until(lambda: 1 in maxima(lab, Metric.OLD_IMAGE).values(), ARRIVES_WITHIN_S, "the metric OldImage", 1)
    wait_without_problems(lab)

    on_an_instance = production.type_on(lab.instances()[0].id, "etcd-asg-agent status --check")
    by_name = production.type(f"etcd-asg-agent status --check --cluster {CLUSTER}")
    for shown in (on_an_instance, by_name):
        assert "Healthy: 3 of 3 voters answer." in shown
        assert "is 91 days old, and gets no security updates" in shown

    since = lab.last_call()
    stays(lambda: not needing_an_operator(lab, since), A_MINUTE_S, "no data point for needs-operator", 2)


def needing_an_operator(lab: Lab, since: int) -> list[dict]:
    puts = (call for call in lab.calls(since) if call["operation"] == "PutMetricData")
    points = (point for call in puts for point in json.loads(call["resource"])["MetricData"])
    return [point for point in points if point["MetricName"] == Metric.NEEDS_OPERATOR and point["Value"]]


def test_status_names_agents_that_cannot_send(make_production) -> None:
    production = make_production()
    lab, role = production.lab, RolePolicy(production.lab)
    other = lab.instances()[0]
    current = role.statements()

    def shown() -> str:
        return production.type_on(other.id, "etcd-asg-agent status --check || echo the check failed")

    role.put([statement for statement in current if statement["Sid"] != "RaiseAlarm"])
    named = "Healthy, but 3 agents cannot raise the CloudWatch alarm"
    wait_until(lambda: named in shown(), ARRIVES_WITHIN_S, "status to name the failure", 2)
    assert "RaiseAlarm" in shown()
    assert "the check failed" not in shown()
    wait_without_problems(lab)
    assert sample(lab, "aws_requests_total", result="denied") == 0

    role.put(current)
    wait_until(lambda: "CloudWatch" not in shown(), ARRIVES_WITHIN_S, "the retry", 2)


def test_without_the_right_and_without_cloudwatch_nothing_is_disturbed(make_production) -> None:
    production = make_production()
    lab, role = production.lab, RolePolicy(production.lab)
    cast = roles(lab)
    current = role.statements()

    def doctor() -> dict[str, str]:
        shown = production.type_on(cast.one.id, "etcd-asg-agent doctor --json 2>/dev/null || true")
        findings = json.loads(shown[shown.index("{") :])["findings"]
        return next(each for each in findings if each["check"] == "alarm")

    for each in (cast.leader, cast.other):  # so that one agent is left to send
        stop_agent(lab, each)
    role.without("RaiseAlarm")
    assert wait_sent(lab, 403) == [cast.one.id]
    assert "RaiseAlarm" in doctor()["found"]

    role.put(current)
    with Writer(lab) as writer, lab.injecting(service="monitoring", hang=True):
        stays(lambda: sample(lab, "problem", problem="needs-operator") == 0, A_MINUTE_S, "no new problem", 2)
        assert "`monitoring`" in doctor()["fix"]
    writer.assert_nothing_lost()
    assert sample(lab, "aws_requests_total", service="cloudwatch", result="could-not-look") >= 1
    assert sample(lab, "aws_requests_total", service="cloudwatch", result="timeout") >= 1
    assert sample(lab, "aws_requests_total", result="denied") == 0
    assert cast.one.log.read_text().count("the alarm's metric cannot be sent") == 1

    assert doctor()["level"] == "ok"
    assert wait_sent(lab) == [cast.one.id]
    assert 2 in maxima(lab).values()
