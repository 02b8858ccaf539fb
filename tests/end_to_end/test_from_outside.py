"""A viewer's own machine looks at a real cluster whose agents serve HTTPS."""

import json
import re

import pytest

from tests.kit.lab.harness import wait_until
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.recovery import on_machine

pytestmark = pytest.mark.lab

NAMED = ("--cluster", "lab")
QUOTED_DECISION = re.compile(r"^ +(decision|because)  .*(\n {20}.*)*", re.MULTILINE)
"""An agent's own words. They stand below the row that names its instance, which they may call "this instance"."""


def test_a_viewer_sees_what_an_instance_does_and_without_a_route_what_aws_knows(make_lab) -> None:
    lab = make_lab(enforces_iam=True, settings={"tls": {"mode": "ca"}, "http": {"tls": True}})
    with own_machine(lab) as machine:
        wait_until(lambda: machine.run("status", "--check", *NAMED).returncode == 0, 120, "health", every_s=2)
        viewer = machine.under("viewer", machine.run("iam-policy", "--for", "viewer", *NAMED).stdout)
        no_route, first = viewer.without_route(), lab.instances()[0]

        def printed(on, *words):
            done = on.run(*words)
            assert "denied" not in done.stdout + done.stderr
            assert not re.search(r"this instance|\bhere\b", QUOTED_DECISION.sub("", done.stdout) + done.stderr)
            return done.stdout

        def stable(members):
            return [(each["instance"], each["member"], each["state"], each["peer"]) for each in members["members"]]

        assert re.search(r"lab +Healthy +3 of 3", printed(viewer, "clusters"))
        assert printed(viewer, "status", *NAMED).startswith("Healthy")
        there = json.loads(on_machine(lab, first, "members", "--json").stdout)
        assert sorted(stable(json.loads(printed(viewer, "members", "--json", *NAMED)))) == sorted(stable(there))
        assert printed(viewer, "plan", *NAMED).count(" decision  ") == 3
        assert " started etcd" in printed(viewer, "history", "--all", *NAMED)

        wait_until(lambda: "snapshots  newest" in printed(no_route, "status", *NAMED), 90, "a snapshot")
        assert "NO AGENT ANSWERS" in printed(no_route, "members", *NAMED)
        assert re.search(r"lab +Unknown .*no agent answers", printed(no_route, "clusters"))

        for each in lab.instances()[1:]:
            lab.freeze(each.id)
        wait_until(lambda: printed(viewer, "status", *NAMED).startswith("No quorum"), 90, "the loss")
        wait_until(lambda: f"fresh reports  {first.id}" in printed(no_route, "status", *NAMED), 90, "a report")
        assert no_route.run("status", "--check", *NAMED).returncode == 1, "the other two may have a quorum"
        assert "NO QUORUM" in printed(viewer, "members", *NAMED)
        assert printed(viewer, "plan", *NAMED).count("no answer at") == 2
