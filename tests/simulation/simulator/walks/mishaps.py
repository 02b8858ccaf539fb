"""The part of a walk in which commands stall, lose their credentials, and meet a colleague's `hold on` or `hold off`.

Each command first runs in a copy of the world, which shows its requests. The mishap comes before one of them, so it
always takes place. An operator then does what the command has advised, or leaves the cluster to `status`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from random import Random
from typing import ClassVar

from tests.simulation.simulator import copies
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.commands import PROGRAM, Ended, run_command
from tests.simulation.simulator.operators.shell import CommandFaults, Shell
from tests.simulation.simulator.promises.command_promises import STOPS
from tests.simulation.simulator.walks.command_faults import ALIVE, OperatorFaults

STALL, EXPIRY = "mishap: a command stalls", "mishap: credentials expire"
COLLEAGUE, REPLACE = "mishap: a colleague changes the hold", "mishap: `replace` is typed"
IN_EVERY_WALK = (STALL, EXPIRY, COLLEAGUE, REPLACE)

STALLS = (3, 3, 20, 20, 20, 60, 60, 200)
"""Upper limits in seconds, before and after what happens meanwhile."""

PATIENCE = 60
"""Seconds for which an operator waits for a whole cluster, and then types the command anyway."""

TRIES = 4

HOLD_COMMANDS = ("hold off", "hold off", "hold on --why colleague")
FAULTS_MEANWHILE = ("lose", "stop", "reboot", "reboot_all", "kill_etcd", "kill_agent", "isolate", "mend_machines")

Mishap = Callable[[Shell], None]


class Mishaps(OperatorFaults):
    adds: ClassVar = {}
    adds_each = ("stall_a_command", "expire_credentials", "disturb_a_stop", "type_replace")
    waiting = 0  # commands that are not yet typed

    def disturb_a_stop(self) -> None:
        self._soon(self._stopping_line, partial(self._stall, self._change_the_hold))

    def expire_credentials(self) -> None:
        self._soon(self._any_line, self._expire)

    def stall_a_command(self) -> None:
        self._soon(self._any_line, partial(self._stall, self._anything))

    def type_replace(self) -> None:
        mishap = self._expire if self.random.random() < 0.2 else partial(self._stall, self._anything)
        self._soon(self._replace_line, mishap, self._break_an_instance)

    def _plan(self) -> None:
        """Let the next step wait until the command is typed, so that the cluster has time to become whole."""
        if not self.waiting:
            super()._plan()

    def end(self) -> None:
        while self.waiting or self.sim.elapsed < self.lasts_until:
            self.sim.run(1)
        if {*self.adds_each} <= {each.fault for each in self.steps} and (lacking := {*IN_EVERY_WALK} - self.met):
            raise Broken(f"the walk lacks `{min(lacking)}`")
        super().end()

    # ---- the commands

    def _stopping_line(self) -> str:
        point = self._recent_point() if self.sim.archive_interval and self.random.random() < 0.8 else ""
        return f"recover {point or '--from latest --keep-locks'} {ALIVE}"

    def _replace_line(self) -> str:
        there = self.machines() or list(self.sim.machines.values())
        self.met.add(REPLACE)
        return f"replace {self.random.choice([each for each in there if not each.running] or there).id} --timeout 3m"

    def _break_an_instance(self) -> None:
        """Sometimes leave a terminating hook to `replace`."""
        if self.sim.health.hooks and self._is_ready() and self.machines() and self.random.random() < 0.4:
            machine = self.any_machine()
            self.sim.stop_agent(machine.id)
            self.sim.kill_etcd(machine.id)
            self.sim.run(5)
            self.sim.after(300, partial(self._start_agent, machine))

    def _any_line(self) -> str:
        others = (f"recover --from latest {ALIVE}", "restart --timeout 1m", "switchover", *HOLD_COMMANDS[1:])
        return self._stopping_line() if self.random.random() < 0.6 else self.random.choice(others)

    def _soon(self, line: Callable[[], str], mishap: Mishap, first: Callable[[], None] = lambda: None) -> None:
        sim, latest, chance = self.sim, self.sim.elapsed + PATIENCE, self.random

        def run() -> None:
            if sim.in_turn or (sim.elapsed < latest and not self._is_ready()):
                sim.after(1, run)
                return
            self.random = chance
            first()
            self.waiting -= 1
            sim.after(chance.choice((0, 30, 60, 120)), self._plan)
            self._run(line, mishap)

        self.waiting += 1
        sim.after(0, run)

    def _is_ready(self) -> bool:
        sim = self.sim
        is_backed_up = any(name.generation == max(sim.records, default=0) for name, _ in sim.sound_snapshots())
        return is_backed_up and sim.held_since is None and sim.whole()

    def _choose(self, line: Callable[[], str], faults: CommandFaults) -> tuple[Sequence[str], Sequence[bool]]:
        """Return a command, and the requests that it would make. One that changes something is preferred."""
        for tried in count(1):
            words = (PROGRAM, *line().split())
            ended, _ = copies.of_everything(self.sim, partial(run_command, self.sim, words, None, faults))
            if any(ended.requests) or (ended.requests and tried >= TRIES):
                break
        return words, ended.requests

    def _run(self, line: Callable[[], str], mishap: Mishap) -> None:
        chance = Random(self.random.random())
        faults = self._command_faults() if chance.random() < 0.4 else CommandFaults()
        words, requests = self._choose(line, faults)
        moment = _moment(requests, chance)
        faults.before_call = lambda shell: mishap(shell) if len(shell.requests) - 1 == moment else None
        ended = run_command(self.sim, words, None, faults)
        if ended.changes:
            self.met.add(f"mishap: `{words[1]}` makes a change, and {'fails' if ended.code else 'exits with 0'}")
        if chance.random() < 0.75:
            self._later(30, partial(self._follow_advice, ended))

    def _follow_advice(self, ended: Ended) -> None:
        if ended.code and (ended.was_killed or any("hold off" in each for each in ended.text.splitlines()[-3:])):
            self._type("hold off", "hold off` follows a failed `recover")

    # ---- the mishaps

    def _note(self, mishap: str, how: str = "") -> None:
        is_stopped = self.sim.held_since is not None and STOPS in self.sim.objects["hold.json"][0]
        self.met |= {mishap, f"{mishap}{how}{' in a stopped cluster' * is_stopped}"}
        self.sim.tell(f"{mishap}{how}")

    def _expire(self, shell: Shell) -> None:
        self._note(EXPIRY)
        shell.faults.has_expired = True

    def _stall(self, meanwhile: Callable[[], None], shell: Shell) -> None:
        self._note(STALL)
        self.sim.run(self.random.choice(STALLS) * self.random.random())
        meanwhile()
        self.sim.run(self.random.choice(STALLS) * self.random.random())
        self.sim.tell("the command goes on")
        if self.random.random() < 0.1:
            self._expire(shell)

    def _anything(self) -> None:
        kind = self.random.choice(("hold", "command", "fault", "fault"))
        if kind == "hold":
            self._change_the_hold()
        elif kind == "command":
            self._note("mishap: a colleague runs another command")
            line = self.random.choice((self._any_line, self._replace_line))()
            run_command(self.sim, (PROGRAM, *line.split()), None, self._command_faults())
        elif self.machines():
            getattr(self, self.random.choice(FAULTS_MEANWHILE))()

    def mend_machines(self) -> None:
        for each in self.machines():
            self.mend(each)
            self._boot(each.id)
            self._start_agent(each)

    def _change_the_hold(self) -> None:
        line = self.random.choice(HOLD_COMMANDS)
        if self.random.random() < 0.25:
            self._note(COLLEAGUE, " by overwriting it")
            self.sim.release() if line == "hold off" else self.sim.hold()
        else:
            self._note(COLLEAGUE, f" with `{line.partition(' --')[0]}`")
            run_command(self.sim, (PROGRAM, *line.split()))
        if line != "hold off" and self.random.random() < 0.75:
            self._later(60, partial(self._type, "hold off"))


def _moment(requests: Sequence[bool], chance: Random) -> int:
    """Return the number of any request. Most are reads in a wait, so those at or next to a change are preferred."""
    every = range(len(requests))
    changes = [each for each in every if requests[each]]
    near = [each + step for each in changes for step in (-2, -1, 1, 2) if each + step in every]
    return chance.choice(chance.choice((changes, changes[-3:], near, every[min(changes, default=0) :], every)) or every)
