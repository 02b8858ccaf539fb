"""`status`, `members`, `plan` and `history` off an instance: against moto, and the agents' real HTTP server."""

import json
import re
import shlex
import signal
import socket
import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.cli.main import main
from agent.cli.shared.hold_changes import replace_hold
from agent.cli.shared.remote_cluster import read_any_status
from agent.model.bucket.generation import MOVED, Cause
from agent.model.bucket.sites import Move
from agent.model.bucket.stored_hold import StoredHold
from agent.model.change import Change
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.hold import Hold
from agent.settings import loading
from agent.summary.values import AgentState
from agent.telemetry.status import ServerFiles
from agent.tls.signing import new_authority
from agent.wiring.clients import Wiring
from tests.cli import operators_machine, served_cluster
from tests.cli.operators_machine import ONE
from tests.cli.served_cluster import status_of
from tests.kit.aws.moto_server import REAL, REGION, client, ec2_error, s3_error
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.kit.tls_material import Authority
from tests.summary.scene import Scene

pytestmark = pytest.mark.tier("push")

gateway, served = operators_machine.gateway, served_cluster.served


@pytest.fixture
def typed(served, capsys):
    """Run a command by name. Return its exit code and output, with the examples' names for the instances."""

    def run(*words, by=served.by_name):
        code, printed = by(*words), list(capsys.readouterr())
        for name, real in served.ids.items():
            printed = [each.replace(real, name) for each in printed]
        assert (
            not re.search(r"this instance|\bhere\b", "".join(printed).replace("not touch here", ""))
            or "--json" in words
        )
        return code, *printed

    return run


def cut_off(name):
    scene = Scene()
    for other in {A, B, C} - {name}:
        scene.answers[other], scene.states[other] = ex.SILENT, AgentState.UNKNOWN
    scene.reports(name, leader=None)
    return status_of(scene, name, ex.a_lost_three(name))


def test_the_summary_of_an_older_agent_is_never_shown(served, typed) -> None:
    for name in (A, B, C):
        served.serve_as_older(name)
    code, out, err = typed("status", "--check")
    assert (code, err) == (1, "")
    assert out.startswith("Unknown: the agents on i-a, i-b and i-c are older than 0.9.0")
    assert "no answer" not in out
    assert json.loads(typed("status", "--json")[1])["summary"]["problems"][0]["entry"] == "older-agent"
    for words in (["members"], ["plan"], ["restart", "--yes"]):
        code, _, err = typed(*words)
        assert code == 1
        assert "the agents on i-a, i-b, i-c are older than 0.9.0: upgrade them to 0.9.0 first" in err


def test_an_agent_that_works_beside_an_older_one_does_not_hide_it(served, typed) -> None:
    status = status_of(Scene(), B)
    status["summary"]["members"][0]["agent_version"] = "0.8.0"
    served.serve_as_older(A)
    served.serve(B, status)
    code, out, _ = typed("status", "--check")
    assert (code, out.splitlines()[0]) == (3, "Degraded: the agent on i-a is older than 0.9.0.")
    assert json.loads(typed("status", "--json")[1])["summary"]["health"] == "degraded"


@pytest.mark.tier("night")
def test_the_leaders_agent_answers_by_name_and_with_a_settings_file(served, typed) -> None:
    served.serve_all(Scene())
    for by in (served.by_name, served.run):
        code, out, err = typed("status", "--check", by=by)
        assert (code, out.splitlines()[0], err) == (0, "Healthy: 3 of 3 voters answer.", "")
        assert "          instance  i-a\n" in out
    found = json.loads(typed("status", "--json")[1])
    assert found == status_of(Scene(), A) | {"cluster": served.cluster, "unanswered": {}}


def test_an_agent_that_is_cut_off_decides_only_if_no_other_answers(served, typed) -> None:
    served.serve(A, cut_off(A))
    code, out, _ = typed("status", "--check")
    assert (code, out.split(":")[0]) == (4, "No quorum")
    assert re.search(r"no answer  i-b: \S+ refuses connections", out)
    code, out, err = typed("members")
    assert (code, out.count("silent")) == (1, 2)
    assert "NO QUORUM: last known list, from the agent on i-a" in out
    assert "may be outdated" in err

    scene = Scene()
    scene.answers[A] = ex.SILENT
    for each in (B, C):
        scene.reports(each, leader=ex.status(B).member_id)
    served.serve(C, status_of(scene, C))
    code, out, _ = typed("status", "--check")
    assert (code, out.split(":")[0]) == (3, "Degraded")


