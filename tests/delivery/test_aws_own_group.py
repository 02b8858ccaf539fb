"""The AWS steps of docs/tasks/install.md, typed against the emulated AWS, with IAM in force.

The lab's machines take their settings from the page's user data, and their role from its launch template.
`test_install_page.py` runs the rest of that user data, and the package, on a booted Debian.
"""

import json
import re
from pathlib import Path

import pytest

from agent.aws.permissions import HOLDERS_ACCOUNT
from lab.spec import ACCOUNT
from tests.delivery.own_group import AWS_STEPS, Reader, not_ok, reader_in
from tests.kit import prometheus
from tests.kit.lab import group, production, recovery
from tests.kit.lab.harness import read_imds, wait_until
from tests.kit.lab.instance_role import denials
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Block, Blocks, runs

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(1800), pytest.mark.tier("release")]

WITHIN_S = 300
SHORTER = {
    "timing": {**production.QUICKER["timing"], "drain": "5s"},
    "etcd": {"heartbeat_ms": 400, "election_ms": 2000},
}
"""What the lab lays over the user data. `doctor` fails a disk that is slower than a heartbeat, so this one is long."""

OF_THE_INSTANCE = {"agent-unit", "command", "data-root", "filesystem"}
"""The checks of what a lab's machine does not take from the page. `test_install_page.py` has them."""


@prometheus.needs("prometheus")
@runs(
    *AWS_STEPS,
    "install.md#12-write-a-key",
    "install.md#13-create-the-alarms",
    "install.md#14-scrape-the-metrics",
    "install.md#roll-out-a-new-image-or-new-settings",
)
def test_the_pages_group_survives_a_termination_a_refresh_and_a_total_loss(blocks: Blocks, tmp_path: Path) -> None:
    *steps, adds_a_client, enables_auth, writes, adds_alarms, scrapes, refreshes = blocks
    with reader_in(tmp_path / "lab", settings=SHORTER) as reader:
        lab = reader.lab
        reader.sets_up(steps)
        wait_healthy(reader)
        assert_only_the_printed_policy(reader)
        assert_the_ports_are_open(reader)

        # The load balancer's name is in no DNS, so the client reaches it by a port of this computer.
        assert reader.types("echo $endpoint").strip() in reader.types("etcd-asg-agent config show --cluster prod")
        adds_a_client = adds_a_client.filled({"$endpoint:2379": lab.balancer().url.partition("//")[2]})
        reader.types("export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s")
        reader.types(adds_a_client.script)
        reader.types(enables_auth.script, "enable")
        assert reader.types(writes.script).endswith("\n/app/hello\nworld\n")
        reader.types(adds_alarms.script)
        assert len(reader.types(scrapes.script).splitlines()) == 3
        wait_scraped(reader)

        lab.terminate(lab.instance("leader").id)
        wait_healthy(reader)
        reader.types("etcdctl put /app/after-the-leader written")

        before = {each.id for each in lab.instances()}
        reader.types(refreshes.script)
        wait_until(lambda: "EndTime" in group.newest_refresh(lab, "prod"), 3 * WITHIN_S, "the end of the refresh", 1)
        assert group.newest_refresh(lab, "prod")["Status"] == "Successful"
        wait_healthy(reader)
        assert before.isdisjoint(each.id for each in lab.instances())
        reader.types("etcdctl put /app/after-the-refresh written")

        wait_until(lambda: is_backed_up(reader), WITHIN_S, "status to show nothing at risk", 3)
        recovery.terminate_together(lab, *lab.instances())
        wait_healthy(reader, generation=2)
        keys = reader.types("etcdctl get --prefix /app/ --keys-only").split()
        assert keys == ["/app/after-the-leader", "/app/after-the-refresh", "/app/hello"]

        # Doctor comes last, because it tries reads that the role is meant to lack.
        assert denials(lab) == []
        (unheard,) = doctor(reader).values()
        assert "only an unconfirmed subscription" in unheard["found"]
        reader.types('aws sns confirm-subscription --topic-arn "$topic" --token of-the-link')
        assert doctor(reader) == {}

        assert "explicit deny" in reader.attempts("aws s3 rm --recursive s3://acme-etcd/prod/generations/").stdout


