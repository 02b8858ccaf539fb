"""The doctor's checks of the role's permissions. No trial call may change anything."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

import pytest

from agent.aws.errors import AlreadyExists, ApiCall, NotFound
from agent.aws.objects import Objects
from agent.aws.permissions import PERMISSIONS, Scope
from agent.cli.doctor import permissions
from agent.cli.doctor.bucket import Precondition
from agent.cli.doctor.finding import Level
from agent.cli.doctor.permissions import Outcome, Trial
from agent.model.aws.ebs import RETIRED_TAG, Owner, VolumeBusy
from agent.model.faults import Refused, Unavailable
from agent.model.known import Unknown, UnknownReason
from tests.kit.fake_aws import FakeAws, failing
from tests.kit.finding_levels import not_ok

DENIED = Unknown(UnknownReason.DENIED, 'was denied: add {"Sid":"SeeHazards"} to the instance role')
THROTTLED = Unknown(UnknownReason.THROTTLED, "slow down")


def test_a_denial_fails_and_untried_statements_are_listed() -> None:
    trials = [
        Trial("SeeGroups", "hooks", Outcome.ALLOWED),
        Trial("WriteSnapshots", "snapshots", DENIED),
        Trial("ListObjects", "the head", THROTTLED),
        Trial("WriteHold", "a hold", Outcome.UNTRIED),
        Trial("UseKey", "encryption", Outcome.UNTRIED),
        Trial("SeeVolumes", "a new volume", DENIED, image_only=True),
    ]
    found = list(permissions.check(trials))
    assert not_ok(found) == {
        "permission-WriteSnapshots": Level.FAILURE,
        "permission-SeeVolumes": Level.WARNING,
        "permissions-unknown": Level.UNKNOWN,
        "permissions-untried": Level.UNKNOWN,
    }
    assert "WriteHold, UseKey" in found[-1].found


def a_volume(name: str, device: str, *tags: str) -> dict[str, Any]:
    return {
        "VolumeId": name,
        "AvailabilityZone": "eu-west-1a",
        "State": "in-use",
        "VolumeType": "gp3",
        "Size": 20,
        "CreateTime": datetime(2026, 11, 25, tzinfo=UTC),
        "Attachments": [{"InstanceId": "i-00000001", "Device": device, "State": "attached"}],
        "Tags": [{"Key": each, "Value": "true"} for each in tags],
    }


def as_aws(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
    """Everything is allowed, and nothing that the trials name exists."""
    match request.operation:
        case "PutObject" if "IfNoneMatch" in parameters:
            raise AlreadyExists("412")
        case "PutObject" | "AbortMultipartUpload":
            raise NotFound("404")
        case "CompleteLifecycleAction" | "RecordLifecycleActionHeartbeat" | "SetInstanceProtection":
            raise Refused(f"{request}: ValidationError No active Lifecycle Action found", UnknownReason.OURS)
        case "DeregisterTargets":
            raise Refused(f"{request}: InvalidTarget", UnknownReason.OURS)
        case "AttachVolume":
            raise VolumeBusy(f"{request}: VolumeInUse")
        case "DescribeVolumes":
            return {"Volumes": [a_volume("vol-root", "/dev/xvda"), a_volume("vol-kept", "/dev/sdf")]}
        case "GetObject":
            return {"Body": b"{}"}
        case "ListObjectsV2":
            return {"IsTruncated": False, "Prefix": parameters["Prefix"]}
        case _:
            return {}


EVERYTHING = Scope(
    "acme",
    "etcd/prod/",
    kms_key_id="abc",
    protects=True,
    replaces=True,
    zone_id="Z1",
    target_groups=("arn:aws:elasticloadbalancing:eu-west-1:1:targetgroup/etcd/0a",),
    parameters="/etcd-asg-agent/prod",
    parameters_key_id="def",
    volumes=Owner("prod", "acme/etcd"),
)


def tried(aws: FakeAws, precondition: Precondition | Unknown = Precondition.HONOURED) -> dict[str, Outcome | Unknown]:
    objects = Objects(aws, "acme", "etcd", "prod")
    context = permissions.TrialContext(
        aws, objects, "etcd", "i-00000001", precondition, EVERYTHING.parameters, EVERYTHING.target_groups, "vol-kept"
    )
    return {each.sid: each.outcome for each in permissions.read(context, EVERYTHING)}


def test_every_statement_is_tried_or_listed_as_untried() -> None:
    outcomes = tried(FakeAws(as_aws))
    assert list(outcomes) == [each.sid for each in PERMISSIONS if EVERYTHING.has(each.only) and not each.informational]
    untried = {sid for sid, outcome in outcomes.items() if outcome is Outcome.UNTRIED}
    assert untried == set(outcomes) - set(permissions.ATTEMPTS)
    assert untried >= {"WriteHold", "DeleteSnapshots"}
    assert {sid for sid, outcome in outcomes.items() if outcome is Outcome.ALLOWED} == set(outcomes) - untried


def test_no_trial_can_change_anything() -> None:
    """Each write names an object, a hook, an instance or an upload that does not exist."""
    aws = FakeAws(as_aws)
    tried(aws)
    for operation, parameters in aws.calls:
        match operation:
            case "PutObject":
                assert parameters["IfMatch"] == permissions.NO_ETAG
                assert parameters["Key"].endswith(f"/{permissions.UNUSED_NAME}")
            case "AbortMultipartUpload":
                assert parameters["UploadId"] == permissions.UNUSED_NAME
            case "CompleteLifecycleAction" | "RecordLifecycleActionHeartbeat":
                assert parameters["LifecycleHookName"] == permissions.UNUSED_NAME
            case "SetInstanceProtection":
                assert parameters["InstanceIds"] == [permissions.NO_INSTANCE]
            case "DeregisterTargets":
                assert parameters["Targets"] == [{"Id": permissions.NO_INSTANCE}]
            case "AttachVolume":
                assert parameters == {"VolumeId": "vol-kept", "InstanceId": "i-00000001", "Device": "/dev/xvda"}
            case "DeleteTags":
                assert parameters == {"Resources": ["vol-kept"], "Tags": [{"Key": RETIRED_TAG}]}
            case _:
                assert operation.startswith(("Describe", "Get", "List"))


@pytest.mark.parametrize(
    "attached",
    [a_volume("vol-root", "/dev/xvda"), a_volume("vol-kept", "/dev/sdf", RETIRED_TAG)],
    ids=("gone", "retired"),
)
def test_a_call_about_the_kept_volume_is_not_tried_if_it_could_have_an_effect(attached: dict[str, Any]) -> None:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        assert request.operation not in ("AttachVolume", "DeleteTags")
        return {"Volumes": [attached]} if request.operation == "DescribeVolumes" else as_aws(request, parameters)

    outcomes = tried(FakeAws(answer))
    assert {outcomes[sid] for sid in ("AttachVolumes", "AttachHere", "ShowRetired")} == {Outcome.UNTRIED}


@pytest.mark.parametrize("precondition", [Precondition.IGNORED, Precondition.UNTRIED, THROTTLED])
def test_a_store_that_may_ignore_conditions_gets_no_write(precondition: Precondition | Unknown) -> None:
    aws = FakeAws(as_aws)
    outcomes = tried(aws, precondition)
    assert "PutObject" not in {operation for operation, _ in aws.calls}
    assert outcomes["WriteSnapshots"] is Outcome.UNTRIED


@pytest.mark.parametrize("error", [Refused("denied"), Unavailable(UnknownReason.THROTTLED, "slow down")], ids=str)
def test_a_failed_trial_keeps_its_reason(error: Refused | Unavailable) -> None:
    outcomes = tried(failing(error))
    assert {outcomes[sid] for sid in permissions.ATTEMPTS.keys() - {"WriteOnce"}} == {error.unknown}


@pytest.mark.parametrize(("denied", "missing"), [("GetObject", "ReadObjects"), ("PutObject", "WriteOnce")])
def test_a_probe_that_may_not_be_read_does_not_blame_the_write_permission(denied: str, missing: str) -> None:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        if request.operation == denied:
            raise Refused(f"{request} was denied")
        return as_aws(request, parameters)

    outcomes = tried(FakeAws(answer), DENIED)
    assert {sid for sid, outcome in outcomes.items() if isinstance(outcome, Unknown)} == {missing}
