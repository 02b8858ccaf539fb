"""`iam-policy --for viewer` and `--for operator`, judged by the lab's evaluator of policies."""

import fnmatch
import json
from dataclasses import replace

import pytest
from botocore.loaders import Loader

from agent.aws.permissions import Holder, Scope, permissions_of, policy, statement
from agent.aws.session import DIAGNOSTICS, OPERATORS
from agent.cli.iam_policy import FAMILIES, INLINE_POLICY_CHARACTERS, MANAGED_POLICY_CHARACTERS
from agent.cli.main import main
from agent.model.aws.ebs import Owner
from agent.model.bucket.recorded_changes import COMMAND, BatchName
from lab.aws.iam.policies import Request, allowed
from tests.cli import operators_machine
from tests.kit.aws import iam_reference
from tests.kit.aws.moto_server import REGION
from tests.kit.examples.cluster import NOW

KEY = "arn:aws:kms:ap-southeast-1:123456789012:key/1234abcd-12ab-34cd-56ef-1234567890ab"
SCOPE = Scope("acme", "etcd/prod/", (("etcd-cluster", "prod"),), kms_key_id=KEY, parameters="/etcd-asg-agent/prod")
SNAPSHOT = "snapshots/000001/00000000000000123456-20261122T070000Z"
INSTANCE = "arn:aws:ec2:eu-west-1:1:instance/i-0abc"
VOLUME = "arn:aws:ec2:eu-west-1:1:volume/vol-0abc"
GROUP = "arn:aws:autoscaling:eu-west-1:1:autoScalingGroup:uuid:autoScalingGroupName/"
PARAMETER = "arn:aws:ssm:eu-west-1:1:parameter/etcd-asg-agent/"
NEW = {"s3:if-none-match": "*"}
TARGET_GROUP = f"arn:aws:elasticloadbalancing:ap-southeast-1:123456789012:targetgroup/{'t' * 32}/0123456789abcdef"
KEYED = ("storage", "tls", "volumes")
LONGEST_NAME, LONGEST_BUCKET = "n" * 63, "b" * 63


gateway, desk = operators_machine.gateway, operators_machine.desk


def may(holder, action, resource, context=None, scope=SCOPE):
    keys = {key.lower(): [value] for key, value in (context or {}).items()}
    arn = resource if resource.startswith("arn:") else f"arn:aws:s3:::acme/etcd/prod/{resource}"
    return allowed(Request(action, arn, keys), policy(scope, holder)["Statement"])


@pytest.mark.parametrize(
    ("key", "viewer"),
    [
        ("generations/000001.json", True),
        ("generations/settings/000001.json", True),
        ("assembly/000001/i-0abc.json", True),
        ("clients/app/web-1.json", True),
        ("drills/000001/x.json", True),
        ("hold.json", True),
        (f"{SNAPSHOT}.json", True),
        (f"{SNAPSHOT}.bad", True),
        (f"{SNAPSHOT}.db.zst", False),
        ("log/000001/999999999998.zst", False),
        ("imports/backup.db", False),
    ],
)
def test_only_an_operator_reads_data(key, viewer):
    assert may(Holder.VIEWER, "s3:GetObject", key) is viewer
    assert may(Holder.OPERATOR, "s3:GetObject", key)
    for holder in Holder:
        assert not may(holder, "s3:GetObject", f"arn:aws:s3:::acme/etcd/prod2/{key}")


def test_an_operator_records_changes_and_writes_no_report():
    key = BatchName(NOW, COMMAND, "n").key
    assert may(Holder.OPERATOR, "s3:PutObject", key)
    assert may(Holder.OPERATOR, "s3:PutObject", "assembly/restart.json")
    assert may(Holder.VIEWER, "s3:GetObject", key)
    for other in ("assembly/000001/i-0abc.json", "assembly/notices/i-0abc.json"):
        assert not may(Holder.OPERATOR, "s3:PutObject", other)


