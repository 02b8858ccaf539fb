"""Certificates of a lab whose members, agents and clients speak mutual TLS: an operator's files, or the agents' own.

With `tls.mode = "files"` all machines share the members' files, like a volume on which an operator rotates them.
The clients' certificate is always valid, so every refusal is caused by a member's certificate.
"""

import shutil
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from lab.client import Lab
from lab.etcd.members import ClientTls
from tests.kit.lab.harness import wait_until
from tests.kit.lab.recovery import on_machine
from tests.kit.lab.tls_files import SharedCertificates, possible_addresses
from tests.kit.tls_material import Authority, Pair

HOUR = timedelta(hours=1)


@dataclass(frozen=True)
class Certificates:
    """What an operator has: the authority, and the folder that every machine reads."""

    folder: Path
    addresses: tuple[str, ...]
    authority: Authority
    client: ClientTls

    @classmethod
    def settings(cls, folder: Path) -> dict[str, dict[str, str]]:
        """The agents', for files in a folder."""
        return {"tls": SharedCertificates.settings(folder)["tls"]}

    @classmethod
    def made(cls, lab: Lab, folder: Path, valid: timedelta = HOUR) -> Certificates:
        """For every machine that this lab may ever have."""
        folder.mkdir()
        authority = Authority(folder, "authority", valid)
        own = authority.issue("client")
        found = cls(folder, possible_addresses(lab), authority, ClientTls(authority.cert, own.cert, own.key))
        for prefix in ("", "peer-"):
            shutil.copy(authority.cert, folder / f"{prefix}ca.pem")
        found.renew(valid)
        return found

    def renew(self, valid: timedelta, prefixes: tuple[str, ...] = ("", "peer-")) -> None:
        """New ones for all members and agents, in place of those that they have; nothing is restarted for that."""
        for prefix in prefixes:
            self._put(self.authority.issue(f"{prefix}here", self.addresses, valid), f"{prefix}here")

    def _put(self, pair: Pair, name: str) -> None:
        """Each file is whole at every moment."""
        for source, suffix in ((pair.key, "key"), (pair.cert, "pem")):
            beside = self.folder / f"{name}.{suffix}.new"
            shutil.copy(source, beside)
            beside.replace(self.folder / f"{name}.{suffix}")


def issued(lab: Lab, folder: Path) -> ClientTls:
    """With `tls.mode = "ca"`: issue a client's certificate, as soon as an agent runs."""

    def is_issued() -> bool:
        instance = next((each for each in lab.instances() if each.agent_pid), None)
        if instance is None:
            return False
        return on_machine(lab, instance, "tls", "issue", "--client", "ledger", "--out", str(folder)).returncode == 0

    wait_until(is_issued, 60, "a client's certificate")
    return ClientTls(folder / "ca.crt", folder / "ledger.crt", folder / "ledger.key")
