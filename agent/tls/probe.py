"""Finds out what a new connection to etcd would meet, by a mutual TLS handshake with this instance's files.

Open connections keep working after a certificate has expired or a file has broken, which hides the fault. So the agent
keeps testing new ones. No request is sent: a login would be a raft entry.

The probe answers three questions for the rounds:

- `files`: which certificates do this instance's files have, and can the files be used?
- `refusal`: does a new connection to one of etcd's two ports succeed?
- `bundles_changed`: does the running etcd still trust the CAs that the files have? A *bundle* is a file of trusted CAs.
  etcd reads its bundles only at its start, but its own certificate and key for each new connection.
"""

import socket
import ssl
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from agent.etcd.channels import TlsFiles, host_and_port
from agent.host.etcd_authorities import digest_of
from agent.host.etcd_launch import ServerTls
from agent.model.faults import Unavailable, try_read
from agent.model.host.disk import EtcdRunning
from agent.model.host.tls import Port, Refusal, TlsFileContents
from agent.model.ids import ClientUrl
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.settings.shared_settings import is_tls
from agent.system import pem_blocks
from agent.tls.files import certificates_in, is_only_for_servers, read_files
from agent.tls.handshake import read_handshake


class HandshakeProbe:
    """`agent.interfaces.TlsProbe`. It parses a file again only after it has changed, because every round asks."""

    def __init__(
        self, etcd: ServerTls, agent: TlsFiles, within: timedelta, *, self_issued: bool, operators_bundles: bool
    ) -> None:
        """`etcd` names the files that etcd uses, and `agent` those that the agent uses as etcd's client.

        `within` limits each wait for the server. `self_issued` says that the agent issues the certificates.
        `operators_bundles` says that the operator supplies bundles.
        """
        self._etcd = etcd
        self._within = within
        # What the probe presents and trusts at each port. At the peer port it connects as the local member would.
        self._files = {Port.CLIENT: agent, Port.PEER: TlsFiles(etcd.peer_ca, etcd.peer_cert, etcd.peer_key)}
        self._self_issued = self_issued
        self._operators_bundles = operators_bundles

        # Caches. Each value is paired with the `_stamp` of the files that it was made from.
        self._contents: tuple[object, TlsFileContents] | None = None
        self._contexts: dict[Port, tuple[object, ssl.SSLContext]] = {}

        # Only for an etcd that was started without a digest of its CAs: its process ID, and the digest assumed for it.
        self._assumed_digest: dict[int, str] = {}

    # ---- the files ---------------------------------------------------------------------------------------------------

    def files(self) -> TlsFileContents:
        """Return the certificates in the files. The field `unusable` says why a file or a key cannot be used."""
        etcd = self._etcd
        agent_cert = self._files[Port.CLIENT].cert or etcd.cert
        stamp = _stamp(etcd.ca, etcd.cert, etcd.peer_ca, etcd.peer_cert, agent_cert)

        # Read the files again if they have changed, or if one was unusable last time.
        cached_stamp, contents = self._contents or (None, None)
        if contents is None or cached_stamp != stamp or contents.unusable:
            contents = read_files(etcd, agent_cert, self_issued=self._self_issued)
            self._contents = (stamp, contents)
        # The stamp does not cover the keys, so a problem with a key is added here, and is not part of the cached value.
        return contents if contents.unusable else replace(contents, unusable=self._unusable_key())

    def _unusable_key(self) -> str:
        """Return why a key does not load, or "". The certificates are known to be readable, so the key is blamed."""
        for port, files in self._files.items():
            try:
                self._context(port)
                if files.key is not None:
                    pem_blocks.require_key(pem_blocks.read(files.key))  # OpenSSL loads keys that etcd does not find
            except (Unavailable, OSError, ValueError) as trouble:
                return f"{files.key} cannot be used as the key of {files.cert} ({trouble})"
        return ""

    # ---- a new connection --------------------------------------------------------------------------------------------

    def refusal(self, url: str, port: Port) -> Refusal | None:
        """Return why a handshake with this instance's files for that port fails.

        Return None if it succeeds, or if the URL does not use TLS.
        Raise Unavailable if the server is down or silent, which says nothing about the certificates.
        """
        if not is_tls(url):
            return None

        try:
            context = self._context(port)
        except Unavailable as trouble:
            why = f"the certificate, its key and the CAs do not load ({trouble.unknown.detail})"
            # `unsent` says that only the agent's own client certificate is at fault, so other clients may still work.
            return Refusal(why, unsent=port is Port.CLIENT and self._server_files_load())

        host, port_number = host_and_port(ClientUrl(url))
        try:
            with (
                socket.create_connection((host, port_number), self._within.total_seconds()) as connection,
                context.wrap_socket(connection, server_hostname=host) as secured,
            ):
                _await_verdict(secured)
        except ssl.SSLCertVerificationError as error:
            return Refusal(f"etcd's certificate fails verification ({error.verify_message})")
        except TimeoutError as error:
            raise Unavailable(UnknownReason.TIMEOUT, f"{url} completes no handshake in time") from error
        except OSError as error:
            if isinstance(error, ssl.SSLError) and "ALERT" in (error.reason or ""):
                # TLSV1_ALERT_UNKNOWN_CA, for example, becomes "unknown ca".
                alert = str(error.reason).partition("ALERT_")[2].lower().replace("_", " ")
                return self._after_alert(alert, port)
            raise Unavailable(UnknownReason.UNREACHABLE, f"{url}: {error.strerror or error}") from error

        return None

    def _after_alert(self, alert: str, port: Port) -> Refusal:
        """Return the refusal for etcd's TLS alert. `by_etcd` is set if etcd has rejected the probe's certificate."""
        if alert == "internal error":  # etcd sends this before it has seen the other side's certificate
            return Refusal(f"etcd cannot load its own certificate or key ({alert})")
        cert = self._files[port].cert
        why = f"{alert}; {cert} lacks the use clientAuth" if cert and is_only_for_servers(cert) else alert
        return Refusal(f"etcd rejects this instance's certificate ({why})", by_etcd=True)

    def _server_files_load(self) -> bool:
        """Return whether etcd's certificate and key load, as they must for each new connection."""
        # etcd reads its CAs only at its start, so a broken CA file must not count. `TlsFiles` needs a file of trusted
        # CAs as its first argument, so the certificate is passed in that place too.
        cert = self._etcd.cert
        key = self._etcd.key
        return isinstance(try_read(TlsFiles(cert, cert, key).context), ssl.SSLContext)

    # ---- the CAs that the running etcd has loaded --------------------------------------------------------------------

    def bundles_changed(self, process: EtcdRunning, client_url: ClientUrl) -> bool | Unknown:
        """Return whether the files have other CAs than etcd loaded at its start, so that it must restart.

        Return NOT_ASKED if the operator supplies no bundle. Raise Unavailable if a bundle cannot be read, or if a
        handshake is needed and etcd does not answer.
        """
        if not self._operators_bundles:
            return NOT_ASKED

        # `process.authorities` is the digest of the bundles at etcd's start, and is compared with their present digest.
        # If etcd's environment cannot be read, or lacks that digest, one is assumed, once for each process:
        # - If etcd's handshakes name the CAs in the files, the present digest is assumed. Later changes then show.
        # - Otherwise "" is assumed. It differs from every digest, so the result is True until etcd has restarted.
        try:
            digest = digest_of(self._etcd)
            if not process.authorities and process.pid not in self._assumed_digest:
                self._assumed_digest = {process.pid: digest if self._shows_current_names(process, client_url) else ""}
        except (OSError, ValueError) as error:
            raise Unavailable(UnknownReason.OURS, f"TLS files: {error}") from error
        return digest != (process.authorities or self._assumed_digest[process.pid])

    def _shows_current_names(self, process: EtcdRunning, client_url: ClientUrl) -> bool:
        """Return whether etcd lists, at each of its TLS URLs, exactly the names of the CAs in that port's bundle.

        Only TLS 1.2 shows that list unencrypted. A port without TLS 1.2 gives no evidence of a change, and so passes.
        """
        bundles = {client_url: self._etcd.ca, **dict.fromkeys(map(ClientUrl, process.peer_urls), self._etcd.peer_ca)}
        for url in filter(is_tls, bundles):
            names = {
                certificate.subject.public_bytes() for certificate in certificates_in(bundles[url], is_bundle=True)
            }
            try:
                if read_handshake(*host_and_port(url), self._within).authorities != names:
                    return False
            except Unavailable as trouble:
                if trouble.unknown.why is not UnknownReason.MALFORMED:  # MALFORMED: it does not speak TLS 1.2
                    raise
        return True

    def _context(self, port: Port) -> ssl.SSLContext:
        """Return the TLS context for that port. Raise Unavailable if its files do not load."""
        files = self._files[port]
        stamp = _stamp(*filter(None, (files.trusted, files.cert, files.key)))
        if port not in self._contexts or self._contexts[port][0] != stamp:
            self._contexts[port] = (stamp, files.context())
        return self._contexts[port][1]


def _await_verdict(secured: ssl.SSLSocket) -> None:
    """Stop sending, and wait for the server to close the connection. Raise SSLError if it sends an alert instead.

    In TLS 1.3 the server rejects a client's certificate only after the client has finished its handshake.
    """
    # Call the plain socket's method. That of SSLSocket would also end TLS, and the alert could then not be read.
    with suppress(OSError):
        socket.socket.shutdown(secured, socket.SHUT_WR)
    secured.recv(1)


def _stamp(*paths: Path) -> object:
    """Return a value that changes whenever one of the files does.

    Return None if a file is missing. That differs from a stamp of existing files, so the caller reads them again, and
    that read reports the error.
    """
    try:
        return [(stat.st_ino, stat.st_size, stat.st_ctime_ns) for stat in map(Path.stat, paths)]
    except OSError:
        return None
