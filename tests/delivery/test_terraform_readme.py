"""The README's block as printed, and then the commands of the README and of the on-call page, as printed.

Each machine has only the access that the block gives: its role's policies, and the ports that its security group opens.
The emulated AWS has no Session Manager, evaluates no alarm and sends no email, so their configuration is read.
"""

import json
import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from cryptography import x509

from lab.aws.iam.policies import Request, allowed
from lab.client import Lab
from lab.spec import ACCOUNT, REGION
from tests.delivery import application, security_groups, small_production
from tests.delivery.account import strict_account
from tests.delivery.debs import empty_deb
from tests.delivery.on_call import SHORTER, WITHIN_S, Operator
from tests.delivery.readme_block import APP, ON_CALL, edit, security_group
from tests.delivery.security_groups import NEEDS_A_FIREWALL, admitted, machine_in
from tests.delivery.small_production import IN_ITS_FOLDER
from tests.delivery.user import MARKS, User
from tests.kit.lab.harness import wait_until
from tests.kit.lab.instance_role import denials
from tests.kit.lab.shell import type_on
from tests.kit.manual import fetching
from tests.kit.manual.calls import SHORT_FORMS
from tests.kit.manual.pages import Block, Blocks, all_blocks, runs, tokens
from tools.aws_check.alarm import Alarm

pytestmark = [*MARKS, *NEEDS_A_FIREWALL, pytest.mark.tier("release")]

PROGRAMS = {
    "etcd-asg-agent",
    "aws",
    "deploy/image",
    "du",
    "etcdctl",
    "export",
    "journalctl",
    "make",
    "pipx",
    "terraform",
    "uv",
}
IN_A_CHECKOUT = ("make ", "pipx ", "uv ")
"""These commands need no cluster. `test_checkout.py` and `test_aws_check.py` run them."""
TRIED_BY_DOCTOR = {"GetBucketVersioning", "GetBucketEncryption", "GetBucketPublicAccessBlock"}
"""The instance role may not make these calls, so `doctor` shows their checks as unknown."""
NEED_THE_LOGIN = ("etcd-asg-agent doctor", "journalctl", "du")

ONLY_LOOK = {
    "etcd-asg-agent status": r"^Healthy",
    "etcd-asg-agent history": r"generation 1",
    "etcd-asg-agent plan": r"no action is needed",
    "etcd-asg-agent plan -v": r"no action is needed",
    "etcd-asg-agent members": r"leader",
    "etcd-asg-agent doctor": r"^ok +etcd-version",
    "etcd-asg-agent runbook disk-full": r"A disk is full",
    "etcd-asg-agent snapshot take": r"snapshots/000001/",
    "etcd-asg-agent space": r"/config/",
    "etcd-asg-agent tls status": r"(i-\S+ +trusts CA 1; has a certificate of CA 1.*\n){3}",
    "journalctl -u etcd-asg-agent -p warning --since -1h": r"",
    "journalctl -u etcd --since -1h": r"ready to serve client requests",
    "journalctl -u etcd": r"ready to serve client requests",
    "du -sh /var/lib/etcd/*": r"/data$",
}
"""The on-call page's commands that leave the cluster as it is, with a pattern for what each prints."""


@runs("README.md#restore", "declared-clients.md#revoke-a-client", "ca.md#rotate-the-ca")
def test_the_readmes_cluster_is_operated_with_the_access_that_its_block_gives(blocks: Blocks, user: User) -> None:
    restores, revokes, *rotates = blocks
    lab, readme, on_call = user.lab, Page("README.md"), Page("on-call.md")
    lab.change(settings={**strict_account().settings, **SHORTER})
    outputs = create(user, readme)
    security_groups.enforce(lab)
    operator = Operator.on_call(machine_in("ops", user), f"export AWS_DEFAULT_REGION={REGION}; cd ~\n")
    client = Client(application.machine(machine_in("app", user)), outputs["fetch_commands"]["app"], outputs["etcdctl"])
    write_the_first_key(client, readme)
    operator.wait_healthy()
    assert_no_alarm_stands(lab)

    assert_the_access(lab)
    assert_the_page_shows_the_same(lab, outputs)
    assert_the_firewall(operator, client)
    revoke_and_add_a_client(user, client, revokes)
    operator.types("etcd-asg-agent etcdctl --cluster prod put /config/app on")
    operator.wait_backed_up()
    application.assert_reads_only_its_own_files(client.machine, other="patroni")
    application.assert_terraform_has_no_secret(user, gateway_client="patroni")
    assert re.search(r"(?m)^Healthy: 3 of 3", operator.types(readme.take("etcd-asg-agent status --cluster prod")))
    plan_a_restore(operator, readme, restores)

    operator.earlier += f"{on_call.take('export ETCD_ASG_AGENT_CLUSTER=prod')}\n"
    look(operator, on_call)
    undo_a_deletion(operator, on_call)
    replace_the_leader(operator, on_call)
    assert readme.left == on_call.left == set(), "type the new command in this test"
    assert {each.split()[0] for each in denials(lab)} <= TRIED_BY_DOCTOR

    fail_the_backups(operator)
    rotate_the_ca(operator, *rotates)
    client.fetch_until_it_reads()
    assert operator.denials() == []


