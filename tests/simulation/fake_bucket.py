"""The fake bucket client, with S3's conditional writes."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import lru_cache
from typing import TYPE_CHECKING, TypeVar

from agent.bucket.client import HANDOVER, RESTART
from agent.bucket.volume_ledger import VOLUMES
from agent.model.aws.location import Location
from agent.model.bucket.generation import Claim, Exclusion, FiledReport, Formed, GenerationRecord, Report
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.bucket.restart_request import WITHDRAWN, RestartRequest
from agent.model.bucket.sites import Settlement
from agent.model.bucket.snapshot import BAD, DATA, MANIFEST, ListedSnapshot, Manifest, RestoreTestRecord, SnapshotName
from agent.model.faults import Refused, Unavailable
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import BucketSound, BucketUnsound, BucketVerdict
from tests.simulation.fake_services import Fake

if TYPE_CHECKING:
    from tests.simulation.sim import Sim

T = TypeVar("T")
Objects = Mapping[str, tuple[str, datetime]]

CLUSTER = "prod"
RECORD = re.compile(r"generations/(?!000000)\d{6}\.json")

volume_entry_of = lru_cache(512)(VolumeEntry.from_json)
report_of, manifest_of = lru_cache(512)(Report.from_json), lru_cache(512)(Manifest.from_json)
"""Cached, because parsing these frozen values would take most of the simulation's time."""


