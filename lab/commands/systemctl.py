"""`systemctl` on an instance of the lab, which has no systemd: starts, stops and shows the agent and etcd."""

import argparse
import signal
from functools import partial

from lab.client import Lab
from lab.commands import journalctl
from lab.commands.journalctl import AGENT, ETCD
from lab.commands.place import Place
from lab.machines import processes
from lab.spec import LabError

VERBS = ("status", "is-active", "start", "stop", "restart", "unmask")
EXIT_INACTIVE = 3
WITHIN_S = 90.0
"""systemd's default time limit for a start or a stop."""


def main(place: Place, words: list[str]) -> int:
    """Apply a verb to the units, and return systemctl's exit code."""
    parser = argparse.ArgumentParser("systemctl", description=f"The lab's systemctl knows: {', '.join(VERBS)}.")
    parser.add_argument("verb", choices=VERBS)
    parser.add_argument("units", nargs="+", type=partial(journalctl.unit, (AGENT, ETCD)), metavar="UNIT")
    parser.add_argument("--no-pager", "-l", "--full", action="store_true", help="ignored")
    args = parser.parse_intermixed_args(words)
    if args.verb == "unmask":  # no unit of the lab is ever masked
        return 0

    lab = Lab.attach(place.lab)
    if args.verb in ("status", "is-active"):
        active = [_show(lab, place, unit, briefly=args.verb == "is-active") for unit in args.units]
        return 0 if (any if args.verb == "is-active" else all)(active) else EXIT_INACTIVE
    if args.verb != "stop" and ETCD in args.units:
        raise LabError("only the agent starts etcd: run `systemctl stop etcd`, and a running agent starts it again")
    if args.verb != "start":
        for unit in sorted(args.units, key=lambda unit: unit != AGENT):  # a running agent would restart etcd
            _stop(lab, place, unit)
    if args.verb != "stop":
        _start_agent(lab, place)

    return 0


def _pids(lab: Lab, place: Place, unit: str) -> tuple[int, ...]:
    instance = lab.instance(place.instance)
    return instance.etcd_pids if unit == ETCD else tuple(filter(None, [instance.agent_pid]))


def _show(lab: Lab, place: Place, unit: str, *, briefly: bool) -> bool:
    """Print a unit's state, and return whether it is active."""
    pids = _pids(lab, place, unit)
    if briefly:
        print("active" if pids else "inactive")
        return bool(pids)

    last_exit = lab.instance(place.instance).agent_exit if unit == AGENT else None
    ended = "" if last_exit is None else f", exit code {last_exit}"
    print(f"{unit}.service (a process of the lab)")
    print(f"     Active: active (running)\n   Main PID: {pids[0]}\n" if pids else f"     Active: inactive{ended}\n")
    journalctl.main(place, ["-u", unit, "-n", "10"])
    print()
    return bool(pids)


def _stop(lab: Lab, place: Place, unit: str) -> None:
    pids = set(_pids(lab, place, unit))
    if unit == AGENT:
        lab.stop_agent(place.instance)
    else:
        for pid in pids:
            processes.send(pid, signal.SIGTERM)
    lab.wait_for(f"{unit} stopped", lambda lab: pids.isdisjoint(_pids(lab, place, unit)), WITHIN_S)
    lab.wait_for(f"{unit} exited", lambda _: not any(map(processes.alive, pids)), WITHIN_S)


def _start_agent(lab: Lab, place: Place) -> None:
    """Start the agent. Like systemd for a unit of Type=notify, wait until it serves or has exited."""
    before = lab.instance(place.instance)
    if before.agent_pid is not None:
        return
    lab.start_agent(place.instance)
    lab.wait_for("the agent started", lambda lab: lab.instance(before.id).agent_starts > before.agent_starts, WITHIN_S)
    lab.wait_for("the agent listens", lambda lab: before.agent_listens() or not _pids(lab, place, AGENT), WITHIN_S)
    if not _pids(lab, place, AGENT):
        raise LabError(f"the agent exited at once: see `journalctl -u {AGENT} -n 20`")