def test_a_viewer_writes_nothing_and_reads_no_parameter():
    everything = replace(SCOPE, parameters_key_id="other", volumes=Owner("prod", "acme/etcd"), zone_id="Z1")
    statements = policy(everything, Holder.VIEWER)["Statement"]
    actions = {action for each in statements for action in each["Action"] if ":Describe" not in action}
    assert actions == {"s3:GetObject", "s3:ListBucket", "kms:Decrypt"}
    for service, works in (("s3", True), ("ssm", False), ("ec2", False)):
        assert may(Holder.VIEWER, "kms:Decrypt", KEY, {"kms:ViaService": f"{service}.x.amazonaws.com"}) is works


def test_an_issuer_reads_no_data_changes_no_authority_and_forgets_no_client():
    statements = policy(replace(SCOPE, parameters_key_id="other"), Holder.ISSUER)["Statement"]
    assert {action for each in statements for action in each["Action"]} == {
        "autoscaling:DescribeAutoScalingGroups", "ssm:GetParametersByPath", "kms:Decrypt", "kms:GenerateDataKey",
        "s3:ListBucket", "s3:GetObject", "s3:PutObject",
    }  # fmt: skip
    for key in (f"{SNAPSHOT}.db.zst", "log/000001/999999999998.zst", "hold.json", "generations/000002.json"):
        assert not may(Holder.ISSUER, "s3:GetObject", key)
        assert not may(Holder.ISSUER, "s3:PutObject", key, NEW)


def test_an_issuer_adds_to_the_history_and_asks_for_no_restart():
    assert may(Holder.ISSUER, "s3:PutObject", "assembly/recorded/1.command.a.json")
    assert not may(Holder.ISSUER, "s3:PutObject", "assembly/restart.json")


def test_no_issuers_policy_is_printed_without_an_authority(capsys):
    assert main(["iam-policy", "--for", "issuer", "--set=cluster.name=prod", "--set=storage.bucket=acme"]) == 1
    assert 'tls.mode is "off"' in capsys.readouterr().err


def test_an_operator_has_every_call_that_no_agent_makes():
    granted = {call.partition(":")[2] for each in permissions_of(Holder.OPERATOR) for call in each.calls}
    on_a_copy, needs_no_permission = "GetBucketTagging", "GetCallerIdentity"  # the copy's module has its own policy
    assert {*OPERATORS, *DIAGNOSTICS} - granted == {on_a_copy, needs_no_permission}


@pytest.mark.parametrize("region", ["eu-west-1", "us-east-1"])
def test_a_cluster_of_the_same_name_in_another_region_is_out_of_reach(region):
    context = {"aws:RequestedRegion": "eu-west-1", "aws:ResourceTag/etcd-cluster": "prod"}
    for action, resource in (
        ("ssm:GetParametersByPath", f"{PARAMETER}prod"),
        ("ec2:TerminateInstances", INSTANCE),
        ("ec2:DescribeInstances", INSTANCE),
        ("ec2:DescribeInstanceStatus", INSTANCE),
        ("ec2:ModifyVolume", VOLUME),
        ("ec2:CreateSnapshot", "arn:aws:ec2:eu-west-1::snapshot/*"),
        ("autoscaling:SuspendProcesses", f"{GROUP}prod"),
    ):
        assert may(Holder.OPERATOR, action, resource, context, replace(SCOPE, region=region)) is (region == "eu-west-1")


@pytest.mark.parametrize("holder", [Holder.INSTANCE, Holder.OPERATOR])
def test_doctor_counts_a_topics_subscribers_and_cannot_read_their_addresses(holder):
    topic = "arn:aws:sns:eu-west-1:1:pager"
    assert may(holder, "cloudwatch:DescribeAlarmsForMetric", topic)
    assert may(holder, "sns:GetTopicAttributes", topic)
    assert not may(holder, "sns:ListSubscriptionsByTopic", topic)


@pytest.mark.parametrize(
    ("name", "works"), [("prod-eu-west-1-etcd", True), ("prod-us-east-1-etcd", False), ("test-eu-west-1-etcd", False)]
)
def test_an_operator_opens_only_the_clusters_dashboard(name, works):
    scope, dashboard = replace(SCOPE, region="eu-west-1"), f"arn:aws:cloudwatch::1:dashboard/{name}"
    assert may(Holder.OPERATOR, "cloudwatch:GetDashboard", dashboard, scope=scope) is works
    assert not may(Holder.OPERATOR, "cloudwatch:PutDashboard", dashboard, scope=scope)


