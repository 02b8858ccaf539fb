"""Checks that the agent can discover this instance and its peers: IMDS, tags, groups and ports.

The agent needs three steps, and the checks follow them:
1. IMDS says which instance this is (`me`).
2. EC2 lists the fleet. The desired capacity of the fleet's groups sets the number of voters.
3. The other instances can be reached on etcd's client and peer ports, and on the agent's port.

If a step fails, it gets a finding, and most checks that need its result are left out.
"""

import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import StrEnum

from agent.cli.doctor.machine import Machine
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, failure, ok, unknown, warning
from agent.cli.shared.known import known
from agent.model.aws.fleet import Fleet, Group
from agent.model.aws.lifecycle import exit_standby
from agent.model.aws.partial_listing import Unlisted
from agent.model.commands import command_line
from agent.model.decision.advice import AS_ADMINISTRATOR
from agent.model.etcd.cluster import voter_target
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import OPERATOR, Me
from agent.model.units import all_of, counted
from agent.settings.schema import Settings
from agent.wiring.clients import Wiring

IMDS_OPTIONS = "aws ec2 modify-instance-metadata-options (or the launch template's metadata_options)"
PEER_TIMEOUT_SECONDS = 2.0
PARALLEL_CONNECTS = 24


class Reachability(StrEnum):
    """The result of connecting to a port of another instance."""

    LISTENS = "listens"
    REFUSES = "refuses"  # the network path is open, but nothing listens
    SILENT = "silent"  # no answer or no route, as behind a security group


@dataclass(frozen=True, slots=True)
class DiscoveryFacts:
    """What IMDS, EC2 and the other instances have answered."""

    me: Me | Unknown
    metadata_tags: tuple[str, ...] | Unknown | None
    """The tag keys, or None if the metadata options hide tags."""
    needs_token: bool | Unknown
    """Whether IMDS demands a session token, which means that IMDSv1 is off."""
    tags: tuple[tuple[str, str], ...]
    """The setting `discovery.tags`, as keys and values. If it is empty, the fleet is this instance's own group."""
    fleet: Fleet | Unknown
    peers: Mapping[str, Mapping[int, Reachability]]
    """The ports of every other instance that is up (pending or running, and in no warm pool), by instance ID."""

    @property
    def groups(self) -> tuple[Group, ...]:
        """The fleet's Auto Scaling groups. Empty if there are none or the fleet is unknown."""
        return () if isinstance(self.fleet, Unknown) else self.fleet.groups

    @property
    def own_group(self) -> str:
        """This instance's Auto Scaling group. Empty if it has none or the group is unknown."""
        if isinstance(self.me, Unknown) or isinstance(self.fleet, Unknown):
            return ""
        instance = self.fleet.find(self.me.instance)
        return (instance.group or "") if instance else ""


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(machine: Machine, clients: Wiring) -> DiscoveryFacts:
    """Discover the fleet as the agent would, and connect to each other instance."""
    settings = machine.settings
    imds = machine.imds
    me = machine.me
    tags = settings.discovery.tags

    # The fleet is found by its tags, or else by this instance's group. So without tags, IMDS must have answered.
    fleet: Fleet | Unknown
    if tags or not isinstance(me, Unknown):
        # `OPERATOR` is the identity of a machine outside the fleet, which need not appear in the listing.
        cloud = clients.new_cloud(OPERATOR if isinstance(me, Unknown) else me)
        fleet = known(lambda: cloud.fleet(read_groups_again=True))
    else:
        fleet = Unknown(UnknownReason.OURS, "no instance ID and no tags")

    return DiscoveryFacts(
        me=me,
        metadata_tags=imds if isinstance(imds, Unknown) else known(imds.tags),
        needs_token=imds if isinstance(imds, Unknown) else known(imds.needs_token),
        tags=tags,
        fleet=fleet,
        peers={} if isinstance(fleet, Unknown) else reach_peers(fleet, me, settings),
    )


