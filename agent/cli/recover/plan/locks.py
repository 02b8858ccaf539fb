"""Which keys are locks, and what a return to older data does to them. Pure.

A lock stands for something outside etcd, such as the primary of a database, and that does not go back in time. So the
safe way keeps each lock as it is. Without its restored lease, a lock would be free for its former holder.

    a lock is                            because
    a key with a lease, then or now      except Kubernetes' events, whose lease only expires them
    every key of a Patroni cluster       `sync`, `failover`, `history` and `status` decide who may take `leader`
    a Lease object of Kubernetes         its controllers elect their leaders with these, and they have no etcd lease

Patroni's `config` names no holder, so a deleted one returns with the other data. A deleted `initialize` does not:
without it, Patroni lets no replica take the lead before the primary has written its keys again.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from agent.model.etcd.key_state import KeyState, KeyStates

CONFIG = b"config"
INITIALIZE = b"initialize"
LEADER = b"leader"
SYSTEM_IDENTIFIER = re.compile(rb"\d{15,20}")
"""PostgreSQL's, which Patroni stores in `initialize`."""

KUBERNETES = b"/registry/"
API_SERVER = re.compile(rb"(.*/)masterleases/[^/]+", re.DOTALL)
"""The leased key of each API server. It shows another `--etcd-prefix`."""


@dataclass(frozen=True, slots=True)
class Keep:
    """What the next generation has as it is now, and not as its source has it."""

    locks: bool = False
    prefixes: tuple[bytes, ...] = ()

    def __bool__(self) -> bool:
        return self.locks or bool(self.prefixes)


@dataclass(frozen=True, slots=True)
class Layout:
    """The prefixes of the clients that are known to need more, or less, than their leased keys."""

    patroni: tuple[bytes, ...] = ()
    kubernetes: tuple[bytes, ...] = (KUBERNETES,)

    @property
    def whole(self) -> tuple[bytes, ...]:
        """The prefixes below which every key is a lock."""
        return (*self.patroni, *(each + b"leases/" for each in self.kubernetes))

    @property
    def events(self) -> tuple[bytes, ...]:
        return tuple(each + b"events/" for each in self.kubernetes)


def shows_layout(key: bytes) -> bool:
    """Return whether `layout_of` needs this key even if it has no lease."""
    return key.endswith(b"/" + INITIALIZE)


def layout_of(*states: KeyStates) -> Layout:
    """Return the layout that any of the databases shows. A mistake may have deleted a client's keys in one."""
    pairs = [pair for state in states for pair in state.items()]
    patroni = {key for key, state in pairs if shows_layout(key) and SYSTEM_IDENTIFIER.fullmatch(state.value)}
    roots = {found[1] for key, state in pairs if state.lease and (found := API_SERVER.fullmatch(key))}
    return Layout(tuple(sorted(each.removesuffix(INITIALIZE) for each in patroni)), tuple(sorted({KUBERNETES, *roots})))


class Effect(StrEnum):
    """What the older data would do to a lock. The gravest comes first."""

    CHANGES_HOLDER = "changes its holder"
    RETURNS = "returns"
    VANISHES = "vanishes"
    CHANGES_VALUE = "gets its old value"


@dataclass(frozen=True, slots=True)
class Change:
    """A key that differs. None means that it does not exist."""

    key: bytes
    then: KeyState | None
    now: KeyState | None

    @property
    def effect(self) -> Effect:
        if self.then is None or self.now is None:
            return Effect.VANISHES if self.then is None else Effect.RETURNS
        is_held_anew = (self.then.lease, self.then.create_revision) != (self.now.lease, self.now.create_revision)
        return Effect.CHANGES_HOLDER if is_held_anew and self.is_leased else Effect.CHANGES_VALUE

    @property
    def is_leased(self) -> bool:
        return any(each is not None and each.lease for each in (self.then, self.now))


@dataclass(frozen=True, slots=True)
class Comparison:
    """The source and the present. Each has its leased keys, and all that `Keep` and the layout can select."""

    then: KeyStates
    now: KeyStates
    layout: Layout

    def locks(self) -> set[bytes]:
        whole = self.layout.whole
        events = self.layout.events
        pairs = (pair for each in (self.then, self.now) for pair in each.items())
        found = {key for key, state in pairs if key.startswith(whole) or (state.lease and not key.startswith(events))}
        settings = {each + CONFIG for each in self.layout.patroni}
        return found - self.deleted(settings)

    def deleted(self, keys: Iterable[bytes]) -> set[bytes]:
        """Return those that are gone now, and had no lease to end them."""
        return {key for key in keys if key in self.then and key not in self.now and not self.then[key].lease}

    def held(self, keep: Keep) -> set[bytes]:
        """Return the kept keys whose deletion outdates a copy. Events expire all the time, and will do so again."""
        return {key for key in self.kept(keep) if key in self.now and not key.startswith(self.layout.events)}

    def below(self, prefixes: tuple[bytes, ...]) -> set[bytes]:
        return {key for each in (self.then, self.now) for key in each if key.startswith(prefixes)}

    def kept(self, keep: Keep) -> set[bytes]:
        """Return the keys to take from the present, with those that it lacks."""
        return self.below(keep.prefixes) | (self.locks() if keep.locks else set())

    def changes(self, keys: Iterable[bytes]) -> list[Change]:
        """Return those that differ: Patroni's leader keys, then the leased ones, each by their effect."""
        leaders = {each + LEADER for each in self.layout.patroni}
        effects = list(Effect)
        both = (Change(key, self.then.get(key), self.now.get(key)) for key in keys)
        found = (change for change in both if _content(change.then) != _content(change.now))
        return sorted(found, key=lambda c: (c.key not in leaders, not c.is_leased, effects.index(c.effect), c.key))


def _content(state: KeyState | None) -> KeyState | None:
    """A key that was written again with the same value does not differ."""
    return None if state is None else state._replace(mod_revision=0)


def is_faithful(copy: KeyStates, compared: Comparison, kept: set[bytes]) -> bool:
    """Return whether the new database has the kept keys of the present, and the other keys of the source."""
    keys = {*copy, *compared.then, *compared.now}
    return all(copy.get(key) == (compared.now if key in kept else compared.then).get(key) for key in keys)
