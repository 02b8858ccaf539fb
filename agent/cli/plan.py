"""`etcd-asg-agent plan`: observes and decides as the agent would, and changes nothing.

On an instance, the command plans a `Round` of its own, without asking the running agent. Elsewhere it has no disk or
local etcd to observe, so it shows the last round of each agent instead, from their `/status`.

Both are printed from a `status`: the round as a JSON document, with the keys of `ROUND`. `_decision_lines` and
`_fact_lines` therefore serve both cases. The hold and the volumes are worded apart, because a local round has them as
objects, and an agent's answer has only JSON.
"""

import argparse
import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from agent.cli.shared import console
from agent.cli.shared.planned_round import plan_round
from agent.cli.shared.remote_cluster import (
    as_observation,
    ask_agents,
    is_outside,
    options_from_outside,
    read_aws,
    read_fleet,
)
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.decide.shared.hold import current_hold
from agent.model.bucket.catalogue import newest_first
from agent.model.commands import using
from agent.model.decision import plain_names
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.units import duration, timestamp_in
from agent.summary.assembly import summarise
from agent.summary.display.agent_facts import reasons, unknown_facts
from agent.summary.display.document import hint_in, summary_in
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster, facts_of, view_of
from agent.summary.values import AgentState, Volumes
from agent.summary.views import AgentAnswer
from agent.summary.wording import volume_lines
from agent.system.layout import labelled
from agent.telemetry import descriptions
from agent.telemetry.json_values import plain
from agent.telemetry.recovery import judge, report_line
from agent.wiring.clients import Wiring
from agent.wiring.instance import wire

DESCRIPTION = """\
Reads the same state and applies the same rules as the running agent. Prints the
decision, its reason, any failed safety checks, and the facts that could not be
read. It changes nothing, so it is safe while the agent runs. Off an instance,
it prints what each of the cluster's agents decided in its last round."""

ROUND = ("instance", "at", "hold", "decision", "decided", "objections", "outcome", "detail", "recovery", "observation")
"""The keys of `/status` that describe the agent's last round.

`decided` is what a rule chose. `decision` is what remained after the safety checks, whose failures are `objections`.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="also print the evidence: the rule, and every fact that was read"
    )
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_plan)


def show_plan(args: argparse.Namespace) -> int:
    """Print a round that is planned on this instance or, off an instance, the agents' last rounds."""
    settings = load_settings(args)
    clients = Wiring(settings)
    if is_outside(clients):
        with using(options_from_outside(args, settings)):
            return _show_agents(clients, args)

    wiring = wire(settings)
    planned = plan_round(wiring)
    if args.json:
        # `judge` gives the state of the proof of loss, or None if there is none, as while a quorum answers.
        status = descriptions.round_status(planned, judge(planned, wiring.policy))
        volumes = kept_volumes(planned, wiring.policy)
        console.result(status if volumes is None else {**status, "volumes": plain(volumes)})
        return 0

    console.rows(plan_lines(planned, wiring.policy, verbose=args.verbose))
    return 0


def _show_agents(wiring: Wiring, args: argparse.Namespace) -> int:
    """Print the last round of each agent, for a machine that is no instance."""
    agents = ask_agents(wiring.settings, read_fleet(wiring), fresh=False, every=True)
    deciding = agents.deciding  # the status of the best informed agent, usually the leader's; None if none answers
    if deciding is None:
        raise agents.failure(wiring.settings, "plan")

    # The top level of the JSON is the best informed agent's round, so that it has the same form as on an instance.
    # The key "agents" has the rounds of all agents.
    if args.json:
        rounds = {
            name: {key: status[key] for key in ROUND if key in status} for name, status in agents.statuses.items()
        }
        volumes = (deciding.get("summary") or {}).get("volumes")
        top = rounds[deciding["instance"]] | ({} if volumes is None else {"volumes": volumes})

        # Most of an agent's rounds read neither EC2 nor the bucket, while `plan` on an instance does. So read those
        # facts here. They only fill the gaps: a fact that the agent has given stays.
        top["observation"] = as_observation(read_aws(wiring, agents.fleet)) | top.get("observation", {})
        console.result({**top, "agents": rounds, "unanswered": plain(agents.unanswered)})
        return 0

    for name, status in sorted(agents.statuses.items()):
        console.say(*labelled("instance", [name]), *_last_round_lines(status, verbose=args.verbose), "")

    console.say(*labelled("no answer", (f"{name}: {why.detail}" for name, why in agents.unanswered.items())))
    return 0


