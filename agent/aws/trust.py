"""Chooses the CAs that are trusted for AWS's endpoints, and for a proxy on the way to them.

The first of these that is set names the only CAs to trust: `AWS_CA_BUNDLE`, the profile's `ca_bundle`, and
`REQUESTS_CA_BUNDLE`. Without them, botocore would trust only its own bundle. This module adds the system's store, where
a company puts the CA of a proxy that inspects TLS. botocore's bundle stays, because a store may lack Amazon's CAs.

Nothing here changes the environment or a default of `ssl`, so none of these CAs counts for etcd or another agent.
"""

import os
import re
import ssl
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

import botocore.session
from botocore.exceptions import SSLError
from botocore.httpsession import create_urllib3_context, get_cert_path

from agent.system.transient_files import transient_file

CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
HASHED_NAMES = "????????.[0-9]"  # the only files that OpenSSL reads in a folder of CAs


class TrustingSession(botocore.session.Session):  # noqa: TID251 - the one subclass
    """A session whose clients trust the system's store too. The clients that fetch credentials are among them."""

    def create_client(self, service_name: str, *args: Any, **options: Any) -> Any:
        if self.get_config_variable("ca_bundle") is not None or "REQUESTS_CA_BUNDLE" in os.environ:
            return super().create_client(service_name, *args, **options)

        store = ssl.get_default_verify_paths()
        try:
            options["verify"] = bundle = _joined_bundle(store.cafile, store.capath)
        except OSError as error:
            raise SSLError(endpoint_url=f"{service_name}: cannot list the trusted CAs:", error=error) from error
        client: Any = super().create_client(service_name, *args, **options)

        # botocore has no public way to pass a context. It only saves time, so a version without these names works too.
        with suppress(AttributeError):
            pools = client._endpoint.http_session._manager  # noqa: SLF001
            pools.connection_pool_kw["ssl_context"] = _shared_context(bundle)
        return client


@cache
def _shared_context(_bundle: str) -> ssl.SSLContext:
    """Return botocore's usual TLS context, one for all clients with this bundle, which must never change.

    It parses the bundle only once. urllib3 asks for that with each new connection, which would take 7 ms each time.
    """
    context: ssl.SSLContext = create_urllib3_context()
    context.load_verify_locations = cache(context.load_verify_locations)  # type: ignore[method-assign, assignment]
    return context


@cache
def _joined_bundle(system_file: str | None, system_folder: str | None) -> str:
    """Return the path of a file with botocore's CAs and the system's. botocore accepts nothing but one file."""
    own_bundle = str(get_cert_path(True))
    own = _certificates_in(Path(own_bundle))

    system: set[bytes] = set()
    files = [Path(system_file)] if system_file else []
    files += Path(system_folder).glob(HASHED_NAMES) if system_folder else []
    for file in files:
        with suppress(OSError):  # OpenSSL, too, skips a dangling link or a file that only root may read
            system |= _certificates_in(file)
    if system <= own:
        return own_bundle

    joined = transient_file()
    joined.write_bytes(b"\n".join(own | system))
    return str(joined)


def _certificates_in(file: Path) -> set[bytes]:
    return set(CERTIFICATE.findall(file.read_bytes()))
