"""A restore's one entry, and the changes that it stands for."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.history import downtime, timeline
from agent.cli.history.restores import steps_of_stops
from agent.model.bucket.generation import Cause
from agent.model.bucket.provenance import Provenance
from agent.model.change import Change, Event, Turn
from agent.summary.problem_history import line
from agent.summary.problem_kinds import Kind
from tests.kit.examples.cluster import NOW, A, a_snapshot, manifest, record, seed, snapshot_name
from tests.kit.recover.write_stop import World, recover_living


def restore(**noted):
    return replace(record(A, generation=2), cause=Cause("operator", {}).noting(Provenance(**noted)))


def at(seconds):
    return NOW + timedelta(seconds=seconds)


def test_the_entry_has_the_reason_the_loss_and_the_printed_undo(capsys):
    world = World()
    assert recover_living(world, why="a bad deploy") == 0
    command = capsys.readouterr().out.partition("to undo this, run ")[2].partition(" once")[0]
    text = timeline.of_generation(*world.written).text
    assert "a bad deploy" in text
    assert text.endswith(f"; it undid at least 80 revisions; to undo it, run {command}")


def test_it_stands_for_the_import_and_for_a_replay_without_doubts():
    imported, other = snapshot_name(generation=0), snapshot_name(generation=0, minutes_ago=90)
    its_import, another = timeline.of_snapshots([a_snapshot(imported), a_snapshot(other)])
    for stopped, count in (("", 2), ("a gap", 1)):
        restored = replace(restore(replayed_until=NOW, replay_stopped=stopped), seed=seed(manifest(imported)))
        entries = [its_import, *timeline.of_replay(restored), another]
        assert list(timeline.details_of_restore(restored, entries)) == entries[:count]


@pytest.mark.parametrize(
    ("noted", "way"),
    [
        ({"undo": f"--from {snapshot_name()}"}, f"run `etcd-asg-agent recover --from {snapshot_name()}`"),
        (
            {"undo": "--from NAME --no-keep-accounts", "undo_on": A},
            "run `etcd-asg-agent recover --from NAME --no-keep-accounts` as root on i-a, with the first NAME in",
        ),
    ],
    ids=["a snapshot", "the quarantine"],
)
def test_a_way_back_without_the_log_archive_is_shown_too(noted, way):
    assert f"to undo it, {way}" in timeline.of_generation(restore(**noted)).text


@pytest.mark.parametrize(
    "noted",
    [
        *({"undo": undo} for undo in ("--at 5 --from empty", "--at 5; reboot", "--yes", "--from s3://other/file")),
        {"undo": "--from NAME", "undo_on": "i-a, after `reboot`"},
    ],
)
def test_no_other_command_is_taken_from_a_record(noted):
    assert "to undo" not in timeline.of_generation(restore(**noted)).text


def test_it_stands_for_an_outage_only_if_the_stop_is_all_of_it():
    stopped = replace(restore(stopped_at=NOW), created_at=at(5))
    again = replace(stopped, generation=3, created_at=at(10))

    def restored_into(*records, formed_at):
        return [outage.restored_into for outage in downtime.outages_in(records, formed_at, [])]

    assert restored_into(stopped, formed_at={2: at(20)}) == [2]
    assert restored_into(stopped, formed_at={}) == [None], "it has not formed"
    assert restored_into(stopped, again, formed_at={3: at(20)}) == [None], "the first attempt has failed"
    assert restored_into(restore(), formed_at={2: at(20)}) == [None], "the cluster was down already"


def test_the_steps_are_left_out_and_no_trouble_is():
    of_the_stop = [
        Change(at(1), "hold", "on hold"),
        Change(at(3), "i-a etcd", "stopped etcd"),
        Change(at(21), "7 role", "i-a is now a voter", Event.IS_VOTER),
        Change(at(22), "leader", "i-a is the leader", Event.LEADS),
    ]
    others = [
        Change(at(-60), "hold", "on hold"),
        Change(at(-50), "i-d etcd", "fell silent", Event.SILENT),
        Change(at(10), "i-b exit", "etcd exited"),
        Change(at(23), "i-d etcd", "answers again", Event.ANSWERS),
        line(Kind.MEMBER_MISSING, Turn.BEGAN, at(24)),
        line(Kind.MEMBER_MISSING, Turn.ENDED, at(25)),
        Change(at(26), "i-c etcd", "fell silent", Event.SILENT),
        Change(at(36), "i-c etcd", "answers again", Event.ANSWERS),
        Change(at(200), "leader", "i-b is the leader", Event.LEADS),
    ]
    changes = sorted(of_the_stop + others, key=lambda each: each.at)
    assert set(steps_of_stops([restore(stopped_at=NOW)], {2: at(20)}, changes)) == set(of_the_stop)
    assert not any(steps_of_stops([restore(stopped_at=NOW)], {}, changes)), "it has not formed"
    assert not any(steps_of_stops([restore()], {2: at(20)}, changes)), "nothing was stopped"


def test_so_is_what_an_agent_took_for_a_trouble_before_it_had_read_the_hold():
    of_the_stop = [
        Change(at(3), "i-a etcd", "stopped etcd"),
        Change(at(4), "i-a etcd", "fell silent", Event.SILENT),
        Change(at(5), "i-b quorum", "sees no quorum", Event.NO_QUORUM),
        Change(at(21), "i-b quorum", "learns that other members have a quorum", Event.QUORUM_ELSEWHERE),
        Change(at(22), "i-a etcd", "answers again", Event.ANSWERS),
    ]
    afterwards = [
        Change(at(30), "i-b quorum", "sees no quorum", Event.NO_QUORUM),
        Change(at(40), "i-b quorum", "sees a quorum", Event.QUORUM),
    ]
    for_good = Change(at(2), "i-c etcd", "fell silent", Event.SILENT)
    records = [restore(stopped_at=NOW)]
    assert set(steps_of_stops(records, {2: at(20)}, [for_good, *of_the_stop, *afterwards])) == set(of_the_stop)
    assert not any(steps_of_stops(records, {2: at(600)}, of_the_stop)), "no restore explains so long an outage"
