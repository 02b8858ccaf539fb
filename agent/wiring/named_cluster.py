"""Finds a cluster by its name, and reads the settings that its agents have published."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime

from agent.aws.errors import ApiCall
from agent.aws.imds import Imds, endpoint_from
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.past_objects import PastObjects
from agent.bucket.publications import Publications
from agent.model.aws.ebs import BUCKET_TAG, CLUSTER_TAG, Owner
from agent.model.bucket.publication import Publication
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.model.settings.named_cluster import NamedCluster, TaggedCluster
from agent.settings import loading
from agent.settings.schema import AwsOptions, Etcd, Settings, Timing
from agent.wiring.place import may_be_ec2
from agent.wiring.sessions import find_region, open_session

MOST_NAMED = 10


class NothingPublished(Refused):
    """The bucket has no settings of this cluster."""


def operators_session(options: AwsOptions) -> Aws:
    """Return a session that needs no settings. IMDS is asked only for a region that nothing else names."""

    def of_this_machine() -> str:
        return Imds(endpoint_from(os.environ), "http", Etcd().peer_port).region()

    region = find_region(options, of_this_machine if may_be_ec2() else None)
    return open_session(options, region, Timing(), by_a_person=True)


def choose(given: str, tagged: Sequence[TaggedCluster], region: str) -> TaggedCluster:
    """Return the cluster with this name or URL. A URL needs no group. Raise Refused unless exactly one is meant."""
    if given.startswith("s3://"):
        bucket, _, name = given.removeprefix("s3://").rstrip("/").rpartition("/")
        if not bucket:
            raise Refused(f"{given} names no cluster: write s3://BUCKET/PREFIX/NAME", UnknownReason.OURS)
        owner = Owner(name, bucket)
        namesake = next((cluster.url for cluster in tagged if cluster.name == name), "")
        return next((cluster for cluster in tagged if cluster.owner == owner), TaggedCluster(owner, namesake=namesake))

    found = [cluster for cluster in tagged if cluster.name == given]
    if len(found) > 1:
        ways = " or ".join(f"--cluster {cluster.url}" for cluster in found)
        raise Refused(f"{len(found)} clusters in {region} are called {given}: say {ways}", UnknownReason.OURS)
    if not found:
        names = sorted({cluster.name for cluster in tagged})
        others = "see `etcd-asg-agent clusters`" if len(names) > MOST_NAMED else f"found: {', '.join(names) or 'none'}"
        raise Refused(
            f"no cluster {given!r} in {region} ({others}). Check --region and --profile. A cluster's Auto Scaling "
            f"groups need the tags {CLUSTER_TAG} and {BUCKET_TAG}; without them, say --cluster s3://BUCKET/PREFIX/NAME",
            UnknownReason.OURS,
        )

    return found[0]


def with_bucket_owner(aws: Aws, tagged: TaggedCluster, own: str | None) -> TaggedCluster:
    """Return the cluster with its bucket's owner: the operator's `own` value, the groups', or the caller's account."""
    if own is not None:
        return replace(tagged, bucket_owner=own)
    if tagged.groups:
        return tagged
    account = str(aws.call(ApiCall("sts", "GetCallerIdentity"))["Account"])
    return replace(tagged, account=account, bucket_owner=account)


def read_named(aws: Aws, tagged: TaggedCluster, as_of: datetime | None = None) -> NamedCluster:
    """Return the cluster with its newest publication, for `loading.load`. Raise Refused if it has none."""
    place = loading.load_place(tagged)
    aws.expect_owner(place.storage.bucket, place.storage.owner)
    objects = Objects(aws, place.storage.bucket, place.storage.prefix, place.cluster.name)
    publication = Publications(objects if as_of is None else PastObjects(objects, as_of)).newest()
    if publication is None:
        of_a_copy = "" if tagged.groups else f" (for a bucket copy, add --set storage.bucket={place.storage.bucket})"
        raise NothingPublished(
            f"no settings are published in {tagged.url}: its agents are older than 0.3.0 or have not run yet, or "
            f"objects were deleted or not copied. Give its settings file with --config instead of --cluster{of_a_copy}",
            UnknownReason.OURS,
        )
    return NamedCluster(tagged, publication)


def without_settings(tagged: TaggedCluster, options: AwsOptions) -> Settings:
    """Return settings that are only good for listing the instances of the cluster's first group."""
    nothing = Publication({}, "", "", "", datetime.min.replace(tzinfo=UTC))
    named = NamedCluster(replace(tagged, groups=tagged.groups[:1]), nothing)
    return replace(loading.load_place(tagged), named=named, aws=options)
