"""`snapshot take --at` and `snapshot list` against real etcd and moto's S3, on a machine that runs no member."""

import json
import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path

import pytest

from agent.cli import main as cli
from agent.model.bucket.snapshot import IMPORTED_GENERATION, Manifest
from agent.model.etcd.cluster import STOP_ALARM
from agent.system.clock import SystemClock
from lab.etcd import members
from tests.kit.archive_rig import ArchiveRig
from tests.kit.aws.moto_server import REAL, REGION, Gateway
from tests.kit.etcd.cluster import running
from tests.kit.etcd.files import put
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import GENERATION

pytestmark = pytest.mark.etcd


@pytest.fixture
def rig(
    version: EtcdVersion, tmp_path: Path, gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> Iterator[ArchiveRig]:
    monkeypatch.setenv("AWS_REGION", REGION)
    gateway.clear()
    with running(version.etcd, tmp_path, 1) as cluster:
        yield ArchiveRig(cluster.servers[0], tmp_path / "root")


def write(rig: ArchiveRig, prefix: str) -> int:
    put(rig.server.client_url, [f"{prefix}{number}" for number in range(5)])
    return rig.ship().revision


def snapshot(rig: ArchiveRig, *words: str) -> int:
    config = rig.where.root / "config.toml"
    config.write_text(
        f'[cluster]\nname = "{rig.where.cluster}"\n[storage]\nbucket = "{REAL}"\nprefix = "etcd"\n'
        f'[etcd]\nbinary = "{rig.where.binary}"\ndata_root = "{rig.where.root}/absent"\n'
        '[snapshots]\narchive_interval = "0s"\n'
    )
    return cli.main(["snapshot", *words, "--config", str(config)])


def test_a_replay_names_the_damaged_snapshot_that_it_passes_over(
    rig: ArchiveRig, capsys: pytest.CaptureFixture[str]
) -> None:
    older = rig.begin()
    put(rig.server.client_url, [f"k{number}" for number in range(30)])
    damaged = rig.take_damaged()
    revision = write(rig, "a")

    assert snapshot(rig, "take", "--at", str(revision), "--json") == 0
    out, err = capsys.readouterr()
    assert Manifest.from_json(out).replayed.base == older.name
    assert re.search(f"warning: .*{damaged.name} is NOT VALID, .* damaged", err)


def test_a_time_and_a_revision_become_imported_snapshots(rig: ArchiveRig, capsys: pytest.CaptureFixture[str]) -> None:
    base = rig.begin()
    first = write(rig, "a")
    between = datetime.now(timezone(timedelta(hours=2)))
    last = write(rig, "b")

    assert snapshot(rig, "take", "--at", between.isoformat(), "--json") == 0
    out, err = capsys.readouterr()
    manifest = Manifest.from_json(out)
    assert (manifest.name.generation, manifest.name.revision) == (IMPORTED_GENERATION, first)
    assert manifest.replayed is not None
    assert manifest.replayed.base == base.name
    assert f" +02:00 ({between.astimezone(UTC):%F %X} UTC)" in err
    rig.store.verify(manifest)

    assert snapshot(rig, "take", "--at", str(first + 2)) == 0
    assert f"revision  {first + 2} of generation 1" in capsys.readouterr().out

    for point, said in ((str(last + 1), f"nearest point before it is --at {last}"), ("2999-01-01 00:00", "future")):
        assert snapshot(rig, "take", "--at", point) == 1
        assert said in capsys.readouterr().err
    assert len(rig.store.listed()) == 3

    assert snapshot(rig, "list") == 0
    out = capsys.readouterr().out
    assert out.count("replay of generation 1 as of") == 2
    assert out.endswith(f"revisions {base.name.revision} to {last}\n")


def test_the_nearest_point_before_a_rollback_is_named_by_its_time(
    rig: ArchiveRig, capsys: pytest.CaptureFixture[str]
) -> None:
    rig.begin()
    nearest = write(rig, "a")
    write(rig, "lost")
    lost = rig.end
    write(rig, "behind the gap")
    last = rig.end
    rig.chunks.delete(lost.generation, [lost.number])
    rig.show_a_rollback()

    assert snapshot(rig, "take", "--at", last.at.isoformat()) == 1
    (advised,) = re.findall(r"nearest point before it is --at (\S+)", capsys.readouterr().err)
    assert snapshot(rig, "take", "--at", advised, "--json") == 0
    assert Manifest.from_json(capsys.readouterr().out).name.revision == nearest


class SteppedClock(SystemClock):
    step = timedelta(0)

    def wall(self) -> datetime:
        return super().wall() + self.step


def test_a_slow_clock_is_named_with_the_revision_from_before_the_mistake(
    rig: ArchiveRig, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = SteppedClock()
    rig = ArchiveRig(rig.server, rig.where.root, clock=clock)
    rig.begin()
    clock.step = timedelta(minutes=-4)
    good = write(rig, "good")
    clock.sleep(timedelta(seconds=1))  # S3's times are in whole seconds
    between = datetime.now(UTC)
    ruined = write(rig, "ruined")

    assert snapshot(rig, "take", "--at", between.isoformat()) == 0
    said = "".join(capsys.readouterr())
    assert f"revision  {ruined} of generation 1" in said
    assert f"the clock of {rig.where.instance} was slow" in said
    assert f"S3 had revision {good} by then" in said


def test_a_state_that_is_opened_at_a_time_comes_with_the_replays_warning(
    rig: ArchiveRig, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    clock = SteppedClock()
    rig = ArchiveRig(rig.server, rig.where.root, clock=clock)
    rig.begin()
    included = write(rig, "included")
    clock.step = timedelta(hours=1)
    write(rig, "left out")

    assert snapshot(rig, "save", str(tmp_path / "saved.db"), "--at", "now", "--json") == 1
    out, err = capsys.readouterr()
    assert json.loads(out)["revision"] == included
    (warning,) = (line for line in err.splitlines() if f"the clock of {rig.where.instance} was fast" in line)
    assert warning.startswith("warning: ")


@pytest.mark.tier("night")
def test_a_listed_period_begins_where_the_chunks_have_not_expired(
    rig: ArchiveRig, capsys: pytest.CaptureFixture[str]
) -> None:
    rig.begin()
    first = write(rig, "a")
    number = rig.end.number
    write(rig, "b")
    second, last = rig.take(), write(rig, "c")
    rig.chunks.delete(GENERATION, range(1, number + 1))

    assert snapshot(rig, "list", "--json") == 0
    (period,) = json.loads(capsys.readouterr().out)["points_in_time"]
    assert (period["first_revision"], period["last_revision"]) == (second.name.revision, last)
    assert snapshot(rig, "take", "--at", period["since"], "--json") == 0
    assert Manifest.from_json(capsys.readouterr().out).name.revision >= second.name.revision
    assert snapshot(rig, "take", "--at", str(first)) == 1
    assert "is not in the archive" in capsys.readouterr().err


@pytest.mark.every_line
def test_the_stop_alarm_refuses_puts_and_shows_in_the_status(rig: ArchiveRig) -> None:
    url = rig.server.client_url
    rig.etcd.raise_alarm(url, STOP_ALARM)
    assert rig.etcd.status(url).refuses_puts_for_recovery
    assert members.put(rig.server.address, "k", "v") is None
    rig.etcd.disarm(url, STOP_ALARM)
    assert not rig.etcd.status(url).refuses_puts_for_recovery
    assert members.put(rig.server.address, "k", "v", timeout_s=30) is not None