@dataclass
class Page:
    """The commands in a page's blocks and sentences. `left` are those that the test has not taken."""

    name: str
    left: set[str] = field(init=False)

    def __post_init__(self) -> None:
        here = [token for section, token in tokens() if section.startswith(f"{self.name}#")]
        texts = [each.content for token in here for each in token.children or () if each.type == "code_inline"]
        texts += [
            each for block in all_blocks() if block.section.startswith(f"{self.name}#") for each in block.commands
        ]
        texts = [f"etcd-asg-agent {text}" if text.split()[0] in SHORT_FORMS else text for text in texts]
        self.left = {
            text for text in texts if " " in text and text.split()[0] in PROGRAMS and not text.startswith(IN_A_CHECKOUT)
        }

    def take(self, command: str) -> str:
        self.left.remove(command)
        return command

    def take_any(self, beginning: str) -> str:
        (command,) = (each for each in self.left if each.startswith(beginning))
        return self.take(command)


def on_an_instance(lab: Lab, script: str) -> str:
    return type_on(lab, "any", Block("a page", script))


# ---- the README -----------------------------------------------------------------------------------------------------


def create(user: User, readme: Page) -> dict[str, Any]:
    """Return Terraform's outputs. The image gets an empty package, because the emulated AWS installs none."""
    small_production.make_a_clone(user)
    small_production.public_subnet(user.lab)
    user.types(f"{readme.take_any('deploy/image ')} --package {empty_deb(user.home / 'ready.deb')}")
    small_production.save_the_readmes_block(user)
    user.types(IN_ITS_FOLDER + readme.take("terraform init"))
    assert "Warning" not in user.types(IN_ITS_FOLDER + readme.take("terraform apply"))
    return {
        name: each["value"] for name, each in json.loads(user.types(f"{IN_ITS_FOLDER}terraform output -json")).items()
    }


def assert_the_access(lab: Lab) -> None:
    """Check that the block opens no more than it must, and what the emulated AWS cannot enforce."""
    for_clients = {("prod-etcd", 2379), ("prod-etcd-lb", 2379)}
    assert admitted(lab, security_group(lab, "app")) == for_clients
    assert admitted(lab, security_group(lab, "ops")) >= {*for_clients, ("prod-etcd", 2380), ("prod-etcd", 9379)}

    # A session needs the SSM Agent in the image, that agent's rights, and the operator's.
    iam, instance = lab.aws("iam"), lab.instance("any")
    (described,) = lab.aws("ec2").describe_instances(InstanceIds=[instance.id])["Reservations"][0]["Instances"]
    (image,) = lab.aws("ec2").describe_images(ImageIds=[described["ImageId"]])["Images"]
    assert "session_manager=true" in image["Description"]
    role = instance_role(lab)
    documents = [
        iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
        for name in iam.list_role_policies(RoleName=role)["PolicyNames"]
    ]
    assert allowed(Request("ssmmessages:OpenControlChannel", "*"), [s for each in documents for s in each["Statement"]])
    (attached,) = iam.list_attached_role_policies(RoleName=ON_CALL)["AttachedPolicies"]
    policy = iam.get_policy_version(PolicyArn=attached["PolicyArn"], VersionId="v1")["PolicyVersion"]["Document"]
    tags = {f"aws:resourcetag/{tag['Key']}".lower(): [tag["Value"]] for tag in described["Tags"]}
    session = Request("ssm:StartSession", f"arn:aws:ec2:{REGION}:{ACCOUNT}:instance/{instance.id}", tags)
    assert allowed(session, policy["Statement"])


def instance_role(lab: Lab) -> str:
    (name,) = (
        each["RoleName"] for each in lab.aws("iam").list_roles()["Roles"] if each["RoleName"].startswith("prod-")
    )
    return name


