"""The bucket client: reads and writes the objects of the generation protocol, all below `PREFIX/CLUSTER/`.

- Records, claims and exclusions are written once, with `If-None-Match: *`, and never changed or deleted.
- Keys that no agent writes are ignored. An invalid document under a known key is an error.
- See `agent.aws.objects` for lost responses, ages and prefixes.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Any, TypeVar

from agent.aws.bucket_lifecycle import harmful_rules, versions_kept_for
from agent.aws.errors import AlreadyExists, NotFound, NotSupported
from agent.aws.object_versions import versions
from agent.aws.objects import Objects
from agent.bucket import snapshot_listing
from agent.bucket.chunk_store import LOG
from agent.bucket.snapshot_listing import RESTORE_TESTS_PREFIX, SNAPSHOTS
from agent.bucket.volume_ledger import VolumeLedger
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.location import Location
from agent.model.bucket import handover, kept_volumes, sites
from agent.model.bucket.generation import (
    FIRST_GENERATION,
    Claim,
    Exclusion,
    FiledReport,
    Formed,
    GenerationRecord,
    RecordAges,
    Report,
    StoredAt,
)
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.bucket.restart_request import WITHDRAWN, RestartRequest
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, RestoreTestRecord, SnapshotName
from agent.model.bucket.stored_hold import StoredHold
from agent.model.faults import Refused, Unavailable
from agent.model.hold import Hold
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import BucketSound, BucketUnsound, BucketVerdict

log = logging.getLogger("agent.world.bucket")

Key = TypeVar("Key")
T = TypeVar("T")

RECORD = re.compile(r"(\d{6,})\.json")
NUMBERED_FOLDER = re.compile(r"\w+/(\d{6,})/.*", re.DOTALL)
HOLD = "hold.json"
RESTART = "assembly/restart.json"
HANDOVER = "generations/handover/"
GUARDS = (f"/{kept_volumes.GUARD}", f"/{handover.GUARD}", f"/{sites.GUARD}")


def numbered(generation: GenerationNumber) -> str:
    return f"{generation:06d}"


def warn_of_rules_for_backups(rules: BucketRules) -> None:
    """Agents keep the newest backup at any age, but S3 does not. It is the only copy of a group at zero."""
    if rule := rules.snapshots:
        log.warning(
            "lifecycle rule %r of bucket %s %s snapshots, the newest included", rule.id, rule.bucket, rule.effect
        )
    if rule := rules.log:
        log.warning("lifecycle rule %r of bucket %s %s chunks of the log archive", rule.id, rule.bucket, rule.effect)


class S3Bucket:
    """`agent.interfaces.Bucket` on S3 or a compatible store. Thread-safe."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._root = self._objects.root
        self._ledger = VolumeLedger(self._objects)

    # ---- bucket checks -----------------------------------------------------------------------------------------------

    def verdict(self) -> BucketVerdict:
        """Write a probe twice and expect a rejection. If the probe already exists, the first write is rejected."""
        try:
            self._objects.put("probe.json", '{"probe": "If-None-Match"}\n', once=True)
            self._objects.put("probe.json", '{"probe": "If-None-Match, ignored"}\n', once=True)
        except AlreadyExists:
            return BucketSound()
        except NotSupported as error:
            why = f"bucket {self._objects.bucket} does not support conditional writes ({error})"
        else:
            why = f"bucket {self._objects.bucket} overwrote {self._root}probe.json in spite of If-None-Match"
        return BucketUnsound(why, "use a store that honours If-None-Match on PUT; AWS S3 does")

    def rules(self) -> BucketRules:
        return harmful_rules(self._lifecycle_rules(), self._objects.bucket, self._root)

    def versioning(self) -> str:
        """Return `Enabled` or `Suspended`, or "" if the bucket has never kept versions."""
        request = self._objects.bucket_request("GetBucketVersioning")
        return str(self._objects.aws.call(request, Bucket=self._objects.bucket).get("Status", ""))

    def versions_kept_for(self, folders: Collection[str]) -> dict[str, timedelta]:
        """Return how long a deleted object's version lasts at least, for each folder in which a rule ends it."""
        rules = self._lifecycle_rules()
        return {
            folder: kept for folder in folders if (kept := versions_kept_for(rules, self._root + folder)) is not None
        }

    def _lifecycle_rules(self) -> list[Mapping[str, Any]]:
        request = self._objects.bucket_request("GetBucketLifecycleConfiguration")
        try:
            return list(self._objects.aws.call(request, Bucket=self._objects.bucket).get("Rules", ()))
        except NotFound:
            return []
        except NotSupported:
            return []  # a store without lifecycle support expires nothing

    # ---- generations -------------------------------------------------------------------------------------------------

    def head(self, after: GenerationRecord | None) -> GenerationRecord | None:
        newest = self._newest_listed() if after is None else after
        while newest is not None:
            successor = self._successor(newest)
            if successor is None:
                return newest
            newest = successor
        return None

    def _successor(self, record: GenerationRecord) -> GenerationRecord | None:
        """Return the next record or, if that is invalid, the newest one, which may supersede it."""
        try:
            return self._record(record.successor)
        except Unavailable as error:
            if error.unknown.why is not UnknownReason.MALFORMED or max(self._numbers(), default=0) <= record.successor:
                raise
        return self._newest_listed()

    def newest_records(self) -> tuple[GenerationRecord | None, Mapping[GenerationNumber, Unknown]]:
        invalid: dict[GenerationNumber, Unknown] = {}
        for number in sorted(self._numbers(), reverse=True):
            found = _unless_invalid(self._record, number)
            if isinstance(found, GenerationRecord):
                return found, invalid
            if found is not None:
                invalid[number] = found
        return None, invalid

    def generations(self) -> tuple[GenerationRecord | Unknown, ...]:
        """Return each generation's record, oldest first. An invalid one is Unknown, unless a later one stands in."""
        numbers = sorted(self._numbers())
        read = self._objects.in_parallel(partial(_unless_invalid, self._record), numbers)
        found = {number: each for number, each in zip(numbers, read, strict=True) if each is not None}
        records = [record for record in found.values() if isinstance(record, GenerationRecord)]
        shown = {n: each for n, each in found.items() if not any(one.generation <= n <= one.number for one in records)}
        shown |= {record.generation: record for record in reversed(records)}
        return tuple(shown[generation] for generation in sorted(shown))

    def records(self, generations: Collection[GenerationNumber]) -> tuple[GenerationRecord, ...]:
        listed = sorted({*generations} & {*self._numbers()}) if generations else []
        found = self._read_each(self._permitted_record, listed)
        return tuple(record for record in found if isinstance(record, GenerationRecord))

    def _permitted_record(self, generation: GenerationNumber) -> GenerationRecord | None:
        """An old record may be encrypted with a key that was given up long ago. That must not block a recovery."""
        try:
            return self._record(generation)
        except Refused:
            return None

    def _numbers(self) -> list[GenerationNumber]:
        return [number for key in self._objects.keys("generations/") if (number := _number_in(key))]

    def used_numbers(self) -> tuple[set[int], set[int]]:
        """Return the numbers of all records, also deleted ones, and those of all folders. It reads no document."""
        keys = {each.key for each in versions(self._objects, "generations/")}
        keys.update(each for top in ("assembly/", LOG, SNAPSHOTS) for each in self._objects.folders(top))
        folders = {int(match[1]) for match in map(NUMBERED_FOLDER.fullmatch, keys) if match}
        return {number for key in keys if (number := _number_in(key))}, folders

    def _newest_listed(self) -> GenerationRecord | None:
        numbers = self._numbers()
        if not numbers:
            return None
        record = self._record(max(numbers))
        if record is None:
            message = f"{self._root}{record_key(max(numbers))} is listed but does not exist"
            raise Unavailable(UnknownReason.MALFORMED, message)
        return record

    def _record(self, generation: GenerationNumber) -> GenerationRecord | None:
        key = record_key(generation)
        record = self._objects.read(key, GenerationRecord.from_json)
        if record is not None and (record.number, record.cluster) != (generation, self._objects.cluster):
            message = f"{self._root}{key} says it is generation {record.number} of cluster {record.cluster!r}"
            raise Unavailable(UnknownReason.MALFORMED, message)
        return record

    def create_generation(self, record: GenerationRecord) -> bool:
        assert record.cluster == self._objects.cluster
        assert record.generation >= FIRST_GENERATION
        found = self._objects.put_once(record_key(record.number), record.to_json(), GenerationRecord.from_json)
        return found is None or found.nonce == record.nonce

    # ---- claims and formed -------------------------------------------------------------------------------------------

    def claim(self, generation: GenerationNumber, instance: InstanceId) -> Claim | None:
        key = _claim_key(generation, instance)
        claim = self._objects.read(key, Claim.from_json)
        if claim is not None and claim.instance != instance:
            raise Unavailable(UnknownReason.MALFORMED, f"{self._root}{key} is the claim of {claim.instance}")
        return claim

    def write_claim(self, generation: GenerationNumber, claim: Claim) -> bool:
        found = self._objects.put_once(_claim_key(generation, claim.instance), claim.to_json(), Claim.from_json)
        return found is None or found == claim

    def formed(self, generation: GenerationNumber) -> Formed | None:
        return self._objects.read(_formed_key(generation), Formed.from_json)

    def write_formed(self, generation: GenerationNumber, formed: Formed) -> bool:
        found = self._objects.put_once(_formed_key(generation), formed.to_json(), Formed.from_json)
        return found is None or found == formed

    def stored_at(self, record: GenerationRecord) -> StoredAt:
        answers = map(self._objects.get, (record_key(record.number), _formed_key(record.generation)))
        times = (None if answer is None else answer.get("LastModified") for answer in answers)
        return StoredAt(*(each if each is not None and each.tzinfo else None for each in times))

    def record_ages(self, record: GenerationRecord) -> RecordAges:
        keys = (record_key(record.number), _formed_key(record.generation))
        return RecordAges(*self._objects.in_parallel(self._age_seconds, keys))

    def _age_seconds(self, key: str) -> float:
        answer = self._objects.get(key)
        return 0.0 if answer is None else self._objects.age_seconds(key, answer, answer.get("LastModified"))

    def location(self, generation: GenerationNumber) -> Location | None:
        return self._objects.read(_location_key(generation), Location.from_json)

    def write_location(self, generation: GenerationNumber, location: Location) -> bool:
        found = self._objects.put_once(_location_key(generation), location.to_json(), Location.from_json)
        return found is None or found == location

    def guard_move(self, generation: GenerationNumber) -> None:
        """Write this only once the record is known to be the move's: it would also block a real generation's proof."""
        self._objects.put_once(_excluded(generation) + sites.GUARD, sites.GUARD_TEXT, str)

    def settlement(self, generation: GenerationNumber) -> sites.Settlement | None:
        return self._objects.read(settlement_key(generation), sites.Settlement.from_json)

    def settle(self, generation: GenerationNumber, settlement: sites.Settlement) -> bool:
        found = self._objects.put_once(settlement_key(generation), settlement.to_json(), sites.Settlement.from_json)
        return found is None or found == settlement

    # ---- reports -----------------------------------------------------------------------------------------------------

    def reports(self, generation: GenerationNumber) -> tuple[FiledReport, ...]:
        found = self._objects.in_parallel(self._report, self._report_keys(generation))
        return tuple(filed for filed in found if filed is not None)

    def report(self, generation: GenerationNumber, instance: InstanceId) -> Report | None:
        filed = self._report(_report_key(generation, instance))
        return None if filed is None else filed.report

    def each_report(self, generation: GenerationNumber) -> tuple[FiledReport | Unknown, ...]:
        """Return the reports. An invalid one is Unknown, and hides no other."""
        return self._read_each(self._report, self._report_keys(generation))

    def fresh_reports(self, generation: GenerationNumber, max_age: timedelta) -> tuple[FiledReport, ...]:
        """Return the reports that describe the present. The older ones are not downloaded."""
        listed = self._objects.listed(_reports(generation))
        keys = [
            stored.key
            for stored in listed
            if stored.key.endswith(".json") and stored.age_seconds <= max_age.total_seconds()
        ]
        return tuple(filter(None, map(self._report, keys)))

    def _report_keys(self, generation: GenerationNumber) -> list[str]:
        return [key for key in self._objects.keys(_reports(generation)) if key.endswith(".json")]

    def _report(self, key: str) -> FiledReport | None:
        """Return the report, or None if it was deleted after the listing."""
        answer = self._objects.get(key)
        if answer is None:
            return None
        report = self._objects.parsed(key, answer["Body"], Report.from_json)
        if not key.endswith(f"/{report.instance}.json"):
            raise Unavailable(UnknownReason.MALFORMED, f"{self._root}{key} is the report of {report.instance}")
        return FiledReport(report, self._objects.age_seconds(key, answer, answer.get("LastModified")))

    def file_report(self, generation: GenerationNumber, report: Report) -> None:
        self._objects.put(_report_key(generation, report.instance), report.to_json(), once=False)

    # ---- snapshots ---------------------------------------------------------------------------------------------------

    def snapshots(self) -> tuple[ListedSnapshot, ...]:
        return snapshot_listing.snapshots(self._objects)

    def manifest(self, name: SnapshotName) -> Manifest | None:
        return snapshot_listing.manifest(self._objects, name)

    def mark_bad(self, name: SnapshotName, why: str) -> None:
        snapshot_listing.mark_bad(self._objects, name, why)

    def why_bad(self, name: SnapshotName) -> str | None:
        return snapshot_listing.why_bad(self._objects, name)

    def expire(self, names: Sequence[SnapshotName]) -> None:
        snapshot_listing.expire(self._objects, names)

    def last_restore_test(self) -> RestoreTestRecord | None:
        return snapshot_listing.last_restore_test(self._objects)

    def restore_tests(self, most: int) -> tuple[RestoreTestRecord | Unknown, ...]:
        """Return the newest records, newest first. An invalid one is Unknown."""
        listed = sorted(self._objects.listed(RESTORE_TESTS_PREFIX), key=lambda each: each.age_seconds)
        return self._read_each(partial(snapshot_listing.restore_test, self._objects), listed[:most])

    def restore_tests_of(self, name: SnapshotName) -> tuple[RestoreTestRecord, ...]:
        """Return this snapshot's valid records: the last one of each instance."""
        listed = list(self._objects.listed(RestoreTestRecord.prefix_of(name)))
        records = self._read_each(partial(snapshot_listing.restore_test, self._objects), listed)
        return tuple(record for record in records if isinstance(record, RestoreTestRecord))

    def record_restore_test(self, record: RestoreTestRecord) -> None:
        snapshot_listing.record_restore_test(self._objects, record)

    # ---- kept volumes ------------------------------------------------------------------------------------------------

    def volumes(self) -> Ledger:
        return self._ledger.read()

    def write_volume_entry(self, entry: VolumeEntry) -> bool:
        if not entry.retired:
            self._objects.put_once(_excluded(entry.generation) + kept_volumes.GUARD, kept_volumes.GUARD_TEXT, str)
        return self._ledger.append(entry)

    # ---- handovers ---------------------------------------------------------------------------------------------------

    def handover(self) -> Handover | None:
        _, key = self._last_handover()
        if not key:
            return None
        entry = self._objects.read(key, Handover.from_json)
        if entry is None or key != _handover_key(entry):
            raise Unavailable(UnknownReason.MALFORMED, f"{self._root}{key} is missing, or has another number")
        return entry

    def last_handover_number(self) -> int:
        """Return the number of the last entry, valid or not. 0: there is none."""
        return self._last_handover()[0]

    def _last_handover(self) -> tuple[int, str]:
        found = ((RECORD.fullmatch(key.removeprefix(HANDOVER)), key) for key in self._objects.keys(HANDOVER))
        return max(((int(match[1]), key) for match, key in found if match), default=(0, ""))

    def write_handover(self, entry: Handover) -> bool:
        self._objects.put_once(_excluded(entry.generation) + handover.GUARD, handover.GUARD_TEXT, str)
        found = self._objects.put_once(_handover_key(entry), entry.to_json(), Handover.from_json)
        return found is None or found.to_json() == entry.to_json()

    # ---- restarts ----------------------------------------------------------------------------------------------------

    def restart_request(self) -> RestartRequest | None:
        answer = self._objects.get(RESTART)
        if answer is None:
            return None
        age_seconds = self._objects.age_seconds(RESTART, answer, answer.get("LastModified"))
        return RestartRequest.in_force(answer["Body"].decode(errors="replace"), age_seconds)

    def request_restart(self, request: RestartRequest | None) -> None:
        """Replace the request. None withdraws it."""
        self._objects.put(RESTART, WITHDRAWN if request is None else request.to_json(), once=False)

    # ---- holds and exclusions ----------------------------------------------------------------------------------------

    def hold(self) -> Hold | None:
        return self.stored_hold().hold

    def stored_hold(self) -> StoredHold:
        answer = self._objects.get(HOLD)
        if answer is None:
            return StoredHold()
        found = StoredHold.from_json(answer["Body"].decode(errors="replace"), answer.get("ETag"))
        is_foreign = found.decided is not None and found.decided.cluster != self._objects.cluster
        return replace(found, decided=None) if is_foreign else found

    def swap_hold(self, found: StoredHold, new: StoredHold) -> bool:
        """Write `new`, unless the hold has changed since `found` was read. Return whether it is the hold now."""
        return self._objects.swap(HOLD, new.to_json(), found.version)

    def exclusions(self, generation: GenerationNumber) -> tuple[Exclusion, ...]:
        keys = self._objects.keys(_excluded(generation))
        found = (self._exclusion(key) for key in keys if key.endswith(".json") and not key.endswith(GUARDS))
        return tuple(exclusion for exclusion in found if exclusion is not None)

    def _exclusion(self, key: str) -> Exclusion | None:
        """Return the exclusion, or None if it was deleted after the listing. No agent deletes one."""
        exclusion = self._objects.read(key, Exclusion.from_json)
        if exclusion is not None and not key.endswith(f"/{exclusion.key}"):
            raise Unavailable(UnknownReason.MALFORMED, f"{self._root}{key} is about {exclusion.instance}")
        return exclusion

    def exclude(self, generation: GenerationNumber, exclusion: Exclusion) -> bool:
        found = self._objects.put_once(exclusion_key(generation, exclusion), exclusion.to_json(), Exclusion.from_json)
        return found is None or found == exclusion

    # ---- several objects at once -------------------------------------------------------------------------------------

    def _read_each(self, read: Callable[[Key], T | None], keys: Sequence[Key]) -> tuple[T | Unknown, ...]:
        """Read listed objects in parallel. An invalid one hides no other; any other failure ends the reading."""
        found = self._objects.in_parallel(partial(_unless_invalid, read), keys)
        return tuple(each for each in found if each is not None)


