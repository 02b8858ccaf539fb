"""What `adopt` and `release` share: their options, the confirmation, and running the steps.

A handover has two sides: the fleet's members and the unmanaged ones. A command's *goal* is that both sides share the
cluster (`SHARE`), that only the fleet's members stay (`TAKE_OVER`), or that only the unmanaged ones do (`HAND_OVER`).
The bucket has the handover's *phase*, which says how far it has come, so a command can resume an earlier one.

`plan/steps.py` chooses each step, and `runner.py` carries it out. In this module, `go_on` shows an outline of the
steps, warns of what they risk, and asks. `follow` then prints their progress.
"""

import argparse
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from functools import partial

from agent.cli.adopt.plan.steps import in_order, next_step
from agent.cli.adopt.plan.values import Alert, Await, Done, Facts, Goal, Next, Refusal, Request, Step
from agent.cli.adopt.reading import HandoverClients, read_facts
from agent.cli.adopt.runner import run
from agent.cli.adopt.status import clients_of
from agent.cli.shared import console
from agent.cli.shared.confirming import Concern, confirmed, name_subject, require_word
from agent.cli.shared.member_clients import MemberClients
from agent.cli.shared.member_snapshot import snapshot_tasks
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.progress import progress
from agent.cli.shared.reachability import require_members
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments
from agent.cli.shared.whoami import whoami
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.model.aws.fleet import Fleet, Instance
from agent.model.bucket.handover import Direction, applying_to
from agent.model.bucket.snapshot import Origin
from agent.model.etcd.cluster import Member, quorum_of
from agent.model.etcd.members import UnmanagedMember
from agent.model.faults import NothingChanged, NothingChangedYet, Refused, Unavailable
from agent.model.ids import ClientUrl, GenerationNumber
from agent.model.known import Unknown, UnknownReason
from agent.model.releases import upgrade_first
from agent.model.units import counted, duration
from agent.summary.values import AgentState
from agent.system.terminal import one_line
from agent.wiring.clients import Wiring
from agent.wiring.place import may_be_an_instance
from agent.wiring.status_client import agent_states, ask_for_view

STATUS = "status"  # the argument of `adopt status` and `release status`
STOPPED = "stopped: nothing is undone, and the agents keep working; run the command again to go on"

HowToStart = Callable[[Member, Facts], Iterable[str]]
"""Returns the lines that tell the operator how to start a learner."""


# ---- the command line ------------------------------------------------------------------------------------------------


def add_options(parser: argparse.ArgumentParser, *, finish: str, back: str) -> None:
    """Add the options of both commands, with their own help for `--finish` and `--back`."""
    end = parser.add_mutually_exclusive_group()
    end.add_argument("--finish", action="store_true", help=finish)
    end.add_argument("--back", action="store_true", help=back)
    parser.add_argument("--dry-run", action="store_true", help="show what would be done, and change nothing")
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--one-zone", action="store_true", help="accept that all remaining voters are in one zone")
    parser.add_argument("--steps", type=_count, metavar="N", help="stop after N steps; run it again to go on")
    parser.add_argument(
        "--timeout",
        type=timeout_argument,
        default="30m",
        metavar="DURATION",
        help="stop waiting after this (default: 30m)",
    )
    parser.add_argument(
        "--via", metavar="COMMAND", help="status: runs a program on a member's machine, as 'ssh admin@{host}' does"
    )
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON; with status or --dry-run")


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a number of at least 1, got {text!r}")
    return int(text)


