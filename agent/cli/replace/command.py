"""`etcd-asg-agent replace INSTANCE`: terminates one instance through its group, and waits for its successor.

The command checks that the cluster can spare the member (`plan.py`), asks Auto Scaling for the termination, and
follows it until the cluster is *whole*: the instance is gone, and no instance or member is missing or still changing.
The agents do the rest. The command steps in only to complete the hook of an agent that does not work.

It keeps no state between runs, and decides by two sets of facts:

- `plan.State` is the fleet, the members and the instance's agent, and is read in each poll. `has_begun` says that the
  instance's termination is under way or over. `exists` stays true during that termination while a hook keeps the
  instance, until EC2 itself begins to terminate it.
- `plan.Setup` has the further facts that are read only before a change, such as the group's hook and the kept volume.
"""

import argparse
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.cli.replace import plan
from agent.cli.replace.reading import Reader
from agent.cli.shared import console
from agent.cli.shared.confirming import Concern, confirmed, require_word, subject
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.waiting import wait_for
from agent.interfaces import Clock
from agent.model.aws.scaling_activity import ScalingActivity
from agent.model.faults import NothingChanged, Refused, Unavailable, try_read
from agent.model.ids import InstanceId, is_instance_id
from agent.model.known import Unknown, known_or
from agent.model.units import duration
from agent.wiring.clients import Wiring

DESCRIPTION = """\
Terminates one instance through its Auto Scaling group, and waits until the
cluster is whole again. The agents move the leadership, retire the member and
admit its successor. With kept volumes, the same member returns.

It refuses unless at least two other voters remain, all of them keep up, and
nothing else is changing. It also refuses if no successor can launch. The member
itself may be broken. If the other agents find it silent too, this command
completes the terminating hook.

It needs a route to the members, and an operator's credentials: the instance
role allows only --dry-run, and to follow a termination that has begun. You can
interrupt it and run it again. Exit code 0 once the cluster is whole."""

GOES_ON = "The group and the agents go on: see `status`, or run this command again to follow them"
"""Shown if the command ends before the replacement does, at a timeout or after Ctrl-C."""
HOOK_WAITS = f"its hook gets {duration(plan.ABANDONED_AFTER)}"
"""Shown while the command gives a silent agent time to complete its hook itself."""

LONGEST_READ = timedelta(minutes=2)
"""Facts that took longer to read are too old to act on, as when the command has stalled.

This is longer than the reads take if every request to a silent instance times out.
"""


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
    """Accept only a whole instance ID. A member ID or a prefix could name the successor when the command is rerun."""
    if not is_instance_id(name := text.strip().lower()):
        raise argparse.ArgumentTypeError(f"expected an instance ID as `members` prints it, got {text!r}")
    return InstanceId(name)


def _replace(args: argparse.Namespace) -> int:
    """Run the command with the real clients."""
    settings = load_settings(args, needs=("autoscaling.hooks",))
    clients = Wiring(settings).require_discovery()
    reader = Reader(clients, args.instance)
    return replace_with(args, reader, clients.clock, subject(settings), lambda: require_word("replace", yes=args.yes))


def replace_with(args: argparse.Namespace, reader: Reader, clock: Clock, cluster: str, ask: Callable[[], None]) -> int:
    """Check, ask, check again, terminate and wait. For an instance that is already terminating, only ask and wait.

    This is the command with its clients passed in. `cluster` is the text that names the cluster, and `ask` raises
    Refused unless the operator agrees.
    """
    # These first facts are only shown. A termination relies on those that are read after the prompt.
    state, setup = _checked(*reader.before_a_change())
    console.say(f"Replacing {state.instance} of {cluster}.")
    console.say(*plan.consequences(state, setup))
    if args.dry_run:
        return _report(args, state, "Nothing was changed (--dry-run).")

    # Ask even if the termination has begun, because the command may then complete the hook.
    if state.exists:
        state, _ = confirmed(
            (state, setup), ask=ask, plan_again=lambda _: _checked(*_read_fresh(reader, clock)), concerns=_concerns
        )

    follower = Follower(reader, clock, state)
    try:
        if not state.has_begun:
            _begin(reader, state.instance)
        follower.wait(args.timeout)
    except KeyboardInterrupt:
        console.note(f"Interrupted. {GOES_ON}.")
        raise

    # If this run began the termination, it knows which instances were there before the successor.
    instances_before = None if state.has_begun else [instance.id for instance in state.fleet.up]
    return _report_end(args, state, follower, instances_before)


def _read_fresh(reader: Reader, clock: Clock) -> tuple[plan.State, plan.Setup]:
    """Return the facts for a change. Raise Refused if reading them took so long that they may be outdated.

    A request to Auto Scaling cannot be made conditional. So only the age of the facts protects the change that follows.
    """
    began = clock.now()
    facts = reader.before_a_change()
    if (took := clock.now() - began) > LONGEST_READ:
        raise Refused(f"the checks took {duration(took)}, so the cluster may have changed: run this command again")
    return facts


def _checked(state: plan.State, setup: plan.Setup) -> tuple[plan.State, plan.Setup]:
    """Return the facts unchanged. Raise Refused if the termination has not begun, and something forbids it."""
    if not state.has_begun and (obstacles := plan.obstacles(state, setup)):
        raise NothingChanged(f"{state.instance} cannot be replaced now: {'; '.join(obstacles)}")
    return state, setup


