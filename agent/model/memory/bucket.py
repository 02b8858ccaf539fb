"""What an agent remembers of the bucket: the newest generation, the hold, and the result of the bucket check."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime

from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.location import Location
from agent.model.bucket.generation import FiledReport, Formed, GenerationRecord
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger
from agent.model.hold import Hold, stopped_by
from agent.model.host.disk import Disk
from agent.model.ids import GenerationNumber
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.observation import BucketVerdict, Observation


@dataclass(frozen=True)
class BucketMemory:
    """The bucket's documents as last read."""

    verdict: BucketVerdict | None = None  # the result of the bucket check, which runs once
    rules: BucketRules | Unknown = NOT_ASKED  # the last read, even a failed one, while there is no generation
    head: GenerationRecord | None = None  # the newest generation
    formed: Formed | None = None  # of `head`; written once, so it never goes stale
    location: Location | None = None  # of `head`; also written once
    head_unread: Unknown | None = None  # why the last read of the newest generation, or of its location, failed
    no_generation_since: datetime | None = None  # since when the bucket has had no record; a failed read keeps it
    foreign_reports: tuple[FiledReport, ...] = ()  # only the leader's agent reads and keeps them
    reports_without_record: tuple[FiledReport, ...] = ()  # the last answer, while the bucket lacks the disk's record
    hold: Hold | Unknown | None = NOT_ASKED  # the last answer, however old; None: not held; Unknown: no answer yet
    handover: Handover | None = None  # the last answer, however old; it is read with the hold
    volumes: Ledger = ()  # the last answer, however old
    stopped: GenerationNumber | None = None
    """The generation whose etcd a hold of `recover` keeps stopped. It outlasts the hold until a later round has read
    the newest generation. A round reads the hold after the records. So it could see the release, miss the new record
    that `recover` wrote just before, and restart a replaced member."""

    def after(self, observed: Observation) -> BucketMemory:
        """Return the memory after this round. A document that was not read keeps its last value.

        `location` needs no such care: the loop copies it into each observation of the same generation.
        """
        formed = self.formed
        no_generation_since = self.no_generation_since
        if not isinstance(observed.head, Unknown):
            is_same_generation = observed.head == self.head
            formed = known_or(observed.formed, self.formed if is_same_generation else None)
            no_generation_since = (no_generation_since or observed.now) if observed.head is None else None

        failures = (read for read in (observed.head, observed.location) if isinstance(read, Unknown))
        foreign_reports = known_or(observed.foreign_reports, self.foreign_reports)

        # While the bucket lacks the disk's generation, a report may be the only sign that this data was replaced.
        # A failed read must not hide that sign.
        head = known_or(observed.head, self.head)
        lacks_own_record = no_generation_since is not None or _may_be_behind_disk(head, observed.disk)
        reports = known_or(observed.reports, self.reports_without_record)

        # The stop lasts while this round's hold or the previous answer, `self.hold`, has it.
        # After that, the first round that reads the newest generation ends it.
        unsettled_stop = self.stopped if isinstance(observed.head, Unknown) else None
        stopped = stopped_by(observed.hold) or stopped_by(self.hold) or unsettled_stop

        return BucketMemory(
            verdict=known_or(observed.bucket, self.verdict),
            rules=self.rules_after(observed) if no_generation_since else NOT_ASKED,
            head=head,
            formed=formed,
            location=known_or(observed.location, None),
            head_unread=self.head_unread if observed.head == NOT_ASKED else next(failures, None),
            no_generation_since=no_generation_since,
            foreign_reports=foreign_reports if observed.local_is_leader else (),
            reports_without_record=reports if lacks_own_record else (),
            hold=self.hold_after(observed),
            handover=known_or(observed.handover, self.handover),
            volumes=known_or(observed.volumes, self.volumes),
            stopped=stopped,
        )

    def rules_after(self, observed: Observation) -> BucketRules | Unknown:
        return self.rules if observed.bucket_rules == NOT_ASKED else observed.bucket_rules

    def with_hold_from(self, observed: Observation) -> BucketMemory:
        """Return the memory after a read of only the hold and the handover."""
        handover = known_or(observed.handover, self.handover)
        stopped = stopped_by(observed.hold) or self.stopped
        return replace(self, hold=self.hold_after(observed), handover=handover, stopped=stopped)

    def hold_after(self, observed: Observation) -> Hold | Unknown | None:
        """Return the last answer about the hold, or why there has been none yet."""
        # Until the first answer, keep the latest failure, for its message.
        if isinstance(self.hold, Unknown) and observed.hold != NOT_ASKED:
            return observed.hold

        # After that, a failed read changes nothing: an outage of S3 must not look like a release.
        return self.hold if isinstance(observed.hold, Unknown) else observed.hold


def _may_be_behind_disk(head: GenerationRecord | None, disk: Disk | Unknown) -> bool:
    """Return whether the disk has a later generation than the bucket's newest record, or could not be read."""
    if isinstance(disk, Unknown):
        return True
    return head is not None and disk.identity is not None and head.generation < disk.identity.generation
