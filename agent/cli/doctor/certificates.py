"""Checks that the TLS files match each other and this instance, and do not expire soon. Checks the password file too.

`tls.mode` says where the files come from: the operator installs them ("files"), the agent issues them ("ca"), or there
are none ("off"). A *pair* is a certificate with its key. An instance has a client pair and a peer pair.

Each pair must work as a server and as a client certificate: peers connect with the pair that they listen with, and the
agent connects to etcd with the client pair. Connections use IP addresses, so the certificate must name the address.

To test that, each pair performs a mutual TLS handshake with itself, in memory. Nothing is sent over the network, and no
key leaves this process.
"""

import ssl
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from agent.cli.doctor.file_info import Account, FileInfo, entry
from agent.cli.doctor.machine import Machine
from agent.cli.shared.finding import Finding, failure, ok, unknown, warning
from agent.cli.shared.known import known
from agent.model.commands import advised, command_line
from agent.model.faults import Refused
from agent.model.host.tls import warning_begins
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.units import timestamp
from agent.settings.schema import Settings
from agent.summary.problems.tls import INSTALL_RENEWED, RENEWED_BY_AGENT, REPLACE_AUTHORITY, ROTATE_AUTHORITY
from agent.system import pem_blocks, tls_contexts
from agent.system.transient_files import transient_file

# Only `tls.mode = "ca"` needs the library cryptography.
lazy from agent.tls.certificates import read_issued, server_tls

MAX_STEPS = 20
"""More steps than any handshake needs."""

Files = tuple[Path | None, Path | None, Path | None]
"""A certificate, its key, and the certificate authority that verifies the other side."""


@dataclass(frozen=True, slots=True)
class Handshake:
    """The result of a pair's handshake with itself. `refused` is the error, or empty on success."""

    refused: str
    # From the certificate, and only after a success:
    valid_from: datetime | None = None
    valid_until: datetime | None = None
    names: tuple[str, ...] = ()  # its subject alternative names
    skipped: str = ""  # which file has a certificate that etcd would skip, and that this pair does not need


@dataclass(frozen=True, slots=True)
class Pair:
    """What was found out about a certificate with its key and certificate authority."""

    settings: str  # only a label for findings: the names of the pair's settings, or the certificate's path
    handshake: Handshake | Unknown  # Unknown: the files could not be loaded
    key: FileInfo | Unknown | None  # None: the key's file does not exist


def examine(machine: Machine) -> Iterator[Finding]:
    """Check the certificates, a change of mode that is under way, and the password file.

    `account` is the user that runs the agent and etcd. It is None if that user does not exist, or if systemd does not
    run etcd. The files' owners are then not checked.
    """
    settings = machine.settings
    account = machine.account
    pairs = read(_files(settings), machine.address)
    yield from check(settings.tls.mode, pairs, account, machine.clock.wall(), _shared_expiry(settings))
    yield from check_change(settings.tls.also)
    password = settings.auth.password_file
    if password is not None:
        yield from check_password(known(lambda: entry(password)), password, account)


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(files: Mapping[str, Files], address: str) -> tuple[Pair, ...]:
    """Run each pair's handshake for this instance's `address`, and read the owner and mode of its key.

    A pair is left out unless all three files are configured. With `tls.mode = "off"`, none are.
    """
    pairs = []
    for label, (cert, key, authority) in files.items():
        if cert is not None and key is not None and authority is not None:
            result = known(partial(try_handshake, cert, key, authority, address))
            pairs.append(Pair(label, result, known(partial(entry, key))))
    return tuple(pairs)


def _files(settings: Settings) -> Mapping[str, Files]:
    """Return the files of each pair under its label. In mode `ca` there are none until they are issued."""
    tls = settings.tls
    if tls.mode != "ca":
        return {
            "tls.cert with tls.key and tls.ca": (tls.cert, tls.key, tls.ca),
            "tls.peer_cert with tls.peer_key and tls.peer_ca": (tls.peer_cert, tls.peer_key, tls.peer_ca),
        }

    issued = server_tls(settings.etcd.data_root)
    # Only a file that is known to be missing means "not issued yet". An unreadable one goes on to become a finding.
    if known(lambda: entry(issued.cert)) is None:
        return {}
    return {
        str(issued.cert): (issued.cert, issued.key, issued.ca),
        str(issued.peer_cert): (issued.peer_cert, issued.peer_key, issued.peer_ca),
    }


def _shared_expiry(settings: Settings) -> datetime | None:
    """Return when the certificates that the agent has issued expire, if the CA does then too. No renewal helps then."""
    issued = known_or(known(lambda: read_issued(settings.etcd.data_root)), None) if settings.tls.mode == "ca" else None
    return issued.expires_at if issued is not None and issued.expires_at == issued.authority_expires_at else None


