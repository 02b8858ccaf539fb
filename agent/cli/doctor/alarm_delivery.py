"""Checks that the CloudWatch alarms on the agents' metrics would reach a subscriber.

In CloudWatch, an alarm that reaches none looks like any other. The chain has four links: a group's tag asks the agents
for the metric, an alarm reads it, that alarm notifies a topic, and the topic has a confirmed subscription. One whole
chain for each alarm is enough. A broken one only warns, because Prometheus may watch the cluster instead.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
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


class Expected(StrEnum):
    """The alarms that a cluster needs, by the module's names. A user's own alarm counts under any name."""

    NEEDS_OPERATOR = "needs-operator"
    URGENT = "urgent"
    OLD_IMAGE = "old-image"

    @property
    def metric(self) -> Metric:
        return Metric.OLD_IMAGE if self is Expected.OLD_IMAGE else Metric.NEEDS_OPERATOR

    def is_met_by(self, alarm: MetricAlarm) -> bool:
        if self is Expected.URGENT:
            return alarm.ignores_warnings and alarm.fires_without_data
        return not alarm.ignores_warnings


UNTOLD = {
    Expected.NEEDS_OPERATOR: "that backups fail, or that the cluster needs an operator",
    Expected.URGENT: "that no agent can be heard, or of an outage while a warning stands",
    Expected.OLD_IMAGE: "that the image is old",
}
"""What each alarm tells."""


@dataclass(frozen=True, slots=True)
class Alarms:
    """The alarms that do the job of an expected one, and the topics that they notify."""

    expected: Expected
    listed: tuple[MetricAlarm, ...] | Unknown
    topics: Mapping[str, Topic | Unknown | None]  # by ARN; None: it does not exist


def examine(aws: Aws, cluster: str, groups: Sequence[Group]) -> Iterator[Finding]:
    """Yield the finding for the first alarm that is not known to reach a subscriber, or else that all do."""
    if not any(group.has_alarm for group in groups):
        found = f"no group has the tag {ALARM_TAG}={ALARM_ON}, so the agents send no metric to CloudWatch"
        yield _unheard(Expected.NEEDS_OPERATOR, found, f"set the tag and create the alarms ({ALARM_STEP})")
        return

    for expected in Expected:
        finding = check(read(aws, cluster, expected))
        if finding.level is not Level.OK:
            yield finding  # the alarms usually share their topic, so a further finding would repeat this one
            return
    yield ok(CHECK, f"the alarms {all_of(Expected)} notify a topic that has a confirmed subscription")


def read(aws: Aws, cluster: str, expected: Expected) -> Alarms:
    listed = known(lambda: tuple(filter(expected.is_met_by, alarms_on(aws, cluster, expected.metric))))
    arns = {arn for alarm in known_or(listed, ()) for arn in alarm.topics}
    return Alarms(expected, listed, {arn: known(partial(read_topic, aws, arn)) for arn in arns})


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(alarms: Alarms) -> Finding:
    """Return the best of the findings for the ways from these alarms to a subscriber."""
    expected = alarms.expected
    if isinstance(alarms.listed, Unknown):
        return _unread(expected, alarms.listed, remedy_for(alarms.listed, "cloudwatch"))
    if not alarms.listed:
        fix = f"apply this release's Terraform module, or create the alarms ({ALARM_STEP})"
        found = f"no alarm in CloudWatch reads this cluster's metric {expected.metric} as the alarm {expected} does"
        return _unheard(expected, found, fix)

    # `Level` lists the worst first. An unknown way may work, so it is better than one that is known to be broken.
    ways = [finding for alarm in alarms.listed for finding in _ways(expected, alarm, alarms.topics)]
    return max(ways, key=lambda finding: list(Level).index(finding.level))


def _ways(expected: Expected, alarm: MetricAlarm, topics: Mapping[str, Topic | Unknown | None]) -> Iterator[Finding]:
    """Yield a finding for each action of the alarm, or one that says why it takes none."""
    if not alarm.actions:
        fix = f"set the module's alarm_email or alarm_topic_arns, or give the alarm a topic ({ALARM_STEP})"
        yield _unheard(expected, f"alarm {alarm.name} has no action", fix)
        return
    if not alarm.are_actions_enabled:
        enable = command_line("aws", "cloudwatch", "enable-alarm-actions", "--alarm-names", alarm.name)
        yield _unheard(expected, f"the actions of alarm {alarm.name} are disabled", f"run `{enable}`")
        return

    for action in alarm.actions:
        if action in alarm.topics:
            yield _of_topic(expected, alarm, action, topics[action])
        else:
            found = f"alarm {alarm.name} notifies {action}, which doctor cannot follow"
            yield _unread(expected, found, "test that action with `aws cloudwatch set-alarm-state`")


def _of_topic(expected: Expected, alarm: MetricAlarm, arn: str, topic: Topic | Unknown | None) -> Finding:
    if isinstance(topic, Unknown):
        if_denied = (
            "allow sns:GetTopicAttributes in the caller's policy, and for another account's topic in its own too"
        )
        return _unread(expected, topic, remedy_for(topic, "sns", if_denied=if_denied))

    name, confirm = f"topic {arn} of alarm {alarm.name}", _safe_confirmation(arn)
    subscribe = (
        f"run `terraform apply` with the module's alarm_email, or subscribe by hand ({ALARM_STEP}), and {confirm}"
    )
    if topic is None:
        return _unheard(expected, f"{name} does not exist", f"create it again, or name another. Then {subscribe}")
    if topic.has_key_of_aws:
        found = f"{name} has AWS's own KMS key, which CloudWatch may not use"
        return _unheard(expected, found, "give the topic a key whose policy admits cloudwatch.amazonaws.com, or none")
    if topic.confirmed:
        return ok(CHECK, f"{name} has a confirmed subscription")
    if topic.pending:
        return _unheard(expected, f"{name} has only an unconfirmed subscription", confirm)
    return _unheard(expected, f"{name} has no subscription", subscribe)


def _safe_confirmation(arn: str) -> str:
    topic = ("--region", arn.split(":")[3], "--topic-arn", arn)
    command = command_line("aws", "sns", "confirm-subscription", *topic, "--authenticate-on-unsubscribe", "true")
    return (
        f"run `{command} --token TOKEN` within two days, with the Token in the link of AWS's email. "
        "Do not open that link: a mail filter could then unsubscribe the address"
    )


def _unheard(expected: Expected, found: str, fix: str) -> Finding:
    consequence = f"only Prometheus, if you run it, can tell you {UNTOLD[expected]}"
    return warning(CHECK, found, consequence, f"as an AWS administrator, {fix}")


def _unread(expected: Expected, why: Unknown | str, fix: str) -> Finding:
    return unknown(CHECK, why, f"you may not be told {UNTOLD[expected]}", fix)
