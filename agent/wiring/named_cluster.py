"""Finds the cluster that `--cluster` names, and reads the settings that its agents have published.

A command goes through these functions in order. The tags of the Auto Scaling groups give each cluster's name and
bucket, and `choose` picks one. `with_bucket_owner` says which account must own that bucket. `read_named` reads from it.

Two kinds of owner occur: `Owner` is a cluster's name with its bucket and prefix, and `bucket_owner` an AWS account.
"""

import os
import shlex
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
from agent.model.units import one_of
from agent.settings import loading
from agent.settings.schema import AwsOptions, Etcd, Settings, Timing
from agent.wiring.place import may_be_ec2
from agent.wiring.sessions import find_region, open_session

MOST_LISTED = 10
"""The most clusters that the message about an unknown name lists."""


class NothingPublished(Refused):
    """The bucket has no settings of this cluster."""

    def __init__(self, fact: str, remedy: str) -> None:
        super().__init__(f"{fact}. {remedy}", UnknownReason.OURS)
        self.fact = fact
        self.remedy = remedy


def operators_session(options: AwsOptions) -> Aws:
    """Return a session that needs no settings. IMDS is asked only for a region that nothing else names."""

    # Only the region is asked for, so the peer URL's scheme and port do not matter.
    def of_this_machine() -> str:
        return Imds(endpoint_from(os.environ), "http", Etcd().peer_port).region()

    region = find_region(options, of_this_machine if may_be_ec2() else None)
    return open_session(options, region, Timing(), by_a_person=True)


def choose(given: str, tagged: Sequence[TaggedCluster], region: str) -> TaggedCluster:
    """Return the cluster that `given`, the value of `--cluster`, names by its name or its URL.

    `tagged` has the clusters that the tags of the Auto Scaling groups in `region` name.
    A URL also names a cluster that has no tagged group. Raise Refused unless exactly one cluster is meant.
    """
    if given.startswith("s3://"):
        bucket_and_prefix, _, name = given.removeprefix("s3://").rstrip("/").rpartition("/")
        if not bucket_and_prefix:
            raise Refused(f"{given} names no cluster: write s3://BUCKET/PREFIX/NAME", UnknownReason.OURS)
        owner = Owner(name, bucket_and_prefix)

        # If no group has this URL, the result has no groups, and only `discovery.tags` can find its instances. Another
        # cluster of the same name may have the same tags. So note it as the `namesake`: `Wiring.cloud` then refuses.
        namesake = next((cluster.url for cluster in tagged if cluster.name == name and cluster.owner != owner), "")
        found = next((cluster for cluster in tagged if cluster.owner == owner), TaggedCluster(owner))
        return replace(found, namesake=namesake)

    matching = [cluster for cluster in tagged if cluster.name == given]
    if len(matching) > 1:
        ways = one_of(shlex.join(("--cluster", cluster.url)) for cluster in matching)
        raise Refused(f"{len(matching)} clusters in {region} are called {given}: say {ways}", UnknownReason.OURS)
    if not matching:
        names = sorted({cluster.name for cluster in tagged})
        others = "see `etcd-asg-agent clusters`" if len(names) > MOST_LISTED else f"found: {', '.join(names) or 'none'}"
        raise Refused(
            f"no cluster {given!r} in {region} ({others}). Check --region and --profile. A cluster's Auto Scaling "
            f"groups need the tags {CLUSTER_TAG} and {BUCKET_TAG}; without them, say --cluster s3://BUCKET/PREFIX/NAME",
            UnknownReason.OURS,
        )

    return matching[0]


def with_bucket_owner(aws: Aws, tagged: TaggedCluster, own: str | None) -> TaggedCluster:
    """Return the cluster with the account that must own its bucket.

    The settings in that bucket are trusted, so the expected account must not come from the bucket itself. It is `own`,
    the operator's setting `storage.owner`, if that is set; "" accepts any account. Otherwise it is the account of the
    groups, which `tagged` already has. Without a group, it is the account of the caller's credentials.
    """
    if own is not None:
        return replace(tagged, bucket_owner=own)
    if tagged.groups:
        return tagged
    account = str(aws.call(ApiCall("sts", "GetCallerIdentity"))["Account"])
    return replace(tagged, account=account, bucket_owner=account)


def read_named(aws: Aws, tagged: TaggedCluster, as_of: datetime | None = None) -> NamedCluster:
    """Return the cluster with its newest published settings, for `loading.load`. Raise NothingPublished without any.

    With `as_of`, read the bucket as it was at that time.
    """
    # The "place" is settings that have only the cluster's name, bucket, prefix and the bucket's owner. After
    # `expect_owner`, each request to the bucket fails unless that account owns it.
    place = loading.load_place(tagged)
    aws.expect_owner(place.storage.bucket, place.storage.owner)
    objects = Objects(aws, place.storage.bucket, place.storage.prefix, place.cluster.name)

    publication = Publications(objects if as_of is None else PastObjects(objects, as_of)).newest()
    if publication is None:
        of_a_copy = "" if tagged.groups else f" (for a bucket copy, add --set storage.bucket={place.storage.bucket})"
        raise NothingPublished(
            f"no settings are published in {tagged.url}: no agent has reached it yet, or objects were deleted or not "
            "copied",
            f"To go on without them, give its settings file with --config instead of --cluster{of_a_copy}",
        )
    return NamedCluster(tagged, publication)


def without_settings(tagged: TaggedCluster, options: AwsOptions) -> Settings:
    """Return stand-in settings for a cluster that has published none. They only serve to list its first group."""
    nothing = Publication({}, "", "", "", datetime.min.replace(tzinfo=UTC))  # no settings, CAs, writer or version
    # Without `discovery.tags`, `Wiring` can list the fleet of a named cluster only if that has exactly one group.
    named = NamedCluster(replace(tagged, groups=tagged.groups[:1]), nothing)
    return replace(loading.load_place(tagged), named=named, aws=options)
