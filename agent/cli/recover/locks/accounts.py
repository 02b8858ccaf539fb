"""Reads the present accounts of the cluster to replace, and adds them to what `recover` keeps.

`plan.accounts` decides whether they are kept. If so, the merge that keeps the locks (`steps`) takes them too.
"""

import argparse
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from agent.cli.recover.locks.present import Present, Stale
from agent.cli.recover.locks.steps import Locks
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.accounts import NO_KEEP_ACCOUNTS, AccountsPlan, cannot_keep, plan_accounts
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
    text = "keep etcd's users, roles and passwords as they are now, or refuse; the default if authentication is on"
    group.add_argument("--keep-accounts", action="store_true", default=None, help=text)
    text = "take the backup's users, roles and passwords, and its setting of authentication"
    group.add_argument(NO_KEEP_ACCOUNTS, dest="keep_accounts", action="store_false", default=None, help=text)


@dataclass(frozen=True, slots=True)
class AccountKeeper:
    """Chooses the accounts for one source."""

    request: Request
    source: Source
    source_database: Callable[[], Path]  # may download it; raises CallError
    present: Present
    agents_log_in: bool  # they have a password or a certificate for etcd

    @property
    def _choice(self) -> bool | None:
        """The choice as in `plan.accounts`. Another site's backups bring their own accounts."""
        return False if self.source.is_of_another_site else self.request.keep_accounts

    def added_to(self, locks: Locks, backup: BackupInspection) -> Locks:
        """Return `locks` with the plan for the accounts, and with all that their merge needs. Raise Refused."""
        report = self.present.report
        choice = self._choice
        then = backup.users if isinstance(backup.users, Unknown) else backup.accounts
        now = self._present_accounts(backup)
        if isinstance(now, Unknown):
            plan = cannot_keep(report, now.detail, now, choice)
        else:
            plan = plan_accounts(report, self.source, then, now, choice, as_of=self.request.as_of)

        # A merge that cannot work must show now, and not during the stop.
        if isinstance(plan, AccountsPlan) and plan.kept is not None:
            try:
                locks = replace(locks, database=self.source_database())
                self.present.databases().require_room_to_merge(self.source_database())
            except CallError as trouble:
                plan = cannot_keep(report, str(trouble), now, choice)
        if isinstance(plan, Refusal):
            raise Refused(plan.why)

        # Only `--no-keep-accounts` holds whatever the accounts are. Any other plan is for the ones that were read.
        expected = None if choice is False or isinstance(now, Unknown) else now
        warnings = (*plan.warnings, *(() if expected is None else self._doubts()))
        return replace(
            locks,
            keep=replace(locks.keep, accounts=plan.kept is not None),
            accounts=replace(plan, present=now, warnings=warnings),
            present=self.present,
            expected_accounts=expected,
        )

    def _present_accounts(self, backup: BackupInspection) -> Accounts | Unknown:
        """Return the present accounts. Their database is read only if they can matter, because that may be slow."""
        present = self.present
        if not self._choice and present.has_authentication_off():
            return Accounts()
        if self._choice or present.is_read or living_cluster(present.report) is not None:
            return try_read(present.accounts)

        # What follows would be a replay that delays the end of an outage. With `--no-keep-accounts` it would only
        # give a warning. And agents without a login cannot run a cluster that has authentication on.
        if self._choice is False and (self.request.operator.yes or self.source.is_of_another_site):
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
