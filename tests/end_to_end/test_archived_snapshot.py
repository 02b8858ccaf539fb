"""All disks are lost and S3 has archived the newest snapshot. The agents name it and wait until it is restored."""

import json
import re
import shlex
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from lab.client import Lab
from tests.kit.lab import recovery
from tests.kit.lab.evidence import Document, events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import statuses, wait_until, wait_whole
from tests.kit.lab.log_archive import SETTINGS, archiving_lab, kill_at_once, write_and_archive
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.load import under_load
from tests.kit.manual.pages import Block

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
AS_TAKEN: dict[str, Any] = {
    **recovery.QUICK,
    "timing": {**recovery.QUICK["timing"], "leaderless_grace": "20s", "report_max_age": "20s"},  # for a busy machine
    "snapshots": {**recovery.QUICK["snapshots"], "bump_revision": 0},
}
LONG_S = 240.0


@pytest.fixture
def archived(fleet: Lab) -> Iterator[tuple[Lab, Document, object]]:
    """A fleet without data, the manifest of its archived newest snapshot, and the keyspace that it had."""
    generation = recovery.head(fleet)
    fleet.change(settings=AS_TAKEN)
    with fleet.refusing("slow-restores"):
        for _ in range(2):
            with under_load(fleet) as load:
                load.grows()
            saved = recovery.wait_all_writes_saved(fleet, generation)
        was = recovery.keyspaces(fleet, saved["revision"])
        recovery.terminate_together(fleet, *fleet.instances())
        newest = recovery.manifests(fleet, generation)[-1]
        bucket, prefix = recovery.root(fleet)
        for suffix in (".db.zst", ".json"):
            where = {"Bucket": bucket, "Key": f"{prefix}{newest['snapshot']}{suffix}"}
            fleet.aws("s3").copy_object(**where, CopySource=where, StorageClass="GLACIER")
        yield fleet, newest, was
    fleet.change(settings=recovery.QUICK)


def hints(lab: Lab) -> list[str]:
    lines = [line for each in lab.instances() for line in events(each)]
    return [line["hint"] for line in lines if line.get("reason") == "archived-snapshot"]


def wait_named(lab: Lab, snapshot: Document) -> str:
    """Wait for the hint that names both objects of the snapshot, and return its commands."""
    objects = [f"{recovery.root(lab)[1]}{snapshot['snapshot']}{suffix}" for suffix in (".db.zst", ".json")]

    def named() -> list[str]:
        return [each for each in hints(lab) if all(f"--key {key} " in each for key in objects)]

    wait_until(lambda: bool(named()), LONG_S, "an agent names the archived snapshot")
    return " && ".join(re.findall("`([^`]+)`", named()[-1]))


def recovered(lab: Lab, generation: int) -> Document:
    recovery.wait_formed(lab, generation, LONG_S)
    wait_whole(lab, 3, LONG_S)
    return recovery.wait_recovered(lab, generation)


def test_recovery_waits_for_the_restore_commands_that_the_agents_print(
    archived: tuple[Lab, Document, object],
) -> None:
    lab, newest, was = archived
    before = recovery.generations(lab)
    commands = wait_named(lab, newest).split(" && ")
    assert recovery.generations(lab) == before, "an older snapshot was restored"
    for command in commands:  # the call that the AWS CLI would make
        words = shlex.split(command)
        assert words[:3] == ["aws", "s3api", "restore-object"]
        said = dict(zip(words[3::2], words[4::2], strict=True))
        request = json.loads(said["--restore-request"])
        lab.aws("s3").restore_object(Bucket=said["--bucket"], Key=said["--key"], RestoreRequest=request)
    record = recovered(lab, before[-1] + 1)
    assert record["seed"]["manifest"] == f"{newest['snapshot']}.json"
    assert {each.revision for each in statuses(lab).values()} == {newest["revision"]}
    assert recovery.keyspaces(lab, newest["revision"]) == was


def test_the_log_archive_outlasts_glacier_if_the_operator_runs_the_printed_commands(make_lab: MakeLab) -> None:
    lab = archiving_lab(make_lab, settings={**recovery.QUICK, "snapshots": SETTINGS["snapshots"]})
    load = write_and_archive(lab, chunks=3)
    kill_at_once(lab, *lab.instances())
    bucket, prefix = recovery.root(lab)
    for key in (
        *(each for each in recovery.keys(lab, "snapshots/") if each.endswith(".zst")),
        *recovery.keys(lab, "log/"),
    ):
        where = {"Bucket": bucket, "Key": prefix + key}
        lab.aws("s3").copy_object(**where, CopySource=where, StorageClass="GLACIER")

    def printed(start: str) -> list[str]:
        said = (
            line.get(field, "") for each in lab.instances() for line in events(each) for field in ("hint", "because")
        )
        return [start + text.partition(start)[2].partition("`")[0] for text in said if start in text]

    for start in ("aws s3api restore-object", "aws s3api list-objects-v2"):
        wait_until(partial(printed, start), LONG_S, f"an alert with `{start}`")
        assert recovery.generations(lab) == [1]
        type_on(lab, lab.instances()[0].id, Block("the alert", printed(start)[-1]), first=AS_OPERATOR)
    assert "passed_over" not in recovery.wait_recovered(lab, 2)["cause"]["evidence"]
    assert load.missing_tail() == []
