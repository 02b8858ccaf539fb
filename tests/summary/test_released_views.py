"""During an incident, the agents, `status` and `history` of a release and of this checkout understand each other."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.kit.releases import CHECKOUT, RELEASES

pytestmark = pytest.mark.tier("push")  # they need git and its history

PROGRAM = Path(__file__).with_name("incident_exchange.py")
HISTORY = Path(__file__).with_name("history_exchange.py")


@pytest.fixture(scope="module", params=["0.5.0", "0.6.0"])
def released(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    next(release for release in RELEASES if release.name == request.param).check_out(folder)
    return folder


def run(folder, job, given=None, program=PROGRAM):
    """Run the program with the code in this folder. `-P` keeps the program's own folder from hiding a module."""
    environment = os.environ | {"PYTHONPATH": str(folder)}
    command = [sys.executable, "-P", program, job]
    answer = subprocess.check_output(command, cwd=folder, env=environment, input=json.dumps(given), text=True)
    return json.loads(answer)


@pytest.mark.parametrize("reader_is_released", [True, False])
def test_each_reads_the_others_view_and_status(released, reader_is_released):
    reader, writer = (released, CHECKOUT) if reader_is_released else (CHECKOUT, released)
    served = run(writer, "write")
    assert ("retried" in served["no_quorum"]["view"]) == reader_is_released, "each runs its own code"

    for incident, understood in run(reader, "read", served).items():
        original = served[incident]["summary"]
        assert original["health"] != "healthy", incident
        assert understood["screen"][0] == original["verdict"], incident
        assert understood["summary"]["health"] == original["health"], incident
        assert understood["summary"]["members"][0]["agent"] == "running", incident
        for step in original["advice"]:
            if "record-lifecycle-action-heartbeat" in step["command"]:
                assert " ".join(step["command"]) in str(understood["screen"]), incident


def test_no_value_or_required_field_differs(released):
    """A reader discards the whole document if it does not know one value of an enum, or misses one field."""
    current = run(CHECKOUT, "describe")
    for name, schema in run(released, "describe").items():
        assert current[name].get("enum") == schema.get("enum"), name
        assert current[name].get("required") == schema.get("required"), name
        assert current[name].get("properties", {}).keys() >= schema.get("properties", {}).keys(), name


@pytest.mark.parametrize("writer_is_released", [True, False])
def test_each_passes_on_and_reads_the_others_history(tmp_path, writer_is_released):
    next(release for release in RELEASES if release.name == "0.6.0").check_out(tmp_path)
    writer, other = (tmp_path, CHECKOUT) if writer_is_released else (CHECKOUT, tmp_path)
    problem = [f"problem {turn}: etcd has found corrupt data" for turn in ("began", "ended")]
    story = ["i-c fell silent"] if writer_is_released else [*problem, "i-c fell silent"]

    written = run(writer, "write", program=HISTORY)
    passed_on = run(other, "pass-on", written, HISTORY)
    for stored, reader in ((written, other), (passed_on, writer)):
        read = run(reader, "read", stored, HISTORY)
        assert read["file"] == story
        assert read["upload"] == story
        lost = "i-b, i-c were terminated; " if reader == CHECKOUT else ""
        assert read["loss"].endswith(f"had lost its quorum; {lost}members' data was left on i-a")
