"""Isolates instances with nftables rules that know which machine opened each connection.

Each machine runs with its own group ID. A new connection inside the lab's block is marked with the machine that opened
it. Isolation therefore drops whole connections, old and new, in both directions, while a machine still reaches its own
address (its etcd and its IMDS). This needs root and `nft`. Without them, `isolate` raises an error.

A user's own machine has a group ID too. It reaches only loopback, and without a route only the emulated AWS of the lab.
"""

import ipaddress
import os
import shutil
import subprocess
from collections.abc import Sequence

from lab.addresses import Block, group_id_of
from lab.spec import CLOUD_PORT, LabError

SKELETON = """
table ip {table} {{
  map machines {{ type gid : mark; }}
  chain birth {{
    type filter hook output priority mangle; policy accept;
    ip daddr {cidr} ct state new ct mark set meta skgid map @machines
  }}
  chain own_machines {{
    type filter hook output priority filter; policy accept;
    meta skgid {{ {routed}, {unrouted} }} ip daddr != 127.0.0.0/8 drop
    meta skgid {unrouted} ip daddr {cidr} ip daddr . tcp dport != {{ {cloud} . {cloud_port} }} drop
  }}
  chain severed {{
    type filter hook output priority filter; policy accept;
  }}
}}
"""
ISOLATION_RULES = """
add rule ip {table} severed ct mark {mark} ct original ip daddr {cidr} ct original ip daddr != {address} drop
add rule ip {table} severed ct original ip daddr {address} ct mark != {mark} drop
"""
OUTBOUND_RULE = """
add rule ip {table} severed ct mark {{ {marks} }} ct original ip daddr != {{ {addresses} }} drop
"""
INBOUND_RULE = """
add rule ip {table} severed ct original ip daddr {{ {addresses} }} ct mark != {{ 0, {marks} }} drop
"""
"""A connection that no machine opened has the mark 0, so clients still reach both sides of a cut."""


class Firewall:
    """The nftables table of one lab."""

    def __init__(self, block: Block, network: str = "ipv4") -> None:
        self._block = block
        self.table = table_name(block)
        self._isolated: set[str] = set()
        self._cut = ""
        self.missing = _missing_requirement() or ("" if network == "ipv4" else "the firewall rules support only IPv4")
        """The reason why isolation is unavailable, or empty if it is available."""
        if not self.missing:
            self._set_up()

    def _set_up(self) -> None:
        remove_table(self.table)
        block = self._block
        routed, unrouted = (group_id_of(block.own_machine(has_route=each)) for each in (True, False))
        places = {"cidr": block.cidr, "cloud": block.cloud, "cloud_port": CLOUD_PORT}
        error = _nft(SKELETON.format(table=self.table, routed=routed, unrouted=unrouted, **places))
        if error:
            self.missing = f"nft refused the lab's rules ({error})"

    def admit(self, address: str) -> None:
        """Register the machine at an address. Call this before its first process starts."""
        if not self.missing:
            _nft(f"add element ip {self.table} machines {{ {group_id_of(address)} : {_mark(address)} }}")

    def forget(self, address: str) -> None:
        """Unregister the machine at an address."""
        if self.missing:
            return
        self.heal(address)
        _nft(f"delete element ip {self.table} machines {{ {group_id_of(address)} : {_mark(address)} }}")

    def isolate(self, address: str) -> None:
        """Cut the machine off from the other machines and from AWS. Raise LabError if that is not possible."""
        if self.missing:
            raise LabError(f"cannot isolate: {self.missing}; `freeze` stops a machine without cutting its network")
        self._isolated.add(address)
        self._write_rules()

    def heal(self, address: str) -> None:
        """Undo `isolate`. Do nothing if the machine is not isolated."""
        if address in self._isolated:
            self._isolated.discard(address)
            self._write_rules()

    def cut(self, addresses: Sequence[str], *, outbound: bool, inbound: bool) -> None:
        """Drop connections between these machines and all others, in the given directions. It replaces the last cut."""
        if self.missing:
            raise LabError(f"cannot cut the network: {self.missing}")
        marks = ", ".join(str(_mark(address)) for address in addresses)
        rules = OUTBOUND_RULE * outbound + INBOUND_RULE * inbound
        self._cut = rules.format(table=self.table, addresses=", ".join(addresses), marks=marks)
        self._write_rules()

    def is_isolated(self, address: str) -> bool:
        return address in self._isolated

    def _write_rules(self) -> None:
        rules = "".join(
            ISOLATION_RULES.format(table=self.table, cidr=self._block.cidr, address=address, mark=_mark(address))
            for address in sorted(self._isolated)
        )
        error = _nft(f"flush chain ip {self.table} severed\n{rules}{self._cut}")
        if error:
            raise LabError(f"nft refused the isolation rules: {error}")

    def close(self) -> None:
        """Remove all of the lab's rules."""
        if not self.missing:
            remove_table(self.table)


def table_name(block: Block) -> str:
    return f"etcd_asg_lab_{block.x}"


def remove_table(table: str) -> None:
    """Delete a table if it exists."""
    _nft(f"add table ip {table}\ndelete table ip {table}")


def _mark(address: str) -> int:
    return int(ipaddress.ip_address(address))


def _missing_requirement() -> str:
    if os.geteuid() != 0:
        return "it needs root (an nft rule per machine)"
    if shutil.which("nft") is None:
        return "the command nft (package nftables) is not installed"
    return ""


def _nft(script: str) -> str:
    """Apply a script as one transaction. Return the first line of nft's error, or an empty string on success."""
    try:
        done = subprocess.run(["nft", "-f", "-"], input=script, text=True, capture_output=True, check=False, timeout=10)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return done.stderr.strip().splitlines()[0] if done.returncode else ""
