"""AWS settings that can terminate several members at once: how to detect each, its consequence, and its fix.

`agent.aws.hazards` reads the settings into an `AwsSettings`. `HAZARDS`, at the end of this file, has one row for each
kind of harmful setting. `found` applies the rows to each group. A severe finding is a problem of `status`, and a mild
one only a line. Of the rules, only `agent.decide.lifecycle.hung_instances` decides by them.

A setting that could not be read is neither harmful nor safe. It gives no finding, so an empty result of `found` does
not prove that all is well. `verdicts` and `unread` say what is unknown.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from agent.model.aws.finding import AccountFinding
from agent.model.commands import aws_fields
from agent.model.known import Unknown
from agent.model.units import all_of, one_of


class Hazard(StrEnum):
    """A kind of harmful setting. The values are metric labels and `doctor`'s checks, so they must not change."""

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
    """A source of settings. Each is read by a separate call, which can fail independently."""

    GROUP = "the group's settings"  # never in `unread`: if this call fails, there is no `AwsSettings` at all
    HOOKS = "the group's lifecycle hooks"
    REFRESHES = "the group's instance refreshes"
    ACCOUNT = "Auto Scaling's account settings"
    CHECKS = "EC2's application status checks"


# ---- what is read ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class HealthyRange:
    """The bounds on healthy instances during replacements, in percent of the desired capacity."""

    least: int  # MinHealthyPercentage
    most: int  # MaxHealthyPercentage

    def at_once(self, desired: int) -> int:
        """Return how many instances Auto Scaling may replace at the same time. It is at least one, if there are any."""
        # With 5 instances and a range of 50 to 100 %, at least 3 and at most 5 stay in service, so 2 are replaced.
        fewest_in_service = -(-desired * self.least // 100)  # `-(-a // b)` is a division that rounds up
        most_in_service = desired * self.most // 100
        return min(desired, max(1, most_in_service - fewest_in_service))


DEFAULT_RANGE = HealthyRange(90, 100)
"""Auto Scaling's default, if neither the refresh nor the group sets a range."""

ADVISED = HealthyRange(100, 110)
"""The advised range: a replacement is launched before an instance is terminated.

With up to ten instances, 10 % is no more than one instance, so they are replaced one at a time.
"""


@dataclass(frozen=True, slots=True)
class Refresh:
    """An instance refresh in progress."""

    id: str
    least: int | None = None  # MinHealthyPercentage; None: the group's maintenance policy applies
    most: int | None = None  # MaxHealthyPercentage; None: the group's maintenance policy applies


@dataclass(frozen=True, slots=True)
class StatusCheck:
    """An EC2 application status check that affects the health of current or future instances of the group."""

    id: str
    protocol: str
    port: int
    path: str
    instances: tuple[str, ...] = ()  # the current instances on which it is not suppressed
    tags: tuple[tuple[str, str], ...] = ()  # the tags (key, value) through which it also applies to future instances


def own_tag(group: str) -> tuple[str, str]:
    """Return the tag that Auto Scaling puts on every instance of this group, and on no other."""
    return "aws:autoscaling:groupName", group


@dataclass(frozen=True, slots=True)
class GroupSettings:
    """The settings of one Auto Scaling group."""

    name: str
    desired: int  # the desired capacity; if that is no number of instances, the present number stands in for it
    uncounted: str | None = None  # why the desired capacity is not a number of instances; None: it is one
    # If `uncounted` is set, the next two say how to fix it (see `_capacity_unit`).
    unweighted: str = ""  # its mixed instances policy without the weights, in JSON; "": that policy has no weights
    weighted: tuple[str, ...] = ()  # instances that keep a weight from their launch; empty until the group is fixed

    health_checks: frozenset[str] = frozenset({"EC2"})  # HealthCheckType
    policy: HealthyRange | None = None  # its instance maintenance policy; None: it has none
    rebalances: bool = False  # capacity rebalancing is on
    max_lifetime_s: int = 0  # the maximum instance lifetime; 0: none
    replaces_in_a_shifted_zone: bool = False  # it replaces unhealthy instances during a zonal shift
    deletion_protection: str = "none"
    has_terminating_hook: bool | Unknown = True  # one that the agent handles; those of other software do not count
    refreshes: tuple[Refresh, ...] | Unknown = ()  # those in progress
    checks: tuple[StatusCheck, ...] | Unknown = ()
    agentless: bool = False  # it has the cluster's tags but runs no agent; its other settings are then ignored


@dataclass(frozen=True, slots=True)
class AwsSettings:
    """All the settings that the hazards are judged by."""

    groups: tuple[GroupSettings, ...]
    launches_first: bool | Unknown = False  # the account setting `launchBeforeTerminate`
    agent_port: int = 9379  # of the agent's HTTP server
    agent_tls: bool = False  # the agent's HTTP server uses TLS
    named_hooks: tuple[str, ...] = ()  # `autoscaling.hooks`


# ---- what is harmful ------------------------------------------------------------------------------------------------


Command = tuple[str, ...]

TERMINATE = "terminate-instance-in-auto-scaling-group"


@dataclass(frozen=True, slots=True)
class HazardRow:
    """A row of the table `HAZARDS`."""

    hazard: Hazard
    reads: frozenset[Source]  # the verdict is unknown if one of these could not be read
    consequence: str
    # Yields a pair for each harmful setting of a group: the fact in words, and the command that fixes it.
    facts: Callable[[GroupSettings, AwsSettings], Iterable[tuple[str, Command]]]
    severe: bool = True  # see `AccountFinding.severe`


def found(seen: AwsSettings | Unknown) -> tuple[AccountFinding, ...]:
    """Return every harmful setting, in the order of the table."""
    if isinstance(seen, Unknown):
        return ()
    return tuple(
        AccountFinding(
            row.hazard, fact, row.consequence, f"as {who_may_run(fix)}, fix that", fix, row.severe, group=group.name
        )
        for row in HAZARDS
        for group in seen.groups
        # A group without an agent is judged only by the row AGENTLESS, and any other group only by the other rows.
        if group.agentless == (row.hazard is Hazard.AGENTLESS)
        for fact, fix in row.facts(group, seen)
    )


def who_may_run(fix: Iterable[str]) -> str:
    """Return whose credentials this command needs. An operator has the rights of `iam-policy --for operator`."""
    allowed_to_operators = {"cancel-instance-refresh", TERMINATE}
    return "an AWS administrator" if allowed_to_operators.isdisjoint(fix) else "an operator"


def unread(seen: AwsSettings) -> Mapping[Source, Unknown]:
    """Return the sources that could not be read, each with its first error."""
    # A source counts as unread if it has failed for any one group.
    read: list[tuple[Source, object]] = [(Source.ACCOUNT, seen.launches_first)]
    for group in seen.groups:
        read += [
            (Source.HOOKS, group.has_terminating_hook),
            (Source.REFRESHES, group.refreshes),
            (Source.CHECKS, group.checks),
        ]
    # In reverse order, the first error of a source overwrites its later ones.
    return {source: value for source, value in reversed(read) if isinstance(value, Unknown)}


def unread_settings(seen: AwsSettings | Unknown) -> dict[str, Unknown]:
    """Return why each unread AWS setting is unknown, by its name. If none was read, the one key is "settings"."""
    return {"settings": seen} if isinstance(seen, Unknown) else {str(what): why for what, why in unread(seen).items()}


def by_reason(missing: Iterable[tuple[str, Unknown]]) -> Mapping[Unknown, str]:
    """Return each distinct error with the names of all that it kept from being read, joined for one message.

    `missing` has pairs of such a name and its error.
    """
    reasons = dict[Unknown, list[str]]()
    for what, why in missing:
        reasons.setdefault(why, []).append(what)
    return {why: ", ".join(what) for why, what in reasons.items()}


def verdicts(seen: AwsSettings) -> Mapping[Hazard, bool | None]:
    """Return whether each hazard is present in any group.

    None means unknown: nothing was found, but one of the hazard's sources could not be read.
    """
    missing = set(unread(seen))
    not_found = {row.hazard: None if row.reads & missing else False for row in HAZARDS}
    return not_found | {Hazard(finding.check): True for finding in found(seen)}


# ---- the table ------------------------------------------------------------------------------------------------------
# Each function that takes a `GroupSettings` and an `AwsSettings` is the `facts` of one row of `HAZARDS`. For each
# harmful setting, it yields the fact in words, and the command that fixes it. Its row says why the setting is harmful.


def _update(group: GroupSettings, *args: str) -> Command:
    """Return the command that changes the group's settings."""
    return _aws("autoscaling", "update-auto-scaling-group", "--auto-scaling-group-name", group.name, *args)


def _aws(*args: str) -> Command:
    return "aws", *args


def _application_checks(group: GroupSettings, seen: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield each check that probes anything but the agent's /livez.

    /livez passes while the agent's loop runs, even without a quorum. Any other check may fail on all members at once.
    No fix edits the check itself, because other fleets may use it.
    """
    livez = ("https" if seen.agent_tls else "http", seen.agent_port, "/livez")
    for check in () if isinstance(group.checks, Unknown) else group.checks:
        if (check.protocol.lower(), check.port, check.path) != livez:
            scope, command = _scope_and_fix(check, group.name)
            yield f"application status check {check.id} ({check.protocol}, :{check.port}{check.path}) {scope}", command


def _scope_and_fix(check: StatusCheck, group: str) -> tuple[str, Command]:
    """Return which instances the check probes, in words, and the command to run next."""
    # The group's own tag concerns no other fleet, so the check can simply be taken off that tag.
    if own_tag(group) in check.tags:
        return f"probes every instance of {group}, new ones included", _disassociate(check, [own_tag(group)])

    # Suppressing the check affects only the named instances. That is the whole fix if no tag applies it to new ones.
    current = f"probes {', '.join(check.instances)} of {group}"
    suppress = _aws("ec2", "enable-application-status-check-suppression", "--instance-ids", *check.instances)
    if not check.tags:
        return current, suppress

    # Any other tag may be shared with other fleets. So the current instances are protected by a suppression first.
    # Only when none is left does the advice take the check off that tag, with a warning.
    future = f"every new instance of {group} with the tag {one_of(map('='.join, check.tags))}"
    if check.instances:
        then = "The command protects only the current instances: run `doctor` afterwards for the permanent fix"
        return f"{current}, and {future}. {then}", suppress

    warning = (
        "The command also removes the check from OTHER FLEETS with that tag: associate it with them by another tag "
        f"first, or remove the tag from {group} and its instances instead"
    )
    return f"will probe {future}. {warning}", _disassociate(check, check.tags)


def _disassociate(check: StatusCheck, tags: Iterable[tuple[str, str]]) -> Command:
    """Return the command that disassociates the tags. It uses JSON: a tag may contain the CLI shorthand's , and =."""
    targets = json.dumps([{"Key": key, "Value": value} for key, value in tags], separators=(",", ":"))
    which = ("--application-status-check-id", check.id, "--target-tag-associations", targets)
    return _aws("ec2", "disassociate-application-status-check", *which)


def _balancer_checks(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield a finding if the group replaces the instances that fail a load balancer's health check."""
    harmful = group.health_checks & {"ELB", "VPC_LATTICE"}
    if harmful:
        kept = ",".join(sorted(group.health_checks - harmful)) or "EC2"
        fact = f"group {group.name} uses {all_of(sorted(harmful))} health checks to judge its instances"
        yield fact, _update(group, "--health-check-type", kept)


def _policy(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield a finding if the group's instance maintenance policy replaces several instances at once."""
    at_once = 0 if group.policy is None else group.policy.at_once(group.desired)
    if group.policy is not None and at_once > 1:
        fact = f"the maintenance policy of group {group.name} ({group.policy.least} to {group.policy.most} % healthy)"
        policy = f"MinHealthyPercentage={ADVISED.least},MaxHealthyPercentage={ADVISED.most}"
        yield f"{fact} replaces {at_once} instances at once", _update(group, "--instance-maintenance-policy", policy)


def _refreshes(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield each refresh in progress whose own range replaces several instances at once."""
    default = group.policy or DEFAULT_RANGE
    for refresh in () if isinstance(group.refreshes, Unknown) else group.refreshes:
        least = default.least if refresh.least is None else refresh.least
        most = default.most if refresh.most is None else refresh.most
        at_once = HealthyRange(least, most).at_once(group.desired)

        # A refresh without a range of its own follows the group's policy, which `_policy` reports already.
        has_own_range = refresh.least is not None or refresh.most is not None
        if at_once > 1 and has_own_range:
            fact = f"instance refresh {refresh.id} of group {group.name} replaces {at_once} instances at once"
            yield fact, _aws("autoscaling", "cancel-instance-refresh", "--auto-scaling-group-name", group.name)


def _without_hook(group: GroupSettings, seen: AwsSettings, fact: str) -> Iterator[tuple[str, Command]]:
    """Yield the fact, with the command that adds a terminating hook, if the group is known to have none for the agent.

    `fact` names a setting that replaces healthy instances. With the hook that is harmless, because the agent delays
    the termination while its member is needed.
    """
    if group.has_terminating_hook is not False:
        return

    name = "terminating"
    lack = f"group {group.name} has no terminating hook"
    if seen.named_hooks:
        # Other software may have a hook of the usual name, which the command would overwrite.
        name = "etcd-asg-agent-terminating"
        lack += f" that autoscaling.hooks names (that setting must also name the new hook, {name})"

    hook = ("--lifecycle-hook-name", name, "--default-result", "ABANDON", "--heartbeat-timeout", "3600")
    where = ("--auto-scaling-group-name", group.name, *hook)
    transition = ("--lifecycle-transition", "autoscaling:EC2_INSTANCE_TERMINATING")
    yield f"{fact}, and {lack}", _aws("autoscaling", "put-lifecycle-hook", *where, *transition)


def _rebalancing(group: GroupSettings, seen: AwsSettings) -> Iterator[tuple[str, Command]]:
    if group.rebalances:
        yield from _without_hook(group, seen, "capacity rebalancing replaces spot instances that may be interrupted")


def _lifetime(group: GroupSettings, seen: AwsSettings) -> Iterator[tuple[str, Command]]:
    if group.max_lifetime_s:
        days = group.max_lifetime_s / 86400
        yield from _without_hook(group, seen, f"instances are replaced after {days:g} day{'s' * (days != 1)}")


def _launch_first(group: GroupSettings, seen: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield a finding if the account's setting decides how this group replaces, because the group has no policy."""
    if seen.launches_first is True and group.policy is None:
        fact = "the account setting launchBeforeTerminate decides how instances are replaced"
        yield from _without_hook(group, seen, fact)


def _zonal_shift(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    if group.replaces_in_a_shifted_zone:
        policy = "ZonalShiftEnabled=true,ImpairedZoneHealthCheckBehavior=IgnoreUnhealthy"
        fact = f"group {group.name} has zonal shift enabled, and replaces unhealthy instances in the shifted zone"
        yield fact, _update(group, "--availability-zone-impairment-policy", policy)


def _capacity_unit(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield a finding if the desired capacity is no number of instances. The fix is for the group or an instance."""
    if group.uncounted is not None and group.weighted:
        # The group sets no weights any more, but these instances keep the weight that they were launched with. The
        # command replaces only the first of them. Its replacement gets a weight of 1.
        replace = ("--instance-id", group.weighted[0], "--no-should-decrement-desired-capacity")
        fact = f"group {group.name}: {group.uncounted}, because {', '.join(group.weighted)} had a weight at launch"
        yield fact, _aws("autoscaling", TERMINATE, *replace)
    elif group.uncounted is not None:
        unit = (
            ("--mixed-instances-policy", group.unweighted) if group.unweighted else ("--desired-capacity-type", "units")
        )
        # The group's sizes are still in the old unit, such as vCPUs. So the command also sets the desired capacity to
        # the present number of instances, and lowers the minimum, which may be above that number.
        size = ("--min-size", "0", "--desired-capacity", str(group.desired))
        yield f"group {group.name}: {group.uncounted}", _update(group, *unit, *size)


def _agentless(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    """Yield the finding for an agentless group; `found` passes no other. The operator fills in KEY with a tag's key."""
    fact = f"group {group.name} has the cluster's tags and no agent: remove a tag (KEY) from it and its instances"
    tag = aws_fields(ResourceId=group.name, ResourceType="auto-scaling-group", Key="KEY")
    yield fact, _aws("autoscaling", "delete-tags", "--tags", tag)


def _deletion(group: GroupSettings, _: AwsSettings) -> Iterator[tuple[str, Command]]:
    if group.deletion_protection == "none":
        fact = f"group {group.name} has no deletion protection"
        yield fact, _update(group, "--deletion-protection", "prevent-all-deletion")


_TOO_EARLY = (
    "an old member is terminated as soon as its replacement runs, before the replacement is a voter: "
    "a few replacements in a row cost the quorum"
)

HAZARDS = (
    HazardRow(
        Hazard.APPLICATION_CHECK,
        frozenset({Source.CHECKS}),
        "if the quorum is lost, no member passes that check: all are terminated, with their disks",
        _application_checks,
    ),
    HazardRow(
        Hazard.BALANCER_CHECK,
        frozenset({Source.GROUP}),
        "if the quorum is lost, no member passes the load balancer's check: all are terminated, with their disks",
        _balancer_checks,
    ),
    HazardRow(
        Hazard.MAINTENANCE_POLICY,
        frozenset({Source.GROUP}),
        "the next refresh, or a few unhealthy instances, can terminate several voters at once: the quorum is lost, "
        "unless terminating hooks last until the replacements are voters",
        _policy,
    ),
    HazardRow(
        Hazard.REFRESH,
        frozenset({Source.REFRESHES}),
        "several voters are terminated at once: the quorum is lost, "
        "unless terminating hooks last until the replacements are voters",
        _refreshes,
    ),
    HazardRow(Hazard.REBALANCING, frozenset({Source.GROUP, Source.HOOKS}), _TOO_EARLY, _rebalancing, severe=False),
    HazardRow(Hazard.LIFETIME, frozenset({Source.GROUP, Source.HOOKS}), _TOO_EARLY, _lifetime, severe=False),
    HazardRow(
        Hazard.LAUNCH_FIRST,
        frozenset({Source.ACCOUNT, Source.HOOKS}),
        _TOO_EARLY,
        _launch_first,
        severe=False,
    ),
    HazardRow(
        Hazard.ZONAL_SHIFT,
        frozenset({Source.GROUP}),
        "while traffic is shifted away from a zone, its member is replaced in another one: "
        "two voters share a zone, and the next outage affects both",
        _zonal_shift,
        severe=False,
    ),
    HazardRow(
        Hazard.CAPACITY_UNIT,
        frozenset({Source.GROUP}),
        "if an instance counts as more than one unit, the desired number of members is unknown: "
        "the agent forms no cluster, and keeps the current number of voters",
        _capacity_unit,
    ),
    HazardRow(
        Hazard.AGENTLESS,
        frozenset({Source.GROUP}),
        "a lost quorum is not recovered automatically: the agents wait for a report from each of its instances",
        _agentless,
    ),
    HazardRow(
        Hazard.DELETION,
        frozenset({Source.GROUP}),
        "one command deletes the group and terminates every member",
        _deletion,
        severe=False,
    ),
)
