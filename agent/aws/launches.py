"""Reads how Auto Scaling groups would launch their next instance. Changes nothing.

- Only the launch template tells the image. That of a running instance may be an earlier one.
- EC2 sends a template's user data too. The agent's description of EC2 lacks that field, so botocore drops it.
- A dry run of RunInstances would show more, but needs the right to launch.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache, partial
from typing import Any, NamedTuple, TypeVar

from agent.aws.errors import ApiCall, NotFound
from agent.aws.hazards import described_groups, hooks_of, if_permitted, refreshes_in_progress
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws.fleet import LIVE, UP, Transition
from agent.model.aws.healing import faults_of
from agent.model.aws.prerequisites import GONE, GroupLaunch, Hook, Subnet, Tags, Template
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason, known_or

T = TypeVar("T")
Raw = Mapping[str, Any]

NOT_PERMITTED = Unknown(
    UnknownReason.DENIED, "that takes the optional statement SeeLaunches (`etcd-asg-agent iam-policy` prints it)"
)
PARAMETER = "resolve:ssm:"
"""The start of an image ID that names a parameter in SSM."""


def launches_of(aws: Aws, names: Collection[str], own_hooks: Collection[str]) -> tuple[GroupLaunch, ...]:
    """Return those of the groups that want instances. `own_hooks` is the setting `autoscaling.hooks`."""
    groups = {name: raw for name, raw in described_groups(aws, names).items() if raw["DesiredCapacity"]}
    subnets = _if_permitted(partial(_subnets, aws, {each for raw in groups.values() for each in _subnet_ids(raw)}))
    template = cache(partial(_template, aws))  # the groups usually share one
    return tuple(
        GroupLaunch(
            name,
            suspended=frozenset(each["ProcessName"] for each in raw.get("SuspendedProcesses", ())),
            unwell=try_read(partial(_unwell, aws, raw)) if raw.get("SuspendedProcesses") else (),
            templates=_if_permitted(partial(_templates, aws, raw, template)),
            has_warm_instances=bool(raw.get("WarmPoolSize")),
            subnets=subnets if isinstance(subnets, Unknown) else tuple(subnets[each] for each in _subnet_ids(raw)),
            tags=_tags(tag for tag in raw.get("Tags", ()) if tag.get("PropagateAtLaunch")),
            hooks=try_read(partial(_hooks, aws, name, own_hooks)),
            target_groups=tuple(raw.get("TargetGroupARNs", ())),
        )
        for name, raw in sorted(groups.items())
    )


def _unwell(aws: Aws, group: Raw) -> tuple[str, ...]:
    """Ask EC2 too: while HealthCheck is suspended, the group calls a stopped instance healthy."""
    health = {each["InstanceId"]: each["HealthStatus"].lower() for each in group.get("Instances", ())}
    which = ("tag:aws:autoscaling:groupName", [group["AutoScalingGroupName"]])
    unwell = []
    for reservation in _filtered(aws, "DescribeInstances", "Reservations", *which):
        for instance in reservation["Instances"]:
            name = instance["InstanceId"]
            state = instance["State"]["Name"]
            is_well = state in UP and health.get(name) == "healthy"
            if name in health and state in LIVE and not is_well:
                unwell.append(name)

    return tuple(sorted(unwell))


def _hooks(aws: Aws, group: str, own_hooks: Collection[str]) -> tuple[Hook, ...]:
    return tuple(
        Hook(
            raw["LifecycleHookName"],
            Transition(raw["LifecycleTransition"]),
            raw["HeartbeatTimeout"],
            raw["DefaultResult"],
        )
        for raw in hooks_of(aws, group)
        if raw["LifecycleHookName"] in own_hooks or not own_hooks
    )


def _subnet_ids(group: Raw) -> list[str]:
    return str(group.get("VPCZoneIdentifier") or "").replace(",", " ").split()


def _subnets(aws: Aws, ids: Collection[str]) -> dict[str, Subnet]:
    subnets = {each: Subnet(each, exists=False) for each in ids}
    for raw in _filtered(aws, "DescribeSubnets", "Subnets", "subnet-id", ids):
        is_full = raw.get("AvailableIpAddressCount") == 0 and not raw.get("Ipv6Native")  # EC2 counts only IPv4
        subnets[raw["SubnetId"]] = Subnet(raw["SubnetId"], is_full=is_full)
    return subnets


# ---- launch templates ------------------------------------------------------------------------------------------------


class _Choice(NamedTuple):
    """A version of a launch template, as a group names it."""

    id: str  # "": it gives only the name
    name: str
    version: str
    image: str  # in place of the template's; "": none


def _templates(aws: Aws, group: Raw, read: Callable[[_Choice], Template]) -> tuple[Template, ...] | Unknown:
    templates = tuple(map(read, _choices(group)))
    if not templates:
        return Unknown(UnknownReason.OURS, "the group has a launch configuration, which is not checked")
    if any(fault for template in templates for fault in faults_of(template)):
        # A refresh launches from its desired configuration, which becomes the group's only at its end.
        for refresh in refreshes_in_progress(aws, group["AutoScalingGroupName"]):
            if refresh.get("DesiredConfiguration") and refresh["Status"] != "RollbackInProgress":
                return tuple(map(read, _choices(refresh["DesiredConfiguration"])))
    return templates


def _choices(configuration: Raw) -> list[_Choice]:
    """Return each template from which a group, or a refresh's desired configuration, may launch."""
    mixed = (configuration.get("MixedInstancesPolicy") or {}).get("LaunchTemplate") or {}
    default = mixed.get("LaunchTemplateSpecification") or configuration.get("LaunchTemplate")
    choices = set()
    for override in mixed.get("Overrides") or [{}]:
        if named := override.get("LaunchTemplateSpecification") or default:
            which = named.get("LaunchTemplateId", ""), named.get("LaunchTemplateName", "")
            choices.add(_Choice(*which, named.get("Version") or "$Default", override.get("ImageId", "")))
    return sorted(choices)


