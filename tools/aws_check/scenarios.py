"""What the check does to its cluster. Each scenario begins and ends with three voters, so it can run alone."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from botocore.exceptions import ClientError

from agent.model.aws.alarm import ALARM_ON, ALARM_TAG
from lab.etcd.ledger import Write, absent
from tests.kit.checkout import ROOT
from tests.kit.lab.harness import wait_until
from tests.kit.terraform import Terraform, TerraformFailed
from tools.aws_check import phases, production
from tools.aws_check.alarm import Alarm
from tools.aws_check.assumptions import MOST_DETOUR_S, MOST_LOSS_S, MOST_MOVE_S, MOST_PAUSE_S, Assumption
from tools.aws_check.cluster import SIZE, Aws, Balancer, Cluster, failed_launches
from tools.aws_check.declared_client import Machine
from tools.aws_check.etcd import Endpoint, User
from tools.aws_check.report import Report
from tools.aws_check.writes import PREFIX, Client, is_confined, lost_tail_s

PATIENCE_S = 30 * 60
STATUS_EVERY_S = 20
BOTH_ALARMS = ("needs-operator", "urgent")
APPLY = ("apply", "-input=false", "-no-color", "-auto-approve")
WITHOUT_LUCK = 30
"""With one dead target of three, so many new connections in a row succeed once in 190,000 tries."""
KEY_FOLDERS = "key-"
"""The prefix of the folders beside Terraform's that hold a client's key, each only until it is read."""


@dataclass
class Check:
    """One run. It raises AssertionError where the cluster or AWS is not as assumed."""

    name: str
    aws: Aws
    terraform: Terraform
    report: Report
    say: Callable[[str], None]
    cluster: Cluster = field(init=False)
    kept: list[Write] = field(default_factory=list)
    """The acknowledged writes of all events that must still be there."""

    def step(self, what: str, action: Callable[[], Any]) -> Any:
        self.say(what)
        with self.report.step(what):
            try:
                return action()
            except (TerraformFailed, AssertionError) as error:
                reasons = failed_launches(self.aws.client("autoscaling"), self.name)
                raise type(error)("\n".join([str(error), *reasons])) from error

    def wait(self, what: str, condition: Callable[[], Any], within_s: float = PATIENCE_S, every_s: float = 2.0) -> Any:
        return self.step(what, lambda: wait_until(condition, within_s, what, every_s))

    def wait_replaced(self, *gone: str) -> None:
        cluster = self.cluster
        self.wait("three voters serve again", lambda: not cluster.instances().keys() & gone and cluster.is_whole())

    def wait_only_replaced(self, gone: str, before: Collection[str]) -> None:
        """With `replace_unhealthy`, an agent can have a sound member replaced too, and the cluster would be whole."""
        self.wait_replaced(gone)
        others = sorted({*before} - {gone} - self.cluster.instances().keys())
        assert not others, f"the check terminated only {gone}, but {' and '.join(others)} ended too"

    def wait_confined(self) -> None:
        """Fail unless each member has authentication on, and keeps the client to its prefix."""
        cluster = self.cluster

        def all_refuse() -> bool:
            refusals = [is_confined(Endpoint(each, cluster.app)) for each in cluster.instances().values()]
            return refusals.count(True) == SIZE

        self.wait("each member refuses a write outside the prefix", all_refuse, 300)

    def apply(self, what: str) -> dict[str, Any]:
        """Apply the variables, which must give the instances the example's settings. Return the outputs."""
        self.step(what, lambda: self.terraform(*APPLY))
        outputs = self.terraform.outputs()
        production.require_settings(outputs)
        return outputs

    def issue(self, name: str, *flags: object) -> User:
        """Return a client's new certificate, whose key stays on no disk."""
        with tempfile.TemporaryDirectory(prefix=KEY_FOLDERS, dir=self.terraform.folder.parent) as folder:
            self.command("tls", "issue", "--client", name, "--out", folder, *flags)
            return User.read(name, *(Path(folder, each) for each in ("ca.crt", f"{name}.crt", f"{name}.key")))

    def command(self, *words: object) -> None:
        """Run a command of the agent with the operator's credentials."""
        done = subprocess.run(
            [sys.executable, "-m", "agent.cli", *map(str, words)],
            cwd=ROOT, env=self.aws.environment, capture_output=True, text=True, check=False,
        )  # fmt: skip
        if done.returncode != 0:
            raise subprocess.SubprocessError(done.stdout + done.stderr)

    @contextmanager
    def writing(self, event: str) -> Iterator[Client]:
        """Write before, during and after the block, and report the outage and its phases."""
        with phases.watching(self.cluster) as seen, Client(self.cluster, event) as client:

            def is_served(since: float) -> bool:
                return client.in_a_row(since) >= 5

            try:
                self.wait(f"{event}: the client writes", partial(is_served, client.began))
                yield client
                self.wait("the client writes again", partial(is_served, time.monotonic()))
            finally:
                self.report.outages.append(client.outage())
                self.report.sightings[event] = seen

    def compare(self, client: Client, may_lose_s: float = 0.0) -> None:
        """Fail if an acknowledged write of any event is gone, except for so many last seconds before a restore."""
        (held,) = self.wait(
            "read every key", lambda: [each for each in [self.cluster.keys(PREFIX)] if each is not None]
        )
        written = [*self.kept, *client.acknowledged]
        lost = absent(written, held)
        tail_s = lost_tail_s(client.acknowledged, lost)
        self.report.losses[client.event] = said = f"{len(lost)}{f' (the last {tail_s:.1f} s)' if tail_s else ''}"
        if tail_s is None or tail_s > may_lose_s:
            raise AssertionError(f"of {len(written)} acknowledged writes, {said} are gone, such as {lost[0].key}")
        self.kept = [each for each in written if each not in lost]


