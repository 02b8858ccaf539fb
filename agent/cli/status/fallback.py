"""Makes the summary for `status` while the local agent is down."""

from __future__ import annotations

from typing import Any

from agent.cli.shared.planned_round import plan_round
from agent.daemon.summariser import Summariser
from agent.daemon.witnesses import witnesses
from agent.host import history_file
from agent.model.known import known_or
from agent.settings.schema import Settings
from agent.summary.values import AgentState
from agent.telemetry.json_values import plain
from agent.telemetry.recovery import judge
from agent.wiring.instance import wire


def status_without_agent(settings: Settings, state: AgentState) -> dict[str, Any]:
    """Read what the agent would, and change nothing. Raise Unavailable if IMDS does not answer."""
    wiring = wire(settings)
    history = known_or(history_file.read(settings.etcd.data_root), ())
    summariser = Summariser(wiring.policy, lambda: state, history)
    planned = plan_round(wiring)
    summariser.note(planned, judge(planned, wiring.policy), carried_out=False)
    summary = summariser.refresh(witnesses(wiring), watched=True)
    return {
        "cluster": wiring.policy.cluster,
        "instance": wiring.me.instance,
        "agent_down": True,
        "summary": plain(summary),
    }
