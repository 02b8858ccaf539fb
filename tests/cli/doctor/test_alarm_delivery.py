"""Whether an alarm reaches a subscriber: the judgement with values, and the reads against moto."""

import json

import pytest

from agent.aws.sns import read_topic
from agent.cli.doctor.alarm_delivery import Alarms, Expected, check, examine
from agent.cli.shared.finding import Level
from agent.model.aws.alarm import DIMENSION, NAMESPACE, MetricAlarm, Topic
from agent.model.aws.fleet import Group
from agent.model.known import Unknown, UnknownReason
from tests.kit.aws.moto_server import Calls, asg_answer, asg_error, client, unavailable

TOPIC = "arn:aws:sns:eu-west-1:123456789012:alarms"
OTHER_TOPIC = f"{TOPIC}-2"
FUNCTION = "arn:aws:lambda:eu-west-1:123456789012:function:pager"
ALARM = MetricAlarm("prod-etcd-needs-operator", (TOPIC,))
SILENT = Unknown(UnknownReason.TIMEOUT, "no answer")
SAFE_CONFIRMATION = (
    f"aws sns confirm-subscription --region eu-west-1 --topic-arn {TOPIC} "
    "--authenticate-on-unsubscribe true --token TOKEN"
)
HEARD = Topic(confirmed=1, pending=1)


def finding(alarms, topic=HEARD, other_topic=None):
    return check(Alarms(Expected.NEEDS_OPERATOR, alarms, {TOPIC: topic, OTHER_TOPIC: other_topic}))


@pytest.mark.parametrize(
    ("alarms", "topic", "found", "fix"),
    [
        ((), HEARD, "no alarm in CloudWatch", "create the alarms"),
        ((MetricAlarm("a", ()),), HEARD, "a has no action", "alarm_email"),
        ((MetricAlarm("a b", (TOPIC,), False),), HEARD, "are disabled", "enable-alarm-actions --alarm-names 'a b'"),
        ((ALARM,), None, "does not exist", SAFE_CONFIRMATION),
        ((ALARM,), Topic(0), "has no subscription", SAFE_CONFIRMATION),
        ((ALARM,), Topic(0, pending=1), "only an unconfirmed subscription", SAFE_CONFIRMATION),
        ((ALARM,), Topic(1, has_key_of_aws=True), "AWS's own KMS key", "cloudwatch.amazonaws.com"),
    ],
)
def test_each_broken_link_warns(alarms, topic, found, fix):
    broken = finding(alarms, topic)
    assert broken.level is Level.WARNING
    assert found in broken.found
    assert fix in broken.fix


@pytest.mark.parametrize(
    ("alarms", "topic", "fix"),
    [
        (SILENT, HEARD, "`monitoring`"),
        ((ALARM,), SILENT, "`sns`"),
        ((MetricAlarm("a", (FUNCTION,)),), HEARD, "set-alarm-state"),
    ],
)
def test_what_cannot_be_read_is_unknown(alarms, topic, fix):
    unread = finding(alarms, topic)
    assert unread.level is Level.UNKNOWN
    assert fix in unread.fix


@pytest.mark.parametrize(("topic", "level"), [(HEARD, Level.OK), (SILENT, Level.UNKNOWN)])
def test_the_best_way_decides(topic, level):
    assert finding((MetricAlarm("mute", ()), ALARM), topic).level is level
    assert finding((MetricAlarm("a", (TOPIC, OTHER_TOPIC)),), topic).level is level


def test_without_the_tag_it_warns_and_reads_nothing():
    calls = Calls()
    (untagged,) = examine(calls.aws(), "prod", [Group("a", 3)])
    assert untagged.level is Level.WARNING
    assert "etcd-asg-agent:alarm=on" in untagged.found
    assert calls == []


# ---- against moto ---------------------------------------------------------------------------------------------------


def examined():
    (only,) = examine(Calls().aws(), "prod", [Group("a", 1), Group("b", 2, has_alarm=True)])
    return only


