"""The settings that must be equal on all members of a cluster.

The peer port, the metrics port, and the names in certificates and DNS may differ: they can change member by member.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.ids import InstanceId
from agent.model.policy import Policy


@dataclass(frozen=True, slots=True)
class SharedSettings:
    """What is known about one instance's shared settings. None means unknown, and matches every value."""

    tls_modes: tuple[str, ...]  # the possible values of `tls.mode`
    client_port: int | None = None
    cluster: str | None = None  # the cluster's name

    @classmethod
    def of(cls, policy: Policy) -> SharedSettings:
        mode = "ca" if policy.issues_certificates else "files" if policy.client_scheme == "https" else "off"
        return cls((mode,), policy.client_port, policy.cluster)

    def differences(self, other: SharedSettings) -> list[tuple[str, str, str]]:
        """Return each setting that is known to differ, as (key, this value, the other value)."""
        found = []
        if self.cluster and other.cluster and self.cluster != other.cluster:
            found.append(("cluster.name", f'"{self.cluster}"', f'"{other.cluster}"'))
        if set(self.tls_modes).isdisjoint(other.tls_modes):
            here, there = (" or ".join(f'"{mode}"' for mode in each.tls_modes) for each in (self, other))
            found.append(("tls.mode", here, there))
        if self.client_port and other.client_port and self.client_port != other.client_port:
            found.append(("etcd.client_port", str(self.client_port), str(other.client_port)))
        return found


@dataclass(frozen=True, slots=True)
class ServingMember:
    """An instance whose agent reports that a quorum answers through its etcd."""

    instance: InstanceId
    settings: SharedSettings


def tls_modes_of(url: str) -> tuple[str, ...]:
    """Return the values of `tls.mode` that give a member this URL."""
    return ("files", "ca") if url.startswith("https:") else ("off",)
