"""A machine: the folder, address and processes that stand in for one EC2 instance.

The agent is started as systemd would start it on a real instance, with no extra information. Powering off sends SIGKILL
to all processes at once. Only `wipe` erases the disk. With `volumes.kept`, the disk is a volume (`volume_units`).
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

lazy import tomli_w  # `completion` and `lab --help` import this module, also without the lab's libraries

import agent
from agent.model.addresses import url_host, url_of
from agent.tls.certificate_sets import STATE_DIRECTORY
from lab.addresses import group_id_of
from lab.aws.imds.server import Metadata
from lab.machines import processes
from lab.machines.volume_units import Devices, Step, VolumeUnits, date_from_an_earlier_boot
from lab.spec import IMDS_PORT, REGION, LabSpec

ETCD_PORT = 2379
PEER_PORT = 2380
HTTP_PORT = 9379
NO_RESTART = frozenset({0, 2})
"""The exit codes after which systemd does not restart the agent: a clean exit, and invalid settings."""


@dataclass
class Machine:
    """The state of one machine. Times are monotonic seconds."""

    instance: str
    address: str
    zone: str
    folder: Path
    endpoint: str
    spec: LabSpec
    metadata: Metadata
    user_settings: Mapping[str, Mapping[str, Any]] = frozendict()
    """The agent's settings from the instance's user data, by section."""
    etcd: str = "etcd"
    """The etcd binary of the image that the instance was launched from."""
    devices: Devices | None = None
    units: VolumeUnits | None = None
    """The units of the last boot. None: the machine does not keep its volume."""
    booted_with: Mapping[str, Mapping[str, Any]] = frozendict()
    """The agent's settings at the last boot, by section."""
    powered: bool = False
    frozen: bool = False
    agent_held: bool = False
    """Whether the agent must stay stopped: after `systemctl stop`, or an exit code in NO_RESTART."""
    start_at: float = 0.0
    agent: subprocess.Popen[bytes] | None = None
    starts: int = 0
    last_exit: int | None = None
    _log: Any = field(default=None, repr=False)

    @property
    def config(self) -> Path:
        """The agent's configuration file."""
        return self.folder / "config.toml"

    @property
    def disk(self) -> Path:
        """The agent's data root."""
        return self.folder / "disk"

    @property
    def keys(self) -> Path:
        """The agent's state directory for TLS keys, on the root volume."""
        return self.folder / STATE_DIRECTORY

    @property
    def etcd_requires_tls(self) -> bool:
        tls = self.booted_with.get("tls", {})
        return "off" not in (tls.get("mode", "off"), tls.get("also"))

    @property
    def agent_has_tls(self) -> bool:
        return self.booted_with.get("http", {}).get("tls") is True

    # ---- power ----

    def power_on(self, now: float) -> None:
        """Boot the machine. The agent starts after the boot delay."""
        self.disk.mkdir(parents=True, exist_ok=True)
        settings = self.configuration()
        # As on AWS, an edit of the file outlasts a reboot.
        if settings != self.booted_with or not self.config.exists():
            self.config.write_text(tomli_w.dumps(settings))
        self.booted_with = settings
        date_from_an_earlier_boot(self.disk)
        self.powered, self.frozen, self.agent_held = True, False, False
        self.start_at = now + self.spec.pace.boot_s
        self.units = None
        if self.devices is not None and _is_kept(settings):
            self.units = VolumeUnits(self, self.devices, Path(settings["volumes"]["id_file"]))

    def power_off(self) -> None:
        """Kill every process at once, as a power failure does."""
        self.powered = self.frozen = False
        processes.kill_all([self.instance])
        self._reap()
        if self.units is not None:
            self.units.power_off()

    def wipe(self) -> None:
        """Erase the disk. The machine must be powered off."""
        assert not self.powered
        shutil.rmtree(self.disk, ignore_errors=True)
        if self.devices is not None and self.units is not None and self.units.volume:
            self.devices.folders.erase(self.units.volume)

    def lose_root_volume(self) -> None:
        """Erase what the agent keeps on the root volume. The machine must be powered off."""
        assert not self.powered
        shutil.rmtree(self.keys, ignore_errors=True)
        self.config.unlink(missing_ok=True)

    # ---- the agent ----

    def tick(self, now: float) -> None:
        """Notice whether the agent exited, and start it when it is due."""
        if self.agent is not None and self.agent.poll() is not None:
            self._note_exit(now)
        if self.units is not None:
            if not self.frozen:
                self.units.tick(now)
            if self.units.step is not Step.MOUNTED:
                return
        if self.powered and self.agent is None and not self.agent_held and now >= self.start_at:
            self._start_agent()

    def _note_exit(self, now: float) -> None:
        assert self.agent is not None
        self.last_exit = self.agent.returncode
        self.agent = None
        self.start_at = now + self.spec.pace.agent_restart_s
        if self.last_exit in NO_RESTART:
            self.agent_held = True

    def _start_agent(self) -> None:
        command = [part.format(config=self.config, folder=self.folder) for part in self.spec.agent_command]
        self.keys.mkdir(mode=0o700, exist_ok=True)
        self.agent = self.spawn(command, "agent.log", STATE_DIRECTORY=str(self.keys))
        self.starts += 1

    def spawn(self, command: list[str], log_name: str, **variables: str) -> subprocess.Popen[bytes]:
        """Start a process of this machine, and append its output to a log in the machine's folder."""
        with (self.folder / log_name).open("ab") as log:
            return subprocess.Popen(
                command,
                cwd=self.folder,
                env=self.environment() | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                **own_group(self.address),
            )

    def kill_agent(self, number: signal.Signals) -> bool:
        """Send a signal to the agent process only. Return whether it was running."""
        return self.agent is not None and processes.send(self.agent.pid, number)

    def hold_agent(self) -> None:
        """Send SIGTERM to the agent and keep it stopped."""
        self.agent_held = True
        self.kill_agent(signal.SIGTERM)

    def release_agent(self, now: float) -> None:
        """Start the agent again."""
        self.agent_held = False
        self.start_at = now

    def _reap(self) -> None:
        if self.agent is not None:
            self.agent.wait()
            self.last_exit = self.agent.returncode
            self.agent = None

    # ---- etcd ----

    def etcd_pids(self) -> tuple[int, ...]:
        """Return the machine's etcd processes, recognized by the name of its etcd binary."""
        name = Path(self.etcd).name[:15]
        return tuple(process.pid for process in processes.marked([self.instance]) if process.name == name)

    def kill_etcd(self, number: signal.Signals) -> int:
        """Send a signal to etcd only. Return how many processes received it."""
        return sum(processes.send(pid, number) for pid in self.etcd_pids())

    # ---- the whole machine ----

    def freeze(self) -> None:
        """Suspend every process. Their connections stay open."""
        processes.signal_all([self.instance], signal.SIGSTOP)
        self.frozen = True

    def thaw(self) -> None:
        """Resume every process."""
        processes.signal_all([self.instance], signal.SIGCONT)
        self.frozen = False

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend every process during the block, so that the disk does not change."""
        was_frozen = self.frozen
        self.freeze()
        try:
            yield
        finally:
            if not was_frozen:
                self.thaw()

    # ---- the agent's environment and settings ----

    def environment(self) -> dict[str, str]:
        """Return the environment of a real instance's unit, plus the two endpoints and the machine's marker."""
        variables = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(self.folder),
            "LANG": "C.UTF-8",
            "PYTHONUNBUFFERED": "1",
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": url_of("http", self.address, IMDS_PORT),
            processes.MARK: self.instance,
            **_import_path(),
        }
        return variables | dict(self.spec.environment)

    def configuration(self) -> dict[str, dict[str, Any]]:
        """Return the agent's settings: the lab's defaults, overridden by the user data and then by the spec."""
        sections: dict[str, dict[str, Any]] = {
            "cluster": {"name": self.spec.cluster},
            "discovery": {"tags": {"etcd-cluster": self.spec.cluster}},
            "storage": {"bucket": self.spec.bucket, "prefix": self.spec.prefix},
            "etcd": {
                "binary": self.etcd,
                "data_root": str(self.disk),
                "supervisor": "process",
                "client_port": ETCD_PORT,
                "peer_port": PEER_PORT,
            },
            "tls": {"mode": "off"},
            "http": {"listen": f"{url_host(self.address)}:{HTTP_PORT}"},
        }
        for name, values in (*self.user_settings.items(), *self.spec.settings.items()):
            sections[name] = sections.get(name, {}) | dict(values)
        if _is_kept(sections):
            sections["volumes"]["id_file"] = str(self.folder / "run" / "volume")
        return sections


def _is_kept(settings: Mapping[str, Mapping[str, Any]]) -> bool:
    return settings.get("volumes", {}).get("kept") is True


def own_group(address: str) -> dict[str, Any]:
    """Return the Popen arguments for the machine's group ID, by which the firewall recognizes it. Needs root."""
    return {"group": group_id_of(address), "extra_groups": []} if os.geteuid() == 0 else {}


def _import_path() -> dict[str, str]:
    """Return the PYTHONPATH that lets a machine import a checkout that is not installed."""
    root = Path(agent.__file__).resolve().parent.parent
    if root.name == "site-packages" or str(root) in (entry for entry in sys.path if "site-packages" in entry):
        return {}
    return {"PYTHONPATH": str(root)}
