"""Issues this instance's certificates from the cluster's own CA, as a set of files that `certificate_sets` stores.

    peer.crt, peer.key, peers-ca.crt         for connections between members
    server.crt, server.key                   etcd's server certificate with its chain; clients-ca.crt verifies clients
    agent.crt, agent.key                     the agent's client certificate
    both-clients-ca.crt, both-peers-ca.crt   the cluster's CAs and the operator's; only during a change of mode
    about.json                               the set's metadata

With `tls.mode = "files"` the operator supplies all certificates. During a change between that mode and "ca", members of
both kinds must trust each other.

Keys are generated locally, are readable only by their owner and never leave the instance.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path
from urllib.parse import urlsplit

from agent.etcd.channels import TlsFiles
from agent.host.etcd_launch import ServerTls
from agent.model.commands import PROGRAM, command_line
from agent.model.documents import Document
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.host.certificates import UNKNOWN_AUTHORITY, Authorities, IssuedCertificates
from agent.model.ids import ClientUrl, Nonce
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import DOCUMENT
from agent.model.settings.shared_settings import is_tls
from agent.system import bounded_reads, durable_files, pem_blocks
from agent.tls.authorities import FIRST, AuthorityStore, Keys
from agent.tls.certificate_sets import CertificateSets, current_set
from agent.tls.handshake import read_handshake
from agent.tls.pem import read_pem
from agent.tls.signing import CertificateSpec, Pair, expiry_of, issue, subject_of

LOOPBACK = ("127.0.0.1", "::1")
AGENT = "root"
"""The CN of the agent's certificate. If authentication is enabled, this is etcd's administrator."""

BOTH_CLIENTS = "both-clients-ca.crt"
BOTH_PEERS = "both-peers-ca.crt"
OWN_PART = {BOTH_CLIENTS: "clients-ca.crt", BOTH_PEERS: "peers-ca.crt"}
"""Each combined bundle begins with a copy of this file, which has the cluster's own CAs. The operator's CAs follow."""

AUTHORITY_REPLACED = (
    "certificate authority {number} was replaced by another, so members would reject each other: restore the original, "
    "or delete the new one and create one with an unused number: {init}"
)


@dataclass(frozen=True, slots=True)
class CertifiedInstance:
    """The instance that the certificates are issued for."""

    instance: str
    address: str  # its IP address
    names: tuple[str, ...] = ()  # DNS names under which clients reach this instance


@dataclass(frozen=True, slots=True)
class OperatorsAuthorities:
    """`tls.ca` and `tls.peer_ca`, which are trusted too during a change from or to the mode `files`."""

    clients: Path
    peers: Path


class InstanceCertificates:
    """Issues and describes this instance's certificates. It implements `agent.interfaces.Certificates`."""

    def __init__(
        self,
        sets: CertificateSets,
        store: AuthorityStore,
        here: CertifiedInstance,
        life: timedelta,
        now: Callable[[], datetime],
        nonce: Callable[[], Nonce],
        handshake_within: timedelta,
        also: OperatorsAuthorities | None = None,
    ) -> None:
        """`life` is that of each certificate, and `handshake_within` the timeout of a handshake.

        `also` is set only during a change from or to the mode `files`.
        """
        self._also = also
        self._sets = sets
        self._store = store
        self._here = here
        self._life = life
        self._now = now
        self._nonce = nonce
        self._within = handshake_within

    def issued(self) -> IssuedCertificates | None:
        """Return the current set's metadata, or None, which makes the agent issue a new set.

        It is None if there is no valid set, or if the set lacks the operator's CAs as they are now. The caller judges
        the dates.
        """
        about = self._about()
        return None if about is None or not self._has_current_bundles() else _issued(about)

    def _operators_bundles(self) -> dict[str, str]:
        """Return the operator's CAs in PEM, by the name of the combined bundle. Empty unless the mode is changing."""
        also = self._also
        return {} if also is None else {BOTH_CLIENTS: read_pem(also.clients), BOTH_PEERS: read_pem(also.peers)}

    def _has_current_bundles(self) -> bool:
        """Return whether the set's combined bundles have the operator's CAs as their files are now.

        Outside a change of mode there are no such bundles, and the answer is True.
        """
        folder = self._sets.current
        bundles = self._operators_bundles()
        return all(
            (folder / name).exists() and read_pem(folder / name) == read_pem(folder / OWN_PART[name]) + text
            for name, text in bundles.items()
        )

    def authorities(self) -> Authorities | None:
        return self._store.authorities()

    def create_authority(self) -> bool:
        """Create the cluster's first CA. Return False if it exists. Only an operator creates the later ones."""
        return self._store.create_first(FIRST, self._here.instance)

    def issue(self, authorities: Authorities) -> None:
        """Create this instance's three keys and certificates, and make them the current set."""
        keys = self._store.keys(authorities.trusted)
        self._refuse_replaced_authority(keys)

        issuer = keys[authorities.issuer]
        now = self._now()
        addresses = (self._here.address, *LOOPBACK)
        server = CertificateSpec(self._here.instance, addresses, ("localhost", *self._here.names), server=True)
        # A member both accepts and makes peer connections. `server=True` makes its peer certificate valid for both.
        pairs = {
            "peer": issue(CertificateSpec(self._here.instance, addresses, server=True), issuer.peers, now, self._life),
            "server": issue(server, issuer.clients, now, self._life),
            "agent": issue(CertificateSpec(AGENT), issuer.clients, now, self._life),
        }
        self._put_in_place(pairs, keys, authorities, now)

    def trusted_by(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, frozenset[int] | Unknown]:
        """Return the numbers of the CAs that each etcd trusts for clients, as its TLS handshake shows.

        etcd loads its CAs only at its start. So this shows which members still need a restart during a rotation.
        A CA that this instance's set does not have is `UNKNOWN_AUTHORITY`.
        """
        known = _subjects(self._about() or {})
        operators = _der_in(self._operators_bundles().get(BOTH_CLIENTS, ""))
        return {url: self._trusted_at(url, known, operators) for url in endpoints}

    def _trusted_at(
        self, endpoint: ClientUrl, known: Mapping[bytes, int], operators: bytes
    ) -> frozenset[int] | Unknown:
        """Return the numbers of the CAs that one etcd trusts: none without TLS, and Unknown if the handshake fails.

        `known` has the numbers of the cluster's CAs by subject. `operators` are the operator's certificates in DER.
        """
        if not is_tls(endpoint):
            return frozenset()

        url = urlsplit(endpoint)
        try:
            shown = read_handshake(url.hostname or "", url.port or 0, self._within)
        except CallError as trouble:
            return trouble.unknown if isinstance(trouble, Unavailable | Refused) else Unknown(UnknownReason.FAILED)

        # During a change of mode, etcd is meant to trust the operator's CAs too. Leave them out, so that they do not
        # appear as unknown CAs. etcd sends a subject exactly as the certificate has it, so a search for its bytes in
        # `operators` finds it.
        subjects = (subject for subject in shown.authorities if subject in known or subject not in operators)
        return frozenset(known.get(subject, UNKNOWN_AUTHORITY) for subject in subjects)

    def _about(self) -> dict[str, dict[str, str]] | None:
        return _about_in(self._sets.current)

    def _refuse_replaced_authority(self, keys: Mapping[int, Keys]) -> None:
        """Raise Refused if a CA has a number that this instance knows, but another subject.

        The CA was then deleted and created again. Members that renewed from it would be cut off one by one.
        """
        about = self._about() or {}
        for number, subject in about.get("subjects", {}).items():
            stored = keys.get(int(number))
            if stored is not None and subject_of(stored.clients.certificate).hex() != subject:
                init = command_line(PROGRAM, "tls", "init", "--number", "N")
                raise Refused(AUTHORITY_REPLACED.format(number=number, init=init), UnknownReason.OURS)

    def _put_in_place(
        self, pairs: Mapping[str, Pair], keys: Mapping[int, Keys], authorities: Authorities, now: datetime
    ) -> None:
        """Write the certificates, keys and CA bundles as a new set.

        `pairs` has this instance's certificates and keys by their files' stem. `keys` has the trusted CAs by number.
        """
        roots = [pair for number in authorities.trusted for pair in (keys[number].peers, keys[number].clients)]
        about = {
            "trusted": list(authorities.trusted),
            "issuer": authorities.issuer,
            "instance": self._here.instance,
            "address": self._here.address,
            "names": list(self._here.names),
            "issued_at": now.isoformat(),
            "expires_at": min(expiry_of(pair.certificate) for pair in pairs.values()).isoformat(),
            "authority_expires_at": min(expiry_of(pair.certificate) for pair in roots).isoformat(),
            # The subjects of the roots for clients. By them `trusted_by` finds a CA's number in a handshake, and the
            # next renewal notices a CA that was replaced.
            "subjects": {str(number): subject_of(ca.clients.certificate).hex() for number, ca in keys.items()},
        }

        files = {f"{name}.crt": pair.certificate for name, pair in pairs.items()}
        files |= {f"{name}.key": pair.key for name, pair in pairs.items()}
        # With the chain, a client that trusts only an earlier CA accepts this server too.
        files["server.crt"] += "".join(keys[authorities.issuer].chain_at(now))
        files["peers-ca.crt"] = "".join(keys[number].peers.certificate for number in authorities.trusted)
        files["clients-ca.crt"] = "".join(keys[number].clients.certificate for number in authorities.trusted)
        files |= {name: files[OWN_PART[name]] + text for name, text in self._operators_bundles().items()}
        files["about.json"] = json.dumps(about, indent=2)
        self._sets.put_in_place(f"{now:%Y%m%dT%H%M%SZ}-{self._nonce()[:8]}", files)


