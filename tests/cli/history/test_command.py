"""`history`: its lines, and the command against moto with and without an agent's file."""

import json
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from agent.cli.history import timeline
from agent.cli.history.command import USUAL_OBJECTS, History
from agent.cli.history.timeline import Entry
from agent.host import history_file, identity_file
from agent.model.bucket.generation import Cause, Formed
from agent.model.bucket.recorded_changes import Batch
from agent.model.bucket.sites import OldSite
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.model.change import Change, Event
from agent.model.ids import ClusterId, MemberId
from tests.cli import operators_machine
from tests.cli.operators_machine import Desk
from tests.kit.aws.moto_server import REAL, Gateway, client, s3_error
from tests.kit.examples.cluster import NOW, A, B, a_snapshot, identity, manifest, next_record, record, snapshot_name

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk
Capture = pytest.CaptureFixture[str]


def minute(number: int) -> datetime:
    return NOW + timedelta(minutes=number)


def test_a_generation_shows_its_cause_and_source() -> None:
    assert timeline.of_generation(record(A, B)).text == (
        "generation 1 was created as the first cluster, empty; initial members i-a, i-b"
    )
    rescued = replace(next_record(manifest(), "survivor i-a"), cause=Cause("quorum-lost", {}))
    assert "2 was created after the quorum was lost, from the raft log of survivor i-a at revision 800;" in (
        timeline.of_generation(rescued).text
    )
    by_hand = replace(next_record(manifest(), "operator"), cause=Cause("operator", {"by": "anna", "why": "bad deploy"}))
    assert f"by `recover` (anna: bad deploy), from {snapshot_name()} at" in timeline.of_generation(by_hand).text
    imported = replace(by_hand, cause=Cause("operator", {"from": "/mnt/old"}))
    assert f"from /mnt/old, imported as {snapshot_name()}, at" in timeline.of_generation(imported).text
    assert "imported" not in timeline.of_generation(replace(by_hand, cause=Cause("operator", {"from": "latest"}))).text
    site = OldSite("s3://copy/prod", by_hand.generation)
    copied = replace(by_hand, cause=Cause("operator", {"old_site": site.to_document()}))
    assert "from the copy s3://copy/prod, imported as" in timeline.of_generation(copied).text
    assert "copy" not in timeline.of_generation(replace(copied, generation=3)).text, "it only inherits the old site"
    assert "with cause new-kind" in timeline.of_generation(replace(record(A), cause=Cause("new-kind", {}))).text


def test_a_restore_names_what_was_asked_for_and_not_the_revision_that_its_kept_locks_gave() -> None:
    def data(**evidence: object) -> str:
        restored = replace(next_record(manifest(), "operator"), cause=Cause("operator", evidence))
        return timeline.of_generation(restored).text.partition("), ")[2].partition(";")[0]

    chosen = snapshot_name(700)
    kept = {"locks": True, "prefixes": [], "in": chosen.manifest_key}
    point = {"asked": "2026-01-01 11:00:00 UTC", "generation": 1, "revision": 700}
    assert data(point=point, kept=kept) == (
        "from revision 700 of generation 1 (the operator asked for 2026-01-01 11:00:00 UTC), keeping the present locks"
    )
    assert data(kept=kept) == f"from {chosen} at revision 700, keeping the present locks"
    assert "secret" not in data(kept=kept | {"prefixes": ["/secret/"]})


@pytest.mark.parametrize(
    ("evidence", "text"),
    [
        ({"replayed_until": "2026-01-01T13:00:00+01:00"}, "replayed the log archive up to 2026-01-01 12:00:00 UTC"),
        (
            {"replayed_until": "2026-01-01T12:00:00+00:00", "stopped": "damage"},
            "replayed the log archive up to 2026-01-01 12:00:00 UTC, and ENDED EARLY, so later writes are lost: damage",
        ),
        ({"stopped": "damage"}, "COULD NOT REPLAY the log archive: damage"),
        ({"off": True}, "did not read the log archive, which was off"),
        ({"chunk": 40, "stopped": ""}, None),
        ("another format", None),
    ],
)
def test_a_replay_has_a_line_of_its_own(evidence: object, text: str | None) -> None:
    recovered = replace(next_record(manifest()), cause=Cause("quorum-lost", {"log_archive": evidence}))
    expected = [] if text is None else [f"the recovery into generation 2 {text}"]
    assert [each.text for each in timeline.of_replay(recovered)] == expected


