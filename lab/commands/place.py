"""Where a lab keeps what a real instance has at fixed paths and at localhost."""

import os
import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from agent.model.addresses import url_host
from lab.machines import sweep
from lab.machines.processes import MARK
from lab.spec import IMDS_PORT, STATE_DIR_VARIABLE

VARIABLES = (STATE_DIR_VARIABLE, MARK, "LAB_ADDRESS", "LAB_ETCD", "LAB_USER_HOME")
"""The environment variable of each field of `Place`."""


@dataclass(frozen=True)
class Place:
    """The instance that a command of `lab on` runs on."""

    lab: Path
    instance: str
    address: str
    etcd: str
    user_home: str

    @classmethod
    def here(cls) -> Place:
        """Return the place that `variables` put into this process's environment."""
        lab, *others = (os.environ[name] for name in VARIABLES)
        return cls(Path(lab), *others)

    def variables(self) -> dict[str, str]:
        return dict(zip(VARIABLES, map(str, vars(self).values()), strict=True))

    @property
    def folder(self) -> Path:
        """The machine's folder."""
        return self.lab / sweep.MACHINES / self.instance

    def translate(self, text: str, quote: Callable[[str], str] = shlex.quote) -> str:
        """Return shell text with the lab's paths and addresses in place of a real instance's."""
        host = url_host(self.address)
        replacements = {
            r"/var/lib/etcd": quote(str(self.folder / "disk")),
            r"/etc/etcd-asg-agent": quote(str(self.folder)),
            r"(?:localhost|127\.0\.0\.1):9379": f"{host}:9379",
            r"(?:localhost|127\.0\.0\.1):2379": f"{host}:2379",
            r"169\.254\.169\.254": f"{host}:{IMDS_PORT}",
            r"-o etcd -g etcd": f"-o {os.getuid()}",  # the lab has no user etcd
        }
        pattern = rf"(?<![\w.-])(?:{'|'.join(f'({replacement})' for replacement in replacements)})(?![\w.-])"
        return re.sub(pattern, lambda found: list(replacements.values())[(found.lastindex or 1) - 1], text)
