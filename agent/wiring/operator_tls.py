"""The TLS files with which a command reaches etcd from a machine that has no agent's certificate.

With `tls.mode = "ca"`, the command signs a certificate for itself, as `tls issue` does. Like an agent's, it
names the user root, so it works with authentication on. With `tls.mode = "files"`, the operator names a certificate.

Nothing is read or refused before the first connection, because many commands work without etcd.
"""

import threading
from collections.abc import Callable
from datetime import datetime, timedelta

from agent.aws.errors import KeyRefused
from agent.etcd.channels import TlsFiles
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.settings.schema import Settings
from agent.system import durable_files
from agent.system.transient_files import transient_file
from agent.tls.authorities import AuthorityStore
from agent.tls.certificates import AGENT
from agent.tls.pem import read_pem
from agent.tls.signing import CertificateSpec, issue

LIFE = timedelta(hours=1)
"""A command that runs for more than half of it signs another certificate."""

# The messages of the refusals.
NAME_A_CERTIFICATE = (
    'etcd needs a client certificate, and with tls.mode = "files" only your own CA has one: add '
    "--set tls.cert=PATH --set tls.key=PATH"
)
NAME_THE_AUTHORITY = "the CA of etcd's certificates is not published: add --set tls.ca=PATH"
NOT_AN_OPERATOR = (
    "etcd needs a client certificate, and these AWS credentials may not read the CA that signs it. A viewer "
    "may not: use credentials with the policy of `iam-policy --for operator`"
)


def operator_tls_files(
    settings: Settings, store: Callable[[], AuthorityStore], now: Callable[[], datetime]
) -> TlsFiles:
    """Return files that are written only when a connection needs them. If writing fails, that use raises Unavailable.

    A certificate and a key that the settings name are used in place. `store` returns the store of the cluster's CAs. It
    is a function so that the store is built only if a certificate must be signed.
    """
    files = _Files(settings, store, now)
    return TlsFiles(files.ca, settings.tls.cert or files.cert, settings.tls.key or files.key, prepare=files.prepare)


class _Files:
    """The files of a CA bundle, a certificate and its key. They are empty until `prepare` fills them.

    They are transient: only this user can read them, and they end with the process. So no key stays on this machine.
    """

    def __init__(self, settings: Settings, store: Callable[[], AuthorityStore], now: Callable[[], datetime]) -> None:
        self._settings = settings
        self._store = store
        self._now = now
        self._lock = threading.Lock()
        self._written_at: datetime | None = None
        with durable_files.refusing("making a file for this command's certificate"):
            self.ca, self.cert, self.key = transient_file(), transient_file(), transient_file()

    def prepare(self) -> None:
        """Write the files, unless they are recent. It is called before each use of them, possibly by several threads.

        Each failure gets the reason OURS, because it is this machine's, and says nothing about a member.
        """
        with self._lock:
            now = self._now()
            if self._written_at is not None and now - self._written_at < LIFE / 2:
                return
            try:
                self._write(now)
            except (Refused, Unavailable) as trouble:
                raise Unavailable(UnknownReason.OURS, str(trouble)) from trouble
            self._written_at = now

    def _write(self, now: datetime) -> None:
        """Write the trusted CAs and, unless the operator has named a certificate and its key, sign one."""
        tls = self._settings.tls
        named = self._settings.named

        # Trust the CAs in `tls.ca`. Without that setting, trust those that a named cluster has published, if any.
        trusted = read_pem(tls.ca) if tls.ca is not None else "" if named is None else named.authorities

        if tls.cert is None or tls.key is None:
            # Refuse a certificate without its key, or the reverse. Also refuse if the cluster has no CA of its own,
            # because only that CA can sign here.
            if tls.cert or tls.key or not tls.uses("ca"):
                raise Refused(NAME_A_CERTIFICATE)
            trusted += self._sign(now)
        if not trusted:
            raise Refused(NAME_THE_AUTHORITY)
        self.ca.write_text(trusted)

    def _sign(self, now: datetime) -> str:
        """Write a new certificate and its key, and return the certificates of the trusted CAs."""
        store = self._store()
        # `authorities` has the numbers of the trusted CAs, which are several during a rotation, and of the `issuer`
        # among them. `keys` has the certificates and keys of each, by its number.
        try:
            authorities = store.authorities()
            keys = {} if authorities is None else store.keys(authorities.trusted)
        except (Refused, Unavailable) as trouble:
            # Only a plain denial shows that these are no operator's credentials. A refused KMS key has its own advice.
            if isinstance(trouble, KeyRefused) or trouble.unknown.why is not UnknownReason.DENIED:
                raise
            raise Refused(f"{NOT_AN_OPERATOR} ({trouble})") from trouble
        if authorities is None:
            raise Refused(f"there is no CA at {self._settings.authority_path} to sign a client certificate")

        # A CA's `clients` is its pair for etcd's client port. `AGENT` is the common name "root".
        pair = issue(CertificateSpec(AGENT), keys[authorities.issuer].clients, now, LIFE)
        self.cert.write_text(pair.certificate)
        self.key.write_text(pair.key)
        return "".join(authority.clients.certificate for authority in keys.values())
