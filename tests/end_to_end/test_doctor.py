"""`doctor` beside a running agent and etcd: a healthy instance passes, and a fault is the only thing reported.

Each test breaks one thing and restores it. Checks that depend on this machine's load are ignored.
"""

import json
import os
import re
import shlex
import socket
from argparse import SUPPRESS, ArgumentParser
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import pytest
from botocore import xform_name

from agent.aws.permissions import PERMISSIONS, Feature
from agent.cli.doctor.permissions import ATTEMPTS
from agent.model.aws.hazards import Hazard
from agent.model.etcd.known_bugs import bugs_of
from agent.system.root_volume import is_on_root_volume
from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import default
from tests.kit.lab import commands
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import a_target_group, newest_refresh
from tests.kit.lab.harness import (
    AS_OPERATOR,
    agent_status,
    restart_agents,
    running_lab,
    summary_of,
    wait_until,
    wait_whole,
)
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.kept_volumes import wait_settled
from tests.kit.lab.observation import sample
from tests.kit.lab.recovery import environment_of, keys, on_machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]

HERE = {
    "recovery-disk", "recovery-memory", "disk-latency", "etcd-fsync", "etcd-files", "filesystem", "data-volume",
    "command",
}  # fmt: skip
"""Checks whose result depends on the test machine."""
NOT_IN_THE_LABS = {"exposure", "lifecycle-hooks", "replacement-order", "client-endpoint", "alarm-delivery"}
"""Checks of what these labs lack: TLS, hooks, a maintenance policy, a load balancer and alarms."""

OWNED = {"storage": {"owner": "123456789012"}}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three voters, IAM in force, and a bucket as `terraform-example/` makes it."""
    spec = LabSpec(etcd=etcd_binary, enforces_iam=True, settings=OWNED)
    with running_lab(spec, tmp_path_factory.mktemp("doctor") / "lab") as lab:
        state, s3 = lab.status(), lab.aws("s3")
        s3.put_bucket_versioning(Bucket=state["bucket"], VersioningConfiguration={"Status": "Enabled"})
        expire_old_versions(lab)
        block_public_access(lab)
        wait_whole(lab, 3)
        wait_until(lambda: sample(lab, "tasks_total", task="Drill", outcome="done"), 60, "the first restore test")
        for each in lab.instances():
            each.disk.chmod(0o700)  # as StateDirectoryMode= does
        yield lab


def expire_old_versions(lab: Lab) -> None:
    state = lab.status()
    actions = {"NoncurrentVersionExpiration": {"NoncurrentDays": 3}, "Expiration": {"ExpiredObjectDeleteMarker": True}}
    folders = (f"{state['prefix']}/{state['cluster']}/{each}" for each in ("snapshots/", "log/"))
    rules = [{"ID": each, "Status": "Enabled", "Filter": {"Prefix": each}, **actions} for each in folders]
    lab.aws("s3").put_bucket_lifecycle_configuration(Bucket=state["bucket"], LifecycleConfiguration={"Rules": rules})


def block_public_access(lab: Lab) -> None:
    on = dict.fromkeys(("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"), True)
    lab.aws("s3").put_public_access_block(Bucket=lab.status()["bucket"], PublicAccessBlockConfiguration=on)


@pytest.fixture
def instance(lab: Lab) -> Instance:
    return lab.instances()[0]


def environment(instance: Instance) -> dict[str, str]:
    return environment_of(instance) | {"PYTHONPATH": str(ROOT)}


def doctor(
    instance: Instance, *words: str, code: int = 0, env: Mapping[str, str] | None = None
) -> dict[str, dict[str, Any]]:
    """Run `doctor` and return all findings by check."""
    config, variables = instance.folder / "config.toml", environment(instance) | dict(env or {})
    done = commands.run("doctor", "--json", "--config", config, *words, env=variables, timeout=100)
    assert done.stdout, done.stderr
    said = json.loads(done.stdout)
    failed = {each["check"] for each in said["findings"] if each["level"] == "failure"}
    assert (done.returncode, said["ok"]) == (bool(failed), not failed), done.stdout + done.stderr
    assert bool(failed - {"disk-latency", "etcd-fsync"}) == code, done.stdout  # these depend on the test machine
    return {each["check"]: each for each in said["findings"]}


def problems(found: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
    """Return the levels of warnings and failures, except those in HERE, and those that every lab may have.

    The labs run the pinned etcd, which may have known bugs.
    """
    wrong = {check: each["level"] for check, each in found.items() if each["level"] not in ("ok", "unknown")}
    expected = {*HERE, *NOT_IN_THE_LABS, "etcd-version"}
    return {check: level for check, level in wrong.items() if check not in expected}


def names(instance: Instance) -> set[str]:
    """Return the paths in the data root, except etcd's own."""
    return {str(each) for each in instance.disk.rglob("*") if "data" not in each.relative_to(instance.disk).parts}


