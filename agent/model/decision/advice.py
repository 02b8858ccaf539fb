"""What an operator should do, as values. Every sentence of advice is made from them.

Alerts and the summary's problems carry `Advice`: a tuple of steps, each of one kind (`Do`). Steps appear in `/status`
and `/view`, so their field names must not change.
"""

import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from agent.model.commands import PROGRAM, Options, options_in_use
from agent.model.units import all_of, timestamp

AS_ADMINISTRATOR = "as an AWS administrator"
"""Marks a step that an operator's IAM policy does not allow."""

WITH_OPERATORS_CREDENTIALS = "with the AWS credentials of an operator"
"""Marks a command that the instance role may not run.

Do not shorten it with an apostrophe: it is printed in shell comments, where zsh takes that for an opening quote.
"""

KEEP_STOPPED = "So that they stay stopped, first suspend their group's processes HealthCheck and ReplaceUnhealthy"
"""Follows any advice to stop instances that are not excluded. Otherwise the agents may start them again."""


class Do(StrEnum):
    """The kinds of step. Scripts and other agents read them, so the set is fixed."""

    WAIT = "wait"
    START = "start"  # stopped instances
    TERMINATE = "terminate"
    LAUNCH = "launch"  # one instance of the fleet, in a zone
    RUN = "run"
    REPAIR = "repair"  # any other work, in free text; the problem's entry in the runbook has the details


@dataclass(frozen=True, slots=True)
class Step:
    """One thing that an operator should do. The functions below make each kind.

    A field whose comment begins with a kind, such as `WAIT:`, is used only by that kind.
    """

    do: Do
    what: str = ""
    """A phrase whose meaning depends on `do`:
    - WAIT: what `who` will do;
    - START: what happens unless the instances are started;
    - REPAIR: the whole instruction, which "with" and the command `by_hand` may follow;
    - TERMINATE, LAUNCH and RUN: the effect of the step.
    """
    instances: tuple[str, ...] = ()  # the instances concerned; a command runs on each, or on any if none is named
    zone: str | None = None  # LAUNCH: the availability zone
    by_group: bool = False  # TERMINATE: through Auto Scaling, so that the hook runs; otherwise in EC2
    command: tuple[str, ...] = ()  # RUN: the words of the command line
    who: str = ""  # WAIT: the component that will act, such as the agents
    seconds: Annotated[int, Meta(ge=0, le=10**9)] | None = None  # WAIT: the length of the whole wait
    until: datetime | None = None  # WAIT: its limit, which the summary fills in once the wait has begun
    only_if: str = ""  # a condition that only the operator can judge
    may_lose_writes: bool = False
    has_deadline: bool = False
    """Whether the step is about the deadline at which AWS deletes a member's disk with its instance. `status` shows
    such a step even when it leaves out others to save space."""
    by_hand: tuple[str, ...] = ()  # TERMINATE, REPAIR: the words of a command that helps. No script runs it
    as_operator: bool = False  # its command needs more than the instance role, as `what` says
    forbids_termination: bool = False  # it says to terminate no member, so no other step may advise that
    if_late: bool = False  # it takes the place of its problem's wait once that is overdue, as `only_if` says
    is_dated: bool = False  # WAIT: `what` names the time of the awaited event

    def __str__(self) -> str:
        return self.sentence()

    def as_typed(self, options: Options) -> tuple[str, ...]:
        """Return the words of its command. One that runs on named instances needs no option to find the cluster."""
        return self.command if self.command and self.instances else options.added_to(self.command or self.by_hand)

    def sentence(
        self, options: Options | None = None, *, names: str = "", command: str = "", now: datetime | None = None
    ) -> str:
        """Return the step in words. If given, `names` and `command` are printed for its instances and its command.

        With `now`, a time of today is printed without its date.
        """
        names = names or all_of(self.instances)
        command = command or f"`{shlex.join(self.as_typed(options or options_in_use()))}`"
        instruction = self._instruction(names, command)

        text = f"if {self.only_if}, {instruction}" if self.only_if else instruction
        warning = " Writes may be lost." if self.may_lose_writes else ""
        # A wait's end is a generous limit. In the wait's own sentence, it would be taken for the expected time.
        until = None if self.until is None else timestamp(self.until, now)
        limit = "" if until is None else f" If that is not done by {until}, this advice changes."
        return f"{text[:1].upper()}{text[1:]}.{warning}{limit}"

    def _instruction(self, names: str, command: str) -> str:
        """Return the sentence's main clause for this kind of step, without a capital letter or a full stop."""
        effect = f": {self.what}" if self.what else ""
        if self.do is Do.TERMINATE and self.by_hand:
            effect = f": use {command} {WITH_OPERATORS_CREDENTIALS}; {self.what}"
        through_group = " through its Auto Scaling group" if self.by_group else ""
        where = f" on {names}" if self.instances else ""
        return {
            Do.WAIT: f"wait: {self.who} will {self.what}",
            Do.START: f"start {names}, or {self.what}" if self.what else f"start {names}",
            Do.TERMINATE: f"terminate {names}{through_group}{effect}",
            Do.LAUNCH: f"launch an instance in {self.zone}, {AS_ADMINISTRATOR}{effect}",
            Do.RUN: f"run {command}{where}{effect}",
            Do.REPAIR: f"{self.what} with {command}" if self.by_hand else self.what,
        }[self.do]


