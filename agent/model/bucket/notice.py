"""`assembly/notices/i-….json`: why an instance has no usable certificate. No agent acts on it.

With `http.tls`, the agent's port needs a certificate too. So an agent without one cannot be asked what is wrong, and
writes a notice for `status` instead. A notice lapses by S3's clock unless its agent writes it again.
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
    """What gets an instance its certificate. A notice has this code and no advice, so it cannot plant a command."""

    ALLOW = "allow"  # AWS denies a call
    CONNECT = "connect"  # Parameter Store does not answer
    RESTORE_CA = "restore-ca"
    REPLACE_CA = "replace-ca"  # it has expired
    INSTALL_FILES = "install-files"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class Notice:
    """One instance's lack of a usable certificate."""

    instance: str
    fault: str  # what is wrong with its TLS files; "": it has no certificate at all
    obstacle: str = ""  # why its agent cannot issue new ones; "": none is known
    remedy: str = Remedy.OTHER.value  # a `Remedy`, or one of a later version

    def to_json(self) -> str:
        return dump(
            instance=self.instance, fault=clipped(self.fault), obstacle=clipped(self.obstacle), remedy=self.remedy
        )

    @staticmethod
    def in_force(text: str) -> Notice | None:
        """Return the notice, or None if it was withdrawn or is invalid. The caller checks whether it has lapsed."""
        with suppress(ValueError):
            doc = Document(text)
            # In `WITHDRAWN`, the fault is no text, so this raises too.
            fault, obstacle = clipped(doc.text("fault")), clipped(doc.text("obstacle"))
            return Notice(doc.name("instance"), fault, obstacle, doc.name("remedy"))
        return None