@pytest.mark.parametrize(("evidence", "lines"), [(["a: damaged", "b: bad"], 1), ([], 0), ("another format", 0)])
def test_what_a_recovery_passed_over_has_a_line_of_its_own(evidence: object, lines: int) -> None:
    recovered = replace(next_record(manifest()), cause=Cause("quorum-lost", {"passed_over": evidence}))
    text = "the recovery into generation 2 SKIPPED what may have had later writes: a: damaged; b: bad"
    assert [each.text for each in timeline.of_replay(recovered)] == [text] * lines


def test_a_rewritten_record_whose_evidence_was_dropped_is_not_said_to_begin_empty() -> None:
    rewritten = replace(record(A), cause=Cause("rewritten", {"left_out": "too large"}))
    assert "empty" not in timeline.of_generation(rewritten).text


def test_a_long_reason_hides_nothing_else_that_was_passed_over() -> None:
    evidence = {"passed_over": [f"a: {'x' * 4000}", f"b: {'x' * 4000}", "c: bad"]}
    (entry,) = timeline.of_replay(replace(next_record(manifest()), cause=Cause("quorum-lost", evidence)))
    assert "x…; b: x" in entry.text
    assert entry.text.endswith("x…; c: bad")


def test_an_undone_snapshot_is_named() -> None:
    listed = [a_snapshot(snapshot_name(900, minutes_ago=120), bad=True, undone=True), a_snapshot()]
    assert ["undone" in each.text for each in timeline.of_snapshots(listed)] == [True, False]


def test_only_a_sound_snapshot_and_a_passed_test_are_routine() -> None:
    odd: list[dict[str, Any]] = [
        {"bad": True},
        {"bad": True, "undone": True},
        {"stored_bytes": None},
        {"committed": False},
    ]
    listed = [a_snapshot(), a_snapshot(snapshot_name(generation=0)), *(a_snapshot(**each) for each in odd)]
    assert [(each.routine, each.text.partition(": ")[0]) for each in timeline.of_snapshots(listed)] == [
        (True, "snapshot taken at revision 800 of generation 1"),
        (False, "snapshot made from a file or a point in time, at revision 800"),
        (False, "snapshot taken at revision 800 of generation 1, later marked as bad"),
        (False, "snapshot taken at revision 800 of generation 1, later marked as undone"),
        (False, "snapshot taken at revision 800 of generation 1, but its data is missing"),
    ]
    tests = [
        timeline.of_restore_test(RestoreTestRecord(snapshot_name(), A, each, "why", 1, 60), NOW)
        for each in RestoreTestResult
    ]
    assert [(each.at, each.routine) for each in tests] == [(minute(-1), routine) for routine in (True, False, False)]


def test_routine_entries_between_two_others_take_two_lines_at_most() -> None:
    entries = [Entry(minute(n), "snapshot" if n % 10 else "restore test", str(n), routine=True) for n in range(100)]
    entries[98] = Entry(minute(98), "leader", "moved")
    assert [(each.text, each.count) for each in timeline.folded(entries)] == [
        ("90 (and 9 more since 2026-01-01 12:00:00 UTC)", 10),
        ("97 (and 87 more since 2026-01-01 12:01:00 UTC)", 88),
        ("moved", 1),
        ("99", 1),
    ]


class Machine:
    """A machine with its own data root, and a bucket with a generation, three snapshots and a failed restore test."""

    def __init__(self, desk: Desk, root: Path, capsys: Capture) -> None:
        self.desk, self.root, self._capsys = desk, root, capsys
        desk.generation(A)
        names = [desk.snapshot(10 * number, minute=number) for number in (1, 2, 3)]
        desk.side.bucket.record_restore_test(RestoreTestRecord(names[0], A, RestoreTestResult.FAILED, "no\nmatch", 1))

    def with_an_agent(self) -> None:
        history_file.write(self.root, [Change(minute(4), "generation", "seen"), Change(minute(5), B, "is silent")])

    def with_a_recovery(self) -> None:
        """Generation 2 is created now, because S3 dates its record."""
        now = datetime.now(UTC)
        self.lost_at = now - timedelta(seconds=45)
        since, proven = ((now - timedelta(seconds=each)).isoformat() for each in (40, 10))
        cause = Cause("quorum-lost", {"reports": {A: {"leaderless_since": since}}, "proven_at": proven})
        created = replace(next_record(), cluster=self.desk.cluster, created_by=A, created_at=now, cause=cause)
        assert self.desk.side.bucket.create_generation(created)

    def run(self, *words: str) -> tuple[int, str, str]:
        code = self.desk.run("history", *words, "--set", f"etcd.data_root={self.root}")
        return (code, *self._capsys.readouterr())

    def subjects(self, *words: str) -> list[str]:
        code, out, _ = self.run("--json", *words)
        assert code == 0
        return [each["subject"] for each in json.loads(out)["changes"]]


