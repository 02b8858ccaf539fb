"""`restart` with real etcd, under write load, on the setup that we recommend."""

import tomllib
from pathlib import Path

import pytest
import tomli_w

from tests.kit.lab.harness import etcd_processes, restart_agents, the_leader, wait_whole
from tests.kit.load import Writer
from tests.kit.manual.pages import joined, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


@runs("everyday.md#restart-etcd")
def test_a_restart_applies_new_settings_and_loses_no_acknowledged_write(make_production, blocks):
    """It has kept volumes too, so every feature is on."""
    block = joined(blocks)
    prod = make_production(kept_volumes=True)
    lab = prod.lab
    before, members = etcd_processes(lab), wait_whole(lab, 3)

    def load_setting(value):
        for each in lab.instances():
            file = each.folder / "config.toml"
            settings = tomllib.loads(file.read_text())
            settings["etcd"]["extra"] = {"max-txn-ops": value}
            file.write_text(tomli_w.dumps(settings))
        restart_agents(lab)
        prod.wait_healthy()

    load_setting("many")
    refused = prod.operator.run("restart", "--yes", "--cluster", "prod")
    assert refused.returncode == 1
    assert "might not start again: the settings do not fit" in refused.stderr
    assert etcd_processes(lab) == before

    load_setting("321")
    leader = the_leader(lab)
    with Writer(lab, pause_s=0.3) as load:
        load.grows(3)
        said = prod.type_on(leader.id, block, answers=["restart"])

    assert f"[3/3] {leader.id}" in said
    assert leader.log.read_text().count("has asked for a restart: leadership goes to") == 1
    for (pid,) in etcd_processes(lab).values():
        assert b"ETCD_MAX_TXN_OPS=321" in Path(f"/proc/{pid}/environ").read_bytes()
    assert wait_whole(lab, 3) == members
    load.assert_nothing_lost()