class SimBucket(Fake):
    name = "s3"

    def read(self) -> None:
        self.agent.s3.call()
        super().read()

    def write(self, effect: Callable[[], None]) -> None:
        self.agent.s3.call()
        self.agent.s3.wait()
        super().write(effect)

    def _once(
        self,
        key: str,
        text: str,
        parse: Callable[[str], T],
        is_ours: Callable[[T], bool],
        landed: Callable[[], None] = lambda: None,
    ) -> bool:
        """Write with `If-None-Match`, and return whether this write won. After a 412 or no reply, read it back."""
        taken: list[str] = []

        def effect() -> None:
            if key in self.agent.objects and self.sim.honours_preconditions:
                taken.append(key)
            else:
                self.agent.objects[key] = (text, self.sim.now)
                landed()

        try:
            self.write(effect)
        except Unavailable:
            found = self._read(key, parse)
            if found is None:
                raise  # it may still land
            return is_ours(found)
        if not taken:
            return True
        found = self._read(key, parse)
        if found is None:
            raise Unavailable(UnknownReason.FAILED, f"{key} exists, but was not found")
        return is_ours(found)

    def _get(self, key: str) -> str | None:
        self.read()
        if key in self.sim.archived:
            raise Refused(f"{key}: InvalidObjectState", UnknownReason.OURS)
        found = self.agent.objects.get(key)
        return None if found is None else found[0]

    def _read(self, key: str, parse: Callable[[str], T]) -> T | None:
        text = self._get(key)
        return None if text is None else _parsed(key, text, parse)

    def _right_below(self, prefix: str) -> list[str]:
        self.read()
        return [key for key in sorted(self.agent.objects) if key.startswith(prefix) and "/" not in key[len(prefix) :]]

    def _below(self, prefix: str, parse: Callable[[str], T]) -> list[tuple[str, T, float]]:
        """Return each document with its key and age. Each costs one request."""
        found = []
        for key in [each for each in self._right_below(prefix) if each.endswith(".json")]:
            self.agent.s3.call()
            if key in self.agent.objects:
                text, at = self.agent.objects[key]
                found.append((key, _parsed(key, text, parse), self._age(at)))
        return found

    def _age(self, at: datetime) -> float:
        return (self.sim.now - at).total_seconds()

    def verdict(self) -> BucketVerdict:
        self.agent.s3.call(2)  # the probe, twice; then the lifecycle rules
        self.read()
        return BucketSound() if self.sim.honours_preconditions else BucketUnsound("ignores them", "use S3")

    # ---- generations

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None:
        newest = self._newest_listed() if after is None else after
        while newest is not None:
            successor = self._successor(newest)
            if successor is None:
                return newest
            newest = successor
        return None

    def _successor(self, record: GenerationRecord) -> GenerationRecord | None:
        try:
            return self._record(record.successor)
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED or max(self._numbers(), default=0) <= record.successor:
                raise
        return self._newest_listed()

    def _numbers(self) -> list[GenerationNumber]:
        return [GenerationNumber(int(key[12:18])) for key in self._right_below("generations/") if RECORD.fullmatch(key)]

    def newest_records(self) -> tuple[GenerationRecord | None, Mapping[GenerationNumber, Unknown]]:
        invalid = {}
        for number in reversed(self._numbers()):
            try:
                return self._record(number), invalid
            except Unavailable as error:
                if error.unknown.why is not UnknownReason.MALFORMED:
                    raise
                invalid[number] = error.unknown
        return None, invalid

    def records(self, generations: Collection[GenerationNumber]) -> tuple[GenerationRecord, ...]:
        listed = self._right_below("generations/") if generations else ()
        found = []
        for generation in sorted(each for each in generations if f"generations/{each:06d}.json" in listed):
            try:
                found.append(self._record(generation))
            except Unavailable as error:
                if error.unknown.why is not UnknownReason.MALFORMED:
                    raise
        return tuple(filter(None, found))

    def _newest_listed(self) -> GenerationRecord | None:
        numbers = self._numbers()
        return self._record(max(numbers)) if numbers else None

    def _record(self, generation: GenerationNumber) -> GenerationRecord | None:
        record = self._read(key := f"generations/{generation:06d}.json", GenerationRecord.from_json)
        if record is not None and (record.number, record.cluster) != (generation, CLUSTER):
            raise Unavailable(UnknownReason.MALFORMED, f"{key} says it is {record.generation} of {record.cluster}")
        return record

    def create_generation(self, record: GenerationRecord) -> bool:
        self.sim.archive_promises.decided_at[record.nonce] = self.agent.round_began
        if self.agent.shipper is None:
            self.sim.archive_promises.decided_blindly.add(record.nonce)
        return self._once(
            f"generations/{record.number:06d}.json",
            record.to_json(),
            GenerationRecord.from_json,
            lambda found: found.nonce == record.nonce,
            lambda: self.sim.generation_begins(record),
        )

    def claim(self, generation: GenerationNumber, instance: InstanceId) -> Claim | None:
        return self._read(f"generations/{generation:06d}/claims/{instance}.json", Claim.from_json)

    def write_claim(self, generation: GenerationNumber, claim: Claim) -> bool:
        key = f"generations/{generation:06d}/claims/{claim.instance}.json"
        return self._once(key, claim.to_json(), Claim.from_json, claim.__eq__)

    def formed(self, generation: GenerationNumber) -> Formed | None:
        return self._read(f"generations/{generation:06d}/formed.json", Formed.from_json)

    def write_formed(self, generation: GenerationNumber, formed: Formed) -> bool:
        key = f"generations/{generation:06d}/formed.json"
        return self._once(key, formed.to_json(), Formed.from_json, formed.__eq__)

    def location(self, generation: GenerationNumber) -> Location | None:
        return self._read(f"generations/{generation:06d}/location.json", Location.from_json)

    def write_location(self, generation: GenerationNumber, location: Location) -> bool:
        key = f"generations/{generation:06d}/location.json"
        return self._once(key, location.to_json(), Location.from_json, location.__eq__)

    def settlement(self, generation: GenerationNumber) -> Settlement | None:
        return self._read(f"generations/{generation:06d}/old-site.json", Settlement.from_json)

    def exclusions(self, generation: GenerationNumber) -> tuple[Exclusion, ...]:
        found = self._below(f"generations/{generation:06d}/excluded/", Exclusion.from_json)
        return tuple(_signed(key, each, InstanceId(each.key.removesuffix(".json"))) for key, each, _ in found)

    def exclude(self, generation: GenerationNumber, exclusion: Exclusion) -> bool:
        key = f"generations/{generation:06d}/excluded/{exclusion.key}"
        return self._once(key, exclusion.to_json(), Exclusion.from_json, exclusion.__eq__)

    def volumes(self) -> Ledger:
        self.read()
        return ledger(self.sim, self.agent.objects)

    def write_volume_entry(self, entry: VolumeEntry) -> bool:
        return self._once(VOLUMES + entry.key, entry.to_json(), VolumeEntry.from_json, entry.__eq__)

    def hold(self) -> Hold | None:
        text = self._get("hold.json")
        return None if text is None else Hold.from_json(text)

    def restart_request(self) -> RestartRequest | None:
        text = self._get(RESTART)
        return None if text is None else RestartRequest.in_force(text, self._age(self.agent.objects[RESTART][1]))

    def request_restart(self, request: RestartRequest | None) -> None:
        text = WITHDRAWN if request is None else request.to_json()
        self.write(lambda: self.agent.objects.update({RESTART: (text, self.sim.now)}))

    def handover(self) -> Handover | None:
        return next((each for _, each, _ in reversed(self._below(HANDOVER, Handover.from_json))), None)

    def write_handover(self, entry: Handover) -> bool:
        return self._once(f"{HANDOVER}{entry.number:06d}.json", entry.to_json(), Handover.from_json, entry.__eq__)

    # ---- reports

    def reports(self, generation: GenerationNumber) -> tuple[FiledReport, ...]:
        found = self._below(f"assembly/{generation:06d}/", report_of)
        return tuple(FiledReport(_signed(key, each, each.instance), age) for key, each, age in found)

    def report(self, generation: GenerationNumber, instance: InstanceId) -> Report | None:
        return self._read(f"assembly/{generation:06d}/{instance}.json", report_of)

    def each_report(self, generation: GenerationNumber) -> tuple[FiledReport | Unknown, ...]:
        found: list[FiledReport | Unknown] = []
        for key, text, age in self._below(f"assembly/{generation:06d}/", str):
            try:
                report = _parsed(key, text, report_of)
                found.append(FiledReport(_signed(key, report, report.instance), age))
            except Unavailable as error:
                found.append(error.unknown)
        return tuple(found)

    def file_report(self, generation: GenerationNumber, report: Report) -> None:
        key = f"assembly/{generation:06d}/{report.instance}.json"
        self.write(lambda: self.agent.objects.update({key: (report.to_json(), self.sim.now)}))

    # ---- snapshots

    def snapshots(self) -> tuple[ListedSnapshot, ...]:
        self.read()
        return self.listing()

    def listing(self) -> tuple[ListedSnapshot, ...]:
        return listing(self.sim, self.agent.objects)

    def manifest(self, name: SnapshotName) -> Manifest | None:
        found = self._read(name.manifest_key, manifest_of)
        if found is not None and (found.name, found.cluster) != (name, CLUSTER):
            raise Unavailable(
                UnknownReason.MALFORMED, f"{name.manifest_key} says it is {found.name} of {found.cluster}"
            )
        return found

    def mark_bad(self, name: SnapshotName, why: str) -> None:
        """Write the mark unless there is one. A lost reply is not followed by a read."""

        def effect() -> None:
            self.agent.objects.setdefault(name.bad_key, (why, self.sim.now))

        self.write(effect)

    def why_bad(self, name: SnapshotName) -> str | None:
        return self._get(name.bad_key)

    def expire(self, names: Sequence[SnapshotName]) -> None:
        def effect() -> None:
            self.sim.promises.at_expiry(names)
            for key in (
                key for name in names for key in (name.manifest_key, name.data_key, name.bad_key, name.undone_key)
            ):
                if key in self.agent.objects:
                    self.sim.versions.setdefault(key, self.agent.objects.pop(key))

        self.agent.s3.call(3 * len(names) - 1)  # one request for each object
        self.write(effect)

    def last_restore_test(self) -> RestoreTestRecord | None:
        self.read()
        keys = [key for key in sorted(self.agent.objects) if key.startswith("drills/")]
        if not keys:
            return None
        at, newest = max((self.agent.objects[key][1], key) for key in keys)
        record = self._read(newest, RestoreTestRecord.from_json)
        return None if record is None else replace(record, age_seconds=self._age(at))


