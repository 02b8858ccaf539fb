"""Tells an operator on another machine how to get onto an instance."""

import shlex
from contextlib import suppress

from agent.model.faults import CallError, Refused
from agent.model.known import UnknownReason
from agent.settings.schema import Settings
from agent.wiring.place import may_be_an_instance
lazy from agent.wiring.clients import Wiring


def require_an_instance(settings: Settings, what: str) -> None:
    """Raise Refused if the cluster was named by `--cluster`, or if this machine is visibly not on EC2.

    `what` is the subject of the message, such as "`quarantine`".
    """
    if not may_be_an_instance(settings):
        raise Refused(f"{what} must run on an instance of the cluster: {session_line(settings)}", UnknownReason.OURS)


def refuse_by_name(settings: Settings, what: str) -> None:
    """Raise Refused if the cluster was named by `--cluster`. Unlike `require_an_instance`, accept a machine off EC2.

    This is for a command that works on the local machine, which a cluster's name does not identify.
    """
    if settings.named is not None:
        require_an_instance(settings, what)  # always raises for a named cluster


def session_line(settings: Settings, instance: str = "") -> str:
    """Return the AWS CLI's command that opens a shell on `instance`, or by default on the oldest one that is up."""
    wiring = Wiring(settings)
    region = settings.aws.region
    with suppress(CallError):  # if AWS does not answer, the line has a placeholder
        region = region or wiring.aws.region
        if not instance:
            up = wiring.cloud.fleet().up_with_agent
            # An instance that is terminating, or in the warm pool, is the last choice.
            oldest = min(up, key=lambda listed: (listed.terminating_or_in_warm_pool, listed.launched_at), default=None)
            instance = "" if oldest is None else oldest.id

    options = {"--target": instance or "INSTANCE", "--region": region, "--profile": settings.aws.profile}
    words = [word for flag, value in options.items() if value for word in (flag, value)]
    return shlex.join(["aws", "ssm", "start-session", *words])
