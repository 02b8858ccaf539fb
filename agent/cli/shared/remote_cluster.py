"""Looks at a cluster from off its instances: asks its agents, and reads EC2 and the bucket."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable
from concurrent.futures import Future, as_completed
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from agent.cli.shared.on_an_instance import session_line
from agent.cli.shared.settings_arguments import same_cluster
from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.faults import Unavailable, try_read
from agent.model.ids import Nonce
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.observation import OPERATOR, Observation
from agent.settings.schema import Settings
from agent.summary.display.deciding_agent import Status, deciding, is_final
from agent.summary.display.document import summary_in
from agent.summary.display.remote_wording import Reader
from agent.summary.evidence import MAX_ROWS
from agent.summary.problems.client_certificates import of_one_read
from agent.summary.problems.verdict import lacks_notices, with_notices
from agent.summary.values import Summary
from agent.summary.without_agents import AwsState, summary_from_aws
from agent.system.threads import on_a_thread
from agent.telemetry import descriptions
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring
from agent.wiring.place import may_be_an_instance
from agent.wiring.status_client import ask_for_status, loopback_of, read_agent_status

T = TypeVar("T")

FROM_AWS = ("fleet", "head", "formed", "reports", "snapshots", "last_drill", "hold", "handover")


@dataclass(frozen=True, slots=True)
class Agents:
    """What the agents on a cluster's running instances have answered, by instance."""

    fleet: Fleet | Unknown
    statuses: dict[str, Status] = field(default_factory=dict)
    addresses: dict[str, str] = field(default_factory=dict)  # at which those have answered
    unanswered: dict[str, Unknown] = field(default_factory=dict)

    @property
    def deciding(self) -> Status | None:
        """The status that speaks for the cluster, or None if no agent has answered."""
        return deciding(self.statuses[name] for name in sorted(self.statuses))

    @property
    def why_none(self) -> Unknown:
        """Why no agent has answered, by the first instance."""
        if isinstance(self.fleet, Unknown):
            return replace(self.fleet, detail=f"the instances are unknown: {self.fleet.detail}")
        first = next(iter(self.unanswered), None)
        cause = "no instance runs" if first is None else f"{first}: {self.unanswered[first].detail}"
        return Unknown(UnknownReason.UNREACHABLE, f"no agent answers ({cause})")

    def failure(self, settings: Settings, command: str) -> Unavailable:
        """Return the error of a command for which no agent has answered, with the way to an instance."""
        why = self.why_none
        first = next(iter(self.unanswered), None)
        log_in = "" if first is None else f", or run `{command}` after `{session_line(settings, first)}`"
        return Unavailable(why.why, f"{why.detail}. See `status` for what AWS knows{log_in}")


@dataclass(frozen=True, slots=True)
class Sight:
    """What `status` and `clusters` have learnt of a cluster."""

    agents: Agents
    summary: Summary | None  # None: the deciding agent has none
    aws: AwsState | None = None  # None: an agent has answered


def reader_of(args: argparse.Namespace, settings: Settings) -> Reader:
    """Return the options that advice must repeat."""
    return Reader(tuple(same_cluster(args)), settings.aws.arguments)


def read_fleet(wiring: Wiring) -> Fleet | Unknown:
    """Return the fleet as `ask_agents` needs it."""
    fleet = try_read(lambda: wiring.cloud.fleet(frozenset(), True))
    return fleet if isinstance(fleet, Unknown) else with_ipv4(wiring, fleet)


def with_ipv4(wiring: Wiring, fleet: Fleet) -> Fleet:
    """Return the fleet with its IPv4 addresses, at which agents listen by default whichever family etcd uses."""
    ipv4_of = wiring.cloud.ipv4_of
    found = (
        replace(instance, private_ip=instance.private_ip and ipv4_of(instance.private_ip))
        for instance in fleet.instances
    )
    return replace(fleet, instances=tuple(found))


def is_outside(wiring: Wiring) -> bool:
    """Return whether this machine is none of the cluster's instances. It may be another instance, such as a bastion."""
    settings = wiring.settings
    if may_be_an_instance(settings) and os.path.lexists(settings.etcd.data_root):
        return False  # also if its IMDS fails
    if wiring.me is OPERATOR:
        return True
    fleet = read_fleet(wiring) if settings.discovery.tags else None
    return isinstance(fleet, Fleet) and bool(fleet.instances) and not fleet.mentions(wiring.me.instance)


def look(wiring: Wiring, fleet: Fleet | Unknown) -> Sight:
    """Return the deciding agent's new summary or, if no agent answers, one of what AWS knows."""
    agents = ask_agents(wiring.settings, fleet, fresh=True)
    if (status := agents.deciding) is not None:
        return _with_notices(wiring, agents, status)
    state = read_aws(wiring, fleet)
    return Sight(agents, summary_from_aws(state, wiring.policy), state)


def _with_notices(wiring: Wiring, agents: Agents, status: Status) -> Sight:
    """An older agent reads no notices, and its newer neighbour may be the one without a certificate."""
    told = summary_in(status)
    if told is None or wiring.settings.tls.mode == "off" or not lacks_notices(told):
        return Sight(agents, told)
    summary = with_notices(told, known_or(try_read(lambda: wiring.notices.in_force()), ()))  # noqa: PLW0108 - may raise
    if summary == told:
        return Sight(agents, told)
    completed = {**status, "summary": plain(summary)}
    statuses = {name: completed if each is status else each for name, each in agents.statuses.items()}
    return Sight(replace(agents, statuses=statuses), summary)


