"""Serving members keep their data while the bucket holds an invalid record."""

from __future__ import annotations

import json

import pytest

from tests.lab.conftest import MakeLab
from tests.lab.harness import Writer, agent_status, metrics, wait_until, wait_whole
from tests.lab.losing import PACE, QUICK, TIMING_UNDER_LOAD

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_a_mistyped_record_is_refused_and_the_members_keep_serving(make_lab: MakeLab) -> None:
    lab = make_lab(instances=3, pace=PACE, settings={**QUICK, "timing": TIMING_UNDER_LOAD})
    members, s3 = wait_whole(lab, 3, 120), lab.aws("s3")
    first = json.load(s3.get_object(Bucket="etcd-lab", Key="etcd/lab/generations/000001.json")["Body"])
    second = first | {"generation": 2, "founders": {name: [url] for name, url in first["founders"].items()}}

    def refused_by_all() -> bool:
        assert not [each.id for each in lab.instances() if (each.disk / "quarantine").exists()], "data was given up"
        decisions = [(agent_status(each) or {}).get("decision") for each in lab.instances()]
        return all("000002.json: field 'founders'" in str(each) for each in decisions)

    with Writer(lab) as writer:
        s3.put_object(Bucket="etcd-lab", Key="etcd/lab/generations/000002.json", Body=json.dumps(second))
        wait_until(refused_by_all, 120, "every agent to refuse the record")
    assert wait_whole(lab, 3) == members
    writer.assert_nothing_lost()
    assert [(metrics(each) or {}).get("etcd_asg_agent_quarantine_bytes") for each in lab.instances()] == [0, 0, 0]