def read_issued(root: Path) -> IssuedCertificates | None:
    """Return the metadata of the certificates below this data root, or None if there are none."""
    about = _about_in(current_set(root))
    return None if about is None else _issued(about)


def _about_in(folder: Path) -> dict[str, dict[str, str]] | None:
    """Return the set's `about.json`, or None if it is missing or invalid.

    An invalid file is no error, because the agent can issue a new set at any time.
    """
    path = folder / "about.json"
    with durable_files.refusing(f"reading {path}"):
        try:
            doc = Document(bounded_reads.file(path, DOCUMENT).decode())
            # Parse both parts only to validate them, so that callers need not expect a ValueError.
            _issued(doc.value)
            _subjects(doc.value)
        except FileNotFoundError, ValueError, AssertionError:  # `Authorities` asserts that it trusts its issuer
            return None
    return dict(doc.value)


def server_tls(root: Path) -> ServerTls:
    """Return the TLS files that etcd is started with."""
    folder = current_set(root)
    clients = (folder / "clients-ca.crt", folder / "server.crt", folder / "server.key")
    return ServerTls(*clients, folder / "peers-ca.crt", folder / "peer.crt", folder / "peer.key")


def trusting_both(files: ServerTls, root: Path) -> ServerTls:
    """Return these files with the CAs of the modes `ca` and `files` together."""
    folder = current_set(root)
    return replace(files, ca=folder / BOTH_CLIENTS, peer_ca=folder / BOTH_PEERS)


