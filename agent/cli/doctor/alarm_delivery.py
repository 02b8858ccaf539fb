"""Checks that the CloudWatch alarms on the agents' metrics would reach a subscriber.

In CloudWatch, an alarm that reaches none looks like any other. The chain has four links: a group's tag asks the agents
for the metric, an alarm reads it, that alarm notifies a topic, and the topic has a confirmed subscription. One whole
chain for each metric is enough. A broken one only warns, because Prometheus may watch the cluster instead.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from agent.aws.cloudwatch import alarms_on
from agent.aws.session import Aws
from agent.aws.sns import read_topic
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, Level, ok, unknown, warning
from agent.cli.shared.known import known
from agent.model.aws.alarm import ALARM_ON, ALARM_TAG, Metric, MetricAlarm, Topic
from agent.model.aws.fleet import Group
from agent.model.commands import command_line
from agent.model.known import Unknown, known_or
from agent.model.units import all_of

CHECK = "alarm-delivery"
ALARM_STEP = "docs/tasks/install.md#13-create-the-alarms"

UNTOLD = {
    Metric.NEEDS_OPERATOR: "that backups fail, or that the cluster needs an operator",
    Metric.OLD_IMAGE: "that the image is old",
}
"""What each metric's alarm tells."""


@dataclass(frozen=True, slots=True)
class Alarms:
    """The alarms on one metric, and the topics that they notify."""

    metric: Metric
    listed: tuple[MetricAlarm, ...] | Unknown
    topics: Mapping[str, Topic | Unknown | None]  # by ARN; None: it does not exist


def examine(aws: Aws, cluster: str, groups: Sequence[Group]) -> Iterator[Finding]:
    """Yield the finding for the most urgent metric that is not known to reach a subscriber, or else that all do."""
    if not any(group.has_alarm for group in groups):
        found = f"no group has the tag {ALARM_TAG}={ALARM_ON}, so the agents send no metric to CloudWatch"
        yield _unheard(Metric.NEEDS_OPERATOR, found, f"set the tag and create the alarms ({ALARM_STEP})")
        return

    for metric in Metric:
        finding = check(read(aws, cluster, metric))
        if finding.level is not Level.OK:
            yield finding  # the alarms usually share their topic, so a further finding would repeat this one
            return
    yield ok(CHECK, f"the alarms on {all_of(Metric)} notify a topic that has a confirmed subscription")


def read(aws: Aws, cluster: str, metric: Metric) -> Alarms:
    listed = known(partial(alarms_on, aws, cluster, metric))
    arns = {arn for alarm in known_or(listed, ()) for arn in alarm.topics}
    return Alarms(metric, listed, {arn: known(partial(read_topic, aws, arn)) for arn in arns})


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(alarms: Alarms) -> Finding:
    """Return the best of the findings for the ways from this metric to a subscriber."""
    metric = alarms.metric
    if isinstance(alarms.listed, Unknown):
        return _unread(metric, alarms.listed, remedy_for(alarms.listed, "cloudwatch"))
    if not alarms.listed:
        fix = f"apply this release's Terraform module, or create the alarms ({ALARM_STEP})"
        return _unheard(metric, f"no alarm in CloudWatch reads this cluster's metric {metric} directly", fix)

    # `Level` lists the worst first. An unknown way may work, so it is better than one that is known to be broken.
    ways = [finding for alarm in alarms.listed for finding in _ways(metric, alarm, alarms.topics)]
    return max(ways, key=lambda finding: list(Level).index(finding.level))


def _ways(metric: Metric, alarm: MetricAlarm, topics: Mapping[str, Topic | Unknown | None]) -> Iterator[Finding]:
    """Yield a finding for each action of the alarm, or one that says why it takes none."""
    if not alarm.actions:
        fix = f"set the module's alarm_email or alarm_topic_arns, or give the alarm a topic ({ALARM_STEP})"
        yield _unheard(metric, f"alarm {alarm.name} has no action", fix)
        return
    if not alarm.are_actions_enabled:
        enable = command_line("aws", "cloudwatch", "enable-alarm-actions", "--alarm-names", alarm.name)
        yield _unheard(metric, f"the actions of alarm {alarm.name} are disabled", f"run `{enable}`")
        return

    for action in alarm.actions:
        if action in alarm.topics:
            yield _of_topic(metric, f"topic {action} of alarm {alarm.name}", topics[action])
        else:
            found = f"alarm {alarm.name} notifies {action}, which doctor cannot follow"
            yield _unread(metric, found, "test that action with `aws cloudwatch set-alarm-state`")


def _of_topic(metric: Metric, name: str, topic: Topic | Unknown | None) -> Finding:
    if isinstance(topic, Unknown):
        if_denied = (
            "allow sns:GetTopicAttributes in the caller's policy, and for another account's topic in its own too"
        )
        return _unread(metric, topic, remedy_for(topic, "sns", if_denied=if_denied))

    subscribe = f"run `terraform apply` with the module's alarm_email, or subscribe by hand ({ALARM_STEP})"
    if topic is None:
        return _unheard(metric, f"{name} does not exist", f"create it again, or name another. Then {subscribe}")
    if topic.has_key_of_aws:
        found = f"{name} has AWS's own KMS key, which CloudWatch may not use"
        return _unheard(metric, found, "give the topic a key whose policy admits cloudwatch.amazonaws.com, or none")
    if topic.confirmed:
        return ok(CHECK, f"{name} has a confirmed subscription")
    if topic.pending:
        fix = "follow the link in the email from AWS Notifications, before SNS deletes the subscription"
        return warning(CHECK, f"{name} has only an unconfirmed subscription", _consequence(metric), fix)
    return _unheard(metric, f"{name} has no subscription", subscribe)


def _consequence(metric: Metric) -> str:
    return f"only Prometheus, if you run it, can tell you {UNTOLD[metric]}"


def _unheard(metric: Metric, found: str, fix: str) -> Finding:
    return warning(CHECK, found, _consequence(metric), f"as an AWS administrator, {fix}")


def _unread(metric: Metric, why: Unknown | str, fix: str) -> Finding:
    return unknown(CHECK, why, f"you may not be told {UNTOLD[metric]}", fix)
