"""The table of IAM permissions that an instance, a viewer, an operator and an issuer of certificates need. Pure.

Each row of `TABLE` is a `Permission`: some calls, the kind of resource that they act on, and who holds them. A `Scope`
has the names and features of one cluster. `policy` selects a holder's rows, and turns each into an IAM statement, with
the ARNs of `_resources` and the conditions of `_conditions`.

`etcd-asg-agent iam-policy` prints those policies, and `agent.aws.errors` uses the table to name the missing statement
of a denied call. Resources are as narrow as IAM allows: objects by prefix, groups by tag or name. The Describe calls of
EC2 and Auto Scaling take no resource (AWS's "Service Authorization Reference").

These choices are deliberate.

S3:
- s3:ListBucket is limited to the cluster's prefix only if the request has a prefix (`StringLikeIfExists`). Forming a
  cluster relies on a 404 for a missing record. S3 gives a GET that 404 only if the role may list the bucket, and a GET
  carries no `s3:prefix`. The price is that a listing without a prefix shows all keys in the bucket, so give the
  cluster its own bucket.
- `generations/` may only be written with `If-None-Match`, so that no record is overwritten. The same goes for
  `probe.json`, with which the agent tests that the bucket honours that header. The bucket policy should require the
  header of all principals and deny deletion, as the one in `terraform-example/` does.
- Any account can take the name of a deleted bucket, and an ARN of S3 names no account. So the statement
  OnlyTheOwnersBucket denies all access to another owner's bucket. A Deny also overrides the holder's other policies.
- A viewer reads no chunk of the log archive, not even its header: IAM cannot limit a GET to a range.

Parameter Store and KMS:
- An instance may read the certificate authority and its keys, because it issues its own certificates. It may create the
  first CA but change none (`ssm:Overwrite`). An operator rotates it with separate credentials.
- An instance writes the declared clients' files and records, but not their list, which only a person may change.
- A viewer reads no parameter, because AWS's own KMS key decrypts one for any principal that may read it.
- Only a service may use a KMS key, on the role's behalf (`kms:ViaService`). A multipart upload also needs kms:Decrypt.
  The service's name ends in `.amazonaws.com` in every partition, also in China (AWS, "AWS KMS condition keys").

EC2:
- IAM checks AttachVolume and DetachVolume twice, for the volume and for the instance, so they have two statements. The
  credentials of an instance have the `aws:userid` ROLE-ID:INSTANCE-ID, by which AttachHere allows only that instance.
- The instance role cannot put the cluster's tags on an existing volume, create one from a snapshot, or delete one.
- A new volume must have the cluster's tags, and may have any others, because an account may require its own tags at the
  creation. That includes further keys of the agent's own prefix, which CopyUserTags may not add to an existing volume.
- IAM checks CreateSnapshot for the volume and for the new snapshot. The snapshot has no tags yet, so only the volume's
  tags can confine the call to the cluster.
- To start an instance, EC2 creates a grant on each volume's KMS key, in the caller's name. The key may come from the
  image, the launch template or the account's default, so GrantBootKeys covers every key. It works only within a call
  of EC2 that another statement allows, and a key's own policy can still deny it.
- DescribeLaunchTemplateVersions shows the user data of every template, and IAM can confine it only to a region. So by
  default only an operator has ReadTemplates. The Terraform module gives it to the role if its user asks for that.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from functools import cache
from typing import Any

from agent.model.aws.alarm import NAMESPACE
from agent.model.aws.ebs import OWN_PREFIX, RETIRED_TAG, Owner
from agent.model.aws.fleet import GROUP_TAG, MODULES_TAG
from agent.model.aws.parameters import clients_path
from agent.model.bucket.client_record import ClientPlace

ACTIONS = {
    "s3:ListObjectsV2": "s3:ListBucket",
    "s3:ListMultipartUploads": "s3:ListBucketMultipartUploads",
    "s3:ListObjectVersions": "s3:ListBucketVersions",
    "s3:DeleteObjects": "s3:DeleteObject",
    "s3:HeadObject": "s3:GetObject",
    "s3:CreateMultipartUpload": "s3:PutObject",
    "s3:UploadPart": "s3:PutObject",
    "s3:CompleteMultipartUpload": "s3:PutObject",
    "s3:GetBucketLifecycleConfiguration": "s3:GetLifecycleConfiguration",
    "s3:GetBucketReplication": "s3:GetReplicationConfiguration",
    "s3:GetBucketEncryption": "s3:GetEncryptionConfiguration",
    "s3:GetPublicAccessBlock": "s3:GetBucketPublicAccessBlock",
    "elbv2:DescribeTargetHealth": "elasticloadbalancing:DescribeTargetHealth",
    "elbv2:RegisterTargets": "elasticloadbalancing:RegisterTargets",
    "elbv2:DeregisterTargets": "elasticloadbalancing:DeregisterTargets",
}
"""The IAM action for each operation whose action has a different name."""

IMAGE_CALLS = ("ec2:DescribeVolumes",)
"""Calls made by the machine image's programs. The agent makes all others."""

UPLOAD_CALLS = ("s3:PutObject", "s3:CreateMultipartUpload", "s3:UploadPart", "s3:CompleteMultipartUpload")
HOLDERS_ACCOUNT = "${aws:PrincipalAccount}"  # IAM puts the account of the policy's holder in its place
CLIENT_FILES = "declared clients/"  # as the key of a call to SSM, it tells their statement from those of the CAs
VOLUME_CARE = ("ec2:CreateSnapshot", "ec2:ModifyVolume")  # an operator snapshots or enlarges a volume


class Holder(StrEnum):
    """Whose policy a statement is in."""

    INSTANCE = "instance"  # the instance role, which the agent uses
    VIEWER = "viewer"  # a person who may look at the cluster, but neither change it nor read etcd's data
    OPERATOR = "operator"  # a person who runs the commands that change the cluster
    ISSUER = "issuer"  # a job that runs `tls issue`


