"""The runbook's steps for a cluster whose own certificate authority expires while it runs."""

from __future__ import annotations

import json
from dataclasses import asdict
from datetime import UTC, datetime, timedelta

import pytest

from agent.tls.signing import AUTHORITY_LIFE, new_authority
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, wait_until
from tests.kit.lab.observation import CALM
from tests.kit.lab.own_authority import by_operator, issue
from tests.kit.lab.recovery import PACE, generations, root
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.manual import renewal
from tests.kit.manual.pages import Blocks, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

LEFT_S = 120
"""The authority's remaining life, which is also the time limit for forming."""


@runs("operate.md#the-ca-has-expired", "tls.md#renew-a-clients-certificate")
def test_the_same_cluster_serves_again_with_the_next_authority(make_lab: MakeLab, blocks: Blocks) -> None:
    creates, restarts, renews = blocks
    lab = make_lab(instances=0, settings={**CALM, "tls": {"mode": "ca"}}, pace=PACE, enforces_iam=True)
    end = datetime.now(UTC) + timedelta(seconds=LEFT_S)
    pairs = {each: asdict(new_authority(each, end - AUTHORITY_LIFE)) for each in ("peers", "clients")}
    value = json.dumps({"cluster": "s3://{}/{}".format(*root(lab)).rstrip("/"), **pairs})
    lab.aws("ssm").put_parameter(Name="/etcd-asg-agent/lab/000001/authority", Type="SecureString", Value=value)
    lab.scale(3)
    wait_until(lambda: all_ready(lab), LEFT_S, "three members")
    first = lab.instances()[0]
    client = issue(lab, first.folder / "app")
    wait_until(lambda: client.put("before"), 60, "a write")
    wait_until(lambda: datetime.now(UTC) > end, LEFT_S, "the authority's expiry")
    wait_until(lambda: "tls init" in by_operator(lab, "status").stdout, 60, "the advice")
    assert client.put("refused") is None

    type_on(lab, first.id, creates, first=AS_OPERATOR)
    for each in lab.instances():
        in_the_lab = {"/var/lib/etcd": str(each.disk), "systemctl stop etcd": f"kill {each.etcd_pids[0]}"}
        type_on(lab, each.id, restarts.filled(in_the_lab))
    wait_until(lambda: all_ready(lab), 120, "three members with the next authority")
    renews = renewal.copying_locally(renews, "app").filled({" --cluster prod --region eu-west-1": ""})
    type_on(lab, first.id, renews, first="set -- web-1")
    wait_until(lambda: client.put("after"), 60, "a write")
    assert client.etcdctl("get", "before").stdout.split() == ["before", "before"]
    assert list(generations(lab)) == [1]