def _template(aws: Aws, choice: _Choice) -> Template:
    name = f"{choice.name or choice.id} (version {choice.version})"
    data = _template_data(aws, choice)
    if data is None:
        return Template(name, exists=False)
    image = choice.image or data.get("ImageId", "")
    if image.startswith(PARAMETER) and not choice.image:
        resolved = known_or(try_read(partial(_template_data, aws, choice, ResolveAlias=True)), None) or data
        image = resolved["ImageId"]
    for_instances = (each for each in data.get("TagSpecifications", ()) if each.get("ResourceType") == "instance")
    return Template(
        name,
        image=image,
        image_state=_if_permitted(partial(_image_state, aws, image)),
        missing_security_groups=_if_permitted(partial(_missing_security_groups, aws, data)),
        missing_key_pairs=_if_permitted(partial(_missing_key_pairs, aws, data)),
        serves_metadata=data.get("MetadataOptions", {}).get("HttpEndpoint") != "disabled",
        tags=_tags(tag for instance in for_instances for tag in instance.get("Tags", ())),
    )


def _template_data(aws: Aws, choice: _Choice, **options: bool) -> Raw | None:
    request = ApiCall("ec2", "DescribeLaunchTemplateVersions")
    which = {"LaunchTemplateId": choice.id} if choice.id else {"LaunchTemplateName": choice.name}
    version = _only(items(aws, request, "LaunchTemplateVersions", Versions=[choice.version], **which, **options))
    return None if version is None else version.get("LaunchTemplateData", {})


def _image_state(aws: Aws, image: str) -> str | Unknown:
    """A deprecated image still launches. A disabled one is listed to tell it from a deregistered one."""
    if not image.startswith("ami-"):
        return Unknown(UnknownReason.DENIED, f"EC2 did not resolve {image!r}; a parameter takes ssm:GetParameters")
    request = ApiCall("ec2", "DescribeImages")
    described = _only(items(aws, request, "Images", ImageIds=[image], IncludeDeprecated=True, IncludeDisabled=True))
    return GONE if described is None else str(described["State"])


def _missing_security_groups(aws: Aws, data: Raw) -> tuple[str, ...]:
    wanted = set(data.get("SecurityGroupIds", ()))
    for interface in data.get("NetworkInterfaces", ()):
        wanted.update(interface.get("Groups", ()))
    existing = _filtered(aws, "DescribeSecurityGroups", "SecurityGroups", "group-id", wanted)
    return tuple(sorted(wanted - {each["GroupId"] for each in existing}))


def _missing_key_pairs(aws: Aws, data: Raw) -> tuple[str, ...]:
    wanted = (data["KeyName"],) if data.get("KeyName") else ()
    return () if _filtered(aws, "DescribeKeyPairs", "KeyPairs", "key-name", wanted) else wanted


# ---- calls -----------------------------------------------------------------------------------------------------------


def _filtered(aws: Aws, operation: str, answer: str, name: str, values: Collection[str]) -> list[Raw]:
    """Describe by a filter: by IDs, one that is missing would fail the whole call."""
    if not values:
        return []
    return list(items(aws, ApiCall("ec2", operation), answer, Filters=[{"Name": name, "Values": sorted(values)}]))


def _only(listing: Iterable[Raw]) -> Raw | None:
    """Return the one item, or None. For what is gone, EC2 may answer with an empty list or with an error."""
    try:
        return next(iter(listing), None)
    except NotFound:
        return None


def _if_permitted(read: Callable[[], T]) -> T | Unknown:
    return if_permitted(read, NOT_PERMITTED)


def _tags(listed: Iterable[Raw]) -> Tags:
    return frozenset((tag["Key"], tag.get("Value", "")) for tag in listed)
