"""Builds and runs the outside judge: the Go program in judge/, which checks a ledger with Porcupine.

Only a clean exit is a pass. A search that times out, an unreadable ledger and a crash are violations.
"""

import fcntl
import shutil
import subprocess
from functools import cache
from pathlib import Path

from tools.chaos.checker import Loss

SOURCE = Path(__file__).resolve().with_name("judge")
BINARY = SOURCE.parents[2] / ".cache" / "chaos-judge" / "judge"
SEARCH_TIMEOUT_S, PROCESS_TIMEOUT_S = 120.0, 900.0


@cache
def binary() -> Path:
    """The judge, built from the current source. Go does not rewrite a binary that is up to date."""
    assert shutil.which("go"), "the outside judge cannot be built: install Go and put `go` on PATH"
    BINARY.parent.mkdir(parents=True, exist_ok=True)
    with BINARY.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # parallel test processes share the binary
        done = _run("go", "build", "-C", str(SOURCE), "-mod=readonly", "-buildvcs=false", "-o", str(BINARY))
    assert done.returncode == 0, f"the outside judge cannot be built: {done.stderr}"
    return BINARY


def violations(
    ledger: Path, allowed: Loss, snapshot_revision: int = 0, timeout_s: float = SEARCH_TIMEOUT_S
) -> tuple[str, ...]:
    """What the judge finds in a ledger. Where loss is allowed, writes up to `snapshot_revision` must still survive."""
    durable = [] if allowed is Loss.NOTHING else [f"-durable={snapshot_revision}"]
    done = _run(str(binary()), *durable, f"-timeout={timeout_s:f}s", str(ledger))
    if done.returncode == 0:
        return ()
    return tuple(done.stdout.splitlines()) or (f"no verdict: exit code {done.returncode}: {done.stderr.strip()}",)


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=PROCESS_TIMEOUT_S)
