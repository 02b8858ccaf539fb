"""Whose accounts the next generation gets: the cluster's present ones, or the source's. Pure.

The *accounts* are etcd's users, roles and passwords, and whether authentication is on. They must not go back in time by
themselves: a role that was revoked after a leak would return, and a source from before `auth enable` would open every
key to every client.

`now` are the present accounts: a member's, or a dead cluster's last stored ones. `then` are the source's.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from agent.cli.recover.plan.access_changes import differences, some_of
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.present_state import generation_of_source, seems_to_serve
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of, living_cluster
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import Source
from agent.model.etcd.accounts import Accounts
from agent.model.known import Unknown

NO_KEEP_ACCOUNTS = "--no-keep-accounts"
TAKE_THE_BACKUPS = f"To take the backup's, which may give revoked rights back, pass {NO_KEEP_ACCOUNTS}"


@dataclass(frozen=True, slots=True)
class AccountsPlan:
    """What a recovery does about the accounts. By default it takes the source's, and has nothing to say."""

    kept: Accounts | None = None  # the present ones, if they are kept
    present: Accounts | Unknown | None = None  # None: there is no cluster to replace
    expected: Accounts | None = None  # the present ones that this plan is right for; None: it is right for any
    differ: bool = False  # the source's are known or suspected to differ from the present ones
    outcome: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def are_kept(self) -> bool:
        return self.kept is not None


def plan_accounts(
    facts: RecoveryReport, source: Source, then: Accounts | Unknown, now: Accounts, choice: KeepChoice, *, as_of: bool
) -> AccountsPlan | Refusal:
    """Return whether the present accounts are kept, or refuse if only the operator can tell."""
    # Accounts have no effect while authentication is off.
    differ = then != now and (now.enabled or isinstance(then, Unknown) or then.enabled)
    of_the_source = AccountsPlan(differ=differ)
    if choice is KeepChoice.GO_BACK:
        return of_the_source

    # `--as-of` follows break-ins. The present accounts may be the attacker's, and the source's may be the leaked ones.
    if choice is KeepChoice.DEFAULT and as_of:
        return Refusal(_ask_for_a_choice(then, now)) if differ else of_the_source
    if choice is KeepChoice.DEFAULT and not now.enabled:
        return of_the_source

    # A live cluster's accounts can change until its writes stop, so they are kept even if they are equal so far.
    source_has_later = choice is KeepChoice.DEFAULT and _is_later(facts, source, then, now)
    if living_cluster(facts) is None and (not differ or source_has_later):
        return AccountsPlan()
    return AccountsPlan(kept=now, differ=differ, outcome=tuple(_kept_lines(facts, then, now)))


def cannot_keep(facts: RecoveryReport, why: str, now: Accounts | Unknown, choice: KeepChoice) -> AccountsPlan | Refusal:
    """Return the plan if the present accounts cannot be read, or cannot be merged into the source."""
    if choice is KeepChoice.GO_BACK:
        return AccountsPlan(differ=True)

    # From outside the fleet, a lost cluster may look like one that serves. Its unreadable backups must not block it.
    serves = seems_to_serve(facts) if isinstance(now, Accounts) else liveness_of(facts).state is Liveness.SERVES
    if choice is KeepChoice.KEEP or serves:
        return Refusal(f"etcd's present users and roles cannot be kept: {why}. {TAKE_THE_BACKUPS}")
    applies = "THE BACKUP'S USERS, ROLES AND PASSWORDS APPLY, so revoked rights may return"
    return AccountsPlan(warnings=(f"{applies}. The cluster's last ones cannot be kept: {why}",))


def _is_later(facts: RecoveryReport, source: Source, then: Accounts | Unknown, now: Accounts) -> bool:
    """Return whether the source has later accounts than the bucket, as a surviving data directory may."""
    is_of_newest = facts.head is not None and generation_of_source(source) == facts.head.generation
    return is_of_newest and isinstance(then, Accounts) and then.revision > now.revision


def _ask_for_a_choice(then: Accounts | Unknown, now: Accounts) -> str:
    changes = ["the backup's could not be read"]
    if isinstance(then, Accounts):
        changes = [f"{what}: {some_of(names)}" for what, names in differences(now, then) if names]
        if then.enabled != now.enabled:
            changes.insert(0, f"authentication goes {'ON' if then.enabled else 'OFF'}")
    return (
        f"etcd's users and roles differ from the backup's, and either may be an attacker's. With {NO_KEEP_ACCOUNTS}, "
        f"the backup's apply ({'; '.join(changes)}). With --keep-accounts, the present ones stay. Pass one of the two"
    )


def _kept_lines(facts: RecoveryReport, then: Accounts | Unknown, now: Accounts) -> Iterator[str]:
    """Yield what is kept, and the users that either choice drops."""
    when = "as they are last stored" if living_cluster(facts) is None else "as they are now"
    yield f"KEPT {when}: etcd's users, roles and passwords. Authentication stays {'on' if now.enabled else 'OFF'}"
    if isinstance(then, Unknown) or then == now:
        return

    if dropped := then.users.keys() - now.users.keys():
        yield f"these users of the backup are dropped: {some_of(dropped)}"
    vanishing = now.users.keys() - then.users.keys()
    drops = f", and would drop these users: {some_of(vanishing)}" if vanishing else ""
    yield f"{NO_KEEP_ACCOUNTS} takes the backup's instead{drops}"
