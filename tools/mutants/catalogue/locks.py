"""`recover`: the locks that stay as they are when the data goes back."""

from tools.mutants.mutant import Mutant, replaces, returns, skips

COMMAND = "tests/cli/recover/locks/test_steps.py"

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
        returns("Locks.by_default", "self"),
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
        returns("Locks.is_outdated", "False"),
    ),
    Mutant(
        "locks-are-kept-from-before-the-source",
        "A survivor's data gets the older locks of the log archive.",
        COMMAND,
        replaces("LockReader._compared", "present_state.goes_back(...)", "True"),
    ),
)
