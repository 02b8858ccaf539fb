"""The requests that IAM authorizes for a call about instances, volumes or tags: one per resource, with its keys.

The condition keys come from AWS's "Actions, resources, and condition keys for Amazon EC2".
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from lab.aws.calls import Call
from lab.aws.iam.policies import Request
from lab.spec import ACCOUNT, REGION

Context = dict[str, Sequence[str]]
OPERATIONS = frozenset(
    {"CreateVolume", "AttachVolume", "DetachVolume", "DeleteVolume", "CreateTags", "DeleteTags"}
    | {"StartInstances", "StopInstances", "RebootInstances", "TerminateInstances"}
)
ROLE_ID = "AROALAB"


def of(call: Call, sent: Mapping[str, str], ec2: Any, common: Context) -> Iterator[Request]:
    """Yield every request that must be allowed."""
    action = f"ec2:{call.operation}"
    caller = {"ec2:sourceinstancearn": [_arn(call.caller)], "aws:userid": [f"{ROLE_ID}:{call.caller}"]}
    context: Context = {**common, **caller, **_requested_tags(sent)}
    if call.operation == "CreateVolume":
        yield from _creating(sent, context)
        return

    named = [value for name, value in sent.items() if name.startswith(("VolumeId", "InstanceId", "ResourceId."))]
    attachment = getattr(ec2.volumes.get(sent.get("VolumeId")), "attachment", None)
    if call.operation == "DetachVolume" and "InstanceId" not in sent and attachment is not None:
        named.append(attachment.instance.id)

    for each in named:
        yield Request(action, _arn(each), {**context, **_of_resource(each, ec2)})


def _creating(sent: Mapping[str, str], context: Context) -> Iterator[Request]:
    """Yield the requests of a CreateVolume: for the volume, and for its snapshot, tags and KMS key if it has them."""
    given = {
        "ec2:availabilityzone": sent.get("AvailabilityZone"),
        "ec2:encrypted": sent.get("Encrypted", "false"),
        "ec2:volumetype": sent.get("VolumeType", "gp2"),
        "ec2:volumesize": sent.get("Size"),
        "ec2:parentsnapshot": sent.get("SnapshotId") and _arn(sent["SnapshotId"]),
    }
    volume = {**context, **{key: [value] for key, value in given.items() if value}}
    yield Request("ec2:CreateVolume", _arn("*"), volume)
    if "SnapshotId" in sent:
        yield Request("ec2:CreateVolume", _arn(sent["SnapshotId"]), context)
    if "aws:tagkeys" in context:
        yield Request("ec2:CreateTags", _arn("*"), {**volume, "ec2:createaction": ["CreateVolume"]})
    if sent.get("KmsKeyId", "").startswith("arn:"):
        for action in ("kms:GenerateDataKeyWithoutPlaintext", "kms:CreateGrant"):
            yield on_a_key(action, sent["KmsKeyId"], context)


def on_a_key(action: str, key: str, context: Context) -> Request:
    """Return a request that EC2 makes to KMS in the caller's name."""
    through = {"kms:viaservice": [f"ec2.{REGION}.amazonaws.com"], "kms:grantisforawsresource": ["true"]}
    return Request(action, key, {**context, **through})


def _requested_tags(sent: Mapping[str, str]) -> Context:
    keys = {name.removesuffix("Key"): key for name, key in sent.items() if "Tag." in name and name.endswith(".Key")}
    tags = {f"aws:requesttag/{key}".lower(): [sent.get(f"{name}Value", "")] for name, key in keys.items()}
    return {**tags, "aws:tagkeys": list(keys.values())} if keys else {}


def _of_resource(resource_id: str, ec2: Any) -> Context:
    """Return the condition keys of an instance or a volume, or none if it does not exist."""
    is_instance = resource_id.startswith("i-")
    found = ec2.get_instance_by_id(resource_id) if is_instance else ec2.volumes.get(resource_id)
    if found is None:
        return {}
    tags = {
        f"{prefix}:resourcetag/{tag['key']}".lower(): [tag["value"]]
        for tag in found.get_tags()
        for prefix in ("aws", "ec2")
    }
    if is_instance:
        return {**tags, "ec2:instanceid": [resource_id], "ec2:availabilityzone": [found.placement.zone]}
    encrypted = str(found.encrypted).lower()
    zone = found.availability_zone
    return {**tags, "ec2:volumeid": [resource_id], "ec2:availabilityzone": [zone], "ec2:encrypted": [encrypted]}


def _arn(resource_id: str) -> str:
    """Return the ARN of an instance, a snapshot or a volume. `*` is a volume that does not exist yet."""
    if resource_id.startswith("snap-"):
        return f"arn:aws:ec2:{REGION}::snapshot/{resource_id}"
    return f"arn:aws:ec2:{REGION}:{ACCOUNT}:{'instance' if resource_id.startswith('i-') else 'volume'}/{resource_id}"
