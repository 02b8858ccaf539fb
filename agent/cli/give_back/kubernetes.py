"""Reads what `give-back --namespace` needs from the keys and values of Kubernetes' API server.

    ROOT/namespaces/NAME              a Namespace
    ROOT/RESOURCE/NAMESPACE/NAME      a built-in object; `services/specs` and `services/endpoints` are resources too
    ROOT/GROUP/PLURAL/NAMESPACE/NAME  a custom resource; only a group has a dot

An object of the whole cluster has one level less. A value is protobuf after four magic bytes, or JSON.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields

ROOT = b"/registry/"
PROTOBUF = b"k8s\0"
ENCRYPTED = b"k8s:enc:"
NAMESPACES = b"namespaces"
SERVICES = b"services/specs"
ENDPOINTS = b"services/endpoints"
CLAIMS = b"persistentvolumeclaims"
SECRETS = b"secrets"
ACCOUNTS = b"serviceaccounts"
TOKEN = "kubernetes.io/service-account-token"  # noqa: S105 - the type of a Secret
ITS_ACCOUNT = "kubernetes.io/service-account.name"
VOLUMES = b"persistentvolumes"
DEFINITIONS = b"apiextensions.k8s.io/customresourcedefinitions"


class Name(NamedTuple):
    resource: bytes  # as in the key
    name: bytes

    @property
    def definition(self) -> bytes | None:
        """The name of its CustomResourceDefinition, or None for a built-in object."""
        group, _, plural = self.resource.partition(b"/")
        return plural + b"." + group if b"." in group else None


@dataclass(frozen=True, slots=True)
class Namespace:
    """The keys of one namespace."""

    name: bytes
    root: bytes = ROOT  # the API server's --etcd-prefix, with a slash at both ends

    def __str__(self) -> str:
        return f"namespace {self.name.decode()}"

    @property
    def key(self) -> bytes:
        return self.outside(NAMESPACES, self.name)

    def outside(self, resource: bytes, name: bytes) -> bytes:
        """Return the key of an object that belongs to no namespace."""
        return self.root + resource + b"/" + name

    def inside(self, resource: bytes, name: bytes) -> bytes:
        return self.outside(resource, self.name + b"/" + name)

    def name_of(self, key: bytes) -> Name | None:
        """Return which of the namespace's objects a key has, or None if it has none of them."""
        if key == self.key:
            return Name(NAMESPACES, self.name)
        parts = key.removeprefix(self.root).split(b"/")
        levels = 2 if b"." in parts[0] or parts[0] == b"services" else 1
        is_inside = key.startswith(self.root) and len(parts) == levels + 2 and parts[levels] == self.name
        return Name(b"/".join(parts[:levels]), parts[-1]) if is_inside else None

    def has(self, key: bytes) -> bool:
        return self.name in key and self.name_of(key) is not None


class Owner(NamedTuple):
    uid: str
    kind: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class Object:
    uid: str
    owners: tuple[Owner, ...] = ()
    deleted_at: datetime | None = None  # its deletionTimestamp
    addresses: tuple[str, ...] = ()  # of a Service, in words: what no other Service may have
    volume: str = ""  # of a claim
    account: str = ""  # of a Secret with a service account's token


def decode(value: bytes, resource: bytes = b"") -> Object | None:
    """Return the object, or None if it is encrypted or in another format."""
    try:
        found = _from_protobuf(value, resource) if value.startswith(PROTOBUF) else _from_json(value, resource)
    except (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError):
        return None
    return found if found.uid else None


def _from_protobuf(value: bytes, resource: bytes) -> Object:
    """The numbers are those of runtime.Unknown, ObjectMeta, Secret, ServiceSpec and PersistentVolumeClaimSpec."""
    whole = bytes_fields(bytes_fields(value[len(PROTOBUF) :])[2])
    metadata = whole[1]
    spec = whole.get(2, b"")
    deleted = [datetime.fromtimestamp(int_fields(each).get(1, 0), UTC) for each in _all(metadata, 9)]
    addresses: tuple[str, ...] = ()
    if resource == SERVICES:
        ports = [int_fields(each).get(5) for each in _all(spec, 1)] + [int_fields(spec).get(12)]
        addresses = _addresses([each.decode() for each in _all(spec, 3) + _all(spec, 18)], ports)

    is_token = resource == SECRETS and whole.get(3) == TOKEN.encode()
    annotations = dict(_texts(each, 1, 2) for each in _all(metadata, 12)) if is_token else {}
    return Object(
        bytes_fields(metadata)[5].decode(),
        tuple(Owner(*_texts(each, 4, 1, 3)) for each in _all(metadata, 13)),
        next(iter(deleted), None),
        addresses,
        bytes_fields(spec).get(3, b"").decode() if resource == CLAIMS else "",
        annotations.get(ITS_ACCOUNT, ""),
    )


def _texts(message: bytes, *numbers: int) -> list[str]:
    found = bytes_fields(message)
    return [found.get(number, b"").decode() for number in numbers]


def _all(message: bytes, number: int) -> list[bytes]:
    return [value for field, value in fields(message) if field == number and isinstance(value, bytes)]


def _from_json(value: bytes, resource: bytes) -> Object:
    whole = json.loads(value)
    metadata = whole["metadata"]
    spec = whole.get("spec", {}) if resource in (SERVICES, CLAIMS) else {}
    deleted = metadata.get("deletionTimestamp")
    ports = [each.get("nodePort") for each in spec.get("ports", ())] + [spec.get("healthCheckNodePort")]
    owners = metadata.get("ownerReferences") or ()
    is_token = resource == SECRETS and whole.get("type") == TOKEN
    return Object(
        str(metadata["uid"]),
        tuple(Owner(*(str(owner.get(field, "")) for field in Owner._fields)) for owner in owners),
        datetime.fromisoformat(deleted) if deleted else None,
        _addresses([spec.get("clusterIP"), *spec.get("clusterIPs", ())], ports),
        str(spec.get("volumeName", "")),
        str(metadata.get("annotations", {}).get(ITS_ACCOUNT, "")) if is_token else "",
    )


def _addresses(ips: list[Any], ports: list[Any]) -> tuple[str, ...]:
    found = [f"IP address {each}" for each in ips if each and each != "None"]
    return tuple(dict.fromkeys(found + [f"node port {port}" for port in ports if port]))
