"""Which keys are locks, and what a return to older data does to them. Pure.

A lock stands for something outside etcd, such as the primary of a database, and that does not go back in time. If a
restore brought back Patroni's old `leader` key, the former primary would promote itself. To delete the restored locks
is not enough, because the former holder could take a free lock again. So the safe way keeps each lock as it is now.

    these are locks                      note
    a key with a lease, then or now      except Kubernetes' events, whose lease only expires them
    every key of a Patroni cluster       `sync`, `failover`, `history` and `status` decide who may take `leader`
    a Lease object of Kubernetes         its controllers elect their leaders with these, and they have no etcd lease

There is one exception: Patroni's `config` names no holder, so if it was deleted, it returns with the other data.
A deleted `initialize` stays deleted, like any lock. Without that key, Patroni lets no replica take the lead before the
primary has written its keys again.

In this module, "then" is the state in the source, and "now" is the cluster's present state. The steps are:

1. `layout_of` finds the prefixes of Patroni and Kubernetes in both databases.
2. A `Comparison` of the two says which keys are locks, and how they differ.
3. If there are `KeptKeys`, the caller *merges*: it writes a new database, with the kept keys as they are
   now and all others as they were then. `is_faithful` checks the result.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from agent.model.etcd.key_state import KeyState, KeyStates

# Keys below the prefix of a Patroni cluster.
CONFIG = b"config"
INITIALIZE = b"initialize"
LEADER = b"leader"
SYSTEM_IDENTIFIER = re.compile(rb"\d{15,20}")
"""PostgreSQL's system identifier. A prefix counts as a Patroni cluster's if its key `initialize` has such a value."""

KUBERNETES = b"/registry/"  # the default of an API server's `--etcd-prefix`
API_SERVER = re.compile(rb"(.*/)masterleases/[^/]+", re.DOTALL)
"""The leased key of each Kubernetes API server. Group 1 is its `--etcd-prefix`, which can differ from `KUBERNETES`."""


@dataclass(frozen=True, slots=True)
class KeptKeys:
    """The keys that the next generation takes from the present, and not from its source. False if there are none."""

    locks: bool = False
    prefixes: tuple[bytes, ...] = ()  # `--keep`

    def __bool__(self) -> bool:
        return self.locks or bool(self.prefixes)


@dataclass(frozen=True, slots=True)
class Layout:
    """The prefixes of Patroni and Kubernetes. For these two clients, the locks are not simply the keys with a lease."""

    patroni: tuple[bytes, ...] = ()  # the prefix of each Patroni cluster, such as /service/main/
    kubernetes: tuple[bytes, ...] = (KUBERNETES,)  # the prefix of each Kubernetes cluster

    @property
    def whole(self) -> tuple[bytes, ...]:
        """The prefixes below which every key is a lock."""
        return (*self.patroni, *(root + b"leases/" for root in self.kubernetes))

    @property
    def events(self) -> tuple[bytes, ...]:
        """The prefixes below which a key is no lock, although it has a lease."""
        return tuple(root + b"events/" for root in self.kubernetes)


def shows_layout(key: bytes) -> bool:
    """Return whether `layout_of` needs this key even if it has no lease. A scan reads every leased key anyway."""
    return key.endswith(b"/" + INITIALIZE)


def layout_of(*states: KeyStates) -> Layout:
    """Return the prefixes that any of the databases shows.

    One database is not enough: the mistake that the restore is to undo may have deleted all of a client's keys.
    """
    pairs = [pair for state in states for pair in state.items()]
    patroni = {key for key, state in pairs if shows_layout(key) and SYSTEM_IDENTIFIER.fullmatch(state.value)}
    roots = {match[1] for key, state in pairs if state.lease and (match := API_SERVER.fullmatch(key))}
    return Layout(tuple(sorted(key.removesuffix(INITIALIZE) for key in patroni)), tuple(sorted({KUBERNETES, *roots})))


class Effect(StrEnum):
    """What the older data would do to a lock. The gravest comes first, and lists are sorted by this order."""

    CHANGES_HOLDER = "changes its holder"
    RETURNS = "returns"
    VANISHES = "vanishes"
    CHANGES_VALUE = "gets its old value"


@dataclass(frozen=True, slots=True)
class Change:
    """A key that differs between the source and the present. A state of None means that it does not exist there."""

    key: bytes
    then: KeyState | None
    now: KeyState | None

    @property
    def effect(self) -> Effect:
        """What a restore would do to this key if it were not kept: it would go from `now` back to `then`."""
        if self.then is None or self.now is None:
            return Effect.VANISHES if self.then is None else Effect.RETURNS
        # A lock has been taken again if it has another lease, or was deleted and created again.
        is_held_anew = (self.then.lease, self.then.create_revision) != (self.now.lease, self.now.create_revision)
        return Effect.CHANGES_HOLDER if is_held_anew and self.is_leased else Effect.CHANGES_VALUE

    @property
    def is_leased(self) -> bool:
        return any(state is not None and state.lease for state in (self.then, self.now))


@dataclass(frozen=True, slots=True)
class Comparison:
    """The keys that matter, in the source and in the present.

    Both states have the keys with a lease in either database, those below `layout.whole`, and those of `--keep`.
    """

    then: KeyStates
    now: KeyStates
    layout: Layout

    def locks(self) -> set[bytes]:
        """Return the keys that are locks, by the table in the module's docstring."""
        whole = self.layout.whole
        events = self.layout.events
        pairs = (pair for states in (self.then, self.now) for pair in states.items())
        candidates = {
            key for key, state in pairs if key.startswith(whole) or (state.lease and not key.startswith(events))
        }
        # The exception: a deleted `config` of Patroni is no lock, so that the restore brings it back.
        settings = {prefix + CONFIG for prefix in self.layout.patroni}
        return candidates - self.deleted(settings)

    def deleted(self, keys: Iterable[bytes]) -> set[bytes]:
        """Return those of these keys that a client has deleted: they are gone now, and had no lease to expire them."""
        return {key for key in keys if key in self.then and key not in self.now and not self.then[key].lease}

    def held(self, keep: KeptKeys) -> set[bytes]:
        """Return the kept keys that exist now.

        A cluster whose writes are stopped may still take deletes. If one of these keys is deleted after the merge, the
        new database would bring it back, so the merge must be repeated. Kubernetes' events do not count: they expire
        all the time, and will do so again after the restore.
        """
        return {key for key in self.kept(keep) if key in self.now and not key.startswith(self.layout.events)}

    def below(self, prefixes: tuple[bytes, ...]) -> set[bytes]:
        """Return the keys with one of these prefixes, in either state."""
        return {key for states in (self.then, self.now) for key in states if key.startswith(prefixes)}

    def kept(self, keep: KeptKeys) -> set[bytes]:
        """Return the keys that the merge takes from the present. A key that the present lacks stays deleted."""
        return self.below(keep.prefixes) | (self.locks() if keep.locks else set())

    def with_other_holders(self, keep: KeptKeys) -> list[Change]:
        """Return the locks that are not kept, and would pass from their present holder to another."""
        # A Lease of Kubernetes has no lease of etcd. Its value names the holder.
        by_value = tuple(root + b"leases/" for root in self.layout.kubernetes)
        return [
            change
            for change in self.changes(self.locks() - self.kept(keep))
            if change.effect is Effect.CHANGES_HOLDER
            or (change.effect is Effect.CHANGES_VALUE and change.key.startswith(by_value))
        ]

    def changes(self, keys: Iterable[bytes]) -> list[Change]:
        """Return the changes among these keys: first Patroni's leader keys, then the leased keys, each by effect."""
        leaders = {prefix + LEADER for prefix in self.layout.patroni}
        effects = list(Effect)
        both = (Change(key, self.then.get(key), self.now.get(key)) for key in keys)
        differing = (change for change in both if _content(change.then) != _content(change.now))

        def order(change: Change) -> tuple[bool, bool, int, bytes]:
            return change.key not in leaders, not change.is_leased, effects.index(change.effect), change.key

        return sorted(differing, key=order)


def _content(state: KeyState | None) -> KeyState | None:
    """Return the state without `mod_revision`, so that a key that was written again with the same value is equal."""
    return None if state is None else state._replace(mod_revision=0)


def is_faithful(copy: KeyStates, compared: Comparison, kept: set[bytes]) -> bool:
    """Return whether the merge has the kept keys of the present, and the other keys of the source.

    `copy` has the merged database's keys, selected like those of `compared`. So only those keys are checked.
    """
    keys = {*copy, *compared.then, *compared.now}
    return all(copy.get(key) == (compared.now if key in kept else compared.then).get(key) for key in keys)
