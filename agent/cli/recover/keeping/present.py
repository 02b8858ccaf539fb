"""Reads the *present*: the last state of the cluster to replace, from which its locks and accounts are kept.

It is read once for the plan, and a cluster that may serve is read again just before the record (`Present.later`).

    the cluster          the present comes from
    a quorum answers     the log archive, or else a member's snapshot
    no quorum answers    the log archive as far as it can be replayed, or else the newest snapshot

The log archive comes first because it needs neither a quorum nor a login. A stopped cluster has no quorum, so etcd then
accepts no password.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.points import why_not_archived
from agent.cli.recover.plan.report import RecoveryReport, living_cluster, present_generation
from agent.cli.recover.write_stop import Applied, End
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.accounts import Accounts
from agent.model.faults import CallError, Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.cli.recover.keeping.databases import Databases


class Stale(NamedTuple):
    """An earlier state that stands in for the last one. Its accounts are worth keeping, but its locks are not."""

    why: str
    stored_at: datetime


@dataclass
class Present:
    """One reading of the present. The first call that needs it makes the file, which lasts until `close`."""

    databases: Callable[[], Databases]  # a function, so that no scratch folder is made unless something is read
    checks_logins: Callable[[ClientUrl], bool]  # asks a member whether authentication may be on
    report: RecoveryReport
    last: End | None  # the chunk or the member that has the last entry; None: a snapshot is the last state
    needs_archive: bool = False  # no member may stand in for the log archive
    is_final: bool = False  # it is read for the record, so exactly at `last`

    failed_replay: Unknown | None = field(default=None, init=False)  # why a member has stood in for the log archive
    stale: Stale | None = field(default=None, init=False)
    _result: Path | CallError | None = field(default=None, init=False)
    _files: ExitStack = field(default_factory=ExitStack, init=False)

    def database(self) -> Path:
        """Return the file, or raise CallError. A replay can take minutes, so not even a failed one is repeated."""
        if self._result is None:
            try:
                self._result = self._read()
            except CallError as trouble:
                self._result = trouble
        if isinstance(self._result, CallError):
            raise self._result
        return self._result

    @property
    def is_read(self) -> bool:
        return self._result is not None

    def close(self) -> None:
        self._files.close()
        self._result = None

    def accounts(self) -> Accounts:
        """Return the users and roles. Raise CallError."""
        database = self.database()
        return self.databases().accounts(database)

    def has_authentication_off(self) -> bool:
        """Return whether the members of a serving cluster say so. That spares a read of its database."""
        urls = present_state.member_urls(self.report)
        answers = [try_read(partial(self.checks_logins, url)) for url in urls.values()]
        return False in answers and True not in answers

    def later(self, last: End | None, *, is_stopped: bool) -> Present:
        """Return the reading for the record. `is_stopped` says that the writes were stopped at `last`."""
        report = self.report
        last = last or self.last  # a failed listing of the log archive must not make a snapshot pass for the last state
        if not present_state.seems_to_serve(report) and last == self.last:
            return self

        # Without a stop, the log archive may lag. A change of accounts raises no revision that would show that.
        archive_has_all = is_stopped and self.failed_replay is None
        if living_cluster(report) is not None and not archive_has_all and not isinstance(last, Applied):
            urls = present_state.member_urls(report)
            leaders = (
                Applied(urls[name], status) for name, status in report.answers.items() if status.leads and name in urls
            )
            last = next(leaders, last)

        # A stale state may stand in only if the plan has warned of that.
        return Present(self.databases, self.checks_logins, report, last, is_final=self.stale is None)

    def _read(self) -> Path:
        report = self.report
        members = living_cluster(report)
        if present_generation(report) is None:
            raise Refused("the bucket has no record of a cluster")
        has_a_member = isinstance(self.last, Applied) if self.is_final else members is not None
        if not has_a_member and not report.is_trusted:
            raise Refused("no quorum answers, and --as-of does not trust the bucket's later backups")

        if self.is_final:
            return self._files.enter_context(self._at_last())
        if members is None:
            return self._last_stored()
        # The stop will need the log archive, so a replay that fails must show now, although a member answers.
        if why_not_archived(report) is None and (archived := self._replayed()) is not None:
            return archived
        return self._files.enter_context(self.databases().of_member(members.via, present_state.present_bytes(report)))

    def _at_last(self, on_early_end: Callable[[str, datetime], None] | None = None) -> AbstractContextManager[Path]:
        databases = self.databases()
        if isinstance(self.last, Applied):
            return databases.of_member(self.last.url, self.last.status.db_size_bytes)
        # A new generation may have no snapshot or chunk yet. The source snapshot in its record may then stand in.
        if self.last is None and (seed := present_state.seed_as_present(self.report)) is not None:
            return databases.of_name(seed)
        assert self.report.head is not None
        return databases.of_bucket(self.report.head.generation, self.last, on_early_end=on_early_end)

    def _replayed(self) -> Path | None:
        """Return a live cluster's state from its log archive, or None if the replay fails or lacks known writes."""
        try:
            archived = self._files.enter_context(self._at_last())
            if not present_state.is_behind(self.report, self.databases().revision(archived)):
                return archived
        except (Refused, Unavailable) as trouble:
            if self.needs_archive:
                raise Refused(f"{trouble}. Fix that, or use `snapshot take --at` and --from") from trouble
            self.failed_replay = trouble.unknown
        self._files.close()
        return None

    def _last_stored(self) -> Path:
        """Return the latest state that the bucket can give, and note it if that is not the last one."""

        def note_stale(why: str, stored_at: datetime) -> None:
            self.stale = Stale(why, stored_at)

        try:
            return self._files.enter_context(self._at_last(note_stale))
        except CallError as trouble:
            newest = self.report.observed.manifest
            if not isinstance(newest, Manifest):
                raise
            database = self._files.enter_context(self.databases().of_snapshot(newest))
            note_stale(str(trouble), newest.name.taken_at)
            return database
