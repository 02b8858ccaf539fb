"""AWS settings that moto lacks and that terminate or replace instances. They are stored and listed.

Only a maintenance policy and a refresh's warm-up have an effect. The state is kept on moto's backend and is reset with
it. Group settings become attributes of moto's groups, which moto then lists like its own.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any
from xml.etree import ElementTree

from moto.autoscaling.models import autoscaling_backends

from lab.aws.calls import Call
from lab.aws.refusals.ec2 import Reply
from lab.spec import ACCOUNT, REGION

Sent = Mapping[str, str]
DEFAULTS = {"deletion_protection": "none", "health_check_grace_period": 0}
"""The defaults of the API that moto lacks or has otherwise."""


@dataclass
class State:
    """The settings made since the lab started."""

    groups: dict[str, dict[str, Any]] = field(default_factory=dict)
    """By group, then by moto's attribute name."""
    account: dict[str, str] = field(default_factory=lambda: {"launchBeforeTerminate": "disabled"})
    checks: dict[str, dict[str, Any]] = field(default_factory=dict)
    associations: list[dict[str, str]] = field(default_factory=list)
    suppressed: set[str] = field(default_factory=set)
    """The instances whose application status checks are suppressed. The lab never runs a check."""
    numbers: count[int] = field(default_factory=lambda: count(1))


def answer(call: Call, sent: Sent) -> Reply | None:
    """Return the response to a call that moto lacks. For any other call, record what moto drops and return None."""
    if call.service not in ("ec2", "autoscaling"):
        return None

    backend = autoscaling_backends[ACCOUNT][REGION]
    state: State = vars(backend).setdefault("_features", State())
    if call.operation in ("CreateAutoScalingGroup", "UpdateAutoScalingGroup"):
        state.groups.setdefault(sent["AutoScalingGroupName"], dict(DEFAULTS)).update(_settings(sent))
    if call.service == "autoscaling":  # a new group has its settings from the next call on
        for name, group in backend.autoscaling_groups.items():
            vars(group).update(state.groups.get(name, {}))

    answered = ANSWERS.get(call.operation)
    if answered is None:
        return None

    members = "item" if call.service == "ec2" else "member"
    found = _to_xml(f"{call.operation}Response", answered(state, sent), members)
    if call.service == "autoscaling":
        found = f"<{call.operation}Response>{found.replace('Response>', 'Result>')}</{call.operation}Response>"

    return 200, found.encode()


def _settings(sent: Sent) -> dict[str, Any]:
    """Return the group settings in the request that moto drops."""
    found: dict[str, Any] = {}
    policy = _below("InstanceMaintenancePolicy", sent)
    if policy:
        cleared = "-1" in policy.values()
        found["instance_maintenance_policy"] = None if cleared else {name: int(each) for name, each in policy.items()}

    zones = _below("AvailabilityZoneImpairmentPolicy", sent)
    if zones:
        enabled = zones.get("ZonalShiftEnabled") == "true"
        found["availability_zone_impairment_policy"] = {**zones, "ZonalShiftEnabled": enabled}
    if "CapacityRebalance" in sent:
        found["capacity_rebalance"] = sent["CapacityRebalance"] == "true"
    if "MaxInstanceLifetime" in sent:
        found["max_instance_lifetime"] = int(sent["MaxInstanceLifetime"])
    if "HealthCheckGracePeriod" in sent:
        found["health_check_grace_period"] = int(sent["HealthCheckGracePeriod"])
    if "DefaultInstanceWarmup" in sent:
        warmup = int(sent["DefaultInstanceWarmup"])
        found["default_instance_warmup"] = None if warmup < 0 else warmup
    if "DeletionProtection" in sent:
        found["deletion_protection"] = sent["DeletionProtection"]

    return found


def _below(name: str, sent: Sent) -> dict[str, str]:
    return {key.removeprefix(f"{name}."): value for key, value in sent.items() if key.startswith(f"{name}.")}