# The values of `Permission.holders`. `ALL` and `WRITERS` leave out the issuer, which needs only a few statements.
ALL = (Holder.INSTANCE, Holder.VIEWER, Holder.OPERATOR)
WRITERS = (Holder.INSTANCE, Holder.OPERATOR)
VIEWER = (Holder.VIEWER,)
OPERATOR = (Holder.OPERATOR,)
ISSUER = (Holder.ISSUER,)


class Resource(StrEnum):
    """The kind of resource that a statement applies to."""

    EVERYTHING = "everything"  # IAM has no narrower resource for these calls
    METRICS = "metrics"  # IAM has no resource for them, but a condition on their namespace
    DASHBOARD = "dashboard"  # the one that the Terraform module makes for the cluster
    GROUPS = "groups"  # the cluster's Auto Scaling groups
    BUCKET = "bucket"
    OBJECTS = "objects"
    KEY = "key"  # the bucket's KMS key
    ZONE = "zone"  # the hosted zone in Route 53
    PARAMETERS = "parameters"  # those of the CAs, in SSM
    CLIENT_PARAMETERS = "the clients' parameters"  # the declared clients' files, in SSM
    PARAMETERS_KEY = "the key of parameters"
    TARGET_GROUPS = "target groups"
    OWN_INSTANCE = "own instance"
    INSTANCES = "instances"  # those of the cluster
    SHELL = "shell"  # the document of Session Manager's default session
    TUNNEL = "tunnel"  # its documents for port forwarding
    OWN_SESSIONS = "own sessions"
    VOLUMES = "volumes"  # those that have the cluster's tags
    NEW_VOLUMES = "new volumes"
    VOLUMES_KEY = "the key of volumes"
    BOOT_KEYS = "boot keys"  # the KMS keys of an instance's volumes, which no setting names
    LAUNCH_VOLUMES = "launch volumes"  # those that the launch template creates and tags
    EBS_SNAPSHOTS = "EBS snapshots"


class Feature(StrEnum):
    """The setting that makes an optional statement necessary."""

    BUCKET_KMS_KEY = "with storage.kms_key_id"
    RESTORE_TESTS = "with snapshots.drill_interval"
    LOG_ARCHIVE = "with snapshots.archive_interval"
    SCALE_IN_PROTECTION = "with autoscaling.protect_voters"
    REPLACE_UNHEALTHY = "with autoscaling.replace_unhealthy"  # `Scope.has` also counts it with kept volumes
    DNS_RECORDS = "with dns.zone_id"
    CERTIFICATE_AUTHORITY = 'with tls.mode = "ca"'
    AUTHORITY_KMS_KEY = "with tls.kms_key_id"
    LOAD_BALANCER = "with load_balancer.target_groups"
    KEPT_VOLUMES = "with volumes.kept"
    VOLUMES_KMS_KEY = "with volumes.kms_key_id"
    LAUNCH_TEMPLATES = "with see_launches"  # a variable of the Terraform module


@dataclass(frozen=True, slots=True)
class Permission:
    """One policy statement: its purpose and the calls that need it."""

    sid: str
    """The statement's ID in the policy, by which messages name it."""
    what_for: str
    on: Resource
    calls: tuple[str, ...]
    """As SERVICE:OPERATION. `actions` has their names in IAM."""
    under: tuple[str, ...] = ()
    """Keys, patterns and prefixes (ending in a slash) relative to the cluster's root. Empty means all of them.

    For `Resource.PARAMETERS`, they are relative to the CAs' path.
    """
    once: bool = False
    """Whether only creation is allowed: with `If-None-Match` in S3, without `Overwrite` in SSM."""
    only: Feature | None = None
    """The feature without which the statement is left out. None: it is always needed."""
    informational: bool = False
    """Whether a role may lack the statement, so that `doctor` does not demand it.

    Operators then see less. Without SeeHazards or BootInstances, they may have to act on a lost majority themselves.
    The statements for declared clients are needed only once there are some, and `status` then names a missing one.
    """
    holders: tuple[Holder, ...] = (Holder.INSTANCE,)

    @property
    def actions(self) -> tuple[str, ...]:
        return tuple(sorted({ACTIONS.get(call, call) for call in self.calls}))

    def covers(self, key: str) -> bool:
        """Return whether the statement applies to this key, which is relative to the cluster's root."""
        return not self.under or any(_matches(place, key) for place in self.under)

    def place_of(self, key: str) -> str:
        """Return the entry of `under` that matches the key, or "/" for all of the cluster's objects."""
        return next((place for place in self.under if _matches(place, key)), "/")


def _matches(place: str, key: str) -> bool:
    return key.startswith(place) if place.endswith("/") else fnmatchcase(key, place)


