"""The check of the alarm's metric, with the real client against moto."""

import json

import pytest

from agent.cli.doctor.alarm import check, examine
from agent.cli.shared.finding import Level
from agent.model.aws.fleet import Group
from agent.model.known import Unknown, UnknownReason
from tests.kit.aws.moto_server import Calls, Gateway

TAGGED = [Group("a", 1), Group("b", 2, has_alarm=True)]


def test_without_the_tag_nothing_is_sent() -> None:
    calls = Calls()
    assert list(examine(calls.aws(), "prod", [Group("a", 3)])) == []
    assert calls == []


def test_it_sends_a_zero_that_cannot_hide_the_agents_silence(gateway: Gateway) -> None:
    gateway.clear()
    (finding,) = examine(Calls().aws(), "prod", TAGGED)
    assert finding.level is Level.OK
    (request,) = gateway.heard
    point = {"MetricName": "OldImage", "Dimensions": [{"Name": "Cluster", "Value": "prod"}], "Value": 0}
    assert json.loads(request.split(" ", 2)[2]) == {"Namespace": "etcd-asg-agent", "MetricData": [point]}


@pytest.mark.parametrize(("status", "code"), [(403, "AccessDenied"), (400, "AccessDeniedException")])
def test_a_denial_names_the_statement(gateway: Gateway, status: int, code: str) -> None:
    gateway.spoil("OldImage", status, json.dumps({"__type": code, "message": "said the test"}).encode())
    (finding,) = examine(Calls().aws(), "prod", TAGGED)
    assert finding.level is Level.WARNING
    assert "add RaiseAlarm from `etcd-asg-agent iam-policy`" in finding.found


@pytest.mark.parametrize("why", [UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE, UnknownReason.THROTTLED])
def test_only_a_missing_answer_points_to_the_endpoint(why: UnknownReason) -> None:
    assert ("`monitoring`" in check(Unknown(why, "it failed")).fix) == (why is not UnknownReason.THROTTLED)