Advice = tuple[Step, ...]
"""The operator takes the steps without `only_if`, in order. A step with `only_if` is an alternative: if its condition
is true, the operator takes that step instead."""


def in_words(advice: Advice, options: Options | None = None) -> str:
    return " ".join(step.sentence(options) for step in advice)


# The kinds of step


def wait(who: str, what: str, at_most: timedelta) -> Step:
    """Return the step "wait: `who` will `what`", for a wait that should last no longer than `at_most`."""
    return Step(Do.WAIT, what, who=who, seconds=int(at_most.total_seconds()))


def start(*instances: str) -> Step:
    return Step(Do.START, instances=instances)


def terminate(*instances: str, effect: str = "", only_if: str = "", may_lose_writes: bool = False) -> Step:
    return Step(Do.TERMINATE, what=effect, instances=instances, only_if=only_if, may_lose_writes=may_lose_writes)


def terminate_hung(*instances: str, effect: str, only_if: str = "", may_lose_writes: bool = False) -> Step:
    """Return the step that terminates hung instances quickly: in EC2, and without a shutdown.

    Auto Scaling would wait for a terminating hook that a hung instance cannot complete. EC2 would wait minutes for
    the operating system to shut down.
    """
    command = ("aws", "ec2", "terminate-instances", "--instance-ids", *instances, "--skip-os-shutdown")
    return Step(Do.TERMINATE, effect, instances, only_if=only_if, may_lose_writes=may_lose_writes, by_hand=command)


def launch(zone: str, effect: str = "") -> Step:
    return Step(Do.LAUNCH, effect, zone=zone)


def run(
    command: str | tuple[object, ...],
    *on: str,
    effect: str = "",
    only_if: str = "",
    may_lose_writes: bool = False,
    as_operator: bool = False,
) -> Step:
    """Return the step that runs a command on the instances `on`. Only a fixed command may be given as one text."""
    words = tuple(command.split() if isinstance(command, str) else map(str, command))
    return Step(
        Do.RUN, effect, on, command=words, only_if=only_if, may_lose_writes=may_lose_writes, as_operator=as_operator
    )


def exclusion(names: Iterable[str], effect: str = "", only_if: str = "", on: Iterable[str] = ()) -> Step:
    """Return the step that lets a recovery do without the instances, volumes or members in `names`.

    `on` are the instances on which to run the command.
    """
    options = (word for name in names for word in ("--exclude", name))
    return run((PROGRAM, "recover", *options), *on, effect=effect, only_if=only_if, may_lose_writes=True)


def repair(what: str, *instances: str, only_if: str = "", by_hand: tuple[object, ...] = ()) -> Step:
    """Return the step whose whole instruction is `what`. The sentence does not add the `instances` to it."""
    return Step(Do.REPAIR, what.rstrip("."), instances, only_if=only_if, by_hand=tuple(map(str, by_hand)))


def read_console(instance: str) -> Step:
    """Return the step for an instance that runs, and of which the bucket has nothing."""
    command = ("aws", "ec2", "get-console-output", "--instance-id", instance, "--latest", "--output", "text")
    return run(command, effect="an agent that cannot start, or cannot reach the bucket, says why there")


def stop_excluded(*instances: str, only_if: str = "", is_held: bool = False) -> Step:
    """Return the step for excluded instances that may still run. Only the operator knows whether a disk is needed."""
    end = "stop" if is_held else "stop or terminate"
    what = (
        f"{end} {all_of(instances)}: an excluded member can accept writes until its agent reads the "
        "new record. Its disk may hold later writes, which the new generation lacks: to keep them, copy it first. "
        "No agent starts an excluded instance again"
    )
    return repair(what, *instances, only_if=only_if)
