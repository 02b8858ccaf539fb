"""The gateway in front of moto."""

from __future__ import annotations

import threading
from typing import Any

from agent.lab.aws.gateway import Gateway
from tests.lab.aws.signed_requests import request


def test_a_call_is_answered_although_settling_fails_afterwards() -> None:
    """A client would take the failure for the call's own, and send it again for hours."""

    def moto(_: dict[str, Any], start: Any) -> list[bytes]:
        start("200 OK", [])
        return [b"<done/>"]

    def settle() -> None:
        raise AssertionError("a group that cannot launch")

    statuses: list[str] = []
    gateway = Gateway(moto, control=moto, lock=threading.Lock(), settle=settle, caller_of=str)
    form = request("POST", "/", body="Action=DescribeAutoScalingGroups", service="autoscaling")
    form["CONTENT_TYPE"] = "application/x-www-form-urlencoded"
    assert gateway(form, lambda status, _: statuses.append(status)) == [b"<done/>"]
    assert statuses == ["200 Lab"]
