"""The gateway in front of moto."""

import io
import threading
from typing import Any

import pytest

from lab.aws.gateway import Gateway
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


def _call_to(service: str) -> dict[str, Any]:
    form = request("POST", "/", body="Action=ListRoles", service=service)
    return {**form, "CONTENT_TYPE": "application/x-www-form-urlencoded"}


def test_iam_changes_only_under_the_lock_under_which_the_lab_reads_it() -> None:
    lock, held = threading.Lock(), []

    def moto(_: dict[str, Any], start: Any) -> list[bytes]:
        held.append(lock.locked())
        start("200 OK", [])
        return []

    Gateway(moto, control=moto, lock=lock, settle=lambda: None, caller_of=str)(_call_to("iam"), lambda *_: None)
    assert held == [True]


@pytest.mark.parametrize("service", ["ssm", "kms", "sts", "route53"])
def test_a_second_call_to_a_service_waits_for_the_first(service: str) -> None:
    inside, overlapped, others = [], [], []

    def call() -> None:
        gateway(_call_to(service), lambda *_: None)

    def moto(_: dict[str, Any], start: Any) -> list[bytes]:
        overlapped.append(bool(inside))
        inside.append(service)
        if not others:
            others.append(threading.Thread(target=call))
            others[0].start()
            others[0].join(0.2)  # only a gateway without a lock lets it end
        inside.pop()
        start("200 OK", [])
        return []

    gateway = Gateway(moto, control=moto, lock=threading.Lock(), settle=lambda: None, caller_of=str)
    call()
    others[0].join()
    assert overlapped == [False, False]


def test_an_upload_that_stalls_does_not_lock_its_object() -> None:
    """A frozen or killed client leaves its upload half sent, and S3 still serves that object to others."""
    locked_while_sending = []

    class Upload(io.BytesIO):
        def read(self, size=-1):
            locked_while_sending.append(gateway.lock_of("s3", "/bucket/hold.json").locked())
            return super().read(size)

    def moto(environ: dict[str, Any], start: Any) -> list[bytes]:
        assert gateway.lock_of("s3", "/bucket/hold.json").locked()
        start("200 OK", [])
        return [environ["wsgi.input"].read()]

    gateway = Gateway(moto, control=moto, lock=threading.Lock(), settle=lambda: None, caller_of=str)
    upload = request("PUT", "/bucket/hold.json", body="{}", service="s3") | {"wsgi.input": Upload(b"{}")}
    assert gateway(upload, lambda *_: None) == [b"{}"]
    assert locked_while_sending == [False]
