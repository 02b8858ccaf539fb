"""The doctor's checks of discovery, the bucket, hazards and permissions. No trial call may change anything."""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from agent.aws.errors import AlreadyExists, ApiCall, NotFound, NotSupported
from agent.aws.objects import Objects
from agent.aws.permissions import PERMISSIONS, Scope
from agent.aws.session import Aws
from agent.cli.doctor.finding import Level
from agent.cli.doctor.judging import bucket, discovery, hazards, permissions
from agent.cli.doctor.judging.bucket import BucketFacts, Precondition
from agent.cli.doctor.judging.discovery import DiscoveryFacts, Reachability
from agent.cli.doctor.judging.permissions import Outcome, Trial
from agent.cli.doctor.looking import aws as looking
from agent.model.aws.ebs import RETIRED_TAG, Owner, VolumeBusy
from agent.model.aws.fleet import Fleet, Group, Instance, InstanceState
from agent.model.aws.hazards import AwsSettings, GroupSettings, HealthyRange
from agent.model.aws.partial_listing import Unlisted
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import DOCUMENT, Limit
from agent.model.observation import Me
from tests.kit.finding_levels import not_ok

DENIED = Unknown(UnknownReason.DENIED, 'was denied: add {"Sid":"SeeHazards"} to the instance role')
THROTTLED = Unknown(UnknownReason.THROTTLED, "slow down")


# ---- discovery ------------------------------------------------------------------------------------------------------


def instance(number: int, group: str | None = "etcd") -> Instance:
    return Instance(
        InstanceId(f"i-{number:08x}"),
        InstanceState.RUNNING,
        datetime(2026, 11, 25, tzinfo=UTC),
        f"10.0.1.{number}",
        "eu-west-1a",
        group,
        "InService",
    )


ME = Me(InstanceId("i-00000001"), "10.0.1.1", PeerUrl("http://10.0.1.1:2380"), "boot", "eu-west-1a")
FLEET = Fleet((instance(1), instance(2), instance(3)), (Group("etcd", 3),))
SEEN = DiscoveryFacts(
    me=ME,
    metadata_tags=("etcd-cluster",),
    needs_token=True,
    tags=(("etcd-cluster", "prod"),),
    fleet=FLEET,
    peers={"i-00000002": Reachability.LISTENS, "i-00000003": Reachability.REFUSES},
)

UNLISTED = Unlisted(UnknownReason.FAILED, "EC2 cannot list instances (a zone may be impaired)")
NO_ADDRESS = Unknown(UnknownReason.OURS, "this instance has no private IPv6 address, but etcd needs one")


def of(desired: int) -> DiscoveryFacts:
    return replace(SEEN, fleet=replace(FLEET, groups=(Group("etcd", desired),)))


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (SEEN, {}),
        (replace(SEEN, metadata_tags=None, peers={}), {}),
        (replace(SEEN, me=THROTTLED), {"imds": Level.FAILURE}),
        (replace(SEEN, needs_token=False), {"imds-v2": Level.WARNING}),
        (replace(SEEN, needs_token=THROTTLED, metadata_tags=THROTTLED), {
            "imds-v2": Level.UNKNOWN, "metadata-tags": Level.UNKNOWN,
        }),
        (replace(SEEN, fleet=DENIED), {"discovery": Level.FAILURE}),
        (replace(SEEN, fleet=Unknown(UnknownReason.MALFORMED, "not in it")), {"discovery": Level.FAILURE}),
        (replace(SEEN, fleet=THROTTLED), {"discovery": Level.UNKNOWN}),
        (replace(SEEN, fleet=UNLISTED), {"discovery": Level.UNKNOWN}),
        (replace(SEEN, fleet=replace(FLEET, instances=(instance(1, None),))), {"group": Level.WARNING}),
        (replace(SEEN, peers={"i-00000002": Reachability.SILENT}), {"peers": Level.WARNING}),
        (of(1), {"capacity": Level.WARNING}),
        (of(2), {"capacity": Level.WARNING}),
        (of(4), {}),
        (of(0), {}),
        (of(5), {}),
        (replace(SEEN, fleet=replace(FLEET, groups=(Group("etcd", 2, uncounted="it counts weights"),))), {}),
    ],
)  # fmt: skip
def test_discovery(seen: DiscoveryFacts, expected: dict[str, Level]) -> None:
    assert not_ok(discovery.judge(seen)) == expected


