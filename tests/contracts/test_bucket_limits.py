"""Invalid and oversized documents in S3 are neither followed, nor downloaded whole, nor written."""

from __future__ import annotations

import json
from dataclasses import replace
from uuid import uuid4

import pytest

from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.client import S3Bucket
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, client
from tests.contracts.test_bucket import CLAIM, ONE, B, record, report
from tests.model.test_snapshot import DRILL


@pytest.fixture(scope="module")
def aws(gateway: Gateway) -> Aws:
    return Aws(REGION)


@pytest.fixture
def cluster() -> str:
    return uuid4().hex


@pytest.fixture
def bucket(aws: Aws, cluster: str) -> S3Bucket:
    return S3Bucket(aws, REAL, "etcd", cluster)


def place(cluster: str, key: str, text: str) -> None:
    client("s3").put_object(Bucket=REAL, Key=f"etcd/{cluster}/{key}", Body=text.encode())


@pytest.mark.parametrize("founders", [{"i-0a": []}, {"i-0a": 7}, {}])
def test_a_successor_with_invalid_founders_is_unknown(bucket: S3Bucket, cluster: str, founders: object) -> None:
    """A successor that is read makes every member give up its data."""
    second = json.loads(record(cluster, 2).to_json()) | {"founders": founders}
    place(cluster, "generations/000002.json", json.dumps(second))
    with pytest.raises(Unavailable, match=r"000002\.json: field 'founders'") as raised:
        bucket.head(record(cluster))
    assert raised.value.unknown.why is UnknownReason.MALFORMED


def test_a_claim_or_a_drill_under_another_key_is_unknown(bucket: S3Bucket, cluster: str) -> None:
    place(cluster, f"generations/000001/claims/{B}.json", CLAIM.to_json())
    with pytest.raises(Unavailable, match="is the claim of i-0a"):
        bucket.claim(ONE, B)
    place(cluster, replace(DRILL, instance=B).key, DRILL.to_json())
    with pytest.raises(Unavailable, match="says it is drills/"):
        bucket.last_drill()


def test_a_deep_hold_holds(bucket: S3Bucket, cluster: str) -> None:
    place(cluster, "hold.json", "[" * 100_000)
    assert "limit of 32 levels" in str(bucket.hold())


def test_a_huge_hold_holds_and_is_not_downloaded_whole(aws: Aws, bucket: S3Bucket, cluster: str) -> None:
    off = '{"held": false, "who": "me", "when": "2026-01-01T00:00:00Z", "why": ""}'
    place(cluster, "hold.json", off.ljust(DOCUMENT.most + 100))
    assert "limit of 1 MiB" in str(bucket.hold())
    answer = Objects(aws, REAL, "etcd", cluster).get("hold.json")
    assert answer is not None
    assert len(answer["Body"]) == DOCUMENT.most + 1
    place(cluster, "hold.json", off.ljust(DOCUMENT.most))
    assert bucket.hold() is None


def test_what_could_not_be_read_is_not_written(bucket: S3Bucket, cluster: str) -> None:
    with pytest.raises(Refused, match=r"was not written.*'founders'"):
        bucket.create_generation(replace(record(cluster), founders={}))
    with pytest.raises(Refused, match=r"was not written.*limit of 1 MiB"):
        bucket.file_report(ONE, replace(report(), boot_id="x" * DOCUMENT.most))
    assert (bucket.head(None), bucket.reports(ONE)) == (None, ())
