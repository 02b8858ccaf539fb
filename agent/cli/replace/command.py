"""`etcd-asg-agent replace INSTANCE`: terminates one instance through its group, and waits for its successor."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.cli.replace import plan
from agent.cli.replace.reading import Reader
from agent.cli.shared import console
from agent.cli.shared.cluster import NOTHING_CHANGED
from agent.cli.shared.confirming import Concern, confirmed, require_word, subject
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.waiting import wait_for
from agent.interfaces import Clock
from agent.model.aws.scaling_activity import ScalingActivity
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import InstanceId, is_instance_id
from agent.model.known import Unknown, known_or
from agent.model.units import duration
from agent.wiring.clients import Wiring

DESCRIPTION = """\
Terminates one instance through its Auto Scaling group, and waits until the cluster is whole again. The agents
move the leadership, retire the member and admit its successor. With kept volumes, the same member returns.

It refuses unless at least two other voters remain, all of them keep up, and nothing else is changing. It also
refuses if no successor can launch. The member itself may be broken. If the other agents find it silent too, this
command completes the terminating hook.

It needs a route to the members, and an operator's credentials: the instance role allows only --dry-run, and to
follow a termination that has begun. You can interrupt it and run it again. Exit code 0 once the cluster is whole."""

GOES_ON = "The group and the agents go on: see `status`, or run this command again to follow them"
HOOK_WAITS = f"its hook gets {duration(plan.ABANDONED_AFTER)}"
FACTS_LAST = timedelta(minutes=2)
"""Longer than the checks take if every request to a silent instance times out."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("instance", type=_instance_id, metavar="INSTANCE", help="a whole instance ID from `members`")
    parser.add_argument("--dry-run", action="store_true", help="check and show what would happen, and change nothing")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    text = "how long to wait for the successor (default: %(default)s)"
    parser.add_argument("--timeout", type=timeout_argument, default="30m", metavar="DURATION", help=text)
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=_replace)


def _instance_id(text: str) -> InstanceId:
    """A member ID or a prefix could name the successor when the command is repeated."""
    if not is_instance_id(name := text.strip().lower()):
        raise argparse.ArgumentTypeError(f"expected an instance ID as `members` prints it, got {text!r}")
    return InstanceId(name)


def _replace(args: argparse.Namespace) -> int:
    settings = load_settings(args, needs=("autoscaling.hooks",))
    clients = Wiring(settings).require_discovery()
    reader = Reader(clients, args.instance)
    return replace_with(args, reader, clients.clock, subject(settings), lambda: require_word("replace", yes=args.yes))


def replace_with(args: argparse.Namespace, reader: Reader, clock: Clock, cluster: str, ask: Callable[[], None]) -> int:
    """Check, ask, check again, terminate and wait. For an instance that is already terminating, only ask and wait."""
    state, setup = _checked(*reader.before_a_change())
    console.say(f"Replacing {state.instance} of {cluster}.")
    console.say(*plan.consequences(state, setup))
    if args.dry_run:
        return _report(args, state, "Nothing was changed (--dry-run).")
    if state.exists:
        state, _ = confirmed(
            (state, setup), ask=ask, plan_again=lambda _: _checked(*_read_at_once(reader, clock)), concerns=_concerns
        )

    follower = Follower(reader, clock, state)
    try:
        if not state.has_begun:
            _begin(reader, state.instance)
        follower.wait(args.timeout)
    except KeyboardInterrupt:
        console.note(f"Interrupted. {GOES_ON}.")
        raise

    return _report_end(args, state, follower, None if state.has_begun else [instance.id for instance in state.fleet.up])


def _read_at_once(reader: Reader, clock: Clock) -> tuple[plan.State, plan.Setup]:
    """Return the facts for a change. Raise Refused if the command has stalled: Auto Scaling takes no precondition."""
    began = clock.now()
    found = reader.before_a_change()
    if (took := clock.now() - began) > FACTS_LAST:
        raise Refused(f"the checks took {duration(took)}, so the cluster may have changed: run this command again")
    return found


