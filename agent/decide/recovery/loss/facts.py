"""Collects the inputs of the proof of loss.

In a report, `sight` says whether its agent sees a leader, and `seat` whether the instance may still start as an initial
member. A `FiledReport` is a report with its age. It is *fresh* until it is `report_max_age` old, and then *stale*.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cached_property

from agent.decide.recovery.exclusions import excluded_ids
from agent.decide.recovery.former_members import later_list
from agent.decide.recovery.loss.terminations import Terminations, manifest_of
from agent.decide.recovery.loss.verdict import Blocked, NotProven
from agent.decide.situation import current_handover
from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import (
    FiledReport,
    Formed,
    GenerationRecord,
    LeaderView,
    Report,
    ReportedData,
    fresh_reports,
)
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId, MemberId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


@dataclass(frozen=True)
class ProofFacts:
    """The inputs of the proof, and what several conditions derive from them.

    The fields from `record` on are known. They were read in this round, except `formed`, which never changes once it
    exists. `memory` adds the timers, the expected instances and the last handover.
    """

    observed: Observation
    memory: Memory
    policy: Policy
    record: GenerationRecord
    formed: Formed | None
    fleet: Fleet
    filed: tuple[FiledReport, ...]  # all reports about this generation, also stale ones
    volumes_in_use: tuple[VolumeEntry, ...]  # by the ledger of kept volumes
    excluded_ids: frozenset[InstanceId]  # also has volume IDs, member IDs in hex, and `UNMANAGED`

    @cached_property
    def fresh(self) -> dict[InstanceId, Report]:
        """The fresh reports of instances that are neither terminated nor excluded."""
        recent = fresh_reports(self.filed, self.policy.report_max_age)
        return {
            report.instance: report
            for report in recent
            if not self.terminations.is_proven(report.instance) and not self.is_excluded(report)
        }

    @cached_property
    def with_data(self) -> tuple[Report, ...]:
        """The fresh reports of the surviving members. Damaged data counts, because an operator may repair it."""
        return tuple(report for report in self.fresh.values() if report.data is not ReportedData.NONE)

    @cached_property
    def has_member_list(self) -> bool:
        """Whether any surviving data has a member list. If none has, the record and `formed.json` name the members."""
        return any(report.members for report in self.with_data)

    @cached_property
    def handover(self) -> Handover | None:
        return current_handover(self.observed, self.memory)

    @property
    def removed_unmanaged(self) -> tuple[MemberId, ...]:
        """The unmanaged members that a quorum has removed during the handover."""
        return () if self.handover is None else self.handover.removed

    @property
    def manifest(self) -> Manifest | None:
        return manifest_of(self.observed, self.record.generation)

    def is_excluded(self, report: Report) -> bool:
        """Return whether an exclusion applies. A report that sees a leader counts in spite of one."""
        return report.instance in self.excluded_ids and report.sight is not LeaderView.LEADER

    @cached_property
    def terminations(self) -> Terminations:
        return Terminations(self.observed, self.memory, self.policy, self.record, self.fleet)

    @cached_property
    def later_manifest(self) -> Manifest | None:
        return later_list(self.observed, self.record)


def proof_facts(
    observed: Observation, memory: Memory, policy: Policy, supposed_gone: Collection[str] = ()
) -> ProofFacts | NotProven:
    """Return the facts that the proof needs, or NotProven if one is unknown or there is no generation."""
    head = observed.head
    fleet = observed.fleet
    reports = observed.reports
    exclusions = observed.exclusions
    formed = observed.formed
    if (
        isinstance(head, GenerationRecord)
        and not isinstance(fleet, Unknown)
        and not isinstance(reports, Unknown)
        and not isinstance(exclusions, Unknown)
        and not isinstance(formed, Unknown)
        and not isinstance(observed.volumes, Unknown)
    ):
        excluded = excluded_ids(exclusions, observed).union(map(InstanceId, supposed_gone))
        in_use = tuple(entry for entry in observed.volumes if entry.is_in_use(head.generation))
        return ProofFacts(observed, memory, policy, head, formed, fleet, reports, in_use, excluded)

    # Name the unknown facts. The ledger is read only after the reports and exclusions, so it is not named before them.
    asked: dict[str, object] = {"the newest generation": head, "EC2's instance listing": fleet, "the reports": reports}
    asked |= {"the operator's exclusions": exclusions, "formed.json": formed}
    if head is not None and not isinstance(reports, Unknown) and not isinstance(exclusions, Unknown):
        asked["the ledger of kept volumes"] = observed.volumes

    unread = [Blocked(what, str(value)) for what, value in asked.items() if isinstance(value, Unknown)]
    return NotProven(tuple(unread) or (Blocked("the newest generation", "there is none"),))


def member_lists_of(report: Report) -> Iterator[tuple[MemberEntry, ...]]:
    """Yield the applied member list and, if it differs, the one that the member would use after a restart."""
    yield report.members
    if report.restart_members:
        yield report.restart_members
