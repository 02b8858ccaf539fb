"""Lists the clusters of an account and region, by the tags of their Auto Scaling groups."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from agent.aws.ec2_instances import Instances, tags_of
from agent.aws.errors import ApiCall
from agent.aws.groups import group_in
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws.ebs import BUCKET_TAG, CLUSTER_TAG, Owner
from agent.model.aws.fleet import GROUP_TAG, MODULES_TAG, Fleet, Instance
from agent.model.ids import InstanceId
from agent.model.settings.named_cluster import TaggedCluster

BUCKET_OWNER_TAG = "etcd-asg-agent:bucket-owner"
"""The account that owns the bucket, if that is not the groups' own."""

GROUPS_PER_CALL = 50
"""EC2 takes 200, but the answer must come within one timeout."""

Described = Mapping[str, Mapping[str, Any]]
"""AWS's descriptions of groups, by name."""


def described(aws: Aws, *tags: str) -> Described:
    """Return the groups that have one of these tags."""
    request = ApiCall("autoscaling", "DescribeAutoScalingGroups")
    found = items(aws, request, "AutoScalingGroups", Filters=[{"Name": "tag-key", "Values": tags}], MaxRecords=100)
    return {each["AutoScalingGroupName"]: each for each in found}


def tagged_clusters(aws: Aws) -> list[TaggedCluster]:
    return clusters_in(described(aws, CLUSTER_TAG))


def clusters_in(groups: Described) -> list[TaggedCluster]:
    """Return the clusters by name. Those in different buckets may have the same one."""
    found: dict[Owner, TaggedCluster] = {}
    elsewhere: dict[Owner, str] = {}
    for group in groups.values():
        tags = tags_of(group)
        if CLUSTER_TAG in tags and BUCKET_TAG in tags:
            owner = Owner(tags[CLUSTER_TAG], tags[BUCKET_TAG])
            others = found[owner].groups if owner in found else ()
            account = "".join(group.get("AutoScalingGroupARN", "").split(":")[4:5])
            if tags.get(BUCKET_OWNER_TAG):
                elsewhere[owner] = tags[BUCKET_OWNER_TAG]
            names = tuple(sorted((*others, group["AutoScalingGroupName"])))
            found[owner] = TaggedCluster(owner, names, account, bucket_owner=elsewhere.get(owner, account))

    return sorted(found.values(), key=lambda each: (each.name, each.url))


def without_tags(groups: Described) -> dict[str, list[str]]:
    """Return the groups that name a cluster but not its bucket, by that name, unless another group names both."""
    tags = {name: tags_of(groups[name]) for name in sorted(groups)}
    complete = [each for each in tags.values() if CLUSTER_TAG in each and BUCKET_TAG in each]
    listed = {None, *(each.get(key) for each in complete for key in (CLUSTER_TAG, MODULES_TAG))}
    found: dict[str, list[str]] = {}
    for group, each in tags.items():
        if (name := each.get(CLUSTER_TAG, each.get(MODULES_TAG))) not in listed:
            found.setdefault(str(name), []).append(group)
    return found


def fleets(aws: Aws, clusters: Sequence[TaggedCluster], groups: Described) -> dict[TaggedCluster, Fleet]:
    """Return the instances of each cluster's groups, with few calls and without their lifecycle states."""
    names = [name for cluster in clusters for name in cluster.groups]
    listed = dict[InstanceId, Instance]()
    for start in range(0, len(names), GROUPS_PER_CALL):
        listed |= Instances(aws).listed(
            [{"Name": f"tag:{GROUP_TAG}", "Values": names[start : start + GROUPS_PER_CALL]}]
        )
    return {
        cluster: Fleet(
            tuple(each for _, each in sorted(listed.items()) if each.group in cluster.groups),
            tuple(group_in(name, groups[name]) for name in cluster.groups),
        )
        for cluster in clusters
    }
