"""What an operator should do, as values. Every sentence of advice is made from them.

They appear in `/status` and `/view`, so their field names must not change.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from agent.model.units import timestamp

AS_ADMINISTRATOR = "as an AWS administrator"
"""Marks a step that the operator's policy forbids."""

WITH_OPERATORS_CREDENTIALS = "with the AWS credentials of an operator"
"""Marks a command that the instance role may not run. In a pasted comment, zsh takes an apostrophe for a quote."""


class Do(StrEnum):
    """The kinds of step. Scripts and other agents read them, so the set is fixed."""

    WAIT = "wait"
    START = "start"  # stopped instances
    TERMINATE = "terminate"
    LAUNCH = "launch"  # one instance of the fleet, in a zone
    RUN = "run"
    REPAIR = "repair"  # outside the product; the problem's runbook entry names the subject


@dataclass(frozen=True, slots=True)
class Step:
    do: Do
    what: str = ""  # is awaited, or is to be repaired; what a start prevents; for the other kinds, the effect
    instances: tuple[str, ...] = ()  # that it concerns; a command runs on each, or without one on any
    zone: str | None = None
    by_group: bool = False  # terminate through Auto Scaling, so that the hook runs; otherwise in EC2
    command: tuple[str, ...] = ()
    who: str = ""  # does what is awaited
    seconds: Annotated[int, Meta(ge=0, le=10**9)] | None = None  # of the whole wait
    until: datetime | None = None  # its end; None: it has not begun
    only_if: str = ""  # a condition that only the operator can judge
    may_lose_writes: bool = False
    has_deadline: bool = False  # it states or extends the time until a disk is deleted

    def __str__(self) -> str:
        return self.sentence()

    def sentence(self, *, names: str = "", command: str = "") -> str:
        """Return it in words. `names` and `command` stand in for its instances and its command."""
        order = self._order(names or " and ".join(self.instances), command or f"`{shlex.join(self.command)}`")
        text = f"if {self.only_if}, {order}" if self.only_if else order
        return f"{text[:1].upper()}{text[1:]}.{' Writes may be lost.' if self.may_lose_writes else ''}"

    def _order(self, names: str, command: str) -> str:
        effect = f": {self.what}" if self.what else ""
        by = "" if self.until is None else f", by {timestamp(self.until)}"
        return {
            Do.WAIT: f"wait: {self.who} will {self.what}{by}",
            Do.START: f"start {names}, or {self.what}" if self.what else f"start {names}",
            Do.TERMINATE: f"terminate {names}{' through its Auto Scaling group' * self.by_group}{effect}",
            Do.LAUNCH: f"launch an instance in {self.zone}, {AS_ADMINISTRATOR}{effect}",
            Do.RUN: f"run {command}{f' on {names}' if self.instances else ''}{effect}",
            Do.REPAIR: self.what,
        }[self.do]


Advice = tuple[Step, ...]
"""Take the steps without a condition, in order. A step with a condition replaces them if that holds."""


def in_words(advice: Advice) -> str:
    return " ".join(map(str, advice))


def wait(who: str, what: str, at_most: timedelta) -> Step:
    return Step(Do.WAIT, what, who=who, seconds=int(at_most.total_seconds()))


def start(*instances: str) -> Step:
    return Step(Do.START, instances=instances)


def terminate(*instances: str, effect: str = "", only_if: str = "", may_lose_writes: bool = False) -> Step:
    return Step(Do.TERMINATE, effect, instances, only_if=only_if, may_lose_writes=may_lose_writes)


def terminate_hung(*instances: str, effect: str, only_if: str = "", may_lose_writes: bool = False) -> Step:
    """Name the quick way: the group would wait for a hook that they cannot end, and EC2 minutes for their shutdown."""
    command = f"aws ec2 terminate-instances --instance-ids {' '.join(instances)} --skip-os-shutdown"
    how = f"use `{command}` {WITH_OPERATORS_CREDENTIALS}"
    return terminate(*instances, effect=f"{how}; {effect}", only_if=only_if, may_lose_writes=may_lose_writes)


def launch(zone: str, effect: str = "") -> Step:
    return Step(Do.LAUNCH, effect, zone=zone)


def run(command: str, *on: str, effect: str = "", only_if: str = "", may_lose_writes: bool = False) -> Step:
    """Return the step that runs a command. Its words are separated by spaces, and are not quoted."""
    return Step(Do.RUN, effect, on, command=tuple(command.split()), only_if=only_if, may_lose_writes=may_lose_writes)


def exclusion(names: Iterable[str], effect: str = "", only_if: str = "", on: Iterable[str] = ()) -> Step:
    """Return the step that lets a recovery do without these instances, volumes or members."""
    options = " ".join(f"--exclude {name}" for name in names)
    return run(f"etcd-asg-agent recover {options}", *on, effect=effect, only_if=only_if, may_lose_writes=True)


def repair(what: str, *instances: str, only_if: str = "") -> Step:
    return Step(Do.REPAIR, what.rstrip("."), instances, only_if=only_if)


def stop_excluded(*instances: str, only_if: str = "") -> Step:
    """Return the step for excluded instances that may still run. Only the operator knows whether a disk is needed."""
    what = (
        f"stop or terminate {' and '.join(instances)}: an excluded member can accept writes until its agent reads the "
        "new record. Its disk may hold later writes, which the new generation lacks: to keep them, copy it first"
    )
    return repair(what, *instances, only_if=only_if)
