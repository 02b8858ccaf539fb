"""Settings in AWS that end or replace several members at once: when each is harmful, what it does, how to mend it.

`HAZARDS` is the one table. `agent.aws.hazards` reads what it is judged by; the doctor and the running agent show what
is found. No decision depends on it. What could not be read is unknown: neither harmful nor well.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from agent.model.known import Unknown


class Hazard(StrEnum):
    """Bounded: a metric's label, and the name of the doctor's check."""

    APPLICATION_CHECK = "application-status-check"
    BALANCER_CHECK = "load-balancer-health-check"
    MAINTENANCE_POLICY = "maintenance-policy"
    REFRESH = "instance-refresh"
    REBALANCING = "capacity-rebalancing"
    LIFETIME = "instance-lifetime"
    LAUNCH_FIRST = "launch-before-terminate"
    ZONAL_SHIFT = "zonal-shift"
    CAPACITY_UNIT = "capacity-unit"
    AGENTLESS = "group-without-agent"
    DELETION = "deletion-protection"


class Source(StrEnum):
    """What is read, each by a call of its own that may fail alone."""

    GROUP = "the group's settings"
    HOOKS = "the group's lifecycle hooks"
    REFRESHES = "the group's instance refreshes"
    ACCOUNT = "Auto Scaling's account settings"
    CHECKS = "EC2's application status checks"


# ---- what is read ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Range:
    """How far the number of healthy instances may go down and up during replacements, in percent of the desired
    capacity."""

    least: int
    most: int

    def at_once(self, desired: int) -> int:
        """How many instances Auto Scaling may replace at the same time; it always replaces one."""
        below = desired - -(-desired * self.least // 100)
        above = desired * self.most // 100 - desired
        return min(desired, max(1, below + above))


USUAL = Range(90, 100)
"""Auto Scaling's own, where neither the refresh nor the group says anything."""

ADVISED = Range(100, 110)
"""Of up to ten instances, one more is launched before one is terminated."""


@dataclass(frozen=True, slots=True)
class Refresh:
    """An instance refresh that is under way. None: it goes by the group's maintenance policy."""

    id: str
    least: int | None = None
    most: int | None = None


@dataclass(frozen=True, slots=True)
class StatusCheck:
    """An application status check of EC2 that counts for the health of current or future instances of the group."""

    id: str
    protocol: str
    port: int
    path: str
    instances: tuple[str, ...] = ()
    """Current instances on which it is not suppressed."""
    tags: tuple[tuple[str, str], ...] = ()
    """Key and value of each tag by which it applies to future instances, too."""


def own_tag(group: str) -> tuple[str, str]:
    """The tag that Auto Scaling gives to every instance of this group, and to no other."""
    return "aws:autoscaling:groupName", group


@dataclass(frozen=True, slots=True)
class GroupSettings:
    """One Auto Scaling group. None: Auto Scaling does not say, or nothing is set."""

    name: str
    desired: int
    """In instances."""
    uncounted: str | None = None
    """Why its desired capacity is not a number of instances (`agent.model.fleet.why_uncounted`); None: it is one."""
    unweighted: str = ""
    """Its mixed instances policy without weights, in JSON; empty: it has no weights."""
    weighted: tuple[str, ...] = ()
    """Instances that keep a weight which the group no longer gives."""
    health_checks: frozenset[str] = frozenset({"EC2"})
    policy: Range | None = None
    rebalances: bool = False
    max_lifetime_s: int = 0
    replaces_in_a_shifted_zone: bool = False
    deletion_protection: str = "none"
    holds_leavers: bool | Unknown = True
    """It has a terminating hook."""
    refreshes: tuple[Refresh, ...] | Unknown = ()
    checks: tuple[StatusCheck, ...] | Unknown = ()
    agentless: bool = False
    """It has the cluster's tags and no agent. Its other settings are then no concern of the cluster's."""


