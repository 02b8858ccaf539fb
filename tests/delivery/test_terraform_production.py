"""One run from the text of production.md, monitoring.md and the checklist, through three incidents, to the removal.

Only the pages' examples are exchanged for what there is. evaluate.md says what cannot run here.
"""

import json
import re
from dataclasses import dataclass, replace

import pytest

from lab.aws.ec2.user_data import settings_in
from tests.delivery.account import assert_nothing_left, strict_account
from tests.delivery.small_production import IN_ITS_FOLDER
from tests.delivery.stand_ins import BASE_IMAGES
from tests.delivery.user import MARKS, User
from tests.kit import prometheus
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab import production, recovery
from tests.kit.lab.harness import wait_until
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import PAGES, Block, Blocks, by_section, joined, runs
from tests.kit.terraform import network_of

pytestmark = [*MARKS, prometheus.needs("prometheus")]

WITHIN_S = 300
ON_CALL = "on-call"
IS_A_CLONE = """git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm release
git remote add origin "file://$PWD"
"""
SHORTER = {
    "timing": {
        **production.QUICKER["timing"],
        "drain": "5s",
        "leaderless_grace": "20s",
        "etcd_membership_timeout": "15s",
    },
    "etcd": {"heartbeat_ms": 800, "election_ms": 4000, "quota_backend_bytes": 16 << 20},
}
"""What the lab lays over the user data. `doctor` fails a disk that is slower than a heartbeat, so this one is long."""
FILLS = "for n in $(seq 400); do head -c 75000 /dev/urandom | base64 | etcdctl put /app/no-longer-needed/$n; done"
"""Over 100 writes. With fewer, etcd sends a new member its log instead of a snapshot, which fills that database too."""
REMOVAL = (
    "remove.md#3-turn-the-deletion-protection-off",
    "remove.md#4-destroy-the-cluster",
    "remove.md#5-delete-the-ca",
    "remove.md#6-delete-the-image",
)


@runs(
    "production.md#2-build-the-image",
    "production.md#3-create-the-cluster",
    "production.md#4-test-the-alarms",
    "production.md#5-add-a-client",
    *REMOVAL,
    "terraform.md#protect-the-group-from-deletion",
    prometheus.CA_SECTION,
    "operate.md#the-database-is-full",
    "everyday.md#replace-an-instance",
)
@pytest.mark.tier("release")
def test_production_from_the_pages_through_three_incidents(blocks: Blocks, user: User) -> None:
    builds, creates, raises_alarm, adds_client, *removal, protects, bundles, frees, replaces = by_section(blocks)
    lab = user.lab
    lab.change(settings={**strict_account().settings, **SHORTER, "snapshots": {}})
    create(user, builds, creates, raises_alarm)
    assert_the_kit_has_the_same_setup(user)
    in_its_folder = f"{builds.commands[0]}\n{IN_ITS_FOLDER}"
    user.types(in_its_folder + protects.script)

    operator = Operator.on_call(user, in_its_folder)
    operator.adds_a_client(adds_client)
    operator.types(bundles.script)
    with prometheus.scraping(lab, prometheus.block("scrape_configs"), user.home / "infra/etcd", faster=6) as server:
        wait_scraped(user, server)
        go_through_the_checklist(operator, server)
        fill_the_database(operator, server, frees)
        replace_the_leader(operator, replaces)
        wait_scraped(user, server)
        lose_all_instances(operator)
        wait_scraped(user, server)
        wait_until(lambda: not paging(server), WITHIN_S, "no critical alert", 1)
    assert [each for each in lab.calls() if each["status"] == 403 and each["caller"] == f"user/{ON_CALL}"] == []

    recovery.end_hooks_of_the_terminated(lab)
    user.types(IN_ITS_FOLDER + joined(removal).script)
    assert user.types(f"{IN_ITS_FOLDER}terraform state list") == ""
    assert_nothing_left(lab)
    assert lab.aws("iam").list_attached_role_policies(RoleName=ON_CALL)["AttachedPolicies"] == []
    images = lab.aws("ec2").describe_images(Owners=["self"])["Images"]
    assert {image["Name"] for image in images} == {*BASE_IMAGES, "etcd"}


# ---- steps 2 to 4, as an administrator ------------------------------------------------------------------------------


