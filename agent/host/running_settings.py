"""Compares the environment of a running etcd with the agent's settings. No side effects.

etcd reads its flags only at its start, and outlives the agent that started it. Only flags that follow from a setting
are compared: the others differ from start to start, or come from the operator's own unit.
"""

from collections.abc import Mapping

from agent.host.etcd_launch import OWN_GATES, EtcdSettings, settings_environment, variable
from agent.model.etcd.flags import FEATURE_GATES
from agent.model.etcd.risky_flags import RISKS
from agent.model.host.disk import RunningSettings

EXTRA_FLAGS = "AGENT_EXTRA_FLAGS"
"""In etcd's environment: the flags that came from `etcd.extra`, so that a later agent notices a removed one."""


def mark(settings: EtcdSettings) -> dict[str, str]:
    """Return the variable that lists the operator's extra flags, for an etcd that is about to start."""
    return {EXTRA_FLAGS: " ".join(dict(settings.extra))} if settings.extra else {}


def compared(environment: Mapping[str, str], settings: EtcdSettings) -> RunningSettings | None:
    """Return what the etcd with this environment runs with, or None if the environment could not be read."""
    # The agent always sets the quota. So an environment without one is unreadable, or not from an agent.
    quota = environment.get(variable("quota-backend-bytes"), "")
    if not quota.isdecimal():
        return None

    # Compare the flags that the settings give now. Add the extra flags that etcd was started with, because the
    # operator may have removed one since.
    running = _by_flag(environment)
    wanted = _by_flag(settings_environment(settings))
    flags = sorted({*wanted, *environment.get(EXTRA_FLAGS, "").split()})
    return RunningSettings(
        quota_bytes=int(quota),
        outdated=tuple(flag for flag in flags if _differs(flag, running.get(flag, ""), wanted.get(flag, ""))),
        risky=tuple((flag, running[flag]) for flag in flags if flag in RISKS and flag in running),
    )


def _by_flag(environment: Mapping[str, str]) -> dict[str, str]:
    """Return etcd's variables by the names of their flags."""
    of_etcd = (name for name in environment if name.startswith("ETCD_"))
    return {name.removeprefix("ETCD_").replace("_", "-").lower(): environment[name] for name in of_etcd}


def _differs(flag: str, running: str, wanted: str) -> bool:
    """Return whether a restart would change this flag. "" means that it is not set."""
    if flag != FEATURE_GATES or not wanted:
        return running != wanted

    # The agent puts its own gates before the operator's. So `CompactHashCheck=true,A=true` still fits the wanted
    # `A=true`, but `B=true,A=true` does not.
    added = filter(None, running.removesuffix(wanted).split(","))
    return not running.endswith(wanted) or any(gate.partition("=")[0] not in OWN_GATES for gate in added)
