"""Plans `give-back --namespace`: which objects return, in which order, and what Kubernetes will not have again.

The *source* is the earlier state whose objects are given back. `Plan` reads each of its objects, and what the running
cluster has at the same key. It writes nothing. Two kinds of object are left out:

- A *refused* object must not be written. Another object has its name now and is not to be overwritten, or it is a
  Service whose address another Service has now. This module decides that.
- A *lost* object would be deleted again by Kubernetes, because its owner is refused or lost. The class `Order` works
  that out, and sorts the remaining objects.

Anything else that may go wrong, such as a missing volume, only becomes a note for the operator.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from agent.cli.give_back.comparison import batches, weight
from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.cli.give_back.kubernetes import DEFINITIONS, SERVICES, VOLUMES, Name, Namespace, Object, decode
from agent.cli.give_back.order import Item, Order
from agent.cli.keys.index import KeyIndex
from agent.etcd.key_value import KeyValue
from agent.model.faults import NothingChanged
from agent.model.units import counted
from agent.system.quoting import abridged

SHOWN = 20  # the most objects that a note lists

Get = Callable[[Sequence[bytes]], Sequence[KeyValue | None]]
"""Reads these keys from the running cluster. None stands for a missing key."""


def current_namespace(namespace: Namespace, get: Get) -> KeyValue | None:
    """Return the cluster's Namespace, if it has one. Raise Refused if that is being deleted.

    An encrypted Namespace does not show whether it is being deleted. It is returned, and `Plan` warns of it.
    """
    (pair,) = get([namespace.key])
    current = decode(pair.value) if pair else None
    if current and current.deleted_at is not None:
        raise NothingChanged(
            f"{namespace} is still Terminating, so Kubernetes would delete its objects again. "
            f"Run this once it is gone; `kubectl describe {namespace}` shows what it waits for. "
            "If the log archive is off, run `snapshot take` now"
        )
    return pair


@dataclass(slots=True)
class Plan:
    """Compares a namespace's objects with the cluster. Methods raise a CallError if etcd or a file fails.

    Call `order` once. It reads each object, and fills `notes`, `_counts` and `_taken` on the way. Call `check_again`
    after the operator has confirmed, because the prompt may take long.
    """

    namespace: Namespace
    index: KeyIndex  # the namespace's keys in the source
    get: Get
    below: Callable[[bytes], Iterable[KeyValue]]  # reads all keys with a prefix from the running cluster
    overwrite: bool  # `--overwrite`: also replace objects that the cluster has with another value
    with_leases: bool  # False: keys with a lease are left out, so the operator is not asked about them
    notes: list[str] = field(default_factory=list)  # for the operator; `order` fills them
    _counts: Counter[str] = field(default_factory=Counter)  # of the objects that are "leased", "replaced", "encrypted"
    _taken: dict[bytes, str] = field(default_factory=dict)  # by key: why a Service's address is no longer free

    def order(self) -> Order:
        """Return the objects to compare and write, and fill `notes`. The caller must close the result."""
        # `_items` needs `_taken`. `Order` reads all items at once, so `_counts` is complete after that.
        self._taken = self._taken_addresses()
        order = Order(self.namespace, self._items())
        if lost := sum(1 for _ in order.keys(lost=True)):
            self.notes.append(f"Left out, because the owner does not return: {counted(lost, 'object')}.")
            self.notes += (f"  {abridged(key)}" for key in islice(order.keys(lost=True), SHOWN))

        self._note_other_owners(order)
        if count := self._counts["leased"]:
            self.notes.append(f"Left out, because of a lease: {counted(count, 'key')}, such as events. See --leases.")
        if count := self._counts["replaced"]:
            fate = "replaces them" if self.overwrite else "is needed to replace them"
            self.notes.append(f"Created again since, with another UID: {counted(count, 'object')}. --overwrite {fate}.")
        if count := self._counts["encrypted"]:
            unknown = "Their owners and addresses are unknown, so they follow the others"
            self.notes.append(f"Encrypted: {counted(count, 'object')}. {unknown}. The API server needs their key.")

        return order

    def check_again(self) -> None:
        """Raise Refused if the Namespace is being deleted by now, or another Service has taken a further address.

        Each write is conditional only on its own key, so no write would notice these changes.
        """
        current_namespace(self.namespace, self.get)
        if self._taken_addresses().keys() - self._taken.keys():
            raise NothingChanged("another Service has just got an address of these: run this again")

    def _note_other_owners(self, order: Order) -> None:
        """Warn of owners that are not among the objects, such as those that belong to no namespace."""
        count = sum(1 for _ in order.other_owners())
        if not count:
            return
        self.notes.append(f"warning: these objects name {counted(count, 'owner')} that this command does not find:")
        for key, owner in islice(order.other_owners(), SHOWN):
            kind, name, uid = (abridged(text.encode()) for text in (owner.kind, owner.name, owner.uid))
            self.notes.append(f"  {kind} {name} with UID {uid}, the owner of {abridged(key)}")
        example = abridged(self.namespace.outside(b"GROUP/PLURAL", b"NAME"))
        self.notes += (
            "Check with kubectl that each exists with that UID. Otherwise Kubernetes deletes its dependents again.",
            f"To give an owner back first, run give-back with --prefix {example} and an --at from before its deletion.",
        )

    def _items(self) -> Iterator[Item]:
        """Yield the source's objects, and count or note the special ones on the way."""
        definitions: set[bytes] = set()  # the CustomResourceDefinitions that were checked already
        for batch in batches(self.index.existing(), weight, MOST_OPERATIONS):
            for entry, current in zip(batch, self.get([entry.key for entry in batch]), strict=True):
                pair = self.index.read(entry)
                name = self.namespace.name_of(entry.key)
                assert name is not None  # the index has only this namespace's keys
                if pair.lease and not self.with_leases:
                    self._counts["leased"] += 1
                    continue

                content = decode(pair.value, name.resource)  # None: it is encrypted
                self._counts["encrypted"] += content is None
                if current is None:  # only a missing object gets warnings about what it needs
                    self._note_needs(name, content, definitions)
                yield Item(entry.key, name, content, self._is_refused(entry.key, content, current))

    def _is_refused(self, key: bytes, old: Object | None, current: KeyValue | None) -> bool:
        """Return whether the source's object `old` must not be written. `current` is what the cluster has at its key.

        This also adds the note or the count that says why.
        """
        # `is_replaced`: the object was deleted, and another was created under its name. If either is encrypted, that
        # cannot be seen, and the key is compared by its value like any other.
        new = decode(current.value) if current else None
        is_replaced = old is not None and new is not None and old.uid != new.uid

        # The cluster's Namespace stays if it is encrypted or has another UID, even with `--overwrite`. Objects belong
        # to a namespace by its name, so they can still be written into it.
        if current is not None and new is None and key == self.namespace.key:
            self.notes.append(f"warning: {self.namespace} exists, and is encrypted. Check that it is not Terminating.")
            return True
        if is_replaced and key == self.namespace.key:
            self.notes.append(
                f"warning: {self.namespace} was created again, with another UID. It stays, and gets the old objects."
            )
            return True

        self._counts["replaced"] += is_replaced

        # A Service that would be written must not share an address with another, or it would get that one's traffic.
        if key in self._taken and (current is None or self.overwrite):
            self.notes.append(
                f"warning: {abridged(key)} is left out: {self._taken[key]}. Create it again with kubectl."
            )
            return True

        return is_replaced and not self.overwrite

    def _note_needs(self, name: Name, content: Object | None, definitions: set[bytes]) -> None:
        """Warn if the object needs a CustomResourceDefinition or a PersistentVolume that the cluster lacks.

        Those belong to no namespace, so they are not given back. `definitions` has the definitions that were checked
        already, and is extended here, so that each gets only one warning.
        """
        if name.definition is not None and name.definition not in definitions:
            definitions.add(name.definition)
            if self._lacks(DEFINITIONS, name.definition):
                what = f"the CustomResourceDefinition {abridged(name.definition)}"
                self.notes.append(f"warning: the cluster lacks {what}. Its objects are not served until you create it.")
        if content is not None and content.volume and self._lacks(VOLUMES, content.volume.encode()):
            what = f"the PersistentVolume {abridged(content.volume.encode())} of claim {abridged(name.name)}"
            self.notes.append(f"warning: {what} is gone. Neither it nor its data returns, so the claim will be Lost.")

    def _lacks(self, resource: bytes, name: bytes) -> bool:
        return self.get([self.namespace.outside(resource, name)])[0] is None

    def _taken_addresses(self) -> dict[bytes, str]:
        """Return the keys of the source's Services whose IP address or node port another Service has now.

        Each key maps to a text that names the address and that other Service. The addresses of an encrypted Service
        are unknown, so its conflicts are not found.
        """
        folder = self.namespace.inside(SERVICES, b"")
        services = (self.index.read(entry) for entry in self.index.existing() if entry.key.startswith(folder))
        wanted_by = {address: service.key for service in services for address in _addresses(service)}

        # Addresses belong to the whole cluster, so the Services of all namespaces are read.
        current = self.below(self.namespace.outside(SERVICES, b"")) if wanted_by else ()
        return {
            wanted_by[address]: f"its {address} now belongs to {abridged(service.key)}"
            for service in current
            for address in _addresses(service)
            if address in wanted_by and wanted_by[address] != service.key
        }


def _addresses(service: KeyValue) -> tuple[str, ...]:
    decoded = decode(service.value, SERVICES)
    return () if decoded is None else decoded.addresses
