"""No command changes a replaced generation that still serves. One real etcd, whose bucket and instance are in moto.

`etcdctl` replaces the process, so its test is in `etcdctl/test_command.py`.
"""

import pytest

from tests.cli import operators_machine
from tests.cli.named_cluster import Named, named_cluster
from tests.kit.aws.moto_server import client

pytestmark = [pytest.mark.tier("push"), pytest.mark.etcd]

gateway, desk = operators_machine.gateway, operators_machine.desk
ANOTHER = "answers, but the newest generation (2) is another cluster"
NO_REFRESHES = b"<R><DescribeInstanceRefreshesResult><InstanceRefreshes/></DescribeInstanceRefreshesResult></R>"


@pytest.fixture
def named(desk, tmp_path):
    with named_cluster(desk, tmp_path) as found:
        found.start("ca")
        found.record()
        yield found


def refusal(named: Named, command: str, capsys) -> str:
    capsys.readouterr()
    assert named.run(*command.split()) == 1, command
    return capsys.readouterr().err


def test_each_command_that_changes_etcd_refuses_a_replaced_generation(named: Named, gateway, capsys) -> None:
    gateway.spoil("DescribeInstanceRefreshes", 200, NO_REFRESHES, times=1000)  # moto lacks that call
    client("autoscaling").attach_instances(AutoScalingGroupName=named.desk.cluster, InstanceIds=[named.instance])
    assert named.run("snapshot", "take") == 0
    need_no_agents = ("switchover", "auth enable --yes", "auth disable --yes", "tls rotate")
    others = ("snapshot take", f"replace {named.instance} --yes", "upgrade back --cancel")
    give_back = "give-back --from latest --prefix / --yes"

    named.begin_generation_2()
    for command in need_no_agents:
        assert ANOTHER in refusal(named, command, capsys), command

    named.form_generation_2()
    for command in (*need_no_agents, *others):
        assert ANOTHER in refusal(named, command, capsys), command
    assert "belongs to the newest generation" in refusal(named, give_back, capsys)


def test_auth_refuses_a_replaced_generation_that_has_authentication_on(named: Named, capsys) -> None:
    named.switch_authentication_on(None)
    named.begin_generation_2()
    assert ANOTHER in refusal(named, "auth disable --yes", capsys)
    assert named.clients().etcd.authenticates(named.server.client_url)


def test_what_changes_no_etcd_reads_no_generation(named: Named, gateway, tmp_path, capsys) -> None:
    """An issuer's policy does not allow that read."""
    named.begin_generation_2()
    gateway.clear()
    for command in ("auth status", "tls bundle", f"tls issue --client app --out {tmp_path}/app"):
        assert named.run(*command.split()) == 0, command
    assert "there is a CA" in refusal(named, "tls init", capsys)
    assert gateway.heard
    assert not gateway.requests(r"generations(/|%2F)(\d|&| |$)")


def test_without_the_bucket_only_switchover_goes_on(named: Named, gateway, capsys) -> None:
    gateway.spoil("generations/000001", status=403, times=1000)
    assert named.run("switchover", "--to", named.instance) == 0
    assert "it is not checked that this cluster is the newest generation" in capsys.readouterr().err
    for command in ("auth disable --yes", "tls rotate"):
        assert "000001.json" in refusal(named, command, capsys), command
