"""`make demo` prints its whole timeline, and leaves nothing behind however it ends.

Every process of a demo inherits the test's TMPDIR, by which the test finds it.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from lab.addresses import Block, claim_block
from lab.client import Lab, clean_up
from lab.machines import processes
from lab.machines.network import table_name
from lab.spec import LabError
from tests.delivery.releases import fake_etcd
from tests.kit.checkout import ROOT
from tests.kit.lab.harness import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

CHAPTERS = (
    "an emulated AWS is up",
    "three agents are running",
    "one cluster of three voters",
    "EC2 terminates",
    "its member is removed: EC2 says terminated",
    "is added as a learner",
    "is in sync and promoted: three voters again",
    "scaled to five",
    "4 voters",
    "5 voters",
    "writes were acknowledged meanwhile, 0 of them are missing",
    "the quorum is permanently lost",
    "the group launched 3 replacements",
    "proven lost",
    "is a verified snapshot in the bucket",
    "generation 2 is recorded: 5 initial members restore it",
    "writes are acknowledged again",
    "generation 2 has five voters",
    "of those that",
    ", 0 are missing",
    "no process and no file is left",
)


@dataclass
class Demo:
    """A running demo and its output so far."""

    process: subprocess.Popen[str]
    folder: Path
    lines: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._readers = [
            threading.Thread(target=_keep, args=(stream, lines), daemon=True)
            for stream, lines in ((self.process.stdout, self.lines), (self.process.stderr, self.errors))
        ]
        for reader in self._readers:
            reader.start()

    def has_printed(self, chapter: str) -> bool:
        return any(chapter in line for line in self.lines)

    def wait_printed(self, chapter: str) -> None:
        wait_until(lambda: self.has_printed(chapter) or self.process.poll() is not None, 90, chapter)
        assert self.process.poll() is None, "".join(self.lines + self.errors)

    def end(self, timeout_s: float) -> int:
        """Wait for the exit, collect the remaining output and return the exit code."""
        code = self.process.wait(timeout_s)
        for reader, stream in zip(self._readers, (self.process.stdout, self.process.stderr), strict=True):
            reader.join(10)
            assert stream is not None
            stream.close()
        return code

    @property
    def blocks(self) -> set[Block]:
        """The loopback blocks of the labs whose address the demo printed."""
        return {Block(int(x)) for line in self.lines for x in re.findall(r"http://127\.(\d+)\.0\.1:", line)}


def _keep(stream: object, lines: list[str]) -> None:
    assert isinstance(stream, Iterator)
    lines.extend(iter(stream.readline, ""))  # type: ignore[attr-defined]


@pytest.fixture
def start_demo(tmp_path: Path, etcd_binary: str) -> Iterator[Callable[..., Demo]]:
    """Starts demos in a temporary folder, and ends what a failed test leaves running."""
    folder = tmp_path / "temporary"
    folder.mkdir()

    def start(etcd: str = etcd_binary, *words: str, python: str = sys.executable) -> Demo:
        before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits an ignored SIGINT
        process = subprocess.Popen(
            [python, "-m", "agent.cli", "lab", "demo", "--etcd", etcd, *words],
            cwd=ROOT,
            env=os.environ | {"TMPDIR": str(folder), "HOME": str(folder / "home")},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        signal.signal(signal.SIGINT, before)
        demos.append(Demo(process, folder))
        return demos[-1]

    demos: list[Demo] = []
    yield start
    for demo in demos:
        demo.process.kill()
        demo.end(60)
    for pid in processes_of(folder):
        processes.send(pid, signal.SIGKILL)


def processes_of(folder: Path) -> list[int]:
    """Return the processes that have this folder in their environment: those that a demo started."""
    return [int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdecimal() and _names(entry, folder)]


def _names(process: Path, folder: Path) -> bool:
    try:
        return str(folder).encode() in (process / "environ").read_bytes()
    except OSError:
        return False


def tables() -> str:
    """Return the firewall's tables, or nothing without root and nft."""
    if os.geteuid() != 0 or shutil.which("nft") is None:
        return ""
    return subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=False).stdout


def assert_nothing_left(demo: Demo) -> None:
    wait_until(lambda: not processes_of(demo.folder), 20, "no process is left")
    with suppress(AssertionError):  # the assertion below names the files
        wait_until(lambda: not any(demo.folder.iterdir()), 20, "no file is left")
    assert list(demo.folder.rglob("*")) == []
    for block in demo.blocks:
        assert is_clean_or_taken(block), "a firewall table is left"


def is_clean_or_taken(block: Block) -> bool:
    """Return whether there is no firewall table of this block, or another lab has the block by now."""
    try:
        _, held = claim_block([block.x])
    except LabError:
        return True
    with held:
        return f" {table_name(block)}\n" not in tables()