def create(user: User, builds: Block, creates: Block, raises_alarm: Block) -> None:
    lab, ec2, iam = user.lab, user.lab.aws("ec2"), user.lab.aws("iam")
    network = network_of(lab)
    vpc = {"VpcId": network["vpc_id"]}
    subnet = ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][0]
    builds = builds.filled({"subnet-0public": subnet["SubnetId"]})
    assert "has no route to an internet gateway" in user.types(builds.script, code=1)
    (table,) = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [subnet["VpcId"]]}])["RouteTables"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.create_route(RouteTableId=table["RouteTableId"], DestinationCidrBlock="0.0.0.0/0", GatewayId=gateway)

    groups = {
        f"sg-0{name}": ec2.create_security_group(GroupName=name, Description=name, **vpc)["GroupId"]
        for name in ("app", "ops", "prom")
    }
    role = iam.create_role(
        RoleName="AWSReservedSSO_Admin_0abc", Path="/aws-reserved/sso.amazonaws.com/", AssumeRolePolicyDocument="{}"
    )["Role"]["Arn"]
    on_call = iam.create_role(RoleName=ON_CALL, AssumeRolePolicyDocument="{}")["Role"]["Arn"]
    session = f"assume-role --role-arn {role} --role-session-name alice@example.com --query AssumedRoleUser.Arn"
    examples = {
        "vpc-0abc": network["vpc_id"],
        **{f'"subnet-0{zone[-1]}"': f'"{each}"' for zone, each in network["subnets"].items()},
        **groups,
        "get-caller-identity --query Arn": session,  # the lab's operator has no role
    }
    user.environment |= dict.fromkeys(("TF_CLI_ARGS_apply", "TF_CLI_ARGS_destroy"), "-auto-approve -no-color")
    user.types(IS_A_CLONE + builds.script + creates.filled(examples).script + raises_alarm.script)
    assert f'["{role}"]' in (user.home / "infra/etcd/terraform.tfvars").read_text()

    def admitted(group: str) -> set[tuple[str, int]]:
        return {
            (each["GroupName"].rpartition("-")[0], rule["ToPort"])
            for each in ec2.describe_security_groups()["SecurityGroups"]
            for rule in each["IpPermissions"]
            if groups[group] in [pair["GroupId"] for pair in rule["UserIdGroupPairs"]]
        }

    assert admitted("sg-0app") == {("prod-etcd", 2379), ("prod-etcd-lb", 2379)}
    assert admitted("sg-0prom") == {("prod-etcd", port) for port in (2381, 9100, 9379)}
    (email,) = lab.aws("sns").list_subscriptions()["Subscriptions"]
    alarms = lab.aws("cloudwatch").describe_alarms()["MetricAlarms"]
    assert email["Endpoint"] == "oncall@example.com"
    assert [each["AlarmActions"] for each in alarms] == [[email["TopicArn"]]] * 5
    (name,) = (each["RoleName"] for each in iam.list_roles()["Roles"] if each["RoleName"].startswith("prod-"))
    assert "SetInstanceHealth" in str(iam.get_role_policy(RoleName=name, PolicyName="replace-unhealthy"))
    key = lab.aws("kms").describe_key(KeyId="alias/prod-etcd")["KeyMetadata"]["KeyId"]
    key_policy = lab.aws("kms").get_key_policy(KeyId=key, PolicyName="default")["Policy"]
    assert all(each in key_policy for each in (role, on_call)), "both may read the CA"


def assert_the_kit_has_the_same_setup(user: User) -> None:
    """The kit reads the example without Terraform, so compare it with what Terraform made."""
    lab, ec2 = user.lab, user.lab.aws("ec2")
    (template,) = (each for each in ec2.describe_launch_templates()["LaunchTemplates"] if "prod" in str(each))
    described = ec2.describe_launch_template_versions(LaunchTemplateId=template["LaunchTemplateId"])
    (version,) = described["LaunchTemplateVersions"]
    made = flat(settings_in(version["LaunchTemplateData"]["UserData"]))
    assert flat(production.example_settings()).items() <= made.items()
    names_and_waits = {
        "cluster.name",
        "discovery.tags",
        "storage.bucket",
        "storage.prefix",
        "tls.names",
        "timing.drain",
    }
    in_the_kit = flat(production.merged(production.module_settings("a key"), production.example_settings()))
    assert made.keys() - names_and_waits == in_the_kit.keys() - {"storage.owner"}, "that one is in a second file"

    spec = production.example_spec("etcd")
    hooks = lab.aws("autoscaling").describe_lifecycle_hooks(AutoScalingGroupName="prod")["LifecycleHooks"]
    assert {each["HeartbeatTimeout"] for each in hooks} == {spec.launch_hook_s, spec.terminate_hook_s}


def flat(settings) -> dict:
    return {f"{section}.{name}": value for section, values in settings.items() for name, value in values.items()}


# ---- from step 5 on, as an operator ---------------------------------------------------------------------------------


@dataclass
class Operator:
    """One shell with the rights of the role on call. `earlier` are the lines that it has to remember."""

    user: User
    earlier: str

    @classmethod
    def on_call(cls, user: User, earlier: str) -> Operator:
        """The lab enforces policies on users' keys, and not on sessions. So a user gets the policies of the role."""
        iam = user.lab.aws("iam")
        iam.create_user(UserName=ON_CALL)
        for each in iam.list_attached_role_policies(RoleName=ON_CALL)["AttachedPolicies"]:
            policy = {"PolicyArn": each["PolicyArn"]}
            version = iam.get_policy(**policy)["Policy"]["DefaultVersionId"]
            document = iam.get_policy_version(**policy, VersionId=version)["PolicyVersion"]["Document"]
            copy = iam.create_policy(PolicyName=f"copy-of-{each['PolicyName']}", PolicyDocument=json.dumps(document))
            iam.attach_user_policy(UserName=ON_CALL, PolicyArn=copy["Policy"]["Arn"])
        keys = iam.create_access_key(UserName=ON_CALL)["AccessKey"]
        environment = user.environment | {
            "AWS_ACCESS_KEY_ID": keys["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"],
            "PATH": f"{user.environment['PATH']}:{ROOT}/.venv/bin:{versions.default().folder}",
            "ETCD_ASG_AGENT_CLUSTER": "prod",
        }
        return cls(replace(user, environment=environment), earlier)

    def types(self, script: str, code: int = 0) -> str:
        return self.user.types(self.earlier + script, code=code)

    def adds_a_client(self, step_5: Block) -> None:
        self.wait_healthy()
        port = self.user.lab.balancer().url.rpartition(":")[2]
        by_address = f"| sed 's|//.*|//localhost:{port}|'"  # the load balancer's name is in no DNS
        step_5 = step_5.filled({"2>/dev/null": by_address, "auth enable": "auth enable --yes"})
        assert self.types(step_5.script).endswith("\n/app/hello\nworld\n")
        self.earlier += "".join(f"{each}\n" for each in step_5.commands if each.startswith("export "))
        self.earlier += "export ETCDCTL_DIAL_TIMEOUT=30s\n"
        assert "permission denied" in self.types("etcdctl user add second --no-password", code=1)
        self.types("etcd-asg-agent etcdctl --cluster prod user add second --no-password")

    def summary(self) -> dict:
        said = self.types("etcd-asg-agent status --json 2>/dev/null || true")
        return (json.loads(said).get("summary") or {}) if said else {}

    def wait_healthy(self, generation: int = 1) -> None:
        lab, seen = self.user.lab, {}

        def is_healthy() -> bool:
            lifecycles = {each.id: each.lifecycle for each in lab.instances()}
            seen.update(lifecycles=lifecycles, targets=lab.balancer().chosen)
            if list(lifecycles.values()) != ["InService"] * 3:
                return False
            said = self.summary()
            names = {each["instance"] for each in said.get("members", ())}
            seen.update(members=names, problems=said.get("problems"))
            is_balanced = names == lifecycles.keys() == set(seen["targets"])
            return is_balanced and (said["health"], said["generation"]) == ("healthy", generation)

        try:
            wait_until(is_healthy, WITHIN_S, f"three healthy members of generation {generation}", 3)
        except AssertionError as error:
            error.add_note(f"last seen: {seen}")
            raise

    def wait_backed_up(self) -> None:
        def is_backed_up() -> bool:
            return re.search(r"^ *at risk +nothing", self.types("etcd-asg-agent status"), re.MULTILINE)

        wait_until(is_backed_up, WITHIN_S, "status to show nothing at risk", 3)


def wait_scraped(user: User, server: prometheus.Prometheus) -> None:
    """Ask the page's own query, and see that it counts the present instances."""
    (query,) = re.findall(r"It has worked when the query `(.*?)`", prometheus.PAGE)

    def is_scraped() -> bool:
        is_current = server.query('up{job="prod"}').keys() == {each.id for each in user.lab.instances()}
        return is_current and server.query(query, by="job") == {"prod": 3, "prod-etcd": 3}

    wait_until(is_scraped, WITHIN_S, "six targets", 1)


def paging(server: prometheus.Prometheus) -> set[str]:
    return set(server.query('ALERTS{alertstate="firing", severity="critical"}', by="alertname"))


# ---- the checklist --------------------------------------------------------------------------------------------------

ELSEWHERE = (
    "The vCPU quota",  # `replace_the_leader`
    "Clients use the load balancer",  # the same, and `make clients`
    "The group cannot be deleted",  # set before the checklist
    "The agent works on your AWS account",  # test_aws_check.py
    "Client certificates are renewed",  # the tests of tls.md
    "Uploads avoid",  # the user's own network
    "Reads of the backups are logged",  # the user's own bucket or trail
    "An outage alerts you",  # no email is sent
    "An alert's link to the runbook",  # the user's own web server
)
"""The beginnings of the rows that `go_through_the_checklist` does not check."""


class Checklist:
    """The rows of the page's checks, each of which is taken once."""

    def __init__(self) -> None:
        text = PAGES["checklist.md"].read_text(encoding="utf-8").partition("## Three decisions")[0]
        rows = re.findall(r"^\| (.*?) \| (.*) \|$", re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text), re.MULTILINE)
        self.left = {check: how for check, how in rows if check != "check"}

    def take(self, beginning: str) -> str:
        """Return the command that a row names first, if any."""
        (check,) = (each for each in self.left if each.startswith(beginning))
        return next(iter(re.findall(r"`(.*?)`", self.left.pop(check))), "")