def test_an_answer_of_another_cluster_or_instance_does_not_count(served, typed) -> None:
    served.serve(A, status_of(Scene(), A) | {"cluster": "other"})
    served.serve(B, status_of(Scene(), A))
    served.serve(C, status_of(Scene(), C) | {"decided": 5})
    code, out, _ = typed("status", "--check", "--json")
    found = json.loads(out)
    assert (code, found["instance"], found["summary"]["health"]) == (1, None, "unknown")
    assert [each["why"] for each in found["unanswered"].values()] == ["malformed"] * 3


@pytest.mark.tier("night")
def test_with_a_settings_file_a_tunnel_decides_as_released(served, typed) -> None:
    code, out, err = typed("status", by=served.run)
    assert (code, "generation  1" in out, "the agent does not answer" in err) == (1, True, True)
    served.addresses["tunnel"] = "127.0.0.2"
    served.serve("tunnel", cut_off(A) | {"cluster": "other"})
    code, out, err = typed("status", "--json", f"--set=http.listen=127.0.0.2:{served.port}", by=served.run)
    assert (code, json.loads(out)["cluster"]) == (0, "other")
    assert err == f"warning: the agent at http.listen is of cluster other, but the settings name {served.cluster}\n"


@pytest.mark.tier("night")
@pytest.mark.parametrize(
    ("changes", "code", "text"),
    [
        ({}, 0, "Healthy"),
        ({"cluster": "other"}, 1, "another agent"),
        ({"instance": "i-0f"}, 1, "not an instance of this"),
    ],
)
def test_by_name_a_tunnel_counts_if_it_leads_to_this_cluster(served, gateway, typed, changes, code, text) -> None:
    words = ("status", "--check", f"--set=http.listen=127.0.0.1:{served.port}")
    assert "only a tunnel can be asked" in typed(*words)[1]
    served.addresses["tunnel"] = "127.0.0.1"
    served.serve("tunnel", status_of(Scene(), A) | changes)
    found = typed(*words)
    assert (found[0], text in found[1]) == (code, True), found
    gateway.spoil("DescribeInstances", 403, ec2_error("UnauthorizedOperation"), times=99)
    assert typed(*words)[0] == 1, "without EC2, it may be another account's cluster of this name"


@pytest.mark.tier("night")
def test_with_a_settings_file_other_commands_ask_the_tunnel_and_else_the_agents(served) -> None:
    served.serve(B, status_of(Scene(), B))
    assert read_any_status(Wiring(loading.load(served.config)))["instance"] == served.ids[B]
    served.addresses["tunnel"] = "127.0.0.1"
    served.serve("tunnel", status_of(Scene(), C))
    assert read_any_status(Wiring(loading.load(served.config)))["instance"] == served.ids[C]


@pytest.mark.tier("night")
def test_with_tls_only_the_published_authority_is_trusted(served, typed, tmp_path, monkeypatch) -> None:
    ours, other = Authority(tmp_path, "ours"), Authority(tmp_path, "other")
    monkeypatch.setenv("SSL_CERT_FILE", str(ours.cert))  # the system's store must not count
    pair = ours.issue("agent")
    served.serve(A, status_of(Scene(), A), ServerFiles(pair.cert, pair.key))
    served.serve(B, status_of(Scene(), B))
    for authorities, code, text in (
        (ours.cert.read_text(), 0, "Healthy"),
        (other.cert.read_text(), 1, "i-a: TLS fails at https://"),
        ("", 1, "no valid CA is published"),
    ):
        served.publish_with(authorities, {"http.tls": True, "tls.mode": "files"})
        found = typed("status", "--check")
        assert (found[0], text in found[1]) == (code, True), found


def test_advice_works_when_it_is_pasted(served, typed) -> None:
    scene, hold = Scene(), Hold("anna", "do not touch here, nor run `etcd-asg-agent restart`", NOW)
    scene.aws.put(hold)
    scene.passes(2)
    replace_hold(served.side.bucket, StoredHold(hold))
    served.serve_all(scene)
    out = typed("status", "--region", REGION)[1]
    assert hold.why in out
    assert hold.why in typed("hold")[1]
    command = shlex.split(re.search(r"run `etcd-asg-agent (hold off[^`]*)`", out)[1])
    assert command == ["hold", "off", "--cluster", served.cluster, "--region", REGION]
    assert (
        json.loads(typed("status", "--region", REGION, "--json")[1])["summary"]["advice"][0]["command"][1:] == command
    )
    assert f"hold off --config {served.config}`" in typed("status", by=served.run)[1]
    assert main(command) == 0
    assert served.side.bucket.hold() is None