# A row's positional arguments are `sid`, `what_for`, `on`, `calls` and, if there is a fifth, `under`.
# A row without `holders` is only in the policy of the instance role.
TABLE = (
    # ---- the fleet ----
    Permission(
        "SeeInstances",
        "list the fleet's instances and their states",
        Resource.EVERYTHING,
        ("ec2:DescribeInstances",),
        holders=ALL,
    ),
    Permission(
        "SeeVolumes",
        "the image formats a data volume only if EC2 says that it is new",
        Resource.EVERYTHING,
        IMAGE_CALLS,
        holders=ALL,
    ),
    Permission(
        "SeeGroups",
        "read the desired capacity, lifecycle states, hooks and terminations",
        Resource.EVERYTHING,
        (
            "autoscaling:DescribeAutoScalingGroups",
            "autoscaling:DescribeLifecycleHooks",
            "autoscaling:DescribeScalingActivities",
            "autoscaling:DescribeWarmPool",
        ),
        holders=ALL,
    ),
    Permission(
        "SeeHazards",
        "read AWS settings that could terminate several members at once",
        Resource.EVERYTHING,
        (
            "autoscaling:DescribeAccountSettings",
            "autoscaling:DescribeInstanceRefreshes",
            "ec2:DescribeApplicationStatus",
            "ec2:DescribeApplicationStatusCheckAssociations",
            "ec2:DescribeApplicationStatusChecks",
        ),
        informational=True,
        holders=ALL,
    ),
    Permission(
        "SeeLaunches",
        "check that a new instance's image, subnets and other parts still exist, and read the image's age",
        Resource.EVERYTHING,
        ("ec2:DescribeImages", "ec2:DescribeKeyPairs", "ec2:DescribeSecurityGroups", "ec2:DescribeSubnets"),
        informational=True,
        holders=WRITERS,
    ),
    Permission(
        "ReadTemplates",
        "read which of those parts the launch template names",
        Resource.EVERYTHING,
        ("ec2:DescribeLaunchTemplateVersions",),
        only=Feature.LAUNCH_TEMPLATES,
        informational=True,
        holders=WRITERS,
    ),
    Permission(
        "RaiseAlarm",
        "send the metrics of the CloudWatch alarms and dashboard, if a group's tag asks for them",
        Resource.METRICS,
        ("cloudwatch:PutMetricData",),
        informational=True,
    ),
    Permission(
        "SeeAlarms",
        "let `doctor` check that an alarm has a topic, and count that topic's subscribers",
        Resource.EVERYTHING,  # the first call takes no resource, and no setting names the topics
        ("cloudwatch:DescribeAlarmsForMetric", "sns:GetTopicAttributes"),
        informational=True,
        holders=WRITERS,
    ),
    Permission(
        "AnswerHooks",
        "complete lifecycle hooks when the cluster is ready",
        Resource.GROUPS,
        ("autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat"),
    ),
    # ---- the bucket ----
    Permission(
        "ReadLifecycleRules",
        "check that no lifecycle rule expires generation records",
        Resource.BUCKET,
        ("s3:GetBucketLifecycleConfiguration",),
        holders=WRITERS,
    ),
    Permission(
        "SeeReplication",
        "notice a replication of the bucket before it has copied a snapshot",
        Resource.BUCKET,
        ("s3:GetBucketReplication",),
        informational=True,
    ),
    Permission(
        "ListObjects",
        "list objects, and get a 404 for a missing one",
        Resource.BUCKET,
        ("s3:ListObjectsV2",),
        holders=(*ALL, *ISSUER),
    ),
    Permission(
        "ReadObjects",
        "read the cluster's objects",
        Resource.OBJECTS,
        ("s3:GetObject", "s3:HeadObject"),
        holders=WRITERS,
    ),
    Permission(
        "WriteOnce",
        "write generation records, claims and the bucket probe",
        Resource.OBJECTS,
        ("s3:PutObject",),
        under=("generations/", "probe.json"),
        once=True,
        holders=WRITERS,
    ),
    Permission(
        "WriteReports",
        "write reports while there is no cluster, and the history",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("assembly/",),
    ),
    Permission(
        "WriteSnapshots",
        "write snapshots, manifests and markers",
        Resource.OBJECTS,
        UPLOAD_CALLS,
        ("snapshots/",),
        holders=WRITERS,
    ),
    Permission(
        "FileDrills",
        "write the results of restore tests",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("drills/",),
        only=Feature.RESTORE_TESTS,
        holders=WRITERS,
    ),
    Permission(
        "WriteLogArchive",
        "write the chunks of the log archive",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("log/",),
        once=True,
        only=Feature.LOG_ARCHIVE,
    ),
    Permission(
        "ExpireLogArchive",
        "delete expired chunks of the log archive",
        Resource.OBJECTS,
        ("s3:DeleteObjects",),
        ("log/",),
        only=Feature.LOG_ARCHIVE,
        holders=WRITERS,
    ),
    Permission(
        "WriteHold", "run `hold` on an instance", Resource.OBJECTS, ("s3:PutObject",), ("hold.json",), holders=WRITERS
    ),
    Permission(
        "DeleteSnapshots",
        "delete expired snapshots",
        Resource.OBJECTS,
        ("s3:DeleteObject",),
        ("snapshots/",),
        holders=WRITERS,
    ),
    Permission("FindUploads", "list uploads that a killed agent left", Resource.BUCKET, ("s3:ListMultipartUploads",)),
    Permission(
        "EndUploads",
        "abort stale and failed uploads",
        Resource.OBJECTS,
        ("s3:AbortMultipartUpload",),
        ("snapshots/",),
        holders=WRITERS,
    ),
    Permission(
        "UseKey",
        "let S3 use the KMS key on the role's behalf",
        Resource.KEY,
        ("kms:Decrypt", "kms:GenerateDataKey"),
        only=Feature.BUCKET_KMS_KEY,
        holders=(*WRITERS, *ISSUER),
    ),
    # ---- optional features: Auto Scaling, DNS, the CA and the load balancer ----
    Permission(
        "ProtectVoters",
        "protect voters from scale-in while the cluster cannot lose one",
        Resource.GROUPS,
        ("autoscaling:SetInstanceProtection",),
        only=Feature.SCALE_IN_PROTECTION,
    ),
    Permission(
        "AskToBeReplaced",
        "mark an instance unhealthy that cannot run a member, is stalled, or is in a kept volume's way",
        Resource.GROUPS,
        ("autoscaling:SetInstanceHealth",),
        only=Feature.REPLACE_UNHEALTHY,
    ),
    Permission(
        "PublishNames",
        "publish DNS records for the serving voters",
        Resource.ZONE,
        ("route53:ChangeResourceRecordSets", "route53:ListResourceRecordSets"),
        only=Feature.DNS_RECORDS,
    ),
    Permission(
        "PublishClients",
        "keep the declared clients' files in Parameter Store",
        Resource.CLIENT_PARAMETERS,
        ("ssm:DeleteParameter", "ssm:GetParametersByPath", "ssm:PutParameter"),
        (CLIENT_FILES,),
        only=Feature.CERTIFICATE_AUTHORITY,
        informational=True,
    ),
    Permission(
        "RecordDeclaredClients",
        "record the declared clients' certificates",
        Resource.OBJECTS,
        ("s3:DeleteObject", "s3:PutObject"),
        (ClientPlace.of_declared("*").key,),
        only=Feature.CERTIFICATE_AUTHORITY,
        informational=True,
    ),
    Permission(
        "ReadAuthority",
        "read the trusted certificate authorities and sign this instance's certificates",
        Resource.PARAMETERS,
        ("ssm:GetParametersByPath",),
        only=Feature.CERTIFICATE_AUTHORITY,
        holders=(*WRITERS, *ISSUER),
    ),
    Permission(
        "CreateAuthority",
        "create the first certificate authority",
        Resource.PARAMETERS,
        ("ssm:PutParameter",),
        under=("000001/authority",),
        once=True,
        only=Feature.CERTIFICATE_AUTHORITY,
    ),
    Permission(
        "UseAuthorityKey",
        "let SSM use the KMS key on the role's behalf",
        Resource.PARAMETERS_KEY,
        ("kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey"),  # an account's default tier may be Advanced
        only=Feature.AUTHORITY_KMS_KEY,
        holders=WRITERS,
    ),
    Permission(
        "SeeTargets",
        "read which instances are in the target groups",
        Resource.EVERYTHING,
        ("elbv2:DescribeTargetHealth",),
        only=Feature.LOAD_BALANCER,
    ),
    Permission(
        "RegisterTargets",
        "keep this instance in the target groups while its member serves",
        Resource.TARGET_GROUPS,
        ("elbv2:RegisterTargets", "elbv2:DeregisterTargets"),
        only=Feature.LOAD_BALANCER,
    ),
    # ---- kept volumes; `_volume_conditions` tells these rows apart by their resource and their first call ----
    Permission(
        "AttachVolumes",
        "attach and detach the cluster's volumes",
        Resource.VOLUMES,
        ("ec2:AttachVolume", "ec2:DetachVolume"),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "AttachHere",
        "attach volumes to this instance, and detach them from it",
        Resource.OWN_INSTANCE,
        ("ec2:AttachVolume", "ec2:DetachVolume"),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "CreateVolumes",
        "create an encrypted volume with the cluster's tags",
        Resource.NEW_VOLUMES,
        ("ec2:CreateVolume",),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "TagNewVolumes",
        "tag a volume while it is created",
        Resource.NEW_VOLUMES,
        ("ec2:CreateTags",),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "ShowRetired",
        "show in a tag that a volume is retired",
        Resource.VOLUMES,
        ("ec2:CreateTags", "ec2:DeleteTags"),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "CopyUserTags",
        "give the cluster's volumes the launch template's tags",
        Resource.VOLUMES,
        ("ec2:CreateTags",),
        only=Feature.KEPT_VOLUMES,
    ),
    Permission(
        "UseVolumeKey",
        "let EC2 use the KMS key on the role's behalf",
        Resource.VOLUMES_KEY,
        (
            "kms:Decrypt",
            "kms:DescribeKey",
            "kms:GenerateDataKeyWithoutPlaintext",
            "kms:ReEncryptFrom",
            "kms:ReEncryptTo",
        ),
        only=Feature.VOLUMES_KMS_KEY,
    ),
    Permission(
        "GrantVolumeKey",
        "let EC2 decrypt a volume while it is attached",
        Resource.VOLUMES_KEY,
        ("kms:CreateGrant",),
        only=Feature.VOLUMES_KMS_KEY,
    ),
    # ---- a stopped or hung majority ----
    Permission(
        "BootInstances",
        "start or reboot the members of a lost quorum, before their group deletes their disks",
        Resource.INSTANCES,
        ("ec2:RebootInstances", "ec2:StartInstances"),
        informational=True,
    ),
    Permission(
        "GrantBootKeys",
        "let EC2 decrypt the volumes of an instance that it starts",
        Resource.BOOT_KEYS,
        ("kms:CreateGrant",),
        informational=True,
        holders=WRITERS,
    ),
    # ---- only for a viewer ----
    Permission(
        "ReadRecords",
        "read the objects that contain no data of etcd",
        Resource.OBJECTS,
        ("s3:GetObject", "s3:HeadObject"),
        ("generations/", "assembly/", "clients/", "drills/", "hold.json", "snapshots/*.json", "snapshots/*.bad"),
        holders=VIEWER,
    ),
    Permission(
        "DecryptRecords",
        "let S3 decrypt the objects that the viewer may read",
        Resource.KEY,
        ("kms:Decrypt",),
        only=Feature.BUCKET_KMS_KEY,
        holders=VIEWER,
    ),
    # ---- for an issuer of certificates ----
    Permission(
        "FindCluster",
        "find the cluster's bucket by the tags of its groups",
        Resource.EVERYTHING,
        ("autoscaling:DescribeAutoScalingGroups",),
        holders=ISSUER,
    ),
    Permission(
        "ReadSettingsAndClients",
        "read the published settings, and the record that a certificate replaces",
        Resource.OBJECTS,
        ("s3:GetObject",),
        ("generations/settings/", "clients/"),
        holders=ISSUER,
    ),
    Permission(
        "DecryptAuthority",
        "let SSM decrypt the certificate authority",
        Resource.PARAMETERS_KEY,
        ("kms:Decrypt",),
        only=Feature.AUTHORITY_KMS_KEY,
        holders=ISSUER,
    ),
    Permission(
        "RecordClients",
        "record the certificates that `tls issue` makes",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("clients/",),
        holders=(*OPERATOR, *ISSUER),
    ),
    Permission(
        "RecordChanges",
        "show in `history` what `tls issue` has made",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("assembly/recorded/",),
        holders=ISSUER,
    ),
    # ---- only for an operator ----
    Permission(
        "ForgetClients", "run `tls forget`", Resource.OBJECTS, ("s3:DeleteObject",), ("clients/",), holders=OPERATOR
    ),
    Permission(
        "CheckBucket",
        "read the settings of the bucket that `doctor` checks",
        Resource.BUCKET,
        ("s3:GetBucketEncryption", "s3:GetBucketVersioning", "s3:GetPublicAccessBlock"),
        holders=OPERATOR,
    ),
    Permission(
        "RotateAuthority",
        "add a certificate authority, and record the steps of its rotation",
        Resource.PARAMETERS,
        ("ssm:PutParameter",),
        ("*",),
        once=True,
        only=Feature.CERTIFICATE_AUTHORITY,
        holders=OPERATOR,
    ),
    Permission("DeleteVolumes", "run `volumes delete`", Resource.VOLUMES, ("ec2:DeleteVolume",), holders=OPERATOR),
    Permission(
        "ReplaceInstances",
        "run `replace`",
        Resource.GROUPS,
        ("autoscaling:CompleteLifecycleAction", "autoscaling:TerminateInstanceInAutoScalingGroup"),
        holders=OPERATOR,
    ),
    Permission(
        "RequestRestarts",
        "run `restart`, and record what commands change",
        Resource.OBJECTS,
        ("s3:PutObject",),
        ("assembly/re*",),  # restart.json and recorded/ as one pattern: the policy is too near its size limit for two
        holders=OPERATOR,
    ),
    # ---- only for an operator: for `--as-of`, and the AWS CLI's commands that the runbook or a message gives ----
    Permission(
        "SuspendGroups",
        "keep a group from terminating members while there is no quorum",
        Resource.GROUPS,
        ("autoscaling:ResumeProcesses", "autoscaling:SuspendProcesses"),
        holders=OPERATOR,
    ),
    Permission(
        "DelayTerminations",
        "gain time before a group terminates a stopped or hung instance",
        Resource.GROUPS,
        ("autoscaling:RecordLifecycleActionHeartbeat",),
        holders=OPERATOR,
    ),
    Permission(
        "PowerInstances",
        "start, stop, reboot or terminate an instance, as `status` advises",
        Resource.INSTANCES,
        ("ec2:RebootInstances", "ec2:StartInstances", "ec2:StopInstances", "ec2:TerminateInstances"),
        holders=OPERATOR,
    ),
    Permission(
        "CancelRefreshes",
        "stop an instance refresh that launches unfit instances",
        Resource.GROUPS,
        ("autoscaling:CancelInstanceRefresh",),
        holders=OPERATOR,
    ),
    Permission(
        "SeeStatusChecks",
        "read EC2's status checks, and the progress of an enlargement or an EBS snapshot",
        Resource.EVERYTHING,
        (
            "ec2:DescribeInstanceStatus",
            "ec2:DescribeSnapshots",
            "ec2:DescribeVolumeStatus",
            "ec2:DescribeVolumesModifications",
        ),
        holders=OPERATOR,
    ),
    Permission(
        "ReadConsoles",
        "read the console of a hung instance",
        Resource.INSTANCES,
        ("ec2:GetConsoleOutput",),
        holders=OPERATOR,
    ),
    # An EBS snapshot needs one of the next two statements for its volume, and NewSnapshots for itself.
    Permission("MendKeptVolumes", "enlarge or snapshot a kept volume", Resource.VOLUMES, VOLUME_CARE, holders=OPERATOR),
    Permission("MendVolumes", "enlarge or snapshot any other", Resource.LAUNCH_VOLUMES, VOLUME_CARE, holders=OPERATOR),
    Permission(
        "NewSnapshots", "create that snapshot", Resource.EBS_SNAPSHOTS, ("ec2:CreateSnapshot",), holders=OPERATOR
    ),
    Permission("ListVersions", "find a deleted object", Resource.BUCKET, ("s3:ListObjectVersions",), holders=OPERATOR),
    Permission(
        "RestoreObjects",
        "read an object that was deleted, or that S3 has archived",
        Resource.OBJECTS,
        ("s3:GetObjectVersion", "s3:RestoreObject"),
        holders=OPERATOR,
    ),
    Permission(
        "OpenDashboard",
        "open the cluster's dashboard",
        Resource.DASHBOARD,
        ("cloudwatch:GetDashboard",),
        holders=OPERATOR,
    ),
    Permission(
        "SeeGraphs",
        "let the console find that dashboard, and fill it",
        Resource.EVERYTHING,
        ("cloudwatch:DescribeAlarms", "cloudwatch:GetMetricData", "cloudwatch:ListDashboards"),
        holders=OPERATOR,
    ),
    # The next five statements together allow a session of Session Manager, with a shell or a tunnel.
    Permission("StartSessions", "log in to an instance", Resource.INSTANCES, ("ssm:StartSession",), holders=OPERATOR),
    Permission("UseShell", "get a shell in that session", Resource.SHELL, ("ssm:StartSession",), holders=OPERATOR),
    Permission("UseTunnel", "forward a port in that session", Resource.TUNNEL, ("ssm:StartSession",), holders=OPERATOR),
    Permission("Connect", "use its token", Resource.EVERYTHING, ("ssmmessages:OpenDataChannel",), holders=OPERATOR),
    Permission(
        "UseOwnSessions",
        "resume or terminate that session",
        Resource.OWN_SESSIONS,
        ("ssm:ResumeSession", "ssm:TerminateSession"),
        holders=OPERATOR,
    ),
)


