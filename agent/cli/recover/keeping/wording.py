"""Words what a recovery does to locks, in a bounded number of lines.

A `Comparison` has the relevant keys in two states: `then` in the source, and `now` in the cluster to replace. A key
*goes back* if it gets its state of `then`, and is *kept* if it stays as it is `now`. This module combines these parts:

    compared.locks()           the keys that are locks
    compared.kept(keep)        the keys that `--keep-locks` and `--keep` keep
    compared.below(prefixes)   the keys with one of these prefixes, in either state
    compared.deleted(keys)     those of the keys that had no lease then, and are gone now
    compared.changes(keys)     a `Change` for each of the keys that differs, the gravest first
    compared.layout            the prefixes of Patroni (`patroni`) and of Kubernetes' events (`events`), and those
                               below which every key is a lock (`whole`)
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from agent.cli.recover.plan.locks import LEADER, Change, Comparison, Effect, KeptKeys
from agent.etcd.key_value import lease_text
from agent.model.commands import PROGRAM, command_line
from agent.model.etcd.key_state import KeyState
from agent.model.units import counted
from agent.system.quoting import abridged, as_json

# How many keys or prefixes are named. The others are only counted.
MOST_LINES = 10
MOST_PREFIXES = 5
MOST_IN_JSON = 1000
DANGER = "a former holder may act again, such as a former primary that then discards committed rows"


def kept_lines(compared: Comparison, keep: KeptKeys) -> Iterator[str]:
    """Yield which keys stay as they are now, and then what the older data would otherwise do to them."""
    scopes = [f"all keys below {_some(keep.prefixes)}"] if keep.prefixes else []
    if keep.locks:
        scopes.append(scope(compared))
    kept = ", and ".join(scopes)
    yield f"KEPT with their leases, as they are last known or when writes stop: {kept}"

    if changes := compared.changes(compared.kept(keep)):
        yield f"keeping them prevents {counted(len(changes), 'change')} that the restore would make:"
        yield from _listed(compared, changes)


def scope(compared: Comparison) -> str:
    """Return what counts as a lock in this cluster.

    For example: "all keys with a lease but Kubernetes' events, and all keys below /registry/leases/".
    """
    layout = compared.layout
    but_events = " but Kubernetes' events" if compared.below(layout.events) else ""

    # `whole` has the prefix of Kubernetes' Leases even in a cluster without Kubernetes. So name it only if it has keys.
    prefixes = [prefix for prefix in layout.whole if prefix in layout.patroni or compared.below((prefix,))]
    and_prefixes = f", and all keys below {_some(prefixes)}" if prefixes else ""

    # Each key below a Patroni prefix is a lock, except a deleted `config`: it names no holder, so it may return.
    deleted_configs = sorted(compared.below(layout.patroni) - compared.locks())
    but_configs = f" (but the deleted {_some(deleted_configs)}, which go back)" if deleted_configs else ""
    return f"all keys with a lease{but_events}{and_prefixes}{but_configs}"


def lock_warnings(compared: Comparison, keep: KeptKeys, advice: str, source: str) -> Iterator[str]:
    """Warn of a `--keep` prefix without keys, of Patroni's keys that stay deleted, and of the locks that go back.

    `advice` says how to keep the locks. `source` is the option that names the source, such as "--at 812".
    """
    # A kept prefix takes all of its keys from the present. If that has none, the source's keys below it are dropped.
    if unused_prefixes := [
        prefix for prefix in keep.prefixes if not any(key.startswith(prefix) for key in compared.now)
    ]:
        yield f"no key begins with {_some(unused_prefixes)} now, so none will: check --keep"

    # A kept key that was deleted stays deleted. An operator who restores in order to undo that deletion must be told.
    if gone := sorted(compared.deleted(compared.below(compared.layout.patroni) & compared.kept(keep))):
        yield f"these keys of Patroni STAY DELETED: {_some(gone)}. An old `sync` or `failover` may name an old primary"
        yield "the present primary's Patroni writes what it needs again. If the Patronis are stopped, start it first"
        give_back = command_line(PROGRAM, "give-back")
        yield f"if you need another key, run this afterwards: {give_back} {source} --prefix KEY"

    if changes := compared.changes(compared.locks() - compared.kept(keep)):
        yield f"LOCKS GO BACK, in {len(changes):,} of their keys: {DANGER}"
        yield from _listed(compared, changes)
        yield advice
    elif compared.locks() and not keep.locks:
        # The source's locks equal the present ones. But a lock may still change before the cluster is replaced, and
        # the restore would undo that change.
        yield "no lock differs so far, but a lock that changes from now on goes back to its present state"
        yield advice


def doubtful(changes: Sequence[Change]) -> str:
    """Return which locks have changed since a source from before a break-in."""
    keys = _some([change.key for change in changes])
    return f"these locks differ from the backup's, and their present state may be an attacker's: {keys}"


def event_lines(compared: Comparison, keep: KeptKeys) -> Iterator[str]:
    """Yield a line on Kubernetes' events, if any of them go back."""
    if changes := compared.changes(compared.below(compared.layout.events) - compared.kept(keep)):
        yield f"{len(changes):,} of Kubernetes' events differ and go back: they have leases, but are not locks"


def locks_as_json(compared: Comparison, keep: KeptKeys) -> dict[str, Any]:
    """Return the locks that differ, for `--json`. Values are left out."""
    changes = compared.changes(compared.locks())
    kept = compared.kept(keep)
    rows = [
        as_json("key", change.key)
        | {"effect": change.effect.name.lower(), "kept": change.key in kept}
        | {"lease_then": _lease(change.then), "lease_now": _lease(change.now)}
        for change in changes[:MOST_IN_JSON]
    ]
    return {"differ": len(changes), "go_back": sum(change.key not in kept for change in changes), "keys": rows}


def _listed(compared: Comparison, changes: Sequence[Change]) -> Iterator[str]:
    """Yield a line for each of the first changes, and one that counts the others by their effect."""
    leader_keys = {prefix + LEADER for prefix in compared.layout.patroni}
    for change in changes[:MOST_LINES]:
        shows_value = change.key in leader_keys  # that value names the primary; another key's may be a secret
        states = (("now", change.now), ("then", change.then))
        holders = (f"{when} {_holder(state, shows_value=shows_value)}" for when, state in states if state is not None)
        # A holder is shown by its lease, so only for a leased key. With `CHANGES_VALUE`, the holder stays the same.
        has_holders = change.is_leased and change.effect is not Effect.CHANGES_VALUE
        held_by = f" ({', '.join(holders)})" if has_holders else ""
        yield f"  {abridged(change.key)} {change.effect}{held_by}"
    if unlisted := Counter(change.effect for change in changes[MOST_LINES:]):
        counts = ", ".join(f"{effect}: {count:,}" for effect, count in unlisted.items())
        yield f"  and {unlisted.total():,} more ({counts})"


def _holder(state: KeyState, *, shows_value: bool) -> str:
    """Return who holds a lock in this state: the key's value if that may be shown, or else its lease."""
    if shows_value:
        return abridged(state.value)
    return f"lease {lease_text(state.lease)}" if state.lease else "no lease"


def _lease(state: KeyState | None) -> str | None:
    return lease_text(state.lease) if state is not None and state.lease else None


def _some(prefixes: Sequence[bytes]) -> str:
    """Return the first keys or prefixes as text, and the number of the others."""
    more = f" and {len(prefixes) - MOST_PREFIXES} more" if len(prefixes) > MOST_PREFIXES else ""
    return f"{', '.join(map(abridged, prefixes[:MOST_PREFIXES]))}{more}"
