"""The machines of a lab: powers them on and off to match EC2, and applies the control API's verbs to them.

The caller holds the cloud's lock. An instance never shows `shutting-down` while its machine is powered on.
"""

import signal
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from lab.addresses import Block, free_address, on_loopback
from lab.aws.ec2.user_data import settings_in
from lab.aws.imds.server import ImdsFault, ImdsListener, Leaves, Metadata
from lab.machines import families, processes
from lab.machines.machine import Machine
from lab.machines.network import Firewall
from lab.machines.servers import Servers
from lab.machines.volume_units import Devices
from lab.spec import LabError, LabSpec

POWERED = frozenset({"pending", "running"})
STOPPED = frozenset({"stopping", "stopped"})
"""The EC2 states in which a machine is powered off but can start again."""


class Fleet:
    """All machines of a lab, by instance ID."""

    def __init__(self, block: Block, spec: LabSpec, folder: Path, endpoint: str, devices: Devices) -> None:
        self.machines: dict[str, Machine] = {}
        self.firewall = Firewall(block, spec.network)
        self.servers = Servers(folder / "machines", self.firewall)
        self.spec = spec
        self._block = block
        self._folder = folder
        self._devices = devices
        self._families = families.install(spec)
        self._endpoint = self._families.endpoint(endpoint)
        self._imds_listener = ImdsListener()
        self._last_host: dict[str, int] = {}
        self._reserved: set[str] = set()

    # ---- following EC2 ----

    def address_in(self, subnet: str) -> str:
        """Reserve and return an unused address in a /24 for the next instance."""
        used = frozenset(on_loopback(machine.address) for machine in self.machines.values()) | self._reserved
        address = free_address(subnet, used, self._last_host.get(subnet, 10))
        self._last_host[subnet] = int(address.rpartition(".")[2])
        self._reserved.add(address)
        return address

    def follow(
        self, instances: Iterable[Any], failing_starts: frozenset[str], leaves_of: Callable[[str], Leaves], now: float
    ) -> None:
        """Create, power on, power off and remove machines to match the EC2 states of their instances."""
        present = set()
        for instance in instances:
            present.add(instance.id)
            if self._block.contains(instance.private_ip) and instance.id not in failing_starts:
                self._follow_one(instance, leaves_of, now)
        for instance_id in set(self.machines) - present:
            self._retire(self.machines[instance_id])

    def _follow_one(self, instance: Any, leaves_of: Callable[[str], Leaves], now: float) -> None:
        state = str(instance.state)
        machine = self.machines.get(instance.id)
        if state in POWERED and machine is None:
            machine = self._install(instance, leaves_of(instance.id))
        if machine is None:
            return
        if state in POWERED and not machine.powered:
            self._power_on(machine, now)
        elif state in STOPPED and machine.powered:
            self._power_off(machine)
        elif state not in POWERED | STOPPED:
            self._retire(machine)

    def _install(self, instance: Any, leaves: Leaves) -> Machine:
        address = str(instance.private_ip)
        self._reserved.discard(on_loopback(address))
        folder = self._folder / "machines" / instance.id
        folder.mkdir(parents=True, exist_ok=True)
        zone = str(instance.placement.zone)
        metadata = Metadata(address, leaves)
        user_settings = settings_in(instance.user_data)
        etcd = self.spec.images.get(str(instance.image_id), self.spec.etcd)
        machine = Machine(instance.id, address, zone, folder, self._endpoint, self.spec, metadata, user_settings, etcd)
        machine.devices = self._devices
        self.machines[instance.id] = machine
        return machine

    def _power_on(self, machine: Machine, now: float) -> None:
        self.firewall.admit(machine.address)
        if machine.metadata.fault is not ImdsFault.REFUSE:
            self._imds_listener.open(machine.metadata)
        machine.power_on(now)

    def _power_off(self, machine: Machine) -> None:
        machine.power_off()
        self._imds_listener.close(machine.address)

    def _retire(self, machine: Machine) -> None:
        """Power off a terminated machine and release its address. Its folder stays until the lab goes down."""
        self._power_off(machine)
        self.firewall.forget(machine.address)
        del self.machines[machine.instance]

    def tick(self, now: float) -> None:
        """Notice agents that exited, and start those that are due."""
        for machine in self.machines.values():
            machine.tick(now)

    # ---- the control API ----

    def machine(self, instance_id: str) -> Machine:
        """Return the machine of an instance. Raise LabError if it has none."""
        try:
            return self.machines[instance_id]
        except KeyError:
            raise LabError(f"{instance_id} is not a machine of this lab, or not any more") from None

    def act(self, instance_id: str, verb: str, now: float) -> dict[str, Any]:
        """Apply a verb to one machine and return the control API's response."""
        machine = self.machine(instance_id)
        actions: dict[str, Callable[[], object]] = {
            "kill-agent": lambda: machine.kill_agent(signal.SIGKILL),
            "stop-agent": machine.hold_agent,
            "start-agent": lambda: machine.release_agent(now),
            "kill-etcd": lambda: machine.kill_etcd(signal.SIGKILL),
            "reboot": lambda: self._reboot(machine, now),
            "wipe": lambda: self._wipe(machine, now),
            "login": lambda: {"environment": machine.environment(), "etcd": machine.etcd},
            "freeze": machine.freeze,
            "thaw": machine.thaw,
            "isolate": lambda: self.firewall.isolate(machine.address),
            "heal": lambda: self.firewall.heal(machine.address),
        }
        if verb not in actions:
            raise LabError(f"no verb {verb!r}; there are {', '.join(actions)}")
        if verb not in ("isolate", "heal") and not machine.powered:
            raise LabError(f"{instance_id} has no power: start it first")
        return {"done": actions[verb]()}

    def _reboot(self, machine: Machine, now: float) -> None:
        self._power_off(machine)
        self._power_on(machine, now)

    def replace_root(self, instance_id: str, now: float, *, data_too: bool) -> None:
        """Reboot a machine with a new root volume. With `data_too`, etcd's data was on the old one."""
        machine = self.machine(instance_id)
        if not machine.powered:
            raise LabError(f"{instance_id} has no power: start it first")
        self._power_off(machine)
        machine.lose_root_volume()
        if data_too:
            machine.wipe()
        self._power_on(machine, now)

    def _wipe(self, machine: Machine, now: float) -> None:
        self._power_off(machine)
        machine.wipe()
        self._power_on(machine, now)

    def move(self, instance_id: str, address: str, now: float) -> None:
        """Reboot a machine with another address and the same disk, as if its volume had moved."""
        machine = self.machine(instance_id)
        self._power_off(machine)
        self.firewall.forget(machine.address)
        self._reserved.discard(address)
        machine.address = machine.metadata.address = self._families.of_machine(address)
        self._power_on(machine, now)

    def set_imds_fault(self, instance_id: str, fault: ImdsFault) -> None:
        """Break or repair an instance's IMDS."""
        machine = self.machine(instance_id)
        machine.metadata.fault = fault
        if fault is ImdsFault.REFUSE:
            self._imds_listener.close(machine.address)
        elif machine.powered:
            self._imds_listener.open(machine.metadata)

    def change(self, spec: LabSpec) -> None:
        """Use a new spec. Its agent settings take effect at each machine's next boot."""
        self.spec = spec
        for machine in self.machines.values():
            machine.spec = spec

    def close(self) -> None:
        """Kill every process and remove the firewall rules. The files stay."""
        processes.kill_all(self.machines)
        for machine in self.machines.values():
            machine.power_off()
            self._imds_listener.close(machine.address)
        self.machines.clear()
        self.servers.close()
        self.firewall.close()
