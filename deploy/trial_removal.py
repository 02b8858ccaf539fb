"""Deletes all of one trial that costs money, without Terraform.

Each step looks up what is left, so a run that fails or is interrupted can be repeated. A failed read ends the run.
The group goes first, because it would replace the instances. What `trial_search` finds the trial by goes last.
"""

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from tempfile import NamedTemporaryFile
from typing import Any

from deploy.account import LIVING
from deploy.programs import Aws, Failed, say
from deploy.trial_search import TAG, doubt_about_group, has_trials_tag, instances_in, vpcs_of

GROUP_MINUTES = 20
PROTECTION = "StaysWithoutForceDestroy"
"""A statement in the policy of every bucket of the module, except a trial's or one that is about to be destroyed."""
PROTECTED = "its bucket is protected from deletion"
GONE = re.compile(
    r"\(([\w.]*NotFound\w*|NoSuchBucket|InvalidAMIID.Unavailable)\)"
    r"|\(KMSInvalidStateException\).* pending deletion"
    r"|\(ValidationError\).*(not found|No Lifecycle Hook found)"  # Auto Scaling has no code for it
)


@contextmanager
def unless_gone() -> Iterator[None]:
    """Skip the rest of the block if its subject is gone. AWS's listings lag behind a deletion."""
    try:
        yield
    except Failed as error:
        if not GONE.search(str(error)):
            raise


