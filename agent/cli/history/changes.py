"""Reads the changes that agents have recorded: from this instance's file, or from the cluster's agents."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from agent.cli.shared.on_an_instance import session_line
from agent.cli.shared.remote_cluster import ask_agents, is_outside, read_fleet
from agent.host import history_file
from agent.host.disk import DataRoot
from agent.model.change import Change
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason
from agent.summary import changes
from agent.summary.display.document import summary_in
from agent.system.clock import SystemClock
from agent.wiring.clients import Wiring
from agent.wiring.status_client import ask_for_history


def agents_changes(wiring: Wiring) -> Sequence[Change | Unknown]:
    """Return the changes, with an Unknown for what is missing."""
    settings = wiring.settings
    if settings.named is not None:
        return _from_agents(wiring, "run this on an instance of the cluster")
    local = _local_changes(settings.etcd.data_root, settings.cluster.name)
    if not isinstance(local, Unknown):
        return local
    is_own = local.why is UnknownReason.MALFORMED or not is_outside(wiring)
    return [local] if is_own else _from_agents(wiring, local.detail)


def _local_changes(root: Path, cluster: str) -> tuple[Change, ...] | Unknown:
    """Return the changes that this machine's agent saw in this cluster."""
    changes = history_file.read(root)
    if isinstance(changes, Unknown):
        return changes
    if not changes:
        return Unknown(
            UnknownReason.OURS, f"no agent has recorded any in {root}; run this on an instance of the cluster"
        )
    disk = try_read(DataRoot(root, SystemClock(), boot_id="").read)
    if not isinstance(disk, Unknown) and disk.identity is not None and disk.identity.cluster != cluster:
        return Unknown(UnknownReason.OURS, f"{root} belongs to cluster {disk.identity.cluster}")
    return changes


def _from_agents(wiring: Wiring, otherwise: str) -> Sequence[Change | Unknown]:
    """Merge what all agents have kept: one on a new instance knows little of the time before."""
    agents = ask_agents(wiring.settings, read_fleet(wiring), fresh=False, every=True)
    if not agents.statuses:
        why = agents.why_none
        first = next(iter(agents.unanswered), None)
        log_in = "" if first is None else f": {session_line(wiring.settings, first)}"
        return [Unknown(why.why, f"{why.detail}; {otherwise}{log_in}")]

    older = Unknown(UnknownReason.FAILED, f"older agents share at most the last {changes.SHOWN}; the instance has all")
    found = list[Change]()
    gaps = dict(agents.unanswered)
    for name, address in sorted(agents.addresses.items()):
        kept = try_read(partial(ask_for_history, wiring.settings, address))
        if not isinstance(kept, tuple):
            gaps[name], summary = older if kept is None else kept, summary_in(agents.statuses[name])
            kept = () if summary is None else summary.changes
        found += kept

    unread = (Unknown(why.why, f"what only {name} saw: {why.detail}") for name, why in sorted(gaps.items()))
    return [*changes.merged(found)[-history_file.KEPT :], *unread]
