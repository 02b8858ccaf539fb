"""`recover`: the locks that stay as they are when the data goes back."""

from tools.mutants.mutant import Mutant, never, replaces, returns, sets, skips

COMMAND = "tests/cli/recover/keeping/test_steps.py"
LEASES = "tests/tasks/test_leases.py::test_only_the_leases_with_keys_are_restored"

MUTANTS = (
    Mutant(
        "only-leased-keys-are-locks",
        "Patroni's old `sync` key returns, and names the former primary as a candidate.",
        "tests/cli/recover/plan/test_locks.py",
        returns("Layout.whole", "()"),
    ),
    Mutant(
        "a-prompt-brings-locks-back",
        "An operator who accepts the default gets the former primary back.",
        COMMAND,
        returns("LocksPlan.by_default", "self"),
        returns("LocksPlan.require_same_holders", "None"),
    ),
    Mutant(
        "the-kept-keys-may-be-outdated",
        "The hold ends while the keys are merged, and the record keeps a lock that has moved since.",
        COMMAND,
        skips("WriteStopper.stop_and_write", "require_stopped"),
        returns("_OwnHold._own_hold_in", "stored.hold or self._stamp(CANCELLED)"),
    ),
    Mutant(
        "a-lock-released-during-the-merge-returns",
        "A single voter's lock passes to a waiter while the keys are merged, and its former holder gets it back.",
        COMMAND,
        returns("Keeper.is_outdated", "False"),
    ),
    Mutant(
        "locks-are-kept-from-before-the-source",
        "A survivor's data gets the older locks of the log archive.",
        COMMAND,
        replaces("LockReader._compared", "present_state.goes_back(...)", "True"),
    ),
    Mutant(
        "a-replay-keeps-leases-without-keys",
        "A client keeps its session, although the recovery has lost its lock to another.",
        LEASES,
        never("ArchiveTasks.finish", "may_lack_writes"),
    ),
    Mutant(
        "a-stored-snapshot-keeps-leases-without-keys",
        "Without a log archive, a client keeps the session of a lock that it has lost.",
        "tests/simulation/test_leases.py",
        returns("drop_leases_first", "None"),
    ),
    Mutant(
        "leases-with-keys-are-dropped",
        "A recovery ends every session, and the keys of those never expire.",
        LEASES,
        returns("_with_keys", "set()"),
    ),
    Mutant(
        "a-copy-without-leases-revives-an-undone-archive",
        "The copy hides the sign of a rollback, and the abandoned writes are replayed.",
        "tests/decide/recovery/test_leases.py",
        returns("_as_replay", "Replayed(source.name, 0, source.name.taken_at)"),
    ),
    Mutant(
        "a-restore-gives-rights-back",
        "A role that was revoked after a leak returns with the older data.",
        "tests/cli/recover/keeping/test_accounts.py",
        returns("AccountReader.read", "AccountsPlan()"),
    ),
    Mutant(
        "a-right-that-is-revoked-during-the-stop-returns",
        "The accounts were equal in the plan, and are not read again once the writes have stopped.",
        "tests/cli/recover/keeping/test_accounts.py",
        returns("Keeper._have_accounts_changed", "False"),
    ),
    Mutant(
        "auth-enable-during-the-stop-is-undone",
        "Authentication was off in the plan, and the members are not asked again.",
        "tests/cli/recover/keeping/test_accounts.py",
        replaces("Keeper._have_accounts_changed", "final.has_authentication_off()", "True"),
    ),
    Mutant(
        "the-plans-present-passes-for-the-last-one",
        "A cluster that this machine cannot reach goes on, and its accounts are not read again.",
        "tests/cli/recover/keeping/test_accounts.py",
        returns("Present.later", "self"),
    ),
    Mutant(
        "a-full-tmpdir-hides-damage",
        "A lost cluster gets a record of a damaged snapshot, although the data disk has room to check it.",
        "tests/cli/recover/test_command_from.py",
        returns("ThisMachine.inspect", "self.clients.store.inspect(backup, lambda _: None)"),
    ),
    Mutant(
        "doubt-gives-a-lock-to-its-former-holder",
        "A file that is not recognised as the cluster's own replaces the locks of a serving cluster.",
        COMMAND,
        returns("LocksPlan.require_same_holders", "None"),
    ),
    Mutant(
        "another-cluster-says-that-authentication-is-off",
        "A member with another cluster ID is asked, so the newest generation's accounts are not kept.",
        "test_another_cluster_does_not_show_that_authentication_is_off",
        returns("member_urls", "dict(facts.client_urls)"),
    ),
    Mutant(
        "every-merge-brings-the-present-leases",
        "Only the accounts are kept, and a restored lock gets the time to live of a later lease.",
        "test_keeping_one_part_brings_nothing_of_another_along",
        sets("Databases._write", "all_leases", "True"),
    ),
    Mutant(
        "kept-locks-bring-the-accounts",
        "With --no-keep-accounts, an attacker's users stay, because the locks are kept.",
        "test_each_part_is_kept_only_by_its_own_choice",
        sets("Keeper.merge", "accounts", "True"),
    ),
)
