"""`etcd-asg-agent plan`: observes and decides as the agent would, and changes nothing."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from agent.cli.shared.planned_round import plan_round
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.decide.shared.hold import current_hold
from agent.model.decision import plain_names
from agent.model.decision.actions import Action, AlertOperator
from agent.model.decision.names import external_name
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.model.units import duration
from agent.summary.assembly import summarise
from agent.summary.document import reasons, unknown_facts
from agent.summary.evidence import Evidence
from agent.summary.rounds import Roster, facts_of, view_of
from agent.summary.values import AgentState, Volumes
from agent.summary.views import AgentAnswer
from agent.summary.wording import volume_lines
from agent.system.layout import labelled
from agent.telemetry import descriptions
from agent.telemetry.json_values import plain
from agent.telemetry.recovery import judge, report_line, verdict
from agent.wiring.instance import wire

DESCRIPTION = """\
Reads the same state and applies the same rules as the running agent. Prints the decision, its reason, any failed
safety checks, and the facts that could not be read. It changes nothing, so it is safe while the agent runs."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="also print the evidence: the rule, and every fact that was read"
    )
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_plan)


def show_plan(args: argparse.Namespace) -> int:
    wiring = wire(load_settings(args))
    planned = plan_round(wiring)
    if args.json:
        status = descriptions.round_status(planned, judge(planned, wiring.policy))
        volumes = kept_volumes(planned, wiring.policy)
        print(json.dumps(status if volumes is None else {**status, "volumes": plain(volumes)}, indent=2))
        return 0
    for line in plan_lines(planned, wiring.policy, verbose=args.verbose):
        print(line)
    return 0


def plan_lines(planned: Round, policy: Policy, *, verbose: bool) -> Iterator[str]:
    """Yield the decision and its reason, then the failed reads, and with `verbose` the whole observation."""
    o = planned.observation
    yield from labelled("decision", [plain_names.activity(external_name(planned.decided.action))])
    judged = judge(planned, policy)
    recovery = None if judged is None else verdict(judged)
    for label, lines in reasons(planned.decided.because, recovery):
        yield from labelled(label, lines)
    yield from _what_to_do(planned.decided.action)
    for check in planned.objections:
        yield from labelled("rejected", [check])
    hold = current_hold(o, planned.memory)
    yield from labelled("HELD", [str(hold)] if isinstance(hold, Hold) else [])
    volumes = kept_volumes(planned, policy)
    yield from labelled("volumes", [] if volumes is None else [each.text for each in volume_lines(volumes, o.wall)])
    evidence = descriptions.evidence(o)
    yield from labelled("unknown", unknown_facts(evidence, recovery))
    if not verbose:
        yield from labelled("evidence", ["add -v to see every fact that was read"])
        return
    yield ""
    yield from labelled("rule", [planned.decided.rule])
    for name, value in evidence.items():
        yield from labelled(name, _evidence_lines(o, name, value, policy))


def kept_volumes(planned: Round, policy: Policy) -> Volumes | None:
    """Return the kept volumes as `status` would show them, from the facts of this round alone."""
    o = planned.observation
    if isinstance(o.volumes, Unknown) or not o.volumes:
        return None
    roster = Roster().after(planned, policy)
    view = view_of(planned, None, policy)
    statuses = {each.client_url: o.answers.of.get(each.id, NOT_ASKED) for each in roster.members}
    agents: dict[str, AgentAnswer] = {o.me.instance: AgentAnswer(AgentState.RUNNING, view)}
    evidence = Evidence(o.wall, policy, o.me.instance, roster, facts_of(planned, roster), statuses, agents)
    return summarise(evidence, None).volumes


def _what_to_do(action: Action) -> Iterator[str]:
    entry = descriptions.runbook(action)
    yield from labelled("what to do", [action.hint] if isinstance(action, AlertOperator) else [])
    yield from labelled("runbook", [] if entry is None else [entry])


def _evidence_lines(o: Observation, name: str, value: Any, policy: Policy) -> list[str]:
    """Return the lines for one observed fact. Reports get one line each, and snapshots are summarized."""
    if name == "reports" and not isinstance(o.reports, Unknown) and o.reports:
        return [report_line(each, policy) for each in o.reports]
    if name == "snapshots" and not isinstance(o.snapshots, Unknown) and o.snapshots:
        sound = [each for each in o.snapshots if each.sound]
        newest = (
            f"; the newest is {sound[-1].name}, {duration(timedelta(seconds=sound[-1].age_seconds))} old"
            if sound
            else ""
        )
        return [f"{len(sound)} of {len(o.snapshots)} are sound{newest}"]
    return [value if isinstance(value, str) else json.dumps(value)]
