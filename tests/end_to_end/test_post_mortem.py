"""After five events, a viewer reads each one's cause and cost in `history`. `pytest -s` prints that screen."""

import json
import re
import tomllib
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from tests.kit.etcd.versions import pinned
from tests.kit.lab import etcd_upgrade, group, recovery
from tests.kit.lab.harness import a_follower, restart_agents, wait_until
from tests.kit.lab.production import (
    QUICKER,
    WITHIN_S,
    MakeProduction,
    Production,
    merged,
    module_settings,
)
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.load import Writer
from tests.kit.production_example import agent_settings

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

DAYS = 4321
"""The changed setting's value, which a viewer must not see."""


def change_a_setting(production: Production) -> None:
    """Change it on the running instances, and for those that are launched later."""
    lab = production.lab
    files = [instance.folder / "config.toml" for instance in lab.instances()]
    key = tomllib.loads(files[0].read_text())["storage"]["kms_key_id"]
    lab.change(settings=merged(module_settings(key), agent_settings(), QUICKER, {"snapshots": {"keep_daily": DAYS}}))
    for file in files:
        file.write_text(file.read_text().replace("[snapshots]\n", f"[snapshots]\nkeep_daily = {DAYS}\n"))
    wait_until(lambda: "to load changed settings" in production.type("etcd-asg-agent status"), WITHIN_S, "its warning")
    restart_agents(lab)
    production.wait_healthy()


def fail_a_health_check(production: Production) -> str:
    """Return the instance's ID."""
    lab = production.lab
    instance = a_follower(lab)
    lab.aws("autoscaling").set_instance_health(InstanceId=instance.id, HealthStatus="Unhealthy")
    group.wait_gone(lab, instance, WITHIN_S)
    production.wait_healthy()
    return instance.id


def restore_to_a_time(production: Production, writer: Writer) -> str:
    """Return the time that was asked for."""
    moment = f"{datetime.now(UTC):%F %X} UTC"
    writer.grows()
    wait_in_archive(production.lab, 1, writer.revision)
    production.type(f"etcd-asg-agent recover --at '{moment}' --why 'a bad deploy' --yes --replace-living-cluster")
    production.wait_healthy()
    writer.grows()
    return moment


def terminate_all(production: Production, writer: Writer) -> list[str]:
    """Return their IDs."""
    lab = production.lab
    instances = lab.instances()
    recovery.terminate_together(lab, *instances)
    recovery.wait_formed(lab, 3, WITHIN_S)
    production.wait_healthy()
    writer.grows()
    return [instance.id for instance in instances]


def pause_around(writer: Writer, moment: datetime) -> tuple[datetime, datetime]:
    """Return the client's last acknowledged write before this time, and its first one after it."""
    times = sorted(map(recovery.acknowledged_at, writer.acknowledged))
    return next((earlier, later) for earlier, later in pairwise(times) if earlier <= moment < later)


def open_problems(history: dict[str, Any]) -> list[str]:
    last_lines = {
        each["subject"]: each["text"] for each in history["changes"] if each["subject"].startswith("problem ")
    }
    last_lines.pop("problem EtcdNewGeneration", None)  # it raises the alarm for an hour after a recovery
    return [text for text in last_lines.values() if not text.startswith("problem ended")]


def test_a_viewer_can_write_the_post_mortem(make_production: MakeProduction, tmp_path: Path) -> None:
    installed = tmp_path / "installed"
    production = make_production(etcd=str(etcd_upgrade.install(installed, "3.5")))
    lab, viewer = production.lab, production.role("viewer")
    first = [instance.id for instance in lab.instances()]

    etcd_upgrade.in_place(lab, installed, "3.6")
    production.wait_healthy()
    change_a_setting(production)
    unhealthy = fail_a_health_check(production)

    with Writer(lab, pause_s=0.1, timeout_s=1.0) as writer:
        writer.grows()
        moment = restore_to_a_time(production, writer)
        terminated = terminate_all(production, writer)

    def read() -> dict[str, Any]:
        return json.loads(production.type("etcd-asg-agent history --since 1h --json 2>/dev/null", by=viewer))

    wait_until(lambda: not open_problems(read()), WITHIN_S, "the end of each problem", 5)
    screen = production.type("etcd-asg-agent history --since 1h", by=viewer)
    recovery.report(screen)
    history = read()
    created = [datetime.fromisoformat(each["at"]) for each in history["changes"] if each["subject"] == "generation"]
    assert history["unread"] == []

    # Each event, with its cause
    for name in first:
        assert screen.count(f"{name} now runs etcd {pinned('3.6')} in place of {pinned('3.5')}\n") == 1
    assert screen.count("now runs changed settings: snapshots.keep_daily") == 1
    assert f"began to terminate {unhealthy}: it failed a custom health check" in screen
    assert re.search(rf"generation 2 was created by `recover` \(.*a bad deploy\), .*asked for {moment}", screen)
    for name in terminated:
        assert f"began to terminate {name}: it was already terminated or stopped in EC2" in screen
    assert not re.search(rf"\b{DAYS}\b", screen.replace(f"revision {DAYS}", ""))

    # No false problem at a join
    assert "problem unknown-ours" not in {each["subject"] for each in history["changes"]}

    # Each outage, with bounds that enclose what the client saw, and not much more
    outages = [each for each in history["outages"] if datetime.fromisoformat(each["at"]) >= created[1]]
    assert len(outages) == 2, outages
    for outage, created_at in zip(outages, created[1:], strict=True):
        began_after, ended_by = (datetime.fromisoformat(outage[bound]) for bound in ("began_after", "ended_by"))
        last_write, next_write = pause_around(writer, created_at)
        assert began_after <= last_write < next_write <= ended_by
        assert (ended_by - began_after) - (next_write - last_write) < timedelta(minutes=1)
    assert outages[0]["lost"].endswith("as requested")
    assert outages[1]["lost"].startswith("any write after revision")
