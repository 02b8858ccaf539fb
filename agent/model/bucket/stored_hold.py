"""`hold.json` as the commands change it, by compare-and-swap. Agents read only its `Hold`."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field

from agent.model.bucket.generation import GenerationRecord
from agent.model.documents import Document, dump, load
from agent.model.hold import Hold, released

STOP_REASON = "`recover --at` stops the cluster. If that command no longer runs, `hold off` brings the cluster back"
"""Released commands know the hold of a stop by this beginning, so that of `--from` and `--planned` has it too."""


@dataclass(frozen=True, slots=True)
class StoredHold:
    """Released commands write none of `writer`, `decided` and `completed`."""

    hold: Hold | None = None
    writer: str = ""  # a nonce of the command that stops the cluster, or that completes the stop
    decided: GenerationRecord | None = None  # replaces the stopped generation, which can no longer be brought back
    completed: str = ""  # the nonce of the last decided record that was written while its hold lasted
    released_by: Hold | None = field(default=None, compare=False)  # only written, in place of `hold`
    version: str | None = field(default="", compare=False)  # the ETag; "": no object; None: it cannot be read

    @property
    def is_stop(self) -> bool:
        """Whether it is the hold of a `recover` that stops the cluster."""
        return self.hold is not None and (bool(self.writer) or self.hold.why.startswith(STOP_REASON))

    def has_held_for(self, record: GenerationRecord) -> bool:
        """Return whether the stop lasted until this record was written. It must have been read after that write."""
        return self.completed == record.nonce or (self.decided is not None and self.decided.nonce == record.nonce)

    def to_json(self) -> str:
        stamp = self.hold or self.released_by
        assert stamp is not None
        assert stamp.since is not None
        plain = released(stamp.who, stamp.why, stamp.since) if self.hold is None else stamp.to_json()
        more = {"writer": self.writer, "decided": self.decided and self.decided.to_json(), "completed": self.completed}
        return dump(**load(plain), **{key: value for key, value in more.items() if value})

    @classmethod
    def from_json(cls, text: str, version: str | None) -> StoredHold:
        """An invalid document decides nothing, so that `hold off` can replace it."""
        hold = Hold.from_json(text)
        with suppress(ValueError):
            doc = Document(text)
            writer, decided, completed = (
                "" if doc.lacks(key) else doc.text(key) for key in ("writer", "decided", "completed")
            )
            record = GenerationRecord.from_json(decided) if decided and hold is not None and hold.since else None
            return cls(hold, writer, record, completed, version=version)
        return cls(hold, version=version)