def test_weighted_capacity_and_a_partial_listing_are_explained() -> None:
    weighted = replace(FLEET, groups=(Group("etcd", 6, uncounted="its desired capacity counts weights"),))
    found = {each.check: each for each in discovery.judge(replace(SEEN, fleet=weighted))}
    assert "etcd (6 desired, not in instances)" in found["discovery"].found
    assert "capacity" not in found
    found = {each.check: each for each in discovery.judge(replace(SEEN, fleet=UNLISTED))}
    assert "dead members that EC2 describes are replaced" in found["discovery"].consequence


def test_a_missing_address_is_not_blamed_on_imds() -> None:
    fixes = [next(iter(discovery.judge(replace(SEEN, me=why)))).fix for why in (THROTTLED, NO_ADDRESS)]
    assert ["http_endpoint" in each for each in fixes] == [True, False]
    assert "docs/network.md" in fixes[1]


def test_the_own_group_needs_imds_and_the_fleet() -> None:
    assert SEEN.own_group == "etcd"
    assert replace(SEEN, fleet=DENIED).own_group == replace(SEEN, me=DENIED).own_group == ""


def test_a_peer_listens_refuses_or_is_silent() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert looking.reach("127.0.0.1", port) is Reachability.LISTENS
    assert looking.reach("127.0.0.1", port) is Reachability.REFUSES


# ---- the bucket -----------------------------------------------------------------------------------------------------

BUCKET = BucketFacts(
    bucket="acme",
    root="etcd/prod/",
    precondition=Precondition.HONOURED,
    lifecycle=[
        {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "etcd/prod/assembly/"}, "Expiration": {"Days": 7}}
    ],
    versioning="Enabled",
    encryption=("aws:kms",),
    blocks=dict.fromkeys(bucket.PUBLIC_ACCESS_BLOCKS, True),
)
EXPIRING = {"ID": "all", "Status": "Enabled", "Expiration": {"Days": 30}}


def of_snapshots(**actions: object) -> dict[str, object]:
    return {"ID": "tidy-up", "Status": "Enabled", "Filter": {"Prefix": "etcd/prod/snapshots/"}, **actions}


def to(storage_class: str) -> list[dict[str, object]]:
    return [{"Days": 30, "StorageClass": storage_class}]


SNAPSHOTS_ENDANGERED = {"bucket-lifecycle-snapshots": Level.WARNING}
LOG_ENDANGERED, OF_THE_LOG = {"bucket-lifecycle-log": Level.WARNING}, {"Prefix": "etcd/prod/log/"}
NO_BUCKET = Unknown(UnknownReason.OURS, "there is no such bucket")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (BUCKET, {}),
        (replace(BUCKET, precondition=Precondition.IGNORED), {"bucket-preconditions": Level.FAILURE}),
        (replace(BUCKET, precondition=Precondition.UNTRIED), {"bucket-preconditions": Level.UNKNOWN}),
        (replace(BUCKET, precondition=DENIED), {"bucket-preconditions": Level.UNKNOWN}),
        (replace(BUCKET, precondition=NO_BUCKET), {"bucket": Level.FAILURE}),
        (
            replace(BUCKET, lifecycle=[EXPIRING]),
            {"bucket-lifecycle": Level.FAILURE, **SNAPSHOTS_ENDANGERED, **LOG_ENDANGERED},
        ),
        (replace(BUCKET, lifecycle=[of_snapshots(Filter=OF_THE_LOG, Expiration={"Days": 14})]), LOG_ENDANGERED),
        (replace(BUCKET, lifecycle=[of_snapshots(Filter=OF_THE_LOG, Transitions=to("GLACIER"))]), LOG_ENDANGERED),
        (
            replace(
                BUCKET, lifecycle=[of_snapshots(Filter=OF_THE_LOG, Expiration={"ExpiredObjectDeleteMarker": True})]
            ),
            {},
        ),
        (replace(BUCKET, lifecycle=[of_snapshots(Expiration={"Days": 14})]), SNAPSHOTS_ENDANGERED),
        (replace(BUCKET, lifecycle=[of_snapshots(Transitions=to("GLACIER"))]), SNAPSHOTS_ENDANGERED),
        (replace(BUCKET, lifecycle=[of_snapshots(Transitions=to("GLACIER_IR"))]), {}),
        (replace(BUCKET, lifecycle=[of_snapshots(NoncurrentVersionExpiration={"NoncurrentDays": 7})]), {}),
        (replace(BUCKET, lifecycle=DENIED), {"bucket-lifecycle": Level.UNKNOWN}),
        (replace(BUCKET, versioning=""), {"bucket-versioning": Level.WARNING}),
        (replace(BUCKET, versioning="Suspended"), {"bucket-versioning": Level.WARNING}),
        (replace(BUCKET, versioning=DENIED), {"bucket-versioning": Level.UNKNOWN}),
        (replace(BUCKET, encryption=()), {"bucket-encryption": Level.WARNING}),
        (replace(BUCKET, encryption=THROTTLED), {"bucket-encryption": Level.UNKNOWN}),
        (replace(BUCKET, blocks={"BlockPublicAcls": True}), {"bucket-public-access": Level.WARNING}),
        (replace(BUCKET, blocks={}), {"bucket-public-access": Level.WARNING}),
        (replace(BUCKET, blocks=DENIED), {"bucket-public-access": Level.UNKNOWN}),
    ],
)
def test_bucket_settings(seen: BucketFacts, expected: dict[str, Level]) -> None:
    assert not_ok(bucket.judge(seen)) == expected


