"""Checks for the AWS settings of `agent.model.aws.hazards`, which can terminate several members at once."""

import shlex
from collections.abc import Iterator

from agent.aws.hazards import look
from agent.aws.session import Aws
from agent.cli.doctor.machine import Machine
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, Level, ok, unknown
from agent.cli.shared.known import known
from agent.model.aws.fleet import Group
from agent.model.aws.hazards import AwsSettings, by_reason, found, unread
from agent.model.known import Unknown
from agent.settings.schema import Settings

OVERLOOKED = "a setting that endangers the quorum may go unnoticed"


def examine(machine: Machine, aws: Aws, groups: tuple[Group, ...]) -> Iterator[Finding]:
    return check(read(machine.settings, aws, groups))


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(settings: Settings, aws: Aws, groups: tuple[Group, ...]) -> AwsSettings | Unknown:
    http = settings.http
    hooks = settings.autoscaling.hooks
    return known(lambda: look(aws, groups, http.listen.port, agent_tls=http.tls, named_hooks=hooks))


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(seen: AwsSettings | Unknown) -> Iterator[Finding]:
    """Yield one finding for each harmful setting, with the hazard's name as the check."""
    if isinstance(seen, Unknown):
        yield _unread("AWS's settings", seen)
        return

    harmful = found(seen)
    missing = unread(seen)
    for setting in harmful:
        level = Level.FAILURE if setting.severe else Level.WARNING
        yield Finding(setting.check.value, level, setting.fact, setting.consequence, shlex.join(setting.command))

    # One finding for each cause of a failed read, with all that it has hidden.
    for why, what in by_reason(missing.items()).items():
        yield _unread(what, why)
    if not harmful and not missing:
        names = ", ".join(group.name for group in seen.groups) or "no group"
        yield ok("hazards", f"no setting in AWS endangers the quorum: {names}")


def _unread(what: str, why: Unknown) -> Finding:
    fix = remedy_for(why)
    return unknown("hazards-unknown", f"could not read {what}: {why.detail or why.why}", OVERLOOKED, fix)
