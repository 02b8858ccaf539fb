"""Creates instances, target groups and hosted zones in moto."""

from datetime import timedelta
from uuid import uuid4

from agent.model.aws.dns import DnsNames
from agent.model.ids import InstanceId
from tests.kit.aws.moto_server import client


def new_instance() -> InstanceId:
    (launched,) = client("ec2").run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1)["Instances"]
    return InstanceId(launched["InstanceId"])


def new_target_group() -> str:
    vpc = client("ec2").describe_vpcs()["Vpcs"][0]["VpcId"]
    made = client("elbv2").create_target_group(Name=uuid4().hex, Protocol="TCP", Port=2379, VpcId=vpc)
    return str(made["TargetGroups"][0]["TargetGroupArn"])


NAMES = DnsNames("etcd.example.internal.", timedelta(seconds=30))


def new_zone() -> str:
    made = client("route53").create_hosted_zone(Name="example.internal", CallerReference=uuid4().hex)
    return str(made["HostedZone"]["Id"]).rpartition("/")[2]
