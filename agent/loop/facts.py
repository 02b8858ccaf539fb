"""The table of polled facts: when each is due, and the call that reads it.

A row with a `read` is all that a fact needs, besides its field in the Observation. A row without one is read by a step
of `agent.loop.observe`, which fixes the order: such a fact is needed before there is a generation, or by a later read,
or the proof of a loss depends on when it is read.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from functools import partial

from agent.decide import polling
from agent.decide.shared.large_fleet import is_far_back_in_queue
from agent.decide.upkeep.backup_turns import backup_turn
from agent.interfaces import Clients
from agent.model.bucket.generation import FOREIGN
from agent.model.copying import replace
from agent.model.etcd.cluster import Membership
from agent.model.faults import try_read
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


class Reads(StrEnum):
    """Fields of the Observation that cost a request to AWS or to other members."""

    HEAD = "head"
    BUCKET = "bucket"
    BUCKET_RULES = "bucket_rules"
    FLEET = "fleet"
    LIFECYCLE = "lifecycle_target"  # also the spot interruption notice
    REBALANCE = "rebalance"
    LISTENING = "listening"  # a connection to every instance's client port
    OTHERS = "others"  # the other members, for the member list
    METRICS = "metrics"  # of some members
    REPORTS = "reports"  # the other agents' reports, and everything that the proof of a loss needs
    SNAPSHOTS = "snapshots"
    HOLD = "hold"
    RESTART = "restart"
    AUTHORITIES = "authorities"
    TRUSTING = "trusting"  # a handshake with every member
    VOLUMES = "volumes"  # also read with the reports and, if volumes are kept, with the fleet
    ALARMS = "alarms"
    DNS = "dns"
    TARGETS = "targets"
    FOREIGN = "foreign_reports"
    RESTORE_TEST = "last_drill"
    COPIES = "copies"  # in quarantine, and the generations since


@dataclass(frozen=True, slots=True)
class Polled:
    """How one fact is polled."""

    every: timedelta | Callable[[Observation, Memory, Policy], timedelta | None]
    """The interval, or a function of the local facts that returns it. None means no read."""
    read: Callable[[Clients, Observation, Policy], Observation] | None = None
    """Returns the observation with the fact, which is `Unknown` if the call failed."""

    def interval(self, observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
        return self.every if isinstance(self.every, timedelta) else self.every(observed, memory, policy)


def _with_alarms(clients: Clients, observed: Observation, _policy: Policy) -> Observation:
    if not isinstance(observed.membership, Membership):
        return observed
    return replace(observed, alarms=try_read(partial(clients.etcd.alarms, observed.membership.via)))


def _with_dns_records(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    if clients.dns is None or policy.dns is None:
        return observed
    return replace(observed, dns=try_read(partial(clients.dns.records, policy.dns.watched)))


def _with_target_groups(clients: Clients, observed: Observation, _policy: Policy) -> Observation:
    return observed if clients.targets is None else replace(observed, targets=try_read(clients.targets.groups))


def _with_foreign_reports(clients: Clients, observed: Observation, _policy: Policy) -> Observation:
    return replace(observed, foreign_reports=try_read(partial(clients.bucket.reports, FOREIGN)))


def _with_restore_test(clients: Clients, observed: Observation, _policy: Policy) -> Observation:
    return replace(observed, last_drill=try_read(clients.bucket.last_restore_test))


POLLED: Mapping[Reads, Polled] = {
    Reads.HEAD: Polled(polling.head_every),
    Reads.BUCKET: Polled(polling.bucket_every),
    Reads.BUCKET_RULES: Polled(polling.bucket_rules_every),
    Reads.FLEET: Polled(polling.fleet_every),
    Reads.LIFECYCLE: Polled(polling.lifecycle_every),
    Reads.REBALANCE: Polled(timedelta(seconds=30)),  # it affects no decision, and metrics are scraped about this often
    Reads.LISTENING: Polled(polling.listening_every),
    Reads.OTHERS: Polled(polling.others_every),
    Reads.METRICS: Polled(polling.metrics_every),
    Reads.REPORTS: Polled(polling.reports_every),
    Reads.SNAPSHOTS: Polled(polling.snapshots_every),
    Reads.HOLD: Polled(polling.hold_every),
    Reads.RESTART: Polled(polling.restart_every),
    Reads.AUTHORITIES: Polled(polling.authorities_every),
    Reads.TRUSTING: Polled(polling.trusting_every),
    Reads.VOLUMES: Polled(polling.volumes_every),
    Reads.ALARMS: Polled(polling.alarms_every, _with_alarms),
    Reads.DNS: Polled(polling.dns_every, _with_dns_records),
    Reads.TARGETS: Polled(polling.targets_every, _with_target_groups),
    Reads.FOREIGN: Polled(polling.foreign_every, _with_foreign_reports),
    Reads.RESTORE_TEST: Polled(polling.restore_test_every, _with_restore_test),
    Reads.COPIES: Polled(polling.copies_every),
}


def facts_to_read(observed: Observation, memory: Memory, policy: Policy) -> frozenset[Reads]:
    """Return the facts that are due in this round, given the local facts."""
    due = {
        fact
        for fact, row in POLLED.items()
        if polling.is_due(fact, row.interval(observed, memory, policy), observed, memory)
    }
    if polling.absence_timer_at_risk(observed, memory, policy):
        due.add(Reads.FLEET)
    if Reads.LISTENING in due and Reads.FLEET not in due and is_far_back_in_queue(observed, memory):
        due.remove(Reads.LISTENING)  # in a large fleet, probes are as rare as listings
    if Reads.SNAPSHOTS in due and backup_turn(observed, memory) == 0:
        due.add(Reads.HEAD)  # this voter expires snapshots, and must not do so by a cached generation record
    if Reads.COPIES in due:
        due |= {Reads.HEAD, Reads.SNAPSHOTS, Reads.HOLD, Reads.FLEET}  # a deletion relies on no remembered fact
    return frozenset(due)


def with_polled_facts(clients: Clients, observed: Observation, reads: frozenset[Reads], policy: Policy) -> Observation:
    """Return the observation with each due fact whose row has a `read`."""
    for fact, row in POLLED.items():
        if row.read is not None and fact in reads:
            observed = row.read(clients, observed, policy)
    return observed