def try_handshake(cert: Path, key: Path, authority: Path, address: str) -> Handshake:
    """Run the pair's handshake with itself. Raise Refused if the agent or etcd cannot load what the pair needs."""
    # The handshake uses OpenSSL, which also accepts files that etcd would misread.
    _require(authority, partial(pem_blocks.certificates_in, is_bundle=True))
    _require(cert, pem_blocks.certificates_in)
    _require(key, pem_blocks.require_key)

    for path in (authority, cert):
        if why := pem_blocks.why_misread(pem_blocks.read(path)):
            with suppress(Refused):  # the skipped certificate says more than OpenSSL's error
                if not _handshake_as_etcd(cert, key, authority, address).refused:
                    return replace(_handshake(cert, key, authority, address), skipped=f"{path}: {why}")
            raise Refused(f"{path} cannot be used: {why}", UnknownReason.OURS)

    return _handshake(cert, key, authority, address)


def _handshake_as_etcd(cert: Path, key: Path, authority: Path, address: str) -> Handshake:
    """Run the handshake without the certificates that etcd would skip."""
    # OpenSSL loads a chain only from a file. The key is not copied.
    chain, bundle = transient_file(), transient_file()
    for original, copy in ((cert, chain), (authority, bundle)):
        copy.write_text("".join(block.pem for block in pem_blocks.certificates_in(pem_blocks.read(original))))
    return _handshake(chain, key, bundle, address)


def _handshake(cert: Path, key: Path, authority: Path, address: str) -> Handshake:
    """Run the handshake on the files as OpenSSL reads them. Raise Refused if they cannot be loaded together."""
    server = _context(cert, key, authority, server=True)
    client = _context(cert, key, authority, server=False)

    # Connect the two ends by a buffer for each direction.
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    server_end = server.wrap_bio(to_server, to_client, server_side=True)
    client_end = client.wrap_bio(to_client, to_server, server_hostname=address)
    try:
        _run_handshake(client_end, server_end)
    except ssl.SSLCertVerificationError as error:
        return Handshake(error.verify_message)
    except ssl.SSLError as error:
        return Handshake(error.reason or str(error))

    return _from_certificate(client_end.getpeercert() or {})


def _context(cert: Path, key: Path, authority: Path, *, server: bool) -> ssl.SSLContext:
    try:
        context = tls_contexts.verifying(authority, server=server)
        tls_contexts.present(context, cert, key)
    except ssl.SSLError as error:
        why = error.reason or str(error)
        raise Refused(f"{cert}, {key} and {authority} cannot be loaded together: {why}", UnknownReason.OURS) from error
    return context


def _require(path: Path, parse: Callable[[bytes], object]) -> None:
    """Raise Refused if `parse` rejects the file's content."""
    try:
        parse(pem_blocks.read(path))
    except ValueError as error:
        raise Refused(f"{path} cannot be used: {error}", UnknownReason.OURS) from error


def _run_handshake(client_end: ssl.SSLObject, server_end: ssl.SSLObject) -> None:
    """Let both ends take turns until each has finished. An end that waits for the other's bytes raises WantRead."""
    waiting = {client_end, server_end}
    for _ in range(MAX_STEPS):
        for side in tuple(waiting):
            try:
                side.do_handshake()
                waiting.discard(side)
            except ssl.SSLWantReadError:
                continue
        if not waiting:
            return
    raise ssl.SSLError("the handshake did not finish")


def _from_certificate(certificate: dict[str, Any]) -> Handshake:
    """Return a successful handshake, with the dates and names of the certificate as `getpeercert` gives it."""

    def moment(name: str) -> datetime:
        return datetime.fromtimestamp(ssl.cert_time_to_seconds(certificate[name]), UTC)

    names = tuple(f"{value}" for _, value in certificate.get("subjectAltName", ()))
    return Handshake("", moment("notBefore"), moment("notAfter"), names)


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(
    mode: str, pairs: Sequence[Pair], account: Account | None, now: datetime, shared_expiry: datetime | None = None
) -> Iterator[Finding]:
    """Check the client and peer `pairs`. There are none if `mode` is "off", or "ca" before the first are issued."""
    if mode == "off":
        summary = "off: traffic is unencrypted, and any client that reaches etcd's ports can read and write"
        yield ok("tls", summary)
    elif mode == "ca" and not pairs:
        yield ok("tls", "ca: no certificates yet; the agent issues them before it starts etcd")
    elif not pairs:
        impact = "an expired certificate cuts this instance off from the cluster"
        yield unknown("tls", f'tls.mode is "{mode}", and no files are named', impact, "check the agent's metrics")

    for pair in pairs:
        yield from _pair(pair, now, _fix_with_own_ca(shared_expiry, now) if mode == "ca" else "")
        yield from _skipped(pair)
        yield from _key(pair, account)


