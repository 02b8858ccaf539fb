"""Checks the steps of docs/tasks/install.md that set up a group: its size, its policy, its tags and its endpoint.

A cluster serves without any of them, and an operator may leave one out on purpose. So each is only a warning of doctor,
and the running agent reports none. `hooks.py` has the lifecycle hooks, and `hazards.py` the settings that do harm.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from agent.aws.hazards import described_groups, healthy_range
from agent.aws.session import Aws
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, ok, unknown, warning
from agent.cli.shared.known import known
from agent.decide.formation.agentless_groups import agentless_groups_in
from agent.model.aws.ebs import Owner
from agent.model.aws.fleet import Group
from agent.model.aws.hazards import ADVISED
from agent.model.bucket.generation import GenerationRecord
from agent.model.commands import aws_fields, command_line
from agent.model.known import Unknown
from agent.model.units import all_of
from agent.settings.schema import Settings

ENDPOINT_STEP = "docs/tasks/install.md#5-create-the-client-endpoint"
LONGEST_TAG_VALUE = 256


@dataclass(frozen=True, slots=True)
class GroupSetup:
    """What the checks need of one Auto Scaling group."""

    name: str
    desired_capacity: int
    max_size: int  # in the unit of the desired capacity
    has_maintenance_policy: bool
    tags: Mapping[str, str]
    has_load_balancer: bool  # a target group or a classic load balancer is attached


def examine(settings: Settings, aws: Aws, groups: Sequence[Group]) -> Iterator[Finding]:
    return check(settings, known(lambda: read(aws, groups)))


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(aws: Aws, groups: Sequence[Group]) -> tuple[GroupSetup, ...]:
    """Return the setup of each of these groups."""
    described = described_groups(aws, [group.name for group in groups])
    return tuple(
        GroupSetup(
            name=name,
            desired_capacity=int(raw["DesiredCapacity"]),
            max_size=int(raw["MaxSize"]),
            has_maintenance_policy=healthy_range(raw) is not None,
            tags={tag["Key"]: tag.get("Value", "") for tag in raw.get("Tags", ())},
            has_load_balancer=any(raw.get(kind) for kind in ("TargetGroupARNs", "LoadBalancerNames", "TrafficSources")),
        )
        for name, raw in sorted(described.items())
    )


# ---- checking: pure --------------------------------------------------------------------------------------------------


def with_an_agent(groups: Sequence[Group], head: GenerationRecord | Unknown | None, own_group: str) -> list[Group]:
    """Return the groups without those that the cluster's record names as agentless.

    Such a group belongs to other software. A launching hook, for example, would keep its instances from service.
    """
    agentless = agentless_groups_in(head)
    # As for the agents, one agent in a recorded group shows that those groups were only slow to boot.
    if own_group in agentless:
        return list(groups)
    return [group for group in groups if group.name not in agentless]


def check(settings: Settings, groups: Sequence[GroupSetup] | Unknown) -> Iterator[Finding]:
    """Yield a warning for each step that was left out, or else one finding that all is well."""
    if isinstance(groups, Unknown):
        yield unknown("group-setup", groups, "a step of the group's setup may be missing", remedy_for(groups))
        return

    owner = Owner.of(settings.cluster.name, settings.storage.bucket, settings.storage.prefix)
    left_out: list[Finding] = []
    for group in groups:
        left_out += _maximum_size(group)
        left_out += _replacement_order(group)
        left_out += _name_tags(group, owner)
    left_out += _client_endpoint(groups, settings)

    yield from left_out
    if not left_out:
        yield ok("group-setup", "room for replacements, a maintenance policy, the name's tags and a client endpoint")


def _as_administrator(*words: str) -> str:
    return f"as an AWS administrator, run `{command_line('aws', 'autoscaling', *words)}`"


def _update(group: GroupSetup, *options: str) -> str:
    return _as_administrator("update-auto-scaling-group", "--auto-scaling-group-name", group.name, *options)


def _maximum_size(group: GroupSetup) -> Iterator[Finding]:
    """Warn unless every instance could have a replacement beside it. A hung instance counts until it is terminated."""
    needed = 2 * group.desired_capacity
    if group.max_size < needed:
        found = f"group {group.name} wants {group.desired_capacity}, and has a maximum size of {group.max_size}"
        impact = "hung instances can keep their replacements from launching, which lengthens an outage"
        yield warning("maximum-size", found, impact, _update(group, "--max-size", str(needed)))


def _replacement_order(group: GroupSetup) -> Iterator[Finding]:
    """Warn of a group without a maintenance policy. A policy that terminates first was chosen, and is no mistake."""
    if not group.has_maintenance_policy:
        found = f"group {group.name} has no instance maintenance policy"
        impact = "it may terminate a member before it launches the replacement, which leaves the cluster a voter short"
        policy = f"MinHealthyPercentage={ADVISED.least},MaxHealthyPercentage={ADVISED.most}"
        yield warning("replacement-order", found, impact, _update(group, "--instance-maintenance-policy", policy))


def _name_tags(group: GroupSetup, owner: Owner) -> Iterator[Finding]:
    """Warn if a tag by which `--cluster NAME` finds the settings is missing, or names another cluster or bucket."""
    # AWS takes no longer value, so the advice could not be followed.
    if len(owner.bucket) > LONGEST_TAG_VALUE:
        return

    missing = {key: value for key, value in owner.tags.items() if group.tags.get(key) != value}
    if missing:
        found = f"group {group.name} lacks {all_of(f'the tag {key}={value}' for key, value in missing.items())}"
        impact = f"`--cluster {owner.cluster}` may not find this cluster from an operator's own machine"
        on_group = {"ResourceType": "auto-scaling-group", "ResourceId": group.name}
        tags = (
            aws_fields(**on_group, Key=key, Value=value, PropagateAtLaunch="false") for key, value in missing.items()
        )
        yield warning("name-tags", found, impact, _as_administrator("create-or-update-tags", "--tags", *tags))


def _client_endpoint(groups: Sequence[GroupSetup], settings: Settings) -> Iterator[Finding]:
    """Warn if clients have no lasting endpoint, or if the settings do not suit the load balancer."""
    check = "client-endpoint"
    is_balanced = bool(settings.load_balancer.target_groups) or any(group.has_load_balancer for group in groups)
    if not is_balanced:
        if not settings.dns.name:
            found = "no load balancer is attached, and dns.name is not set"
            impact = "clients that know only the members' addresses lose the cluster once those are replaced"
            fix = (
                "unless your clients find the members in another way, add one of the two: in the Terraform module "
                f"with `load_balancer = true`, and otherwise as in {ENDPOINT_STEP}"
            )
            yield warning(check, found, impact, fix)
        return

    # The certificates also have `dns.name`, but the agents point that name at the members, not at the load balancer.
    if settings.tls.mode == "ca" and not settings.tls.names:
        found = "the members are behind a load balancer, and tls.names is not set"
        impact = "clients of the load balancer refuse the members' certificates"
        fix = "set tls.names to the load balancer's DNS name in the launch template, and refresh the instances"
        yield warning(check, found, impact, fix)
    if not settings.timing.drain:
        found = "the members are behind a load balancer, and timing.drain is 0"
        impact = "a terminating member stops while the load balancer still sends it clients"
        fix = 'set timing.drain = "180s" in the launch template, and refresh the instances'
        yield warning(check, found, impact, fix)
