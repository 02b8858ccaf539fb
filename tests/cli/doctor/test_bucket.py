"""The doctor's checks of the bucket, and how its settings are read."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.aws.errors import AlreadyExists, ApiCall, NotFound, NotSupported
from agent.aws.objects import Objects
from agent.cli.doctor import bucket
from agent.cli.doctor.bucket import BucketFacts, Precondition
from agent.cli.doctor.finding import Level
from agent.model.known import Unknown, UnknownReason
from tests.kit.fake_aws import FakeAws, failing
from tests.kit.finding_levels import not_ok

DENIED = Unknown(UnknownReason.DENIED, 'was denied: add {"Sid":"SeeHazards"} to the instance role')
THROTTLED = Unknown(UnknownReason.THROTTLED, "slow down")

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
    assert not_ok(bucket.check(seen)) == expected


def test_an_archiving_rule_does_not_hide_a_deleting_rule() -> None:
    rules = [of_snapshots(Transitions=to("GLACIER")), of_snapshots(Expiration={"Days": 14})]
    (found,) = (each for each in bucket.check(replace(BUCKET, lifecycle=rules)) if each.level is Level.WARNING)
    assert " deletes " in found.found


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

    assert bucket.precondition(Objects(FakeAws(answer), "acme", "etcd", "prod")) is expected


def test_without_a_probe_nothing_is_written() -> None:
    aws = failing(NotFound("404"))
    assert bucket.precondition(Objects(aws, "acme", "etcd", "prod")) is Precondition.UNTRIED
    assert [operation for operation, _ in aws.calls] == ["GetObject"]


def test_missing_bucket_settings_are_empty() -> None:
    seen = bucket.read(Objects(failing(NotFound("404")), "acme", "etcd", "prod"))
    assert (seen.lifecycle, seen.encryption, seen.blocks) == ([], (), {})
    assert isinstance(seen.versioning, Unknown)
