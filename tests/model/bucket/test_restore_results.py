"""When a snapshot's failed restore test stays in force."""

import json
from dataclasses import replace

import pytest

from agent.model.bucket.restore_results import with_earlier_failure
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from tests.kit.examples.cluster import A, B, snapshot_name

PASS = RestoreTestRecord(snapshot_name(), A, RestoreTestResult.PASSED, "equal", 1.0, compared_keys=True)
BLIND = replace(PASS, compared_keys=False)
SKIP = replace(BLIND, result=RestoreTestResult.SKIPPED)
FAILURE = replace(PASS, instance=B, result=RestoreTestResult.FAILED, detail="a wrong value", age_seconds=60)
BROKEN_TOOL = replace(FAILURE, detail="no etcdutl", instance_at_fault=True)


@pytest.mark.parametrize(
    ("record", "earlier", "is_complete", "is_carried"),
    [
        pytest.param(BLIND, [], False, False, id="no earlier test"),
        pytest.param(BLIND, [FAILURE], False, True, id="no key compared"),
        pytest.param(PASS, [FAILURE], False, True, id="some keys compared"),
        pytest.param(PASS, [FAILURE], True, False, id="all keys compared"),
        pytest.param(SKIP, [FAILURE], True, True, id="skipped before its end"),
        pytest.param(replace(FAILURE, detail="other"), [FAILURE], False, False, id="its own failure"),
        pytest.param(BROKEN_TOOL, [FAILURE], True, True, id="the instance is at fault now"),
        pytest.param(BLIND, [BROKEN_TOOL], False, False, id="the instance was at fault then"),
        pytest.param(BLIND, [FAILURE, PASS], False, False, id="disproved since"),
        pytest.param(BLIND, [FAILURE, replace(PASS, age_seconds=61)], False, True, id="a pass before it"),
        pytest.param(BLIND, [replace(PASS, age_seconds=60), FAILURE], False, True, id="a pass in the same second"),
        pytest.param(BLIND, [FAILURE, replace(PASS, compared_keys=None), SKIP], False, True, id="an older agent's"),
    ],
)
def test_only_a_complete_comparison_ends_a_failure(record, earlier, is_complete, is_carried) -> None:
    stored = with_earlier_failure(record, earlier, is_complete=is_complete)
    if is_carried:
        failed = replace(record, result=RestoreTestResult.FAILED, instance_at_fault=False, is_carried=True)
        assert stored == replace(failed, detail=stored.detail)
        assert stored.detail.endswith("a wrong value")
    else:
        assert stored == record


def test_a_stored_record_says_whether_its_instance_was_at_fault() -> None:
    assert RestoreTestRecord.from_json(BROKEN_TOOL.to_json()).instance_at_fault
    assert not RestoreTestRecord.from_json(FAILURE.to_json()).instance_at_fault


def test_the_detail_does_not_grow_with_each_test() -> None:
    once = with_earlier_failure(BLIND, [FAILURE], is_complete=False)
    assert with_earlier_failure(BLIND, [RestoreTestRecord.from_json(once.to_json())], is_complete=False) == once


def test_a_carried_failure_is_known_by_its_field_and_only_in_a_record_of_0_8_0_by_its_words() -> None:
    carried = with_earlier_failure(BLIND, [FAILURE], is_complete=False)
    assert RestoreTestRecord.from_json(replace(carried, detail="other words").to_json()).is_carried
    for record in (carried, FAILURE):
        released = {name: value for name, value in json.loads(record.to_json()).items() if name != "carried"}
        assert RestoreTestRecord.from_json(json.dumps(released)).is_carried == record.is_carried


def test_a_failure_that_0_7_0_has_stored_advises_no_restore() -> None:
    url = f"s3://acme/etcd/prod/{FAILURE.name.data_key}"
    stored = f"{url}: it has 3 bytes; restore an older one (`etcd-asg-agent snapshot list`)"
    read = RestoreTestRecord.from_json(replace(FAILURE, detail=stored).to_json())
    assert read.detail == "the snapshot is unusable: it has 3 bytes"