@pytest.mark.tier("release")
def test_the_demo_prints_its_whole_timeline_and_leaves_nothing_behind(
    etcd_binary: str, start_demo: Callable[..., Demo]
) -> None:
    demo = start_demo(etcd_binary)
    code = demo.end(350)
    output = "".join(demo.lines)
    assert code == 0, output + "".join(demo.errors)
    places = [output.find(chapter) for chapter in CHAPTERS]
    assert -1 not in places, f"not printed: {CHAPTERS[places.index(-1)]}\n{output}"
    assert places == sorted(places), output
    times = [float(line.split()[0]) for line in demo.lines]
    assert times == sorted(times)
    assert sum(bool(re.match(r"\s*[\d.]+ s\s+\+\d+\.\d\d s  ", line)) for line in demo.lines) >= 6, "measured times"
    assert demo.errors == []
    assert_nothing_left(demo)


@pytest.mark.tier("release")
@pytest.mark.parametrize(
    "chapter",
    [
        pytest.param("", id="start"),
        pytest.param(CHAPTERS[0], id="up"),
        pytest.param(CHAPTERS[2], id="formed", marks=pytest.mark.tier("night")),
        pytest.param(CHAPTERS[3], id="replacing", marks=pytest.mark.tier("night")),
    ],
)
def test_ctrl_c_ends_the_demo_and_leaves_nothing_behind(chapter: str, start_demo: Callable[..., Demo]) -> None:
    demo = start_demo()
    if chapter:
        demo.wait_printed(chapter)
    else:
        wait_until(lambda: list(demo.folder.iterdir()), 30, "the demo's folder")
        time.sleep(0.3)
    os.killpg(demo.process.pid, signal.SIGINT)  # a terminal signals the whole process group
    assert demo.end(120) == 130
    assert "Traceback" not in "".join(demo.lines + demo.errors)
    assert_nothing_left(demo)


@pytest.mark.parametrize("chapter", [CHAPTERS[0], CHAPTERS[2]], ids=["up", "formed"])
def test_a_killed_demo_leaves_nothing_behind(chapter: str, start_demo: Callable[..., Demo]) -> None:
    demo = start_demo()
    demo.wait_printed(chapter)
    demo.process.kill()
    demo.end(60)
    assert_nothing_left(demo)


def test_sigterm_ends_the_demo_and_leaves_nothing_behind(start_demo: Callable[..., Demo]) -> None:
    demo = start_demo()
    demo.wait_printed(CHAPTERS[0])
    demo.process.terminate()
    demo.end(120)
    assert "Traceback" not in "".join(demo.lines + demo.errors)
    assert_nothing_left(demo)


@pytest.mark.tier("release")
def test_a_demo_whose_agents_exit_shows_their_last_lines(
    start_demo: Callable[..., Demo], etcd_binary: str, tmp_path: Path
) -> None:
    """It also runs in the folder that it is given, and leaves what else is there."""
    python, folder = tmp_path / "python", tmp_path / "given"
    agent_fails = '[ "$3" != run ] || { echo "ImportError: planted" >&2; exit 1; }'
    as_this_script = f"import runpy, sys; sys.executable = '{python}'; runpy.run_module('$module', run_name='__main__')"
    others_run = f'module=$2; shift 2\nexec {sys.executable} -P -c "{as_this_script}" "$@"'
    python.write_text(f'#!/bin/sh\n[ "$1" != -P ] || shift\n{agent_fails}\n{others_run}\n')
    python.chmod(0o755)
    folder.mkdir()
    (folder / "notes").touch()
    demo = start_demo(etcd_binary, "--state-dir", str(folder), "--keep", python=str(python))
    try:
        assert demo.end(120) == 1
        assert Lab.attach(folder).instances()
    finally:
        clean_up(folder)
    assert re.fullmatch(r"lab: the agent on i-\w+ exited with code 1\n", demo.errors[0])
    assert "  ImportError: planted\n" in demo.errors
    assert [each.name for each in folder.iterdir()] == ["notes"]
    assert_nothing_left(demo)


def test_a_demo_whose_etcd_cannot_run_says_why(start_demo: Callable[..., Demo], tmp_path: Path) -> None:
    demo = start_demo(str(fake_etcd(tmp_path / "etcd", "3.6.2") / "etcd"))
    assert demo.end(200) == 1
    assert re.match(r"lab: the agent on i-\w+ alerts: .*3\.6\.2", demo.errors[0]), demo.errors
    assert_nothing_left(demo)


@pytest.mark.tier("release")
def test_a_demo_without_etcd_says_so_in_one_line(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "agent.cli", "lab", "demo", "--etcd", str(tmp_path / "no-etcd")],
        capture_output=True, text=True, check=False, env=os.environ | {"TMPDIR": str(tmp_path)},
    )  # fmt: skip
    assert done.returncode == 1
    assert done.stdout == ""
    assert len(done.stderr.splitlines()) == 1
    assert "no-etcd" in done.stderr
    assert list(tmp_path.iterdir()) == []


@pytest.mark.tier("release")
def test_a_demo_refuses_a_folder_of_which_it_would_delete_something(tmp_path: Path, etcd_binary: str) -> None:
    (tmp_path / "volumes").mkdir()
    done = subprocess.run(
        [sys.executable, "-m", "agent.cli", "lab", "demo", "--etcd", etcd_binary, "--state-dir", tmp_path],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (done.returncode, done.stdout) == (1, "")
    assert "has volumes, which the demo would delete" in done.stderr
    assert list(tmp_path.iterdir()) == [tmp_path / "volumes"]
