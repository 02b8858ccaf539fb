"""The judge of `make bad-day` fails on each thing that it is to find, and on nothing else."""

import json
import subprocess
import sys
from dataclasses import fields, replace
from pathlib import Path

import pytest

from tools.chaos.bad_day.judge import Figures, Usage, counted, violations
from tools.chaos.bad_day.measurements import Logs, lowest, usage

IDLE = Usage(87.0, 13, 9, 4)
QUIET = Figures("s3-down", {"i-a": 10}, {1: IDLE, 2: IDLE})
RESOURCES = [each.name for each in fields(Usage)]
LEAKS = """
import sys, threading
kept = []
for line in sys.stdin:
    kept += [b"x" * 4_000_000, open(f"{len(kept)}a", "w"), open(f"{len(kept)}b", "w")]
    for _ in range(2):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
    print(flush=True)
"""


def holding(name: str, more: int) -> Figures:
    return replace(QUIET, usage={1: IDLE, 2: replace(IDLE, **{name: getattr(IDLE, name) + more})})


@pytest.mark.parametrize("name", RESOURCES)
def test_a_leak_in_every_tenth_trouble_fails_and_a_peak_does_not(name: str) -> None:
    (found,) = violations([holding(name, number // 10) for number in range(90)])
    assert found.startswith(f"process 2: {name} grew")
    assert not list(violations([*[QUIET] * 89, holding(name, 50)]))


@pytest.mark.parametrize(
    ("last", "said"),
    [
        ([replace(QUIET, lines={"i-a": 1, "i-b": 11})], "i-b logged 11 lines"),
        ([replace(QUIET, usage={1: IDLE, 3: IDLE})], "1 agent processes lived"),
        ([], "cannot be judged"),
    ],
)
def test_a_flood_a_restart_and_a_short_run_fail(last: list[Figures], said: str) -> None:
    (found,) = violations([QUIET] * 5 + last)
    assert said in found


def test_the_leaks_of_a_real_process_are_found(tmp_path: Path) -> None:
    day, pipe = [], subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", LEAKS], cwd=tmp_path, stdin=pipe, stdout=pipe, bufsize=0) as leaking:
        assert leaking.stdin
        assert leaking.stdout
        for _ in range(6):
            leaking.stdin.write(b"\n")
            leaking.stdout.readline()
            day.append(replace(QUIET, usage={1: IDLE, 2: lowest([usage(leaking.pid, tmp_path)])}))
    assert [each.split()[2] for each in violations(day)] == RESOURCES


def test_each_line_counts_once_unless_it_is_routine(tmp_path: Path) -> None:
    done, failed = (
        json.dumps({"message": "task ended", "task": "Drill", "outcome": observed}) for observed in ("done", "failed")
    )
    log, logs = tmp_path / "agent.log", Logs()
    log.write_text(f"{done}\n{failed}\nnot JS")
    assert counted(logs.new_lines(log)) == [failed]
    log.write_text(log.read_text() + "ON\n")
    assert counted(logs.new_lines(log)) == ["not JSON"]
