"""What an agent without a working cluster tells the others: before the first generation, and where a quorum is lost.

A steady cluster writes nothing here. A report is a statement about one generation, on which its author can be held:
"none" means that what was here, if anything, can never serve that generation again. A founder that might still start
says so (`InitialSlot.OPEN`), because its start may bring the quorum back.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from agent.decide.large_fleet import SKIPPED
from agent.decide.situation import Situation, do
from agent.model.actions import Decision, FileReport
from agent.model.cluster import MemberStatus
from agent.model.disk import Data, Stage, StartFailure, StartFailureKind
from agent.model.expected import awaited
from agent.model.generation import (
    FIRST,
    Claim,
    FiledReport,
    GenerationRecord,
    Holding,
    InitialSlot,
    LeaderView,
    Report,
    fresh_reports,
)
from agent.model.ids import GenerationNumber, InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.members import Damaged, DataInspection, LogPosition, MemberEntry
from agent.model.shared_settings import SharedSettings
from agent.model.versions import CORRUPTING_VERSIONS

Entries = tuple[MemberEntry, ...]

CANNOT_START = {
    StartFailureKind.DISK: "its disk fails",
    StartFailureKind.FULL: "its disk is full",
    StartFailureKind.PORT: "a port of its etcd is taken",
    StartFailureKind.BINARY: "it has no etcd",
    StartFailureKind.FLAGS: "its etcd refuses the settings",
}


def file_report(s: Situation) -> Decision | None:
    """Let the others know that we are here, and with what.

    This comes before the contradictions on purpose. Where the bucket was emptied, a disk with data is what
    keeps the others from founding beside it, so its agent must have said so before it calls a human.

    The report is renewed even if the other reports cannot be read. After a failed write, the next round is left to
    the other rules: a bucket that takes no writes must not keep etcd from being restarted.
    """
    if s.o.reports == NOT_ASKED or s.memory.report_failed:
        return None
    filed = () if isinstance(s.o.reports, Unknown) else s.o.reports
    if s.o.head is None:
        because = "there is no generation yet: telling the others what is here"
        return _file(s, FIRST, _before_the_first(s), because, filed)
    record = s.record
    if record is None or not s.without_a_cluster:
        return None
    because = f"no quorum of generation {record.generation} answers: telling the others what is here"
    return _file(s, record.generation, _about(s, record), because, filed)


def _file(
    s: Situation, generation: GenerationNumber, report: Report, because: str, filed: Sequence[FiledReport]
) -> Decision | None:
    """Unless it was lately, by the bucket's word or by ours: a store that lists late must not be written to always."""
    due = s.policy.report_interval
    listed = any(_says_as_much(each.report, report) and each.age_seconds < due.total_seconds() for each in filed)
    before = s.memory.reported
    filed_at = s.memory.reported_at if before is not None and _says_as_much(before, report) else None
    if listed or (filed_at is not None and s.o.now - filed_at < due):
        return None
    return do(FileReport(generation, report), because)


def _says_as_much(earlier: Report, report: Report) -> bool:
    """But for how far the log is: an etcd that serves everybody but its agent writes on all the time.

    For a while that is soon enough. Where a generation is lost nothing is written any more, for `leaderless_grace`
    before that is proven. The awaited instances may change with every answer of EC2, and are left out as well.
    """
    return replace(earlier, position=report.position, revision=report.revision, awaited=report.awaited) == report


def _before_the_first(s: Situation) -> Report:
    """It attests nothing of the first generation: it lies among the reports for it, and is fresh for a while.

    Where the records were lost, the disk still knows its generation: whoever writes the next one must go beyond it.
    """
    data = Holding.INTACT if s.holds_data else Holding.NONE
    generation = None if s.identity is None else s.identity.generation
    return replace(_of_this_instance(s, data), generation=generation, sight=LeaderView.UNTOLD)


def _of_this_instance(s: Situation, data: Holding) -> Report:
    """The part of every report by which initial members are chosen."""
    (tls_mode,) = SharedSettings.of(s.policy).tls_modes
    report = Report(s.me.instance, s.me.peer_url, s.me.boot_id, data)
    return replace(report, tls_mode=tls_mode, client_port=s.policy.client_port, cannot_start=_cannot_start(s))


def _cannot_start(s: Situation) -> str:
    """In words that do not change from round to round."""
    if s.policy.issues_certificates and s.o.issued is None:
        return "it has no certificates"
    if isinstance(s.o.etcd_version, str) and s.o.etcd_version in CORRUPTING_VERSIONS:
        return f"etcd {s.o.etcd_version} must not be used"
    return CANNOT_START[s.o.obstacle.kind] if isinstance(s.o.obstacle, StartFailure) else ""


def _awaited(s: Situation) -> tuple[InstanceId, ...]:
    """Reports that cannot be read show no instance as heard.

    An agent that skips them in a large fleet adds none: it would name hundreds, and the agents before it name theirs.
    """
    fresh = () if isinstance(s.o.reports, Unknown) else fresh_reports(s.o.reports, s.policy.report_max_age)
    silent = awaited(s.memory.expected, (s.me.instance, *(each.instance for each in fresh)))
    if s.o.reports != SKIPPED:
        return silent
    before = () if s.memory.reported is None else s.memory.reported.awaited
    return tuple(name for name in silent if name in before)