@cache
def permissions_of(holder: Holder) -> tuple[Permission, ...]:
    """Return the rows of `TABLE` that are in this holder's policy."""
    return tuple(permission for permission in TABLE if holder in permission.holders)


PERMISSIONS = permissions_of(Holder.INSTANCE)
"""The statements of the instance role."""


def permission_for(call: str, key: str = "", holder: Holder = Holder.INSTANCE) -> Permission | None:
    """Return the first statement that allows the call on this key, or None if the holder should never make it.

    `call` is SERVICE:OPERATION. `key` is relative to the cluster's root, and is "" for a call that concerns no key.
    """
    return next(
        (permission for permission in permissions_of(holder) if call in permission.calls and permission.covers(key)),
        None,
    )


def permission_for_action(action: str, service: str = "s3") -> Permission | None:
    """Return the instance role's first statement that allows the IAM action, or None.

    Several statements allow the same KMS action, each on another KMS key. `service` is the service whose call needed
    the action, and selects the statement for the key that this service uses.
    """
    keys = {"s3": Resource.KEY, "ssm": Resource.PARAMETERS_KEY, "ec2": Resource.VOLUMES_KEY}
    other_keys = {on for name, on in keys.items() if name != service}
    return next(
        (permission for permission in PERMISSIONS if action in permission.actions and permission.on not in other_keys),
        None,
    )


