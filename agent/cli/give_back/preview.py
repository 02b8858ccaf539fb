"""Shows what `give-back` would change, and asks the operator.

The command copies keys from an earlier state, the *source*, into the running cluster. Before this step, it has found
each key of the source to be missing in the cluster, different, or the same. That result is the `Comparison`, which can
be iterated again and again. The operator's `Choice` says which of those keys are written.
"""

import argparse
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice

from agent.cli.give_back.comparison import Choice, Compared, Comparison, Leases, State
from agent.cli.give_back.namespace import Plan
from agent.cli.give_back.target import Target
from agent.cli.shared import console
from agent.cli.shared.confirming import confirmed, name_subject, require_word
from agent.etcd.key_value import lease_text
from agent.model.faults import NothingChanged, Refused
from agent.model.units import counted, one_of, size
from agent.settings.schema import Settings
from agent.system.quoting import abridged

LEASE_CHOICES = {
    Leases.SKIP: "leave them out; right for locks and sessions, which their clients write again",
    Leases.KEEP: "attach them to their old lease, and leave them out if it no longer exists",
    Leases.RENEW: "attach them to a new lease of the same length; no client keeps it alive, so they expire",
    Leases.DROP: "write them without a lease; they never expire",
}

# Shown if keys of Kubernetes are given back without `--namespace`, which would write owners before their dependents.
KUBERNETES = """\
warning: Kubernetes owns these keys. Its API server checks none of these writes, and its controllers act on each at
once: they delete an object whose owner is missing. For the objects of one namespace, use --namespace."""

SHOWN = 20
"""The most keys in a list, except with --dry-run."""


def choose(
    comparison: Comparison,
    target: Target,
    args: argparse.Namespace,
    notes: Sequence[str],
    settings: Settings,
    plan: Plan | None,
) -> Choice | None:
    """Show what would change, and ask. Return what to write, or None if that is nothing or this is a dry run.

    Raise Refused without consent, or if the keys cannot be written safely. `notes` are the warnings and remarks of the
    earlier steps. `plan` has the checks of `--namespace`, and is None without that option.
    """
    console.record(notes=list(notes))  # `record` collects the output of `--json`

    # 1. List the keys. If some that would be written had a lease, the operator must choose what to do with those.
    choice = Choice(args.overwrite, leases=None)
    most = None if args.dry_run else SHOWN
    states = _list_states(comparison, choice, most)
    if count := sum(1 for _ in _leased(comparison, choice)):
        _list("of these had a lease", _leased(comparison, choice), count, most)
        choice = replace(choice, leases=Leases(args.leases) if args.leases else _ask_about_leases(args))
        console.say("" if choice.leases is None else f"--leases {choice.leases}: {LEASE_CHOICES[choice.leases]}")

    console.say(*notes)
    if not states and args.namespace is None:  # the source has no selected key in any state
        raise Refused("the source has no key with this prefix: check it with `space`, or use an older snapshot")

    # 2. Say how much that is, and check that the database has room for it.
    count = sum(map(choice.selects, comparison))
    console.record(keys={str(state): states[state] for state in State}, to_write=count)
    if not count:
        console.say("Nothing to write.")
        return None

    stored_bytes = sum(key.entry.stored_bytes for key in comparison if choice.selects(key))
    console.say(
        f"To write: {counted(count, 'key')}, {size(stored_bytes)}, at most {counted(args.rate, 'key')} a second."
    )
    console.say(*target.check(stored_bytes))
    if comparison.is_of_kubernetes and args.namespace is None:
        console.say(*KUBERNETES.splitlines())
    if args.dry_run:
        console.say("Dry run: nothing was changed.")
        return None

    # 3. Ask. The prompt may take long, so the checks are repeated after it.
    def check_again(chosen: Choice) -> Choice:
        # The keys are not compared again. Each write has the condition that its key is still as the comparison found
        # it. No such condition covers the room in the database, or the checks of `plan`.
        target.check(stored_bytes)
        if plan is not None:
            plan.check_again()
        return chosen

    name_subject(settings)  # tells the operator which cluster is meant
    # The operator must type another word if the command replaces values that the cluster has.
    word = "overwrite" if choice.overwrite and states[State.DIFFERS] else "yes"
    return confirmed(choice, ask=partial(require_word, word, yes=args.yes), plan_again=check_again)


def _list_states(comparison: Comparison, choice: Choice, most: int | None) -> Counter[State]:
    """List the keys that are missing or differ, at most `most` of each. Return the number of keys in each state."""
    states = Counter(key.state for key in comparison)
    fate = "the cluster's values will be lost" if choice.overwrite else "not written without --overwrite"
    for state, text in ((State.MISSING, "missing in the cluster"), (State.DIFFERS, f"with another value ({fate})")):
        _list(text, (key for key in comparison if key.state is state), states[state], most)
    console.say(f"{counted(states[State.SAME], 'key')} with the same value")
    return states


def _leased(comparison: Comparison, choice: Choice) -> Iterator[Compared]:
    """Yield the keys that `choice` would write, and that had a lease in the source."""
    return (key for key in comparison if key.lease and choice.selects(key))


def _list(text: str, keys: Iterable[Compared], count: int, most: int | None) -> None:
    """Print `count`, which is the number of `keys`, with `text`. Then list `most` of the keys, or all if it is None."""
    console.say(f"{counted(count, 'key')} {text}")
    console.rows(map(_row, islice(keys, min(count, most or count))))
    if most is not None and count > most:
        console.say(f"  and {count - most:,} more, which --dry-run lists")


def _row(key: Compared) -> str:
    lease = f", lease {lease_text(key.lease)}" if key.lease else ""
    return f"  {abridged(key.entry.key)}  {size(key.entry.value_bytes)}{lease}"


def _ask_about_leases(args: argparse.Namespace) -> Leases | None:
    """Explain the choices, and return the operator's. Return None in a dry run. Raise Refused without an answer."""
    console.say("Choose what to do with them:", *(f"  {choice:<5}  {text}" for choice, text in LEASE_CHOICES.items()))
    if args.dry_run:
        return None
    # There is no default, even with `--yes`: the right choice depends on what the keys are for.
    names = one_of(Leases)
    answer = console.ask(f"Type {names}: ") if console.can_ask() and not args.yes else ""
    if answer not in list(Leases):
        raise NothingChanged(f"some keys had a lease, so pass --leases with {names}")
    return Leases(answer)
