"""Derives from the settings what the IAM policy must allow. It loads no client, so `iam-policy` starts fast."""

from dataclasses import replace
from datetime import timedelta

from agent.aws.permissions import HOLDERS_ACCOUNT, Scope
from agent.model.aws.ebs import Owner
from agent.settings.schema import OWN_ACCOUNT, Settings


def iam_scope(settings: Settings, groups: tuple[str, ...] = (), partition: str = "aws") -> Scope:
    """Return the scope of the IAM policy for these settings. Named groups replace the condition on tags."""
    storage = settings.storage
    return Scope(
        bucket=storage.bucket,
        root=f"{storage.prefix}/{settings.cluster.name}/".lstrip("/"),
        tags=() if groups else settings.discovery.tags,
        groups=groups,
        kms_key_id=storage.kms_key_id,
        restore_tests=settings.snapshots.drill_interval > timedelta(0),
        archives=settings.snapshots.archive_interval > timedelta(0),
        protects=settings.autoscaling.protect_voters,
        replaces=settings.autoscaling.replace_unhealthy,
        zone_id=settings.dns.zone_id,
        parameters=settings.authority_path,
        parameters_key_id=settings.tls.kms_key_id,
        target_groups=settings.load_balancer.target_groups,
        partition=partition,
        boot_region=settings.aws.region or "*",
        volumes=volume_owner(settings) if settings.volumes.kept else None,
        volumes_key_id=settings.volumes.kms_key_id,
        bucket_owner=HOLDERS_ACCOUNT if storage.owner == OWN_ACCOUNT else storage.owner,
    )


def persons_scope(settings: Settings, groups: tuple[str, ...] = (), partition: str = "aws") -> Scope:
    """Return the scope of a viewer's or an operator's policy, in one region if `--cluster` or `--region` names it."""
    # With `--cluster`, the policy names the groups that carry the cluster's tags. It must not rely on the published
    # `discovery.tags`: any instance can publish settings, and could so widen the policy to other instances.
    tagged = settings.named.groups if settings.named else ()
    return replace(iam_scope(settings, groups or tagged, partition), region=settings.aws.region or "*")


def volume_owner(settings: Settings) -> Owner:
    """Return the cluster as the tags of its kept volumes name it."""
    return Owner.of(settings.cluster.name, settings.storage.bucket, settings.storage.prefix)