# ---- the policy -----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Scope:
    """The settings that determine the policy."""

    bucket: str
    root: str
    """PREFIX/CLUSTER/ in the bucket."""
    tags: tuple[tuple[str, str], ...] = ()
    """The tags of the cluster's groups: `discovery.tags`."""
    groups: tuple[str, ...] = ()
    """The groups' names. Empty means any group that has `tags`."""
    kms_key_id: str = ""  # the KMS key of the bucket
    restore_tests: bool = True
    archives: bool = True  # the log archive is on
    protects: bool = False  # `autoscaling.protect_voters`
    replaces: bool = False  # `autoscaling.replace_unhealthy`
    zone_id: str = ""
    parameters: str = ""
    """The SSM path of the certificate authorities. Empty if none is used."""
    parameters_key_id: str = ""
    target_groups: tuple[str, ...] = ()
    partition: str = "aws"
    volumes: Owner | None = None
    """The cluster as the tags of its kept volumes name it. None if volumes are not kept."""
    volumes_key_id: str = ""
    region: str = "*"
    """The cluster's region, or "*". Another region may have a cluster with the same name, tags and parameters."""
    boot_region: str = "*"
    """The region in which the role may start and reboot instances, if `region` does not limit that already."""
    user_data_region: str = ""
    """The region in which the role may read launch templates, or "*" for all. Empty means that it may not."""
    bucket_owner: str = ""
    """The account that must own the bucket, or `HOLDERS_ACCOUNT`. Empty means any."""

    @property
    def owner(self) -> Owner:
        """The cluster as the tags of its volumes name it. It has nothing to do with `bucket_owner`.

        It is needed even if volumes are not kept, because an operator may have to delete those of an earlier time.
        """
        prefix, _, cluster = self.root.rstrip("/").rpartition("/")
        return self.volumes or Owner.of(cluster, self.bucket, prefix)

    @property
    def tags_or_name(self) -> tuple[tuple[str, str], ...]:
        """`tags`, or else the tag in which the Terraform module puts the cluster's name. It is never empty."""
        return self.tags or ((MODULES_TAG, self.owner.cluster),)

    def has(self, only: Feature | None) -> bool:
        """Return whether the feature is in use. None stands for a permission that is always needed."""
        needed = {
            Feature.BUCKET_KMS_KEY: bool(self.kms_key_id),
            Feature.RESTORE_TESTS: self.restore_tests,
            Feature.LOG_ARCHIVE: self.archives,
            Feature.SCALE_IN_PROTECTION: self.protects,
            Feature.REPLACE_UNHEALTHY: self.replaces or self.volumes is not None,
            Feature.DNS_RECORDS: bool(self.zone_id),
            Feature.CERTIFICATE_AUTHORITY: bool(self.parameters),
            Feature.AUTHORITY_KMS_KEY: bool(self.parameters and self.parameters_key_id),
            Feature.LOAD_BALANCER: bool(self.target_groups),
            Feature.KEPT_VOLUMES: self.volumes is not None,
            Feature.VOLUMES_KMS_KEY: self.volumes is not None and bool(self.volumes_key_id),
            Feature.LAUNCH_TEMPLATES: bool(self.user_data_region),
        }
        return only is None or needed[only]

    @property
    def keys(self) -> dict[Resource, tuple[str, str]]:
        """Each KMS key's ID, and the name of the service that uses the key."""
        return {
            Resource.KEY: (self.kms_key_id, "s3"),
            Resource.PARAMETERS_KEY: (self.parameters_key_id, "ssm"),
            Resource.VOLUMES_KEY: (self.volumes_key_id, "ec2"),
            Resource.BOOT_KEYS: ("*", "ec2"),
        }