def form(check: Check) -> None:
    """Create the cluster, and try what needs no event."""
    report, config = check.report, check.terraform.folder.parent / "config.toml"
    with report.trying(Assumption.MODULE):
        outputs = check.apply("terraform apply")
    config.write_text(outputs["config_toml"])
    with report.trying(Assumption.ISSUES):
        root = check.step("issue root's certificate", lambda: check.issue("root", "--life", "1d", "--config", config))
    host = urlsplit(outputs.get("endpoint") or "").hostname
    balancer = Balancer(host, check.aws.address_of(host)) if host else None
    check.cluster = cluster = Cluster(check.name, check.aws, outputs["bucket"], root, balancer)

    status, *_ = check.wait("this machine reaches a member", cluster.statuses, 300).values()
    report.facts |= {"etcd": status.version, "client": "through the load balancer" if balancer else "to each member"}
    with report.trying(Assumption.FORMS):
        check.wait("three voters", cluster.has_its_voters)
        check.wait("the first snapshot", lambda: cluster.has_a_document_in("snapshots/"))
    with report.trying(Assumption.ARBITER):
        check.step("S3 protects the records", lambda: _try_to_change_a_record(cluster))
    with report.trying(Assumption.BY_NAME):
        check.wait("the settings are published", lambda: cluster.has_a_document_in("generations/settings/"))
        check.step("list the snapshots by name", lambda: check.command("snapshot", "list", "--cluster", check.name))
    if balancer:
        with report.trying(Assumption.CHECKS):
            check.wait("three healthy targets", cluster.is_whole)
            check.wait("three healthy agents", lambda: cluster.healthy_targets("etcd-ag") == cluster.in_service())
        with report.trying(Assumption.CARRIES):
            check.wait("the load balancer leads to each", lambda: _leads_to_each_voter(cluster))


def connect_the_client(check: Check) -> None:
    """Take production.md's step 5. The check makes the calls itself, so that it needs no `aws`, `jq` or `etcdctl`."""
    with check.report.trying(Assumption.DELIVERS):
        machine = check.step("assume the client's role", lambda: Machine(check.aws, check.name))
        check.cluster.app = check.wait("fetch the client's files", machine.fetch, 300)
        check.wait_confined()
    with check.report.trying(Assumption.SEPARATES):
        check.wait("its role decrypts no other key", machine.is_kept_from_other_keys, 300)
    with check.report.trying(Assumption.AUTHENTICATES):
        check.step("ask each agent for its login", lambda: check.command("auth", "status", "--cluster", check.name))


def _try_to_change_a_record(cluster: Cluster) -> None:
    s3, record = cluster.aws.client("s3"), {"Bucket": cluster.bucket, "Key": cluster.key("generations/000001.json")}
    for what, request, code in (
        ("a second conditional write", partial(s3.put_object, IfNoneMatch="*"), "PreconditionFailed"),
        ("a plain write", s3.put_object, "AccessDenied"),
        ("the deletion", s3.delete_object, "AccessDenied"),
    ):
        try:
            request(**record)
        except ClientError as error:
            if error.response["Error"]["Code"] != code:
                raise
        else:
            raise AssertionError(f"S3 accepted {what} of a record")


def _leads_to_each_voter(cluster: Cluster) -> bool:
    answers = [cluster.balancer.reached_by(cluster.root).status() for _ in range(WITHOUT_LUCK)]
    return all(answers) and len({each.member_id for each in answers}) == SIZE


