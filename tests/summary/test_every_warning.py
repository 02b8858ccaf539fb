"""Everything that `status` can warn of raises an alarm, or is listed here with the reason why it must not.

A new warning fails these tests until it is a problem that raises the alarm, or has its reason here. In the tables of
lines, a `Kind` is the problem that the same condition becomes, at once or if it lasts. A text is such a reason.
"""

import ast
from dataclasses import replace

import pytest

from agent.model.aws.finding import AccountFinding
from agent.model.aws.hazards import HAZARDS, Hazard, found
from agent.model.aws.healing import Need
from agent.model.bucket.log_archive import ShippingState
from agent.model.decision.advice import repair
from agent.model.etcd.version_advice import ADVICE
from agent.summary.alarm import alarming
from agent.summary.problem_kinds import Kind
from agent.summary.problems.healing import problem_of
from tests.kit.checkout import ROOT
from tests.kit.examples.hazards import HARMFUL

CHOSEN = "An operator has chosen it, and may keep it. The alarm would stand for good, and hide the next warning."
UNDER_WAY = "It is a step of an operator's own work, which may take days. Members and backups work meanwhile."
NEEDS_MORE = "It does harm only after a further mistake or failure, and a group may have it on purpose."
WORKS = "That etcd serves, restores and joins. The alarm `old-image` asks for the next patch."
SAYS_WHO = "It only describes the answering agent, whose trouble the summary states."

QUIET_PROBLEMS = {
    Kind.NO_AGENT_ANSWERS: "Only a command finds it. If the agents are down, their silence raises `urgent`.",
    Kind.ALARM_UNSENT: "The other agents still send. If none can, their silence raises `urgent`.",
    Kind.OLD_IMAGE: "It raises the alarm `old-image`.",
    Kind.ON_HOLD: "It is maintenance, and becomes HOLD_FORGOTTEN after four hours.",
    Kind.RISKY_FLAG: CHOSEN,
    Kind.UNTESTED_ETCD: CHOSEN,
    Kind.STANDBY: CHOSEN,
    Kind.OLDER_AUTHORITY: CHOSEN,
    Kind.DECLARED_CLIENTS_UNRESTRICTED: CHOSEN,
    Kind.OLD_SITE_UNFENCED: "No step may be possible while the old region is down, and the new site needs its alarm.",
    Kind.OLDER_AGENT: UNDER_WAY,
    Kind.AGENT_RESTART_DUE: UNDER_WAY,
    Kind.ETCD_RESTART_DUE: UNDER_WAY,
    Kind.HANDOVER: UNDER_WAY,
    Kind.ROTATION: UNDER_WAY,
}

QUIET_HAZARDS = {
    Hazard.REBALANCING: NEEDS_MORE,
    Hazard.LIFETIME: NEEDS_MORE,
    Hazard.LAUNCH_FIRST: NEEDS_MORE,
    Hazard.ZONAL_SHIFT: NEEDS_MORE,
    Hazard.DELETION: "The README's cluster has no deletion protection, so that `terraform destroy` works.",
}

COLOURED_LINES = {
    "cells": [Kind.MEMBER_MISSING, Kind.VOLUME_MOVES],
    "_database": [Kind.DATABASE_FULL],
    "_etcd": [Kind.VOTER_STALLED, Kind.MEMBER_MISSING, Kind.MEMBER_DIFFERS, Kind.MEMBER_MISSING],
    "_agent": [Kind.AGENT_ALERTS, Kind.AGENT_DOWN],
    "facts": [Kind.HOLD_FORGOTTEN],
    "_zones": ["A group rebalances once EC2 has capacity. Fewer than three zones, or no AZRebalance, are a choice."],
    "volume_lines": [Kind.VOLUME_MOVES],
    "_backups": [
        Kind.NO_SNAPSHOT,
        Kind.ARCHIVE_BEHIND,
        Kind.RESTORE_TEST_FAILED,
        Kind.RESTORE_TEST_OVERDUE,
        "Most databases never reach their quota. One that outgrows its instance becomes INSTANCE_TOO_SMALL.",
    ],
    "_copy": [Kind.COPY_BEHIND, Kind.COPY_BEHIND],
    "_log_archive": [Kind.ARCHIVE_BEHIND, Kind.ARCHIVE_BEHIND],
    "_defragmentation": ["The agents defragment outside the window once a member is short of room."],
    "_clients": [Kind.CLIENT_CERTIFICATES_UNKNOWN, Kind.CLIENT_CERTIFICATE_DUE, Kind.CLIENT_CERTIFICATE_DUE],
    "_refused": ["Any host that reaches the port could raise the alarm."] * 2,
    "_image": [QUIET_PROBLEMS[Kind.OLD_IMAGE]],
}
"""For each function of `wording.py`, an entry for each of its warning colours, in their order."""

