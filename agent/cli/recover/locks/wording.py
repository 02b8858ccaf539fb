"""Words what a recovery does to locks, in a bounded number of lines."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from agent.cli.recover.plan.locks import LEADER, Change, Comparison, Effect, Keep
from agent.etcd.key_value import lease_text
from agent.model.etcd.key_state import KeyState
from agent.model.units import counted
from agent.system.quoting import abridged, as_json

MOST_LINES = 10
MOST_PREFIXES = 5
MOST_IN_JSON = 1000
DANGER = "a former holder may act again, such as a former primary that then discards committed rows"


def kept_lines(compared: Comparison, keep: Keep) -> Iterator[str]:
    """Yield what stays as it is."""
    named = [f"all keys below {_some(keep.prefixes)}"] if keep.prefixes else []
    kept = ", and ".join(named + [scope(compared)] * keep.locks)
    yield f"KEPT with their leases, as they are last known or when writes stop: {kept}"
    if changes := compared.changes(compared.kept(keep)):
        count = counted(len(changes), "of these keys differs, and does", "of these keys differ, and do")
        yield f"{count} not go back. Otherwise:"
        yield from _listed(compared, changes)


def scope(compared: Comparison) -> str:
    """Return what counts as a lock in this cluster."""
    layout = compared.layout
    whole = [each for each in layout.whole if each in layout.patroni or compared.below((each,))]
    but = " but Kubernetes' events" if compared.below(layout.events) else ""
    back = sorted(compared.below(layout.patroni) - compared.locks())
    returning = f" (but the deleted {_some(back)}, which go back)" if back else ""
    return f"all keys with a lease{but}{f', and all keys below {_some(whole)}' if whole else ''}{returning}"


def lock_warnings(compared: Comparison, keep: Keep, advice: str, source: str) -> Iterator[str]:
    """Yield the locks that go back, and what is kept though it does not exist. `source` is the option that names it."""
    if empty := [prefix for prefix in keep.prefixes if not any(key.startswith(prefix) for key in compared.now)]:
        yield f"no key begins with {_some(empty)} now, so none will: check --keep"
    if gone := sorted(compared.deleted(compared.below(compared.layout.patroni) & compared.kept(keep))):
        yield f"these keys of Patroni STAY DELETED: {_some(gone)}. An old `sync` or `failover` may name an old primary"
        yield "the present primary's Patroni writes what it needs again. If the Patronis are stopped, start it first"
        yield f"if you need another key, run this afterwards: etcd-asg-agent give-back {source} --prefix KEY"
    if changes := compared.changes(compared.locks() - compared.kept(keep)):
        yield f"LOCKS GO BACK, in {len(changes):,} of their keys: {DANGER}"
        yield from _listed(compared, changes)
        yield advice
    elif compared.locks() and not keep.locks:
        yield "no lock differs so far, but a lock that changes from now on goes back to its present state"
        yield advice


def event_lines(compared: Comparison, keep: Keep) -> Iterator[str]:
    if changes := compared.changes(compared.below(compared.layout.events) - compared.kept(keep)):
        yield f"{len(changes):,} of Kubernetes' events differ and go back: they have leases, but are not locks"


def locks_as_json(compared: Comparison, keep: Keep) -> dict[str, Any]:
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
    leaders = {each + LEADER for each in compared.layout.patroni}
    for each in changes[:MOST_LINES]:
        is_named = each.key in leaders  # another key's value may be a secret
        holders = (("now", each.now), ("then", each.then))
        held = ", ".join(f"{when} {_holder(state, is_named=is_named)}" for when, state in holders if state is not None)
        has_holders = each.is_leased and each.effect is not Effect.CHANGES_VALUE
        yield f"  {abridged(each.key)} {each.effect}{f' ({held})' if has_holders else ''}"
    if rest := Counter(change.effect for change in changes[MOST_LINES:]):
        yield f"  and {rest.total():,} more ({', '.join(f'{effect}: {count:,}' for effect, count in rest.items())})"


def _holder(state: KeyState, *, is_named: bool) -> str:
    if is_named:
        return abridged(state.value)
    return f"lease {lease_text(state.lease)}" if state.lease else "no lease"


def _lease(state: KeyState | None) -> str | None:
    return lease_text(state.lease) if state is not None and state.lease else None


def _some(prefixes: Sequence[bytes]) -> str:
    more = f" and {len(prefixes) - MOST_PREFIXES} more" if len(prefixes) > MOST_PREFIXES else ""
    return f"{', '.join(map(abridged, prefixes[:MOST_PREFIXES]))}{more}"