def check_change(also: str) -> Iterator[Finding]:
    """Warn while a change of `tls.mode` is unfinished.

    During such a change, `tls.also` names a second mode that etcd accepts too. It is empty at all other times.
    """
    if also:
        impact = (
            "any client that reaches etcd's ports needs no certificate, and traffic between members is unencrypted"
            if also == "off"
            else "certificates of both modes are accepted"
        )
        fix = f"finish the change of mode: {advised('tls', 'status')} names the next step"
        yield warning("tls", f'tls.also is "{also}"', impact, fix)


def _fix_with_own_ca(shared_expiry: datetime | None, now: datetime) -> str:
    """Return the advice of `status` for a certificate that the agent issues. An operator installs no such file."""
    if shared_expiry is None:
        return f"{RENEWED_BY_AGENT}: see {advised('runbook', 'EtcdCertificateExpiresSoon')}"
    return str(REPLACE_AUTHORITY if shared_expiry <= now else ROTATE_AUTHORITY)


def _pair(pair: Pair, now: datetime, with_own_ca: str) -> Iterator[Finding]:
    """Check that a certificate and its key load, pass a handshake, and do not expire soon.

    `with_own_ca` is the fix for any fault if the agent issues the files, and otherwise empty.
    """
    check = "tls"
    handshake = pair.handshake
    if isinstance(handshake, Unknown) and handshake.why is UnknownReason.DENIED:
        impact = "the certificate may have expired, or belong to another instance"
        yield unknown(check, f"{pair.settings}: {handshake.detail}", impact, "run doctor as root")
    elif isinstance(handshake, Unknown):
        impact = "with these files, etcd does not start, or refuses members or clients"
        fix = with_own_ca or "install PEM files that etcd can read"
        yield failure(check, f"{pair.settings}: {handshake.detail}", impact, fix)
    elif handshake.refused:
        impact = "members or clients refuse this instance"
        fix = with_own_ca or (
            "issue a certificate from the configured CA, for server and client use (extendedKeyUsage), with "
            "this instance's private address as a subjectAltName"
        )
        yield failure(check, f"{pair.settings}: {handshake.refused}", impact, fix)
    # From here on the handshake has succeeded. `try_handshake` then gives both dates, but their type allows None.
    elif handshake.valid_until is None or handshake.valid_from is None:
        yield unknown(check, f"{pair.settings}: no expiry date", "it may expire soon", "openssl x509 -enddate")
    else:
        summary = f"{pair.settings}: for {', '.join(handshake.names)} until {timestamp(handshake.valid_until)}"
        # The warning begins 30 days before the expiry, or with the last fifth of the lifetime if that is later.
        if now > warning_begins(handshake.valid_from, handshake.valid_until):
            impact = "members and clients will refuse this instance; if all expire at once, the cluster is down"
            yield warning(check, summary, impact, with_own_ca or INSTALL_RENEWED)
        else:
            yield ok(check, summary)


def _skipped(pair: Pair) -> Iterator[Finding]:
    """Warn of a certificate that etcd would skip. The pair works without it, but only the operator knows its use."""
    if isinstance(pair.handshake, Handshake) and pair.handshake.skipped:
        impact = "a member or client that needs that certificate cannot connect, and planned restarts of etcd wait"
        yield warning("tls", pair.handshake.skipped, impact, "repair the file, or delete that certificate from it")


def _key(pair: Pair, account: Account | None) -> Iterator[Finding]:
    """Check that the agent's user can read the private key, and that not every user can."""
    check = "tls-key"
    key = pair.key
    if key is None or isinstance(key, Unknown):
        return  # such a key cannot be loaded for the handshake either, so `_pair` has reported it

    if key.mode & stat.S_IRWXO:
        impact = "any local user can impersonate this member"
        yield warning(check, f"{key} is world-readable", impact, command_line("chmod", "o=", key.path))
    elif account is not None and key.owner_id != account.user_id and not key.mode & stat.S_IRWXG:
        # A key with any permission for its group passes, because the agent's user may be in that group.
        impact = f"the agent and etcd run as {account.name} and cannot read it"
        yield failure(check, str(key), impact, command_line("chown", account.name, key.path))
    else:
        yield ok(check, str(key))


def check_password(file: FileInfo | Unknown | None, path: Path, account: Account | None) -> Iterator[Finding]:
    """Check that the file of `auth.password_file` exists, belongs to the agent's user, and is closed to all others."""
    check = "auth-password"
    impact = "if etcd's authentication is enabled, etcd rejects the agent's requests"
    fix = f"write the password to {path}, with mode 0600 and owned by the agent's user"
    if isinstance(file, Unknown):
        yield unknown(check, file, impact, "run doctor as root")
    elif file is None:
        yield failure(check, f"{path} does not exist", impact, fix)
    elif file.mode & (stat.S_IRWXG | stat.S_IRWXO):
        yield failure(check, f"{file} is readable by other users, so the agent refuses it", impact, fix)
    elif account is not None and file.owner_id != account.user_id:
        yield failure(check, f"{file} is not owned by {account.name}", impact, fix)
    else:
        yield ok(check, str(file))
