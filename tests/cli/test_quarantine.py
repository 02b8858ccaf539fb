"""What grows beside etcd's data: `quarantine list` and `delete`, the disk's metrics, and the rotation of etcd.log."""

import io
import json
import math
import os
import subprocess
import sys
from contextlib import redirect_stderr
from pathlib import Path

import pytest

from agent.cli.main import main
from agent.daemon import disk_watch
from agent.host.disk import DataRoot
from agent.model.limits import ETCD_LOG
from agent.system.clock import SystemClock
from agent.telemetry.metrics import Metrics


@pytest.fixture(autouse=True)
def no_aws(monkeypatch: pytest.MonkeyPatch) -> None:
    """`delete` records its change in the bucket. With a contributor's own credentials, that must not reach AWS."""
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A data root with current data and two folders in quarantine."""
    disk = DataRoot(tmp_path, SystemClock(), "b")
    for why in ("first", "second", None):
        (disk.data / "member").mkdir(parents=True)
        (disk.data / "member" / "db").write_bytes(os.urandom(100_000))
        if why:
            disk.quarantine(why)
    settings = f'cluster.name = "prod"\nstorage.bucket = "acme"\netcd.data_root = "{tmp_path}"\n'
    (tmp_path / "config.toml").write_text(settings)
    return tmp_path


def words(root: Path, *more: str) -> list[str]:
    return ["quarantine", *more, "--config", str(root / "config.toml")]


def names(root: Path) -> list[str]:
    return sorted(each.name for each in (root / "quarantine").iterdir())


def measured(root: Path, name: str = "quarantine_bytes") -> float:
    metrics = Metrics(version="0", rules=[], blockers=[])
    disk_watch.check(root, metrics)
    value = metrics.registry.get_sample_value(f"etcd_asg_agent_{name}")
    assert value is not None
    return value


def test_the_list_and_the_metric_count_as_du_does(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (root / "quarantine" / "link").symlink_to(root)
    du = subprocess.check_output(["du", "-sB1", *names(root)], cwd=root / "quarantine", text=True)
    sizes = {name: int(size) for size, name in map(str.split, du.splitlines())}
    assert main(words(root, "list", "--json")) == 0
    assert {each["name"]: each["size_bytes"] for each in json.loads(capsys.readouterr().out)["entries"]} == sizes
    assert measured(root) == sum(sizes.values())
    assert 0 < measured(root, "disk_free_bytes") < measured(root, "disk_size_bytes")


def test_no_quarantine_is_zero_and_an_unreadable_one_is_unknown(tmp_path: Path) -> None:
    assert measured(tmp_path) == 0
    (tmp_path / "quarantine").touch()
    assert math.isnan(measured(tmp_path))
    assert math.isnan(measured(tmp_path / "missing", "disk_free_bytes"))


def test_only_what_is_named_is_deleted_and_no_link_is_followed(root: Path) -> None:
    first, second = names(root)
    for link in ("link", f"{first}/link"):
        (root / "quarantine" / link).symlink_to(root / "data")
    assert main(words(root, "delete", first, f"{first}/", "link", "--yes")) == 0
    assert names(root) == [second]
    assert (root / "data" / "member" / "db").exists()


def test_the_json_names_what_was_deleted_before_a_failure(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first, second = names(root)

    class Colleague(io.StringIO):
        """Moves the second folder away as soon as the first is reported."""

        def write(self, text: str) -> int:
            if text.startswith("deleted"):
                (root / "quarantine" / second).rename(root / "moved")
            return len(text)

    with redirect_stderr(Colleague()):
        assert main(words(root, "delete", first, second, "--yes", "--json")) == 1
    result = json.loads(capsys.readouterr().out)
    assert (result["ok"], [each["name"] for each in result["deleted"]]) == (False, [first])


@pytest.mark.parametrize("wrong", ["", ".", "..", "../data", "{root}/data", "missing"])
def test_one_wrong_name_deletes_nothing(root: Path, wrong: str) -> None:
    before = set(root.rglob("*"))
    assert main(words(root, "delete", names(root)[0], wrong.format(root=root), "--yes")) == 1
    assert set(root.rglob("*")) == before


def test_data_that_was_linked_back_is_not_deleted(root: Path) -> None:
    (root / "data").rename(root / "other")
    (root / "data").symlink_to(root / "quarantine" / names(root)[0] / "data")
    assert main(words(root, "delete", names(root)[0], "--yes")) == 1
    assert (root / "data" / "member" / "db").exists()


@pytest.mark.parametrize(("terminal", "typed", "code"), [(True, "delete", 0), (True, "y", 1), (False, "delete", 1)])
def test_deleting_is_confirmed_on_a_terminal(root: Path, terminal: bool, typed: str, code: int) -> None:
    keyboard, stdin = os.openpty() if terminal else reversed(os.pipe())
    os.write(keyboard, f"{typed}\n".encode())
    command = [sys.executable, "-m", "agent.cli", *words(root, "delete", names(root)[0])]
    done = subprocess.run(command, stdin=stdin, capture_output=True, check=False)
    os.close(keyboard)
    os.close(stdin)
    assert (done.returncode, len(names(root))) == (code, 1 + code)


def test_data_that_is_linked_back_during_the_question_is_not_deleted(root: Path) -> None:
    keyboard, stdin = os.openpty()
    command = [sys.executable, "-m", "agent.cli", *words(root, "delete", names(root)[0])]
    with subprocess.Popen(command, stdin=stdin, stderr=subprocess.PIPE) as process:
        assert any(b"may be the last source" in line for line in process.stderr)
        (root / "data").rename(root / "other")
        (root / "data").symlink_to(root / "quarantine" / names(root)[0] / "data")
        os.write(keyboard, b"delete\n")
        said = process.stderr.read()
    os.close(keyboard)
    os.close(stdin)
    assert (root / "data" / "member" / "db").exists()
    assert b"holds etcd's current data" in said


def test_a_folder_with_an_impossible_date_leaves_the_disk_readable(tmp_path: Path) -> None:
    (tmp_path / "quarantine" / "20261399T000000Z-g000001-broken").mkdir(parents=True)
    assert DataRoot(tmp_path, SystemClock(), "b").read().broken_at == ()


def test_the_log_is_rotated_while_etcd_has_it_open(tmp_path: Path) -> None:
    log, older = tmp_path / "etcd.log", tmp_path / "etcd.log.1"
    older.write_text("older")
    with log.open("ab", buffering=0) as etcd:
        etcd.truncate(ETCD_LOG.most)
        measured(tmp_path)
        assert older.read_text() == "older"
        etcd.write(b"before")
        measured(tmp_path)
        etcd.write(b"after")
    assert (older.stat().st_size, older.read_bytes()[-6:], log.read_bytes()) == (ETCD_LOG.most, b"before", b"after")


def test_the_log_is_emptied_if_no_copy_can_be_made_but_not_through_a_link(tmp_path: Path) -> None:
    log, large = tmp_path / "etcd.log", tmp_path / "large"
    large.touch()
    os.truncate(large, ETCD_LOG.most + 1)
    log.symlink_to(large)
    measured(tmp_path)
    assert large.stat().st_size == ETCD_LOG.most + 1
    large.replace(log)
    (tmp_path / "etcd.log.1").mkdir()
    measured(tmp_path)
    assert log.stat().st_size == 0
