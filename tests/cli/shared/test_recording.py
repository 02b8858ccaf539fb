"""Commands record what they change, and never fail or wait long by that. Against moto."""

import json
import re
import time
from pathlib import Path

import pytest

from agent.cli.shared import recording
from agent.cli.shared.places import PLACES
from agent.cli.shared.whoami import caller, whoami
from agent.model.faults import Refused
from tests.cli import operators_machine
from tests.kit.aws.moto_server import HANG, client, s3_error
from tests.kit.checkout import ROOT
from tests.kit.examples.cluster import A

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk
UPLOAD = "PUT .*/assembly/recorded/"

CHANGE_NO_CLUSTER = {
    *("clusters", "status", "members", "history", "plan", "space", "runbook", "doctor", "completion", "iam-policy"),
    *("upgrade plan", "quarantine list", "volumes list", "tls status", "tls bundle", "auth status", "lab"),
    *(f"snapshot {verb}" for verb in ("list", "save", "get", "export", "diff")),
    *(f"config {verb}" for verb in ("check", "show", "example")),
}
NOT_RECORDED = {
    "etcdctl": "it becomes etcdctl, so nothing runs after its work",
    "snapshot drill": "its result is in the history",
    **dict.fromkeys(("run", "new-volume", "volumes attach", "volumes detach"), "only systemd runs it"),
}
IN_OTHER_WORDS = {"hold": "HOLD", "snapshot take": "SNAPSHOT", "adopt": "handover step", "release": "handover step"}


@pytest.mark.tier("change")
@pytest.mark.parametrize("command", sorted(PLACES.keys() - CHANGE_NO_CLUSTER - NOT_RECORDED.keys()))
def test_a_command_that_changes_a_cluster_records_that(command: str) -> None:
    sources = "".join(map(Path.read_text, (ROOT / "agent" / "cli").rglob("*.py")))
    calls = re.findall(r"\bchanged\(.*", sources)
    assert any(IN_OTHER_WORDS.get(command, f"`{command}`") in each for each in calls)


def recorded(desk, count: int = 1):
    """Wait for the uploads: on a busy computer, one may end after its command."""
    deadline = time.monotonic() + 60
    while len(batches := desk.side.recorded.newest(10).batches) < count and time.monotonic() < deadline:
        time.sleep(0.1)
    return batches


def test_history_has_a_hold_that_no_agent_saw(desk, capsys) -> None:
    desk.generation(A)
    for words in (["off"], ["on", "--why=a move", "--who=anna"], [], ["off"]):
        assert desk.run("hold", *words) == 0
    assert len(recorded(desk, 2)) == 2, "neither a look nor the end of no hold changes anything"
    capsys.readouterr()
    assert desk.run("history", "--json") == 0
    _, on, off = json.loads(capsys.readouterr().out)["changes"]
    assert on["text"] == f"on hold by anna: a move (by {on['by']})"
    assert off["text"] == f"`hold off` released the hold in the bucket (by {off['by']})"
    assert off["source"] == "command"


def test_a_caller_is_named_by_its_arn_unless_sts_fails_or_hangs(desk, gateway) -> None:
    clients = desk.side
    clients.account()
    assert caller(clients) == client("sts").get_caller_identity()["Arn"]
    for failure in (500, HANG):
        gateway.spoil("GetCallerIdentity", failure)
        assert caller(desk.side) == whoami()


@pytest.mark.parametrize("trouble", [Refused("the next step failed"), KeyboardInterrupt()])
def test_what_was_changed_before_a_failure_is_recorded(desk, trouble: BaseException) -> None:
    def command() -> None:
        with recording.recording():
            recording.concerns(desk.side.settings)
            recording.changed("volumes", "half of it")
            raise trouble

    with pytest.raises(type(trouble)):
        command()
    assert [each.text for each in recorded(desk)[0].changes] == ["half of it"]


@pytest.mark.parametrize("fault", [(403, s3_error("AccessDenied")), (HANG,)], ids=["denied", "hangs"])
def test_a_bucket_that_takes_no_record_changes_neither_output_nor_exit_code(desk, gateway, capsys, fault) -> None:
    gateway.spoil(UPLOAD, *fault, times=100)
    began = time.monotonic()
    assert desk.run("hold", "on", "--why=a move") == 0
    assert time.monotonic() - began < 30, "the request's own timeout is a minute"
    out, err = capsys.readouterr()
    assert out.startswith("The cluster is held")
    assert err == ""
