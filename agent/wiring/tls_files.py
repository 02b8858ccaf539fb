"""Chooses the TLS files of etcd and of its clients from the settings.

With `tls.mode = "ca"` the agent issues them, and with "files" the operator provides them. During a change of the mode,
`tls.also` names the other one, and the CAs of both are trusted.

`agent.tls` is imported only where it is needed, because its signing library costs memory.
"""

import os
from dataclasses import replace

from agent.etcd.channels import TlsFiles
from agent.host.etcd_launch import ServerTls
from agent.model.etcd.risky_flags import ISSUED_KEYS, KeyKind
from agent.settings.schema import Settings
from agent.tls.certificate_sets import CertificateSets, state_directory

# Only TLS needs the library cryptography, which costs memory.
lazy from agent.tls.certificates import OperatorsAuthorities, client_tls, server_tls, trusting_both
lazy from agent.tls.files import key_kind_in


def certificate_sets(settings: Settings) -> CertificateSets:
    """Return the store on disk of the certificates that the agent issues.

    They are in systemd's state directory if the unit has one, and else below `etcd.data_root`.
    """
    return CertificateSets(settings.etcd.data_root, state_directory(os.environ))


def operators_authorities(settings: Settings) -> OperatorsAuthorities | None:
    """Return the operator's CAs if the modes `ca` and `files` are both in use, during a change between them."""
    tls = settings.tls
    # Valid settings have these two paths exactly if `tls.mode` or `tls.also` is "files".
    if not tls.uses("ca") or tls.ca is None or tls.peer_ca is None:
        return None
    return OperatorsAuthorities(tls.ca, tls.peer_ca)


def client_tls_files(settings: Settings) -> TlsFiles | None:
    """Return the files with which the agent connects to etcd's client port, or None without TLS."""
    server = server_tls_files(settings)
    if server is None:
        return None
    if settings.tls.mode == "ca":
        # The agent has its own client certificate. It trusts the same CAs as etcd, which may be those of both modes.
        return replace(client_tls(settings.etcd.data_root), ca=server.ca)

    # In the mode `files`, the agent presents etcd's own certificate. With `tls.also = "ca"`, `server.ca` is a bundle of
    # both modes' CAs, which may not have been written yet. Until it has, the operator's CA stands in (`first_ca`).
    return TlsFiles(server.ca, server.cert, server.key, first_ca=settings.tls.ca if settings.tls.also == "ca" else None)


def server_tls_files(settings: Settings) -> ServerTls | None:
    """Return etcd's certificate files, or None if etcd serves only plain HTTP."""
    files = _files_of_mode(settings)
    if files is None or operators_authorities(settings) is None:
        return files
    # Both modes are in use. etcd keeps the certificates of `tls.mode`, but trusts bundles with the CAs of both.
    return trusting_both(files, settings.etcd.data_root)


def key_kinds(settings: Settings) -> frozenset[KeyKind]:
    """Return the kinds of key in etcd's certificates, to check whether the cipher suites in `etcd.extra` fit them.

    A certificate that this machine cannot read is left out.
    """
    tls = settings.tls
    issued = ISSUED_KEYS if tls.uses("ca") else frozenset()
    of_operator = (key_kind_in(path) for path in (tls.cert, tls.peer_cert) if path and tls.mode == "files")
    return issued.union(filter(None, of_operator))


def _files_of_mode(settings: Settings) -> ServerTls | None:
    """Return etcd's files by `tls.mode` alone, without the CAs of `tls.also`. None: there is no TLS."""
    tls = settings.tls
    if tls.mode == "ca":
        return server_tls(settings.etcd.data_root)

    # The validation of the settings requires all six paths in the mode `files`, so the count below is only a safeguard.
    # Their order is that of the fields of `ServerTls`.
    files = (tls.ca, tls.cert, tls.key, tls.peer_ca, tls.peer_cert, tls.peer_key)
    given = [path for path in files if path is not None]
    return ServerTls(*given) if tls.mode == "files" and len(given) == len(files) else None