def go_through_the_checklist(operator: Operator, server: prometheus.Prometheus) -> None:
    lab, rows = operator.user.lab, Checklist()

    def agent(row: str) -> str:
        return operator.types(f"etcd-asg-agent {rows.take(row)}")

    operator.wait_healthy()
    said = agent("There are three or five voters")
    assert said.startswith("Healthy")
    assert "tolerates the loss of 1 voter" in said
    assert all(each.zone in said for each in lab.instances())
    type_on(lab, "any", Block("checklist.md", f"etcd-asg-agent {rows.take('The instances fit')}"))

    operator.wait_backed_up()
    assert re.search(r"^ *snapshots +newest", agent("Snapshots and the log archive"), re.MULTILINE)
    assert re.search(r"^passed .* all keys and values .* are as on i-", agent("A backup can be restored"), re.MULTILINE)
    compared = "max by (job) (etcd_asg_agent_drill_last_compared_keys)"
    wait_until(lambda: server.query(compared, by="job") == {"prod": 1}, WITHIN_S, "the agents' own restore test", 1)
    rows.take("A deleted backup")
    (bucket,) = (each["Name"] for each in lab.aws("s3").list_buckets()["Buckets"] if "prod" in each["Name"])
    assert lab.aws("s3").get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"

    without_certificate = f"env -u ETCDCTL_CERT -u ETCDCTL_KEY {rows.take('Clients and peers')} get /app/hello"
    assert "world" not in operator.types(without_certificate, code=1)
    rows.take("Authentication is on")
    assert "permission denied" in operator.types("etcdctl get /other", code=1)
    etcd_version = versions.pinned(versions.default_line())
    assert agent("etcd has no known bug").count(f" {etcd_version} ") >= 3, "status shows each member's version"

    rows.take("Failing backups")
    assert "EtcdNoSnapshot" in str(server.get("rules"))
    assert "snapshots/000001/" in agent("Each operator can act")
    for row in ELSEWHERE:
        rows.take(row)
    assert rows.left == {}, "check the new row here, or add it to ELSEWHERE"


