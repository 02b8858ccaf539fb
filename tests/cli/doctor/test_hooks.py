"""The doctor's warning of a group that lacks a lifecycle hook, whatever the agents remember."""

from dataclasses import replace

import pytest

from agent.cli.doctor import healing, hooks
from agent.cli.shared.finding import Level
from agent.model.aws.healing import findings
from agent.model.aws.prerequisites import Prerequisites
from agent.model.known import Unknown, UnknownReason
from agent.telemetry import descriptions
from tests.kit.examples.prerequisites import GROUP, LAUNCHING, TERMINATING, WELL, with_group

BARE = with_group(hooks=())


def warnings(seen: Prerequisites, remembered: Prerequisites | None = None) -> list[str]:
    """Return what doctor says about hooks, beside an agent that has seen `remembered`, or beside none."""
    status = {} if remembered is None else {"hazards": descriptions.hazards(remembered)}
    about_hooks = [each for each in healing.check(seen, status) if each.check == "lifecycle-hooks"]
    assert all(each.level is Level.WARNING for each in about_hooks)
    return [each.found for each in about_hooks]


@pytest.mark.parametrize("remembered", [None, BARE], ids=["no agent", "an agent that never saw a hook"])
def test_a_group_without_hooks_is_a_warning_of_doctor_and_no_finding_of_the_agent(
    remembered: Prerequisites | None,
) -> None:
    assert warnings(BARE, remembered) == ["group prod has no launching hook", "group prod has no terminating hook"]
    assert findings(BARE) == ()


def test_each_group_needs_both_hooks() -> None:
    other = replace(GROUP, name="other", hooks=(TERMINATING,))
    assert warnings(replace(WELL, groups=(GROUP, other))) == ["group other has no launching hook"]


def test_a_lost_hook_is_named_once() -> None:
    assert warnings(with_group(hooks=(LAUNCHING,)), WELL) == ["group prod has lost its lifecycle hook 'terminating'"]


def test_hooks_that_could_not_be_read_are_neither_missing_nor_ok() -> None:
    assert warnings(with_group(hooks=Unknown(UnknownReason.TIMEOUT))) == []


def test_a_wrong_name_in_the_setting_is_not_ok_too() -> None:
    (found,) = warnings(replace(WELL, named_hooks=("launching", "terminating", "typo")))
    assert "'typo'" in found


def test_the_command_does_not_overwrite_another_programs_hook() -> None:
    (finding,) = hooks.check(replace(with_group(hooks=(LAUNCHING,)), named_hooks=("launching",)))
    assert "--lifecycle-hook-name etcd-terminating " in finding.fix
    assert "once autoscaling.hooks has 'etcd-terminating'" in finding.fix


def test_the_hooks_that_the_agent_leaves_alone_are_named() -> None:
    (finding,) = hooks.check(with_group(foreign_hooks=(replace(TERMINATING, name="logs"),)))
    assert finding.level is Level.OK
    assert finding.found.endswith("prod; left to other programs: logs")
