"""The certificate authorities and issued certificates of `tls.mode = "ca"`.

Each CA number stands for two certificate authorities, one for peers and one for clients, so that a client
certificate is not valid on the peer port. A rotation adds the next number, makes it the issuer, and then stops trusting
the old one. Each such step is written once, to Parameter Store (`agent.tls.authorities`).
"""

from dataclasses import dataclass
from datetime import datetime, timedelta

BACKDATE = timedelta(minutes=5)
"""How far the start of validity is backdated, to allow for clock skew."""

UNKNOWN_AUTHORITY = 0
"""The number for a CA that this instance does not know, or no longer knows."""


@dataclass(frozen=True, slots=True)
class Authorities:
    """The CAs in Parameter Store, by number."""

    trusted: tuple[int, ...]  # ascending
    issuer: int  # signs new certificates

    def __post_init__(self) -> None:
        assert self.issuer in self.trusted, "the issuer is trusted"

    def are_older_than(self, other: Authorities) -> bool:
        """Return whether these CAs are from an earlier step of a rotation than `other`.

        Rotation only moves forward, so these are then an outdated answer of Parameter Store. Only the issuer and the
        oldest trusted CA are compared. The step that merely adds a CA changes neither, and so does not count.
        """
        return self.issuer < other.issuer or self.trusted[0] < other.trusted[0]

    def __str__(self) -> str:
        trusted = ", ".join(f"CA {number}" for number in self.trusted)
        return f"CA {self.issuer} issues the certificates; trusted: {trusted}"


@dataclass(frozen=True, slots=True)
class IssuedCertificates:
    """The certificates on this disk, and what they were issued for."""

    authorities: Authorities  # at the time of issue
    instance: str  # the instance ID that they were issued for
    address: str  # its private IP address at that time
    issued_at: datetime
    expires_at: datetime
    authority_expires_at: datetime  # the earliest expiry of a trusted CA
    names: tuple[str, ...] | None = ()  # the DNS names for clients; None: an older agent did not record them

    def is_due_for_renewal(self, now: datetime) -> bool:
        """Return whether two thirds of the lifetime have passed. The last third allows for outages during renewal.

        Certificates that are not valid yet are due too: the clock was ahead when they were issued.
        """
        return self.is_not_valid_yet(now) or now - self.issued_at >= (self.expires_at - self.issued_at) * 2 / 3

    def is_not_valid_yet(self, now: datetime) -> bool:
        return now < self.issued_at - BACKDATE

    def is_nearly_expired(self, now: datetime) -> bool:
        """Return whether at most a tenth of the lifetime is left. A missing CA then raises an alert."""
        return self.expires_at - now <= (self.expires_at - self.issued_at) / 10


ISSUE_RETRY_INTERVAL = timedelta(seconds=30)
"""The pause after a failed attempt to issue certificates, so that other rules can act between the attempts.

An instance without any certificates cannot start etcd, and tries again sooner.
"""