# ---- a healthy instance ---------------------------------------------------------------------------------------------


def test_a_healthy_instance_passes_and_nothing_is_changed(lab: Lab, instance: Instance) -> None:
    before, since, etcd = names(instance), lab.last_call(), instance.etcd_pids
    found = doctor(instance)
    expect(found)
    unknown = {check for check, each in found.items() if each["level"] == "unknown"}
    assert unknown <= {
        "agent-unit",  # no systemd here
        "clock-service",  # nor a time service
        "bucket-versioning", "bucket-encryption", "bucket-public-access",  # the role may not look
        "permissions-untried",
    } | HERE  # fmt: skip
    assert (found["exposure"]["level"], found["costs"]["level"]) == ("warning", "ok")
    has_bugs = bugs_of(default().number) or default().number < (3, 7, 0)
    assert found["etcd-version"]["level"] == ("warning" if has_bugs else "ok")
    assert "(3 d)" in found["costs-snapshots"]["found"]
    assert "fdatasync" in found["disk-latency"]["found"]
    assert "AnswerHooks" in found["permissions"]["found"]
    assert "etcd listens" in found["etcd-ports"]["found"]
    assert instance.id in found["agent-port"]["found"]

    assert names(instance) == before
    assert lab.instance(instance.id).etcd_pids == etcd
    tried = [each for each in lab.calls(since) if "doctor-cannot-land" in each["resource"]]
    assert {each["operation"] for each in tried} >= {"PutObject", "AbortMultipartUpload", "CompleteLifecycleAction"}
    assert all(each["status"] >= 400 for each in tried), "none of them lands"
    probes = [
        each
        for each in lab.calls(since)
        if each["resource"].endswith("probe.json") and each["operation"] == "PutObject"
    ]
    assert [each["status"] for each in probes] == [412]


def test_an_administrator_sees_the_buckets_rules_too(lab: Lab, instance: Instance) -> None:
    found = doctor(instance, env=AS_OPERATOR)
    assert set(problems(found)) <= {"bucket-encryption"}, "the emulated S3 has none by default"
    assert found["bucket-versioning"]["level"] == found["bucket-public-access"]["level"] == "ok"


# ---- faults ---------------------------------------------------------------------------------------------------------


def expect(found: Mapping[str, Mapping[str, Any]], **levels: str) -> None:
    assert problems(found) == {check.replace("_", "-"): level for check, level in levels.items()}, found


@pytest.fixture(scope="module")
def options(lab: Lab) -> tuple[str, ...]:
    """Settings for the doctor under which it needs every statement that it can try."""
    groups = f'load_balancer.target_groups=["{a_target_group(lab)}"]'
    key = "tls.kms_key_id=alias/etcd"
    return ("--set", "autoscaling.protect_voters=true", "--set", "tls.mode=ca", "--set", key, "--set", groups)


def printed(instance: Instance, options: Sequence[str]) -> list[dict[str, Any]]:
    """Return the statements that `iam-policy` prints with these options."""
    said = commands.run("iam-policy", "--config", instance.folder / "config.toml", *options, env=environment(instance))
    said.check_returncode()
    statements: list[dict[str, Any]] = json.loads(said.stdout)["Statement"]
    return statements


@contextmanager
def with_policy(lab: Lab, statements: list[dict[str, Any]]) -> Iterator[None]:
    policy = RolePolicy(lab)
    before = policy.statements()
    policy.put(statements)
    try:
        yield
    finally:
        policy.put(before)
        wait_until(lambda: not needs_an_operator(lab.instances()[0]), 150, "the agent's notice of a denial to end", 1)


def needs_an_operator(instance: Instance) -> bool:
    """Return whether the summary has a problem that `doctor` would repeat, or a denial that may hide such a problem."""
    found = summary_of(instance)["problems"]
    steps = (step for each in found if each["kind"] == "needs-operator" for step in each["advice"])
    is_denied = any(each["kind"] == "backups-denied" for each in found)
    return is_denied or any(instance.id in step["instances"] for step in steps)


