"""The table of polled facts: when each is due, and the call that reads it.

Most facts cost a request, so a round reads only those that are due. `agent.decide.polling` has the intervals. A round
first reads the disk and etcd, then calls `facts_to_read`, and then makes those reads. A fact that is not due
stays NOT_ASKED in the Observation.

To add a fact, give it a field in the Observation and a row with a `read` in `POLLED`. Such rows are read together, and
only once a generation may exist. A row without a `read` has its own step in `agent.loop.observe`. A fact needs such a
step if it is read before the first generation, if another read depends on it, or if the proof of a loss depends on when
it is read.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from functools import partial

from agent.decide.polling import bucket, fleet, services, timing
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
    """The reads that are made only when they are due.

    Each value is the name of the Observation's field that the read fills. Under that name, the memory notes when the
    read was last made. `OTHERS` is the exception: no field has its name, so no time is noted for it. An interval could
    therefore not be measured, and its row must give either `EVERY_ROUND` or None.
    """

    HEAD = "head"  # the newest generation's record
    BUCKET = "bucket"  # the test of conditional writes
    BUCKET_RULES = "bucket_rules"  # the bucket's lifecycle rules
    FLEET = "fleet"
    LIFECYCLE = "lifecycle_target"  # from IMDS, together with the spot interruption notice
    REBALANCE = "rebalance"  # EC2's recommendation to replace this spot instance, from IMDS
    LISTENING = "listening"  # whether an etcd listens on each instance's client port
    OTHERS = "others"  # the other members' status, and the member list through one of them
    METRICS = "metrics"  # etcd's metrics, of the voters that may have a sick disk
    REPORTS = "reports"  # the other agents' reports, and everything that the proof of a loss needs
    SNAPSHOTS = "snapshots"
    HOLD = "hold"  # together with the handover
    RESTART = "restart"  # the request of the command `restart`
    AUTHORITIES = "authorities"  # the cluster's CAs, from Parameter Store
    TRUSTING = "trusting"  # which CAs each member trusts, by a handshake with it
    VOLUMES = "volumes"  # the ledger; also read with the reports and, if volumes are kept, with the fleet
    ALARMS = "alarms"  # etcd's
    SPACES = "spaces"  # the quota and the disk of other members, from their agents
    DNS = "dns"
    TARGETS = "targets"  # the load balancers' target groups
    FOREIGN = "foreign_reports"  # the reports of agents in another account or region
    RESTORE_TEST = "last_drill"
    COPIES = "copies"  # the data in a kept volume's quarantine, and the records of the generations since


@dataclass(frozen=True, slots=True)
class Polled:
    """How one fact is polled."""

    every: timedelta | Callable[[Observation, Memory, Policy], timedelta | None]
    """The time between two reads, or a function that returns it for this round. The function sees no fact of AWS
    in the observation, only in the memory. It returns None if the fact is not needed at present."""
    read: Callable[[Clients, Observation, Policy], Observation] | None = None
    """Returns the observation with the fact, which is `Unknown` if the call failed. It leaves the fact NOT_ASKED if
    there is nothing to ask, as without a quorum or a client. None: `agent.loop.observe` makes this read itself."""

    def interval(self, observed: Observation, memory: Memory, policy: Policy) -> timedelta | None:
        """Return the interval that applies in this round, or None for no read."""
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
    # Read by a step of `agent.loop.observe`
    Reads.HEAD: Polled(bucket.head_every),
    Reads.BUCKET: Polled(bucket.bucket_every),
    Reads.BUCKET_RULES: Polled(bucket.bucket_rules_every),
    Reads.FLEET: Polled(fleet.fleet_every),
    Reads.LIFECYCLE: Polled(services.lifecycle_every),
    Reads.REBALANCE: Polled(timedelta(seconds=30)),  # it affects no decision, and metrics are scraped about this often
    Reads.LISTENING: Polled(services.listening_every),
    Reads.OTHERS: Polled(services.others_every),
    Reads.METRICS: Polled(services.metrics_every),
    Reads.REPORTS: Polled(bucket.reports_every),
    Reads.SNAPSHOTS: Polled(bucket.snapshots_every),
    Reads.HOLD: Polled(bucket.hold_every),
    Reads.RESTART: Polled(bucket.restart_every),
    Reads.AUTHORITIES: Polled(services.authorities_every),
    Reads.TRUSTING: Polled(services.trusting_every),
    Reads.VOLUMES: Polled(bucket.volumes_every),
    Reads.COPIES: Polled(bucket.copies_every),
    Reads.SPACES: Polled(services.spaces_every),
    # Read by `with_polled_facts`, in this order
    Reads.ALARMS: Polled(services.alarms_every, _with_alarms),
    Reads.DNS: Polled(services.dns_every, _with_dns_records),
    Reads.TARGETS: Polled(services.targets_every, _with_target_groups),
    Reads.FOREIGN: Polled(bucket.foreign_every, _with_foreign_reports),
    Reads.RESTORE_TEST: Polled(bucket.restore_test_every, _with_restore_test),
}


def facts_to_read(observed: Observation, memory: Memory, policy: Policy) -> frozenset[Reads]:
    """Return the facts that are due in this round. `observed` has only the facts of the disk and of etcd so far."""
    due = {
        fact
        for fact, row in POLLED.items()
        if timing.is_due(fact, row.interval(observed, memory, policy), observed, memory)
    }

    # A member's instance counts as gone once EC2 has not known it for five minutes. That time starts again after a long
    # gap between two listings. So list the fleet before such a gap arises, even during a backoff after throttling.
    if fleet.absence_timer_at_risk(observed, memory, policy):
        due.add(Reads.FLEET)

    # LISTENING costs one connection to every instance. In a large fleet, the agents without a member queue for a place
    # in the cluster. Those far back in that queue make the connections only in the rare rounds that list the fleet.
    if Reads.LISTENING in due and Reads.FLEET not in due and is_far_back_in_queue(observed, memory):
        due.remove(Reads.LISTENING)

    # The voters take turns at backups, and the first in that order (turn 0) also deletes old snapshots. It needs the
    # newest record for that: an operator may just have named an old snapshot as the source of a new generation.
    if Reads.SNAPSHOTS in due and backup_turn(observed, memory) == 0:
        due.add(Reads.HEAD)

    # Deleting quarantined data cannot be undone, so its rule accepts these four facts only from the same round.
    if Reads.COPIES in due:
        due |= {Reads.HEAD, Reads.SNAPSHOTS, Reads.HOLD, Reads.FLEET}

    return frozenset(due)


def with_polled_facts(clients: Clients, observed: Observation, reads: frozenset[Reads], policy: Policy) -> Observation:
    """Return the observation with each due fact whose row has a `read`."""
    for fact, row in POLLED.items():
        if row.read is not None and fact in reads:
            observed = row.read(clients, observed, policy)
    return observed