@dataclass(frozen=True, slots=True)
class Seen:
    """One whole look at AWS."""

    groups: tuple[GroupSettings, ...]
    launches_first: bool | Unknown = False
    """The account setting `launchBeforeTerminate`."""
    agent_port: int = 9379
    agent_tls: bool = False


# ---- what is harmful ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Found:
    """A harmful setting: the fact, what comes of it, and the command that mends it."""

    hazard: Hazard
    group: str
    fact: str
    consequence: str
    command: str
    severe: bool
    """Harmful by itself, without a further failure or mistake."""


@dataclass(frozen=True, slots=True)
class Row:
    """One line of the table. `facts` gives a fact and its command for each harmful setting of a group."""

    hazard: Hazard
    reads: frozenset[Source]
    consequence: str
    facts: Callable[[GroupSettings, Seen], Iterable[tuple[str, str]]]
    severe: bool = True


def found(seen: Seen) -> tuple[Found, ...]:
    """Every harmful setting, in the order of the table."""
    return tuple(
        Found(row.hazard, group.name, fact, row.consequence, command, row.severe)
        for row in HAZARDS
        for group in seen.groups
        if group.agentless == (row.hazard is Hazard.AGENTLESS)
        for fact, command in row.facts(group, seen)
    )


def unread(seen: Seen) -> Mapping[Source, Unknown]:
    """What could not be read, and why: the first reason of each source."""
    read: list[tuple[Source, object]] = [(Source.ACCOUNT, seen.launches_first)]
    for group in seen.groups:
        read += [
            (Source.HOOKS, group.holds_leavers),
            (Source.REFRESHES, group.refreshes),
            (Source.CHECKS, group.checks),
        ]
    return {source: value for source, value in reversed(read) if isinstance(value, Unknown)}


def by_reason(missing: Iterable[tuple[str, Unknown]]) -> Mapping[Unknown, str]:
    """Each reason once, with everything that it kept from being read."""
    reasons = dict[Unknown, list[str]]()
    for what, why in missing:
        reasons.setdefault(why, []).append(what)
    return {why: ", ".join(what) for why, what in reasons.items()}


def verdicts(seen: Seen) -> Mapping[Hazard, bool | None]:
    """Of every hazard whether it is there. None: unknown, because something that it is judged by was not read."""
    there, missing = {each.hazard for each in found(seen)}, set(unread(seen))
    return {row.hazard: True if row.hazard in there else None if row.reads & missing else False for row in HAZARDS}


# ---- the table ------------------------------------------------------------------------------------------------------


def _update(group: GroupSettings, *words: str) -> str:
    return _aws("autoscaling", "update-auto-scaling-group", "--auto-scaling-group-name", group.name, *words)


def _aws(*words: str) -> str:
    return f"aws {shlex.join(words)}"


def _application_checks(group: GroupSettings, seen: Seen) -> Iterator[tuple[str, str]]:
    """The check itself stays as it is: other fleets may be asked by it, too."""
    livez = ("https" if seen.agent_tls else "http", seen.agent_port, "/livez")
    for check in () if isinstance(group.checks, Unknown) else group.checks:
        if (check.protocol.lower(), check.port, check.path) != livez:
            asked, command = _remedy(check, group.name)
            yield f"application status check {check.id} ({check.protocol}, :{check.port}{check.path}) {asked}", command


def _remedy(check: StatusCheck, group: str) -> tuple[str, str]:
    """Which instances the check asks, and the next command. One that can affect other fleets comes last."""
    if own_tag(group) in check.tags:
        return f"asks every instance of {group}, new ones included", _disassociate(check, [own_tag(group)])
    current = f"asks {', '.join(check.instances)} of {group}"
    suppress = _aws("ec2", "enable-application-status-check-suppression", "--instance-ids", *check.instances)
    if not check.tags:
        return current, suppress
    future = f"every new instance of {group} with the tag {' or '.join(map('='.join, check.tags))}"
    if check.instances:
        then = "The command protects only the current ones: run `doctor` after it for the lasting remedy"
        return f"{current}, and {future}. {then}", suppress
    warning = (
        "The command also takes the check off OTHER FLEETS with that tag: associate it with them by another tag first, "
        f"or take the tag off {group} and its instances instead"
    )
    return f"will ask {future}. {warning}", _disassociate(check, check.tags)


