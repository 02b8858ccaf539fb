"""The keys of the namespace `shop`, as kube-apiserver 1.34 and its controllers wrote them. Secrets are encrypted.

The Cart `big`, a custom resource, owns the ConfigMap `of-the-cart`. The claim `data` names the volume `disk-1`.
"""

import json
from base64 import b64decode
from pathlib import Path

from agent.cli.give_back.kubernetes import decode

_STORED = json.loads(Path(__file__).with_suffix(".json").read_text())
_ALL = {key.encode(): b64decode(value) for key, value in _STORED["active"].items()}

NAMESPACE, SERVICE = b"/registry/namespaces/shop", b"/registry/services/specs/shop/web"
EVENTS = {key: value for key, value in _ALL.items() if key.startswith(b"/registry/events/")}
SHOP = {key: value for key, value in _ALL.items() if key not in EVENTS}
ACTIVE, TERMINATING = SHOP[NAMESPACE], b64decode(_STORED["terminating"])


def only(resource: str) -> bytes:
    """Return the key of the one object of this resource."""
    (key,) = (each for each in SHOP if each.startswith(f"/registry/{resource}/".encode()))
    return key


def as_json(uid: str, *owners: str, **spec: object) -> bytes:
    """Return an object as the API server stores a custom resource, or any with --storage-media-type."""
    return json.dumps(
        {"metadata": {"uid": uid, "ownerReferences": [{"uid": each} for each in owners]}, "spec": spec}
    ).encode()


SECRET = SHOP[only("secrets")]
DELETED_AT = decode(TERMINATING).deleted_at
