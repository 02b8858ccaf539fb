"""The files of `tls.mode = "files"` in a lab."""

import shutil
import subprocess
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from lab.client import Lab
from tests.kit.lab.recovery import QUICK
from tests.kit.tls_material import Authority


@dataclass(frozen=True)
class SharedCertificates:
    """TLS files that all machines of a lab share, and ways to break them.

    etcd reads its CA once, at its start. It reads certificates for every connection.
    """

    lab: Lab
    folder: Path
    name: str = "server"  # the certificates' common name, which etcd takes as the user

    @classmethod
    def settings(cls, folder: Path) -> dict[str, dict[str, str]]:
        names = {"ca": "ca.pem", "cert": "here.pem", "key": "here.key"}
        peers = {f"peer_{name}": str(folder / f"peer-{file}") for name, file in names.items()}
        return {
            **QUICK,
            "tls": {"mode": "files", **{name: str(folder / file) for name, file in names.items()}, **peers},
        }

    def make(self) -> None:
        """Write a CA and a certificate that is valid for every machine."""
        addresses = possible_addresses(self.lab)
        good = Authority(self.folder, "good")
        pair = good.issue(self.name, addresses)
        for prefix in ("", "peer-", "kept-"):
            self._put(good.cert, f"{prefix}ca.pem")
            self._put(pair.cert, f"{prefix}here.pem")
            self._put(pair.key, f"{prefix}here.key")
        old = good.issue("old", addresses, timedelta(minutes=-5))
        self._put(old.cert, "old.pem")
        self._put(old.key, "old.key")
        Authority(self.folder, "other")

    def _put(self, source: Path, name: str) -> None:
        """Replace a file atomically."""
        beside = self.folder / f"{name}.new"
        shutil.copy(source, beside)
        beside.replace(self.folder / name)

    def another_authority(self) -> None:
        self._put(self.folder / "other.pem", "ca.pem")

    def expired(self) -> None:
        self._put(self.folder / "old.key", "here.key")
        self._put(self.folder / "old.pem", "here.pem")

    def restore_files(self) -> None:
        for name in ("ca.pem", "here.pem", "here.key"):
            self._put(self.folder / f"kept-{name}", name)

    def etcdctl(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run etcdctl with its own valid files."""
        endpoints = ",".join(f"https://{address}:2379" for address in self.lab.addresses())
        files = [f"--{flag}={self.folder / f'kept-{name}'}" for flag, name in FILES.items()]
        etcdctl = Path(self.lab.status()["etcd"]).with_name("etcdctl")
        command = [str(etcdctl), f"--endpoints={endpoints}", *files, *words]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=30)


def possible_addresses(lab: Lab) -> tuple[str, ...]:
    """Return every address that a machine of this lab may have, and the one that Linux dials from."""
    block = lab.endpoint.split(".")[1]
    machines = (f"127.{block}.{zone}.{number}" for zone in (1, 2, 3) for number in range(10, 20))
    return ("127.0.0.1", *machines)


FILES = {"cacert": "ca.pem", "cert": "here.pem", "key": "here.key"}
