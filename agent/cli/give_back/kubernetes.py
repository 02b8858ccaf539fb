"""Reads what `give-back --namespace` needs from the keys and values of Kubernetes' API server.

    ROOT/namespaces/NAME              a Namespace
    ROOT/RESOURCE/NAMESPACE/NAME      a built-in object; `services/specs` and `services/endpoints` are resources too
    ROOT/GROUP/PLURAL/NAMESPACE/NAME  a custom resource; only a group has a dot

An object of the whole cluster lacks the level NAMESPACE. A value is protobuf after four magic bytes, or JSON, or it is
encrypted and cannot be read here.

`Namespace` says which keys belong to a namespace. `decode` reads the few fields of a value that decide whether, and in
which order, the object can be written back. Values are never encoded: they are written back as they were.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from agent.etcd.protobuf_fields import bytes_fields, fields, int_fields

ROOT = b"/registry/"  # the API server's default --etcd-prefix

# How a value begins.
PROTOBUF = b"k8s\0"
ENCRYPTED = b"k8s:enc:"

# Kubernetes' resources, as keys name them.
NAMESPACES = b"namespaces"
SERVICES = b"services/specs"
ENDPOINTS = b"services/endpoints"
CLAIMS = b"persistentvolumeclaims"
SECRETS = b"secrets"
ACCOUNTS = b"serviceaccounts"
VOLUMES = b"persistentvolumes"
DEFINITIONS = b"apiextensions.k8s.io/customresourcedefinitions"

# A Secret of this type has a service account's token, and this annotation names the account.
TOKEN = "kubernetes.io/service-account-token"  # noqa: S105 - the type of a Secret
ACCOUNT_ANNOTATION = "kubernetes.io/service-account.name"

# The numbers of the protobuf fields that are read, from Kubernetes' API definitions. A name begins with its message:
# `_META_` is ObjectMeta, `_SERVICE_` is a Service's spec, and `_CLAIM_` is a PersistentVolumeClaim's spec.
_UNKNOWN_RAW = 2  # runtime.Unknown, the envelope of every object
_METADATA, _SPEC = 1, 2  # any object
_SECRET_TYPE = 3
_META_UID, _META_DELETED_AT, _META_ANNOTATIONS, _META_OWNERS = 5, 9, 12, 13
_TIME_SECONDS = 1
_MAP_KEY, _MAP_VALUE = 1, 2
_OWNER_KIND, _OWNER_NAME, _OWNER_UID = 1, 3, 4
_SERVICE_PORTS, _SERVICE_IP, _SERVICE_HEALTH_PORT, _SERVICE_IPS = 1, 3, 12, 18
_PORT_NODE_PORT = 5
_CLAIM_VOLUME = 3


class Name(NamedTuple):
    """Names an object within its namespace."""

    resource: bytes  # as in the key, such as b"pods", b"services/specs" or b"example.com/widgets"
    name: bytes

    @property
    def definition(self) -> bytes | None:
        """The name of its CustomResourceDefinition, such as b"widgets.example.com", or None for a built-in object."""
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
        """The key of the Namespace object itself."""
        return self.outside(NAMESPACES, self.name)

    def outside(self, resource: bytes, name: bytes) -> bytes:
        """Return the key of an object that belongs to no namespace."""
        return self.root + resource + b"/" + name

    def inside(self, resource: bytes, name: bytes) -> bytes:
        """Return the key of an object in this namespace."""
        return self.outside(resource, self.name + b"/" + name)

    def name_of(self, key: bytes) -> Name | None:
        """Return the name of this key's object if that is in the namespace, or is the Namespace itself. Else None."""
        if key == self.key:
            return Name(NAMESPACES, self.name)

        # The resource has one level, or two for GROUP/PLURAL and `services/…`. NAMESPACE and NAME must follow it.
        parts = key.removeprefix(self.root).split(b"/")
        levels = 2 if b"." in parts[0] or parts[0] == b"services" else 1  # the parts that name the resource
        is_inside = key.startswith(self.root) and len(parts) == levels + 2 and parts[levels] == self.name
        return Name(b"/".join(parts[:levels]), parts[-1]) if is_inside else None

    def has(self, key: bytes) -> bool:
        """Return whether the key is that of the Namespace, or of an object in it."""
        return self.name in key and self.name_of(key) is not None  # the first test only saves time


