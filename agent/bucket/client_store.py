"""Reads, replaces and deletes the records of clients' certificates (`agent.model.bucket.client_record`)."""

from __future__ import annotations

from agent.aws.objects import Objects, StoredObject
from agent.model.bucket.client_record import FOLDER, ClientPlace, ClientRecord, ClientRecords
from agent.model.faults import Refused, Unavailable
from agent.model.known import Unknown, UnknownReason

SETTLED_SECONDS = 2
"""S3's times are whole seconds, so a younger object could still be replaced by one with the same time."""


class ClientStore:
    """Only one thread at a time may call `records`."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._read: dict[tuple[str, object], ClientRecord] = {}  # by key and time of storing

    def records(self) -> ClientRecords:
        """Return all records. It takes one listing, and a read of each that has changed since the last call."""
        listed = self._listed()
        found = dict(zip(listed, self._objects.in_parallel(self._current, [*listed.values()]), strict=True))
        self._read = {
            (stored.key, stored.stored_at): record
            for place, stored in listed.items()
            if isinstance(record := found[place], ClientRecord) and stored.age_seconds >= SETTLED_SECONDS
        }
        return {place: record for place, record in found.items() if record is not None}

    def places(self) -> list[ClientPlace]:
        """Return the places that have a record, valid or not."""
        return list(self._listed())

    def _listed(self) -> dict[ClientPlace, StoredObject]:
        return {place: stored for stored in self._objects.listed(FOLDER) if (place := ClientPlace.in_key(stored.key))}

    def _current(self, stored: StoredObject) -> ClientRecord | Unknown | None:
        """A record that is invalid or refused hides no other. None: it was deleted after the listing."""
        try:
            return self._read.get((stored.key, stored.stored_at)) or self._objects.read(
                stored.key, ClientRecord.from_json
            )
        except Refused as refusal:
            return refusal.unknown
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED:
                raise
            return error.unknown

    def record(self, place: ClientPlace) -> ClientRecord | None:
        return self._objects.read(place.key, ClientRecord.from_json)

    def write(self, place: ClientPlace, record: ClientRecord) -> None:
        self._objects.put(place.key, record.to_json(), once=False)

    def delete(self, place: ClientPlace) -> None:
        self._objects.delete(place.key)
