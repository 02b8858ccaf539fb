"""Creates a lab's network, bucket, launch template and groups through the ordinary AWS APIs.

Every client is given its credentials and region. A client that looked them up could connect to an address outside
loopback.
"""

import json
from collections.abc import Mapping
from functools import cache
from typing import Any

import boto3
from botocore.config import Config

from agent.aws.permissions import HOLDERS_ACCOUNT, Scope, policy
from agent.model.aws.ebs import Owner
from agent.model.hold import HOLD_TAG
from agent.settings.schema import OWN_ACCOUNT
from lab.addresses import Block
from lab.aws.ec2.launch_volumes import TWO_VOLUMES
from lab.aws.ec2.user_data import user_data_with
from lab.spec import OPERATOR_KEY, REGION, ROLE, ZONES, LabSpec, shares

IMAGE = "ami-0000000000000001a"
HOOKS = (("launching", "EC2_INSTANCE_LAUNCHING", "ABANDON"), ("terminating", "EC2_INSTANCE_TERMINATING", "ABANDON"))
"""The name, transition and default result of each of the Terraform module's lifecycle hooks."""
LAUNCH_FIRST = {"MinHealthyPercentage": 100, "MaxHealthyPercentage": 110}


TRUST = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}],
}
OPERATOR = {"aws_access_key_id": OPERATOR_KEY, "aws_secret_access_key": "lab"}


def client(service: str, endpoint: str, keys: Mapping[str, str] | None = None, region: str = REGION) -> Any:
    """Return a boto3 client for the emulated AWS that never retries. `keys` defaults to the operator's."""
    return _session().client(  # type: ignore[call-overload]
        service,
        endpoint_url=endpoint,
        region_name=region,
        config=Config(proxies={}, connect_timeout=2, read_timeout=30, retries={"total_max_attempts": 1}),
        **(keys or OPERATOR),
    )


@cache
def _session() -> boto3.session.Session:
    """Return the shared session, so that botocore loads its large data files only once."""
    return boto3.session.Session()


def create_resources(endpoint: str, spec: LabSpec, subnets: Mapping[str, str], target_groups: list[str]) -> None:
    """Create the role, the bucket and the launch template, and then the groups at their desired capacity."""
    if spec.enforces_iam:
        client("iam", endpoint).create_role(RoleName=ROLE, AssumeRolePolicyDocument=json.dumps(TRUST))
        grant(endpoint, spec)
    s3 = client("s3", endpoint)
    s3.create_bucket(Bucket=spec.bucket, CreateBucketConfiguration={"LocationConstraint": REGION})
    if spec.keeps_versions:
        s3.put_bucket_versioning(Bucket=spec.bucket, VersioningConfiguration={"Status": "Enabled"})
    create_groups(endpoint, spec, subnets, target_groups)


def create_groups(
    endpoint: str, spec: LabSpec, subnets: Mapping[str, str], target_groups: list[str], **in_template: Any
) -> None:
    """Create a cluster's launch template, with these further fields, and its groups."""
    template = client("ec2", endpoint).create_launch_template(
        LaunchTemplateName=spec.cluster,
        LaunchTemplateData=_template(spec) | in_template,
    )["LaunchTemplate"]["LaunchTemplateId"]
    autoscaling = client("autoscaling", endpoint)
    group_only = {**_owner(spec).tags, **({HOLD_TAG: spec.hold} if spec.hold else {})}
    for name, zones, size in zip(spec.group_names, _zones(spec), shares(spec.instances, spec.asgs), strict=True):
        autoscaling.create_auto_scaling_group(
            AutoScalingGroupName=name,
            MinSize=0,
            MaxSize=spec.max_size,
            DesiredCapacity=size,
            VPCZoneIdentifier=",".join(subnets[zone] for zone in zones),
            LaunchTemplate={"LaunchTemplateId": template, "Version": "$Latest"},
            TargetGroupARNs=target_groups,
            LifecycleHookSpecificationList=_hooks(spec),
            DeletionProtection="prevent-all-deletion",  # without it, `status` shows a hazard after a minute
            **({"InstanceMaintenancePolicy": LAUNCH_FIRST} if spec.launches_first else {}),
            Tags=[
                _tag(name, "etcd-cluster", spec.cluster),
                _tag(name, "Name", f"{spec.cluster}-etcd"),
                *(_tag(name, key, value) | {"PropagateAtLaunch": False} for key, value in group_only.items()),
            ],
        )


