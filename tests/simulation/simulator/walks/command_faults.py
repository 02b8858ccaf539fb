"""The part of a walk in which an operator types commands. Later steps happen while one runs.

A command runs on any instance, or on the operator's machine. Some meet failing requests, Ctrl-C or a kill. The operator
reads what it prints, and does what that says after a while. `command_promises` checks each command.
"""

import re
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from itertools import islice

from agent.model.etcd.versions import dotted, minor_of
from agent.model.ids import InstanceId
from tests.simulation.simulator.logs import history
from tests.simulation.simulator.operators.commands import PROGRAM, Ended, run_command
from tests.simulation.simulator.operators.shell import COPIES, CommandFaults, Shell
from tests.simulation.simulator.promises.command_promises import STILL_HELD
from tests.simulation.simulator.walks.walk import Walk

COMMAND_FAULTS = {
    "type_recover_at": 4,
    "type_recover_from": 3,
    "type_recover_exclude": 2,
    "type_hold": 1,
    "type_switchover": 2,
    "type_upgrade_back": 2,
    "type_snapshot_take": 1,
}

ALIVE = "--replace-living-cluster"
OLDER_RELEASE = {(3, 6): "3.5.37", (3, 7): "3.6.18"}

Then = Callable[[Ended], object]


class OperatorFaults(Walk):
    adds = COMMAND_FAULTS
    rolls_back_from = ""  # the etcd release, from the roll-out of an older one until `upgrade back` is done

    def _type(self, line: str, met: str = "", then: Then = lambda _: None, on: InstanceId | None = None) -> None:
        """Type the command soon, but not inside an agent's round, which would have to wait for its end."""
        faults, there = self._command_faults(), [each.id for each in self.machines() if each.up]
        on = on or self.random.choice((None, *there))

        def run() -> None:
            if len(self.sim.in_turn) > 1 or not all(isinstance(each, Shell) for each in self.sim.in_turn):
                self.sim.after(1, run)
                return
            ended = run_command(self.sim, (PROGRAM, *line.split()), on, faults)
            if met and ended.code == 0 and ended.changes:
                self.met.add(f"`{met}`")
            then(ended)

        self.sim.after(0, run)
        self._last_for(1)

    def _command_faults(self) -> CommandFaults:
        faults, kind = CommandFaults(), self.random.choice(("die", "die", "requests", *[""] * 5))
        if kind == "die":
            name, most = self.random.choice((("die_in_archive", 100), ("changes_left", 1), ("changes_left", 5)))
            setattr(faults, name, self.random.randrange(most))
            faults.is_killed = self.random.random() < 0.5
        elif kind == "requests":
            name, rate = self.random.choice(
                (("flaky", 0.01), ("lost_replies", 0.3), ("late", 0.3), ("storms", 0.3), ("slow", 0.3))
            )
            setattr(faults, name, rate)
        return faults

    def _later(self, most: float, happen: Callable[[], object]) -> None:
        seconds = self.random.uniform(0, most)
        self.sim.after(seconds, happen)
        self._last_for(seconds + 1)

    def end(self) -> None:
        """Give up a downgrade that is not done: until then, a recovery may need the newer etcd."""
        if self.rolls_back_from:
            self._install(self.rolls_back_from, *self.sim.machines)
            for machine in self.machines():
                if machine.running and machine.runs != machine.etcd:
                    self.sim.kill_etcd(machine.id)
        super().end()

    # ---- recover

    def type_recover_at(self) -> None:
        """Return to a recent revision or time, and perhaps to the undone state afterwards."""
        if point := self._recent_point():
            self._recover(point)

    def _recent_point(self) -> str:
        newest = self.sim.lineage_of(self.sim.newest()) if self.sim.records else None
        if newest is None:
            return ""
        revision = self.random.choice([each.revision for each in islice(history(newest.committed), 30)])
        time = self.sim.now - timedelta(seconds=self.random.uniform(0, 40))
        return f"--at {self.random.choice((revision, revision, f'{time:%FT%XZ}'))}"

    def type_recover_from(self) -> None:
        machine, names = self.any_machine(), [str(each) for each in self.sim.snapshot_names()]
        member = machine.client_urls[-1] if machine.running else f"{COPIES}{machine.id}"
        unmanaged = [each.client_urls[-1] for each in self.sim.unmanaged if each.running]
        source = self.random.choice(
            (*unmanaged, "latest", "latest", "empty", member, self.random.choice(names or ["latest"]))
        )
        self._recover(f"--from {source}")

    def _recover(self, options: str) -> None:
        flag = self.random.choice((ALIVE,) * 8 + ("", f"{ALIVE} --dry-run"))

        def then(ended: Ended) -> None:
            if ended.code and (ended.was_killed or any(each in ended.text for each in STILL_HELD)):
                self.met.update(["`recover --at` is cut short"] * (options.startswith("--at") and ended.changes > 0))
                self._later(60, partial(self._type, "hold off"))
            if (
                rest := re.search(r"run `etcd-asg-agent recover ([^`]*--exclude unmanaged)`", ended.text)
            ) and self.fatal:
                self.took_a_quorum = True
                for each in self.sim.unmanaged:
                    self.sim.terminate(each.id)
                self._later(60, partial(self._recover, rest[1]))
            way_back = re.search(r"recover (--at \S+)` once `status` says Healthy", ended.text)
            if way_back and self.random.random() < 0.3:
                self._later(60, partial(self._recover, way_back[1]))

        self._type(f"recover {options} {flag}", f"recover {options.partition(' ')[0]}", then)

    def type_recover_exclude(self) -> None:
        """Give up the instances that are down. In a fatal walk a majority is stopped for that, and never returns."""
        generation = max(self.sim.records, default=0)
        if not self.fatal or not any(name.generation == generation for name, _ in self.sim.sound_snapshots()):
            self._exclude([self.any_machine().id])
            return
        there = self.machines()
        down = [each.id for each in self.random.sample(there, len(there) // 2 + 1)]
        for name in down:
            self.sim.stop(name)

        def end(_: Ended) -> None:
            self.took_a_quorum = True
            for name in down:
                if self.sim.machines[name].exists and not self.sim.machines[name].up:
                    self.sim.terminate(name)
            self.fill()

        self._later(90, partial(self._exclude, down, end))

    def _exclude(self, names: list[InstanceId], then: Then = lambda _: None) -> None:
        volumes = filter(None, (self.sim.machines[each].volume for each in names))
        self._type(" --exclude ".join(("recover", *names, *volumes)), "recover --exclude", then)

    # ---- the other commands

    def type_hold(self) -> None:
        self._type("hold on --why test", "hold", lambda _: self.for_a_while(partial(self._type, "hold off")))

    def type_switchover(self) -> None:
        self._type("switchover" + self.random.choice(("", f" --to {self.any_machine().id}")), "switchover")

    def type_snapshot_take(self) -> None:
        def then(ended: Ended) -> None:
            self.met.update(["`snapshot take`"] * (ended.code == 0))

        self._type("snapshot take", then=then, on=self.any_machine().id)

    def type_upgrade_back(self) -> None:
        """Begin a downgrade. Then cancel it, or install the older etcd on one instance after the other."""
        newer = self.sim.image
        older = OLDER_RELEASE.get(minor_of(newer))
        if older is None or self.rolls_back_from:
            return
        line = f"upgrade back --to {dotted(minor_of(older))}"
        behind = [each for each in self.machines() if each.running and each.runs != newer]
        if behind and self.random.random() < 0.8:  # the upgrade ends first
            self.sim.kill_etcd(behind[0].id)
            self._later(20, self.type_upgrade_back)
            return

        def then(ended: Ended) -> None:
            if ended.code != 0 or self.random.random() < 0.2:
                self._later(30, partial(self._type, "upgrade back --cancel"))
            elif "Roll out" in ended.text:
                self.rolls_back_from = newer
                self._roll_out(older, line)

        self._type(f"{line} --no-wait", "upgrade back", then)

    def _roll_out(self, older: str, line: str) -> None:
        left = [each for each in self.machines() if each.etcd != older]
        self._install(older, *(each.id for each in left[:1]))
        if left:
            self.sim.kill_etcd(left[0].id)
            self._later(30, partial(self._roll_out, older, line))
            return

        def then(ended: Ended) -> None:
            if "Done:" in ended.text:
                self.met.add("`upgrade back` is done")
                self.rolls_back_from = ""

        self._later(30, partial(self._type, f"{line} --no-wait", then=then))

    def _install(self, release: str, *names: InstanceId) -> None:
        self.sim.image = release
        for name in names:
            self.sim.machines[name].etcd = release
