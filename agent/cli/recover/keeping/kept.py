"""The one value that says what a restore keeps. All else comes from its source.

    part        what it can keep
    locks       the locks with all leases, and the keys below a `--keep` prefix with their own leases
    accounts    etcd's users, roles and passwords, and whether authentication is on

Each part is planned by itself, and keeping one brings nothing of the other along. `steps.py` applies the value.
"""

from dataclasses import dataclass, field, replace

from agent.cli.recover.keeping import wording
from agent.cli.recover.keeping.locks import LocksPlan
from agent.cli.recover.plan.accounts import NO_KEEP_ACCOUNTS, AccountsPlan
from agent.cli.recover.plan.points import deletes_go_on
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.result import RecoveryPlan

MAY_RETURN = "a lock that is released after the last check may return, until its holder's lease expires"


@dataclass(frozen=True, slots=True)
class Kept:
    """What the next generation takes from the cluster that it replaces. `Kept()` takes nothing."""

    locks: LocksPlan = field(default_factory=LocksPlan)
    accounts: AccountsPlan = field(default_factory=AccountsPlan)

    @property
    def is_anything(self) -> bool:
        return bool(self.locks.keep) or self.accounts.are_kept

    @property
    def needs_a_merge(self) -> bool:
        """Whether a merge is certain. Kept accounts that equal the source's need one only if they change."""
        return bool(self.locks.keep) or (self.accounts.are_kept and self.accounts.differ)

    def in_plan(self, plan: RecoveryPlan, report: RecoveryReport) -> RecoveryPlan:
        """Return the plan with the lines on both parts added."""
        locks = self.locks
        accounts = self.accounts

        # A stop refuses only puts. If the cluster keeps its quorum, a client can still release a lock after the merge.
        takes_deletes = plan.stops is not None and deletes_go_on(report, plan.stops)
        returning = (MAY_RETURN,) if locks.keep and takes_deletes else ()
        warnings = (*plan.warnings, *accounts.warnings, *returning, *locks.warnings())
        as_json = None if locks.compared is None else wording.locks_as_json(locks.compared, locks.keep)
        outcome = (*plan.outcome, *accounts.outcome, *locks.outcome())

        # An undo would keep the accounts that this recovery brings, unless it has the flag.
        undo = plan.undo
        if undo is not None and accounts.differ and not accounts.are_kept:
            undo = undo.with_flag(NO_KEEP_ACCOUNTS)
        return replace(plan, outcome=outcome, undo=undo, warnings=warnings, locks=as_json)
