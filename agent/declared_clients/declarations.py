"""`declared-clients.json`: the clients that a user has named, and what each may touch. Pure.

    {"clients": {"app": {"id": "3f9a1c2e", "prefixes": ["/app/"]}, "kube": {"id": "1", "admin": true}}}

Terraform or a person writes it, and the agents only read it. Unlike the agents' own documents, it may have no unknown
field: a mistyped `prefixes` would otherwise take a client's rights away.
"""

import re
import reprlib
from dataclasses import dataclass
from json import JSONDecodeError

from agent.model.documents import Document
from agent.model.lookalikes import lookalikes_at

LIST = "declared-clients.json"

MARK = "declared~"
"""Begins the name of each user and role that the agents own. `tls issue` makes no certificate for such a name."""

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")  # it is part of a parameter's name, and of a record's key
ID = re.compile(r"[a-z0-9-]{1,36}")
LONGEST_NAME_AND_ID = 54
"""A certificate's common name has at most 64 characters, of which `MARK` and the separator take ten."""

FIELDS = ("id", "prefixes", "read_prefixes", "admin", "gateway")


@dataclass(frozen=True, slots=True)
class Declaration:
    """One client."""

    name: str
    id: str
    prefixes: tuple[bytes, ...] = ()  # it may read and write the keys that begin with these
    read_prefixes: tuple[bytes, ...] = ()
    admin: bool = False  # it has the role root
    gateway: bool = False  # it uses etcd's HTTP gateway, so it logs in by a password and not by its certificate

    @property
    def user(self) -> str:
        """The name of its user and its role. With another ID, its earlier certificates and password name no user."""
        return f"{MARK}{self.name}~{self.id}"


def declarations_in(text: str) -> tuple[Declaration, ...]:
    """Parse the list. Raise a ValueError that names the client and the field if any part is invalid."""
    try:
        document = Document(text.removeprefix("\N{BYTE ORDER MARK}"))
    except JSONDecodeError as error:
        raise ValueError("; ".join(filter(None, (str(error), lookalikes_at(error.doc, error.pos))))) from error

    clients = document.within("clients")
    _refuse_unknown_fields(document, ("clients",))

    declarations = []
    for name in sorted(clients.value):
        try:
            declarations.append(_declaration(name, clients.within(name)))
        except ValueError as error:
            raise ValueError(f"client {reprlib.repr(name)}: {error}") from error
    return tuple(declarations)


def _declaration(name: str, fields: Document) -> Declaration:
    _refuse_unknown_fields(fields, FIELDS)
    if not NAME.fullmatch(name):
        raise ValueError("expected a name of letters, digits and ._-, beginning with a letter or a digit")
    identifier = fields.text("id")
    if not ID.fullmatch(identifier):
        raise fields.wrong("id", "1 to 36 lower-case letters, digits and hyphens")
    if len(name + identifier) > LONGEST_NAME_AND_ID:
        raise ValueError(f"its name and its ID may have {LONGEST_NAME_AND_ID} characters together")

    declaration = Declaration(
        name,
        identifier,
        prefixes=() if fields.lacks("prefixes") else fields.sequence("prefixes", _prefix),
        read_prefixes=() if fields.lacks("read_prefixes") else fields.sequence("read_prefixes", _prefix),
        admin=not fields.lacks("admin") and fields.flag("admin"),
        gateway=not fields.lacks("gateway") and fields.flag("gateway"),
    )

    # The agents give etcd the password that they find in the parameter. Writing one needs no KMS key, so the key's
    # policy could not keep root from a principal that may write parameters.
    if declaration.admin and declaration.gateway:
        raise ValueError('a client of the gateway cannot be "admin": give it "prefixes"')
    return declaration


def _prefix(fields: Document, key: str) -> bytes:
    # The empty prefix would open every key, and is more likely an unset variable than a wish.
    if not fields.text(key):
        raise fields.wrong(key, 'a prefix such as "/app/" (for all keys, set "admin")')
    return fields.text(key).encode()


def _refuse_unknown_fields(document: Document, known: tuple[str, ...]) -> None:
    if unknown := sorted(document.value.keys() - known):
        raise ValueError(f"unknown field {reprlib.repr(unknown[0])}: expected only {', '.join(known)}")
