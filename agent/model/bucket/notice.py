"""`assembly/notices/i-….json`: why an instance cannot start etcd, or has no usable certificate. No agent acts on it.

Such an agent may be impossible to ask: with `http.tls` its port needs a certificate too, and an operator may have
neither a route nor a login. A notice lapses by S3's clock unless its agent writes it again.
"""

from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum

from agent.model.documents import Document, dump
from agent.model.limits import clipped

LAPSES_AFTER = timedelta(minutes=1)

WITHDRAWN = dump(fault=None)
"""The document that replaces a notice which no longer applies. An instance may not delete the object."""


class Remedy(StrEnum):
    """What ends the cause. A notice has this code and no advice, so it cannot plant a command."""

    ALLOW = "allow"  # AWS denies a call
    CONNECT = "connect"  # Parameter Store does not answer
    RESTORE_CA = "restore-ca"
    REPLACE_CA = "replace-ca"  # it has expired
    INSTALL_FILES = "install-files"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class Notice:
    """Why one instance has no usable certificate or, with an `entry`, what else keeps its etcd from working."""

    instance: str
    fault: str  # what is wrong with its TLS files; "": it has no certificate at all, or the cause is another
    obstacle: str = ""  # why its agent cannot issue new ones, or that other cause; "": none is known
    remedy: str = Remedy.OTHER.value  # a `Remedy`, or one of a later version
    entry: str = ""  # the runbook's entry for that other cause
    cannot_use_ca: bool = False  # it has found the CA, which is refused to it or invalid; a retry does not end that

    @property
    def lacks_certificate(self) -> bool:
        return not self.entry

    @property
    def cause(self) -> str:
        return "; ".join(filter(None, (self.fault, self.obstacle)))

    @property
    def kind(self) -> tuple[str, str]:
        """What stays the same while one cause lasts. The texts may change with each attempt."""
        return self.entry, self.remedy

    def to_json(self) -> str:
        subject = {"fault": clipped(self.fault)} if self.lacks_certificate else {"entry": self.entry}
        return dump(
            instance=self.instance,
            **subject,
            obstacle=clipped(self.obstacle),
            remedy=self.remedy,
            cannot_use_ca=self.cannot_use_ca,
        )

    @staticmethod
    def in_force(text: str) -> Notice | None:
        """Return the notice, or None if it was withdrawn or is invalid. The caller checks whether it has lapsed."""
        with suppress(ValueError):
            doc = Document(text)
            # In `WITHDRAWN`, the fault is no text, so this raises too.
            fault, entry = ("", doc.name("entry")) if doc.has("entry") else (clipped(doc.text("fault")), "")
            obstacle = clipped(doc.text("obstacle"))
            cannot_use_ca = doc.has("cannot_use_ca") and doc.flag("cannot_use_ca")  # 0.8.0 has stored none
            return Notice(doc.name("instance"), fault, obstacle, doc.name("remedy"), entry, cannot_use_ca)
        return None
