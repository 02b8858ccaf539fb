"""`generations/settings/NNNNNN.json`: the settings that an agent publishes, so that commands work with `--cluster`.

No agent acts on them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from agent.model.aws.location import Location, location_field
from agent.model.documents import Document, dump


@dataclass(frozen=True, slots=True)
class Publication:
    """One agent's effective settings."""

    values: Mapping[str, Any]  # by dotted key, as TOML has them
    authorities: str  # the CAs by which a client verifies etcd's client port, as PEM; empty without TLS
    instance: str
    agent_version: str
    written_at: datetime
    location: Location | None = None  # of the instance
    edited_at: datetime | None = None  # when the instance's settings were last written to its files; None: unknown

    def says_the_same(self, other: Publication) -> bool:
        """Return whether both have the same content, whichever agent wrote them, and when."""
        return (self.values, self.authorities, self.location) == (other.values, other.authorities, other.location)

    def to_json(self) -> str:
        return dump(
            instance=self.instance,
            agent_version=self.agent_version,
            written_at=self.written_at.isoformat(),
            settings=dict(self.values),
            authorities=self.authorities,
            **location_field(self.location),
            **({} if self.edited_at is None else {"edited_at": self.edited_at.isoformat()}),
        )

    @classmethod
    def from_json(cls, text: str) -> Publication:
        doc = Document(text)
        return cls(
            instance=doc.name("instance"),
            agent_version=doc.name("agent_version"),
            written_at=doc.time("written_at"),
            values=doc.mapping("settings"),
            authorities=doc.text("authorities"),
            location=Location.within(doc),
            edited_at=None if doc.lacks("edited_at") else doc.time("edited_at"),
        )