def _concerns(facts: tuple[plan.State, plan.Setup]) -> Iterator[Concern]:
    """Yield what the operator accepts with a termination.

    `confirmed` reads the facts again after the prompt, and refuses if they have a concern with a new key. Each text
    appears only in that refusal, after "things changed meanwhile".
    """
    state, setup = facts
    if state.has_begun:  # the command only follows
        return

    # This concern is new if the instance was terminating before the prompt, and is not terminating after it. An
    # operator who agreed to follow a termination has not agreed to begin one.
    yield Concern("termination", f"{state.instance} is not terminating")
    if state.member is not None:
        yield Concern(state.member.id, f"it has the member {state.member.id}")
    if state.lacks_agent:
        yield Concern("agent", "its agent has stopped or is silent")
    if setup.volume is None:
        yield Concern("disk", "it has no kept volume, so its disk is deleted with it")


def _begin(reader: Reader, instance: str) -> None:
    """Ask Auto Scaling to terminate the instance. A request without a reply is recorded too: it may have worked."""
    try:
        reader.termination.begin()
    except Unavailable as error:
        changed("replace", f"`replace` asked Auto Scaling to terminate {instance}, and got no answer")
        again = "The termination may have begun. Run this command again: it terminates no other instance"
        raise Unavailable(error.unknown.why, f"{error}. {again}") from error
    changed("replace", f"`replace` began to terminate {instance}")


@dataclass(slots=True)
class Follower:
    """Follows a termination until the cluster is whole.

    If the instance's agent does not work, its terminating hook would wait until it times out, and the successor could
    not join meanwhile. A hook is *abandoned* if it waits for such an agent, and a silence is not just this machine's
    lack of a route. The follower completes a hook that stays abandoned for `plan.ABANDONED_AFTER`.
    """

    reader: Reader
    clock: Clock
    state: plan.State  # as last read
    activities: tuple[ScalingActivity, ...] = ()  # the group's, as last read

    # The time for `ABANDONED_AFTER` runs from when the hook was first seen abandoned, and again from each attempt to
    # complete it. None: the hook is not abandoned.
    abandoned_since: datetime | None = None
    outcome: str = HOOK_WAITS  # of the last attempt, in words

    def wait(self, timeout: timedelta) -> None:
        """Poll until nothing is missing, and show what still is. Raise if the timeout passes first."""
        wait_for(self._poll, self.clock, timeout, GOES_ON)

    def _poll(self) -> list[str]:
        """Read the state, complete the hook if that is due, and return a line for each thing that is still missing."""
        # The hook must be abandoned in every poll for `ABANDONED_AFTER`, without a gap. So clear the time now, and set
        # it again only at the end. A read that raises, or a sign of the agent, then starts that period again.
        since = self.abandoned_since
        self.abandoned_since = None

        self.state = self.reader.state()
        self.activities = known_or(try_read(self.reader.termination.activities), self.activities)
        lines = plan.awaited(self.state, self.activities)
        if not self.state.is_abandoned:
            return lines

        # The hook is abandoned. Start the period, or try to complete the hook if the period is over.
        if since is None:
            since = self.clock.now()
            self.outcome = HOOK_WAITS
        elif self.clock.now() - since >= plan.ABANDONED_AFTER:
            since = self.clock.now()  # the next attempt waits as long again
            outcome = try_read(self._complete_hook)
            if isinstance(outcome, Unknown):
                outcome = f"the hook was not completed: {outcome.detail}"
            self.outcome = outcome

        self.abandoned_since = since
        return [*lines, f"the agent of {self.state.instance} has stopped or is silent: {self.outcome}"]

    def _complete_hook(self) -> str:
        """Complete the hook if fresh facts still allow it, and return the outcome in words.

        Completing the hook lets the instance end at once. So raise Refused if `plan.risks` has a reason against that,
        such as a hold, or a member that the cluster cannot spare.
        """
        state, setup = _read_fresh(self.reader, self.clock)
        if risks := list(plan.risks(state, setup)):
            raise Refused("; ".join(risks))
        if not state.is_abandoned:
            return HOOK_WAITS

        if self.reader.termination.complete_hook():
            changed("replace", f"`replace` completed the terminating hook of {state.instance} in place of its agent")
            return "this command has completed the hook"
        return "no hook waits for that agent. Another hook keeps the instance until it is completed or times out"


def _report_end(args: argparse.Namespace, first: plan.State, follower: Follower, before: Collection[str] | None) -> int:
    """Print the result with the successor, if one is known. `first` is the state before the wait.

    `before` has the IDs of the instances before the termination. It is None if this run did not begin the termination,
    and the successor is then found in the group's scaling activities.
    """
    new = plan.successor(follower.state, follower.activities, before)
    if new is None:
        return _report(args, first, f"Done: {first.instance} is gone, and the cluster is whole.")

    member = follower.state.member_on(new.id)
    moved = member is not None and first.member is not None and member.id == first.member.id  # with its kept volume
    role = "no member" if member is None else f"{'the same' if moved else 'the'} member {member.id}"
    text = f"Done: {new.id} has replaced {first.instance}, with {role}. The cluster is whole."
    return _report(args, first, text, {"instance": new.id, "member": member and str(member.id)})


def _report(args: argparse.Namespace, first: plan.State, text: str, successor: object = None) -> int:
    """Print `text`, or the JSON document in its place, and return 0. `first` is the state before any change."""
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
