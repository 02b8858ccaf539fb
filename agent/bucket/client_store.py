"""Reads, replaces and deletes the records of the certificates that `tls issue` has made for etcd's clients.

etcd does not tell which certificates its clients present, so only these records can show an expiry ahead of time.
A *place* is a client's name together with the machine that uses its certificate. Each place has one record, of its last
certificate. These records have nothing to do with a generation's record.
"""

from agent.aws.objects import Objects, StoredObject
from agent.model.bucket.client_record import FOLDER, ClientPlace, ClientRecord, ClientRecords
from agent.model.faults import Refused, Unavailable
from agent.model.known import Unknown, UnknownReason

SETTLED_SECONDS = 2
"""Only a record of at least this age is cached.

The cache recognises an unchanged record by its time of storing, and S3's times are whole seconds. A younger record
could still be replaced within the same second, and the cache would then keep the old content.
"""


class ClientStore:
    """The objects below `clients/`. Only one thread at a time may call `records`."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._cache: dict[tuple[str, object], ClientRecord] = {}  # by key and time of storing

    def records(self) -> ClientRecords:
        """Return each place's record, or Unknown if it is invalid or denied. Only uncached records are downloaded."""
        listed = self._listed()
        current = dict(zip(listed, self._objects.in_parallel(self._current, [*listed.values()]), strict=True))

        # Build the cache anew, which drops replaced and deleted records. An Unknown is not cached, but read again.
        self._cache = {
            (stored.key, stored.stored_at): record
            for place, stored in listed.items()
            if isinstance(record := current[place], ClientRecord) and stored.age_seconds >= SETTLED_SECONDS
        }
        return {place: record for place, record in current.items() if record is not None}

    def places(self) -> list[ClientPlace]:
        """Return the places that have a record, valid or not."""
        return list(self._listed())

    def _listed(self) -> dict[ClientPlace, StoredObject]:
        return {place: stored for stored in self._objects.listed(FOLDER) if (place := ClientPlace.in_key(stored.key))}

    def _current(self, stored: StoredObject) -> ClientRecord | Unknown | None:
        """Return the listed record, from the cache if it is unchanged, or None if it was deleted after the listing.

        A record that is invalid or refused is Unknown, so that it hides no other.
        """
        try:
            cached = self._cache.get((stored.key, stored.stored_at))
            return cached or self._objects.read(stored.key, ClientRecord.from_json)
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