def ledger(sim: Sim, objects: Objects) -> Ledger:
    found = (objects[key] for key in sorted(each for each in objects if each.startswith(VOLUMES)))
    last = {volume_entry_of(text).volume: (text, at) for text, at in found}
    return tuple(
        replace(volume_entry_of(text), age_seconds=(sim.now - at).total_seconds()) for text, at in last.values()
    )


def listing(sim: Sim, objects: Objects) -> tuple[ListedSnapshot, ...]:
    return tuple(_listed(sim, objects, name) for name in sim.snapshot_names(objects))


def _listed(sim: Sim, objects: Objects, name: SnapshotName) -> ListedSnapshot:
    parts = {end: objects.get(f"{name}{end}") for end in (DATA, MANIFEST, BAD)}
    age = (sim.now - max(part[1] for part in parts.values() if part is not None)).total_seconds()
    moved = (sim.archived.get(key) for key in (name.data_key, name.manifest_key)) if sim.archived else ()
    archived = tuple(each for each in moved if each is not None)
    size, at = (None, None) if parts[DATA] is None else (1, parts[DATA][1])
    undone = parts[BAD] is not None and name.undone_key in objects
    return ListedSnapshot(name, age, size, parts[MANIFEST] is not None, parts[BAD] is not None, archived, undone, at)


def _parsed(key: str, text: str, parse: Callable[[str], T]) -> T:
    try:
        return parse(text)
    except ValueError as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{key}: {error}") from error


def _signed(key: str, document: T, by: InstanceId) -> T:
    if not key.endswith(f"/{by}.json"):
        raise Unavailable(UnknownReason.MALFORMED, f"{key} is of {by}")
    return document
