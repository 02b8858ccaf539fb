"""What an agent remembers of the bucket: the newest generation, the hold, and the result of the bucket check.

A round reads only some of the bucket's documents, and a read can fail. Either way the observation has an Unknown, and
the memory keeps the last *answer*: the result of the last read that succeeded.
"""

from dataclasses import dataclass, replace
from datetime import datetime

from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.location import Location
from agent.model.bucket.generation import FiledReport, Formed, GenerationRecord
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import Ledger
from agent.model.etcd.cluster import Membership
from agent.model.hold import Hold, stopped_by
from agent.model.host.disk import Disk
from agent.model.ids import GenerationNumber, MemberId
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.observation import BucketVerdict, Observation


@dataclass(frozen=True)
class BucketMemory:
    """The bucket's documents as last read."""

    # The bucket itself.
    verdict: BucketVerdict | None = None  # the result of the one-time test of conditional writes; None: not tested yet
    # The lifecycle rules as last read, even if that failed. They are kept only while the bucket has no record: no first
    # cluster may form if a rule could have expired an earlier cluster's records.
    rules: BucketRules | Unknown = NOT_ASKED

    # The newest generation.
    head: GenerationRecord | None = None  # None: the bucket has no record, or has never answered
    formed: Formed | None = None  # of `head`; written once, so it never goes stale
    location: Location | None = None  # the account and region of `head`; also written once
    head_unread: Unknown | None = None  # why the last read of `head` or of its location failed; None: it did not fail
    no_generation_since: datetime | None = None  # since when the bucket has had no record; a failed read keeps it

    # Reports.
    foreign_reports: tuple[FiledReport, ...] = ()  # from other accounts or regions; only the leader's agent keeps them
    reports_without_record: tuple[FiledReport, ...] = ()  # the last answer, while the bucket lacks the disk's record

    # Each of the next three is the last answer, however old.
    hold: Hold | Unknown | None = NOT_ASKED  # None: not held; Unknown: no answer yet
    handover: Handover | None = None  # it is read with the hold; None: there is none, or no answer yet
    volumes: Ledger = ()  # the kept volumes' entries

    members_at_handover_read: frozenset[MemberId] = frozenset()  # only a newer `handover` can name any other member
    stopped: GenerationNumber | None = None
    """The generation whose etcd must stay stopped, because `recover` has set a hold that says so.

    `recover` writes the next record, and then releases its hold. A round reads the records before the hold, so it could
    miss the new record, see the release, and restart a replaced member. This field therefore outlasts the hold, until a
    later round has read the newest generation.
    """

    def after(self, observed: Observation) -> BucketMemory:
        """Return the memory after this round. A document that was not read keeps its last value.

        `location` is taken from the observation alone, because the loop copies the remembered location into each
        observation of the same generation.
        """
        # Only a round that has read the newest generation changes these two. A new generation drops the old `formed`.
        formed = self.formed
        no_generation_since = self.no_generation_since
        if not isinstance(observed.head, Unknown):
            is_same_generation = observed.head == self.head
            formed = known_or(observed.formed, self.formed if is_same_generation else None)
            no_generation_since = (no_generation_since or observed.now) if observed.head is None else None

        failures = (read for read in (observed.head, observed.location) if isinstance(read, Unknown))
        foreign_reports = known_or(observed.foreign_reports, self.foreign_reports)

        # If the bucket has lost the record of this disk's generation, another agent's report of a newer generation may
        # be the only sign that this data was replaced. The reports are kept then, so that a failed read cannot hide it.
        head = known_or(observed.head, self.head)
        lacks_own_record = no_generation_since is not None or _may_be_behind_disk(head, observed.disk)
        reports = known_or(observed.reports, self.reports_without_record)

        # `self.hold` keeps the stop through the round that first sees the release, whose `head` may be too old.
        # In the rounds after that, `unsettled_stop` keeps it until one of them reads the newest generation.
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
            members_at_handover_read=self._members_at_handover_read(observed),
            stopped=stopped,
        )

    def _members_at_handover_read(self, observed: Observation) -> frozenset[MemberId]:
        """Return the members that were listed when the handover last answered. A round reads the list first."""
        if isinstance(observed.handover, Unknown) or not isinstance(observed.membership, Membership):
            return self.members_at_handover_read
        return frozenset(member.id for member in observed.membership.members)

    def rules_after(self, observed: Observation) -> BucketRules | Unknown:
        """Return this round's read of the lifecycle rules, even a failed one, or else the remembered read."""
        return self.rules if observed.bucket_rules == NOT_ASKED else observed.bucket_rules

    def with_hold_from(self, observed: Observation) -> BucketMemory:
        """Return the memory after the extra read of the hold and the handover that precedes an action.

        This read can begin a stop but never end one, because it does not include the newest generation.
        """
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
    """Return whether the disk has a later generation than the bucket's newest record.

    An unreadable disk counts as later. That only keeps the remembered reports for longer.
    """
    if isinstance(disk, Unknown):
        return True
    return head is not None and disk.identity is not None and head.generation < disk.identity.generation