@dataclass
class Client:
    """The application's machine, and the two outputs that are pasted there."""

    machine: User
    fetches: str
    connects: str

    def types(self, script: str, code: int = 0) -> str:
        """Run a script in a shell that has etcdctl's variables."""
        return self.machine.types(f"cd ~; {self.connects.partition('&&')[0]}\n{script}", code=code)

    def fetch_until_it_reads(self) -> None:
        script = f"{self.fetches}etcdctl get /app/hello || true"
        wait_until(lambda: self.types(script).endswith("\nworld\n"), WITHIN_S, "a read with new files", 5)


def write_the_first_key(client: Client, readme: Page) -> None:
    """These are the last three of five commands since the image. Nothing else has waited for the cluster."""
    said = client.machine.types(f"cd ~\n{client.fetches}{client.connects}\n{readme.take_any('etcdctl put ')}")
    assert said.endswith("\nOK\n")
    assert not re.search(r'(?i)warning|"level":"warn"', said)

    certificate = x509.load_pem_x509_certificate((client.machine.home / "app/client.crt").read_bytes())
    assert (certificate.not_valid_after_utc - datetime.now(UTC)).days == 364
    assert "permission denied" in client.types("etcdctl get /config/app", code=1)
    assert "deadline exceeded" in client.types("env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl get /app/hello", code=1)


def assert_the_page_shows_the_same(lab: Lab, outputs: dict[str, Any]) -> None:
    iam, key = lab.aws("iam"), lab.aws("kms").describe_key(KeyId="alias/prod-etcd")["KeyMetadata"]["Arn"]
    (name,) = iam.list_role_policies(RoleName=APP)["PolicyNames"]
    policy = iam.get_role_policy(RoleName=APP, PolicyName=name)["PolicyDocument"]
    assert policy == json.loads(fetching.policy("app", key))
    assert outputs["fetch_commands"] == {"app": fetching.command("app")}


def assert_the_firewall(operator: Operator, client: Client) -> None:
    """The same command gets no answer where the security group has no rule."""
    address = operator.user.lab.instance("any").address
    agents_port = f"command -p timeout 3 bash -c ': </dev/tcp/{address}/9379'"  # the user's PATH is a Mac's
    operator.types(agents_port)
    client.types(agents_port, code=124)


def revoke_and_add_a_client(user: User, client: Client, revokes: Block) -> None:
    """One `apply` gives `app` a new ID, and declares a gateway client."""
    lab = user.lab
    edit(user.home / "infra/etcd/main.tf", r"\bclients += {", "clients = { patroni = { gateway = true },")
    assert re.search(r"2 added, \d+ changed, 1 destroyed", user.types(IN_ITS_FOLDER + revokes.script)), "only the IDs"
    assert lab.aws("autoscaling").describe_instance_refreshes(AutoScalingGroupName="prod")["InstanceRefreshes"] == []

    wait_until(lambda: "permission denied" in client.types("etcdctl get /app/hello || true"), WITHIN_S, "a refusal", 3)
    client.fetch_until_it_reads()
    wait_until(lambda: len(lab.aws("ssm").describe_parameters()["Parameters"]) == 3, WITHIN_S, "the other's files", 1)


def plan_a_restore(operator: Operator, readme: Page, restores: Block) -> None:
    """The cluster is younger than the README's time."""
    moment = f"{datetime.now(UTC) + timedelta(seconds=1):%FT%TZ}"
    operator.types("sleep 2; etcd-asg-agent etcdctl --cluster prod put /later written")
    operator.wait_backed_up()
    script = "\n".join(map(readme.take, restores.commands)).replace("2 hours ago", moment)
    said = on_an_instance(operator.user.lab, script)
    assert "points in time for --at" in said
    assert re.search(r"\(revision \d+ of generation 1\)", said)


# ---- on call --------------------------------------------------------------------------------------------------------


def assert_prints(operator: Operator, command: str, pattern: str) -> None:
    """Type a command on an instance, and on the operators' machine unless the page says that it needs the login."""
    said = [on_an_instance(operator.user.lab, command)]
    if not command.startswith(NEED_THE_LOGIN):
        said.append(operator.types(command))
    for each in said:
        assert re.search(pattern, each, re.MULTILINE), f"{command}:\n{each}"


def look(operator: Operator, page: Page) -> None:
    lab = operator.user.lab
    for command, pattern in ONLY_LOOK.items():
        assert_prints(operator, page.take(command), pattern)

    etcdctl = page.take("etcd-asg-agent etcdctl")
    assert on_an_instance(lab, f"{etcdctl} get /config/app").endswith("\non\n")
    assert operator.types(f"{etcdctl} get /config/app").endswith("\non\n")
    assert "aws ssm start-session --target i-" in operator.types("etcd-asg-agent doctor", code=1)