def check_usage(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    """Exit with a usage error if the options contradict each other."""
    is_status = STATUS in args.targets
    if is_status and (len(args.targets) > 1 or args.finish or args.back or args.dry_run or args.steps):
        parser.error("status takes no other argument, and changes nothing")
    if args.targets and (args.finish or args.back):
        parser.error("--finish and --back take no argument: the bucket names the members")
    if args.json and not (is_status or args.dry_run):
        parser.error("--json needs status or --dry-run")
    if args.via and not is_status:
        parser.error("--via needs status")


def request_of(args: argparse.Namespace, direction: Direction, newcomers: Iterable[UnmanagedMember] = ()) -> Request:
    """Return what the options ask for. `adopt --finish` has the goal of `release --back`, and vice versa."""
    if args.finish:
        goal = Goal.TAKE_OVER if direction is Direction.ADOPT else Goal.HAND_OVER
    elif args.back:
        goal = Goal.HAND_OVER if direction is Direction.ADOPT else Goal.TAKE_OVER
    else:
        goal = Goal.SHARE
    return Request(direction, goal, whoami(), tuple(newcomers), args.one_zone)


# ---- the clients -----------------------------------------------------------------------------------------------------


def require_route(clients: Wiring, what: str) -> None:
    """Raise Refused if this machine is no instance and reaches no member. `what` names the command in the message.

    Without a route, healthy members would look silent. The unmanaged members that the bucket names are tried too.
    Without a record there is no cluster to reach.
    """
    if not may_be_an_instance(clients.settings):
        record = clients.bucket.head()
        if record is not None:
            require_members(clients, what, unmanaged_urls(record, applying_to(record, clients.bucket.handover())))


def handover_clients(clients: Wiring) -> HandoverClients:
    """Return the clients that the steps need, so that the steps themselves know no wiring."""
    settings = clients.settings

    def store_snapshot(generation: GenerationNumber, endpoint: ClientUrl) -> None:
        tasks = snapshot_tasks(clients, clients.me.instance, endpoint)
        with progress("snapshot", clients.etcd.status(endpoint).db_size_bytes) as on_bytes:
            tasks.take(generation, Origin.DEMAND, rescued=None, on_bytes=on_bytes)

    def alert_of(instance: Instance) -> Alert | None:
        """Return the alert of the instance's agent. None if it has none, is silent, or another instance answers."""
        view = ask_for_view(settings, instance.private_ip).view if instance.private_ip else None
        if view is None or view.instance != instance.id or view.activity.hint is None:  # only an alert has a hint
            return None
        # `activity.entry` names a section of the runbook. For an alert, that name is also the alert's reason.
        return Alert(view.activity.entry or "", one_line(view.activity.because), one_line(view.activity.hint))

    return HandoverClients(
        clients.clock, clients.bucket, clients.cloud, clients.etcd, clients.policy, store_snapshot, alert_of
    )


# ---- the outline and the confirmation --------------------------------------------------------------------------------


def _refuse_older_agents(wiring: Wiring, fleet: Fleet) -> None:
    """Raise Refused if an agent of the fleet is too old for this command."""
    states = agent_states(wiring.settings, fleet)
    if older := [name for name, state in states.items() if state is AgentState.OLDER]:
        raise NothingChanged(upgrade_first(older))


def go_on(
    wiring: Wiring,
    clients: HandoverClients,
    request: Request,
    args: argparse.Namespace,
    endpoints: Collection[ClientUrl] = (),
    how_to_start: HowToStart = lambda *_: (),
) -> int:
    """Show the remaining steps and, unless this is a dry run, ask and carry them out. Return the exit code.

    `endpoints` are the URLs that were given to `adopt`, which are asked besides those of the known members.
    Only `release` passes `how_to_start`, because only its learners are started by the operator.
    """
    facts = read_facts(clients, endpoints)

    # `--back` is allowed beside an older agent, so that a handover that has begun can always be undone. Without a
    # listing no agent can be asked. That must not end the command: its steps wait for EC2 themselves.
    if not args.back and isinstance(facts.fleet, Fleet):
        _refuse_older_agents(wiring, facts.fleet)

    steps = outline(facts, request)
    if args.json:
        console.result({"steps": steps})
    elif steps:
        print_outline(steps)
        leaving_clients = clients_of(_members_to_remove(facts, request), facts, wiring.client_tls, via=None)
        console.say(*still_in_use(leaving_clients), *too_few_stay(facts, request))
    elif args.dry_run:
        console.say("Nothing is left to do.")

    if args.dry_run:
        return 0

    # `confirmed` reads the facts again, only to refuse if they have a new concern. `follow` gets the facts that were
    # shown, so that it notices if the generation or the phase has changed since.
    # If there are no steps, the goal is reached. Nothing is asked then, and `follow` prints the outcome.
    if steps:
        name_subject(wiring.settings)
        confirmed(
            facts,
            ask=partial(require_word, "yes", yes=args.yes),
            plan_again=lambda _: read_facts(clients, endpoints),
            concerns=lambda planned: concerns(planned, request),
        )

    return follow(clients, request, facts, args, endpoints, how_to_start=how_to_start)


def outline(facts: Facts, request: Request) -> list[str]:
    """Return one line for each thing that the command will do from here, or [] if the goal is reached.

    Only the first step is planned, and the lines are a forecast. Raise Refused or Unavailable if it cannot begin.
    """
    first = next_step(facts, request)
    if isinstance(first, Refusal):
        raise NothingChanged(first.text)
    if isinstance(first, Done):
        return []
    if isinstance(first, Await):
        # The first step is a wait, for example because no quorum answers. If the bucket is in a phase of this goal, an
        # operator has agreed to the goal before, so the command may wait. Otherwise it must not wait and then begin
        # with steps that the operator has not seen.
        if not request.goal.has_begun(facts.phase):
            raise NothingChangedYet(UnknownReason.UNREACHABLE, first.text)
        return [f"go on, once this has changed: {first.text}"]

    if request.goal is Goal.SHARE:
        adds = (
            f"add {newcomer} as a learner, print its flags, and promote it once it runs"
            for newcomer in request.newcomers
        )
        joins = ["wait until the agents have joined"] if request.direction is Direction.ADOPT else adds
        return [first.text, *joins]

    removals = [f"remove {member}" for member in _members_to_remove(facts, request)]
    if request.goal is Goal.TAKE_OVER:
        return [*removals, "record that every member has an agent; a removed member cannot return"]

    return [*removals, "record that no member has an agent; the zones of those that stay are not checked"]


def _members_to_remove(facts: Facts, request: Request) -> list[Member]:
    """Return the members that this goal removes, in the order of their removal."""
    if request.goal is Goal.SHARE:
        return []
    unmanaged_leave = request.goal is Goal.TAKE_OVER  # otherwise the fleet's members do
    return in_order((member for member in facts.members if member.is_unmanaged == unmanaged_leave), facts.statuses)


def concerns(facts: Facts, request: Request) -> Iterator[Concern]:
    """Yield the losses and risks that the operator accepts with the outline.

    A removal is a concern only if the member is unmanaged. The fleet's members come and go with their instances, so a
    change among them needs no new confirmation.
    """
    for member in _members_to_remove(facts, request):
        if member.is_unmanaged:
            yield Concern(member.id, f"{member} would be removed too")
    if any(too_few_stay(facts, request)):  # there is a warning
        yield Concern("too few stay", "one more failure would stop the voters that stay")


def too_few_stay(facts: Facts, request: Request) -> Iterator[str]:
    """Yield a warning if only the unmanaged voters are to stay, and one more failure would cost them their quorum.

    For example, 2 of 3 answer. This only warns: `plan/steps.py` removes no member while they lack a quorum.
    """
    staying = [member for member in facts.members if member.is_unmanaged and not member.is_learner]
    answering = sum(member.id in facts.statuses for member in staying)
    if request.goal is Goal.HAND_OVER and staying and answering <= quorum_of(len(staying)):
        count = counted(len(staying), "voter that stays answers", "voters that stay answer")
        yield f"Warning: {answering} of the {count}. One more failure stops the cluster."


def still_in_use(clients: Mapping[Member, MemberClients]) -> Iterator[str]:
    """Yield a warning for each member that has writes, watches or lease renewals, or whose traffic is unreadable."""
    for member, member_clients in clients.items():
        traffic = member_clients.traffic
        if isinstance(traffic, Unknown):
            yield f"Warning: whether clients still use {member} is unknown: {traffic.detail}"
        elif traffic.writes_per_second or traffic.watch_streams or traffic.keep_alive_streams:
            yield f"Warning: clients still use {member}. Each must know a member that stays."


def print_outline(lines: Iterable[str]) -> None:
    console.say("The steps:", *(f"  {number}. {line}" for number, line in enumerate(lines, 1)))


# ---- running the steps -----------------------------------------------------------------------------------------------


def follow(
    clients: HandoverClients,
    request: Request,
    facts: Facts,
    args: argparse.Namespace,
    endpoints: Collection[ClientUrl] = (),
    *,
    done: Sequence[str] = (),
    how_to_start: HowToStart = lambda *_: (),
) -> int:
    """Run the steps and print each. Return 0 at the goal, or after `--steps`. Raise a CallError if they stop short.

    `facts` are those that the operator has agreed to. `done` describes steps that the caller has taken already. They
    are printed first, and count for `--steps`.
    """
    for text in done:
        console.say(f"step: {text}")

    steps_taken = len(done)
    results = _without_repeated_waits(clients, run(clients, request, facts, endpoints), args.timeout)
    while steps_taken != args.steps:  # without --steps that is None, so there is no limit
        try:
            chosen, latest_facts = next(results)
        except KeyboardInterrupt:
            console.note("", STOPPED)
            raise

        match chosen:
            case Refusal():
                raise Refused(chosen.text)
            case Done():
                console.say(f"done: {chosen.text}")
                return 0
            case Await():
                console.say(f"waiting: {chosen.text}")
                if chosen.to_start is not None:
                    console.say(*how_to_start(chosen.to_start, latest_facts))
            case Step():
                # Note the step for the command `history`.
                changed("handover step", f"`{request.direction.value}` took a step: {chosen.text}")
                console.say(f"step: {chosen.text}")
                steps_taken += 1

    console.say(STOPPED)
    return 0


def _without_repeated_waits(
    clients: HandoverClients, results: Iterable[tuple[Next, Facts]], timeout: timedelta
) -> Iterator[tuple[Next, Facts]]:
    """Yield the runner's results, but each wait only once between two steps. The runner repeats a wait every second.

    Raise Unavailable if nothing new was yielded for `timeout`.
    """
    waits_shown: list[object] = []
    last_news_at = clients.clock.now()
    for chosen, facts in results:
        if not isinstance(chosen, Await) or chosen.identity not in waits_shown:
            # Remember a new wait. Any other result ends the waiting, so the same wait may be shown again after it.
            waits_shown = [*waits_shown, chosen.identity] if isinstance(chosen, Await) else []
            last_news_at = clients.clock.now()
            yield chosen, facts
        elif clients.clock.now() - last_news_at >= timeout:
            why = f"no progress for {duration(timeout)}: {chosen.text}; run the command again to go on"
            raise Unavailable(UnknownReason.TIMEOUT, why)