@pytest.mark.tier("night")
def test_an_agents_alert_names_its_instance_and_is_not_reworded(served, typed) -> None:
    scene = Scene()
    alert = AlertOperator("look at /etc/etcd-asg-agent status", Reason.SETTINGS_DIFFER)
    scene.quiet_round(B, Decision(alert, "the instance cannot join", "settings"))
    served.serve(A, status_of(scene, A))
    assert (
        "i-b needs an operator: the instance cannot join.\nLook at /etc/etcd-asg-agent status.\n" in typed("status")[1]
    )


def test_without_an_agent_it_shows_what_aws_knows(served, typed, gateway) -> None:
    served.side.bucket.write_formed(ONE, ex.formed(A, B, C))
    served.snapshot(10)
    replace_hold(served.side.bucket, StoredHold(Hold("anna", "moving", NOW)))
    client("s3").put_object(Bucket=REAL, Key=f"etcd/{served.cluster}/log/000001/999999999998.zst", Body=b"secret")
    served.hang(A)
    served.drop(B)
    gateway.clear()
    served.list_as_launched_long_ago(gateway)
    code, out, err = typed("status", "--set=timing.etcd_status_timeout=1s")
    assert (code, err) == (0, "")
    assert out.startswith("Unknown: no agent answers, and AWS does not show whether there is a quorum.\n")
    for line in (
        r"Run this on i-.: .*\n\n    # as root on that instance\n    etcd-asg-agent status\n",
        r"Also: on hold by anna",
        r"i-c +eu-west-1a +running +InService +127\.0\.\S+ +\d+ days ago",
        r"generation  1, created \d+ days ago\n",
        r"snapshots  newest \d+ s ago",
        r"log archive  newest chunk \d+ s ago",
        r"at risk  unknown",
        r"not seen  the members",
        r"i-a: no answer at http://127",
        r"i-b: no answer at http://127",
        rf"log in  aws ssm start-session --target i-. --region {REGION}",
    ):
        assert re.search(line, out), (line, out)
    assert not gateway.requests(r"^(PUT|DELETE)|\.zst|\.db"), "a viewer reads no data, and writes nothing"


def test_a_closed_port_of_the_agents_is_named_with_what_opens_it(served, typed) -> None:
    quick = "--set=timing.etcd_status_timeout=200ms"
    assert "open port" not in typed("status", quick)[1], "a port that refuses connections is not closed"
    for name in (A, B, C):
        served.drop(name)
    advice = r"open port \d+ to this machine in the instances' security group \(the Terraform module's `operators`"
    for command in ("status", "members", "history"):
        assert re.search(advice, " ".join("".join(typed(command, quick)[1:]).split())), command


def test_an_open_port_of_etcd_is_offered_if_no_agent_answers(served, typed) -> None:
    assert "ask etcd" not in typed("status")[1]
    with socket.create_server((served.addresses[A], 2379)):
        assert f"ask etcd: `etcd-asg-agent etcdctl member list --cluster {served.cluster}`" in typed("status")[1]


@pytest.mark.parametrize(("made", "verdict"), [(-1, "Healthy, but its CA is older than this"), (1, "Healthy: ")])
def test_a_published_ca_from_before_the_group_is_named(tmp_path, gateway, capsys, made, verdict) -> None:
    now = datetime.now(UTC)
    with served_cluster.served_cluster(tmp_path) as cluster:
        cluster.publish_with(new_authority("old", now + made * timedelta(days=1)).certificate, {"tls.mode": "ca"})
        first = replace(ex.record(A), cluster=cluster.cluster, created_at=now + timedelta(hours=1))
        assert cluster.side.bucket.create_generation(first)
        cluster.serve_all(Scene())
        assert cluster.by_name("status", "--check") == 0
    assert capsys.readouterr().out.startswith(verdict)


def test_a_record_that_fences_the_site_is_not_said_to_be_forming(served, typed) -> None:
    fence = replace(ex.record(A, generation=2), cause=Cause(MOVED, Move("s3://north/prod").to_evidence()))
    assert served.side.bucket.create_generation(replace(fence, cluster=served.cluster))
    assert re.search(r"generation  2, created .* ago, only fences this site\n", typed("status")[1])


