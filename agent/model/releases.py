"""The oldest release of the agent that this one works beside, and what is said about an older agent.

`status` names an older agent, and shows neither its view nor its summary. No rule depends on its version: agents go on
joining and healing beside it, because a replacement that stayed out would cost the cluster a voter.
"""

import re
from collections.abc import Iterable

_OLDEST = (0, 9, 0)
OLDEST_RELEASE = ".".join(map(str, _OLDEST))

_VERSION = re.compile(r"(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?P<early>(\.dev|a|b|rc)\d+)?([.+][\w.]+)?", re.ASCII)
"""A version as Python packages write it, such as `1.2.0`, `1.2.0.dev0` or `1.2.0+build.5`."""


def is_too_old(version: str) -> bool | None:
    """Return whether an agent of this version is older than `OLDEST_RELEASE`. None if the text is no version."""
    match = _VERSION.fullmatch(version)
    if match is None:
        return None

    number = tuple(map(int, match.group(1, 2, 3)))
    # A development version comes before its release, and may lack a part of it.
    return number < _OLDEST or (number == _OLDEST and match["early"] is not None)


def upgrade_first(instances: Iterable[str]) -> str:
    """Return what a command says of the agents on these instances, which are too old for it."""
    names = sorted(instances)
    agents, are, them = ("agent", "is", "it") if len(names) == 1 else ("agents", "are", "them")
    return (
        f"the {agents} on {', '.join(names)} {are} older than {OLDEST_RELEASE}: "
        f"upgrade {them} to {OLDEST_RELEASE} first (`etcd-asg-agent runbook older-agent`)"
    )