OF_VOLUMES = [each.sid for each in PERMISSIONS if each.only is Feature.KEPT_VOLUMES and each.sid in ATTEMPTS]
ORDINARY = [sid for sid in ATTEMPTS if sid not in OF_VOLUMES]
"""The trials that an instance without a kept volume can make."""


def allowed(found: Mapping[str, Mapping[str, Any]]) -> set[str]:
    return set(found["permissions"]["found"].removeprefix("allowed: ").split(", "))


def test_the_printed_policy_allows_every_trial(lab: Lab, instance: Instance, options: tuple[str, ...]) -> None:
    with with_policy(lab, printed(instance, options)):
        found = doctor(instance, *options)
    assert set(ORDINARY) <= allowed(found)
    expect(found)


@pytest.mark.parametrize("sid", ORDINARY)
def test_a_missing_statement_is_named(sid: str, lab: Lab, instance: Instance, options: tuple[str, ...]) -> None:
    left = [each for each in printed(instance, options) if each["Sid"] != sid]
    only_warns = sid in ("SeeVolumes", "BootInstances")
    with with_policy(lab, left):
        found = doctor(instance, *options, code=0 if only_warns else 1)
    wrong = problems(found)
    assert wrong.pop(f"permission-{sid}") == ("warning" if only_warns else "failure")
    advice = f"add {sid} and GrantBootKeys from" if sid == "BootInstances" else f'"Sid":"{sid}"'
    assert advice in found[f"permission-{sid}"]["found"]
    if wrong.pop("agent", None):  # the running agent has made that call meanwhile
        assert (found["agent"]["level"], sid in found["agent"]["found"]) == ("warning", True), found["agent"]
    assert set(wrong) <= {"discovery"}, "without instances or groups there is no fleet"


def test_the_statements_for_a_kept_volume_are_tried_and_a_missing_one_is_named(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, enforces_iam=True, kept_volumes=True)
    wait_settled(lab, 1)
    instance, statements = lab.instances()[0], RolePolicy(lab).statements()
    assert set(OF_VOLUMES) <= allowed(doctor(instance))
    for sid in OF_VOLUMES:
        with with_policy(lab, [each for each in statements if each["Sid"] != sid]):
            found = doctor(instance, code=1)
        assert found[f"permission-{sid}"]["level"] == "failure"
        assert sid in found[f"permission-{sid}"]["found"]


