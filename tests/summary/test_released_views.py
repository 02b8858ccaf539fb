"""During an incident, the agents, `status` and `history` of the last release and this checkout work together."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from agent.cli.history import downtime
from agent.model.bucket.generation import Cause
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.recorded_changes import Batch, BatchName
from agent.model.change import ABSENCE, Absence, Change, Event, Turn
from agent.model.etcd.refusals import Flaw, RefusedClient
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from agent.summary.upgrades import Upgrades
from agent.telemetry.json_values import plain
from tests.kit.examples import log_archive, revivals
from tests.kit.examples.cluster import NOW, A, D, next_record
from tests.kit.releases import CHECKOUT, LAST_RELEASE
from tests.summary.events import changes_of_each_event
from tests.summary.history_exchange import stored_by, write
from tests.summary.scene import Scene

pytestmark = pytest.mark.tier("push")  # they need git and its history

PROGRAM = Path(__file__).with_name("incident_exchange.py")
HISTORY = Path(__file__).with_name("history_exchange.py")


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder)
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
    version = served.pop("version")
    assert (version == LAST_RELEASE.name) == (writer == released), "each runs its own code"

    for incident, understood in run(reader, "read", served).items():
        original = served[incident]["summary"]
        assert original["health"] != "healthy", incident
        assert understood["screen"][0] == original["verdict"], incident
        assert understood["summary"]["health"] == original["health"], incident
        assert understood["summary"]["members"][0]["agent"] == "running", incident
        assert understood["summary"]["verdict"] == understood["own verdict"], incident
        for step in original["advice"]:
            if "record-lifecycle-action-heartbeat" in step["command"]:
                assert " ".join(step["command"]) in str(understood["screen"]), incident


@pytest.mark.parametrize("reader_is_released", [True, False])
def test_each_counts_the_log_archive_before_the_first_snapshot(released, reader_is_released):
    reader, writer = (released, CHECKOUT) if reader_is_released else (CHECKOUT, released)
    understood = run(reader, "read", run(writer, "write"))
    assert understood["stopped_member_before_the_first_snapshot"]["summary"]["backups"]["protected"]
    assert understood["no_quorum_before_the_first_snapshot"]["summary"]["backups"]["saved_by_archive_alone"]


def test_the_last_release_shows_the_entries_of_a_replay_from_our_summary(released):
    screen = run(released, "read", run(CHECKOUT, "write"))["long_replay"]["screen"]
    assert "1,200 of 1,728,000 entries" in " ".join(" ".join(screen).split())


def test_the_last_release_reads_a_view_and_a_summary_with_refused_clients(released):
    served = run(CHECKOUT, "write")
    del served["version"]

    refused = plain((RefusedClient("10.0.1.5", Flaw.EXPIRED, NOW, NOW),))
    served["no_quorum"]["view"]["refusals"] = served["no_quorum"]["summary"]["refused"]["listed"] = refused
    understood = run(released, "read", served)["no_quorum"]
    assert "10.0.1.5" in str(understood["screen"])
    assert understood["summary"]["refused"]["listed"] == refused


def test_the_last_release_reads_the_view_and_the_history_of_an_agent_that_starts_instances(released):
    scene = Scene(first_rounds=False)
    example = revivals.claimed(revivals.two_stopped())
    scene.listing = example.observed.fleet
    scene.plays(example, example.checked)
    summary = scene.summary(D)
    stored = stored_by(scene, D)
    assert stored["view"]["facts"]["revivals"]["attempts"]

    served = run(CHECKOUT, "write")
    served["no_quorum"] = {"summary": plain(summary), "view": stored["view"] | {"instance": A}}
    assert run(released, "read", served)["no_quorum"]["screen"][0] == summary.verdict

    read = run(released, "read", run(CHECKOUT, "write", program=HISTORY) | stored, HISTORY)
    attempt = "i-d asked EC2 to start i-b, to bring the quorum back: EC2 accepted"
    assert attempt in read["file"]
    assert attempt in read["upload"]


def test_no_value_or_required_field_differs(released):
    """A reader discards the whole document if it does not know one value of an enum, or misses one field."""
    current = run(CHECKOUT, "describe")
    earlier = run(released, "describe")
    # The last release sends these two, but needs neither from this one.
    del earlier["AgentView"]["properties"]["replays_on_start"]
    del earlier["Restorable"]["properties"]["archive_alone_until"]
    del earlier["Facts"]["properties"]["alarm_metric"], earlier["SentMetric"]  # without it, each of its agents sends
    for name, schema in earlier.items():
        assert current[name].get("enum") == schema.get("enum"), name
        assert current[name].get("required") == schema.get("required"), name
        assert current[name].get("properties", {}).keys() >= schema.get("properties", {}).keys(), name


@pytest.mark.parametrize("writer_is_released", [True, False])
def test_each_passes_on_and_reads_the_others_history(released, writer_is_released):
    writer, other = (released, CHECKOUT) if writer_is_released else (CHECKOUT, released)
    problem = [f"problem {turn}: etcd has found corrupt data" for turn in ("began", "ended")]
    story = [*problem, "i-c fell silent"]

    written = run(writer, "write", program=HISTORY)
    passed_on = run(other, "pass-on", written, HISTORY)
    for stored, reader in ((written, other), (passed_on, writer)):
        read = run(reader, "read", stored, HISTORY)
        assert read["file"] == story
        assert read["upload"] == story
        assert read["loss"].endswith("had lost its quorum; i-b, i-c were terminated; members' data was left on i-a")


def uploaded(stored):
    return Batch.from_json(BatchName.in_key(stored["upload"]["key"]), stored["upload"]["body"]).changes


@pytest.mark.parametrize("writer_is_released", [True, False])
def test_an_outage_and_an_upgrade_show_whichever_release_records_or_passes_them_on(released, writer_is_released):
    writer, other = (released, CHECKOUT) if writer_is_released else (CHECKOUT, released)
    written = run(writer, "write-outage", program=HISTORY)
    for stored, reader in ((written, other), (run(other, "pass-on", written, HISTORY), writer)):
        lines = run(reader, "read", stored, HISTORY)["upload"]
        assert any(text.startswith("i-c now runs etcd 3.9.0") for text in lines)
        assert {"i-a sees no quorum", "i-a sees a quorum again"} <= set(lines)

        (outage,) = downtime.outages_in([], {}, uploaded(stored))
        assert outage.began_after is None or outage.began_after <= NOW + timedelta(minutes=3)
        assert outage.ended_by >= NOW + timedelta(minutes=5)


def test_the_last_release_reads_and_passes_on_a_boot(released):
    scene = Scene()
    back = Change(NOW, f"{A} {ABSENCE}", "i-a is back", Event.BACK, absence=Absence(NOW, NOW, 5, 6, 3))
    scene.agents[A].history += (back,)
    written = write() | stored_by(scene, A)

    read = run(released, "read", written, HISTORY)
    assert (read["file"], read["upload"]) == ([back.text], [back.text])
    assert back in uploaded(run(released, "pass-on", written, HISTORY))


def test_the_last_release_passes_on_and_reads_an_upgrade_and_a_failed_read(released):
    scene = Scene()
    healthy = scene.summary(A)
    a, *others = healthy.members
    upgraded = replace(healthy, members=(replace(a, agent_version="9.0.0"), *others))
    news = [
        *Upgrades().after(healthy).after(upgraded).found,
        line(Kind.READ_UNREACHABLE, Turn.BEGAN, NOW, "i-a cannot read the bucket"),
    ]
    scene.agents[A].history += tuple(news)
    written = run(CHECKOUT, "write", program=HISTORY) | stored_by(scene, A)

    passed_on = run(released, "pass-on", written, HISTORY)
    for stored, reader in ((written, released), (passed_on, CHECKOUT)):
        read = run(reader, "read", stored, HISTORY)
        assert {change.text for change in news} <= set(read["file"]) & set(read["upload"])


def test_the_last_release_reads_the_backups_that_say_whether_the_archive_was_behind(released):
    header = log_archive.header(is_behind=True)
    manifest = log_archive.replay_of(header)
    noted = Provenance(replayed_until=header.at, archive_was_behind=True, point_asked="revision 5", stopped_at=NOW)
    record = replace(next_record(manifest), cause=Cause("operator", {}).noting(noted))
    stored = {"header": header.to_json(), "manifest": manifest.to_json(), "record": record.to_json()}
    assert all('"behind"' in document for document in stored.values())
    assert run(released, "read-backups", stored, HISTORY) == [header.at.isoformat()] * 3


def test_the_last_release_concludes_the_same_from_each_event(released):
    stored = {"changes": [change.to_document() for change in changes_of_each_event()]}
    assert run(released, "understand", stored, HISTORY) == run(CHECKOUT, "understand", stored, HISTORY)