def _unless_invalid(read: Callable[[Key], T | None], key: Key) -> T | Unknown | None:
    try:
        return read(key)
    except Unavailable as error:
        if error.unknown.why is not UnknownReason.MALFORMED:
            raise
        return error.unknown


def _number_in(key: str) -> GenerationNumber | None:
    """Return the generation number in a record's key, or None for any other key."""
    match = RECORD.fullmatch(key.removeprefix("generations/"))
    if match is None:
        return None
    number = GenerationNumber(int(match[1]))
    return number if number >= FIRST_GENERATION and numbered(number) == match[1] else None


def record_key(generation: GenerationNumber) -> str:
    return f"generations/{numbered(generation)}.json"


def _reports(generation: GenerationNumber) -> str:
    return f"assembly/{numbered(generation)}/"


def _report_key(generation: GenerationNumber, instance: InstanceId) -> str:
    return f"{_reports(generation)}{instance}.json"


def _claim_key(generation: GenerationNumber, instance: InstanceId) -> str:
    return f"generations/{numbered(generation)}/claims/{instance}.json"


def _formed_key(generation: GenerationNumber) -> str:
    return f"generations/{numbered(generation)}/formed.json"


def _location_key(generation: GenerationNumber) -> str:
    return f"generations/{numbered(generation)}/location.json"


def settlement_key(generation: GenerationNumber) -> str:
    return f"generations/{numbered(generation)}/old-site.json"


def _handover_key(entry: Handover) -> str:
    return f"{HANDOVER}{entry.number:06d}.json"


def exclusion_key(generation: GenerationNumber, exclusion: Exclusion) -> str:
    return _excluded(generation) + exclusion.key


def _excluded(generation: GenerationNumber) -> str:
    return f"generations/{numbered(generation)}/excluded/"