def _last_round_lines(status: Mapping[str, Any], *, verbose: bool) -> Iterator[str]:
    """Yield the lines for the last round in an agent's `/status`, in the layout of `plan_lines`."""
    hold = status.get("hold") or {}  # has "who" only if a hold is known to be set
    summary = summary_in(status)
    yield from labelled("round", [timestamp_in(status.get("at", "unknown"))])
    yield from _decision_lines(status)
    yield from labelled("HELD", [f"by {hold['who']}: {hold['why'] or 'no reason given'}"] if "who" in hold else [])
    if summary is not None and summary.volumes is not None:
        yield from labelled("volumes", [line.text for line in volume_lines(summary.volumes, summary.at)])
    yield from _fact_lines(status, lambda _name, value: _raw_lines(value), verbose=verbose)


def plan_lines(planned: Round, policy: Policy, *, verbose: bool) -> Iterator[str]:
    """Yield the text for a local round: the decision, the hold, the volumes and the failed reads, or all facts too."""
    observed = planned.observation
    status = descriptions.round_status(planned, judge(planned, policy))
    yield from _decision_lines(status)

    hold = current_hold(observed, planned.memory)
    yield from labelled("HELD", [str(hold)] if isinstance(hold, Hold) else [])

    volumes = kept_volumes(planned, policy)
    if volumes is not None:
        yield from labelled("volumes", [line.text for line in volume_lines(volumes, observed.wall)])

    yield from _fact_lines(status, lambda name, value: _evidence_lines(observed, name, value, policy), verbose=verbose)


def _decision_lines(status: Mapping[str, Any]) -> Iterator[str]:
    """Yield the rule's action, its reasons, any advice, and each safety check that has rejected that action.

    `labelled` yields nothing for an empty list, so a label appears only if it has text.
    """
    decided = status["decided"]
    hint = hint_in(decided)
    entry = decided.get("runbook")
    yield from labelled("decision", [plain_names.activity(decided["action"])])
    for label, lines in reasons(decided["because"], status.get("recovery")):
        yield from labelled(label, lines)
    yield from labelled("what to do", [hint] if hint else [])
    yield from labelled("runbook", [entry] if entry else [])
    for check in status["objections"]:
        yield from labelled("rejected", [check])


def _fact_lines(
    status: Mapping[str, Any], lines_of: Callable[[str, Any], list[str]], *, verbose: bool
) -> Iterator[str]:
    """Yield the failed reads and, with `verbose`, every fact. `lines_of` formats a fact, given its name and value."""
    evidence = status["observation"]
    yield from labelled("unknown", unknown_facts(evidence, status.get("recovery")))
    if not verbose:
        yield from labelled("evidence", ["add -v to see every fact that was read"])
        return

    yield ""
    yield from labelled("rule", [status["decided"]["rule"]])
    for name, value in evidence.items():
        yield from labelled(name, lines_of(name, value))


def kept_volumes(planned: Round, policy: Policy) -> Volumes | None:
    """Return the kept volumes as `status` would show them, from this round alone. None if none are known."""
    observed = planned.observation
    if isinstance(observed.volumes, Unknown) or not observed.volumes:
        return None

    # Only `summarise` works out the state of each volume. So build its input, the `Evidence`, as if this instance's
    # agent were the only one that had answered, and keep only the volumes of the resulting summary.
    roster = Roster().after(planned, policy)
    view = view_of(planned, proof=None, policy=policy)
    statuses = {member.client_url: observed.answers.of.get(member.id, NOT_ASKED) for member in roster.members}
    agents: dict[str, AgentAnswer] = {observed.me.instance: AgentAnswer(AgentState.RUNNING, view)}
    evidence = Evidence(
        observed.wall, policy, observed.me.instance, roster, facts_of(planned, roster, policy), statuses, agents
    )
    return summarise(evidence, before=None).volumes


def _evidence_lines(observed: Observation, name: str, value: Any, policy: Policy) -> list[str]:
    """Return the lines for one fact of a local round. `name` is its field in `observed`, and `value` its JSON form.

    As JSON, the reports and the snapshots would be too long. So each report gets one line, and all snapshots share one.
    """
    if name == "reports" and not isinstance(observed.reports, Unknown) and observed.reports:
        return [report_line(filed, policy) for filed in observed.reports]

    if name == "snapshots" and not isinstance(observed.snapshots, Unknown) and observed.snapshots:
        valid = newest_first(observed.snapshots)  # leaves out the snapshots that are not valid
        newest = f"; the newest is {valid[0].name}, {duration(valid[0].since_taken)} old" if valid else ""
        return [f"{len(valid)} of {len(observed.snapshots)} are valid{newest}"]

    return _raw_lines(value)


def _raw_lines(value: Any) -> list[str]:
    """Return one line for the value: a text as it is, and anything else as JSON."""
    return [value if isinstance(value, str) else json.dumps(value)]
