"""`make bad-day`: one lab goes through one trouble after another. tests/methods.md says what is judged.

Exit code 1 if the run fails. Each trouble's log lines stay in .cache/bad-day/troubles.
"""

import argparse
import random
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import cycle

from lab.client import Instance, Lab
from lab.machines import sweep
from lab.spec import LabError, LabSpec
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import agent_status, is_whole, metrics, wait_whole
from tests.kit.lab.observation import CALM, assert_no_traceback
from tests.kit.lab.recovery import TIMING_UNDER_LOAD
from tests.kit.load import Writer
from tools.chaos.bad_day import judge, measurements
from tools.chaos.bad_day.judge import Figures, Usage
from tools.chaos.bad_day.troubles import PATIENCE_S, TROUBLES, Day
from tools.chaos.clients import Crowd
from tools.chaos.runner import PACE
from tools.chaos.scene import Scene
from tools.suites import results

FOLDER = ROOT / ".cache" / "bad-day"
SETTINGS = {
    "etcd": CALM["etcd"],
    "timing": {
        **TIMING_UNDER_LOAD,
        "loop_interval": "1s",
        "groups_interval": "10s",
        "leaderless_grace": "20s",
        "etcd_membership_timeout": "15s",
    },
    "snapshots": {"interval": "20s", "drill_interval": "5m", "keep_newest": 3},
}
"""AWS is asked often enough to meet every trouble, and a busy machine does not look like a failed leader."""
CASE = "the day"
"""The name of its result. A day is judged as a whole, so a stopped one begins anew."""
SAMPLES = 10
"""Of usage, a second apart, after each trouble. Meanwhile the agents ask AWS again and log the trouble's end."""


def main() -> int:
    """Run the troubles, print each one's figures, and judge them."""
    wanted = _arguments()
    if not wanted.results.is_due(CASE):
        return 0
    if sweep.read_state(FOLDER) is not None:
        with suppress(LabError):
            sys.exit(f"a bad day is already running in {FOLDER} (process {Lab.attach(FOLDER).pid})")
    shutil.rmtree(FOLDER, ignore_errors=True)
    lab = Lab.start(LabSpec(etcd=str(versions.default().etcd), settings=SETTINGS, pace=PACE), FOLDER, lifeline=True)
    seen: list[Figures] = []
    failures: list[str] = []
    try:
        for figures in _run(lab, wanted):
            seen.append(figures)
            _say(_row(len(seen), figures))
    except (AssertionError, LabError) as error:
        failures.append(f"after {len(seen)} troubles: {error}")
    finally:
        lab.down(keep_files=True)
    failures += judge.violations(seen)
    for pid in judge.veterans(seen):
        _say(f"process {pid}: " + ", ".join(f"{name} {a:g} -> {b:g}" for name, a, b in judge.levels(seen, pid)))
    for each in failures:
        _say(f"FAIL {each}")
    _say(f"{'failed' if failures else 'passed'}: {len(seen)} troubles; their log lines are in {FOLDER / 'troubles'}")
    wanted.results.note(CASE, passed=not failures, why="\n".join(failures))
    if not failures:
        shutil.rmtree(FOLDER / sweep.MACHINES)
    return 1 if failures else 0


def _run(lab: Lab, wanted: argparse.Namespace) -> Iterator[Figures]:
    wait_whole(lab, 3, PATIENCE_S)
    chance, logs = random.Random(0), measurements.Logs()
    day = Day(Scene(lab, Crowd(lab, chance), chance), *lab.instances()[:2])
    with Writer(lab, pause_s=0.5, through=(day.leader.address, day.follower.address)) as writer:
        for each in (day.follower, day.leader):
            _warm_up(day, each)
        _settle(day)
        _count_lines(logs, "000-warm-up")
        _say(f"veterans: {day.leader.id}, {day.follower.id}")
        end = time.monotonic() + 60 * wanted.minutes
        for number, name in enumerate(cycle(wanted.only or TROUBLES), 1):
            with TROUBLES[name](day):
                time.sleep(wanted.seconds)
            _settle(day)
            usage = _usage(day)
            yield Figures(name, _count_lines(logs, f"{number:03d}-{name}"), usage)
            if time.monotonic() > end and number >= max(2 * judge.LAST, len(wanted.only)):
                break
    assert writer.acknowledged, "no write was acknowledged"
    writer.assert_nothing_lost()
    assert day.scene.generations() == [1], f"the cluster was replaced: generations {day.scene.generations()}"
    assert_no_traceback(FOLDER)


def _warm_up(day: Day, veteran: Instance) -> None:
    """Make it take a snapshot: the code and clients that this loads are not growth."""
    taken = 'etcd_asg_agent_tasks_total{outcome="done",task="TakeSnapshot"}'
    refused = {"service": "s3", "operation": "Put*", "match": "snapshots/", "status": 503}
    with day.scene.aws_faults(*({**refused, "caller": other} for other in day.scene.ids() - {veteran.id})):
        day.until(lambda: (metrics(veteran) or {}).get(taken), f"{veteran.id} takes a snapshot")


def _settle(day: Day) -> None:
    """Wait for a healthy cluster with the same leader as before: the leader's agent holds more connections."""
    day.until(lambda: is_whole(day.scene.lab, 3), "three voters answer")
    day.lead(day.leader)
    day.until(lambda: all(map(_rests, day.scene.instances())), "no agent has anything to do")


def _rests(instance: Instance) -> bool:
    status = agent_status(instance) or {}
    decision = status.get("decision") or {}
    return decision.get("action") == "Rest" and status["observation"]["work"]["state"] != "working"


def _usage(day: Day) -> dict[int, Usage]:
    disks = {each.agent_pid: each.disk for each in (day.leader, day.follower) if each.agent_pid}
    samples = []
    for _ in range(SAMPLES):
        time.sleep(1)
        try:
            samples.append({pid: measurements.usage(pid, disk) for pid, disk in disks.items()})
        except OSError as error:
            raise AssertionError(f"a veteran's agent process has ended ({error})") from None
    return {pid: measurements.lowest(each[pid] for each in samples) for pid in disks}


def _count_lines(logs: measurements.Logs, name: str) -> dict[str, int]:
    """Count each agent's new lines, and keep them in a file of this name."""
    files = sorted((FOLDER / sweep.MACHINES).glob("*/agent.log"))
    new = {each.parent.name: judge.counted(logs.new_lines(each)) for each in files}
    (FOLDER / "troubles").mkdir(exist_ok=True)
    text = "".join(f"{instance} {line}\n" for instance, lines in new.items() for line in lines)
    (FOLDER / "troubles" / f"{name}.log").write_text(text)
    return {instance: len(lines) for instance, lines in new.items() if lines}


def _row(number: int, figures: Figures) -> str:
    lines = " ".join(map(str, sorted(figures.lines.values(), reverse=True))) or "0"
    usage = " | ".join(
        f"{each.memory_mb:5.1f} MB {each.open_files:2d} open {each.threads:2d} threads {each.disk_files:2d} files"
        for each in figures.usage.values()
    )
    verdict = "FAIL" if any(judge.floods(figures)) else "ok"
    return f"{verdict:<4} {number:3d} {figures.trouble:<22} lines {lines:<11} {usage}"


def _say(line: str) -> None:
    sys.stdout.write(f"{time.strftime('%X')} {line}\n")
    sys.stdout.flush()


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.chaos.bad_day", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="no trouble begins after this time")
    parser.add_argument("--seconds", type=float, default=25, help="how long each trouble lasts")
    parser.add_argument("--only", nargs="*", default=[], choices=list(TROUBLES), help="these, each at least once")
    results.add_option(parser)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