def _disassociate(check: StatusCheck, tags: Iterable[tuple[str, str]]) -> str:
    """In JSON: a tag may hold the commas and equals signs of the AWS CLI's shorthand."""
    targets = json.dumps([{"Key": key, "Value": value} for key, value in tags], separators=(",", ":"))
    which = ("--application-status-check-id", check.id, "--target-tag-associations", targets)
    return _aws("ec2", "disassociate-application-status-check", *which)


def _balancer_checks(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    asking = group.health_checks & {"ELB", "VPC_LATTICE"}
    if asking:
        kept = ",".join(sorted(group.health_checks - asking)) or "EC2"
        fact = f"group {group.name} takes {' and '.join(sorted(asking))} health checks for the health of its instances"
        yield fact, _update(group, "--health-check-type", kept)


def _policy(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    several = 0 if group.policy is None else group.policy.at_once(group.desired)
    if group.policy is not None and several > 1:
        fact = f"the maintenance policy of group {group.name} ({group.policy.least} to {group.policy.most} % healthy)"
        policy = f"MinHealthyPercentage={ADVISED.least},MaxHealthyPercentage={ADVISED.most}"
        yield f"{fact} replaces {several} instances at once", _update(group, "--instance-maintenance-policy", policy)


def _refreshes(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    usual = group.policy or USUAL
    for refresh in () if isinstance(group.refreshes, Unknown) else group.refreshes:
        least = usual.least if refresh.least is None else refresh.least
        most = usual.most if refresh.most is None else refresh.most
        several = Range(least, most).at_once(group.desired)
        if several > 1 and (refresh.least, refresh.most) != (None, None):  # else the policy is what is named
            fact = f"instance refresh {refresh.id} of group {group.name} replaces {several} instances at once"
            yield fact, _aws("autoscaling", "cancel-instance-refresh", "--auto-scaling-group-name", group.name)


def _unheld(group: GroupSettings, fact: str) -> Iterator[tuple[str, str]]:
    """Harmful only where no terminating hook keeps a member until the cluster can do without it."""
    if group.holds_leavers is False:
        hook = ("--lifecycle-hook-name", "terminating", "--default-result", "ABANDON", "--heartbeat-timeout", "3600")
        where = ("--auto-scaling-group-name", group.name, *hook)
        transition = ("--lifecycle-transition", "autoscaling:EC2_INSTANCE_TERMINATING")
        yield (
            f"{fact}, and group {group.name} has no terminating hook",
            _aws("autoscaling", "put-lifecycle-hook", *where, *transition),
        )


def _rebalancing(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    if group.rebalances:
        yield from _unheld(group, "capacity rebalancing replaces spot instances that may be interrupted")


def _lifetime(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    if group.max_lifetime_s:
        yield from _unheld(group, f"instances are replaced after {group.max_lifetime_s / 86400:g} days")


def _launch_first(group: GroupSettings, seen: Seen) -> Iterator[tuple[str, str]]:
    if seen.launches_first is True and group.policy is None:
        yield from _unheld(group, "the account setting launchBeforeTerminate decides how instances are replaced")


def _zonal_shift(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    if group.replaces_in_a_shifted_zone:
        policy = "ZonalShiftEnabled=true,ImpairedZoneHealthCheckBehavior=IgnoreUnhealthy"
        fact = f"group {group.name} takes part in zonal shifts, and replaces unhealthy instances of the zone meanwhile"
        yield fact, _update(group, "--availability-zone-impairment-policy", policy)


def _capacity_unit(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    if group.uncounted is not None and group.weighted:  # as many instances as before, with a weight of 1
        replace = ("--instance-id", group.weighted[0], "--no-should-decrement-desired-capacity")
        fact = f"group {group.name}: {group.uncounted}, because {', '.join(group.weighted)} had a weight at launch"
        yield fact, _aws("autoscaling", "terminate-instance-in-auto-scaling-group", *replace)
    elif group.uncounted is not None:
        unit = (
            ("--mixed-instances-policy", group.unweighted) if group.unweighted else ("--desired-capacity-type", "units")
        )
        size = ("--min-size", "0", "--desired-capacity", str(group.desired))
        yield f"group {group.name}: {group.uncounted}", _update(group, *unit, *size)


def _agentless(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    fact = f"group {group.name} has the cluster's tags and no agent: take a tag (KEY) off it and off its instances"
    tag = f"ResourceId={group.name},ResourceType=auto-scaling-group,Key=KEY"
    yield fact, _aws("autoscaling", "delete-tags", "--tags", tag)


def _deletion(group: GroupSettings, _: Seen) -> Iterator[tuple[str, str]]:
    if group.deletion_protection == "none":
        fact = f"group {group.name} has no deletion protection"
        yield fact, _update(group, "--deletion-protection", "prevent-all-deletion")


_IN_TURN = (
    "an old member is ended as soon as its replacement runs, not when that one has a vote: "
    "a few replacements in a row cost the quorum"
)

HAZARDS = (
    Row(
        Hazard.APPLICATION_CHECK,
        frozenset({Source.CHECKS}),
        "on the day on which the quorum is lost no member passes that check: all are terminated, with their disks",
        _application_checks,
    ),
    Row(
        Hazard.BALANCER_CHECK,
        frozenset({Source.GROUP}),
        "on the day on which the quorum is lost no member is healthy for the load balancer: "
        "all are terminated, with their disks",
        _balancer_checks,
    ),
    Row(
        Hazard.MAINTENANCE_POLICY,
        frozenset({Source.GROUP}),
        "the next refresh, or a few unhealthy instances, take several voters at once: the quorum is lost, "
        "unless terminating hooks last until the replacements vote",
        _policy,
    ),
    Row(
        Hazard.REFRESH,
        frozenset({Source.REFRESHES}),
        "several voters go at once: the quorum is lost, unless terminating hooks last until the replacements vote",
        _refreshes,
    ),
    Row(Hazard.REBALANCING, frozenset({Source.GROUP, Source.HOOKS}), _IN_TURN, _rebalancing, severe=False),
    Row(Hazard.LIFETIME, frozenset({Source.GROUP, Source.HOOKS}), _IN_TURN, _lifetime, severe=False),
    Row(Hazard.LAUNCH_FIRST, frozenset({Source.ACCOUNT, Source.HOOKS}), _IN_TURN, _launch_first, severe=False),
    Row(
        Hazard.ZONAL_SHIFT,
        frozenset({Source.GROUP}),
        "while traffic is shifted away from a zone, its member is replaced in another one: "
        "two voters share a zone, and the next outage takes both",
        _zonal_shift,
        severe=False,
    ),
    Row(
        Hazard.CAPACITY_UNIT,
        frozenset({Source.GROUP}),
        "where an instance counts for more than one, the agent cannot tell how many members are wanted: "
        "it forms no cluster there, and keeps as many voters as there are",
        _capacity_unit,
    ),
    Row(
        Hazard.AGENTLESS,
        frozenset({Source.GROUP}),
        "a lost quorum is not recovered automatically: the agents wait for a report from each of its instances",
        _agentless,
    ),
    Row(
        Hazard.DELETION,
        frozenset({Source.GROUP}),
        "one command deletes the group and terminates every member",
        _deletion,
        severe=False,
    ),
)
