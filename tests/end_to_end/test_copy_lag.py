"""`status` of a real agent, under the printed policy, while the bucket's replication begins, pauses and resumes."""

import json

import pytest

from lab.spec import LabSpec
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.recovery import PACE, QUICK, on_machine, wait_snapshot
from tests.kit.lab.two_sites import two_sites
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def test_the_lag_rises_and_ends_and_older_objects_are_named(tmp_path, etcd_binary: str) -> None:
    settings = {**QUICK, "snapshots": {"interval": "10s"}}
    spec = LabSpec(etcd=etcd_binary, instances=1, settings=settings, pace=PACE, enforces_iam=True)
    with two_sites(tmp_path, spec, longest_delay_s=1, replicates=False, instances=0) as sites:
        lab = sites.old

        def summary() -> dict:
            return json.loads(on_machine(lab, lab.instances()[0], "status", "--json").stdout)["summary"]

        def copy() -> dict:
            return summary()["backups"]["copy"] or {}

        wait_whole(lab, 1)
        wait_snapshot(lab, 1)
        assert not copy()
        sites.replicator.begin()
        wait_until(lambda: copy().get("gap"), 120, "the rule to be noticed", 3)
        assert "predate the replication" in summary()["verdict"]
        with Writer(lab):
            wait_until(lambda: copy()["lag_seconds"] is not None, 90, "a snapshot to arrive", 3)
            sites.replicator.pause()
            wait_until(lambda: (copy()["lag_seconds"] or 0) > 15, 90, "the lag to rise", 3)
        sites.replicator.resume()
        wait_until(lambda: copy()["lag_seconds"] == 0, 120, "the copy to catch up", 3)
        assert not copy()["gap"]["has_failed"]
        assert denials(lab) == []
