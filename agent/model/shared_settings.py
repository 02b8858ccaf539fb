"""The settings in which all members of a cluster must agree.

The peer port, the metrics port and the names in certificates and DNS are not among them: they change member by member.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.ids import InstanceId
from agent.model.policy import Policy


@dataclass(frozen=True, slots=True)
class SharedSettings:
    """What is known of one instance's. None agrees with every value."""

    tls_modes: tuple[str, ...]  # it is one of these
    client_port: int | None = None
    cluster: str | None = None

    @classmethod
    def of(cls, policy: Policy) -> SharedSettings:
        mode = "ca" if policy.issues_certificates else "files" if policy.client_scheme == "https" else "off"
        return cls((mode,), policy.client_port, policy.cluster)

    def differences(self, other: SharedSettings) -> list[tuple[str, str, str]]:
        """Each setting that is known to differ: its key, this value and the other one."""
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
    """An instance whose agent says that a quorum answers through its etcd."""

    instance: InstanceId
    settings: SharedSettings


def tls_modes_of(url: str) -> tuple[str, ...]:
    """The values of `tls.mode` with which a member has this URL."""
    return ("files", "ca") if url.startswith("https:") else ("off",)