@dataclass
class Removal:
    aws: Aws
    account: str
    name: str
    spared: list[str] = field(default_factory=list)
    """A line for each thing that stays, because another cluster needs it."""

    @property
    def tagged(self) -> tuple[str, str]:
        return "--filters", f"Name=tag:{TAG},Values={self.name}"

    def delete(self, service: str, operation: str, *arguments: str) -> None:
        """Show and make a request, whose subject may be gone already."""
        say(f"+ aws {service} {operation} {' '.join(arguments)}")
        with unless_gone():
            self.aws(service, operation, *arguments)

    def require_unprotected(self) -> None:
        """Raise Failed if `remove_instances` would end a cluster whose bucket says that it is no trial any more."""
        vpcs = vpcs_of(self.aws, self.name)
        if (self._own_group() or self._members(vpcs)) and self._sign_in_bucket() == PROTECTED:
            raise Failed(
                f"Nothing was removed. {self.name} may hold real data: {PROTECTED}, unlike a trial's. To remove it "
                f"anyway, apply force_destroy = true, or take the statement {PROTECTION} out of the bucket's policy."
            )

    def remove_instances(self) -> None:
        """Remove the group, the members, and what a killed Packer has left. They would block the VPC's deletion."""
        self._remove_group()
        vpcs = vpcs_of(self.aws, self.name)
        builders = instances_in(self.aws, vpcs, self.tagged[1])
        if instances := sorted({*self._members(vpcs), *builders}):
            self.delete("ec2", "terminate-instances", "--instance-ids", *instances)
            self.aws("ec2", "wait", "instance-terminated", "--instance-ids", *instances)
        of_packer = "SecurityGroups[?starts_with(GroupName, 'packer')].GroupId"
        for group in self.aws("ec2", "describe-security-groups", *self.tagged, query=of_packer):
            self.delete("ec2", "delete-security-group", "--group-id", group)
        of_packer = "KeyPairs[?starts_with(KeyName, 'packer')].KeyName"
        for key in self.aws("ec2", "describe-key-pairs", *self.tagged, query=of_packer):
            self.delete("ec2", "delete-key-pair", "--key-name", key)

    def remove_storage(self) -> None:
        """Remove all else that costs money, and then the marker. Call `remove_instances` first."""
        if doubt := doubt_about_group(self.aws, self.name):
            raise Failed(doubt)
        if namesake := self._namesake():
            self.spared.append(f"Kept the data, alarms and keys of another cluster of this name: {namesake}.")
        else:
            self._remove_volumes()
            self._remove_alarms()
            self._remove_dashboard()
            with unless_gone():
                self._remove_bucket()
            self._remove_authorities()
            self._remove_key()
        self._remove_images()
        if vpcs := vpcs_of(self.aws, self.name):
            self.delete("ec2", "delete-tags", "--resources", *vpcs, "--tags", f"Key={TAG}")

    def rest(self) -> Iterator[str]:
        """Yield the lines about what is left. The marker is gone by now, so a failed read is only named."""
        yield from self.spared
        try:
            vpcs = vpcs_of(self.aws, self.name)
            if free := list(self._free_rest(vpcs)):
                yield "These are left, and are free. You can delete them in AWS's console:"
                yield from (f"- {resource}" for resource in free)
            if others := instances_in(self.aws, vpcs):
                yield f"The trial did not create {', '.join(others)} in its VPC. That stays, and costs money."
        except Failed as error:
            yield f"What else is left is unknown: {error}"

    def _free_rest(self, vpcs: list[str]) -> Iterator[str]:
        from_prefix = re.compile(f"{self.name}(-etcd-[0-9a-f]{{26}})?")
        for vpc in vpcs:
            yield f"the VPC {vpc}, with its subnets, gateway and security groups"
        for kind, service, operation, names in (
            ("key pair", "ec2", "describe-key-pairs", "KeyPairs[].KeyName"),
            ("launch template", "ec2", "describe-launch-templates", "LaunchTemplates[].LaunchTemplateName"),
            ("IAM role", "iam", "list-roles", "Roles[].RoleName"),
            ("instance profile", "iam", "list-instance-profiles", "InstanceProfiles[].InstanceProfileName"),
        ):
            listed = self.aws(service, operation, query=names) or []
            yield from (f"the {kind} {name}" for name in listed if from_prefix.fullmatch(name))

    def _members(self, vpcs: list[str]) -> list[str]:
        return instances_in(self.aws, vpcs, f"Name=tag:etcd-cluster,Values={self.name}")

    def _groups(self) -> Any:
        """Return the groups of every cluster of this name."""
        of_cluster = f"AutoScalingGroups[?Tags[?Key=='etcd-cluster' && Value=='{self.name}']]"
        return self.aws("autoscaling", "describe-auto-scaling-groups", query=of_cluster)

    def _own_group(self) -> Any:
        return next((group for group in self._groups() if self._is_own(group)), None)

    def _is_own(self, group: Any) -> bool:
        return group["AutoScalingGroupName"] == self.name and has_trials_tag(group, self.name)

    def _remove_group(self) -> None:
        group = self._own_group()
        if not group:
            return
        named = ("--auto-scaling-group-name", self.name)
        if not group.get("Status"):  # it has one only while it is being deleted
            with unless_gone():  # no data needs saving, and an instance without an agent would wait its hooks out
                names = "LifecycleHooks[].LifecycleHookName"
                for hook in self.aws("autoscaling", "describe-lifecycle-hooks", *named, query=names):
                    self.delete("autoscaling", "delete-lifecycle-hook", *named, "--lifecycle-hook-name", hook)
            self.delete("autoscaling", "delete-auto-scaling-group", *named, "--force-delete")
        say("Waiting until Auto Scaling has terminated the instances.")
        deadline = time.monotonic() + GROUP_MINUTES * 60
        while any(group["AutoScalingGroupName"] == self.name for group in self._groups()):
            if time.monotonic() > deadline:
                raise Failed(f"The group still exists after {GROUP_MINUTES} minutes: its activities may say why.")
            time.sleep(5)

    def _bucket(self) -> str | None:
        name = f"{self.name}-etcd-{self.account}"
        return name if name in self.aws("s3api", "list-buckets", query="Buckets[].Name") else None

    def _namesake(self) -> str | None:
        """Return a sign that what is named after the trial belongs to another cluster."""
        groups = self._groups()
        for group in groups:
            if group.get("Status") or self._is_own(group):
                raise Failed(f"Auto Scaling still lists the group {group['AutoScalingGroupName']}: wait a minute.")
        return f"it has the group {groups[0]['AutoScalingGroupName']}" if groups else self._sign_in_bucket()

    def _sign_in_bucket(self) -> str | None:
        if not (name := self._bucket()):
            return None
        bucket = ("--bucket", name)
        try:
            region = self.aws("s3api", "get-bucket-location", *bucket, query="LocationConstraint") or "us-east-1"
            if region != self.aws.region:
                return f"its bucket is in {region}"
            is_protected = PROTECTION in self.aws("s3api", "get-bucket-policy", *bucket, query="Policy")
        except Failed as error:
            if "(NoSuchBucketPolicy)" not in str(error) and not GONE.search(str(error)):
                raise
            return None
        return PROTECTED if is_protected else None

    def _remove_volumes(self) -> None:
        """Remove the volumes that were detached. EC2 deletes the others with their instances."""
        detached = ("--filters", f"Name=tag:etcd-cluster,Values={self.name}", "Name=status,Values=available")
        for volume in self.aws("ec2", "describe-volumes", *detached, query="Volumes[].VolumeId"):
            self.delete("ec2", "delete-volume", "--volume-id", volume)

    def _remove_alarms(self) -> None:
        of_group = f"MetricAlarms[?Dimensions && Dimensions[?Value=='{self.name}']].AlarmName"
        if alarms := self.aws("cloudwatch", "describe-alarms", "--alarm-name-prefix", self.name, query=of_group):
            self.delete("cloudwatch", "delete-alarms", "--alarm-names", *alarms)

    def _remove_dashboard(self) -> None:
        name = f"{self.name}-{self.aws.region}-etcd"
        if name in self.aws("cloudwatch", "list-dashboards", query="DashboardEntries[].DashboardName"):
            self.delete("cloudwatch", "delete-dashboards", "--dashboard-names", name)

    def _remove_bucket(self) -> None:
        if not (name := self._bucket()):
            return
        bucket = ("--bucket", name)
        self.delete("s3api", "delete-bucket-policy", *bucket)  # it forbids the deletion of the generations' records
        first_page = "[Versions, DeleteMarkers][].{Key: Key, VersionId: VersionId}"
        while versions := self.aws("s3api", "list-object-versions", *bucket, "--no-paginate", query=first_page):
            say(f"Deleting {len(versions)} versions of objects.")
            with NamedTemporaryFile("w") as request:  # a thousand keys are too long for an argument
                json.dump({"Objects": versions, "Quiet": True}, request)
                request.flush()
                errors = self.aws("s3api", "delete-objects", *bucket, f"--delete=file://{request.name}", query="Errors")
            if errors:
                raise Failed(f"S3 did not delete {errors[0]['Key']}: {errors[0]['Code']}")
        self.delete("s3api", "delete-bucket", *bucket)

    def _remove_authorities(self) -> None:
        folder = ("--path", f"/etcd-asg-agent/{self.name}", "--recursive")
        for name in self.aws("ssm", "get-parameters-by-path", *folder, query="Parameters[].Name"):
            self.delete("ssm", "delete-parameter", "--name", name)

    def _remove_key(self) -> None:
        """Remove the KMS key, and one that an interrupted Terraform has left without an alias."""
        alias = f"alias/{self.name}-etcd"
        targets = dict(self.aws("kms", "list-aliases", query="Aliases[?TargetKeyId].[AliasName, TargetKeyId]"))
        if alias in targets:
            self._schedule_deletion(targets[alias])
            self.delete("kms", "delete-alias", "--alias-name", alias)
        for key in set(self.aws("kms", "list-keys", query="Keys[].KeyId")) - set(targets.values()):
            try:
                self._schedule_deletion(key)
            except Failed as error:
                if "(AccessDeniedException) when calling the DescribeKey" not in str(error):
                    raise
                say(f"Not checked: whether the KMS key {key} is the trial's. You may not read it.")

    def _schedule_deletion(self, key: str) -> None:
        with unless_gone():
            found = self.aws("kms", "describe-key", "--key-id", key, query="KeyMetadata")
            is_ours = found.get("Description") == f"etcd cluster {self.name}: snapshots"
            if is_ours and found["KeyState"] != "PendingDeletion":
                self.delete("kms", "schedule-key-deletion", "--key-id", key, "--pending-window-in-days", "30")

    def _remove_images(self) -> None:
        """Remove the AMIs and their snapshots, except an AMI from which another cluster may have to launch again."""
        with_snapshots = "Images[].[ImageId, BlockDeviceMappings[].Ebs.SnapshotId]"
        needed: set[str] = set()
        for image, snapshots in self.aws(
            "ec2", "describe-images", "--owners", "self", *self.tagged, query=with_snapshots
        ):
            if use := self._use_of(image):
                self.spared.append(f"Kept {image} and its snapshot, which costs money: {use}.")
                needed.update(snapshots or [])
                continue
            for snapshot in snapshots or []:  # that of an unfinished copy has no tag yet, and nothing else leads to it
                with unless_gone():
                    self.aws("ec2", "create-tags", "--resources", snapshot, "--tags", f"Key={TAG},Value={self.name}")
            self.delete("ec2", "deregister-image", "--image-id", image)
        own = ("--owner-ids", "self", *self.tagged)
        for snapshot in set(self.aws("ec2", "describe-snapshots", *own, query="Snapshots[].SnapshotId")) - needed:
            self.delete("ec2", "delete-snapshot", "--snapshot-id", snapshot)

    def _use_of(self, image: str) -> str | None:
        """Return what still needs this AMI. The trial's own group and instances are gone by now."""
        from_it = ("--filters", f"Name=image-id,Values={image}", LIVING)
        if user := self.aws("ec2", "describe-instances", *from_it, query="Reservations[0].Instances[0].InstanceId"):
            return f"{user} was launched from it"
        group = self._groups_by_image.get(image)
        return f"the group {group} launches from it" if group else None

    @cached_property
    def _groups_by_image(self) -> dict[str, str]:
        """Return a group for each AMI that a group's launch template names."""
        templates = "LaunchTemplate || MixedInstancesPolicy.LaunchTemplate.LaunchTemplateSpecification"
        with_templates = f"AutoScalingGroups[?{templates}].[AutoScalingGroupName, {templates}]"
        groups = {}
        for group, template in self.aws("autoscaling", "describe-auto-scaling-groups", query=with_templates):
            with unless_gone():
                groups[self._image_of(template)] = group
        return groups

    def _image_of(self, template: Any) -> str:
        version = template.get("Version") or "$Default"
        named = ("--launch-template-id", template["LaunchTemplateId"], "--versions", version)
        query = "LaunchTemplateVersions[0].LaunchTemplateData.ImageId"
        return str(self.aws("ec2", "describe-launch-template-versions", *named, query=query))