def test_an_operator_changes_no_record_and_no_authority():
    assert may(Holder.OPERATOR, "s3:PutObject", "generations/000002.json", NEW)
    assert not may(Holder.OPERATOR, "s3:PutObject", "generations/000002.json")
    assert not may(Holder.OPERATOR, "s3:DeleteObject", "generations/000002.json")
    for name, overwrite, works in (("prod", "false", True), ("prod", "true", False), ("prod2", "false", False)):
        step = f"{PARAMETER}{name}/000002/issues"
        assert may(Holder.OPERATOR, "ssm:PutParameter", step, {"ssm:Overwrite": overwrite}) is works


def test_an_operator_runs_by_hand_what_the_agents_have_switched_off():
    off = replace(SCOPE, restore_tests=False, archives=False)
    assert may(Holder.OPERATOR, "s3:PutObject", "drills/x.json", scope=off)
    assert may(Holder.OPERATOR, "s3:DeleteObject", "log/000001/x.zst", scope=off)
    for bucket, works in (("acme/etcd", True), ("acme/other", False)):
        tags = {f"aws:ResourceTag/{key}": value for key, value in Owner("prod", bucket).tags.items()}
        assert may(Holder.OPERATOR, "ec2:DeleteVolume", "arn:aws:ec2:x:1:volume/vol-1", tags, off) is works


@pytest.mark.parametrize("cluster", ["prod", "test"])
@pytest.mark.parametrize(
    ("scope", "tag"),
    [(SCOPE, "etcd-cluster"), (replace(SCOPE, tags=(), groups=("prod", "prod-b")), "aws:autoscaling:groupName")],
)
def test_an_operator_reaches_only_the_clusters_instances(scope, tag, cluster):
    for action, resource in (
        ("ssm:StartSession", INSTANCE),
        ("ec2:TerminateInstances", INSTANCE),
        ("ec2:GetConsoleOutput", INSTANCE),
        ("autoscaling:TerminateInstanceInAutoScalingGroup", GROUP + cluster),
        ("autoscaling:CancelInstanceRefresh", GROUP + cluster),
    ):
        assert may(Holder.OPERATOR, action, resource, {f"aws:ResourceTag/{tag}": cluster}, scope) is (cluster == "prod")


@pytest.mark.parametrize("holder", Holder)
@pytest.mark.parametrize(("service", "for_aws"), [("ec2", "true"), ("ec2", "false"), ("rds", "true")])
def test_only_those_that_start_instances_create_a_grant_and_only_through_ec2(holder, service, for_aws):
    context = {"kms:ViaService": f"{service}.eu-west-1.amazonaws.com", "kms:GrantIsForAWSResource": for_aws}
    works = holder in (Holder.INSTANCE, Holder.OPERATOR) and (service, for_aws) == ("ec2", "true")
    assert may(holder, "kms:CreateGrant", KEY, context) is works


@pytest.mark.parametrize("scope", [SCOPE, replace(SCOPE, tags=(), groups=("prod",))])
@pytest.mark.parametrize(
    ("tags", "works"),
    [
        ({"etcd-cluster": "prod"}, True),
        (Owner("prod", "acme/etcd").tags, True),
        ({"etcd-cluster": "test"}, False),
        (Owner("prod", "acme/other").tags, False),
        ({}, False),
    ],
)
def test_an_operator_enlarges_and_snapshots_only_the_clusters_volumes(scope, tags, works):
    context = {f"aws:ResourceTag/{key}": value for key, value in tags.items()}
    for action in ("ec2:ModifyVolume", "ec2:CreateSnapshot"):
        assert may(Holder.OPERATOR, action, VOLUME, context, scope) is works


@pytest.mark.tier("push")
@pytest.mark.parametrize("scope", [SCOPE, replace(SCOPE, tags=(), groups=("prod",))])
def test_joining_an_operators_statements_changes_no_right(scope):
    scope = replace(scope, user_data_region="*")  # an operator always has ReadTemplates
    apart = [statement(each, scope) for each in permissions_of(Holder.OPERATOR) if scope.has(each.only)]
    assert iam_reference.grants(policy(scope, Holder.OPERATOR)["Statement"]) == iam_reference.grants(apart)