class Owner(NamedTuple):
    """One of an object's ownerReferences."""

    uid: str
    kind: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class Object:
    """What `give-back` needs to know of one Kubernetes object."""

    uid: str  # an object that is created again under the same name gets another UID
    owners: tuple[Owner, ...] = ()  # Kubernetes deletes the object if all of these are missing
    deleted_at: datetime | None = None  # its deletionTimestamp; if that is set, the object is Terminating

    # Each of these is empty for any other kind of object.
    addresses: tuple[str, ...] = ()  # a Service's IP addresses and node ports, in words; no other Service may have them
    volume: str = ""  # the name of a PersistentVolumeClaim's volume
    account: str = ""  # the name of the service account whose token a Secret has


def decode(value: bytes, resource: bytes = b"") -> Object | None:
    """Return the object, or None if the value is encrypted, is in another format, or has no UID.

    Callers treat every None as an encrypted object. Without `resource`, only the fields that every object has are read.
    """
    try:
        decoded = _from_protobuf(value, resource) if value.startswith(PROTOBUF) else _from_json(value, resource)
    # The value may be any bytes, and the parsers do not check its shape. So each of these errors means "no object".
    except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
        return None
    return decoded if decoded.uid else None


def _from_protobuf(value: bytes, resource: bytes) -> Object:
    # After the magic bytes comes an envelope, and one field of that has the object.
    whole = bytes_fields(bytes_fields(value[len(PROTOBUF) :])[_UNKNOWN_RAW])
    metadata = whole[_METADATA]
    spec = whole.get(_SPEC, b"")  # used only for Services and claims; other kinds may have something else in this field
    deleted = [
        datetime.fromtimestamp(int_fields(time).get(_TIME_SECONDS, 0), UTC) for time in _all(metadata, _META_DELETED_AT)
    ]

    addresses: tuple[str, ...] = ()
    if resource == SERVICES:
        ports = [int_fields(port).get(_PORT_NODE_PORT) for port in _all(spec, _SERVICE_PORTS)]
        ports.append(int_fields(spec).get(_SERVICE_HEALTH_PORT))
        ips = [ip.decode() for ip in _all(spec, _SERVICE_IP) + _all(spec, _SERVICE_IPS)]
        addresses = _addresses(ips, ports)

    annotations: dict[str, str] = {}
    if resource == SECRETS and whole.get(_SECRET_TYPE) == TOKEN.encode():
        annotations = dict(_texts(pair, _MAP_KEY, _MAP_VALUE) for pair in _all(metadata, _META_ANNOTATIONS))

    owners = (_texts(owner, _OWNER_UID, _OWNER_KIND, _OWNER_NAME) for owner in _all(metadata, _META_OWNERS))
    return Object(
        uid=bytes_fields(metadata)[_META_UID].decode(),
        owners=tuple(Owner(*texts) for texts in owners),
        deleted_at=next(iter(deleted), None),
        addresses=addresses,
        volume=bytes_fields(spec).get(_CLAIM_VOLUME, b"").decode() if resource == CLAIMS else "",
        account=annotations.get(ACCOUNT_ANNOTATION, ""),
    )


def _texts(message: bytes, *numbers: int) -> list[str]:
    """Return these fields of a protobuf message as texts. A missing field is ""."""
    by_number = bytes_fields(message)
    return [by_number.get(number, b"").decode() for number in numbers]


def _all(message: bytes, number: int) -> list[bytes]:
    """Return every value of a protobuf field that may be repeated or missing."""
    return [value for field, value in fields(message) if field == number and isinstance(value, bytes)]


def _from_json(value: bytes, resource: bytes) -> Object:
    whole = json.loads(value)
    metadata = whole["metadata"]
    spec = whole.get("spec", {}) if resource in (SERVICES, CLAIMS) else {}
    deleted = metadata.get("deletionTimestamp")
    ports = [port.get("nodePort") for port in spec.get("ports", ())] + [spec.get("healthCheckNodePort")]
    owners = metadata.get("ownerReferences") or ()
    is_token = resource == SECRETS and whole.get("type") == TOKEN
    return Object(
        uid=str(metadata["uid"]),
        owners=tuple(Owner(*(str(owner.get(field, "")) for field in Owner._fields)) for owner in owners),
        deleted_at=datetime.fromisoformat(deleted) if deleted else None,
        addresses=_addresses([spec.get("clusterIP"), *spec.get("clusterIPs", ())], ports),
        volume=str(spec.get("volumeName", "")),
        account=str(metadata.get("annotations", {}).get(ACCOUNT_ANNOTATION, "")) if is_token else "",
    )


def _addresses(ips: list[Any], ports: list[Any]) -> tuple[str, ...]:
    """Return each of a Service's addresses once, in words. A headless Service has the IP address "None"."""
    addresses = [f"IP address {ip}" for ip in ips if ip and ip != "None"]
    return tuple(dict.fromkeys(addresses + [f"node port {port}" for port in ports if port]))