def alarm(check: Check) -> None:
    """Suspend a process of the group, and then silence the agents. Neither disturbs the members or their clients."""
    alarms = {name: Alarm(check.aws.client("cloudwatch"), f"{check.name}-etcd-{name}") for name in BOTH_ALARMS}
    autoscaling = check.aws.client("autoscaling")
    process = {"AutoScalingGroupName": check.name, "ScalingProcesses": ["ReplaceUnhealthy"]}

    def only_these_stand(*names: str) -> bool:
        check.command("status", "--cluster", check.name)  # the agents then read the group now, not within the hour
        return all(each.state() == ("ALARM" if name in names else "OK") for name, each in alarms.items())

    def set_tag(value: str) -> None:
        tag = {"ResourceType": "auto-scaling-group", "ResourceId": check.name, "PropagateAtLaunch": False}
        autoscaling.create_or_update_tags(Tags=[{**tag, "Key": ALARM_TAG, "Value": value}])

    with check.report.trying(Assumption.SENDS):
        check.wait("an agent's 0 reaches CloudWatch", lambda: all(0 in each.values() for each in alarms.values()), 300)
    with check.writing("alarm") as client:
        with check.report.trying(Assumption.ALARMS):
            check.wait("both alarms are OK", only_these_stand, every_s=STATUS_EVERY_S)
            check.step("suspend a process of the group", lambda: autoscaling.suspend_processes(**process))
            check.wait("needs-operator fires", partial(only_these_stand, "needs-operator"), every_s=STATUS_EVERY_S)
            check.step("resume the process", lambda: autoscaling.resume_processes(**process))
            check.wait("needs-operator clears", only_these_stand, every_s=STATUS_EVERY_S)
        with check.report.trying(Assumption.SILENCE):
            check.step("ask the agents to send nothing", partial(set_tag, "off"))
            check.wait("urgent fires", partial(only_these_stand, "urgent"), every_s=STATUS_EVERY_S)
            check.step("ask the agents to send again", partial(set_tag, ALARM_ON))
            check.wait("urgent clears", only_these_stand, every_s=STATUS_EVERY_S)
    check.compare(client)


def leader(check: Check) -> None:
    cluster, old = check.cluster, check.cluster.instances()
    with check.report.trying(Assumption.REPLACES):
        with check.writing("leader") as client:
            gone = check.wait("a leader", lambda: cluster.in_role("leader"))
            check.step("terminate it", lambda: check.aws.client("ec2").terminate_instances(InstanceIds=[gone]))
            check.wait_only_replaced(gone, old)
        check.compare(client)


def load_balancer(check: Check) -> None:
    """A follower dies, so that there is no election, and each failed write is the load balancer's."""
    cluster, old = check.cluster, check.cluster.instances()
    if cluster.balancer is None:
        return
    with check.report.trying(Assumption.DETOURS), check.writing("load-balancer") as client:
        gone = check.wait("a follower", lambda: cluster.in_role("voter"))
        check.step("terminate it without a shutdown", lambda: cluster.power_off(gone))
        check.wait("it is silent", lambda: Endpoint(old[gone], cluster.root).status() is None)
        died = time.monotonic()
        check.wait("the load balancer avoids it", lambda: client.in_a_row(died) >= WITHOUT_LUCK, MOST_DETOUR_S)
        check.wait_only_replaced(gone, old)
        check.wait("the load balancer leads to each", lambda: _leads_to_each_voter(cluster))
    check.compare(client)


def _refresh_with(check: Check, what: str, variables: dict[str, str]) -> None:
    """Apply the variables, and await their refresh. Terraform starts it, so that it has the module's preferences."""
    cluster, old = check.cluster, check.cluster.instances()
    earlier = cluster.newest_refresh().get("InstanceRefreshId")

    def has_ended() -> bool:
        found, serving = cluster.newest_refresh(), cluster.in_service()
        cluster.instances()  # for a client without a load balancer
        assert len(serving) >= SIZE, f"the refresh left only {len(serving)} instances in service"
        status = found["Status"]
        assert status in ("Pending", "InProgress", "Baking", "Successful"), f"{status}: {found.get('StatusReason')}"
        return bool(status == "Successful")

    (check.terraform.folder / f"{'-'.join(variables)}.auto.tfvars.json").write_text(json.dumps(variables))
    check.apply(f"apply {what}")
    check.wait("a refresh begins", lambda: cluster.newest_refresh().get("InstanceRefreshId") != earlier, 300)
    check.wait("the refresh succeeds", has_ended, SIZE * PATIENCE_S)
    check.wait_replaced(*old)


