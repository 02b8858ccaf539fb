"""Reads and appends to the published settings, from which a command with `--cluster` takes the cluster's settings.

The settings are a series of numbered entries, and only the entry with the highest number counts. An entry also has the
`authorities`: the CAs by which a command verifies etcd. No agent acts on an entry.
"""

import re
from dataclasses import replace
from functools import partial

from agent.aws.objects import Objects
from agent.model.bucket.publication import Publication
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.known import Unknown, UnknownReason

FOLDER = "generations/settings/"
ENTRY = re.compile(rf"{FOLDER}(\d{{6}}|[1-9]\d{{6,}})\.json")  # only the spelling of `_key`: no extra leading zeros


class Publications:
    """The numbered entries below `generations/settings/`.

    Each is written once, like everything below `generations/`, so a role needs no further permission.
    """

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._written: dict[int, Publication] = {}  # by number; it has only the last entry that this process wrote

    def newest(self) -> Publication | None:
        """Return None if no agent has published. Raise Unavailable if the newest entry is invalid."""
        number = self._last_number()
        return self._entry(number) if number else None

    def last(self, count: int) -> list[Publication | Unknown]:
        """Return the newest entries, oldest first, with an Unknown for each that cannot be read."""
        numbers = sorted(self._numbers())[-count:]
        return list(self._objects.in_parallel(lambda number: try_read(partial(self._entry, number)), numbers))

    def publish(self, publication: Publication, *, only_first: bool = False) -> bool:
        """Append the entry unless the newest says the same. Return whether it was written.

        Only the leader's agent may replace published settings. Every other agent passes `only_first`, and then writes
        in only two cases:

        - There is no entry yet. So `--cluster` also works for a cluster that cannot form, and never has a leader.
        - The newest entry has the same settings, and lacks only the CAs.
        """
        number = self._last_number()  # 0: there is no entry
        if number and only_first and not self._adds_authorities(number, publication):
            return False
        if number and not only_first and self._says_the_same(number, publication):
            return False

        stored = self._objects.put_once(_key(number + 1), publication.to_json(), Publication.from_json)
        if stored is None:
            self._written = {number + 1: publication}
            return True

        # The number is taken: by another agent, or by this very write, if its reply was lost. Only in the latter case
        # is `stored` equal in all fields, which include the writer and the time. If another agent's different settings
        # have taken the number, the leader's agent gets an error, so that it tries again.
        if only_first or stored.says_the_same(publication):
            return stored == publication
        raise Unavailable(UnknownReason.FAILED, "another agent has published other settings at the same time")

    def _adds_authorities(self, number: int, publication: Publication) -> bool:
        """Return whether the entry with this number has no CAs, and that is all by which the publication differs."""
        newest = try_read(partial(self._entry, number)) if publication.authorities else None
        return isinstance(newest, Publication) and newest.says_the_same(replace(publication, authorities=""))

    def _says_the_same(self, number: int, publication: Publication) -> bool:
        """Return whether the entry with this number says the same as the publication.

        An entry that is invalid, or encrypted with a key that was given up, counts as different. So a readable entry
        is written after it.
        """
        try:
            return self._entry(number).says_the_same(publication)
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED:
                raise
        except Refused:
            # The entry cannot be read, but this process may have written it. If so, compare with the remembered copy.
            # Otherwise an agent that may write but not read would add an entry at every check.
            return number in self._written and self._written[number].says_the_same(publication)
        return False

    def _last_number(self) -> int:
        return max(self._numbers(), default=0)

    def _numbers(self) -> list[int]:
        return [int(match[1]) for key in self._objects.keys(FOLDER) if (match := ENTRY.fullmatch(key))]

    def _entry(self, number: int) -> Publication:
        entry = self._objects.read(_key(number), Publication.from_json)
        if entry is None:
            raise Unavailable(UnknownReason.FAILED, f"{self._objects.root}{_key(number)} is listed but does not exist")
        return entry


def _key(number: int) -> str:
    return f"{FOLDER}{number:06d}.json"
