"""Makes the status if the local agent is down or too old, or if this machine is no instance of the cluster.

Normally `status` only prints what the local agent answers. There are two ways to do without that answer:

- Off an instance, ask the cluster's agents, or else show what AWS knows (`remote.py`).
- On an instance, read etcd, EC2 and the bucket as its agent would. The command then fails, because the agent should
  have answered, but it still prints the status.
"""

import argparse

from agent.cli.shared.planned_round import plan_round, unlisted
from agent.cli.shared.remote_cluster import is_outside, options_from_outside
from agent.cli.status.remote import remote_status
from agent.cli.status.screen import Layout, Shown, screen
from agent.daemon.summary.clients import summary_clients
from agent.daemon.summary.summariser import Summariser
from agent.host import history_file
from agent.model.commands import using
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
        self._from_outside = options_from_outside(args, settings)

    def status(self, local_error: Unavailable | None, layout: Layout) -> Shown:
        """Return the status, with `trouble` set if the command is to fail.

        `local_error` is why no agent answers at `http.listen`. It is None if the cluster was named (`--cluster`),
        because no local agent is asked then.
        """
        # Off an instance. For a named cluster, or if another agent has answered, the remote status is the result.
        if local_error is None or is_outside(self._wiring):
            with using(self._from_outside):
                shown = remote_status(self._wiring, layout)
            if local_error is None:
                return shown
            if (shown.document or {}).get("instance"):  # only an agent's status names an instance
                return shown

            # With a settings file, the command fails unless some agent answers, as it does on an instance. What AWS
            # knows is still shown, if anything could be read.
            if shown.trouble:
                return Shown(None, (), f"{local_error}; {shown.trouble}")
            return shown._replace(trouble=str(local_error))

        # On an instance. If the direct read fails too, the only message is that the agent does not answer.
        try:
            return _read_directly(self._wiring.settings, local_error, layout)
        except CallError:
            return Shown(None, (), str(local_error))


def _read_directly(settings: Settings, local_error: Unavailable, layout: Layout) -> Shown:
    """Return the status that this instance's agent would give, with `local_error` as the reason why the command fails.

    This changes nothing. Raise Unavailable if IMDS does not answer.
    """
    # Decide one round without carrying out its action, and summarise it with the agent's own code. The summary gets the
    # local agent's state from the error: older, down after a refused connection, and otherwise unknown.
    wiring = wire(settings)
    history = known_or(history_file.read(settings.etcd.data_root), ())
    summariser = Summariser(wiring.policy, lambda: state_after(local_error), history)
    planned = plan_round(wiring)
    summariser.note(planned, judge(planned, wiring.policy), carried_out=False)  # `judge` evaluates the proof of loss
    summary = summariser.refresh(summary_clients(wiring), watched=True)

    # These are the fields of `/status` that can be filled without an agent. `agent_down` makes `screen` say so.
    status = {
        "cluster": wiring.policy.cluster,
        "instance": wiring.me.instance,
        "agent_down": True,
        "summary": plain(summary),
        "observation": {"me": plain(wiring.me)},
    }

    # With `http.tls`, an agent without a certificate may run and yet be unable to answer. Then say so, instead of
    # asking whether it runs.
    problems = () if summary is None else summary.problems
    lacks_certificate = any(
        Kind.NO_CERTIFICATE.matches(problem) and wiring.me.instance in problem.instances for problem in problems
    )
    trouble = CANNOT_SERVE_HTTPS if settings.http.tls and lacks_certificate else str(local_error)
    # The warning from `unlisted` says that members may be missing, if EC2 did not list the instances.
    return Shown(status, screen(status, layout=layout), trouble, unlisted(planned.observation))
