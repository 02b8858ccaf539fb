"""After a recovery from the log archive, `history` and the summary say how far the replay got."""

from __future__ import annotations

import pytest

from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import summary_of, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, keys, on_machine, root, wait_snapshot
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(400)]


def test_a_replay_that_ends_at_a_missing_chunk(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, settings={**QUICK, "snapshots": {"interval": "1h", "drill_interval": "0s"}}, pace=PACE)
    wait_whole(lab, 1)
    wait_snapshot(lab, 1)
    wait_until(lambda: keys(lab, "log/"), 60, "the first chunk")
    with Writer(lab):
        wait_until(lambda: len(keys(lab, "log/")) >= 8, 60, "eight chunks")
    bucket, prefix = root(lab)
    lab.aws("s3").delete_object(Bucket=bucket, Key=prefix + sorted(keys(lab, "log/"))[2])
    lab.terminate(lab.instances()[0].id)
    wait_until(lambda: "generations/000002/formed.json" in keys(lab, "generations/"), 120, "a recovery")

    (instance,) = lab.instances()
    wait_until(lambda: "not replayed to its end" in summary_of(instance).get("todo", ""), 60, "the verdict")
    (change,) = (each["text"] for each in summary_of(instance)["changes"] if each["subject"] == "log archive")
    assert "ENDED EARLY" in change
    assert change.endswith("is missing")
    assert on_machine(lab, instance, "history").stdout.count(change) == 1