AGENTS_LINES = {
    "instance": SAYS_WHO,
    "decision": SAYS_WHO,
    "because": SAYS_WHO,
    "work": SAYS_WHO,
    "runbook": SAYS_WHO,
    "what to do": Kind.AGENT_ALERTS,
    "HELD": Kind.HOLD_FORGOTTEN,
    "no quorum since": Kind.NO_QUORUM,
    "recovery waits": Kind.NO_QUORUM,
    "loss": Kind.GENERATION_LOST,
    "unknown": Kind.CANNOT_TELL,
    "hazard": "See QUIET_HAZARDS.",
    "other hazards": "See QUIET_HAZARDS.",
    "hazards unknown": "The role may lack the optional statements for these reads.",
    "etcd version": f"See VERSIONS. A flag that etcd refuses is CANNOT_HEAL. As for a downgrade: {UNDER_WAY}",
}
"""The labels of the lines in `agent_facts.py`, which have no colour."""

VERSIONS = {
    "never-use": Kind.CANNOT_HEAL,
    "end-of-life": CHOSEN,
    "untested": CHOSEN,
    "unknown": CHOSEN,
    "lost-promotions": WORKS,
    "below-minimum": WORKS,
}

ARCHIVE_STATES = {
    ShippingState.SHIPPING: Kind.ARCHIVE_BEHIND,
    ShippingState.STANDBY: Kind.ARCHIVE_BEHIND,
    ShippingState.WAITING: Kind.ARCHIVE_BEHIND,
    ShippingState.FAILING: Kind.ARCHIVE_BEHIND,
    ShippingState.DENIED: Kind.ARCHIVE_NOT_ALLOWED,
    ShippingState.OFF: CHOSEN,
    ShippingState.UNSUPPORTED: CHOSEN,
}


def raises_the_alarm(summary, problem) -> bool:
    return bool(alarming(replace(summary, problems=(problem.advising(repair("repair it")),))))


def parsed(module: str) -> ast.Module:
    return ast.parse((ROOT / "agent/summary" / module).read_text())


def test_the_problems(scene):
    summary = scene.summary()
    assert {kind for kind in Kind if not raises_the_alarm(summary, kind.problem("it is so"))} == QUIET_PROBLEMS.keys()


def test_the_findings_in_the_account(scene):
    quiet = {found(settings)[0].check for _, settings, _ in HARMFUL if not alarming(scene.summary_with(settings))}
    assert quiet == QUIET_HAZARDS.keys() == {row.hazard for row in HAZARDS if not row.severe}

    summary = scene.summary()
    assert all(raises_the_alarm(summary, problem_of(AccountFinding(need, "a", "b", "c"))) for need in Need)


def test_the_coloured_lines():
    colours_the_verdict = {"tone_for"}
    functions = (node for node in parsed("wording.py").body if isinstance(node, ast.FunctionDef))
    sources = {node.name: ast.unparse(node) for node in functions if node.name not in colours_the_verdict}
    counts = {name: source.count("Tone.WARNING") + source.count("Tone.BAD") for name, source in sources.items()}
    assert {name: count for name, count in counts.items() if count} == {
        name: len(entries) for name, entries in COLOURED_LINES.items()
    }


def test_the_lines_about_the_agent():
    pairs = (node for node in ast.walk(parsed("display/agent_facts.py")) if isinstance(node, ast.Tuple))
    labels = {pair.elts[0].value for pair in pairs if len(pair.elts) == 2 and isinstance(pair.elts[0], ast.Constant)}
    assert labels - {"s3"} == AGENTS_LINES.keys()  # that pair is a service with a reason


@pytest.mark.parametrize(("table", "cases"), [(VERSIONS, ADVICE), (ARCHIVE_STATES, ShippingState)])
def test_the_lines_with_several_cases(table, cases):
    assert table.keys() == set(cases)


def test_no_line_relies_on_a_quiet_problem():
    coloured = (entry for entries in COLOURED_LINES.values() for entry in entries)
    entries = {*coloured, *AGENTS_LINES.values(), *VERSIONS.values(), *ARCHIVE_STATES.values()}
    assert entries.isdisjoint(QUIET_PROBLEMS)