def policy(scope: Scope, holder: Holder = Holder.INSTANCE) -> dict[str, Any]:
    """Return the holder's policy: the statements that these settings need, in the order of `TABLE`."""
    if holder is Holder.OPERATOR:  # `snapshot drill` and `snapshot prune` also work where the agents do neither
        scope = replace(scope, restore_tests=True, archives=True, user_data_region=scope.region)
    needs = [permission for permission in permissions_of(holder) if scope.has(permission.only)]

    if holder is Holder.INSTANCE:
        # Each statement keeps its own ID, because `doctor` and the messages about denials name it.
        allowing = [statement(permission, scope) for permission in needs]
    else:
        # These policies must fit into the 6,144 characters of a managed policy, so statements are merged.
        # Only the operator's is so large that it also needs the stronger merge of the joinable statements.
        joinable = [permission for permission in needs if holder is Holder.OPERATOR and _is_joinable(permission)]
        apart = [statement(permission, scope) for permission in needs if permission not in joinable]

        # First merge the statements that differ only in their actions, then those that differ only in their resources.
        # Neither step allows anything new.
        allowing = _merged(_merged(apart, "Action"), "Resource")

        # Merging both at once gives every action every resource, which is safe only for the joinable statements.
        allowing += _merged((statement(permission, scope) for permission in joinable), "Action", "Resource")

    return {"Version": "2012-10-17", "Statement": [*allowing, *([_other_owners(scope)] if scope.bucket_owner else [])]}


