"""Makes the status if the local agent is down, or if this machine is no instance of the cluster."""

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

CANNOT_SERVE_HTTPS = "the agent cannot answer: http.tls needs a certificate, and this instance has none that is usable"


class Fallback:
    """Makes each status for which no local agent answers. With `--watch`, one object keeps its session of AWS."""

    def __init__(self, settings: Settings, args: argparse.Namespace) -> None:
        self._wiring = Wiring(settings)
        self._reader = reader_of(args, settings)

    def status(self, local_error: Unavailable | None) -> Shown:
        """Return the status. `local_error` is why no agent answers at `http.listen`. None: the cluster was named."""
        # Off an instance, ask the cluster's agents, or else show what AWS knows.
        if local_error is None or is_outside(self._wiring):
            shown = remote_status(self._wiring, self._reader)
            if local_error is None:
                return shown
            if (shown.document or {}).get("instance"):  # only an agent's status names an instance
                return shown

            # With a settings file, the command fails unless some agent answers, as it does on an instance. What AWS
            # knows is still shown, if anything could be read.
            if shown.trouble:
                return Shown(None, (), f"{local_error}; {shown.trouble}")
            return shown._replace(trouble=str(local_error))

        # On an instance whose agent is down, read what that agent would. If that fails too, report only the agent.
        try:
            return _read_directly(self._wiring.settings, local_error)
        except CallError:
            return Shown(None, (), str(local_error))


def _read_directly(settings: Settings, local_error: Unavailable) -> Shown:
    """Return the status that this instance's agent would give, with `local_error` as the reason why the command fails.

    This changes nothing. Raise Unavailable if IMDS does not answer.
    """
    # Plan one round, and give it to the agent's own summariser. That is told the local agent's state, which the error
    # shows: down after a refused connection, and otherwise unknown.
    wiring = wire(settings)
    history = known_or(history_file.read(settings.etcd.data_root), ())
    summariser = Summariser(wiring.policy, lambda: state_after(local_error), history)
    planned = plan_round(wiring)
    summariser.note(planned, judge(planned, wiring.policy), carried_out=False)  # `judge` evaluates the proof of loss
    summary = summariser.refresh(summary_clients(wiring), watched=True)

    status = {
        "cluster": wiring.policy.cluster,
        "instance": wiring.me.instance,
        "agent_down": True,
        "summary": plain(summary),
        "observation": {"me": plain(wiring.me)},
    }

    # With `http.tls`, an agent without a certificate may run and yet be unable to answer. Then say so, instead of
    # asking whether it runs. The problem's text names the instances that lack one.
    problems = () if summary is None else summary.problems
    lacks_certificate = any(
        Kind.NO_CERTIFICATE.matches(problem) and wiring.me.instance in problem.what for problem in problems
    )
    trouble = CANNOT_SERVE_HTTPS if settings.http.tls and lacks_certificate else str(local_error)
    return Shown(status, screen(status), trouble, unlisted(planned.observation))