def undo_a_deletion(operator: Operator, page: Page) -> None:
    operator.types("etcd-asg-agent etcdctl del /config/app")
    operator.wait_backed_up()
    lists = page.take("etcd-asg-agent give-back --prefix /config/")
    (gives_back,) = re.findall(r"(?m)^ +(etcd-asg-agent give-back .*)", operator.types(lists))
    assert "1 of 1 key" in operator.types(f"{gives_back} --yes")


def replace_the_leader(operator: Operator, page: Page) -> None:
    lab = operator.user.lab
    slow = lab.instance("leader")
    operator.types(page.take("etcd-asg-agent switchover"))
    assert lab.instance("leader").id != slow.id
    said = operator.types(f"{page.take('etcd-asg-agent replace')} {slow.id} --yes")
    assert "The cluster is whole" in said
    operator.wait_healthy()


# ---- the alarm, and the CA ------------------------------------------------------------------------------------------


def assert_no_alarm_stands(lab: Lab) -> None:
    """`status` makes each agent read the account. Every value of the next two minutes must then be 0."""
    cloudwatch, began = lab.aws("cloudwatch"), datetime.now(UTC)
    alarms = [Alarm(cloudwatch, f"prod-etcd-{name}") for name in ("needs-operator", "urgent")]
    for instance in lab.instances():
        type_on(lab, instance.id, Block("a test", "etcd-asg-agent status"))

    def values() -> list[float]:
        return [value for alarm in alarms for value in alarm.values(within=datetime.now(UTC) - began)]

    wait_until(lambda: len(values()) >= 2 * len(alarms), WITHIN_S, "the data points of two minutes", 2)
    assert set(values()) == {0}
    assert Alarm(cloudwatch, "prod-etcd-old-image").values() == []


def fail_the_backups(operator: Operator) -> None:
    """Follow the way from a denied upload to the block's address, and then the on-call page's steps."""
    lab = operator.user.lab
    iam, cloudwatch = lab.aws("iam"), lab.aws("cloudwatch")
    (subscription,) = lab.aws("sns").list_subscriptions()["Subscriptions"]
    alarms = {each["AlarmName"]: each for each in cloudwatch.describe_alarms()["MetricAlarms"]}
    assert (subscription["Protocol"], subscription["Endpoint"]) == ("email", "oncall@example.com")
    assert {tuple(each["AlarmActions"]) for each in alarms.values()} == {(subscription["TopicArn"],)}
    alarm = alarms["prod-etcd-needs-operator"]
    assert alarm["MetricName"] == "NeedsOperator"

    began = datetime.now(UTC)

    def breaches() -> bool:
        found = cloudwatch.get_metric_statistics(
            **{name: alarm[name] for name in ("Namespace", "MetricName", "Dimensions", "Period")},
            Statistics=[alarm["Statistic"]],
            StartTime=began,
            EndTime=began + timedelta(hours=1),
        )
        return any(point[alarm["Statistic"]] > alarm["Threshold"] for point in found["Datapoints"])

    backups = [f"arn:aws:s3:::*/{folder}/*" for folder in ("log", "snapshots")]
    denies = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "s3:PutObject", "Resource": backups}]}
    mistake = {"RoleName": instance_role(lab), "PolicyName": "mistake"}
    iam.put_role_policy(**mistake, PolicyDocument=json.dumps(denies))
    operator.types("etcd-asg-agent etcdctl put /without/a/backup yet")
    wait_until(breaches, WITHIN_S, "the alarm's metric", 2)
    screen = operator.types("etcd-asg-agent status || true")
    assert re.search(r"s3:PutObject on s3://\S+ was denied", screen)
    assert re.search(r"(?m)^ *at risk ", screen)

    iam.delete_role_policy(**mistake)
    operator.wait_healthy()
    operator.wait_backed_up()


def rotate_the_ca(operator: Operator, shows: Block, rotates: Block) -> None:
    """The last step would otherwise wait two days for the client's timer."""
    for flag in ("", "", "--shut-out-clients"):
        assert "Done." in operator.types(f"{rotates.script.strip()} --wait 15m {flag}")

    def has_ended() -> bool:
        return operator.types(f"{shows.script.strip()} || true").count("trusts CA 2; has a certificate of CA 2") == 3

    wait_until(has_ended, WITHIN_S, "every member to trust only the new CA", 5)
    operator.wait_healthy()
