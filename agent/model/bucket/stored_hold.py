"""`hold.json` with the fields that only commands use. Agents read only its `Hold`.

`recover` can stop a running cluster with a hold, and then replace it with a new generation. Meanwhile an operator's
`hold off` can bring the stopped cluster back. Only one of the two may happen, so commands change this object only by
compare-and-swap (`agent.cli.shared.hold_changes`). Such a *stop* has three stages:

1. `recover` sets the hold, with its nonce as `writer`. Any other change of the hold still cancels the command.
2. `recover` puts the new generation's record into the hold, as `decided`. From then on the stopped cluster cannot be
   brought back. The whole record is stored, so that another command can write it if `recover` is killed.
3. Once that record is in `generations/`, the hold is replaced, and `completed` keeps the record's nonce.

A command that cannot read the hold overwrites it at any stage, and so drops these three fields. So `recover` asks
`has_held_for` after it has written the record.
"""

from contextlib import suppress
from dataclasses import dataclass, field

from agent.model.arrivals import states_a_stop
from agent.model.bucket.generation import GenerationRecord
from agent.model.documents import Document, dump, load
from agent.model.hold import Hold, released

NO_OBJECT = ""
ANY_VERSION = None  # the ETag is unknown, so a write is unconditional


@dataclass(frozen=True, slots=True)
class StoredHold:
    """The content of `hold.json`, and the version that was read."""

    hold: Hold | None = None  # None: no hold is set
    writer: str = ""  # a nonce of the command that stops the cluster, or that completes the stop
    decided: GenerationRecord | None = None  # the record that replaces the stopped generation
    completed: str = ""  # the nonce of the last `decided` record that was written while its hold lasted (stage 3)
    # Who released the hold, why and when. It is written if `hold` is None, and is never read back.
    released_by: Hold | None = field(default=None, compare=False)
    version: str | None = field(default=NO_OBJECT, compare=False)  # the ETag, for the compare-and-swap

    @property
    def is_stop(self) -> bool:
        """Whether it is the hold of a `recover` that stops the cluster.

        A stop has only its reason if one of its fields is invalid, or if release 0.3.0 or older has stored it.
        """
        return self.hold is not None and (bool(self.writer) or states_a_stop(self.hold.why))

    def has_held_for(self, record: GenerationRecord) -> bool:
        """Return whether the stop's hold lasted until this record was written.

        If it did not, the stopped cluster may have come back and taken writes that the new generation lacks.
        The caller must have read the hold after the record was written.
        """
        return self.completed == record.nonce or (self.decided is not None and self.decided.nonce == record.nonce)

    def to_json(self) -> str:
        """Return the object as JSON. The caller must have set `hold` or `released_by`, with its `since`."""
        # The part that agents read: the hold, or else who has released it. Both have a `who`, a `why` and a `since`.
        last_change = self.hold or self.released_by
        assert last_change is not None
        assert last_change.since is not None
        if self.hold is None:
            for_agents = released(last_change.who, last_change.why, last_change.since)
        else:
            for_agents = last_change.to_json()

        # The part that only commands read. Empty fields are left out.
        of_stop = {
            "writer": self.writer,
            "decided": self.decided and self.decided.to_json(),
            "completed": self.completed,
        }
        return dump(**load(for_agents), **{key: value for key, value in of_stop.items() if value})

    @classmethod
    def from_json(cls, text: str, version: str | None) -> StoredHold:
        """Parse the object, whose ETag is `version`. This raises no ValueError.

        If a field of the stop is invalid, only the hold is returned. It then has no `decided` record, so that
        `hold off` can replace the object.
        """
        hold = Hold.from_json(text)
        with suppress(ValueError):
            doc = Document(text)
            writer, decided, completed = (
                "" if doc.lacks(key) else doc.text(key) for key in ("writer", "decided", "completed")
            )
            # Ignore `decided` if the hold is released (None), or invalid (which is read as a hold without `since`).
            record = GenerationRecord.from_json(decided) if decided and hold is not None and hold.since else None
            return cls(hold, writer, record, completed, version=version)
        return cls(hold, version=version)
