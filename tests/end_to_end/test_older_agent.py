"""An agent that is older than 0.9.0: `status` names it, some commands refuse, and the cluster goes on healing."""

import json

import pytest

from tests.kit.lab import commands, harness, recovery
from tests.kit.lab.group import wait_in_service
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.own_machine import own_machine
from tests.kit.load import Writer
from tests.kit.releases import CHECKOUT, RELEASES

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

TOO_OLD = next(release for release in RELEASES if release.name == "0.8.0")
HOOKS = {"launch_hook_s": 3600, "terminate_hook_s": 3600}
ALL_OLDER = "are older than 0.9.0"
UPGRADE = "is older than 0.9.0: upgrade it to 0.9.0 first"


def shown(done, code):
    """Return the output of a command that has ended with this code."""
    output = done.stdout + done.stderr
    print(output)  # noqa: T201 - shown if a later assertion fails
    assert done.returncode == code
    assert "Traceback" not in output
    return output


def on(lab, instance, *words):
    """Run this checkout's command on the instance."""
    environment = recovery.environment_of(lab.instance(instance.id))  # anew, because its agent may have restarted
    return commands.run(*words, "--config", instance.folder / "config.toml", env=environment)


def test_it_is_named_and_can_be_upgraded_or_replaced(make_lab, release, tmp_path):
    versions, supported = Versions(TOO_OLD, tmp_path), Versions(release, tmp_path / "supported").released
    lab = make_lab(**versions.lab, **HOOKS, settings=recovery.QUICK, pace=recovery.PACE)
    wait_in_service(lab, 3)
    recovery.wait_snapshot(lab, 1)
    old = harness.the_leader(lab)
    first, second = (instance for instance in lab.instances() if instance.id != old.id)
    named = f"the agent on {old.id} is older than 0.9.0"

    with own_machine(lab) as anyone, Writer(lab, timeout_s=10.0) as writer:
        machine = anyone.having(ETCD_ASG_AGENT_CLUSTER="lab")

        def wait_for_verdict(verdict):
            harness.wait_until(lambda: machine.run("status").stdout.startswith(verdict), 120, verdict, 1)

        # All agents are too old, and each of them finds the cluster healthy.
        wait_for_verdict("Unknown: the agents on ")
        assert ALL_OLDER in shown(machine.run("status", "--check"), 1).splitlines()[0]
        assert ALL_OLDER in shown(machine.run("clusters"), 0)
        assert f"{ALL_OLDER}: upgrade them" in shown(machine.run("restart", "--yes"), 1)
        output = shown(on(lab, old, "status"), 1)
        assert output.startswith("Degraded: the agents on ")
        assert ALL_OLDER in output.splitlines()[0]
        assert "The agent here is too old" in output

        # Two are upgraded to 0.9.0, whose agents see no problem in the third.
        for instance in (first, second):
            versions.switch(lab, instance, supported)
        wait_for_verdict(f"Degraded: {named}.")

        # Those two go on to this checkout.
        versions.set_default(CHECKOUT)
        for instance in (first, second):
            versions.switch(lab, instance, CHECKOUT)
        wait_for_verdict(f"Degraded: {named}.")
        assert shown(machine.run("status", "--check"), 3).startswith(f"Degraded: {named}.")
        assert shown(on(lab, first, "status", "--check"), 3).startswith(f"Degraded: {named}.")
        problems = json.loads(machine.run("status", "--json").stdout)["summary"]["problems"]
        assert [problem["entry"] for problem in problems] == ["older-agent"]
        assert named in shown(machine.run("clusters"), 0)
        assert named in harness.fetch(first, "/")[1]

        processes = harness.etcd_processes(lab)
        for words in (("restart", second.id), ("adopt", "--finish"), ("release", "etcd1=http://127.0.0.9:2380")):
            refusal = shown(on(lab, first, *words, "--yes"), 1)
            assert f"nothing was changed: the agent on {old.id} {UPGRADE}" in refusal
        assert harness.etcd_processes(lab) == processes
        # A way back is not refused for the older agent's sake.
        assert "no handover has begun" in shown(on(lab, first, "release", "--back", "--yes"), 1)

        shown(machine.run("hold", "on", "--why", "a test"), 0)
        harness.wait_until(lambda: (harness.agent_status(old)["hold"] or {}).get("why") == "a test", 60, "the hold")
        shown(machine.run("hold", "off"), 0)

        done = machine.run("replace", old.id, "--yes", timeout=400)
        assert f"has replaced {old.id}" in shown(done, 0)
        harness.wait_whole(lab, 3, 120)
        wait_for_verdict("Healthy: 3 of 3 voters answer.")

    assert all(runs_this_checkout(instance) for instance in lab.instances())
    writer.assert_nothing_lost()
    assert harness.tracebacks(lab.folder.rglob("agent.log")) == []
