"""Which etcd a lab runs, and how the installed command fetches one."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from lab.binaries import fetched_etcd, find_etcd
from lab.prerequisites import require_prerequisites
from lab.spec import LabError
from tests.delivery.releases import Releases, fake_etcd
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import INSTALLER, LINES, PRODUCTION_LINE, pinned

VERSION = pinned(PRODUCTION_LINE)


def fetch(folder: Path, *names: str, mode: int = 0o755) -> None:
    for name in names:
        (folder / name).mkdir()
        (folder / name / "etcd").touch(mode)


@pytest.mark.parametrize(
    ("names", "chosen"),
    [
        ([pinned(line) for line in LINES], pinned(PRODUCTION_LINE)),
        (["3.7.5", "3.7.10", "3.8.0"], "3.7.10"),
        (["3.5.37", "3.6.18"], "3.6.18"),
        (["3.5.37", "3.6.18.new", "build"], "3.5.37"),
    ],
)
def test_the_line_of_the_image_is_preferred_and_then_the_newest(names: list[str], chosen: str, tmp_path: Path) -> None:
    fetch(tmp_path, *names)
    assert fetched_etcd(tmp_path) == tmp_path / chosen / "etcd"


def test_an_etcd_that_is_not_executable_is_passed_over(tmp_path: Path) -> None:
    fetch(tmp_path, "3.6.18", mode=0o644)
    assert fetched_etcd(tmp_path) is None


def test_a_relative_path_becomes_absolute_and_a_bare_name_stays() -> None:
    assert find_etcd("bin/etcd") == str(Path.cwd() / "bin/etcd")
    assert find_etcd("etcd-3.6") == "etcd-3.6"


def test_a_mac_is_told_how_to_get_the_lab() -> None:
    with pytest.raises(LabError, match="needs Linux: run it in a container"):
        require_prerequisites("darwin")


# ---- the user's cache -----------------------------------------------------------------------------------------------

FIND_ETCD = "from lab.binaries import find_etcd; print(find_etcd())"
PROGRAMS = "awk bash cut grep gzip head install mkdir mktemp mv rm sed sha256sum sort tail tar uname"


class Mirror(BaseHTTPRequestHandler):
    """Answers with the server's `sums` or its `archive`, and breaks off after `sent_bytes`."""

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        body = self.server.sums if self.path.endswith("/SHA256SUMS") else self.server.archive
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: self.server.sent_bytes])

    def log_message(self, *_: object) -> None:
        pass


class Laptop:
    """Has an agent, a local mirror of etcd's releases, and no etcd."""

    def __init__(self, root: Path, mirror: HTTPServer, downloader: str) -> None:
        self.root, self.mirror, self.bin = root, mirror, root / "bin"
        self.cache = root / "home/.cache/etcd-asg-agent/etcd"
        releases = Releases(root / "releases")
        releases.publish(VERSION)
        mirror.sums = releases.archive(VERSION).with_name("SHA256SUMS").read_bytes()
        mirror.archive, mirror.sent_bytes, mirror.requests = releases.archive(VERSION).read_bytes(), None, []

        (root / "site/packer").mkdir(parents=True)
        for package in ("agent", "lab"):
            (root / "site" / package).symlink_to(ROOT / package)
        shutil.copy(INSTALLER, root / "site/packer")

        self.bin.mkdir()
        for name in PROGRAMS.split():
            (self.bin / name).symlink_to(shutil.which(name))
        (self.bin / downloader).symlink_to(sys.executable if downloader == "python3" else shutil.which(downloader))

    def python(self, *words: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "PATH": str(self.bin),
            "HOME": str(self.root / "home"),
            "PYTHONPATH": str(self.root / "site"),
            "ETCD_RELEASE_URL": f"http://127.0.0.1:{self.mirror.server_port}",
        }
        command = [sys.executable, *words]
        return subprocess.run(command, cwd=self.root, env=environment, capture_output=True, text=True, check=False)

    def goes_offline(self) -> None:
        self.mirror.shutdown()
        self.mirror.server_close()


@pytest.fixture
def laptop(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Laptop]:
    with HTTPServer(("127.0.0.1", 0), Mirror) as mirror:
        Thread(target=mirror.serve_forever, args=(0.01,), daemon=True).start()
        yield Laptop(tmp_path, mirror, getattr(request, "param", "curl"))
        mirror.shutdown()


@pytest.mark.parametrize("laptop", ["curl", "python3"], indirect=True)
def test_an_etcd_is_fetched_once_also_by_labs_that_start_together(laptop: Laptop) -> None:
    fake_etcd(laptop.bin, "3.4.23")
    with ThreadPoolExecutor() as pool:
        runs = list(pool.map(laptop.python, ["-c"] * 2, [FIND_ETCD] * 2))
    later = laptop.python("-c", FIND_ETCD)
    assert [each.stdout for each in (*runs, later)] == [f"{laptop.cache}/etcd\n"] * 3, runs
    assert len(laptop.mirror.requests) == 2, "the checksums and the archive"
    assert later.stderr == ""


@pytest.mark.parametrize(("version", "lacks"), [("3.5.16", ()), (VERSION, ("etcdutl",))])
def test_an_outdated_or_incomplete_etcd_in_the_cache_is_replaced(laptop: Laptop, version: str, lacks: tuple) -> None:
    fake_etcd(laptop.cache, version)
    for tool in lacks:
        (laptop.cache / tool).unlink()
    assert laptop.python("-c", FIND_ETCD).stdout == f"{laptop.cache}/etcd\n"
    assert VERSION in (laptop.cache / "etcdutl").read_text()


@pytest.mark.parametrize(
    ("verb", "trouble", "said"),
    [
        ("demo", lambda laptop: setattr(laptop.mirror, "archive", b"forged"), "does not have the checksum"),
        ("demo", lambda laptop: setattr(laptop.mirror, "sent_bytes", 100), "cannot be downloaded from http://127"),
        ("up", Laptop.goes_offline, "cannot be downloaded from http://127"),
        ("up", lambda laptop: (laptop.root / "home").touch(), "Not a directory"),
    ],
    ids=["wrong checksum", "broken download", "no network", "no cache"],
)
def test_a_failed_fetch_leaves_no_etcd_and_names_the_ways_out(laptop: Laptop, verb: str, trouble, said: str) -> None:
    trouble(laptop)
    done = laptop.python("-m", "agent.cli", "lab", verb)
    assert (done.returncode, done.stdout) == (1, "")
    assert said in done.stderr
    assert all(way in done.stderr for way in ("on PATH: 3.5.", "--etcd PATH", "ETCD_RELEASE_URL", "make lab"))
    assert list(laptop.cache.glob("etcd*")) == []


def test_a_failed_fetch_keeps_a_cached_etcd_that_did_not_tell_its_version(laptop: Laptop) -> None:
    fake_etcd(laptop.cache, "unknown")
    laptop.goes_offline()
    assert "cannot be downloaded" in laptop.python("-c", FIND_ETCD).stderr
    assert {file.name for file in laptop.cache.iterdir()} == {".lock", "etcd", "etcdctl", "etcdutl"}


def test_without_a_network_an_unsupported_etcd_on_path_is_tried(laptop: Laptop) -> None:
    fake_etcd(laptop.bin, "3.5.16")
    laptop.goes_offline()
    done = laptop.python("-c", FIND_ETCD)
    assert done.stdout == f"{laptop.bin}/etcd\n"
    assert "cannot be downloaded" in done.stderr
