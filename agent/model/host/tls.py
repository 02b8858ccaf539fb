"""What a new TLS connection to an etcd would find, in every `tls.mode`.

TLS checks a certificate only in the handshake. So connections outlive their certificates: etcd may answer its agent and
keep its quorum while it accepts no new client, and while a restarted member could not return.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from agent.model.known import NOT_ASKED, Unknown
from agent.model.units import timestamp

# How long before its expiry a certificate, or a CA, counts as expiring soon.
CERTIFICATE_NOTICE = timedelta(days=30)
AUTHORITY_NOTICE = timedelta(days=365)
LIFETIME_DIVISOR = 5
"""A certificate counts as expiring soon only in the last fifth of its lifetime, even if the notice is longer.

A certificate is usually renewed when a third is left. So a short-lived one raises no warning while its renewal works.
"""


def warning_begins(issued_at: datetime, expires_at: datetime, *, is_authority: bool = False) -> datetime:
    """Return the time from which a certificate counts as expiring soon."""
    notice = AUTHORITY_NOTICE if is_authority else CERTIFICATE_NOTICE
    return expires_at - min(notice, (expires_at - issued_at) / LIFETIME_DIVISOR)


class Port(StrEnum):
    """etcd's two ports with TLS. A metric label."""

    CLIENT = "client"
    PEER = "peer"


@dataclass(frozen=True, slots=True)
class CertificateInUse:
    """A certificate in one of the files that etcd or the agent uses."""

    name: str  # for an operator: what it is, and its file
    port: Port
    valid_from: datetime
    warn_from: datetime  # when it begins to count as expiring soon (`warning_begins`)
    expires_at: datetime
    is_authority: bool = False
    is_needed: bool = True  # False: a CA that is trusted, but signs none of this instance's certificates

    def why_invalid(self, now: datetime) -> str:
        """Return why no handshake accepts it now, or ""."""
        if now < self.valid_from:
            return f"{self.name} is not valid before {timestamp(self.valid_from)}"
        return f"{self.name} expired at {timestamp(self.expires_at)}" if now > self.expires_at else ""


@dataclass(frozen=True, slots=True)
class TlsFileContents:
    """The certificates in this instance's TLS files."""

    certificates: tuple[CertificateInUse, ...] = ()
    unusable: str = ""
    """Why the first bad file cannot be read, or would keep etcd from starting. "": all files are usable.

    A bad file adds nothing to `certificates`, so `why_invalid` does not report it. Callers test this field as well.
    """
    misread: str = ""
    """Which file has a certificate that etcd would skip. "": none has.

    A restart could cost a CA, so it waits for the repair. A recovery does not, because etcd may work without that CA.
    """

    def why_invalid(self, now: datetime, *ports: Port, authorities_too: bool = False) -> str:
        """Return why the first certificate that these ports need is outside its dates, or "" if none is.

        An expired CA does not prove that a handshake fails, because the handshake may find another chain. So pass
        `authorities_too` only to explain a handshake that has failed.
        """
        judged = (certificate for certificate in self.certificates if authorities_too or not certificate.is_authority)
        needed = (certificate for certificate in judged if certificate.port in ports and certificate.is_needed)
        return next(filter(None, (certificate.why_invalid(now) for certificate in needed)), "")


@dataclass(frozen=True, slots=True)
class Refusal:
    """A handshake with an etcd that failed. The agent makes it with this instance's certificate.

    The flags say where it failed, and at most one is set. With none, the fault is usually in etcd's own certificate.
    """

    why: str
    by_etcd: bool = False  # etcd's certificate passed, and etcd rejected the agent's, as it does with outdated CAs
    unsent: bool = False  # the agent could not load its own client certificate, although etcd's files are usable
    unanswered: bool = False  # the connection failed before either side judged a certificate

    @property
    def is_of_agent(self) -> bool:
        """Whether it concerns only the agent's own certificate. A client with another one may still succeed."""
        return self.by_etcd or self.unsent

    def __str__(self) -> str:
        return self.why


@dataclass(frozen=True, slots=True)
class LocalTls:
    """This instance's TLS files, and handshakes with its own etcd that use them."""

    files: TlsFileContents
    client_refusal: Refusal | None = None  # None: the handshake succeeded, or etcd does not serve this port yet
    peer_refusal: Refusal | None = None
    bundles_changed: bool | Unknown = NOT_ASKED
    """Whether the operator's CA files differ from those that etcd loaded. `NOT_ASKED`: it uses no such files."""

    @property
    def rejects_peers(self) -> bool:
        """Whether etcd rejects this instance's own certificate on its peer port, as it does if it lacks that CA."""
        return self.peer_refusal is not None and self.peer_refusal.by_etcd

    def fault(self, port: Port, now: datetime) -> str:
        """Return why a new connection on this port fails, or "".

        If a certificate's dates explain it, name those: they tell an operator more than the handshake's error does.
        """
        refusal = self.client_refusal if port is Port.CLIENT else self.peer_refusal
        return self.files.why_invalid(now, port, authorities_too=refusal is not None) or str(refusal or "")

    def unexplained_client_refusal(self, now: datetime) -> Refusal | None:
        """Return the refusal on the client port, or None if there is none or a certificate's dates explain it.

        An expiry concerns every client, so it must not pass for a refusal of only the agent (`Refusal.is_of_agent`).
        """
        return None if self.files.why_invalid(now, Port.CLIENT, authorities_too=True) else self.client_refusal

    def expiring_soon(self, now: datetime, *, is_authority: bool) -> CertificateInUse | None:
        """Return the certificate that expires first among those that are due for a warning, or None.

        With `is_authority`, only the CAs are searched. Otherwise only the other certificates are.
        """
        due = (
            certificate
            for certificate in self.files.certificates
            if certificate.is_authority is is_authority and certificate.warn_from <= now
        )
        return min(due, key=lambda certificate: certificate.expires_at, default=None)


@dataclass(frozen=True, slots=True)
class PeerTls:
    """Another member, as the local etcd would find it after a restart."""

    refusal: Refusal | Unknown | None  # of a handshake on its peer port with this instance's files; None: it succeeded
    reload_due: bool | Unknown = NOT_ASKED
    """Whether its agent says that it must restart too, to load new CAs. `NOT_ASKED` without an operator's CA files."""
