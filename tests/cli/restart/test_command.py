"""`restart` by a cluster's name, against moto and the agents' real HTTP server: what it says before it asks."""

from dataclasses import replace

import pytest

from tests.cli import operators_machine, served_cluster
from tests.cli.served_cluster import status_of
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

pytestmark = pytest.mark.tier("push")

gateway, served = operators_machine.gateway, served_cluster.served


def serve(served, older=None):
    scene = Scene()
    for name in (A, B, C):
        view = replace(scene.agents[name].view(), instance=served.ids[name])
        view = replace(view, version="0.8.0") if name == older else view
        served.serve(name, status_of(scene, name), view=lambda view=view: view)


def test_it_names_the_account_and_the_order_and_asks_before_it_requests_anything(served, capsys):
    serve(served)
    assert served.by_name("restart") == 1
    said = capsys.readouterr().err
    assert f"cluster {served.cluster} in account " in said
    assert f"3. {served.ids[A]}: the leader" in said
    assert "pass --yes" in said
    assert served.side.bucket.restart_request() is None


def test_it_says_before_it_asks_that_set_changes_no_member(served, capsys):
    serve(served)
    assert served.by_name("restart", "--set", "etcd.quota_backend_bytes=4GiB") == 1
    said = capsys.readouterr().err
    assert said.index("changes nothing on the members") < said.index("pass --yes")


def test_an_older_agent_is_named(served, capsys):
    serve(served, older=C)
    assert served.by_name("restart", "--yes") == 1
    assert f"nothing was changed: the agent on {served.ids[C]} is older than 0.9.0" in capsys.readouterr().err


def test_without_an_answer_it_names_an_instance_to_run_on(served, capsys):
    assert served.by_name("restart", "--yes") == 1
    assert "aws ssm start-session --target i-" in capsys.readouterr().err
