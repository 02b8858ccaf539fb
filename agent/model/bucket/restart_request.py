"""`assembly/restart.json`: the request with which `restart` has one agent restart its etcd.

The request names one etcd process, so it acts at most once. It lapses by S3's clock unless the command writes it again,
so a command that was killed causes no later restart.
"""

from contextlib import suppress
from dataclasses import dataclass, field

from agent.model.documents import Document, dump
from agent.model.ids import Nonce
from agent.model.limits import clipped

LAPSES_AFTER_SECONDS = 30

WITHDRAWN = dump(process=None)
"""The document that replaces a withdrawn request, so that no role needs the permission to delete the object."""


@dataclass(frozen=True, slots=True)
class RestartRequest:
    """An operator's request to restart one etcd."""

    process: str  # see `Observation.process_name`
    who: str
    nonce: Nonce  # of the run of the command
    age_seconds: float = field(default=0.0, compare=False)  # by S3's clock

    def to_json(self) -> str:
        return dump(process=self.process, who=clipped(self.who), nonce=self.nonce)

    @staticmethod
    def in_force(text: str, age_seconds: float) -> RestartRequest | None:
        """Return the request, or None if it was withdrawn, has lapsed or is invalid."""
        with suppress(ValueError):
            doc = Document(text)
            request = RestartRequest(
                doc.text("process"), clipped(doc.text("who")), Nonce(doc.name("nonce")), age_seconds
            )
            return request if age_seconds <= LAPSES_AFTER_SECONDS else None
        return None