def test_an_archiving_rule_does_not_hide_a_deleting_rule() -> None:
    rules = [of_snapshots(Transitions=to("GLACIER")), of_snapshots(Expiration={"Days": 14})]
    (found,) = (each for each in bucket.judge(replace(BUCKET, lifecycle=rules)) if each.level is Level.WARNING)
    assert " deletes " in found.found


# ---- hazards --------------------------------------------------------------------------------------------------------

GROUP = GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (AwsSettings((GROUP,)), {"hazards": Level.OK}),
        (AwsSettings((replace(GROUP, policy=HealthyRange(0, 100)),)), {"maintenance-policy": Level.FAILURE}),
        (AwsSettings((replace(GROUP, deletion_protection="none"),)), {"deletion-protection": Level.WARNING}),
        (AwsSettings((GROUP,), launches_first=DENIED), {"hazards-unknown": Level.UNKNOWN}),
        (DENIED, {"hazards-unknown": Level.UNKNOWN}),
        (
            AwsSettings((replace(GROUP, deletion_protection="none", checks=DENIED),)),
            {"deletion-protection": Level.WARNING, "hazards-unknown": Level.UNKNOWN},
        ),
    ],
)
def test_only_a_severe_hazard_fails(seen: AwsSettings | Unknown, expected: dict[str, Level]) -> None:
    assert {each.check: each.level for each in hazards.judge(seen)} == expected


def test_several_denied_reads_are_one_finding_that_names_the_statement() -> None:
    (denied,) = hazards.judge(AwsSettings((replace(GROUP, checks=DENIED, refreshes=DENIED),), launches_first=DENIED))
    assert "SeeHazards" in denied.found
    assert "iam-policy" in denied.fix
    for each in ("Auto Scaling's account settings", "the group's instance refreshes", "application status checks"):
        assert each in denied.found
    (throttled,) = hazards.judge(THROTTLED)
    assert "iam-policy" not in throttled.fix


# ---- permissions ----------------------------------------------------------------------------------------------------


def test_a_denial_fails_and_untried_statements_are_listed() -> None:
    trials = [
        Trial("SeeGroups", "hooks", Outcome.ALLOWED),
        Trial("WriteSnapshots", "snapshots", DENIED),
        Trial("ListObjects", "the head", THROTTLED),
        Trial("WriteHold", "a hold", Outcome.UNTRIED),
        Trial("UseKey", "encryption", Outcome.UNTRIED),
        Trial("SeeVolumes", "a new volume", DENIED, image_only=True),
    ]
    found = list(permissions.judge(trials))
    assert not_ok(found) == {
        "permission-WriteSnapshots": Level.FAILURE,
        "permission-SeeVolumes": Level.WARNING,
        "permissions-unknown": Level.UNKNOWN,
        "permissions-untried": Level.UNKNOWN,
    }
    assert "WriteHold, UseKey" in found[-1].found


Answer = Callable[[ApiCall, Mapping[str, Any]], Mapping[str, Any]]


