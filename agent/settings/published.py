"""Says which settings describe the cluster and are published, and which belong to one machine.

An agent, usually the leader's, writes the cluster's settings to the bucket. A command with `--cluster` reads them from
there, and so needs no settings file. Each setting is in one of three groups: `PLACE`, `OF_THE_MACHINE` or `PUBLISHED`.

Any instance can write the published settings, so a compromised instance could forge them. A command therefore never
takes a program, a path or a bucket from them. Nor does it take `storage.owner`, the account that must own the bucket:
the command needs that setting first, to know that it reads the right bucket.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from agent.settings import kinds
from agent.settings.problems import Problem
from agent.settings.schema import DECLARED, Settings

PLACE = ("cluster.name", "storage.bucket", "storage.prefix", "storage.owner")
"""The settings that say where the cluster is, and so must be known before the bucket can be read.

They come from the cluster's Auto Scaling groups and their tags, or from the operator.
"""

OF_THE_MACHINE = frozenset(
    key
    for key, declared in DECLARED.items()
    if isinstance(declared.kind, kinds.AbsolutePath)
    or declared.section == "log"
    or key in ("etcd.binary", "etcd.supervisor", "etcd.extra")  # flags of etcd may hold paths and secrets
)
"""The settings that belong to one machine, and are not published.

A new setting is published by default. Add it here if it names a program, or has a path in another kind of value.
"""

PUBLISHED = tuple(key for key in DECLARED if key not in OF_THE_MACHINE and key not in PLACE)

ALWAYS_NEEDED = (
    "discovery.tags", "storage.kms_key_id", "storage.encryption", "etcd.client_port", "etcd.peer_port",
    "etcd.metrics_port", "etcd.address_family", "tls.mode", "tls.also", "tls.parameters", "http.listen", "http.tls",
)  # fmt: skip
"""The settings that every command needs to reach the cluster. `lacking` reports those that were not published."""


def values_of(settings: Settings) -> dict[str, Any]:
    """Return the values that an agent publishes, by dotted key.

    Default values are included, because the command that reads them may be of a version with other defaults.
    """
    values = {key: settings.plain(key) for key in DECLARED}
    values["http.listen"] = str(_without_own_address(settings.http.listen))
    return {key: value for key, value in values.items() if is_published(key, value)}


def _without_own_address(listen: kinds.Address) -> kinds.Address:
    """Return the listen address with a wildcard in place of its host, unless the host is loopback.

    An instance's own IP address would make the settings differ by instance, so each new leader would publish again.
    """
    # Loopback is kept: it tells a command that the agents cannot be reached from another machine.
    if listen.host in ("127.0.0.1", "::1"):
        return listen
    return kinds.Address("::" if ":" in listen.host else "0.0.0.0", listen.port)  # noqa: S104 - nothing is bound


def is_published(key: str, value: object) -> bool:
    """Return whether this setting is published with this value. The writing agent and the reading command both ask."""
    # etcd's extra flags are never published, but an empty table is. `upgrade` must check the flags against the new
    # version, and can then tell "there are no flags" from "the flags are unknown".
    return key in PUBLISHED or (key, value) == ("etcd.extra", {})


def lacking(settings: Settings, needs: Sequence[str] = ()) -> Iterator[Problem]:
    """Yield a problem for each needed setting that the cluster has not published, and the operator has not given.

    The needed settings are `ALWAYS_NEEDED` and `needs`, the keys that the calling command needs in addition. A missing
    one has this version's default, which may not be what the cluster uses.
    """
    if not settings.named:  # without `--cluster`, the settings are this machine's own, and a default is meant
        return
    for key in dict.fromkeys((*ALWAYS_NEEDED, *needs)):
        if key not in settings.given:
            fix = f"the cluster's value, which is missing or unreadable in this version: add --set {key}=VALUE"
            yield Problem(key, "published", "nothing", fix)