@pytest.fixture
def machine(desk: Desk, tmp_path: Path, capsys: Capture) -> Machine:
    return Machine(desk, tmp_path, capsys)


def test_an_operators_machine_shows_the_buckets_part_and_says_so(machine: Machine) -> None:
    code, out, err = machine.run()
    _, generation, snapshots, test = out.splitlines()
    assert code == 0
    assert "  generation 1 was created as the first cluster" in generation
    assert snapshots == (
        "2026-01-01 12:03:00 UTC  snapshot taken at revision 30 of generation 1 "
        "(and 2 more since 2026-01-01 12:01:00 UTC)"
    )
    assert test.endswith(r": no\nmatch")
    assert "not shown: changes of members, leader and hold: " in err
    assert "run this on an instance" in err


def test_an_instance_shows_one_timeline_that_can_be_narrowed(machine: Machine) -> None:
    machine.with_an_agent()
    assert machine.run()[2] == ""
    assert machine.subjects() == ["generation", "snapshot", B, "restore test"]
    assert machine.subjects("--all").count("snapshot") == 3
    assert machine.subjects("-n", "2") == [B, "restore test"]
    assert machine.run("-n", "1")[1].startswith("Older lines are left out (3)")
    for since in ("2026-01-01T12:05", "2026-01-01 13:05:00+01:00"):
        assert machine.subjects("--since", since) == [B, "restore test"]
    assert machine.subjects("--since", "1h") == ["restore test"]
    code, out, err = machine.run("--since", "8000-01-01")
    assert (code, out) == (0, "No change is recorded.\n")
    assert all(each in err for each in ("reads that form as UTC", "warning: nothing can have changed"))
    printed = machine.run()[1].splitlines()[-2].split("  ")[0]
    assert machine.subjects("--since", printed) == [B, "restore test"]


def test_brief_shows_only_the_outages_and_the_commands(machine: Machine) -> None:
    machine.with_an_agent()
    assert machine.run("--brief")[1] == "No outage or command is recorded.\n"

    assert machine.desk.run("hold", "on", "--why", "a test") == 0
    machine.with_a_recovery()
    restored = replace(next_record(), cluster=machine.desk.cluster, generation=3, cause=Cause("operator", {}))
    assert machine.desk.side.bucket.create_generation(replace(restored, created_at=datetime.now(UTC)))
    assert "phase" not in machine.run("--brief")[1]
    assert machine.subjects("--brief") == ["hold", "generation", "outage"]


def test_the_phases_follow_unless_their_generation_is_left_out(machine: Machine) -> None:
    assert json.loads(machine.run("--json")[1])["last_recovery"] is None
    machine.with_a_recovery()
    history_file.write(machine.root, [Change(machine.lost_at, f"{B} quorum", "lost", Event.NO_QUORUM)])
    heading, *rows = machine.run()[1].partition("\n\n")[2].splitlines()
    assert heading == "began                    took  phase of the recovery into generation 2"
    assert [each[25:] for each in rows] == [
        "5 s   from the loss until the agent of i-a noticed it",
        "30 s  proving the loss",
        "10 s  saving or fetching the data, and any wait after the proof",
        "?     restoring and starting the members; no quorum is recorded",
    ]
    history_file.write(machine.root, [Change(datetime.now(UTC) + timedelta(minutes=1), B, "is silent")])
    assert ["proving" in machine.run(each)[1] for each in ("-n=1", "--since=1h")] == [False, True]


