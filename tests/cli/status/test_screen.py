"""One policy denies many calls, and `status` gives its advice once."""

import pytest
from botocore.exceptions import ClientError

from agent.aws.errors import ApiCall, translate_error
from agent.cli.status.screen import Layout, screen
from agent.model.aws.fleet import Transition
from agent.model.decision.actions import CompleteHook, Decision, Outcome, Result
from agent.model.known import Unknown
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

CONTROL_POLICY = "with an explicit deny in a service control policy"
EXEMPT = "exempt the role from the explicit Deny in the service control policy"
BOUNDARY = "because no permissions boundary allows the action"


def denied(instance: str, operation: str, why: str) -> Unknown:
    """AWS's message names the instance, as the session of its role."""
    message = f"User: arn:aws:sts::1:assumed-role/etcd/{instance} is not authorized to perform this (yet) {why}"
    error = ClientError({"Error": {"Code": "AccessDenied", "Message": message}}, operation)
    return translate_error(error, ApiCall("autoscaling", operation)).unknown


def status_with_denied_hooks(why: str, *unread: str) -> dict[str, object]:
    """Return the status of three agents that may not complete their hooks, nor make the calls `unread`."""
    scene = Scene()
    for name in (A, B, C):
        denial = denied(name, "CompleteLifecycleAction", why)
        completes = Decision(CompleteHook(Transition.LAUNCHING), "it is due")
        scene.plays(ex.a_healthy_three(name), completes, Result(Outcome.REFUSED, denial.detail, denial))
    reads = {call: {"unknown": {"why": "denied", "detail": denied(B, call, why).detail}} for call in unread}
    return {"instance": B, "summary": plain(scene.summary(B)), "observation": reads}


def with_denied_hooks(why: str, *unread: str, verbose: bool = False) -> str:
    lines = screen(status_with_denied_hooks(why, *unread), Layout(verbose=verbose))
    return "\n".join(line.text for line in lines)


@pytest.mark.parametrize(("why", "advice"), [(CONTROL_POLICY, EXEMPT), (BOUNDARY, "permissions boundary must allow")])
def test_three_agents_with_one_denial_get_its_advice_once(why: str, advice: str) -> None:
    shown = with_denied_hooks(why)
    assert shown.count(advice) == shown.count("AccessDenied") == 1
    assert shown.count("was denied.\n    see the advice above\n") == 2
    assert with_denied_hooks(why, verbose=True).count(advice) == 3


def test_another_call_keeps_its_name_and_only_its_own_advice() -> None:
    assert "DescribeTags on * was denied: see the advice above" in with_denied_hooks(CONTROL_POLICY, "DescribeTags")
    assert '"Action":"autoscaling:DescribeTags"' in with_denied_hooks(BOUNDARY, "DescribeTags")


def test_the_status_page_gives_the_advice_once_too() -> None:
    status = status_with_denied_hooks(CONTROL_POLICY, "DescribeTags")
    shown, _, raw = page((True, ""), (True, ""), status, paused=False).partition("Raw data")
    assert (shown.count(EXEMPT), shown.count("see the advice above")) == (1, 3)
    assert raw.count(EXEMPT) > 3