def reach_peers(
    fleet: Fleet, me: Me | Unknown, settings: Settings, timeout_s: float = PEER_TIMEOUT_SECONDS
) -> Mapping[str, Mapping[int, Reachability]]:
    """Connect to each other instance that is up, and return the results by instance ID and port."""
    # Raft uses the peer port. An agent also asks the other members on their client port, and their agents on its own.
    ports = (settings.etcd.client_port, settings.etcd.peer_port, settings.http.listen.port)
    own_id = None if isinstance(me, Unknown) else me.instance
    others = {
        instance.id: instance.private_ip for instance in fleet.up if instance.private_ip and instance.id != own_id
    }

    with ThreadPoolExecutor(PARALLEL_CONNECTS, "peers") as pool:
        attempts = {
            name: {port: pool.submit(reach, address, port, timeout_s) for port in ports}
            for name, address in others.items()
        }
    return {name: {port: attempt.result() for port, attempt in by_port.items()} for name, by_port in attempts.items()}


def reach(address: str, port: int, timeout_s: float = PEER_TIMEOUT_SECONDS) -> Reachability:
    """Open a TCP connection and close it without sending anything."""
    try:
        socket.create_connection((address, port), timeout_s).close()
    except ConnectionRefusedError:
        return Reachability.REFUSES
    except OSError:
        return Reachability.SILENT
    return Reachability.LISTENS


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(facts: DiscoveryFacts) -> Iterator[Finding]:
    yield from _imds(facts)
    yield from _fleet(facts)
    yield from _peers(facts)


def _imds(facts: DiscoveryFacts) -> Iterator[Finding]:
    """Check that IMDS identifies this instance and requires a token. Tags in IMDS are only reported."""
    check = "imds"
    me = facts.me
    if isinstance(me, Unknown):
        impact = "the agent cannot identify this instance, and waits"
        fix = f"enable it on this instance: {IMDS_OPTIONS}; http_endpoint=enabled"
        if me.why is UnknownReason.OURS:  # a configuration error: IMDS itself may work
            fix = "correct the agent's settings or its environment (docs/reference/network.md)"
        yield failure(check, me.detail, impact, fix)
        return

    yield ok(check, f"{me.instance} at {me.private_ip} in {me.zone}")

    if isinstance(facts.needs_token, Unknown):
        yield unknown("imds-v2", facts.needs_token, "IMDSv1 may be on", IMDS_OPTIONS)
    elif not facts.needs_token:
        impact = "any local program that can be tricked into fetching a URL can leak the role's credentials"
        yield warning("imds-v2", "IMDSv1 is on: no token is needed", impact, f"{IMDS_OPTIONS}; http_tokens=required")
    else:
        yield ok("imds-v2", "a token is required")

    if isinstance(facts.metadata_tags, Unknown):
        yield unknown("metadata-tags", facts.metadata_tags, "scripts may find no tags in IMDS", IMDS_OPTIONS)
    elif facts.metadata_tags is None:
        yield ok("metadata-tags", "not in the instance metadata; the agent does not need them there")
    else:
        yield ok("metadata-tags", f"in the instance metadata: {', '.join(facts.metadata_tags)}")


def _fleet(facts: DiscoveryFacts) -> Iterator[Finding]:
    """Check that discovery finds the fleet, and then this instance's group and the capacity."""
    check = "discovery"
    by = all_of(f"{key}={value}" for key, value in facts.tags) or "this instance's own Auto Scaling group"

    # While a zone is impaired, EC2 gives no listing, and describes only some instances by ID. `Unlisted` stands for
    # that. It is a subclass of Unknown, so it must be tested first.
    if isinstance(facts.fleet, Unlisted):
        impact = "dead members that EC2 describes are replaced; no first cluster is formed, and no loss is proven"
        yield unknown(check, facts.fleet, impact, "wait until the zone has recovered (AWS Health Dashboard)")
        return

    # Only an error that will not pass by itself is a failure. A timeout, for example, may pass.
    if isinstance(facts.fleet, Unknown):
        error = facts.fleet
        impact = "the agent sees no fleet: it cannot form or join a cluster, or remove a member"
        if error.why is UnknownReason.DENIED:
            fix = remedy_for(error, if_denied="allow the statements SeeInstances and SeeGroups of `iam-policy`")
            yield failure(check, f"by {by}: {error.detail}", impact, fix)
        # `MALFORMED` is also the reason if the listing lacks this instance, as it does when the tags do not match.
        elif error.why in (UnknownReason.MALFORMED, UnknownReason.OURS):
            fix = "correct discovery.tags, or give this instance those tags through its group (PropagateAtLaunch)"
            yield failure(check, f"by {by}: {error.detail}", impact, fix)
        else:
            yield unknown(check, error, impact, remedy_for(error))
        return

    fleet = facts.fleet
    groups = ", ".join(map(_describe_group, fleet.groups)) or "no group"
    # `live` has every instance that can come back with its disk, so unlike `up` it includes stopped ones.
    yield ok(check, f"by {by}: {', '.join(instance.id for instance in fleet.live)}; {groups}")
    yield from _group(facts, fleet)

    # An `uncounted` group gives its capacity in weights, vCPUs or memory, which says nothing about the number of
    # voters. `hazards.py` reports such a group.
    if not any(group.uncounted for group in fleet.groups):
        yield from _capacity(fleet)


