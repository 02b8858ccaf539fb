"""Real agents and etcd while S3 answers half of all requests with 503, from before the first start on."""

from pathlib import Path

import pytest

from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.lab.harness import cluster_ids, wait_until, wait_whole
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import PACE, UNDER_LOAD, roles, terminate_together, wait_recovered

pytestmark = [pytest.mark.lab, pytest.mark.timeout(500)]


def test_a_cluster_forms_and_recovers(tmp_path: Path, etcd_binary: str) -> None:
    spec = LabSpec(instances=0, etcd=etcd_binary, settings=UNDER_LOAD, pace=PACE)
    with checked_lab(spec, tmp_path / "lab") as lab:
        lab.fault(service="s3", status=503, code="SlowDown", share=0.5)
        lab.scale(3)
        wait_whole(lab, 3, timeout_s=120)
        three = roles(lab)
        wait_until(lambda: members.put(three.leader.address, "kept", "yes"), 30, "a write")
        lost = cluster_ids(lab)
        terminate_together(lab, three.one, three.other)
        wait_until(lambda: cluster_ids(lab) - lost, 240, "a new cluster", every_s=0.5)
        wait_whole(lab, 3, timeout_s=120)
        lab.clear_faults()  # this test's own requests are not retried
        wait_recovered(lab, 2)
        assert wait_until(lambda: members.get(three.leader.address, "kept"), 30, "the key") == "yes"
        statuses = [each["status"] for each in lab.calls() if each["service"] == "s3" and each["caller"]]
        assert statuses.count(503) > len(statuses) / 3