@pytest.mark.parametrize(("starter", "works"), [("AROA1:ann", True), ("AROA1:bob", False)])
def test_an_operator_uses_only_sessions_of_the_same_identity(starter, works):
    """A session's ID begins with the name of the role session, so `session/${aws:userid}-*` would match none."""
    context = {"aws:userid": "AROA1:ann", "ssm:resourceTag/aws:ssmmessages:session-id": starter}
    for action in ("ssm:TerminateSession", "ssm:ResumeSession"):
        assert may(Holder.OPERATOR, action, "arn:aws:ssm:eu-west-1:1:session/ann-0abc", context) is works


@pytest.mark.parametrize("holder", Holder)
def test_only_an_operator_connects_to_a_session_and_forwards_a_port(holder):
    """The first request has no tags, and the ARN of a document of AWS has no account."""
    for action, resource in (
        ("ssmmessages:OpenDataChannel", "arn:aws:ssm:eu-west-1:1:session/ann-0abc"),
        ("ssm:StartSession", "arn:aws:ssm:eu-west-1::document/AWS-StartPortForwardingSession"),
    ):
        assert may(holder, action, resource) is (holder is Holder.OPERATOR)


# ---- the command ----------------------------------------------------------------------------------------------------


@pytest.fixture
def printed(tmp_path, capsys):
    config = tmp_path / "config.toml"
    config.write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "acme"\n')
    return lambda *more: (main(["iam-policy", "--config", str(config), *more]), *capsys.readouterr())


def test_the_default_is_the_instance(printed):
    assert printed() == printed("--for", "instance") != printed("--for", "viewer")


@pytest.mark.parametrize(("region", "partition"), [("eu-west-1", "aws"), ("cn-north-1", "aws-cn")])
def test_a_region_gives_the_role_its_partition_and_limits_only_its_boots(printed, region, partition):
    expected = json.loads(printed("--partition", partition)[1])
    (boot,) = (each for each in expected["Statement"] if each["Sid"] == "BootInstances")
    boot["Resource"] = [f"arn:{partition}:ec2:{region}:*:instance/*"]
    assert json.loads(printed("--region", region)[1]) == expected
    assert f"arn:{partition}:s3:::" in str(expected)


@pytest.mark.parametrize("holder", Holder)
def test_only_an_operator_may_read_user_data(printed, holder):
    _, document, _ = printed("--for", holder, "--group", "prod", "--set", "tls.mode=ca")
    assert ("ec2:DescribeLaunchTemplateVersions" in document) == (holder is Holder.OPERATOR)


def test_no_policy_lets_an_operator_end_every_instance_of_the_account(printed):
    code, out, err = printed("--for", "operator")
    assert (code, out) == (1, "")
    assert "set discovery.tags, or name the cluster's groups with --group" in err
    assert printed("--for", "operator", "--group", "prod")[0] == 0


def with_every_feature(name, bucket, groups, prefix="etcd"):
    """Return the arguments for a cluster with so many named groups, or with none for one that is found by its tag."""
    settings = [f"cluster.name={name}", f"storage.bucket={bucket}", f"storage.prefix={prefix}"]
    settings += ["storage.owner=123456789012", f"discovery.tags=etcd-cluster={name}"]
    settings += ["tls.mode=ca", "volumes.kept=true", *(f"{each}.kms_key_id={KEY}" for each in KEYED)]
    settings += ["autoscaling.protect_voters=true", f"dns.zone_id={'Z' * 21}", "dns.name=etcd.internal"]
    settings += [f"load_balancer.target_groups={TARGET_GROUP}"]
    names = [name] if groups == 1 else [f"{name}-ap-southeast-1{zone}" for zone in "abc"[:groups]]
    return ["--region=ap-southeast-1", *(f"--set={each}" for each in settings), *(f"--group={each}" for each in names)]


