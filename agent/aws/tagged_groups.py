"""Lists the clusters of an account and region, by the tags of their Auto Scaling groups."""

from __future__ import annotations

from agent.aws.ec2_instances import tags_of
from agent.aws.errors import ApiCall
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws.ebs import BUCKET_TAG, CLUSTER_TAG, Owner
from agent.model.settings.named_cluster import TaggedCluster


def tagged_clusters(aws: Aws) -> list[TaggedCluster]:
    """Return the clusters by name. Those in different buckets may have the same one."""
    request = ApiCall("autoscaling", "DescribeAutoScalingGroups")
    tagged = [{"Name": "tag-key", "Values": [CLUSTER_TAG]}]
    found: dict[Owner, TaggedCluster] = {}
    for group in items(aws, request, "AutoScalingGroups", Filters=tagged, MaxRecords=100):
        tags = tags_of(group)
        if CLUSTER_TAG in tags and BUCKET_TAG in tags:
            owner = Owner(tags[CLUSTER_TAG], tags[BUCKET_TAG])
            others = found[owner].groups if owner in found else ()
            account = "".join(group.get("AutoScalingGroupARN", "").split(":")[4:5])
            found[owner] = TaggedCluster(owner, tuple(sorted((*others, group["AutoScalingGroupName"]))), account)
    return sorted(found.values(), key=lambda each: (each.name, each.url))