def wait_healthy(reader: Reader, generation: int = 1) -> None:
    """Wait until the three present instances are the members and the load balancer's targets."""
    lab, seen = reader.lab, {}

    def is_healthy() -> bool:
        lifecycles = {each.id: each.lifecycle for each in lab.instances()}
        seen.update(lifecycles=lifecycles)
        if list(lifecycles.values()) != ["InService"] * 3 or set(lab.balancer().chosen) != lifecycles.keys():
            return False

        said = reader.machine.run("status", "--cluster", "prod", "--json").stdout
        summary = json.loads(said or "{}").get("summary") or {}
        seen.update(summary=summary)
        if {each["instance"] for each in summary.get("members", ())} != lifecycles.keys():
            return False
        return summary["health"] == "healthy" and summary["generation"] == generation

    try:
        wait_until(is_healthy, WITHIN_S, f"three healthy members of generation {generation}", 3)
    except AssertionError as error:
        error.add_note(f"last seen: {seen}")
        raise


def is_backed_up(reader: Reader) -> bool:
    return bool(re.search(r"^ *at risk +nothing", reader.types("etcd-asg-agent status --cluster prod"), re.MULTILINE))


def assert_only_the_printed_policy(reader: Reader) -> None:
    """The instances have the page's role, and it has one policy: that of `iam-policy` for the running cluster."""
    iam = reader.lab.aws("iam")
    printed = json.loads(reader.machine.run("iam-policy", "--cluster", "prod").stdout)
    assert iam.list_attached_role_policies(RoleName="prod-etcd")["AttachedPolicies"] == []
    assert iam.list_role_policies(RoleName="prod-etcd")["PolicyNames"] == ["agent"]
    # A settings file leaves it to IAM to fill in the bucket's owner. `--cluster` has looked that account up.
    attached = json.dumps(iam.get_role_policy(RoleName="prod-etcd", PolicyName="agent")["PolicyDocument"])
    assert HOLDERS_ACCOUNT in attached
    assert json.loads(attached.replace(HOLDERS_ACCOUNT, ACCOUNT)) == printed
    assert read_imds(reader.lab.instance("any"), "meta-data/iam/security-credentials/") == (200, "prod-etcd")


def assert_the_ports_are_open(reader: Reader) -> None:
    """The lab does not enforce security groups, so compare the rules with those of docs/reference/network.md."""
    groups = {each["GroupName"]: each for each in reader.lab.aws("ec2").describe_security_groups()["SecurityGroups"]}

    def admitted(name: str) -> set[int]:
        return {
            port
            for rule in groups["prod-etcd"]["IpPermissions"]
            if groups[name]["GroupId"] in [pair["GroupId"] for pair in rule["UserIdGroupPairs"]]
            for port in range(rule["FromPort"], rule["ToPort"] + 1)
        }

    assert admitted("prod-etcd") == {2379, 2380, 2381, 9379}
    assert admitted("app") == {2379}
    assert admitted("prom") == {2381, 9379}
    assert admitted("ops") == {2379, 2380, 9379}


def wait_scraped(reader: Reader) -> None:
    """Run Prometheus with the unchanged configuration of monitoring.md, beside the page's `etcd-ca.crt`."""
    with prometheus.scraping(reader.lab, prometheus.block("scrape_configs"), reader.machine.home) as server:
        expected = {"prod": 3, "prod-etcd": 3}
        wait_until(lambda: server.query("sum by (job) (up)", by="job") == expected, WITHIN_S, "six targets", 1)


def doctor(reader: Reader) -> dict[str, dict[str, str]]:
    """Return what `doctor` on an instance finds wrong with the setup."""
    said = type_on(reader.lab, "any", Block("a test", "etcd-asg-agent doctor --json"))
    return {check: each for check, each in not_ok(said).items() if check not in OF_THE_INSTANCE}