def put_alarm(expected, topic, **changes):
    terms = {"ComparisonOperator": "GreaterThanThreshold", "Threshold": 0}
    if expected is Expected.URGENT:
        terms |= {"Threshold": 1, "TreatMissingData": "breaching"}
    client("cloudwatch").put_metric_alarm(
        AlarmName=expected,
        AlarmActions=[topic],
        Namespace=NAMESPACE,
        MetricName=expected.metric,
        Dimensions=[{"Name": DIMENSION, "Value": "prod"}],
        EvaluationPeriods=1,
        **terms | changes,
    )


def answers_with(gateway, **attributes):
    """moto counts no subscriptions."""
    entries = "".join(f"<entry><key>{key}</key><value>{value}</value></entry>" for key, value in attributes.items())
    answer = asg_answer("GetTopicAttributes", f"<Attributes>{entries}</Attributes>")
    gateway.clear()
    gateway.spoil("GetTopicAttributes", 200, answer, times=9)


def test_it_follows_each_metric_to_its_topic(gateway):
    gateway.clear()
    assert "metric NeedsOperator" in examined().found
    (request,) = gateway.heard
    assert json.loads(request.split(" ", 2)[2])["Dimensions"] == [{"Name": "Cluster", "Value": "prod"}]

    topic = client("sns").create_topic(Name="alarms")["TopicArn"]
    put_alarm(Expected.NEEDS_OPERATOR, topic)
    assert "has no subscription" in examined().found

    answers_with(gateway, SubscriptionsConfirmed=1, SubscriptionsPending=0)
    assert "as the alarm urgent does" in examined().found
    put_alarm(Expected.URGENT, topic)
    assert "metric OldImage" in examined().found
    put_alarm(Expected.OLD_IMAGE, topic)
    assert examined().level is Level.OK

    gateway.clear()
    gateway.spoil("GetTopicAttributes", 403, asg_error("AuthorizationError"))
    denied = examined()
    assert denied.level is Level.UNKNOWN
    assert "SeeAlarms" in denied.found

    gateway.clear()
    client("sns").delete_topic(TopicArn=topic)
    assert "does not exist" in examined().found
    client("cloudwatch").delete_alarms(AlarmNames=list(Expected))


@pytest.mark.parametrize(
    ("expected", "changes", "level"),
    [
        (Expected.URGENT, {"TreatMissingData": "notBreaching"}, Level.WARNING),
        (Expected.URGENT, {"Threshold": 0}, Level.WARNING),
        (Expected.URGENT, {"ComparisonOperator": "GreaterThanOrEqualToThreshold"}, Level.WARNING),
        (Expected.URGENT, {"ComparisonOperator": "GreaterThanOrEqualToThreshold", "Threshold": 2}, Level.OK),
        (Expected.URGENT, {"ActionsEnabled": False}, Level.WARNING),
        (Expected.NEEDS_OPERATOR, {"ActionsEnabled": False}, Level.WARNING),
    ],
)
def test_neither_alarm_on_the_one_metric_stands_in_for_the_other(gateway, expected, changes, level):
    answers_with(gateway, SubscriptionsConfirmed=1, SubscriptionsPending=0)
    for each in Expected:
        put_alarm(each, TOPIC, **(changes if each is expected else {}))
    found = examined()
    gateway.clear()
    client("cloudwatch").delete_alarms(AlarmNames=list(Expected))
    assert found.level is level


def test_a_topics_attributes_are_read(gateway):
    answers_with(gateway, SubscriptionsConfirmed=2, SubscriptionsPending=1, KmsMasterKeyId="alias/aws/sns")
    assert read_topic(Calls().aws(), TOPIC) == Topic(2, 1, has_key_of_aws=True)

    answers_with(gateway, Owner="1")
    with unavailable(UnknownReason.MALFORMED):
        read_topic(Calls().aws(), TOPIC)
    gateway.clear()
