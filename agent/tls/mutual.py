"""Finds out whether this instance and a member trust each other's certificates, by a mutual TLS handshake.

gRPC reports every failed handshake as an unavailable server, like a member that is down. Only the first must keep an
instance from joining. No request is sent.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Mapping, Sequence
from datetime import timedelta

from agent.etcd.channels import TlsFiles, host_and_port
from agent.model.ids import ClientUrl

UNKNOWN_ISSUER = (2, 18, 19, 20, 21)
"""OpenSSL's verification errors for a certificate that leads to no trusted authority. An expired one is not meant."""

REJECTED = ("TLSV1_ALERT_UNKNOWN_CA", "SSLV3_ALERT_BAD_CERTIFICATE")
"""The alerts with which Go rejects a client's certificate. Older releases send only the second."""


class MutualHandshakes:
    """`agent.interfaces.Handshakes` with the agent's client certificate."""

    def __init__(self, files: TlsFiles, within: timedelta) -> None:
        self._files, self._within = files, within

    def distrust(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, str]:
        context = self._files.context()
        context.check_hostname = False
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # in 1.3 the server rejects a client after the handshake
        return {each: why for each in endpoints if (why := self._distrust_at(each, context))}

    def _distrust_at(self, endpoint: ClientUrl, context: ssl.SSLContext) -> str:
        try:
            with socket.create_connection(host_and_port(endpoint), self._within.total_seconds()) as connection:
                context.wrap_socket(connection).close()
        except ssl.SSLCertVerificationError as error:
            if error.verify_code in UNKNOWN_ISSUER:
                return "presents a certificate of an authority that this instance does not trust"
        except OSError as error:
            if isinstance(error, ssl.SSLError) and error.reason in REJECTED:
                return "does not accept this instance's certificate"
        return ""
