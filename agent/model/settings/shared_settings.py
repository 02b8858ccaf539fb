"""The settings that must be equal on all members of a cluster: its name, the client port and the TLS mode.

An agent that reaches no quorum compares its own with those of the others, to tell wrong settings from an outage.

The peer port, the metrics port, and the names in certificates and DNS may differ: they can change member by member.

The TLS mode can change too, through `tls.also`, which makes a member accept a second mode. Each row below shows the
steps of one such change, in either direction. Members work together if they are at most one step apart:

    off    <->  ca, also off     <->  ca
    off    <->  files, also off  <->  files
    files  <->  files, also ca   <->  ca, also files  <->  ca
"""

from dataclasses import dataclass
from itertools import product
from typing import NamedTuple

from agent.model.ids import InstanceId
from agent.model.policy import Policy
from agent.model.units import one_of


@dataclass(frozen=True, slots=True)
class SharedSettings:
    """What is known about one instance's shared settings. None means unknown, and matches every value."""

    tls_modes: tuple[str, ...]
    """The possible values of `tls.mode`. There are several if only a URL is known: `https` fits "files" and "ca"."""
    client_port: int | None = None
    cluster: str | None = None  # the cluster's name
    tls_also: str = ""

    @classmethod
    def of(cls, policy: Policy) -> SharedSettings:
        return cls((policy.tls_mode,), policy.client_port, policy.cluster, policy.tls_also)

    @property
    def tls(self) -> str:
        """The TLS settings, to follow "tls.mode is"."""
        modes = one_of(f'"{mode}"' for mode in self.tls_modes)
        return f'{modes} with tls.also = "{self.tls_also}"' if self.tls_also else modes

    def differences(self, other: SharedSettings) -> list[tuple[str, str, str]]:
        """Return each setting that is known to differ, as (key, this value, the other value)."""
        differing = []
        if self.cluster and other.cluster and self.cluster != other.cluster:
            differing.append(("cluster.name", f'"{self.cluster}"', f'"{other.cluster}"'))

        # The modes are known to differ only if no combination of the possible values would work.
        pairs = product(self.tls_modes, other.tls_modes)
        if not any(_work_together(_Tls(here, self.tls_also), _Tls(there, other.tls_also)) for here, there in pairs):
            differing.append(("tls.mode", self.tls, other.tls))

        if self.client_port and other.client_port and self.client_port != other.client_port:
            differing.append(("etcd.client_port", str(self.client_port), str(other.client_port)))
        return differing


@dataclass(frozen=True, slots=True)
class ServingMember:
    """An instance whose agent reports that a quorum answers through its etcd."""

    instance: InstanceId
    settings: SharedSettings


class _Tls(NamedTuple):
    """One member's `tls.mode` and `tls.also`."""

    mode: str
    also: str

    def accepts(self, mode: str) -> bool:
        return mode in (self.mode, self.also)


def _work_together(one: _Tls, other: _Tls) -> bool:
    """Return whether two members can dial each other."""
    # If one member has no TLS, both must accept plain text. Its partner's own mode does not matter then.
    if "off" in (one.mode, other.mode):
        return one.accepts("off") and other.accepts("off")
    return other.accepts(one.mode) and one.accepts(other.mode)


def is_tls(url: str) -> bool:
    return url.startswith("https:")


def tls_modes_of(url: str) -> tuple[str, ...]:
    """Return the values of `tls.mode` that give a member this URL, unless `tls.also` is set."""
    return ("files", "ca") if is_tls(url) else ("off",)