# ---- the incidents --------------------------------------------------------------------------------------------------


def fill_the_database(operator: Operator, server: prometheus.Prometheus, frees: Block) -> None:
    assert "database space exceeded" in operator.types(f"export ETCDCTL_COMMAND_TIMEOUT=30s; {FILLS}", code=1)
    wait_until(lambda: "EtcdDatabaseFull" in paging(server), WITHIN_S, "the page", 1)
    operator.types(frees.filled({"/no-longer-needed/": "/app/no-longer-needed/"}).script)
    operator.types("etcdctl put /app/after-the-quota written --command-timeout 30s")
    wait_until(lambda: not paging(server), WITHIN_S, "the page's end", 1)
    operator.wait_healthy()


def replace_the_leader(operator: Operator, replaces: Block) -> None:
    leader = operator.user.lab.instance("leader")
    looks, acts, _ = replaces.filled({"i-0abc123": leader.id}).commands
    assert "The cluster is whole" in operator.types(f"{looks}\n{acts} --yes")
    operator.wait_healthy()
    operator.types("etcdctl put /app/after-the-leader written --command-timeout 30s")


def lose_all_instances(operator: Operator) -> None:
    lab = operator.user.lab
    operator.types("etcdctl put /app/last written --command-timeout 30s")
    operator.wait_backed_up()
    recovery.terminate_together(lab, *lab.instances())
    operator.wait_healthy(generation=2)
    keys = operator.types("etcdctl get --prefix /app/ --keys-only --command-timeout 30s").split()
    assert keys == ["/app/after-the-leader", "/app/after-the-quota", "/app/hello", "/app/last"]
    assert "permission denied" in operator.types("etcdctl get /other", code=1)
