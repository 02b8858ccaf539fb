"""Checks that the TLS files match each other and this instance, and do not expire soon. Pure.

Each pair must work as a server and as a client certificate: peers connect with the pair that they listen with, and the
agent connects to etcd with the client pair. Connections use IP addresses, so the certificate must name the address.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from agent.cli.doctor.finding import Finding, failure, ok, unknown, warning
from agent.cli.doctor.judging.installation import Account, FileInfo
from agent.model.host.tls import warning_begins
from agent.model.known import Unknown, UnknownReason


@dataclass(frozen=True, slots=True)
class Handshake:
    """The result of a pair's handshake with itself. `refused` is the error, or empty on success."""

    refused: str
    valid_from: datetime | None = None
    valid_until: datetime | None = None
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate with its key and certificate authority. `settings` names them in findings."""

    settings: str
    handshake: Handshake | Unknown
    key: FileInfo | Unknown | None


def judge(mode: str, pairs: Sequence[Pair], account: Account | None, now: datetime) -> Iterator[Finding]:
    """Check the client and peer `pairs`. There are none if tls.mode is `off`."""
    if mode == "off":
        summary = "off: traffic is unencrypted, and any client that reaches etcd's ports can read and write"
        yield ok("tls", summary)
    elif not pairs:
        impact = "an expired certificate cuts this instance off from the cluster"
        yield unknown("tls", f'tls.mode is "{mode}", and no files are named', impact, "check the agent's metrics")
    if mode == "ca" and not pairs:
        yield ok("tls", "ca: no certificates yet; the agent issues them before it starts etcd")
    for each in pairs:
        yield from _pair(each, now)
        yield from _key(each, account)


def judge_change(also: str) -> Iterator[Finding]:
    """Warn while `tls.also` is set: a change of mode that is left half done protects less than either mode seems to."""
    if also:
        impact = (
            "any client that reaches etcd's ports needs no certificate, and traffic between members is unencrypted"
            if also == "off"
            else "certificates of both modes are accepted"
        )
        fix = "finish the change of mode: `etcd-asg-agent tls status` names the next step"
        yield warning("tls", f'tls.also is "{also}"', impact, fix)


def _pair(pair: Pair, now: datetime) -> Iterator[Finding]:
    """Check that a certificate and its key load, pass a handshake, and do not expire soon."""
    check, handshake = "tls", pair.handshake
    if isinstance(handshake, Unknown) and handshake.why is UnknownReason.DENIED:
        impact = "the certificate may have expired, or belong to another instance"
        yield unknown(check, f"{pair.settings}: {handshake.detail}", impact, "run doctor as root")
    elif isinstance(handshake, Unknown):
        impact = "etcd does not start without these files"
        yield failure(check, f"{pair.settings}: {handshake.detail}", impact, "install PEM files that etcd can read")
    elif handshake.refused:
        impact = "members or clients refuse this instance"
        fix = (
            "issue a certificate from the configured authority, for server and client use (extendedKeyUsage), with "
            "this instance's private address as a subjectAltName"
        )
        yield failure(check, f"{pair.settings}: {handshake.refused}", impact, fix)
    elif handshake.valid_until is None or handshake.valid_from is None:
        yield unknown(check, f"{pair.settings}: no expiry date", "it may expire soon", "openssl x509 -enddate")
    else:
        summary = f"{pair.settings}: for {', '.join(handshake.names)} until {handshake.valid_until:%Y-%m-%dT%H:%MZ}"
        if now > warning_begins(handshake.valid_from, handshake.valid_until):
            impact = "members and clients will refuse this instance; if all expire at once, the cluster is down"
            yield warning(check, summary, impact, "install renewed files: etcd and the agent reload them automatically")
        else:
            yield ok(check, summary)


def _key(pair: Pair, account: Account | None) -> Iterator[Finding]:
    check, key = "tls-key", pair.key
    if key is None or isinstance(key, Unknown):
        return  # the `tls` check reports it
    if key.mode & 0o007:
        impact = "any local user can impersonate this member"
        yield warning(check, f"{key} is world-readable", impact, f"chmod o= {key.path}")
    elif account is not None and key.owner_id != account.user_id and not key.mode & 0o070:
        impact = f"the agent and etcd run as {account.name} and cannot read it"
        yield failure(check, str(key), impact, f"chown {account.name} {key.path}")
    else:
        yield ok(check, str(key))


def judge_password(file: FileInfo | Unknown | None, path: Path, account: Account | None) -> Iterator[Finding]:
    """Check auth.password_file. `agent.etcd.auth` refuses a file that other users can read."""
    check, impact = "auth-password", "if etcd's authentication is enabled, etcd rejects the agent's requests"
    fix = f"write the password to {path}, with mode 0600 and owned by the agent's user"
    if isinstance(file, Unknown):
        yield unknown(check, file, impact, "run doctor as root")
    elif file is None:
        yield failure(check, f"{path} does not exist", impact, fix)
    elif file.mode & 0o077:
        yield failure(check, f"{file} is readable by other users, so the agent refuses it", impact, fix)
    elif account is not None and file.owner_id != account.user_id:
        yield failure(check, f"{file} is not owned by {account.name}", impact, fix)
    else:
        yield ok(check, str(file))
