"""Reads and appends to the ledgers of kept volumes (`agent.model.bucket.kept_volumes`)."""

import re
from dataclasses import replace

from agent.aws.objects import Objects
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.faults import Unavailable
from agent.model.ids import VOLUME_ID
from agent.model.known import UnknownReason

VOLUMES = "generations/volumes/"
ENTRY = re.compile(rf"{VOLUMES}({VOLUME_ID})/\d{{6}}\.json")


class VolumeLedger:
    """One listing shows each volume's last entry. Entries never change, so each is fetched once."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._fetched: dict[str, VolumeEntry] = {}  # the entries of the last read, by key

    def read(self) -> Ledger:
        """Return each volume's last entry, with its age."""
        # The listing is sorted, so a volume's later entry replaces its earlier ones.
        last = {match[1]: stored for stored in self._objects.listed(VOLUMES) if (match := ENTRY.fullmatch(stored.key))}
        listed = [last[volume] for volume in sorted(last)]

        known = self._fetched  # read it once: another thread may replace it
        new_keys = [stored.key for stored in listed if stored.key not in known]
        entries = known | dict(zip(new_keys, self._objects.in_parallel(self._entry, new_keys), strict=True))
        self._fetched = {stored.key: entries[stored.key] for stored in listed}

        return tuple(replace(entries[stored.key], age_seconds=stored.age_seconds) for stored in listed)

    def _entry(self, key: str) -> VolumeEntry:
        entry = self._objects.read(key, VolumeEntry.from_json)
        where = self._objects.root + key
        if entry is None:
            raise Unavailable(UnknownReason.FAILED, f"{where} is listed but does not exist")
        if VOLUMES + entry.key != key:
            raise Unavailable(UnknownReason.MALFORMED, f"{where} says it is entry {entry.number} of {entry.volume}")
        return entry

    def append(self, entry: VolumeEntry) -> bool:
        """Write the entry once. Return False if another entry has its number."""
        stored = self._objects.put_once(VOLUMES + entry.key, entry.to_json(), VolumeEntry.from_json)
        return stored is None or stored == entry
