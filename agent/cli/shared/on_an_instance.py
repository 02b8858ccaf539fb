"""Tells an operator on another machine how to get onto an instance."""

from __future__ import annotations

import shlex
from contextlib import suppress

from agent.model.faults import CallError, Refused
from agent.model.known import UnknownReason
from agent.settings.schema import Settings
from agent.wiring.place import may_be_an_instance


def require_an_instance(settings: Settings, what: str) -> None:
    """Raise Refused off an instance. `what` is the subject of the message, such as "`quarantine`"."""
    if not may_be_an_instance(settings):
        raise Refused(f"{what} must run on an instance of the cluster: {session_line(settings)}", UnknownReason.OURS)


def refuse_by_name(settings: Settings, what: str) -> None:
    """Raise Refused if the cluster was named. For a command about this machine, which need not be on EC2."""
    if settings.named is not None:
        require_an_instance(settings, what)


def session_line(settings: Settings, instance: str = "") -> str:
    """Return the command that opens a shell on this instance, or else on the oldest one that is up."""
    from agent.wiring.clients import Wiring

    wiring = Wiring(settings)
    region = settings.aws.region
    with suppress(CallError):
        region = region or wiring.aws.region
        if not instance:
            up = wiring.cloud.fleet(frozenset(), False).up_with_agent
            oldest = min(up, key=lambda each: (each.terminating_or_in_warm_pool, each.launched_at), default=None)
            instance = "" if oldest is None else oldest.id

    options = {"--target": instance or "INSTANCE", "--region": region, "--profile": settings.aws.profile}
    return shlex.join(["aws", "ssm", "start-session", *(word for pair in options.items() if pair[1] for word in pair)])
