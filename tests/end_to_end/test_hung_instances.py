"""Instances hang, in a group with the Terraform module's maintenance policy and hooks.

The role may not reboot them, so the grace or an operator ends the outage. test_stopped_majority.py has the reboot.
"""

import shlex
from typing import Any

import pytest

from lab.client import Instance, Lab
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import leader, summary_of, wait_until, wait_whole
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.kept_volumes import assert_nothing_lost, kept_lab, settings
from tests.kit.lab.production import MakeProduction
from tests.kit.lab.recovery import generations, roles, wait_formed
from tests.kit.load import under_load
from tests.kit.manual.pages import Blocks, runs
from tests.kit.production_example import module_variable
from tests.kit.selection import only

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

WITHIN_S = 600.0


def a_lab(make_lab: MakeLab, *, kept: bool, grace: str, hook_s: int = 30) -> Lab:
    chosen: dict[str, Any] = {**settings(), "autoscaling": {"hung_grace": grace}}
    group = {"launches_first": True, "launch_hook_s": 600, "terminate_hook_s": hook_s}
    if kept:
        lab = kept_lab(make_lab, settings=chosen, **group)
    else:
        lab = make_lab(settings=chosen, enforces_iam=True, **group)
    wait_until(lambda: [each.lifecycle for each in lab.instances()] == ["InService"] * 3, WITHIN_S, "three launches")
    RolePolicy(lab).without("BootInstances")
    return lab


def hang_the_followers(lab: Lab) -> tuple[Instance, list[str]]:
    """Return the survivor and the hung instances. The leader survives, so its log has every acknowledged write."""
    three = roles(lab)
    return three.leader, sorted(lab.hang(each.id) for each in (three.one, three.other))


def advice_with(words: str, survivor: Instance) -> str:
    def advice() -> str | None:
        summary = summary_of(survivor)
        said = " ".join((*(each["what"] for each in summary.get("problems", ())[:1]), summary.get("todo", "")))
        return said if words in said else None

    return wait_until(advice, WITHIN_S, f"status to say {words!r}", every_s=0.5)


def writes_return(lab: Lab, hung: list[str]) -> None:
    wait_formed(lab, 2, WITHIN_S)
    wait_until(lambda: len(lab.instances()) == 3, WITHIN_S, "the group to have three instances")
    wait_whole(lab, 3, WITHIN_S)
    assert generations(lab) == [1, 2]
    assert not {*hung} & {each.id for each in lab.instances()}
    with under_load(lab) as load:
        load.grows()


@pytest.mark.parametrize("kept", [False, True], ids=["plain", "kept"])
def test_writes_return_without_an_operator(make_lab: MakeLab, kept: bool) -> None:
    lab = a_lab(make_lab, kept=kept, grace="5s")
    with under_load(lab) as load:
        load.grows()
        _, hung = hang_the_followers(lab)
    writes_return(lab, hung)
    assert_nothing_lost(lab, load)


def test_a_quorum_that_wakes_in_its_hooks_passes_its_writes_to_the_replacements(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, kept=False, grace="15s", hook_s=120)
    with under_load(lab) as load:
        load.grows()
        hung = {lab.hang(each.id) for each in lab.instances()}

    def in_their_hooks() -> list[str]:
        return [each.id for each in lab.instances() if each.lifecycle == "Terminating:Wait"]

    wait_until(lambda: len(in_their_hooks()) == 2, WITHIN_S, "two terminations")
    for name in in_their_hooks():
        lab.thaw(name)
    wait_until(lambda: hung.isdisjoint(each.id for each in lab.instances()), WITHIN_S, "the end of all three")
    wait_whole(lab, 3, WITHIN_S)
    assert any("the other voters are a quorum" in each.log.read_text() for each in lab.instances())
    assert generations(lab) == [1]
    assert_nothing_lost(lab, load)


def test_status_counts_down_and_says_what_may_be_lost(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, kept=False, grace="45m")
    survivor, hung = hang_the_followers(lab)
    countdown = advice_with(f" lets its group terminate {' and '.join(hung)}", survivor)
    assert f"writes that neither {survivor.id} nor the bucket has are lost" in countdown