def test_a_lifecycle_rule_that_expires_records_fails(lab: Lab, instance: Instance) -> None:
    bucket, s3 = lab.status()["bucket"], lab.aws("s3")
    rule = {"ID": "tidy-up", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    s3.delete_public_access_block(Bucket=bucket)
    try:
        found = doctor(instance, code=1, env=AS_OPERATOR)
    finally:
        expire_old_versions(lab)
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        block_public_access(lab)
    levels = {check: each["level"] for check, each in found.items()}
    assert levels["bucket-lifecycle"] == "failure"
    assert "tidy-up" in found["bucket-lifecycle"]["found"]
    assert (levels["bucket-versioning"], levels["bucket-public-access"]) == ("warning", "warning")


def test_the_role_notices_versions_that_never_expire_and_the_printed_rules_end_that(
    lab: Lab, instance: Instance
) -> None:
    lab.aws("s3").delete_bucket_lifecycle(Bucket=lab.status()["bucket"])
    try:
        found = doctor(instance)
        expect(found, bucket_old_versions="warning")
        run_as_written(lab, found["bucket-old-versions"]["fix"].replace("aws s3api", "aws s3"))
        found = doctor(instance)
    finally:
        expire_old_versions(lab)
    expect(found)
    assert found["bucket-old-versions"]["level"] == found["bucket-lifecycle"]["level"] == "ok"


def test_a_missing_bucket_fails(instance: Instance) -> None:
    found = doctor(instance, "--set", "storage.bucket=no-such-bucket", code=1, env=AS_OPERATOR)
    assert problems(found)["bucket"] == "failure"
    assert "there is no such bucket" in found["bucket"]["found"]


def test_a_store_that_ignores_preconditions_fails(lab: Lab, instance: Instance) -> None:
    lab.change(honours_preconditions=False)
    since = lab.last_call()
    try:
        found = doctor(instance, code=1)
    finally:
        lab.change(honours_preconditions=True)
    expect(found, bucket_preconditions="failure")
    assert not [
        each
        for each in lab.calls(since)
        if "doctor-cannot-land" in each["resource"] and each["operation"] == "PutObject"
    ]


@contextmanager
def listener(address: str) -> Iterator[int]:
    with socket.create_server((address, 0)) as server:
        yield server.getsockname()[1]


def test_a_port_in_use_fails(instance: Instance) -> None:
    with listener(instance.address) as port:
        expect(doctor(instance, "--set", f"etcd.metrics_port={port}", code=1), etcd_ports="failure")
        found = doctor(instance, "--set", f"http.listen={instance.address}:{port}", code=1)
        expect(found, agent_port="failure")
        assert str(os.getpid()) in found["agent-port"]["found"]


def test_a_data_root_that_others_can_read_warns(instance: Instance) -> None:
    instance.disk.chmod(0o755)
    try:
        expect(doctor(instance), data_root="warning")
    finally:
        instance.disk.chmod(0o700)


def test_a_failing_imds_fails(lab: Lab, instance: Instance) -> None:
    """The role's credentials come from IMDS too."""
    lab.imds_fault(instance.id, "error")
    try:
        found = doctor(instance, code=1)
    finally:
        lab.imds_fault(instance.id, None)
    assert problems(found)["imds"] == "failure"
    assert "permissions" not in found, "no permission is reported as allowed"


# ---- settings in AWS that end several members at once ---------------------------------------------------------------


def hook(lab: Lab, *, there: bool) -> None:
    """Create or delete a terminating hook like the Terraform module's."""
    groups, which = lab.aws("autoscaling"), {"AutoScalingGroupName": "lab", "LifecycleHookName": "terminating"}
    if there:
        groups.put_lifecycle_hook(**which, LifecycleTransition="autoscaling:EC2_INSTANCE_TERMINATING")
    elif groups.describe_lifecycle_hooks(AutoScalingGroupName="lab")["LifecycleHooks"]:
        groups.delete_lifecycle_hook(**which)
        restart_agents(lab)  # or they report the hook as lost
        wait_whole(lab, 3)


def group(**settings: Any) -> Callable[[Lab], None]:
    def change(lab: Lab) -> None:
        lab.aws("autoscaling").update_auto_scaling_group(AutoScalingGroupName="lab", **settings)

    return change


def a_status_check(lab: Lab, tag: str = "aws:autoscaling:groupName") -> None:
    ec2 = lab.aws("ec2")
    made = ec2.create_application_status_check(Protocol="http", Port=9379, Path="/readyz")["ApplicationStatusCheck"]
    ec2.associate_application_status_check(
        ApplicationStatusCheckId=made["ApplicationStatusCheckId"],
        TargetTagAssociations=[{"Key": tag, "Value": "lab"}],
    )


def a_refresh(lab: Lab) -> None:
    """Start a refresh that would replace all instances at once, but waits, because they are protected."""
    protect_instances(lab, on=True)
    preferences = {"MinHealthyPercentage": 0, "MaxHealthyPercentage": 100}
    lab.aws("autoscaling").start_instance_refresh(AutoScalingGroupName="lab", Preferences=preferences)


def protect_instances(lab: Lab, *, on: bool) -> None:
    every = [each.id for each in lab.instances()]
    lab.aws("autoscaling").set_instance_protection(
        AutoScalingGroupName="lab", InstanceIds=every, ProtectedFromScaleIn=on
    )


def end_refresh(lab: Lab) -> None:
    if "EndTime" in newest_refresh(lab):
        protect_instances(lab, on=False)


def launching_first(value: str) -> Callable[[Lab], None]:
    def change(lab: Lab) -> None:
        lab.aws("autoscaling").put_account_setting(Name="launchBeforeTerminate", Value=value)

    return change


def weighted(lab: Lab) -> None:
    """Give the instance type a weight. The lab's group keeps counting instances."""
    groups = lab.aws("autoscaling")
    (found,) = groups.describe_auto_scaling_groups(AutoScalingGroupNames=["lab"])["AutoScalingGroups"]
    which = {name: found["LaunchTemplate"][name] for name in ("LaunchTemplateId", "Version")}
    types = [{"InstanceType": "t3.micro", "WeightedCapacity": "2"}]
    policy = {"LaunchTemplate": {"LaunchTemplateSpecification": which, "Overrides": types}}
    groups.update_auto_scaling_group(AutoScalingGroupName="lab", MixedInstancesPolicy=policy)


SHIFTED = {"ZonalShiftEnabled": True, "ImpairedZoneHealthCheckBehavior": "ReplaceUnhealthy"}
SEVERAL = {"MinHealthyPercentage": 0, "MaxHealthyPercentage": 100}
NO_POLICY = {"MinHealthyPercentage": -1, "MaxHealthyPercentage": -1}
HARMFUL: Mapping[Hazard, tuple[str, Callable[[Lab], None], Callable[[Lab], None]]] = {
    Hazard.APPLICATION_CHECK: ("failure", a_status_check, lambda _: None),
    Hazard.BALANCER_CHECK: ("failure", group(HealthCheckType="ELB"), lambda _: None),
    Hazard.MAINTENANCE_POLICY: (
        "failure", group(InstanceMaintenancePolicy=SEVERAL), group(InstanceMaintenancePolicy=NO_POLICY)
    ),
    Hazard.REFRESH: ("failure", a_refresh, end_refresh),
    Hazard.REBALANCING: ("warning", group(CapacityRebalance=True), group(CapacityRebalance=False)),
    Hazard.LIFETIME: ("warning", group(MaxInstanceLifetime=86400), group(MaxInstanceLifetime=0)),
    Hazard.LAUNCH_FIRST: ("warning", launching_first("enabled"), launching_first("disabled")),
    Hazard.ZONAL_SHIFT: ("warning", group(AvailabilityZoneImpairmentPolicy=SHIFTED), lambda _: None),
    Hazard.CAPACITY_UNIT: ("failure", weighted, lambda _: None),
    Hazard.DELETION: ("warning", group(DeletionProtection="none"), lambda _: None),
}  # fmt: skip
"""For each hazard: its level, how to cause it, and how to clean up for the next test."""


def run_as_written(lab: Lab, command: str) -> None:
    """Run a printed `aws` command through the SDK, which checks every parameter's name and type."""
    _, service, operation, *words = shlex.split(command)
    client = lab.aws(service)
    method = operation.replace("-", "_")
    known = client.meta.service_model.operation_model(client.meta.method_to_api_mapping[method]).input_shape.members
    flags = ArgumentParser(allow_abbrev=False, argument_default=SUPPRESS)
    for name, shape in known.items():
        flag = f"--{xform_name(name, '-')}"
        if shape.type_name == "list" and shape.member.type_name == "string":
            flags.add_argument(flag, dest=name, nargs="+")
        else:
            flags.add_argument(flag, dest=name, type=READ.get(shape.type_name, str))
    getattr(client, method)(**vars(flags.parse_args(words)))


def structure(value: str) -> Any:
    """Parse JSON or the shorthand of the AWS CLI."""
    if value.startswith("{"):
        return json.loads(value)
    fields = dict(each.split("=") for each in value.split(","))
    return {key: json.loads(each) if each.isdigit() or each == "true" else each for key, each in fields.items()}


READ: Mapping[str, Callable[[str], Any]] = {"structure": structure, "integer": int, "list": json.loads}


def test_every_hazard_has_a_case() -> None:
    assert list(HARMFUL) == [each for each in Hazard if each is not Hazard.AGENTLESS], "only an agent finds that one"


@pytest.mark.parametrize("hazard", HARMFUL)
def test_a_harmful_setting_is_named_alone(hazard: Hazard, lab: Lab) -> None:
    """The printed fix is run. If it does not work, the next case reports two hazards."""
    level, harm, tidy = HARMFUL[hazard]
    hook(lab, there=False)
    harm(lab)
    try:
        found = doctor(lab.instances()[0], code=1 if level == "failure" else 0)
        expect(found, **{hazard.value: level})
        run_as_written(lab, found[hazard.value]["fix"])
    finally:
        tidy(lab)


def test_a_status_check_by_a_shared_tag_is_named_until_replacements_are_safe(lab: Lab, instance: Instance) -> None:
    lab.aws("ec2").create_tags(Resources=[instance.id], Tags=[{"Key": "team", "Value": "lab"}])
    a_status_check(lab, "team")
    for command in ("enable-application-status-check-suppression", "disassociate-application-status-check"):
        fix = doctor(instance, code=1)[Hazard.APPLICATION_CHECK]["fix"]
        run_as_written(lab, fix)
        assert command in fix
    assert Hazard.APPLICATION_CHECK not in doctor(instance, code=0)


@pytest.mark.timeout(400)
def test_status_begins_with_a_severe_hazard_until_its_fix(lab: Lab, instance: Instance) -> None:
    def says(text: str) -> bool:
        return text in on_machine(lab, instance, "status").stdout.partition("\n")[0]

    group(HealthCheckType="ELB")(lab)
    try:
        wait_until(lambda: says("uses ELB health checks"), 120, "the verdict to name the setting", 5)
        found = hazards(instance)
        assert list(found) == ["load-balancer-health-check"]
        advised = re.sub(r" --region \S+", "", on_machine(lab, instance, "status").stdout)
        assert found["load-balancer-health-check"] in advised
    finally:
        group(HealthCheckType="EC2")(lab)
    wait_until(lambda: not says("ELB"), 40, "the verdict to show the fix", 5)


def hazards(instance: Instance) -> dict[str, str]:
    """Return the harmful settings that the agent there has found, each with its command."""
    seen = (agent_status(instance) or {}).get("hazards", {})
    return {each["hazard"]: each["command"] for each in seen.get("found", ())}


def test_the_printed_fixes_removed_all_hazards(instance: Instance) -> None:
    found = doctor(instance)
    expect(found)
    assert found["hazards"]["level"] == "ok"


# ---- the steps that a user with an own group can leave out ----------------------------------------------------------


@pytest.mark.tier("release")
def test_a_bare_group_on_the_root_volume_only_warns_and_the_printed_commands_add_the_hooks(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, enforces_iam=True)
    wait_whole(lab, 1)
    (instance,) = lab.instances()

    found = doctor(instance)
    assert found["data-volume"]["level"] == ("warning" if is_on_root_volume(instance.disk) else "ok")
    assert found["lifecycle-hooks"]["level"] == "warning"
    assert "hook" not in on_machine(lab, instance, "status").stdout

    for _ in ("launching", "terminating"):
        run_as_written(lab, found["lifecycle-hooks"]["fix"].split("`")[1])
        found = doctor(instance)
    assert found["lifecycle-hooks"]["level"] == "ok"


@pytest.mark.tier("release")
def test_each_service_without_a_route_is_named_and_is_not_asked_by_every_check(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, enforces_iam=True, settings={"tls": {"mode": "ca"}})
    wait_until(lambda: "generations/000001/formed.json" in keys(lab, "generations/"), 60, "a cluster")
    (instance,) = lab.instances()
    for service in ("ec2", "autoscaling", "ssm"):
        lab.fault(service=service, caller=instance.id, hang=True)

    found = doctor(instance)
    assert found["aws-routes"]["level"] == "warning"
    assert "NAT gateway, or the VPC endpoints `ec2`, `autoscaling`, `ssm`" in found["aws-routes"]["fix"]
    for check in ("discovery", "permissions-unknown"):
        assert "NAT gateway" in found[check]["fix"]
        assert "was not sent" in found[check]["found"]
    assert found["bucket-preconditions"]["level"] == "ok"


# ---- TLS ------------------------------------------------------------------------------------------------------------


def test_certificates_of_the_agents_own_authority_are_checked(make_lab: MakeLab) -> None:
    """With the agent's own port over TLS, too."""
    lab = make_lab(instances=1, enforces_iam=True, settings={**OWNED, "tls": {"mode": "ca"}, "http": {"tls": True}})
    wait_until(lambda: "generations/000001/formed.json" in keys(lab, "generations/"), 60, "a cluster")
    instance = lab.instances()[0]
    instance.disk.chmod(0o700)
    found = doctor(instance)
    expect(found, capacity="warning", tls_authority_key="warning")
    assert (found["tls"]["level"], found["tls-key"]["level"]) == ("ok", "ok")
    assert instance.address in found["tls"]["found"]
    assert found["exposure"]["found"] == "TLS is on, but authentication is off"
    assert instance.id in found["agent-port"]["found"]
    assert "ReadAuthority" in found["permissions"]["found"]
    on_machine(lab, instance, "auth", "enable", "--yes").check_returncode()
    assert doctor(instance)["exposure"]["level"] == "ok"
