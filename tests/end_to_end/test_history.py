"""The history outlives the instances, and a bucket that refuses it disturbs nothing."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from agent.model.bucket.recorded_changes import FOLDER
from lab.client import Instance, Lab
from lab.spec import ACCOUNT
from tests.kit.lab import recovery
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.damage import crash_with, spoil_log
from tests.kit.lab.evidence import identity, quarantined
from tests.kit.lab.harness import a_follower, the_leader, wait_until
from tests.kit.lab.log_archive import kill_at_once
from tests.kit.lab.observation import sample
from tests.kit.lab.production import WITHIN_S, MakeProduction, Production
from tests.kit.lab.stored_chunks import wait_in_archive

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

OPERATOR = f"arn:aws:iam::{ACCOUNT}:user/operator"
STOPPED_S = 45


def only(changes: list[dict], pattern: str) -> dict:
    found = [each for each in changes if re.search(pattern, each["text"])]
    assert len(found) == 1, pattern
    return found[0]


def stored(lab: Lab) -> bytes:
    bucket = ClusterBucket(lab)
    return b"".join(map(bucket.body, bucket.keys(FOLDER)))


def break_twice(production: Production, victim: Instance) -> None:
    """After the first damage, the instance joins again. After the second, its agent has it replaced."""
    lab = production.lab
    recovery.wait_recorded(lab)
    crash_with(spoil_log, victim)
    wait_until(lambda: quarantined(victim), WITHIN_S, "the data in quarantine")
    recovery.wait_recorded(lab)
    production.wait_healthy()
    crash_with(spoil_log, victim)
    wait_until(lambda: victim.id not in {each.id for each in lab.instances()}, WITHIN_S, "the replacement")
    production.wait_healthy()


def archived(production: Production, command: str) -> int:
    """Run a write of etcdctl, and return its revision once the log archive has it."""
    revision = json.loads(production.type(f"etcdctl {command} -w json 2>/dev/null"))["header"]["revision"]
    wait_in_archive(production.lab, 1, revision)
    return revision


def delete_and_give_back(production: Production) -> None:
    before = archived(production, "put /app/tenant-7 s3cr3t")
    archived(production, "del --prefix /app/")
    assert "2 of 2 keys written" in production.type(f"etcd-asg-agent give-back --prefix=/app/ --at {before} --yes")


def stop_all(production: Production) -> tuple[datetime, datetime]:
    """Reboot the instances one at a time, and then stop all at once. Return from when to when they were stopped."""
    lab = production.lab
    names = [each.id for each in lab.instances()]
    for name in names:
        lab.reboot(name)
        wait_until(lambda: f"{name} is back".encode() in stored(lab), WITHIN_S, "its return", 1)  # noqa: B023
    production.wait_healthy()

    with ThreadPoolExecutor() as pool:
        list(pool.map(lab.stop, names))
    stopped_by = datetime.now(UTC)
    time.sleep(STOPPED_S)
    started_after = datetime.now(UTC)
    lab.aws("ec2").start_instances(InstanceIds=names)
    production.wait_healthy()
    return stopped_by, started_after


def test_a_viewer_reads_the_whole_story_after_all_instances_are_lost(make_production: MakeProduction) -> None:
    production = make_production()
    lab, viewer = production.lab, production.role("viewer")

    first, victim = {each.id for each in lab.instances()}, a_follower(lab)
    first_member = identity(victim)["member_id"]
    stopped_by, started_after = stop_all(production)
    break_twice(production, lab.instance(victim.id))
    (successor,) = {each.id for each in lab.instances()} - first
    delete_and_give_back(production)
    last_write_began = datetime.now(UTC)
    archived(production, "put /app/last write")
    wait_until(lambda: f"{successor} is now a voter".encode() in stored(lab), WITHIN_S, "the successor's line", 1)

    lost = [each.id for each in lab.instances()]
    kill_at_once(lab, *lab.instances())
    lost_by = datetime.now(UTC)
    recovery.wait_formed(lab, 2, WITHIN_S)
    production.wait_healthy()

    recovery.report(production.type("etcd-asg-agent history --since 1h", by=viewer))
    shown = json.loads(production.type("etcd-asg-agent history --since 1h --json 2>/dev/null", by=viewer))
    changes = shown["changes"]
    story = [
        only(changes, "^generation 1 was created"),
        only(changes, rf"^`auth enable` switched authentication on \(by {OPERATOR}\)"),
        only(changes, f"^{victim.id} removed its own member {first_member}: etcd exited .* damaged"),
        only(changes, f"^{victim.id} asked Auto Scaling to replace it: etcd exited .* damaged"),
        only(changes, f"^{successor} is now a voter"),
        only(changes, rf"^`give-back` wrote 2 of 2 keys back from the log archive .* lost at .* \(by {OPERATOR}\)"),
        only(changes, "^last backed-up write of generation 1"),
        only(changes, f"generation 1 had lost its quorum; {', '.join(sorted(lost))} were terminated$"),
        only(changes, "^generation 2 was created after the quorum was lost"),
    ]
    assert [each for each in changes if each in story] == story
    request = [each for each in changes if each["at"] == story[3]["at"]]
    only(request, r"last error on .*: etcd exited .*\(.+\)|\(etcd: .+\)")
    backed_up_at = datetime.fromisoformat(story[6]["at"])
    assert last_write_began - timedelta(seconds=1) <= backed_up_at <= lost_by
    detection = shown["last_recovery"]["phases"][0]
    assert backed_up_at <= datetime.fromisoformat(detection["began"]) <= lost_by
    assert shown["unread"] == []

    # The rolling reboot is no outage. No agent saw the stop, and the second outage is the loss of all instances.
    recovery.report(production.type("etcd-asg-agent history --brief", by=viewer))
    stop, _ = shown["outages"]
    began_after, ended_by = (datetime.fromisoformat(stop[bound]) for bound in ("began_after", "ended_by"))
    assert began_after < stopped_by < started_after < ended_by < last_write_began
    assert stop["only_seen_by"] is None
    assert sum(" has booted" in each["text"] for each in changes) == 6

    assert not re.search(rb"/app|tenant-7|s3cr3t|--prefix|--yes", stored(lab))


def test_a_bucket_that_refuses_the_history_disturbs_nothing_and_gets_it_later(make_production: MakeProduction) -> None:
    production = make_production()
    lab, viewer = production.lab, production.role("viewer").without_route()
    with lab.injecting(service="s3", operation="PutObject", match=FOLDER, status=403, code="AccessDenied"):
        refused = sample(lab, "aws_requests_total", result="could-not-look", operation="PutObject")
        assert FOLDER not in production.type("etcd-asg-agent switchover")
        leads = f"{the_leader(lab).id} is the leader"
        wait_until(
            lambda: sample(lab, "aws_requests_total", result="could-not-look", operation="PutObject") > refused,
            WITHIN_S,
            "a refused upload",
        )
        production.wait_healthy()
        assert sample(lab, "aws_requests_total", result="denied") == 0, "EtcdAgentDenied"

    def last_leader() -> str:
        changes = json.loads(viewer.run("history", "--json", "--all", "--cluster=prod").stdout)["changes"]
        return [each["text"] for each in changes if each["subject"] == "leader"][-1]

    wait_until(lambda: last_leader() == leads, WITHIN_S, "the new leader in the bucket", 1)
