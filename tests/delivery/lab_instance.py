"""A booted machine in the place of a lab's instance: its configuration, and what its agent has done."""

import json
import tomllib
from pathlib import Path

import tomli_w

from lab.client import Instance, Lab
from lab.spec import IMDS_PORT, REGION
from tests.delivery.booted import Booted
from tests.delivery.units import AGENT, ETCD
from tests.kit.manual.pages import Block

TO_THE_LAB = """\
[Service]
Environment=AWS_REGION={region} AWS_ENDPOINT_URL={endpoint} AWS_EC2_METADATA_SERVICE_ENDPOINT=http://{address}:{port}
"""
DROP_IN = f"""\
{TO_THE_LAB}\
# A stuck loop is to be noticed while a test waits for it.
WatchdogSec=15
TimeoutAbortSec=5
"""


def configure(root: Path, lab: Lab, instance: Instance, **etcd: int) -> None:
    """What user data would write on this instance, and the way to the emulated AWS."""
    sections = tomllib.loads((instance.folder / "config.toml").read_text())
    sections["etcd"] = etcd
    (root / "etc/etcd-asg-agent/config.toml").write_text(tomli_w.dumps(sections))
    drop_in = root / f"etc/systemd/system/{AGENT}.d/lab.conf"
    drop_in.parent.mkdir(exist_ok=True)
    drop_in.write_text(DROP_IN.format(region=REGION, endpoint=lab.endpoint, address=instance.address, port=IMDS_PORT))


def pid(machine: Booted, unit: str) -> int:
    return int(machine.show(unit, "MainPID"))


def serves(machine: Booted) -> bool:
    return pid(machine, ETCD) > 0 and "no action is needed" in machine.show(AGENT, "StatusText")


def way_to(lab: Lab, instance: Instance) -> list[str]:
    """Return the variables with which the unit's drop-in names the emulated AWS."""
    text = TO_THE_LAB.format(region=REGION, endpoint=lab.endpoint, address=instance.address, port=IMDS_PORT)
    return text.partition("Environment=")[2].split()


def type_on(machine: Booted, lab: Lab, block: Block) -> str:
    """Run a page's block as root, and return its output."""
    return machine.run("env", *way_to(lab, lab.instances()[0]), "bash", "-euo", "pipefail", "-c", block.script).stdout


def identity_on(machine: Booted) -> dict[str, object]:
    read: dict[str, object] = json.loads(machine.run("cat", "/var/lib/etcd/identity.json").stdout)
    return read


IN_A_CONTAINER = """\
# With any of these the container's boot ID, which systemd-nspawn mounts over the host's, would not be seen.
ProtectControlGroups=no
ProtectKernelTunables=no
ProtectProc=default
"""
