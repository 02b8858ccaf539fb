"""What `recover --dry-run` says of simulated fleets, and that its first advice loses nothing."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from types import SimpleNamespace

import pytest

from agent.cli.read_recovery_report import read_recovery_report
from agent.cli.recover import Operator, Request, recover
from agent.model.faults import Refused
from agent.model.snapshot import BackupInspection
from tests.simulation.commands import run_command, type_command
from tests.simulation.emptied import Rewriter
from tests.simulation.kept import KeptSim
from tests.simulation.sim import Sim


def dry_run(sim: Sim, source: str | None = None, *, as_json: bool = False) -> None:
    clients, store = Rewriter(sim).record_clients().reading, SimpleNamespace(inspect=lambda *_: BackupInspection())
    request = Request(source, dry_run=True, as_json=as_json)
    recover(clients, store, lambda: read_recovery_report(clients), lambda: True, request, Operator("alice", None))


def serving(kind: type[Sim]) -> Sim:
    sim = kind(0)
    sim.run_until(sim.whole, within=120)
    sim.run(60)
    return sim


def test_a_healthy_cluster_with_kept_volumes_gets_no_warning(capsys: pytest.CaptureFixture[str]) -> None:
    dry_run(serving(KeptSim), "latest")
    said = capsys.readouterr().out
    assert [each for each in ("  ! ", "no data", "no recent report", "not reported") if each in said] == []


@pytest.mark.parametrize("kind", [Sim, KeptSim])
def test_stopped_voters_are_not_said_to_have_no_data(kind: type[Sim], capsys: pytest.CaptureFixture[str]) -> None:
    """Their only reports are from before the cluster formed."""
    sim = serving(kind)
    stopped = sim.live()[:2]
    for name in stopped:
        sim.stop(name)
    sim.run(100)
    with pytest.raises(Refused) as refused:
        dry_run(sim)
    said = capsys.readouterr().out
    assert "no data" not in said
    assert [len(re.findall(rf"^  {name}\b", said, re.MULTILINE)) for name in stopped] == [2, 2], "a report, a blocker"
    with suppress(Refused):
        dry_run(sim, as_json=True)
    assert [each["instance"] for each in json.loads(capsys.readouterr().out)["reports"] if each["outdated"]] == stopped

    assert f"start {', '.join(stopped)}." in str(refused.value)
    for name in stopped:
        sim.reboot(name)
    sim.run_until(sim.whole, within=120)
    assert sim.newest().generation == 1


def test_the_agents_do_without_a_survivor_that_is_excluded_after_the_proof() -> None:
    """The hold stands in for a rescue that keeps failing."""
    sim = serving(Sim)
    survivor, *others = sim.live()
    sim.hold()
    for name in others:
        sim.terminate(name)
        sim.launch()
    sim.run(200)
    assert "LOST" in run_command(sim, ["etcd-asg-agent", "recover", "--dry-run"]).text
    assert type_command(sim, ["etcd-asg-agent", "recover", "--exclude", survivor, "--yes"]) == 0
    sim.release()
    sim.run_until(lambda: sim.formed(2), within=300)
    assert sim.newest().seed.source == "snapshot"
