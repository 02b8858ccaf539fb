"""The commands that talk to etcd, by name, with the cluster's own authority, HTTPS and authentication."""

import json

import pytest

from tests.kit.lab.auth_switch import SETTINGS
from tests.kit.lab.harness import wait_until
from tests.kit.lab.own_machine import own_machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def test_an_operator_needs_no_file_and_a_viewer_is_refused(make_lab, etcd_binary):
    lab = make_lab(enforces_iam=True, settings={**SETTINGS, "tls": {"mode": "ca"}, "http": {"tls": True}})
    with own_machine(lab) as anyone:
        named = anyone.having(ETCD_ASG_AGENT_CLUSTER="lab", ETCD_ASG_AGENT__ETCD__BINARY=etcd_binary)

        def under(holder):
            printed = wait_until(lambda: named.run("iam-policy", "--for", holder).stdout, 120, "published settings", 1)
            return named.under(holder, printed)

        operator, viewer = under("operator"), under("viewer")

        def run(*words):
            done = operator.run(*words)
            assert done.returncode == 0, done.stdout + done.stderr
            return done

        def is_ready():
            done = operator.run("auth", "status", "--json")
            return done.returncode == 0 and (found := json.loads(done.stdout))["agents"] and not found["obstacles"]

        wait_until(is_ready, 120, "a cluster that allows authentication", 1)
        assert f"cluster lab in account 123456789012, region {lab.region}" in run("auth", "enable", "--yes").stderr
        assert json.loads(run("switchover", "--json").stdout)["changed"]
        taken = run("snapshot", "take").stdout.split()[0]
        assert run("snapshot", "drill", taken).stdout.startswith("passed")
        assert json.loads(run("space", "--json").stdout)["now"]["size_bytes"]
        assert len(json.loads(operator.run("upgrade", "plan", "--json").stdout)["members"]) == 3
        assert [each["trusts"] for each in json.loads(run("tls", "status", "--json").stdout)["members"]] == [[1]] * 3
        found = json.loads(run("recover", "--from", taken, "--dry-run", "--json").stdout)
        assert (found["life"], found["unreachable"]) == ("serves", None)

        assert "A viewer may not" in viewer.run("switchover").stderr
        assert taken in viewer.run("snapshot", "list").stdout
        far = operator.without_route()
        assert "no route" in far.run("auth", "disable", "--yes").stderr
        assert "MAY BE ALIVE" in far.run("recover", "--from", taken, "--dry-run").stdout
        assert far.run("snapshot", "drill").stdout.startswith("passed")
        assert json.loads(run("auth", "status", "--json").stdout)["enabled"]
        assert [each for each in named.home.rglob("*") if each.is_file()] == []
