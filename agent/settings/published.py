"""Says which settings describe the cluster and are published, and which belong to one machine.

An agent, usually the leader's, writes the cluster's settings to the bucket. A command with `--cluster` reads them from
there, and so needs no settings file.

Any instance can write what is published. So a command takes from it no program, no path and no bucket.
Nor does it take the bucket's owner, which decides whether what is published can be believed at all.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from agent.settings import kinds
from agent.settings.problems import Problem
from agent.settings.schema import DECLARED, Settings

PLACE = ("cluster.name", "storage.bucket", "storage.prefix", "storage.owner")
"""The settings that say where the cluster is. They come from its groups and their tags, or from the operator."""

OF_THE_MACHINE = frozenset(
    key
    for key, declared in DECLARED.items()
    if isinstance(declared.kind, kinds.AbsolutePath)
    or declared.section == "log"
    or key in ("etcd.binary", "etcd.supervisor", "etcd.extra")  # flags of etcd may hold paths and secrets
)
"""The settings that belong to one machine. All others, except `PLACE`, are published, also each new one."""

PUBLISHED = tuple(key for key in DECLARED if key not in OF_THE_MACHINE and key not in PLACE)

ALWAYS_NEEDED = (
    "discovery.tags", "storage.kms_key_id", "storage.encryption", "etcd.client_port", "etcd.peer_port",
    "etcd.metrics_port", "etcd.address_family", "tls.mode", "tls.also", "tls.parameters", "http.listen", "http.tls",
)  # fmt: skip
"""The settings that every command needs to reach the cluster."""


def values_of(settings: Settings) -> dict[str, Any]:
    """Return what an agent publishes. Defaults are included, because the reader's version may have others."""
    values = {key: settings.plain(key) for key in DECLARED}
    values["http.listen"] = str(_without_own_address(settings.http.listen))
    return {key: value for key, value in values.items() if is_published(key, value)}


def _without_own_address(listen: kinds.Address) -> kinds.Address:
    """Return the address with a wildcard as its host. With an instance's own, each new leader would publish again."""
    # Loopback is kept: it tells a command that the agents cannot be reached from another machine.
    if listen.host in ("127.0.0.1", "::1"):
        return listen
    return kinds.Address("::" if ":" in listen.host else "0.0.0.0", listen.port)  # noqa: S104 - nothing is bound


def is_published(key: str, value: object) -> bool:
    """Return whether this setting is published with this value."""
    # etcd's flags stay on the machine. Only the fact that there are none is published, which `upgrade plan` needs.
    return key in PUBLISHED or (key, value) == ("etcd.extra", {})


def lacking(settings: Settings, needs: Sequence[str] = ()) -> Iterator[Problem]:
    """Yield a problem for each setting of `ALWAYS_NEEDED` and `needs` for which a named cluster has given no value.

    Such a setting has this version's default, which may not be what the cluster uses. Settings that were loaded from a
    file have no such problem.
    """
    if not settings.named:
        return
    for key in dict.fromkeys((*ALWAYS_NEEDED, *needs)):
        if settings.origins[key] == "default":
            fix = f"the cluster's value, which is missing or unreadable in this version: add --set {key}=VALUE"
            yield Problem(key, "published", "nothing", fix)
