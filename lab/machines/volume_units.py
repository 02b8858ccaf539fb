"""What systemd's units do with a kept volume on a real instance, for one machine of the lab.

    at boot                  `volumes attach`, again until it succeeds; the mount; then the agent may start
    on `handover-BOOT`       `volumes detach --dry-run`; then stop the agent and etcd, unmount, `volumes detach`

Both commands are the agent's own. The lab has no filesystem to create, so it does not run `new-volume`.
"""

import secrets
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Protocol

from agent.host import history_file
from agent.model.faults import CallError
from agent.tls.certificate_sets import current_set
from lab.aws.ec2.volume_folders import VolumeFolders
from lab.machines import processes
from lab.spec import LabSpec

LOG = "volumes.log"
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
INVALID_SETTINGS = 2
"""The exit code after which systemd does not run a command again."""
STOP_WITHIN_S = 60.0
"""The time that the agent's unit has for a stop. SIGKILL follows."""


def date_from_an_earlier_boot(disk: Path) -> None:
    """Give the disk's sign of life another boot ID than this computer's, which all machines share."""
    if (sign := history_file.read_sign(disk)) is not None:
        with suppress(CallError):  # a test may have filled the disk
            history_file.write_sign(disk, replace(sign, boot_id=secrets.token_hex(16)))


class Step(StrEnum):
    """Where the units of a machine are."""

    ATTACHING = "attaching"
    MOUNTING = "mounting"
    MOUNTED = "mounted"
    STOPPING = "stopping"
    DETACHING = "detaching"
    ENDED = "ended"


@dataclass(frozen=True)
class Devices:
    """What a machine sees of EBS."""

    folders: VolumeFolders
    attached_to: Callable[[str], str | None]
    """Maps a volume ID to the instance that has its block device."""


class Host(Protocol):
    """What the units need of their machine."""

    instance: str
    spec: LabSpec
    start_at: float
    agent: subprocess.Popen[bytes] | None

    @property
    def config(self) -> Path: ...
    @property
    def disk(self) -> Path: ...
    @property
    def keys(self) -> Path: ...
    def spawn(self, command: list[str], log_name: str) -> subprocess.Popen[bytes]: ...
    def kill_agent(self, number: signal.Signals) -> bool: ...


class VolumeUnits:
    """The units of one boot. Times are monotonic seconds."""

    def __init__(self, machine: Host, devices: Devices, id_file: Path) -> None:
        self._machine = machine
        self._devices = devices
        self._id_file = id_file
        self._boot = BOOT_ID.read_text().strip().replace("-", "")
        self._command: subprocess.Popen[bytes] | None = None
        self._due = machine.start_at
        self.step = Step.ATTACHING
        self.volume = ""
        """The volume that `volumes attach` named."""
        id_file.parent.mkdir(exist_ok=True)
        id_file.unlink(missing_ok=True)  # /run is empty after a boot

    @property
    def is_mounted(self) -> bool:
        return self._devices.folders.mounted_by(self.volume) == self._machine.instance

    def tick(self, now: float) -> None:
        """Take the next step if it is due."""
        if self.is_mounted and not self._has_device():  # detached by force: every read and write would fail
            self._kill_and_unmount()
            self.step = Step.ENDED
        if self.step is Step.ATTACHING and self._succeeded("attach", now):
            self.volume, self.step = self._id_file.read_text().strip(), Step.MOUNTING
        if self.step is Step.MOUNTING and self._has_device():
            self._mount()

        request = self._machine.disk / f"handover-{self._boot}"
        if self.step is Step.MOUNTED and request.exists() and self._succeeded("detach", now, "--dry-run"):
            self.step, self._due = Step.STOPPING, now + STOP_WITHIN_S
            self._machine.kill_agent(signal.SIGTERM)
        if self.step is Step.STOPPING and (self._machine.agent is None or now >= self._due):
            self._kill_and_unmount()
            self.step, self._due = Step.DETACHING, now
        if self.step is Step.DETACHING and self._succeeded("detach", now):
            self.step = Step.ENDED

    def power_off(self) -> None:
        """Unmount the volume. Every process of the machine is dead."""
        if self._command is not None:
            self._command.wait()
        if self.is_mounted:
            self._devices.folders.unmount(self.volume)
        self.step = Step.ENDED

    def _has_device(self) -> bool:
        return self._devices.attached_to(self.volume) == self._machine.instance

    def _succeeded(self, verb: str, now: float, *flags: str) -> bool:
        """Run `volumes VERB`, again after each failure. Return True once, when it has exited with 0."""
        if self._command is None:
            if now >= self._due:
                words = ("volumes", verb, *flags, "--config", str(self._machine.config))
                self._command = self._machine.spawn([sys.executable, "-m", "agent.cli", *words], LOG)
            return False

        code = self._command.poll()
        if code is not None:
            self._command, self._due = None, now + self._machine.spec.pace.agent_restart_s
        if code == INVALID_SETTINGS and self.step is not Step.MOUNTED:
            self.step = Step.ENDED

        return code == 0

    def _mount(self) -> None:
        disk = self._machine.disk
        if not self._devices.folders.mount(self.volume, self._machine.instance, disk):
            self.step = Step.ENDED
            return
        # All machines share this computer's boot ID. On AWS, files of an earlier boot carry another one.
        date_from_an_earlier_boot(disk)
        earlier = secrets.token_hex(16)
        for path in [*disk.glob(f"*{self._boot}*"), *disk.glob(f"scratch/*{self._boot}*")]:
            path.rename(path.with_name(path.name.replace(self._boot, earlier)))
        # On AWS the link has the same text on every instance, and leads to that instance's own root volume.
        if (link := current_set(disk)).is_symlink() and (target := link.readlink()).is_absolute():
            link.unlink()
            link.symlink_to(self._machine.keys / target.name)
        self.step = Step.MOUNTED

    def _kill_and_unmount(self) -> None:
        processes.kill_all([self._machine.instance])
        self._devices.folders.unmount(self.volume)
