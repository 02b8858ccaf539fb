"""Makes the status without a local agent: because that is down, or because this machine is not in the cluster."""

from __future__ import annotations

import argparse

from agent.cli.shared.planned_round import plan_round, unlisted
from agent.cli.shared.remote_cluster import is_outside, reader_of
from agent.cli.status.remote import remote_status
from agent.cli.status.screen import Shown, screen
from agent.daemon.summary.clients import summary_clients
from agent.daemon.summary.summariser import Summariser
from agent.host import history_file
from agent.model.faults import CallError, Unavailable
from agent.model.known import known_or
from agent.settings.schema import Settings
from agent.summary.problem_kinds import Kind
from agent.telemetry.json_values import plain
from agent.telemetry.recovery import judge
from agent.wiring.clients import Wiring
from agent.wiring.instance import wire
from agent.wiring.status_client import state_after

MUTE = "the agent cannot answer: http.tls needs a certificate, and this instance has none that is usable"


class Fallback:
    """It keeps one session of AWS, for `--watch`."""

    def __init__(self, settings: Settings, args: argparse.Namespace) -> None:
        self._wiring = Wiring(settings)
        self._reader = reader_of(args, settings)

    def status(self, local: Unavailable | None) -> Shown:
        """`local` is why no agent answers at `http.listen`. None: the cluster was named, so it was not asked."""
        if local is None or is_outside(self._wiring):
            shown = remote_status(self._wiring, self._reader)
            if local is None or (shown.document or {}).get("instance"):  # an agent has answered
                return shown
            if shown.trouble:
                return Shown(None, (), f"{local}; {shown.trouble}")
            return shown._replace(trouble=str(local))
        try:
            return _read_directly(self._wiring.settings, local)
        except CallError:
            return Shown(None, (), str(local))


def _read_directly(settings: Settings, local: Unavailable) -> Shown:
    """Read what the agent would, and change nothing. Raise Unavailable if IMDS does not answer."""
    wiring = wire(settings)
    history = known_or(history_file.read(settings.etcd.data_root), ())
    summariser = Summariser(wiring.policy, lambda: state_after(local), history)
    planned = plan_round(wiring)
    summariser.note(planned, judge(planned, wiring.policy), carried_out=False)
    summary = summariser.refresh(summary_clients(wiring), watched=True)
    status = {
        "cluster": wiring.policy.cluster,
        "instance": wiring.me.instance,
        "agent_down": True,
        "summary": plain(summary),
        "observation": {"me": plain(wiring.me)},
    }
    problems = () if summary is None else summary.problems
    is_named = any(Kind.NO_CERTIFICATE.matches(problem) and wiring.me.instance in problem.what for problem in problems)
    is_mute = settings.http.tls and is_named
    return Shown(status, screen(status), MUTE if is_mute else str(local), unlisted(planned.observation))
