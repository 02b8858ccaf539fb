"""Logs certificates that expire soon and handshakes that fail, once each."""

import logging

from agent.model.host.tls import CertificateInUse, Port
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.telemetry.log import facts


class TlsWarnings:
    """What was last logged about TLS."""

    def __init__(self, log: logging.Logger) -> None:
        self._log = log
        self._faults = dict.fromkeys(Port, "")
        self._expiring: set[CertificateInUse] = set()

    def log_changes(self, observed: Observation) -> None:
        """Log each certificate that has begun to expire soon, and each port whose fault is new."""
        if isinstance(observed.tls, Unknown):
            return

        expiring = {
            certificate for certificate in observed.tls.files.certificates if certificate.warn_from <= observed.wall
        }
        for new in sorted(
            expiring - self._expiring, key=lambda certificate: (certificate.expires_at, certificate.name)
        ):
            self._log.warning("a certificate expires soon", extra=facts(what=new.name, expires_at=new.expires_at))
        self._expiring = expiring

        for port in Port:
            fault = observed.tls_fault(port)
            if fault and fault != self._faults[port]:
                self._log.warning("new TLS connections fail", extra=facts(port=port, why=fault))
            self._faults[port] = fault