def _checked(state: plan.State, setup: plan.Setup) -> tuple[plan.State, plan.Setup]:
    if not state.has_begun and (found := plan.obstacles(state, setup)):
        raise Refused(f"{NOTHING_CHANGED}{state.instance} cannot be replaced now: {'; '.join(found)}")
    return state, setup


def _concerns(found: tuple[plan.State, plan.Setup]) -> Iterator[Concern]:
    state, setup = found
    if state.has_begun:  # the command only follows
        return
    yield Concern("termination", f"{state.instance} is not terminating")
    if state.member is not None:
        yield Concern(state.member.id, f"it has the member {state.member.id}")
    if state.lacks_agent:
        yield Concern("agent", "its agent has stopped or is silent")
    if setup.volume is None:
        yield Concern("disk", "it has no kept volume, so its disk is deleted with it")


def _begin(reader: Reader, instance: str) -> None:
    try:
        reader.termination.begin()
    except Unavailable as error:
        changed("replace", f"`replace` asked Auto Scaling to terminate {instance}, and got no answer")
        again = "The termination may have begun. Run this command again: it terminates no other instance"
        raise Unavailable(error.unknown.why, f"{error}. {again}") from error
    changed("replace", f"`replace` began to terminate {instance}")


@dataclass(slots=True)
class Follower:
    """Follows a termination. It completes the hook for an agent that cannot, which would block the successor's join."""

    reader: Reader
    clock: Clock
    state: plan.State
    activities: tuple[ScalingActivity, ...] = ()
    abandoned_since: datetime | None = None  # or since the last attempt to complete the hook
    outcome: str = HOOK_WAITS  # of that attempt

    def wait(self, timeout: timedelta) -> None:
        wait_for(self._awaited, self.clock, timeout, GOES_ON)

    def _awaited(self) -> list[str]:
        since, self.abandoned_since = self.abandoned_since, None  # a failed read starts the wait again
        self.state = self.reader.state()
        self.activities = known_or(try_read(self.reader.termination.activities), self.activities)
        lines = plan.awaited(self.state, self.activities)
        if not self.state.is_abandoned:
            return lines
        if since is None:
            since, self.outcome = self.clock.now(), HOOK_WAITS
        elif self.clock.now() - since >= plan.ABANDONED_AFTER:
            since = self.clock.now()
            found = try_read(self._complete_hook)
            if isinstance(found, Unknown):
                found = f"the hook was not completed: {found.detail.removeprefix(NOTHING_CHANGED)}"
            self.outcome = found

        self.abandoned_since = since
        return [*lines, f"the agent of {self.state.instance} has stopped or is silent: {self.outcome}"]

    def _complete_hook(self) -> str:
        state, setup = _read_at_once(self.reader, self.clock)
        if found := list(plan.risks(state, setup)):
            raise Refused("; ".join(found))
        if not state.is_abandoned:
            return HOOK_WAITS
        if self.reader.termination.complete_hook():
            changed("replace", f"`replace` completed the terminating hook of {state.instance} in place of its agent")
            return "this command has completed the hook"
        return "no hook waits for that agent. Another hook keeps the instance until it is completed or times out"


def _report_end(args: argparse.Namespace, first: plan.State, follower: Follower, before: Collection[str] | None) -> int:
    new = plan.successor(follower.state, follower.activities, before)
    if new is None:
        return _report(args, first, f"Done: {first.instance} is gone, and the cluster is whole.")
    member = follower.state.member_on(new.id)
    moved = member is not None and first.member is not None and member.id == first.member.id
    role = "no member" if member is None else f"{'the same' if moved else 'the'} member {member.id}"
    text = f"Done: {new.id} has replaced {first.instance}, with {role}. The cluster is whole."
    return _report(args, first, text, {"instance": new.id, "member": member and str(member.id)})


def _report(args: argparse.Namespace, first: plan.State, text: str, successor: object = None) -> int:
    if args.json:
        console.result(
            {
                "instance": first.instance,
                "member": first.member and str(first.member.id),
                "group": first.group,
                "dry_run": args.dry_run,
                "had_begun": first.has_begun,
                "successor": successor,
            }
        )
    else:
        console.say(text)
    return 0
