"""One trial: copy the agent and its tests to a temporary folder, apply a mutant, and run tests until one fails."""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from importlib.util import cache_from_source
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.kit.checkout import ROOT
from tools.mutants.mutant import Mutant

TIMEOUT_SECONDS = 1800
TESTS_IN_A_PART = 25

FAILED = re.compile(r"^(?:FAILED|ERROR) tests/(\S+?)test_([^/\s]+)\.py::(.+?) - (.*)$", re.MULTILINE)
PASSED = re.compile(r"(\d+) passed")
ASSERTION = re.compile(r"(?:[\w.]*Broken|AssertionError|assert|Failed)\b:?\s*")
"""The start of a failed assertion's message. Any other exception is a crash, which does not kill the mutant."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a trial."""

    killed: bool
    test: str  # the test that failed, or ""
    message: str  # of the failed assertion or of the crash
    seeds: int  # how many tests ran, each with its own seed or case, including the one that failed
    seconds: float


def run_trial(mutant: Mutant) -> Verdict:
    """Run the mutant's tests against it. Raises StaleMutant."""
    with TemporaryDirectory(prefix="mutant-") as folder:
        root = Path(folder).resolve()
        _copy_repository(root)
        for path, text in mutant.sources().items():
            (root / path).write_text(text, encoding="utf-8")
            Path(cache_from_source(root / path)).unlink(missing_ok=True)
        return _judge(root, mutant.tests(), mutant.times)


def control_parts(mutants: Iterable[Mutant]) -> dict[str, tuple[list[str], int]]:
    """Return the arguments of each run of the control. A test gets the most seeds that any mutant gives it."""
    times: dict[str, int] = {}
    for mutant in mutants:
        for test in mutant.tests():
            times[test] = max(mutant.times, times.get(test, 1))
    parts = []
    for factor in sorted(set(times.values()), reverse=True):
        tests = sorted(test for test in times if times[test] == factor)
        parts += [(tests[at : at + TESTS_IN_A_PART], factor) for at in range(0, len(tests), TESTS_IN_A_PART)]
    # Named by content: on another commit, a resumed run must not take other tests for a part that passed.
    return {f"control {sha256(repr(part).encode()).hexdigest()[:8]}": part for part in parts}


def run_control(tests: Sequence[str], times: int) -> Verdict:
    """Run these tests against a copy of the unchanged agent."""
    with TemporaryDirectory(prefix="control-") as folder:
        root = Path(folder).resolve()
        _copy_repository(root)
        assert _imported_agent(root).is_relative_to(root), "a trial must run its own copy of the agent"
        return _judge(root, tests, times)


def _copy_repository(root: Path) -> None:
    """Copy the compiled modules too, but none that another process is still writing under a temporary name."""
    for name in ("agent", "lab", "packer", "terraform-example", "tests", "tools"):
        shutil.copytree(ROOT / name, root / name, ignore=shutil.ignore_patterns("*.pyc.*", ".terraform"))
    for name in ("pyproject.toml", "README.md"):
        shutil.copy(ROOT / name, root)
    binaries = ROOT / ".cache" / "etcd"
    if binaries.exists():
        (root / ".cache").mkdir()
        (root / ".cache" / "etcd").symlink_to(binaries)


def _judge(root: Path, tests: Sequence[str], times: int) -> Verdict:
    began = time.monotonic()
    run = _pytest(root, tests, times)
    seconds = time.monotonic() - began
    passed = PASSED.search(run.stdout)
    seeds = int(passed[1]) if passed else 0
    if run.returncode == 0:
        return Verdict(killed=False, test="", message="", seeds=seeds, seconds=seconds)
    failed = FAILED.search(run.stdout)
    if run.returncode != 1 or failed is None:
        message = f"pytest exited with {run.returncode}: {(run.stdout + run.stderr)[-2000:]}"
        return Verdict(killed=False, test="", message=message, seeds=seeds, seconds=seconds)
    folder, file, test, error = failed.groups()
    assertion = ASSERTION.match(error)
    message = error if assertion is None else error[assertion.end() :]
    name = f"{folder}{file}: {test.removeprefix('test_')}"
    return Verdict(assertion is not None, name, message, seeds + 1, seconds)


def _pytest(root: Path, tests: Sequence[str], times: int) -> subprocess.CompletedProcess[str]:
    """Run the tests in the given order, with fixed seeds, until one fails."""
    options = ("-x", "-q", "-rfE", "--tb=no", "-p", "no:randomly", "--hypothesis-seed=0")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    return subprocess.run(
        (sys.executable, "-m", "pytest", *options, *tests),
        cwd=root,
        env=inherited | {"PYTHONPATH": str(root), "SIMULATION_SEEDS_TIMES": str(times), "COLUMNS": "1000"},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_SECONDS * times,
        check=False,
    )


def _imported_agent(root: Path) -> Path:
    run = subprocess.run(
        (sys.executable, "-c", "import agent; print(agent.__file__)"),
        cwd=root,
        env=os.environ | {"PYTHONPATH": str(root)},
        capture_output=True,
        text=True,
        check=True,
    )
    return Path(run.stdout.strip())