def ask_agents(settings: Settings, fleet: Fleet | Unknown, *, fresh: bool, every: bool = False) -> Agents:
    """Ask them all at once. Unless `every`, wait for no other once the leader's agent has answered with a quorum."""
    if (host := loopback_of(settings)) is not None:
        return _ask_through_tunnel(settings, fleet, host, fresh=fresh)

    found = Agents(fleet)
    asked = {
        on_a_thread(partial(try_read, partial(ask_for_status, settings, name, address, fresh=fresh))): (name, address)
        for name, address in ([] if isinstance(fleet, Unknown) else _addresses(fleet))
    }
    for future in as_completed(asked):
        (name, address), status = asked[future], future.result()
        if isinstance(status, Unknown):
            found.unanswered.setdefault(name, status)
            continue
        found.statuses[name], found.addresses[name] = status, address
        if not every and is_final(status):
            break

    return replace(found, unanswered={n: why for n, why in sorted(found.unanswered.items()) if n not in found.statuses})


def _ask_through_tunnel(settings: Settings, fleet: Fleet | Unknown, host: str, *, fresh: bool) -> Agents:
    """Ask the one agent at `http.listen`. It must be in the fleet: another account may have this cluster's name."""
    if isinstance(fleet, Unknown):
        return Agents(fleet)

    running = sorted({name for name, _ in _addresses(fleet)})
    status = try_read(partial(ask_for_status, settings, None, host, fresh=fresh))
    if not isinstance(status, Unknown):
        name = str(status["instance"])
        if fleet.mentions(name):
            unasked = Unknown(UnknownReason.OURS, f"not asked, because http.listen is loopback and leads to {name}")
            return Agents(fleet, {name: status}, {name: host}, {each: unasked for each in running if each != name})
        status = Unknown(UnknownReason.MALFORMED, f"{name} answers there, which is not an instance of this cluster")

    why = replace(status, detail=f"http.listen is loopback, so only a tunnel can be asked: {status.detail}")
    return Agents(fleet, unanswered=dict.fromkeys(running, why))


def read_any_status(wiring: Wiring, *, fresh: bool = False) -> Status | None:
    """Return the status of this cluster's local agent, or off an instance of the deciding one. None without one."""
    settings = wiring.settings
    if settings.named is None:  # the local agent may be at the end of a tunnel
        status = try_read(partial(read_agent_status, settings, fresh=fresh))
        if not isinstance(status, Unknown) and status.get("cluster") == settings.cluster.name:
            return status
    return ask_agents(settings, read_fleet(wiring), fresh=fresh).deciding if is_outside(wiring) else None


def read_any_summary(wiring: Wiring) -> Summary | None:
    """Return what an agent of this cluster finds now, or None if none answers."""
    status = known_or(try_read(partial(read_any_status, wiring, fresh=True)), None)
    return None if status is None else summary_in(status)


def _addresses(fleet: Fleet) -> list[tuple[str, str]]:
    """Return both addresses of each running instance. Of a large fleet, the oldest are the likeliest members."""
    running = sorted(
        (instance for instance in fleet.up if instance.state is InstanceState.RUNNING), key=lambda i: i.launched_at
    )
    return [
        (instance.id, address)
        for instance in running[:MAX_ROWS]
        for address in {instance.private_ip, instance.ipv6}
        if address
    ]


def read_aws(wiring: Wiring, fleet: Fleet | Unknown) -> AwsState:
    """Read what the bucket says of the cluster. A part that cannot be read is Unknown, and hides no other."""

    def start(read: Callable[[], T]) -> Future[T | Unknown]:
        return on_a_thread(partial(try_read, read))

    observed = Observation(wiring.clock.wall(), Nonce(""), OPERATOR, fleet=fleet)
    if isinstance(bucket := try_read(lambda: wiring.bucket), Unknown):
        return AwsState(
            replace(observed, head=bucket, hold=bucket, handover=bucket, snapshots=bucket, last_drill=bucket)
        )

    hold = start(bucket.hold)
    handover = start(bucket.handover)
    snapshots = start(bucket.snapshots)
    notices = None if wiring.settings.tls.mode == "off" else start(wiring.notices.in_force)
    clients = start(wiring.client_records) if wiring.policy.issues_certificates else None
    test = start(bucket.last_restore_test)
    head = try_read(partial(bucket.head, None))
    state = AwsState(replace(observed, head=head))
    if not isinstance(head, Unknown):
        number = FIRST_GENERATION if head is None else head.generation
        formed = start(partial(bucket.formed, number))
        reports = start(partial(bucket.fresh_reports, number, wiring.policy.report_max_age))
        chunk = try_read(lambda: next(wiring.chunks.listed(number, page_size=1), None))
        state = AwsState(replace(state.observed, formed=formed.result(), reports=reports.result()), chunk)
        if head is not None and head.old_site is not None:
            state = replace(state, settlement=try_read(partial(bucket.settlement, head.old_site.generation)))
    if clients is not None:
        state = replace(state, client_certificates=of_one_read(clients.result(), observed.wall))

    observed = replace(state.observed, hold=hold.result(), handover=handover.result(), snapshots=snapshots.result())
    posted = () if notices is None else notices.result()
    return replace(state, observed=replace(observed, last_drill=test.result()), notices=posted)


def as_observation(state: AwsState) -> dict[str, Any]:
    """Return the fields of `observation` in `/status` that `read_aws` fills."""
    return {name: value for name, value in descriptions.evidence(state.observed).items() if name in FROM_AWS}