def _other_owners(scope: Scope) -> dict[str, Any]:
    """Return the statement that denies everything in a bucket of this name that another account owns."""
    bucket = f"arn:{scope.partition}:s3:::{scope.bucket}"
    return {
        "Sid": "OnlyTheOwnersBucket",
        "Effect": "Deny",
        "Action": ["s3:*"],
        "Resource": [bucket, f"{bucket}/*"],
        "Condition": {"StringNotEquals": {"s3:ResourceAccount": scope.bucket_owner}},
    }


def _is_joinable(need: Permission) -> bool:
    """Return whether the statement may be merged with the other joinable ones that have the same condition.

    The merged statement allows each of their actions on each of their resources. That is safe only if the new pairs
    mean nothing to IAM, as ec2:StopInstances on a group's ARN does. But s3:PutObject for one prefix would also apply to
    another statement's prefix, so statements with `under` stay apart.
    tests/cli/test_iam_policy_people.py checks this against AWS's reference.
    """
    kinds = (
        Resource.GROUPS, Resource.INSTANCES, Resource.LAUNCH_VOLUMES, Resource.EBS_SNAPSHOTS, Resource.BUCKET,
        Resource.SHELL, Resource.TUNNEL, Resource.DASHBOARD,
    )  # fmt: skip
    return need.on in kinds or (need.on is Resource.OBJECTS and not need.under)


def _merged(statements: Iterable[dict[str, Any]], *parts: str) -> list[dict[str, Any]]:
    """Merge the statements that differ only in `parts`, which are "Action", "Resource" or both.

    The first statement of each such set is changed in place: it gets the union of these parts, and "Etc" after its ID.
    """
    merged: dict[str, dict[str, Any]] = {}  # by everything in which the statements must be equal
    for current in statements:
        the_rest = json.dumps(current | dict.fromkeys(("Sid", *parts)))  # with the ID and these parts blanked
        first = merged.setdefault(the_rest, current)
        if first is not current:
            first["Sid"] = f"{first['Sid'].removesuffix('Etc')}Etc"
            first |= {part: sorted({*first[part], *current[part]}) for part in parts}
    return list(merged.values())


def statements_for(feature: Feature, scope: Scope) -> tuple[str, ...]:
    """Return the instance role's statements that only this feature needs, each as one line of JSON for a message."""
    needed = (statement(permission, scope) for permission in PERMISSIONS if permission.only is feature)
    return tuple(json.dumps(document, separators=(",", ":")) for document in needed)


def statement(need: Permission, scope: Scope) -> dict[str, Any]:
    """Return one statement. `Action` and `Resource` are always lists, even with one entry."""
    conditions = _conditions(need, scope)
    return {
        "Sid": need.sid,
        "Effect": "Allow",
        "Action": list(need.actions),
        "Resource": _resources(need, scope),
        **({"Condition": conditions} if conditions else {}),
    }


def _resources(need: Permission, scope: Scope) -> list[str]:
    """Return the `Resource` list of the permission's statement."""
    match need.on:
        case Resource.EVERYTHING | Resource.METRICS:
            return ["*"]
        case Resource.GROUPS:
            prefix = f"arn:{scope.partition}:autoscaling:{scope.region}:*:autoScalingGroup:*:autoScalingGroupName/"
            return [prefix + name for name in scope.groups or ("*",)]
        case Resource.BUCKET:
            return [f"arn:{scope.partition}:s3:::{scope.bucket}"]
        case Resource.OBJECTS:
            return [object_arn(scope.bucket, scope.root, place, scope.partition) for place in need.under or ("/",)]
        case Resource.KEY | Resource.PARAMETERS_KEY | Resource.VOLUMES_KEY:
            return [_key_arn(scope.keys[need.on][0], scope.partition)]
        case Resource.PARAMETERS:
            path = f"arn:{scope.partition}:ssm:{scope.region}:*:parameter{scope.parameters}"
            return [f"{path}/{place}" for place in need.under] or [path, f"{path}/*"]
        case Resource.CLIENT_PARAMETERS:
            path = f"arn:{scope.partition}:ssm:{scope.region}:*:parameter{clients_path(scope.parameters)}"
            return [path, f"{path}/*"]
        case Resource.DASHBOARD:  # its ARN has no region, but its name has
            return [f"arn:{scope.partition}:cloudwatch::*:dashboard/{scope.owner.cluster}-{scope.region}-etcd"]
        case Resource.ZONE:
            return [f"arn:{scope.partition}:route53:::hostedzone/{scope.zone_id}"]
        case Resource.TARGET_GROUPS:
            return list(scope.target_groups)
        case Resource.INSTANCES if scope.region == "*":
            return [f"arn:{scope.partition}:ec2:{scope.boot_region}:*:instance/*"]
        case _:
            service, name = _FIXED_RESOURCES[need.on]
            account = "" if need.on is Resource.EBS_SNAPSHOTS else "*"  # the ARN of an EBS snapshot has no account
            return [f"arn:{scope.partition}:{service}:{scope.region}:{account}:{name}"]


_FIXED_RESOURCES = {
    Resource.OWN_INSTANCE: ("ec2", "instance/*"),
    Resource.INSTANCES: ("ec2", "instance/*"),
    Resource.VOLUMES: ("ec2", "volume/*"),
    Resource.NEW_VOLUMES: ("ec2", "volume/*"),
    Resource.LAUNCH_VOLUMES: ("ec2", "volume/*"),
    Resource.EBS_SNAPSHOTS: ("ec2", "snapshot/*"),
    Resource.BOOT_KEYS: ("kms", "key/*"),
    Resource.SHELL: ("ssm", "document/SSM-SessionManagerRunShell"),
    Resource.TUNNEL: ("ssm", "document/AWS-StartPortForwardingSession*"),
    Resource.OWN_SESSIONS: ("ssm", "session/*"),
}
"""The service and name of the resources that are the same for all clusters. Conditions narrow the wildcards."""