@pytest.mark.tier("night")
def test_fresh_reports_can_show_that_there_is_no_quorum(served, typed) -> None:
    for name in (A, B):
        report = ex.data_report(name, *({A, B, C} - {name}))
        served.side.bucket.file_report(ONE, replace(report, instance=served.ids[name]))
    code, out, _ = typed("status", "--check")
    assert (code, out.split(":")[0]) == (4, "No quorum")
    assert re.search(r"fresh reports  i-a, \d+ s ago; intact data", out)
    code, out, err = typed("members")
    assert (code, out.count(" unknown ")) == (1, 3)
    assert "NO AGENT ANSWERS: last known list, from the report of" in out
    assert "aws ssm start-session --target i-a" in err


@pytest.mark.tier("night")
def test_what_cannot_be_read_is_named_and_hides_nothing_else(served, typed, gateway) -> None:
    gateway.spoil("DescribeInstances", 403, ec2_error("UnauthorizedOperation"), times=99)
    gateway.spoil("hold.json", 403, s3_error("AccessDenied"), times=99)
    code, out, _ = typed("status")
    assert code == 0
    assert "generation  1" in out
    assert "hold  unknown" in out
    assert out.count("access denied") == 2
    gateway.spoil("generations/", 403, s3_error("AccessDenied"), times=99)
    code, out, err = typed("status", by=served.run)
    assert (code, out) == (1, "")
    assert "neither EC2 nor the bucket could be read" in err


def test_members_and_plan_come_from_the_agents(served, typed) -> None:
    assert "or run `plan` on an instance: aws ssm start-session --target i-a" in typed("plan")[2]
    for name in (A, B):
        served.serve(name, status_of(Scene(), name))
    found = json.loads(typed("members", "--json")[1])
    assert (found["cluster_id"], found["confirmed"]) == (str(ex.status(A).cluster_id), True)
    assert [(each["instance"], each["answers"], each["applied"], each["peer"]) for each in found["members"]] == [
        (name, "leader" if name == A else "yes", ex.status(name).applied_index, ex.peer(name)) for name in (A, B, C)
    ]
    code, out, _ = typed("plan", "-v")
    assert (code, out.count("decision  no action is needed"), out.count(" rule  ")) == (0, 2, 2)
    assert "no answer  i-c: " in out
    found = json.loads(typed("plan", "--json")[1])
    assert (found["instance"], sorted(found["agents"]), list(found["unanswered"])) == (A, [A, B], [C])
    assert found["decided"] == found["agents"][A]["decided"]


@pytest.mark.tier("night")
def test_history_merges_what_the_agents_have_kept(served, typed) -> None:
    old = [Change(NOW + timedelta(minutes=11 * each), "leader", f"change {each}") for each in range(30)]
    served.serve(A, status_of(Scene(), A), history=lambda: old[:25])
    served.serve(B, status_of(Scene(), B), history=lambda: old[20:])
    served.serve(C, status_of(Scene(), C))
    code, out, err = typed("history", "--all", "--json")
    assert (code, err) == (0, "")
    assert [each["text"] for each in json.loads(out)["changes"] if each["source"] == "agent"] == [c.text for c in old]


@pytest.mark.tier("night")
def test_history_names_each_agent_that_it_could_not_read(served, typed) -> None:
    assert "aws ssm start-session --target i-a" in typed("history")[2]
    served.serve(A, status_of(Scene(), A), history=lambda: [Change(NOW, "leader", "kept")])
    served.serve_as_older(B)
    code, out, err = typed("history", "--json")
    older, silent = (each["detail"] for each in json.loads(out)["unread"])
    assert (code, '"kept"' in out, err.count("not shown")) == (0, True, 2)
    assert older.startswith("what only i-b saw: the agent on i-b is older than 0.9.0")
    assert re.match(r"what only i-c saw: \S+ refuses connections", silent)


@pytest.mark.tier("night")
def test_watch_notices_an_agent_that_begins_to_answer(served) -> None:
    words = [sys.executable, "-m", "agent.cli", "status", "--watch", "--json", "--cluster", served.cluster]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as child:
        try:
            healths = (json.loads(line)["summary"]["health"] for line in child.stdout)
            assert next(healths) == "unknown"
            served.serve_all(Scene())
            assert "healthy" in healths
        finally:
            child.send_signal(signal.SIGINT)
    assert child.returncode == 130


@pytest.mark.tier("night")
def test_a_bastion_with_a_settings_file_asks_the_agents(served, typed, imds, monkeypatch) -> None:
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
    monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
    served.serve_all(Scene())
    for command in ("status", "members"):
        code, out, _ = typed(command, by=served.run)
        assert (code, "leader" in out) == (0, True)
    assert imds.token_requests