def refresh(check: Check) -> None:
    with check.report.trying(Assumption.REFRESHES), check.writing("refresh") as client:
        _refresh_with(check, "other user data", production.refreshing_variables())
    with check.report.trying(Assumption.KEEPS_SERVING):
        check.compare(client)
        assert client.longest_gap_s() <= MOST_PAUSE_S, f"no write succeeded for {client.longest_gap_s():.0f} s"


def stopped_majority(check: Check) -> None:
    """Only stop them. The agents start an instance once it waits in its terminating hook, and nothing else does."""
    cluster, ec2 = check.cluster, check.aws.client("ec2")
    stopped = sorted(cluster.instances())[:2]

    with check.report.trying(Assumption.STARTS_IN_HOOK):
        with check.writing("stopped-majority") as client:
            check.step("stop two instances", lambda: ec2.stop_instances(InstanceIds=stopped))
            check.wait("the group has replaced them", lambda: cluster.lifecycle_states().keys().isdisjoint(stopped))
            check.wait_replaced(*stopped)
        check.compare(client)
        assert not cluster.has_a_document_in("generations/000002.json"), "the agents did not bring them back"


def total_loss(check: Check) -> None:
    cluster, old = check.cluster, check.cluster.instances()
    with check.report.trying(Assumption.RETURNS), check.writing("total-loss") as client:
        until = client.acknowledged[0].ended + 2 * MOST_LOSS_S
        check.wait("it has written more than may be lost", lambda: client.acknowledged[-1].ended > until)
        check.step("terminate all instances without a shutdown", lambda: cluster.power_off(*old))
        check.wait_replaced(*old)
    with check.report.trying(Assumption.STAYS_CLOSED):
        check.wait_confined()
    with check.report.trying(Assumption.ARCHIVES):
        check.compare(client, MOST_LOSS_S)


def scale_to_zero(check: Check) -> None:
    cluster, living = check.cluster, ("pending", "running", "stopping", "shutting-down")
    with check.report.trying(Assumption.HOOK_HOLDS):
        with check.writing("scale-to-zero") as client:
            check.step("scale to zero", lambda: cluster.scale(0))
            check.wait("no instance is left", lambda: not cluster.instances(*living))
            check.step("scale back", lambda: cluster.scale(SIZE))
            check.wait_replaced()
        check.compare(client)
    with check.report.trying(Assumption.STAYS_CLOSED):
        check.wait_confined()


def kept_volumes(check: Check) -> None:
    """Turn kept volumes on, stop one instance, and then terminate all."""
    cluster, report = check.cluster, check.report
    if SIZE % len(cluster.zones()):
        check.say("kept-volumes is not tried: one group needs one or three subnets for them")
        return

    with check.writing("kept-volumes") as client:
        with report.trying(Assumption.KEEPS):
            _refresh_with(check, "kept volumes", {"data_volumes": "kept"})
            volumes = cluster.attached_volumes()
            assert len(volumes) == SIZE, f"{SIZE} instances have {len(volumes)} kept volumes"
        with report.trying(Assumption.MOVES):
            _move_a_stopped_member(check)
        with report.trying(Assumption.OUTLASTS):
            old = cluster.instances()
            check.step("terminate all instances without a shutdown", lambda: cluster.power_off(*old))
            check.wait_replaced(*old)
            assert cluster.attached_volumes() == volumes, "the new instances have other volumes than the old ones had"
    with report.trying(Assumption.KEEPS_WRITES):
        check.compare(client)


def _move_a_stopped_member(check: Check) -> None:
    cluster, old = check.cluster, check.cluster.instances()
    members = check.wait("each member answers", lambda: len(found := cluster.member_ids()) == SIZE and found)
    stopped = check.wait("a follower", lambda: cluster.in_role("voter"))

    def has_moved() -> bool:
        return stopped not in cluster.instances() and cluster.member_ids() == members

    check.step("stop it", lambda: check.aws.client("ec2").stop_instances(InstanceIds=[stopped]))
    check.wait("its member answers on another instance", has_moved, MOST_MOVE_S)
    check.wait_only_replaced(stopped, old)


SCENARIOS = {
    "alarm": alarm,
    "leader": leader,
    "load-balancer": load_balancer,
    "refresh": refresh,
    "stopped-majority": stopped_majority,
    "total-loss": total_loss,
    "scale-to-zero": scale_to_zero,
    "kept-volumes": kept_volumes,
}
"""In their order.

A recovery may keep the alarm standing for an hour, so `alarm` comes first. A total loss needs its generation's first
snapshot, so it comes before any other recovery. Kept volumes stay on, so they come last.
"""
