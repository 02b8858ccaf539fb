"""Every option that takes a snapshot also takes a time or a revision."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from agent.cli.keys.download import NamedSnapshot
from agent.cli.main import parser_for
from agent.cli.past.states import choose, stored
from agent.cli.recover.source_option import source_or_point
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import AtRevision, AtTime, ListedChunk
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused
from tests.cli import operators_machine
from tests.kit.archive_rig import ArchiveRig
from tests.kit.examples.cluster import A, next_record
from tests.kit.examples.log_archive import SERIES, header

pytestmark = pytest.mark.tier("push")

desk, gateway = operators_machine.desk, operators_machine.gateway

NO_ETCD = "--set=etcd.binary=/nonexistent/etcd"


def at(minute):
    return AtTime(datetime(2026, 1, 1, 12, minute, tzinfo=UTC))


@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("snapshot verify", "name"),
        ("snapshot drill", "name"),
        ("snapshot get /k --from", "source"),
        ("snapshot export --from", "source"),
        ("snapshot diff latest", "second"),
        ("give-back --from", "source"),
        ("space --snapshot", "snapshot"),
        ("space --since", "since"),
    ],
)
def test_each_option_takes_each_kind_and_echoes_a_point(words, option, capsys):
    parser = parser_for(words.split()[:1])
    name = "snapshots/000001/00000000000000000812-20261122T070000Z"
    for text, meant in (("812", AtRevision(812)), ("@1767268920", at(2)), (name, NamedSnapshot(name))):
        found = getattr(parser.parse_args([*words.split(), text]), option)
        out, err = capsys.readouterr()
        assert (found, out, err.startswith(f"{text!r} is ")) == (meant, "", text != name)


def test_without_the_archive_the_newest_snapshot_up_to_a_time_stands_in_aloud(desk, capsys):
    desk.generation(A)
    first, second = (NamedSnapshot(str(desk.snapshot(revision, minute))) for revision, minute in ((10, 1), (20, 5)))
    clients = desk.side
    assert [stored(clients, each) for each in (at(4), at(5), AtRevision(19), AtRevision(20))] == [first, second] * 2
    assert f"up to revision 19 is {first.name}" in capsys.readouterr().err
    assert choose(clients, at(4)) == first
    assert "warning: the log archive has no writes between 2026-01-01 12:01:00 UTC and" in capsys.readouterr().err
    assert choose(clients, AtRevision(20)) == second._replace(revision=20)
    assert choose(clients, AtRevision(20), in_history=False) == second
    assert choose(clients, AtRevision(21)) == AtRevision(21), "a revision is exact"
    with pytest.raises(Refused, match="no valid snapshot up to 2026-01-01 12:00:00 UTC"):
        stored(clients, at(0))
    with pytest.raises(Refused, match="in the future"):
        stored(clients, AtTime(datetime(2999, 1, 1, tzinfo=UTC)))
    assert desk.run("snapshot", "verify", "2026-01-01 12:04 UTC") == 0
    assert capsys.readouterr().out.startswith(f"valid   {first.name}")


def test_save_at_a_time_takes_no_snapshot_in_its_place(desk, tmp_path, capsys):
    desk.generation(A)
    desk.snapshot(10, minute=1)
    assert desk.run("snapshot", "save", str(tmp_path / "saved.db"), "--at", "2026-01-01 12:04 UTC", NO_ETCD) == 1
    said = capsys.readouterr().err
    assert ("replay" in said, "so this is the newest snapshot" in said) == (True, False)


@pytest.mark.parametrize("source", [(), ("--from", "now")], ids=["by default", "now"])
def test_without_the_archive_a_bad_newest_snapshot_makes_the_valid_one_an_older_state(desk, capsys, source):
    desk.generation(A)
    desk.snapshot(10, minute=1)
    assert desk.run("snapshot", "export", *source) == 0

    desk.side.bucket.mark_bad(bad := desk.snapshot(20, minute=5), "a wrong checksum")
    assert desk.run("snapshot", "export", *source) == 1
    assert str(bad) in capsys.readouterr().err
    assert desk.run("snapshot", "export", "--from", "latest") == 0
    assert desk.run("snapshot", "export", "--from", "2026-01-01 12:04 UTC") == 0

    desk.snapshot(20, minute=6)
    assert desk.run("snapshot", "export", *source) == 0


def test_a_generation_without_a_snapshot_is_not_read_from_one_before_its_source(desk, capsys):
    desk.generation(A)
    desk.snapshot(10, minute=1)
    source = desk.snapshot(20, minute=2)
    record = replace(next_record(desk.side.bucket.manifest(source)), cluster=desk.cluster)
    assert desk.side.bucket.create_generation(record)
    assert desk.run("snapshot", "export") == 0

    desk.side.bucket.expire([source])
    assert desk.run("snapshot", "export") == 1
    assert "--from latest" in capsys.readouterr().err
    assert desk.run("snapshot", "export", "--from", "latest") == 0


DAMAGED, ARCHIVED = Damaged("a wrong checksum"), Archived("bucket", "key", "GLACIER")


@pytest.mark.parametrize(
    ("minutes", "stands_in"),
    [
        ((), True),
        ((1, 2), True),
        ((1, 2, 30), True),
        ((DAMAGED, 2, 30, ARCHIVED), True),
        ((None, None, 30, 31), True),  # the earlier ones have expired
        ((1, 15, 30), False),
        ((DAMAGED, 2, 15), False),
        ((ARCHIVED, 2, 15), False),
        ((ARCHIVED, ARCHIVED), False),
        ((ARCHIVED, 30), False),
        ((1, DAMAGED), False),
        ((1, DAMAGED, 30), False),
        ((1, None, 30), False),
    ],
)
def test_a_snapshot_stands_in_only_if_certainly_no_chunk_lies_between(desk, minutes, stands_in):
    """Each chunk is the minute of its header, or what is read in its place. None continues the snapshot."""
    desk.generation(A)
    name = desk.snapshot(10, minute=10)
    chunks = {
        number: header(number=number, at=at(each).time) if isinstance(each, int) else each
        for number, each in enumerate(minutes, start=1)
        if each is not None
    }

    def listed(generation, up_to=99, page_size=0):
        return (ListedChunk(each, 0) for each in reversed(chunks) if each <= up_to)

    store = SimpleNamespace(generations=lambda: [1], header=lambda _, number: chunks.get(number), listed=listed)
    store.expect = lambda *_: None
    store.now = desk.side.clock.wall
    clients = SimpleNamespace(bucket=desk.side.bucket, clock=desk.side.clock, chunks=store)
    assert choose(clients, at(20)) == (NamedSnapshot(str(name)) if stands_in else at(20))


def rolled_back(desk, shown_by):
    """Return clients whose bucket shows a rollback at minute 5."""
    desk.generation(A)
    if shown_by == "a mark":
        undone = desk.snapshot(90, minute=5)
        desk.side.store.mark_undone(undone, undone)
        return desk.side

    last = header(number=1, series=replace(SERIES, rolled_back_at=at(5).time))
    store = SimpleNamespace(
        generations=lambda: [1], header=lambda *_: last, listed=lambda *_, **__: [ListedChunk(1, 0)]
    )
    return SimpleNamespace(bucket=desk.side.bucket, clock=desk.side.clock, chunks=store)


@pytest.mark.parametrize("shown_by", ["the archive", "a mark"])
@pytest.mark.parametrize("in_history", [True, False])
def test_a_snapshot_from_before_a_rollback_gives_no_revision(desk, in_history, shown_by):
    clients = rolled_back(desk, shown_by)

    def chosen():
        found = choose(clients, AtRevision(55), in_history=in_history)
        return getattr(found, "name", found)

    abandoned = desk.snapshot(55, minute=1)
    with pytest.raises(Refused, match=f"before a rollback.*name {abandoned}{'@55' * in_history}$"):
        chosen()
    desk.snapshot(40, minute=6)
    assert chosen() == AtRevision(55), "a replay on the present history"
    present = desk.snapshot(55, minute=7)
    assert chosen() == str(present)


def test_the_newest_snapshot_up_to_a_revision_is_of_the_present_history(desk):
    clients = rolled_back(desk, "the archive")
    abandoned = desk.snapshot(55, minute=1)
    with pytest.raises(Refused, match=f"before a rollback.*name {abandoned}$"):
        stored(clients, AtRevision(60))
    present = desk.snapshot(40, minute=6)
    assert stored(clients, AtRevision(60)) == NamedSnapshot(str(present))


def test_an_archive_that_cannot_be_read_does_not_rule_a_rollback_out(desk):
    def denied(*_, **__):
        raise Refused("s3:ListBucket is denied")

    desk.generation(A)
    name = desk.snapshot(55, minute=1)
    clients = SimpleNamespace(bucket=desk.side.bucket, clock=desk.side.clock, chunks=SimpleNamespace(listed=denied))
    with pytest.raises(Refused, match=f"whether a rollback has abandoned revision 55 is unknown.*name {name}@55$"):
        choose(clients, AtRevision(55))


def test_no_snapshot_of_an_older_generation_stands_in_for_a_time_after_a_recovery(desk):
    desk.generation(A)
    before = desk.snapshot(10, minute=1)
    record = replace(next_record(), cluster=desk.cluster, created_at=at(3).time)
    assert desk.side.bucket.create_generation(record)
    assert (stored(desk.side, at(2)), choose(desk.side, at(4))) == (NamedSnapshot(str(before)), at(4))


def test_recover_takes_a_point_unless_a_file_has_that_name(desk, tmp_path, monkeypatch, capsys):
    desk.generation(A)
    name = str(desk.snapshot(10, minute=1))
    monkeypatch.chdir(tmp_path)
    assert source_or_point(desk.side, "2026-01-01 12:04 UTC") == (name, None)
    assert source_or_point(desk.side, "812") == (None, AtRevision(812))
    for text in (name, "latest", "empty", "s3://b/2026-01-01", "/tmp/a@b", "20261122T070000Z-g000001-fenced"):
        assert source_or_point(desk.side, text) == (text, None)
    (tmp_path / "812").touch()
    assert source_or_point(desk.side, "812") == ("812", None)
    assert f"'812' is the path {tmp_path}/812" in capsys.readouterr().err
    with pytest.raises(SystemExit, match="2"):
        desk.run("recover", "--from", "03/04/2026")
    assert "argument --from: '03/04/2026' is not a valid time" in capsys.readouterr().err


@pytest.mark.etcd
def test_keys_are_read_and_given_back_at_a_point_that_only_the_archive_has(keys, tmp_path):
    with keys.config.open("a") as config:
        config.write(f'[etcd]\nbinary = "{keys.server.binary}"\ndata_root = "{tmp_path}/absent"\n')
    archive = ArchiveRig(keys.server, tmp_path / "root", keys.config.read_text().split('"')[1])
    early = keys.put({b"/a/1": b"early"})
    keys.put({b"/a/1": b"old"})
    base = archive.begin()
    revision = keys.put({b"/a/2": b"new"})
    archive.ship()
    then = datetime.now(UTC).isoformat()
    keys.delete(b"/a/")
    archive.ship()

    assert keys.run("snapshot", "get", "/a/1", "--raw", "--from", str(early), NO_ETCD).out == "early"
    assert "for later writes, leave out --from" in keys.run("snapshot", "get", "/a/2", "--from", "latest").err
    without_etcd = keys.run("snapshot", "export", "--from", then, NO_ETCD)
    assert (without_etcd.code, f"the newest snapshot up to that point is {base.name}" in without_etcd.err) == (1, True)
    diff = keys.run("snapshot", "diff", "latest", then)
    assert diff.out.split()[:2] == ["added", "/a/2"]
    assert f"to the log archive of generation 1 at revision {revision}: 1 added" in diff.err
    assert str(base.name) in json.dumps(json.loads(keys.run("space", "--json", "--snapshot", "now").out))

    give_back = ("give-back", "--endpoint", keys.server.client_url, "--yes", "--prefix=/a/", "--from")
    assert keys.run(*give_back, then).code == 0
    assert keys.values() == {b"/a/1": b"old", b"/a/2": b"new"}