class FakeAws(Aws):
    """Answers every call with a function, and records the call."""

    def __init__(self, answer: Answer) -> None:
        super().__init__("eu-west-1")
        self.answer = answer
        self.calls: list[tuple[str, Mapping[str, Any]]] = []

    def call(self, request: ApiCall, limit: Limit = DOCUMENT, /, **parameters: Any) -> Mapping[str, Any]:
        self.calls.append((request.operation, parameters))
        return self.answer(request, parameters)


def failing(error: Exception) -> FakeAws:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        raise error

    return FakeAws(answer)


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
    context = looking.TrialContext(
        aws, objects, "etcd", "i-00000001", precondition, EVERYTHING.parameters, EVERYTHING.target_groups, "vol-kept"
    )
    return {each.sid: each.outcome for each in looking.trials(context, EVERYTHING)}


def test_every_statement_is_tried_or_listed_as_untried() -> None:
    outcomes = tried(FakeAws(as_aws))
    assert list(outcomes) == [each.sid for each in PERMISSIONS if EVERYTHING.has(each.only) and not each.informational]
    untried = {sid for sid, outcome in outcomes.items() if outcome is Outcome.UNTRIED}
    assert untried == set(outcomes) - set(looking.ATTEMPTS)
    assert untried >= {"WriteHold", "DeleteSnapshots"}
    assert {sid for sid, outcome in outcomes.items() if outcome is Outcome.ALLOWED} == set(outcomes) - untried


def test_no_trial_can_change_anything() -> None:
    """Each write names an object, a hook, an instance or an upload that does not exist."""
    aws = FakeAws(as_aws)
    tried(aws)
    for operation, parameters in aws.calls:
        match operation:
            case "PutObject":
                assert parameters["IfMatch"] == looking.NO_ETAG
                assert parameters["Key"].endswith(f"/{looking.UNUSED_NAME}")
            case "AbortMultipartUpload":
                assert parameters["UploadId"] == looking.UNUSED_NAME
            case "CompleteLifecycleAction" | "RecordLifecycleActionHeartbeat":
                assert parameters["LifecycleHookName"] == looking.UNUSED_NAME
            case "SetInstanceProtection":
                assert parameters["InstanceIds"] == [looking.NO_INSTANCE]
            case "DeregisterTargets":
                assert parameters["Targets"] == [{"Id": looking.NO_INSTANCE}]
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
    assert {outcomes[sid] for sid in looking.ATTEMPTS.keys() - {"WriteOnce"}} == {error.unknown}


@pytest.mark.parametrize(("denied", "missing"), [("GetObject", "ReadObjects"), ("PutObject", "WriteOnce")])
def test_a_probe_that_may_not_be_read_does_not_blame_the_write_permission(denied: str, missing: str) -> None:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        if request.operation == denied:
            raise Refused(f"{request} was denied")
        return as_aws(request, parameters)

    outcomes = tried(FakeAws(answer), DENIED)
    assert {sid for sid, outcome in outcomes.items() if isinstance(outcome, Unknown)} == {missing}


@pytest.mark.parametrize(
    ("put", "expected"),
    [
        (AlreadyExists("412"), Precondition.HONOURED),
        (NotSupported("501"), Precondition.IGNORED),
        (None, Precondition.IGNORED),
    ],
)
def test_the_probe_is_written_with_its_own_bytes(put: Exception | None, expected: Precondition) -> None:
    def answer(request: ApiCall, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        if request.operation == "GetObject":
            return {"Body": b'{"probe": 1}\n'}
        assert parameters["Body"] == b'{"probe": 1}\n'
        if put is not None:
            raise put
        return {"ETag": '"x"'}

    assert looking.precondition(Objects(FakeAws(answer), "acme", "etcd", "prod")) is expected


def test_without_a_probe_nothing_is_written() -> None:
    aws = failing(NotFound("404"))
    assert looking.precondition(Objects(aws, "acme", "etcd", "prod")) is Precondition.UNTRIED
    assert [operation for operation, _ in aws.calls] == ["GetObject"]


def test_missing_bucket_settings_are_empty() -> None:
    seen = looking.bucket(Objects(failing(NotFound("404")), "acme", "etcd", "prod"))
    assert (seen.lifecycle, seen.encryption, seen.blocks) == ([], (), {})
    assert isinstance(seen.versioning, Unknown)