def test_without_the_grace_status_names_the_deadlock_and_the_command_that_ends_it(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, kept=False, grace="auto")
    survivor, hung = hang_the_followers(lab)
    command = shlex.split(advice_with("terminate-instances", survivor).split("`")[1])
    assert command == ["aws", "ec2", "terminate-instances", "--instance-ids", *hung, "--skip-os-shutdown"]
    assert sorted(each.lifecycle for each in lab.instances()) == [*["InService"] * 3, "Pending:Wait"]
    lab.aws("ec2").terminate_instances(InstanceIds=hung, SkipOsShutdown=True)
    writes_return(lab, hung)


@runs("hung.md")
def test_an_operator_starts_reboots_and_gives_up_a_majority_as_the_page_says(
    make_production: MakeProduction, blocks: Blocks
) -> None:
    looks, starts, holds, reboots, releases, terminates = blocks
    prod = make_production()
    lab, cast = prod.lab, roles(prod.lab)
    RolePolicy(lab).without("BootInstances")
    two = [cast.one.id, cast.other.id]
    examples = {"i-0abc123 i-0def456": " ".join(two)}
    prod.type("etcdctl put /app/state kept --command-timeout 30s")

    for each in two:
        lab.stop(each)
    wait_until(lambda: "aws ec2 start-instances" in prod.type(looks), WITHIN_S, "the advice to start them", 2)
    prod.type(starts.filled(examples))
    prod.wait_healthy()

    for each in two:
        lab.hang(each)
    wait_until(lambda: prod.type(looks).startswith("No quorum"), WITHIN_S, "the loss of the quorum", 2)
    prod.type(holds)
    prod.type(reboots.filled(examples))
    wait_until(lambda: leader(lab), WITHIN_S, "a leader")
    prod.type(releases)
    prod.wait_healthy()
    assert generations(lab) == [1]

    _, hung = hang_the_followers(lab)
    prod.type(terminates.filled({"i-0abc123 i-0def456": " ".join(hung)}))
    wait_formed(lab, 2, WITHIN_S)
    prod.wait_healthy()
    assert prod.type("etcdctl get /app/state --print-value-only --command-timeout 30s") == "kept\n"


def test_one_hung_instance_is_replaced_without_a_grace(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, kept=False, grace="auto")
    hung = lab.hang(roles(lab).one.id)
    wait_until(lambda: hung not in {each.id for each in lab.instances()}, WITHIN_S, "its termination")
    wait_whole(lab, 3, WITHIN_S)
    assert generations(lab) == [1]


@pytest.mark.tier("release")
@pytest.mark.parametrize("fault", only(["stopped", "hung"], "stopped"))
def test_a_peer_completes_the_hook_of_a_silent_member(make_production: MakeProduction, fault: str) -> None:
    lab = make_production().lab
    silent = roles(lab).one.id
    with under_load(lab) as load:
        load.grows()
        lab.hang(silent) if fault == "hung" else lab.aws("ec2").stop_instances(InstanceIds=[silent])
        before_the_timeout_s = int(module_variable("leave_timeout_s")) / 2
        wait_until(lambda: silent not in {each.id for each in lab.instances()}, before_the_timeout_s, "its end")
        wait_whole(lab, 3, WITHIN_S)
    assert any("CompleteHookOf" in each.log.read_text() for each in lab.instances())
    assert generations(lab) == [1]
    load.assert_nothing_lost()


def test_a_launching_instance_makes_way_for_a_kept_volume(make_lab: MakeLab) -> None:
    lab = a_lab(make_lab, kept=True, grace="0s")
    survivor, hung = hang_the_followers(lab)
    advice_with("terminate-instances", survivor)
    (in_the_way,) = [each for each in lab.instances() if each.lifecycle == "Pending:Wait"]
    # It makes way only if its agent has seen the volume's instance alive. Otherwise an alert asks the operator.
    wait_until(lambda: in_the_way.log.exists() and "FileReport" in in_the_way.log.read_text(), WITHIN_S, "its report")
    lab.aws("ec2").terminate_instances(InstanceIds=hung)
    writes_return(lab, [*hung, in_the_way.id])