# ---- Auto Scaling ---------------------------------------------------------------------------------------------------


def _put_account_setting(state: State, sent: Sent) -> Mapping[str, Any]:
    state.account[sent["Name"]] = sent["Value"]
    return {}


def _account_settings(state: State, _: Sent) -> Mapping[str, Any]:
    return {"Settings": [{"Name": name, "Value": value} for name, value in state.account.items()]}


# ---- EC2 ------------------------------------------------------------------------------------------------------------


def _create_check(state: State, sent: Sent) -> Mapping[str, Any]:
    name = f"asc-{next(state.numbers):017x}"
    names = {"Aggregation": "aggregation", "Protocol": "protocol", "Port": "port", "Path": "path"}
    given = {names[each]: value for each, value in sent.items() if each in names}
    state.checks[name] = {"applicationStatusCheckId": name, "aggregation": "included", **given}
    return {"applicationStatusCheck": state.checks[name]}


def _associate(state: State, sent: Sent) -> Mapping[str, Any]:
    state.associations.extend(_targets(sent))
    return {}


def _disassociate(state: State, sent: Sent) -> Mapping[str, Any]:
    named = list(_targets(sent))
    state.associations = [association for association in state.associations if association not in named]
    return {}


def _targets(sent: Sent) -> Iterator[dict[str, str]]:
    check = {"applicationStatusCheckId": sent["ApplicationStatusCheckId"]}
    number = 1
    while f"TargetTagAssociation.{number}.Key" in sent:
        tag = _below(f"TargetTagAssociation.{number}", sent)
        yield {**check, "associationType": "tag", "key": tag["Key"], "value": tag["Value"]}
        number += 1
    yield from ({**check, "associationType": "instance-id", "value": each} for each in _instances(sent))


def _checks(state: State, _: Sent) -> Mapping[str, Any]:
    return {"applicationStatusCheckSet": list(state.checks.values())}


def _associations(state: State, _: Sent) -> Mapping[str, Any]:
    return {"associationSet": state.associations}


def _suppress(state: State, sent: Sent) -> Mapping[str, Any]:
    state.suppressed.update(_instances(sent))
    return {"successfulResultSet": [{"instanceId": each} for each in _instances(sent)]}


def _statuses(state: State, sent: Sent) -> Mapping[str, Any]:
    statuses = {each: "suppressed" if each in state.suppressed else "ok" for each in _instances(sent)}
    found = [{"instanceId": each, "applicationStatus": {"status": status}} for each, status in statuses.items()]
    return {"applicationStatusesResponseType": {"instanceSet": found}}


def _instances(sent: Sent) -> list[str]:
    return [value for name, value in sent.items() if name.startswith("InstanceId.")]


ANSWERS: Mapping[str, Callable[[State, Sent], Mapping[str, Any]]] = {
    "PutAccountSetting": _put_account_setting,
    "DescribeAccountSettings": _account_settings,
    "CreateApplicationStatusCheck": _create_check,
    "AssociateApplicationStatusCheck": _associate,
    "DisassociateApplicationStatusCheck": _disassociate,
    "EnableApplicationStatusCheckSuppression": _suppress,
    "DescribeApplicationStatus": _statuses,
    "DescribeApplicationStatusChecks": _checks,
    "DescribeApplicationStatusCheckAssociations": _associations,
}


def _to_xml(name: str, value: object, members: str) -> str:
    return ElementTree.tostring(_element(name, value, members), encoding="unicode", short_empty_elements=False)


def _element(name: str, value: object, members: str) -> ElementTree.Element:
    made = ElementTree.Element(name)
    if isinstance(value, Mapping):
        made.extend(_element(str(key), inner, members) for key, inner in value.items())
    elif isinstance(value, list):
        made.extend(_element(members, inner, members) for inner in value)
    else:
        made.text = str(value)
    return made
