"""Plans the accounts part of what a restore keeps: it reads the present accounts, and `plan.accounts` decides."""

import argparse
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from agent.cli.recover.keeping.present import Present, Stale
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.accounts import NO_KEEP_ACCOUNTS, TAKE_THE_BACKUPS, AccountsPlan, cannot_keep, plan_accounts
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.report import Liveness, liveness_of, living_cluster, why_none_lives
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.request import Request
from agent.model.bucket.snapshot import BackupInspection, Manifest
from agent.model.etcd.accounts import Accounts
from agent.model.faults import CallError, Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.model.units import duration


def add_accounts_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_mutually_exclusive_group()
    choose = partial(group.add_argument, dest="accounts", action="store_const", default=KeepChoice.DEFAULT)
    text = "keep etcd's users, roles and passwords as they are now, or refuse; the default if authentication is on"
    choose("--keep-accounts", const=KeepChoice.KEEP, help=text)
    text = "take the backup's users, roles and passwords, and its setting of authentication"
    choose(NO_KEEP_ACCOUNTS, const=KeepChoice.GO_BACK, help=text)


def cannot_keep_accounts(trouble: CallError) -> Refused:
    return Refused(f"etcd's present users and roles cannot be kept: {trouble}. {TAKE_THE_BACKUPS}")


@dataclass(frozen=True, slots=True)
class AccountReader:
    """Chooses the accounts for one source."""

    request: Request
    source: Source
    source_database: Callable[[], Path]  # may download it; raises CallError
    present: Present
    agents_log_in: bool  # they have a password or a certificate for etcd

    @property
    def _choice(self) -> KeepChoice:
        """What the flags ask for. Another site's backups bring their own accounts."""
        return KeepChoice.GO_BACK if self.source.is_of_another_site else self.request.accounts

    def read(self, backup: BackupInspection) -> AccountsPlan:
        """Return the plan for the accounts. `backup` has the source's. Raise Refused."""
        report = self.present.report
        choice = self._choice
        then = backup.users if isinstance(backup.users, Unknown) else backup.accounts
        now = self._present_accounts(backup)
        if isinstance(now, Unknown):
            plan = cannot_keep(report, now.detail, now, choice)
        else:
            plan = plan_accounts(report, self.source, then, now, choice, as_of=self.request.as_of)

        # A merge that cannot work must show now, and not during the stop.
        if isinstance(plan, AccountsPlan) and plan.are_kept:
            try:
                self.present.databases().require_room_to_merge(self.source_database())
            except CallError as trouble:
                plan = cannot_keep(report, str(trouble), now, choice)
        if isinstance(plan, Refusal):
            raise Refused(plan.why)

        # Only `--no-keep-accounts` holds whatever the accounts are. Any other plan is for the ones that were read.
        expected = None if choice is KeepChoice.GO_BACK or isinstance(now, Unknown) else now
        warnings = (*plan.warnings, *(() if expected is None else self._doubts()))
        return replace(plan, present=now, expected=expected, warnings=warnings)

    def _present_accounts(self, backup: BackupInspection) -> Accounts | Unknown:
        """Return the present accounts. Their database is read only if they can matter, because that may be slow."""
        present = self.present
        if self._choice is not KeepChoice.KEEP and present.has_authentication_off():
            return Accounts()
        if self._choice is KeepChoice.KEEP or present.is_read or living_cluster(present.report) is not None:
            return try_read(present.accounts)

        # What follows would be a replay that delays the end of an outage. With `--no-keep-accounts` it would only
        # give a warning. And agents without a login cannot run a cluster that has authentication on.
        if self._choice is KeepChoice.GO_BACK and (self.request.operator.yes or self.source.is_of_another_site):
            return Unknown(
                UnknownReason.OURS, f"{why_none_lives(present.report)}, and a replay would delay the recovery"
            )
        is_down = liveness_of(present.report).state in (Liveness.LOST, Liveness.LEADERLESS)
        if is_down and not self.agents_log_in and not backup.accounts.enabled:
            return Accounts()
        return try_read(present.accounts)

    def _doubts(self) -> Iterator[str]:
        """Warn if the accounts are those of an earlier state. Even an "off" may be outdated then."""
        report = self.present.report
        stale = self.present.stale
        newest = report.observed.manifest
        may_be_on = self.agents_log_in and self.present.is_read
        if may_be_on and isinstance(newest, Manifest) and (why := present_state.why_out_of_reach(report)):
            stale = stale or Stale(why, newest.name.taken_at)
        if stale is not None:
            yield (
                f"THE CLUSTER'S LAST USERS AND ROLES ARE UNKNOWN ({stale.why}). The latest that can be read are "
                f"{duration(report.observed.wall - stale.stored_at)} old. "
                "Afterwards, repeat each later change, such as a revoked role or `auth enable`"
            )
