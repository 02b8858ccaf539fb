"""Finds out whether this instance and a member trust each other's certificates, by a mutual TLS handshake.

The loop uses this before a join, to detect a skipped step in a change of `tls.mode`: the instance and a member then
share no CA, and the instance must not join. A gRPC call cannot show that. It reports a failed handshake as an
unavailable server, just like a member that is down, which is no reason not to join. So the agent makes the handshake
itself, on the member's client port. No request is sent.
"""

import re
import socket
import ssl
from collections.abc import Mapping, Sequence
from datetime import timedelta

from agent.etcd.channels import TlsFiles, host_and_port
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.settings.shared_settings import is_tls
from agent.tls.handshake import read_handshake

UNKNOWN_ISSUER = (
    2,  # unable to get issuer certificate
    18,  # self-signed certificate
    19,  # self-signed certificate in certificate chain
    20,  # unable to get local issuer certificate
    21,  # unable to verify the first certificate
)
"""OpenSSL's verification errors for a certificate that leads to no trusted CA. The error for an expired certificate is
left out, because it is no sign of different CAs."""

REJECTED = ("TLSV1_ALERT_UNKNOWN_CA", "SSLV3_ALERT_BAD_CERTIFICATE")
"""The alerts with which Go rejects a client's certificate. Older releases of Go send only the second."""

OWN_AUTHORITY = re.compile(rb" etcd clients (\d{6}) [0-9a-f]{8}")
"""The end of the name that `agent.tls.authorities` gives to a CA, with its number."""


class MutualHandshakes:
    """Makes handshakes with the agent's client certificate. It implements `agent.interfaces.Handshakes`."""

    def __init__(self, files: TlsFiles, within: timedelta) -> None:
        self._files = files
        self._within = within

    def distrust(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, str]:
        """Return the endpoints at which one side rejects the other's CA, each with a phrase about that member."""
        context = self._files.context()
        context.check_hostname = False  # only the CA matters here, not the names in the certificate
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # in 1.3 the server rejects a client after the handshake
        return {url: why for url in endpoints if (why := self._distrust_at(url, context))}

    def any_trusts_both(self, endpoints: Sequence[ClientUrl]) -> bool:
        """Return whether an etcd trusts both a CA of the agents and another one, as during a change of mode.

        Raise `Unavailable` if an etcd cannot be reached before one is found that does: the answer is then unknown.
        """
        return any(self._trusts_both(url) for url in endpoints if is_tls(url))

    def _trusts_both(self, endpoint: ClientUrl) -> bool:
        try:
            subjects = read_handshake(*host_and_port(endpoint), self._within).authorities
        except Unavailable as trouble:
            if trouble.unknown.why is UnknownReason.MALFORMED:
                return False  # the mode `ca` needs TLS 1.2, so an etcd without it is not changing from or to that mode
            raise

        own = {subject for subject in subjects if OWN_AUTHORITY.search(subject)}
        return bool(own) and own != subjects

    def _distrust_at(self, endpoint: ClientUrl, context: ssl.SSLContext) -> str:
        """Return a phrase that says which side rejects the other's CA, or "" if neither does.

        Any other failure, such as a member that is down, gives "" too: it does not show that the CAs differ.
        """
        try:
            with socket.create_connection(host_and_port(endpoint), self._within.total_seconds()) as connection:
                context.wrap_socket(connection).close()
        except ssl.SSLCertVerificationError as error:
            if error.verify_code in UNKNOWN_ISSUER:
                return "presents a certificate of a CA that this instance does not trust"
        except OSError as error:
            if isinstance(error, ssl.SSLError) and error.reason in REJECTED:
                return "does not accept this instance's certificate"
        return ""