def add_template_version(endpoint: str, spec: LabSpec) -> None:
    """Add a version to the launch template. The groups launch from it; running instances stay as they are."""
    ec2 = client("ec2", endpoint)
    ec2.create_launch_template_version(LaunchTemplateName=spec.cluster, LaunchTemplateData=_template(spec))


def _template(spec: LabSpec) -> dict[str, Any]:
    kept = {"UserData": user_data_with({"volumes": {"kept": True}}), "BlockDeviceMappings": TWO_VOLUMES[:1]}
    return {"ImageId": IMAGE, "InstanceType": "t3.micro", **(kept if spec.kept_volumes else {})}


def _storage(spec: LabSpec) -> dict[str, Any]:
    return {"bucket": spec.bucket, "prefix": spec.prefix, **spec.settings.get("storage", {})}


def _owner(spec: LabSpec) -> Owner:
    """Return the cluster's name and its place in S3, as the agents' settings have them."""
    storage = _storage(spec)
    return Owner.of(spec.name_in_settings, storage["bucket"], storage["prefix"])


def grant(endpoint: str, spec: LabSpec, role: str = ROLE) -> None:
    """Give the instances' role the policy that `iam-policy` prints for their settings."""
    storage = _storage(spec)
    cluster = _owner(spec).cluster
    tls = spec.settings.get("tls", {})
    autoscaling = spec.settings.get("autoscaling", {})
    volumes = spec.settings.get("volumes", {})
    is_kept = spec.kept_volumes or volumes.get("kept") is True
    owner = storage.get("owner", OWN_ACCOUNT)
    scope = Scope(
        storage["bucket"],
        f"{storage['prefix']}/{cluster}/".lstrip("/"),
        tags=(("etcd-cluster", spec.cluster),),
        kms_key_id=storage.get("kms_key_id", ""),
        protects=autoscaling.get("protect_voters", False),
        replaces=autoscaling.get("replace_unhealthy", False),
        zone_id=spec.settings.get("dns", {}).get("zone_id", ""),
        parameters=f"/etcd-asg-agent/{cluster}" if "ca" in (tls.get("mode"), tls.get("also")) else "",
        parameters_key_id=tls.get("kms_key_id", ""),
        target_groups=tuple(spec.settings.get("load_balancer", {}).get("target_groups", ())),
        volumes=_owner(spec) if is_kept else None,
        volumes_key_id=volumes.get("kms_key_id", ""),
        bucket_owner=HOLDERS_ACCOUNT if owner == OWN_ACCOUNT else owner,
    )
    document = json.dumps(policy(scope))
    client("iam", endpoint).put_role_policy(RoleName=role, PolicyName=ROLE, PolicyDocument=document)


def create_network(endpoint: str, block: Block) -> dict[str, str]:
    """Create the VPC, and return the IDs of its subnets by zone."""
    ec2 = client("ec2", endpoint)
    vpc = ec2.create_vpc(CidrBlock=block.cidr)["Vpc"]["VpcId"]
    return {
        zone: ec2.create_subnet(VpcId=vpc, CidrBlock=block.subnet(zone), AvailabilityZone=f"{REGION}{zone}")["Subnet"][
            "SubnetId"
        ]
        for zone in ZONES
    }


def _zones(spec: LabSpec) -> tuple[tuple[str, ...], ...]:
    """Return the zones of each group. A single group spans all zones; several groups get one each."""
    return (ZONES,) if spec.asgs == 1 else tuple((zone,) for zone in ZONES[: spec.asgs])


def _hooks(spec: LabSpec) -> list[dict[str, Any]]:
    timeouts = (spec.launch_hook_s, spec.terminate_hook_s)
    return [
        {
            "LifecycleHookName": name,
            "LifecycleTransition": f"autoscaling:{transition}",
            "HeartbeatTimeout": timeout,
            "DefaultResult": result,
        }
        for (name, transition, result), timeout in zip(HOOKS, timeouts, strict=True)
        if timeout
    ]


def _tag(group: str, key: str, value: str) -> dict[str, Any]:
    return {
        "Key": key,
        "Value": value,
        "PropagateAtLaunch": True,
        "ResourceId": group,
        "ResourceType": "auto-scaling-group",
    }