@pytest.mark.parametrize(
    ("name", "bucket", "groups", "prefix", "opens_dashboard"),
    [
        (LONGEST_NAME, "acme-etcd-123456789012", 0, "etcd", True),
        (LONGEST_NAME, "acme-etcd-123456789012", 1, "etcd", False),
        ("n" * 28, f"{'n' * 28}-etcd-123456789012", 3, "etcd", False),
        ("n" * 24, f"{'n' * 24}-etcd-123456789012", 3, "etcd", True),
        ("n" * 24, LONGEST_BUCKET, 0, "platform/etcd", True),
    ],
    ids=["longest name by tag", "longest name by group", "a group in each zone", "the module's", "longest bucket"],
)
def test_with_every_feature_an_operators_policy_fits_a_managed_policy(
    printed, name, bucket, groups, prefix, opens_dashboard
):
    code, out, err = printed("--for=operator", *with_every_feature(name, bucket, groups, prefix))
    assert code == 0
    assert ("dashboard" in out.lower()) is opens_dashboard
    assert err == "" if opens_dashboard else "lacks the rights to open the module's dashboard" in err
    assert len("".join(out.split())) <= MANAGED_POLICY_CHARACTERS


@pytest.mark.parametrize("holder", [Holder.INSTANCE, Holder.OPERATOR])
def test_with_every_feature_and_the_longest_names_a_policy_fits_inline(printed, holder):
    code, out, _ = printed("--for", holder, *with_every_feature(LONGEST_NAME, LONGEST_BUCKET, groups=1))
    assert code == 0
    assert len("".join(out.split())) <= INLINE_POLICY_CHARACTERS
    assert ("ec2:DescribeVolumes*" in out) is (holder is Holder.OPERATOR)


@pytest.mark.tier("push")
def test_the_wildcards_of_the_shortest_spelling_allow_nothing_more(printed):
    def actions(*groups):
        document = json.loads(printed("--for=operator", *(f"--group={each}" for each in groups))[1])
        listed = (each["Action"] for each in document["Statement"] if each["Effect"] == "Allow")
        return {action for each in listed for action in ([each] if isinstance(each, str) else each)}

    operations = {
        name: Loader().load_service_model(name, "service-2")["operations"]
        for name in ("autoscaling", "cloudwatch", "ec2")
    }
    of_aws = [f"{service}:{name}" for service in operations for name in operations[service]]
    plain, shortest = actions("prod"), actions(*(each * 250 for each in "abcde"))
    assert {f"{family}*" for family in FAMILIES} <= shortest
    assert {action for each in shortest for action in fnmatch.filter([*of_aws, *plain], each)} == plain


def test_a_policy_that_is_too_long_is_printed_with_a_warning(printed):
    code, out, err = printed("--for", "operator", *(f"--group={each * 250}" for each in "abcde"))
    assert code == 0
    assert json.loads(out)["Statement"]
    assert f"has {len(''.join(out.split()))} characters, and a managed policy may have 6144" in err


# ---- by name, against moto ------------------------------------------------------------------------------------------


@pytest.fixture
def tagged(desk):
    desk.instances(0)
    desk.tag()
    return desk


@pytest.mark.tier("push")
def test_by_name_published_tags_widen_no_operators_policy(tagged, capsys):
    def printed(*words):
        assert main(["iam-policy", *words]) == 0
        return capsys.readouterr()

    by_name, by_file = ("--cluster", tagged.cluster), ("--config", str(tagged.config))
    by_file += ("--set", "storage.owner=123456789012")
    tagged.publish()
    assert printed(*by_name).out == printed(*by_file, "--region", REGION).out
    tagged.publish({"discovery.tags": {"team": "all"}})
    out, err = printed("--for=operator", *by_name)
    assert out == printed("--for=operator", *by_file, "--group", tagged.cluster, "--region", REGION).out
    assert "which any instance can write" in err
    tagged.publish(without=("tls.kms_key_id",))
    assert tagged.by_name("iam-policy", "--for=operator") == 2
    assert tagged.by_name("iam-policy", "--for=viewer") == 0


@pytest.mark.tier("push")
@pytest.mark.parametrize(
    ("request_", "words", "holder"),
    [("GET .*generations/settings/0", ["hold"], "viewer"), ("PUT .*hold.json", ["hold", "off"], "operator")],
)
def test_a_denied_command_names_the_persons_policy(tagged, gateway, capsys, request_, words, holder):
    tagged.publish()
    gateway.spoil(request_, 403, b"<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>")
    assert tagged.by_name(*words) == 1
    assert f"`etcd-asg-agent iam-policy --for {holder} --cluster {tagged.cluster}`" in capsys.readouterr().err