def _der_in(pem: str) -> bytes:
    """Return the DER bytes of all certificates in the PEM text, joined."""
    return b"".join(block.der for block in pem_blocks.blocks_in(pem.encode()))


def client_tls(root: Path) -> TlsFiles:
    """Return the TLS files with which the agent connects to etcd."""
    folder = current_set(root)
    return TlsFiles(folder / "clients-ca.crt", folder / "agent.crt", folder / "agent.key")


def _issued(about: Mapping[str, object]) -> IssuedCertificates:
    """Parse `about.json`. Raise ValueError if it is invalid."""
    doc = Document(about)
    return IssuedCertificates(
        authorities=Authorities(doc.sequence("trusted", Document.integer), doc.integer("issuer")),
        instance=doc.text("instance"),
        address=doc.text("address"),
        issued_at=doc.time("issued_at"),
        expires_at=doc.time("expires_at"),
        authority_expires_at=doc.time("authority_expires_at"),
        names=None if doc.lacks("names") else doc.sequence("names", Document.text),  # an older agent wrote none
    )


def _subjects(about: Mapping[str, object]) -> dict[bytes, int]:
    """Return the number of each CA, keyed by its subject in DER."""
    doc = Document(about)
    by_number = doc.table("subjects", Document.text, Document.text) if doc.has("subjects") else {}
    return {bytes.fromhex(subject): int(number) for number, subject in by_number.items()}