def object_arn(bucket: str, root: str, under: str, partition: str = "aws") -> str:
    """Return the ARN of one object or of everything below a prefix. "/" means all of the cluster's objects."""
    path = "" if under == "/" else under
    wildcard = "*" if under.endswith("/") else ""
    return f"arn:{partition}:s3:::{bucket}/{root}{path}{wildcard}"


def _key_arn(key: str, partition: str) -> str:
    """Return the resource for a KMS key, which the settings give as an ARN, a bare ID or an alias.

    A bare ID matches in any region. IAM takes no alias as the resource, so an alias gives all keys here, and
    `_key_conditions` narrows that to the key with the alias.
    """
    if key.startswith("arn:") and ":alias/" not in key:
        return key
    return f"arn:{partition}:kms:*:*:key/{'*' if 'alias/' in key else key}"


def _conditions(need: Permission, scope: Scope) -> Mapping[str, Any]:
    """Return the `Condition` block of the permission's statement, or an empty one if it needs none.

    The first case that applies returns the whole block. Conditions of several cases are never combined.
    """
    # Confine the call to this cluster, or at least to its region.
    if need.on is Resource.EVERYTHING and scope.region != "*":
        return {"StringEquals": {"aws:RequestedRegion": scope.region}}
    if need.only is Feature.LAUNCH_TEMPLATES and scope.user_data_region != "*":
        return {"StringEquals": {"aws:RequestedRegion": scope.user_data_region}}
    if need.on is Resource.METRICS:
        return {"StringEquals": {"cloudwatch:namespace": NAMESPACE}}
    if (need.on is Resource.GROUPS and scope.tags) or need.on is Resource.LAUNCH_VOLUMES:
        # Groups can also be given by name. But no volume has its group's name as a tag.
        return {"StringEquals": {f"aws:ResourceTag/{key}": value for key, value in scope.tags_or_name}}
    if need.on is Resource.INSTANCES:
        return _instance_conditions(scope)
    if need.on is Resource.OWN_SESSIONS:  # unlike the session's ID, this tag also identifies a federated user
        return {"StringLike": {"ssm:resourceTag/aws:ssmmessages:session-id": "${aws:userid}*"}}

    # Confine a listing to the cluster's prefix. The module's docstring says why one condition has `IfExists`.
    if "s3:ListObjectVersions" in need.calls:
        return {"StringLike": {"s3:prefix": f"{scope.root}*"}}
    if "s3:ListObjectsV2" in need.calls:
        return {"StringLikeIfExists": {"s3:prefix": f"{scope.root}*"}}

    # Allow only creation. `"Null": {KEY: "false"}` is IAM's way to demand that the request has KEY: here, the header.
    if need.once and need.on is Resource.PARAMETERS:
        return {"StringNotEquals": {"ssm:Overwrite": "true"}}
    if need.once:
        return {"Null": {"s3:if-none-match": "false"}}

    if need.on in (Resource.OWN_INSTANCE, Resource.VOLUMES, Resource.NEW_VOLUMES):
        return _volume_conditions(need, scope.owner)

    return _key_conditions(need, scope) if need.on in scope.keys else {}


def _key_conditions(need: Permission, scope: Scope) -> Mapping[str, Any]:
    """Return the `Condition` block that lets only one service use a KMS key."""
    key, service = scope.keys[need.on]
    via = {"StringLike": {"kms:ViaService": f"{service}.*.amazonaws.com"}}
    if "kms:CreateGrant" in need.calls:  # only a grant that an AWS service creates for its own resource
        via["Bool"] = {"kms:GrantIsForAWSResource": "true"}
    alias = key[key.find("alias/") :] if "alias/" in key else ""
    return {**via, "ForAnyValue:StringEquals": {"kms:ResourceAliases": alias}} if alias else via


def _instance_conditions(scope: Scope) -> Mapping[str, Any]:
    """Return the `Condition` block that confines a call to the instances with the cluster's tags, or of its groups."""
    # AWS's reference lists this key for ssm:StartSession too. `ssm:resourceTag` would take a statement of its own.
    by_group = scope.groups and not scope.tags
    wanted: Mapping[str, object] = {GROUP_TAG: list(scope.groups)} if by_group else dict(scope.tags_or_name)
    return {"StringEquals": {f"aws:ResourceTag/{key}": value for key, value in wanted.items()}}


def _volume_conditions(need: Permission, owner: Owner) -> Mapping[str, Any]:
    """Return the `Condition` block that confines a call to the cluster's volumes, or to the calling instance.

    Each case names the rows of `TABLE` that it serves. It recognises them by their resource and their first call.
    """
    tagged = {"StringEquals": {f"aws:ResourceTag/{key}": value for key, value in owner.tags.items()}}
    match need.on, need.calls[0]:
        case Resource.OWN_INSTANCE, _:  # AttachHere
            return {"StringLike": {"aws:userid": "*:${ec2:InstanceID}"}}
        case Resource.NEW_VOLUMES, "ec2:CreateVolume":  # CreateVolumes
            return {
                "StringEquals": {f"aws:RequestTag/{key}": value for key, value in owner.tags.items()},
                "Bool": {"ec2:Encrypted": "true"},
            }
        case Resource.NEW_VOLUMES, _:  # TagNewVolumes
            return {"StringEquals": {"ec2:CreateAction": "CreateVolume"}}
        case _, "ec2:CreateTags" if "ec2:DeleteTags" not in need.calls:  # CopyUserTags: any tag but the agent's own
            return {**tagged, "ForAllValues:StringNotLike": {"aws:TagKeys": [f"{OWN_PREFIX}*"]}}
        case _, "ec2:CreateTags":  # ShowRetired
            only_this_key = {"ForAllValues:StringEquals": {"aws:TagKeys": [RETIRED_TAG]}}
            # `Null` demands a key: a DeleteTags without keys would delete all tags, and satisfy ForAllValues.
            return {**tagged, **only_this_key, "Null": {"aws:TagKeys": "false"}}
        case _:  # AttachVolumes, DeleteVolumes and MendKeptVolumes
            return tagged
