"""Most instances lose power or hang, and no operator acts. The agents boot them, as far as their role may."""

import re
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from lab.client import Instance, Lab
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import summary_of, wait_until, wait_whole
from tests.kit.lab.instance_role import RolePolicy, denials
from tests.kit.lab.kept_volumes import settings
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.production import MakeProduction
from tests.kit.lab.recovery import PACE, generations, on_machine, roles, wait_formed, wait_snapshot
from tests.kit.load import Writer, under_load
from tests.kit.releases import CHECKOUT, Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

WITHIN_S = 600.0


def accepted(lab: Lab, operation: str) -> Counter[str]:
    """Return how often EC2 has accepted this call from an agent, for each instance that it named."""
    calls = [call for call in lab.calls() if call["operation"] == operation and call["caller"].startswith("i-")]
    return Counter(name for call in calls if call["status"] == 200 for name in re.findall(r"i-\w+", call["resource"]))


def wait_replaced(lab: Lab, old: list[str]) -> None:
    wait_until(lambda: {*old}.isdisjoint(each.id for each in lab.instances()), WITHIN_S, "the end of the old ones", 1)
    wait_whole(lab, 3, WITHIN_S)


def a_lab(make_lab: MakeLab, hook_s: int, **more: Any) -> Lab:
    lab = make_lab(
        settings=settings(),
        pace=PACE,
        enforces_iam=True,
        launches_first=True,
        launch_hook_s=600,
        terminate_hook_s=hook_s,
        **more,
    )
    wait_until(lambda: [each.lifecycle for each in lab.instances()] == ["InService"] * 3, WITHIN_S, "three launches")
    wait_snapshot(lab, 1)
    return lab


def test_after_all_lose_power_the_same_generation_serves_every_write(make_production: MakeProduction) -> None:
    production = make_production()
    lab = production.lab
    old = [each.id for each in lab.instances()]
    lab.change(pace={"stopping_s": 10})

    with under_load(lab) as load:
        load.grows()
        lab.aws("ec2").stop_instances(InstanceIds=old)  # the lab kills every process at once
        wait_replaced(lab, old)
        load.grows()

    production.wait_healthy()
    assert generations(lab) == [1]
    load.assert_nothing_lost()
    assert set(accepted(lab, "StartInstances").values()) == {1}
    assert not accepted(lab, "RebootInstances")
    assert denials(lab) == []


def stop_while_s3_fails(lab: Lab, stopped: list[str], hook_s: int) -> Writer:
    """Let clients write what no backup gets, and stop the instances for longer than their hooks last."""
    with lab.injecting(service="s3", status=503, code="ServiceUnavailable"):
        with Writer(lab, timeout_s=10.0) as writer:
            writer.grows()
        lab.aws("ec2").stop_instances(InstanceIds=stopped)
        wait_until(lambda: all(lab.instance(name).lifecycle == "Terminating:Wait" for name in stopped), 60, "the hooks")
        time.sleep(hook_s + 10)
        assert [lab.instance(name).state for name in stopped] == ["stopped"] * len(stopped)

        newest = next(each for each in reversed(lab.instances()) if each.id not in stopped)
        problems = summary_of(newest)["problems"]
        assert any("the agents keep the terminating hooks" in problem["what"] for problem in problems)
    return writer


def test_the_disks_outlast_a_failure_of_s3_and_a_start_without_an_answer(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, hook_s=60)
    old = [each.id for each in lab.instances()]
    with lab.injecting(operation="StartInstances", status=500, code="InternalError"):
        writer = stop_while_s3_fails(lab, old, hook_s=60)
        wait_until(lambda: sum(call["operation"] == "StartInstances" for call in lab.calls()) >= 3, WITHIN_S, "starts")
    wait_replaced(lab, old)

    assert generations(lab) == [1]
    writer.assert_nothing_lost()
    assert denials(lab) == []


@pytest.mark.tier("release")
def test_neither_the_advice_nor_a_hold_gives_up_the_disks_while_s3_fails_writes(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, hook_s=90)
    old = [each.id for each in lab.instances()]
    failing_writes = {"service": "s3", "operation": "PutObject", "status": 503, "code": "ServiceUnavailable"}

    def keeper(cause: str) -> Instance | None:
        said = f"{cause} delays the boot"
        new = (each for each in lab.instances() if each.id not in old)
        return next((each for each in new if said in str(summary_of(each).get("problems"))), None)

    # The claims fail until the hold is set, so that no boot comes in between.
    with lab.injecting(**failing_writes, match="assembly/"):
        with lab.injecting(**failing_writes):
            with Writer(lab, timeout_s=10.0) as writer:
                writer.grows()
            lab.aws("ec2").stop_instances(InstanceIds=old)
            new = wait_until(lambda: keeper("a failure"), WITHIN_S, "the kept hooks", 2)

            screen = on_machine(lab, new, "status").stdout
            assert "cannot write to the bucket" in " ".join(screen.split())
            assert "terminate-instances" not in screen
            steps = [step for problem in summary_of(new)["problems"] for step in problem["advice"]]
            assert "terminate" not in [step["do"] for step in steps]
        assert on_machine(lab, new, "hold", "on", "--why", "a look").returncode == 0

    wait_until(lambda: keeper("a hold"), WITHIN_S, "the hold to keep the hooks", 2)
    time.sleep(100)
    assert [lab.instance(name).state for name in old] == ["stopped"] * 3
    assert on_machine(lab, new, "hold", "off").returncode == 0
    wait_replaced(lab, old)

    assert generations(lab) == [1]
    writer.assert_nothing_lost()


def test_new_agents_keep_the_disks_of_a_cluster_of_the_last_release(
    make_lab: MakeLab, release: Release, tmp_path: Path
) -> None:
    versions = Versions(release, tmp_path)
    lab = a_lab(make_lab, hook_s=60, **versions.lab)
    versions.set_default(CHECKOUT)
    three = roles(lab)
    stopped = [three.leader.id, three.one.id]

    writer = stop_while_s3_fails(lab, stopped, hook_s=60)
    wait_replaced(lab, stopped)

    assert generations(lab) == [1]
    writer.assert_nothing_lost()
    assert set(accepted(lab, "StartInstances").values()) == {1}


def test_a_hung_majority_is_rebooted_once_and_passes_its_writes_on(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, hook_s=600)
    three = roles(lab)
    with under_load(lab) as load:
        load.grows()
        hung = [lab.hang(each.id) for each in (three.leader, three.one)]
    wait_replaced(lab, hung)

    assert generations(lab) == [1]
    load.assert_nothing_lost()
    assert set(accepted(lab, "RebootInstances").values()) == {1}
    assert denials(lab) == []


@pytest.mark.parametrize(("sid", "starts"), [("BootInstances", 0), ("GrantBootKeys", 1)])
def test_without_this_statement_the_hooks_time_out_and_the_agents_recover(
    make_lab: MakeLab, sid: str, starts: int
) -> None:
    lab = a_lab(make_lab, hook_s=60)
    RolePolicy(lab).without(sid)
    three = roles(lab)
    stopped = [three.one.id, three.other.id]
    with under_load(lab) as load:
        load.grows()
        lab.aws("ec2").stop_instances(InstanceIds=stopped)

    wait_formed(lab, 2, WITHIN_S)
    wait_replaced(lab, stopped)
    load.assert_nothing_lost()  # the leader has survived
    assert [accepted(lab, "StartInstances")[name] for name in stopped] == [starts] * 2
    names_the_statements = any("BootInstances and GrantBootKeys" in each.log.read_text() for each in lab.instances())
    assert names_the_statements is (sid == "BootInstances")