@pytest.mark.tier("night")
def test_the_restore_is_measured_by_s3_or_is_unknown(machine: Machine, gateway: Gateway) -> None:
    machine.with_an_agent()
    machine.with_a_recovery()
    machine.desk.side.bucket.write_formed(2, Formed(ClusterId(1), {MemberId(1): A}))
    keys = (f"etcd/{machine.desk.cluster}/generations/000002{each}" for each in (".json", "/formed.json"))
    created, formed = (client("s3").head_object(Bucket=REAL, Key=each)["LastModified"] for each in keys)
    restore = json.loads(machine.run("--json")[1])["last_recovery"]["phases"][-1]
    assert (restore["began"], restore["seconds"]) == (created.isoformat(), (formed - created).total_seconds())

    gateway.spoil("formed.json", 403, s3_error("AccessDenied"), times=100)
    found = json.loads(machine.run("--json")[1])
    assert [each["seconds"] for each in found["last_recovery"]["phases"][1:]] == [30, 10, None]
    assert [(each["what"], each["why"]) for each in found["unread"]] == [
        ("the outages, and the last phase of the recovery", "denied")
    ]
    assert [each["source"] for each in found["changes"] if each["subject"] == "generation"] == ["bucket"] * 2


def test_a_changed_setting_is_named_without_its_values(machine: Machine) -> None:
    for interval in ("17m", "23m"):
        machine.desk.publish({"snapshots.interval": interval})
    assert "the leader, i-0a, now runs changed settings: snapshots.interval\n" in machine.run()[1]
    assert not re.search("17m|23m", machine.run("--json")[1])


def test_without_the_bucket_the_file_stands_in(machine: Machine, gateway: Gateway) -> None:
    gateway.spoil("GET", 403, s3_error("AccessDenied"), times=100)
    code, out, err = machine.run()
    assert (code, out, err.count("not shown: ")) == (1, "", 6)
    machine.with_an_agent()
    assert machine.subjects() == ["generation", B]
    unread = json.loads(machine.run("--json")[1])["unread"]
    assert [(each["what"], each["why"]) for each in unread] == [
        (each, "denied")
        for each in ("generations", "snapshots", "restore tests", "settings", "changes that the bucket keeps")
    ]


def test_a_damaged_object_or_file_hides_nothing_else(machine: Machine) -> None:
    for key in ("generations/000002.json", "drills/odd.json"):
        client("s3").put_object(Bucket=REAL, Key=f"etcd/{machine.desk.cluster}/{key}", Body=b"{")
    (machine.root / "history.json").write_text("[")
    assert machine.subjects() == ["generation", "snapshot", "restore test"]
    assert all(each in machine.run()[2] for each in ("000002.json", "odd.json", "history.json is damaged"))


def test_the_bucket_has_the_changes_of_instances_that_are_gone(machine: Machine) -> None:
    for instance in (A, B):
        machine.desk.side.recorded.add(Batch((Change(minute(5), B, "is silent"),)), instance)
    assert machine.subjects() == ["generation", "snapshot", B, "restore test"]
    assert "not shown: any change that only the instances have: " in machine.run()[2]
    machine.with_an_agent()
    assert machine.subjects().count(B) == 1


@pytest.mark.tier("night")
def test_an_old_bucket_is_read_only_as_far_as_the_screen_needs(machine: Machine, gateway: Gateway) -> None:
    store = machine.desk.side.recorded
    for number in range(USUAL_OBJECTS + 5):
        store.add(Batch((Change(minute(number), "leader", str(number // 20)),)), A)
    gateway.clear()
    assert "not shown: some changes until" not in machine.run("-n=5")[2]
    assert len(gateway.requests(r"GET \S*/recorded/9")) == USUAL_OBJECTS
    machine.desk.side.recorded.add(Batch((Change(minute(-60), "leader", "the oldest"),)), A)
    assert "the oldest" in machine.run("--all")[1]


def test_objects_that_were_not_read_are_named_if_the_screen_reaches_back_to_them() -> None:
    for shown_from, named in ((None, True), (minute(0), True), (minute(1), False)):
        history = History(cut_off_at=minute(0))
        history.note_cut_off(shown_from, has_read_most=False)
        assert bool(history.unread) is named


def test_the_file_of_another_cluster_is_left_out(machine: Machine) -> None:
    machine.with_an_agent()
    (machine.root / "identity.json").write_text(identity_file.to_json(replace(identity(A), cluster="other")))
    assert B not in machine.subjects()
    assert "belongs to cluster other" in machine.run()[2]


@pytest.mark.parametrize("words", ["-n=0", "-n=x", "--since=03/04/2026", "--since=5", "--since=0001-01-01T00:00+05:00"])
def test_a_wrong_option_is_a_usage_error(desk: Desk, capsys: Capture, words: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        desk.run("history", words)
    assert words.partition("=")[2] in capsys.readouterr().err