def _about(s: Situation, record: GenerationRecord) -> Report:
    identity, local, survey = s.identity, s.o.local, s.o.survey
    data = _holding(s, record)
    nothing = replace(
        _of_this_instance(s, data),
        member_id=identity.member_id if identity and identity.generation == record.generation else None,
        seat=_seat(s, record) if data is Holding.NONE else InitialSlot.NONE,
        sight=_sight(s),
        leaderless_since=s.o.dated(s.memory.leaderless_since),
        etcd_version=s.memory.etcd_version if isinstance(s.o.etcd_version, Unknown) else s.o.etcd_version,
        awaited=_awaited(s),
    )
    if data is Holding.NONE or identity is None:
        return nothing
    read = survey if isinstance(survey, DataInspection) else None
    answering = local if isinstance(local, MemberStatus) else None
    members, restart_members = _lists(s, answering, read)
    return replace(
        nothing,
        generation=identity.generation,
        cluster_id=identity.cluster_id or (None if read is None else read.cluster_id),
        member_id=identity.member_id or (None if read is None else read.member_id),
        running=answering is not None,
        position=_position(answering, read),
        revision=_revision(answering, read),
        members=members,
        restart_members=restart_members,
        trouble=_trouble(s),
    )


def _holding(s: Situation, record: GenerationRecord) -> Holding:
    """Of this generation. What is fenced, or of an older one, never serves it again."""
    identity = s.identity
    if not s.holds_data or identity is None:
        return Holding.NONE
    if identity.generation != record.generation or identity.stage is Stage.FENCED:
        return Holding.NONE
    return Holding.DAMAGED if isinstance(s.o.survey, Damaged) and not s.running else Holding.INTACT


def _seat(s: Situation, record: GenerationRecord) -> InitialSlot:
    """Spent only where the bucket holds a claim that this disk was not made for: it can then never be used."""
    if s.me.instance not in record.founders:
        return InitialSlot.NONE
    if not isinstance(s.o.claim, Claim):
        return InitialSlot.OPEN
    identity = s.identity
    usable = identity is not None and identity.stage is Stage.STARTING and identity.nonce == s.o.claim.nonce
    return InitialSlot.OPEN if usable and s.disk.data is Data.EMPTY else InitialSlot.SPENT


def _sight(s: Situation) -> LeaderView:
    """An etcd that runs on a disk without data is only starting: what it will hold is not told yet either."""
    if isinstance(s.o.leader_seen, Unknown) or (s.running and not s.holds_data):
        return LeaderView.UNTOLD
    if s.o.leader_seen:
        return LeaderView.LEADER
    since = s.memory.leaderless_since
    long = since is not None and s.o.now - since >= s.policy.leaderless_grace
    return LeaderView.LONG_LEADERLESS if long else LeaderView.LEADERLESS


def _position(answering: MemberStatus | None, read: DataInspection | None) -> LogPosition | None:
    """An etcd that answers knows better what is committed; only its files tell what else its log holds."""
    if answering is None or read is None:
        return None if read is None else read.position
    unapplied = answering.applied_index < answering.committed_index
    committed = max(answering.committed_index, read.position.committed_index)
    return replace(read.position, committed_index=committed, pending_changes=unapplied)


def _revision(answering: MemberStatus | None, read: DataInspection | None) -> int | None:
    if answering is not None:
        return answering.revision
    return None if read is None else read.revision


def _members(s: Situation, answering: MemberStatus | None, read: DataInspection | None) -> Entries:
    """A learner that runs tells no list; its files have the one that it goes by, since it hears of no changes."""
    if answering is not None and not answering.is_learner:
        return () if isinstance(s.o.own_list, Unknown) else s.o.own_list
    return () if read is None else _with_our_name(s, read.members)


def _lists(s: Situation, answering: MemberStatus | None, read: DataInspection | None) -> tuple[Entries, Entries]:
    """The member's list, and the one with other voters that its files hold, if any.

    A running etcd may elect by either list of its files: now, or after a restart. A report has room for two lists.
    Where there are three it tells none, which blocks the proof of a loss.
    """
    members = _members(s, answering, read)
    on_disk = () if read is None else (read.restart_members, read.members)
    others = [each for each in on_disk if each and _voters(each) != _voters(members)]
    if len(others) > 1:
        return (), ()
    return members, _with_our_name(s, others[0] if others else ())


def _with_our_name(s: Situation, members: Entries) -> Entries:
    """Files from which our member was removed have lost its name: without it, it would pass for one that never started.

    Of such a one nobody could ever tell, once this instance has ended, what became of its data.
    """
    ours = None if s.identity is None else s.identity.member_id
    return tuple(replace(each, name=each.name or s.me.instance) if each.id == ours else each for each in members)


def _voters(members: Entries) -> set[MemberId]:
    return {each.id for each in members if not each.is_learner}


def _trouble(s: Situation) -> str:
    """What keeps this data from being rescued from here, in a line that does not change from round to round."""
    return s.o.survey.why if isinstance(s.o.survey, Damaged) else s.memory.rescue_trouble
