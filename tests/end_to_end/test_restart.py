"""`restart` with real etcd, under write load, with every feature on."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from agent.lab.toml import render
from tests.kit.lab.all_features import everything_on
from tests.kit.lab.harness import etcd_processes, restart_agents, summary_of
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

BY_NAME = ("--cluster", "lab")


def rows(lab):
    """The harness's own readers of etcd have no login."""
    found = summary_of(lab.instances()[0])["members"]
    return dict(sorted((each["instance"], each) for each in found))


@runs("everyday.md#restart-etcd")
def test_a_restart_applies_new_settings_and_loses_no_acknowledged_write(make_lab, tmp_path, blocks):
    (block,) = blocks
    cluster = everything_on(make_lab, tmp_path)
    lab = cluster.lab
    before, members = etcd_processes(lab), rows(lab)

    def load_setting(value):
        for each in lab.instances():
            file = each.folder / "config.toml"
            settings = tomllib.loads(file.read_text())
            settings["etcd"]["extra"] = {"max-txn-ops": value}
            file.write_text(render(settings))
        restart_agents(lab)
        cluster.wait_protected()

    load_setting("many")
    with own_machine(lab) as machine:
        operator = machine.under("operator", machine.run("iam-policy", "--for", "operator", *BY_NAME).stdout)
        refused = operator.run("restart", "--yes", *BY_NAME)
    assert refused.returncode == 1
    assert "might not start again: the settings do not fit" in refused.stderr
    assert etcd_processes(lab) == before

    load_setting("321")
    leader = next(lab.instance(name) for name, row in rows(lab).items() if row["role"] == "leader")
    with cluster.under_load():
        said = type_on(lab, leader.id, block, answers=["restart"])

    assert f"[3/3] {leader.id}" in said
    assert leader.log.read_text().count("has asked for a restart: leadership goes to") == 1
    for (pid,) in etcd_processes(lab).values():
        assert b"ETCD_MAX_TXN_OPS=321" in Path(f"/proc/{pid}/environ").read_bytes()
    assert [each["member"] for each in rows(lab).values()] == [each["member"] for each in members.values()]
    assert not cluster.missing()