def _describe_group(group: Group) -> str:
    unit = "" if group.uncounted is None else ", not in instances"
    return f"{group.name} ({group.desired_capacity} desired{unit})"


def _capacity(fleet: Fleet) -> Iterator[Finding]:
    """Check that the desired capacity tolerates the loss of a voter. A fleet that is scaled to zero has no finding."""
    wanted = fleet.desired_capacity
    if not wanted:
        return

    check = "capacity"
    voters = voter_target(wanted)  # 1, 2, 3, 5 or 7; any further instances do not vote
    further = f" and {wanted - voters} without a vote" if wanted > voters else ""
    summary = f"{wanted} desired: {counted(voters, 'voter')}{further}"

    may_fail = (voters - 1) // 2  # so many voters can fail while a majority remains
    in_standby = [instance for instance in fleet.live if instance.is_on_standby]
    if may_fail == 0 and in_standby:
        # Standby has lowered the capacity, and its end raises it again. Raising it by hand would add instances.
        group = in_standby[0].group or "GROUP"
        command = command_line(*exit_standby(group, (each.id for each in in_standby if each.group == group)))
        impact = "the group replaces no instance in Standby, so the cluster shrinks if one is lost"
        fix = f"keep the capacity. When the work is done and they run, end Standby {AS_ADMINISTRATOR}: `{command}`"
        yield warning(check, f"{wanted} desired, and {len(in_standby)} in Standby", impact, fix)
    elif may_fail == 0:
        impact = "the cluster stops if a single voter fails"
        yield warning(check, summary, impact, "set the desired capacity to 3 or 5 (with several groups, their sum)")
    else:
        yield ok(check, f"{summary}; tolerates the loss of {may_fail}")


def _group(facts: DiscoveryFacts, fleet: Fleet) -> Iterator[Finding]:
    """Check that this instance belongs to an Auto Scaling group."""
    check = "group"
    instance = None if isinstance(facts.me, Unknown) else fleet.find(facts.me.instance)
    if instance is None:
        return  # IMDS has not identified this instance, which `_imds` reports
    if instance.group is None:
        impact = "it is not replaced if it fails, and it has no lifecycle hooks"
        fix = "launch instances only through the group"
        yield warning(check, f"{instance.id} belongs to no Auto Scaling group", impact, fix)
    else:
        yield ok(check, f"{instance.id} is {instance.lifecycle or 'in an unknown state'} in {instance.group}")


def _peers(facts: DiscoveryFacts) -> Iterator[Finding]:
    """Warn of each silent port. A refused connection is fine: it shows that the network path is open."""
    check = "peers"
    silent_on: dict[int, list[str]] = {}
    for name, by_port in facts.peers.items():
        for port, reached in by_port.items():
            if reached is Reachability.SILENT:
                silent_on.setdefault(port, []).append(name)

    if silent_on:
        found = "; ".join(f"{', '.join(names)} on port {port}" for port, names in sorted(silent_on.items()))
        impact = "members cannot replicate, or agents cannot see them; harmless if the instance is only down for now"
        ports = all_of(f"port {port}" for port in sorted(silent_on))
        fix = f"open {ports} between the instances' security groups, both ways; or wait until they are up"
        yield warning(check, f"no connection to {found}", impact, fix)
    elif facts.peers:
        yield ok(check, "; ".join(f"{name}: {_describe_ports(by_port)}" for name, by_port in facts.peers.items()))


def _describe_ports(by_port: Mapping[int, Reachability]) -> str:
    return ", ".join(f"{port} {reached}" for port, reached in by_port.items())
