"""Reads and appends to the ledgers of kept volumes (`agent.model.bucket.kept_volumes`)."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from agent.aws.objects import PARALLEL_READS, Objects, StoredObject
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
        self._fetched: dict[str, VolumeEntry] = {}

    def read(self) -> Ledger:
        last = {match[1]: each for each in self._objects.listed(VOLUMES) if (match := ENTRY.fullmatch(each.key))}
        listed = [last[volume] for volume in sorted(last)]
        if sum(each.key not in self._fetched for each in listed) < 2:
            found = tuple(map(self._entry, listed))
        else:
            with ThreadPoolExecutor(PARALLEL_READS, "ledger") as pool:
                found = tuple(pool.map(self._entry, listed))
        self._fetched = {VOLUMES + each.key: each for each in found}
        return found

    def _entry(self, listed: StoredObject) -> VolumeEntry:
        entry = self._fetched.get(listed.key) or self._objects.read(listed.key, VolumeEntry.from_json)
        where = self._objects.root + listed.key
        if entry is None:
            raise Unavailable(UnknownReason.FAILED, f"{where} is listed but does not exist")
        if VOLUMES + entry.key != listed.key:
            raise Unavailable(UnknownReason.MALFORMED, f"{where} says it is entry {entry.number} of {entry.volume}")
        return replace(entry, age_seconds=listed.age_seconds)

    def append(self, entry: VolumeEntry) -> bool:
        found = self._objects.put_once(VOLUMES + entry.key, entry.to_json(), VolumeEntry.from_json)
        return found is None or found == entry
