"""On the production setup, new agents and commands work beside the last release's agents, and under its policies."""

import json

import pytest

from tests.kit.lab import recovery
from tests.kit.lab.harness import the_leader
from tests.kit.lab.instance_role import RolePolicy, denials
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.observation import sample
from tests.kit.releases import CHECKOUT

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def test_a_mixed_fleet_under_the_released_policies(make_production, release, tmp_path):
    versions = Versions(release, tmp_path)
    production = make_production(**versions.lab)
    lab = production.lab
    released_command = production.administrator.having(PYTHONPATH=str(versions.released))
    assert release.name in succeeded(released_command.run("--version"))

    def released_policy(holder):
        return succeeded(released_command.run("iam-policy", "--for", holder, "--cluster", "prod"))

    RolePolicy(lab).put(json.loads(released_policy("instance"))["Statement"])
    operator = production.administrator.under("released-operator", released_policy("operator"))
    viewer = production.administrator.under("released-viewer", released_policy("viewer"))

    cast = recovery.roles(lab)
    versions.switch(lab, cast.one, CHECKOUT)
    versions.set_default(CHECKOUT)
    production.wait_healthy()
    assert not runs_this_checkout(the_leader(lab))
    assert_commands_work(production, operator, viewer)

    production.type(f"etcd-asg-agent replace {cast.leader.id} --yes", by=operator)
    production.type(f"etcd-asg-agent switchover --to {cast.one.id}", by=operator)
    production.wait_healthy()
    assert sorted(map(runs_this_checkout, lab.instances())) == [False, True, True]
    assert_commands_work(production, operator, viewer)
    released_status = released_command.run("status", "--check", "--cluster", "prod")
    assert succeeded(released_status).startswith("Healthy")
    assert denials(lab) == []
    assert sample(lab, "problem", problem="EtcdCannotHeal") == 0


def assert_commands_work(production, operator, viewer):
    assert production.type("etcd-asg-agent status --check", by=viewer).startswith("Healthy")
    assert production.type("etcd-asg-agent etcdctl user list", by=operator).split() == ["app", "observer", "root"]
    issued = production.type("rm -r ~/app; etcd-asg-agent tls issue --client app --out ~/app", by=operator)
    assert "its record could not be written" not in issued
    assert production.type("etcdctl get /app/hello --command-timeout 30s") == "/app/hello\nworld\n"
    assert "snapshots/000001/" in production.type("etcd-asg-agent snapshot take", by=operator)
